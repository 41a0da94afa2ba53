//! Decisions whose bounds are hard to see, in the order in which Java writes their records.

use super::*;
use crate::controller::partitions::leaders::PARTITION_CHECKS_PER_STEP_MAX;
use crate::controller::tests::{World, dir, partition};
use crate::records::batch::BatchBuilder;
use crate::records::{
    BrokerRegistrationChangeRecord, ConfigRecord, PartitionChangeRecord, PartitionRecord,
};
use crate::types::{Epoch, Timestamp, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);

fn world(partitions: Vec<PartitionRecord>) -> World {
    let mut world = World::at_level(29);
    (1..=3).for_each(|id| world.broker(id, &[dir(id)]));
    world.topic("t", TOPIC, partitions);
    world
}

fn change(partition_id: i32, edit: impl FnOnce(&mut PartitionChangeRecord)) -> VersionedRecord {
    let mut record = PartitionChangeRecord {
        topic_id: TOPIC,
        partition_id,
        ..Default::default()
    };
    edit(&mut record);
    Record::from(record).at(2)
}

fn isr(index: i32, members: &[i32]) -> VersionedRecord {
    change(index, |it| it.isr = Some(members.to_vec()))
}

fn fence(world: &World, broker_id: i32, fenced: i8) -> VersionedRecord {
    let record = BrokerRegistrationChangeRecord {
        broker_id,
        broker_epoch: world.epoch(broker_id),
        fenced,
        ..Default::default()
    };
    Record::from(record).at(0)
}

/// The records that are equal, different for a known reason, and different without one.
fn rehearse(world: &World, batches: &[&[VersionedRecord]]) -> [u64; 3] {
    let mut rehearsal = Rehearsal::new(world.image.clone(), world.settings.clone());
    let mut end = Offset(world.next_offset());
    for records in batches {
        let mut batch = BatchBuilder::data(end, Epoch(1), Timestamp(1));
        for record in *records {
            batch.push(None, Some(&record.encode().unwrap()));
        }
        let batch = batch.build();
        rehearsal.apply(&batch).unwrap();
        end = batch.end_offset();
    }
    rehearsal.finish().unwrap();
    let counts = rehearsal.report.counts;
    assert_eq!(counts.decisions_not_compared, 0);
    [
        counts.equal_records,
        counts.known_differences,
        counts.different_records - counts.known_differences,
    ]
}

#[test]
fn failover_from_a_sick_broker_is_not_compared() {
    let mut world = world(vec![partition(&[1, 2, 3], &[1, 2, 3], 1)]);
    let log = [LoggedRecord {
        offset: Offset(99),
        versioned: change(0, |it| it.leader = 2),
    }];
    assert!(DecisionCause::of(&world.image, &log).is_ok());
    world.config(crate::keys::BROKER, "", crate::keys::SICK_BROKERS, "1");
    assert!(DecisionCause::of(&world.image, &log).is_err());
}

#[test]
fn shrink_before_a_fencing_is_a_decision_of_its_own() {
    let world = world(vec![partition(&[1, 2, 3], &[1, 2, 3], 1); 2]);
    let log = [isr(0, &[1]), isr(1, &[1, 2]), fence(&world, 3, 1)];
    assert_eq!(rehearse(&world, &[&log]), [3, 0, 0]);
    assert_eq!(rehearse(&world, &[&log[..1], &log[1..]]), [3, 0, 0]);
    assert_eq!(rehearse(&world, &[&log[1..]]), [2, 0, 1]);
}

#[test]
fn replicas_in_a_lost_directory_leave_after_all_assignments() {
    let world = world(vec![partition(&[1, 2], &[1, 2], 1); 2]);
    let lose = |index| change(index, |it| it.directories = Some(vec![dir(1), dir(9)]));
    let log = [lose(0), lose(1), isr(0, &[1]), isr(1, &[1])];
    assert_eq!(rehearse(&world, &[&log]), [4, 0, 0]);
    assert_eq!(rehearse(&world, &[&log[..3]]), [3, 0, 1]);
}

#[test]
fn unfencing_elects_more_leaders_than_one_step_checks() {
    let mut world = world(vec![
        partition(&[1], &[1], -1);
        PARTITION_CHECKS_PER_STEP_MAX + 1
    ]);
    world.change(1, |it| it.fenced = 1);
    let mut log = vec![fence(&world, 1, -1)];
    log.extend(
        (0..=PARTITION_CHECKS_PER_STEP_MAX as i32).map(|index| change(index, |it| it.leader = 1)),
    );
    assert_eq!(rehearse(&world, &[&log]), [log.len() as u64, 0, 0]);
}

#[test]
fn request_between_two_steps_of_a_shutdown_is_no_difference() {
    let count = 3 * STEP_RECORDS_MIN;
    let world = world(vec![partition(&[3, 1, 2], &[3, 1, 2], 3); count]);
    let shutdown = BrokerRegistrationChangeRecord {
        broker_id: 3,
        broker_epoch: world.epoch(3),
        in_controlled_shutdown: 1,
        ..Default::default()
    };
    let mut log = vec![Record::from(shutdown).at(1)];
    let hand_over = |index| change(index, |it| (it.leader, it.isr) = (1, Some(vec![1, 2])));
    log.extend((0..count as i32).map(hand_over));
    let request = [Record::from(ConfigRecord {
        resource_type: crate::keys::TOPIC,
        resource_name: "t".to_owned(),
        name: "retention.ms".to_owned(),
        value: Some("5".to_owned()),
        ..Default::default()
    })
    .at(0)];

    let (first_step, rest) = log.split_at(STEP_RECORDS_MIN + 1);
    let equal = log.len() as u64 + 1;
    assert_eq!(
        rehearse(&world, &[first_step, &request, rest]),
        [equal, 0, 0]
    );

    // Changes that never follow are still missing.
    let [.., missing] = rehearse(&world, &[first_step, &request]);
    assert_eq!(missing, rest.len() as u64);
}

#[test]
fn unclean_election_in_the_batch_after_an_unfencing_is_a_decision_of_its_own() {
    let mut world = world(vec![partition(&[1, 2], &[1], -1)]);
    (1..=2).for_each(|id| world.change(id, |it| it.fenced = 1));
    let elect = change(0, |it| {
        (it.leader, it.isr, it.leader_recovery_state) = (2, Some(vec![2]), 1);
    });
    let log = [fence(&world, 2, -1), elect];
    assert_eq!(rehearse(&world, &[&log[..1], &log[1..]]), [2, 0, 0]);
    assert_eq!(rehearse(&world, &[&log]), [1, 0, 1]);
}

#[test]
fn wait_and_better_replica_of_a_comparison_are_known() {
    let mut world = world(vec![partition(&[1, 2], &[1], -1)]);
    world.change(1, |it| it.fenced = 1);
    let elect = change(0, |it| {
        (it.leader, it.isr, it.leader_recovery_state) = (2, Some(vec![2]), 1);
    });
    let (unfence, pause) = (fence(&world, 1, -1), Record::NoOp(Default::default()).at(0));
    let log = [unfence, pause, elect];
    assert_eq!(rehearse(&world, &[&log[..1], &log[1..]]), [1, 2, 0]);
    assert_eq!(rehearse(&world, &[&log[..1], &log[2..]]), [1, 2, 0]);
    let at_once = [log[0].clone(), log[2].clone()];
    assert_eq!(rehearse(&world, &[&at_once]), [1, 0, 1]);
}

#[test]
fn removed_replica_that_java_keeps_eligible_is_known() {
    let below_min_isr = |replicas: &[i32]| PartitionRecord {
        eligible_leader_replicas: Some(vec![2]),
        ..partition(replicas, &[1], 1)
    };
    let mut world = world(vec![
        partition(&[2, 3], &[2, 3], 2),
        below_min_isr(&[1, 2]),
        below_min_isr(&[1]),
    ]);
    world.config(crate::keys::TOPIC, "t", crate::keys::MIN_ISR, "2");
    let removal = |elr: Option<Vec<i32>>| {
        change(1, |change| {
            change.replicas = Some(vec![1]);
            change.directories = Some(vec![dir(1)]);
            change.leader = 1;
            change.eligible_leader_replicas = elr;
        })
    };
    let addition = change(2, |change| {
        change.replicas = Some(vec![1, 2]);
        change.directories = Some(vec![dir(1), dir(2)]);
        change.adding_replicas = Some(vec![2]);
    });

    assert_eq!(rehearse(&world, &[&[removal(Some(vec![]))]]), [1, 0, 0]);
    assert_eq!(rehearse(&world, &[&[removal(None)]]), [0, 1, 0]);
    assert_eq!(rehearse(&world, &[&[addition]]), [0, 1, 0]);
    assert_eq!(rehearse(&world, &[&[removal(Some(vec![1, 2]))]]), [0, 0, 1]);
}

#[test]
fn elr_that_java_derives_from_partition_0_is_known() {
    for (first_replicas, expected) in [(&[1][..], [0, 1, 0]), (&[1, 2, 3], [0, 0, 1])] {
        let mut world = world(vec![
            partition(first_replicas, &[1], 1),
            partition(&[1, 2, 3], &[1, 2], 1),
        ]);
        world.config(crate::keys::TOPIC, "t", crate::keys::MIN_ISR, "2");
        assert_eq!(rehearse(&world, &[&[isr(1, &[1])]]), expected);
    }
}

#[test]
fn last_leader_that_java_forgets_is_known() {
    let world = world(vec![partition(&[1, 2], &[1], -1)]);
    let into_elr = change(0, |change| {
        change.isr = Some(Vec::new());
        change.eligible_leader_replicas = Some(vec![1]);
    });
    assert_eq!(
        rehearse(&world, &[&[into_elr, fence(&world, 1, 1)]]),
        [1, 1, 0]
    );
}

#[test]
fn refused_key_does_not_spoil_the_next_batch() {
    let set = |key: &str| {
        let record = ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name: key.into(),
            value: Some("1".into()),
            ..Default::default()
        };
        [Record::from(record).at(0)]
    };
    let world = world(vec![partition(&[1], &[1], 1)]);
    assert_eq!(
        rehearse(&world, &[&set("removed.key"), &set("flush.ms")]),
        [1, 0, 1]
    );
}

#[test]
fn end_of_a_replaced_reassignment_is_known_up_to_4_2() {
    let mut world = world(vec![PartitionRecord {
        adding_replicas: vec![2, 3],
        removing_replicas: vec![1, 2],
        ..partition(&[3, 1, 2], &[1], 1)
    }]);
    let end = [change(0, |it| {
        (it.leader, it.isr, it.replicas) = (3, Some(vec![3]), Some(vec![3]));
        (it.adding_replicas, it.removing_replicas) = (Some(Vec::new()), Some(Vec::new()));
        it.directories = Some(vec![dir(3)]);
    })];
    assert_eq!(rehearse(&world, &[&end]), [0, 1, 0]);
    world.feature(crate::types::features::METADATA_VERSION, 30);
    assert_eq!(rehearse(&world, &[&end]), [0, 0, 1]);
}
