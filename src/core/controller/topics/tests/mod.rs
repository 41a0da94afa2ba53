//! CreateTopics, CreatePartitions and DeleteTopics, where no recorded response shows the rule.

mod leftovers;

use kafka_protocol::messages as km;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};

use crate::controller::tests::World;
use crate::controller::{Decision, Reply, Request};
use crate::records::{PartitionRecord, Record};
use crate::types::{ErrorCode, NodeId, Uuid};

fn topic(name: &str, partitions: i32, factor: i16) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(km::TopicName(name.to_owned().into()))
        .with_num_partitions(partitions)
        .with_replication_factor(factor)
}

fn create(topics: Vec<CreatableTopic>) -> Request {
    Request::CreateTopics(km::CreateTopicsRequest::default().with_topics(topics))
}

fn assigned(name: &str, brokers: &[i32]) -> CreatableTopic {
    let assignment = CreatableReplicaAssignment::default()
        .with_broker_ids(brokers.iter().map(|id| km::BrokerId(*id)).collect());
    topic(name, -1, -1).with_assignments(vec![assignment])
}

fn partitions(decision: &Decision) -> Vec<(i16, &PartitionRecord)> {
    decision
        .records
        .iter()
        .filter_map(|versioned| match &versioned.record {
            Record::Partition(partition) => Some((versioned.version, partition)),
            _ => None,
        })
        .collect()
}

fn codes(reply: &Reply) -> Vec<i16> {
    match reply {
        Reply::CreateTopics(reply) => reply.topics.iter().map(|topic| topic.error_code).collect(),
        Reply::DeleteTopics(reply) => reply.responses.iter().map(|it| it.error_code).collect(),
        Reply::CreatePartitions(reply) => reply.results.iter().map(|it| it.error_code).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn partition_record_version_follows_metadata_version() {
    for (level, version, has_directories) in [(7, 0, false), (16, 0, false), (17, 1, true)]
        .into_iter()
        .chain([(22, 1, true), (23, 2, true), (33, 2, true)])
    {
        let mut world = World::at_level(level);
        world.broker(2, &[Uuid::from_u128(0x200)]);
        let decision = world.decide(7, create(vec![topic("t", 1, 1)])).unwrap();
        let (found, partition) = partitions(&decision)[0];
        assert_eq!(found, version, "level {level}");
        assert_eq!(
            !partition.directories.is_empty(),
            has_directories,
            "level {level}"
        );
    }
}

#[test]
fn new_replica_gets_the_only_directory() {
    let mut world = World::at_level(33);
    let (only, other) = (Uuid::from_u128(0x200), Uuid::from_u128(0x300));
    world.broker(1, &[only]);
    world.broker(2, &[other, Uuid::from_u128(0x301)]);
    world.broker(3, &[]);
    let decision = world
        .decide(7, create(vec![assigned("t", &[1, 2, 3])]))
        .unwrap();
    let expected = [only, Uuid::from_u128(1), Uuid::nil()];
    assert_eq!(partitions(&decision)[0].1.directories, expected);
}

#[test]
fn only_active_replicas_start_in_sync() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.change(1, |change| change.fenced = 1);
    world.change(3, |change| change.in_controlled_shutdown = 1);
    let decision = world
        .decide(7, create(vec![assigned("t", &[1, 3, 2])]))
        .unwrap();
    let (_, partition) = partitions(&decision)[0];
    assert_eq!(partition.replicas, [1, 3, 2]);
    assert_eq!(
        (partition.isr.as_slice(), partition.leader),
        ([2].as_slice(), 2)
    );

    world.change(2, |change| change.fenced = 1);
    let decision = world.decide(7, create(vec![assigned("t", &[1, 3, 2]), topic("u", 1, 1)]));
    let codes = codes(&decision.unwrap().reply);
    let invalid = ErrorCode::InvalidReplicaAssignment.code();
    assert_eq!(codes, [invalid, ErrorCode::InvalidReplicationFactor.code()]);
}

#[test]
fn held_broker_starts_in_sync_only_without_another_active_replica() {
    let mut world = World::with_brokers(&[1, 2]);
    let mut first_isrs = |held: &[i32]| {
        world.held_nodes = held.iter().copied().map(NodeId).collect();
        let topics = vec![
            assigned("t", &[1, 2]),
            assigned("u", &[1]),
            topic("v", 2, 1),
        ];
        let decision = world.decide(7, create(topics)).unwrap();
        let partitions = partitions(&decision).into_iter();
        Vec::from_iter(partitions.map(|(_, partition)| partition.isr.clone()))
    };
    assert_eq!(first_isrs(&[1]), [[2], [1], [2], [2]]);
    assert_eq!(first_isrs(&[1, 2])[0], [1, 2]);
    assert_eq!(first_isrs(&[1, 2]).len(), 4);
}

#[test]
fn broker_in_shutdown_gets_no_replicas() {
    let mut world = World::with_brokers(&[1, 2]);
    let two = || create(vec![topic("t", 1, 2)]);
    world.change(1, |change| change.in_controlled_shutdown = 1);
    world.soft.brokers.register(NodeId(1));
    world.soft.brokers.set_shutdown_offset(NodeId(1), 5);
    let rejected = world.decide(7, two()).unwrap();
    let invalid = ErrorCode::InvalidReplicationFactor.code();
    assert_eq!(codes(&rejected.reply), [invalid]);
    world.soft.brokers.register(NodeId(1));
    let placed = world.decide(7, two()).unwrap();
    assert_eq!(codes(&placed.reply), [0]);
    assert_eq!(partitions(&placed)[0].1.isr, [2]);
}

#[test]
fn broker_with_all_directories_cordoned_gets_no_replicas() {
    let mut world = World::with_brokers(&[1, 2]);
    let directory = Uuid::from_u128(0x1001);
    world.change(1, |change| change.cordoned_log_dirs = Some(vec![directory]));
    for seed in 0..20 {
        world.soft.rng = crate::types::SplitMix::new(seed);
        let decision = world.decide(7, create(vec![topic("t", 3, 1)])).unwrap();
        assert!(
            partitions(&decision)
                .iter()
                .all(|(_, it)| it.replicas == [2])
        );
    }
    let decision = world
        .decide(7, create(vec![topic("t", 1, 2), assigned("u", &[1])]))
        .unwrap();
    let invalid = ErrorCode::InvalidReplicaAssignment.code();
    assert_eq!(
        codes(&decision.reply),
        [ErrorCode::InvalidReplicationFactor.code(), invalid]
    );
    world.change(1, |change| change.cordoned_log_dirs = Some(Vec::new()));
    let decision = world.decide(7, create(vec![topic("t", 1, 2)])).unwrap();
    assert_eq!(codes(&decision.reply), [0]);
}

#[test]
fn min_isr_of_a_new_topic_clears_the_elr() {
    let mut world = World::with_brokers(&[1]);
    let config = CreatableTopicConfig::default()
        .with_name("min.insync.replicas".into())
        .with_value(Some("2".into()));
    let with_min_isr = topic("t", 1, 1).with_configs(vec![config]);
    let decision = world.decide(7, create(vec![with_min_isr])).unwrap();
    let names: Vec<&str> = decision.records.iter().map(|it| it.record.name()).collect();
    let expected = [
        "TOPIC_RECORD",
        "CONFIG_RECORD",
        "CLEAR_ELR_RECORD",
        "PARTITION_RECORD",
    ];
    assert_eq!(names, expected);
    assert_eq!(decision.records.len(), names.len());
}

#[test]
fn validation_writes_nothing() {
    let mut world = World::with_brokers(&[1]);
    let mut request = km::CreateTopicsRequest::default();
    request.topics = vec![topic("t", 3, 1), topic("bad name", 1, 1)];
    request.validate_only = true;
    let decision = world.decide(7, Request::CreateTopics(request)).unwrap();
    assert!(decision.records.is_empty());
    let Reply::CreateTopics(reply) = decision.reply else {
        unreachable!()
    };
    assert!(!reply.topics[0].topic_id.is_nil());
    assert_eq!(reply.topics[0].num_partitions, 3);
    assert_eq!(
        reply.topics[1].error_code,
        ErrorCode::InvalidTopicException.code()
    );
}

#[test]
fn huge_counts_are_rejected() {
    let mut world = World::with_brokers(&[1]);
    world.run(7, create(vec![topic("grows", 1, 1)])).unwrap();
    let huge = vec![topic("a", i32::MAX, 1), topic("b", i32::MAX, 1)];
    let grow = |name: &str, count| {
        km::create_partitions_request::CreatePartitionsTopic::default()
            .with_name(km::TopicName(name.to_owned().into()))
            .with_count(count)
            .with_assignments(None)
    };
    let growing = km::CreatePartitionsRequest::default().with_topics(vec![grow("grows", i32::MAX)]);
    let names = (0..10_001).map(|index| km::TopicName(format!("t{index}").into()));
    let deleting = km::DeleteTopicsRequest::default().with_topic_names(names.collect());
    for (version, request) in [
        (7, create(huge)),
        (3, Request::CreatePartitions(growing)),
        (5, Request::DeleteTopics(deleting)),
    ] {
        let error = world.decide(version, request).unwrap_err();
        assert_eq!(error.code, ErrorCode::PolicyViolation);
    }
    let negative = vec![topic("a", i32::MIN, i16::MIN)];
    assert_eq!(
        codes(&world.decide(7, create(negative)).unwrap().reply),
        [ErrorCode::InvalidReplicationFactor.code()]
    );
}

#[test]
fn partition_whose_directory_name_is_too_long_is_rejected() {
    let mut world = World::with_brokers(&[1]);
    let longest = topic(&"x".repeat(249), 1, 1);
    let grown = km::create_partitions_request::CreatePartitionsTopic::default()
        .with_name(longest.name.clone())
        .with_assignments(None);
    world.take(7, create(vec![longest])).unwrap();
    let mut grow = |count| {
        let topics = vec![grown.clone().with_count(count)];
        let request = km::CreatePartitionsRequest::default().with_topics(topics);
        let decision = world.take(3, Request::CreatePartitions(request)).unwrap();
        codes(&decision.reply)
    };

    for count in (10_000..=100_000).step_by(10_000) {
        assert_eq!(grow(count), [0], "{count}");
    }
    assert_eq!(grow(100_001), [ErrorCode::InvalidPartitions.code()]);
}

#[test]
fn deletion_finds_only_committed_topics() {
    let mut world = World::with_brokers(&[1]);
    world.run(7, create(vec![topic("old", 1, 1)])).unwrap();
    let committed = world.image.clone();
    world.run(7, create(vec![topic("new", 1, 1)])).unwrap();
    world.committed = Some(committed);
    let delete = |world: &mut World, name: &str| {
        let request = km::DeleteTopicsRequest::default()
            .with_topic_names(vec![km::TopicName(name.to_owned().into())]);
        world.take(5, Request::DeleteTopics(request)).unwrap()
    };
    let decision = delete(&mut world, "new");
    assert_eq!(
        codes(&decision.reply),
        [ErrorCode::UnknownTopicOrPartition.code()]
    );
    let decision = delete(&mut world, "old");
    assert_eq!(codes(&decision.reply), [0]);
    assert!(matches!(&decision.records[..], [it] if it.record.name() == "REMOVE_TOPIC_RECORD"));
    let decision = delete(&mut world, "old");
    assert_eq!(codes(&decision.reply), [ErrorCode::UnknownTopicId.code()]);
    assert!(decision.records.is_empty(), "already deleted");
}

#[test]
fn name_and_id_of_one_topic_are_duplicates() {
    let mut world = World::with_brokers(&[1]);
    world.run(7, create(vec![topic("t", 1, 1)])).unwrap();
    let id = world.image.topic_by_name("t").unwrap().id();
    let state = |name: Option<&str>, id| {
        km::delete_topics_request::DeleteTopicState::default()
            .with_name(name.map(|name| km::TopicName(name.to_owned().into())))
            .with_topic_id(id)
    };
    let both = vec![state(None, id), state(Some("t"), Uuid::nil())];
    let request = km::DeleteTopicsRequest::default().with_topics(both);
    let decision = world.decide(6, Request::DeleteTopics(request)).unwrap();
    assert_eq!(codes(&decision.reply), [ErrorCode::InvalidRequest.code()]);
    assert!(decision.records.is_empty());
    // The name of a duplicate id is a duplicate, too.
    let twice = vec![
        state(None, id),
        state(Some("t"), Uuid::nil()),
        state(None, id),
    ];
    let request = km::DeleteTopicsRequest::default().with_topics(twice);
    let decision = world.decide(6, Request::DeleteTopics(request)).unwrap();
    assert_eq!(
        codes(&decision.reply),
        [ErrorCode::InvalidRequest.code(); 2]
    );
    assert!(decision.records.is_empty());
}

#[test]
fn deletion_can_be_disabled() {
    let mut world = World::with_brokers(&[1]);
    world.settings.delete_topic_enable = false;
    for (version, code) in [
        (1, ErrorCode::InvalidRequest),
        (3, ErrorCode::TopicDeletionDisabled),
        (6, ErrorCode::TopicDeletionDisabled),
    ] {
        let request = Request::DeleteTopics(km::DeleteTopicsRequest::default());
        assert_eq!(world.decide(version, request).unwrap_err().code, code);
    }
}

#[test]
fn defaults_apply_to_missing_counts() {
    let mut world = World::with_brokers(&[1, 2]);
    world.settings.num_partitions = 4;
    world.settings.default_replication_factor = 2;
    let decision = world.decide(7, create(vec![topic("t", -1, -1)])).unwrap();
    let created = partitions(&decision);
    assert_eq!(created.len(), 4);
    assert!(
        created
            .iter()
            .all(|(_, partition)| partition.replicas.len() == 2)
    );
    world.settings.num_partitions = 10_001;
    let error = world
        .decide(7, create(vec![topic("t", -1, -1)]))
        .unwrap_err();
    assert_eq!(error.code, ErrorCode::PolicyViolation);
}

#[test]
fn added_partitions_go_to_the_brokers_that_lead_none() {
    let mut world = World::with_brokers(&[1, 2, 3, 4, 5, 6]);
    for round in 1..=20 {
        let new = topic(&format!("t{round}"), 3, 3);
        let grown = km::create_partitions_request::CreatePartitionsTopic::default();
        let grown = grown.with_name(new.name.clone()).with_assignments(None);
        world.take(7, create(vec![new])).unwrap();
        for count in [4, 6] {
            let topics = vec![grown.clone().with_count(count)];
            let request = km::CreatePartitionsRequest::default().with_topics(topics);
            world.take(3, Request::CreatePartitions(request)).unwrap();
        }
        assert!((1..=6).all(|id| world.led_by(id) == round));
    }
}

#[test]
fn broker_that_the_file_demotes_attracts_no_added_partitions() {
    let line = (crate::keys::DEMOTED, "6");
    let [in_file, in_log, not_demoted] = [Some(true), Some(false), None].map(|is_in_file| {
        let mut world = World::with_brokers(&[1, 2, 3, 4, 5, 6]);
        match is_in_file {
            Some(true) => (world.settings.static_configs).extend([(line.0.into(), line.1.into())]),
            Some(false) => world.config(4, "", line.0, line.1),
            None => {}
        }
        for round in 1..=20 {
            let new = topic(&format!("t{round}"), 3, 1);
            let grown = km::create_partitions_request::CreatePartitionsTopic::default();
            let grown = grown.with_name(new.name.clone()).with_assignments(None);
            world.take(7, create(vec![new])).unwrap();
            let request =
                km::CreatePartitionsRequest::default().with_topics(vec![grown.with_count(6)]);
            world.take(3, Request::CreatePartitions(request)).unwrap();
        }
        world.led_by(6)
    });
    assert_eq!(in_file, in_log);
    assert!(in_file < not_demoted, "{in_file} {not_demoted}");
}
