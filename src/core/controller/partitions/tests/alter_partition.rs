//! Responses and records of AlterPartition.

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::{
    AlterPartitionRequest, BrokerId, alter_partition_response as reply,
};

use crate::controller::partitions::partition_change::{RECOVERED, RECOVERING};
use crate::controller::tests::{World, dir, partition, partition_changes, reply};
use crate::controller::{RECORDS_PER_OPERATION_MAX, Request};
use crate::records::{PartitionChangeRecord, PartitionRecord};
use crate::types::{ErrorCode, NodeId, PartitionId, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);

/// Brokers 1 to 4; a partition on 1, 2 and 3, led by 1 in epoch 4, partition epoch 7.
fn world(edit: impl FnOnce(&mut PartitionRecord)) -> World {
    let mut world = World::with_brokers(&[1, 2, 3, 4]);
    let mut partition = PartitionRecord {
        leader_epoch: 4,
        partition_epoch: 7,
        ..partition(&[1, 2, 3], &[1, 2], 1)
    };
    edit(&mut partition);
    world.topic("t", TOPIC, vec![partition]);
    world
}

/// The request of leader 1 for this ISR.
fn wanted(isr: &[i32]) -> PartitionData {
    let member = |id: &i32| {
        BrokerState::default()
            .with_broker_id(BrokerId(*id))
            .with_broker_epoch(-1)
    };
    PartitionData::default()
        .with_leader_epoch(4)
        .with_partition_epoch(7)
        .with_new_isr_with_epochs(isr.iter().map(member).collect())
}

fn request(world: &World, sender: i32, wanted: PartitionData) -> AlterPartitionRequest {
    let epoch = world
        .image
        .broker(NodeId(sender))
        .map_or(0, |it| it.epoch.0);
    AlterPartitionRequest::default()
        .with_broker_id(BrokerId(sender))
        .with_broker_epoch(epoch)
        .with_topics(vec![
            TopicData::default()
                .with_topic_id(TOPIC)
                .with_partitions(vec![wanted]),
        ])
}

/// The response for the partition, and its record.
fn alter(
    world: &mut World,
    sender: i32,
    wanted: PartitionData,
) -> (reply::PartitionData, Option<PartitionChangeRecord>) {
    let request = request(world, sender, wanted);
    let decision = world.decide(3, Request::AlterPartition(request)).unwrap();
    let mut records = partition_changes(decision.records);
    assert!(records.len() <= 1);
    let mut reply = reply!(decision.reply, AlterPartition);
    (reply.topics[0].partitions.remove(0), records.pop())
}

/// The error code of a request that writes nothing.
fn rejection(world: &mut World, sender: i32, wanted: PartitionData) -> ErrorCode {
    let (response, record) = alter(world, sender, wanted);
    assert_eq!(record, None);
    assert_eq!(
        (response.leader_id, response.isr),
        (BrokerId(0), Vec::new())
    );
    ErrorCode::of(response.error_code)
}

#[test]
fn changed_isr_is_written_and_returned() {
    for isr in [vec![1, 2, 3], vec![1]] {
        let (response, record) = alter(&mut world(|_| {}), 1, wanted(&isr));
        assert_eq!(record.unwrap().isr, Some(isr.clone()));
        assert_eq!(response.error_code, 0);
        assert_eq!(response.leader_id, BrokerId(1));
        assert_eq!((response.leader_epoch, response.partition_epoch), (4, 8));
        let returned: Vec<i32> = response.isr.iter().map(|id| id.0).collect();
        assert_eq!(returned, isr);
    }
}

#[test]
fn unchanged_isr_is_returned_without_a_record() {
    let (response, record) = alter(&mut world(|_| {}), 1, wanted(&[1, 2]));
    assert_eq!(record, None);
    assert_eq!((response.error_code, response.partition_epoch), (0, 7));
    assert_eq!(response.isr, [BrokerId(1), BrokerId(2)]);
}

#[test]
fn request_with_stale_broker_epoch_is_rejected() {
    let mut world = world(|_| {});
    for (sender, epoch) in [(9, 0), (1, 999)] {
        let request = request(&world, sender, wanted(&[1])).with_broker_epoch(epoch);
        let rejected = world.decide(3, Request::AlterPartition(request));
        assert_eq!(rejected.unwrap_err().code, ErrorCode::StaleBrokerEpoch);
    }
}

#[test]
fn unknown_topic_and_partition_are_rejected() {
    let mut world = world(|_| {});
    let unknown = wanted(&[1]).with_partition_index(3);
    let code = rejection(&mut world, 1, unknown);
    assert_eq!(code, ErrorCode::UnknownTopicOrPartition);
    for id in [Uuid::nil(), Uuid::from_u128(0x71)] {
        let mut request = request(&world, 1, wanted(&[1]));
        request.topics[0].topic_id = id;
        let decision = world.decide(3, Request::AlterPartition(request)).unwrap();
        let partition = &reply!(decision.reply, AlterPartition).topics[0].partitions[0];
        assert_eq!(partition.error_code, ErrorCode::UnknownTopicId.code());
    }
}

#[test]
fn newer_epochs_mean_a_newer_controller() {
    let mut world = world(|_| {});
    for ahead in [
        wanted(&[1]).with_leader_epoch(5),
        wanted(&[1]).with_partition_epoch(8),
        // The sender is not the leader, and the other epoch is older.
        wanted(&[1]).with_leader_epoch(3).with_partition_epoch(8),
    ] {
        assert_eq!(rejection(&mut world, 2, ahead), ErrorCode::NotController);
    }
}

#[test]
fn older_epochs_are_rejected() {
    let mut world = world(|_| {});
    let leader = wanted(&[1]).with_leader_epoch(3).with_partition_epoch(6);
    let code = rejection(&mut world, 1, leader);
    assert_eq!(code, ErrorCode::FencedLeaderEpoch);
    let partition = wanted(&[1]).with_partition_epoch(6);
    let code = rejection(&mut world, 1, partition);
    assert_eq!(code, ErrorCode::InvalidUpdateVersion);
}

#[test]
fn only_the_leader_can_change_the_isr() {
    let mut world = world(|_| {});
    let other = wanted(&[1, 2]).with_partition_epoch(6);
    let code = rejection(&mut world, 2, other);
    assert_eq!(
        code,
        ErrorCode::InvalidRequest,
        "before the partition epoch"
    );
    for isr in [&[2, 3][..], &[], &[1, 1], &[1, 4], &[1, -1]] {
        let code = rejection(&mut world, 1, wanted(isr));
        assert_eq!(code, ErrorCode::InvalidRequest, "{isr:?}");
    }
}

#[test]
fn recovering_leader_must_be_alone_in_the_isr() {
    let mut recovered = world(|_| {});
    for state in [RECOVERING, 9, -1] {
        let again = wanted(&[1]).with_leader_recovery_state(state);
        let code = rejection(&mut recovered, 1, again);
        assert_eq!(code, ErrorCode::InvalidRequest, "{state}");
    }
    let mut recovers = world(|it| {
        it.isr = vec![1];
        it.leader_recovery_state = RECOVERING;
    });
    let two = wanted(&[1, 2]).with_leader_recovery_state(RECOVERING);
    let code = rejection(&mut recovers, 1, two);
    assert_eq!(code, ErrorCode::InvalidRequest);
    let same = wanted(&[1]).with_leader_recovery_state(RECOVERING);
    let (response, record) = alter(&mut recovers, 1, same);
    assert_eq!((response.leader_recovery_state, record), (RECOVERING, None));
    let (response, record) = alter(&mut recovers, 1, wanted(&[1, 2]));
    let record = record.unwrap();
    assert_eq!(record.leader_recovery_state, RECOVERED);
    assert_eq!(record.isr, Some(vec![1, 2]));
    assert_eq!(response.leader_recovery_state, RECOVERED);
}

#[test]
fn inactive_or_restarted_broker_cannot_join_the_isr() {
    let three = || wanted(&[1, 2, 3]);
    let mut fenced = world(|_| {});
    fenced.change(3, |it| it.fenced = 1);
    let code = rejection(&mut fenced, 1, three());
    assert_eq!(code, ErrorCode::IneligibleReplica);
    let mut leaving = world(|_| {});
    leaving.change(3, |it| it.in_controlled_shutdown = 1);
    let code = rejection(&mut leaving, 1, three());
    assert_eq!(code, ErrorCode::IneligibleReplica);
    let mut world = world(|it| it.replicas = vec![1, 2, 9]);
    let code = rejection(&mut world, 1, wanted(&[1, 9]));
    assert_eq!(code, ErrorCode::IneligibleReplica, "not registered");
    let epoch = world.image.broker(NodeId(2)).unwrap().epoch.0;
    let mut known = wanted(&[1, 2]);
    known.new_isr_with_epochs[1].broker_epoch = epoch + 1;
    let code = rejection(&mut world, 1, known.clone());
    assert_eq!(code, ErrorCode::IneligibleReplica, "another epoch");
    known.new_isr_with_epochs[1].broker_epoch = epoch;
    assert_eq!(alter(&mut world, 1, known).0.error_code, 0);
}

#[test]
fn version_2_has_no_broker_epochs() {
    let mut world = world(|_| {});
    let mut old = wanted(&[]);
    old.new_isr = vec![BrokerId(1), BrokerId(3)];
    let request = request(&world, 1, old);
    let decision = world.decide(2, Request::AlterPartition(request)).unwrap();
    let records = partition_changes(decision.records);
    assert_eq!(records[0].isr, Some(vec![1, 3]));
}

#[test]
fn change_that_moves_the_leader_returns_new_leader_elected() {
    let mut world = world(|it| {
        it.replicas = vec![1, 2, 3, 4];
        it.directories = vec![dir(1), dir(2), dir(3), dir(4)];
        it.removing_replicas = vec![1];
        it.adding_replicas = vec![4];
    });
    let (response, record) = alter(&mut world, 1, wanted(&[1, 2, 4]));
    let record = record.expect("the end of the reassignment");
    assert_eq!((record.leader, record.replicas), (2, Some(vec![2, 3, 4])));
    assert_eq!(response.error_code, ErrorCode::NewLeaderElected.code());
}

#[test]
fn same_leader_in_a_new_epoch_is_no_error() {
    let mut world = world(|it| {
        it.replicas = vec![1, 2, 3, 4];
        it.directories = vec![dir(1), dir(2), dir(3), dir(4)];
        it.removing_replicas = vec![3];
        it.adding_replicas = vec![4];
    });
    let (response, record) = alter(&mut world, 1, wanted(&[1, 2, 4]));
    assert_eq!(record.unwrap().leader, 1);
    assert_eq!((response.error_code, response.leader_epoch), (0, 5));
}

#[test]
fn any_number_of_partitions_is_changed_in_slices() {
    let count = RECORDS_PER_OPERATION_MAX + 1;
    let mut world = world(|_| {});
    let many = PartitionRecord {
        leader_epoch: 4,
        partition_epoch: 7,
        ..partition(&[1, 2], &[1, 2], 1)
    };
    world.topic("many", Uuid::from_u128(0x71), vec![many; count]);
    let mut request = request(&world, 1, wanted(&[1]));
    request.topics[0].topic_id = Uuid::from_u128(0x71);
    let each = |index| wanted(&[1]).with_partition_index(index);
    request.topics[0].partitions = (0..count as i32).map(each).collect();

    let (steps, answer) = world.steps_of(3, Request::AlterPartition(request));
    assert_eq!(steps, [[1_000; 10].as_slice(), &[1]].concat());
    let reply = reply!(answer.unwrap(), AlterPartition);
    let results = reply.topics[0].partitions.iter();
    let changed = results.filter(|result| result.error_code == 0 && result.partition_epoch == 8);
    assert!(
        changed
            .map(|result| result.partition_index)
            .eq(0..count as i32)
    );
}

/// The first change completes a reassignment from 1 and 2 to 1 and 3. Computed from the same old
/// state, the second one would write an ISR with broker 2, which is no longer a replica.
#[test]
fn second_change_of_a_partition_is_rejected() {
    let mut world = world(|it| {
        it.replicas = vec![1, 3, 2];
        it.isr = vec![1, 2];
        it.adding_replicas = vec![3];
        it.removing_replicas = vec![2];
        it.directories = vec![dir(1), dir(3), dir(2)];
    });
    let mut request = request(&world, 1, wanted(&[1, 2, 3]));
    let again = [&[1, 2][..], &[1], &[1, 2, 3]].map(wanted);
    request.topics[0].partitions.extend(again.clone());
    request.topics.push(
        TopicData::default()
            .with_topic_id(TOPIC)
            .with_partitions(again.to_vec()),
    );
    let decision = world.take(3, Request::AlterPartition(request)).unwrap();
    assert_eq!(decision.records.len(), 1);
    let reply = reply!(decision.reply, AlterPartition);
    let results = reply.topics.iter().flat_map(|topic| &topic.partitions);
    let codes: Vec<i16> = results.map(|it| it.error_code).collect();
    let stale = ErrorCode::InvalidUpdateVersion.code();
    assert_eq!(codes, [0, stale, stale, stale, stale, stale, stale]);
    let after = world.image.topic_by_id(TOPIC).unwrap();
    let after = after.partition(PartitionId(0)).unwrap();
    assert_eq!((after.replicas(), after.isr()), (&[1, 3][..], &[1, 3][..]));
    let first = &reply.topics[0].partitions[0];
    assert_eq!((first.partition_epoch, after.partition_epoch()), (8, 8));
    assert_eq!(world.image.check(), Ok(()));
}

#[test]
fn partition_can_be_repeated_if_it_did_not_change() {
    let mut world = world(|_| {});
    let mut request = request(&world, 1, wanted(&[1, 2]));
    request.topics[0].partitions.push(wanted(&[1, 2, 3]));
    let decision = world.take(3, Request::AlterPartition(request)).unwrap();
    assert_eq!(decision.records.len(), 1);
    assert_eq!(world.image.check(), Ok(()));
}

#[test]
fn joining_replica_without_a_directory_repeats_the_directories() {
    let unassigned = crate::types::ids::DIR_UNASSIGNED;
    for (directories, isr, repeats) in [
        ([dir(1), dir(2), unassigned], &[1, 2, 3][..], true),
        ([dir(1), dir(2), unassigned], &[1], false),
        ([dir(1), unassigned, dir(3)], &[1, 2, 3], false),
    ] {
        let mut world = world(|partition| partition.directories = directories.to_vec());
        let (response, record) = alter(&mut world, 1, wanted(isr));
        assert_eq!(
            record.unwrap().directories,
            repeats.then(|| directories.to_vec())
        );
        assert_eq!((response.leader_epoch, response.partition_epoch), (4, 8));
    }
}
