//! Scenarios with sick brokers and no other fault, so that times and inaction can be invariants.

use kraftd_core::controller::Request;
use kraftd_core::types::NodeId;
use kraftd_harness::random_requests::SPARED;

use super::World;
use crate::brokers::FIRST;
use crate::brokers::ailment::Ailment;
use crate::clients::admin;
use crate::edges::Ward;
use crate::invariants::only_sick_listed::{LISTED, listed};

/// What shows that the followers' network works, after a test of it has failed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum NewEvidence {
    /// The tested follower rejoins its ISR after all.
    Return,
    /// It never does, but the other follower replicates new messages.
    Replication,
    /// Neither happens, and only a test of the other follower can pass.
    NextTest,
}

impl World {
    pub(super) fn ward(&mut self, scenario: Ward) {
        let mut request = admin::create_on_all(&format!("{SPARED}1"), 3);
        if let Request::CreateTopics(it) = &mut request {
            it.topics[0].num_partitions = 6;
        }
        self.administer(7, request);
        self.wait(100);
        self.cure_ward();
        match scenario {
            Ward::HungDisk => self.hang_first_broker(Ailment::HungDisk),
            Ward::HungFiles => self.hang_first_broker(Ailment::HungFiles),
            Ward::Unreachable => self.cut_first_broker_off(),
            Ward::FalseAlarms => self.raise_false_alarms(),
            Ward::FailedLinkTest => self.fail_link_tests(),
            Ward::Mixed => unreachable!("a run with random faults"),
        }
    }

    fn cure_ward(&mut self) {
        (0..self.brokers.len()).for_each(|at| self.cure_broker(at));
        self.heal_cluster();
        let session_ms = self.settings.session_timeout_ms;
        let ms = session_ms + self.ailments.rng.below(session_ms);
        self.wait(ms);
    }

    fn led_by_first(&self) -> usize {
        let all = admin::partitions(self.invariants.images.newest());
        all.filter(|it| it.state.leader() == FIRST).count()
    }

    /// Without a login, the first evidence is a leader's request.
    fn lose_leaders(&mut self, ailment: Ailment) {
        self.afflict(0, ailment, u64::MAX);
        if ailment == Ailment::Unreachable {
            // A stall needs a write that no follower has. No other producer has a negative id.
            let mut replicas = self.brokers[0].replicas.values_mut();
            invariant!(replicas.any(|it| it.produce(-1)), "it leads nothing");
        }
        let blind_ms = self.ailments.lag.ms * u64::from(self.settings.log_comparison_ms == 0);
        let limit_ms = blind_ms + 3 * self.settings.session_timeout_ms;
        let has_lost = self.run_until(self.now + limit_ms, |it| it.led_by_first() == 0);
        invariant!(has_lost, "it leads after {limit_ms} ms of {ailment:?}");
        self.until_all_take_messages();
    }

    fn hang_first_broker(&mut self, ailment: Ailment) {
        self.lose_leaders(ailment);
        self.until_cluster("the hung broker is fenced", |it| {
            let broker = it.invariants.images.newest().broker(NodeId(FIRST));
            broker.is_some_and(|it| it.fenced)
        });
        self.kill(self.leader_now());
        self.wait(2 * self.ailments.lag.ms);
    }

    fn cut_first_broker_off(&mut self) {
        self.lose_leaders(Ailment::Unreachable);
        let failover = self.ailments.rng.below(100);
        for step in 0..200 {
            if step == failover {
                self.kill(self.leader_now());
            }
            self.wait(self.ailments.lag.ms / 50);
            let (count, all) = (self.led_by_first(), listed(self.invariants.images.newest()));
            invariant!(
                count <= 1 && all == [FIRST],
                "it leads {count}; {all:?} is listed"
            );
        }
    }

    /// All links fail, and only the first broker has anything to replicate. So the controller tests
    /// a link between the others, and that test fails. Returns the follower and the leader of it.
    fn fail_a_link_test(&mut self) -> (usize, i32) {
        let session_ms = self.settings.session_timeout_ms;
        self.ailments.only_busy_leader = Some(FIRST);
        self.wait(2 * session_ms);
        (0..3).for_each(|at| self.afflict(at, Ailment::Unreachable, u64::MAX));
        let mut replicas = self.brokers[0].replicas.values_mut();
        invariant!(replicas.any(|it| it.produce(-1)), "it leads nothing");

        let tested = |world: &Self| {
            let mut partitions = admin::partitions(world.invariants.images.newest());
            let shrunk = partitions
                .find(|found| found.state.leader() != FIRST && found.state.isr().len() < 3)?;
            let follower = (1..3).find(|at| !shrunk.state.isr().contains(&world.brokers[*at].id));
            follower.zip(Some(shrunk.state.leader()))
        };
        self.until_cluster("the test of a link", |world| tested(world).is_some());
        self.wait(session_ms);
        tested(self).expect("no link works")
    }

    /// The failover may find no candidate in an ISR that has shrunk meanwhile, so the invariant is
    /// that the broker is listed.
    fn fail_link_tests(&mut self) {
        let session_ms = self.settings.session_timeout_ms;
        let is_listed = |world: &Self| listed(world.invariants.images.newest()) == [FIRST];
        let has_queries = self.settings.log_comparison_ms > 0;

        for evidence in [
            NewEvidence::Return,
            NewEvidence::Replication,
            NewEvidence::NextTest,
        ] {
            let (follower, leader) = self.fail_a_link_test();
            invariant!(!is_listed(self), "a failover although no link works");
            (1..3).for_each(|at| self.cure_broker(at));

            if evidence != NewEvidence::Return {
                self.afflict(follower, Ailment::LostLink(leader), u64::MAX);
            }
            if evidence == NewEvidence::Replication {
                self.ailments.only_busy_leader = Some(self.brokers[follower].id);
            }
            let needs_test = evidence == NewEvidence::NextTest
                || (evidence == NewEvidence::Replication && !has_queries);
            let backoff_ms = if needs_test {
                self.ailments.lag.ms + session_ms
            } else {
                0
            };
            let limit_ms = backoff_ms + session_ms + 500;
            invariant!(
                self.run_until(self.now + limit_ms, is_listed),
                "no failover within {limit_ms} ms, with {evidence:?}"
            );
            self.count("failover after a failed test of a link");

            self.ailments.only_busy_leader = None;
            self.cure_ward();
            self.until_none_listed();
            self.administer(2, admin::elect(false));
            self.until_cluster("the return of its leaders", |world| {
                world.led_by_first() > 0
            });
        }
    }

    fn raise_false_alarms(&mut self) {
        let session_ms = self.settings.session_timeout_ms;
        let long_ms = self.ailments.lag.ms + 2 * session_ms;
        for (ailment, patients, ms, action) in [
            (Ailment::HungMetadata, 1, long_ms, "failover"),
            (Ailment::LostLink(FIRST + 1), 1, long_ms, "failover"),
            (Ailment::Unreachable, 3, long_ms, "failover"),
            (Ailment::HungFiles, 2, long_ms, "failover"),
            (Ailment::Silent, 1, 2 * session_ms, "failover"),
            (Ailment::Paused, 1, session_ms * 8 / 9, "failover"),
            (Ailment::HungDisk, 1, long_ms, "report"),
        ] {
            let listings = |it: &Self| it.counts.get(LISTED).copied().unwrap_or(0);
            // Hung files show only when there is something to copy, so one broker can seem alone.
            let allowed = listings(self) + u64::from(ailment == Ailment::HungFiles);
            self.set_action(action);
            (0..patients).for_each(|at| self.afflict(at, ailment, u64::MAX));
            let ms = ms - self.ailments.rng.below(ms / 2);
            self.wait(ms);
            self.cure_ward();
            invariant!(
                listings(self) <= allowed,
                "a broker is listed after {patients} had {ailment:?}"
            );
        }
    }
}
