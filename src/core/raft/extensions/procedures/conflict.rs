//! Shows the messages of other nodes to the conflict detector, and halts the node when it asks.

use crate::raft::calls::Call;
use crate::raft::extensions::conflict::{ConflictAction, RejectedLeader};
use crate::raft::follower::rejection::Rejection;
use crate::raft::machine::Raft;
use crate::raft::messages::{FetchResponse, LeaderClaim, LocalStatus, PeerResponse, Response};
use crate::raft::output::PeerName;
use crate::raft::roles::Role;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::conflict::HistoryConflict;

impl Raft {
    /// The conflict of metadata logs that this node knows of. It remains until the recovery after
    /// the operator's choice has ended.
    pub const fn conflict(&self) -> Option<HistoryConflict> {
        self.extensions.conflicts.conflict()
    }

    /// Whether this node is halted because two voters have conflicting metadata logs.
    pub fn is_halted_by_conflict(&self) -> bool {
        self.extensions.is_halted_by_conflict()
    }

    /// Whether this node waits for [`crate::raft::Input::BrokersWithReplicas`].
    pub fn needs_brokers_with_replicas(&self) -> bool {
        self.extensions.conflicts.needs_brokers_with_replicas()
    }

    /// A controller of this cluster has named the leader of an epoch. A second leader for the
    /// current epoch can halt this node, or stop its process.
    pub(in crate::raft) fn on_leader_claim(&mut self, claim: LeaderClaim, step: &mut Step) {
        let (extensions, state, _) = self.lend_extensions();
        let has_live_leader = extensions.recovery.has_live_leader(state, step.now.instant);

        let conflicts = &mut extensions.conflicts;
        let action = conflicts.on_leader_claim(state, claim, has_live_leader, step);
        self.apply_conflict_action(action, step);
    }

    /// This follower has rejected a fetch response. If that proves a conflict, the node halts.
    pub(in crate::raft) fn on_fetch_rejected(
        &mut self,
        rejection: Rejection,
        response: &FetchResponse,
        step: &mut Step,
    ) {
        let (extensions, state, _) = self.lend_extensions();
        let facts = RejectedLeader {
            has_announced_itself: extensions.announced_epoch == Some(state.epoch),
            has_seen_local_id: extensions.fetching_replica(state.config) == state.config.node,
            has_local_loss: extensions.recovery.loss().is_some(),
        };

        let conflicts = &mut extensions.conflicts;
        let action = conflicts.on_fetch_rejected(state, rejection, response, facts, step);
        self.apply_conflict_action(action, step);
    }

    /// Any response of another voter can report a conflict, and so halt this node.
    pub(in crate::raft) fn check_response_for_conflict(
        &mut self,
        call: Call,
        response: &PeerResponse,
        step: &mut Step,
    ) {
        // A status counts only if it comes from the node of this cluster that was asked.
        if let Some(status) = attached_status(response)
            && status.cluster_id == self.config.cluster_id
            && call.peer == PeerName::Node(status.key.id)
        {
            self.on_status_of_voter(status, step);
        }

        let conflicts = &self.extensions.conflicts;
        conflicts.delay_next_query(&mut self.calls, call.peer, step.now.instant);
    }

    fn on_status_of_voter(&mut self, status: &LocalStatus, step: &mut Step) {
        // A halted voter's records belong to another history, so they prove no loss of this leader.
        // That voter needs no hold either: it fetches nothing until the operator has chosen a log.
        if status.conflict.is_some_and(HistoryConflict::is_unresolved) && self.is_leader() {
            self.held.release(|proof| proof.replica.id == status.key.id);
        }

        let (extensions, state, _) = self.lend_extensions();
        let conflicts = &mut extensions.conflicts;
        if let Some(leader_brokers) = status.members.as_deref() {
            conflicts.decide_halt_scope(state, Some(leader_brokers), step);
        }
        conflicts.track_halted_voter(state, status, step);
        let action = conflicts.adopt_conflict(state, status);
        self.apply_conflict_action(action, step);

        let (extensions, state, _) = self.lend_extensions();
        extensions.conflicts.compare_history(state, status, step);
    }

    /// A node that halts leaves its role, so that it stops leading, fetching and requesting votes.
    fn apply_conflict_action(&mut self, action: ConflictAction, step: &mut Step) {
        if action == ConflictAction::None {
            return;
        }

        let to = match self.role {
            Role::Resigned(_) => return,
            Role::Leader(_) => Transition::Resigned {
                preferred: Vec::new(),
            },
            _ => Transition::Unattached {
                epoch: self.epoch,
                leader: self.leader(),
            },
        };
        self.transition(step, to, "there are conflicting metadata logs");
    }
}

/// The status that a kraftd node has attached to its response.
fn attached_status(response: &PeerResponse) -> Option<&LocalStatus> {
    match response {
        PeerResponse::Response(Response::Vote(vote)) => vote.local_status.as_deref(),
        PeerResponse::Response(
            Response::BeginQuorumEpoch(response) | Response::EndQuorumEpoch(response),
        ) => response.local_status.as_deref(),
        _ => None,
    }
}
