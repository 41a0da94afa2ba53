//! Settings beside brokers and tools of Kafka 3.9, and values that no broker reads.

use super::*;
use crate::controller::configs::own;
use crate::controller::protections::ProtectionPolicy;
use crate::image::ConfigResource;
use crate::keys::{self, BROKER, DEMOTED, GROUP, LEADERSHIP, Mode, TOPIC};
use crate::types::features::METADATA_VERSION;
use crate::types::{NodeId, Uuid};

/// The newest levels of two releases.
const OLD: i16 = 21;
const NEW: i16 = 33;

fn register(world: &mut World, id: i32, newest: i16) {
    let features = &mut world.settings.supported_features;
    features.insert(METADATA_VERSION.to_owned(), (7, newest));
    world.broker(id, &[]);
}

fn cluster(releases: &[i16]) -> World {
    let mut world = World::at_level(OLD);
    for (id, newest) in (2..).zip(releases) {
        register(&mut world, id, *newest);
    }
    world.topic("t", Uuid::from_u128(77), Vec::new());
    world
}

fn set(world: &mut World, kind: i8, key: &str, value: &str) -> bool {
    let name = if kind == TOPIC { "t" } else { "" };
    let request = change(kind, name, &[(key, SET, Some(value))]);
    !world.take(1, request).unwrap().records.is_empty()
}

fn shown(world: &World, kind: i8, name: &str, key: &str) -> Option<String> {
    Some(described_entry(world, kind, name, key)?.value?.to_string())
}

/// AlterConfigs without any key.
fn clear(world: &mut World, name: &'static str) {
    let resource = km::alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(name.into());
    let request = km::AlterConfigsRequest::default().with_resources(vec![resource]);
    world.take(2, Request::AlterConfigs(request)).unwrap();
}

#[test]
fn topic_settings_of_3_9_need_only_such_brokers_and_block_nothing() {
    for (key, valid, invalid) in [
        ("segment.bytes", "14", "13"),
        ("message.format.version", "2.8.1", "2.9"),
        ("message.format.version", "0.10.1-IV2", "0.10.1-IV3"),
        ("message.format.version", "0.9.0", "0.9.0-IV0"),
        ("message.timestamp.difference.max.ms", "0", "-1"),
        ("message.downconversion.enable", "false", "no"),
    ] {
        assert!(!set(&mut cluster(&[OLD, NEW]), TOPIC, key, valid), "{key}");
        let world = &mut cluster(&[OLD, OLD]);
        assert!(!set(world, TOPIC, key, invalid), "{invalid}");
        assert!(set(world, TOPIC, key, valid), "{valid}");
        register(world, 4, NEW);
        assert!(set(world, TOPIC, "retention.ms", "5"), "{key}");
        assert_eq!(shown(world, TOPIC, "t", key).as_deref(), Some(valid));
        assert!(!keys::is_secret(TOPIC, key));
    }
}

#[test]
fn configs_of_kafka_4_need_one_such_broker_and_stored_ones_can_be_deleted() {
    for (kind, name, key, value) in [
        (TOPIC, "t", "errors.deadletterqueue.group.enable", "true"),
        (TOPIC, "t", "internal.segment.bytes", "1000"),
        (TOPIC, "t", "max.decompressed.message.bytes", "1000"),
        (TOPIC, "t", "remote.copy.lag.bytes", "1000"),
        (TOPIC, "t", "remote.copy.lag.ms", "1000"),
        (GROUP, "g", "consumer.session.timeout.ms", "50000"),
    ] {
        let is_written = |world: &mut World, operation, value| {
            let request = change(kind, name, &[(key, operation, value)]);
            !world.take(1, request).unwrap().records.is_empty()
        };
        assert!(
            is_written(&mut cluster(&[OLD, NEW]), SET, Some(value)),
            "{key}"
        );

        let world = &mut cluster(&[OLD, OLD]);
        assert!(!is_written(world, SET, Some(value)), "{key}");

        world.config(kind, name, key, value);
        assert!(!is_written(world, SET, Some("55000")), "{key}");
        assert!(set(world, TOPIC, "retention.ms", "5"), "{key}");
        assert!(is_written(world, DELETE, None), "{key}");
    }
}

#[test]
fn value_that_no_broker_reads_is_refused_unless_forwarded() {
    // Whether it is stored beside brokers of 3.9, and of 4.4.
    for (key, value, expected) in [
        ("log.retention.ms", "60d", [false, false]),
        ("log.retention.ms", "${env:RETENTION}", [true, true]),
        ("log.cleanup.policy", "keep", [false, false]),
        ("unclean.leader.election.enable", "no", [false, false]),
        ("leader.replication.throttled.rate", "-1", [false, false]),
        ("listener.name.a.max.connections", "x", [false, false]),
        ("ssl.max.net.write.buffer.bytes", "65535", [false, false]),
        ("ssl.max.net.write.buffer.bytes", "65536", [true, true]),
        ("log.segment.bytes", "1000", [true, false]),
        ("log.message.downconversion.enable", "no", [false, true]),
        ("metric.reporters", "a,,b", [true, true]),
        ("key.of.a.plugin", "60d", [true, true]),
    ] {
        let stored = [OLD, NEW].map(|it| set(&mut cluster(&[it]), BROKER, key, value));
        assert_eq!(stored, expected, "{key}={value}");
        let world = &mut cluster(&[NEW]);
        world.context.forwarded = true;
        assert!(set(world, BROKER, key, value), "{key}={value}");
        world.context.forwarded = false;
        assert!(set(world, BROKER, "num.io.threads", "9"), "{key}={value}");
    }
}

#[test]
fn own_keys_are_hidden_from_brokers_of_3_9_and_still_count() {
    let keys = keys::all().filter(|it| it.name.starts_with(own::KRAFTD_CONFIG_PREFIX));
    for key in keys.filter(|it| it.mode != Mode::ReadOnly && it.name != LEADERSHIP) {
        let mut values = ["3", "true"].into_iter().chain(key.default);
        let (value, key) = (values.find(|it| key.read(it).is_ok()), key.name);
        let world = &mut cluster(&[OLD, NEW]);
        // From an earlier release of kraftd, or from Java's controller.
        world.config(BROKER, "", key, "4");
        assert!(set(world, BROKER, key, value.unwrap()));
        assert!(world.image.config(&ConfigResource::all_brokers()).is_none());
        let apart = ConfigResource::broker(NodeId(2_147_483_647));
        assert_eq!(world.image.config(&apart).unwrap().get(key), value);
        world.context.forwarded = true;
        clear(world, "");
        world.rule(|view, _| assert_eq!(ProtectionPolicy::of(view).value(key), value));
        for name in ["", "1"] {
            assert_eq!(shown(world, BROKER, name, key).as_deref(), value);
        }
        world.context.forwarded = false;
        clear(world, "");
        assert_eq!(own::stored_default(&world.image, key), None);
    }
}

#[test]
fn own_key_has_its_newest_value_across_java_leaders_and_upgrades() {
    let world = &mut cluster(&[OLD]);
    let run = |world: &mut World, operation, value| {
        let request = change(BROKER, "", &[(DEMOTED, operation, value)]);
        world.take(1, request).unwrap();
        own::stored_default(&world.image, DEMOTED).map(str::to_owned)
    };
    run(world, SET, Some("2"));
    assert_eq!(run(world, APPEND, Some("3")).unwrap(), "2,3");
    register(world, 2, NEW);
    world.config(BROKER, "", DEMOTED, "4");
    assert_eq!(run(world, APPEND, Some("5")).unwrap(), "4,5");
    world.config(BROKER, "", DEMOTED, "6");
    assert_eq!(run(world, DELETE, None), None);
    run(world, SET, Some("7"));
    assert!(world.image.config(&own::PLACEHOLDER_BROKER).is_none());
}

#[test]
fn alter_configs_deletes_the_own_keys_that_its_client_can_see() {
    for (name, key) in [("", DEMOTED), ("", LEADERSHIP), ("1", LEADERSHIP)] {
        for forwarded in [false, true] {
            let world = &mut cluster(&[OLD]);
            world.config(BROKER, name, key, "2");
            world.context.forwarded = forwarded;
            clear(world, name);
            assert_eq!(world.image.configs_of(BROKER).count(), 0, "{key}");
        }
    }
}

#[test]
fn alter_configs_through_a_newer_broker_keeps_the_keys_that_it_masks() {
    let world = &mut cluster(&[NEW]);
    world.config(BROKER, "", DEMOTED, "2");
    world.context.forwarded = true;
    clear(world, "");
    assert_eq!(world.image.configs_of(BROKER).count(), 1);
}
