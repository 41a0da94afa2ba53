//! The waits while the controller has a backlog, and the pace of its work for many elections.

use super::deadlines::FAILING;
use super::late_hosts::{WITH_ELR, WITHOUT_ELR, last_leader_back};
use super::{Brokers, answering, with_logs_up_to};
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::protections::ComparisonCounts;
use crate::controller::protections::log_comparison::pacing::SweepBackoff;
use crate::controller::tests::{World, partition};
use crate::keys::{BROKER, COMPARE_MS, MIN_ISR};
use crate::types::{Instant, Uuid};

const SILENT: Brokers = |_| None;
const DEFAULTS: (&str, &str) = (MIN_ISR, "1");
const UNCLEAN: (&str, &str) = (UNCLEAN_ELECTION_CONFIG, "true");
const EXPLICIT: (&str, &str) = (COMPARE_MS, "7000");

/// The `running` brokers have registered at second 100. Kafka's choice is broker 1.
fn registered(level: i16, running: &[i32]) -> World {
    let mut world = last_leader_back(level);
    for id in &running[1..] {
        world.register_at(100, *id, false);
    }
    world
}

#[test]
fn backlog_pauses_only_the_wait_for_a_running_broker() {
    // All but the first second of the backlog is a pause.
    for (running, brokers, (key, value), backlog_s, leader, end_s) in [
        (&[1, 2, 3][..], answering as Brokers, DEFAULTS, 70, 3, 170),
        (&[1, 2, 3], answering, UNCLEAN, 20, 3, 120),
        (&[1, 2, 3], answering, EXPLICIT, 20, 3, 120),
        (&[1, 2, 3], FAILING, DEFAULTS, 0, 1, 160),
        (&[1, 2, 3], FAILING, DEFAULTS, 1, 1, 160),
        (&[1, 2, 3], FAILING, DEFAULTS, 30, 1, 189),
        (&[1, 2, 3], SILENT, DEFAULTS, 30, 1, 189),
        (&[1, 2, 3], FAILING, UNCLEAN, 20, 1, 124),
        (&[1, 2, 3], FAILING, EXPLICIT, 20, 1, 126),
        (&[1, 2, 3], FAILING, DEFAULTS, 280, 1, 400),
        (&[1], answering, DEFAULTS, 30, 1, 160),
        (&[1, 2], answering, DEFAULTS, 30, 2, 160),
    ] {
        for level in [WITH_ELR, WITHOUT_ELR] {
            let mut world = registered(level, running);
            world.config(BROKER, "", key, value);
            world.ready(running);
            world.now_ms += backlog_s * 1_000;

            let end = world.run_until_led(500, running, brokers);
            let row = format!("{running:?} {key} {backlog_s} s at {level}");
            assert_eq!((world.led_by(leader), end), (5, end_s), "{row}");
        }
    }
}

#[test]
fn broker_that_fails_before_a_backlog_is_asked_again_after_it() {
    let mut world = registered(WITH_ELR, &[1, 2, 3]);
    world.run_until_led(102, &[1, 2, 3], FAILING);

    // Other work keeps the due sweep from running.
    let comparisons = &mut world.soft.protections.comparisons;
    comparisons.on_step_postponed(Instant(world.now_ms));
    world.now_ms += 70_000;

    assert!(world.run_until_led(500, &[1, 2, 3], answering) < 175);
    assert_eq!(world.led_by(3), 5);
}

#[test]
fn long_queue_pauses_the_wait_only_for_a_broker_that_answers() {
    let empty_logs: Brokers = |query| Some(with_logs_up_to(0, query));
    for (brokers, incomplete) in [(empty_logs, 0), (SILENT, 6_105)] {
        let mut world = registered(WITHOUT_ELR, &[1, 2, 3]);
        let offline = vec![partition(&[1, 2, 3], &[1], -1); 6_100];
        world.topic("large", Uuid::from_u128(0x71), offline);
        world.config(BROKER, "", COMPARE_MS, "5000");

        // Each of the four round trips takes 1.5 s, so the configured wait alone is too short.
        world.ready(&[1, 2, 3]);
        world.advance(brokers);
        for _ in 0..4 {
            world.now_ms += 1_500;
            world.ready(&[1, 2, 3]);
            world.advance(brokers);
        }
        world.elected_by(107, brokers);

        let mut counts = ComparisonCounts::default();
        world
            .soft
            .protections
            .drain_comparison_counts_into(&mut counts);
        assert_eq!((counts.compared, counts.incomplete), (6_105, incomplete));
    }
}

#[test]
fn sweeps_wait_longer_for_many_elections_and_while_answers_arrive() {
    for (waiting_count, answered_ms, end_ms) in [
        (199, 9_000, 1_000),
        (1_000_000, 0, 6_000),
        (1_000_000, 9_000, 11_000),
        (1_000_000, 50_000, 31_000),
    ] {
        let backoff = SweepBackoff {
            swept_at: Instant(1_000),
            answered_at: Instant(answered_ms),
        };
        assert_eq!(backoff.end(waiting_count), Instant(end_ms));
    }
}
