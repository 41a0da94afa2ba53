//! Balances the partitions that CreatePartitions adds with the topic's existing ones (KAFKA-14437).
//!
//! The added partitions are first placed as for a new topic, which is all that the Java controller
//! does. A preferred leader or a follower then moves to a broker that has at least two fewer of
//! them in this topic. No such move makes the spread over racks worse, or changes what a fenced
//! broker gets.

use std::collections::{BTreeMap, BTreeSet};

use super::placement::UsableBroker;

/// How many preferred leaders, or how many replicas, of one topic each broker has.
struct BrokerLoads {
    counts: BTreeMap<i32, usize>,
    /// The count, tie-breaking rank and id of each broker that may get more, the least loaded
    /// first.
    targets: BTreeSet<(usize, u32, i32)>,
    salt: u32,
}

impl BrokerLoads {
    fn new(ids: impl Iterator<Item = i32>, targets: &[i32], salt: u32) -> Self {
        let mut loads = Self {
            counts: BTreeMap::new(),
            targets: BTreeSet::new(),
            salt,
        };
        for id in ids {
            *loads.counts.entry(id).or_default() += 1;
        }
        loads.targets = targets.iter().map(|id| loads.sort_key(*id)).collect();
        loads
    }

    /// The count, tie-breaking rank and id of a broker. Each topic ranks equally loaded brokers
    /// differently, because otherwise the lowest ids would get the most.
    fn sort_key(&self, id: i32) -> (usize, u32, i32) {
        let seed = u64::from(self.salt) << 32 | u64::from(id.cast_unsigned());
        let rank = crate::types::SplitMix::new(seed).below(1 << 32) as u32;
        (self.counts.get(&id).copied().unwrap_or(0), rank, id)
    }

    /// The targets whose count is at least two lower than that of broker `id`, the lowest first.
    fn less_loaded_than(&self, id: i32) -> impl Iterator<Item = i32> {
        let (source_count, ..) = self.sort_key(id);
        self.targets
            .iter()
            .take_while(move |(count, ..)| count + 2 <= source_count)
            .map(|(.., id)| *id)
    }

    /// Moves one leader or replica from one broker's count to the other's.
    fn transfer(&mut self, from: i32, to: i32) {
        for (id, delta) in [(from, -1), (to, 1)] {
            let is_target = self.targets.remove(&self.sort_key(id));
            let count = self.counts.entry(id).or_default();
            *count = count.saturating_add_signed(delta);
            self.targets.extend(is_target.then_some(self.sort_key(id)));
        }
    }
}

/// The inputs for balancing the partitions that are added to a topic.
pub(super) struct TopicGrowth<'a> {
    pub(super) brokers: BTreeMap<i32, UsableBroker<'a>>,
    /// The unfenced brokers that may get more than their share of the random placement.
    pub(super) targets: Vec<i32>,
    /// The replicas of the existing partitions.
    pub(super) existing: Vec<&'a [i32]>,
    /// A number that differs between topics, to break ties between equally loaded brokers.
    pub(super) salt: u32,
}

impl TopicGrowth<'_> {
    /// Changes the replica lists of the `added` partitions: balances the preferred leaders first,
    /// and then the followers.
    pub(super) fn balance(&self, added: &mut [Vec<i32>]) {
        self.balance_leaders(added);

        let mut loads = self.count_loads(added, usize::MAX);
        for replicas in added {
            for slot in 1..replicas.len() {
                let from = replicas[slot];
                let target = loads
                    .less_loaded_than(from)
                    .find(|to| self.may_replace(replicas, slot, *to));
                if let Some(to) = target {
                    replicas[slot] = to;
                    loads.transfer(from, to);
                }
            }
        }
    }

    /// Counts the first `slots` replicas of each existing and added partition, by broker.
    fn count_loads(&self, added: &[Vec<i32>], slots: usize) -> BrokerLoads {
        let replica_lists = self
            .existing
            .iter()
            .copied()
            .chain(added.iter().map(Vec::as_slice));
        let ids = replica_lists.flat_map(|replicas| replicas.iter().copied().take(slots));
        BrokerLoads::new(ids, &self.targets, self.salt)
    }

    /// Balances the preferred leaders. Brokers still take turns, so that a broker without leaders
    /// does not lead all added partitions.
    fn balance_leaders(&self, added: &mut [Vec<i32>]) {
        let mut leaders = self.count_loads(added, 1);
        let unfenced_count = self
            .brokers
            .values()
            .filter(|broker| !broker.fenced)
            .count();
        for round in added.chunks_mut(unfenced_count.max(1)) {
            let mut round_leaders = BTreeSet::from_iter(round.iter().map(|replicas| replicas[0]));
            for replicas in round {
                // The new leader must be a replica already, or be able to replace one.
                let with_slot = |to: i32| {
                    let current_slot = replicas.iter().position(|id| *id == to);
                    let replaceable_slot =
                        || (0..replicas.len()).find(|slot| self.may_replace(replicas, *slot, to));
                    Some((current_slot.or_else(replaceable_slot)?, to))
                };
                let has_no_turn_yet = |id: &i32| !round_leaders.contains(id);
                let new_leader = leaders
                    .less_loaded_than(replicas[0])
                    .filter(has_no_turn_yet)
                    .find_map(with_slot);

                if let Some((slot, to)) = new_leader {
                    leaders.transfer(replicas[0], to);
                    round_leaders.insert(to);
                    replicas[slot] = to;
                    replicas.swap(0, slot);
                }
            }
        }
    }

    /// Whether broker `to` may replace the replica in `slot`. That must not make the spread over
    /// racks worse, or take a replica from a rack in which the partition has a fenced broker.
    fn may_replace(&self, replicas: &[i32], slot: usize, to: i32) -> bool {
        let [old_rack, new_rack] = [replicas[slot], to].map(|id| self.brokers[&id].rack);
        let members = replicas.iter().map(|id| self.brokers[id]);
        let in_rack = |rack| members.clone().filter(move |broker| broker.rack == rack);
        !replicas.contains(&to)
            && (old_rack == new_rack || in_rack(new_rack).count() < in_rack(old_rack).count())
            && !in_rack(old_rack).any(|broker| broker.fenced)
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
                targets: brokers
                    .iter()
                    .filter(|it| !it.fenced)
                    .map(|it| it.id)
                    .collect(),
                existing: old.iter().map(Vec::as_slice).collect(),
                salt,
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
