//! Responses and records of ElectLeaders.

use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{ElectLeadersRequest, TopicName};

use crate::controller::tests::{World, partition, partition_changes, reply};
use crate::controller::{Decision, RECORDS_PER_OPERATION_MAX, Request};
use crate::records::{PartitionChangeRecord, PartitionRecord};
use crate::types::{ApiError, ErrorCode, Uuid};

const TOPIC: Uuid = Uuid::from_u128(0x70);

fn on_three(leader: i32, isr: &[i32]) -> PartitionRecord {
    partition(&[1, 2, 3], isr, leader)
}

/// Partition 0 is led by its first replica, 1 by another one, 2 by another one while the first one
/// is not in sync, and 3 has no leader and no eligible replica.
fn world() -> World {
    let mut world = World::with_brokers(&[1, 2, 3]);
    let partitions = vec![
        on_three(1, &[1, 2, 3]),
        on_three(2, &[1, 2, 3]),
        on_three(3, &[2, 3]),
        on_three(-1, &[]),
    ];
    world.topic("t", TOPIC, partitions);
    world.topic("healthy", Uuid::from_u128(0x71), vec![on_three(1, &[1])]);
    world
}

fn of(topic: &'static str, partitions: &[i32]) -> TopicPartitions {
    TopicPartitions::default()
        .with_topic(TopicName(topic.into()))
        .with_partitions(partitions.to_vec())
}

fn elect_leaders(
    world: &mut World,
    kind: i8,
    topics: Option<Vec<TopicPartitions>>,
) -> Result<Decision, ApiError> {
    let request = ElectLeadersRequest::default()
        .with_election_type(kind)
        .with_topic_partitions(topics);
    world.decide(2, Request::ElectLeaders(request))
}

/// The results as (topic, partition, code, message), and the records.
type Results = Vec<(String, i32, i16, Option<String>)>;

fn results(decision: &Decision) -> (Results, Vec<PartitionChangeRecord>) {
    let reply = reply!(&decision.reply, ElectLeaders);
    assert_eq!((reply.error_code, reply.throttle_time_ms), (0, 0));
    let mut results = Vec::new();
    for topic in &reply.replica_election_results {
        for it in &topic.partition_result {
            let message = it.error_message.as_ref().map(ToString::to_string);
            let name = topic.topic.to_string();
            results.push((name, it.partition_id, it.error_code, message));
        }
    }
    (results, partition_changes(decision.records.clone()))
}

fn result(index: i32, code: i16, message: &str) -> (String, i32, i16, Option<String>) {
    let message = (!message.is_empty()).then(|| message.to_owned());
    ("t".to_owned(), index, code, message)
}

const NOT_NEEDED: &str = "Leader election not needed for topic partition.";
const NO_PREFERRED: &str = "The preferred leader was not available.";
const NO_ELIGIBLE: &str = "Eligible topic partition leaders are not available.";

#[test]
fn preferred_election_needs_first_replica_in_sync() {
    let decision = elect_leaders(&mut world(), 0, Some(vec![of("t", &[0, 1, 2, 3])])).unwrap();
    let (results, records) = results(&decision);
    let expected = [
        result(0, 84, NOT_NEEDED),
        result(1, 0, ""),
        result(2, 80, NO_PREFERRED),
        result(3, 80, NO_PREFERRED),
    ];
    assert_eq!(results, expected);
    assert_eq!(records.len(), 1);
    assert_eq!((records[0].partition_id, records[0].leader), (1, 1));
    assert!(!decision.atomic);
}

#[test]
fn preferred_election_replaces_an_offline_leader() {
    let mut world = world();
    world.change(3, |it| it.fenced = 1);
    let (results, records) =
        results(&elect_leaders(&mut world, 0, Some(vec![of("t", &[2])])).unwrap());
    assert_eq!(results, [result(2, 0, "")]);
    assert_eq!(
        records[0].leader, 2,
        "neither the leader nor the first replica is available"
    );
}

#[test]
fn unclean_election_ignores_the_topic_configuration() {
    let (results, records) =
        results(&elect_leaders(&mut world(), 1, Some(vec![of("t", &[0, 2, 3])])).unwrap());
    let expected = [
        result(0, 84, NOT_NEEDED),
        result(2, 84, NOT_NEEDED),
        result(3, 0, ""),
    ];
    assert_eq!(results, expected);
    assert_eq!(records.len(), 1);
    assert_eq!(
        (records[0].leader, records[0].leader_recovery_state),
        (1, 1)
    );
    assert_eq!(records[0].isr, Some(vec![1]));
}

#[test]
fn unclean_election_needs_an_online_replica() {
    let mut world = world();
    for id in 1..=3 {
        world.change(id, |it| it.fenced = 1);
    }
    let (results, records) =
        results(&elect_leaders(&mut world, 1, Some(vec![of("t", &[3])])).unwrap());
    assert_eq!(results, [result(3, 83, NO_ELIGIBLE)]);
    assert!(records.is_empty());
}

#[test]
fn unknown_topics_and_partitions_have_errors() {
    let topics = vec![of("nosuch", &[0, 7]), of("t", &[4, -1])];
    let (results, records) = results(&elect_leaders(&mut world(), 0, Some(topics)).unwrap());
    let messages: Vec<_> = results
        .iter()
        .map(|(_, _, code, text)| (*code, text.as_deref().unwrap()))
        .collect();
    let expected = [
        (3, "No such topic as nosuch"),
        (3, "No such topic as nosuch"),
        (3, "No such partition as t-4"),
        (3, "No such partition as t--1"),
    ];
    assert_eq!(messages, expected);
    assert!(records.is_empty());
}

#[test]
fn election_of_all_partitions_lists_every_topic() {
    let decision = elect_leaders(&mut world(), 0, None).unwrap();
    let reply = reply!(&decision.reply, ElectLeaders);
    let topics = reply.replica_election_results.iter();
    let mut names: Vec<_> = topics.map(|topic| topic.topic.to_string()).collect();
    names.sort();
    assert_eq!(names, ["healthy", "t"]);
    let expected = [
        result(1, 0, ""),
        result(2, 80, NO_PREFERRED),
        result(3, 80, NO_PREFERRED),
    ];
    assert_eq!(results(&decision).0, expected);
    let (results, _) = results(&elect_leaders(&mut world(), 1, None).unwrap());
    assert_eq!(results, [result(3, 0, "")]);
}

#[test]
fn duplicate_partitions_have_duplicate_results() {
    let topics = vec![of("t", &[1, 1]), of("t", &[0])];
    let (results, records) = results(&elect_leaders(&mut world(), 0, Some(topics)).unwrap());
    let expected = [
        result(1, 0, ""),
        result(1, 0, ""),
        result(0, 84, NOT_NEEDED),
    ];
    assert_eq!(results, expected);
    assert_eq!(records.len(), 2);
}

#[test]
fn unknown_election_type_is_rejected() {
    for kind in [2, -1] {
        let error = elect_leaders(&mut world(), kind, None).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest);
        let text = format!("Unknown election type {kind}");
        assert_eq!(error.message, Some(text));
    }
    let (results, records) = results(&elect_leaders(&mut world(), 9, Some(Vec::new())).unwrap());
    assert!(results.is_empty() && records.is_empty());
}

#[test]
fn too_many_elections_are_rejected() {
    let mut partitions = vec![1; RECORDS_PER_OPERATION_MAX];
    let request = |partitions: &[i32]| Some(vec![of("t", partitions)]);
    let all = elect_leaders(&mut world(), 0, request(&partitions)).unwrap();
    assert_eq!(all.records.len(), RECORDS_PER_OPERATION_MAX);
    partitions.push(1);
    let error = elect_leaders(&mut world(), 0, request(&partitions)).unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation);
    let text = "Unable to perform excessively large batch operation.";
    assert_eq!(error.message.as_deref(), Some(text));
}
