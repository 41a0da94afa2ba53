//! Outputs of the consensus core: commands for its driver.

use std::fmt;

use bytes::Bytes;

use super::messages::{ControlRecord, FetchResponse, FetchSnapshotResponse, PeerRequest, Response};
use super::recovery::loss::Loss;
use crate::types::conflict::HistoryConflict;
use crate::types::{
    CallId, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Ticket, Timestamp, Token,
};

/// A command. The driver executes commands in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// Write to stable storage, then call `handle` with [`super::Input::Written`], then execute
    /// `then`.
    Write {
        token: Token,
        write: Write,
        then: Vec<Self>,
    },
    Reply {
        ticket: Ticket,
        response: Response,
    },
    /// Reply to a fetch with records.
    ServeFetch {
        ticket: Ticket,
        response: FetchResponse,
        /// If it lies inside a batch, the whole batch is sent.
        from: Offset,
        /// Exclusive.
        until: Offset,
        /// At least one whole batch is sent.
        max_bytes: usize,
    },
    /// Reply with bytes of an existing snapshot, or with POSITION_OUT_OF_RANGE if `position` is not
    /// inside the file.
    ServeSnapshot {
        ticket: Ticket,
        response: FetchSnapshotResponse,
        position: i64,
        max_bytes: usize,
    },
    /// Send a request. [`super::Input::Answered`] with the same `call` follows, unless the core's
    /// own timeout comes first.
    Send {
        call: CallId,
        to: Peer,
        request: PeerRequest,
    },
    /// A request timed out: close the connection and drop its requests.
    Hangup(PeerName),
    /// Keep connections to exactly these nodes open, so that an election does not begin with a
    /// handshake.
    KeepOpen(Vec<Peer>),
    /// Append bytes to the partial file of the leader's snapshot; position 0 starts a new file.
    /// [`super::Input::SnapshotPartWritten`] or `SnapshotDiskFull` follows; after the last bytes
    /// `SnapshotLoaded`, `SnapshotFailed` or `SnapshotDiskFull`.
    WriteSnapshotPart {
        id: OffsetAndEpoch,
        position: u64,
        bytes: Bytes,
        /// Size of the whole file.
        size: u64,
    },
    /// Role, epoch, leader, voters or kraft.version changed.
    QuorumChanged,
    /// The high watermark. It only rises.
    Committed(Offset),
    /// This node leads `epoch`, and all records before the epoch are committed.
    BecameLeader {
        epoch: Epoch,
    },
    /// This node no longer leads: uncommitted proposals may be lost.
    LostLeadership {
        /// The current epoch.
        epoch: Epoch,
        leader: Option<NodeId>,
    },
    /// Two nodes lead this epoch, so their logs can differ where no fetch shows it, and no
    /// voter has proven that. The process must stop, without the outputs after this one.
    TwoLeaders {
        epoch: Epoch,
        leaders: [NodeId; 2],
    },
    /// This sole voter has no topics, and another quorum of its cluster has this member. The
    /// process must stop, without the outputs after this one.
    OtherQuorum {
        member: NodeId,
    },
    /// The directory of this voter is unused, and these voters leave its run of `move` or
    /// `recover` no majority. The process must stop, without the outputs after this one.
    OtherRestore {
        voters: Vec<NodeId>,
    },
    /// The process may exit after [`super::Input::Shutdown`].
    MayStop,
}

/// The address of another node. The host is resolved for each connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub name: PeerName,
    pub host: String,
    pub port: u16,
}

/// Identifies another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerName {
    Node(NodeId),
    /// An entry of `controller.quorum.bootstrap.servers`, from 0.
    Bootstrap(usize),
    /// The new endpoint of a voter, which the leader checks on a connection of its own.
    Moved(NodeId),
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "node {id}"),
            Self::Moved(id) => write!(f, "the new endpoint of node {id}"),
            Self::Bootstrap(index) => write!(f, "bootstrap server {}", index + 1),
        }
    }
}

/// A write to stable storage.
#[derive(Clone, Debug)]
pub enum Write {
    /// Append batches of the state machine.
    Append {
        first: Offset,
        /// Exclusive.
        end: Offset,
        epoch: Epoch,
        batches: Bytes,
    },
    /// Append one control batch, which the driver encodes.
    AppendControl {
        first: Offset,
        epoch: Epoch,
        timestamp: Timestamp,
        records: Vec<ControlRecord>,
    },
    /// Truncate the log.
    Truncate {
        /// The new end, exclusive.
        end: Offset,
    },
    /// Delete the log before the end of this snapshot, and older snapshots.
    MoveStart { to: OffsetAndEpoch },
    /// Replace the log with an empty one that starts at the end of this snapshot; delete all other
    /// snapshots.
    Restart { at: OffsetAndEpoch },
    /// Election state.
    QuorumState(QuorumState),
}

/// The content of `quorum-state` (KIP-595, KIP-853).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumState {
    pub epoch: Epoch,
    pub leader: Option<NodeId>,
    /// The candidate that got this node's vote. The directory is nil at kraft.version 0.
    pub voted: Option<ReplicaKey>,
    /// Only at kraft.version 0.
    pub voters: Vec<NodeId>,
    /// The file's `data_version`.
    pub kraft_version: u16,
    /// Only in the second copy, `kraftd-vote`.
    pub loss: Option<Loss>,
    /// Only there, too.
    pub conflict: Option<HistoryConflict>,
    /// While the node waits for a choice: the voter of `split` whose history this log has too.
    pub history_of: Option<NodeId>,
}
