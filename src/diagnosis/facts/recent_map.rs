//! A map of limited size, in which [`super::timeline::Timeline`] keeps its entries per partition,
//! topic or ACL.

use std::hash::Hash;

use foldhash::quality::FixedState;
use indexmap::IndexMap;
use kraftd_core::types::Timestamp;

/// The capacity of one generation of a [`RecentMap`]. A map that has filled up keeps at least this
/// many entries, and at most twice as many.
pub(super) const GENERATION_CAPACITY: usize = 100_000;

/// A map that evicts the least recently written entries. It keeps two generations of entries, and
/// drops the whole older generation when the newer generation is full.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentMap<K, V> {
    newer_entries: IndexMap<K, V, FixedState>,
    older_entries: IndexMap<K, V, FixedState>,
    newer_since: Option<Timestamp>,
    /// Entries that were last written before this time may have been forgotten.
    pub(super) forgotten_until: Option<Timestamp>,
}

impl<K: Hash + Eq, V: Clone + Default> RecentMap<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.newer_entries
            .get(key)
            .or_else(|| self.older_entries.get(key))
    }

    /// Returns the value of `key` for a write at `time`. If the newer generation lacks the key, the
    /// value is copied from the older generation or created as the default.
    pub(super) fn entry(&mut self, key: K, time: Timestamp) -> &mut V {
        if self.newer_entries.len() >= GENERATION_CAPACITY {
            std::mem::swap(&mut self.older_entries, &mut self.newer_entries);
            self.newer_entries.clear();
            let dropped_until = self.newer_since.replace(time);
            self.forgotten_until = self.forgotten_until.max(dropped_until);
        }

        // Once the map is large, reserve its full capacity at once. Repeated reallocation would
        // leave behind as much freed memory as the full map needs.
        if self.newer_entries.len() == GENERATION_CAPACITY / 20 {
            self.newer_entries
                .reserve_exact(GENERATION_CAPACITY - self.newer_entries.len());
        }

        let entry = self.newer_entries.entry(key);
        entry.or_insert_with_key(|key| self.older_entries.get(key).cloned().unwrap_or_default())
    }

    /// Removes the entry for `key`. The caller has skipped an update of the entry at `time`, so the
    /// stored value would be outdated.
    pub(super) fn forget(&mut self, key: &K, time: Timestamp) {
        for map in [&mut self.newer_entries, &mut self.older_entries] {
            if !map.is_empty() {
                map.swap_remove(key);
            }
        }
        self.forgotten_until = self.forgotten_until.max(Some(time));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_entries_are_forgotten_and_the_horizon_says_so() {
        let mut recent = RecentMap::<usize, bool>::default();
        for key in 0..=2 * GENERATION_CAPACITY {
            assert_eq!(recent.forgotten_until, None);
            *recent.entry(key, Timestamp(key as i64)) = true;
        }
        assert_eq!(
            recent.forgotten_until,
            Some(Timestamp(GENERATION_CAPACITY as i64))
        );
        assert_eq!(recent.get(&(GENERATION_CAPACITY - 1)), None);
        assert!(*recent.entry(GENERATION_CAPACITY, Timestamp(0)));
    }
}
