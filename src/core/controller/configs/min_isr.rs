//! The effective `min.insync.replicas`, as a broker resolves it. The topic's config comes first,
//! then the dynamic config of the partition's leader, then the cluster default, and last the
//! leader's `server.properties`.

use std::collections::BTreeMap;

use super::topic::Layers;
use crate::image::{ConfigMap, Image, Partition};
use crate::keys::MIN_ISR;

/// The `min.insync.replicas` of the topics that do not set it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MinIsrDefaults {
    /// The dynamic default for all brokers.
    cluster_default: Option<usize>,
    /// The dynamic values by broker id, only for brokers whose value differs from the cluster
    /// default.
    broker_overrides: BTreeMap<i32, usize>,
    /// The value that is assumed for the brokers' `server.properties`, which is not in the
    /// metadata.
    assumed_static_value: usize,
    /// Whether the assumed value comes from a command-line flag, this node's config or the brokers.
    /// If not, it is only Kafka's default.
    is_static_value_known: bool,
}

/// The `min.insync.replicas` of one topic.
#[derive(Clone, Copy)]
pub struct MinIsr<'a> {
    /// The value in the topic's config, which overrides all defaults.
    pub topic_override: Option<usize>,
    defaults: &'a MinIsrDefaults,
}

fn parse_count(text: &str) -> Option<usize> {
    text.trim().parse().ok()
}

impl MinIsrDefaults {
    /// Reads the dynamic defaults from the image. `static_value` is the value in the brokers'
    /// `server.properties`, if it is known from a command-line flag, this node's config or the
    /// brokers.
    pub fn new(image: &Image, static_value: Option<usize>) -> Self {
        let dynamic_value = |broker| {
            let mut values = Layers::of_broker(image, broker).lookup(MIN_ISR);
            values.find_map(|(_, text)| parse_count(text))
        };

        let cluster_default = dynamic_value(None);
        let broker_overrides = image.brokers().keys().filter_map(|id| {
            let value = dynamic_value(Some(*id)).filter(|value| Some(*value) != cluster_default)?;
            Some((id.0, value))
        });

        Self {
            cluster_default,
            broker_overrides: broker_overrides.collect(),
            assumed_static_value: static_value.unwrap_or(1),
            is_static_value_known: static_value.is_some(),
        }
    }

    /// Whether the default is only a guess: the metadata has no cluster default, and the value in
    /// the brokers' `server.properties` is unknown.
    pub const fn is_guessed(&self) -> bool {
        self.cluster_default.is_none() && !self.is_static_value_known
    }

    /// The value in the brokers' `server.properties`, if it is known.
    pub fn static_value(&self) -> Option<usize> {
        self.is_static_value_known
            .then_some(self.assumed_static_value)
    }

    /// The value that is assumed for the brokers' `server.properties`. `None` if there is a cluster
    /// default, which overrides that value.
    pub fn assumed_static_value(&self) -> Option<usize> {
        self.cluster_default
            .is_none()
            .then_some(self.assumed_static_value)
    }

    /// The `min.insync.replicas` of the topic with this name.
    pub fn of_topic(&self, image: &Image, topic: &str) -> MinIsr<'_> {
        self.with_config(image.topic_config(topic))
    }

    /// The `min.insync.replicas` of a topic with this config.
    pub fn with_config(&self, config: Option<&ConfigMap>) -> MinIsr<'_> {
        let topic_value = config.and_then(|config| config.get(MIN_ISR));
        MinIsr {
            topic_override: topic_value.and_then(parse_count),
            defaults: self,
        }
    }
}

impl MinIsr<'_> {
    /// The effective value while the broker `leader` leads the partition. `None` if it depends on
    /// the brokers' `server.properties`, and that value is unknown.
    pub fn known_value_with_leader(self, leader: i32) -> Option<usize> {
        let defaults = self.defaults;
        let topic_or_broker_value = self
            .topic_override
            .or_else(|| defaults.broker_overrides.get(&leader).copied());
        topic_or_broker_value
            .or(defaults.cluster_default)
            .or_else(|| defaults.static_value())
    }

    /// How many replicas must be in sync for a write with `acks=all`.
    pub fn required_isr_size(self, partition: Partition<'_>) -> usize {
        self.required_isr_size_with(partition.leader(), partition.replicas().len())
    }

    /// How many in-sync replicas a write with `acks=all` would need with this leader. As on a
    /// broker, the value is capped at `replica_count`.
    pub fn required_isr_size_with(self, leader: i32, replica_count: usize) -> usize {
        let value = self.known_value_with_leader(leader);
        value
            .unwrap_or(self.defaults.assumed_static_value)
            .min(replica_count)
    }

    /// Describes the value for an operator, and lists the brokers that override it.
    pub fn describe(self) -> String {
        let defaults = self.defaults;
        let base_text = match self.topic_override.or(defaults.cluster_default) {
            Some(value) => format!("min ISR {value}"),
            None => format!(
                "min ISR is in the brokers' server.properties; assuming {}",
                defaults.assumed_static_value
            ),
        };
        if self.topic_override.is_some() {
            return base_text;
        }

        let broker_override_texts = defaults
            .broker_overrides
            .iter()
            .map(|(id, value)| format!("; {value} where broker {id} leads"));
        base_text + &String::from_iter(broker_override_texts)
    }
}
