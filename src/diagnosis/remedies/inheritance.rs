//! Whether setting or removing a config can erase messages, if the config is otherwise inherited
//! from the brokers' default.
//!
//! Each broker has a default of its own, and only the broker knows the one in its static config.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::layers::Layers;
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::keys::{self, Key, TOPIC};
use kraftd_core::types::NodeId;

use super::retention::{UNLIMITED, may_erase, parse_limit, topic_key, unlimited_value};
use crate::facts::meter::defaults::{self, TopicDefaults};

/// The defaults for topics that brokers have reported.
#[derive(Debug, Default)]
pub struct ReportedDefaults {
    brokers: BTreeMap<NodeId, BrokerDefaults>,
}

/// The defaults for topic configs that one broker has reported.
#[derive(Debug)]
struct BrokerDefaults {
    /// The defaults that the broker applies.
    effective: TopicDefaults,
    /// The defaults that the broker would apply without any dynamic config.
    of_static_config: TopicDefaults,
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
    present: Option<&'a str>,
    /// The default of each broker that applies the config. Empty if the resource has its own value
    /// both before and after the edit, or if the config has no broker default.
    inherited: Vec<InheritedValue<'a>>,
}

/// What a broker applies while the edited resource has no value.
#[derive(Clone, Copy, Debug)]
enum InheritedValue<'a> {
    /// The broker has reported this value.
    Reported(&'a str),
    /// The broker has not reported a usable value, so this is the dynamic default in the metadata,
    /// or else Kafka's default. No command may rely on it.
    Assumed(&'a str),
}

impl<'a> InheritedValue<'a> {
    const fn reported(self) -> Option<&'a str> {
        match self {
            Self::Reported(value) => Some(value),
            Self::Assumed(_) => None,
        }
    }

    /// The value, whether it is reported or only assumed.
    const fn likely(self) -> &'a str {
        match self {
            Self::Reported(value) | Self::Assumed(value) => value,
        }
    }
}

impl ConfigEdit<'_> {
    /// The name of the corresponding topic config.
    pub fn topic_key(&self) -> &str {
        topic_key(self.key)
    }

    /// The brokers that apply the edited config. A broker that is down counts if it has a replica,
    /// because it can return.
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
        let registered = image.brokers().values();
        let concerned = registered.filter(|broker| broker.is_active() || has_replica(broker.id));
        concerned.map(|broker| broker.id).collect()
    }
}

impl ReportedDefaults {
    /// Records the defaults of a broker from two DescribeConfigs responses. Only the one with
    /// synonyms has the static config, and only the other shows whether the broker has accepted its
    /// dynamic configs.
    pub fn add(&mut self, broker: NodeId, effective: &Layers, with_synonyms: &Layers) {
        let reported = BrokerDefaults {
            effective: defaults::of_topics(effective),
            of_static_config: defaults::of_static_config(with_synonyms),
        };
        self.brokers.insert(broker, reported);
    }

    /// Finds the values that apply before and after `edit`.
    pub fn effect_of<'a>(&'a self, image: &'a Image, edit: ConfigEdit<'a>) -> EditEffect<'a> {
        let present = image
            .config(edit.resource)
            .and_then(|configs| configs.get(edit.key));
        let mut inherited = Vec::new();

        // A default matters only if the resource lacks its own value before or after the edit.
        if (present.is_none() || edit.value.is_none())
            && let Some(key) = keys::find_in(TOPIC, edit.topic_key())
            && !key.fallbacks.is_empty()
        {
            for broker in edit.brokers(image) {
                inherited.push(self.inherited_value(image, edit.resource, key, broker));
            }
            // Without any broker, nothing is known about the brokers that will join later.
            if inherited.is_empty() {
                inherited.push(InheritedValue::Assumed(key.default.unwrap_or_default()));
            }
        }

        EditEffect {
            edit,
            present,
            inherited,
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
        // Of the synonyms of a config, only the first can be dynamic.
        let dynamic = |owner| image.config(&owner)?.get(key.fallbacks.first()?);
        let of_cluster = dynamic(ConfigResource::all_brokers());
        let of_broker = dynamic(ConfigResource::broker(broker)).or(of_cluster);
        let inherited_dynamic = if resource.kind == TOPIC {
            of_broker
        } else if *resource == ConfigResource::all_brokers() {
            None
        } else {
            of_cluster
        };

        let reported = self.brokers.get(&broker).and_then(|reported| {
            let effective = reported.effective.get(key.name)?;
            let of_static_config = reported.of_static_config.get(key.name)?.as_str();

            // A broker that lags, or that has rejected its dynamic configs, can switch to another
            // value at any time.
            let follows_metadata = of_broker.unwrap_or(of_static_config).trim() == effective;
            follows_metadata.then(|| inherited_dynamic.unwrap_or(of_static_config))
        });
        let assumed = inherited_dynamic.or(key.default).unwrap_or_default();
        reported.map_or(InheritedValue::Assumed(assumed), InheritedValue::Reported)
    }
}

impl EditEffect<'_> {
    /// Whether the edit can erase messages. It cannot only if every broker is known to keep at
    /// least as many messages afterwards.
    pub fn may_erase(&self) -> bool {
        let ConfigEdit { key, value, .. } = self.edit;
        if self.inherited.is_empty() {
            return may_erase(key, self.present, value);
        }

        let mut defaults = self.inherited.iter().map(|inherited| inherited.reported());
        defaults.any(|default| may_erase(key, self.present.or(default), value.or(default)))
    }

    /// Whether the effect depends on a default that a broker has not reported.
    pub fn lacks_report(&self) -> bool {
        let mut defaults = self.inherited.iter();
        defaults.any(|inherited| inherited.reported().is_none())
    }

    /// The highest retention limit that any broker is likely to apply after the edit.
    pub fn longest_limit(&self) -> Option<i64> {
        self.likely_limits(self.edit.value).into_iter().max()
    }

    /// A safe value with which to raise a limit that is too short: no broker keeps fewer messages
    /// with it than before or after the edit. `None` if the edit would not raise the limit at any
    /// broker.
    ///
    /// `coming_default` is a limit that other edits are about to give the brokers.
    pub fn longer_value(&self, coming_default: Option<i64>) -> Option<i64> {
        let unlimited = unlimited_value(self.edit.key)?;
        let before = self.likely_limits(self.present);
        let wanted = self.longest_limit().max(coming_default)?;
        if before.iter().all(|present| *present >= wanted) {
            return None;
        }

        let longest = before.into_iter().fold(wanted, i64::max);
        if unlimited == UNLIMITED && (self.lacks_report() || longest == i64::MAX) {
            return Some(UNLIMITED);
        }

        // The limits of compaction have no value for "unlimited", and a broker adds them to
        // timestamps, which the largest number would overflow. So they get the likely default,
        // which is safe only in place of a known value.
        let is_present_known = self.present.is_some() || !self.lacks_report();
        is_present_known.then_some(longest)
    }

    /// The limits that the brokers are likely to apply if the resource has this value.
    fn likely_limits(&self, value: Option<&str>) -> Vec<i64> {
        if let Some(value) = value {
            return Vec::from_iter(parse_limit(value));
        }
        let defaults = self.inherited.iter().map(|inherited| inherited.likely());
        defaults.filter_map(parse_limit).collect()
    }
}
