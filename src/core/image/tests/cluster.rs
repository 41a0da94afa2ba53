//! Brokers, controllers, features, configurations and the small collections.

use super::super::*;
use super::{config, fault, one_topic, register, replayed};
use crate::records::{
    AccessControlEntryRecord, BrokerEndpoint, BrokerRegistrationChangeRecord, ClientQuotaRecord,
    EntityData, FeatureLevelRecord, FenceBrokerRecord, NoOpRecord, ProducerIdsRecord, Record,
    RegisterControllerRecord, RemoveAccessControlEntryRecord, RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord, UnfenceBrokerRecord, UnregisterBrokerRecord,
    UnregisterControllerRecord, ZkMigrationStateRecord,
};
use crate::types::{BrokerEpoch, ids};

#[test]
fn broker_changes_need_its_epoch() {
    let image = replayed(&Image::empty(), [register(1, 10).into()]);
    let broker = image.broker(NodeId(1)).expect("registered");
    assert_eq!((broker.epoch, broker.fenced), (BrokerEpoch(10), true));
    assert_eq!(image.registered_at(NodeId(1)), Some(Offset(100)));
    // Java sorts by signed halves, so this id is the first one.
    let high = Uuid::from_u128(u128::MAX);
    assert_eq!(broker.directories, [high, Uuid::from_u128(0x2000)]);
    assert!(broker.has_online_dir(high));
    assert!(broker.has_online_dir(ids::DIR_UNASSIGNED));
    assert!(!broker.has_online_dir(ids::DIR_LOST));
    assert!(!broker.has_online_dir(Uuid::from_u128(0x2001)));

    let change = |fenced, in_controlled_shutdown| BrokerRegistrationChangeRecord {
        broker_id: 1,
        broker_epoch: 10,
        fenced,
        in_controlled_shutdown,
        ..Default::default()
    };
    let active = replayed(&image, [change(-1, 0).into()]);
    assert!(active.broker(NodeId(1)).is_some_and(Broker::is_active));
    let leaving = replayed(&active, [change(0, 1).into()]);
    let broker = leaving.broker(NodeId(1)).expect("registered");
    assert!(!broker.fenced && broker.in_controlled_shutdown && !broker.is_active());
    let cordon = BrokerRegistrationChangeRecord {
        log_dirs: vec![high],
        cordoned_log_dirs: Some(vec![high]),
        ..change(0, 0)
    };
    let cordoned = replayed(&active, [cordon.into()]);
    let broker = cordoned.broker(NodeId(1)).expect("registered");
    assert_eq!(broker.directories, [high]);
    assert!(!broker.has_uncordoned_dir());

    assert!(matches!(
        fault(&image, change(2, 0)),
        ReplayFault::InvalidValue {
            field: "fenced",
            value: 2,
            ..
        }
    ));
    let stale = UnregisterBrokerRecord {
        broker_id: 1,
        broker_epoch: 9,
        ..Default::default()
    };
    assert!(matches!(
        fault(&image, stale.clone()),
        ReplayFault::BrokerEpochMismatch { .. }
    ));
    let deleted = UnregisterBrokerRecord {
        broker_epoch: 10,
        ..stale
    };
    assert!(replayed(&image, [deleted.into()]).brokers().is_empty());
}

#[test]
fn records_of_old_releases_fence_and_unfence() {
    let image = replayed(&Image::empty(), [register(1, 10).into()]);
    let unfence = UnfenceBrokerRecord {
        id: 1,
        epoch: 10,
        ..Default::default()
    };
    let fence = FenceBrokerRecord {
        id: 1,
        epoch: 10,
        ..Default::default()
    };
    let unfenced = replayed(&image, [unfence.into()]);
    assert!(unfenced.broker(NodeId(1)).is_some_and(Broker::is_active));
    assert!(replayed(&unfenced, [fence.into()]) == image);
    let unknown = FenceBrokerRecord {
        id: 2,
        ..Default::default()
    };
    assert_eq!(
        fault(&image, unknown),
        ReplayFault::UnknownBroker(NodeId(2))
    );
}

#[test]
fn listeners_need_a_name_and_a_known_protocol() {
    let mut record = register(1, 10);
    record.end_points.push(BrokerEndpoint {
        port: 9093,
        ..record.end_points[0].clone()
    });
    let image = replayed(&Image::empty(), [record.clone().into()]);
    let broker = image.broker(NodeId(1)).expect("registered");
    assert_eq!(broker.endpoints.len(), 1);
    assert_eq!(broker.endpoints[0].port, 9093);
    record.end_points[1].security_protocol = 4;
    assert!(matches!(
        fault(&image, record.clone()),
        ReplayFault::InvalidValue {
            field: "securityProtocol",
            value: 4,
            ..
        }
    ));
    record.end_points[1].name.clear();
    assert_eq!(
        fault(&image, record),
        ReplayFault::ListenerUnnamed(NodeId(1))
    );
}

#[test]
fn controller_is_registered_and_unregistered() {
    let record = RegisterControllerRecord {
        controller_id: 3000,
        incarnation_id: Uuid::from_u128(6),
        ..Default::default()
    };
    let image = replayed(&Image::empty(), [record.into()]);
    assert!(image.controllers().contains_key(&NodeId(3000)));
    let leave = UnregisterControllerRecord {
        controller_id: 3000,
        ..Default::default()
    };
    let left = replayed(&image, [leave.clone().into()]);
    assert!(left == Image::empty());
    assert_eq!(
        fault(&left, leave),
        ReplayFault::UnknownController(NodeId(3000))
    );
}

#[test]
fn feature_levels_are_set_removed_and_checked() {
    let level = |name: &str, level| FeatureLevelRecord {
        name: name.to_owned(),
        feature_level: level,
        ..Default::default()
    };
    let image = replayed(
        &Image::empty(),
        [
            level("group.version", 1).into(),
            level("metadata.version", 33).into(),
            level("kraft.version", 1).into(),
            level("share.version", 1).into(),
            level("share.version", 0).into(),
        ],
    );
    let features: Vec<_> = image.features().iter().collect();
    assert_eq!(features, [("metadata.version", 33), ("group.version", 1)]);
    assert_eq!(image.features().level("metadata.version"), 33);
    assert_eq!(image.features().level("share.version"), 0);
    for (name, invalid) in [
        ("share.version", 3),
        ("group.version", -1),
        ("new.version", 1),
    ] {
        assert!(matches!(
            fault(&image, level(name, invalid)),
            ReplayFault::FeatureLevelUnknown { .. }
        ));
    }
    for invalid in [0, 6, 35, -1] {
        assert!(matches!(
            fault(&image, level("metadata.version", invalid)),
            ReplayFault::FeatureLevelUnknown { .. }
        ));
    }
}

#[test]
fn keys_and_resource_types_of_other_releases_stay_in_snapshots() {
    let records = |value| {
        [
            config(-1, "", "a", value),
            config(configs::TOPIC, "t", "message.format.version", value),
            config(configs::BROKER, "7", "anything.at.all", value),
            config(configs::CLIENT_METRICS, "m", "later.key", value),
            config(configs::GROUP, "g", "later.key", value),
            config(99, "t", "retention.ms", value),
        ]
    };
    let image = replayed(&one_topic(), records(Some("5")));
    let mut emitted = Vec::new();
    image.emit(&mut |it| emitted.push(it.record));
    emitted.retain(|it| matches!(it, Record::Config(_)));
    assert_eq!(emitted, records(Some("5")));
    assert_eq!(one_topic().diff(&image).configs.len(), 6);
    assert!(image.check().is_ok());
    assert!(replayed(&image, records(None)) == one_topic());
}

#[test]
fn tagged_fields_of_a_newer_release_are_noticed_at_any_depth() {
    let mut tags = crate::records::schema::UnknownTags::default();
    tags.push(9, bytes::Bytes::new()).unwrap();
    let mut nested = RegisterControllerRecord::default();
    nested.features.push(crate::records::SupportedFeature {
        unknown_tags: tags.clone(),
        ..Default::default()
    });
    let audit = NoOpRecord { unknown_tags: tags };
    let is_omitted = |record: Record| replayed(&one_topic(), [record]).has_omitted_fields();
    assert!(is_omitted(nested.into()));
    assert!(!is_omitted(RegisterControllerRecord::default().into()));
    assert!(!is_omitted(audit.into()));
}

/// Java's controller accepts "\u{662}" (an Arabic 2) as a broker id; a follower must replay it.
#[test]
fn broker_config_with_non_ascii_digits_is_kept() {
    let record = config(configs::BROKER, "\u{662}", "log.cleaner.threads", Some("1"));
    let image = replayed(&Image::empty(), [record]);
    let all: Vec<_> = image.configs().map(|(_, name, _)| name).collect();
    assert_eq!(all, ["\u{662}"]);
    assert!(image.check().is_ok());
}

#[test]
fn quota_entity_is_removed_with_its_last_quota() {
    let quota = |key: &str, remove| {
        let record = ClientQuotaRecord {
            entity: vec![EntityData {
                entity_type: "user".to_owned(),
                entity_name: None,
                ..Default::default()
            }],
            key: key.to_owned(),
            value: 1.5,
            remove,
            ..Default::default()
        };
        Record::from(record)
    };
    let image = replayed(&Image::empty(), [quota("a", false), quota("b", false)]);
    let values: Vec<_> = image
        .quotas()
        .values()
        .flat_map(|values| values.keys())
        .collect();
    assert_eq!(values, ["a", "b"]);
    let removed = replayed(
        &image,
        [quota("a", true), quota("b", true), quota("c", true)],
    );
    assert!(removed == Image::empty());
}

#[test]
fn producer_ids_must_increase() {
    let next = |next_producer_id| ProducerIdsRecord {
        next_producer_id,
        ..Default::default()
    };
    assert_eq!(Image::empty().next_producer_id(), 0);
    let image = replayed(&Image::empty(), [next(1000).into(), next(2000).into()]);
    assert_eq!(image.next_producer_id(), 2000);
    assert_eq!(
        fault(&image, next(2000)),
        ReplayFault::ProducerIdsNotRising {
            known: 2000,
            record: 2000
        }
    );
}

#[test]
fn acls_credentials_and_tokens_are_removed_by_key() {
    let id = Uuid::from_u128(9);
    let acl = AccessControlEntryRecord {
        id,
        principal: "User:a".to_owned(),
        ..Default::default()
    };
    let image = replayed(&Image::empty(), [acl.into()]);
    let remove = RemoveAccessControlEntryRecord {
        id,
        ..Default::default()
    };
    let removed = replayed(&image, [remove.clone().into()]);
    assert!(removed == Image::empty());
    assert_eq!(fault(&removed, remove), ReplayFault::UnknownAcl(id));
    let scram = RemoveUserScramCredentialRecord {
        name: "u".to_owned(),
        mechanism: 1,
        ..Default::default()
    };
    assert_eq!(
        fault(&image, scram),
        ReplayFault::UnknownScram("u".to_owned(), 1)
    );
    // As in Java, an unknown token can be removed.
    let token = RemoveDelegationTokenRecord {
        token_id: "t".to_owned(),
        ..Default::default()
    };
    assert!(replayed(&image, [token.into(), NoOpRecord::default().into()]) == image);
}

#[test]
fn zookeeper_migration_state_is_left_out_of_snapshots() {
    let state = |zk_migration_state| ZkMigrationStateRecord {
        zk_migration_state,
        ..Default::default()
    };
    let image = Image::empty();
    let done = replayed(&image, [state(1).into(), state(3).into()]);
    assert_eq!(done.zk_migration(), ZkMigration::Done);
    let waiting = replayed(&image, [state(2).into()]);
    assert_eq!(waiting.zk_migration(), ZkMigration::Waiting);
    let running = replayed(&waiting, [state(1).into()]);
    assert_eq!(running.zk_migration(), ZkMigration::Running);
    assert_eq!(super::random::emitted(&running).0, []);
    assert!(matches!(
        fault(&image, state(4)),
        ReplayFault::InvalidValue { value: 4, .. }
    ));
}

#[test]
fn only_the_entries_of_registered_brokers_are_retained() {
    let registrations = [2, 3, 5, 8].map(|id| register(id, 1).into());
    let image = replayed(&Image::default(), registrations);
    let mut by_broker = BTreeMap::from([1, 2, 4, 5, 6, 8, 9].map(|id| (NodeId(id), ())));

    image.retain_registered(&mut by_broker);

    assert!(by_broker.into_keys().eq([2, 5, 8].map(NodeId)));
}
