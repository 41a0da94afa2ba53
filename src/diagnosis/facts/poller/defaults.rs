//! Computes the defaults that a broker applies to configs that the metadata does not set.
//!
//! The defaults must come from DescribeConfigs for the broker, and not for a topic. For example, a
//! topic's `retention.ms` lists the broker's value as a synonym only if it is set in milliseconds,
//! and most brokers set `log.retention.hours`.

use std::collections::BTreeMap;

use kraftd_common::layers::{Layer, Layers, Place};
use kraftd_core::keys::{self, Key, TOPIC_KEYS};

use crate::facts::broker::ConfigDifference;

/// A broker's default for each topic config, by the name of the topic config.
pub(crate) type TopicDefaults = BTreeMap<&'static str, String>;

/// The topic defaults that a broker applies. `broker_configs` has its effective configs, without
/// synonyms.
pub(crate) fn effective_topic_defaults(broker_configs: &Layers) -> TopicDefaults {
    topic_defaults_from_sources(broker_configs, |_| true)
}

/// The topic defaults that a broker would apply without any dynamic config. `broker_configs` has
/// its configs with their synonyms.
pub(crate) fn static_topic_defaults(broker_configs: &Layers) -> TopicDefaults {
    topic_defaults_from_sources(broker_configs, |place| {
        matches!(place, Place::File | Place::Default)
    })
}

/// Computes the topic defaults from only those broker config values whose source passes
/// `is_included`.
fn topic_defaults_from_sources(
    broker_configs: &Layers,
    is_included: fn(Place) -> bool,
) -> TopicDefaults {
    let default_of = |key: &Key| {
        // A topic config without a broker config to fall back on always has Kafka's default.
        if key.fallbacks.is_empty() {
            return key.default.map(str::to_owned);
        }
        first_value(broker_configs, key.fallbacks, is_included)
    };

    let defaults = TOPIC_KEYS
        .iter()
        .filter_map(|key| Some((key.name, default_of(key)?)));
    defaults.collect()
}

/// The value that a broker would apply if the dynamic config in `difference` were removed.
/// `broker_configs` has the broker's configs with their synonyms.
pub(super) fn value_without_dynamic_config(
    broker_configs: &Layers,
    difference: &ConfigDifference,
) -> Option<String> {
    let name = difference.key.as_str();
    let own_name = [name];
    let mut synonym_lists = TOPIC_KEYS.iter().map(|key| key.fallbacks);
    let synonym_names = synonym_lists.find(|synonym_names| synonym_names.first() == Some(&name));

    // A stale per-broker value may override a cluster-wide value that the broker has also kept, and
    // that would apply next. If the metadata does set a value, ignore the cluster-wide value,
    // because the broker lists it even after rejecting it.
    let may_have_stale_cluster_value =
        difference.source == Some(Place::Broker) && difference.metadata_value.is_empty();
    first_value(
        broker_configs,
        synonym_names.unwrap_or(&own_name),
        |place| match place {
            Place::File | Place::Default => true,
            Place::Cluster => may_have_stale_cluster_value,
            Place::Broker | Place::Topic => false,
        },
    )
}

/// Returns the value of the first config in `names` that has a value from an included source. Hours
/// and minutes are converted to milliseconds.
fn first_value(
    broker_configs: &Layers,
    names: &[&str],
    is_included: impl Fn(Place) -> bool,
) -> Option<String> {
    let layer = names.iter().find_map(|name| {
        let mut layers = broker_configs.get(*name)?.iter();
        layers.find(|layer| layer.key == *name && is_included(layer.place))
    });
    layer.map(in_milliseconds)
}

/// Converts a value in hours or minutes to milliseconds, and leaves any other value as it is.
fn in_milliseconds(layer: &Layer) -> String {
    let factor = keys::factor(&layer.key);
    match layer.value.trim().parse::<i64>() {
        // Any negative retention of a broker means "no limit". Return -1 for it, the only negative
        // value that a topic accepts.
        Ok(number) if factor > 1 || layer.key == "log.retention.ms" => {
            number.saturating_mul(factor).max(-1).to_string()
        }
        _ => layer.value.trim().to_owned(),
    }
}
