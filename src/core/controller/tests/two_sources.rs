//! Rules that read both the metadata and the soft state, with each of the two alone.
//!
//! A failover leaves only the metadata. A deleted config leaves only the soft state.
//! The tables of `every_node` have further rows of this kind.

use super::broker_states::{BrokerState, OTHERS, SUBJECT, cluster_with};
use super::{World, dir, partition, reply};
use crate::keys::{BROKER, SICK_ACTION, SICK_BROKERS};
use crate::records::PartitionRecord;
use crate::types::Uuid;

const TOPIC: Uuid = Uuid::from_u128(0x70);

type Event = fn(&mut World);

#[test]
fn new_controller_ends_a_shutdown_only_on_a_repeated_request() {
    for (state, is_repeated, may_stop) in [
        (BrokerState::ShuttingDown, true, true),
        (BrokerState::ShuttingDown, false, true),
        (BrokerState::InheritedShutdown, true, true),
        (BrokerState::InheritedShutdown, false, false),
    ] {
        let mut world = cluster_with(state);
        let decision = world.beat(SUBJECT, |request| request.want_shut_down = is_repeated);

        let reply = reply!(decision.unwrap().reply, BrokerHeartbeat);
        assert_eq!(reply.should_shut_down, may_stop, "{state:?}, {is_repeated}");
        assert!(!world.image.is_active(SUBJECT), "{state:?}, {is_repeated}");
    }
}

#[test]
fn only_the_list_in_the_metadata_keeps_a_hung_broker_fenced() {
    let rows: [(&str, Event, bool); 4] = [
        ("nothing", |_| {}, true),
        ("failover", World::reset_soft, true),
        (
            "list deleted",
            |world| world.alter_default(SICK_BROKERS, None),
            false,
        ),
        (
            "action changed",
            |world| world.config(BROKER, "", SICK_ACTION, "report"),
            false,
        ),
    ];
    for (name, event, stays_fenced) in rows {
        let mut world = cluster_with(BrokerState::Quarantined);
        let stuck_offset = world.next_offset() - 1;
        let is_fenced_at = |world: &mut World, offset| {
            let decision = world.beat(SUBJECT, |request| request.current_metadata_offset = offset);
            reply!(decision.unwrap().reply, BrokerHeartbeat).is_fenced
        };
        world.change(SUBJECT, |change| change.fenced = 1);
        assert!(is_fenced_at(&mut world, stuck_offset));

        event(&mut world);
        assert_eq!(
            is_fenced_at(&mut world, stuck_offset),
            stays_fenced,
            "{name}"
        );

        let last_offset = world.next_offset() - 1;
        assert!(!is_fenced_at(&mut world, last_offset), "{name}");
    }
}

#[test]
fn end_of_a_quarantine_by_the_operator_returns_the_leaders_at_once() {
    let rows: [(&str, Event, i32); 5] = [
        ("nothing", |_| {}, 2),
        ("failover", World::reset_soft, 2),
        (
            "list deleted",
            |world| world.alter_default(SICK_BROKERS, None),
            SUBJECT,
        ),
        (
            "action changed",
            |world| world.config(BROKER, "", SICK_ACTION, "report"),
            SUBJECT,
        ),
        (
            "action changed before a failover",
            |world| {
                world.config(BROKER, "", SICK_ACTION, "report");
                world.reset_soft();
            },
            SUBJECT,
        ),
    ];
    for (name, event, leader) in rows {
        let mut world = cluster_with(BrokerState::Quarantined);
        let replicas = [SUBJECT, 2];
        world.topic("t", TOPIC, vec![partition(&replicas, &replicas, SUBJECT)]);
        world.beats(&OTHERS);
        world.pass_until(1_000);
        assert_eq!(world.first_partition("t").leader(), 2);

        event(&mut world);
        world.pass_until(3_000);
        assert_eq!(world.first_partition("t").leader(), leader, "{name}");
    }
}

/// Broker 1 is in sync in the topic `t`, which it should lead, and also has a replica of `other`.
fn waiting_for_sync(other: PartitionRecord) -> World {
    let mut world = World::with_brokers(&[1, 2]);
    world.settings.wait_for_sync = Some((0, 0));
    world.topic("t", TOPIC, vec![partition(&[1, 2], &[1, 2], 2)]);
    world.topic("other", Uuid::from_u128(0x71), vec![other]);
    world
}

#[test]
fn new_controller_finds_in_the_metadata_which_broker_catches_up() {
    let lagging = partition(&[2, 1], &[2], 2);
    let added = PartitionRecord {
        adding_replicas: vec![1],
        ..lagging.clone()
    };
    let in_failed_directory = PartitionRecord {
        directories: vec![dir(2), dir(11)],
        ..lagging.clone()
    };
    let leaderless = partition(&[9, 1], &[9], -1);
    for (other, leader) in [
        (lagging, 2),
        (added, 1),
        (in_failed_directory, 1),
        (leaderless, 1),
    ] {
        let mut world = waiting_for_sync(other.clone());
        world.settings.rebalance_interval_ms = Some(1_000);
        world.reset_soft();

        world.pass_until(1_500);
        assert_eq!(world.first_partition("t").leader(), leader, "{other:?}");
    }
}

/// The metadata never shows this broker as lagging, and the next periodic election is minutes away.
#[test]
fn unfenced_broker_that_is_in_sync_gets_its_leaders_at_the_next_check() {
    let mut world = waiting_for_sync(partition(&[2], &[2], 2));
    world.change(1, |change| change.fenced = 1);
    world.beats(&[1, 2]);

    world.pass_until(1_500);
    assert_eq!(world.first_partition("t").leader(), 1);
}
