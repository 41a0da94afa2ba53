//! A voter with an empty directory finds out whether the cluster is new, or its disk was replaced.

use super::loss::Loss;
use crate::raft::calls::Call;
use crate::raft::machine::Raft;
use crate::raft::messages::{CallFault, Request, VoteRequest, VoteResponse};
use crate::raft::output::PeerName;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{Epoch, ErrorCode, NodeId, Offset, ReplicaKey};

impl Raft {
    /// An empty voter starts a cluster with a majority of empty voters, unless it reaches a voter
    /// with records. Other empty nodes wait for the leader's voter set (`probes.rs`).
    pub(super) fn check_new_cluster(&mut self, step: &mut Step) {
        let (own, found) = (self.config.node, &self.recovery.first_start);
        if self.voters.find(own).is_none() {
            return;
        }
        if self.leader().is_some() || found.found_records || self.log.end() > Offset::ZERO {
            return self.set_loss(Some(Loss::VoteAndRecords), step);
        }
        let empty: Vec<NodeId> = found.empty.iter().copied().chain([own.id]).collect();
        let is_known = |id: &NodeId| empty.contains(id) || found.unreachable.contains(id);
        let ids = self.voters.ids();
        let has_majority = self.recovery.waited_ms(step.now.instant)
            >= self.config.election_timeout_ms
            && ids.iter().all(is_known)
            && self.voters.has_majority(&empty);
        if has_majority || ids.iter().all(|id| empty.contains(id)) {
            // This node may have voted in the current epoch.
            if self.epoch > Epoch(0) && self.epoch.has_next() {
                let (epoch, leader) = (self.epoch.next(), None);
                let why = "the vote in earlier epochs is unknown";
                self.transition(step, Transition::Unattached { epoch, leader }, why);
            }
            self.recovery.unchecked_end = None;
            self.set_loss(None, step);
        }
    }

    /// Repeated after a reply, because the request is evidence for its receiver, too.
    pub(super) fn empty_probe(&self, voter: ReplicaKey) -> Option<Request> {
        let is_voter = self.voters.find(self.config.node).is_some();
        (is_voter && self.loss() == Some(Loss::Empty)).then(|| {
            Request::Vote(VoteRequest {
                cluster_id: self.config.request_cluster_id(),
                voter: Some(voter),
                candidate: self.config.node,
                epoch: self.epoch,
                last_epoch: Epoch(0),
                last_offset: Offset::ZERO,
                pre_vote: true,
            })
        })
    }

    pub(super) fn empty_probe_answered(
        &mut self,
        call: Call,
        id: NodeId,
        response: &VoteResponse,
        step: &mut Step,
    ) {
        self.accept_response(call, response.error, &response.hint, step);
        let found = &mut self.recovery.first_start;
        found.unreachable.remove(&id);
        match response.error.code() {
            ErrorCode::None if response.granted => drop(found.empty.insert(id)),
            ErrorCode::None => found.found_records = true,
            ErrorCode::FencedLeaderEpoch => {}
            _ => drop(found.unreachable.insert(id)),
        }
    }

    pub(super) fn empty_probe_failed(&mut self, id: NodeId, fault: CallFault, step: &Step) {
        let waited_ms = self.recovery.waited_ms(step.now.instant);
        let unreachable = &mut self.recovery.first_start.unreachable;
        // A voter without the pre-vote (Kafka 3.9) reports its log when it requests votes. With
        // records it does so soon, because it votes for no empty log.
        if fault == CallFault::Unsupported && waited_ms < 10 * self.config.election_timeout_ms {
            unreachable.remove(&id);
            self.calls.end_backoff(PeerName::Node(id));
        } else {
            unreachable.insert(id);
        }
    }
}
