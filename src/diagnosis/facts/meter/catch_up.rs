//! Whether the replicas outside of the ISR advance, and how fast.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kraftd_core::image::{FoundPartition, Image, PartitionKey};
use kraftd_core::records::readings::Progress;
use kraftd_core::types::{BrokerEpoch, Instant, NodeId, Uuid};

use super::job::{Pace, Probe, QueriedOffsets, Task};
use crate::facts::layout::THROTTLED_REPLICAS_KEYS;

/// The most replicas of one group that are measured.
const SAMPLE_MAX: usize = 200;
/// The most leaders that are queried for one group.
const LEADERS_MAX: usize = 8;
/// A search for lagging replicas can read all partitions, so the backoff before the next search
/// grows with the cluster: by 1 ms for this many partitions.
const PARTITIONS_PER_BACKOFF_MS: usize = 20;
/// The least time between two rounds of queries.
const ROUND_INTERVAL_MS: u64 = 900;
/// The most followers that one round queries, for a command and for a running node.
const QUICK_FOLLOWERS_MAX: usize = 12;
const STEADY_FOLLOWERS_MAX: usize = 3;
/// The time over which the rate of a follower is computed.
const WINDOW_MS: u64 = 60_000;
/// A follower is stuck if it has not advanced for this long. A working one fetches twice a second.
pub(crate) const STUCK_MS: u64 = 12_000;
/// A throttled follower copies in bursts, so it is stuck only after this longer time.
const STUCK_IF_THROTTLED_MS: u64 = 60_000;
/// A measurement that is older than this is not reported.
const RESULT_AGE_MS_MAX: u64 = 30_000;

/// A follower's log end offset, and how far it is behind the leader's.
#[derive(Clone, Copy)]
struct ReplicaPosition {
    end: i64,
    lag: i64,
}

/// The progress of a group from its first measurement until `time`, in messages.
#[derive(Clone, Copy, Default)]
struct ProgressTotals {
    time: Instant,
    copied: i64,
    /// By how much the lag has shrunk. It is negative if the lag has grown.
    gained: i64,
}

/// The lagging replicas of one broker, or those that reassignments add to it.
#[derive(Default)]
struct ReplicaGroup {
    epoch: BrokerEpoch,
    /// The replicas that are measured. A position is `None` until both the follower and its leader
    /// have reported the replica.
    sample: BTreeMap<PartitionKey, Option<ReplicaPosition>>,
    /// The number of the group's replicas that are not in the sample.
    unsampled: usize,
    is_throttled: bool,
    /// The totals after each measurement in the last [`WINDOW_MS`], oldest first.
    totals: VecDeque<ProgressTotals>,
    /// When a replica of the sample last made progress.
    advanced_at: Option<Instant>,
}

impl ReplicaGroup {
    fn idle_ms(&self) -> Option<u64> {
        Some(self.totals.back()?.time.since(self.advanced_at?))
    }

    fn has_copied(&self) -> bool {
        let ends = self.totals.front().zip(self.totals.back());
        ends.is_some_and(|(first, last)| last.copied > first.copied)
    }

    fn lag(&self) -> i64 {
        let lags = self.sample.values().flatten().map(|position| position.lag);
        lags.fold(0, i64::saturating_add)
    }

    /// Whether the reported replicas lack nothing, while others are unreported. A broker does not
    /// report a replica before it has created it, and fetches only after it has created all.
    fn is_lag_unknown(&self) -> bool {
        self.lag() == 0 && self.sample.values().any(Option::is_none)
    }

    const fn stuck_ms(&self) -> u64 {
        if self.is_throttled {
            STUCK_IF_THROTTLED_MS
        } else {
            STUCK_MS
        }
    }

    fn progress(&self, broker: i32, is_move: bool, now: Instant) -> Option<Progress> {
        if self.is_lag_unknown() {
            return None;
        }

        let first = self.totals.front()?;
        let last = self.totals.back()?;
        let idle_ms = self.idle_ms()?;
        if last.time <= first.time || now.since(last.time) >= RESULT_AGE_MS_MAX {
            return None;
        }

        // The sample stands for all replicas of the group.
        let sampled = self.sample.len().max(1) as i64;
        let extrapolate =
            |value: i64| value.saturating_mul(sampled + self.unsampled as i64) / sampled;
        Some(Progress {
            broker,
            epoch: self.epoch.0,
            is_move,
            lag: extrapolate(self.lag()),
            copied: extrapolate(last.copied - first.copied),
            gained: extrapolate(last.gained.saturating_sub(first.gained)),
            span_ms: last.time.since(first.time).cast_signed(),
            idle_ms: idle_ms.cast_signed(),
            is_stuck: idle_ms >= self.stuck_ms(),
            ..Progress::default()
        })
    }
}

/// Measures how the followers outside of the ISR catch up.
#[derive(Default)]
pub(super) struct CatchUp {
    /// The groups by broker id, and by whether reassignments add their replicas.
    groups: BTreeMap<(i32, bool), ReplicaGroup>,
    next_search: Instant,
    next_round: Instant,
    /// The follower that was queried last. The next round continues after it.
    last_queried: i32,
}

/// Whether broker `id` has a replica of the partition that is not in the ISR, although it could
/// fetch from a leader.
fn is_lagging(image: &Image, partition: FoundPartition<'_>, id: i32) -> bool {
    let state = partition.state;
    state.leader() >= 0
        && state.has_replica(id)
        && !state.isr().contains(&id)
        && image.may_lead(state, id)
}

impl CatchUp {
    /// Finds the lagging replicas, and adds them to the samples of their groups as far as those
    /// have space.
    fn find_lagging_replicas(&mut self, image: &Image, hidden: &BTreeSet<Uuid>) {
        for group in self.groups.values_mut() {
            group.unsampled = 0;
            group.is_throttled = false;
        }

        let mut leaders_by_group = BTreeMap::<_, BTreeSet<i32>>::new();
        let partitions = image.partitions_not_fully_in_sync();
        for partition in partitions.filter(|partition| !hidden.contains(&partition.topic.id())) {
            let leader = partition.state.leader();
            let replicas = partition.state.replicas().iter();
            for &id in replicas.filter(|id| is_lagging(image, partition, **id)) {
                let group_key = (id, partition.state.adding().contains(&id));
                let group = self.groups.entry(group_key).or_default();
                group.epoch = image
                    .broker(NodeId(id))
                    .map(|broker| broker.epoch)
                    .unwrap_or_default();

                // A replica stays in the sample, so that its measurements can be compared.
                let leaders = leaders_by_group.entry(group_key).or_default();
                let fits_leader = leaders.len() < LEADERS_MAX || leaders.contains(&leader);
                let has_space = fits_leader && group.sample.len() < SAMPLE_MAX;
                if !group.sample.contains_key(&partition.key()) && !has_space {
                    group.unsampled += 1;
                    continue;
                }

                leaders.insert(leader);
                group.sample.entry(partition.key()).or_default();
                let mut throttled_lists = THROTTLED_REPLICAS_KEYS
                    .iter()
                    .filter_map(|key| partition.topic.config()?.get(key));
                group.is_throttled |= throttled_lists.any(|list| !list.trim().is_empty());
            }
        }
    }

    /// Drops the replicas that no longer lag or are hidden, and the groups that are empty or belong
    /// to an earlier registration.
    fn drop_outdated_replicas(&mut self, image: &Image, hidden: &BTreeSet<Uuid>) {
        self.groups.retain(|&(id, _), group| {
            let old_size = group.sample.len();
            group.sample.retain(|key, _| {
                !hidden.contains(&key.topic_id)
                    && image
                        .find(*key)
                        .is_some_and(|partition| is_lagging(image, partition, id))
            });

            // A replica that has left the sample may have caught up, so the idle time starts again.
            if group.sample.len() < old_size {
                group.advanced_at = None;
            }

            !group.sample.is_empty()
                && image
                    .broker(NodeId(id))
                    .is_some_and(|broker| broker.epoch == group.epoch)
        });
    }

    /// Starts a round of queries if one is due. Returns its tasks, each with the follower to query.
    pub(super) fn next_tasks(
        &mut self,
        image: &Image,
        pace: Pace,
        hidden: &BTreeSet<Uuid>,
        now: Instant,
    ) -> Vec<(i32, Task)> {
        if now < self.next_round {
            return Vec::new();
        }
        self.next_round = now.plus_ms(ROUND_INTERVAL_MS);

        self.drop_outdated_replicas(image, hidden);
        if now >= self.next_search {
            self.next_search =
                now.plus_ms((image.partition_count() / PARTITIONS_PER_BACKOFF_MS) as u64);
            self.find_lagging_replicas(image, hidden);
        }

        // The followers take turns: those after the last queried one come first.
        let mut followers = Vec::from_iter(self.groups.keys().map(|(id, _)| *id));
        followers.dedup();
        followers.sort_by_key(|id| *id <= self.last_queried);
        followers.truncate(match pace {
            Pace::Quick => QUICK_FOLLOWERS_MAX,
            Pace::Steady => STEADY_FOLLOWERS_MAX,
        });
        self.last_queried = followers.last().copied().unwrap_or(0);

        followers
            .into_iter()
            .map(|id| (id, self.task_for(image, id)))
            .collect()
    }

    /// The task that compares each sampled replica of broker `id` with its leader.
    fn task_for(&self, image: &Image, id: i32) -> Task {
        let groups = self.groups.range((id, false)..=(id, true));
        let keys = BTreeSet::from_iter(groups.flat_map(|(_, group)| group.sample.keys()));
        let partitions = keys.into_iter().filter_map(|key| image.find(*key));
        let probes =
            partitions.map(|partition| Probe::new(partition, vec![partition.state.leader()]));
        Task::CatchUp(probes.collect())
    }

    /// Adds the log end offsets that a query of follower `id` and of its leaders has returned.
    pub(super) fn add_offsets(
        &mut self,
        id: i32,
        probes: &[Probe],
        ends: &QueriedOffsets,
        now: Instant,
    ) {
        for (_, group) in self.groups.range_mut((id, false)..=(id, true)) {
            let mut total = group.totals.back().copied().unwrap_or_default();

            for probe in probes {
                let leader = probe.peers[0];
                let Some((end, leader_end)) =
                    ends.offset_at(probe, id).zip(ends.offset_at(probe, leader))
                else {
                    continue;
                };
                let Some(position) = group.sample.get_mut(&probe.key()) else {
                    continue;
                };

                let lag = (leader_end - end).max(0);
                total.time = now;
                let Some(old) = position.replace(ReplicaPosition { end, lag }) else {
                    // A follower that is still creating its replicas makes progress too.
                    group.advanced_at = Some(now);
                    continue;
                };
                if old.end != end {
                    group.advanced_at = Some(now);
                }

                // A new replica jumps from 0 to the leader's log start offset without copying
                // anything.
                if old.end > 0 && end >= old.end {
                    total.copied = total.copied.saturating_add(end - old.end);
                    total.gained = total.gained.saturating_add(old.lag - lag);
                }
            }

            let was_measured = total.time == now;
            if was_measured {
                group.advanced_at.get_or_insert(now);
                group.totals.retain(|old| now.since(old.time) <= WINDOW_MS);
                group.totals.push_back(total);
            }
        }
    }

    pub(super) fn has_followers(&self) -> bool {
        !self.groups.is_empty()
    }

    pub(super) fn is_copying(&self, id: i32) -> bool {
        let mut groups = self.groups.range((id, false)..=(id, true));
        groups.any(|(_, group)| group.has_copied())
    }

    /// Whether a follower has copied nothing so far, but for too short a time to count as stuck.
    /// One without lag does not count: it joins the ISR in a moment, which a command does not see.
    pub(super) fn has_suspicion(&self) -> bool {
        self.groups.values().any(|group| {
            let is_early = group.idle_ms().is_some_and(|ms| ms < STUCK_MS);
            is_early && !group.has_copied() && group.lag() > 0
        })
    }

    /// The progress of each group that has been measured twice, and recently.
    pub(super) fn progress(&self, now: Instant) -> Vec<Progress> {
        let groups = self.groups.iter();
        groups
            .filter_map(|(&(broker, is_move), group)| group.progress(broker, is_move, now))
            .collect()
    }
}
