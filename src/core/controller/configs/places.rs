//! Where the metadata stores the cluster defaults of kraftd's configs.
//!
//! A broker masks the configs that it does not know, and `kafka-configs.sh` of Kafka 3.9 refuses to
//! change a resource with a masked config. So while such brokers are registered, the controller
//! stores these defaults under a placeholder broker, [`PLACEHOLDER_BROKER`].

use std::sync::LazyLock;

use super::releases::has_kafka_3;
use crate::image::{ConfigResource, Image};
use crate::keys::{self, LEADERSHIP, Mode};
use crate::records::{ConfigRecord, Record, VersionedRecord};
use crate::types::NodeId;

/// The prefix of all kraftd-specific configs.
pub const PREFIX: &str = "kraftd.";

/// The config resource of a placeholder broker, which does not exist. The Java controller keeps it
/// like that of a retired broker, and needs a number as its name. The id is in logs and snapshots,
/// so it must not change.
pub static PLACEHOLDER_BROKER: LazyLock<ConfigResource> =
    LazyLock::new(|| ConfigResource::broker(NodeId(i32::MAX)));

/// The cluster default of any config. kraftd never leaves a config in both places. So if both have
/// it, the Java controller has written the usual place later, and that value wins.
pub(super) fn cluster_default<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    let usual = image.config(&ConfigResource::all_brokers());
    usual
        .and_then(|configs| configs.get(key))
        .or_else(|| placeholder_value(image, key))
}

/// The value of a kraftd config that is stored under the placeholder broker.
pub(super) fn placeholder_value<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    if !key.starts_with(PREFIX) {
        return None;
    }
    image.config(&PLACEHOLDER_BROKER)?.get(key)
}

/// All cluster defaults: those in the usual place, and those under the placeholder broker.
pub(super) fn defaults(image: &Image) -> impl Iterator<Item = (&str, &str)> {
    let usual = image.config(&ConfigResource::all_brokers());
    let in_placeholder = image
        .config(&PLACEHOLDER_BROKER)
        .into_iter()
        .flat_map(|configs| configs.iter());
    let in_placeholder = in_placeholder.filter(move |(key, _)| {
        key.starts_with(PREFIX) && usual.is_none_or(|configs| configs.get(key).is_none())
    });
    usual
        .into_iter()
        .flat_map(|configs| configs.iter())
        .chain(in_placeholder)
}

/// Whether the next value of this cluster default is stored under the placeholder broker. The Java
/// controller cannot remove a config there. That rules out `kraftd.leadership`, which also applies
/// while a Java controller leads.
pub fn uses_placeholder_broker(image: &Image, key: &str) -> bool {
    let is_movable = key.starts_with(PREFIX)
        && key != LEADERSHIP
        && keys::find(key).is_some_and(|definition| definition.mode != Mode::ReadOnly);
    placeholder_value(image, key).is_some() || (is_movable && has_kafka_3(image))
}

/// The config resource under which the next value of this cluster default is stored.
pub fn resource_for_default(image: &Image, key: &str) -> ConfigResource {
    if uses_placeholder_broker(image, key) {
        PLACEHOLDER_BROKER.clone()
    } else {
        ConfigResource::all_brokers()
    }
}

/// Builds the records that set or remove a cluster default that the controller itself maintains.
/// They also remove it from the other place.
pub fn records_for_default(
    image: &Image,
    key: &str,
    value: Option<String>,
) -> Vec<VersionedRecord> {
    let target = resource_for_default(image, key);
    let mut records = Vec::new();

    for resource in [PLACEHOLDER_BROKER.clone(), ConfigResource::all_brokers()] {
        let new_value = if resource == target {
            value.clone()
        } else {
            None
        };
        let old_value = image.config(&resource).and_then(|configs| configs.get(key));
        if old_value == new_value.as_deref() {
            continue;
        }

        let record = ConfigRecord {
            resource_type: keys::BROKER,
            resource_name: resource.name.to_string(),
            name: key.to_owned(),
            value: new_value,
            ..ConfigRecord::default()
        };
        records.push(Record::Config(record).at(0));
    }
    records
}
