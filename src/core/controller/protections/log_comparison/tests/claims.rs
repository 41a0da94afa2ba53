//! Each change that can meet a waiting election, with and without a rival that has a proof.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, IncrementalAlterConfigsRequest, TopicName,
    UpdateFeaturesRequest,
};

use super::late_hosts::{TOPIC, WITH_ELR, WITHOUT_ELR, last_leader_back};
use super::{answering, offline_with_key};
use crate::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use crate::controller::tests::{World, dir, partition};
use crate::controller::{RECORDS_PER_OPERATION_MAX, Request, text};
use crate::keys::{self, BROKER, MIN_ISR};
use crate::records::{PartitionRecord, Record};
use crate::types::features::ELR_VERSION;
use crate::types::{ErrorCode, Uuid};

fn set(kind: i8, name: &str, key: &str, value: &str) -> IncrementalAlterConfigsRequest {
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

fn set_on_topic(key: &str, value: &str) -> Request {
    Request::IncrementalAlterConfigs(set(keys::TOPIC, "t", key, value))
}

fn set_default(key: &str, value: &str) -> Request {
    Request::IncrementalAlterConfigs(set(BROKER, "", key, value))
}

fn set_elr(level: i16) -> Request {
    let (upgrade, safe_downgrade) = (1, 2);
    let update = FeatureUpdateKey::default()
        .with_feature(ELR_VERSION.into())
        .with_max_version_level(level)
        .with_upgrade_type(if level > 0 { upgrade } else { safe_downgrade });
    Request::UpdateFeatures(UpdateFeaturesRequest::default().with_feature_updates(vec![update]))
}

/// Without a target, this cancels the reassignments.
fn reassign(target: Option<&[i32]>) -> Request {
    let replicas = target.map(|ids| Vec::from_iter(ids.iter().copied().map(BrokerId)));
    let partitions = (0..5).map(|index| {
        ReassignablePartition::default()
            .with_partition_index(index)
            .with_replicas(replicas.clone())
    });
    let topic = ReassignableTopic::default()
        .with_name(TopicName("t".into()))
        .with_partitions(partitions.collect());
    let request = AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(true)
        .with_topics(vec![topic]);
    Request::AlterPartitionReassignments(request)
}

/// The elections wait for broker 3. The `running` brokers have answered.
fn waiting(level: i16, running: &[i32]) -> World {
    let mut world = last_leader_back(level);
    for id in &running[1..] {
        world.register_at(100, *id, false);
    }
    world.run_until_led(102, running, answering);
    assert_eq!(world.led_by(-1), 5);
    world
}

#[test]
fn change_that_erases_the_claim_elects_first_in_its_batch() {
    for request in [
        set_on_topic(MIN_ISR, "2"),
        set_default(MIN_ISR, "2"),
        set_elr(0),
    ] {
        // A new controller has no answers yet, and may not have reached the partitions.
        for (running, fails_over, leader) in [
            (&[1][..], false, 1),
            (&[1, 2], false, 2),
            (&[1, 2], true, 1),
        ] {
            let mut world = waiting(WITH_ELR, running);
            if fails_over {
                world.reset_soft();
            }
            let decision = world.take(1, request.clone()).unwrap();

            let names = decision.records.iter().map(|written| written.record.name());
            let elections = ["NO_OP_RECORD", "PARTITION_CHANGE_RECORD"].repeat(5);
            assert!(names.take(10).eq(elections), "{request:?}");
            assert!(decision.atomic && decision.records.len() > 10);
            assert_eq!(world.led_by(leader), 5, "{request:?} {running:?}");
        }
    }
}

#[test]
fn enabling_elr_elects_first() {
    let mut world = World::before_power_cut(WITH_ELR);
    world.feature(ELR_VERSION, 0);
    world.fence_at([1, 1, 1]);
    world.register_at(100, 1, false);
    world.run_until_led(102, &[1], answering);
    assert_eq!(world.led_by(-1), 5);

    world.take(1, set_elr(1)).unwrap();
    assert_eq!(world.led_by(1), 5);
}

#[test]
fn change_that_keeps_the_claim_keeps_the_wait() {
    let validation = set(keys::TOPIC, "t", MIN_ISR, "2").with_validate_only(true);
    for (level, request) in [
        (WITHOUT_ELR, set_on_topic(MIN_ISR, "2")),
        (WITH_ELR, Request::IncrementalAlterConfigs(validation)),
        (WITH_ELR, set_on_topic(UNCLEAN_ELECTION_CONFIG, "false")),
        (WITH_ELR, set_on_topic("retention.ms", "1")),
        (WITH_ELR, set_elr(1)),
        (WITH_ELR, reassign(Some(&[3, 2]))),
        (WITHOUT_ELR, reassign(Some(&[3, 2]))),
    ] {
        let mut world = waiting(level, &[1, 2]);
        world.take(1, request.clone()).unwrap();
        assert_eq!(world.led_by(-1), 5, "{request:?}");

        world.register_at(110, 3, false);
        world.run_until_led(111, &[1, 2, 3], answering);
        assert_eq!(world.led_by(3), 5, "{request:?}");
    }
}

/// Broker 1 is the first running replica, and the elections wait for broker 3, which is in sync.
fn waiting_for_unclean_election() -> World {
    let mut world = offline_with_key();
    world.config(keys::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "true");
    world.soft.handovers.queue_leaderless_elections();
    (0..20).for_each(|_| drop(world.advance(answering)));
    assert_eq!(world.led_by(-1), 5);
    world
}

#[test]
fn forbidding_unclean_elections_ends_only_a_wait_that_has_begun() {
    let mut world = waiting_for_unclean_election();
    world
        .take(1, set_on_topic(UNCLEAN_ELECTION_CONFIG, "false"))
        .unwrap();
    assert_eq!(world.led_by(2), 5);

    // Java would not have elected before its periodic round either.
    let mut world = offline_with_key();
    world.config(keys::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "true");
    world
        .take(1, set_on_topic(UNCLEAN_ELECTION_CONFIG, "false"))
        .unwrap();
    assert_eq!(world.led_by(-1), 5);
}

#[test]
fn forbidding_unclean_elections_for_the_whole_cluster_ends_a_wait() {
    let controller = offline_with_key().settings.node_id.to_string();
    for resource_name in ["", &controller] {
        let mut world = offline_with_key();
        world.config(BROKER, resource_name, UNCLEAN_ELECTION_CONFIG, "true");
        world.soft.handovers.queue_leaderless_elections();
        (0..20).for_each(|_| drop(world.advance(answering)));
        assert_eq!(world.led_by(-1), 5);

        let forbid = set(BROKER, resource_name, UNCLEAN_ELECTION_CONFIG, "false");
        world
            .take(1, Request::IncrementalAlterConfigs(forbid))
            .unwrap();
        assert_eq!(world.led_by(2), 5, "{resource_name:?}");
    }
}

#[test]
fn reassignment_that_would_remove_the_choice_starts_from_the_elected_leader() {
    let mut world = waiting_for_unclean_election();
    world.take(1, reassign(Some(&[3]))).unwrap();

    let partition = world.first_partition("t");
    assert_eq!((partition.leader(), partition.removing()), (2, &[1, 2][..]));
}

/// Kafka's cancellation puts the first replica into an empty ISR, although that one is down.
#[test]
fn cancellation_does_not_give_the_isr_to_another_replica() {
    let mut world = World::with_brokers(&[1, 2, 3]);
    world.settings.log_comparison_ms = 5_000;
    world.change(3, |change| change.fenced = 1);
    let moving = PartitionRecord {
        adding_replicas: vec![2],
        last_known_elr: Some(vec![1]),
        ..partition(&[3, 1, 2], &[], -1)
    };
    world.topic("t", TOPIC, vec![moving; 5]);
    world.config(keys::TOPIC, "t", UNCLEAN_ELECTION_CONFIG, "true");
    world.reset_soft();

    world.take(1, reassign(None)).unwrap();
    let partition = world.first_partition("t");
    assert_eq!((partition.leader(), partition.replicas()), (1, &[3, 1][..]));
}

#[test]
fn unregistration_of_the_choice_elects_first_and_that_of_a_late_host_frees_the_election() {
    for level in [WITH_ELR, WITHOUT_ELR] {
        let mut world = waiting(level, &[1, 2]);
        world.settings.changes_per_step = 2;
        world.unregister(1);
        assert_eq!(world.led_by(2), 5);

        let mut world = waiting(level, &[1, 2]);
        world.unregister(3);
        assert_eq!(world.run_until_led(400, &[1, 2], answering), 102);
        assert_eq!(world.led_by(2), 5);
    }
}

/// A requested unclean election of broker 1 waits for broker 2, and the last leader 3 has returned.
fn last_leader_back_during_a_request() -> World {
    let mut world = World::before_power_cut(WITH_ELR);
    world.config(BROKER, "", keys::COMPARE_MS, "5000");
    for id in [1, 2, 3] {
        world.beat(id, |request| request.want_fence = true).unwrap();
    }
    world.register_at(100, 1, false);
    world.ready(&[1]);
    world.request_elections(true, 60_000);
    world.advance(answering);

    world.register_at(101, 3, false);
    world.ready(&[1, 3]);
    assert_eq!(world.led_by(-1), 5);
    world
}

/// Kafka would have elected broker 1 at the request, so broker 3 leads only with a proof.
#[test]
fn last_leader_that_returns_during_a_requested_election_keeps_its_claim() {
    for request in [
        set_on_topic(MIN_ISR, "2"),
        set_default(MIN_ISR, "2"),
        set_elr(0),
    ] {
        for (has_answered, leader) in [(false, 1), (true, 3)] {
            let mut world = last_leader_back_during_a_request();
            if has_answered {
                (0..20).for_each(|_| drop(world.advance(answering)));
            }
            world.take(1, request.clone()).unwrap();

            assert_eq!(world.led_by(leader), 5, "{request:?}");
            assert_eq!(world.response(answering), [0; 5], "{request:?}");
        }
    }
}

#[test]
fn last_leader_that_is_being_unregistered_is_not_elected() {
    let mut world = last_leader_back_during_a_request();
    (0..20).for_each(|_| drop(world.advance(answering)));
    assert_eq!(world.led_by(-1), 5);

    world.unregister(3);
    assert_eq!(world.led_by(1), 5);
}

#[test]
fn hold_of_a_replaced_disk_outlasts_the_change() {
    let mut world = last_leader_back(WITH_ELR);
    world.end_sessions();
    let request = world.registration(1, 999, -1).with_log_dirs(vec![dir(11)]);
    let (_, answer) = world.steps_of(4, Request::BrokerRegistration(request));
    answer.unwrap();
    world.ready(&[1]);
    assert!(world.report_directory(1, dir(11), 5).is_err());
    world.run_until_led(102, &[1], answering);

    let decision = world.take(1, set_on_topic(MIN_ISR, "2")).unwrap();
    assert!(matches!(decision.records[0].record, Record::Config(_)));
    world.run_until_led(200, &[1], answering);
    assert_eq!(world.led_by(-1), 5);
}

#[test]
fn change_is_refused_if_its_elections_do_not_fit_into_its_batch() {
    let mut world = waiting(WITH_ELR, &[1]);
    let offline = PartitionRecord {
        last_known_elr: Some(vec![1]),
        ..partition(&[1, 2, 3], &[], -1)
    };
    let count = RECORDS_PER_OPERATION_MAX / 2;
    world.topic("u", Uuid::from_u128(0x71), vec![offline; count]);

    let refusal = world.take(1, set_default(MIN_ISR, "2")).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::PolicyViolation);
    assert_eq!(world.led_by(-1), count + 5);
}
