//! The events that the world schedules.

use kraftd_core::controller::brokers::late_brokers::LivenessProbe;
use kraftd_core::disk::Completion;
use kraftd_core::node::{Answer, PeerAnswer};
use kraftd_core::raft::{CallFault, PeerName, Request};
use kraftd_core::types::log_end::LogQuery;
use kraftd_core::types::{CallId, OffsetAndEpoch};
use kraftd_storage::store::JobKind;

use super::link::{Call, Caller, SentRequest};
use crate::brokers::answers::Answered;

/// A future event. Many name a node and the number of its process.
#[derive(Debug)]
pub(crate) enum Event {
    /// A connection is open or failed.
    Connect(usize, PeerName, u64),
    /// Opens a connection again.
    Retry(usize, PeerName),
    /// A request of another controller arrives.
    Request(Box<SentRequest>),
    /// A response, or its absence, reaches the requester on this connection.
    Response(
        usize,
        PeerName,
        u64,
        CallId,
        Box<Result<PeerAnswer, CallFault>>,
    ),
    /// A part of a response arrives.
    Receiving(usize, PeerName, u64),
    /// A request timed out.
    TimedOut(usize, PeerName, u64, CallId),
    /// The other node closed the connection.
    Closed(usize, PeerName, u64),
    /// A request from a hostile peer, or a duplicate.
    Unsolicited(usize, Box<Request>),
    /// A request outside of the connections of the quorum arrives.
    Call(Box<Call>),
    /// Its reply arrives, or it has failed.
    Reply(Caller, Option<Box<Answer>>),
    Hostile,
    Client(Client),
    /// The queue of the core is empty.
    Gathered(usize, u64),
    DiskDone(usize, u64),
    /// The last sync of a write to a slow disk has ended.
    Synced(usize, u64, Vec<Completion>),
    /// A machine falls ill or recovers.
    HealthChanges,
    JobDone(usize, u64, JobKind),
    Loaded(usize, u64, OffsetAndEpoch),
    SpaceFreed(usize),
    Start(usize),
    /// A clean stop timed out.
    StopLate(usize, u64),
    Resume(usize),
    /// A sign of a broker reaches a process.
    Sign(
        usize,
        u64,
        Box<kraftd_core::controller::protections::CrashSignal>,
    ),
    /// A broker's answer to a probe reaches a process.
    BrokerAnswered(usize, u64, Box<LivenessProbe>),
    /// The query of a process reaches its broker.
    Query(usize, u64, Box<LogQuery>),
    LogEnds(usize, u64, Box<Answered>),
    /// A fault that causes or disturbs doubtful elections.
    Doubt,
    /// Brokers fall sick.
    Ailment,
    BrokerStart(usize),
    BrokerTick(usize, u64),
    /// The network fault with this number ends.
    CutEnds(u64),
    Fault(Fault),
    /// The invariants find out which committed records are left.
    Settle,
    FileFault,
    /// The operator stops a node whose files were replaced.
    StopReplaced(usize),
    WallStep,
    /// A crash that is not repeated.
    CrashOnce(usize),
}

/// A kind of client, which sends requests again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Client {
    Writer,
    Administrator,
    Random,
    Reader,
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
    Disk,
    Resign,
    Change,
    Broker,
}
