//! Topics and partitions: slots, 28-byte rows with ids of interned lists, and lookups by name, by
//! id and by folded name.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;
use uuid::Uuid;

use super::configs::ConfigMap;
use super::directories::{KnownDirectories, Place, Places};
use super::filters::{BrokerBits, Filters, TopicBits};
use super::store::index::{Index, hash_of};
use super::store::intern::Pool;
use super::store::slots::Slots;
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
    dense: Table<PartitionRow>,
    /// The partitions after a gap: records may come in any order, and a huge index in a record must
    /// not allocate a huge table.
    sparse: Option<Arc<BTreeMap<i32, PartitionRow>>>,
}

impl Topic {
    fn new(name: &str, id: Uuid, config: Option<ConfigMap>) -> Self {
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
    fn set_row(&mut self, index: u32, row: PartitionRow) -> Option<PartitionRow> {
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

/// The next partitions of one topic. Appending them together allocates the topic's rows only once.
pub(super) struct NewRows {
    slot: usize,
    topic_id: Uuid,
    first: usize,
    rows: SmallVec<[PartitionRow; 16]>,
    named: TopicBits,
    leaders: TopicBits,
}

impl NewRows {
    pub(super) fn is_next(&self, topic_id: Uuid, index: i32) -> bool {
        topic_id == self.topic_id && usize::try_from(index) == Ok(self.first + self.rows.len())
    }

    pub(super) fn push(&mut self, mut row: PartitionRow, named: &[&[i32]]) {
        for ids in named {
            for id in *ids {
                row.brokers.add(*id);
                self.named.add(*id);
            }
        }
        self.leaders.add(row.leader);
        self.rows.push(row);
    }
}

/// All topics.
#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    slots: Slots<Topic>,
    /// Have all brokers that a row of the topic names.
    pub(super) named: Filters,
    /// Have the leaders of the topic, and -1 for none.
    pub(super) leaders: Filters,
    by_name: Index,
    pub(super) by_id: Index,
    /// Contains only names with `.` or `_`, as others cannot collide.
    by_folded_name: Index,
    /// The slot of the last changed row: the next record mostly has the same topic.
    last_slot: usize,
    partition_count: usize,
    leaderless_count: usize,
    /// Partitions that are not led by their first replica.
    unpreferred_count: usize,
    pub(super) pools: Pools,
    /// The progress of the removal of unused values.
    pub(super) sweep: Sweep,
}

/// The name with `_` for every `.`: topics with equal folded names would have the same metric
/// names, so Kafka rejects the second one.
pub(super) fn folded(name: &str) -> String {
    name.replace('.', "_")
}

/// Whether the name can collide with another one.
fn can_collide(name: &str) -> bool {
    name.contains(['.', '_'])
}

impl Topics {
    pub(super) fn topic_count(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn partition_count(&self) -> usize {
        self.partition_count
    }

    pub(super) const fn leaderless_count(&self) -> usize {
        self.leaderless_count
    }

    pub(super) const fn unpreferred_count(&self) -> usize {
        self.unpreferred_count
    }

    /// The topic in a slot, and the pools.
    pub(super) fn slot_and_pools(&mut self, at: usize) -> (Option<&Topic>, &mut Pools) {
        (self.slots.get(at), &mut self.pools)
    }

    pub(super) fn slot(&self, at: usize) -> Option<&Topic> {
        self.slots.get(at)
    }

    /// The positions of all slots, used or not.
    pub(super) fn slot_range(&self) -> std::ops::Range<usize> {
        self.slots.range()
    }

    /// The topics in order of their slots.
    pub(super) fn in_slot_order(&self) -> impl Iterator<Item = &Topic> + Clone {
        self.slots.iter()
    }

    pub(super) fn find_name(&self, name: &str) -> Option<usize> {
        self.by_name.find(hash_of(name), |at| {
            self.slot(at).is_some_and(|topic| &*topic.name == name)
        })
    }

    pub(super) fn find_id(&self, id: Uuid) -> Option<usize> {
        let is_it = |at| self.slot(at).is_some_and(|topic| topic.id == id);
        match is_it(self.last_slot) {
            true => Some(self.last_slot),
            false => self.by_id.find(hash_of(&id), is_it),
        }
    }

    #[inline]
    pub(super) fn preload_id(&self, id: Uuid) {
        self.by_id.preload(hash_of(&id));
    }

    /// The topics (other than `name` itself) whose folded names equal that of `name`.
    pub(super) fn colliding(&self, name: &str) -> Vec<&Topic> {
        if !can_collide(name) {
            return Vec::new();
        }
        let wanted = folded(name);
        self.by_folded_name
            .candidates(hash_of(wanted.as_str()))
            .filter_map(|at| self.slot(at))
            .filter(|topic| &*topic.name != name && folded(&topic.name) == wanted)
            .collect()
    }

    /// Adds a topic with a new name and id.
    pub(super) fn add(&mut self, name: &str, id: Uuid, config: Option<ConfigMap>) {
        let at = self.slots.add(Topic::new(name, id, config));
        self.last_slot = at;
        self.named.set(at, TopicBits::EMPTY);
        self.leaders.set(at, TopicBits::EMPTY);
        self.by_name.insert(hash_of(name), at);
        self.by_id.insert(hash_of(&id), at);
        if can_collide(name) {
            self.by_folded_name
                .insert(hash_of(folded(name).as_str()), at);
        }
    }

    pub(super) fn set_config(&mut self, at: usize, config: Option<ConfigMap>) {
        if let Some(topic) = self.slots.get_mut(at) {
            topic.config = config;
        }
    }

    /// Removes the topic in a slot.
    pub(super) fn remove(&mut self, at: usize) -> Option<Topic> {
        let topic = self.slots.remove(at)?;
        self.partition_count -= topic.len();
        for (_, row) in topic.rows() {
            self.leaderless_count -= usize::from(row.leader == NodeId::NONE.0);
            self.unpreferred_count -= usize::from(self.pools.is_unpreferred(row));
        }
        self.by_name.remove(hash_of(&*topic.name), at);
        self.by_id.remove(hash_of(&topic.id), at);
        if can_collide(&topic.name) {
            let hash = hash_of(folded(&topic.name).as_str());
            self.by_folded_name.remove(hash, at);
        }
        Some(topic)
    }

    /// `None` for an unknown topic, and for one with a gap in its partitions.
    pub(super) fn new_rows(&self, topic_id: Uuid) -> Option<NewRows> {
        let slot = self.find_id(topic_id)?;
        Some(NewRows {
            slot,
            topic_id,
            first: self
                .slot(slot)
                .filter(|topic| topic.sparse.is_none())?
                .len(),
            rows: SmallVec::new(),
            named: self.named.get(slot),
            leaders: self.leaders.get(slot),
        })
    }

    /// Returns the number of rows.
    pub(super) fn append(&mut self, new: &NewRows) -> usize {
        let Some(topic) = self
            .slots
            .get_mut(new.slot)
            .filter(|_| !new.rows.is_empty())
        else {
            return 0;
        };
        topic.dense.extend(&new.rows);
        self.named.set(new.slot, new.named);
        self.leaders.set(new.slot, new.leaders);
        self.last_slot = new.slot;
        self.partition_count += new.rows.len();
        for row in &new.rows {
            self.leaderless_count += usize::from(row.leader == NodeId::NONE.0);
            self.unpreferred_count += usize::from(self.pools.is_unpreferred(row));
        }
        new.rows.len()
    }

    /// Sets the row of a partition of the topic in slot `at`. `named` has the brokers that the old
    /// row did not name.
    pub(super) fn set_row(
        &mut self,
        at: usize,
        index: u32,
        mut row: PartitionRow,
        named: &[&[i32]],
    ) {
        let Some(topic) = self.slots.get_mut(at) else {
            return;
        };
        let old = topic.row(index.cast_signed());
        let known = old.map_or(&[][..], |it| self.pools.replicas.value(it.replicas));
        let mut new = SmallVec::<[i32; 8]>::new();
        for ids in named {
            for id in *ids {
                row.brokers.add(*id);
                if !known.contains(id) {
                    new.push(*id);
                }
            }
        }
        if !new.is_empty() {
            self.named.add(at, &new);
        }
        self.last_slot = at;
        let (leaderless, unpreferred) = (
            row.leader == NodeId::NONE.0,
            self.pools.is_unpreferred(&row),
        );
        let old = topic.set_row(index, row);
        match old {
            Some(old) if old.leader == row.leader => {}
            // A small topic forgets its former leaders.
            Some(_) if topic.first_rows().len() == topic.len() => {
                let mut bits = TopicBits::EMPTY;
                topic.first_rows().iter().for_each(|it| bits.add(it.leader));
                self.leaders.set(at, bits);
            }
            _ => self.leaders.add(at, &[row.leader]),
        }
        match old {
            None => self.partition_count += 1,
            Some(old) => {
                self.leaderless_count -= usize::from(old.leader == NodeId::NONE.0);
                self.unpreferred_count -= usize::from(self.pools.is_unpreferred(&old));
            }
        }
        self.leaderless_count += usize::from(leaderless);
        self.unpreferred_count += usize::from(unpreferred);
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&Topic> {
        self.slot(self.find_name(name)?)
    }

    /// The topics of both in each slot in unshared memory.
    pub(super) fn differing<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a Topic>, Option<&'a Topic>)> {
        self.slots.differing(&other.slots)
    }

    /// Whether both share all memory.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.slots.is_same(&other.slots)
    }
}

/// The progress of a sweep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Sweep {
    /// No sweep is running.
    #[default]
    Idle,
    /// The values of all rows before this slot are marked.
    Marking { slot: usize },
    /// Unmarked values are being dropped.
    Dropping,
}
