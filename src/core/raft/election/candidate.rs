//! How a node requests and counts pre-votes (KIP-996) and votes (KIP-595).
//!
//! kraftd adds one thing to the counting: a node that could win only with the votes of unreachable
//! voters does not wait for its election timeout, but tries again after a short backoff. That only
//! changes the timing.

use super::vote::VoteTally;
use crate::raft::calls::{Call, CallKind};
use crate::raft::failover::backoff::{FIRST_RETRY_MS, retry_backoff_ms};
use crate::raft::machine::Raft;
use crate::raft::messages::{CallFault, Request, VoteRequest, VoteResponse};
use crate::raft::output::PeerName;
use crate::raft::roles::Role;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{Instant, NodeId};

/// The upper limit of the random backoff after the first lost election.
const LOST_ELECTION_BACKOFF_MS: u64 = 50;

/// That limit doubles with each further lost election, at most this many times.
const LOST_ELECTION_DOUBLINGS_MAX: u32 = 5;

impl Raft {
    /// Sends a Vote request to each voter that has not responded yet. `kind` selects a pre-vote or
    /// a vote. Both carry the current epoch, which a candidate has already raised.
    pub(in crate::raft) fn request_votes(&mut self, kind: CallKind, step: &mut Step) {
        let (last_epoch, last_offset) = self.log.position();

        for (voter, peer) in self.voters.peers(&self.config) {
            let votes = self.role.votes_mut();
            let needs_response = votes.is_some_and(|votes| !votes.has_response_of(voter.key.id));
            if !needs_response || !self.calls.can_send_to(peer.name, step.now.instant) {
                continue;
            }

            let request = Request::Vote(VoteRequest {
                cluster_id: self.config.request_cluster_id(),
                voter: Some(voter.key),
                candidate: self.config.node,
                epoch: self.epoch,
                last_epoch,
                last_offset,
                pre_vote: kind == CallKind::PreVote,
            });
            self.send(peer, kind, request.into(), step);
        }
    }

    /// Records the response to a vote or pre-vote. The end of the step counts the tally.
    pub(in crate::raft) fn on_vote_response(
        &mut self,
        call: Call,
        response: &VoteResponse,
        step: &mut Step,
    ) {
        let (Some(votes), PeerName::Node(voter)) = (self.role.votes_mut(), call.peer) else {
            return;
        };

        votes.record_response(voter, response.granted);
        let status = response.local_status.as_ref();
        votes.has_unproven_vote |= status.is_some_and(|status| status.is_unproven);

        self.on_fast_election_response(voter, response, step);
    }

    /// A request for a vote or pre-vote has got no response from `voter`.
    pub(in crate::raft) fn on_vote_request_failed(
        &mut self,
        kind: CallKind,
        voter: NodeId,
        fault: CallFault,
        step: &mut Step,
    ) {
        if fault == CallFault::Closed
            && let Some(votes) = self.role.votes_mut()
        {
            votes.record_unreachable(voter);
        }
        if kind != CallKind::PreVote {
            return;
        }

        let lacks_pre_vote = fault == CallFault::Unsupported;
        if lacks_pre_vote {
            self.calls.record_missing_pre_vote(voter);
        }

        let Role::Prospective(prospective) = &self.role else {
            return;
        };
        let why = "a voter does not support the pre-vote";
        if prospective.fast_election.is_some() {
            self.on_fast_election_request_failed(voter, fault, why, step);
        } else if lacks_pre_vote {
            // Kafka 3.9 has no pre-vote, so the election continues without it (KIP-996).
            self.transition(step, Transition::Candidate, why);
        }
    }

    /// A prospective voter becomes a candidate once a majority has granted its pre-vote. It gives
    /// up once the rejections leave no majority (KIP-996).
    pub(in crate::raft) fn count_pre_votes(&mut self, step: &mut Step) {
        let Role::Prospective(prospective) = &self.role else {
            return;
        };
        let votes = &prospective.votes;

        if self.voters.has_majority(&votes.granted) {
            if prospective.may_become_candidate() {
                let why = "a majority grants the pre-vote";
                self.transition(step, Transition::Candidate, why);
            }
            return;
        }

        // If the leader has resigned, the voters that have rejected the pre-vote probably have not
        // received its EndQuorumEpoch yet. So this node keeps asking until its election timeout.
        let is_rejected = self.voters.lacks_majority_without(&votes.rejected);
        if is_rejected && !prospective.has_leader_resigned {
            self.give_up_pre_vote(step);
        } else if prospective.fast_election.is_none() && self.needs_unreachable_voters(votes) {
            self.schedule_next_pre_vote_round(step.now.instant);
        }
    }

    /// Ends the role of a prospective voter that has found no majority. The node follows the leader
    /// of its epoch again, or becomes unattached if it knows none (KIP-996).
    pub(super) fn give_up_pre_vote(&mut self, step: &mut Step) {
        let Role::Prospective(prospective) = &mut self.role else {
            return;
        };
        if prospective.fast_election.is_some() {
            return self.give_up_fast_election(step);
        }

        // The next role inherits this election timeout unless it has expired. Expire it, so that
        // the role draws a new one: what is left of this one could end at once.
        prospective.deadline = step.now.instant;

        let leader = prospective.leader;
        let endpoints = std::mem::take(&mut prospective.leader_endpoints);
        let why = "no majority grants the pre-vote";
        self.follow_or_become_unattached(self.epoch, leader, endpoints, step, why);
    }

    /// Whether some voter has rejected this node, and it cannot win without the unreachable voters.
    /// kraftd then gives up early, where Kafka waits for the election timeout.
    fn needs_unreachable_voters(&self, votes: &VoteTally) -> bool {
        let missing = [&votes.rejected[..], &votes.unreachable].concat();
        !votes.rejected.is_empty() && self.voters.lacks_majority_without(&missing)
    }

    /// Repeats the rejected pre-votes after a short backoff: a voter may learn a moment later that
    /// the leader has failed.
    fn schedule_next_pre_vote_round(&mut self, now: Instant) {
        if let Role::Prospective(prospective) = &mut self.role
            && prospective.backoff_until.is_none()
        {
            let backoff_ms = retry_backoff_ms(FIRST_RETRY_MS, prospective.failed_rounds);
            prospective.backoff_until = Some(now.plus_ms(backoff_ms));
            prospective.failed_rounds = prospective.failed_rounds.saturating_add(1);
            prospective.votes.rejected.clear();
        }
    }

    /// A candidate becomes the leader once a majority has voted for it (KIP-595). If it cannot win,
    /// it becomes prospective again (KIP-996). The caller ensures that the candidate's vote for
    /// itself is durable.
    pub(in crate::raft) fn count_votes(&mut self, step: &mut Step) {
        let Role::Candidate(candidate) = &self.role else {
            return;
        };
        let votes = &candidate.votes;

        if self.voters.has_majority(&votes.granted) {
            let to = Transition::Leader(votes.clone());
            return self.transition(step, to, "a majority voted for this node");
        }

        let has_lost = self.voters.lacks_majority_without(&votes.rejected)
            || self.needs_unreachable_voters(votes);
        if has_lost {
            let requested_at = candidate.requested_at;
            let round_trip_ms = requested_at.map_or(0, |at| step.now.instant.since(at));
            let backoff_ms = self.draw_lost_election_backoff_ms(round_trip_ms);
            self.failed_elections.lost_in_a_row += 1;

            let to = Transition::Prospective { backoff_ms };
            self.transition(step, to, "lost the election");
        }
    }

    /// The backoff is random, so that two candidates do not split the votes again. That works only
    /// if it can be longer than a round trip, so over long links it is up to four round trips.
    fn draw_lost_election_backoff_ms(&mut self, round_trip_ms: u64) -> u64 {
        let lost_elections = self.failed_elections.lost_in_a_row;
        let doublings = lost_elections.min(LOST_ELECTION_DOUBLINGS_MAX);
        let round_trip_ms = round_trip_ms.min(self.config.election_timeout_ms);

        let longest_ms = (LOST_ELECTION_BACKOFF_MS << doublings).max(4 * round_trip_ms);
        1 + self.rng.below(longest_ms)
    }
}
