//! Brokers whose fetches prove a loss of metadata, among crashes, shutdowns and failovers. The
//! invariant is `held_brokers_skipped`.

use kraftd_core::types::{Instant, NodeId};

use super::World;
use super::comparisons::Order;
use crate::brokers::broker::Stage;
use crate::brokers::metadata::Metadata;
use crate::clients::admin;
use crate::invariants::copies_kept;

/// Longer than the pause between two comparisons with a held broker.
const REPETITION_MS: u64 = 6_000;
const RANDOM_ROUNDS: usize = 3;
const RANDOM_STEPS: usize = 6;

impl World {
    pub(super) fn hold_brokers(&mut self) {
        self.invariants.holds.has_begun = true;
        let scenarios: [fn(&mut Self, Order); 4] = [
            Self::hold_the_successor,
            Self::hold_all_and_give_one_copy_up,
            Self::hold_the_only_complete_replica,
            Self::hold_a_leader_without_followers,
        ];
        let random_scenarios =
            [Self::hold_among_random_faults as fn(&mut Self, Order); RANDOM_ROUNDS];

        for scenario in scenarios.into_iter().chain(random_scenarios) {
            // Otherwise a periodic election could replace the leader just before its hold.
            let order = self.order();
            self.administer(2, admin::elect(false));
            self.acknowledge_more(order[0]);

            scenario(self, order);

            self.set_unclean_elections(None);
            for at in order {
                if self.brokers[at].metadata.has_lost_records {
                    self.give_copy_up(at);
                }
            }
            self.until_in_sync();
        }
    }

    /// Returns when a majority of the voters has the proofs.
    fn hold(&mut self, brokers: &[usize]) {
        for &at in brokers {
            self.brokers[at].metadata.has_lost_records = true;
            self.until_held(at, true);
        }
        self.until_progress("after a hold", 5);

        let ids = brokers.iter().map(|at| self.brokers[*at].id);
        self.invariants.holds.held.extend(ids.clone());
        self.invariants.holds.running.extend(ids);
    }

    fn until_held(&mut self, at: usize, is_held: bool) {
        let id = NodeId(self.brokers[at].id);
        self.until_cluster("a change of the hold", |world| {
            let leader = world.hosts[world.leader_now()].raft();
            leader
                .is_some_and(|raft| raft.is_leader() && raft.held_nodes().contains(&id) == is_held)
        });
    }

    fn kill_broker(&mut self, at: usize) {
        self.invariants.holds.running.remove(&self.brokers[at].id);
        self.crash_in_turn(&[at]);
    }

    /// The operator kills the broker, moves its metadata away, and starts it.
    fn give_copy_up(&mut self, at: usize) {
        self.kill_broker(at);
        self.brokers[at].metadata = Metadata::default();
        self.invariants.holds.held.remove(&self.brokers[at].id);
        self.start_in_turn(&[at]);
        self.until_held(at, false);
    }

    /// The leader's shutdown must not wait for the held broker, which Kafka would elect next.
    fn hold_the_successor(&mut self, [leader, successor, other]: Order) {
        self.hold(&[successor]);
        self.shut_down(leader);
        self.until_leading(other);

        // With ELR, a replica that has stopped cleanly needs no comparison. Without it, the held
        // broker can have fetched a last message that was never acknowledged.
        self.shut_down(other);
        self.start_in_turn(&[other]);
        let held_log = self.replica(successor).log.clone();
        if self.config.cluster.has_elr || self.replica(other).log.starts_with(&held_log) {
            self.until_leading(other);
        }
    }

    /// The former leader has all messages of the held brokers, and usually no more.
    fn hold_all_and_give_one_copy_up(&mut self, order @ [leader, ..]: Order) {
        self.hold(&order);
        self.acknowledge_more(leader);
        self.give_copy_up(leader);
        self.until_leading(leader);
    }

    /// Not even an unclean election may replace the held broker, whether it runs or not.
    fn hold_the_only_complete_replica(&mut self, [leader, held, stale]: Order) {
        self.shut_down(stale);
        let messages = self.acknowledge_more(leader);
        self.set_unclean_elections(Some("true"));
        self.hold(&[held]);

        self.kill_broker(leader);
        self.start_in_turn(&[stale]);
        self.request_unclean_elections(2_000);
        self.wait(2 * REPETITION_MS);

        // A registered broker's proof never becomes dormant.
        self.kill_broker(held);
        self.request_unclean_elections(2_000);
        self.wait(2 * REPETITION_MS);
        let raft = self.hosts[self.leader_now()].raft().expect("a leader");
        copies_kept::has_proof(raft, NodeId(self.brokers[held].id), Instant::NEVER, false);

        self.set_unclean_elections(None);
        self.give_copy_up(held);
        self.until_all_kept(held, &messages);
    }

    /// The operator kills the held leader while a replica outside of the ISR runs.
    fn hold_a_leader_without_followers(&mut self, [leader, stale, other]: Order) {
        self.set_min_isr("1");
        self.set_unclean_elections(Some("true"));
        self.shut_down(stale);
        self.shut_down(other);
        let messages = self.acknowledge_more(leader);
        self.hold(&[leader]);

        self.brokers[stale].apart_until = u64::MAX;
        self.start_in_turn(&[stale]);
        self.kill_broker(leader);
        self.wait(REPETITION_MS);

        self.set_unclean_elections(None);
        self.brokers[stale].apart_until = 0;
        self.give_copy_up(leader);
        self.until_all_kept(leader, &messages);
    }

    fn hold_among_random_faults(&mut self, order: Order) {
        let rng = &mut self.queries.rng;
        let min_isr = ["1", "2"][rng.below(2) as usize];
        let unclean = [None, Some("true")][rng.below(2) as usize];
        let held_mask = 1 + rng.below(7);

        self.set_min_isr(min_isr);
        self.set_unclean_elections(unclean);
        self.hold(&Vec::from_iter(
            order.into_iter().filter(|at| held_mask >> at & 1 == 1),
        ));

        for _ in 0..RANDOM_STEPS {
            let at = self.queries.rng.below(3) as usize;
            let stage = self.brokers[at]
                .session
                .as_ref()
                .map(|session| session.stage);
            let is_held = self.brokers[at].metadata.has_lost_records;

            match (self.queries.rng.below(5), stage) {
                (0, _) => self.resign(self.leader_now()),
                (1, _) => self.request_unclean_elections(2_000),
                (2, _) if is_held => self.give_copy_up(at),
                (_, None) => self.bring_back(at),
                (3, Some(Stage::Running)) if !is_held => self.shut_down(at),
                _ => self.kill_broker(at),
            }
            let pause_ms = self.queries.rng.below(REPETITION_MS);
            self.wait(pause_ms);
        }
        self.until_progress("after the faults", 5);
    }
}
