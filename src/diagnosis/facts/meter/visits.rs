//! Chooses the leaders and partitions that the search for slow brokers samples.
//!
//! A visit is one query of a leader's offsets, and of those of its followers. Leaders take turns,
//! and one with a late follower gets more visits. Partitions with writes stay in the sample of a
//! leader, and the others take turns.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{FoundPartition, Image, PartitionKey, ScanPosition};
use kraftd_core::types::{NodeId, Uuid};

use super::job::{Pace, Probe, QueriedOffsets, Task};
use super::lateness::{Delay, FollowerResult};

/// The fewest brokers with which followers can be compared: one leader and two followers.
pub(crate) const BROKERS_MIN: usize = 3;
/// The most leaders with a late follower that one tick visits out of turn.
const SUSPECTS_MAX: usize = 3;
/// The most partitions with writes that stay in the sample of a leader.
const BUSY_MAX: usize = 12;
/// A partition stops counting as busy after this many visits without a write.
const IDLE_VISITS_MAX: u8 = 20;

/// A partition that has recently had writes.
struct BusyPartition {
    key: PartitionKey,
    /// The number of visits since the last write.
    idle_visits: u8,
}

/// The state of the visits to one leader.
#[derive(Default)]
struct VisitedLeader {
    /// The value of [`Visits::turn`] at the last visit.
    last_turn: u64,
    /// Where the next visit continues in the leader's partitions.
    position: ScanPosition,
    /// The leader's log end offsets at the last visit.
    ends: BTreeMap<PartitionKey, i64>,
    busy: Vec<BusyPartition>,
}

impl VisitedLeader {
    /// The partitions for the next visit of leader `id`: the next `batch_size` of its partitions,
    /// and the busy ones.
    fn next_probes(
        &mut self,
        image: &Image,
        id: i32,
        batch_size: usize,
        hidden: &BTreeSet<Uuid>,
    ) -> Vec<Probe> {
        let mut led = image.partitions_with_leader_from(NodeId(id), self.position);
        let mut sample = Vec::from_iter(
            led.by_ref()
                .take(batch_size)
                .map(|(_, partition)| partition),
        );
        self.position = led.next().map(|(position, _)| position).unwrap_or_default();
        sample.extend(self.busy.iter().filter_map(|busy| image.find(busy.key)));

        sample.retain(|partition| {
            partition.state.leader() == id
                && partition.state.isr().len() > 1
                && !hidden.contains(&partition.topic.id())
        });
        sample.sort_by_key(|partition| partition.key());
        sample.dedup_by_key(|partition| partition.key());
        sample.into_iter().map(probe_of_followers).collect()
    }
}

/// Schedules the visits of all leaders.
#[derive(Default)]
pub(super) struct Visits {
    leaders: BTreeMap<i32, VisitedLeader>,
    /// The number of ticks with visits so far.
    turn: u64,
    /// The last leader whose regular turn it was. The next tick continues after it.
    last_visited: i32,
    /// Whether a visit has returned offsets since the last denial. Until then, a running node
    /// samples one partition at a time, so that a principal without permissions causes few denials.
    has_access: bool,
}

impl Visits {
    /// The visits of this tick, each with the leader to query. `suspects` are the leaders that have
    /// recently had a late follower.
    pub(super) fn next_tasks(
        &mut self,
        image: &Image,
        pace: Pace,
        suspects: &BTreeSet<i32>,
        hidden: &BTreeSet<Uuid>,
    ) -> Vec<(i32, Task)> {
        if image.brokers().len() < BROKERS_MIN {
            return Vec::new();
        }
        let (leader_count, batch_size) = match pace {
            Pace::Quick => (8, 400),
            Pace::Steady if self.has_access => (1, 32),
            Pace::Steady => (1, 1),
        };

        // The active brokers take turns in the order of their ids.
        let first = NodeId(self.last_visited.saturating_add(1));
        let in_turn = image
            .brokers()
            .range(first..)
            .chain(image.brokers().range(..first));
        let active = in_turn.filter(|(_, broker)| broker.is_active());
        let mut ids = Vec::from_iter(active.take(leader_count).map(|(id, _)| id.0));
        self.last_visited = ids.last().copied().unwrap_or(0);

        // The suspects that have waited longest get a visit out of turn.
        let mut other_suspects = Vec::from_iter(suspects.iter().filter(|id| !ids.contains(id)));
        other_suspects.sort_by_key(|id| self.leaders.get(id).map(|leader| leader.last_turn));
        ids.extend(other_suspects.into_iter().take(SUSPECTS_MAX));

        self.turn += 1;
        let mut tasks = Vec::new();
        for id in ids {
            let leader = self.leaders.entry(id).or_default();
            leader.last_turn = self.turn;
            let probes = leader.next_probes(image, id, batch_size, hidden);
            if !probes.is_empty() {
                tasks.push((id, Task::Visit(probes)));
            }
        }
        tasks
    }

    /// Adds the offsets from a visit of leader `id`. Returns whether each follower of a partition
    /// with writes was late.
    pub(super) fn add_offsets(
        &mut self,
        id: i32,
        probes: &[Probe],
        ends: &QueriedOffsets,
    ) -> BTreeMap<i32, FollowerResult> {
        self.has_access = ends.denied.is_empty() && (self.has_access || !ends.offsets.is_empty());

        let leader = self.leaders.entry(id).or_default();
        let previous_ends = std::mem::take(&mut leader.ends);
        for busy in &mut leader.busy {
            busy.idle_visits += 1;
        }
        leader
            .busy
            .retain(|busy| busy.idle_visits < IDLE_VISITS_MAX);

        let mut results = BTreeMap::<i32, FollowerResult>::new();
        for probe in probes {
            let key = probe.key();
            let Some(end) = ends.offset_at(probe, id) else {
                continue;
            };
            leader.ends.insert(key, end);

            let followers = probe
                .peers
                .iter()
                .filter_map(|peer| Some((*peer, ends.offset_at(probe, *peer)? < end)));
            let has_delay = followers.clone().any(|(_, is_late)| is_late);
            let has_grown = previous_ends.get(&key).is_some_and(|old| *old < end);
            if !has_delay && !has_grown {
                continue;
            }

            let just_written = BusyPartition {
                key,
                idle_visits: 0,
            };
            match leader.busy.iter().position(|busy| busy.key == key) {
                Some(index) if has_grown => leader.busy[index] = just_written,
                Some(_) => {}
                // A partition with a delay goes first, so that the limit below does not drop it.
                None if has_delay && (has_grown || !previous_ends.contains_key(&key)) => {
                    leader.busy.insert(0, just_written)
                }
                None if has_grown => leader.busy.push(just_written),
                // A follower that stays behind without new writes has stopped. It is sick or dead,
                // but not slow.
                None => continue,
            }

            let is_shared = probe.peers.len() > 1 && followers.clone().all(|(_, is_late)| is_late);
            for (follower, is_late) in followers {
                let delay = if !is_late {
                    Delay::None
                } else if is_shared {
                    Delay::Shared
                } else {
                    Delay::Own
                };
                let result = results.entry(follower).or_default();
                result.delay = delay.max(result.delay);
                result
                    .co_followers
                    .extend(probe.peers.iter().filter(|peer| **peer != follower));
            }
        }

        leader.busy.truncate(BUSY_MAX);
        results
    }
}

/// A probe whose peers are the partition's followers in the ISR.
fn probe_of_followers(partition: FoundPartition<'_>) -> Probe {
    let isr = partition.state.isr().iter().copied();
    let followers = isr.filter(|id| *id != partition.state.leader());
    Probe::new(partition, followers.collect())
}
