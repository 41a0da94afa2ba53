//! Measures whether the out-of-sync replicas are catching up with their leaders, and how fast.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kraftd_core::image::{FoundPartition, Image, PartitionKey};
use kraftd_core::types::{BrokerEpoch, Instant, NodeId, Uuid};

use super::job::{Pace, PartitionProbe, QueriedOffsets, Task};
use crate::facts::layout::THROTTLED_REPLICAS_KEYS;
use crate::facts::readings::Progress;

/// The most replicas that are measured in one [`ReplicaGroup`].
const SAMPLED_REPLICAS_MAX: usize = 200;
/// The most leaders that are queried for one [`ReplicaGroup`].
const QUERIED_LEADERS_MAX: usize = 8;
/// The interval between two searches for lagging replicas is 1 ms for every this many partitions of
/// the cluster. It grows with the cluster because a search may read all partitions.
const PARTITIONS_PER_BACKOFF_MS: usize = 20;
/// The minimum time between two rounds of queries to lagging followers.
const ROUND_INTERVAL_MS: u64 = 900;
/// The most followers that a command queries in one round.
const QUICK_FOLLOWERS_MAX: usize = 12;
/// The most followers that a controller or observer queries in one round.
const STEADY_FOLLOWERS_MAX: usize = 3;
/// The time window over which a follower's copy rate is computed.
const RATE_WINDOW_MS: u64 = 60_000;
/// A follower is stuck if its log end offsets have not advanced for this long. A healthy follower
/// fetches at least twice a second.
pub(crate) const FOLLOWER_STUCK_AFTER_MS: u64 = 12_000;
/// A throttled follower copies in bursts, so it is stuck only after this longer time.
const THROTTLED_STUCK_AFTER_MS: u64 = 60_000;
/// A measurement that is older than this is not reported.
const RESULT_AGE_MS_MAX: u64 = 30_000;

/// A follower's log end offset, and how far it is behind the leader's.
#[derive(Clone, Copy)]
struct ReplicaPosition {
    log_end_offset: i64,
    lag: i64,
}

/// The cumulative progress of a [`ReplicaGroup`] from its first measurement until `time`, in
/// messages.
#[derive(Clone, Copy, Default)]
struct ProgressTotals {
    time: Instant,
    copied_messages: i64,
    /// By how much the lag has shrunk. It is negative if the lag has grown.
    lag_reduction: i64,
}

/// Out-of-sync replicas of one broker whose progress is reported together. A broker has up to two
/// groups: one for the replicas that reassignments are adding, and one for all others.
#[derive(Default)]
struct ReplicaGroup {
    epoch: BrokerEpoch,
    /// The replicas that are measured, each with its latest offset and lag. The value is `None`
    /// until both the follower and the leader have returned an offset for the partition.
    sampled_replicas: BTreeMap<PartitionKey, Option<ReplicaPosition>>,
    /// The number of the group's replicas that are not measured, because `sampled_replicas` is full
    /// or covers too many leaders.
    unsampled_count: usize,
    is_throttled: bool,
    /// The totals after each measurement in the last [`RATE_WINDOW_MS`], oldest first.
    totals: VecDeque<ProgressTotals>,
    /// When one of the measured replicas last made progress.
    advanced_at: Option<Instant>,
}

impl ReplicaGroup {
    fn idle_ms(&self) -> Option<u64> {
        Some(self.totals.back()?.time.since(self.advanced_at?))
    }

    fn has_copied(&self) -> bool {
        let first_and_last = self.totals.front().zip(self.totals.back());
        first_and_last.is_some_and(|(first, last)| last.copied_messages > first.copied_messages)
    }

    fn lag(&self) -> i64 {
        let lags = self
            .sampled_replicas
            .values()
            .flatten()
            .map(|position| position.lag);
        lags.fold(0, i64::saturating_add)
    }

    /// Whether a total lag of 0 is misleading, because some replicas have returned no offset yet.
    /// That happens while a broker creates new replicas: it has no offset for a replica before
    /// creating it, and starts to fetch only after creating all of them.
    fn is_lag_unknown(&self) -> bool {
        self.lag() == 0 && self.sampled_replicas.values().any(Option::is_none)
    }

    const fn stuck_after_ms(&self) -> u64 {
        if self.is_throttled {
            THROTTLED_STUCK_AFTER_MS
        } else {
            FOLLOWER_STUCK_AFTER_MS
        }
    }

    fn progress(&self, broker: NodeId, is_move: bool, now: Instant) -> Option<Progress> {
        if self.is_lag_unknown() {
            return None;
        }

        let first = self.totals.front()?;
        let last = self.totals.back()?;
        let idle_ms = self.idle_ms()?;
        if last.time <= first.time || now.since(last.time) >= RESULT_AGE_MS_MAX {
            return None;
        }

        // Scale the values of the measured replicas up to all replicas of the group.
        let sample_size = self.sampled_replicas.len().max(1) as i64;
        let extrapolate = |value: i64| {
            value.saturating_mul(sample_size + self.unsampled_count as i64) / sample_size
        };
        Some(Progress {
            broker,
            epoch: self.epoch.0,
            is_move,
            lag: extrapolate(self.lag()),
            copied: extrapolate(last.copied_messages - first.copied_messages),
            gained: extrapolate(last.lag_reduction.saturating_sub(first.lag_reduction)),
            span_ms: last.time.since(first.time).cast_signed(),
            idle_ms: idle_ms.cast_signed(),
            is_stuck: idle_ms >= self.stuck_after_ms(),
        })
    }
}

/// Measures how the followers outside of the ISR catch up.
#[derive(Default)]
pub(super) struct CatchUpTracker {
    /// The out-of-sync replicas, grouped by broker id and by whether a reassignment is adding them.
    groups: BTreeMap<(NodeId, bool), ReplicaGroup>,
    next_search_at: Instant,
    next_round_at: Instant,
    /// The follower that was queried last. The next round continues after it.
    last_queried_follower: NodeId,
}

/// Whether broker `id` has an out-of-sync replica of the partition that should be catching up: the
/// partition has a leader, and the replica is available.
fn is_lagging(image: &Image, partition: FoundPartition<'_>, NodeId(id): NodeId) -> bool {
    let state = partition.state;
    state.leader() >= 0
        && state.has_replica(id)
        && !state.isr().contains(&id)
        && image.may_lead(state, id)
}

impl CatchUpTracker {
    /// Finds the lagging replicas, and adds each to the measured replicas of its [`ReplicaGroup`].
    /// A replica that exceeds the group's limits is only counted.
    fn find_lagging_replicas(&mut self, image: &Image, hidden_topics: &BTreeSet<Uuid>) {
        for group in self.groups.values_mut() {
            group.unsampled_count = 0;
            group.is_throttled = false;
        }

        let mut leaders_by_group = BTreeMap::<_, BTreeSet<NodeId>>::new();
        let partitions = image.partitions_not_fully_in_sync();
        for partition in
            partitions.filter(|partition| !hidden_topics.contains(&partition.topic.id()))
        {
            let leader = NodeId(partition.state.leader());
            let replicas = partition.state.replicas().iter().copied().map(NodeId);
            for id in replicas.filter(|id| is_lagging(image, partition, *id)) {
                let group_key = (id, partition.state.adding().contains(&id.0));
                let group = self.groups.entry(group_key).or_default();
                group.epoch = image
                    .broker(id)
                    .map(|broker| broker.epoch)
                    .unwrap_or_default();

                // The limits on replicas and leaders apply only to new replicas. A replica that is
                // already measured is kept, because its progress is the difference between two
                // measurements.
                let leaders = leaders_by_group.entry(group_key).or_default();
                let is_within_leader_limit =
                    leaders.len() < QUERIED_LEADERS_MAX || leaders.contains(&leader);
                let has_space =
                    is_within_leader_limit && group.sampled_replicas.len() < SAMPLED_REPLICAS_MAX;
                if !group.sampled_replicas.contains_key(&partition.key()) && !has_space {
                    group.unsampled_count += 1;
                    continue;
                }

                leaders.insert(leader);
                group.sampled_replicas.entry(partition.key()).or_default();
                let mut throttled_replica_configs = THROTTLED_REPLICAS_KEYS
                    .iter()
                    .filter_map(|key| partition.topic.config()?.get(key));
                group.is_throttled |= throttled_replica_configs.any(|list| !list.trim().is_empty());
            }
        }
    }

    /// Stops measuring the replicas that no longer lag or whose topic the principal may not
    /// describe. Drops the groups that are then empty or belong to an earlier broker epoch.
    fn drop_outdated_replicas(&mut self, image: &Image, hidden_topics: &BTreeSet<Uuid>) {
        self.groups.retain(|&(id, _), group| {
            let old_size = group.sampled_replicas.len();
            group.sampled_replicas.retain(|key, _| {
                !hidden_topics.contains(&key.topic_id)
                    && image
                        .find(*key)
                        .is_some_and(|partition| is_lagging(image, partition, id))
            });

            // A replica that was just dropped may have caught up. That is progress, so restart the
            // time after which the group counts as stuck.
            if group.sampled_replicas.len() < old_size {
                group.advanced_at = None;
            }

            !group.sampled_replicas.is_empty()
                && image
                    .broker(id)
                    .is_some_and(|broker| broker.epoch == group.epoch)
        });
    }

    /// Starts a round of queries if one is due. Returns its tasks, each with the follower to query.
    pub(super) fn next_tasks(
        &mut self,
        image: &Image,
        pace: Pace,
        hidden_topics: &BTreeSet<Uuid>,
        now: Instant,
    ) -> Vec<(NodeId, Task)> {
        if now < self.next_round_at {
            return Vec::new();
        }
        self.next_round_at = now.plus_ms(ROUND_INTERVAL_MS);

        self.drop_outdated_replicas(image, hidden_topics);
        if now >= self.next_search_at {
            self.next_search_at =
                now.plus_ms((image.partition_count() / PARTITIONS_PER_BACKOFF_MS) as u64);
            self.find_lagging_replicas(image, hidden_topics);
        }

        // Query the followers round-robin, starting after the one that was queried last.
        let mut follower_ids = Vec::from_iter(self.groups.keys().map(|(id, _)| *id));
        follower_ids.dedup();
        follower_ids.sort_by_key(|id| *id <= self.last_queried_follower);
        follower_ids.truncate(match pace {
            Pace::Quick => QUICK_FOLLOWERS_MAX,
            Pace::Steady => STEADY_FOLLOWERS_MAX,
        });
        self.last_queried_follower = follower_ids.last().copied().unwrap_or_default();

        follower_ids
            .into_iter()
            .map(|id| (id, self.task_for(image, id)))
            .collect()
    }

    /// Creates the task that reads the log end offsets of the measured replicas of broker `id`, and
    /// of their leaders.
    fn task_for(&self, image: &Image, id: NodeId) -> Task {
        let groups = self.groups.range((id, false)..=(id, true));
        let keys = BTreeSet::from_iter(groups.flat_map(|(_, group)| group.sampled_replicas.keys()));
        let partitions = keys.into_iter().filter_map(|key| image.find(*key));
        let probes = partitions.map(|partition| {
            PartitionProbe::new(partition, vec![NodeId(partition.state.leader())])
        });
        Task::MeasureLag(probes.collect())
    }

    /// Adds the log end offsets that a query of follower `id` and of its leaders has returned.
    pub(super) fn add_offsets(
        &mut self,
        id: NodeId,
        probes: &[PartitionProbe],
        queried_offsets: &QueriedOffsets,
        now: Instant,
    ) {
        for (_, group) in self.groups.range_mut((id, false)..=(id, true)) {
            let mut new_totals = group.totals.back().copied().unwrap_or_default();

            for probe in probes {
                let leader = probe.peers[0];
                let Some((end, leader_end)) = queried_offsets
                    .offset_at(probe, id)
                    .zip(queried_offsets.offset_at(probe, leader))
                else {
                    continue;
                };
                let Some(position) = group.sampled_replicas.get_mut(&probe.key()) else {
                    continue;
                };

                let lag = (leader_end - end).max(0);
                new_totals.time = now;
                let Some(old_position) = position.replace(ReplicaPosition {
                    log_end_offset: end,
                    lag,
                }) else {
                    // This is the replica's first offset, so the follower may have just created it.
                    // That counts as progress.
                    group.advanced_at = Some(now);
                    continue;
                };
                if old_position.log_end_offset != end {
                    group.advanced_at = Some(now);
                }

                // Do not count a step from offset 0 as copying: a new replica jumps from 0 to the
                // leader's log start offset. Do not count a truncation either.
                if old_position.log_end_offset > 0 && end >= old_position.log_end_offset {
                    new_totals.copied_messages = new_totals
                        .copied_messages
                        .saturating_add(end - old_position.log_end_offset);
                    new_totals.lag_reduction = new_totals
                        .lag_reduction
                        .saturating_add(old_position.lag - lag);
                }
            }

            let was_measured = new_totals.time == now;
            if was_measured {
                group.advanced_at.get_or_insert(now);
                group
                    .totals
                    .retain(|old| now.since(old.time) <= RATE_WINDOW_MS);
                group.totals.push_back(new_totals);
            }
        }
    }

    pub(super) fn has_lagging_followers(&self) -> bool {
        !self.groups.is_empty()
    }

    pub(super) fn is_copying(&self, id: NodeId) -> bool {
        let mut groups = self.groups.range((id, false)..=(id, true));
        groups.any(|(_, group)| group.has_copied())
    }

    /// Whether a lagging follower has copied nothing so far, but has not been idle for long enough
    /// to count as stuck. A follower with a lag of 0 is ignored: it is about to join the ISR, which
    /// a command would not see in its metadata.
    pub(super) fn has_possibly_stuck_follower(&self) -> bool {
        self.groups.values().any(|group| {
            let is_idle_briefly = group
                .idle_ms()
                .is_some_and(|ms| ms < FOLLOWER_STUCK_AFTER_MS);
            is_idle_briefly && !group.has_copied() && group.lag() > 0
        })
    }

    /// The progress of each [`ReplicaGroup`] that has at least two measurements, the last of them
    /// recent.
    pub(super) fn progress(&self, now: Instant) -> Vec<Progress> {
        let groups = self.groups.iter();
        groups
            .filter_map(|(&(broker, is_move), group)| group.progress(broker, is_move, now))
            .collect()
    }
}
