//! Random histories before a doubtful election: brokers restart several times, cleanly and not, and
//! the controller's access to them fails and returns.
//!
//! The invariants judge each decision. In half of the rounds the access also recovers in time, and
//! the intact replicas return first. Then no history may cost a message.

use super::World;
use super::comparisons::Order;
use super::waits::MUTE_MS;
use crate::chance::pick;

const ROUNDS: usize = 4;

#[derive(Clone, Copy, PartialEq)]
enum Stop {
    Clean,
    Crash,
    /// Only its heartbeats stop, so the broker keeps its registration.
    Silent,
}

#[derive(Clone, Copy, PartialEq)]
enum Access {
    Works,
    Fails,
    IsRefused,
}

impl World {
    pub(super) fn elect_after_random_histories(&mut self) {
        for round in 0..ROUNDS {
            for _ in 0..=self.queries.rng.below(2) {
                self.add_to_history();
            }
            let can_keep_all = round % 2 == 0;
            if can_keep_all || self.tosses_heads() {
                self.set_access(&[0, 1, 2], Access::Works);
                self.wait(MUTE_MS);
            }
            self.lose_the_last_leader(can_keep_all);
        }
        self.set_access(&[0, 1, 2], Access::Works);
    }

    fn tosses_heads(&mut self) -> bool {
        self.queries.rng.below(2) == 0
    }

    fn any_order(&mut self) -> Order {
        let mut order = pick(&mut self.queries.rng, &[[0, 1, 2], [2, 1, 0]]);
        order.rotate_left(self.queries.rng.below(3) as usize);
        order
    }

    fn set_access(&mut self, brokers: &[usize], access: Access) {
        self.mute(brokers, if access == Access::Fails { u64::MAX } else { 0 });
        for &at in brokers {
            let id = self.brokers[at].id;
            match access {
                Access::IsRefused => self.queries.refusing.insert(id),
                Access::Works | Access::Fails => self.queries.refusing.remove(&id),
            };
        }
    }

    /// The access to some brokers changes. Most of them then begin a new run, long or short.
    fn add_to_history(&mut self) {
        let order = self.any_order();
        let brokers = &order[self.queries.rng.below(3) as usize..];
        let kinds = [
            Access::Works,
            Access::Fails,
            Access::Fails,
            Access::IsRefused,
        ];
        let access = pick(&mut self.queries.rng, &kinds);
        self.set_access(brokers, access);
        for &at in brokers {
            for _ in 0..pick(&mut self.queries.rng, &[0, 1, 1, 2]) {
                self.stop_somehow(at, &[Stop::Clean, Stop::Crash, Stop::Silent]);
                self.come_back(at);
                self.until_in_sync();
            }
        }
        let run_ms = pick(&mut self.queries.rng, &[1_000, MUTE_MS, MUTE_MS]);
        self.wait(run_ms);
    }

    fn stop_somehow(&mut self, at: usize, stops: &[Stop]) {
        match pick(&mut self.queries.rng, stops) {
            Stop::Clean => self.shut_down(at),
            Stop::Crash => self.crash_in_turn(&[at]),
            Stop::Silent => {
                let troubles = &mut self.brokers[at].troubles;
                (troubles.recovers_until, troubles.recovers_silently) = (u64::MAX, true);
            }
        }
        self.until_fenced(at, true);
    }

    fn come_back(&mut self, at: usize) {
        self.brokers[at].troubles.recovers_until = 0;
        self.start_in_turn(&[at]);
    }

    /// A stopped broker registers, and stops again before it has loaded its logs.
    fn start_in_vain(&mut self, at: usize) {
        let troubles = &mut self.brokers[at].troubles;
        (troubles.recovers_until, troubles.recovers_silently) = (u64::MAX, false);
        self.bring_back(at);
        let epoch = |world: &Self| {
            world.brokers[at]
                .session
                .as_ref()
                .map_or(-1, |run| run.epoch)
        };
        self.until_cluster("a registration", |world| epoch(world) >= 0);
        self.brokers[at].troubles.stays_down = true;
        let clean_epoch = if self.tosses_heads() { epoch(self) } else { -1 };
        self.stop_broker(at, clean_epoch);
    }

    fn lose_the_last_leader(&mut self, can_keep_all: bool) {
        let mut order @ [first, second, last] = self.any_order();
        let (_, partition) = self.partition();
        let leader = partition.leader();
        let leader = self.brokers.iter().position(|broker| broker.id == leader);
        let messages = self.acknowledge_more(leader.expect("a leader"));
        // A refusal counts for minutes, unless the broker registers again.
        let stops = match can_keep_all {
            true => [Stop::Crash, Stop::Crash, Stop::Clean],
            false => [Stop::Crash, Stop::Silent, Stop::Silent],
        };
        self.stop_somehow(first, &stops);
        self.stop_somehow(second, &stops);
        self.crash_in_turn(&[last]);
        self.cut_tail(last, messages.len() - 1);
        for at in [first, last, second, last] {
            if self.brokers[at].session.is_none() && self.tosses_heads() {
                self.start_in_vain(at);
            }
        }
        if !can_keep_all && self.tosses_heads() {
            order = self.any_order();
        }
        // A limit in `docs/protection-rules.md`: only the ELR tells a successor of a crash before a
        // clean stop.
        let hides_crash = !self.config.cluster.has_elr && self.brokers[last].clean_epoch >= 0;
        if self.queries.rng.below(4) == 0 && !(can_keep_all && hides_crash) {
            self.resign(self.leader_now());
        }
        for at in order {
            self.come_back_cold(at);
        }
        match can_keep_all {
            true => self.until_all_kept(last, &messages),
            false => self.until_in_sync(),
        }
    }

    /// The broker may need more than the usual wait for its first answer.
    fn come_back_cold(&mut self, at: usize) {
        let id = self.brokers[at].id;
        let is_late = self.queries.mute_until.get(&id) <= Some(&self.now) && self.tosses_heads();
        let late = Vec::from_iter(is_late.then_some(at));
        self.mute(&late, u64::MAX);
        self.come_back(at);
        self.mute(&late, 4 * self.settings.log_comparison_ms);
    }
}
