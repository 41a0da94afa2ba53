//! The weaknesses of one topic: of its replicas, their racks, and its configuration.

use std::collections::BTreeMap;

use foldhash::fast::FixedState;
use indexmap::IndexMap;
use kraftd_core::controller::configs::min_isr::MinIsr;
use kraftd_core::controller::partitions::election::UNCLEAN;
use kraftd_core::controller::partitions::stop::{allows_unclean, is_true};
use kraftd_core::image::{Image, Partition, TopicRef};
use kraftd_core::keys::{self, TOPIC};
use smallvec::SmallVec;

/// All consumer groups or transactions depend on these.
pub(crate) const INTERNAL: [&str; 2] = [OFFSETS, TRANSACTIONS];
pub(crate) const OFFSETS: &str = "__consumer_offsets";
pub(crate) const SHARE_STATE: &str = "__share_group_state";
pub(crate) const TRANSACTIONS: &str = "__transaction_state";
pub(crate) const CLEANUP: &str = "cleanup.policy";

/// The keys of a topic that list its throttled replicas.
pub const THROTTLED: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// The keys of a broker that limit replication, and last the one for moves between its disks.
pub const THROTTLE_RATES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weakness {
    SingleReplica,
    NoRestart,
    MinIsrAboveReplicas,
    WeakMinIsr,
    UncleanElection,
    UnevenReplicas,
    RackSpread,
    RackLoss,
    Throttled,
    NotCompacted,
    SmallLimit,
    RefusedValue,
}

/// The keys of a topic that limit the size of a batch.
pub(crate) const TOPIC_SIZE_LIMITS: [&str; 2] = ["max.message.bytes", SEGMENT_BYTES];
pub(crate) const SEGMENT_BYTES: &str = "segment.bytes";

/// A batch has a header of 61 bytes, and the record of a consumer group takes several hundred. Such
/// a limit is a number of kilobytes or megabytes without its zeros.
pub(crate) fn is_too_small(bytes: &str) -> bool {
    bytes.trim().parse::<i64>().is_ok_and(|bytes| bytes <= 512)
}

/// Whether Kafka 3.9 accepts a value that the reference release refuses.
pub(crate) fn is_refused(kind: i8, key: &str, value: &str) -> bool {
    let rows = keys::find_former(kind, key).and_then(|old| Some((old, keys::find_in(kind, key)?)));
    rows.is_some_and(|(old, new)| old.read(value).is_ok() && new.read(value).is_err())
}

/// The weaknesses of a topic, or of a part of it.
#[derive(Default)]
pub(super) struct Weaknesses {
    pub(super) found: SmallVec<[Weakness; 10]>,
    /// The number of replicas of the first partition.
    replicas: Option<usize>,
}

impl Weaknesses {
    fn add(&mut self, weakness: Weakness, applies: bool) {
        if applies && !self.found.contains(&weakness) {
            self.found.push(weakness);
        }
    }

    #[inline]
    pub(super) fn merge(&mut self, part: &Self) {
        self.replicas = self.replicas.or(part.replicas);
        self.add(
            Weakness::UnevenReplicas,
            part.replicas.is_some() && part.replicas != self.replicas,
        );
        for weakness in &part.found {
            self.add(*weakness, true);
        }
    }
}

/// What the weaknesses of all topics depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    /// The number of each broker's rack, by broker; empty unless there are several racks.
    racks: IndexMap<i32, usize, FixedState>,
    rack_count: usize,
    allows_unclean: bool,
}

impl Layout {
    pub(crate) fn new(image: &Image) -> Self {
        let (mut names, mut racks) = (BTreeMap::new(), IndexMap::default());
        for broker in image.brokers().values() {
            if let Some(rack) = &broker.rack {
                let next = names.len();
                racks.insert(broker.id.0, *names.entry(rack).or_insert(next));
            }
        }
        racks.retain(|_, _| names.len() > 1);
        Self {
            racks,
            rack_count: names.len(),
            allows_unclean: allows_unclean(image)(None),
        }
    }

    /// Whether the topics on these brokers have the same weaknesses with both.
    pub(super) fn is_alike<'a>(
        &self,
        other: &Self,
        mut ids: impl Iterator<Item = &'a i32>,
    ) -> bool {
        (self.rack_count, self.allows_unclean) == (other.rack_count, other.allows_unclean)
            && ids.all(|id| self.racks.get(id) == other.racks.get(id))
    }

    pub(super) fn of_settings(&self, topic: TopicRef<'_>) -> Weaknesses {
        let mut found = Weaknesses::default();
        let mut add = |weakness, applies| found.add(weakness, applies);
        let own = |key| topic.config()?.get(key);
        let is_unclean = own(UNCLEAN).map_or(self.allows_unclean, is_true);
        add(Weakness::UncleanElection, is_unclean);
        let is_set = |key| own(key).is_some_and(|it| !it.trim().is_empty());
        add(Weakness::Throttled, THROTTLED.into_iter().any(is_set));
        let mut limits = TOPIC_SIZE_LIMITS.into_iter().filter_map(own);
        add(Weakness::SmallLimit, limits.any(is_too_small));
        let mut all = topic.config().into_iter().flat_map(|all| all.iter());
        add(
            Weakness::RefusedValue,
            all.any(|(key, value)| is_refused(TOPIC, key, value)),
        );
        let policy = match topic.name() {
            // A producer can create this topic before the registry does.
            "_schemas" => own(CLEANUP).or(Some("delete")),
            name => own(CLEANUP).filter(|_| INTERNAL.contains(&name)),
        };
        add(
            Weakness::NotCompacted,
            policy.is_some_and(|it| it.contains("delete")),
        );
        found
    }

    /// Skips a partition that is being reassigned, and a minimum that is only assumed.
    pub(super) fn of_partition(&self, partition: Partition<'_>, min_isr: MinIsr<'_>) -> Weaknesses {
        let mut found = Weaknesses::default();
        if partition.reassigning() {
            return found;
        }
        let replicas = partition.replicas();
        let size = replicas.len();
        found.replicas = Some(size);
        let mut add = |weakness, applies| found.add(weakness, applies);
        add(Weakness::SingleReplica, size == 1);
        if size > 1 {
            let needed = min_isr.known_on_leader(partition.leader());
            add(Weakness::NoRestart, needed >= Some(size));
            add(Weakness::MinIsrAboveReplicas, needed > Some(size));
            add(Weakness::WeakMinIsr, needed == Some(1) && size >= 3);
            if let Some((used, largest)) = self.spread(replicas) {
                add(Weakness::RackSpread, used < size.min(self.rack_count));
                let needed = needed.unwrap_or(1);
                add(Weakness::RackLoss, needed < size && size - largest < needed);
            }
        }
        found
    }

    /// The number of racks of the replicas, and the most replicas in one of them.
    fn spread(&self, replicas: &[i32]) -> Option<(usize, usize)> {
        let mut racks: SmallVec<[usize; 8]> = SmallVec::new();
        let (mut used, mut most) = (0, 0);
        for id in replicas {
            let rack = *self.racks.get(id)?;
            let earlier = racks.iter().filter(|it| **it == rack).count();
            (used, most) = (used + usize::from(earlier == 0), most.max(earlier + 1));
            racks.push(rack);
        }
        Some((used, most))
    }
}
