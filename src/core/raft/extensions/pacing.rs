//! Lengthens the election timeout when disks or links are slow.
//!
//! **What it adds.** An election waits for three writes in a row: those of the candidate, of the
//! voter, and of the winner. If they take longer than the election timeout, each election ends the
//! one before it, and none has a winner. So a node's own write does not count towards its timers,
//! and after a vote it allows the same time again for the writes of the other nodes. It cannot
//! measure their disks, so it also waits longer after each election that has run out of time. An
//! election with split votes ends sooner, and adds nothing.
//!
//! A candidate that no voter has rejected gains nothing from a new epoch: a slow voter would only
//! begin its write again. So the candidate keeps waiting. Meanwhile the fast voters time out, and
//! their pre-votes queue behind the slow voter's write. That voter rejects them for one more
//! timeout, or it would end each election at the moment at which its vote decides it.
//!
//! **Why that is safe.** It only lengthens timeouts and rejects pre-votes, each for a limited time.
//! Raft's safety does not depend on timing.

use crate::raft::config::RaftConfig;
use crate::raft::messages::VoteRequest;
use crate::raft::protocol_state::ProtocolState;
use crate::raft::roles::Role;
use crate::types::{Epoch, Instant, SplitMix};

/// Each addition to a timeout is at most this many election timeouts, because the candidate that a
/// node waits for may have failed.
const ELECTION_TIMEOUTS_MAX: u64 = 15;

/// What the elections since the last commit have shown about the speed of the quorum.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ElectionPacing {
    /// When this node last voted, for itself or for another candidate.
    voted_at: Option<Instant>,
    /// The upper limit of the random time that this node adds to its election timeout.
    extra_ms: u64,
    /// The last vote whose write took at least an election timeout.
    slow_vote: Option<SlowVote>,
}

/// A vote that became durable only after the other voters had timed out.
#[derive(Clone, Copy, Debug)]
struct SlowVote {
    epoch: Epoch,
    durable_at: Instant,
}

impl ElectionPacing {
    /// This node votes in a new election. Returns the time to add to the election timeout.
    pub(super) fn draw_extra_timeout_ms(
        &mut self,
        config: &RaftConfig,
        rng: &mut SplitMix,
        now: Instant,
    ) -> u64 {
        let timeout_ms = config.election_timeout_ms;
        let previous_vote_at = self.voted_at.replace(now);

        let has_previous_timed_out = previous_vote_at.is_some_and(|at| now.since(at) >= timeout_ms);
        if has_previous_timed_out {
            let doubled_ms = 2 * self.extra_ms + timeout_ms;
            self.extra_ms = doubled_ms.min(ELECTION_TIMEOUTS_MAX * timeout_ms);
        }
        if self.extra_ms == 0 {
            return 0;
        }

        // Half of the time is random. Over long links, two candidates with equal timeouts would
        // split the votes again.
        self.extra_ms - rng.below(self.extra_ms / 2 + 1)
    }

    /// Whether to reject this pre-vote, because this node's slow vote for another candidate has
    /// just left, and may still decide the election.
    pub(super) fn rejects_pre_vote(
        &self,
        state: ProtocolState<'_>,
        request: &VoteRequest,
        now: Instant,
    ) -> bool {
        let has_recent_slow_vote = self.slow_vote.is_some_and(|vote| {
            let age_ms = now.since(vote.durable_at);
            vote.epoch == state.epoch && age_ms < state.config.election_timeout_ms
        });
        let has_voted_for_rival = state
            .voted()
            .is_some_and(|voted| voted.id != request.candidate.id);

        request.pre_vote && has_recent_slow_vote && has_voted_for_rival && state.leader().is_none()
    }

    /// The write of the election state has taken `write_ms`. Returns the time by which the role
    /// postpones its timeout, and remembers a slow vote.
    pub(super) fn decide_write_allowance_ms(
        &mut self,
        state: ProtocolState<'_>,
        write_ms: u64,
        now: Instant,
    ) -> u64 {
        // The disk of another node is assumed to be as slow as the local one.
        let timeout_ms = state.config.election_timeout_ms;
        let remote_write_ms = write_ms.min(ELECTION_TIMEOUTS_MAX * timeout_ms);

        // Without its vote, this node knows of no candidate that could still win.
        let winner_write_ms = match state.voted() {
            Some(_) => remote_write_ms,
            None => 0,
        };
        if winner_write_ms >= timeout_ms {
            self.slow_vote = Some(SlowVote {
                epoch: state.epoch,
                durable_at: now,
            });
        }

        match state.role {
            Role::Unattached(_) | Role::Prospective(_) => write_ms + winner_write_ms,
            // The voters store their votes before they respond.
            Role::Candidate(_) => write_ms + remote_write_ms,
            Role::Follower(_) => write_ms,
            // The voters store their new leader before they fetch.
            Role::Leader(_) => remote_write_ms + self.extra_ms,
            Role::Resigned(_) => 0,
        }
    }
}

/// Whether a candidate whose election timeout has expired keeps waiting in the same epoch. It does
/// so for a limited time, as long as no voter has rejected it.
pub(super) fn extends_candidacy(state: ProtocolState<'_>, now: Instant) -> bool {
    let Role::Candidate(candidate) = state.role else {
        return false;
    };

    let limit_ms = ELECTION_TIMEOUTS_MAX * state.config.election_timeout_ms;
    let is_within_limit = candidate
        .requested_at
        .is_some_and(|at| now.since(at) < limit_ms);
    candidate.votes.rejected.is_empty() && is_within_limit
}
