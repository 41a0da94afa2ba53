//! The handler of Vote requests, for votes (KIP-595) and pre-votes (KIP-996).

use super::vote::{self, VoteState};
use crate::raft::machine::Raft;
use crate::raft::messages::{RaftError, VoteRequest, VoteResponse};
use crate::raft::roles::Role;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{Epoch, ErrorCode, Instant, Offset, ReplicaKey};

impl Raft {
    /// Handles a request for a vote or a pre-vote. If it changes the epoch or the vote, the
    /// response leaves only after that change is durable.
    pub(in crate::raft) fn handle_vote(
        &mut self,
        listener: &str,
        request: &VoteRequest,
        step: &mut Step,
    ) -> VoteResponse {
        let decision = self.decide_vote(request, step);
        let mut response = VoteResponse {
            error: decision.err().unwrap_or(RaftError::None),
            hint: self.state().leader_hint(listener),
            granted: decision == Ok(true),
            local_status: None,
        };

        if self.extensions.adds_status_to_vote(request, &response) {
            response.local_status = Some(Box::new(self.local_status(listener, step.now)));
        }
        response
    }

    /// Decides whether to grant the request, and records a granted vote. The checks have Kafka's
    /// order, so that an invalid request gets the same error.
    fn decide_vote(&mut self, request: &VoteRequest, step: &mut Step) -> Result<bool, RaftError> {
        let now = step.now.instant;
        self.config.check_cluster(request.cluster_id.as_deref())?;
        check_candidate_log(request)?;
        self.check_epoch_and_sender(request.epoch, request.candidate.id)?;

        // Any node that sees a newer epoch enters it, even if it then rejects the request. A
        // pre-vote carries the epoch that its sender already has, so it starts no new epoch.
        if request.epoch > self.epoch {
            let to = Transition::Unattached {
                epoch: request.epoch,
                leader: None,
            };
            self.transition(step, to, "a vote request has a newer epoch");
        }
        self.check_receiver(request.voter)?;

        // A leader must have all committed records. So the candidate's log must end in a later
        // epoch than the local log, or in the same epoch and at no lower offset.
        let is_log_up_to_date = request.log_position() >= self.log.position();
        let (extensions, state, _) = self.lend_extensions();
        extensions.on_vote_request(state, request, is_log_up_to_date, now);

        let passes_vote_rule = vote::is_granted(
            self.vote_state_with_failure_evidence(now),
            request.pre_vote,
            request.candidate,
            is_log_up_to_date,
        );

        // kraftd adds two vetoes: those of the extensions, and one for another node with the local
        // id. After a restart, a vote for that node would look like a vote for this node, which
        // could then lead the epoch without a majority.
        let has_local_id = request.candidate.id == self.config.node.id;
        let is_granted = passes_vote_rule
            && !has_local_id
            && self.extensions.permits_vote(self.state(), request, now);

        // A pre-vote promises nothing, so it is not recorded. Only kraftd's fast failover uses it,
        // to change the order in which the followers start their elections.
        if request.pre_vote {
            if let Some(mut follower) = self.as_follower() {
                if !is_log_up_to_date {
                    follower.skip_successor_backoff(now);
                }
                if is_granted {
                    follower.delay_fast_election(request.candidate.id, now);
                }
            }
        } else if is_granted {
            self.record_vote(request.candidate, now);
        }
        Ok(is_granted)
    }

    /// The state from which this node decides on a vote or pre-vote.
    ///
    /// In KIP-996, a follower that has fetched from its leader rejects pre-votes until its own
    /// fetch timeout expires. kraftd departs from that: a follower also grants them if it has other
    /// evidence that the leader has failed. Without that, no fast failover could find a majority.
    ///
    /// It also grants them after a fetch timeout without a valid response, whatever its own timer
    /// says. A node that may not lead has no such timer, although the election can need its vote:
    /// it recovers from a loss, or has not yet fetched the record that makes it a voter.
    fn vote_state_with_failure_evidence(&self, now: Instant) -> VoteState {
        if let Role::Follower(follower) = &self.role
            && (follower.suspects_leader_failure()
                || !follower.has_valid_response_within(self.config.fetch_timeout_ms, now))
        {
            return VoteState::Follower {
                has_live_leader: false,
            };
        }
        self.role.vote_state()
    }

    /// Records the vote in the role, and restarts the election timeout to give the candidate time.
    fn record_vote(&mut self, candidate: ReplicaKey, now: Instant) {
        // The candidate has repeated its request. That must not restart the timeout again.
        if self.voted().is_some() {
            return;
        }

        let deadline = self.draw_deadline_after_vote(now);
        match &mut self.role {
            Role::Unattached(unattached) => {
                unattached.voted = Some(candidate);
                unattached.deadline = deadline;
            }
            Role::Prospective(prospective) => {
                prospective.voted = Some(candidate);
                prospective.deadline = deadline;
            }
            // `vote::is_granted` grants no vote in the other roles.
            _ => {}
        }
    }
}

/// Rejects a request with a last epoch or a log end that no candidate can have.
fn check_candidate_log(request: &VoteRequest) -> Result<(), RaftError> {
    // A candidate has just started its epoch, so no record has that epoch yet. The sender of a
    // pre-vote is still in its old epoch.
    let is_epoch_valid = if request.pre_vote {
        request.last_epoch <= request.epoch
    } else {
        request.last_epoch < request.epoch
    };

    if !is_epoch_valid || request.last_epoch < Epoch(0) || request.last_offset < Offset::ZERO {
        return Err(RaftError::Partition(ErrorCode::InvalidRequest));
    }
    Ok(())
}
