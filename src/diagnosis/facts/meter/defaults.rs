//! What one broker applies where the metadata sets no value.
//!
//! Only the description of the broker itself shows that. The description of a topic lists the
//! broker's value as a synonym of `retention.ms` only if that value has the unit milliseconds, and
//! most brokers set `log.retention.hours`.

use std::collections::BTreeMap;

use kraftd_common::layers::{Layer, Layers, Place};
use kraftd_core::keys::{self, Key, TOPIC_KEYS};

use crate::facts::broker::ConfigDifference;

/// A broker's default for each topic config, by the name of the topic config.
pub(crate) type TopicDefaults = BTreeMap<&'static str, String>;

/// The topic defaults that a broker applies. `described` has its effective configs, without
/// synonyms.
pub(crate) fn of_topics(described: &Layers) -> TopicDefaults {
    from_places(described, |_| true)
}

/// The topic defaults that a broker would apply without any dynamic config. `described` has its
/// configs with their synonyms.
pub(crate) fn of_static_config(described: &Layers) -> TopicDefaults {
    from_places(described, |place| {
        matches!(place, Place::File | Place::Default)
    })
}

/// The topic defaults from the values whose source passes `is_included`.
fn from_places(described: &Layers, is_included: fn(Place) -> bool) -> TopicDefaults {
    let default = |key: &Key| {
        // A topic config without a broker config to fall back on always has Kafka's default.
        if key.fallbacks.is_empty() {
            return key.default.map(str::to_owned);
        }
        first_value(described, key.fallbacks, is_included)
    };

    let defaults = TOPIC_KEYS
        .iter()
        .filter_map(|key| Some((key.name, default(key)?)));
    defaults.collect()
}

/// The value that a broker would apply without the dynamic config in `difference`. `described` has
/// the broker's configs with their synonyms.
pub(super) fn value_without_dynamic_config(
    described: &Layers,
    difference: &ConfigDifference,
) -> Option<String> {
    let name = difference.key.as_str();
    let own_name = [name];
    let mut synonyms = TOPIC_KEYS.iter().map(|key| key.fallbacks);
    let names = synonyms.find(|names| names.first() == Some(&name));

    // The broker can have kept a cluster-wide value too, which its own value hides. A cluster-wide
    // value of the metadata does not count, because the broker lists it even after a refusal.
    let hides_cluster =
        difference.source == Some(Place::Broker) && difference.metadata_value.is_empty();
    first_value(described, names.unwrap_or(&own_name), |place| match place {
        Place::File | Place::Default => true,
        Place::Cluster => hides_cluster,
        Place::Broker | Place::Topic => false,
    })
}

/// The value of the first of `names` that has one, in the unit of the first name.
fn first_value(
    described: &Layers,
    names: &[&str],
    is_included: impl Fn(Place) -> bool,
) -> Option<String> {
    let layer = names.iter().find_map(|name| {
        let mut layers = described.get(*name)?.iter();
        layers.find(|layer| layer.key == *name && is_included(layer.place))
    });
    layer.map(in_milliseconds)
}

/// Converts a value in hours or minutes to milliseconds, and leaves any other value as it is.
fn in_milliseconds(layer: &Layer) -> String {
    let factor = keys::factor(&layer.key);
    match layer.value.trim().parse::<i64>() {
        // Each negative retention means "no limit", but a topic accepts only -1.
        Ok(number) if factor > 1 || layer.key == "log.retention.ms" => {
            number.saturating_mul(factor).max(-1).to_string()
        }
        _ => layer.value.trim().to_owned(),
    }
}
