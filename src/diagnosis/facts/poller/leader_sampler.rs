//! Chooses which leaders and partitions to query in order to detect slow followers.
//!
//! Each query reads the log end offsets of some partitions at one leader, and checks which
//! followers reach those offsets in time. The leaders are queried round-robin, and a leader with a
//! late follower is queried more often. A query covers the leader's partitions with recent writes,
//! and the next batch of its other partitions.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{FoundPartition, Image, PartitionKey, ScanPosition};
use kraftd_core::types::{NodeId, Uuid};

use super::job::{Pace, PartitionProbe, QueriedOffsets, Task};
use super::lateness::{Delay, FollowerResult};

/// The fewest brokers with which followers can be compared: one leader and two followers.
pub(crate) const BROKERS_FOR_COMPARISON_MIN: usize = 3;
/// The most leaders that one tick queries outside of the round-robin order because they have had a
/// late follower.
const SUSPECT_LEADERS_PER_TICK_MAX: usize = 3;
/// The most partitions with recent writes that are included in every query of a leader.
const BUSY_PARTITIONS_MAX: usize = 12;
/// A partition stops counting as busy once this many queries of its leader have shown no write.
const IDLE_QUERIES_MAX: u8 = 20;

/// A partition that has recently had writes.
struct BusyPartition {
    key: PartitionKey,
    /// The number of queries of the partition's leader since a write was last seen.
    idle_query_count: u8,
}

/// What is remembered about a partition leader from one offset query to the next.
#[derive(Default)]
struct SampledLeader {
    /// The value of [`LeaderSampler::tick_count`] when this leader was last chosen for a query.
    last_queried_tick: u64,
    /// The position in the leader's partitions at which the next query continues.
    scan_position: ScanPosition,
    /// The leader's log end offsets in the last query.
    log_end_offsets: BTreeMap<PartitionKey, i64>,
    busy_partitions: Vec<BusyPartition>,
}

impl SampledLeader {
    /// Chooses the partitions for the next query of leader `id`: the next `batch_size` of its
    /// partitions, and those with recent writes.
    fn next_probes(
        &mut self,
        image: &Image,
        id: NodeId,
        batch_size: usize,
        hidden_topics: &BTreeSet<Uuid>,
    ) -> Vec<PartitionProbe> {
        let mut led_partitions = image.partitions_with_leader_from(id, self.scan_position);
        let batch = led_partitions.by_ref().take(batch_size);
        let mut sampled_partitions = Vec::from_iter(batch.map(|(_, partition)| partition));
        self.scan_position = led_partitions
            .next()
            .map(|(position, _)| position)
            .unwrap_or_default();
        sampled_partitions.extend(
            self.busy_partitions
                .iter()
                .filter_map(|busy| image.find(busy.key)),
        );

        sampled_partitions.retain(|partition| {
            partition.state.leader() == id.0
                && partition.state.isr().len() > 1
                && !hidden_topics.contains(&partition.topic.id())
        });
        sampled_partitions.sort_by_key(|partition| partition.key());
        sampled_partitions.dedup_by_key(|partition| partition.key());
        sampled_partitions
            .into_iter()
            .map(probe_of_followers)
            .collect()
    }
}

/// Schedules the offset queries to all partition leaders, and finds the late followers in their
/// results.
#[derive(Default)]
pub(super) struct LeaderSampler {
    leaders: BTreeMap<NodeId, SampledLeader>,
    /// The number of ticks in which leaders have been chosen so far.
    tick_count: u64,
    /// The id of the last leader in the round-robin order that was chosen. The next tick continues
    /// after that id.
    last_leader_id: NodeId,
    /// Whether a query has returned offsets since a topic was last denied. While this is false, a
    /// controller or observer queries one new partition at a time, so that a principal without
    /// permissions causes few denials in the brokers' logs.
    has_access: bool,
}

impl LeaderSampler {
    /// Returns the offset queries for this tick, each with the id of the leader to send it to.
    /// `suspect_leaders` are the leaders that have recently had a late follower.
    pub(super) fn next_tasks(
        &mut self,
        image: &Image,
        pace: Pace,
        suspect_leaders: &BTreeSet<NodeId>,
        hidden_topics: &BTreeSet<Uuid>,
    ) -> Vec<(NodeId, Task)> {
        if image.brokers().len() < BROKERS_FOR_COMPARISON_MIN {
            return Vec::new();
        }
        let (leader_count, batch_size) = match pace {
            Pace::Quick => (8, 400),
            Pace::Steady if self.has_access => (1, 32),
            Pace::Steady => (1, 1),
        };

        // Choose the next active brokers, round-robin in the order of their ids.
        let first_id = NodeId(self.last_leader_id.0.saturating_add(1));
        let brokers_in_order = image
            .brokers()
            .range(first_id..)
            .chain(image.brokers().range(..first_id));
        let active_brokers = brokers_in_order.filter(|(_, broker)| broker.is_active());
        let mut leader_ids = Vec::from_iter(active_brokers.take(leader_count).map(|(id, _)| *id));
        self.last_leader_id = leader_ids.last().copied().unwrap_or_default();

        // Also query some leaders that have had a late follower, least recently queried first.
        let mut other_suspects =
            Vec::from_iter(suspect_leaders.iter().filter(|id| !leader_ids.contains(id)));
        other_suspects
            .sort_by_key(|id| self.leaders.get(id).map(|leader| leader.last_queried_tick));
        leader_ids.extend(
            other_suspects
                .into_iter()
                .take(SUSPECT_LEADERS_PER_TICK_MAX),
        );

        self.tick_count += 1;
        let mut tasks = Vec::new();
        for id in leader_ids {
            let leader = self.leaders.entry(id).or_default();
            leader.last_queried_tick = self.tick_count;
            let probes = leader.next_probes(image, id, batch_size, hidden_topics);
            if !probes.is_empty() {
                tasks.push((id, Task::FindLateFollowers(probes)));
            }
        }
        tasks
    }

    /// Records the offsets that a query of leader `id` has returned. Returns, by follower id,
    /// whether the follower was late. Only partitions with recent writes count.
    pub(super) fn add_offsets(
        &mut self,
        id: NodeId,
        probes: &[PartitionProbe],
        queried_offsets: &QueriedOffsets,
    ) -> BTreeMap<NodeId, FollowerResult> {
        self.has_access = queried_offsets.denied_topics.is_empty()
            && (self.has_access || !queried_offsets.offsets.is_empty());

        let leader = self.leaders.entry(id).or_default();
        let previous_ends = std::mem::take(&mut leader.log_end_offsets);
        for busy in &mut leader.busy_partitions {
            busy.idle_query_count += 1;
        }
        leader
            .busy_partitions
            .retain(|busy| busy.idle_query_count < IDLE_QUERIES_MAX);

        let mut results = BTreeMap::<NodeId, FollowerResult>::new();
        for probe in probes {
            let key = probe.key();
            let Some(leader_end) = queried_offsets.offset_at(probe, id) else {
                continue;
            };
            leader.log_end_offsets.insert(key, leader_end);

            let followers = probe.peers.iter().filter_map(|peer| {
                Some((*peer, queried_offsets.offset_at(probe, *peer)? < leader_end))
            });
            let has_late_follower = followers.clone().any(|(_, is_late)| is_late);
            let has_grown = previous_ends
                .get(&key)
                .is_some_and(|old_end| *old_end < leader_end);
            if !has_late_follower && !has_grown {
                continue;
            }

            let busy_partition = BusyPartition {
                key,
                idle_query_count: 0,
            };
            match leader
                .busy_partitions
                .iter()
                .position(|busy| busy.key == key)
            {
                Some(index) if has_grown => leader.busy_partitions[index] = busy_partition,
                Some(_) => {}
                // Put a partition with a late follower first, so that truncating the list to
                // `BUSY_PARTITIONS_MAX` keeps it.
                None if has_late_follower && (has_grown || !previous_ends.contains_key(&key)) => {
                    leader.busy_partitions.insert(0, busy_partition)
                }
                None if has_grown => leader.busy_partitions.push(busy_partition),
                // Skip the partition: a follower that stays behind although there are no new writes
                // has stopped replicating, which is a different problem from being slow.
                None => continue,
            }

            let is_delay_shared =
                probe.peers.len() > 1 && followers.clone().all(|(_, is_late)| is_late);
            for (follower, is_late) in followers {
                let delay = if !is_late {
                    Delay::None
                } else if is_delay_shared {
                    Delay::Shared
                } else {
                    Delay::Individual
                };
                let result = results.entry(follower).or_default();
                result.delay = delay.max(result.delay);
                result
                    .co_followers
                    .extend(probe.peers.iter().filter(|peer| **peer != follower));
            }
        }

        leader.busy_partitions.truncate(BUSY_PARTITIONS_MAX);
        results
    }
}

/// Creates a probe that compares the partition's leader with its in-sync followers.
fn probe_of_followers(partition: FoundPartition<'_>) -> PartitionProbe {
    let isr = partition.state.isr().iter().copied();
    let followers = isr.filter(|id| *id != partition.state.leader());
    PartitionProbe::new(partition, followers.map(NodeId).collect())
}
