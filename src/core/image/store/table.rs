//! A copy-on-write table with positions from 0, for topics and partitions. [`OrderedMap`] is the
//! map for keys with an order.
//!
//! Values are in chunks of `CHUNK`, chunks in branches of [`CHUNKS_PER_BRANCH`], and branches in a
//! list, all behind `Arc`. A clone copies one pointer. A change copies the list, one branch and one
//! chunk if they are shared: a few hundred pointers for a million values. A table with one chunk
//! has no branches, so that small topics need little memory.
//!
//! [`OrderedMap`]: crate::image::OrderedMap

use std::sync::Arc;

/// The default number of values in a chunk.
pub(super) const DEFAULT_CHUNK_LEN: usize = 64;
/// The number of chunks in a branch.
const CHUNKS_PER_BRANCH: usize = 64;

type Chunk<T> = Arc<Vec<T>>;
type Branch<T> = Arc<Vec<Chunk<T>>>;

/// A copy-on-write array with `CHUNK` values per chunk. Values that are expensive to clone need
/// small chunks.
#[derive(Clone, Debug)]
pub(in crate::image) struct Table<T, const CHUNK: usize = DEFAULT_CHUNK_LEN> {
    chunks: Chunks<T>,
}

#[derive(Clone, Debug)]
enum Chunks<T> {
    /// At most `CHUNK` values, in one allocation that is replaced whenever a value is appended.
    One(Arc<[T]>),
    /// The branches of a larger table. All chunks and branches except the last ones are full, and
    /// none is empty.
    Many(Arc<Vec<Branch<T>>>),
}

impl<T, const CHUNK: usize> Default for Table<T, CHUNK> {
    fn default() -> Self {
        Self {
            chunks: Chunks::One(Arc::default()),
        }
    }
}

impl<T, const CHUNK: usize> Table<T, CHUNK> {
    /// The number of values.
    pub(in crate::image) fn len(&self) -> usize {
        match &self.chunks {
            Chunks::One(chunk) => chunk.len(),
            Chunks::Many(branches) => {
                let last_branch_len = branches.last().map_or(0, |branch| {
                    let last_chunk_len = branch.last().map_or(0, |chunk| chunk.len());
                    branch.len().saturating_sub(1) * CHUNK + last_chunk_len
                });
                branches.len().saturating_sub(1) * CHUNKS_PER_BRANCH * CHUNK + last_branch_len
            }
        }
    }

    /// The value at a position.
    #[inline]
    pub(in crate::image) fn get(&self, position: usize) -> Option<&T> {
        self.chunk(position / CHUNK)?.get(position % CHUNK)
    }

    /// The values from a position to the end of its chunk. `None` if there is no value at the
    /// position.
    #[inline]
    pub(in crate::image) fn chunk_tail_from(&self, position: usize) -> Option<&[T]> {
        let chunk_tail = self.chunk(position / CHUNK)?.get(position % CHUNK..);
        chunk_tail.filter(|values| !values.is_empty())
    }

    /// All values in order of position.
    pub(in crate::image) fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        let (only_chunk, branches) = match &self.chunks {
            Chunks::One(chunk) => (&**chunk, [].as_slice()),
            Chunks::Many(branches) => ([].as_slice(), branches.as_slice()),
        };
        let chunks = branches.iter().flat_map(|branch| branch.iter());
        only_chunk
            .iter()
            .chain(chunks.flat_map(|chunk| chunk.iter()))
    }

    /// The positions, in ascending order, at which `self` and `other` may differ because they do
    /// not share the chunk.
    pub(in crate::image) fn unshared_positions(&self, other: &Self) -> impl Iterator<Item = usize> {
        let chunk_count = self.chunk_count().max(other.chunk_count());
        let our_branches = self.branches();
        let their_branches = other.branches();

        // Shared branches are skipped as a whole. In the others, the chunks are compared.
        let is_shared = move |branch: &usize| {
            let branch_pair = our_branches.get(*branch).zip(their_branches.get(*branch));
            branch_pair.is_some_and(|(ours, theirs)| Arc::ptr_eq(ours, theirs))
        };
        let unshared_branches =
            (0..chunk_count.div_ceil(CHUNKS_PER_BRANCH)).filter(move |branch| !is_shared(branch));
        let chunk_indexes = unshared_branches.flat_map(move |branch| {
            branch * CHUNKS_PER_BRANCH..chunk_count.min((branch + 1) * CHUNKS_PER_BRANCH)
        });

        let unshared_ranges =
            chunk_indexes.filter_map(|chunk| match (self.chunk(chunk), other.chunk(chunk)) {
                (Some(ours), Some(theirs)) if std::ptr::eq(ours, theirs) => None,
                (ours, theirs) => {
                    let length = ours.map(<[T]>::len).max(theirs.map(<[T]>::len))?;
                    Some(chunk * CHUNK..chunk * CHUNK + length)
                }
            });
        unshared_ranges.flatten()
    }

    fn branches(&self) -> &[Branch<T>] {
        match &self.chunks {
            Chunks::One(_) => &[],
            Chunks::Many(branches) => branches,
        }
    }

    fn chunk_count(&self) -> usize {
        self.len().div_ceil(CHUNK)
    }

    #[inline]
    fn chunk(&self, index: usize) -> Option<&[T]> {
        match &self.chunks {
            Chunks::One(chunk) => (index == 0).then_some(chunk),
            Chunks::Many(branches) => Some(
                branches
                    .get(index / CHUNKS_PER_BRANCH)?
                    .get(index % CHUNKS_PER_BRANCH)?,
            ),
        }
    }

    /// Whether both tables share all their memory, and so are equal.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (&self.chunks, &other.chunks) {
            (Chunks::One(a), Chunks::One(b)) => Arc::ptr_eq(a, b),
            (Chunks::Many(a), Chunks::Many(b)) => Arc::ptr_eq(a, b),
            (Chunks::One(_), Chunks::Many(_)) | (Chunks::Many(_), Chunks::One(_)) => false,
        }
    }
}

impl<T: Clone, const CHUNK: usize> Table<T, CHUNK> {
    /// The mutable value at a position.
    pub(in crate::image) fn get_mut(&mut self, position: usize) -> Option<&mut T> {
        // Check the position first, so that `make_mut` does not copy shared memory in vain.
        self.get(position)?;
        let chunk = match &mut self.chunks {
            Chunks::One(chunk) => return Arc::make_mut(chunk).get_mut(position),
            Chunks::Many(branches) => {
                let branch =
                    Arc::make_mut(branches).get_mut(position / CHUNK / CHUNKS_PER_BRANCH)?;
                Arc::make_mut(branch).get_mut(position / CHUNK % CHUNKS_PER_BRANCH)?
            }
        };
        Arc::make_mut(chunk).get_mut(position % CHUNK)
    }

    /// Appends a value and returns its position.
    pub(in crate::image) fn push(&mut self, value: T) -> usize {
        let position = self.len();
        match &mut self.chunks {
            Chunks::One(chunk) if position < CHUNK => {
                *chunk = chunk.iter().cloned().chain([value]).collect();
            }
            // The only chunk is full, so the table gets its first branch.
            Chunks::One(chunk) => {
                let branch = Arc::new(vec![Arc::new(chunk.to_vec()), Arc::new(vec![value])]);
                self.chunks = Chunks::Many(Arc::new(vec![branch]));
            }
            Chunks::Many(branches) => {
                let branches = Arc::make_mut(branches);
                if position.is_multiple_of(CHUNKS_PER_BRANCH * CHUNK) {
                    branches.push(Arc::default());
                }

                let branch = branches.last_mut().expect("a table of many has branches");
                let branch = Arc::make_mut(branch);
                match branch.last_mut() {
                    Some(last_chunk) if last_chunk.len() < CHUNK => {
                        push_with_small_growth(Arc::make_mut(last_chunk), value, CHUNK);
                    }
                    Some(_) | None => {
                        push_with_small_growth(branch, Arc::new(vec![value]), CHUNKS_PER_BRANCH)
                    }
                }
            }
        }
        position
    }

    /// Appends values. If the table is empty, its first chunk is filled with one allocation, not
    /// with one per value.
    pub(in crate::image) fn extend(&mut self, mut values: &[T]) {
        if self.len() == 0 {
            let (first_chunk, remaining_values) = values.split_at(values.len().min(CHUNK));
            self.chunks = Chunks::One(first_chunk.into());
            values = remaining_values;
        }
        for value in values {
            self.push(value.clone());
        }
    }

    /// Shortens the table to `length` values.
    pub(super) fn truncate(&mut self, length: usize) {
        if length >= self.len() {
            return;
        }

        match &mut self.chunks {
            Chunks::One(chunk) => *chunk = chunk[..length].into(),
            Chunks::Many(branches) if length <= CHUNK => {
                self.chunks = Chunks::One(branches[0][0][..length].into());
            }
            Chunks::Many(branches) => {
                let chunk_count = length.div_ceil(CHUNK);
                let branches = Arc::make_mut(branches);
                branches.truncate(chunk_count.div_ceil(CHUNKS_PER_BRANCH));
                branches.shrink_to_fit();

                let Some(branch) = branches.last_mut() else {
                    return;
                };
                let branch = Arc::make_mut(branch);
                branch.truncate((chunk_count - 1) % CHUNKS_PER_BRANCH + 1);
                branch.shrink_to_fit();
                if let Some(last_chunk) = branch.last_mut() {
                    Arc::make_mut(last_chunk).truncate((length - 1) % CHUNK + 1);
                }
            }
        }
    }
}

/// Appends a value, and grows the capacity in small steps up to `capacity_max`. Doubling would
/// leave much of the memory unused.
fn push_with_small_growth<T>(chunk: &mut Vec<T>, value: T, capacity_max: usize) {
    if chunk.len() == chunk.capacity() {
        let growth = (chunk.len() / 4).max(2);
        chunk.reserve_exact(growth.min(capacity_max - chunk.len()));
    }
    chunk.push(value);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Push(u32),
        Set(usize, u32),
        Truncate(usize),
        Fork,
        Back,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            90 => any::<u32>().prop_map(Step::Push),
            20 => (0..600_usize, any::<u32>()).prop_map(|(at, v)| Step::Set(at, v)),
            1 => (0..600_usize).prop_map(Step::Truncate),
            4 => Just(Step::Fork),
            3 => Just(Step::Back),
        ]
    }

    /// Small enough for a few branches.
    const CHUNK: usize = 4;

    fn assert_equal(table: &Table<u32, CHUNK>, model: &BTreeMap<usize, u32>) {
        assert_eq!(table.len(), model.len());
        let values: Vec<u32> = table.iter().copied().collect();
        let expected: Vec<u32> = model.values().copied().collect();
        assert_eq!(values, expected);
        for at in 0..=model.len() {
            assert_eq!(table.get(at), model.get(&at));
        }
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn table_and_forks_equal_a_btree_map(
            steps in proptest::collection::vec(step(), 0..900)
        ) {
            let mut table = Table::<u32, CHUNK>::default();
            let mut model = BTreeMap::new();
            let mut forks = Vec::new();
            for step in steps {
                match step {
                    Step::Push(value) => {
                        let at = table.push(value);
                        prop_assert_eq!(at, model.len());
                        model.insert(at, value);
                    }
                    Step::Set(at, value) => {
                        let slot = table.get_mut(at);
                        prop_assert_eq!(slot.is_some(), model.contains_key(&at));
                        if let Some(slot) = slot {
                            *slot = value;
                            model.insert(at, value);
                        }
                    }
                    Step::Truncate(length) => {
                        table.truncate(length);
                        model.retain(|at, _| *at < length);
                    }
                    Step::Fork => forks.push((table.clone(), model.clone())),
                    Step::Back => {
                        if let Some((old_table, old_model)) = forks.last() {
                            table = old_table.clone();
                            model = old_model.clone();
                        }
                    }
                }
            }
            assert_equal(&table, &model);
            for (table, model) in &forks {
                assert_equal(table, model);
            }
        }
    }

    #[test]
    fn change_of_a_fork_copies_one_branch_and_one_chunk() {
        let mut table = Table::<usize, CHUNK>::default();
        for value in 0..(3 * CHUNKS_PER_BRANCH * CHUNK) {
            table.push(value);
        }
        let before = table.clone();
        *table
            .get_mut(CHUNKS_PER_BRANCH * CHUNK)
            .expect("within the table") = 0;
        assert_eq!(
            before.get(CHUNKS_PER_BRANCH * CHUNK),
            Some(&(CHUNKS_PER_BRANCH * CHUNK))
        );
        let (Chunks::Many(new), Chunks::Many(old)) = (&table.chunks, &before.chunks) else {
            panic!("three branches are many chunks");
        };
        let shared = |at: usize| Arc::ptr_eq(&new[at], &old[at]);
        assert_eq!([0, 1, 2].map(shared), [true, false, true]);
        let shared = |at: usize| Arc::ptr_eq(&new[1][at], &old[1][at]);
        assert!(!shared(0) && (1..CHUNKS_PER_BRANCH).all(shared));
        let differing: Vec<usize> = table.unshared_positions(&before).collect();
        assert_eq!(
            differing,
            (CHUNKS_PER_BRANCH * CHUNK..CHUNKS_PER_BRANCH * CHUNK + CHUNK).collect::<Vec<_>>()
        );
    }

    #[test]
    fn invalid_position_copies_nothing() {
        let mut table = Table::<usize, CHUNK>::default();
        for value in 0..(2 * CHUNK) {
            table.push(value);
        }
        let before = table.clone();
        assert_eq!(table.get_mut(2 * CHUNK), None);
        assert!(table.is_same(&before));
    }
}
