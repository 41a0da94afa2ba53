//! Counts over all partitions. An update reads only the topics that changed.

use std::collections::{BTreeMap, BTreeSet};

use super::min_isr::{Defaults, KEY as MIN_ISR, MinIsr};
use crate::image::{Broker, Image, Partition, TopicRef, configs};
use crate::types::Uuid;

/// A state in which a partition needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Offline,
    UnderMinIsr,
    UnderReplicated,
    Reassigning,
}

impl Condition {
    /// The worst first.
    pub(super) const ALL: [Self; 4] = [
        Self::Offline,
        Self::UnderMinIsr,
        Self::UnderReplicated,
        Self::Reassigning,
    ];

    /// The name in URLs, JSON and labels.
    pub(super) const fn key(self) -> &'static str {
        ["offline", "underMinIsr", "underReplicated", "reassigning"][self as usize]
    }

    pub(super) const fn label(self) -> &'static str {
        [
            "offline",
            "below min ISR",
            "under-replicated",
            "being reassigned",
        ][self as usize]
    }

    /// As on the brokers, only partitions with a leader lack replicas. Replicas that a reassignment
    /// adds are not missing, but they do raise the minimum, which the whole list of replicas caps.
    pub(super) fn applies(self, partition: Partition<'_>, min_isr: MinIsr<'_>) -> bool {
        let (leader, replicas) = (partition.leader(), partition.replicas().len());
        let lacks = |wanted| leader >= 0 && partition.isr().len() < wanted;
        match self {
            Self::Offline => leader < 0,
            Self::UnderMinIsr => lacks(min_isr.on_leader(leader).min(replicas)),
            Self::UnderReplicated => lacks(replicas.saturating_sub(partition.adding().len())),
            Self::Reassigning => partition.reassigning(),
        }
    }
}

/// The number of partitions in each [`Condition`].
pub(super) type ByCondition = [usize; Condition::ALL.len()];

/// The counts of one image.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Counts {
    image: Image,
    pub(super) default_min_isr: Defaults,
    total: ByCondition,
    /// Only topics that need attention.
    pub(super) topics: BTreeMap<String, ByCondition>,
    /// Only brokers with replicas, registered or not.
    pub(super) brokers: BTreeMap<i32, Load>,
}

/// The partitions of a broker.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Load {
    pub(super) leaders: usize,
    by_directory: BTreeMap<Uuid, usize>,
}

impl Load {
    pub(super) fn replicas(&self) -> usize {
        self.by_directory.values().sum()
    }

    pub(super) fn offline_directories(&self, broker: &Broker) -> usize {
        self.by_directory
            .keys()
            .filter(|id| !broker.has_online_dir(**id))
            .count()
    }
}

impl Counts {
    pub(super) const fn of(&self, condition: Condition) -> usize {
        self.total[condition as usize]
    }

    pub(super) fn min_isr(&self, topic: &str) -> MinIsr<'_> {
        self.default_min_isr.of_topic(&self.image, topic)
    }

    /// Makes these the counts of `image`.
    pub(super) fn update(&mut self, image: &Image, default_min_isr: Defaults) {
        if default_min_isr != self.default_min_isr || self.image.topic_count() == 0 {
            *self = Self {
                image: image.clone(),
                default_min_isr,
                ..Self::default()
            };
            return image
                .topics_unordered()
                .for_each(|topic| self.count(topic, 1));
        }
        let before = self.image.clone();
        let diff = before.diff(image);
        let keys = diff.configs.iter().map(|change| change.key);
        let configured = keys.filter(|it| it.kind == configs::TOPIC && it.key == MIN_ISR);
        let mut changed: BTreeSet<&str> = configured.map(|it| it.name).collect();
        changed.extend(diff.topics.iter().map(|change| change.name));
        for (image, sign) in [(&before, -1), (image, 1)] {
            self.image = image.clone();
            for topic in changed.iter().filter_map(|name| image.topic_by_name(name)) {
                self.count(topic, sign);
            }
        }
        self.brokers.retain(|_, load| {
            load.by_directory.retain(|_, replicas| *replicas > 0);
            !load.by_directory.is_empty()
        });
    }

    /// Adds a topic (`sign` 1) or removes it (-1).
    fn count(&mut self, topic: TopicRef<'_>, sign: isize) {
        let step = |count: &mut usize| *count = count.saturating_add_signed(sign);
        let min_isr = self.default_min_isr.of_topic(&self.image, topic.name());
        let mut own = ByCondition::default();
        for (_, partition) in topic.partitions() {
            for condition in Condition::ALL {
                if condition.applies(partition, min_isr) {
                    own[condition as usize] += 1;
                    step(&mut self.total[condition as usize]);
                }
            }
            for (broker, directory) in partition.replicas().iter().zip(partition.directories()) {
                let load = self.brokers.entry(*broker).or_default();
                step(load.by_directory.entry(*directory).or_default());
                if *broker == partition.leader() {
                    step(&mut load.leaders);
                }
            }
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
