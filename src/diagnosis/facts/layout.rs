//! Finds the weaknesses of a topic, which are risks in its replica assignment, rack placement or
//! configs.

use std::collections::BTreeMap;

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::controller::configs::min_isr::MinIsr;
use kraftd_core::controller::configs::unclean::UncleanElections;
use kraftd_core::image::{ConfigResource, Image, Partition, TopicRef};
use kraftd_core::keys::{self, TOPIC};
use kraftd_core::types::NodeId;
use smallvec::SmallVec;

/// The internal topics on which all consumer groups or all transactions depend.
pub(crate) const INTERNAL_TOPICS: [&str; 2] = [CONSUMER_OFFSETS_TOPIC, TRANSACTIONS_TOPIC];
pub(crate) const CONSUMER_OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(crate) const SHARE_STATE_TOPIC: &str = "__share_group_state";
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";
pub(crate) const CLEANUP_POLICY_KEY: &str = "cleanup.policy";

/// The topic configs that list throttled replicas.
pub const THROTTLED_REPLICAS_KEYS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// The broker configs that throttle replication. The last one applies to moves between the broker's
/// own log directories.
pub const THROTTLE_RATE_KEYS: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// The configs that throttle the replication between brokers: the leader's and the follower's rate.
pub(crate) const INTER_BROKER_THROTTLE_KEYS: [&str; 2] =
    [THROTTLE_RATE_KEYS[0], THROTTLE_RATE_KEYS[1]];

/// The rate in bytes/s that the throttle config `key` sets for broker `id`. The broker's own value
/// overrides the cluster default.
pub(crate) fn throttle_rate(image: &Image, id: NodeId, key: &str) -> Option<u64> {
    let layers = [
        image.node_config(id),
        image.config(&ConfigResource::all_brokers()),
    ];
    let mut values = layers.into_iter().filter_map(|configs| configs?.get(key));
    values.find_map(|value| value.trim().parse().ok())
}

/// A risk in the replica assignment or in the configs of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weakness {
    SingleReplica,
    /// The min ISR needs all replicas, so the restart of any of them blocks writes with `acks=all`.
    RestartBlocksWrites,
    MinIsrAboveReplicas,
    /// The min ISR is 1, although there are at least three replicas.
    WeakMinIsr,
    UncleanElection,
    /// The topic's partitions do not all have the same number of replicas.
    UnevenReplicas,
    /// The replicas of a partition use fewer racks than they could.
    TooFewRacks,
    /// The loss of one rack would take a partition below its min ISR.
    RackLossBlocksWrites,
    Throttled,
    /// A topic that must only be compacted has `delete` in its cleanup policy.
    NotCompacted,
    /// A size limit in the topic's configs is too small for a normal record batch; see
    /// [`is_too_small`].
    TinySizeLimit,
    /// A config has a value that only older Kafka releases accept; see
    /// [`is_obsolete_config_value`].
    ObsoleteConfigValue,
}

/// The topic configs that limit the size of a batch.
pub(crate) const TOPIC_SIZE_LIMIT_KEYS: [&str; 2] = ["max.message.bytes", SEGMENT_BYTES];
pub(crate) const SEGMENT_BYTES: &str = "segment.bytes";

/// Whether a size limit is implausibly small, probably because it was meant as kilobytes or
/// megabytes. For comparison, a batch header takes 61 bytes, and a consumer group's metadata record
/// takes several hundred bytes.
pub(crate) fn is_too_small(bytes: &str) -> bool {
    bytes.trim().parse::<i64>().is_ok_and(|bytes| bytes <= 512)
}

/// Whether Kafka 3.9 accepts this config value, but the newer Kafka release that kraftd follows
/// rejects it.
pub(crate) fn is_obsolete_config_value(resource_type: i8, key: &str, value: &str) -> bool {
    let Some(old_definition) = keys::find_former(resource_type, key) else {
        return false;
    };
    let Some(new_definition) = keys::find_in(resource_type, key) else {
        return false;
    };
    old_definition.read(value).is_ok() && new_definition.read(value).is_err()
}

/// A set of weaknesses, found in a whole topic, in its configs or in one of its partitions.
#[derive(Default)]
pub(super) struct Weaknesses {
    pub(super) kinds: SmallVec<Weakness, 10>,
    /// The number of replicas of the first partition that was checked, for comparison with the
    /// other partitions.
    replica_count: Option<usize>,
}

impl Weaknesses {
    fn add_if(&mut self, weakness: Weakness, applies: bool) {
        if applies && !self.kinds.contains(&weakness) {
            self.kinds.push(weakness);
        }
    }

    /// Adds the weaknesses of one partition to the topic's set. Also adds `UnevenReplicas` if the
    /// partition's replica count differs from the first partition's.
    #[inline]
    pub(super) fn merge_partition(&mut self, partition_weaknesses: &Self) {
        self.replica_count = self.replica_count.or(partition_weaknesses.replica_count);
        self.add_if(
            Weakness::UnevenReplicas,
            partition_weaknesses.replica_count.is_some()
                && partition_weaknesses.replica_count != self.replica_count,
        );
        for weakness in &partition_weaknesses.kinds {
            self.add_if(*weakness, true);
        }
    }
}

/// How the replicas of one partition are spread over the racks.
#[derive(Default)]
struct RackUsage {
    /// The number of racks that have a replica.
    rack_count: usize,
    most_replicas_in_one_rack: usize,
}

/// The cluster-wide state on which the weaknesses of a topic depend: the brokers' racks, and the
/// default of `unclean.leader.election.enable`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterLayout {
    /// The index of each broker's rack, by broker id. Empty unless there are several racks.
    rack_index_by_broker: IndexMap<i32, usize, FixedState>,
    rack_count: usize,
    /// Without the active controller's own config, which the metadata alone does not show.
    pub(super) unclean_elections: UncleanElections,
}

impl ClusterLayout {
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
            rack_index_by_broker: racks,
            rack_count,
            unclean_elections: UncleanElections::resolve(image, None, None),
        }
    }

    /// Whether `self` and `other` agree in everything that determines the weaknesses of topics on
    /// the brokers `broker_ids`.
    pub(super) fn gives_same_weaknesses<'a>(
        &self,
        other: &Self,
        mut broker_ids: impl Iterator<Item = &'a NodeId>,
    ) -> bool {
        self.rack_count == other.rack_count
            && self.unclean_elections == other.unclean_elections
            && broker_ids.all(|id| {
                self.rack_index_by_broker.get(&id.0) == other.rack_index_by_broker.get(&id.0)
            })
    }

    /// The weaknesses in the configs of a topic.
    pub(super) fn config_weaknesses(&self, topic: TopicRef<'_>) -> Weaknesses {
        let mut weaknesses = Weaknesses::default();
        let topic_config = |key| topic.config()?.get(key);

        let is_unclean = self.unclean_elections.allows_unclean(topic.config());
        weaknesses.add_if(Weakness::UncleanElection, is_unclean);

        let is_set = |key| topic_config(key).is_some_and(|value| !value.trim().is_empty());
        weaknesses.add_if(
            Weakness::Throttled,
            THROTTLED_REPLICAS_KEYS.into_iter().any(is_set),
        );

        let mut size_limits = TOPIC_SIZE_LIMIT_KEYS.into_iter().filter_map(topic_config);
        weaknesses.add_if(Weakness::TinySizeLimit, size_limits.any(is_too_small));

        let mut configs = topic
            .config()
            .into_iter()
            .flat_map(|configs| configs.iter());
        let has_refused_value =
            configs.any(|(key, value)| is_obsolete_config_value(TOPIC, key, value));
        weaknesses.add_if(Weakness::ObsoleteConfigValue, has_refused_value);

        let cleanup_policy = match topic.name() {
            // A producer can auto-create this topic before the schema registry creates it. The
            // topic then has the default policy, `delete`.
            "_schemas" => topic_config(CLEANUP_POLICY_KEY).or(Some("delete")),
            name if INTERNAL_TOPICS.contains(&name) => topic_config(CLEANUP_POLICY_KEY),
            _ => None,
        };
        let deletes_records = cleanup_policy.is_some_and(|policy| policy.contains("delete"));
        weaknesses.add_if(Weakness::NotCompacted, deletes_records);
        weaknesses
    }

    /// The weaknesses in the replica assignment of a partition. None are reported during a
    /// reassignment. Weaknesses of the min ISR are reported only if its value is known, not
    /// assumed.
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
        weaknesses.replica_count = Some(replica_count);
        weaknesses.add_if(Weakness::SingleReplica, replica_count == 1);
        if replica_count <= 1 {
            return weaknesses;
        }

        // An unknown min ISR is `None`, which is less than any `Some`.
        let min_isr = min_isr.known_value_with_leader(partition.leader());
        weaknesses.add_if(
            Weakness::RestartBlocksWrites,
            min_isr >= Some(replica_count),
        );
        weaknesses.add_if(Weakness::MinIsrAboveReplicas, min_isr > Some(replica_count));
        weaknesses.add_if(
            Weakness::WeakMinIsr,
            min_isr == Some(1) && replica_count >= 3,
        );

        if let Some(usage) = self.rack_usage(replicas) {
            let usable_rack_count = replica_count.min(self.rack_count);
            weaknesses.add_if(Weakness::TooFewRacks, usage.rack_count < usable_rack_count);

            let min_isr = min_isr.unwrap_or(1);
            let surviving_replica_count = replica_count - usage.most_replicas_in_one_rack;
            weaknesses.add_if(
                Weakness::RackLossBlocksWrites,
                min_isr < replica_count && surviving_replica_count < min_isr,
            );
        }
        weaknesses
    }

    /// How the replicas are spread over the racks. `None` if any replica's rack is unknown.
    fn rack_usage(&self, replicas: &[i32]) -> Option<RackUsage> {
        let mut usage = RackUsage::default();
        let mut seen_racks: SmallVec<usize, 8> = SmallVec::new();
        for id in replicas {
            let rack = *self.rack_index_by_broker.get(id)?;
            seen_racks.push(rack);

            let replicas_in_rack = seen_racks.iter().filter(|seen| **seen == rack).count();
            usage.rack_count += usize::from(replicas_in_rack == 1);
            usage.most_replicas_in_one_rack = usage.most_replicas_in_one_rack.max(replicas_in_rack);
        }
        Some(usage)
    }
}
