//! Counts the partitions by condition and by broker. An update for a new image reads only the
//! topics that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::controller::configs::min_isr::{MinIsr, MinIsrDefaults};
use kraftd_core::image::diff::{TopicChange, TopicChangeKind};
use kraftd_core::image::{Broker, Image, Partition, TopicRef, configs};
use kraftd_core::types::Uuid;
use kraftd_core::types::ids::DIR_MIGRATING;

use super::by_shape::SHAPES_MAX;
use super::condition::{ByCondition, Condition};
use super::layout::{Layout, Weakness, Weaknesses};
use super::listed::LISTED_MAX;
use super::matches::TopicPatternCache;
use super::survey::{PartitionSurvey, Scope};

/// The sign with which a partition enters the counts.
const ADD: isize = 1;
/// The sign with which a partition leaves the counts.
const SUBTRACT: isize = -1;

/// The partition counts of one image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counts {
    image: Image,
    pub default_min_isr: MinIsrDefaults,
    total: ByCondition,
    /// The counts of each topic that needs attention, by topic id.
    topics: IndexMap<Uuid, ByCondition, FixedState>,
    /// The load of each broker that has replicas, whether it is registered or not.
    pub brokers: BTreeMap<i32, BrokerLoad>,
    layout: Layout,
    /// The topics with each weakness that occurs.
    pub(crate) weaknesses: BTreeMap<Weakness, BTreeSet<Arc<str>>>,
    /// The survey of the whole cluster. It is computed on demand, and kept until a broker or a
    /// topic that needs attention changes.
    survey: OnceLock<PartitionSurvey>,
    pub(crate) matches: TopicPatternCache,
}

/// The numbers of replicas and leaderships of one broker.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerLoad {
    pub leaders: usize,
    /// The number of partitions whose preferred leader is this broker.
    pub preferred: usize,
    /// The number of its preferred partitions that another broker leads, although this one is in
    /// the ISR.
    pub displaced: usize,
    /// The number of the broker's replicas that are not in the ISR.
    pub(crate) out_of_sync: usize,
    /// The number of the broker's replicas in each log directory, by directory id.
    by_directory: BTreeMap<u128, usize>,
}

impl BrokerLoad {
    pub fn replicas(&self) -> usize {
        self.by_directory.values().sum()
    }

    /// Whether some replicas have no directory id. That holds for replicas from before
    /// `metadata.version` 3.7-IV2, until their broker restarts.
    pub(crate) fn has_replicas_without_directory(&self) -> bool {
        self.by_directory.contains_key(&DIR_MIGRATING.as_u128())
    }

    /// The number of the broker's log directories that have replicas and are offline.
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

    /// Counts that have only the image, for rules that read no partitions.
    pub(crate) fn without_partitions(image: &Image) -> Self {
        Self {
            image: image.clone(),
            ..Self::default()
        }
    }

    /// The number of the topic's partitions in each condition. `None` if it needs no attention.
    pub fn of_topic(&self, topic: TopicRef<'_>) -> Option<&ByCondition> {
        self.topics.get(&topic.id())
    }

    pub fn of_topic_named(&self, topic: &str) -> Option<&ByCondition> {
        self.of_topic(self.image.topic_by_name(topic)?)
    }

    /// The topics that need attention, in the order in which the image stores them.
    pub fn troubled_topics(&self) -> impl Iterator<Item = (TopicRef<'_>, &ByCondition)> {
        let topics = self.image.topics_unordered();
        topics
            .filter_map(|topic| Some((topic, self.of_topic(topic)?)))
            .take(self.topics.len())
    }

    /// Lists the partitions in `scope` that need attention, with at most `limit` in each list.
    pub(crate) fn survey(&self, scope: Scope<'_>, limit: usize) -> PartitionSurvey {
        let image = &self.image;
        let defaults = &self.default_min_isr;

        let topics = match scope {
            Scope::Topic(name) => Vec::from_iter(image.topic_by_name(name)),
            // Looking up a topic is slower than visiting it in a scan, so lookups pay off only if
            // few topics need attention.
            _ if self.topics.len() * 8 < image.topic_count() => self
                .topics
                .keys()
                .filter_map(|id| image.topic_by_id(*id))
                .collect(),
            Scope::Broker(id) => {
                let ids = [id];
                let partitions = image.partitions_possibly_on(&ids);
                return PartitionSurvey::of(image, partitions, defaults, scope, limit);
            }
            Scope::Cluster => {
                return PartitionSurvey::of(
                    image,
                    image.partitions_not_fully_in_sync(),
                    defaults,
                    scope,
                    limit,
                );
            }
        };

        let partitions = topics.into_iter().flat_map(TopicRef::found_partitions);
        PartitionSurvey::of(image, partitions, defaults, scope, limit)
    }

    pub(crate) fn cached_survey(&self) -> &PartitionSurvey {
        self.survey
            .get_or_init(|| self.survey(Scope::Cluster, LISTED_MAX))
    }

    /// The number of partitions in this condition.
    pub const fn partitions_in(&self, condition: Condition) -> usize {
        self.total[condition as usize]
    }

    pub fn min_isr(&self, topic: &str) -> MinIsr<'_> {
        self.default_min_isr.of_topic(&self.image, topic)
    }

    /// Updates the counts to those of `image`.
    pub fn update(&mut self, image: &Image, default_min_isr: MinIsrDefaults) {
        // A change of the default min ISR, of the default for unclean elections or of the racks can
        // affect every topic, so all are counted again.
        let layout = Layout::new(image);
        if default_min_isr != self.default_min_isr
            || !layout.gives_same_weaknesses(&self.layout, self.brokers.keys())
            || self.image.topic_count() == 0
        {
            *self = Self {
                image: image.clone(),
                default_min_isr,
                layout,
                ..Self::default()
            };
            self.count_topics(image.topics_unordered(), ADD);
            return;
        }

        let old_image = std::mem::replace(&mut self.image, image.clone());
        self.layout = layout;
        let diff = old_image.diff_unordered(image);
        self.matches.update(&diff);

        // A topic's configs apply to all of its partitions, so a change of them needs a full
        // recount of the topic.
        let mut topics_to_recount: BTreeSet<&str> = diff
            .configs
            .iter()
            .map(|change| change.key)
            .filter(|key| key.kind == configs::TOPIC)
            .map(|key| key.name)
            .collect();

        // The cached survey is stale if a changed topic needs attention before or after the change,
        // so this check is repeated below.
        let changed_topics = diff.topics.iter().map(|change| change.name);
        let changed_topics =
            Vec::from_iter(changed_topics.chain(topics_to_recount.iter().copied()));
        self.invalidate_survey_for(&old_image, &changed_topics);
        if !diff.brokers.is_empty() {
            self.survey.take();
        }

        let mut loads = Loads::from_iter(std::mem::take(&mut self.brokers));
        for change in &diff.topics {
            if topics_to_recount.contains(change.name) {
                continue;
            }
            let is_counted = self.recount_changed_partitions(change, &mut loads);
            if !is_counted {
                topics_to_recount.insert(change.name);
            }
        }
        self.brokers = loads.into_iter().collect();

        for (image, sign) in [(&old_image, SUBTRACT), (image, ADD)] {
            let topics = topics_to_recount
                .iter()
                .filter_map(|name| image.topic_by_name(name));
            self.count_topics(topics, sign);
        }
        self.invalidate_survey_for(image, &changed_topics);

        // Without their empty entries, updated counts equal those of a fresh count.
        self.weaknesses.retain(|_, topics| !topics.is_empty());
        self.brokers.retain(|_, load| {
            load.by_directory.retain(|_, replicas| *replicas > 0);
            !load.by_directory.is_empty()
        });
    }

    /// Drops the cached survey if one of the `changed` topics needs attention. Other topics are not
    /// in the survey.
    fn invalidate_survey_for(&mut self, image: &Image, changed: &[&str]) {
        let mut topics = changed.iter().filter_map(|name| image.topic_by_name(name));
        if self.survey.get().is_some() && topics.any(|topic| self.of_topic(topic).is_some()) {
            self.survey.take();
        }
    }

    /// Recounts only the changed partitions of a topic. Returns false, and counts nothing, if the
    /// topic's weaknesses can have changed too.
    fn recount_changed_partitions(&mut self, change: &TopicChange<'_>, loads: &mut Loads) -> bool {
        let Some(topic) = change.after else {
            return false;
        };
        if change.kind() != TopicChangeKind::Changed {
            return false;
        }

        let min_isr = self.default_min_isr.with_config(topic.config());
        let min_isr_of = |partition: Partition<'_>| min_isr.known_on_leader(partition.leader());
        let keeps_layout = |(old, new): (Partition<'_>, Partition<'_>)| {
            old.replicas().iter().eq(new.replicas())
                && old.directories() == new.directories()
                && old.reassigning() == new.reassigning()
                && min_isr_of(old) == min_isr_of(new)
        };
        let old_and_new = change
            .partitions
            .iter()
            .map(|partition| partition.before.zip(partition.after));
        if !old_and_new
            .clone()
            .all(|pair| pair.is_some_and(keeps_layout))
        {
            return false;
        }

        let topic_counts = self.topics.entry(topic.id()).or_default();
        for (old, new) in old_and_new.flatten() {
            for (state, sign) in [(old, SUBTRACT), (new, ADD)] {
                count_conditions(state, min_isr, topic_counts, &mut self.total, sign);
                count_leader_and_isr(state, loads, sign);
            }
        }
        if *topic_counts == ByCondition::default() {
            self.topics.swap_remove(&topic.id());
        }
        true
    }

    /// Adds whole topics to the counts or subtracts them. `sign` is [`ADD`] or [`SUBTRACT`].
    fn count_topics<'a>(&mut self, topics: impl Iterator<Item = TopicRef<'a>>, sign: isize) {
        let mut loads = Loads::from_iter(std::mem::take(&mut self.brokers));
        let mut shapes = Shapes::default();

        let mut topics = topics.peekable();
        while let Some(topic) = topics.next() {
            self.count_topic(topic, &mut shapes, sign);

            // The brokers' loads are updated once for each shape, not once for each partition.
            if shapes.len() >= SHAPES_MAX || topics.peek().is_none() {
                for (_, Shape { state, times, .. }) in shapes.drain(..) {
                    count_replicas(state, &mut loads, times);
                    count_leader_and_isr(state, &mut loads, times);
                }
            }
        }

        self.brokers = loads.into_iter().collect();
    }

    /// Counts the conditions and weaknesses of one topic, and collects its partitions in `shapes`.
    fn count_topic<'a>(&mut self, topic: TopicRef<'a>, shapes: &mut Shapes<'a>, sign: isize) {
        let min_isr = self.default_min_isr.with_config(topic.config());
        let mut topic_counts = ByCondition::default();
        let mut weaknesses = self.layout.config_weaknesses(topic);

        for (_, state) in topic.partitions() {
            count_conditions(state, min_isr, &mut topic_counts, &mut self.total, sign);
            let shape = shapes
                .entry((state.state_key(), min_isr.topic_override))
                .or_insert_with(|| Shape {
                    state,
                    times: 0,
                    weaknesses: self.layout.partition_weaknesses(state, min_isr),
                });
            shape.times += sign;
            weaknesses.merge(&shape.weaknesses);
        }

        for weakness in weaknesses.kinds {
            let topics = self.weaknesses.entry(weakness).or_default();
            if sign < 0 {
                topics.remove(topic.name());
            } else {
                topics.insert(topic.shared_name());
            }
        }

        if sign < 0 {
            self.topics.swap_remove(&topic.id());
        } else if topic_counts != ByCondition::default() {
            self.topics.insert(topic.id(), topic_counts);
        }
    }
}

/// A group of partitions that differ at most in their epochs, so that one stands for all.
struct Shape<'a> {
    /// The first partition of the group.
    state: Partition<'a>,
    /// The number of partitions in the group. It is negative if they are being subtracted.
    times: isize,
    weaknesses: Weaknesses,
}

/// Groups of partitions, by [`Partition::state_key`] and the topic's own `min.insync.replicas`.
type Shapes<'a> = IndexMap<([u32; 4], Option<usize>), Shape<'a>, FixedState>;

/// The loads by broker id during a count. This is a hash map because each replica needs a lookup.
type Loads = IndexMap<i32, BrokerLoad, FixedState>;

const fn add_signed(count: &mut usize, times: isize) {
    *count = count.saturating_add_signed(times);
}

/// Adds the partition's replicas to the loads `times` times. A negative number subtracts them.
fn count_replicas(partition: Partition<'_>, loads: &mut Loads, times: isize) {
    let replicas = partition.replicas().iter().zip(partition.directories());
    for (position, (broker, directory)) in replicas.enumerate() {
        let load = loads.entry(*broker).or_default();
        add_signed(
            load.by_directory.entry(directory.as_u128()).or_default(),
            times,
        );
        add_signed(&mut load.preferred, times * isize::from(position == 0));
    }
}

/// For each condition of the partition, adds `times` to the topic's count and to the total.
fn count_conditions(
    partition: Partition<'_>,
    min_isr: MinIsr<'_>,
    topic_counts: &mut ByCondition,
    total: &mut ByCondition,
    times: isize,
) {
    if partition.is_fully_in_sync() {
        return;
    }

    for condition in Condition::ALL {
        if condition.applies(partition, min_isr) {
            add_signed(&mut topic_counts[condition as usize], times);
            add_signed(&mut total[condition as usize], times);
        }
    }
}

/// Like [`count_replicas`], for the counts that depend on the leader and the ISR.
fn count_leader_and_isr(partition: Partition<'_>, loads: &mut Loads, times: isize) {
    let leader = partition.leader();
    let replicas = partition.replicas();
    if replicas.contains(&leader) {
        add_signed(&mut loads.entry(leader).or_default().leaders, times);
    }

    for id in replicas.iter().filter(|id| !partition.isr().contains(id)) {
        add_signed(&mut loads.entry(*id).or_default().out_of_sync, times);
    }

    if let Some(preferred) = replicas.first()
        && *preferred != leader
        && leader >= 0
        && partition.isr().contains(preferred)
    {
        add_signed(&mut loads.entry(*preferred).or_default().displaced, times);
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::keys::MIN_ISR;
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
            counts.update(&image, MinIsrDefaults::new(&image, None));
            assert_eq!(
                counts.partitions_in(Condition::UnderMinIsr),
                below,
                "{record:?}"
            );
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
            counts.update(&image, MinIsrDefaults::new(&image, Some(2)));
            assert_eq!(counts.total, total, "{record:?}");
            assert_eq!(counts.brokers.get(&1).map_or(0, |it| it.leaders), leaders);
            let mut fresh = Counts::default();
            fresh.update(&image, MinIsrDefaults::new(&image, Some(2)));
            assert_eq!(counts.cached_survey(), fresh.cached_survey(), "{record:?}");
            assert_eq!(counts, fresh);
        }
    }
}
