//! Where the metadata stores the cluster defaults of kraftd's configs.
//!
//! A broker masks the values of configs that it does not know, and `kafka-configs.sh` of Kafka 3.9
//! refuses to change a resource with a masked config. So while Kafka 3 brokers are registered, the
//! controller stores these defaults as the configs of a broker that does not exist,
//! [`PLACEHOLDER_BROKER`].

use std::sync::LazyLock;

use super::releases::has_kafka_3;
use crate::image::{ConfigResource, Image};
use crate::keys::{self, LEADERSHIP, Mode};
use crate::records::{ConfigRecord, Record, VersionedRecord};
use crate::types::NodeId;

/// The prefix of all kraftd-specific configs.
pub const KRAFTD_CONFIG_PREFIX: &str = "kraftd.";

/// The config resource of a broker that does not exist, under which cluster defaults of kraftd's
/// configs can be stored. The Java controller preserves these configs, as it does for any removed
/// broker, but it requires a numeric name. The id is in logs and snapshots, so it must not change.
pub static PLACEHOLDER_BROKER: LazyLock<ConfigResource> =
    LazyLock::new(|| ConfigResource::broker(NodeId(i32::MAX)));

/// The cluster default of any config: from the default broker resource, or else from the
/// placeholder broker. kraftd never leaves a config in both. So if both have it, the Java
/// controller has written the default broker resource later, and that value wins.
pub(super) fn cluster_default<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    let default_broker_configs = image.config(&ConfigResource::all_brokers());
    default_broker_configs
        .and_then(|configs| configs.get(key))
        .or_else(|| placeholder_value(image, key))
}

/// The value of a kraftd config that is stored under the placeholder broker.
pub(super) fn placeholder_value<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    if !key.starts_with(KRAFTD_CONFIG_PREFIX) {
        return None;
    }
    image.config(&PLACEHOLDER_BROKER)?.get(key)
}

/// All cluster defaults, from both the default broker resource and the placeholder broker.
pub(super) fn cluster_defaults(image: &Image) -> impl Iterator<Item = (&str, &str)> {
    let default_broker_configs = image.config(&ConfigResource::all_brokers());
    let placeholder_configs = image
        .config(&PLACEHOLDER_BROKER)
        .into_iter()
        .flat_map(|configs| configs.iter());
    let placeholder_configs = placeholder_configs.filter(move |(key, _)| {
        key.starts_with(KRAFTD_CONFIG_PREFIX)
            && default_broker_configs.is_none_or(|configs| configs.get(key).is_none())
    });
    default_broker_configs
        .into_iter()
        .flat_map(|configs| configs.iter())
        .chain(placeholder_configs)
}

/// Whether a new value of this cluster default must be stored under the placeholder broker.
/// `kraftd.leadership` is never moved there: it also applies while a Java controller leads, and
/// that controller cannot remove a config of the placeholder broker.
pub fn uses_placeholder_broker(image: &Image, key: &str) -> bool {
    let may_use_placeholder = key.starts_with(KRAFTD_CONFIG_PREFIX)
        && key != LEADERSHIP
        && keys::find(key).is_some_and(|definition| definition.mode != Mode::ReadOnly);
    placeholder_value(image, key).is_some() || (may_use_placeholder && has_kafka_3(image))
}

/// The config resource under which a new value of this cluster default must be stored.
pub fn resource_for_default(image: &Image, key: &str) -> ConfigResource {
    if uses_placeholder_broker(image, key) {
        PLACEHOLDER_BROKER.clone()
    } else {
        ConfigResource::all_brokers()
    }
}

/// Builds the records that set or remove a cluster default that the controller itself maintains. A
/// default can be stored under the default broker resource or the placeholder broker; the records
/// also delete it from the resource that should not have it.
pub fn records_for_default(
    image: &Image,
    key: &str,
    value: Option<String>,
) -> Vec<VersionedRecord> {
    let target_resource = resource_for_default(image, key);
    let mut records = Vec::new();

    for resource in [PLACEHOLDER_BROKER.clone(), ConfigResource::all_brokers()] {
        let new_value = if resource == target_resource {
            value.clone()
        } else {
            None
        };
        let old_value = image.config(&resource).and_then(|configs| configs.get(key));
        if old_value == new_value.as_deref() {
            continue;
        }

        records.push(config_record(resource.kind, &resource.name, key, new_value));
    }
    records
}

/// The record that sets the config `key` of a resource, or deletes it if `value` is `None`.
pub(in crate::controller) fn config_record(
    kind: i8,
    resource_name: &str,
    key: impl Into<String>,
    value: Option<String>,
) -> VersionedRecord {
    let record = ConfigRecord {
        resource_type: kind,
        resource_name: resource_name.to_owned(),
        name: key.into(),
        value,
        ..ConfigRecord::default()
    };
    Record::Config(record).at(0)
}
