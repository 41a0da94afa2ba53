//! Chooses the partitions whose log end offsets are queried to detect sick brokers.
//!
//! Only a limited number of each leader's partitions is monitored. A partition with writes stays
//! monitored, and an idle one makes way for another partition of the same leader.

use std::collections::BTreeMap;

use super::partition_progress::PartitionProgress;
use super::thresholds::SicknessThresholds;
use crate::image::{FoundPartition, Image, PartitionKey, ScanPosition};
use crate::types::{Instant, NodeId, Uuid};

const MONITORED_PARTITIONS_PER_LEADER_MIN: usize = 6;
/// A search for partitions to monitor examines at most this many times the per-leader limit on
/// monitored partitions.
const SCANNED_PER_MONITORED_PARTITION: usize = 8;
/// In one round of log queries, the search for partitions to monitor stops once it may have read
/// this many partitions.
const PARTITIONS_SCANNED_PER_QUERY_ROUND_MAX: usize = 1_000_000;
/// After a search of all of a leader's partitions, the next search waits one millisecond for this
/// many partitions in the cluster.
const PARTITIONS_PER_SCAN_BACKOFF_MS: usize = 20;
/// How long a topic is not monitored after an authorization failure. Brokers log each denial.
const DENIED_TOPIC_BACKOFF_MS: u64 = 600_000;
const THROTTLE_CONFIGS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// How many of one leader's partitions are monitored, and where the search for more continues.
#[derive(Debug, Default)]
struct MonitoredPartitionsOfLeader {
    used: usize,
    scan_position: ScanPosition,
    next_scan_at: Instant,
}

/// The partitions whose log end offsets are currently queried to detect sick brokers.
#[derive(Debug, Default)]
pub(super) struct MonitoredPartitions {
    pub partitions: BTreeMap<PartitionKey, PartitionProgress>,
    /// The number of partitions to monitor in the whole cluster, to be divided among the leaders.
    target_size: usize,
    by_leader: BTreeMap<NodeId, MonitoredPartitionsOfLeader>,
    /// The topics that we lack the permission to query, each with the time of the last denial.
    denied_topics: BTreeMap<Uuid, Instant>,
}

impl MonitoredPartitions {
    pub(super) fn new(target_size: usize) -> Self {
        Self {
            target_size,
            ..Self::default()
        }
    }

    fn partitions_per_leader(&self, image: &Image) -> usize {
        MONITORED_PARTITIONS_PER_LEADER_MIN.max(self.target_size / image.brokers().len().max(1))
    }

    pub(super) fn on_topic_denied(&mut self, topic: Uuid, now: Instant) {
        self.denied_topics.insert(topic, now);
    }

    pub(super) fn is_topic_denied(&self, topic: Uuid) -> bool {
        self.denied_topics.contains_key(&topic)
    }

    /// Starts to monitor a partition whose follower seems to lag. Such partitions may fill twice
    /// the usual per-leader limit on monitored partitions. Returns `None` if the leader has reached
    /// even that.
    pub(super) fn add_lagging_partition(
        &mut self,
        image: &Image,
        found: FoundPartition<'_>,
        monitored_until: Instant,
    ) -> Option<&mut PartitionProgress> {
        let key = found.key();
        let partitions_per_leader = self.partitions_per_leader(image);
        if !self.partitions.contains_key(&key) {
            let of_leader = self
                .by_leader
                .entry(NodeId(found.state.leader()))
                .or_default();
            if of_leader.used >= 2 * partitions_per_leader {
                return None;
            }
            of_leader.used += 1;
        }

        let progress = self
            .partitions
            .entry(key)
            .or_insert_with(|| PartitionProgress::new(monitored_until));
        apply_metadata(progress, image, found);
        Some(progress)
    }

    /// Applies the current metadata to all monitored partitions, and stops monitoring those that
    /// are deleted, leaderless, idle, or beyond the per-leader limit.
    pub(super) fn update_and_evict_partitions(
        &mut self,
        image: &Image,
        thresholds: SicknessThresholds,
        now: Instant,
    ) {
        let partitions_per_leader = self.partitions_per_leader(image);
        self.denied_topics
            .retain(|_, denied_at| now.since(*denied_at) < DENIED_TOPIC_BACKOFF_MS);
        self.by_leader.retain(|id, _| image.broker(*id).is_some());

        let mut kept_by_leader = BTreeMap::<NodeId, usize>::new();
        self.partitions.retain(|key, progress| {
            let Some(found) = image.find(*key).filter(|found| found.state.leader() >= 0) else {
                return false;
            };
            apply_metadata(progress, image, found);
            progress.expire_isr_removal_requests(thresholds, now);

            // An idle partition stays monitored while its leader is below the limit on monitored
            // partitions.
            let was_below_limit =
                self.by_leader.entry(progress.leader).or_default().used < partitions_per_leader;
            let has_samples = progress
                .replicas
                .iter()
                .any(|replica| replica.log_end.is_some());
            let is_wanted = progress.monitored_until > now || (has_samples && was_below_limit);
            let is_suspect = progress
                .stalls()
                .any(|(_, stall)| stall.was_observed_again());

            let kept = kept_by_leader.entry(progress.leader).or_default();
            let stays = (is_suspect && *kept < 2 * partitions_per_leader)
                || (is_wanted && *kept < partitions_per_leader);
            *kept += usize::from(stays);
            stays
        });

        for (id, of_leader) in &mut self.by_leader {
            of_leader.used = kept_by_leader.get(id).copied().unwrap_or(0);
        }
    }

    /// Starts to monitor more replicated partitions of each of `leaders`, up to the per-leader
    /// limit.
    pub(super) fn add_partitions_up_to_limit(
        &mut self,
        image: &Image,
        leaders: impl Iterator<Item = NodeId>,
        now: Instant,
        monitored_until: Instant,
    ) {
        let partitions_per_leader = self.partitions_per_leader(image);
        let mut scanned = 0;
        for leader in leaders {
            let of_leader = self.by_leader.entry(leader).or_default();
            if of_leader.used >= partitions_per_leader
                || of_leader.next_scan_at > now
                || scanned >= PARTITIONS_SCANNED_PER_QUERY_ROUND_MAX
            {
                continue;
            }

            let mut resume_at = None;
            let led = image.partitions_with_leader_from(leader, of_leader.scan_position);
            for (examined, (position, found)) in led.enumerate() {
                if of_leader.used >= partitions_per_leader
                    || examined >= SCANNED_PER_MONITORED_PARTITION * partitions_per_leader
                {
                    resume_at = Some(position);
                    break;
                }

                let key = found.key();
                let has_followers = found.state.replicas().len() > 1;
                if has_followers && !self.denied_topics.contains_key(&key.topic_id) {
                    let progress = self.partitions.entry(key).or_insert_with(|| {
                        of_leader.used += 1;
                        PartitionProgress::new(monitored_until)
                    });
                    apply_metadata(progress, image, found);
                }
            }
            of_leader.scan_position = resume_at.unwrap_or_default();

            // A scan that reaches the end may have read all partitions of the cluster.
            if resume_at.is_none() {
                scanned += image.partition_count();
                let backoff_ms = image.partition_count() / PARTITIONS_PER_SCAN_BACKOFF_MS;
                of_leader.next_scan_at = now.plus_ms(backoff_ms as u64);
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
