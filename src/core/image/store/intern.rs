//! Pools of interned values, which let a partition store a small id in place of a list.
//!
//! Lists keep their order when they are interned, because it is visible in records and responses.
//! Equal lists have one id. Id 0 is the empty value.
//!
//! There are no reference counts. When a pool may have more unused than used values, its owner runs
//! a sweep: it marks the used values and drops the others, a few at a time. See the `sweep` module.

use std::borrow::Borrow;
use std::hash::Hash;
use std::sync::Arc;

use super::index::{Index, hash_of};
use super::table::Table;

/// A pool may always have this many unused values before a sweep starts.
const UNUSED_VALUES_ALLOWED: usize = 1024;

/// A set of interned values, each with a small id.
#[derive(Clone, Debug)]
pub(in crate::image) struct Pool<T> {
    values: Table<T>,
    index: Index,
    /// The ids of dropped values, which are reused from the end of the list.
    free_ids: Arc<Vec<u32>>,
    /// The number of values that were left after the last sweep (garbage collection).
    len_after_sweep: usize,
    /// During a sweep, whether each id is marked as used.
    live_marks: Option<Arc<Vec<bool>>>,
    /// While a sweep drops values, the lowest id that it has checked. Otherwise 0.
    swept_from: usize,
    /// The id that [`Self::intern`] returned last, or 0 after a value was dropped.
    last_interned_id: u32,
}

impl<T> Pool<T> {
    /// Creates a pool that contains only `empty_value`, with id 0.
    pub(in crate::image) fn starting_with<Q: Hash + ?Sized>(empty_value: T) -> Self
    where
        T: Borrow<Q> + Clone,
    {
        let mut pool = Self {
            values: Table::default(),
            index: Index::default(),
            free_ids: Arc::default(),
            len_after_sweep: 1,
            live_marks: None,
            swept_from: 0,
            last_interned_id: 0,
        };
        let hash = hash_of(empty_value.borrow());
        pool.add(hash, empty_value);
        pool
    }

    /// The value of an id from this pool or from one that this pool was cloned from.
    #[inline]
    pub(in crate::image) fn value(&self, id: u32) -> &T {
        self.values
            .get(id as usize)
            .expect("sweeps keep what rows hold, and rows hold only ids of their own image's pools")
    }

    /// Returns the id of `value`, and adds the value if it is new.
    pub(in crate::image) fn intern<Q>(&mut self, value: &Q) -> u32
    where
        T: Borrow<Q> + Clone + for<'a> From<&'a Q>,
        Q: Hash + Eq + ?Sized,
    {
        // Fast path: if the pool is small, most calls pass the same value as the previous call.
        if self.value(self.last_interned_id).borrow() == value {
            self.mark_live(self.last_interned_id);
            return self.last_interned_id;
        }

        let hash = hash_of(value);
        let values = &self.values;
        let existing_position = self.index.find(hash, |position| {
            values
                .get(position)
                .is_some_and(|stored| stored.borrow() == value)
        });
        let id = match existing_position {
            Some(position) => position as u32,
            None => self.add(hash, T::from(value)),
        };
        self.mark_live(id);
        self.last_interned_id = id;
        id
    }

    fn add(&mut self, hash: u64, value: T) -> u32
    where
        T: Clone,
    {
        let position = if self.free_ids.is_empty() {
            self.values.push(value)
        } else {
            let free_id = Arc::make_mut(&mut self.free_ids).pop();
            let position = free_id.expect("the list is not empty") as usize;
            *self.values.get_mut(position).expect("free ids are ids") = value;
            position
        };

        self.index.insert(hash, position);
        u32::try_from(position).expect("a pool holds fewer than 2^32 values")
    }

    /// Whether each id of this pool has the same value in `other`. Memory that both share is not
    /// compared.
    pub(in crate::image) fn is_prefix_of(&self, other: &Self) -> bool
    where
        T: PartialEq,
    {
        let ours = &self.values;
        let theirs = &other.values;
        let has_same_value = |position| {
            ours.get(position)
                .is_none_or(|value| theirs.get(position) == Some(value))
        };
        ours.is_same(theirs) || ours.unshared_positions(theirs).all(has_same_value)
    }

    /// All values by id, with the empty value for unused ids.
    pub(in crate::image) fn values(&self) -> impl Iterator<Item = &T> {
        self.values.iter()
    }

    /// The number of values.
    pub(in crate::image) fn len(&self) -> usize {
        self.values.len() - self.free_ids.len()
    }

    /// A list with `false` for each id of this pool, in which the caller can mark the used ids.
    pub(in crate::image) fn empty_marks(&self) -> Vec<bool> {
        vec![false; self.values.len()]
    }

    /// Whether the pool has grown so much since the last sweep that more than half of its values
    /// may be unused. A sweep reads all partitions, so the threshold also rises with
    /// `partition_count`. That keeps the cost per added value low.
    pub(in crate::image) fn is_sweep_due(&self, partition_count: usize) -> bool {
        self.len() > 2 * self.len_after_sweep + partition_count / 16 + UNUSED_VALUES_ALLOWED
    }

    /// Starts a sweep (garbage collection). At first only id 0, the empty value, is marked as used.
    pub(in crate::image) fn begin_sweep(&mut self) {
        assert!(self.live_marks.is_none(), "the last sweep has not ended");
        self.live_marks = Some(Arc::new(self.empty_marks()));
        self.mark_live(0);
    }

    /// Marks a value as used, if a sweep is running.
    #[inline]
    pub(in crate::image) fn mark_live(&mut self, id: u32) {
        let Some(live_marks) = &mut self.live_marks else {
            return;
        };
        let position = id as usize;
        // Return before `make_mut`, which would copy the marks if a clone shares them.
        if live_marks.get(position).is_some_and(|is_live| *is_live) {
            return;
        }

        let live_marks = Arc::make_mut(live_marks);
        if position >= live_marks.len() {
            live_marks.resize(position + 1, false);
        }
        live_marks[position] = true;
    }

    /// Whether the current sweep has marked the value with this id as used.
    pub(in crate::image) fn is_live(&self, id: usize) -> bool {
        let live_marks = self.live_marks.as_ref();
        live_marks.is_some_and(|marks| marks.get(id).is_some_and(|is_live| *is_live))
    }

    /// Ends the marking, so that [`Self::drop_next_unmarked`] can drop the unmarked values.
    pub(in crate::image) fn begin_drops(&mut self) {
        // Without marks, every value would count as unused.
        assert!(self.live_marks.is_some(), "no sweep has begun");
        self.swept_from = self.values.len();
    }

    /// Checks up to `count` values, highest id first, and drops those that are not marked as used.
    /// Returns whether the sweep is finished.
    pub(in crate::image) fn drop_next_unmarked<Q>(&mut self, count: usize) -> bool
    where
        T: Borrow<Q> + Clone,
        Q: Hash + Eq + ?Sized,
    {
        let unchecked_end = self.swept_from;
        self.swept_from = unchecked_end.saturating_sub(count);
        for position in (self.swept_from..unchecked_end).rev() {
            if !self.is_live(position) {
                self.drop_value(position);
            }
        }

        let is_done = self.swept_from == 0;
        if is_done && self.live_marks.take().is_some() {
            self.len_after_sweep = self.len();
        }
        is_done
    }

    /// Removes a value. Its id goes to the free list, unless it is the highest id: then the table
    /// is shortened.
    fn drop_value<Q>(&mut self, position: usize)
    where
        T: Borrow<Q> + Clone,
        Q: Hash + Eq + ?Sized,
    {
        let empty_value = self.value(0).clone();
        let value = self
            .values
            .get(position)
            .expect("the walk began at the end");
        if value.borrow() == empty_value.borrow() {
            // This id is already free.
            return;
        }

        self.index.remove(hash_of(value.borrow()), position);
        self.last_interned_id = 0;
        if position + 1 == self.values.len() {
            self.values.truncate(position);
            return;
        }
        let value = self.values.get_mut(position);
        *value.expect("the walk began at the end") = empty_value;
        Arc::make_mut(&mut self.free_ids).push(position as u32);
    }

    /// Whether the pool still has the value of every id that is true in `is_used_by_id`.
    pub(in crate::image) fn has_all(&self, is_used_by_id: &[bool]) -> bool {
        let mut free_ids = self.free_ids.iter();
        free_ids.all(|id| {
            !is_used_by_id
                .get(*id as usize)
                .is_some_and(|is_used| *is_used)
        })
    }
}
