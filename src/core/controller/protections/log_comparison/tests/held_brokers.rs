//! Elections and shutdowns beside brokers that get no metadata.

use super::late_hosts::{TOPIC, WITH_ELR, WITHOUT_ELR};
use super::{Brokers, DENYING, answering, with_logs_up_to};
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::tests::{World, dir, reply};
use crate::keys::{self, BROKER, COMPARE_MS, MIN_ISR, PROTECTIONS, SHUTDOWN_GUARD};
use crate::types::log_end::ANY_LEADER_EPOCH;
use crate::types::{NodeId, NoteKind};

const ALL: [i32; 3] = [1, 2, 3];
const EQUAL_LOGS: Brokers = |query| Some(with_logs_up_to(100, query));
const SILENT: Brokers = |_| None;
/// Broker 2 has the longest log.
const LONGEST_ON_2: Brokers = |query| {
    let end = if query.broker == NodeId(2) { 200 } else { 100 };
    Some(with_logs_up_to(end, query))
};

impl World {
    fn hold(&mut self, ids: &[i32]) {
        self.held_nodes = ids.iter().copied().map(NodeId).collect();
    }

    fn fence(&mut self, id: i32) {
        self.beat(id, |request| request.want_fence = true).unwrap();
    }

    fn set_all_isrs(&mut self, isr: &[i32]) {
        for index in 0..5 {
            self.change_partition(TOPIC, index, |change| change.isr = Some(isr.to_vec()));
        }
    }

    /// Whether a heartbeat of broker `id`, which wants to stop, may end its process.
    fn may_stop(&mut self, id: i32) -> bool {
        let decision = self.beat(id, |request| request.want_shut_down = true);
        reply!(decision.unwrap().reply, BrokerHeartbeat).should_shut_down
    }
}

/// The leader 1 has been fenced, and the held broker 2 was the only other member of the ISR.
fn held_sole_member(level: i16) -> World {
    let mut world = World::before_power_cut(level);
    world.set_all_isrs(&[1, 2]);
    world.hold(&[2]);
    world.fence(1);
    assert_eq!(world.led_by(-1), 5);
    world
}

#[test]
fn held_leader_stays_and_held_successor_is_skipped() {
    for level in [WITH_ELR, WITHOUT_ELR] {
        let mut world = World::before_power_cut(level);
        world.hold(&[1, 2]);
        world.fence(3);
        assert_eq!(world.led_by(1), 5);

        world.ready(&[3]);
        world.set_all_isrs(&ALL);
        world.fence(1);
        assert_eq!(world.led_by(3), 5);
        assert_eq!(world.first_partition("t").isr(), [2, 3]);
    }
}

#[test]
fn member_of_the_elr_replaces_a_held_member_of_the_isr() {
    let mut world = World::before_power_cut(WITH_ELR);
    world.config(keys::TOPIC, "t", MIN_ISR, "2");
    world.set_all_isrs(&[1, 2]);
    world.hold(&[2]);
    world.fence(1);
    assert_eq!(world.led_by(-1), 5);

    world.ready(&[1]);
    let partition = world.first_partition("t");
    assert_eq!(partition.leader(), 1);
    assert_eq!((partition.isr(), partition.elr()), (&[1][..], &[2][..]));
    assert!(!partition.recovering());
}

#[test]
fn only_a_replica_with_all_messages_replaces_a_held_sole_member() {
    let cases = [
        ("an equal log", EQUAL_LOGS, 3),
        ("a longer log", answering as Brokers, 3),
        ("a shorter log", LONGEST_ON_2, -1),
        ("no answer", SILENT, -1),
        ("no permission", DENYING, -1),
    ];
    for (case, brokers, leader) in cases {
        for level in [WITH_ELR, WITHOUT_ELR] {
            for allows_unclean in ["false", "true"] {
                let mut world = held_sole_member(level);
                world.config(keys::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, allows_unclean);
                world.run_until_led(400, &[2, 3], brokers);
                assert_eq!(world.led_by(leader), 5, "{case}, {level}, {allows_unclean}");
            }
        }
    }
}

#[test]
fn only_the_held_broker_is_asked_without_a_leader_epoch() {
    let mut world = held_sole_member(WITH_ELR);
    let checking: Brokers = |query| {
        let has_any_epoch = query.partitions[0].leader_epoch == ANY_LEADER_EPOCH;
        assert_eq!(has_any_epoch, query.broker == NodeId(2));
        EQUAL_LOGS(query)
    };
    world.run_until_led(10, &[2, 3], checking);
    assert_eq!(world.led_by(3), 5);
}

/// By its own metadata, the held broker may still lead, and accept messages.
#[test]
fn old_answer_of_the_held_broker_proves_nothing() {
    let mut world = held_sole_member(WITH_ELR);
    let shorter_on_3: Brokers = |query| {
        let end = if query.broker == NodeId(3) { 50 } else { 100 };
        Some(with_logs_up_to(end, query))
    };
    world.run_until_led(30, &[2, 3], shorter_on_3);

    world.run_until_led(120, &ALL, LONGEST_ON_2);
    assert_eq!(world.led_by(-1), 5);
    world.run_until_led(140, &ALL, EQUAL_LOGS);
    assert_eq!(world.led_by(1), 5);
}

/// Each unfencing defers the election again, and must not move its deadline.
#[test]
fn repeated_deferrals_do_not_prolong_the_comparison_with_a_held_broker() {
    let mut world = held_sole_member(WITH_ELR);
    world.config(BROKER, "", COMPARE_MS, "5000");
    world.broker(4, &[dir(4)]);
    for second in 1..=6 {
        world.fence(4);
        world.run_until_led(second, &[2, 3, 4], EQUAL_LOGS);
    }
    assert_eq!(world.led_by(3), 5);
}

#[test]
fn fenced_held_broker_keeps_its_claim_against_unclean_elections() {
    for level in [WITH_ELR, WITHOUT_ELR] {
        let mut world = World::before_power_cut(level);
        world.config(keys::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "true");
        world.set_all_isrs(&[1]);
        world.hold(&[1]);
        world.fence(1);
        world.run_until_led(400, &[2, 3], answering);
        assert_eq!(world.led_by(-1), 5);

        world.unregister(1);
        world.run_until_led(420, &[2, 3], answering);
        assert_eq!(world.led_by(3), 5, "{level}");
    }
}

#[test]
fn requested_unclean_election_fails_instead_of_erasing_messages() {
    let eligible_leaders_not_available = 83;
    let mut world = held_sole_member(WITH_ELR);
    world.request_elections(false, 60_000);
    assert_eq!(
        world.response(LONGEST_ON_2),
        [eligible_leaders_not_available; 5]
    );
    assert_eq!(world.led_by(-1), 5);
}

#[test]
fn partition_of_held_brokers_waits_for_the_end_of_a_hold() {
    let settings = [
        (COMPARE_MS, "5000"),
        (COMPARE_MS, "0"),
        (PROTECTIONS, "false"),
    ];
    for (key, value) in settings {
        let mut world = World::before_power_cut(WITH_ELR);
        world.config(BROKER, "", key, value);
        world.hold(&ALL);
        world.fence(1);
        world.run_until_led(100, &ALL, EQUAL_LOGS);
        assert_eq!(world.led_by(-1), 5);
        assert_eq!(world.notes_of(NoteKind::Held).len(), 3);
        assert_eq!(world.notes_of(NoteKind::Comparing), []);

        world.hold(&[1, 2]);
        world.run_until_led(112, &ALL, EQUAL_LOGS);
        assert_eq!(world.led_by(3), 5, "{key}={value}");
    }
}

#[test]
fn held_rival_does_not_lead_with_a_longer_log() {
    let mut world = World::before_power_cut(WITH_ELR);
    world.fence_at([1, 1, 1]);
    world.register_at(100, 1, false);
    world.hold(&[3]);
    world.run_until_led(200, &ALL, answering);
    assert_eq!(world.led_by(2), 5);
}

#[test]
fn shutdown_waits_for_no_held_broker() {
    for is_held in [false, true] {
        let mut world = World::before_power_cut(WITH_ELR);
        world.hold(if is_held { &[2] } else { &[] });
        world.ready(&[3]);
        world
            .beat(2, |request| request.current_metadata_offset = 0)
            .unwrap();

        assert!(!world.may_stop(1), "it leads partitions");
        assert_eq!(world.may_stop(1), is_held);
    }
}

#[test]
fn shutdown_guard_waits_for_no_held_broker() {
    for is_held in [false, true] {
        let mut world = World::before_power_cut(WITH_ELR);
        world.config(BROKER, "", SHUTDOWN_GUARD, "60000");
        world.config(keys::TOPIC, "t", MIN_ISR, "2");
        world.set_all_isrs(&[1, 3]);
        world.hold(if is_held { &[2] } else { &[] });
        world.ready(&ALL);
        assert_eq!(world.may_stop(3), is_held);
    }
}
