//! A copy-on-write table with positions from 0, for topics and partitions. [`OrderedMap`] is the
//! map for keys with an order.
//!
//! Values are in chunks of `CHUNK`, chunks in branches of [`FAN`], and branches in a list, all
//! behind `Arc`. A clone copies one pointer. A change copies the list, one branch and one chunk if
//! they are shared: a few hundred pointers for a million values. A table with one chunk has no
//! branches, so that small topics need little memory.
//!
//! [`OrderedMap`]: super::OrderedMap

use std::sync::Arc;

/// The default number of values in a chunk.
pub(super) const ROWS: usize = 64;
/// The number of chunks in a branch.
const FAN: usize = 64;

type Chunk<T> = Arc<Vec<T>>;
type Branch<T> = Arc<Vec<Chunk<T>>>;

/// See the module. Values that are expensive to clone need small chunks.
#[derive(Clone, Debug)]
pub(in crate::image) struct Table<T, const CHUNK: usize = ROWS> {
    chunks: Chunks<T>,
}

#[derive(Clone, Debug)]
enum Chunks<T> {
    /// At most `CHUNK` values in one allocation, which each new value replaces.
    One(Arc<[T]>),
    /// All chunks and branches except the last ones are full; none is empty.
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
                let last = branches.last().map_or(0, |branch| {
                    let last = branch.last().map_or(0, |chunk| chunk.len());
                    branch.len().saturating_sub(1) * CHUNK + last
                });
                branches.len().saturating_sub(1) * FAN * CHUNK + last
            }
        }
    }

    /// The value at a position.
    #[inline]
    pub(in crate::image) fn get(&self, at: usize) -> Option<&T> {
        self.chunk(at / CHUNK)?.get(at % CHUNK)
    }

    /// The values from a position to the end of its chunk; at least one.
    #[inline]
    pub(in crate::image) fn run_from(&self, at: usize) -> Option<&[T]> {
        let run = self.chunk(at / CHUNK)?.get(at % CHUNK..);
        run.filter(|it| !it.is_empty())
    }

    /// All values in order of position.
    pub(in crate::image) fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        let (one, many) = match &self.chunks {
            Chunks::One(chunk) => (&**chunk, [].as_slice()),
            Chunks::Many(branches) => ([].as_slice(), branches.as_slice()),
        };
        let many = many.iter().flat_map(|branch| branch.iter());
        one.iter().chain(many.flat_map(|chunk| chunk.iter()))
    }

    /// The positions in unshared memory of either table, ascending.
    pub(in crate::image) fn differing(&self, other: &Self) -> impl Iterator<Item = usize> {
        let count = self.chunk_count().max(other.chunk_count());
        let (ours, theirs) = (self.branches(), other.branches());
        let is_shared = move |at: &usize| {
            let both = ours.get(*at).zip(theirs.get(*at));
            both.is_some_and(|(ours, theirs)| Arc::ptr_eq(ours, theirs))
        };
        let branches = (0..count.div_ceil(FAN)).filter(move |at| !is_shared(at));
        let chunks = branches.flat_map(move |at| at * FAN..count.min((at + 1) * FAN));
        let differing = chunks.filter_map(|at| match (self.chunk(at), other.chunk(at)) {
            (Some(ours), Some(theirs)) if std::ptr::eq(ours, theirs) => None,
            (ours, theirs) => {
                let length = ours.map(<[T]>::len).max(theirs.map(<[T]>::len))?;
                Some(at * CHUNK..at * CHUNK + length)
            }
        });
        differing.flatten()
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
    fn chunk(&self, at: usize) -> Option<&[T]> {
        match &self.chunks {
            Chunks::One(chunk) => (at == 0).then_some(chunk),
            Chunks::Many(branches) => Some(branches.get(at / FAN)?.get(at % FAN)?),
        }
    }

    /// Whether both share all memory, and so are equal.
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
    pub(in crate::image) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        // Avoids a copy for an invalid position.
        self.get(at)?;
        let chunk = match &mut self.chunks {
            Chunks::One(chunk) => return Arc::make_mut(chunk).get_mut(at),
            Chunks::Many(branches) => {
                let branch = Arc::make_mut(branches).get_mut(at / CHUNK / FAN)?;
                Arc::make_mut(branch).get_mut(at / CHUNK % FAN)?
            }
        };
        Arc::make_mut(chunk).get_mut(at % CHUNK)
    }

    /// Appends a value and returns its position.
    pub(in crate::image) fn push(&mut self, value: T) -> usize {
        let at = self.len();
        match &mut self.chunks {
            Chunks::One(chunk) if at < CHUNK => {
                *chunk = chunk.iter().cloned().chain([value]).collect();
            }
            Chunks::One(chunk) => {
                let branch = Arc::new(vec![Arc::new(chunk.to_vec()), Arc::new(vec![value])]);
                self.chunks = Chunks::Many(Arc::new(vec![branch]));
            }
            Chunks::Many(branches) => {
                let branches = Arc::make_mut(branches);
                if at.is_multiple_of(FAN * CHUNK) {
                    branches.push(Arc::default());
                }
                let branch = branches.last_mut().expect("a table of many has branches");
                let branch = Arc::make_mut(branch);
                match branch.last_mut() {
                    Some(last) if last.len() < CHUNK => {
                        push_tight(Arc::make_mut(last), value, CHUNK);
                    }
                    Some(_) | None => push_tight(branch, Arc::new(vec![value]), FAN),
                }
            }
        }
        at
    }

    /// Appends values. An empty table allocates its first chunk only once.
    pub(in crate::image) fn extend(&mut self, mut values: &[T]) {
        if self.len() == 0 {
            let (first, later) = values.split_at(values.len().min(CHUNK));
            (self.chunks, values) = (Chunks::One(first.into()), later);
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
                let chunks = length.div_ceil(CHUNK);
                let branches = Arc::make_mut(branches);
                branches.truncate(chunks.div_ceil(FAN));
                branches.shrink_to_fit();
                let Some(branch) = branches.last_mut() else {
                    return;
                };
                let branch = Arc::make_mut(branch);
                branch.truncate((chunks - 1) % FAN + 1);
                branch.shrink_to_fit();
                if let Some(last) = branch.last_mut() {
                    Arc::make_mut(last).truncate((length - 1) % CHUNK + 1);
                }
            }
        }
    }
}

/// Appends with small growth steps: unused capacity would take much of the memory.
fn push_tight<T>(chunk: &mut Vec<T>, value: T, most: usize) {
    if chunk.len() == chunk.capacity() {
        let more = (chunk.len() / 4).max(2);
        chunk.reserve_exact(more.min(most - chunk.len()));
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
        #![proptest_config(crate::tests::seeded_config())]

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
        for value in 0..(3 * FAN * CHUNK) {
            table.push(value);
        }
        let before = table.clone();
        *table.get_mut(FAN * CHUNK).expect("within the table") = 0;
        assert_eq!(before.get(FAN * CHUNK), Some(&(FAN * CHUNK)));
        let (Chunks::Many(new), Chunks::Many(old)) = (&table.chunks, &before.chunks) else {
            panic!("three branches are many chunks");
        };
        let shared = |at: usize| Arc::ptr_eq(&new[at], &old[at]);
        assert_eq!([0, 1, 2].map(shared), [true, false, true]);
        let shared = |at: usize| Arc::ptr_eq(&new[1][at], &old[1][at]);
        assert!(!shared(0) && (1..FAN).all(shared));
        let differing: Vec<usize> = table.differing(&before).collect();
        assert_eq!(
            differing,
            (FAN * CHUNK..FAN * CHUNK + CHUNK).collect::<Vec<_>>()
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
