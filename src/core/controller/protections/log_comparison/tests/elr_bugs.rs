//! The two bugs of Kafka's that leave a partition offline, with the protections on and off.

use super::answering;
use super::late_hosts::{WITH_ELR, WITHOUT_ELR};
use crate::controller::tests::{World, partition};
use crate::keys::{self, BROKER, MIN_ISR, PROTECTIONS};
use crate::records::PartitionRecord;
use crate::types::features::{ELR_VERSION, METADATA_VERSION};
use crate::types::{PartitionId, Uuid};

const OTHER_TOPIC: Uuid = Uuid::from_u128(0x71);

#[test]
fn min_isr_is_capped_at_the_partitions_own_replicas() {
    for (has_protections, expected_elr) in [("true", &[1, 2][..]), ("false", &[1])] {
        let mut world = World::before_power_cut(WITH_ELR);
        world.config(BROKER, "", PROTECTIONS, has_protections);
        let partitions = vec![
            partition(&[1], &[1], 1),
            partition(&[1, 2, 3], &[1, 2, 3], 1),
        ];
        world.topic("mixed", OTHER_TOPIC, partitions);
        world.config(keys::TOPIC, "mixed", MIN_ISR, "2");

        world.fence_at([1, 2, 3]);
        let found = world.image.partition(OTHER_TOPIC, PartitionId(1)).unwrap();
        assert_eq!(found.state.elr(), expected_elr);
    }
}

/// Broker 1 was the last member of the ISRs, and ELR was enabled while it was down.
fn offline_before_elr(has_protections: &str) -> World {
    let mut world = World::before_power_cut(WITHOUT_ELR);
    world.config(BROKER, "", PROTECTIONS, has_protections);
    world.fence_at([1, 1, 1]);
    world.feature(METADATA_VERSION, WITH_ELR);
    world.feature(ELR_VERSION, 1);
    world
}

#[test]
fn last_member_of_the_isr_becomes_the_last_known_leader_and_is_compared() {
    for (has_protections, last_known, leader) in [("true", &[1][..], 3), ("false", &[], -1)] {
        let mut world = offline_before_elr(has_protections);
        world.register_at(100, 1, false);
        let partition = world.first_partition("t");
        assert_eq!([partition.isr(), partition.elr()], [[0; 0]; 2]);
        assert_eq!(partition.last_known_elr(), last_known);

        world.run_until_led(200, &[1, 2, 3], answering);
        assert_eq!(world.led_by(leader), 5);
    }
}

#[test]
fn clean_restart_does_not_cost_the_claim_of_a_later_crash() {
    let mut world = offline_before_elr("true");
    world.register_at(100, 1, true);
    assert_eq!(world.first_partition("t").elr(), [1]);

    world.register_at(200, 1, false);
    world.run_until_led(300, &[1], answering);
    assert_eq!(world.led_by(1), 5);
}

#[test]
fn partition_that_is_stranded_already_gets_no_leader() {
    let mut world = World::before_power_cut(WITH_ELR);
    let stranded = PartitionRecord {
        isr: Vec::new(),
        ..partition(&[1, 2, 3], &[1], -1)
    };
    world.topic("stranded", OTHER_TOPIC, vec![stranded]);
    world.fence_at([1, 1, 1]);
    world.register_at(100, 1, false);

    world.run_until_led(200, &[1, 2, 3], answering);
    let partition = world.first_partition("stranded");
    assert_eq!(
        (partition.leader(), partition.last_known_elr()),
        (-1, &[][..])
    );
}
