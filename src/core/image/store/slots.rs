//! Values in numbered slots. A slot is reused after its value was removed.

use std::sync::Arc;

use super::table::Table;

/// The number of slots in a chunk. Changing one value in a shared chunk clones this many values.
const SLOTS_PER_CHUNK: usize = 8;

/// A copy-on-write collection of values in numbered slots. A clone copies two pointers.
#[derive(Clone, Debug)]
pub(in crate::image) struct Slots<T> {
    /// The value of each slot, or `None` after it was removed.
    table: Table<Option<T>, SLOTS_PER_CHUNK>,
    /// The slots whose value was removed, for reuse.
    free_slots: Arc<Vec<u32>>,
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self {
            table: Table::default(),
            free_slots: Arc::default(),
        }
    }
}

impl<T> Slots<T> {
    /// The number of values.
    pub(in crate::image) fn len(&self) -> usize {
        self.table.len() - self.free_slots.len()
    }

    /// The numbers of all slots, used or not.
    pub(in crate::image) fn range(&self) -> std::ops::Range<usize> {
        0..self.table.len()
    }

    #[inline]
    pub(in crate::image) fn get(&self, slot: usize) -> Option<&T> {
        self.table.get(slot)?.as_ref()
    }

    /// The values in order of their slots.
    pub(in crate::image) fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        self.table.iter().flatten()
    }

    /// The values that may differ between `self` and `other`: for each slot whose memory the two do
    /// not share, the value in `self` and the value in `other`.
    pub(in crate::image) fn unshared_value_pairs<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a T>, Option<&'a T>)> {
        let positions = self.table.unshared_positions(&other.table);
        positions.map(|slot| (self.get(slot), other.get(slot)))
    }

    /// Whether both collections share the memory of all their values.
    pub(in crate::image) fn is_same(&self, other: &Self) -> bool {
        self.table.is_same(&other.table)
    }
}

impl<T: Clone> Slots<T> {
    pub(in crate::image) fn get_mut(&mut self, slot: usize) -> Option<&mut T> {
        self.table.get_mut(slot)?.as_mut()
    }

    /// Adds a value and returns its slot.
    pub(in crate::image) fn add(&mut self, value: T) -> usize {
        if self.free_slots.is_empty() {
            return self.table.push(Some(value));
        }

        let free_slot = Arc::make_mut(&mut self.free_slots).pop();
        let slot = free_slot.expect("the list is not empty") as usize;
        *self.table.get_mut(slot).expect("free slots are slots") = Some(value);
        slot
    }

    /// Removes the value of a slot.
    pub(in crate::image) fn remove(&mut self, slot: usize) -> Option<T> {
        // `get_mut` would copy shared memory even for an empty slot.
        self.get(slot)?;
        let value = self.table.get_mut(slot)?.take()?;
        let free_slot = u32::try_from(slot).expect("tables hold fewer than 2^32 rows");
        Arc::make_mut(&mut self.free_slots).push(free_slot);
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_is_reused_and_fork_is_unchanged() {
        let mut slots = Slots::default();
        let indexes: Vec<usize> = ('a'..='c').map(|value| slots.add(value)).collect();
        assert_eq!(indexes, [0, 1, 2]);
        let copy = slots.clone();
        assert_eq!(slots.remove(1), Some('b'));
        assert_eq!(slots.remove(1), None);
        assert_eq!((slots.len(), slots.range()), (2, 0..3));
        assert_eq!(slots.add('d'), 1);
        assert_eq!(slots.add('e'), 3);
        assert_eq!(slots.iter().collect::<String>(), "adce");
        assert_eq!(copy.iter().collect::<String>(), "abc");
    }
}
