//! The changes of the voter set that a leader has begun (KIP-853).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::raft::messages::{Endpoint, LeaderHint, Response, UpdateVoterResponse, VoterNode};
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant, NodeId, Offset, ReplicaKey, Ticket};

/// The AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter requests that a leader is working on.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct VoterChanges {
    /// The addition or removal that is in progress. There is at most one.
    pub(super) pending: Option<PendingChange>,
    /// The entries that voters have sent with UpdateRaftVoter at kraft.version 0, where no record
    /// can contain them.
    pub(super) static_updates: BTreeMap<NodeId, VoterNode>,
    /// The endpoints that each voter had before its last update.
    pub(super) previous_endpoints: BTreeMap<NodeId, Vec<Endpoint>>,
    /// The voters whose new endpoint has not responded to the leader yet.
    pub(super) endpoint_checks: BTreeMap<NodeId, EndpointCheck>,
    /// The voters about which the leader has warned that their id fetches from another directory.
    pub(super) warned_of_new_directory: BTreeSet<NodeId>,
}

/// The leader's check of the new endpoint in an UpdateRaftVoter request.
#[derive(Clone, Debug)]
pub(super) struct EndpointCheck {
    /// The voter's entry with the new endpoint.
    pub(super) new_entry: VoterNode,
    /// The request that waits for the result; `None` once it has got its response.
    pub(super) waiting: Option<WaitingUpdate>,
    /// How often this new endpoint has failed the check.
    pub(super) failures: u64,
}

/// An UpdateRaftVoter request that has no response yet.
#[derive(Clone, Debug)]
pub(super) struct WaitingUpdate {
    pub(super) ticket: Ticket,
    /// The listener that received the request. The response names the leader's endpoint on it.
    pub(super) listener: Arc<str>,
    /// When the leader responds with REQUEST_TIMED_OUT.
    pub(super) deadline: Instant,
}

/// An AddRaftVoter or RemoveRaftVoter request whose voter set is not committed yet.
#[derive(Clone, Debug)]
pub(super) struct PendingChange {
    /// The ticket for the response; `None` once the request has got its response.
    pub(super) ticket: Option<Ticket>,
    pub(super) kind: ChangeKind,
    /// When the request times out. A voter set that is in the log by then stays there.
    pub(super) deadline: Instant,
    pub(super) stage: ChangeStage,
}

/// Whether a request adds a voter or removes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum ChangeKind {
    Add,
    Remove,
}

/// What the addition or removal of a voter waits for.
#[derive(Clone, Debug)]
pub(super) enum ChangeStage {
    /// The leader waits for the new voter's response to ApiVersions.
    CheckingVersions {
        voter: ReplicaKey,
        endpoints: Vec<Endpoint>,
        ack_when_committed: bool,
    },
    /// The leader waits for the commit of the new voter set, which is in the log at this offset.
    Appended(Offset),
}

impl WaitingUpdate {
    /// Responds to the request with `error`. `hint` names the leader on a given listener.
    pub(super) fn respond(
        self,
        error: ErrorCode,
        hint: impl Fn(&str) -> LeaderHint,
        step: &mut Step,
    ) {
        let hint = hint(&self.listener);
        let response = Response::UpdateVoter(UpdateVoterResponse { error, hint });
        step.reply(self.ticket, response);
    }
}

impl VoterChanges {
    /// When the pending AddRaftVoter or RemoveRaftVoter request times out.
    pub(in crate::raft) fn pending_deadline(&self) -> Instant {
        self.pending
            .as_ref()
            .map_or(Instant::NEVER, |pending| pending.deadline)
    }

    /// When the next waiting UpdateRaftVoter request times out.
    pub(in crate::raft) fn update_deadline(&self) -> Instant {
        self.endpoint_checks
            .values()
            .filter_map(|check| check.waiting.as_ref())
            .map(|waiting| waiting.deadline)
            .min()
            .unwrap_or(Instant::NEVER)
    }

    /// Whether the response of a peer can make the leader append a new voter set.
    pub(in crate::raft) fn is_in_progress(&self) -> bool {
        self.pending.is_some() || !self.endpoint_checks.is_empty()
    }

    /// Whether an addition or a removal is in progress, and has not timed out.
    pub(in crate::raft) fn is_pending(&self, now: Instant) -> bool {
        self.pending.is_some() && self.pending_deadline() > now
    }
}
