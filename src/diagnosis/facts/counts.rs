//! Counts over all partitions. An update reads only what has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::controller::configs::min_isr::{Defaults, MinIsr};
use kraftd_core::image::diff::{TopicChange, TopicChangeKind};
use kraftd_core::image::{Broker, Image, Partition, TopicRef, configs};
use kraftd_core::types::Uuid;
use kraftd_core::types::ids::DIR_MIGRATING;

use super::by_shape::SHAPES_MAX;
use super::condition::{ByCondition, Condition};
use super::layout::{Layout, Weakness, Weaknesses};
use super::listed::LISTED_MAX;
use super::matches::Matches;
use super::survey::{Scope, Survey};

/// The counts of one image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counts {
    image: Image,
    pub default_min_isr: Defaults,
    total: ByCondition,
    /// By id; only topics that need attention.
    topics: IndexMap<Uuid, ByCondition, FixedState>,
    /// Only brokers with replicas, registered or not.
    pub brokers: BTreeMap<i32, Load>,
    layout: Layout,
    /// The topics with each weakness that occurs.
    pub(crate) weaknesses: BTreeMap<Weakness, BTreeSet<Arc<str>>>,
    /// Computed on demand, and kept until a broker or a topic that needs attention changes.
    survey: OnceLock<Survey>,
    pub(crate) matches: Matches,
}

/// The partitions of a broker.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Load {
    pub leaders: usize,
    /// Partitions of which it is the first replica.
    pub preferred: usize,
    /// Those of them that another broker leads, although this one is in sync.
    pub displaced: usize,
    /// Its replicas outside of the ISR.
    pub(crate) out_of_sync: usize,
    by_directory: BTreeMap<u128, usize>,
}

impl Load {
    pub fn replicas(&self) -> usize {
        self.by_directory.values().sum()
    }

    /// The replicas that are older than `metadata.version` 3.7-IV2, until their broker restarts.
    pub(crate) fn has_replicas_without_directory(&self) -> bool {
        self.by_directory.contains_key(&DIR_MIGRATING.as_u128())
    }

    pub fn offline_directories(&self, broker: &Broker) -> usize {
        self.by_directory
            .keys()
            .filter(|id| !broker.has_online_dir(Uuid::from_u128(**id)))
            .count()
    }
}

impl Counts {
    pub const fn image(&self) -> &Image {
        &self.image
    }

    /// For rules that read no partitions.
    pub(crate) fn without_partitions(image: &Image) -> Self {
        Self {
            image: image.clone(),
            ..Self::default()
        }
    }

    /// `None` if the topic needs no attention.
    pub fn of_topic(&self, topic: TopicRef<'_>) -> Option<&ByCondition> {
        self.topics.get(&topic.id())
    }

    pub fn of_name(&self, topic: &str) -> Option<&ByCondition> {
        self.of_topic(self.image.topic_by_name(topic)?)
    }

    /// The topics that need attention, in the order of storage.
    pub fn troubled(&self) -> impl Iterator<Item = (TopicRef<'_>, &ByCondition)> {
        let topics = self.image.topics_unordered();
        topics
            .filter_map(|topic| Some((topic, self.of_topic(topic)?)))
            .take(self.topics.len())
    }

    pub(crate) fn survey(&self, scope: Scope<'_>, limit: usize) -> Survey {
        let (image, defaults) = (&self.image, &self.default_min_isr);
        let topics = match scope {
            Scope::Topic(name) => Vec::from_iter(image.topic_by_name(name)),
            // A lookup is slower than a step of a scan, so it suits only few topics.
            _ if self.topics.len() * 8 < image.topic_count() => self
                .topics
                .keys()
                .filter_map(|id| image.topic_by_id(*id))
                .collect(),
            Scope::Broker(id) => {
                return Survey::of(
                    image,
                    image.partitions_possibly_on(&[id]),
                    defaults,
                    scope,
                    limit,
                );
            }
            Scope::Cluster => {
                return Survey::of(image, image.partitions_not_whole(), defaults, scope, limit);
            }
        };
        let partitions = topics.into_iter().flat_map(TopicRef::found_partitions);
        Survey::of(image, partitions, defaults, scope, limit)
    }

    pub(crate) fn cached_survey(&self) -> &Survey {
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
            || !layout.is_alike(&self.layout, self.brokers.keys())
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
        let before = std::mem::replace(&mut self.image, image.clone());
        self.layout = layout;
        let diff = before.diff_unordered(image);
        let keys = diff.configs.iter().map(|change| change.key);
        let configured = keys.filter(|it| it.kind == configs::TOPIC);
        let mut whole: BTreeSet<&str> = configured.map(|it| it.name).collect();
        self.matches.update(&diff);
        let names = diff.topics.iter().map(|change| change.name);
        let names = Vec::from_iter(names.chain(whole.iter().copied()));
        self.forget_survey_of(&before, &names);
        if !diff.brokers.is_empty() {
            self.survey.take();
        }
        let mut loads = Loads::from_iter(std::mem::take(&mut self.brokers));
        for change in &diff.topics {
            if whole.contains(change.name) || !self.recount_partitions(change, &mut loads) {
                whole.insert(change.name);
            }
        }
        self.brokers = loads.into_iter().collect();
        for (image, sign) in [(&before, -1), (image, 1)] {
            self.count(whole.iter().filter_map(|it| image.topic_by_name(it)), sign);
        }
        self.forget_survey_of(image, &names);
        self.weaknesses.retain(|_, topics| !topics.is_empty());
        self.brokers.retain(|_, load| {
            load.by_directory.retain(|_, replicas| *replicas > 0);
            !load.by_directory.is_empty()
        });
    }

    /// The survey has only the topics that need attention.
    fn forget_survey_of(&mut self, image: &Image, changed: &[&str]) {
        let mut topics = changed.iter().filter_map(|name| image.topic_by_name(name));
        if self.survey.get().is_some() && topics.any(|topic| self.of_topic(topic).is_some()) {
            self.survey.take();
        }
    }

    /// Counts only the changed partitions of a topic, unless its weaknesses can have changed too.
    fn recount_partitions(&mut self, change: &TopicChange<'_>, loads: &mut Loads) -> bool {
        let Some(topic) = (change.after).filter(|_| change.kind() == TopicChangeKind::Changed)
        else {
            return false;
        };
        let min_isr = self.default_min_isr.with_config(topic.config());
        let minimum = |it: Partition<'_>| min_isr.known_on_leader(it.leader());
        let is_alike = |(old, new): (Partition<'_>, Partition<'_>)| {
            old.replicas().iter().eq(new.replicas())
                && old.directories() == new.directories()
                && (old.reassigning(), minimum(old)) == (new.reassigning(), minimum(new))
        };
        let pairs = change.partitions.iter().map(|it| it.before.zip(it.after));
        if !pairs.clone().all(|it| it.is_some_and(is_alike)) {
            return false;
        }
        let own = self.topics.entry(topic.id()).or_default();
        for (old, new) in pairs.flatten() {
            for (state, sign) in [(old, -1), (new, 1)] {
                count_conditions(state, min_isr, [own, &mut self.total], sign);
                count_state(state, loads, sign);
            }
        }
        if *own == ByCondition::default() {
            self.topics.swap_remove(&topic.id());
        }
        true
    }

    /// Adds topics (`sign` 1) or removes them (-1).
    fn count<'a>(&mut self, topics: impl Iterator<Item = TopicRef<'a>>, sign: isize) {
        let mut loads = Loads::from_iter(std::mem::take(&mut self.brokers));
        let (mut shapes, mut topics) = (Shapes::default(), topics.peekable());
        while let Some(topic) = topics.next() {
            self.count_topic(topic, &mut shapes, sign);
            if shapes.len() >= SHAPES_MAX || topics.peek().is_none() {
                for (_, Shape { state, times, .. }) in shapes.drain(..) {
                    count_replicas(state, &mut loads, times);
                    count_state(state, &mut loads, times);
                }
            }
        }
        self.brokers = loads.into_iter().collect();
    }

    fn count_topic<'a>(&mut self, topic: TopicRef<'a>, shapes: &mut Shapes<'a>, sign: isize) {
        let min_isr = self.default_min_isr.with_config(topic.config());
        let mut own = ByCondition::default();
        let mut weaknesses = self.layout.of_settings(topic);
        for (_, state) in topic.partitions() {
            count_conditions(state, min_isr, [&mut own, &mut self.total], sign);
            let shape = shapes
                .entry((state.shape(), min_isr.own))
                .or_insert_with(|| Shape {
                    state,
                    times: 0,
                    weaknesses: self.layout.of_partition(state, min_isr),
                });
            shape.times += sign;
            weaknesses.merge(&shape.weaknesses);
        }
        for weakness in weaknesses.found {
            let topics = self.weaknesses.entry(weakness).or_default();
            match sign < 0 {
                true => topics.remove(topic.name()),
                false => topics.insert(topic.shared_name()),
            };
        }
        if sign < 0 {
            self.topics.swap_remove(&topic.id());
        } else if own != ByCondition::default() {
            self.topics.insert(topic.id(), own);
        }
    }
}

/// Partitions that are alike. The counts read only the first of them.
struct Shape<'a> {
    state: Partition<'a>,
    times: isize,
    weaknesses: Weaknesses,
}

/// By [`Partition::shape`] and the topic's own `min.insync.replicas`.
type Shapes<'a> = IndexMap<([u32; 4], Option<usize>), Shape<'a>, FixedState>;

/// By broker. Each replica is a lookup.
type Loads = IndexMap<i32, Load, FixedState>;

const fn step(count: &mut usize, times: isize) {
    *count = count.saturating_add_signed(times);
}

/// Adds the replicas of a partition so many times. A negative number removes them.
fn count_replicas(partition: Partition<'_>, loads: &mut Loads, times: isize) {
    let replicas = partition.replicas().iter().zip(partition.directories());
    for (at, (broker, directory)) in replicas.enumerate() {
        let load = loads.entry(*broker).or_default();
        step(
            load.by_directory.entry(directory.as_u128()).or_default(),
            times,
        );
        step(&mut load.preferred, times * isize::from(at == 0));
    }
}

fn count_conditions(
    partition: Partition<'_>,
    min_isr: MinIsr<'_>,
    [own, total]: [&mut ByCondition; 2],
    times: isize,
) {
    if partition.is_whole() {
        return;
    }
    for condition in Condition::ALL {
        if condition.applies(partition, min_isr) {
            step(&mut own[condition as usize], times);
            step(&mut total[condition as usize], times);
        }
    }
}

/// Like [`count_replicas`], for what depends on the leader and the ISR.
fn count_state(partition: Partition<'_>, loads: &mut Loads, times: isize) {
    let (leader, replicas) = (partition.leader(), partition.replicas());
    if replicas.contains(&leader) {
        step(&mut loads.entry(leader).or_default().leaders, times);
    }
    for id in replicas.iter().filter(|id| !partition.isr().contains(id)) {
        step(&mut loads.entry(*id).or_default().out_of_sync, times);
    }
    if let Some(first) = replicas.first().filter(|it| **it != leader && leader >= 0)
        && partition.isr().contains(first)
    {
        step(&mut loads.entry(*first).or_default().displaced, times);
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::controller::configs::min_isr::KEY as MIN_ISR;
    use kraftd_core::records::{
        ConfigRecord, PartitionRecord, Record, RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
    };
    use kraftd_core::types::Offset;

    use super::*;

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
        let assumed = "min ISR is in the brokers' server.properties; assuming 1";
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
            counts.update(&image, Defaults::new(&image, None));
            assert_eq!(counts.of(Condition::UnderMinIsr), below, "{record:?}");
            assert_eq!(counts.min_isr("a").describe(), text);
        }
    }

    #[test]
    fn updated_counts_equal_fresh_ones() {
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
            (partition(0, 2, &[1, 2, 3], &[]), [0, 1, 0, 1], 1),
            (partition(1, 1, &[1, 2, 3], &[]), [0, 0, 0, 0], 1),
            (remove.into(), [0, 0, 0, 0], 0),
        ] {
            image.replay(&record, Offset::ZERO).unwrap();
            counts.update(&image, Defaults::new(&image, Some(2)));
            assert_eq!(counts.total, total, "{record:?}");
            assert_eq!(counts.brokers.get(&1).map_or(0, |it| it.leaders), leaders);
            let mut fresh = Counts::default();
            fresh.update(&image, Defaults::new(&image, Some(2)));
            assert_eq!(counts.cached_survey(), fresh.cached_survey(), "{record:?}");
            assert_eq!(counts, fresh);
        }
    }
}
