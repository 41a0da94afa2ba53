//! The tree of a small image: names, paths, masking, and errors for unknown paths.

mod views;

use kraftd_core::image::{Image, configs};
use kraftd_core::records::{
    AccessControlEntryRecord, BeginTransactionRecord, BrokerEndpoint, ClientQuotaRecord,
    ConfigRecord, DelegationTokenRecord, EntityData, FeatureLevelRecord, PartitionRecord,
    ProducerIdsRecord, Record, RegisterBrokerRecord, TopicRecord, UserScramCredentialRecord,
};
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid, ids};
use serde_json::{Value, json};

use super::*;

pub(in crate::inspection) const TOPIC_ID: Uuid = Uuid::from_u128(0x1000);

pub(in crate::inspection) fn topic(name: &str, id: u128, partitions: i32) -> Vec<Record> {
    let topic_id = Uuid::from_u128(id);
    let mut records = vec![
        TopicRecord {
            name: name.to_owned(),
            topic_id,
            ..Default::default()
        }
        .into(),
    ];
    records.extend((0..partitions).map(|partition_id| {
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: vec![2, 1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 4,
            partition_epoch: 5,
            directories: vec![ids::DIR_UNASSIGNED; 2],
            ..Default::default()
        }
        .into()
    }));
    records
}

pub(in crate::inspection) fn config(kind: i8, name: &str, key: &str, value: &str) -> Record {
    ConfigRecord {
        resource_type: kind,
        resource_name: name.to_owned(),
        name: key.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    }
    .into()
}

pub(in crate::inspection) fn quota(
    parts: &[(&str, Option<&str>)],
    key: &str,
    value: f64,
) -> Record {
    let entity = parts.iter().map(|(kind, name)| EntityData {
        entity_type: (*kind).to_owned(),
        entity_name: name.map(str::to_owned),
        ..Default::default()
    });
    ClientQuotaRecord {
        entity: entity.collect(),
        key: key.to_owned(),
        value,
        ..Default::default()
    }
    .into()
}

pub(in crate::inspection) fn feature(name: &str, feature_level: i16) -> Record {
    FeatureLevelRecord {
        name: name.to_owned(),
        feature_level,
        ..Default::default()
    }
    .into()
}

pub(in crate::inspection) fn records() -> Vec<Record> {
    let mut records: Vec<Record> = vec![
        feature("metadata.version", 33),
        feature("transaction.version", 2),
        RegisterBrokerRecord {
            broker_id: 1,
            broker_epoch: 7,
            end_points: vec![BrokerEndpoint {
                name: "PLAINTEXT".to_owned(),
                host: "localhost".to_owned(),
                port: 9092,
                ..Default::default()
            }],
            rack: Some("r1".to_owned()),
            ..Default::default()
        }
        .into(),
        config(configs::TOPIC, "orders", "retention.ms", "5"),
        config(configs::BROKER, "", "ssl.key.password", "hush"),
        config(configs::GROUP, "a/b", "consumer.session.timeout.ms", "6"),
        quota(&[("user", None)], "producer_byte_rate", 1.5),
        ProducerIdsRecord {
            broker_id: 1,
            broker_epoch: 7,
            next_producer_id: 1000,
            ..Default::default()
        }
        .into(),
        AccessControlEntryRecord {
            id: Uuid::from_u128(9),
            resource_type: 2,
            resource_name: "orders".to_owned(),
            pattern_type: 3,
            principal: "User:a".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        }
        .into(),
        UserScramCredentialRecord {
            name: "a/b".to_owned(),
            mechanism: 1,
            salt: vec![1, 255].into(),
            stored_key: vec![2].into(),
            server_key: vec![3].into(),
            iterations: 4096,
            ..Default::default()
        }
        .into(),
        DelegationTokenRecord {
            owner: "User:a".to_owned(),
            requester: "User:b".to_owned(),
            token_id: "t1".to_owned(),
            ..Default::default()
        }
        .into(),
    ];
    records.extend(topic("orders", TOPIC_ID.as_u128(), 12));
    records.extend(topic("billing", 0x2000, 1));
    records
}

pub(in crate::inspection) fn image() -> Image {
    let mut image = Image::empty();
    for (offset, record) in (0..).zip(records()) {
        image.replay(&record, Offset(offset)).unwrap();
    }
    image
}

fn view(image: &Image) -> View<'_> {
    View {
        image,
        provenance: Provenance {
            offset: Offset(40),
            epoch: Epoch(3),
            time: Timestamp(1_700_000_000_123),
            committed: Some(Offset(38)),
        },
        show_secrets: false,
    }
}

fn json_of(view: View<'_>, selector: &str) -> Value {
    let (_, node) = view.find(selector).unwrap();
    serde_json::from_slice(&json::of(view, node).into_line()).unwrap()
}

fn text_of(view: View<'_>, selector: &str) -> String {
    let (_, node) = view.find(selector).unwrap();
    let mut out = Vec::new();
    text::write(view, node, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}
