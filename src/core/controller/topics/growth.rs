//! Fits added partitions to the topic's existing ones (KAFKA-14437).
//!
//! The start is the placement for a new topic, which is all that Java does. A preferred leader or a
//! follower then moves to a broker that has at least two fewer of them in this topic. No move
//! crowds a rack, or changes what a fenced broker gets.

use std::collections::{BTreeMap, BTreeSet};

use super::placement::UsableBroker;

/// How many leaders, or how many replicas, each broker has.
struct Tally {
    counts: BTreeMap<i32, usize>,
    /// The count and the rank of each broker that may get more.
    targets: BTreeSet<(usize, u32, i32)>,
    salt: u32,
}

impl Tally {
    fn new(ids: impl Iterator<Item = i32>, targets: &[i32], salt: u32) -> Self {
        let mut tally = Self {
            counts: BTreeMap::new(),
            targets: BTreeSet::new(),
            salt,
        };
        ids.for_each(|id| *tally.counts.entry(id).or_default() += 1);
        tally.targets = targets.iter().map(|id| tally.entry(*id)).collect();
        tally
    }

    /// Each topic ranks equal brokers differently, or the lowest ids would get the most.
    fn entry(&self, id: i32) -> (usize, u32, i32) {
        let seed = u64::from(self.salt) << 32 | u64::from(id.cast_unsigned());
        let rank = crate::types::SplitMix::new(seed).below(1 << 32) as u32;
        (self.counts.get(&id).copied().unwrap_or(0), rank, id)
    }

    /// The targets with at least two fewer than `id`, the emptiest first.
    fn emptier(&self, id: i32) -> impl Iterator<Item = i32> {
        let own = self.entry(id).0;
        let emptier = self.targets.iter().take_while(move |it| it.0 + 2 <= own);
        emptier.map(|(.., id)| *id)
    }

    fn transfer(&mut self, from: i32, to: i32) {
        for (id, step) in [(from, -1), (to, 1)] {
            let is_target = self.targets.remove(&self.entry(id));
            let count = self.counts.entry(id).or_default();
            *count = count.saturating_add_signed(step);
            self.targets.extend(is_target.then_some(self.entry(id)));
        }
    }
}

/// A topic that gets more partitions.
pub(super) struct Growth<'a> {
    pub(super) brokers: BTreeMap<i32, UsableBroker<'a>>,
    /// The unfenced ones of `brokers` that may get more than their random share.
    pub(super) targets: Vec<i32>,
    /// The replicas of the existing partitions.
    pub(super) existing: Vec<&'a [i32]>,
    /// Differs between topics.
    pub(super) salt: u32,
}

impl Growth<'_> {
    pub(super) fn fit(&self, added: &mut [Vec<i32>]) {
        self.fit_leaders(added);
        let mut replicas = self.tally(added, usize::MAX);
        for list in added {
            for slot in 1..list.len() {
                let fits = |to: &i32| self.may_replace(list, slot, *to);
                let found = replicas.emptier(list[slot]).find(fits);
                if let Some(to) = found {
                    replicas.transfer(std::mem::replace(&mut list[slot], to), to);
                }
            }
        }
    }

    /// Counts the first `slots` replicas of each partition.
    fn tally(&self, added: &[Vec<i32>], slots: usize) -> Tally {
        let lists = self
            .existing
            .iter()
            .copied()
            .chain(added.iter().map(Vec::as_slice));
        let ids = lists.flat_map(|it| it.iter().copied().take(slots));
        Tally::new(ids, &self.targets, self.salt)
    }

    /// Brokers still take turns, so an empty broker does not lead all added partitions.
    fn fit_leaders(&self, added: &mut [Vec<i32>]) {
        let mut leaders = self.tally(added, 1);
        let unfenced = self.brokers.values().filter(|it| !it.fenced).count();
        for round in added.chunks_mut(unfenced.max(1)) {
            let mut leading = BTreeSet::from_iter(round.iter().map(|it| it[0]));
            for list in round {
                let with_slot = |to: i32| {
                    let own = list.iter().position(|id| *id == to);
                    let other = || (0..list.len()).find(|slot| self.may_replace(list, *slot, to));
                    Some((own.or_else(other)?, to))
                };
                let is_free = |id: &i32| !leading.contains(id);
                let found = leaders.emptier(list[0]).filter(is_free).find_map(with_slot);
                if let Some((slot, to)) = found {
                    leaders.transfer(list[0], to);
                    leading.insert(to);
                    list[slot] = to;
                    list.swap(0, slot);
                }
            }
        }
    }

    fn may_replace(&self, list: &[i32], slot: usize, to: i32) -> bool {
        let [old, new] = [list[slot], to].map(|id| self.brokers[&id].rack);
        let members = list.iter().map(|id| self.brokers[id]);
        let in_rack = |rack| members.clone().filter(move |it| it.rack == rack);
        !list.contains(&to)
            && (old == new || in_rack(new).count() < in_rack(old).count())
            && !in_rack(old).any(|it| it.fenced)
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
            let growth = Growth {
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
            growth.fit(&mut fitted);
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
                    .tally(added, slots)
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
