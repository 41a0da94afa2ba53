//! Elections that wait while the controller has a backlog. A step takes no simulated time, so the
//! only voter stalls between the deferral of the election and its first check.
//!
//! The invariants in `logs_compared.rs` notice a wait that is too long, and a wait that is too
//! short loses messages.

use kraftd_core::keys::COMPARE_MS;
use kraftd_core::types::Instant;

use super::World;
use super::comparisons::Order;
use crate::invariants::controller::{backlogs, late_hosts};

/// The lengths of backlogs, in multiples of the usual wait. The minute of a broker has twelve, and
/// the longest wait sixty.
const WITHIN_THE_MINUTE: u64 = 8;
const BEYOND_THE_MINUTE: u64 = 16;
const ALMOST_THE_LONGEST_WAIT: u64 = 58;

impl World {
    pub(super) fn wait_during_backlogs(&mut self) {
        let order = self.order();
        self.miss_a_host_during_a_backlog(order);
        self.answer_after_a_backlog(order);

        self.stay_mute_after_a_backlog(order, WITHIN_THE_MINUTE);
        self.set_default(COMPARE_MS, Some("2000"));
        self.stay_mute_after_a_backlog(order, WITHIN_THE_MINUTE);
        self.set_default(COMPARE_MS, None);
        self.stay_mute_after_a_backlog(order, ALMOST_THE_LONGEST_WAIT);
    }

    /// Starts Kafka's `choice`. Its election waits for its first check for so many usual waits.
    fn start_with_a_backlog(&mut self, choice: usize, waits: u64) {
        let leader = self.leader_now();
        self.bring_back(choice);
        self.reach("a deferred election", |world| {
            let mut process = world.hosts[leader].process.iter();
            process.any(|process| process.node.next_wakeup() == Instant(0))
        });

        self.hosts[leader].paused = Some(Vec::new());
        self.wait(waits * self.settings.log_comparison_ms);
        self.resume(leader);
    }

    /// The wait for a dead host ends with the minute of Kafka's choice, as without a backlog.
    fn miss_a_host_during_a_backlog(&mut self, [first, second, third]: Order) {
        self.crash_in_turn(&[third, second, first]);
        // With ELR, Kafka has no choice until the eligible replicas have registered.
        if self.config.cluster.has_elr {
            self.start_in_turn(&[second]);
        }
        self.start_with_a_backlog(first, WITHIN_THE_MINUTE);
        self.until_any_leader();
        self.until_in_sync();
        if !self.config.cluster.has_elr {
            self.until_counted(late_hosts::EXCUSED);
        }
    }

    /// The last leader has lost its tail. The backlog outlasts the minute of all brokers, and their
    /// first queries after it fail.
    fn answer_after_a_backlog(&mut self, order @ [first, second, third]: Order) {
        let messages = self.acknowledge_more(first);
        self.crash_in_turn(&[third, second, first]);
        self.cut_tail(first, 1);
        self.mute(&order, u64::MAX);
        self.start_in_turn(&[third, second]);
        self.start_with_a_backlog(first, BEYOND_THE_MINUTE);
        self.mute(&order, self.settings.log_comparison_ms);
        self.until_all_kept(first, &messages);
        self.until_counted(backlogs::EXCUSED);
    }

    /// All brokers run, and none answers. The wait ends, later by at most the pause.
    fn stay_mute_after_a_backlog(&mut self, order @ [first, second, third]: Order, waits: u64) {
        self.crash_in_turn(&[third, second, first]);
        self.mute(&order, u64::MAX);
        self.start_in_turn(&[third, second]);
        self.start_with_a_backlog(first, waits);
        self.until_any_leader();
        self.mute(&order, 0);
        self.until_in_sync();
    }
}
