//! Fast failover: an election before the fetch timeout. kraftd adds this to KRaft.
//!
//! A follower starts early if its leader refuses connections (`lost_leader.rs`), or if the response
//! to its fetch is late (`silent_leader.rs`).
//!
//! This is safe because it only changes *when* a follower requests and grants pre-votes. The
//! election that follows is a standard one, and Raft's safety depends neither on timing nor on
//! pre-votes. A working leader keeps its role as long as a majority gets its responses in time,
//! because those voters reject the pre-vote (KIP-996). If a voter does not support the pre-vote
//! (Kafka 3.9), only the fetch timeout starts elections.
//!
//! Unlike the types in `extensions/`, fast failover keeps its state in the roles, because each role
//! change resets it.

pub(super) mod backoff;
pub(super) mod fetch_monitor;
mod lost_leader;
mod silent_leader;

use super::machine::Raft;
use super::roles::Role;
use super::step::Step;

impl Raft {
    /// Whether this node may lead, and no voter is known to lack the pre-vote.
    fn can_fail_over_fast(&self) -> bool {
        let mut voters = self.voters.ids().into_iter();
        self.is_eligible() && !voters.any(|voter| self.calls.lacks_pre_vote(voter))
    }

    /// Acts on the timers of a follower that expire before its fetch timeout.
    pub(super) fn handle_failover_timers(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let Role::Follower(follower) = &self.role else {
            return;
        };

        if follower.leader_liveness.fast_election_at() <= now {
            self.start_fast_election(step);
        } else if follower.fetch_monitor.next_timer() <= now {
            let can_fail_over = self.can_fail_over_fast();
            if let Some(mut follower) = self.as_follower() {
                follower.handle_fetch_monitor_timers(can_fail_over, now);
            }
        }
    }
}
