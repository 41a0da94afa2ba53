//! A copy-on-write hash index from hashes to positions in a table.
//!
//! The index does not contain keys: the caller checks which position is the right one. It has
//! [`FAN_OUT`] groups of [`FAN_OUT`] shards, so that changing a clone copies only one shard and two
//! short lists of pointers. It cannot be iterated, so nothing depends on its order.

use std::hash::{BuildHasher as _, Hash};
use std::sync::Arc;

use foldhash::quality::FixedState;

/// The number of groups in the index, and also the number of shards in a group. Changing a clone
/// copies two pointer arrays of this length and one shard.
const FAN_OUT: usize = 16;

/// The hash of a key, which is the same in every process of one build.
#[inline]
pub(in crate::image) fn hash_of<K: Hash + ?Sized>(key: &K) -> u64 {
    FixedState::default().hash_one(key)
}

/// A hash index from the hashes of keys to their positions in a table.
#[derive(Clone, Debug)]
pub(in crate::image) struct Index {
    groups: Arc<[Group; FAN_OUT]>,
}

type Group = Arc<[Arc<Shard>; FAN_OUT]>;

impl Default for Index {
    fn default() -> Self {
        // At first, all shard pointers refer to the same empty shard.
        let empty_shard = Arc::new(Shard::default());
        let group = Arc::new(std::array::from_fn(|_| Arc::clone(&empty_shard)));
        Self {
            groups: Arc::new(std::array::from_fn(|_| Arc::clone(&group))),
        }
    }
}

impl Index {
    /// Whether both indexes share all their memory.
    pub(in crate::image) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.groups, &other.groups)
    }

    /// The first position with this hash for which `is_match` is true.
    pub(in crate::image) fn find(
        &self,
        hash: u64,
        mut is_match: impl FnMut(usize) -> bool,
    ) -> Option<usize> {
        self.candidates(hash).find(|position| is_match(*position))
    }

    /// All positions with this hash, and possibly a few others.
    pub(in crate::image) fn candidates(&self, hash: u64) -> impl Iterator<Item = usize> {
        self.shard(hash).positions(tag_of(hash))
    }

    /// The positions in this index that `other` lacks, or has under another hash. Shards that both
    /// indexes share are skipped.
    pub(in crate::image) fn positions_missing_in<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = usize> {
        let groups = self.groups.iter().zip(&*other.groups);
        let groups = groups.filter(|(ours, theirs)| !Arc::ptr_eq(ours, theirs));
        let shards = groups.flat_map(|(ours, theirs)| ours.iter().zip(&**theirs));
        let shards = shards.filter(|(ours, theirs)| !Arc::ptr_eq(ours, theirs));

        shards.flat_map(|(ours, theirs)| {
            let used_entries = ours.slots.iter().filter(|entry| entry.position != 0);
            used_entries.filter_map(|entry| {
                let our_position = entry.position as usize - 1;
                let mut candidates = theirs.positions(entry.tag);
                candidates
                    .all(|position| position != our_position)
                    .then_some(our_position)
            })
        })
    }

    /// Loads the first entry for this hash into the CPU cache.
    #[inline]
    pub(in crate::image) fn preload(&self, hash: u64) {
        let slots = &self.shard(hash).slots;
        let home_entry = slots.get(home_slot(tag_of(hash), slots.len()));
        std::hint::black_box(home_entry.map(|entry| entry.tag));
    }

    /// Adds a position that is not in the index yet. Several positions can have the same hash.
    pub(in crate::image) fn insert(&mut self, hash: u64, position: usize) {
        debug_assert!(self.candidates(hash).all(|other| other != position));

        let position = u32::try_from(position).expect("tables hold fewer than 2^32 rows");
        self.shard_mut(hash).insert(Entry {
            tag: tag_of(hash),
            position: position + 1,
        });
    }

    /// Removes a position that was added with this hash.
    pub(in crate::image) fn remove(&mut self, hash: u64, position: usize) {
        self.shard_mut(hash).remove(tag_of(hash), position);
    }

    fn shard(&self, hash: u64) -> &Shard {
        let (group, shard) = shard_of(hash);
        &self.groups[group][shard]
    }

    fn shard_mut(&mut self, hash: u64) -> &mut Shard {
        let (group, shard) = shard_of(hash);
        let group = &mut Arc::make_mut(&mut self.groups)[group];
        Arc::make_mut(&mut Arc::make_mut(group)[shard])
    }
}

/// The index of the group for a hash, and of the shard in that group.
fn shard_of(hash: u64) -> (usize, usize) {
    let top_byte = (hash >> 56) as usize;
    (top_byte / FAN_OUT, top_byte % FAN_OUT)
}

/// The part of a hash that an entry stores.
fn tag_of(hash: u64) -> u32 {
    hash as u32
}

/// One slot of a shard.
#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    tag: u32,
    /// The position in the table plus one, or 0 if the slot is free.
    position: u32,
}

/// A hash table with open addressing and linear probing. At most four fifths of its slots are used,
/// so that every probe ends. To save memory, it grows by a quarter and does not double.
#[derive(Clone, Debug, Default)]
struct Shard {
    slots: Vec<Entry>,
    used_count: usize,
}

/// The slot at which the probe for a tag begins.
fn home_slot(tag: u32, slot_count: usize) -> usize {
    ((u64::from(tag) * slot_count as u64) >> 32) as usize
}

/// The number of steps from one slot to another, with wrap-around.
fn probe_distance(from: usize, to: usize, slot_count: usize) -> usize {
    if to >= from {
        to - from
    } else {
        to + slot_count - from
    }
}

impl Shard {
    fn positions(&self, tag: u32) -> Positions<'_> {
        Positions {
            slots: &self.slots,
            tag,
            slot: home_slot(tag, self.slots.len()),
        }
    }

    fn insert(&mut self, entry: Entry) {
        let slot_count = self.slots.len();
        if (self.used_count + 1) * 5 > slot_count * 4 {
            let larger_slots = vec![Entry::default(); (slot_count * 5 / 4).max(slot_count + 4)];
            let old_slots = std::mem::replace(&mut self.slots, larger_slots);
            for entry in old_slots.into_iter().filter(|entry| entry.position != 0) {
                self.place(entry);
            }
        }

        self.place(entry);
        self.used_count += 1;
    }

    /// Stores an entry in the first free slot from its home slot on.
    fn place(&mut self, entry: Entry) {
        let mut slot = home_slot(entry.tag, self.slots.len());
        while self.slots[slot].position != 0 {
            slot = self.next_slot(slot);
        }
        self.slots[slot] = entry;
    }

    fn next_slot(&self, slot: usize) -> usize {
        if slot + 1 == self.slots.len() {
            0
        } else {
            slot + 1
        }
    }

    fn remove(&mut self, tag: u32, position: usize) {
        let slot_count = self.slots.len();
        let mut hole = home_slot(tag, slot_count);
        while self.slots[hole].position as usize != position + 1 {
            let is_used = self.slots[hole].position != 0;
            assert!(is_used, "position {position} was not added with this hash");
            hole = self.next_slot(hole);
        }
        self.used_count -= 1;

        // Move each following entry back into the hole, unless the hole is before the slot at which
        // that entry's probe begins. If the hole stayed, a probe would stop there and miss these
        // entries.
        let mut slot = hole;
        loop {
            slot = self.next_slot(slot);
            let entry = self.slots[slot];
            if entry.position == 0 {
                break;
            }
            let home = home_slot(entry.tag, slot_count);
            if probe_distance(home, slot, slot_count) >= probe_distance(hole, slot, slot_count) {
                self.slots[hole] = entry;
                hole = slot;
            }
        }
        self.slots[hole] = Entry::default();
    }
}

/// Iterates over the table positions whose entries have a given tag (the low 32 bits of a hash). It
/// probes from the tag's first slot up to the next free slot.
struct Positions<'a> {
    slots: &'a [Entry],
    tag: u32,
    slot: usize,
}

impl Iterator for Positions<'_> {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if self.slots.is_empty() {
            return None;
        }

        loop {
            if self.slot == self.slots.len() {
                self.slot = 0;
            }
            let entry = self.slots[self.slot];
            if entry.position == 0 {
                return None;
            }
            self.slot += 1;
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
        #![proptest_config(kraftd_test_support::seeded_config())]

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
                } else if !add && model.remove(&key).is_some() {
                    index.remove(hash(key), position);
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
                used_count: 0,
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
