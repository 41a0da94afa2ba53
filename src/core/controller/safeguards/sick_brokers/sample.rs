//! Chooses the partitions whose log end offsets the monitor queries.
//!
//! Each leader has a fixed number of slots in the sample. A partition with writes keeps its slot,
//! and an idle one makes way for the leader's next partition.

use std::collections::BTreeMap;

use super::partition_progress::PartitionProgress;
use super::thresholds::SicknessThresholds;
use crate::image::{FoundPartition, Image, PartitionKey, ScanPosition};
use crate::types::{Instant, NodeId, Uuid};

const SLOTS_PER_LEADER_MIN: usize = 6;
/// One scan for partitions to sample examines at most this many for each slot of the leader.
const CANDIDATES_PER_SLOT: usize = 8;
/// One round starts no further scan once its scans may have read this many partitions.
const SCANNED_PER_ROUND_MAX: usize = 1_000_000;
/// After a scan that reached the end, the leader's next scan waits one millisecond for this many
/// partitions in the cluster.
const PARTITIONS_PER_BACKOFF_MS: usize = 20;
/// How long a topic stays out of the sample after a query was denied. Brokers log each denial.
const DENIED_TOPIC_BACKOFF_MS: u64 = 600_000;
const THROTTLE_CONFIGS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// One leader's share of the sample, and where the scan for its next partitions continues.
#[derive(Debug, Default)]
struct LeaderSlots {
    used: usize,
    scan_position: ScanPosition,
    next_scan_at: Instant,
}

/// The partitions whose replication progress the monitor currently tracks.
#[derive(Debug, Default)]
pub(super) struct PartitionSample {
    pub partitions: BTreeMap<PartitionKey, PartitionProgress>,
    /// The number of partitions to sample in the whole cluster, to be divided among the brokers.
    target_size: usize,
    slots: BTreeMap<NodeId, LeaderSlots>,
    /// The topics that we lack the permission to query, each with the time of the last denial.
    denied_topics: BTreeMap<Uuid, Instant>,
}

impl PartitionSample {
    pub(super) fn new(target_size: usize) -> Self {
        Self {
            target_size,
            ..Self::default()
        }
    }

    fn slots_per_leader(&self, image: &Image) -> usize {
        SLOTS_PER_LEADER_MIN.max(self.target_size / image.brokers().len().max(1))
    }

    pub(super) fn on_topic_denied(&mut self, topic: Uuid, now: Instant) {
        self.denied_topics.insert(topic, now);
    }

    pub(super) fn is_topic_denied(&self, topic: Uuid) -> bool {
        self.denied_topics.contains_key(&topic)
    }

    /// Adds a partition with a suspect follower to the sample. Such partitions may double the
    /// leader's usual number of slots. Returns `None` if those are all in use.
    pub(super) fn add_suspect_partition(
        &mut self,
        image: &Image,
        found: FoundPartition<'_>,
        sampled_until: Instant,
    ) -> Option<&mut PartitionProgress> {
        let key = found.key();
        let slots_per_leader = self.slots_per_leader(image);
        if !self.partitions.contains_key(&key) {
            let slots = self.slots.entry(NodeId(found.state.leader())).or_default();
            if slots.used >= 2 * slots_per_leader {
                return None;
            }
            slots.used += 1;
        }

        let progress = self
            .partitions
            .entry(key)
            .or_insert_with(|| PartitionProgress::new(sampled_until));
        apply_metadata(progress, image, found);
        Some(progress)
    }

    /// Applies the current metadata to all sampled partitions, and evicts those that are deleted,
    /// leaderless, idle, or beyond their leader's number of slots.
    pub(super) fn refresh(&mut self, image: &Image, thresholds: SicknessThresholds, now: Instant) {
        let slots_per_leader = self.slots_per_leader(image);
        self.denied_topics
            .retain(|_, denied_at| now.since(*denied_at) < DENIED_TOPIC_BACKOFF_MS);
        self.slots.retain(|id, _| image.broker(*id).is_some());

        let mut kept_by_leader = BTreeMap::<NodeId, usize>::new();
        self.partitions.retain(|key, progress| {
            let Some(found) = image.find(*key).filter(|found| found.state.leader() >= 0) else {
                return false;
            };
            apply_metadata(progress, image, found);
            progress.expire_drop_requests(thresholds, now);

            // An idle partition can stay while its leader has free slots.
            let had_free_slot =
                self.slots.entry(progress.leader).or_default().used < slots_per_leader;
            let has_samples = progress
                .replicas
                .iter()
                .any(|replica| replica.log_end.is_some());
            let is_wanted = progress.sampled_until > now || (has_samples && had_free_slot);
            let is_suspect = progress.stalls().any(|(_, stall)| stall.has_persisted());

            let kept = kept_by_leader.entry(progress.leader).or_default();
            let stays = (is_suspect && *kept < 2 * slots_per_leader)
                || (is_wanted && *kept < slots_per_leader);
            *kept += usize::from(stays);
            stays
        });

        for (id, slots) in &mut self.slots {
            slots.used = kept_by_leader.get(id).copied().unwrap_or(0);
        }
    }

    /// Fills the free slots of each of `leaders` with its next partitions that have followers.
    pub(super) fn fill_free_slots(
        &mut self,
        image: &Image,
        leaders: impl Iterator<Item = NodeId>,
        now: Instant,
        sampled_until: Instant,
    ) {
        let slots_per_leader = self.slots_per_leader(image);
        let mut scanned = 0;
        for leader in leaders {
            let slots = self.slots.entry(leader).or_default();
            if slots.used >= slots_per_leader
                || slots.next_scan_at > now
                || scanned >= SCANNED_PER_ROUND_MAX
            {
                continue;
            }

            let mut resume_at = None;
            let led = image.partitions_with_leader_from(leader, slots.scan_position);
            for (examined, (position, found)) in led.enumerate() {
                if slots.used >= slots_per_leader
                    || examined >= CANDIDATES_PER_SLOT * slots_per_leader
                {
                    resume_at = Some(position);
                    break;
                }

                let key = found.key();
                let has_followers = found.state.replicas().len() > 1;
                if has_followers && !self.denied_topics.contains_key(&key.topic_id) {
                    let progress = self.partitions.entry(key).or_insert_with(|| {
                        slots.used += 1;
                        PartitionProgress::new(sampled_until)
                    });
                    apply_metadata(progress, image, found);
                }
            }
            slots.scan_position = resume_at.unwrap_or_default();

            // A scan that reaches the end may have read all partitions of the cluster.
            if resume_at.is_none() {
                scanned += image.partition_count();
                let backoff_ms = image.partition_count() / PARTITIONS_PER_BACKOFF_MS;
                slots.next_scan_at = now.plus_ms(backoff_ms as u64);
            }
        }
    }
}

/// Updates `progress` from the partition's state and from its topic's replication throttles.
fn apply_metadata(progress: &mut PartitionProgress, image: &Image, found: FoundPartition<'_>) {
    let topic_config = |name| found.topic.config()?.get(name);
    let is_set = |name| topic_config(name).is_some_and(|value| !value.trim().is_empty());
    let is_throttled = || THROTTLE_CONFIGS.into_iter().any(is_set);
    progress.apply_metadata(image, found.state, is_throttled);
}
