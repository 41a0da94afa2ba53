//! The changes of the voter set that a leader has begun (KIP-853).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::raft::messages::{Endpoint, LeaderHint, Response, UpdateVoterResponse, VoterNode};
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant, NodeId, Offset, ReplicaKey, Ticket};

/// The leader's state of voter changes.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct VoterChange {
    pub(super) pending: Option<PendingChange>,
    /// Voters that sent UpdateRaftVoter at kraft.version 0, when no record can contain it.
    pub(super) updates: BTreeMap<NodeId, VoterNode>,
    /// The endpoints that each voter had before its last update.
    pub(super) previous_endpoints: BTreeMap<NodeId, Vec<Endpoint>>,
    /// Voters with a new endpoint that has not responded yet.
    pub(super) moves: BTreeMap<NodeId, Move>,
    /// Voters for which a fetch with another directory id was logged.
    pub(super) wiped: BTreeSet<NodeId>,
}

/// An UpdateRaftVoter request with a new endpoint.
#[derive(Clone, Debug)]
pub(super) struct Move {
    pub(super) node: VoterNode,
    /// `None` after the response.
    pub(super) waiting: Option<WaitingUpdate>,
    /// Failed checks.
    pub(super) failures: u64,
}

/// An UpdateRaftVoter request without a response.
#[derive(Clone, Debug)]
pub(super) struct WaitingUpdate {
    pub(super) ticket: Ticket,
    pub(super) listener: Arc<str>,
    pub(super) deadline: Instant,
}

/// An AddRaftVoter or RemoveRaftVoter request.
#[derive(Clone, Debug)]
pub(super) struct PendingChange {
    /// `None` after the response.
    pub(super) ticket: Option<Ticket>,
    pub(super) kind: ChangeKind,
    /// A record that is in the log by then stays there.
    pub(super) deadline: Instant,
    pub(super) stage: ChangeStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum ChangeKind {
    Add,
    Remove,
}

#[derive(Clone, Debug)]
pub(super) enum ChangeStage {
    /// ApiVersions was sent to the new voter.
    CheckingVersions {
        voter: ReplicaKey,
        endpoints: Vec<Endpoint>,
        ack_when_committed: bool,
    },
    /// The record is in the log, at this offset.
    Appended(Offset),
}

impl WaitingUpdate {
    pub(super) fn respond(
        self,
        error: ErrorCode,
        hint: impl Fn(&str) -> LeaderHint,
        step: &mut Step,
    ) {
        let hint = hint(&self.listener);
        step.reply(
            self.ticket,
            Response::UpdateVoter(UpdateVoterResponse { error, hint }),
        );
    }
}

impl VoterChange {
    pub(in crate::raft) fn deadline(&self) -> Instant {
        self.pending
            .as_ref()
            .map_or(Instant::NEVER, |pending| pending.deadline)
    }

    /// When the next UpdateRaftVoter request needs its response.
    pub(in crate::raft) fn move_deadline(&self) -> Instant {
        let waiting = self.moves.values().filter_map(|it| it.waiting.as_ref());
        let first = waiting.map(|it| it.deadline).min();
        first.unwrap_or(Instant::NEVER)
    }

    /// Whether the response of a peer can lead to a new voter set.
    pub(in crate::raft) fn is_in_progress(&self) -> bool {
        self.pending.is_some() || !self.moves.is_empty()
    }

    /// Whether a change is pending and has not timed out.
    pub(in crate::raft) fn is_pending(&self, now: Instant) -> bool {
        self.pending.is_some() && self.deadline() > now
    }
}
