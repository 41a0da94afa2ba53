//! The rows of the wait, with the default times.

use kafka_protocol::messages::BrokerHeartbeatRequest;

use super::{Brokers, answering, offline};
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::tests::{World, partition};
use crate::controller::{Request, periodic};
use crate::keys::{BROKER, COMPARE_MS, MIN_ISR};
use crate::records::comparison::{Comparison, Doubt};
use crate::types::log_end::{LogAnswer, QueryFailure};
use crate::types::{NodeId, NoteKind, Uuid};

pub(super) const FAILING: Brokers = |query| {
    let ends = Err(QueryFailure::Failed("no connection".into()));
    Some(LogAnswer { query, ends })
};

/// All brokers load their logs. Broker 3 is Kafka's choice.
pub(super) fn after_power_cut() -> World {
    let mut world = offline();
    (1..=2).for_each(|id| world.change(id, |change| change.fenced = 1));
    world.reset_soft();
    world
}

impl World {
    pub(super) fn ready(&mut self, ids: &[i32]) {
        for &broker_id in ids {
            let heartbeat = BrokerHeartbeatRequest::default()
                .with_broker_id(broker_id.into())
                .with_broker_epoch(self.epoch(broker_id))
                .with_current_metadata_offset(i64::MAX);
            self.take(2, Request::BrokerHeartbeat(heartbeat)).unwrap();
        }
    }

    /// Returns the second in which all partitions have leaders, or `limit_s`.
    pub(super) fn elected_by(&mut self, limit_s: u64, brokers: Brokers) -> u64 {
        while self.led_by(-1) > 0 && self.now_ms < limit_s * 1_000 {
            self.advance(brokers);
        }
        self.now_ms / 1_000
    }

    pub(super) fn awaited(&mut self) -> Vec<i32> {
        let notes = self.rule(|view, soft| soft.protections.notes(view, &soft.brokers));
        let awaited = notes
            .iter()
            .filter(|noted| noted.kind() == NoteKind::Awaited);
        awaited.map(|noted| noted.broker.0).collect()
    }
}

#[test]
fn wait_ends_as_the_table_says() {
    for (ready, brokers, key, value, end_s) in [
        (&[3][..], answering as Brokers, MIN_ISR, "2", 300),
        (&[3], answering, MIN_ISR, "1", 300),
        (&[3], FAILING, MIN_ISR, "1", 60),
        (&[3], answering, UNCLEAN_ELECTION_CONFIG, "true", 5),
        (&[3], answering, COMPARE_MS, "7000", 7),
        (&[3, 2], answering, MIN_ISR, "3", 60),
        (&[3, 2, 1], answering, MIN_ISR, "1", 0),
        (&[3, 2, 1], FAILING, MIN_ISR, "1", 60),
        (&[3, 2, 1], FAILING, UNCLEAN_ELECTION_CONFIG, "true", 5),
        (&[3, 2, 1], FAILING, COMPARE_MS, "7000", 7),
    ] {
        let mut world = after_power_cut();
        world.config(BROKER, "", key, value);
        world.ready(ready);
        assert_eq!(
            world.elected_by(400, brokers),
            end_s,
            "{ready:?} {key}={value}"
        );
    }
}

#[test]
fn failures_within_the_minute_do_not_end_the_wait() {
    let mut world = after_power_cut();
    for second in (2..=50).step_by(2) {
        world.ready(&[1, 2, 3]);
        assert_eq!(world.elected_by(second, FAILING), second);
    }
    assert_eq!(world.awaited(), [1, 2, 3]);
    assert!(world.elected_by(400, answering) <= 51);
    assert_eq!(world.awaited(), [0; 0]);
}

#[test]
fn minute_begins_at_the_unfencing_and_ends_with_the_five_minutes() {
    for (ready_s, end_s) in [(100, 160), (280, 300)] {
        let mut world = after_power_cut();
        world.ready(&[3]);
        world.elected_by(ready_s, answering);
        assert_eq!(world.awaited(), [1, 2]);
        world.ready(&[2]);
        world.elected_by(ready_s + 1, FAILING);
        assert_eq!(world.awaited(), [2]);
        assert_eq!(world.elected_by(400, FAILING), end_s);
    }
}

#[test]
fn broker_behind_a_firewall_counts_as_reachable_soon_after_its_repair() {
    let mut world = offline();
    world.topic("u", Uuid::from_u128(0x71), vec![partition(&[1], &[1], 1)]);
    for (brokers, heartbeats, is_unresponsive) in [(FAILING, 300, true), (answering, 9, false)] {
        for _ in 0..heartbeats {
            world.now_ms += 2_000;
            world.ready(&[1]);
            world.advance(brokers);
        }
        let access = &world.soft.protections.comparisons.access;
        assert_eq!(
            access.unfenced_period(NodeId(1)).is_unresponsive,
            is_unresponsive
        );
    }
}

#[test]
fn key_that_is_set_during_a_long_wait_counts_from_then() {
    let mut world = after_power_cut();
    world.ready(&[3]);
    world.elected_by(30, answering);
    world.config(BROKER, "", COMPARE_MS, "20000");
    assert_eq!(world.elected_by(400, answering), 50);
}

#[test]
fn rival_that_stops_after_its_answer_leaves_a_doubt() {
    let mut world = after_power_cut();
    // Otherwise the election would wait for the rivals to return.
    world.config(BROKER, "", UNCLEAN_ELECTION_CONFIG, "true");
    world.ready(&[1, 2, 3]);
    world.elected_by(2, |query| {
        answering(query).filter(|answer| answer.query.broker != NodeId(3))
    });
    (1..=2).for_each(|id| world.change(id, |change| change.fenced = 1));
    world.now_ms += 200;
    let steps = (0..5).flat_map(|_| world.rule(periodic::run));
    let endings = Vec::from_iter(steps.filter_map(|written| Comparison::of(&written.record)));
    assert_eq!(endings[0].doubt(), Some(Doubt::Down));
}
