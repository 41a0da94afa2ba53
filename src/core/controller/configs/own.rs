//! The kraftd-specific dynamic configs. Brokers and the Java controller store them, but ignore
//! them.

use super::places::cluster_default;
pub use super::places::{
    KRAFTD_CONFIG_PREFIX, PLACEHOLDER_BROKER, records_for_default, resource_for_default,
    uses_placeholder_broker,
};
use super::topic::Layers;
use crate::controller::Settings;
use crate::image::Image;
use crate::keys::{
    AUDIT_RECORDS, BROKER_PARTITIONS_MAX, DEMOTED, LEADERSHIP, PARTITIONS_MAX, PROTECTED_TOPICS,
    SICK_ACTION,
};

/// The configs that are enforced only while the active controller is kraftd. They have no effect
/// while a Java controller leads.
pub const LEADER_ENFORCED_CONFIGS: [&str; 6] = [
    AUDIT_RECORDS,
    DEMOTED,
    PROTECTED_TOPICS,
    PARTITIONS_MAX,
    BROKER_PARTITIONS_MAX,
    SICK_ACTION,
];

/// The effective `kraftd.leadership` of this node, and the value in its `server.properties` if that
/// differs.
pub fn leadership<'a>(image: &'a Image, settings: &'a Settings) -> (&'a str, Option<&'a str>) {
    let mut values = Layers::usable(image, settings).lookup(LEADERSHIP);
    let effective_value = values.next().map_or("normal", |(_, value)| value.trim());
    let static_value = settings
        .static_configs
        .get(LEADERSHIP)
        .map(|value| value.trim());
    (
        effective_value,
        static_value.filter(|value| *value != effective_value),
    )
}

/// The cluster default of a config as it is stored, even if the value is invalid.
pub fn stored_default<'a>(image: &'a Image, key: &str) -> Option<&'a str> {
    cluster_default(image, key).map(str::trim)
}
