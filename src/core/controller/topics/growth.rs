//! Balances the partitions that CreatePartitions adds with the topic's existing ones (KAFKA-14437).
//!
//! The added partitions are first placed as for a new topic, which is all that the Java controller
//! does. A preferred leader then moves to a broker that has at least two fewer preferred leaders of
//! this topic, and a follower to a broker with at least two fewer replicas. No such move worsens
//! the spread over racks, or changes the replicas of a fenced broker.

use std::collections::{BTreeMap, BTreeSet};

use super::placement::UsableBroker;

/// How many preferred leaders, or how many replicas, of one topic each broker has.
struct BrokerLoads {
    counts: BTreeMap<i32, usize>,
    /// The brokers that may receive more leaders or replicas, as (count, tie-breaking rank, id).
    /// The least loaded broker comes first.
    targets_by_load: BTreeSet<(usize, u32, i32)>,
    tie_break_salt: u32,
}

impl BrokerLoads {
    fn new(ids: impl Iterator<Item = i32>, targets: &[i32], salt: u32) -> Self {
        let mut loads = Self {
            counts: BTreeMap::new(),
            targets_by_load: BTreeSet::new(),
            tie_break_salt: salt,
        };
        for id in ids {
            *loads.counts.entry(id).or_default() += 1;
        }
        loads.targets_by_load = targets.iter().map(|id| loads.sort_key(*id)).collect();
        loads
    }

    /// The count, tie-breaking rank and id of a broker. Each topic ranks equally loaded brokers
    /// differently, because otherwise the lowest ids would get the most.
    fn sort_key(&self, id: i32) -> (usize, u32, i32) {
        let seed = u64::from(self.tie_break_salt) << 32 | u64::from(id.cast_unsigned());
        let rank = crate::types::SplitMix::new(seed).below(1 << 32) as u32;
        (self.counts.get(&id).copied().unwrap_or(0), rank, id)
    }

    /// The target brokers whose count is at least two below broker `id`'s count, least loaded
    /// first.
    fn less_loaded_than(&self, id: i32) -> impl Iterator<Item = i32> {
        let (source_count, ..) = self.sort_key(id);
        self.targets_by_load
            .iter()
            .take_while(move |(count, ..)| count + 2 <= source_count)
            .map(|(.., id)| *id)
    }

    /// Moves one leader or replica from the count of broker `from` to the count of broker `to`.
    fn transfer(&mut self, from: i32, to: i32) {
        for (id, delta) in [(from, -1), (to, 1)] {
            let is_target = self.targets_by_load.remove(&self.sort_key(id));
            let count = self.counts.entry(id).or_default();
            *count = count.saturating_add_signed(delta);
            self.targets_by_load
                .extend(is_target.then_some(self.sort_key(id)));
        }
    }
}

/// The inputs for balancing the partitions that are added to a topic.
pub(super) struct TopicGrowth<'a> {
    pub(super) brokers: BTreeMap<i32, UsableBroker<'a>>,
    /// The unfenced brokers to which the balancing may move leaders and replicas.
    pub(super) target_broker_ids: Vec<i32>,
    /// The replicas of the existing partitions.
    pub(super) existing_replica_lists: Vec<&'a [i32]>,
    /// A number that differs between topics, to break ties between equally loaded brokers.
    pub(super) tie_break_salt: u32,
}

impl TopicGrowth<'_> {
    /// Rebalances the replica lists of the `added_partitions`: the preferred leaders first, and
    /// then the followers.
    pub(super) fn balance(&self, added_partitions: &mut [Vec<i32>]) {
        self.balance_leaders(added_partitions);

        let mut loads = self.count_loads(added_partitions, usize::MAX);
        for replicas in added_partitions {
            for replica_index in 1..replicas.len() {
                let source_broker = replicas[replica_index];
                let target = loads.less_loaded_than(source_broker).find(|target_broker| {
                    self.may_replace(replicas, replica_index, *target_broker)
                });
                if let Some(target_broker) = target {
                    replicas[replica_index] = target_broker;
                    loads.transfer(source_broker, target_broker);
                }
            }
        }
    }

    /// Counts the replicas on each broker, over the existing and the added partitions. Only the
    /// first `replicas_max` replicas of each partition count, so 1 counts the preferred leaders.
    fn count_loads(&self, added_partitions: &[Vec<i32>], replicas_max: usize) -> BrokerLoads {
        let replica_lists = self
            .existing_replica_lists
            .iter()
            .copied()
            .chain(added_partitions.iter().map(Vec::as_slice));
        let ids = replica_lists.flat_map(|replicas| replicas.iter().copied().take(replicas_max));
        BrokerLoads::new(ids, &self.target_broker_ids, self.tie_break_salt)
    }

    /// Balances the preferred leaders of the added partitions. They are handled in rounds of one
    /// partition per unfenced broker, and no leadership moves to a broker that already leads in the
    /// same round. Otherwise a broker without leaders would lead all added partitions.
    fn balance_leaders(&self, added_partitions: &mut [Vec<i32>]) {
        let mut leader_loads = self.count_loads(added_partitions, 1);
        let unfenced_count = self
            .brokers
            .values()
            .filter(|broker| !broker.fenced)
            .count();
        for round in added_partitions.chunks_mut(unfenced_count.max(1)) {
            let mut round_leaders = BTreeSet::from_iter(round.iter().map(|replicas| replicas[0]));
            for replicas in round {
                // The new leader must already be a replica of the partition, or be allowed to
                // replace one of its replicas.
                let index_for_new_leader = |target_broker: i32| {
                    let current_index = replicas.iter().position(|id| *id == target_broker);
                    let replaceable_index = || {
                        (0..replicas.len()).find(|replica_index| {
                            self.may_replace(replicas, *replica_index, target_broker)
                        })
                    };
                    Some((current_index.or_else(replaceable_index)?, target_broker))
                };
                let is_new_in_round = |id: &i32| !round_leaders.contains(id);
                let new_leader = leader_loads
                    .less_loaded_than(replicas[0])
                    .filter(is_new_in_round)
                    .find_map(index_for_new_leader);

                if let Some((replica_index, target_broker)) = new_leader {
                    leader_loads.transfer(replicas[0], target_broker);
                    round_leaders.insert(target_broker);
                    replicas[replica_index] = target_broker;
                    replicas.swap(0, replica_index);
                }
            }
        }
    }

    /// Whether `target_broker` may replace the replica at `replica_index`. The replacement must not
    /// worsen the spread over racks, or take a replica from a rack in which the partition has a
    /// fenced broker.
    fn may_replace(&self, replicas: &[i32], replica_index: usize, target_broker: i32) -> bool {
        let [old_rack, new_rack] =
            [replicas[replica_index], target_broker].map(|id| self.brokers[&id].rack);
        let replica_brokers = replicas.iter().map(|id| self.brokers[id]);
        let replicas_in_rack = |rack| {
            replica_brokers
                .clone()
                .filter(move |broker| broker.rack == rack)
        };
        !replicas.contains(&target_broker)
            && (old_rack == new_rack
                || replicas_in_rack(new_rack).count() < replicas_in_rack(old_rack).count())
            && !replicas_in_rack(old_rack).any(|broker| broker.fenced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::topics::placement::place;
    use crate::types::SplitMix;

    #[test]
    fn racks_fenced_brokers_and_leaders_are_never_worse_than_at_random() {
        let mut improved = 0;
        for salt in 0..1_000 {
            let rng = &mut SplitMix::new(salt.into());
            let (size, racks) = (2 + rng.below(9), 1 + rng.below(4));
            let brokers = Vec::from_iter((0..size as i32).map(|id| UsableBroker {
                id,
                rack: [None, Some("a"), Some("b"), Some("c")][rng.below(racks) as usize],
                fenced: id > 0 && rng.below(5) == 0,
            }));
            let [factor, old, new] = [size.min(4), 12, 12].map(|it| 1 + rng.below(it) as usize);
            let [old, drawn] = [old, new].map(|it| place(rng, &brokers, it, factor).unwrap());
            let growth = TopicGrowth {
                brokers: brokers.iter().map(|it| (it.id, *it)).collect(),
                target_broker_ids: brokers
                    .iter()
                    .filter(|it| !it.fenced)
                    .map(|it| it.id)
                    .collect(),
                existing_replica_lists: old.iter().map(Vec::as_slice).collect(),
                tie_break_salt: salt,
            };
            let mut fitted = drawn.clone();
            growth.balance(&mut fitted);
            let shape = |list: &Vec<i32>| {
                let all = || list.iter().map(|id| growth.brokers[id]);
                let crowd = all().map(|own| all().filter(|it| it.rack == own.rack).count());
                (
                    BTreeSet::from_iter(list).len(),
                    BTreeSet::from_iter(all().map(|it| it.rack)).len(),
                    crowd.max(),
                    BTreeSet::from_iter(all().filter(|it| it.fenced).map(|it| it.id)),
                    growth.brokers[&list[0]].fenced,
                )
            };
            assert!(
                drawn.iter().map(shape).eq(fitted.iter().map(shape)),
                "{salt}"
            );
            let skew = |added, slots| -> usize {
                growth
                    .count_loads(added, slots)
                    .counts
                    .values()
                    .map(|it| it * it)
                    .sum()
            };
            assert!(skew(&fitted, 1) <= skew(&drawn, 1), "{salt}");
            improved += skew(&drawn, factor).cmp(&skew(&fitted, factor)) as i32;
        }
        assert!(improved > 250, "{improved}");
    }
}
