//! All topics: their slots, and lookups by name, by id and by folded name.

use smallvec::SmallVec;
use uuid::Uuid;

use super::configs::ConfigMap;
use super::filters::{Filters, TopicBits};
use super::rows::{PartitionRow, Pools, Topic};
use super::store::index::{Index, hash_of};
use super::store::slots::Slots;
use super::tallies::Tallies;
use super::views::Partition;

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
    pub(super) tallies: Tallies,
    /// See [`super::Image::topic_id_sum`].
    pub(super) id_sum: i64,
    pub(super) pools: Pools,
    /// The progress of the removal of unused values.
    pub(super) sweep: Sweep,
}

/// The name with `_` for every `.`: topics with equal folded names would have the same metric
/// names, so Kafka rejects the second one.
pub(super) fn folded(name: &str) -> String {
    name.replace('.', "_")
}

pub(super) fn summand(id: Uuid) -> i64 {
    let (high, low) = id.as_u64_pair();
    (high ^ low).cast_signed()
}

/// Whether the name can collide with another one.
fn can_collide(name: &str) -> bool {
    name.contains(['.', '_'])
}

impl Topics {
    pub(super) fn topic_count(&self) -> usize {
        self.slots.len()
    }

    pub(super) const fn partition_count(&self) -> usize {
        self.tallies.partitions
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
        self.id_sum = self.id_sum.wrapping_add(summand(id));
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
        let pools = &self.pools;
        let partitions = topic.rows().map(|(_, row)| Partition { row, pools });
        self.tallies.count(at, partitions, -1);
        self.id_sum = self.id_sum.wrapping_sub(summand(topic.id));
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
        let pools = &self.pools;
        let partitions = new.rows.iter().map(|row| Partition { row, pools });
        self.tallies.count(new.slot, partitions, 1);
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
        let pools = &self.pools;
        let new = Partition { row: &row, pools };
        match &old {
            None => self.tallies.count(at, std::iter::once(new), 1),
            Some(row) => self.tallies.change(at, Partition { row, pools }, new),
        }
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
