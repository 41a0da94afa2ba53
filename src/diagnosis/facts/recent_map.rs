//! A map of limited size, for the histories that the timeline keeps by partition, topic or ACL.

use std::hash::Hash;

use foldhash::quality::FixedState;
use indexmap::IndexMap;
use kraftd_core::types::Timestamp;

/// A [`RecentMap`] keeps at least this many entries, and at most twice as many.
pub(super) const ENTRIES_MIN: usize = 100_000;

/// A map that forgets the entries that were not written for the longest time. It has two
/// generations, and drops the older one when the newer one is full.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentMap<K, V> {
    newer: IndexMap<K, V, FixedState>,
    older: IndexMap<K, V, FixedState>,
    newer_since: Option<Timestamp>,
    /// Entries that were last written before this time may have been forgotten.
    pub(super) horizon: Option<Timestamp>,
}

impl<K: Hash + Eq, V: Clone + Default> RecentMap<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.newer.get(key).or_else(|| self.older.get(key))
    }

    /// Returns the entry for a write at `time`, and moves it to the newer generation.
    pub(super) fn entry(&mut self, key: K, time: Timestamp) -> &mut V {
        if self.newer.len() >= ENTRIES_MIN {
            std::mem::swap(&mut self.older, &mut self.newer);
            self.newer.clear();
            let dropped_until = self.newer_since.replace(time);
            self.horizon = self.horizon.max(dropped_until);
        }

        // A large map gets its full capacity at once. Growing in steps would leave as much freed
        // memory behind as the map finally needs.
        if self.newer.len() == ENTRIES_MIN / 20 {
            self.newer.reserve_exact(ENTRIES_MIN - self.newer.len());
        }

        let entry = self.newer.entry(key);
        entry.or_insert_with_key(|key| self.older.get(key).cloned().unwrap_or_default())
    }

    /// Drops an entry that is outdated, because a write at `time` was skipped.
    pub(super) fn forget(&mut self, key: &K, time: Timestamp) {
        for map in [&mut self.newer, &mut self.older] {
            if !map.is_empty() {
                map.swap_remove(key);
            }
        }
        self.horizon = self.horizon.max(Some(time));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_entries_are_forgotten_and_the_horizon_says_so() {
        let mut recent = RecentMap::<usize, bool>::default();
        for key in 0..=2 * ENTRIES_MIN {
            assert_eq!(recent.horizon, None);
            *recent.entry(key, Timestamp(key as i64)) = true;
        }
        assert_eq!(recent.horizon, Some(Timestamp(ENTRIES_MIN as i64)));
        assert_eq!(recent.get(&(ENTRIES_MIN - 1)), None);
        assert!(*recent.entry(ENTRIES_MIN, Timestamp(0)));
    }
}
