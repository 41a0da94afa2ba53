//! Pools of interned values, which let rows store a small id in place of a list.
//!
//! Lists keep their order when they are interned, because it is visible in records and responses.
//! Equal lists have one id. Id 0 is the empty value.
//!
//! Uses are not counted. When a pool may have more unused than used values, its owner marks the
//! used ones and drops the others in small steps; see `sweep`.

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
    free: Arc<Vec<u32>>,
    /// The number of values after the last sweep.
    len_after_sweep: usize,
    /// During a sweep, whether each id is marked as used.
    live: Option<Arc<Vec<bool>>>,
    /// While a sweep drops values, the lowest id that it has checked. Otherwise 0.
    swept_from: usize,
    /// The id that [`Self::intern`] returned last, or 0 after a value was dropped.
    last_interned: u32,
}

impl<T> Pool<T> {
    /// Creates a pool in which `first`, the empty value, has id 0.
    pub(in crate::image) fn starting_with<Q: Hash + ?Sized>(first: T) -> Self
    where
        T: Borrow<Q> + Clone,
    {
        let mut pool = Self {
            values: Table::default(),
            index: Index::default(),
            free: Arc::default(),
            len_after_sweep: 1,
            live: None,
            swept_from: 0,
            last_interned: 0,
        };
        let hash = hash_of(first.borrow());
        pool.add(hash, first);
        pool
    }

    /// The value of an id from this pool or from one that this pool was cloned from.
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
        // In a small pool, most records repeat the value of the previous record.
        if self.value(self.last_interned).borrow() == value {
            self.mark_live(self.last_interned);
            return self.last_interned;
        }

        let hash = hash_of(value);
        let values = &self.values;
        let existing = self.index.find(hash, |position| {
            values
                .get(position)
                .is_some_and(|stored| stored.borrow() == value)
        });
        let id = match existing {
            Some(position) => position as u32,
            None => self.add(hash, T::from(value)),
        };
        self.mark_live(id);
        self.last_interned = id;
        id
    }

    fn add(&mut self, hash: u64, value: T) -> u32
    where
        T: Clone,
    {
        let position = if self.free.is_empty() {
            self.values.push(value)
        } else {
            let free_id = Arc::make_mut(&mut self.free).pop();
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
        ours.is_same(theirs) || ours.differing(theirs).all(has_same_value)
    }

    /// All values by id, with the empty value for unused ids.
    pub(in crate::image) fn values(&self) -> impl Iterator<Item = &T> {
        self.values.iter()
    }

    /// The number of values.
    pub(in crate::image) fn len(&self) -> usize {
        self.values.len() - self.free.len()
    }

    /// A mark for each id of this pool, all unset.
    pub(in crate::image) fn unmarked(&self) -> Vec<bool> {
        vec![false; self.values.len()]
    }

    /// Whether more than half of the values may be unused. The limit grows with `rows`, so that a
    /// sweep over all rows is cheap compared with adding the new values.
    pub(in crate::image) fn is_sweep_due(&self, rows: usize) -> bool {
        self.len() > 2 * self.len_after_sweep + rows / 16 + UNUSED_VALUES_ALLOWED
    }

    /// Starts a sweep with only id 0 marked.
    pub(in crate::image) fn begin_sweep(&mut self) {
        self.live = Some(Arc::new(self.unmarked()));
        self.mark_live(0);
    }

    /// Marks a value as used, if a sweep is running.
    pub(in crate::image) fn mark_live(&mut self, id: u32) {
        let Some(live) = &mut self.live else {
            return;
        };
        let position = id as usize;
        // Marks that a clone shares are not copied if the value is already marked.
        if live.get(position).is_some_and(|is_live| *is_live) {
            return;
        }

        let live = Arc::make_mut(live);
        if position >= live.len() {
            live.resize(position + 1, false);
        }
        live[position] = true;
    }

    /// Whether the value is marked by the current sweep.
    pub(in crate::image) fn is_live(&self, id: usize) -> bool {
        let live = self.live.as_ref();
        live.is_some_and(|live| live.get(id).is_some_and(|is_live| *is_live))
    }

    /// Ends the marking, so that [`Self::drop_some`] can drop the unmarked values.
    pub(in crate::image) fn begin_drops(&mut self) {
        self.swept_from = self.values.len();
    }

    /// Checks up to `count` values, the newest first, and drops unmarked ones. Returns whether the
    /// sweep is finished.
    pub(in crate::image) fn drop_some<Q>(&mut self, count: usize) -> bool
    where
        T: Borrow<Q> + Clone,
        Q: Hash + Eq + ?Sized,
    {
        let from = self.swept_from;
        self.swept_from = from.saturating_sub(count);
        for position in (self.swept_from..from).rev() {
            if !self.is_live(position) {
                self.drop_value(position);
            }
        }

        let is_done = self.swept_from == 0;
        if is_done && self.live.take().is_some() {
            self.len_after_sweep = self.len();
        }
        is_done
    }

    /// Frees the id of a value, or shortens the pool if it is the last one.
    fn drop_value<Q>(&mut self, position: usize)
    where
        T: Borrow<Q> + Clone,
        Q: Hash + Eq + ?Sized,
    {
        let empty = self.value(0).clone();
        let value = self
            .values
            .get(position)
            .expect("the walk began at the end");
        if value.borrow() == empty.borrow() {
            // This id is already free.
            return;
        }

        self.index.remove(hash_of(value.borrow()), position);
        self.last_interned = 0;
        if position + 1 == self.values.len() {
            self.values.truncate(position);
            return;
        }
        let value = self.values.get_mut(position);
        *value.expect("the walk began at the end") = empty;
        Arc::make_mut(&mut self.free).push(position as u32);
    }

    /// Whether the pool still has the value of every id that is set in `marked`.
    pub(in crate::image) fn has_all(&self, marked: &[bool]) -> bool {
        let mut free = self.free.iter();
        free.all(|id| !marked.get(*id as usize).is_some_and(|is_marked| *is_marked))
    }
}
