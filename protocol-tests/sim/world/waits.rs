//! A scenario for each row of the wait before a doubtful election. The invariants in
//! `logs_compared.rs` notice a wait that is too long, and a wait that is too short loses messages.

use super::World;
use super::comparisons::Order;
use crate::invariants::controller::logs_compared;

/// The minute of a cold broker, in multiples of the usual wait.
const COLD_WAITS: u64 = 12;
/// Long enough for the first query, and for a broker to count as unreachable after that.
pub(super) const MUTE_MS: u64 = 25_000;

impl World {
    /// The election waits for cold brokers and those that load their logs, and for no others.
    pub(super) fn load_after_a_power_cut(&mut self) {
        let order @ [first, second, third] = self.order();
        self.load_logs(order, false);
        self.crash_in_turn(&[third, second, first]);
        self.wait(self.settings.session_timeout_ms + 500);
        self.start_in_turn(&[first]);
        self.wait(self.settings.log_comparison_ms);
        self.start_in_turn(&[second, third]);
        self.prove_slowly(order);
        self.load_logs(order, true);
        self.until_counted(logs_compared::EXCUSED_BY_FETCHES);
        self.fetch_without_a_start(order);
        self.load_in_vain(order);
        self.answer_late(order);
        self.fail_before_a_power_cut(order);
        self.never_answer(order);
    }

    /// The last leader has lost its tail, and the others load their logs for many usual waits. If
    /// they are silent, the controller also fails over, and so misses their registrations.
    fn load_logs(&mut self, [first, second, third]: Order, is_silent: bool) {
        let messages = self.acknowledge_more(first);
        self.crash_in_turn(&[third, second, first]);
        self.cut_tail(first, 1);
        let ms = if is_silent { 24 } else { 12 } * self.settings.log_comparison_ms;
        for at in [second, third] {
            let troubles = &mut self.brokers[at].troubles;
            (troubles.recovers_until, troubles.recovers_silently) = (self.now + ms, is_silent);
            self.bring_back(at);
        }
        self.wait(2 * self.settings.log_comparison_ms);
        let leader = self.leaders().next();
        if let Some(leader) = leader.filter(|_| is_silent && !self.now.is_multiple_of(3)) {
            self.resign(leader);
        }
        self.start_in_turn(&[first]);
        self.until_all_kept(first, &messages);
    }

    /// Two running brokers stop their heartbeats, and still fetch. The election must not wait.
    fn fetch_without_a_start(&mut self, [first, second, third]: Order) {
        for at in [third, second] {
            self.brokers[at].troubles.recovers_until = u64::MAX;
            self.until_fenced(at, true);
        }
        // Otherwise they would count as late hosts.
        self.wait(3 * self.settings.session_timeout_ms);
        self.crash_in_turn(&[first]);
        self.start_in_turn(&[first]);
        self.wait(4 * self.settings.log_comparison_ms);
        for at in [third, second] {
            self.brokers[at].troubles.recovers_until = 0;
        }
        self.until_in_sync();
    }

    pub(super) fn mute(&mut self, brokers: &[usize], ms: u64) {
        for &at in brokers {
            let until = self.now.saturating_add(ms);
            self.queries.mute_until.insert(self.brokers[at].id, until);
        }
    }

    pub(super) fn until_any_leader(&mut self) {
        self.until_cluster("a leader", |world| world.partition().1.leader() >= 0);
    }

    /// Two warm brokers tell their log ends in time, and answer the further questions after the
    /// usual wait.
    fn prove_slowly(&mut self, [first, second, third]: Order) {
        self.until_in_sync();
        let messages = self.acknowledge_more(first);
        self.crash_in_turn(&[third, first, second]);
        self.cut_tail(first, 1);
        self.start_in_turn(&[third, first]);
        self.wait(COLD_WAITS * self.settings.log_comparison_ms);
        self.queries.proof_delay_ms = Some(self.settings.log_comparison_ms + 100);
        self.set_unclean_elections(Some("true"));
        self.until_any_leader();
        self.set_unclean_elections(None);
        self.until_all_kept(first, &messages);
        self.until_counted(logs_compared::EXCUSED);
    }

    /// Brokers never finish loading: beside a rival that runs, and then as the only rivals.
    fn load_in_vain(&mut self, [first, second, third]: Order) {
        let order = [third, second, first];
        for (count, waits) in [(1, 0), (2, 60)] {
            let (loading, running) = order.split_at(count);
            self.crash_in_turn(&order);
            for &at in loading {
                let troubles = &mut self.brokers[at].troubles;
                (troubles.recovers_until, troubles.recovers_silently) = (u64::MAX, false);
                self.bring_back(at);
            }
            self.start_in_turn(running);
            self.wait(waits * self.settings.log_comparison_ms);
            self.until_any_leader();
            for &at in loading {
                self.brokers[at].troubles.recovers_until = 0;
            }
            self.until_in_sync();
        }
    }

    /// The last leader has lost its tail, and all brokers need most of their minute for an answer.
    /// In half of the runs, the controller fails over meanwhile.
    fn answer_late(&mut self, order @ [first, second, third]: Order) {
        let messages = self.acknowledge_more(first);
        self.crash_in_turn(&[third, second, first]);
        self.cut_tail(first, 1);
        self.mute(&order, u64::MAX);
        self.start_in_turn(&[third, second, first]);
        self.mute(&order, 5 * self.settings.log_comparison_ms);
        let leader = self.leaders().next();
        if let Some(leader) = leader.filter(|_| self.queries.rng.below(2) == 0) {
            self.resign(leader);
        }
        self.until_all_kept(first, &messages);
        self.until_counted(logs_compared::EXCUSED_BY_COLD);
    }

    /// Warm brokers that do not answer get only the usual wait. Brokers that have answered in their
    /// run get their minute after a power cut, even if their last queries have failed.
    fn fail_before_a_power_cut(&mut self, order @ [first, second, third]: Order) {
        self.crash_in_turn(&[third, second, first]);
        self.start_in_turn(&[third, second]);
        self.wait(COLD_WAITS * self.settings.log_comparison_ms);
        self.mute(&[second, third], u64::MAX);
        self.start_in_turn(&[first]);
        self.until_in_sync();
        self.mute(&order, 0);
        self.wait(MUTE_MS);
        self.mute(&order, u64::MAX);
        self.wait(MUTE_MS);
        self.answer_late(order);
    }

    /// Behind a firewall: the wait ends with the minute, or earlier with unclean elections. After a
    /// whole run without an answer, no election waits.
    fn never_answer(&mut self, order @ [first, second, third]: Order) {
        self.mute(&order, u64::MAX);
        for (unclean, run_ms) in [(Some("true"), 0), (None, MUTE_MS), (None, 0)] {
            self.crash_in_turn(&[third, second, first]);
            self.start_in_turn(&[third, second, first]);
            self.set_unclean_elections(unclean);
            self.until_in_sync();
            self.set_unclean_elections(None);
            self.wait(run_ms);
        }
        self.mute(&order, 0);
    }
}
