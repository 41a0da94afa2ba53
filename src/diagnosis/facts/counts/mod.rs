//! Counts the partitions by condition and by broker. An update for a new image reads only the
//! topics that have changed.

mod recorder;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::controller::configs::min_isr::{MinIsr, MinIsrDefaults};
use kraftd_core::controller::configs::unclean::UncleanElections;
use kraftd_core::image::diff::{TopicChange, TopicChangeKind};
use kraftd_core::image::{Broker, Image, Partition, TopicRef, configs};
use kraftd_core::types::ids::DIR_MIGRATING;
use kraftd_core::types::{NodeId, Uuid};

pub use self::recorder::CountsRecorder;
use super::by_shape::PARTITION_SHAPES_MAX;
use super::condition::{Condition, ConditionCounts};
use super::layout::{ClusterLayout, Weakness, Weaknesses};
use super::listed::{LISTED_MAX, PartitionName};
use super::matches::TopicPatternCache;
use super::survey::{PartitionSurvey, Scope};

/// The `sign` argument that adds partitions to the counts.
const ADD: isize = 1;
/// The `sign` argument that subtracts partitions from the counts.
const SUBTRACT: isize = -1;

/// The partition counts of one image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counts {
    image: Image,
    pub default_min_isr: MinIsrDefaults,
    total_counts: ConditionCounts,
    /// For each topic with a partition in some [`Condition`], the number of its partitions in each
    /// condition, by topic id.
    counts_by_topic: IndexMap<Uuid, ConditionCounts, FixedState>,
    /// The load of each broker that has replicas, whether it is registered or not.
    pub brokers: BTreeMap<NodeId, BrokerLoad>,
    layout: ClusterLayout,
    /// For each risk in replica assignments or topic configs, the names of the topics that have it.
    pub(crate) topics_by_weakness: BTreeMap<Weakness, BTreeSet<Arc<str>>>,
    /// The cached lists of all partitions that need attention. They are computed on demand, and
    /// dropped when a broker changes or when a topic with such a partition changes.
    survey: OnceLock<PartitionSurvey>,
    pub(crate) topic_pattern_cache: TopicPatternCache,
}

/// The numbers of replicas and leaderships of one broker.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerLoad {
    pub leader_count: usize,
    /// The number of partitions whose preferred leader is this broker.
    pub preferred_leader_count: usize,
    /// The number of partitions that another broker leads, although this broker is their preferred
    /// leader and is in their ISR.
    pub displaced_leader_count: usize,
    /// The number of the broker's replicas that are not in the ISR.
    pub(crate) out_of_sync_count: usize,
    /// The number of the broker's replicas that running reassignments remove.
    pub(crate) leaving_count: usize,
    /// The number of the broker's replicas in each log directory, by directory id.
    replica_count_by_directory: BTreeMap<u128, usize>,
}

impl BrokerLoad {
    pub fn replica_count(&self) -> usize {
        self.replica_count_by_directory.values().sum()
    }

    /// Whether some of the broker's replicas have no directory id. Replicas that were created
    /// before `metadata.version` 3.7-IV2 have none until their broker restarts.
    pub(crate) fn has_replicas_without_directory(&self) -> bool {
        self.replica_count_by_directory
            .contains_key(&DIR_MIGRATING.as_u128())
    }

    /// The number of the broker's log directories that have replicas and are offline.
    pub fn offline_directory_count(&self, broker: &Broker) -> usize {
        self.replica_count_by_directory
            .keys()
            .filter(|id| !broker.has_online_dir(Uuid::from_u128(**id)))
            .count()
    }
}

impl Counts {
    pub const fn image(&self) -> &Image {
        &self.image
    }

    /// Wraps the image without counting anything, for checks that do not read partition counts.
    pub(crate) fn without_partitions(image: &Image) -> Self {
        Self {
            image: image.clone(),
            ..Self::default()
        }
    }

    /// The partitions of a topic that have a weakness in their replica assignment.
    pub(crate) fn weak_partitions(
        &self,
        name: &str,
        weakness: Weakness,
    ) -> impl Iterator<Item = PartitionName> {
        let topics = self.image.topic_by_name(name).into_iter();
        topics.flat_map(move |topic| {
            let min_isr = self.default_min_isr.with_config(topic.config());
            topic.partitions().filter_map(move |(index, state)| {
                let weaknesses = self.layout.partition_weaknesses(state, min_isr);
                let is_weak = weaknesses.kinds.contains(&weakness);
                is_weak.then(|| PartitionName::of(topic, index))
            })
        })
    }

    /// The number of the topic's partitions in each condition. `None` if it needs no attention.
    pub fn topic_counts(&self, topic: TopicRef<'_>) -> Option<&ConditionCounts> {
        self.counts_by_topic.get(&topic.id())
    }

    pub fn topic_counts_by_name(&self, topic: &str) -> Option<&ConditionCounts> {
        self.topic_counts(self.image.topic_by_name(topic)?)
    }

    /// The topics that need attention, in the order in which the image stores them.
    pub fn troubled_topics(&self) -> impl Iterator<Item = (TopicRef<'_>, &ConditionCounts)> {
        let topics = self.image.topics_unordered();
        topics
            .filter_map(|topic| Some((topic, self.topic_counts(topic)?)))
            .take(self.counts_by_topic.len())
    }

    /// Lists the partitions in `scope` that need attention, with at most `limit` in each list.
    pub(crate) fn survey(&self, scope: Scope<'_>, limit: usize) -> PartitionSurvey {
        let image = &self.image;
        let defaults = &self.default_min_isr;

        let topics = match scope {
            Scope::Topic(name) => Vec::from_iter(image.topic_by_name(name)),
            // Per topic, a lookup by id is slower than a scan of the image. So lookups are used
            // only if few topics need attention.
            _ if self.counts_by_topic.len() * 8 < image.topic_count() => self
                .counts_by_topic
                .keys()
                .filter_map(|id| image.topic_by_id(*id))
                .collect(),
            Scope::Broker(id) => {
                let ids = [id.0];
                let partitions = image.partitions_possibly_on(&ids);
                return PartitionSurvey::of(image, partitions, defaults, scope, limit);
            }
            Scope::Cluster => {
                let partitions = image.partitions_not_fully_in_sync();
                return PartitionSurvey::of(image, partitions, defaults, scope, limit);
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
    pub const fn partition_count_in(&self, condition: Condition) -> usize {
        self.total_counts[condition as usize]
    }

    pub fn min_isr(&self, topic: &str) -> MinIsr<'_> {
        self.default_min_isr.of_topic(&self.image, topic)
    }

    /// The names of the topics that have each weakness, under an active controller with these
    /// `unclean_elections`.
    pub(crate) fn weak_topics(
        &self,
        unclean_elections: UncleanElections,
    ) -> BTreeMap<Weakness, Cow<'_, BTreeSet<Arc<str>>>> {
        let counted = self.topics_by_weakness.iter();
        let mut weak_topics =
            BTreeMap::from_iter(counted.map(|(weakness, names)| (*weakness, Cow::Borrowed(names))));

        // The counts assume the cluster's default. All topics must be read only if the controller's
        // own config differs from it.
        if unclean_elections != self.layout.unclean_elections {
            let topics = self.image.topics_unordered();
            let names = topics
                .filter(|topic| unclean_elections.allows_unclean(topic.config()))
                .map(|topic| topic.shared_name());
            weak_topics.insert(Weakness::UncleanElection, Cow::Owned(names.collect()));
        }
        weak_topics
    }

    /// Updates the counts so that they describe `image`.
    pub fn update(&mut self, image: &Image, default_min_isr: MinIsrDefaults) {
        // A change of the default min ISR, of the default for unclean elections or of the racks can
        // affect every topic, so all are counted again.
        let layout = ClusterLayout::new(image);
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
        self.topic_pattern_cache.update(&diff);

        // A topic's configs apply to all of its partitions, so a change of them needs a full
        // recount of the topic.
        let mut topics_to_recount: BTreeSet<&str> = diff
            .configs
            .iter()
            .map(|change| change.key)
            .filter(|key| key.kind == configs::TOPIC)
            .map(|key| key.name)
            .collect();

        // The cached partition lists (`survey`) are stale if a changed topic needs attention before
        // or after the change. This checks the old image; the new image is checked after the
        // recount.
        let changed_topics = diff.topics.iter().map(|change| change.name);
        let changed_topics =
            Vec::from_iter(changed_topics.chain(topics_to_recount.iter().copied()));
        self.invalidate_survey_for(&old_image, &changed_topics);
        if !diff.brokers.is_empty() {
            self.survey.take();
        }

        let mut loads = LoadsByBroker::from_iter(std::mem::take(&mut self.brokers));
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

        // Remove the empty entries, so that updated counts compare equal to counts made from
        // scratch.
        self.topics_by_weakness
            .retain(|_, topics| !topics.is_empty());
        self.brokers.retain(|_, load| {
            load.replica_count_by_directory
                .retain(|_, replicas| *replicas > 0);
            !load.replica_count_by_directory.is_empty()
        });
    }

    /// Drops the cached lists of partitions that need attention if one of `changed_topics` has such
    /// a partition. A change of any other topic does not affect the lists.
    fn invalidate_survey_for(&mut self, image: &Image, changed_topics: &[&str]) {
        let mut topics = changed_topics
            .iter()
            .filter_map(|name| image.topic_by_name(name));
        if self.survey.get().is_some() && topics.any(|topic| self.topic_counts(topic).is_some()) {
            self.survey.take();
        }
    }

    /// Recounts only the changed partitions of a topic. Returns false, and counts nothing, if the
    /// whole topic must be recounted: it was created or deleted, or its replica assignment or min
    /// ISR has changed.
    fn recount_changed_partitions(
        &mut self,
        change: &TopicChange<'_>,
        loads: &mut LoadsByBroker,
    ) -> bool {
        let Some(topic) = change.after else {
            return false;
        };
        if change.kind() != TopicChangeKind::Changed {
            return false;
        }

        let min_isr = self.default_min_isr.with_config(topic.config());
        let min_isr_of =
            |partition: Partition<'_>| min_isr.known_value_with_leader(partition.leader());
        let has_same_assignment_and_min_isr = |(old, new): (Partition<'_>, Partition<'_>)| {
            old.replicas().iter().eq(new.replicas())
                && old.directories() == new.directories()
                && old.reassigning() == new.reassigning()
                && min_isr_of(old) == min_isr_of(new)
        };
        let partition_pairs = change
            .partitions
            .iter()
            .map(|partition| partition.before.zip(partition.after));
        if !partition_pairs
            .clone()
            .all(|pair| pair.is_some_and(has_same_assignment_and_min_isr))
        {
            return false;
        }

        let topic_counts = self.counts_by_topic.entry(topic.id()).or_default();
        for (old, new) in partition_pairs.flatten() {
            for (state, sign) in [(old, SUBTRACT), (new, ADD)] {
                count_conditions(state, min_isr, topic_counts, &mut self.total_counts, sign);
                count_leader_and_isr(state, loads, sign);
            }
        }
        if *topic_counts == ConditionCounts::default() {
            self.counts_by_topic.swap_remove(&topic.id());
        }
        true
    }

    /// Adds whole topics to the counts or subtracts them. `sign` is [`ADD`] or [`SUBTRACT`].
    fn count_topics<'a>(&mut self, topics: impl Iterator<Item = TopicRef<'a>>, sign: isize) {
        let mut loads = LoadsByBroker::from_iter(std::mem::take(&mut self.brokers));
        let mut partition_groups = PartitionGroups::default();

        let mut topics = topics.peekable();
        while let Some(topic) = topics.next() {
            self.count_topic(topic, &mut partition_groups, sign);

            // Partitions with equal state are grouped, so that the brokers' loads are updated once
            // per group and not once per partition.
            if partition_groups.len() >= PARTITION_SHAPES_MAX || topics.peek().is_none() {
                for (_, group) in partition_groups.drain(..) {
                    count_replicas(group.state, &mut loads, group.signed_count);
                    count_leader_and_isr(group.state, &mut loads, group.signed_count);
                }
            }
        }

        self.brokers = loads.into_iter().collect();
    }

    /// Counts the conditions and weaknesses of one topic. It also adds each partition to its group
    /// in `partition_groups`, from which the caller updates the brokers' loads.
    fn count_topic<'a>(
        &mut self,
        topic: TopicRef<'a>,
        partition_groups: &mut PartitionGroups<'a>,
        sign: isize,
    ) {
        let min_isr = self.default_min_isr.with_config(topic.config());
        let mut topic_counts = ConditionCounts::default();
        let mut weaknesses = self.layout.config_weaknesses(topic);

        for (_, state) in topic.partitions() {
            count_conditions(
                state,
                min_isr,
                &mut topic_counts,
                &mut self.total_counts,
                sign,
            );
            let group = partition_groups
                .entry((state.state_key(), min_isr.topic_override))
                .or_insert_with(|| PartitionGroup {
                    state,
                    signed_count: 0,
                    weaknesses: self.layout.partition_weaknesses(state, min_isr),
                });
            group.signed_count += sign;
            weaknesses.merge_partition(&group.weaknesses);
        }

        for weakness in weaknesses.kinds {
            let topics = self.topics_by_weakness.entry(weakness).or_default();
            if sign < 0 {
                topics.remove(topic.name());
            } else {
                topics.insert(topic.shared_name());
            }
        }

        if sign < 0 {
            self.counts_by_topic.swap_remove(&topic.id());
        } else if topic_counts != ConditionCounts::default() {
            self.counts_by_topic.insert(topic.id(), topic_counts);
        }
    }
}

/// A group of partitions whose states are equal apart from their epochs, so that the first
/// partition can represent the group.
struct PartitionGroup<'a> {
    /// The first partition of the group.
    state: Partition<'a>,
    /// The number of partitions in the group. It is negative if they are being subtracted.
    signed_count: isize,
    weaknesses: Weaknesses,
}

/// Groups of partitions, keyed by [`Partition::state_key`] and the topic-level
/// `min.insync.replicas`.
type PartitionGroups<'a> = IndexMap<([u32; 4], Option<usize>), PartitionGroup<'a>, FixedState>;

/// The load of each broker, by id, while partitions are being counted. It is a hash map for speed,
/// because every replica causes a lookup.
type LoadsByBroker = IndexMap<NodeId, BrokerLoad, FixedState>;

const fn add_signed(count: &mut usize, delta: isize) {
    *count = count.saturating_add_signed(delta);
}

/// Adds the partition to the replica and preferred-leader counts of its brokers. `weight` is the
/// number of partitions that it represents, and is negative to subtract them.
fn count_replicas(partition: Partition<'_>, loads: &mut LoadsByBroker, weight: isize) {
    let replicas = partition.replicas().iter().zip(partition.directories());
    for (position, (broker, directory)) in replicas.enumerate() {
        let load = loads.entry(NodeId(*broker)).or_default();
        let in_directory = load.replica_count_by_directory.entry(directory.as_u128());
        add_signed(in_directory.or_default(), weight);
        if position == 0 {
            add_signed(&mut load.preferred_leader_count, weight);
        }
    }
}

/// For each condition that applies to the partition, adds `weight` to the topic's count and to the
/// total.
fn count_conditions(
    partition: Partition<'_>,
    min_isr: MinIsr<'_>,
    topic_counts: &mut ConditionCounts,
    total: &mut ConditionCounts,
    weight: isize,
) {
    if partition.is_fully_in_sync() {
        return;
    }

    for condition in Condition::ALL {
        if condition.applies(partition, min_isr) {
            add_signed(&mut topic_counts[condition as usize], weight);
            add_signed(&mut total[condition as usize], weight);
        }
    }
}

/// Adds `weight` to the brokers' counts that depend on the partition's leader, ISR and
/// reassignment. A negative `weight` subtracts the partition.
fn count_leader_and_isr(partition: Partition<'_>, loads: &mut LoadsByBroker, weight: isize) {
    let leader = partition.leader();
    let replicas = partition.replicas();
    if replicas.contains(&leader) {
        add_signed(
            &mut loads.entry(NodeId(leader)).or_default().leader_count,
            weight,
        );
    }

    for id in replicas.iter().filter(|id| !partition.isr().contains(id)) {
        add_signed(
            &mut loads.entry(NodeId(*id)).or_default().out_of_sync_count,
            weight,
        );
    }
    for id in partition
        .removing()
        .iter()
        .filter(|id| replicas.contains(id))
    {
        add_signed(
            &mut loads.entry(NodeId(*id)).or_default().leaving_count,
            weight,
        );
    }

    if let Some(preferred_leader) = replicas.first()
        && *preferred_leader != leader
        && leader >= 0
        && partition.isr().contains(preferred_leader)
    {
        let load = loads.entry(NodeId(*preferred_leader)).or_default();
        add_signed(&mut load.displaced_leader_count, weight);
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
                counts.partition_count_in(Condition::UnderMinIsr),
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
            assert_eq!(counts.total_counts, total, "{record:?}");
            assert_eq!(
                counts
                    .brokers
                    .get(&NodeId(1))
                    .map_or(0, |it| it.leader_count),
                leaders
            );
            let mut fresh = Counts::default();
            fresh.update(&image, MinIsrDefaults::new(&image, Some(2)));
            assert_eq!(counts.cached_survey(), fresh.cached_survey(), "{record:?}");
            assert_eq!(counts, fresh);
        }
    }
}
