//! Whether setting or removing a config can erase messages. That can depend on the brokers'
//! default, which applies while the config is not set.
//!
//! Each broker can have a different default. A default in a broker's static config is not in the
//! metadata, so only that broker can report it.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::layers::Layers;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::{self, Key, TOPIC};
use kraftd_core::types::NodeId;

use super::retention::{may_erase, parse_limit, topic_key, unlimited_value};
use crate::facts::poller::defaults::{self, TopicDefaults};

/// The defaults for topics that brokers have reported.
#[derive(Debug, Default)]
pub struct ReportedDefaults {
    brokers: BTreeMap<NodeId, BrokerDefaults>,
}

/// The defaults for topic configs that one broker has reported.
#[derive(Debug)]
struct BrokerDefaults {
    /// The defaults that the broker applies.
    effective_defaults: TopicDefaults,
    /// The defaults that the broker would apply without any dynamic config.
    static_defaults: TopicDefaults,
}

/// A change of one config of a topic, of a broker, or of all brokers.
#[derive(Clone, Copy, Debug)]
pub struct ConfigEdit<'a> {
    pub resource: &'a ConfigResource,
    pub key: &'a str,
    /// The new value. `None` removes the config.
    pub value: Option<&'a str>,
}

/// The values that apply before and after a [`ConfigEdit`].
#[derive(Debug)]
pub struct EditEffect<'a> {
    edit: ConfigEdit<'a>,
    /// The value that the edited resource itself has before the edit.
    current_value: Option<&'a str>,
    /// For each broker that applies the config, the default that it would inherit. Empty if the
    /// resource has its own value both before and after the edit, or if the config has no broker
    /// default.
    inherited_values: Vec<InheritedValue<'a>>,
}

/// The value that a broker applies for a config while the edited resource does not set that config.
#[derive(Clone, Copy, Debug)]
enum InheritedValue<'a> {
    /// The broker has reported this value.
    Reported(&'a str),
    /// The broker has not reported a usable value, so this is the dynamic default in the metadata.
    /// The broker may have rejected it, so it cannot show that an edit is safe.
    Dynamic(&'a str),
    /// The value is in the broker's static config, which the broker has not reported.
    Unknown,
}

impl<'a> InheritedValue<'a> {
    const fn reported_value(self) -> Option<&'a str> {
        match self {
            Self::Reported(value) => Some(value),
            Self::Dynamic(_) | Self::Unknown => None,
        }
    }

    /// The value, if the broker or the metadata states it.
    const fn likely_value(self) -> Option<&'a str> {
        match self {
            Self::Reported(value) | Self::Dynamic(value) => Some(value),
            Self::Unknown => None,
        }
    }
}

impl ConfigEdit<'_> {
    /// The name of the corresponding topic config.
    pub fn topic_key(&self) -> &str {
        topic_key(self.key)
    }

    /// The brokers that apply the edited config. A broker that is down is included if it has a
    /// replica, because it can return.
    fn brokers(&self, image: &Image) -> BTreeSet<NodeId> {
        let name = &self.resource.name;
        if self.resource.kind == TOPIC {
            let topic = image.topic_by_name(name);
            let partitions = topic.iter().flat_map(|topic| topic.partitions());
            let replicas = partitions.flat_map(|(_, state)| state.replicas().to_vec());
            return replicas.map(NodeId).collect();
        }
        if let Ok(id) = name.parse() {
            return BTreeSet::from([NodeId(id)]);
        }

        let has_replica = |id| image.partitions_with_replica(id).next().is_some();
        let registered_brokers = image.brokers().values();
        let affected_brokers =
            registered_brokers.filter(|broker| broker.is_active() || has_replica(broker.id));
        affected_brokers.map(|broker| broker.id).collect()
    }
}

impl ReportedDefaults {
    /// Records the defaults of a broker from two DescribeConfigs responses. Only the response
    /// `with_synonyms` shows the static config. Only the `effective` response shows whether the
    /// broker has accepted its dynamic configs.
    pub fn add(&mut self, broker: NodeId, effective: &Layers, with_synonyms: &Layers) {
        let broker_defaults = BrokerDefaults {
            effective_defaults: defaults::effective_topic_defaults(effective),
            static_defaults: defaults::static_topic_defaults(with_synonyms),
        };
        self.brokers.insert(broker, broker_defaults);
    }

    /// Finds the values that apply before and after `edit`.
    pub fn effect_of<'a>(&'a self, image: &'a Image, edit: ConfigEdit<'a>) -> EditEffect<'a> {
        let current_value = image
            .config(edit.resource)
            .and_then(|configs| configs.get(edit.key));
        let mut inherited_values = Vec::new();

        // A default matters only if the resource lacks its own value before or after the edit.
        if (current_value.is_none() || edit.value.is_none())
            && let Some(key) = keys::find_in(TOPIC, edit.topic_key())
            && !key.fallbacks.is_empty()
        {
            for broker in edit.brokers(image) {
                inherited_values.push(self.inherited_value(image, edit.resource, key, broker));
            }
            // No broker applies the config yet, and those that will join later are unknown.
            if inherited_values.is_empty() {
                inherited_values.push(InheritedValue::Unknown);
            }
        }

        EditEffect {
            edit,
            current_value,
            inherited_values,
        }
    }

    /// The value of `key` that `broker` applies while `resource` does not set it.
    fn inherited_value<'a>(
        &'a self,
        image: &'a Image,
        resource: &ConfigResource,
        key: &Key,
        broker: NodeId,
    ) -> InheritedValue<'a> {
        // Of the broker configs that give a topic config its default, only the first can be set
        // dynamically.
        let dynamic_value_of = |owner| image.config(&owner)?.get(key.fallbacks.first()?);
        let cluster_value = dynamic_value_of(ConfigResource::all_brokers());
        let broker_value = dynamic_value_of(ConfigResource::broker(broker)).or(cluster_value);
        let dynamic_default = if resource.kind == TOPIC {
            broker_value
        } else if *resource == ConfigResource::all_brokers() {
            None
        } else {
            cluster_value
        };

        let reported_value = self.brokers.get(&broker).and_then(|defaults| {
            let effective_value = defaults.effective_defaults.get(key.name)?;
            let static_value = defaults.static_defaults.get(key.name)?.as_str();

            // Trust the broker's report only if its effective value matches the metadata. A broker
            // that lags, or that has rejected its dynamic configs, can switch to another value at
            // any time.
            let follows_metadata = broker_value.unwrap_or(static_value).trim() == effective_value;
            follows_metadata.then(|| dynamic_default.unwrap_or(static_value))
        });
        match (reported_value, dynamic_default) {
            (Some(value), _) => InheritedValue::Reported(value),
            (None, Some(value)) => InheritedValue::Dynamic(value),
            (None, None) => InheritedValue::Unknown,
        }
    }
}

impl EditEffect<'_> {
    /// Whether the edit can erase messages. The result is false only if every broker is known to
    /// keep at least as many messages after the edit as before.
    pub fn may_erase(&self) -> bool {
        let ConfigEdit { key, value, .. } = self.edit;
        if self.inherited_values.is_empty() {
            return may_erase(key, self.current_value, value);
        }

        let mut defaults = self
            .inherited_values
            .iter()
            .map(|inherited| inherited.reported_value());
        defaults.any(|default| may_erase(key, self.current_value.or(default), value.or(default)))
    }

    /// Whether the effect depends on a default that a broker has not reported.
    pub fn depends_on_unreported_default(&self) -> bool {
        let mut defaults = self.inherited_values.iter();
        defaults.any(|inherited| inherited.reported_value().is_none())
    }

    /// The highest retention limit that any broker is likely to apply after the edit.
    pub fn longest_limit(&self) -> Option<i64> {
        self.likely_limits(self.edit.value).into_iter().max()
    }

    /// A value that raises the retention limit without any risk: with it, each broker keeps at
    /// least as many messages as it does before the edit or would after it. `None` if the edit
    /// would not raise the limit at any broker, or if no value is known to be safe. The value is
    /// always one that has applied to the resource, and never a guess.
    ///
    /// `upcoming_default` is a limit that other edits are about to set as the brokers' default.
    pub fn safe_longer_limit(&self, upcoming_default: Option<i64>) -> Option<i64> {
        let unlimited_limit = unlimited_value(self.edit.key)?;
        let current_limits = self.likely_limits(self.current_value);
        let wanted_limit = self.longest_limit().max(upcoming_default)?;
        if current_limits.iter().all(|limit| *limit >= wanted_limit) {
            return None;
        }

        // An unknown present limit may be longer than any value that kraftd could choose.
        let is_present_known =
            self.current_value.is_some() || !self.depends_on_unreported_default();
        let longest_limit = current_limits.into_iter().fold(wanted_limit, i64::max);
        if longest_limit == i64::MAX {
            return Some(unlimited_limit);
        }
        is_present_known.then_some(longest_limit)
    }

    /// The retention limits that the brokers are likely to apply if the resource has `value`. With
    /// `None`, these are the brokers' defaults.
    fn likely_limits(&self, value: Option<&str>) -> Vec<i64> {
        if let Some(value) = value {
            return Vec::from_iter(parse_limit(value));
        }
        let defaults = self
            .inherited_values
            .iter()
            .filter_map(|inherited| inherited.likely_value());
        defaults.filter_map(parse_limit).collect()
    }
}
