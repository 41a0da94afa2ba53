//! A client writes through a broker, while brokers are frozen, far away, restarting or fenced, and
//! while the leader changes. `responses_held.rs` has the invariants of each single response. This
//! script also checks what the brokers really have, and how many writes a bad broker delays.

use kraftd_core::types::{Offset, Ticket};

use super::World;
use crate::brokers::ailment::Ailment;
use crate::invariants::responses_held::{AT_THE_END, AT_THE_LIMIT};

/// The writes of one phase of the script.
const WRITES: usize = 8;

/// Enough NoOpRecords for a late broker to be awaited again.
const RECOVERY_MS: u64 = 3_000;

impl World {
    pub(super) fn read_own_writes(&mut self) {
        self.expect_visible_writes();

        // Both versions of Fetch get each trouble.
        for at in [0, 1] {
            self.afflict(at, Ailment::Paused, u64::MAX);
            self.expect_one_delayed_write();
            self.cure_broker(at);
            self.expect_visible_writes();

            self.brokers[at].round_trip_ms = 50;
            self.expect_one_delayed_write();
            self.brokers[at].round_trip_ms = 0;
            self.expect_visible_writes();

            self.restart_between_writes(at);
        }

        self.fail_over_with_a_held_response(Self::resign);
        self.fail_over_with_a_held_response(Self::stop_process);
        self.until_counted(AT_THE_END);
        self.fail_over_with_a_held_response(Self::kill);
    }

    /// Each broker has applied a write when its response leaves, and no wait reaches the limit.
    fn expect_visible_writes(&mut self) {
        self.until_in_sync();
        self.wait(RECOVERY_MS);

        let delayed = self.delayed_writes();
        for _ in 0..WRITES {
            let end = self.write_through_a_broker();
            for broker in &self.brokers {
                invariant!(
                    broker.metadata.applied >= end,
                    "a client misses its write below offset {end} at broker {}",
                    broker.id
                );
            }
        }
        invariant!(
            self.delayed_writes() == delayed,
            "a write has reached the limit among healthy brokers"
        );
    }

    fn expect_one_delayed_write(&mut self) {
        let delayed = self.count_delayed_writes();
        invariant!(delayed == 1, "one bad broker has delayed {delayed} writes");
    }

    /// No write waits for a broker that shuts down, or has been fenced after a crash.
    fn restart_between_writes(&mut self, at: usize) {
        self.shut_down(at);
        let after_shutdown = self.count_delayed_writes();
        self.expect_visible_writes();

        self.crash_in_turn(&[at]);
        let after_crash = self.count_delayed_writes();
        invariant!(
            (after_shutdown, after_crash) == (0, 0),
            "a write has waited for a fenced broker"
        );

        self.bring_back(at);
        let during_start = self.count_delayed_writes();
        invariant!(during_start <= 1, "a starting broker delays each write");
        self.expect_visible_writes();
    }

    fn fail_over_with_a_held_response(&mut self, fail: fn(&mut Self, usize)) {
        let leader = self.leader_now();
        self.afflict(0, Ailment::Paused, u64::MAX);
        self.until_write_is_held(leader);
        fail(self, leader);

        self.cure_broker(0);
        self.wait(RECOVERY_MS);
        self.until_leader("a leader after the failover", None);
        self.until_all_follow();
        self.expect_visible_writes();
    }

    /// How many of the next writes reach the limit.
    fn count_delayed_writes(&mut self) -> u64 {
        let before = self.delayed_writes();
        for _ in 0..WRITES {
            self.write_through_a_broker();
        }
        self.delayed_writes() - before
    }

    fn delayed_writes(&self) -> u64 {
        self.counts.get(AT_THE_LIMIT).copied().unwrap_or(0)
    }

    /// Returns when the response leaves, with an offset below which the write is.
    fn write_through_a_broker(&mut self) -> Offset {
        let leader = self.leader_now();
        let (ticket, end) = self.until_write_is_held(leader);
        self.reach("the response to a forwarded write", |world| {
            !world.open_requests.contains_key(&ticket)
        });
        end
    }

    /// Returns the ticket of a new write, and the high watermark of its commit.
    fn until_write_is_held(&mut self, leader: usize) -> (Ticket, Offset) {
        let ticket = self.forward_write_to(leader);
        self.reach("a held response", |world| {
            let watch = world.watches[leader].as_ref();
            watch.is_some_and(|watch| watch.responses.holds(ticket))
        });

        let process = self.hosts[leader].process.as_ref().expect("a leader");
        (ticket, process.node.published().end)
    }
}
