//! The requests that each role sends to other nodes (KIP-595, KIP-853, KIP-996).
//!
//! There is no queue of requests: after every step, [`Raft::send_requests`] derives them from the
//! role. So lost responses, failures and new voters need no special handling.

use super::CallKind;
use crate::raft::machine::Raft;
use crate::raft::messages::PeerRequest;
use crate::raft::output::Peer;
use crate::raft::roles::Role;
use crate::raft::step::Step;

impl Raft {
    /// Sends the requests that the role needs now. The caller ensures that the election state is
    /// durable.
    pub(in crate::raft) fn send_requests(&mut self, step: &mut Step) {
        match &self.role {
            // A leader that shuts down must still tell the voters.
            Role::Resigned(_) => self.send_end_quorum_epoch(step),
            _ if self.is_stopping() || self.extensions.is_discovering() => {}

            Role::Unattached(_) => self.fetch_to_find_leader(step),
            Role::Prospective(prospective) if prospective.backoff_until.is_some() => {}
            Role::Prospective(_) => self.request_votes(CallKind::PreVote, step),
            Role::Candidate(_) => self.request_votes(CallKind::Vote, step),
            Role::Follower(follower) => {
                let is_leader_silent = follower.fetch_monitor.is_leader_silent();
                if let Some(mut follower) = self.as_follower() {
                    follower.update_voter_if_due(step);
                }
                self.fetch_from_leader(step);

                if is_leader_silent {
                    self.request_votes(CallKind::PreVote, step);
                }
            }
            Role::Leader(_) => {
                self.with_leader(step, |leader, step| leader.send_begin_quorum_epoch(step));
            }
        }
    }

    /// Sends a request to `peer`. The caller has checked that it can get one.
    pub(in crate::raft) fn send(
        &mut self,
        peer: Peer,
        kind: CallKind,
        request: PeerRequest,
        step: &mut Step,
    ) {
        self.calls
            .send(peer, kind, request, &self.config, &self.voters, step);
    }

    /// The peers to which this node keeps connections open. A voter stays connected to all other
    /// voters, because it may need their votes at any moment.
    pub(in crate::raft) fn wanted_connections(&self) -> Vec<Peer> {
        // A leader that has removed itself from the voters still has to send EndQuorumEpoch.
        // If it stops, its connections show whether a successor is left to wait for.
        let has_led_epoch = matches!(self.role, Role::Leader(_) | Role::Resigned(_));
        let is_running_voter = self.state().is_voter() && !self.is_stopping();
        if !has_led_epoch && !is_running_voter {
            return Vec::new();
        }

        let other_voters = self.voters.peers(&self.config).into_iter();
        other_voters.map(|(_, peer)| peer).collect()
    }
}
