//! Inputs of the consensus core.

use std::sync::Arc;

use bytes::Bytes;

use super::messages::{CallFault, ControlRecord, PeerResponse, Request};
use crate::types::conflict::Registration;
use crate::types::{CallId, Epoch, Instant, NodeId, Offset, OffsetAndEpoch, Ticket, Token};

/// An event for [`super::Raft::handle`].
#[derive(Clone, Debug)]
pub enum Input {
    /// A request of another node. Exactly one [`super::Output::Reply`], `ServeFetch` or
    /// `ServeSnapshot` with the same ticket follows, perhaps later.
    Request {
        ticket: Ticket,
        /// The listener that received the request: the response names endpoints of this listener.
        listener: Arc<str>,
        request: Request,
    },
    /// The time that `next_wakeup` returned has come.
    WakeUp,
    /// The write with this token is on stable storage.
    Written(Token),
    /// The leader's state machine wants these records to be appended.
    Propose(Proposal),
    /// This node's state machine wrote a snapshot.
    SnapshotWritten(OffsetAndEpoch),
    /// A snapshot of the leader is on disk and the state machine has loaded it. Ignored by a
    /// leader, and if the snapshot contains nothing new.
    SnapshotLoaded(LoadedSnapshot),
    /// Delete the log before the end of this snapshot (KIP-630). Ignored if the snapshot is not
    /// known, or while an earlier deletion is not complete.
    Clean(OffsetAndEpoch),
    /// The result of [`super::Output::Send`]. Ignored after the core's own timeout.
    Answered {
        call: CallId,
        outcome: Result<PeerResponse, CallFault>,
    },
    /// The connection for this request has completed its name lookup, handshake or authentication.
    Connecting(CallId),
    /// More bytes of the response to this request arrived, but not the last ones.
    Receiving(CallId),
    /// A connection to another controller is open.
    PeerFound {
        peer: NodeId,
        /// Whether that controller supports the pre-vote (KIP-996, Vote v2).
        pre_vote: bool,
    },
    /// Another controller has closed or refused a connection, so its process has probably stopped.
    PeerLost { peer: NodeId },
    /// A connection to another controller has failed in another way. That controller may still run.
    PeerUnreachable { peer: NodeId },
    /// The bytes of [`super::Output::WriteSnapshotPart`] are on disk.
    SnapshotPartWritten {
        id: OffsetAndEpoch,
        /// The size of the partial file.
        end: u64,
    },
    /// The fetched snapshot is invalid and was deleted.
    SnapshotFailed(OffsetAndEpoch),
    /// The disk has no space for the snapshot; the partial file was deleted.
    SnapshotDiskFull(OffsetAndEpoch),
    /// The state machine accepted this kraft.version (KIP-853); see
    /// [`super::Raft::check_kraft_version`].
    UpgradeKraftVersion(u16),
    /// Whether this node leads only if no other voter can. The default is `false`.
    AvoidLeading(bool),
    /// Whether this node takes over from a leader without this preference. The default is `false`.
    PreferLeading(bool),
    /// The state machine has applied what the quorum had committed, so it could lead at once.
    CaughtUp,
    /// The state machine has found a topic in the log. This input is needed only while
    /// [`super::Raft::is_unused_sole_voter`].
    HasTopics,
    /// The brokers that have replicas according to the log. This input is needed only while
    /// [`super::Raft::needs_brokers_with_replicas`].
    BrokersWithReplicas(Vec<Registration>),
    /// The state machine cannot continue as leader. Another node takes over after a backoff.
    Resign,
    /// Transfer leadership: the process is about to stop, by `deadline` at the latest.
    Shutdown { deadline: Instant },
}

/// A snapshot of the leader that the state machine has loaded.
#[derive(Clone, Debug)]
pub struct LoadedSnapshot {
    pub id: OffsetAndEpoch,
    /// The snapshot's kraft.version and voter set; empty at kraft.version 0.
    pub control: Vec<ControlRecord>,
}

/// Records of the state machine, encoded as complete batches of `epoch`. Dropped unless this node
/// leads `epoch` and `first` is the log end.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub epoch: Epoch,
    /// The offset of the first record.
    pub first: Offset,
    /// The offset after the last record.
    pub end: Offset,
    pub batches: Bytes,
}
