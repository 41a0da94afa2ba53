//! Elections: votes, leader announcements and timeouts (KIP-595, KIP-853, KIP-996).

mod avoid;
pub(super) mod avoidance;
mod lost_leader;
mod newcomer;
mod prefer;
pub(super) mod preference;
pub(super) mod silent_leader;
pub(super) mod slow_rounds;
pub(super) mod vote;
pub(super) mod watch;

use self::vote::Votes;
use super::machine::Raft;
use super::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, Endpoint, RaftError, SimpleResponse,
    VoteRequest, VoteResponse,
};
use super::roles::{LeaderState, Role};
use super::step::Step;
use super::transition::Transition;
use super::voters::Source;
use crate::types::{Epoch, ErrorCode, Instant, NodeId, Offset, ReplicaKey};

/// After a lost election the next pre-votes start within this time; it doubles with each lost
/// election, up to 32 times. Over long links it is four round trips.
const RETRY_MS: u64 = 50;

impl Raft {
    pub(super) fn vote(
        &mut self,
        listener: &str,
        request: VoteRequest,
        step: &mut Step,
    ) -> VoteResponse {
        let result = self.check_vote(&request, step);
        let granted = result == Ok(true);
        let has_doubt = granted && !request.pre_vote && self.recovery.is_unproven();
        VoteResponse {
            error: result.err().unwrap_or(RaftError::None),
            hint: self.hint(listener),
            granted,
            local_status: (has_doubt || request.is_takeover_poll())
                .then(|| Box::new(self.own_view(listener, step))),
        }
    }

    /// Checks in the order of KIP-595, then votes.
    fn check_vote(&mut self, request: &VoteRequest, step: &mut Step) -> Result<bool, RaftError> {
        self.config.check_cluster(request.cluster_id.as_deref())?;
        // No record can have the epoch of a real vote yet.
        let is_epoch_valid = match request.pre_vote {
            true => request.last_epoch <= request.epoch,
            false => request.last_epoch < request.epoch,
        };
        if !is_epoch_valid || request.last_epoch < Epoch(0) || request.last_offset < Offset::ZERO {
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        self.check_epoch_and_id(request.epoch, request.candidate.id)?;
        if request.epoch > self.epoch {
            let to = Transition::Unattached {
                epoch: request.epoch,
                leader: None,
            };
            self.transition(step, to, "a vote request has a newer epoch");
        }
        self.check_receiver(request.voter)?;
        self.note_vote_request(request, step.now.instant);
        let log = (request.last_epoch, request.last_offset);
        let up_to_date = log >= self.log.position();
        let now = step.now.instant;
        let state = self.vote_state(now);
        // A vote for another node with this node's id would look like a vote for this node after a
        // restart, and this node would lead an epoch without a majority.
        let granted = self.recovery.allows_vote(log, request.pre_vote)
            && self.has_chosen_log(request.candidate.id, request.last_epoch)
            && request.candidate.id != self.config.node.id
            && vote::is_granted(state, request.pre_vote, request.candidate, up_to_date)
            && !(request.pre_vote && self.awaits_winner(request.candidate.id, now));
        if !up_to_date && self.voters.find(request.candidate).is_some() {
            self.avoidance.note_shorter_log(request.candidate.id);
        }
        if request.pre_vote
            && let Some(mut follower) = self.as_follower()
        {
            if !up_to_date {
                follower.succeed_now(now);
            }
            if granted {
                follower.delay_fast_election(request.candidate.id, now);
            }
        }
        if granted && !request.pre_vote {
            self.record_vote(request.candidate, now);
        }
        Ok(granted)
    }

    /// Stores the vote and restarts the election timeout.
    fn record_vote(&mut self, candidate: ReplicaKey, now: Instant) {
        if self.voted().is_some() {
            return;
        }
        let vote = (Some(candidate), self.begin_voting(now));
        match &mut self.role {
            Role::Unattached(role) => (role.voted, role.deadline) = vote,
            Role::Prospective(role) => (role.voted, role.deadline) = vote,
            _ => {}
        }
    }

    pub(super) fn begin_quorum_epoch(
        &mut self,
        listener: &str,
        request: BeginQuorumEpochRequest,
        step: &mut Step,
    ) -> SimpleResponse {
        let (epoch, leader) = (request.epoch, request.leader_id);
        let result = self
            .check_announcement(request.cluster_id.as_deref(), (epoch, leader), true, step)
            .and_then(|()| self.learn_leader(epoch, leader, request.endpoints, step))
            .and_then(|()| self.check_receiver(request.voter));
        if result.is_ok() && request.cluster_id.is_some() {
            self.announced_in = Some(epoch);
        }
        SimpleResponse {
            is_replicating: result.is_ok() && self.is_replicating(step.now.instant),
            ..SimpleResponse::new(RaftError::of(result), self.hint(listener))
        }
    }

    pub(super) fn end_quorum_epoch(
        &mut self,
        listener: &str,
        request: EndQuorumEpochRequest,
        step: &mut Step,
    ) -> SimpleResponse {
        let (epoch, leader) = (request.epoch, request.leader_id);
        let result = self
            .check_announcement(request.cluster_id.as_deref(), (epoch, leader), false, step)
            .and_then(|()| self.learn_leader(epoch, leader, Vec::new(), step));
        // A node below its bar must not start an election.
        if result.is_ok() && self.is_eligible() {
            let backoff_max = self.config.election_backoff_ms_max;
            let backoff = resign_backoff_ms(&request.preferred, self.config.node, backoff_max);
            let deadline = step.now.instant.plus_ms(backoff);
            match &mut self.role {
                Role::Follower(role) if role.leader == leader => {
                    role.deadline = deadline;
                    role.leader_state = LeaderState::Resigned;
                }
                // `learn_leader` has checked that its leader sent this.
                Role::Prospective(role) => role.leader_resigned(deadline),
                _ => {}
            }
        }
        SimpleResponse::new(RaftError::of(result), self.hint(listener))
    }

    /// Checks BeginQuorumEpoch or EndQuorumEpoch. Every controller sends its cluster id, so a
    /// request without one is no evidence of a second leader.
    fn check_announcement(
        &mut self,
        cluster_id: Option<&str>,
        (epoch, leader): (Epoch, NodeId),
        still_leads: bool,
        step: &mut Step,
    ) -> Result<(), RaftError> {
        self.config.check_cluster(cluster_id)?;
        self.check_epoch_and_id(epoch, leader)?;
        if cluster_id.is_some() {
            self.check_second_leader((epoch, leader), still_leads, step);
        }
        // Java's controller would exit after INVALID_REQUEST.
        if self.is_halted_by_conflict() {
            return Err(RaftError::Top(ErrorCode::BrokerNotAvailable));
        }
        Ok(())
    }

    /// Another node names the leader of an epoch that is not below the current one. A claim that
    /// contradicts what this node knows is rejected.
    pub(super) fn learn_leader(
        &mut self,
        epoch: Epoch,
        leader: NodeId,
        endpoints: Vec<Endpoint>,
        step: &mut Step,
    ) -> Result<(), RaftError> {
        let own = self.config.node.id;
        let known = self.role.leader(own).filter(|_| epoch == self.epoch);
        // Without a known leader, only this node itself would know that it leads.
        if known.map_or(leader == own, |known| known != leader) {
            self.false_leaders += 1;
            // It may repeat with each fetch.
            if self.false_leaders.is_power_of_two() {
                tracing::warn!(
                    epoch = epoch.0,
                    leader = leader.0,
                    own_epoch = self.epoch.0,
                    own_leader = known.map(|id| id.0),
                    count = self.false_leaders,
                    "Rejected a contradicting claim of leadership"
                );
            }
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        if leader == own {
            return Ok(());
        }
        // Votes use `controller.quorum.voters`, so nothing has tested an advertised address.
        let listed = self.voters.endpoints(leader);
        let is_static =
            self.voters.source() == Source::Static && self.peer_at(leader, listed).is_some();
        let endpoints = match endpoints.is_empty() || is_static {
            true => listed.to_vec(),
            false => endpoints,
        };
        let worth = |it: &[Endpoint]| (self.peer_at(leader, it).is_some(), it.len());
        if known.is_some() && worth(&endpoints) <= worth(self.role.leader_endpoints()) {
            return Ok(());
        }
        self.follow(epoch, Some(leader), endpoints, step, "learned the leader");
        Ok(())
    }

    /// Follows a leader with known endpoints; otherwise becomes unattached.
    fn follow(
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

    pub(super) fn check_timers(&mut self, step: &mut Step) {
        let now = step.now.instant;
        self.expire_calls(step);
        self.avoidance.check_timer(now);
        self.fetching.remove_expired_timers(now);
        if let Role::Prospective(role) = &mut self.role {
            role.remove_expired_timers(now);
        }
        match &self.role {
            Role::Follower(role) if role.deadline <= now && self.is_writing_records(now) => {
                self.restart_fetch_timeout(now);
            }
            Role::Unattached(role) if role.deadline <= now => {
                self.start_election(step, "found no leader in time");
            }
            Role::Follower(role) if role.deadline <= now => {
                self.start_election(step, "the leader does not respond");
            }
            Role::Follower(role) if role.leader_state.elect_at() <= now => {
                self.start_fast_election(step);
            }
            Role::Follower(role) if role.watch.next_timer() <= now => {
                let can_fail_over = self.can_fail_over_fast();
                if let Some(mut follower) = self.as_follower() {
                    follower.check_response_late(can_fail_over, now);
                }
            }
            Role::Candidate(role) if role.deadline <= now => self.end_voting(step),
            Role::Prospective(role) if role.deadline <= now => self.give_up_election(step),
            Role::Resigned(role) if role.deadline <= now => {
                let to = Transition::Unattached {
                    epoch: self.epoch.next(),
                    leader: None,
                };
                self.transition(step, to, "no voter replaced the resigned leader");
            }
            Role::Leader(_) => self.lead(step, |it, step| it.check_timers(step)),
            _ => {}
        }
    }

    /// Returns to the role before the election.
    fn give_up_election(&mut self, step: &mut Step) {
        let Role::Prospective(role) = &mut self.role else {
            return;
        };
        if role.fast.is_some() {
            let to = Transition::BackToFollower {
                leader_alive: false,
            };
            return self.transition(step, to, "no majority grants the pre-vote yet");
        }
        // The timeout restarts; otherwise the next election would begin at once.
        role.deadline = step.now.instant;
        let (leader, endpoints) = (role.leader, std::mem::take(&mut role.endpoints));
        let why = "no majority grants the pre-vote";
        self.follow(self.epoch, leader, endpoints, step, why);
    }

    pub(super) fn count_pre_votes(&mut self, step: &mut Step) {
        let Role::Prospective(role) = &self.role else {
            return;
        };
        if self.voters.has_majority(&role.votes.granted) {
            if role.may_become_candidate() {
                let why = "a majority grants the pre-vote";
                self.transition(step, Transition::Candidate, why);
            }
        } else if self.voters.cannot_win(&role.votes.rejected) && !role.leader_resigned {
            self.give_up_election(step);
        } else if role.fast.is_none() && self.is_hopeless(&role.votes) {
            self.repeat_pre_votes(step.now.instant);
        }
    }

    /// Whether this node cannot win without voters that are unreachable.
    fn is_hopeless(&self, votes: &Votes) -> bool {
        let lost = [&votes.rejected[..], &votes.unreachable].concat();
        !votes.rejected.is_empty() && self.voters.cannot_win(&lost)
    }

    /// A voter that rejected the pre-vote may learn a moment later that the leader has failed.
    fn repeat_pre_votes(&mut self, now: Instant) {
        if let Role::Prospective(role) = &mut self.role
            && role.start_at.is_none()
        {
            let pause_ms = lost_leader::pause_ms(lost_leader::RETRY_MS, role.tries);
            role.start_at = Some(now.plus_ms(pause_ms));
            role.tries = role.tries.saturating_add(1);
            role.votes.rejected.clear();
        }
    }

    /// This node's own vote must be durable.
    pub(super) fn count_votes(&mut self, step: &mut Step) {
        let Role::Candidate(role) = &self.role else {
            return;
        };
        let votes = &role.votes;
        if self.voters.has_majority(&votes.granted) {
            let to = Transition::Leader(votes.clone());
            self.transition(step, to, "a majority voted for this node");
        } else if self.voters.cannot_win(&votes.rejected) || self.is_hopeless(votes) {
            // Random, so that two candidates do not split the votes again.
            let round_trip_ms = role.requested_at.map_or(0, |at| step.now.instant.since(at));
            let round_trip_ms = round_trip_ms.min(self.config.election_timeout_ms);
            let longest = (RETRY_MS << self.elections.lost.min(5)).max(4 * round_trip_ms);
            let wait_ms = 1 + self.rng.below(longest);
            self.elections.lost += 1;
            self.transition(
                step,
                Transition::Prospective { wait_ms },
                "lost the election",
            );
        }
    }

    fn check_epoch_and_id(&self, epoch: Epoch, id: NodeId) -> Result<(), RaftError> {
        if epoch < self.epoch {
            return Err(RaftError::Partition(ErrorCode::FencedLeaderEpoch));
        }
        if id < NodeId(0) || !self.epoch.believes(epoch) {
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        Ok(())
    }

    /// Rejects a request for another voter (KIP-853).
    fn check_receiver(&self, voter: Option<ReplicaKey>) -> Result<(), RaftError> {
        match voter {
            Some(key) if !key.names(self.config.node) => {
                Err(RaftError::Partition(ErrorCode::InvalidVoterKey))
            }
            _ => Ok(()),
        }
    }
}

/// How long a follower waits for an election after its leader resigned (KIP-595): the first
/// successor not at all, each further one twice as long, other voters the maximum. Without
/// successors no voter waits, like in Kafka.
fn resign_backoff_ms(preferred: &[ReplicaKey], own: ReplicaKey, max_ms: u64) -> u64 {
    match preferred.iter().position(|key| key.names(own)) {
        None if preferred.is_empty() => 0,
        Some(0) => 0,
        Some(position) => {
            // Only an invalid list is so long that a shift overflows.
            let halvings = u32::try_from(preferred.len() - 1).unwrap_or(u32::MAX);
            let doublings = u32::try_from(position - 1).unwrap_or(u32::MAX);
            let shortest = max_ms.checked_shr(halvings).unwrap_or(0);
            let factor = 1u64.checked_shl(doublings).unwrap_or(u64::MAX);
            shortest.saturating_mul(factor).min(max_ms)
        }
        None => max_ms,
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
        let wait = |id| resign_backoff_ms(&list, key(id), 1_000);
        assert_eq!(
            [wait(1), wait(2), wait(3), wait(4), wait(5)],
            [0, 125, 250, 500, 1_000]
        );
    }

    /// Kafka's followers do the same. A leader that wants them to wait names only itself.
    #[test]
    fn no_voter_waits_if_list_of_successors_is_empty() {
        assert_eq!(resign_backoff_ms(&[], key(2), 1_000), 0);
        assert_eq!(resign_backoff_ms(&[key(1)], key(2), 1_000), 1_000);
    }

    #[test]
    fn very_long_list_of_successors_does_not_overflow() {
        let mut list: Vec<ReplicaKey> = (2..=200).map(key).collect();
        list.push(key(1));
        assert_eq!(resign_backoff_ms(&list, key(1), 1_000), 0);
    }
}
