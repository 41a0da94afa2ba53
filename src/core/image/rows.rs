//! One topic with its partitions: 28-byte rows with the ids of interned lists.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;
use uuid::Uuid;

use super::configs::ConfigMap;
use super::directories::{KnownDirectories, Place, Places};
use super::filters::BrokerBits;
use super::store::intern::Pool;
use super::store::table::Table;
use crate::types::{NodeId, PartitionId};

/// One partition. A million rows take 28 MB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionRow {
    /// In [`Pools::replicas`].
    pub(super) replicas: u32,
    /// In [`Pools::lists`], or [`AS_REPLICAS`].
    pub(super) isr: u32,
    /// In [`Pools::rest`].
    pub(super) rest: u32,
    /// Has every broker that the row names.
    pub(super) brokers: BrokerBits<1>,
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    pub(super) partition_epoch: i32,
}

const _: () = assert!(size_of::<PartitionRow>() == 28);

/// The ISR equals the list of replicas.
pub(super) const AS_REPLICAS: u32 = u32::MAX;

/// The fields of a partition that have few different values. The lists are in [`Pools::lists`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Rest {
    /// In [`Pools::directories`].
    pub(super) directories: u32,
    pub(super) adding: u32,
    pub(super) removing: u32,
    pub(super) elr: u32,
    pub(super) last_known_elr: u32,
    pub(super) recovering: bool,
}

impl Rest {
    /// The ids of all lists.
    pub(super) const fn lists(self) -> [u32; 4] {
        [self.adding, self.removing, self.elr, self.last_known_elr]
    }

    /// Whether there are eligible or last known eligible leader replicas.
    pub(super) const fn has_elr(self) -> bool {
        self.elr != 0 || self.last_known_elr != 0
    }
}

impl From<&Self> for Rest {
    fn from(rest: &Self) -> Self {
        *rest
    }
}

/// Broker ids. Up to four are stored inline, which makes lookups in a large pool faster.
pub(super) type BrokerList = SmallVec<[i32; 4]>;

/// The values of the ids in partition rows. Id 0 is the empty value.
#[derive(Clone, Debug)]
pub(super) struct Pools {
    /// With many brokers this pool is large, so fencing does not change and copy it.
    pub(super) replicas: Pool<BrokerList>,
    pub(super) lists: Pool<BrokerList>,
    pub(super) directories: Pool<Places>,
    pub(super) known_directories: KnownDirectories,
    pub(super) rest: Pool<Rest>,
}

impl Default for Pools {
    fn default() -> Self {
        let lists = Pool::starting_with::<[i32]>(BrokerList::new());
        Self {
            replicas: lists.clone(),
            lists,
            directories: Pool::starting_with::<[Place]>(Places::new()),
            known_directories: KnownDirectories::default(),
            rest: Pool::starting_with::<Rest>(Rest::default()),
        }
    }
}

impl Pools {
    /// Whether a row that is valid with these pools means the same with `other`.
    pub(super) fn is_prefix_of(&self, other: &Self) -> bool {
        self.replicas.is_prefix_of(&other.replicas)
            && self.lists.is_prefix_of(&other.lists)
            && self.directories.is_prefix_of(&other.directories)
            && self.rest.is_prefix_of(&other.rest)
            && self.known_directories == other.known_directories
    }

    /// The id of the directories of these replicas.
    pub(super) fn intern_directories(&mut self, replicas: &[i32], directories: &[Uuid]) -> u32 {
        let mut places = Places::new();
        for (broker, id) in replicas.iter().zip(directories) {
            places.push(self.known_directories.place(*broker, *id));
        }
        self.directories.intern(&*places)
    }

    pub(super) fn intern_isr(&mut self, replicas: &[i32], isr: &[i32]) -> u32 {
        match isr.iter().eq(replicas) {
            true => AS_REPLICAS,
            false => self.lists.intern(isr),
        }
    }

    /// A list of [`Rest`], which is mostly empty.
    #[inline]
    pub(super) fn list(&self, id: u32) -> &[i32] {
        if id == 0 { &[] } else { self.lists.value(id) }
    }

    /// Whether the first replica is not the leader.
    pub(super) fn is_unpreferred(&self, row: &PartitionRow) -> bool {
        let first = self.replicas.value(row.replicas).first().copied();
        first.unwrap_or(NodeId::NONE.0) != row.leader
    }
}

/// A topic with its partitions.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) id: Uuid,
    pub(super) name: Arc<str>,
    /// A copy of the topic's entry in the configurations, which saves a search by name.
    pub(super) config: Option<ConfigMap>,
    /// The partitions from 0 to the first gap.
    pub(super) dense: Table<PartitionRow>,
    /// The partitions after a gap: records may come in any order, and a huge index in a record must
    /// not allocate a huge table.
    pub(super) sparse: Option<Arc<BTreeMap<i32, PartitionRow>>>,
}

impl Topic {
    pub(super) fn new(name: &str, id: Uuid, config: Option<ConfigMap>) -> Self {
        Self {
            id,
            config,
            name: Arc::from(name),
            dense: Table::default(),
            sparse: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.dense.len() + self.sparse.as_ref().map_or(0, |sparse| sparse.len())
    }

    pub(super) fn row(&self, index: i32) -> Option<&PartitionRow> {
        self.dense
            .get(usize::try_from(index).ok()?)
            .or_else(|| self.sparse.as_ref()?.get(&index))
    }

    /// The rows in order of their index.
    #[inline]
    pub(super) fn rows(&self) -> impl Iterator<Item = (PartitionId, &PartitionRow)> + Clone {
        let (mut next, mut run) = (0, self.first_rows());
        std::iter::from_fn(move || {
            if run.is_empty() {
                (next, run) = self.run_from(next)?;
            }
            let row = run.split_off_first()?;
            next += 1;
            Some((PartitionId((next - 1) as i32), row))
        })
    }

    /// The rows that lie side by side with the first one: all rows of a small topic.
    #[inline]
    pub(super) fn first_rows(&self) -> &[PartitionRow] {
        self.dense.run_from(0).unwrap_or_default()
    }

    /// The first rows from an index on that lie side by side, with the index of the first of them.
    #[inline]
    pub(super) fn run_from(&self, index: usize) -> Option<(usize, &[PartitionRow])> {
        if let Some(run) = self.dense.run_from(index) {
            return Some((index, run));
        }
        let mut later = self.sparse.as_ref()?.range(i32::try_from(index).ok()?..);
        let (index, row) = later.next()?;
        Some((*index as usize, std::slice::from_ref(row)))
    }

    /// The indexes of all rows in unshared memory, in any order and possibly twice.
    pub(super) fn differing<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = i32> + 'a {
        let shared = match (&self.sparse, &other.sparse) {
            (None, None) => true,
            (Some(ours), Some(theirs)) => Arc::ptr_eq(ours, theirs),
            (Some(_), None) | (None, Some(_)) => false,
        };
        let sparse = [&self.sparse, &other.sparse];
        let sparse = sparse.into_iter().filter(move |_| !shared).flatten();
        let dense = self.dense.differing(&other.dense);
        dense
            .map(|at| at as i32)
            .chain(sparse.flat_map(|rows| rows.keys().copied()))
    }

    /// Sets a row and returns the old one.
    pub(super) fn set_row(&mut self, index: u32, row: PartitionRow) -> Option<PartitionRow> {
        if let Some(known) = self.dense.get_mut(index as usize) {
            return Some(std::mem::replace(known, row));
        }
        let number = index.cast_signed();
        if index as usize > self.dense.len() {
            let sparse = self.sparse.get_or_insert_default();
            return Arc::make_mut(sparse).insert(number, row);
        }
        self.dense.push(row);
        self.close_gap();
        None
    }

    /// Moves rows that follow without a gap from `sparse` to `dense`.
    fn close_gap(&mut self) {
        let Some(sparse) = &mut self.sparse else {
            return;
        };
        while let Ok(next) = i32::try_from(self.dense.len()) {
            let Some(row) = sparse.get(&next).copied() else {
                break;
            };
            Arc::make_mut(sparse).remove(&next);
            self.dense.push(row);
        }
        if sparse.is_empty() {
            self.sparse = None;
        }
    }
}
