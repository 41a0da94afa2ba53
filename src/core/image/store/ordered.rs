//! A copy-on-write map in the order of its keys.
//!
//! Entries are in chunks of at most [`CHUNK_LEN_MAX`], and chunks in a list, all behind `Arc`. A
//! clone copies one pointer. Changing a clone copies the list and one chunk. With a hundred
//! thousand entries that takes some microseconds, where copying the whole map would take
//! milliseconds.
//!
//! Invariants: no chunk is empty or has more than [`CHUNK_LEN_MAX`] entries, and all keys are
//! ascending.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

/// The maximum number of entries in a chunk.
const CHUNK_LEN_MAX: usize = 128;
/// A chunk with fewer entries is merged with a neighbour if possible.
const SMALL_CHUNK_LEN: usize = CHUNK_LEN_MAX / 4;
/// The capacity of a chunk grows by this many entries, because doubling would leave half of the
/// memory unused.
const CHUNK_CAPACITY_INCREMENT: usize = 16;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A sorted map whose clones share their unchanged chunks.
#[derive(Clone)]
pub struct OrderedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        Self {
            chunks: Arc::default(),
            len: 0,
        }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrderedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for OrderedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.is_same(other) || (self.len == other.len && self.iter().eq(other.iter()))
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for OrderedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

/// The index of a chunk, and of an entry in it. The end of the map is entry 0 after the last chunk.
type Position = (usize, usize);

impl<K, V> OrderedMap<K, V> {
    /// The number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether both maps share all their memory, and so are equal. Equal maps need not share it.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks)
    }

    /// The entries in order of keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.iter_at((0, 0))
    }

    /// The keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// The values in order of keys.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// The entries in chunks that `other` does not share, in order of keys. They include all
    /// entries that differ from `other`.
    pub fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a K, &'a V)>
    where
        K: Ord,
    {
        let our_chunks = (!self.is_same(other)).then_some(&*self.chunks);
        let mut their_chunks = other.chunks.iter().peekable();
        let first_key = |chunk: &'a Chunk<K, V>| chunk.first().map(|(key, _)| key);

        // Both lists of chunks are sorted by key, so a single pass over both finds every shared
        // chunk.
        let unshared_chunks = our_chunks.into_iter().flatten().filter(move |our_chunk| {
            let is_passed = |chunk: &&'a Chunk<K, V>| {
                !Arc::ptr_eq(chunk, our_chunk) && first_key(chunk) <= first_key(our_chunk)
            };
            while their_chunks.next_if(is_passed).is_some() {}
            their_chunks
                .next_if(|chunk| Arc::ptr_eq(chunk, our_chunk))
                .is_none()
        });
        unshared_chunks.flat_map(|chunk| chunk.iter().map(|(key, value)| (key, value)))
    }

    /// The last entry for whose key `is_before` is true. `is_before` must be true for all smaller
    /// keys too.
    pub(in crate::image) fn last(&self, is_before: impl Fn(&K) -> bool) -> Option<(&K, &V)> {
        let (chunk, index) = self.locate(is_before);
        let entry = match index.checked_sub(1) {
            Some(index) => self.chunks[chunk].get(index),
            None => self.chunks[..chunk].last()?.last(),
        };
        entry.map(|(key, value)| (key, value))
    }

    /// The position of the first entry for whose key `is_before` is false, found by binary search.
    /// `is_before` must be true up to some key, and false from there on.
    pub(in crate::image) fn locate(&self, is_before: impl Fn(&K) -> bool) -> Position {
        let ends_before = |chunk: &Chunk<K, V>| chunk.last().is_none_or(|(key, _)| is_before(key));
        let chunk = self.chunks.partition_point(ends_before);
        let entries = self.chunks.get(chunk);
        let index = entries.map_or(0, |entries| {
            entries.partition_point(|(key, _)| is_before(key))
        });
        (chunk, index)
    }

    /// The entries from a position on.
    pub(in crate::image) fn iter_at(
        &self,
        (chunk, index): Position,
    ) -> impl Iterator<Item = (&K, &V)> + Clone {
        let first_chunk_entries = self
            .chunks
            .get(chunk)
            .map_or(&[][..], |chunk| &chunk[index..]);
        let later_chunks = self.chunks.get(chunk + 1..).unwrap_or_default();
        let later_entries = later_chunks.iter().flat_map(|chunk| chunk.iter());
        first_chunk_entries
            .iter()
            .chain(later_entries)
            .map(|(key, value)| (key, value))
    }

    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Position>
    where
        K: Borrow<Q>,
    {
        let (chunk, index) = self.locate(|stored_key| stored_key.borrow() < key);
        let (stored_key, _) = self.chunks.get(chunk)?.get(index)?;
        (stored_key.borrow() == key).then_some((chunk, index))
    }

    /// The value of a key.
    #[must_use]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// The stored key and its value.
    #[must_use]
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (chunk, index) = self.find(key)?;
        let (key, value) = &self.chunks[chunk][index];
        Some((key, value))
    }

    /// Whether the map has this key.
    #[must_use]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_some()
    }

    /// The entries from a key on.
    pub fn range<Q: Ord + ?Sized>(&self, start: Bound<&Q>) -> impl Iterator<Item = (&K, &V)> + Clone
    where
        K: Borrow<Q>,
    {
        self.iter_at(match start {
            Bound::Included(start) => self.locate(|key| key.borrow() < start),
            Bound::Excluded(start) => self.locate(|key| key.borrow() <= start),
            Bound::Unbounded => (0, 0),
        })
    }
}

impl<K: Ord + Clone, V: Clone> OrderedMap<K, V> {
    /// Sets the value of a key and returns the old one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (mut chunk, mut index) = self.locate(|stored_key| *stored_key < key);
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunk == chunks.len() {
            // The new key is the largest one, so it goes to the end of the last chunk.
            let Some(last_chunk) = chunks.len().checked_sub(1) else {
                chunks.push(Arc::new(vec![(key, value)]));
                self.len = 1;
                return None;
            };
            chunk = last_chunk;
            index = chunks[last_chunk].len();
        }

        let entries = Arc::make_mut(&mut chunks[chunk]);
        if let Some((stored_key, stored_value)) = entries.get_mut(index)
            && *stored_key == key
        {
            return Some(std::mem::replace(stored_value, value));
        }

        if entries.len() == entries.capacity() {
            entries.reserve_exact(CHUNK_CAPACITY_INCREMENT);
        }
        // Push the entry and swap it into place. `Vec::insert` is several times slower with musl,
        // which moves the entries byte by byte.
        entries.push((key, value));
        for position in (index + 1..entries.len()).rev() {
            entries.swap(position, position - 1);
        }

        if entries.len() > CHUNK_LEN_MAX {
            // If the new entry is the last one, only that entry is split off, and the old chunk
            // stays full. So ascending keys, as from a snapshot, waste no space.
            let split_index = if index == CHUNK_LEN_MAX {
                CHUNK_LEN_MAX
            } else {
                CHUNK_LEN_MAX / 2
            };
            let split_off_entries = entries.split_off(split_index);
            entries.shrink_to_fit();
            chunks.insert(chunk + 1, Arc::new(split_off_entries));
        }
        self.len += 1;
        None
    }

    /// The mutable value of a key.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, index) = self.find(key)?;
        let chunk = &mut Arc::make_mut(&mut self.chunks)[chunk];
        Some(&mut Arc::make_mut(chunk)[index].1)
    }

    /// Removes an entry and returns its value. If the key is unknown, no shared memory is copied.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, index) = self.find(key)?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(&mut chunks[chunk]);
        let (_, value) = entries.remove(index);
        self.len -= 1;

        if entries.is_empty() {
            chunks.remove(chunk);
        } else if entries.len() < SMALL_CHUNK_LEN {
            merge_small_chunk(chunks, chunk);
        }
        Some(value)
    }
}

/// Merges a small chunk with a neighbour, if the result is at most half full.
fn merge_small_chunk<K: Clone, V: Clone>(chunks: &mut Vec<Chunk<K, V>>, small_index: usize) {
    for left_index in [Some(small_index), small_index.checked_sub(1)]
        .into_iter()
        .flatten()
    {
        let Some([left, right]) = chunks.get(left_index..left_index + 2) else {
            continue;
        };
        if left.len() + right.len() <= CHUNK_LEN_MAX / 2 {
            let right_chunk = chunks.remove(left_index + 1);
            Arc::make_mut(&mut chunks[left_index]).extend(right_chunk.iter().cloned());
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    impl<K: Ord, V> OrderedMap<K, V> {
        /// Asserts the invariants.
        fn check(&self) {
            let sizes: Vec<usize> = self.chunks.iter().map(|chunk| chunk.len()).collect();
            assert!(
                sizes.iter().all(|size| (1..=CHUNK_LEN_MAX).contains(size)),
                "{sizes:?}"
            );
            assert_eq!(sizes.iter().sum::<usize>(), self.len);
            assert!(self.keys().is_sorted_by(|a, b| a < b));
        }
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn map_and_fork_equal_a_btree_map(
            steps in proptest::collection::vec((0..900_u16, 0..4_u8), 0..3_000),
            fork_at in 0..3_000_usize,
        ) {
            let mut map = OrderedMap::default();
            let mut model = BTreeMap::new();
            let mut fork = None;
            for (number, (key, what)) in steps.into_iter().enumerate() {
                if number == fork_at {
                    fork = Some((map.clone(), model.clone()));
                }
                // The map grows in the first half and shrinks in the second one.
                if (what == 0) == (number < 1_500) {
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                } else {
                    prop_assert_eq!(map.insert(key, number), model.insert(key, number));
                }
            }
            map.check();
            let (old, old_model) = fork.unwrap_or_else(|| (map.clone(), model.clone()));
            for (map, model) in [(&map, &model), (&old, &old_model)] {
                prop_assert!(map.iter().eq(model.iter()));
                for key in [0, 1, 450, 899] {
                    prop_assert_eq!(map.get(&key), model.get(&key));
                    for start in [Bound::Included(&key), Bound::Excluded(&key)] {
                        let wanted = model.range((start, Bound::Unbounded));
                        prop_assert!(map.range(start).eq(wanted));
                    }
                    prop_assert_eq!(map.last(|known| *known < key), model.range(..key).next_back());
                    let position = map.locate(|known| *known < key);
                    prop_assert!(map.iter_at(position).eq(model.range(key..)));
                }
            }
            // Differences are in unshared chunks.
            for (map, other, model) in [(&map, &old, &old_model), (&old, &map, &model)] {
                let unshared: BTreeMap<_, _> = map.unshared(other).collect();
                let differing = map.iter().filter(|(key, value)| model.get(key) != Some(value));
                for (key, value) in differing {
                    prop_assert_eq!(unshared.get(key), Some(&value));
                }
            }
        }
    }

    #[test]
    fn change_of_a_fork_copies_one_chunk() {
        let mut map: OrderedMap<u32, u32> = (0..10_000).map(|key| (2 * key, key)).collect();
        map.check();
        // All chunks but the last one are full.
        assert_eq!(map.chunks.len(), 10_000_usize.div_ceil(CHUNK_LEN_MAX));
        let fork = map.clone();
        map.insert(7_001, 1);
        assert_eq!(map.remove(&9_000), Some(4_500));
        assert_eq!(map.remove(&9_001), None);
        assert!(map.unshared(&fork).count() <= 3 * CHUNK_LEN_MAX);
        assert!(fork.unshared(&map).count() <= 2 * CHUNK_LEN_MAX);
        assert_eq!((fork.len(), map.len()), (10_000, 10_000));
        assert_eq!(fork.unshared(&fork.clone()).count(), 0);
        assert_ne!(map, fork);
    }

    #[test]
    fn small_chunks_are_merged() {
        let mut map: OrderedMap<u32, ()> = (0..10_000).map(|key| (key, ())).collect();
        for key in (0..10_000).filter(|key| key % 100 != 0) {
            map.remove(&key);
        }
        map.check();
        assert_eq!(map.len(), 100);
        assert!(map.chunks.len() <= 5, "{}", map.chunks.len());
        map.remove(&0);
        for key in 0..10_000 {
            map.remove(&key);
        }
        assert!(map.is_empty() && map.chunks.is_empty());
    }
}
