//! The weaknesses of one topic: of its replicas, their racks, and its configuration.

use std::collections::BTreeMap;

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::controller::configs::min_isr::MinIsr;
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::controller::partitions::stop::{allows_unclean, is_true};
use kraftd_core::image::{Image, Partition, TopicRef};
use kraftd_core::keys::{self, TOPIC};
use smallvec::SmallVec;

/// The internal topics on which all consumer groups or all transactions depend.
pub(crate) const INTERNAL_TOPICS: [&str; 2] = [OFFSETS, TRANSACTIONS];
pub(crate) const OFFSETS: &str = "__consumer_offsets";
pub(crate) const SHARE_STATE: &str = "__share_group_state";
pub(crate) const TRANSACTIONS: &str = "__transaction_state";
pub(crate) const CLEANUP: &str = "cleanup.policy";

/// The topic configs that list throttled replicas.
pub const THROTTLED_REPLICAS_KEYS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// The broker configs that throttle replication. The last one applies to moves between the broker's
/// own log directories.
pub const THROTTLE_RATES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// A risk in the replica assignment or in the configs of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weakness {
    SingleReplica,
    /// The min ISR needs all replicas, so the restart of any of them blocks writes with `acks=all`.
    NoRestart,
    MinIsrAboveReplicas,
    /// The min ISR is 1, although there are at least three replicas.
    WeakMinIsr,
    UncleanElection,
    /// The partitions of the topic differ in their number of replicas.
    UnevenReplicas,
    /// The replicas of a partition use fewer racks than they could.
    RackSpread,
    /// The loss of one rack would take a partition below its min ISR.
    RackLoss,
    Throttled,
    /// A topic that must only be compacted has `delete` in its cleanup policy.
    NotCompacted,
    /// A size limit is too small for a usual batch; see [`is_too_small`].
    SmallLimit,
    /// A config has a value that only older Kafka releases accept; see [`is_refused`].
    RefusedValue,
}

/// The topic configs that limit the size of a batch.
pub(crate) const TOPIC_SIZE_LIMITS: [&str; 2] = ["max.message.bytes", SEGMENT_BYTES];
pub(crate) const SEGMENT_BYTES: &str = "segment.bytes";

/// Whether a size limit is implausibly small, probably because it was meant as kilobytes or
/// megabytes. A batch has a header of 61 bytes, and the record of a consumer group takes several
/// hundred.
pub(crate) fn is_too_small(bytes: &str) -> bool {
    bytes.trim().parse::<i64>().is_ok_and(|bytes| bytes <= 512)
}

/// Whether Kafka 3.9 accepts a value that the reference release refuses.
pub(crate) fn is_refused(kind: i8, key: &str, value: &str) -> bool {
    let Some(old_definition) = keys::find_former(kind, key) else {
        return false;
    };
    let Some(new_definition) = keys::find_in(kind, key) else {
        return false;
    };
    old_definition.read(value).is_ok() && new_definition.read(value).is_err()
}

/// The weaknesses of a topic, or only those of its configs or of one of its partitions.
#[derive(Default)]
pub(super) struct Weaknesses {
    pub(super) kinds: SmallVec<[Weakness; 10]>,
    /// The number of replicas of the first partition.
    replicas: Option<usize>,
}

impl Weaknesses {
    fn add_if(&mut self, weakness: Weakness, applies: bool) {
        if applies && !self.kinds.contains(&weakness) {
            self.kinds.push(weakness);
        }
    }

    /// Adds the weaknesses of a partition, and checks that it has as many replicas as the first
    /// one.
    #[inline]
    pub(super) fn merge(&mut self, part: &Self) {
        self.replicas = self.replicas.or(part.replicas);
        self.add_if(
            Weakness::UnevenReplicas,
            part.replicas.is_some() && part.replicas != self.replicas,
        );
        for weakness in &part.kinds {
            self.add_if(*weakness, true);
        }
    }
}

/// How the replicas of one partition are spread over the racks.
#[derive(Default)]
struct RackUsage {
    /// The number of racks that have a replica.
    racks: usize,
    most_replicas_in_one_rack: usize,
}

/// The cluster-wide inputs to the weaknesses of topics: the racks, and the default for unclean
/// elections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    /// The index of each broker's rack, by broker id. Empty unless there are several racks.
    racks: IndexMap<i32, usize, FixedState>,
    rack_count: usize,
    allows_unclean: bool,
}

impl Layout {
    pub(crate) fn new(image: &Image) -> Self {
        let mut index_by_name = BTreeMap::new();
        let mut racks = IndexMap::default();
        for broker in image.brokers().values() {
            if let Some(rack) = &broker.rack {
                let next_index = index_by_name.len();
                let index = *index_by_name.entry(rack).or_insert(next_index);
                racks.insert(broker.id.0, index);
            }
        }

        let rack_count = index_by_name.len();
        if rack_count <= 1 {
            racks.clear();
        }
        Self {
            racks,
            rack_count,
            allows_unclean: allows_unclean(image)(None),
        }
    }

    /// Whether topics with replicas on the brokers `ids` have the same weaknesses in both layouts.
    pub(super) fn gives_same_weaknesses<'a>(
        &self,
        other: &Self,
        mut ids: impl Iterator<Item = &'a i32>,
    ) -> bool {
        self.rack_count == other.rack_count
            && self.allows_unclean == other.allows_unclean
            && ids.all(|id| self.racks.get(id) == other.racks.get(id))
    }

    /// The weaknesses in the configs of a topic.
    pub(super) fn config_weaknesses(&self, topic: TopicRef<'_>) -> Weaknesses {
        let mut weaknesses = Weaknesses::default();
        let topic_config = |key| topic.config()?.get(key);

        let is_unclean = topic_config(UNCLEAN_ELECTION_CONFIG).map_or(self.allows_unclean, is_true);
        weaknesses.add_if(Weakness::UncleanElection, is_unclean);

        let is_set = |key| topic_config(key).is_some_and(|value| !value.trim().is_empty());
        weaknesses.add_if(
            Weakness::Throttled,
            THROTTLED_REPLICAS_KEYS.into_iter().any(is_set),
        );

        let mut limits = TOPIC_SIZE_LIMITS.into_iter().filter_map(topic_config);
        weaknesses.add_if(Weakness::SmallLimit, limits.any(is_too_small));

        let mut configs = topic
            .config()
            .into_iter()
            .flat_map(|configs| configs.iter());
        let has_refused_value = configs.any(|(key, value)| is_refused(TOPIC, key, value));
        weaknesses.add_if(Weakness::RefusedValue, has_refused_value);

        let cleanup_policy = match topic.name() {
            // A producer can create this topic, with the default policy, before the schema registry
            // does.
            "_schemas" => topic_config(CLEANUP).or(Some("delete")),
            name if INTERNAL_TOPICS.contains(&name) => topic_config(CLEANUP),
            _ => None,
        };
        let deletes_records = cleanup_policy.is_some_and(|policy| policy.contains("delete"));
        weaknesses.add_if(Weakness::NotCompacted, deletes_records);
        weaknesses
    }

    /// The weaknesses in the replicas of a partition. It has none while it is being reassigned, and
    /// a min ISR that is only assumed causes none.
    pub(super) fn partition_weaknesses(
        &self,
        partition: Partition<'_>,
        min_isr: MinIsr<'_>,
    ) -> Weaknesses {
        let mut weaknesses = Weaknesses::default();
        if partition.reassigning() {
            return weaknesses;
        }

        let replicas = partition.replicas();
        let replica_count = replicas.len();
        weaknesses.replicas = Some(replica_count);
        weaknesses.add_if(Weakness::SingleReplica, replica_count == 1);
        if replica_count <= 1 {
            return weaknesses;
        }

        // An unknown min ISR is `None`, which is less than any `Some`.
        let min_isr = min_isr.known_on_leader(partition.leader());
        weaknesses.add_if(Weakness::NoRestart, min_isr >= Some(replica_count));
        weaknesses.add_if(Weakness::MinIsrAboveReplicas, min_isr > Some(replica_count));
        weaknesses.add_if(
            Weakness::WeakMinIsr,
            min_isr == Some(1) && replica_count >= 3,
        );

        if let Some(usage) = self.rack_usage(replicas) {
            let usable_racks = replica_count.min(self.rack_count);
            weaknesses.add_if(Weakness::RackSpread, usage.racks < usable_racks);

            let min_isr = min_isr.unwrap_or(1);
            let survivors = replica_count - usage.most_replicas_in_one_rack;
            weaknesses.add_if(
                Weakness::RackLoss,
                min_isr < replica_count && survivors < min_isr,
            );
        }
        weaknesses
    }

    /// How the replicas are spread over the racks. `None` if the rack of one of them is unknown.
    fn rack_usage(&self, replicas: &[i32]) -> Option<RackUsage> {
        let mut usage = RackUsage::default();
        let mut seen_racks: SmallVec<[usize; 8]> = SmallVec::new();
        for id in replicas {
            let rack = *self.racks.get(id)?;
            seen_racks.push(rack);

            let replicas_in_rack = seen_racks.iter().filter(|seen| **seen == rack).count();
            usage.racks += usize::from(replicas_in_rack == 1);
            usage.most_replicas_in_one_rack = usage.most_replicas_in_one_rack.max(replicas_in_rack);
        }
        Some(usage)
    }
}
