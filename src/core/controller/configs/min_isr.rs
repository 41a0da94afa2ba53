//! `min.insync.replicas` as the brokers find it: on the topic, else among the dynamic values of the
//! partition's leader, else among those of the cluster, else in the leader's file.

use std::collections::BTreeMap;

use super::topic::Layers;
use crate::image::{ConfigMap, Image, Partition};

pub const KEY: &str = "min.insync.replicas";

/// The values for topics that set none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Defaults {
    cluster: Option<usize>,
    /// Only brokers that differ from `cluster`.
    brokers: BTreeMap<i32, usize>,
    /// Stands for the brokers' files, which are not in the metadata.
    assumed: usize,
    /// Otherwise `assumed` is only Kafka's default.
    is_stated: bool,
}

/// The setting of one topic.
#[derive(Clone, Copy)]
pub struct MinIsr<'a> {
    /// Set on the topic itself.
    pub own: Option<usize>,
    defaults: &'a Defaults,
}

fn number(text: &str) -> Option<usize> {
    text.trim().parse().ok()
}

impl Defaults {
    /// `stated` is the value in the brokers' files, if a flag, the file of this node or the brokers
    /// have given it.
    pub fn new(image: &Image, stated: Option<usize>) -> Self {
        let of = |broker| {
            let mut values = Layers::of_broker(image, broker).lookup(KEY);
            values.find_map(|(_, text)| number(text))
        };
        let cluster = of(None);
        let brokers = image.brokers().keys().filter_map(|id| {
            let value = of(Some(*id)).filter(|it| Some(*it) != cluster)?;
            Some((id.0, value))
        });
        Self {
            cluster,
            brokers: brokers.collect(),
            assumed: stated.unwrap_or(1),
            is_stated: stated.is_some(),
        }
    }

    /// Whether the value of a topic without its own is only a guess.
    pub const fn is_guessed(&self) -> bool {
        self.cluster.is_none() && !self.is_stated
    }

    pub fn stated(&self) -> Option<usize> {
        self.is_stated.then_some(self.assumed)
    }

    /// The value that counts where the metadata has none; `None` if it always has one.
    pub fn assumed(&self) -> Option<usize> {
        self.cluster.is_none().then_some(self.assumed)
    }

    pub fn of_topic(&self, image: &Image, topic: &str) -> MinIsr<'_> {
        self.with_config(image.topic_config(topic))
    }

    /// For a topic with this configuration.
    pub fn with_config(&self, config: Option<&ConfigMap>) -> MinIsr<'_> {
        let own = config.and_then(|it| it.get(KEY));
        MinIsr {
            own: own.and_then(number),
            defaults: self,
        }
    }
}

impl MinIsr<'_> {
    /// `None` if the value is only assumed.
    pub fn known_on_leader(self, leader: i32) -> Option<usize> {
        let defaults = self.defaults;
        let known = self.own.or_else(|| defaults.brokers.get(&leader).copied());
        known.or(defaults.cluster).or_else(|| defaults.stated())
    }

    /// How many replicas must be in sync for a write with `acks=all`.
    pub fn needed(self, partition: Partition<'_>) -> usize {
        self.needed_with(partition.leader(), partition.replicas().len())
    }

    /// [`Self::needed`] with this leader and this number of replicas.
    pub fn needed_with(self, leader: i32, replicas: usize) -> usize {
        let value = self.known_on_leader(leader);
        value.unwrap_or(self.defaults.assumed).min(replicas)
    }

    /// For people.
    pub fn describe(self) -> String {
        let defaults = self.defaults;
        let common = match self.own.or(defaults.cluster) {
            Some(value) => format!("min ISR {value}"),
            None => format!(
                "min ISR is in the brokers' server.properties; assuming {}",
                defaults.assumed
            ),
        };
        let brokers = defaults.brokers.iter().filter(|_| self.own.is_none());
        let brokers = brokers.map(|(id, value)| format!("; {value} where broker {id} leads"));
        common + &String::from_iter(brokers)
    }
}
