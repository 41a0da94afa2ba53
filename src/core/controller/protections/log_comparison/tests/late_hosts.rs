//! The wait for hosts that boot later than that of Kafka's choice, and the veto of a hole.

use kafka_protocol::messages::broker_registration_request::Listener;

use super::deadlines::FAILING;
use super::{Brokers, DENYING, answering, rejecting};
use crate::controller::Request;
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::tests::{World, dir, partition};
use crate::keys::BROKER;
use crate::types::Uuid;
use crate::types::log_end::{LogQuery, LogSize};

pub(super) const TOPIC: Uuid = Uuid::from_u128(0x70);
pub(super) const WITH_ELR: i16 = 33;
pub(super) const WITHOUT_ELR: i16 = 21;

impl World {
    /// Five partitions on the brokers 1 to 3, led by broker 1, which has the shortest log.
    pub(super) fn before_power_cut(level: i16) -> Self {
        let mut world = Self::at_level(level);
        (1..=3).for_each(|id| world.broker(id, &[dir(id)]));
        world.settings.log_comparison_ms = 5_000;
        world.settings.session_timeout_ms = 9_000;
        world.topic("t", TOPIC, vec![partition(&[1, 2, 3], &[1, 2, 3], 1); 5]);
        world.reset_soft();
        world
    }

    /// Runs until `end_s`, or until all partitions have leaders. `running` send heartbeats.
    pub(super) fn run_until_led(&mut self, end_s: u64, running: &[i32], brokers: Brokers) -> u64 {
        loop {
            self.ready(running);
            let second = self.elected_by(self.now_ms / 1_000 + 1, brokers);
            if self.led_by(-1) == 0 || second >= end_s {
                return second;
            }
        }
    }

    /// Fences the brokers 3, 2 and 1 at these seconds, in that order.
    pub(super) fn fence_at(&mut self, seconds: [u64; 3]) {
        for (id, second) in [3, 2, 1].into_iter().zip(seconds) {
            self.now_ms = second * 1_000;
            self.beat(id, |request| request.want_fence = true).unwrap();
        }
    }

    /// Registers a new process at this second, when no old one counts as starting any more.
    pub(super) fn register_at(&mut self, second: u64, id: i32, is_clean: bool) {
        self.now_ms = second * 1_000;
        self.end_sessions();
        let previous_epoch = if is_clean { self.epoch(id) } else { -1 };
        let listener = Listener::default()
            .with_name("PLAINTEXT".into())
            .with_host("broker".into())
            .with_port(9092);
        let request = self
            .registration(id, 100 + self.next_offset() as u128, previous_epoch)
            .with_log_dirs(vec![dir(id)])
            .with_listeners(vec![listener]);
        let (_, answer) = self.steps_of(4, Request::BrokerRegistration(request));
        answer.unwrap();
    }
}

/// All brokers have failed together, and broker 1 has registered again at second 100.
pub(super) fn last_leader_back(level: i16) -> World {
    let mut world = World::before_power_cut(level);
    world.fence_at([1, 1, 1]);
    world.register_at(100, 1, false);
    world
}

#[test]
fn only_brokers_that_were_fenced_within_two_sessions_are_awaited() {
    for level in [WITH_ELR, WITHOUT_ELR] {
        for (fencings, awaited, end_s) in [
            ([50, 50, 50], &[2, 3][..], 160),
            ([31, 32, 50], &[2], 160),
            ([30, 31, 50], &[], 100),
        ] {
            let mut world = World::before_power_cut(level);
            world.fence_at(fencings);
            world.register_at(100, 1, false);
            world.run_until_led(101, &[1], answering);
            assert_eq!(world.awaited(), awaited, "{fencings:?}");
            assert_eq!(world.run_until_led(400, &[1], answering), end_s);
        }
    }
}

#[test]
fn fencing_under_an_earlier_controller_counts_unless_it_was_surely_long_before() {
    for (last_fencing_s, end_s) in [(None, 160), (Some(58), 160), (Some(59), 100)] {
        let mut world = World::before_power_cut(WITHOUT_ELR);
        for id in [3, 2] {
            world.beat(id, |request| request.want_fence = true).unwrap();
        }
        if last_fencing_s.is_none() {
            world.now_ms = 30_000;
            world.beat(1, |request| request.want_fence = true).unwrap();
        }
        world.now_ms = 40_000;
        world.reset_soft();
        if let Some(second) = last_fencing_s {
            world.now_ms = second * 1_000;
            world.beat(1, |request| request.want_fence = true).unwrap();
        }

        world.register_at(100, 1, false);
        let end = world.run_until_led(400, &[1], answering);
        assert_eq!(end, end_s, "{last_fencing_s:?}");
    }
}

#[test]
fn wait_ends_when_the_late_hosts_have_answered() {
    for level in [WITH_ELR, WITHOUT_ELR] {
        let mut world = last_leader_back(level);
        world.run_until_led(120, &[1], answering);
        world.register_at(120, 2, false);
        world.run_until_led(140, &[1, 2], answering);
        world.register_at(140, 3, false);
        assert_eq!(world.run_until_led(400, &[1, 2, 3], answering), 140);
        assert_eq!(world.led_by(3), 5);
    }
}

#[test]
fn failover_starts_the_minute_again() {
    let mut world = last_leader_back(WITH_ELR);
    world.run_until_led(130, &[1], answering);
    world.reset_soft();
    assert_eq!(world.run_until_led(400, &[1], answering), 190);
}

#[test]
fn no_host_is_awaited_after_a_clean_stop_with_unclean_elections_or_without_access() {
    for level in [WITH_ELR, WITHOUT_ELR] {
        let mut world = World::before_power_cut(level);
        world.fence_at([1, 1, 1]);
        world.register_at(100, 1, true);
        assert_eq!(world.run_until_led(400, &[1], answering), 100);

        let mut world = last_leader_back(level);
        world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
        assert_eq!(world.run_until_led(400, &[1], answering), 100);

        for refusing in [rejecting, DENYING] {
            let mut world = last_leader_back(level);
            assert_eq!(world.run_until_led(400, &[1], refusing), 100);
        }
    }
}

#[test]
fn restart_or_crash_of_one_broker_starts_no_wait() {
    for level in [WITH_ELR, WITHOUT_ELR] {
        for is_clean in [true, false] {
            for (id, others) in [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])] {
                let mut world = World::before_power_cut(level);
                world.beat(id, |request| request.want_fence = true).unwrap();
                assert_eq!(world.led_by(-1), 0);

                world.register_at(20, id, is_clean);
                world.ready(&others);
                world.ready(&[id]);
                assert_eq!((world.led_by(-1), world.awaited().len()), (0, 0));
            }
        }
    }
}

#[test]
fn no_host_is_awaited_that_was_unreachable_before_the_power_cut() {
    let mut world = World::before_power_cut(WITHOUT_ELR);
    for _ in 0..20 {
        world.now_ms += 2_000;
        world.ready(&[1, 2, 3]);
        world.advance(FAILING);
    }
    world.fence_at([41, 41, 41]);
    world.register_at(100, 1, false);
    assert_eq!(world.run_until_led(400, &[1], FAILING), 100);
}

#[test]
fn requested_election_waits_for_no_host() {
    let mut world = last_leader_back(WITH_ELR);
    world.run_until_led(110, &[1], answering);
    world.request_elections(false, 60_000);
    assert_eq!(world.response(answering), [0; 5]);
    assert_eq!(world.now_ms / 1_000, 110);
}

fn has_batches(query: &LogQuery) -> bool {
    query.partitions.iter().any(|one| one.asks_for_batches())
}

#[test]
fn hole_vetoes_a_proof_and_so_does_a_missing_answer() {
    let with_hole_on_3: Brokers = |query| {
        let mut answer = answering(query)?;
        if answer.query.broker.0 == 3 {
            let logs = answer.ends.iter_mut().flatten().flatten();
            for details in logs.flat_map(|log| &mut log.details) {
                details.size = details.size.and(Some(LogSize::Bytes(1)));
            }
        }
        Some(answer)
    };
    let without_batches: Brokers = |query| answering(query).filter(|it| !has_batches(&it.query));

    for (brokers, leader, end_s) in [(with_hole_on_3, 2, 100), (without_batches, 1, 160)] {
        let mut world = last_leader_back(WITHOUT_ELR);
        (2..=3).for_each(|id| world.register_at(100, id, false));
        assert_eq!(world.run_until_led(400, &[1, 2, 3], brokers), end_s);
        assert_eq!(world.led_by(leader), 5);
    }
}
