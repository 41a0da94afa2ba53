//! Responses and records of reassignments.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, TopicName,
    list_partition_reassignments_request as requested,
};

use crate::controller::Request;
use crate::controller::tests::{World, dir, partition, partition_changes, reply};
use crate::keys::{BROKER, MIN_ISR, PROTECTIONS};
use crate::records::{PartitionChangeRecord, PartitionRecord, Record};
use crate::types::ids::DIR_UNASSIGNED;
use crate::types::{PartitionId, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);

fn dirs(brokers: &[i32]) -> Vec<Uuid> {
    brokers.iter().copied().map(dir).collect()
}

/// Brokers 1 to 5; one partition on 1, 2 and 3, all in sync.
fn world() -> World {
    with(|_| {})
}

fn with(edit: impl FnOnce(&mut PartitionRecord)) -> World {
    let mut world = World::with_brokers(&[1, 2, 3, 4, 5]);
    let mut partition = partition(&[1, 2, 3], &[1, 2, 3], 1);
    edit(&mut partition);
    partition.directories = dirs(&partition.replicas);
    world.topic("t", TOPIC, vec![partition]);
    world
}

fn name(topic: &'static str) -> TopicName {
    TopicName(topic.into())
}

fn request(
    topic: &'static str,
    partitions: &[(i32, Option<&[i32]>)],
) -> AlterPartitionReassignmentsRequest {
    let partitions = partitions.iter().map(|(index, replicas)| {
        let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
        ReassignablePartition::default()
            .with_partition_index(*index)
            .with_replicas(replicas)
    });
    AlterPartitionReassignmentsRequest::default().with_topics(vec![
        ReassignableTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions.collect()),
    ])
}

/// The result of the first partition, and the records.
fn take(
    world: &mut World,
    request: AlterPartitionReassignmentsRequest,
) -> (i16, Option<String>, Vec<PartitionChangeRecord>) {
    let request = Request::AlterPartitionReassignments(request);
    let decision = world.take(1, request).unwrap();
    assert!(decision.atomic);
    let reply = reply!(decision.reply, AlterPartitionReassignments);
    assert_eq!((reply.error_code, reply.error_message), (0, None));
    let result = &reply.responses[0].partitions[0];
    let message = result.error_message.as_ref().map(ToString::to_string);
    let records = partition_changes(decision.records);
    (result.error_code, message, records)
}

/// Reassigns partition 0 and returns the record.
fn moved(world: &mut World, replicas: &[i32]) -> PartitionChangeRecord {
    let (code, message, mut records) = take(world, request("t", &[(0, Some(replicas))]));
    assert_eq!((code, message, records.len()), (0, None, 1));
    records.remove(0)
}

fn rejected(world: &mut World, request: AlterPartitionReassignmentsRequest) -> (i16, String) {
    let (code, message, records) = take(world, request);
    assert!(records.is_empty());
    (code, message.unwrap_or_default())
}

/// All reassignments as (replicas, adding, removing).
fn reassignments(world: &mut World) -> Vec<(Vec<i32>, Vec<i32>, Vec<i32>)> {
    let reply = list(world, None);
    let ids = |list: &[BrokerId]| list.iter().map(|id| id.0).collect();
    let partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|it| {
            (
                ids(&it.replicas),
                ids(&it.adding_replicas),
                ids(&it.removing_replicas),
            )
        })
        .collect()
}

fn list(
    world: &mut World,
    topics: Option<Vec<requested::ListPartitionReassignmentsTopics>>,
) -> ListPartitionReassignmentsResponse {
    let request = ListPartitionReassignmentsRequest::default().with_topics(topics);
    let request = Request::ListPartitionReassignments(request);
    reply!(world.run(0, request).unwrap(), ListPartitionReassignments)
}

#[test]
fn reassignment_keeps_old_replicas_and_is_listed() {
    let mut world = world();
    let record = moved(&mut world, &[4, 2, 5]);
    assert_eq!(record.replicas, Some(vec![4, 2, 5, 1, 3]));
    assert_eq!(record.adding_replicas, Some(vec![4, 5]));
    assert_eq!(record.removing_replicas, Some(vec![1, 3]));
    assert_eq!(record.directories, Some(dirs(&[4, 2, 5, 1, 3])));
    assert_eq!((record.leader, record.isr), (-2, None));
    let expected = (vec![4, 2, 5, 1, 3], vec![4, 5], vec![1, 3]);
    assert_eq!(reassignments(&mut world), [expected]);
}

#[test]
fn reassignment_to_in_sync_replicas_ends_immediately() {
    let mut world = world();
    let record = moved(&mut world, &[3, 2]);
    assert_eq!(record.replicas, Some(vec![3, 2]));
    assert_eq!(
        (record.removing_replicas, record.adding_replicas),
        (None, None)
    );
    assert_eq!(record.isr, Some(vec![2, 3]));
    assert_eq!(record.leader, 3, "the old leader is removed");
    assert_eq!(record.directories, Some(dirs(&[3, 2])));
    assert!(reassignments(&mut world).is_empty());
}

#[test]
fn new_order_of_replicas_needs_no_reassignment() {
    let mut world = world();
    let record = moved(&mut world, &[2, 1, 3]);
    assert_eq!(record.replicas, Some(vec![2, 1, 3]));
    assert_eq!((record.leader, record.isr), (-2, None));
    assert!(reassignments(&mut world).is_empty());
    let (code, message, records) = take(&mut world, request("t", &[(0, Some(&[2, 1, 3]))]));
    assert_eq!((code, message, records.len()), (0, None, 0));
}

#[test]
fn second_reassignment_replaces_the_first() {
    let mut world = world();
    moved(&mut world, &[4, 5, 3]);
    let record = moved(&mut world, &[1, 2, 4]);
    assert_eq!(record.replicas, Some(vec![1, 2, 4, 3, 5]));
    assert_eq!(record.removing_replicas, Some(vec![3, 5]));
    // The second reassignment adds no replicas and keeps the list of the first one.
    assert_eq!(record.adding_replicas, None);
}

#[test]
fn cancellation_restores_the_replicas() {
    let mut world = world();
    moved(&mut world, &[4, 5, 1]);
    let (code, message, records) = take(&mut world, request("t", &[(0, None)]));
    assert_eq!((code, message), (0, None));
    let record = &records[0];
    assert_eq!(record.replicas, Some(vec![1, 2, 3]));
    assert_eq!(record.adding_replicas, Some(Vec::new()));
    assert_eq!(record.removing_replicas, Some(Vec::new()));
    assert_eq!(record.directories, Some(dirs(&[1, 2, 3])));
    assert_eq!(
        record.leader, 1,
        "a new leader epoch, as replicas are removed"
    );
    assert!(reassignments(&mut world).is_empty());
    // As in Java, without a message.
    let again = rejected(&mut world, request("t", &[(0, None)]));
    assert_eq!(again, (85, String::new()));
}

/// A reassignment with only the added replica in sync.
fn only_the_new_one_is_in_sync() -> World {
    with(|it| {
        it.replicas = vec![4, 1, 2];
        it.adding_replicas = vec![4];
        it.removing_replicas = vec![1, 2];
        it.isr = vec![4];
        it.leader = 4;
    })
}

#[test]
fn cancellation_may_need_an_unclean_election() {
    let mut world = only_the_new_one_is_in_sync();
    let text = "Unable to revert partition assignment for t:0 because it would require an \
                unclean leader election.";
    let result = rejected(&mut world, request("t", &[(0, None)]));
    assert_eq!(result, (39, text.to_owned()));
    world.config(2, "t", "unclean.leader.election.enable", "true");
    let (code, _, records) = take(&mut world, request("t", &[(0, None)]));
    assert_eq!(code, 0);
    assert_eq!(records[0].replicas, Some(vec![1, 2]));
    assert_eq!((records[0].leader, &records[0].isr), (1, &Some(vec![1])));
}

#[test]
fn cancellation_without_previous_replicas_is_rejected() {
    let mut world = with(|it| {
        it.replicas = vec![4];
        it.adding_replicas = vec![4];
        it.isr = vec![4];
        it.leader = 4;
    });
    let text = "Invalid replica assignment: addingReplicas contains all replicas.";
    let result = rejected(&mut world, request("t", &[(0, None)]));
    assert_eq!(result, (39, text.to_owned()));
}

#[test]
fn unknown_topics_and_partitions_are_rejected() {
    let mut world = world();
    let result = rejected(&mut world, request("nosuch", &[(0, Some(&[1]))]));
    assert_eq!(
        result,
        (3, "Unable to find a topic named nosuch.".to_owned())
    );
    for replicas in [None, Some(&[1][..])] {
        let result = rejected(&mut world, request("t", &[(7, replicas)]));
        assert_eq!(result, (3, "Unable to find partition t:7.".to_owned()));
    }
}

#[test]
fn invalid_target_does_not_affect_other_partitions() {
    let mut world = world();
    for (replicas, text) in [
        (&[][..], "an empty replica list."),
        (&[1, 9], "broker 9, but no such broker is registered."),
        (&[-1], "broker -1, but no such broker is registered."),
        (&[1, 2, 1], "the broker 1 more than once."),
    ] {
        let result = rejected(&mut world, request("t", &[(0, Some(replicas))]));
        let text = format!("The manual partition assignment includes {text}");
        assert_eq!(result, (39, text));
    }
    let both = request("t", &[(3, None), (0, Some(&[4, 5]))]);
    let (code, _, records) = take(&mut world, both);
    assert_eq!((code, records.len()), (3, 1));
}

#[test]
fn replication_factor_change_can_be_forbidden() {
    let keeping = |replicas: &'static [i32]| {
        request("t", &[(0, Some(replicas))]).with_allow_replication_factor_change(false)
    };
    let mut world = world();
    let result = rejected(&mut world, keeping(&[1, 2]));
    let text = "The replication factor is changed from 3 to 2";
    assert_eq!(result, (38, text.to_owned()));
    assert_eq!(take(&mut world, keeping(&[1, 4, 5])).0, 0);
    // Five replicas now, three at the end of the reassignment.
    let result = rejected(&mut world, keeping(&[1, 2, 3, 4, 5]));
    let text = "The replication factor is changed from 3 to 5";
    assert_eq!(result, (38, text.to_owned()));
    assert_eq!(take(&mut world, keeping(&[2, 4, 5])).0, 0);
    // The assignment is checked first.
    assert_eq!(rejected(&mut world, keeping(&[9])).0, 39);
}

#[test]
fn response_repeats_whether_the_factor_may_change() {
    let mut world = world();
    for allowed in [true, false] {
        let request = request("t", &[(0, None)]).with_allow_replication_factor_change(allowed);
        let decision = world.decide(1, Request::AlterPartitionReassignments(request));
        let reply = reply!(decision.unwrap().reply, AlterPartitionReassignments);
        assert_eq!(reply.allow_replication_factor_change, allowed);
    }
}

#[test]
fn duplicate_partition_keeps_a_directory_per_replica() {
    let mut world = World::with_brokers(&[]);
    for id in 1..=3 {
        world.broker(id, &[dir(id), dir(id + 100)]);
    }
    let unassigned = PartitionRecord {
        directories: vec![DIR_UNASSIGNED; 2],
        ..partition(&[1, 2], &[1, 2], 1)
    };
    world.topic("t", TOPIC, vec![unassigned]);
    let twice = request("t", &[(0, Some(&[1, 2, 3])), (0, Some(&[2, 1]))]);
    let (code, _, records) = take(&mut world, twice);
    assert_eq!((code, records.len()), (0, 2));
    let topic = world.image.topic_by_name("t").unwrap();
    let partition = topic.partition(PartitionId(0)).unwrap();
    assert_eq!(partition.replicas(), [2, 1]);
    assert_eq!(partition.directories().len(), 2);
}

#[test]
fn only_requested_reassignments_are_listed() {
    let mut world = world();
    let unchanged = partition(&[1], &[1], 1);
    world.topic("a", Uuid::from_u128(0x71), vec![unchanged; 2]);
    moved(&mut world, &[4, 5]);
    for target in [&[2, 3][..], &[3, 4]] {
        take(&mut world, request("a", &[(1, Some(target))]));
    }
    let named = |topic, indexes: &[i32]| {
        requested::ListPartitionReassignmentsTopics::default()
            .with_name(name(topic))
            .with_partition_indexes(indexes.to_vec())
    };
    let listed = |reply: ListPartitionReassignmentsResponse| -> Vec<(String, Vec<i32>)> {
        assert_eq!((reply.error_code, reply.error_message), (0, None));
        let topics = reply.topics.iter().map(|topic| {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            (topic.name.to_string(), indexes.collect())
        });
        topics.collect()
    };
    let all = listed(list(&mut world, None));
    assert_eq!(all, [("a".to_owned(), vec![1]), ("t".to_owned(), vec![0])]);
    let requested = vec![
        named("t", &[0, 0, 5]),
        named("t", &[0]),
        named("a", &[0]),
        named("nosuch", &[0]),
    ];
    let some = listed(list(&mut world, Some(requested)));
    assert_eq!(some, [vec![0, 0], vec![0]].map(|it| ("t".to_owned(), it)));
    assert!(listed(list(&mut world, Some(Vec::new()))).is_empty());
}

/// Only broker 1 is in sync, and the brokers in `elr` are eligible. The minimum ISR is 3.
fn below_min_isr(replicas: &[i32], elr: &[i32]) -> World {
    let mut world = World::with_brokers(&[1, 2, 3, 4, 5]);
    world.config(BROKER, "", MIN_ISR, "3");
    let subject = PartitionRecord {
        eligible_leader_replicas: Some(elr.to_vec()),
        ..partition(replicas, &[1], 1)
    };

    // The replicas of the first partition cap the minimum ISR.
    let first = partition(&[3, 4, 5], &[3, 4, 5], 3);
    world.topic("t", TOPIC, vec![first, subject]);
    world
}

/// Reassigns partition 1, and returns its ELR.
fn elr_after(world: &mut World, target: Option<&[i32]>) -> Vec<i32> {
    let (code, ..) = take(world, request("t", &[(1, target)]));
    assert_eq!(code, 0);
    let found = world.image.partition(TOPIC, PartitionId(1)).unwrap();
    found.state.elr().to_vec()
}

#[test]
fn removed_replica_is_not_eligible_unless_the_protections_are_off() {
    let mut world = below_min_isr(&[1, 2], &[2]);
    assert_eq!(elr_after(&mut world, Some(&[1])), [0; 0]);

    let mut world = below_min_isr(&[1, 2], &[2]);
    world.config(BROKER, "", PROTECTIONS, "false");
    assert_eq!(elr_after(&mut world, Some(&[1])), [2]);
}

#[test]
fn replica_stays_eligible_until_its_removal_completes() {
    let mut world = below_min_isr(&[1, 2], &[2]);
    assert_eq!(elr_after(&mut world, Some(&[1, 3])), [2]);
    assert_eq!(elr_after(&mut world, None), [2]);
}

#[test]
fn in_sync_replica_does_not_become_eligible_by_its_removal() {
    for (adding, target) in [(vec![], Some(&[1][..])), (vec![2], None)] {
        let mut world = below_min_isr(&[1, 2], &[]);
        let in_sync = PartitionChangeRecord {
            topic_id: TOPIC,
            partition_id: 1,
            isr: Some(vec![1, 2]),
            adding_replicas: Some(adding),
            ..PartitionChangeRecord::default()
        };
        world.replay(&Record::from(in_sync).at(2));
        assert_eq!(elr_after(&mut world, target), [0; 0], "{target:?}");
    }
}

#[test]
fn replica_that_java_has_left_eligible_is_not_eligible_when_it_is_added_again() {
    let mut world = below_min_isr(&[1, 3], &[2, 3]);
    assert_eq!(elr_after(&mut world, Some(&[1, 3, 2])), [3]);
}

#[test]
fn removed_replica_is_not_the_last_known_leader() {
    // The cancellation removes the leader, and the other replica is shutting down.
    let mut world = with(|partition| {
        (partition.replicas, partition.isr) = (vec![1, 2, 3], vec![2, 1]);
        (partition.leader, partition.adding_replicas) = (2, vec![2, 3]);
    });
    world.change(1, |change| change.in_controlled_shutdown = 1);
    take(&mut world, request("t", &[(0, None)]));
    let partition = world.first_partition("t");
    assert_eq!(
        (partition.leader(), partition.last_known_elr()),
        (-1, &[][..])
    );

    // The Java controller has written that entry, and the broker is added again.
    let mut world = with(|partition| {
        (partition.replicas, partition.isr) = (vec![1], vec![]);
        (partition.leader, partition.last_known_elr) = (-1, Some(vec![2]));
    });
    moved(&mut world, &[1, 2]);
    let partition = world.first_partition("t");
    assert_eq!(
        (partition.leader(), partition.last_known_elr()),
        (-1, &[][..])
    );
}
