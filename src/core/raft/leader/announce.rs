//! The leader announces its epoch with BeginQuorumEpoch, until each voter fetches (KIP-595).

use super::LeaderContext;
use crate::raft::calls::CallKind;
use crate::raft::messages::{BeginQuorumEpochRequest, Request};
use crate::raft::step::Step;

impl LeaderContext<'_> {
    /// Sends BeginQuorumEpoch to each voter that has not fetched recently. kraftd also sends it to
    /// a static voter whose directory id needs a confirmation (`identity.rs`).
    pub(in crate::raft) fn send_begin_quorum_epoch(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let not_fetching = self.state.check_quorum.due_announcements(now);
        for voter in &not_fetching {
            self.state.check_quorum.postpone_announcement(*voter, now);
        }
        if not_fetching.is_empty() && !self.state.directory_claims.needs_any_confirmation() {
            return;
        }

        for (voter, peer) in self.voters.peers(self.config) {
            let claims = &mut self.state.directory_claims;
            let id = voter.key.id;
            let is_due = not_fetching.contains(&id) || claims.needs_confirmation(id);
            if !is_due || !self.calls.can_send_to(peer.name, now) {
                continue;
            }

            let receiver = claims.begin_request(voter.key);
            let request = Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
                cluster_id: self.config.request_cluster_id(),
                voter: Some(receiver),
                leader_id: self.config.node.id,
                epoch: self.epoch,
                endpoints: self.voters.local_endpoints(self.config).cloned().collect(),
            });
            self.send(peer, CallKind::BeginQuorumEpoch, request.into(), step);
        }
    }
}
