//! The table of all topics, with lookups by name, by id and by folded name (`_` in place of `.`). A
//! topic's position in the table is its slot.

use smallvec::SmallVec;
use uuid::Uuid;

use super::configs::ConfigMap;
use super::filters::{TopicBrokerFilter, TopicFilters};
use super::rows::{PartitionRow, Pools, Topic};
use super::store::index::{Index, hash_of};
use super::store::slots::Slots;
use super::tallies::Tallies;
use super::views::Partition;

/// Why a slot that is changed has a topic.
const SLOT_IS_USED: &str = "the caller has found the topic in this slot";

/// New partitions that are collected to be appended to one topic. Appending them together needs
/// fewer allocations.
pub(super) struct NewRows {
    slot: usize,
    topic_id: Uuid,
    /// The partition index of the first new row.
    first_index: usize,
    rows: SmallVec<PartitionRow, 16>,
    /// The topic's Bloom filter of brokers, with the brokers of the new partitions added.
    broker_filter: TopicBrokerFilter,
    /// The topic's Bloom filter of leaders, with the leaders of the new partitions added.
    leader_filter: TopicBrokerFilter,
}

impl NewRows {
    /// Whether this partition is of the same topic and directly follows the partitions collected so
    /// far.
    pub(super) fn is_next(&self, topic_id: Uuid, index: i32) -> bool {
        topic_id == self.topic_id
            && usize::try_from(index) == Ok(self.first_index + self.rows.len())
    }

    /// Adds the next partition. `broker_lists` must contain all its brokers, which are added to the
    /// Bloom filters.
    pub(super) fn push(&mut self, mut row: PartitionRow, broker_lists: &[&[i32]]) {
        for ids in broker_lists {
            for id in *ids {
                row.broker_filter.add(*id);
                self.broker_filter.add(*id);
            }
        }
        self.leader_filter.add(row.leader);
        self.rows.push(row);
    }
}

/// All topics of an image, with their partitions, indexes and counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    pub(super) slots: Slots<Topic>,
    /// For each topic, a Bloom filter that contains the leaders, replicas, and ISR and ELR members
    /// of its partitions.
    pub(super) broker_filters: TopicFilters,
    /// For each topic, a Bloom filter that contains the leaders of its partitions, including -1 if
    /// a partition has no leader.
    pub(super) leader_filters: TopicFilters,
    by_name: Index,
    pub(super) by_id: Index,
    /// The topics by their name with `_` in place of `.`. Only names that contain `.` or `_` are
    /// indexed, because other names cannot collide.
    by_folded_name: Index,
    /// The slot of the topic that changed last. The next record usually has the same topic.
    last_changed_slot: usize,
    pub(super) tallies: Tallies,
    /// The sum of all topic ids; see [`super::Image::topic_id_sum`].
    pub(super) id_sum: i64,
    pub(super) pools: Pools,
    /// The progress of the removal of unused values from the pools.
    pub(super) sweep: Sweep,
}

/// The name with `_` for every `.`: topics with equal folded names would have the same metric
/// names, so Kafka rejects the second one.
pub(super) fn folded_topic_name(name: &str) -> String {
    name.replace('.', "_")
}

/// What a topic with this id adds to [`Topics::id_sum`].
pub(super) fn topic_id_summand(id: Uuid) -> i64 {
    let (high, low) = id.as_u64_pair();
    (high ^ low).cast_signed()
}

/// Whether the name contains `.` or `_`, and so can collide with another topic's name in metric
/// names.
fn can_collide(name: &str) -> bool {
    name.contains(['.', '_'])
}

impl Topics {
    pub(super) fn topic_in_slot(&self, slot: usize) -> Option<&Topic> {
        self.slots.get(slot)
    }

    /// The slot of the topic with this name.
    pub(super) fn slot_by_name(&self, name: &str) -> Option<usize> {
        self.by_name.find(hash_of(name), |slot| {
            self.topic_in_slot(slot)
                .is_some_and(|topic| &*topic.name == name)
        })
    }

    /// The slot of the topic with this id.
    pub(super) fn slot_by_id(&self, id: Uuid) -> Option<usize> {
        let has_id = |slot| self.topic_in_slot(slot).is_some_and(|topic| topic.id == id);
        if has_id(self.last_changed_slot) {
            return Some(self.last_changed_slot);
        }
        self.by_id.find(hash_of(&id), has_id)
    }

    /// Loads the index entry for this topic id into the processor's cache.
    #[inline]
    pub(super) fn preload_id(&self, id: Uuid) {
        self.by_id.preload(hash_of(&id));
    }

    /// The other topics whose names differ from `name` only in `.` and `_`.
    pub(super) fn colliding_topics(&self, name: &str) -> Vec<&Topic> {
        if !can_collide(name) {
            return Vec::new();
        }
        let folded_name = folded_topic_name(name);
        self.by_folded_name
            .candidates(hash_of(folded_name.as_str()))
            .filter_map(|slot| self.topic_in_slot(slot))
            .filter(|topic| &*topic.name != name && folded_topic_name(&topic.name) == folded_name)
            .collect()
    }

    /// Adds a topic with a new name and id.
    pub(super) fn add(&mut self, name: &str, id: Uuid, config: Option<ConfigMap>) {
        let slot = self.slots.add(Topic::new(name, id, config));
        self.last_changed_slot = slot;
        self.id_sum = self.id_sum.wrapping_add(topic_id_summand(id));
        self.broker_filters.set(slot, TopicBrokerFilter::EMPTY);
        self.leader_filters.set(slot, TopicBrokerFilter::EMPTY);

        self.by_name.insert(hash_of(name), slot);
        self.by_id.insert(hash_of(&id), slot);
        if can_collide(name) {
            self.by_folded_name
                .insert(hash_of(folded_topic_name(name).as_str()), slot);
        }
    }

    pub(super) fn set_config(&mut self, slot: usize, config: Option<ConfigMap>) {
        self.slots.get_mut(slot).expect(SLOT_IS_USED).config = config;
    }

    /// Removes the topic in a slot.
    pub(super) fn remove(&mut self, slot: usize) -> Option<Topic> {
        let topic = self.slots.remove(slot)?;

        let pools = &self.pools;
        let partitions = topic.rows().map(|(_, row)| Partition { row, pools });
        self.tallies.count_partitions(slot, partitions, -1);
        self.id_sum = self.id_sum.wrapping_sub(topic_id_summand(topic.id));

        self.by_name.remove(hash_of(&*topic.name), slot);
        self.by_id.remove(hash_of(&topic.id), slot);
        if can_collide(&topic.name) {
            let hash = hash_of(folded_topic_name(&topic.name).as_str());
            self.by_folded_name.remove(hash, slot);
        }
        Some(topic)
    }

    /// Returns an empty collection for partitions to append to a topic. `None` if the topic is
    /// unknown, or if its partition indexes are not consecutive.
    pub(super) fn new_rows(&self, topic_id: Uuid) -> Option<NewRows> {
        let slot = self.slot_by_id(topic_id)?;
        let topic = self.topic_in_slot(slot)?;
        if topic.sparse_rows.is_some() {
            return None;
        }

        Some(NewRows {
            slot,
            topic_id,
            first_index: topic.len(),
            rows: SmallVec::new(),
            broker_filter: self.broker_filters.get(slot),
            leader_filter: self.leader_filters.get(slot),
        })
    }

    /// Appends the collected partitions to their topic, and returns their number.
    pub(super) fn append(&mut self, new_rows: &NewRows) -> usize {
        let topic = self.slots.get_mut(new_rows.slot).expect(SLOT_IS_USED);
        assert_eq!(
            topic.dense_rows.len(),
            new_rows.first_index,
            "the topic has changed since `new_rows`"
        );
        if new_rows.rows.is_empty() {
            return 0;
        }

        topic.dense_rows.extend(&new_rows.rows);
        self.broker_filters
            .set(new_rows.slot, new_rows.broker_filter);
        self.leader_filters
            .set(new_rows.slot, new_rows.leader_filter);
        self.last_changed_slot = new_rows.slot;

        let pools = &self.pools;
        let partitions = new_rows.rows.iter().map(|row| Partition { row, pools });
        self.tallies.count_partitions(new_rows.slot, partitions, 1);
        new_rows.rows.len()
    }

    /// Stores a partition of the topic in `slot`, and updates the Bloom filters and counts.
    /// `broker_lists` must contain all brokers that the partition has now and did not have before.
    pub(super) fn set_row(
        &mut self,
        slot: usize,
        index: u32,
        mut row: PartitionRow,
        broker_lists: &[&[i32]],
    ) {
        let topic = self.slots.get_mut(slot).expect(SLOT_IS_USED);

        // The topic's Bloom filter already contains the old replicas, so only the other brokers are
        // added to it.
        let old_row = topic.row(index.cast_signed());
        let old_replicas = old_row.map_or(&[][..], |old_row| {
            self.pools.replicas.value(old_row.replicas)
        });
        let mut new_brokers = SmallVec::<i32, 8>::new();
        for ids in broker_lists {
            for id in *ids {
                row.broker_filter.add(*id);
                if !old_replicas.contains(id) {
                    new_brokers.push(*id);
                }
            }
        }
        if !new_brokers.is_empty() {
            self.broker_filters.add(slot, &new_brokers);
        }

        self.last_changed_slot = slot;
        let old_row = topic.set_row(index, row);
        match old_row {
            Some(old_row) if old_row.leader == row.leader => {}
            // The old leader cannot be removed from a Bloom filter. But for a small topic, it is
            // cheap to rebuild the filter from all partitions.
            Some(_) if topic.first_chunk_rows().len() == topic.len() => {
                let mut leader_filter = TopicBrokerFilter::EMPTY;
                topic
                    .first_chunk_rows()
                    .iter()
                    .for_each(|row| leader_filter.add(row.leader));
                self.leader_filters.set(slot, leader_filter);
            }
            _ => self.leader_filters.add(slot, &[row.leader]),
        }

        let pools = &self.pools;
        let new_partition = Partition { row: &row, pools };
        debug_assert!(new_partition.has_complete_filter(), "{row:?}");
        match &old_row {
            None => self
                .tallies
                .count_partitions(slot, std::iter::once(new_partition), 1),
            Some(row) => self
                .tallies
                .change(slot, Partition { row, pools }, new_partition),
        }
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&Topic> {
        self.topic_in_slot(self.slot_by_name(name)?)
    }
}

/// The progress of a sweep, which removes unused values from the pools.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Sweep {
    /// No sweep is running.
    #[default]
    Idle,
    /// The interned values that are in use are being marked. The topics before this slot are done.
    Marking { slot: usize },
    /// Unmarked values are being dropped.
    Dropping,
}
