//! The quota compared with recorded Java quotas, and in requests.

use kafka_protocol::messages as km;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::*;
use crate::controller::Request;
use crate::controller::testing::{World, partition, reply};
use crate::records::{ClientQuotaRecord, EntityData, Record};
use crate::types::Uuid;

const PARTS: [&str; 2] = [USER, CLIENT_ID];

/// Sets or removes the rate of an entity: `-` for a missing part, `*` for the default.
fn set(world: &mut World, parts: [&str; 2], rate: Option<f64>) {
    let entity = PARTS.iter().zip(parts).filter(|(_, name)| *name != "-");
    let record = ClientQuotaRecord {
        entity: entity
            .map(|(kind, name)| EntityData {
                entity_type: (*kind).to_owned(),
                entity_name: (name != "*").then(|| name.to_owned()),
                ..EntityData::default()
            })
            .collect(),
        key: MUTATION_RATE.into(),
        value: rate.unwrap_or_default(),
        remove: rate.is_none(),
        ..ClientQuotaRecord::default()
    };
    world.replay(&Record::ClientQuota(record).at(0));
}

fn client(user: &str, client_id: &str) -> Context {
    let mut context = Context::default();
    context.principal.name = user.to_owned();
    context.client_id = client_id.to_owned();
    context
}

/// Processes the charges of one line of the table. Returns the line with the results.
fn charged(world: &mut World, cells: &[&str]) -> Vec<String> {
    let [user, client_id, mode, charges @ .., _] = cells else {
        panic!("{cells:?}")
    };
    let context = client(user, client_id);
    let version = i16::from(*mode == "strict");
    let mut results: Vec<String> = cells[..3].iter().map(|cell| (*cell).to_owned()).collect();
    world.rule(|view, soft| {
        let mut meter = Meter::new(view, soft, &context, version, 1);
        for charge in charges {
            let partitions = charge.split(' ').next().unwrap();
            let outcome = meter.charge(view, soft, partitions.parse().unwrap());
            let word = match outcome {
                Ok(()) => "ok",
                Err(error) => {
                    assert_eq!(error, ErrorCode::ThrottlingQuotaExceeded.into());
                    "refused"
                }
            };
            results.push(format!("{partitions} {word}"));
        }
        results.push(meter.throttle_time_ms().to_string());
    });
    results
}

#[test]
fn charges_equal_recorded_java_quotas() {
    let traces = include_str!("../../../fixtures/4.4.0/quotas/mutations.tsv");
    let mut world = World::empty();
    let mut charges = 0;
    for (at, line) in traces.lines().enumerate() {
        let cells: Vec<&str> = line.split('\t').collect();
        match cells[..] {
            ["start", windows, seconds] => {
                world = World::at_level(33);
                world.settings.quota_windows = windows.parse().unwrap();
                world.settings.quota_window_seconds = seconds.parse().unwrap();
            }
            [ms, "quota", user, client_id, rate] => {
                world.now_ms = ms.parse().unwrap();
                set(&mut world, [user, client_id], rate.parse().ok());
            }
            [ms, "charge", ref rest @ ..] => {
                world.now_ms = ms.parse().unwrap();
                assert_eq!(charged(&mut world, rest), rest, "line {}", at + 1);
                charges += 1;
            }
            _ => panic!("{line}"),
        }
    }
    assert!(charges > 4_000);
}

#[test]
fn quotas_of_other_entities_do_not_apply() {
    let mut world = World::at_level(33);
    set(&mut world, ["bob", "-"], Some(1.0));
    let results = charged(
        &mut world,
        &["alice", "app", "strict", "9000 ok", "9000 ok", "0"],
    );
    assert_eq!(results[3..], ["9000 ok", "9000 ok", "0"]);
    assert!(world.soft.mutations.buckets.is_empty());
}

#[test]
fn number_of_buckets_is_limited() {
    let mut world = World::at_level(33);
    set(&mut world, ["-", "*"], Some(1.0));
    for id in 0..3 * BUCKETS_MAX {
        let id = format!("client-{id}");
        charged(&mut world, &["alice", &id, "strict", "12 ok", "0"]);
        if id == "client-5" {
            charged(&mut world, &["alice", &id, "permissive", "5000 ok", "0"]);
        }
        assert!(world.soft.mutations.buckets.len() <= BUCKETS_MAX);
    }
    let results = charged(
        &mut world,
        &["alice", "client-5", "strict", "1 refused", "0"],
    );
    assert_eq!(results[3], "1 refused");
    // Full buckets are removed first.
    world.now_ms += 100_000;
    charged(&mut world, &["alice", "new", "strict", "1 ok", "0"]);
    assert!(world.soft.mutations.buckets.len() <= BUCKETS_MAX);
}

#[test]
fn long_names_do_not_enlarge_buckets() {
    let mut world = World::at_level(33);
    set(&mut world, ["*", "*"], Some(1.0));
    let long = |end: String| format!("{:x<32760}{end}", "");
    let charge = |world: &mut World, user: &str, client_id: &str, result: &str| {
        let cells = [user, client_id, "strict", result, "0"];
        assert_eq!(charged(world, &cells)[3], result);
    };
    for number in 0..40 {
        let (user, client_id) = (long(number.to_string()), long(format!("c{number}")));
        charge(&mut world, &user, &client_id, "12 ok");
    }
    let buckets = &world.soft.mutations.buckets;
    assert_eq!(buckets.len(), 40);
    assert!(buckets.keys().all(|owner| owner.len() == 32));
    // Different owners have different buckets.
    charge(
        &mut world,
        &long("7".into()),
        &long("c7".into()),
        "12 refused",
    );
    charge(&mut world, "ab", "c", "12 ok");
    charge(&mut world, "a", "bc", "12 ok");
    charge(&mut world, "ab", "c", "12 refused");
}

#[test]
fn invalid_rates_do_not_panic() {
    for rate in [0.0, -1.0, f64::NAN, f64::INFINITY, f64::MIN_POSITIVE] {
        let mut world = World::at_level(33);
        set(&mut world, ["*", "-"], Some(rate));
        for id in 0..=BUCKETS_MAX {
            let id = format!("user-{id}");
            charged(&mut world, &[&id, "app", "strict", "12 ok", "1 ok", "0"]);
        }
    }
}

/// A request for topics with these numbers of partitions.
fn topics(names: &[(&'static str, i32)]) -> km::CreateTopicsRequest {
    let topic = |(name, partitions): &(&'static str, i32)| {
        CreatableTopic::default()
            .with_name(km::TopicName((*name).into()))
            .with_num_partitions(*partitions)
            .with_replication_factor(1)
    };
    km::CreateTopicsRequest::default().with_topics(names.iter().map(topic).collect())
}

/// The error codes and the throttle time of a CreateTopics request.
fn created(world: &mut World, version: i16, request: km::CreateTopicsRequest) -> (Vec<i16>, i32) {
    let request = Request::CreateTopics(request);
    let reply = reply!(world.run(version, request).unwrap(), CreateTopics);
    for topic in &reply.topics {
        assert_eq!(topic.error_message, None);
    }
    let codes = reply.topics.iter().map(|topic| topic.error_code).collect();
    (codes, reply.throttle_time_ms)
}

/// As in Kafka's ControllerMutationQuotaTest: a rate of 2 in windows of 11 seconds.
#[test]
fn quota_rejects_or_delays_new_topics_by_version() {
    let rejected = ErrorCode::ThrottlingQuotaExceeded.code();
    for (version, second) in [(6, rejected), (5, 0)] {
        let mut world = World::with_brokers(&[2]);
        world.context = client("alice", "app");
        set(&mut world, ["alice", "-"], Some(2.0));
        let (codes, wait) = created(&mut world, version, topics(&[("a", 30), ("b", 30)]));
        assert_eq!(codes, [0, second]);
        // The bucket of 22 tokens is at -8 after the first topic, at -38 after the second one.
        assert_eq!(wait, if version == 6 { 4_000 } else { 19_000 });
        // Rejected topics are not charged.
        world.now_ms += 4_001;
        let (codes, wait) = created(&mut world, 7, topics(&[("c", 1)]));
        assert_eq!(
            (codes, wait > 0),
            (vec![[0, rejected][usize::from(second == 0)]], second == 0)
        );
    }
}

#[test]
fn validation_is_charged() {
    let mut world = World::with_brokers(&[2]);
    world.context = client("alice", "app");
    set(&mut world, ["*", "*"], Some(1.0));
    let request = || topics(&[("a", 20)]).with_validate_only(true);
    assert_eq!(created(&mut world, 7, request()), (vec![0], 0));
    let (codes, wait) = created(&mut world, 7, request());
    assert_eq!((codes, wait), (vec![89], 9_000));
}

#[test]
fn deletions_and_new_partitions_are_charged() {
    let mut world = World::with_brokers(&[2]);
    world.context = client("alice", "app");
    for (at, name) in ["a", "b"].into_iter().enumerate() {
        let partitions = vec![partition(&[2], &[2], 2); 30];
        world.topic(name, Uuid::from_u128(at as u128 + 1), partitions);
    }
    set(&mut world, ["-", "app"], Some(2.0));
    let names = ["a", "b"].map(|name| km::TopicName(name.into()));
    let delete = km::DeleteTopicsRequest::default().with_topic_names(names.into());
    for (version, codes, wait) in [(5, [0, 89], 4_000), (4, [0, 0], 19_000)] {
        world.soft.mutations = Buckets::default();
        let request = Request::DeleteTopics(delete.clone());
        let reply = reply!(world.decide(version, request).unwrap().reply, DeleteTopics);
        let mut results: Vec<i16> = reply.responses.iter().map(|it| it.error_code).collect();
        results.sort_unstable();
        assert_eq!((&results[..], reply.throttle_time_ms), (&codes[..], wait));
    }
    let grow = |name: &str| {
        km::create_partitions_request::CreatePartitionsTopic::default()
            .with_name(km::TopicName(name.to_owned().into()))
            .with_count(60)
            .with_assignments(None)
    };
    let grow = km::CreatePartitionsRequest::default().with_topics(vec![grow("a"), grow("b")]);
    for (version, codes, wait) in [(3, [0, 89], 4_000), (2, [0, 0], 19_000)] {
        world.soft.mutations = Buckets::default();
        let request = Request::CreatePartitions(grow.clone());
        let reply = world.decide(version, request).unwrap().reply;
        assert_eq!(reply.throttle_time_ms(), wait as u32);
        let results = reply!(reply, CreatePartitions).results;
        let results: Vec<i16> = results.iter().map(|it| it.error_code).collect();
        assert_eq!(results, codes);
    }
}
