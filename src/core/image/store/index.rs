//! A copy-on-write hash index from hashes to positions in a table.
//!
//! The index does not contain keys: the caller checks which position is the right one. It has
//! [`GROUP`] groups of [`GROUP`] shards, so that a change of a fork copies one shard and two short
//! lists of pointers. It cannot be iterated, so nothing depends on its order.

use std::hash::{BuildHasher as _, Hash};
use std::sync::Arc;

use foldhash::quality::FixedState;

/// The number of groups, and of shards in a group. A change copies two lists of this length and one
/// shard.
const GROUP: usize = 16;

/// The hash of a key, which is the same in every process of one build.
pub(in crate::image) fn hash_of<K: Hash + ?Sized>(key: &K) -> u64 {
    FixedState::default().hash_one(key)
}

/// See the module.
#[derive(Clone, Debug)]
pub(in crate::image) struct Index {
    groups: Arc<[Group; GROUP]>,
}

type Group = Arc<[Arc<Shard>; GROUP]>;

impl Default for Index {
    fn default() -> Self {
        // All entries share one empty shard at first.
        let empty = Arc::new(Shard::default());
        let group = Arc::new(std::array::from_fn(|_| Arc::clone(&empty)));
        Self {
            groups: Arc::new(std::array::from_fn(|_| Arc::clone(&group))),
        }
    }
}

impl Index {
    pub(in crate::image) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.groups, &other.groups)
    }

    /// The first position with this hash for which `is_it` is true.
    pub(in crate::image) fn find(
        &self,
        hash: u64,
        is_it: impl FnMut(usize) -> bool,
    ) -> Option<usize> {
        self.shard(hash)
            .positions(tag_of(hash))
            .find_position(is_it)
    }

    /// All positions with this hash, and possibly a few others.
    pub(in crate::image) fn candidates(&self, hash: u64) -> impl Iterator<Item = usize> {
        self.shard(hash).positions(tag_of(hash))
    }

    /// The positions that `other` lacks, or has for another hash. Skips shared memory.
    pub(in crate::image) fn only_here<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = usize> {
        let groups = self.groups.iter().zip(&*other.groups);
        let groups = groups.filter(|(ours, theirs)| !Arc::ptr_eq(ours, theirs));
        let shards = groups.flat_map(|(ours, theirs)| ours.iter().zip(&**theirs));
        let shards = shards.filter(|(ours, theirs)| !Arc::ptr_eq(ours, theirs));
        shards.flat_map(|(ours, theirs)| {
            let used = ours.slots.iter().filter(|entry| entry.position != 0);
            used.filter_map(|entry| {
                let own = entry.position as usize - 1;
                let mut candidates = theirs.positions(entry.tag);
                candidates.all(|position| position != own).then_some(own)
            })
        })
    }

    /// Loads the first entry for this hash into the processor's cache.
    #[inline]
    pub(in crate::image) fn preload(&self, hash: u64) {
        let slots = &self.shard(hash).slots;
        let home = slots.get(home_of(tag_of(hash), slots.len()));
        std::hint::black_box(home.map(|it| it.tag));
    }

    /// Adds a new position.
    pub(in crate::image) fn insert(&mut self, hash: u64, position: usize) {
        let position = u32::try_from(position).expect("tables hold fewer than 2^32 rows");
        self.shard_mut(hash).insert(Entry {
            tag: tag_of(hash),
            position: position + 1,
        });
    }

    /// Removes a position.
    pub(in crate::image) fn remove(&mut self, hash: u64, position: usize) {
        self.shard_mut(hash).remove(tag_of(hash), position);
    }

    fn shard(&self, hash: u64) -> &Shard {
        let (group, shard) = place_of(hash);
        &self.groups[group][shard]
    }

    fn shard_mut(&mut self, hash: u64) -> &mut Shard {
        let (group, shard) = place_of(hash);
        let group = &mut Arc::make_mut(&mut self.groups)[group];
        Arc::make_mut(&mut Arc::make_mut(group)[shard])
    }
}

/// The group, and the shard in it.
fn place_of(hash: u64) -> (usize, usize) {
    let bits = (hash >> 56) as usize;
    (bits / GROUP, bits % GROUP)
}

fn tag_of(hash: u64) -> u32 {
    hash as u32
}

/// One slot; `position` is the position plus one, 0 for a free slot.
#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    tag: u32,
    position: u32,
}

/// Open addressing with linear probing. At most four fifths are used, so that every probe ends. To
/// save memory it grows by a quarter and does not double.
#[derive(Clone, Debug, Default)]
struct Shard {
    slots: Vec<Entry>,
    used: usize,
}

/// The home slot of a tag.
fn home_of(tag: u32, slots: usize) -> usize {
    ((u64::from(tag) * slots as u64) >> 32) as usize
}

/// The number of steps from one slot to another, with wrap-around.
fn steps(from: usize, to: usize, slots: usize) -> usize {
    if to >= from {
        to - from
    } else {
        to + slots - from
    }
}

impl Shard {
    fn positions(&self, tag: u32) -> Positions<'_> {
        Positions {
            slots: &self.slots,
            tag,
            at: home_of(tag, self.slots.len()),
        }
    }

    fn insert(&mut self, entry: Entry) {
        let slots = self.slots.len();
        if (self.used + 1) * 5 > slots * 4 {
            let larger = vec![Entry::default(); (slots * 5 / 4).max(slots + 4)];
            let old = std::mem::replace(&mut self.slots, larger);
            for entry in old.into_iter().filter(|entry| entry.position != 0) {
                self.place(entry);
            }
        }
        self.place(entry);
        self.used += 1;
    }

    fn place(&mut self, entry: Entry) {
        let mut at = home_of(entry.tag, self.slots.len());
        while self.slots[at].position != 0 {
            at = self.next(at);
        }
        self.slots[at] = entry;
    }

    fn next(&self, at: usize) -> usize {
        if at + 1 == self.slots.len() {
            0
        } else {
            at + 1
        }
    }

    fn remove(&mut self, tag: u32, position: usize) {
        let slots = self.slots.len();
        if slots == 0 {
            return;
        }
        let mut hole = home_of(tag, slots);
        while self.slots[hole].position as usize != position + 1 {
            if self.slots[hole].position == 0 {
                return;
            }
            hole = self.next(hole);
        }
        self.used -= 1;
        // Later entries move into the hole unless that is before their home slot. Otherwise a probe
        // would stop at the hole and miss them.
        let mut at = hole;
        loop {
            at = self.next(at);
            let entry = self.slots[at];
            if entry.position == 0 {
                break;
            }
            let home = home_of(entry.tag, slots);
            if steps(home, at, slots) >= steps(hole, at, slots) {
                self.slots[hole] = entry;
                hole = at;
            }
        }
        self.slots[hole] = Entry::default();
    }
}

/// Iterates from the home slot of a tag to the first free slot.
struct Positions<'a> {
    slots: &'a [Entry],
    tag: u32,
    at: usize,
}

impl Positions<'_> {
    fn find_position(&mut self, mut is_it: impl FnMut(usize) -> bool) -> Option<usize> {
        self.find(|position| is_it(*position))
    }
}

impl Iterator for Positions<'_> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if self.slots.is_empty() {
            return None;
        }
        loop {
            if self.at == self.slots.len() {
                self.at = 0;
            }
            let entry = self.slots[self.at];
            if entry.position == 0 {
                return None;
            }
            self.at += 1;
            if entry.tag == self.tag {
                return Some(entry.position as usize - 1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::tests::seeded_config())]

        #[test]
        fn index_and_fork_equal_a_btree_map(
            steps in proptest::collection::vec((0..60_u64, any::<bool>()), 0..600),
            crowded in any::<bool>(),
            fork_at in 0..600_usize,
        ) {
            // The crowded hash maps every key to the first or the last slot of one shard, so that
            // probing wraps around.
            let crowd = |key: u64| u64::from(u32::MAX) * (key % 2);
            let hash = |key: u64| if crowded { crowd(key) } else { hash_of(&key) };
            let mut index = Index::default();
            let mut model = BTreeMap::new();
            let mut fork = None;
            for (number, (key, add)) in steps.into_iter().enumerate() {
                if number == fork_at {
                    fork = Some((index.clone(), model.clone()));
                }
                let position = key as usize;
                if add && !model.contains_key(&key) {
                    index.insert(hash(key), position);
                    model.insert(key, position);
                } else if !add {
                    index.remove(hash(key), position);
                    model.remove(&key);
                }
            }
            for (index, model) in fork.into_iter().chain([(index, model)]) {
                for key in 0..60_u64 {
                    let found = index.find(hash(key), |position| position == key as usize);
                    prop_assert_eq!(found, model.get(&key).copied());
                }
            }
        }
    }

    #[test]
    fn removal_keeps_entries_whose_probe_wraps_around() {
        const HOMES: [u32; 4] = [6, 7, 0, 1];
        for case in 0..256_usize {
            // With eight slots, the highest three bits of a tag are its home.
            let tags = [0, 2, 4, 6].map(|shift| HOMES[(case >> shift) % 4] << 29);
            let mut full = Shard {
                slots: vec![Entry::default(); 8],
                used: 0,
            };
            for (position, tag) in (1..).zip(tags) {
                full.insert(Entry { tag, position });
            }
            for (removed, tag) in tags.into_iter().enumerate() {
                let mut shard = full.clone();
                shard.remove(tag, removed);
                for (position, tag) in tags.into_iter().enumerate() {
                    let is_found = shard.positions(tag).any(|it| it == position);
                    assert_eq!(is_found, position != removed, "{full:?} without {removed}");
                }
            }
        }
    }
}
