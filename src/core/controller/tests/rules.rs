//! Protected topics, limits on partitions, the return of leadership, and the values of their keys.

use kafka_protocol::messages::{self as km, alter_partition_reassignments_request as moved};

use super::*;
use crate::controller::{periodic, text};
use crate::keys::{self, BROKER, BROKER_PARTITIONS_MAX, DEMOTED, PARTITIONS_MAX, PROTECTED_TOPICS};

const ID: Uuid = Uuid::from_u128(0x70);

/// The brokers 1 and 2 have two replicas each, and broker 3 has one.
fn world(key: &str, value: &str) -> World {
    let mut world = World::with_brokers(&[1, 2, 3]);
    let lists: [&[i32]; 3] = [&[1, 2], &[1, 2], &[3]];
    world.topic("t", ID, lists.map(|it| partition(it, it, it[0])).into());
    world.config(BROKER, "", key, value);
    world
}

/// Whether the reply names the key in a POLICY_VIOLATION.
fn is_refused(world: &mut World, version: i16, request: Request, key: &str) -> bool {
    let reply = format!("{:?}", world.take(version, request).unwrap().reply);
    assert_eq!(
        reply.contains("error_code: 44"),
        reply.contains(key),
        "{reply}"
    );
    reply.contains(key)
}

fn create(names: &[&str], replicas: i16) -> Request {
    let topics = names.iter().map(|name| {
        let topic =
            km::create_topics_request::CreatableTopic::default().with_name(text(name).into());
        topic
            .with_num_partitions(1)
            .with_replication_factor(replicas)
    });
    Request::CreateTopics(km::CreateTopicsRequest::default().with_topics(topics.collect()))
}

fn reassign(moves: &[(i32, &[i32])]) -> Request {
    let partitions = moves.iter().map(|(index, ids)| {
        let partition = moved::ReassignablePartition::default().with_partition_index(*index);
        partition.with_replicas(Some(ids.iter().copied().map(BrokerId).collect()))
    });
    let topic = moved::ReassignableTopic::default().with_name(text("t").into());
    let topics = vec![topic.with_partitions(partitions.collect())];
    Request::AlterPartitionReassignments(
        km::AlterPartitionReassignmentsRequest::default().with_topics(topics),
    )
}

#[test]
fn protected_topic_is_deleted_neither_by_name_nor_by_id() {
    let topic = km::delete_topics_request::DeleteTopicState::default;
    for (patterns, is_protected) in [("x, [s-u]", true), ("t.+,.+t", false)] {
        for topic in [
            topic().with_name(Some(text("t").into())),
            topic().with_topic_id(ID),
        ] {
            let mut world = world(PROTECTED_TOPICS, patterns);
            let request =
                Request::DeleteTopics(km::DeleteTopicsRequest::default().with_topics(vec![topic]));
            assert_eq!(
                is_refused(&mut world, 6, request, PROTECTED_TOPICS),
                is_protected
            );
            assert_eq!(world.image.topic_by_id(ID).is_some(), is_protected);
        }
    }
}

#[test]
fn limits_count_within_a_request_and_spare_internal_topics() {
    let mut world = world(PARTITIONS_MAX, "4");
    assert!(is_refused(
        &mut world,
        7,
        create(&["a", "b"], 1),
        PARTITIONS_MAX
    ));
    assert_eq!(world.image.partition_count(), 4);
    assert!(!is_refused(
        &mut world,
        7,
        create(&["__consumer_offsets"], 1),
        PARTITIONS_MAX
    ));
    let mut world = self::world(BROKER_PARTITIONS_MAX, "2");
    assert!(is_refused(
        &mut world,
        7,
        create(&["a"], 2),
        BROKER_PARTITIONS_MAX
    ));
}

#[test]
fn only_a_drain_may_move_replicas_beyond_the_limit() {
    let key = BROKER_PARTITIONS_MAX;
    let is_refused =
        |world: &mut World, moves: &[(i32, &[i32])]| is_refused(world, 1, reassign(moves), key);
    assert!(!is_refused(&mut world(key, "2"), &[(0, &[3, 2])]));
    assert!(is_refused(&mut world(key, "1"), &[(0, &[3, 2])]));
    assert!(
        is_refused(&mut world(key, "1"), &[(2, &[1, 2])]),
        "it adds a replica"
    );
    assert!(!is_refused(
        &mut world(key, "1"),
        &[(0, &[3, 2]), (1, &[3, 2])]
    ));
    let mut world = world(key, "1");
    world.config(BROKER, "", DEMOTED, "1");
    assert!(!is_refused(&mut world, &[(0, &[3, 2])]));
}

#[test]
fn leadership_waits_for_sync_up_to_its_limits() {
    // The partitions that broker 1 leads after 6 s. It lags on one of three.
    let led = |wait_for_sync, elections_per_run| {
        let mut world = World::with_brokers(&[1, 2]);
        let lists: [&[i32]; 3] = [&[1, 2], &[1, 2], &[2]];
        world.topic("t", ID, lists.map(|isr| partition(&[1, 2], isr, 2)).into());
        world.settings = Settings {
            wait_for_sync,
            elections_per_run_max: elections_per_run,
            rebalance_interval_ms: Some(4_000),
            ..world.settings
        };
        world.reset_soft();
        for ms in (0..6_000).step_by(50) {
            world.now_ms = ms;
            for record in world.rule(periodic::run) {
                world.replay(&record);
            }
        }
        world.led_by(1)
    };
    assert_eq!([led(None, None), led(None, Some(1))], [2, 1]);
    assert_eq!(
        [(0, 0), (33, 0), (34, 0), (0, 900)].map(|it| led(Some(it), None)),
        [0, 0, 2, 2]
    );
}

#[test]
fn bad_value_is_refused_with_its_key_and_changes_nothing() {
    use km::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    for (key, value) in [
        (DEMOTED, "1;2"),
        (DEMOTED, "-1"),
        (keys::TRUSTED_DISKS, "all"),
        (PROTECTED_TOPICS, "*.log"),
        (PARTITIONS_MAX, "0"),
        (BROKER_PARTITIONS_MAX, "1k"),
        (keys::CRASH_DETECTION, "off"),
        ("kraftd.protected.topic", "t"),
    ] {
        assert!(
            keys::find(key).is_none_or(|it| it.read(value).unwrap_err().to_string().contains(key))
        );
        let config = AlterableConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(BROKER)
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let decision = world("a", "b")
            .take(1, Request::IncrementalAlterConfigs(request))
            .unwrap();
        assert!(decision.records.is_empty() && format!("{:?}", decision.reply).contains(key));
    }
}
