//! Pools that replace shared values of rows by small ids.
//!
//! Lists are interned in their order, which is visible in records and responses. Equal lists have
//! one id. Id 0 is the empty value.
//!
//! Uses are not counted. When a pool may have more unused than used values, its owner marks the
//! used ones and drops the others in small steps; see `sweep`.

use std::borrow::Borrow;
use std::hash::Hash;
use std::sync::Arc;

use super::index::{Index, hash_of};
use super::table::Table;

/// The number of unused values that never starts a sweep.
const SLACK: usize = 1024;

/// Values with their ids.
#[derive(Clone, Debug)]
pub(in crate::image) struct Pool<T> {
    values: Table<T>,
    index: Index,
    /// Ids of dropped values, which are reused from the end.
    free: Arc<Vec<u32>>,
    /// The number of values after the last sweep.
    kept: usize,
    /// During a sweep, for every id whether it is marked.
    live: Option<Arc<Vec<bool>>>,
    /// During a sweep, all ids from this one on are checked; otherwise 0.
    swept: usize,
    /// The result of the last call of [`Self::intern`]; 0 after a value was dropped.
    last: u32,
}

impl<T> Pool<T> {
    /// A pool with `first` as id 0.
    pub(in crate::image) fn starting_with<Q: Hash + ?Sized>(first: T) -> Self
    where
        T: Borrow<Q> + Clone,
    {
        let mut pool = Self {
            values: Table::default(),
            index: Index::default(),
            free: Arc::default(),
            kept: 1,
            live: None,
            swept: 0,
            last: 0,
        };
        let hash = hash_of(first.borrow());
        pool.add(hash, first);
        pool
    }

    /// The value of an id from this pool or one that it was cloned from.
    pub(in crate::image) fn value(&self, id: u32) -> &T {
        self.values
            .get(id as usize)
            .expect("sweeps keep what rows hold, and rows hold only ids of their own image's pools")
    }

    /// The id of `value`, which is added if necessary.
    pub(in crate::image) fn intern<Q>(&mut self, value: &Q) -> u32
    where
        T: Borrow<Q> + Clone + for<'a> From<&'a Q>,
        Q: Hash + Eq + ?Sized,
    {
        // In a small pool, most records repeat the value of the one before.
        if self.value(self.last).borrow() == value {
            self.mark_live(self.last);
            return self.last;
        }
        let hash = hash_of(value);
        let values = &self.values;
        let known = self.index.find(hash, |at| {
            values.get(at).is_some_and(|known| known.borrow() == value)
        });
        let id = match known {
            Some(at) => at as u32,
            None => self.add(hash, T::from(value)),
        };
        self.mark_live(id);
        self.last = id;
        id
    }

    fn add(&mut self, hash: u64, value: T) -> u32
    where
        T: Clone,
    {
        let at = match self.free.is_empty() {
            true => self.values.push(value),
            false => {
                let free = Arc::make_mut(&mut self.free).pop();
                let at = free.expect("the list is not empty") as usize;
                *self.values.get_mut(at).expect("free ids are ids") = value;
                at
            }
        };
        self.index.insert(hash, at);
        u32::try_from(at).expect("a pool holds fewer than 2^32 values")
    }

    /// Whether each id of this pool has the same value in `other`. Reads only unshared memory.
    pub(in crate::image) fn is_prefix_of(&self, other: &Self) -> bool
    where
        T: PartialEq,
    {
        let (own, others) = (&self.values, &other.values);
        let is_kept = |at| {
            own.get(at)
                .is_none_or(|value| others.get(at) == Some(value))
        };
        own.is_same(others) || own.differing(others).all(is_kept)
    }

    /// All values by id, with the empty value for unused ids.
    pub(in crate::image) fn values(&self) -> impl Iterator<Item = &T> {
        self.values.iter()
    }

    /// The number of values.
    pub(in crate::image) fn len(&self) -> usize {
        self.values.len() - self.free.len()
    }

    /// No id marked.
    pub(in crate::image) fn unmarked(&self) -> Vec<bool> {
        vec![false; self.values.len()]
    }

    /// Whether more than half of the values may be unused. `rows` increases the limit, so that a
    /// sweep over all rows is cheap compared with the new values.
    pub(in crate::image) fn is_sweep_due(&self, rows: usize) -> bool {
        self.len() > 2 * self.kept + rows / 16 + SLACK
    }

    /// Starts a sweep with only id 0 marked.
    pub(in crate::image) fn begin_sweep(&mut self) {
        self.live = Some(Arc::new(self.unmarked()));
        self.mark_live(0);
    }

    /// Marks a value, if a sweep is running.
    pub(in crate::image) fn mark_live(&mut self, id: u32) {
        let Some(live) = &mut self.live else {
            return;
        };
        let at = id as usize;
        // Avoids a copy of shared marks.
        if live.get(at).is_some_and(|live| *live) {
            return;
        }
        let live = Arc::make_mut(live);
        if at >= live.len() {
            live.resize(at + 1, false);
        }
        live[at] = true;
    }

    /// Whether the value is marked by the current sweep.
    pub(in crate::image) fn is_live(&self, id: usize) -> bool {
        let live = self.live.as_ref();
        live.is_some_and(|live| live.get(id).is_some_and(|live| *live))
    }

    /// Starts to drop unmarked values.
    pub(in crate::image) fn begin_drops(&mut self) {
        self.swept = self.values.len();
    }

    /// Checks up to `count` values, the newest first, and drops unmarked ones. Returns whether the
    /// sweep is finished.
    pub(in crate::image) fn drop_some<Q>(&mut self, count: usize) -> bool
    where
        T: Borrow<Q> + Clone,
        Q: Hash + Eq + ?Sized,
    {
        let from = self.swept;
        self.swept = from.saturating_sub(count);
        for at in (self.swept..from).rev() {
            if !self.is_live(at) {
                self.drop_value(at);
            }
        }
        let done = self.swept == 0;
        if done && self.live.take().is_some() {
            self.kept = self.len();
        }
        done
    }

    fn drop_value<Q>(&mut self, at: usize)
    where
        T: Borrow<Q> + Clone,
        Q: Hash + Eq + ?Sized,
    {
        let empty = self.value(0).clone();
        let value = self.values.get(at).expect("the walk began at the end");
        if value.borrow() == empty.borrow() {
            // Already free.
            return;
        }
        self.index.remove(hash_of(value.borrow()), at);
        self.last = 0;
        if at + 1 == self.values.len() {
            self.values.truncate(at);
            return;
        }
        let value = self.values.get_mut(at);
        *value.expect("the walk began at the end") = empty;
        Arc::make_mut(&mut self.free).push(at as u32);
    }

    /// Whether no marked id is free.
    pub(in crate::image) fn has_all(&self, marked: &[bool]) -> bool {
        let mut free = self.free.iter();
        free.all(|id| !marked.get(*id as usize).is_some_and(|marked| *marked))
    }
}
