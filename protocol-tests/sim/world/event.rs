//! The events that the world schedules.

use bytes::Bytes;
use kraftd::raft::{CallFault, PeerName, PeerResponse, Request};
use kraftd::types::{CallId, OffsetAndEpoch};

use super::link::SentRequest;

/// A future event.
#[derive(Debug)]
pub(crate) enum Event {
    /// A connection is open or failed.
    Connect(usize, PeerName, u64),
    /// Opens a connection again.
    Retry(usize, PeerName),
    /// A request arrives.
    Request(Box<SentRequest>),
    /// A response, or its absence, reaches the requester on this connection.
    Response(
        usize,
        PeerName,
        u64,
        CallId,
        Box<Result<PeerResponse, CallFault>>,
    ),
    /// A request timed out.
    TimedOut(usize, PeerName, u64, CallId),
    /// The other node closed the connection.
    Closed(usize, PeerName, u64),
    /// A request from a hostile peer, or a duplicate.
    Unsolicited(usize, Box<Request>),
    Hostile,
    Propose,
    DiskDone(usize, u64),
    SnapshotDone(usize, u64, OffsetAndEpoch, Bytes, u64),
    PartWritten(usize, u64, Box<Part>),
    Loaded(usize, u64, OffsetAndEpoch),
    Start(usize),
    /// A clean stop timed out.
    StopLate(usize, u64),
    Resume(usize),
    /// The network fault with this number ends.
    CutEnds(u64),
    Fault(Fault),
    /// The laws find out which committed records are left.
    Settle,
    /// A crash that is not repeated.
    CrashOnce(usize),
}

/// A kind of fault, which repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Crash,
    Power,
    Pause,
    Cut,
    Flap,
    Damage,
    Resign,
    Change,
}

/// A part of a fetched snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub id: OffsetAndEpoch,
    pub position: u64,
    pub bytes: Bytes,
    pub size: u64,
}

impl Part {
    pub(crate) fn new(id: OffsetAndEpoch, position: u64, bytes: Bytes, size: u64) -> Self {
        Self {
            id,
            position,
            bytes,
            size,
        }
    }
}
