//! Outputs of the consensus core: commands for its driver.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::loss::{Loss, ProvenLoss};
use super::messages::{ControlRecord, FetchResponse, FetchSnapshotResponse, PeerRequest, Response};
use crate::types::conflict::HistoryConflict;
use crate::types::{
    CallId, Epoch, HostPort, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Ticket, Timestamp, Token,
};

/// A command for the driver, which executes commands in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// Write to stable storage, then call `handle` with [`super::Input::Written`], then execute
    /// `then`.
    Write {
        token: Token,
        write: Write,
        then: Vec<Self>,
    },
    /// Send the response to the request with this ticket.
    Reply { ticket: Ticket, response: Response },
    /// Read records from the log, and send them in the response to a fetch.
    ServeFetch {
        ticket: Ticket,
        response: FetchResponse,
        /// The first offset to send. If it lies inside a batch, the whole batch is sent.
        from: Offset,
        /// The offset after the last record that may be sent.
        until: Offset,
        /// The size limit of the records. One whole batch is sent even if it is larger.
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
    /// This node's role, epoch, leader, voter set or kraft.version has changed.
    QuorumChanged,
    /// The high watermark has risen to this offset.
    Committed(Offset),
    /// This node leads `epoch`, and all records before the epoch are committed.
    BecameLeader { epoch: Epoch },
    /// This node no longer leads: uncommitted proposals may be lost.
    LostLeadership {
        /// The epoch that this node has now.
        epoch: Epoch,
        /// The new leader, if this node already follows one.
        leader: Option<NodeId>,
    },
    /// Two nodes lead this epoch, so their logs can differ where no fetch shows it. One of them, or
    /// this node, is not a voter, so the quorum cannot halt. The process must stop, without the
    /// outputs after this one.
    TwoLeaders { epoch: Epoch, leaders: [NodeId; 2] },
    /// This sole voter has no topics, and another quorum of its cluster has this member. The
    /// process must stop, without the outputs after this one.
    OtherQuorum { member: NodeId },
    /// This voter's directory is fresh from `kraftd move` or `kraftd recover`, and these voters
    /// have incompatible logs, so no majority is possible. The process must stop, without the
    /// outputs after this one.
    OtherRestore { voters: Vec<NodeId> },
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

impl Peer {
    /// The peer's host and port.
    #[must_use]
    pub fn address(&self) -> HostPort {
        HostPort::new(&self.host, self.port)
    }
}

/// Identifies the connection to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerName {
    Node(NodeId),
    /// The entry of `controller.quorum.bootstrap.servers` with this index, counted from 0.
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
        /// The offset after the last record.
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
        /// The new log end: the first offset that is deleted.
        end: Offset,
    },
    /// Delete the log before the end of this snapshot, and older snapshots.
    MoveStart { to: OffsetAndEpoch },
    /// Replace the log with an empty one that starts at the end of this snapshot; delete all other
    /// snapshots.
    Restart { at: OffsetAndEpoch },
    /// Replace the election state on disk.
    QuorumState(QuorumState),
}

/// The election state: the content of the file `quorum-state` (KIP-595, KIP-853), and what kraftd
/// adds in its second copy, `kraftd-vote`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumState {
    pub epoch: Epoch,
    pub leader: Option<NodeId>,
    /// The candidate that got this node's vote. Its directory id is nil at kraft.version 0.
    pub voted: Option<ReplicaKey>,
    /// The ids of the static voters. The list is empty above kraft.version 0.
    pub voters: Vec<NodeId>,
    /// The finalized kraft.version, which selects the file's `data_version`.
    pub kraft_version: u16,
    /// The loss from which this voter is recovering. Only `kraftd-vote` stores it.
    pub loss: Option<Loss>,
    /// The conflict of metadata logs that this voter knows of. Only `kraftd-vote` stores it.
    pub conflict: Option<HistoryConflict>,
    /// Which of the conflict's two voters has the same history as this node, if that is known.
    pub history_of: Option<NodeId>,
    /// The proofs of the replicas that the quorum holds. Only `kraftd-held-replicas` stores them.
    pub proven_losses: Arc<[ProvenLoss]>,
}
