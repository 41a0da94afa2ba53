//! The settings of deleted topics. `compat/broker_metadata/` asks Kafka's own classes.

use super::*;
use crate::controller::RECORDS_PER_OPERATION_MAX;
use crate::controller::audit::ChangeSummary;
use crate::controller::tests::partition;
use crate::keys::{BROKER, PROTECTED_TOPICS, TOPIC};

/// The topics `t0`, `t1` and so on with two settings each, and the request that deletes them all.
fn with_topics(count: usize) -> (World, Request) {
    let (mut world, mut request) = (
        World::with_brokers(&[1]),
        km::DeleteTopicsRequest::default(),
    );
    for number in 0..count {
        let (name, id) = (format!("t{number}"), Uuid::from_u128(0x70 + number as u128));
        world.topic(&name, id, vec![partition(&[1], &[1], 1)]);
        world.config(TOPIC, &name, "min.insync.replicas", "1");
        world.config(TOPIC, &name, "retention.ms", "1000");
        request.topic_names.push(km::TopicName(name.into()));
    }
    (world, Request::DeleteTopics(request))
}

fn lines(decision: &Decision) -> Vec<String> {
    Vec::from_iter(
        decision
            .records
            .iter()
            .map(|written| match &written.record {
                Record::Config(set) => {
                    let value = set.value.as_deref().unwrap_or("removed");
                    format!("{} {} {value}", set.resource_name, set.name)
                }
                other => other.name().to_owned(),
            }),
    )
}

#[test]
fn settings_follow_all_removals_and_clear_no_elr() {
    let (mut world, request) = with_topics(3);
    world.config(BROKER, "", PROTECTED_TOPICS, "t1");
    let before = world.image.clone();
    let decision = world.take(5, request).unwrap();
    let expected = [
        "REMOVE_TOPIC_RECORD",
        "REMOVE_TOPIC_RECORD",
        "t0 min.insync.replicas removed",
        "t0 retention.ms removed",
        "t2 min.insync.replicas removed",
        "t2 retention.ms removed",
    ];
    assert_eq!(lines(&decision), expected);
    assert_eq!(
        ChangeSummary::of(&decision.records, &before).to_string(),
        "deleted topic t0 (1 partition, 1 replica); deleted topic t2 (1 partition, 1 replica)"
    );
    assert!(
        ChangeSummary::of(&decision.records[3..], &world.image).is_empty(),
        "a further batch"
    );
}

#[test]
fn only_removals_of_topics_count_towards_the_limit() {
    let (mut world, request) = with_topics(RECORDS_PER_OPERATION_MAX);
    let decision = world.decide(5, request).unwrap();
    assert_eq!(decision.records.len(), 3 * RECORDS_PER_OPERATION_MAX);
    assert!(!decision.atomic && decision.unfinished.is_none());
}

#[test]
fn new_topic_first_clears_the_settings_under_its_name() {
    let mut world = World::with_brokers(&[1]);
    world.config(TOPIC, "t", "min.insync.replicas", "2");
    world.config(TOPIC, "t", "retention.ms", "1000");
    let same = CreatableTopicConfig::default()
        .with_name("retention.ms".into())
        .with_value(Some("1000".into()));
    let request = create(vec![topic("t", 1, 1).with_configs(vec![same])]);
    let expected = [
        "t min.insync.replicas removed",
        "t retention.ms removed",
        "TOPIC_RECORD",
        "t retention.ms 1000",
        "PARTITION_RECORD",
    ];
    assert_eq!(lines(&world.take(7, request).unwrap()), expected);
}
