//! How a topic is stored. Each partition is a `PartitionRow` of 28 bytes, which refers to its
//! broker lists by their ids in pools of interned values.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;
use uuid::Uuid;

use super::configs::ConfigMap;
use super::directories::{DirectoryRef, DirectoryRefs, KnownDirectories};
use super::filters::BrokerFilter;
use super::store::intern::Pool;
use super::store::table::Table;
use crate::types::{NodeId, PartitionId};

/// The stored state of one partition. A million rows take 28 MB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PartitionRow {
    /// The id of the list of replicas in [`Pools::replicas`].
    pub(super) replicas: u32,
    /// The id of the ISR in [`Pools::broker_lists`], or [`ISR_EQUALS_REPLICAS`].
    pub(super) isr: u32,
    /// The id of the remaining fields in [`Pools::rare_fields`].
    pub(super) rare_fields: u32,
    /// A Bloom filter that contains the partition's leader, replicas, and ISR and ELR members.
    pub(super) broker_filter: BrokerFilter<1>,
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    pub(super) partition_epoch: i32,
}

const _: () = assert!(size_of::<PartitionRow>() == 28);

/// The value of [`PartitionRow::isr`] for an ISR that equals the list of replicas.
pub(super) const ISR_EQUALS_REPLICAS: u32 = u32::MAX;

/// The fields of a partition that have few different values across the cluster, and are therefore
/// interned together. `adding`, `removing`, `elr` and `last_known_elr` are ids in
/// [`Pools::broker_lists`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RareFields {
    /// The id of the replicas' directories in [`Pools::directories`].
    pub(super) directories: u32,
    pub(super) adding: u32,
    pub(super) removing: u32,
    pub(super) elr: u32,
    pub(super) last_known_elr: u32,
    pub(super) recovering: bool,
}

impl RareFields {
    /// The ids of all four lists of brokers.
    pub(super) const fn broker_list_ids(self) -> [u32; 4] {
        [self.adding, self.removing, self.elr, self.last_known_elr]
    }

    /// Whether there are eligible or last known eligible leader replicas.
    pub(super) const fn has_elr(self) -> bool {
        self.elr != 0 || self.last_known_elr != 0
    }
}

impl From<&Self> for RareFields {
    fn from(fields: &Self) -> Self {
        *fields
    }
}

/// Broker ids. Up to four are stored inline, which makes lookups in a large pool faster.
pub(super) type BrokerList = SmallVec<i32, 4>;

/// The interned values that partition rows refer to by id. In each pool, id 0 is the empty value.
#[derive(Clone, Debug)]
pub(super) struct Pools {
    /// The lists of replicas. With many brokers this pool is large. It is separate from the pool of
    /// ISRs, so that the new ISRs after fencing a broker do not trigger a copy-on-write of this
    /// pool.
    pub(super) replicas: Pool<BrokerList>,
    /// The other lists of brokers: ISRs, ELRs, and the replicas that reassignments add or remove.
    pub(super) broker_lists: Pool<BrokerList>,
    pub(super) directories: Pool<DirectoryRefs>,
    pub(super) known_directories: KnownDirectories,
    pub(super) rare_fields: Pool<RareFields>,
}

impl Default for Pools {
    fn default() -> Self {
        let empty_list_pool = Pool::starting_with::<[i32]>(BrokerList::new());
        Self {
            replicas: empty_list_pool.clone(),
            broker_lists: empty_list_pool,
            directories: Pool::starting_with::<[DirectoryRef]>(DirectoryRefs::new()),
            known_directories: KnownDirectories::default(),
            rare_fields: Pool::starting_with::<RareFields>(RareFields::default()),
        }
    }
}

impl Pools {
    /// Whether every id in these pools stands for the same value in `other`.
    pub(super) fn is_prefix_of(&self, other: &Self) -> bool {
        self.replicas.is_prefix_of(&other.replicas)
            && self.broker_lists.is_prefix_of(&other.broker_lists)
            && self.directories.is_prefix_of(&other.directories)
            && self.rare_fields.is_prefix_of(&other.rare_fields)
            && self.known_directories == other.known_directories
    }

    /// Interns the directories of these replicas, and returns the id of the list.
    pub(super) fn intern_directories(&mut self, replicas: &[i32], directories: &[Uuid]) -> u32 {
        let mut directory_refs = DirectoryRefs::new();
        for (broker, id) in replicas.iter().zip(directories) {
            directory_refs.push(self.known_directories.intern(*broker, *id));
        }
        self.directories.intern(&*directory_refs)
    }

    /// Interns an ISR and returns its id, or [`ISR_EQUALS_REPLICAS`] if it equals the replicas.
    pub(super) fn intern_isr(&mut self, replicas: &[i32], isr: &[i32]) -> u32 {
        if isr.iter().eq(replicas) {
            ISR_EQUALS_REPLICAS
        } else {
            self.broker_lists.intern(isr)
        }
    }

    /// The interned broker list with this id. Id 0 is the empty list; it is the usual case for
    /// [`RareFields`], so it is returned without a lookup.
    #[inline]
    pub(super) fn broker_list(&self, id: u32) -> &[i32] {
        if id == 0 {
            &[]
        } else {
            self.broker_lists.value(id)
        }
    }

    /// Whether the first replica is not the leader.
    pub(super) fn lacks_preferred_leader(&self, row: &PartitionRow) -> bool {
        let preferred_leader = self.replicas.value(row.replicas).first().copied();
        preferred_leader.unwrap_or(NodeId::NONE.0) != row.leader
    }
}

/// A topic with its partitions.
#[derive(Clone, Debug)]
pub(super) struct Topic {
    pub(super) id: Uuid,
    pub(super) name: Arc<str>,
    /// A copy of the topic's entry in the image's configs, which saves a search by name.
    pub(super) config: Option<ConfigMap>,
    /// The partitions with consecutive indexes from 0 on. Normally these are all partitions.
    pub(super) dense_rows: Table<PartitionRow>,
    /// The partitions after the first missing index. Records may come in any order, and a huge
    /// index in a record must not allocate a huge table.
    pub(super) sparse_rows: Option<Arc<BTreeMap<i32, PartitionRow>>>,
}

impl Topic {
    pub(super) fn new(name: &str, id: Uuid, config: Option<ConfigMap>) -> Self {
        Self {
            id,
            config,
            name: Arc::from(name),
            dense_rows: Table::default(),
            sparse_rows: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.dense_rows.len() + self.sparse_rows.as_ref().map_or(0, |sparse| sparse.len())
    }

    pub(super) fn row(&self, index: i32) -> Option<&PartitionRow> {
        self.dense_rows
            .get(usize::try_from(index).ok()?)
            .or_else(|| self.sparse_rows.as_ref()?.get(&index))
    }

    /// The stored partitions with their indexes, in ascending order.
    #[inline]
    pub(super) fn rows(&self) -> impl Iterator<Item = (PartitionId, &PartitionRow)> + Clone {
        let mut next_index = 0;
        let mut chunk_rows = self.first_chunk_rows();
        std::iter::from_fn(move || {
            if chunk_rows.is_empty() {
                (next_index, chunk_rows) = self.contiguous_rows_from(next_index)?;
            }
            let row = chunk_rows.split_off_first()?;
            next_index += 1;
            Some((PartitionId((next_index - 1) as i32), row))
        })
    }

    /// The stored partitions in the first memory chunk. For a small topic, these are all
    /// partitions.
    #[inline]
    pub(super) fn first_chunk_rows(&self) -> &[PartitionRow] {
        self.dense_rows.chunk_tail_from(0).unwrap_or_default()
    }

    /// The next stored partitions at or after `index` that are contiguous in memory, and the
    /// partition index at which they begin.
    #[inline]
    pub(super) fn contiguous_rows_from(&self, index: usize) -> Option<(usize, &[PartitionRow])> {
        if let Some(chunk_rows) = self.dense_rows.chunk_tail_from(index) {
            return Some((index, chunk_rows));
        }
        let mut later_rows = self
            .sparse_rows
            .as_ref()?
            .range(i32::try_from(index).ok()?..);
        let (index, row) = later_rows.next()?;
        Some((*index as usize, std::slice::from_ref(row)))
    }

    /// The indexes of the partitions that may differ between `self` and `other`, because the two do
    /// not share their memory. The indexes are in any order, and can occur twice.
    pub(super) fn unshared_indexes<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = i32> + 'a {
        let is_sparse_shared = match (&self.sparse_rows, &other.sparse_rows) {
            (None, None) => true,
            (Some(ours), Some(theirs)) => Arc::ptr_eq(ours, theirs),
            (Some(_), None) | (None, Some(_)) => false,
        };
        let unshared_sparse_maps = if is_sparse_shared {
            [None, None]
        } else {
            [self.sparse_rows.as_ref(), other.sparse_rows.as_ref()]
        };
        let sparse_indexes = unshared_sparse_maps
            .into_iter()
            .flatten()
            .flat_map(|rows| rows.keys().copied());

        let dense_indexes = self.dense_rows.unshared_positions(&other.dense_rows);
        dense_indexes
            .map(|index| index as i32)
            .chain(sparse_indexes)
    }

    /// Stores the partition with this index, and returns its previous state, if any.
    pub(super) fn set_row(&mut self, index: u32, row: PartitionRow) -> Option<PartitionRow> {
        if let Some(old_row) = self.dense_rows.get_mut(index as usize) {
            return Some(std::mem::replace(old_row, row));
        }

        if index as usize > self.dense_rows.len() {
            let sparse = self.sparse_rows.get_or_insert_default();
            return Arc::make_mut(sparse).insert(index.cast_signed(), row);
        }

        self.dense_rows.push(row);
        self.move_consecutive_rows_to_dense();
        None
    }

    /// Moves partitions from the sparse map to the end of the dense table, as long as their indexes
    /// are consecutive.
    fn move_consecutive_rows_to_dense(&mut self) {
        let Some(sparse) = &mut self.sparse_rows else {
            return;
        };

        while let Ok(next_index) = i32::try_from(self.dense_rows.len())
            && let Some(&row) = sparse.get(&next_index)
        {
            Arc::make_mut(sparse).remove(&next_index);
            self.dense_rows.push(row);
        }
        if sparse.is_empty() {
            self.sparse_rows = None;
        }
    }
}
