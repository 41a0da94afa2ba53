//! A sorted map for a few entries. Each node of a `BTreeMap` has room for eleven, so a map with one
//! entry would take ten times the memory.

use std::borrow::Borrow;
use std::fmt;

/// A map that compares, and iterates, like a `BTreeMap` with the same entries.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SmallMap<K, V>(Vec<(K, V)>);

impl<K, V> SmallMap<K, V> {
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The entries in order of keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        self.0.iter().map(|(key, value)| (key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    /// The position of `key`, or the position at which it belongs.
    fn locate<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.0.binary_search_by(|(own, _)| own.borrow().cmp(key))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (_, value) = &self.0[self.locate(key).ok()?];
        Some(value)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.locate(key).is_ok()
    }

    pub fn insert(&mut self, key: K, value: V) {
        match self.locate(&key) {
            Ok(position) => self.0[position] = (key, value),
            Err(position) => {
                // By itself, a vector would make room for four entries.
                self.0.reserve_exact(1);
                self.0.insert(position, (key, value));
            }
        }
    }

    pub fn remove(&mut self, key: &K) {
        if let Ok(position) = self.locate(key) {
            self.0.remove(position);
        }
    }
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    /// Of entries with equal keys, the last one stays.
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        // A request chooses the number of entries, so they are sorted once, not inserted in turn.
        let mut entries = Vec::from_iter(entries);
        entries.reverse();
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        entries.dedup_by(|(a, _), (b, _)| a == b);
        entries.shrink_to_fit();
        Self(entries)
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SmallMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn entries() -> impl Strategy<Value = Vec<(u8, u8)>> {
        prop::collection::vec((0..4_u8, 0..3_u8), 0..6)
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn behaves_like_a_btree_map(first in entries(), second in entries(), removed in 0..4_u8) {
            let mut small = SmallMap::from_iter(first.clone());
            let mut tree = BTreeMap::from_iter(first);
            let other = (SmallMap::from_iter(second.clone()), BTreeMap::from_iter(second.clone()));
            prop_assert_eq!(small.cmp(&other.0), tree.cmp(&other.1));

            for (key, value) in second {
                small.insert(key, value);
                tree.insert(key, value);
            }
            small.remove(&removed);
            tree.remove(&removed);
            prop_assert!(small.iter().eq(&tree));
            prop_assert!((0..4).all(|key| small.get(&key) == tree.get(&key)));
        }
    }
}
