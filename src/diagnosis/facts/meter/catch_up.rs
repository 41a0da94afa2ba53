//! Whether the replicas outside of the ISR advance, and how fast.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kraftd_core::image::{FoundPartition, Image, PartitionKey};
use kraftd_core::records::readings::Progress;
use kraftd_core::types::{BrokerEpoch, Instant, NodeId, Uuid};

use super::job::{Ends, Pace, Probe, Task};
use crate::facts::layout::THROTTLED;

/// So many replicas of a group are measured, at so many leaders.
const SAMPLE_MAX: usize = 200;
const LEADERS_MAX: usize = 8;
/// A search for such replicas reads all partitions, so the next one waits 1 ms for so many.
const ROWS_PER_MS: usize = 20;
const WINDOW_MS: u64 = 60_000;
/// A working follower fetches twice a second.
pub(crate) const STUCK_MS: u64 = 12_000;
/// A throttle lets a follower copy in bursts.
const STUCK_IF_THROTTLED_MS: u64 = 60_000;
/// Older results are not reported.
const VALID_MS: u64 = 30_000;

#[derive(Clone, Copy)]
struct Position {
    end: i64,
    lag: i64,
}

/// Sums since the first measurement.
#[derive(Clone, Copy, Default)]
struct Total {
    at: Instant,
    copied: i64,
    gained: i64,
}

/// The lagging replicas of one broker, or those that reassignments add to it.
#[derive(Default)]
struct Group {
    epoch: BrokerEpoch,
    /// `None` until both the follower and its leader have reported the replica.
    sample: BTreeMap<PartitionKey, Option<Position>>,
    /// The replicas outside of the sample.
    others: usize,
    is_throttled: bool,
    totals: VecDeque<Total>,
    advanced_at: Option<Instant>,
}

impl Group {
    fn idle_ms(&self) -> Option<u64> {
        Some(self.totals.back()?.at.since(self.advanced_at?))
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
}

#[derive(Default)]
pub(super) struct CatchUp {
    /// By broker, and whether the replicas are new.
    groups: BTreeMap<(i32, bool), Group>,
    next_search: Instant,
    next_round: Instant,
    previous: i32,
}

fn lags(image: &Image, found: FoundPartition<'_>, id: i32) -> bool {
    let state = found.state;
    state.leader() >= 0
        && state.has_replica(id)
        && !state.isr().contains(&id)
        && image.may_lead(state, id)
}

impl CatchUp {
    fn search(&mut self, image: &Image, hidden: &BTreeSet<Uuid>) {
        let mut leaders = BTreeMap::<_, BTreeSet<i32>>::new();
        for group in self.groups.values_mut() {
            (group.others, group.is_throttled) = (0, false);
        }
        let partitions = image.partitions_not_whole();
        for found in partitions.filter(|found| !hidden.contains(&found.topic.id())) {
            for &id in found
                .state
                .replicas()
                .iter()
                .filter(|id| lags(image, found, **id))
            {
                let name = (id, found.state.adding().contains(&id));
                let (group, leaders) = (
                    self.groups.entry(name).or_default(),
                    leaders.entry(name).or_default(),
                );
                group.epoch = image
                    .broker(NodeId(id))
                    .map(|broker| broker.epoch)
                    .unwrap_or_default();
                let is_near =
                    leaders.len() < LEADERS_MAX || leaders.contains(&found.state.leader());
                if group.sample.contains_key(&found.key())
                    || is_near && group.sample.len() < SAMPLE_MAX
                {
                    leaders.insert(found.state.leader());
                    group.sample.entry(found.key()).or_default();
                    let mut lists = THROTTLED
                        .iter()
                        .filter_map(|key| found.topic.config()?.get(key));
                    group.is_throttled |= lists.any(|list| !list.trim().is_empty());
                } else {
                    group.others += 1;
                }
            }
        }
    }

    pub(super) fn due(
        &mut self,
        image: &Image,
        pace: Pace,
        hidden: &BTreeSet<Uuid>,
        now: Instant,
    ) -> Vec<(i32, Task)> {
        if now < self.next_round {
            return Vec::new();
        }
        self.next_round = now.plus_ms(900);
        self.groups.retain(|&(id, _), group| {
            let before = group.sample.len();
            group.sample.retain(|key, _| {
                !hidden.contains(&key.topic_id)
                    && image.find(*key).is_some_and(|found| lags(image, found, id))
            });
            if group.sample.len() < before {
                group.advanced_at = None;
            }
            !group.sample.is_empty()
                && image
                    .broker(NodeId(id))
                    .is_some_and(|broker| broker.epoch == group.epoch)
        });
        if now >= self.next_search {
            self.next_search = now.plus_ms((image.partition_count() / ROWS_PER_MS) as u64);
            self.search(image, hidden);
        }
        let mut ids = Vec::from_iter(self.groups.keys().map(|(id, _)| *id));
        ids.dedup();
        ids.sort_by_key(|id| *id <= self.previous);
        ids.truncate(if pace == Pace::Quick { 12 } else { 3 });
        self.previous = ids.last().copied().unwrap_or(0);
        let task = |id| {
            let groups = self.groups.range((id, false)..=(id, true));
            let keys = BTreeSet::from_iter(groups.flat_map(|(_, group)| group.sample.keys()));
            let found = keys.into_iter().filter_map(|key| image.find(*key));
            (
                id,
                Task::CatchUp(
                    found
                        .map(|found| Probe::new(found, vec![found.state.leader()]))
                        .collect(),
                ),
            )
        };
        ids.into_iter().map(task).collect()
    }

    pub(super) fn learn(&mut self, id: i32, probes: &[Probe], ends: &Ends, at: Instant) {
        for (_, group) in self.groups.range_mut((id, false)..=(id, true)) {
            let mut total = group.totals.back().copied().unwrap_or_default();
            for probe in probes {
                let both = ends.of(probe, id).zip(ends.of(probe, probe.peers[0]));
                let Some((known, (end, target))) = group.sample.get_mut(&probe.key()).zip(both)
                else {
                    continue;
                };
                let lag = (target - end).max(0);
                total.at = at;
                let Some(old) = known.replace(Position { end, lag }) else {
                    // A follower that is still creating its replicas makes progress too.
                    group.advanced_at = Some(at);
                    continue;
                };
                if old.end != end {
                    group.advanced_at = Some(at);
                }
                // A new replica jumps from 0 to the start of the leader's log.
                if old.end > 0 && end >= old.end {
                    total.copied = total.copied.saturating_add(end - old.end);
                    total.gained = total.gained.saturating_add(old.lag - lag);
                }
            }
            if total.at == at {
                group.advanced_at.get_or_insert(at);
                group.totals.retain(|old| at.since(old.at) <= WINDOW_MS);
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

    /// A follower without lag joins the ISR in a moment, which a command does not see.
    pub(super) fn has_suspicion(&self) -> bool {
        self.groups.values().any(|group| {
            let is_early = group.idle_ms().is_some_and(|ms| ms < STUCK_MS);
            is_early && !group.has_copied() && group.lag() > 0
        })
    }

    /// The sample stands for all replicas of its group.
    pub(super) fn progress(&self, now: Instant) -> Vec<Progress> {
        let all = self
            .groups
            .iter()
            .filter(|(_, group)| !group.is_lag_unknown())
            .filter_map(|(&(broker, is_move), group)| {
                let (first, last, idle_ms) = (
                    group.totals.front()?,
                    group.totals.back()?,
                    group.idle_ms()?,
                );
                let (size, others) = (group.sample.len().max(1) as i64, group.others as i64);
                let scale = |value: i64| value.saturating_mul(size + others) / size;
                (last.at > first.at && now.since(last.at) < VALID_MS).then(|| Progress {
                    broker,
                    epoch: group.epoch.0,
                    is_move,
                    lag: scale(group.lag()),
                    copied: scale(last.copied - first.copied),
                    gained: scale(last.gained.saturating_sub(first.gained)),
                    span_ms: last.at.since(first.at).cast_signed(),
                    idle_ms: idle_ms.cast_signed(),
                    is_stuck: idle_ms >= group.stuck_ms(),
                    ..Progress::default()
                })
            });
        all.collect()
    }
}
