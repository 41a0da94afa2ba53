//! Limits of the work that one request can cause in one step.

use std::collections::BTreeSet;

use kafka_protocol::messages as km;
use kafka_protocol::messages::BrokerHeartbeatRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::{World, partition, partition_changes, reply};
use crate::controller::configs::quotas::AlterClientQuotas;
use crate::controller::partitions::leaders;
use crate::controller::protections::DecisionDraft;
use crate::controller::{RECORDS_PER_OPERATION_MAX, REQUEST_ITEMS_MAX, Request, text};
use crate::image::ScanPosition;
use crate::records::PartitionRecord;
use crate::types::{ApiError, ErrorCode, NodeId, Uuid};

fn topic_name(name: &str) -> km::TopicName {
    km::TopicName(text(name))
}

fn code(world: &mut World, version: i16, request: Request) -> ErrorCode {
    match world.decide(version, request) {
        Ok(_) => ErrorCode::None,
        Err(ApiError { code, .. }) => code,
    }
}

/// A topic on brokers 1 and 2, led by 1.
fn world(partitions: usize) -> World {
    let mut world = World::with_brokers(&[1, 2]);
    let partition = partition(&[1, 2], &[1, 2], 1);
    world.topic("t", Uuid::from_u128(0x70), vec![partition; partitions]);
    world
}

fn quotas(entries: usize, operations: usize) -> Request {
    use km::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let operation = |at: usize| {
        OpData::default()
            .with_key(text(&format!("key-{at}")))
            .with_remove(true)
    };
    let entry = |at: usize| {
        let user = EntityData::default()
            .with_entity_type(text("user"))
            .with_entity_name(Some(text(&format!("u{at}"))));
        EntryData::default()
            .with_entity(vec![user])
            .with_ops((0..operations).map(operation).collect())
    };
    let body = km::AlterClientQuotasRequest::default();
    Request::AlterClientQuotas(AlterClientQuotas {
        body: body.with_entries((0..entries).map(entry).collect()),
        unknown_hosts: BTreeSet::new(),
    })
}

fn elections(name: &str, partitions: usize) -> Request {
    use km::elect_leaders_request::TopicPartitions;
    let topic = TopicPartitions::default()
        .with_topic(topic_name(name))
        .with_partitions((0..partitions as i32).collect());
    let request = km::ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
    Request::ElectLeaders(request)
}

fn moves(name: &str, partitions: usize, replicas: &[i32]) -> Request {
    use km::alter_partition_reassignments_request as requested;
    let to: Vec<km::BrokerId> = replicas.iter().map(|id| km::BrokerId(*id)).collect();
    let partition = |index| {
        requested::ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(Some(to.clone()))
    };
    let topic = requested::ReassignableTopic::default()
        .with_name(topic_name(name))
        .with_partitions((0..partitions as i32).map(partition).collect());
    let request = km::AlterPartitionReassignmentsRequest::default();
    Request::AlterPartitionReassignments(request.with_topics(vec![topic]))
}

fn listed(partitions: usize) -> Request {
    use km::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
    let topic = ListPartitionReassignmentsTopics::default()
        .with_name(topic_name("t"))
        .with_partition_indexes((0..partitions as i32).collect());
    let request = km::ListPartitionReassignmentsRequest::default();
    Request::ListPartitionReassignments(request.with_topics(Some(vec![topic])))
}

#[test]
fn requests_with_too_many_items_are_rejected() {
    let mut world = world(1);
    let too_many = REQUEST_ITEMS_MAX + 1;
    let policy = ErrorCode::PolicyViolation;
    assert_eq!(
        code(&mut world, 1, quotas(REQUEST_ITEMS_MAX / 2 + 1, 1)),
        policy
    );
    assert_eq!(code(&mut world, 1, quotas(1, too_many)), policy);
    assert_eq!(code(&mut world, 1, quotas(1, 1_000)), ErrorCode::None);
    assert_eq!(code(&mut world, 2, elections("t", too_many)), policy);
    assert_eq!(code(&mut world, 1, moves("t", too_many, &[1])), policy);
    assert_eq!(code(&mut world, 0, listed(too_many)), policy);
    assert_eq!(code(&mut world, 0, listed(20_000)), ErrorCode::None);
}

#[test]
fn topic_counts_as_an_item_beside_its_partitions() {
    let mut world = world(1);
    let policy = ErrorCode::PolicyViolation;
    assert_eq!(
        code(&mut world, 2, elections("t", REQUEST_ITEMS_MAX)),
        policy
    );
    assert_eq!(
        code(&mut world, 1, moves("t", REQUEST_ITEMS_MAX, &[1])),
        policy
    );
    assert_eq!(code(&mut world, 0, listed(REQUEST_ITEMS_MAX)), policy);
}

#[test]
fn too_many_invalid_topics_are_rejected() {
    let mut world = world(1);
    let wrong = |name: usize| {
        CreatableTopic::default()
            .with_name(topic_name(&format!("{name}")))
            .with_num_partitions(0)
            .with_replication_factor(1)
    };
    let (most, policy) = (RECORDS_PER_OPERATION_MAX, ErrorCode::PolicyViolation);
    // The last request has only duplicate names, which are rejected before the deadline is checked.
    for (count, names, wanted, nothing_left) in [
        (most + 1, most + 1, policy, false),
        (1_000, 1_000, ErrorCode::None, false),
        (most + 2, most / 2 + 1, policy, false),
        (1_000, 500, ErrorCode::None, true),
    ] {
        let topics = (0..count).map(|at| wrong(at % names)).collect();
        let request = km::CreateTopicsRequest::default()
            .with_timeout_ms(0)
            .with_topics(topics);
        let (request, context) = (Request::CreateTopics(request), Default::default());
        assert_eq!(
            world.rule(|view, _| crate::controller::is_refused_at_once(view, &context, &request)),
            nothing_left,
            "{count}"
        );
        assert_eq!(code(&mut world, 7, request), wanted);
    }
}

#[test]
fn long_unknown_topic_name_is_cut_in_errors() {
    let mut world = world(1);
    let long = "n".repeat(32_000);
    let reply = world.decide(2, elections(&long, 1)).unwrap().reply;
    let elections = reply!(reply, ElectLeaders).replica_election_results;
    let reply = world.decide(1, moves(&long, 1, &[1])).unwrap().reply;
    let moves = reply!(reply, AlterPartitionReassignments).responses;
    for message in [
        &elections[0].partition_result[0].error_message,
        &moves[0].partitions[0].error_message,
    ] {
        let message = message.as_deref().unwrap();
        assert!(
            message.len() < 300 && message.contains("nnn..."),
            "{message}"
        );
    }
}

#[test]
fn reassignments_beyond_the_record_limit_are_rejected() {
    let most = RECORDS_PER_OPERATION_MAX;
    let mut world = world(most + 2);
    let decision = world.decide(1, moves("t", most + 2, &[2])).unwrap();
    assert_eq!(decision.records.len(), most);
    let reply = reply!(decision.reply, AlterPartitionReassignments);
    let results = &reply.responses[0].partitions;
    let codes: Vec<i16> = results.iter().map(|it| it.error_code).collect();
    assert!(codes[..most].iter().all(|code| *code == 0));
    assert_eq!(codes[most..], [-1, -1]);
}

#[test]
fn changes_of_a_broker_are_limited_per_step() {
    let step = |partitions: usize| {
        let mut records = DecisionDraft::default();
        let rest = world(partitions).rule(|view, _| {
            leaders::leave_all_partitions(view, NodeId(2), ScanPosition::default(), &mut records)
        });
        (records.len(), rest.is_some())
    };
    assert_eq!(step(50), (50, false));
    assert_eq!(
        step(leaders::CHANGES_PER_STEP + 50),
        (leaders::CHANGES_PER_STEP, true)
    );
}

#[test]
fn many_failed_directories_remove_only_their_replicas() {
    let mut world = World::at_level(33);
    let dir = |number: u32| Uuid::from_u128(0x2000 + u128::from(number));
    let directories: Vec<Uuid> = (0..2_000).map(dir).collect();
    world.broker(1, &directories);
    world.broker(2, &[Uuid::from_u128(0x1002)]);
    let on = |number: u32| PartitionRecord {
        directories: vec![dir(number), Uuid::from_u128(0x1002)],
        ..partition(&[1, 2], &[1, 2], 1)
    };
    world.topic(
        "t",
        Uuid::from_u128(0x70),
        vec![on(9), on(5), on(1_999), on(7)],
    );
    let mut offline: Vec<Uuid> = (0..1_999).rev().map(dir).collect();
    // Unknown directories are ignored.
    offline.extend((0..1_999).map(|number| Uuid::from_u128(0x9_0000 + number)));
    let heartbeat = BrokerHeartbeatRequest::default()
        .with_broker_id(1.into())
        .with_broker_epoch(world.epoch(1))
        .with_current_metadata_offset(world.next_offset() - 1)
        .with_offline_log_dirs(offline);
    let decision = world
        .decide(1, Request::BrokerHeartbeat(heartbeat))
        .unwrap();
    let mut records = decision.records;
    records.pop().expect("the change of the registration");
    let changes = partition_changes(records);
    let changes: Vec<_> = changes
        .into_iter()
        .map(|it| (it.partition_id, it.isr))
        .collect();
    assert_eq!(changes, [0, 1, 3].map(|id| (id, Some(vec![2]))));
}
