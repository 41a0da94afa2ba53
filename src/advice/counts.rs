//! Counts over all partitions. An update reads only the topics that changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use super::condition::{ByCondition, Condition};
use super::layout::{Layout, Weakness};
use super::survey::{LISTED_MAX, Scope, Survey};
use crate::controller::configs::min_isr::{Defaults, MinIsr};
use crate::image::{Broker, Image, TopicRef, configs};
use crate::types::Uuid;

/// The counts of one image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counts {
    image: Image,
    pub default_min_isr: Defaults,
    total: ByCondition,
    /// Only topics that need attention.
    pub topics: BTreeMap<String, ByCondition>,
    /// Only brokers with replicas, registered or not.
    pub brokers: BTreeMap<i32, Load>,
    layout: Layout,
    /// The topics with each weakness that occurs.
    pub(super) weaknesses: BTreeMap<Weakness, BTreeSet<Box<str>>>,
    /// Computed on demand, and kept until a topic or a broker changes.
    survey: OnceLock<Survey>,
}

/// The partitions of a broker.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Load {
    pub leaders: usize,
    /// Partitions of which it is the first replica.
    pub preferred: usize,
    /// Those of them that another broker leads, although this one is in sync.
    pub displaced: usize,
    by_directory: BTreeMap<Uuid, usize>,
}

impl Load {
    pub fn replicas(&self) -> usize {
        self.by_directory.values().sum()
    }

    pub fn offline_directories(&self, broker: &Broker) -> usize {
        self.by_directory
            .keys()
            .filter(|id| !broker.has_online_dir(**id))
            .count()
    }
}

impl Counts {
    pub const fn image(&self) -> &Image {
        &self.image
    }

    /// Reads only the topics that need attention.
    pub(super) fn survey(&self, scope: Scope<'_>, limit: usize) -> Survey {
        let names = self.topics.keys();
        let names = names.filter(|name| !matches!(scope, Scope::Topic(only) if only != *name));
        let topics = names.filter_map(|name| self.image.topic_by_name(name));
        Survey::of(&self.image, topics, &self.default_min_isr, scope, limit)
    }

    pub(super) fn cached_survey(&self) -> &Survey {
        self.survey
            .get_or_init(|| self.survey(Scope::Cluster, LISTED_MAX))
    }

    pub const fn of(&self, condition: Condition) -> usize {
        self.total[condition as usize]
    }

    pub fn min_isr(&self, topic: &str) -> MinIsr<'_> {
        self.default_min_isr.of_topic(&self.image, topic)
    }

    /// Makes these the counts of `image`.
    pub fn update(&mut self, image: &Image, default_min_isr: Defaults) {
        let layout = Layout::new(image);
        if default_min_isr != self.default_min_isr
            || layout != self.layout
            || self.image.topic_count() == 0
        {
            *self = Self {
                image: image.clone(),
                default_min_isr,
                layout,
                ..Self::default()
            };
            return self.count(image.topics_unordered(), 1);
        }
        let before = self.image.clone();
        let diff = before.diff(image);
        let keys = diff.configs.iter().map(|change| change.key);
        let configured = keys.filter(|it| it.kind == configs::TOPIC);
        let mut changed: BTreeSet<&str> = configured.map(|it| it.name).collect();
        changed.extend(diff.topics.iter().map(|change| change.name));
        if !changed.is_empty() || before.brokers() != image.brokers() {
            self.survey.take();
        }
        for (image, sign) in [(&before, -1), (image, 1)] {
            self.image = image.clone();
            self.count(
                changed.iter().filter_map(|name| image.topic_by_name(name)),
                sign,
            );
        }
        self.weaknesses.retain(|_, topics| !topics.is_empty());
        self.brokers.retain(|_, load| {
            load.by_directory.retain(|_, replicas| *replicas > 0);
            !load.by_directory.is_empty()
        });
    }

    /// Adds topics (`sign` 1) or removes them (-1).
    fn count<'a>(&mut self, topics: impl Iterator<Item = TopicRef<'a>>, sign: isize) {
        // Each replica is a search, and a sorted list is faster than the map.
        let mut loads = Vec::from_iter(std::mem::take(&mut self.brokers));
        topics.for_each(|topic| self.count_topic(topic, &mut loads, sign));
        self.brokers = loads.into_iter().collect();
    }

    fn count_topic(&mut self, topic: TopicRef<'_>, loads: &mut Vec<(i32, Load)>, sign: isize) {
        let step = |count: &mut usize| *count = count.saturating_add_signed(sign);
        let config = self.image.topic_config(topic.name());
        let min_isr = self.default_min_isr.with_config(config);
        let mut own = ByCondition::default();
        for (_, partition) in topic.partitions() {
            for condition in Condition::ALL {
                if condition.applies(partition, min_isr) {
                    own[condition as usize] += 1;
                    step(&mut self.total[condition as usize]);
                }
            }
            for (broker, directory) in partition.replicas().iter().zip(partition.directories()) {
                let at = loads
                    .binary_search_by_key(broker, |it| it.0)
                    .unwrap_or_else(|at| {
                        loads.insert(at, (*broker, Load::default()));
                        at
                    });
                let load = &mut loads[at].1;
                step(load.by_directory.entry(*directory).or_default());
                if *broker == partition.leader() {
                    step(&mut load.leaders);
                }
                if partition.replicas().first() == Some(broker) {
                    step(&mut load.preferred);
                    let leader = partition.leader();
                    if leader >= 0 && leader != *broker && partition.isr().contains(broker) {
                        step(&mut load.displaced);
                    }
                }
            }
        }
        for weakness in self.layout.weaknesses(topic, config, min_isr) {
            let topics = self.weaknesses.entry(weakness).or_default();
            match sign < 0 {
                true => topics.remove(topic.name()),
                false => topics.insert(topic.name().into()),
            };
        }
        if sign < 0 {
            self.topics.remove(topic.name());
        } else if own != ByCondition::default() {
            self.topics.insert(topic.name().to_owned(), own);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::configs::min_isr::KEY as MIN_ISR;
    use crate::records::{
        ConfigRecord, PartitionRecord, Record, RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
    };
    use crate::types::Offset;

    const TOPIC_ID: Uuid = Uuid::from_u128(777);

    fn partition(partition_id: i32, leader: i32, isr: &[i32], adding: &[i32]) -> Record {
        Record::from(PartitionRecord {
            topic_id: TOPIC_ID,
            partition_id,
            leader,
            replicas: [1, 2, 3][..].into(),
            isr: isr.into(),
            adding_replicas: adding.into(),
            leader_epoch: 0,
            partition_epoch: 0,
            ..PartitionRecord::default()
        })
    }

    fn min_isr(resource_type: i8, name: &str, value: &str) -> Record {
        Record::from(ConfigRecord {
            resource_type,
            resource_name: name.into(),
            name: MIN_ISR.into(),
            value: Some(value.into()),
            ..ConfigRecord::default()
        })
    }

    fn topic() -> Record {
        Record::from(TopicRecord {
            name: "a".into(),
            topic_id: TOPIC_ID,
            ..TopicRecord::default()
        })
    }

    #[test]
    fn minimum_comes_from_topic_leader_cluster_or_an_assumption() {
        let broker = RegisterBrokerRecord {
            broker_id: 2,
            ..RegisterBrokerRecord::default()
        };
        let assumed = "min ISR is in the brokers' files; assuming 1";
        let (mut image, mut counts) = (Image::empty(), Counts::default());
        for (record, below, text) in [
            (topic(), 0, assumed),
            (broker.into(), 0, assumed),
            (partition(0, 2, &[2, 3], &[]), 0, assumed),
            // One replica, which a reassignment is copying.
            (partition(1, 1, &[1], &[2, 3]), 0, assumed),
            (min_isr(configs::BROKER, "", "2"), 1, "min ISR 2"),
            (
                min_isr(configs::BROKER, "2", "3"),
                2,
                "min ISR 2; 3 where broker 2 leads",
            ),
            (min_isr(configs::TOPIC, "a", "1"), 0, "min ISR 1"),
            (min_isr(configs::TOPIC, "a", "9"), 2, "min ISR 9"),
            (partition(0, 2, &[1, 2, 3], &[]), 1, "min ISR 9"),
        ] {
            image.replay(&record, Offset::ZERO).unwrap();
            counts.update(&image, Defaults::new(&image, &BTreeMap::new()));
            assert_eq!(counts.of(Condition::UnderMinIsr), below, "{record:?}");
            assert_eq!(counts.min_isr("a").describe(), text);
        }
    }

    #[test]
    fn updated_counts_equal_fresh_ones() {
        let file = BTreeMap::from([(MIN_ISR.to_owned(), "2".to_owned())]);
        let remove = RemoveTopicRecord {
            topic_id: TOPIC_ID,
            ..RemoveTopicRecord::default()
        };
        let (mut image, mut counts) = (Image::empty(), Counts::default());
        for (record, total, leaders) in [
            (topic(), [0, 0, 0, 0], 0),
            (partition(0, 1, &[1, 2], &[]), [0, 0, 1, 0], 1),
            (partition(1, 1, &[1, 2], &[3]), [0, 0, 1, 1], 2),
            (min_isr(configs::TOPIC, "a", "3"), [0, 2, 1, 1], 2),
            (partition(0, -1, &[1], &[]), [1, 1, 0, 1], 1),
            (remove.into(), [0, 0, 0, 0], 0),
        ] {
            image.replay(&record, Offset::ZERO).unwrap();
            counts.update(&image, Defaults::new(&image, &file));
            assert_eq!(counts.total, total, "{record:?}");
            assert_eq!(counts.brokers.get(&1).map_or(0, |it| it.leaders), leaders);
            let mut fresh = Counts::default();
            fresh.update(&image, Defaults::new(&image, &file));
            assert_eq!(counts, fresh);
        }
    }
}
