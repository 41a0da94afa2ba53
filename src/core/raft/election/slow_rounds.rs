//! How much longer than the election timeout a round may take.
//!
//! An election waits for three writes in a row: those of the candidate, of the voter, and of the
//! winner. If they take longer than the timeout, each round ends the one before, and none has a
//! winner. So a node's own write does not count towards its timers, and after a vote it expects the
//! same time again for the writes of others. It cannot measure their disks, so it also waits longer
//! after each round that ran out of time. Split votes end sooner, and add nothing.
//!
//! A candidate that no voter has rejected gains nothing from a new epoch: a slow voter would only
//! begin its write again. So the candidate keeps asking. Meanwhile the fast voters run out of time,
//! and their pre-votes wait for the same write. The slow voter rejects those for one more timeout,
//! or it would end each round at the moment in which it decides the round.

use crate::raft::machine::Raft;
use crate::raft::roles::Role;
use crate::raft::step::Step;
use crate::types::{Instant, NodeId};

/// Each addition is at most so many election timeouts: a candidate may have died.
const TIMEOUTS_MAX: u64 = 15;

impl Raft {
    /// This node votes in a new round. Returns the end of the round.
    pub(in crate::raft) fn begin_voting(&mut self, now: Instant) -> Instant {
        let (rounds, timeout_ms) = (&mut self.elections.slow, self.config.election_timeout_ms);
        let before = rounds.voted_at.replace(now);
        if before.is_some_and(|at| now.since(at) >= timeout_ms) {
            rounds.extra_ms = (2 * rounds.extra_ms + timeout_ms).min(TIMEOUTS_MAX * timeout_ms);
        }
        // Over long links, two candidates with equal rounds would split their votes again.
        let extra_ms = match rounds.extra_ms {
            0 => 0,
            most => most - self.rng.below(most / 2 + 1),
        };
        self.election_deadline(now).plus_ms(extra_ms)
    }

    /// The election timeout of a candidate has expired.
    pub(super) fn end_voting(&mut self, step: &mut Step) {
        let (now, timeout_ms) = (step.now.instant, self.config.election_timeout_ms);
        let is_recent = |at| now.since(at) < TIMEOUTS_MAX * timeout_ms;
        match &mut self.role {
            Role::Candidate(role)
                if role.votes.rejected.is_empty() && role.requested_at.is_some_and(is_recent) =>
            {
                role.deadline = now.plus_ms(timeout_ms);
            }
            _ => self.start_election(step, "no majority voted in time"),
        }
    }

    /// Whether this node has just given a late vote, with which a rival of `sender` may still win.
    pub(super) fn awaits_winner(&self, sender: NodeId, now: Instant) -> bool {
        let timeout_ms = self.config.election_timeout_ms;
        let is_recent = |(epoch, at)| epoch == self.epoch && now.since(at) < timeout_ms;
        self.elections.slow.late_vote.is_some_and(is_recent)
            && self.leader().is_none()
            && self.voted().is_some_and(|it| it.id != sender)
    }

    /// The election state is durable, after `took_ms` in which this node did nothing else.
    pub(in crate::raft) fn allow_for_write(&mut self, took_ms: u64, now: Instant) {
        let others_ms = took_ms.min(TIMEOUTS_MAX * self.config.election_timeout_ms);
        // Without its vote, this node knows of no candidate that could still win.
        let winner_ms = self.voted().map_or(0, |_| others_ms);
        if winner_ms >= self.config.election_timeout_ms {
            self.elections.slow.late_vote = Some((self.epoch, now));
        }
        let (deadline, ms) = match &mut self.role {
            Role::Unattached(role) => (&mut role.deadline, took_ms + winner_ms),
            Role::Prospective(role) => (&mut role.deadline, took_ms + winner_ms),
            Role::Candidate(role) => {
                role.requested_at = Some(now);
                (&mut role.deadline, took_ms + others_ms)
            }
            Role::Follower(role) => (&mut role.deadline, took_ms),
            // The voters store their leader before they fetch.
            Role::Leader(role) => {
                let ms = others_ms + self.elections.slow.extra_ms;
                return role.expect_fetches_from(now.plus_ms(ms));
            }
            Role::Resigned(_) => return,
        };
        *deadline = deadline.plus_ms(ms);
    }
}
