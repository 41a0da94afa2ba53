//! Where the metadata has kraftd's own defaults.
//!
//! Brokers mask keys that they do not know, and `kafka-configs.sh` of Kafka 3.9 changes no resource
//! with a masked key. So beside such brokers, the controller stores these defaults [`APART`].

use std::sync::LazyLock;

use super::releases::has_kafka_3;
use crate::image::{ConfigResource, Image};
use crate::keys::{self, LEADERSHIP, Mode};
use crate::records::{ConfigRecord, Record, VersionedRecord};
use crate::types::NodeId;

pub const PREFIX: &str = "kraftd.";

/// The configuration of a broker that does not exist. Java keeps it like that of a retired broker,
/// and needs a number as its name. The id is in logs and snapshots, so it must not change.
pub static APART: LazyLock<ConfigResource> =
    LazyLock::new(|| ConfigResource::broker(NodeId(i32::MAX)));

/// The default of all brokers for any key. kraftd never leaves a key in both places, so the usual
/// place then has the newer value, from Java's controller.
pub(super) fn default<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    let usual = image.config(&ConfigResource::all_brokers());
    usual
        .and_then(|it| it.get(key))
        .or_else(|| apart(image, key))
}

pub(super) fn apart<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    key.starts_with(PREFIX)
        .then(|| image.config(&APART)?.get(key))?
}

/// The defaults of all brokers from both places.
pub(super) fn defaults(image: &Image) -> impl Iterator<Item = (&str, &str)> {
    let usual = image.config(&ConfigResource::all_brokers());
    let apart = image.config(&APART).into_iter().flat_map(|it| it.iter());
    let apart = apart.filter(move |(key, _)| {
        key.starts_with(PREFIX) && usual.is_none_or(|it| it.get(key).is_none())
    });
    usual.into_iter().flat_map(|it| it.iter()).chain(apart)
}

/// Whether the next value of this default goes [`APART`]. Java's controller cannot remove a key
/// there, which rules out `kraftd.leadership`: that key also counts while Java leads.
pub fn is_apart(image: &Image, key: &str) -> bool {
    let is_movable = key.starts_with(PREFIX)
        && key != LEADERSHIP
        && keys::find(key).is_some_and(|it| it.mode != Mode::ReadOnly);
    apart(image, key).is_some() || (is_movable && has_kafka_3(image))
}

/// The resource that gets the next value of this default.
pub fn place(image: &Image, key: &str) -> ConfigResource {
    match is_apart(image, key) {
        true => APART.clone(),
        false => ConfigResource::all_brokers(),
    }
}

/// The records that set or remove a default which the controller keeps for itself.
pub fn store(image: &Image, key: &str, value: Option<String>) -> Vec<VersionedRecord> {
    let change = |resource: ConfigResource| {
        let value = value.clone().filter(|_| resource == place(image, key));
        let old = image.config(&resource).and_then(|it| it.get(key));
        (old != value.as_deref()).then(|| ConfigRecord {
            resource_type: keys::BROKER,
            resource_name: resource.name.to_string(),
            name: key.to_owned(),
            value,
            ..ConfigRecord::default()
        })
    };
    let changes = [APART.clone(), ConfigResource::all_brokers()]
        .into_iter()
        .filter_map(change);
    changes.map(|it| Record::Config(it).at(0)).collect()
}
