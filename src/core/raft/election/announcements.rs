//! How a node learns that a leadership has begun or ended: from BeginQuorumEpoch, EndQuorumEpoch,
//! or the leader that a response names (KIP-595).

use crate::raft::calls::CallKind;
use crate::raft::machine::Raft;
use crate::raft::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, Endpoint, LeaderClaim, LeaderHint, RaftError,
    Request, SimpleResponse,
};
use crate::raft::roles::{LeaderLiveness, Role};
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::raft::voters::VoterSetSource;
use crate::types::{Epoch, ErrorCode, NodeId, ReplicaKey};

impl Raft {
    /// A leader announces its epoch, and this node becomes its follower.
    pub(in crate::raft) fn handle_begin_quorum_epoch(
        &mut self,
        listener: &str,
        request: BeginQuorumEpochRequest,
        step: &mut Step,
    ) -> SimpleResponse {
        let claim = LeaderClaim {
            epoch: request.epoch,
            leader: request.leader_id,
            is_from_running_leader: true,
        };

        // As in Kafka, even a request for another directory id tells this node who leads.
        let result = self
            .check_announcement(request.cluster_id.as_deref(), claim, step)
            .and_then(|()| self.learn_leader(claim, request.endpoints, step))
            .and_then(|()| self.check_receiver(request.voter));
        if result.is_ok() && request.cluster_id.is_some() {
            self.extensions.on_begin_quorum_epoch(claim.epoch);
        }

        let hint = self.state().leader_hint(listener);
        SimpleResponse {
            is_replicating: result.is_ok() && self.is_replicating(step.now.instant),
            ..SimpleResponse::new(RaftError::from_result(result), hint)
        }
    }

    /// A leader has resigned. This node starts an election without waiting for the fetch timeout,
    /// after a backoff that depends on its place among the preferred successors.
    pub(in crate::raft) fn handle_end_quorum_epoch(
        &mut self,
        listener: &str,
        request: &EndQuorumEpochRequest,
        step: &mut Step,
    ) -> SimpleResponse {
        let claim = LeaderClaim {
            epoch: request.epoch,
            leader: request.leader_id,
            is_from_running_leader: false,
        };
        let result = self
            .check_announcement(request.cluster_id.as_deref(), claim, step)
            .and_then(|()| self.learn_leader(claim, Vec::new(), step));

        if result.is_ok() && self.is_eligible() {
            let max_ms = self.config.election_backoff_ms_max;
            let backoff_ms = successor_backoff_ms(&request.preferred, self.config.node, max_ms);
            let deadline = step.now.instant.plus_ms(backoff_ms);

            match &mut self.role {
                Role::Follower(follower) if follower.leader == claim.leader => {
                    follower.deadline = deadline;
                    follower.leader_liveness = LeaderLiveness::Resigned;
                }
                // `learn_leader` has checked that the sender is the leader of this node's epoch.
                Role::Prospective(prospective) => prospective.on_leader_resigned(deadline),
                _ => {}
            }
        }

        let hint = self.state().leader_hint(listener);
        SimpleResponse::new(RaftError::from_result(result), hint)
    }

    /// A resigned leader sends EndQuorumEpoch to each voter, until the voter has responded or has
    /// turned out to be unreachable.
    pub(in crate::raft) fn send_end_quorum_epoch(&mut self, step: &mut Step) {
        let Role::Resigned(resigned) = &self.role else {
            return;
        };
        let resigned = resigned.clone();

        for (voter, peer) in self.voters.peers(&self.config) {
            let id = voter.key.id;
            let is_done = resigned.unreachable.contains(&id) || resigned.notified.contains(&id);
            if is_done || !self.calls.can_send_to(peer.name, step.now.instant) {
                continue;
            }

            let request = Request::EndQuorumEpoch(EndQuorumEpochRequest {
                cluster_id: self.config.request_cluster_id(),
                leader_id: self.config.node.id,
                epoch: self.epoch,
                preferred: resigned.preferred.clone(),
            });
            self.send(peer, CallKind::EndQuorumEpoch, request.into(), step);
        }
    }

    /// Validates BeginQuorumEpoch or EndQuorumEpoch, and shows the claim to the extensions.
    fn check_announcement(
        &mut self,
        cluster_id: Option<&str>,
        claim: LeaderClaim,
        step: &mut Step,
    ) -> Result<(), RaftError> {
        self.config.check_cluster(cluster_id)?;
        self.check_epoch_and_sender(claim.epoch, claim.leader)?;

        // Every controller sends its cluster id, so a request without one is no evidence of a
        // second leader.
        if cluster_id.is_some() {
            self.on_leader_claim(claim, step);
        }

        // The claim may have revealed a conflicting log. The error is retriable, because the Java
        // controller exits if it gets INVALID_REQUEST.
        if self.extensions.is_halted_by_conflict() {
            return Err(RaftError::Top(ErrorCode::BrokerNotAvailable));
        }
        Ok(())
    }

    /// Adopts the epoch and the leader that a response names, unless the epoch is older.
    pub(in crate::raft) fn adopt_leader_hint(&mut self, hint: &LeaderHint, step: &mut Step) {
        // This node chose to contact the sender, so it accepts an epoch that is far ahead. But no
        // election could follow `Epoch::END`.
        if hint.epoch < self.epoch || hint.epoch >= Epoch::END {
            return;
        }

        let local_id = self.config.node.id;
        match hint.leader {
            Some(leader) if leader != local_id && leader >= NodeId(0) => {
                let claim = LeaderClaim {
                    epoch: hint.epoch,
                    leader,
                    is_from_running_leader: false,
                };
                let listener = self.config.peer_listener().to_owned();
                let endpoint = hint.endpoint.clone();
                let endpoint = endpoint.map(|(host, port)| (listener, host, port));

                // A response gets no response, so a contradicting claim is only logged.
                self.on_leader_claim(claim, step);
                let _ = self.learn_leader(claim, Vec::from_iter(endpoint), step);
            }
            _ if hint.epoch > self.epoch => {
                let to = Transition::Unattached {
                    epoch: hint.epoch,
                    leader: None,
                };
                self.transition(step, to, "a response has a newer epoch");
            }
            _ => {}
        }
    }

    /// Follows the leader that another node has named, for the current epoch or a later one.
    ///
    /// # Errors
    /// The claim contradicts what this node knows about the epoch.
    fn learn_leader(
        &mut self,
        claim: LeaderClaim,
        named_endpoints: Vec<Endpoint>,
        step: &mut Step,
    ) -> Result<(), RaftError> {
        let LeaderClaim { epoch, leader, .. } = claim;
        let local_id = self.config.node.id;
        let known_leader = if epoch == self.epoch {
            self.leader()
        } else {
            None
        };

        // An epoch has one leader. And if this node were that leader, it would know.
        let is_contradiction = match known_leader {
            Some(known_leader) => leader != known_leader,
            None => leader == local_id,
        };
        if is_contradiction {
            self.log_rejected_claim(claim, known_leader);
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        if leader == local_id {
            return Ok(());
        }

        // In a static quorum, the votes have used the addresses in `controller.quorum.voters`.
        // Nothing has tested an advertised address, so the listed one has priority.
        let listed_endpoints = self.voters.endpoints(leader);
        let has_static_address = self.voters.source() == VoterSetSource::Static
            && self.peer_at(leader, listed_endpoints).is_some();
        let endpoints = if named_endpoints.is_empty() || has_static_address {
            listed_endpoints.to_vec()
        } else {
            named_endpoints
        };

        // For a known leader, the role changes only if the endpoints are better: first a usable
        // one, then more of them.
        let quality = |endpoints: &[Endpoint]| {
            let is_usable = self.peer_at(leader, endpoints).is_some();
            (is_usable, endpoints.len())
        };
        if known_leader.is_none() || quality(&endpoints) > quality(self.role.leader_endpoints()) {
            let why = "learned the leader";
            self.follow_or_become_unattached(epoch, Some(leader), endpoints, step, why);
        }
        Ok(())
    }

    /// A false claim may repeat with each fetch, so only the 1st, 2nd, 4th, 8th... is logged.
    fn log_rejected_claim(&mut self, claim: LeaderClaim, known_leader: Option<NodeId>) {
        self.rejected_leader_claims += 1;
        if self.rejected_leader_claims.is_power_of_two() {
            tracing::warn!(
                epoch = claim.epoch.0,
                leader = claim.leader.0,
                own_epoch = self.epoch.0,
                own_leader = known_leader.map(|leader| leader.0),
                count = self.rejected_leader_claims,
                "Rejected a conflicting claim of leadership"
            );
        }
    }

    /// Becomes a follower if the leader and its endpoints are known, and unattached otherwise.
    pub(super) fn follow_or_become_unattached(
        &mut self,
        epoch: Epoch,
        leader: Option<NodeId>,
        endpoints: Vec<Endpoint>,
        step: &mut Step,
        why: &'static str,
    ) {
        let to = match leader {
            Some(leader) if !endpoints.is_empty() => Transition::Follower {
                epoch,
                leader,
                endpoints,
            },
            _ => Transition::Unattached { epoch, leader },
        };
        self.transition(step, to, why);
    }
}

/// How long a follower waits before its election, after its leader has resigned (KIP-595).
///
/// The first of the `preferred` successors does not wait, and each further one waits twice as long
/// as the one before it. A voter that is not in the list waits `max_ms`.
fn successor_backoff_ms(preferred: &[ReplicaKey], local_key: ReplicaKey, max_ms: u64) -> u64 {
    match preferred.iter().position(|key| key.names(local_key)) {
        // Without any successor, no voter waits, as in Kafka.
        None if preferred.is_empty() => 0,
        None => max_ms,
        Some(0) => 0,
        Some(position) => {
            // Only an invalid list is so long that a shift overflows.
            let halvings = u32::try_from(preferred.len() - 1).unwrap_or(u32::MAX);
            let shortest_ms = max_ms.checked_shr(halvings).unwrap_or(0);

            let doublings = u32::try_from(position - 1).unwrap_or(u32::MAX);
            let factor = 1u64.checked_shl(doublings).unwrap_or(u64::MAX);
            shortest_ms.saturating_mul(factor).min(max_ms)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey {
            id: NodeId(id),
            directory: Uuid::from_u128(id as u128),
        }
    }

    #[test]
    fn successors_wait_in_the_order_of_the_list() {
        let list: Vec<ReplicaKey> = (1..=4).map(key).collect();
        let wait = |id| successor_backoff_ms(&list, key(id), 1_000);
        assert_eq!(
            [wait(1), wait(2), wait(3), wait(4), wait(5)],
            [0, 125, 250, 500, 1_000]
        );
    }

    /// Kafka's followers do the same. A leader that wants them to wait names only itself.
    #[test]
    fn no_voter_waits_if_list_of_successors_is_empty() {
        assert_eq!(successor_backoff_ms(&[], key(2), 1_000), 0);
        assert_eq!(successor_backoff_ms(&[key(1)], key(2), 1_000), 1_000);
    }

    #[test]
    fn very_long_list_of_successors_does_not_overflow() {
        let mut list: Vec<ReplicaKey> = (2..=200).map(key).collect();
        list.push(key(1));
        assert_eq!(successor_backoff_ms(&list, key(1), 1_000), 0);
    }
}
