//! A voter that avoids leading (`kraftd.leadership=avoid`).
//!
//! The voter stores, votes and requests pre-votes like any other. But if a majority grants them, it
//! holds its candidacy back, until the others have had several timeouts to elect, or until each of
//! them has shown a shorter log. So the setting delays an election, and never prevents one.
//!
//! As the leader, it resigns when a willing voter has the whole log. Its fetches carry a mark, so
//! that two such voters do not pass the leadership back and forth. If no successor commits, the
//! next handover waits, each time twice as long.

use super::avoidance::Hold;
use crate::raft::machine::Raft;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{Instant, ReplicaKey};

/// After a fetch timeout, a Java voter needs up to two election timeouts for a second attempt.
const ELECTION_TIMEOUTS: u64 = 3;

/// The pause between failed handovers grows to `2^n` fetch timeouts.
const DOUBLINGS_MAX: u32 = 8;

impl Raft {
    /// See [`crate::raft::Input::AvoidLeading`].
    pub const fn avoids_leading(&self) -> bool {
        self.avoidance.is_on
    }

    /// Whether this node, which could become a candidate now, leaves the election to the others.
    pub(in crate::raft) fn holds_back(&mut self, now: Instant) -> bool {
        let (own, avoidance) = (self.config.node.id, &self.avoidance);
        let lost = self.role.leader(own);
        let mut others = self.voters.others(own).map(|it| it.key.id);
        if !avoidance.is_on || others.all(|id| Some(id) == lost || avoidance.behind.contains(&id)) {
            return false;
        }
        drop(others);
        if avoidance.hold.is_none() {
            tracing::info!("This node avoids leading, and leaves the election to the other voters");
            self.begin_hold(now);
        }
        self.avoidance.hold != Some(Hold::Over)
    }

    fn begin_hold(&mut self, now: Instant) {
        let ms = self.config.fetch_timeout_ms + ELECTION_TIMEOUTS * self.config.election_timeout_ms;
        self.avoidance.hold = Some(Hold::Until(now.plus_ms(ms)));
    }

    /// Resigns in favour of a willing voter that has the whole log.
    pub(in crate::raft) fn hand_over(&mut self, successor: ReplicaKey, step: &mut Step) {
        self.avoidance.handovers += 1;
        let pause_ms = self.config.fetch_timeout_ms << self.avoidance.handovers.min(DOUBLINGS_MAX);
        self.begin_hold(step.now.instant);
        self.avoidance.next_handover = self.avoidance.deadline().plus_ms(pause_ms);
        let preferred = vec![successor];
        let why = "it avoids leading, and another voter has caught up";
        self.transition(step, Transition::Resigned { preferred }, why);
    }
}
