//! Registrations of the same or another incarnation of a broker.

use kafka_protocol::messages::{BrokerId, UnregisterBrokerRequest};

use super::*;
use crate::records::{ClearElrRecord, RemoveTopicRecord};

/// A cluster in which broker 1 has crashed: it is unfenced and has no session.
fn after_a_crash() -> World {
    let mut world = World::with_brokers(&[1, 2]);
    let eligible = PartitionRecord {
        eligible_leader_replicas: Some(vec![1]),
        ..partition(&[2, 1], &[2], 2)
    };
    world.topic("t", TOPIC, vec![on(&[1, 2]), eligible, on(&[1])]);
    world.config(2, "t", "min.insync.replicas", "2");
    world
}

#[test]
fn unclean_restart_removes_eligibility() {
    let mut world = after_a_crash();
    let epoch = world.next_offset();
    let decision = world.register(1, 0xb, -1).unwrap();
    assert_eq!(
        summaries(&decision),
        [
            "p0, isr [2], leader 2".to_owned(),
            "p1, elr []".to_owned(),
            "p2, isr [], leader -1, last [1]".to_owned(),
            // As in Java, the epoch is the offset of the first record of the decision.
            format!("register 1 epoch {epoch} fenced"),
        ]
    );
}

#[test]
fn clean_restart_keeps_eligibility() {
    let mut world = after_a_crash();
    let old = world.epoch(1);
    let epoch = world.next_offset();
    let decision = world.register(1, 0xb, old).unwrap();
    assert_eq!(
        summaries(&decision),
        [
            "p0, isr [2], leader 2, elr [1]".to_owned(),
            "p2, isr [], leader -1, elr [1], last [1]".to_owned(),
            format!("register 1 epoch {epoch} fenced"),
        ]
    );
}

#[test]
fn restart_is_unclean_before_version_3() {
    let mut world = after_a_crash();
    let old = world.epoch(1);
    let request = world.registration(1, 0xb, old);
    let decision = world.take(2, Request::BrokerRegistration(request)).unwrap();
    assert!(summaries(&decision).contains(&"p1, elr []".to_owned()));
}

#[test]
fn same_incarnation_keeps_epoch_and_state() {
    let mut world = World::at_level(33);
    let epoch = world.next_offset();
    world.register(1, 0xa, -1).unwrap();
    world.beats(&[1]);
    let again = world.register(1, 0xa, -1).unwrap();
    assert_eq!(
        summaries(&again),
        [format!("register 1 epoch {epoch} unfenced")]
    );
    let offset = world.next_offset() - 1;
    let lagging = world.beat(1, |it| it.current_metadata_offset = offset - 1);
    assert_eq!(status(&lagging.unwrap()), (false, false, false));
}

#[test]
fn new_incarnation_must_wait_for_session_end() {
    let mut world = World::at_level(33);
    world.register(1, 0xa, -1).unwrap();
    world.beats(&[1]);
    let rejected = world.register(1, 0xb, -1);
    assert_eq!(code(rejected), ErrorCode::DuplicateBrokerRegistration);
    world.pass_until(9_000);
    let rejected = world.register(1, 0xb, -1);
    assert_eq!(code(rejected), ErrorCode::DuplicateBrokerRegistration);
    world.pass_until(9_100);
    assert!(world.register(1, 0xb, -1).is_ok());
}

#[test]
fn clean_restart_does_not_wait_at_levels_of_kafka_3() {
    for (level, stops, is_clean, is_accepted) in [
        (21, true, true, true),
        (21, true, false, false),
        (21, false, true, false),
        (22, true, true, false),
    ] {
        let mut world = World::at_level(level);
        world.register(1, 0xa, -1).unwrap();
        world.beats(&[1]);
        world.beat(1, |it| it.want_shut_down = stops).unwrap();
        world.pass_until(4_000);
        let answer = world.register(1, 0xb, if is_clean { world.epoch(1) } else { -1 });
        if is_accepted {
            answer.unwrap();
            world.beats(&[1]);
            assert!(world.pass_until(12_000).is_empty(), "the old session ends");
        } else {
            assert_eq!(code(answer), ErrorCode::DuplicateBrokerRegistration);
        }
    }
}

#[test]
fn sessions_restart_with_a_new_controller() {
    let mut world = World::with_brokers(&[1]);
    world.now_ms = 100_000;
    world.reset_soft();
    assert!(world.pass_until(108_900).is_empty());
    assert_eq!(world.pass_until(111_000), ["change v0 of 1, fenced"]);
}

#[test]
fn invalid_registrations_are_rejected_in_java_order() {
    let mut world = World::with_brokers(&[2]);
    let mut rejected = |edit: &dyn Fn(&mut BrokerRegistrationRequest)| {
        let mut request = world.registration(1, 0xa, -1);
        edit(&mut request);
        code(world.take(4, Request::BrokerRegistration(request)))
    };
    let cluster = |it: &mut BrokerRegistrationRequest| {
        it.cluster_id = StrBytes::from_static_str("other");
    };
    assert_eq!(rejected(&cluster), ErrorCode::InconsistentClusterId);
    let zookeeper = |it: &mut BrokerRegistrationRequest| it.is_migrating_zk_broker = true;
    assert_eq!(rejected(&zookeeper), ErrorCode::BrokerIdNotRegistered);
    for log_dirs in [
        vec![],
        vec![Uuid::from_u128(1)],
        vec![dir(1), dir(1)],
        vec![dir(1), dir(2)],
    ] {
        let directories = |it: &mut BrokerRegistrationRequest| it.log_dirs = log_dirs.clone();
        assert_eq!(rejected(&directories), ErrorCode::InvalidRegistration);
    }
    let protocol = |it: &mut BrokerRegistrationRequest| {
        let listener = broker_registration_request::Listener::default();
        it.listeners = vec![listener.with_security_protocol(4)];
    };
    assert_eq!(rejected(&protocol), ErrorCode::InvalidRegistration);
    let low = |it: &mut BrokerRegistrationRequest| {
        it.features
            .iter_mut()
            .for_each(|it| it.max_supported_version = it.max_supported_version.min(32));
    };
    assert_eq!(rejected(&low), ErrorCode::UnsupportedVersion);
    let none = |it: &mut BrokerRegistrationRequest| it.features.clear();
    assert_eq!(rejected(&none), ErrorCode::InvalidRegistration);
    let one = |it: &mut BrokerRegistrationRequest| {
        it.features.retain(|it| &*it.name == "metadata.version");
    };
    assert_eq!(rejected(&one), ErrorCode::UnsupportedVersion);
}

/// Broker 1 was unregistered and became eligible where it was the last replica in sync. Then
/// changes of `min.insync.replicas` cleared the eligible replicas of `deleted` and `kept`, and
/// `deleted` was deleted. Java's controller still searches both topics for the broker, and resigns
/// because of `deleted`.
fn with_cleared_elrs() -> World {
    let mut world = World::with_brokers(&[1, 2]);
    let [deleted, kept, eligible] = [1, 2, 3].map(Uuid::from_u128);
    world.topic("deleted", deleted, vec![on(&[1]), on(&[1])]);
    world.topic("kept", kept, vec![on(&[1]), on(&[1, 2])]);
    world.topic("eligible", eligible, vec![on(&[1])]);
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(1));
    let left = world.take(0, Request::UnregisterBroker(request)).unwrap();
    let leaderless = "p0, isr [], leader -1, elr [1], last [1]";
    assert_eq!(
        summaries(&left)[..5],
        [
            leaderless,
            "p1, isr [], leader -1, elr [1], last [1]",
            leaderless,
            "p1, isr [2], leader 2",
            leaderless,
        ]
    );
    for topic_name in ["deleted", "kept"] {
        let cleared = ClearElrRecord {
            topic_name: topic_name.into(),
            ..ClearElrRecord::default()
        };
        world.replay(&Record::ClearElr(cleared).at(0));
    }
    let removed = RemoveTopicRecord {
        topic_id: deleted,
        ..RemoveTopicRecord::default()
    };
    world.replay(&Record::RemoveTopic(removed).at(0));
    world
}

#[test]
fn broker_registers_after_its_elrs_were_cleared() {
    let mut world = with_cleared_elrs();
    let epoch = world.next_offset();
    let decision = world.register(1, 0xb, -1).unwrap();
    assert_eq!(
        summaries(&decision),
        [
            // Of `eligible`, because the restart is unclean.
            "p0, elr []".to_owned(),
            format!("register 1 epoch {epoch} fenced"),
        ]
    );
}

#[test]
fn cleared_partition_changes_once_after_a_crash() {
    let mut world = with_cleared_elrs();
    world.register(1, 0xb, -1).unwrap();
    world.config(2, "kept", "unclean.leader.election.enable", "true");
    let elected = world.beat(1, |_| {}).unwrap();
    assert!(summaries(&elected).contains(&"p0, isr [1], leader 1, recovery 1".to_owned()));
    // Java's controller still treats it as eligible in `kept`-0.
    world.now_ms += 100_000;
    let decision = world.register(1, 0xc, -1).unwrap();
    let changed = decision.records.iter().filter_map(|it| match &it.record {
        Record::PartitionChange(it) => Some((it.topic_id, it.partition_id)),
        _ => None,
    });
    let each_once = [2, 3].map(|topic| (Uuid::from_u128(topic), 0));
    assert_eq!(changed.collect::<Vec<_>>(), each_once);
}
