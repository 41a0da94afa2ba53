//! Scans of all partitions.
//!
//! A scan for a broker uses the Bloom filters to skip most topics and partitions that do not
//! involve that broker. The results are in the order of [`Image::topics_unordered`], and by index
//! within a topic.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::ops::Range;

use smallvec::SmallVec;
use uuid::Uuid;

use super::rows::{PartitionRow, Topic};
use super::tallies::CountsBySlot;
use super::topics::Topics;
use super::{Image, Partition, TopicRef};
use crate::types::{NodeId, PartitionId};

/// A partition with its topic and index.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FoundPartition<'a> {
    pub topic: TopicRef<'a>,
    pub index: PartitionId,
    pub state: Partition<'a>,
}

/// Identifies a partition independently of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionKey {
    pub topic_id: Uuid,
    pub index: PartitionId,
}

impl PartitionKey {
    #[must_use]
    pub const fn new(topic_id: Uuid, index: PartitionId) -> Self {
        Self { topic_id, index }
    }
}

impl FoundPartition<'_> {
    #[must_use]
    pub fn key(self) -> PartitionKey {
        PartitionKey::new(self.topic.id(), self.index)
    }
}

impl<'a> TopicRef<'a> {
    /// The partitions in order of their index.
    #[inline]
    pub fn found_partitions(self) -> impl Iterator<Item = FoundPartition<'a>> {
        self.partitions().map(move |(index, state)| FoundPartition {
            topic: self,
            index,
            state,
        })
    }
}

/// The position at which an interrupted scan continues. It stays valid when the image changes, but
/// the scan may miss partitions that were created meanwhile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScanPosition {
    slot: usize,
    index: i32,
}

/// A cheap first test for which partitions a scan looks at. It reads no broker list.
#[derive(Clone, Copy)]
enum RowFilter {
    All,
    /// The partitions that may have this broker as their leader, as a replica or in their ELR.
    Involving(NodeId),
    /// The partitions with this leader.
    LedBy(NodeId),
}

impl RowFilter {
    #[inline]
    fn admits(self, row: &PartitionRow) -> bool {
        match self {
            Self::All => true,
            Self::Involving(id) => row.broker_filter.may_contain(id.0),
            Self::LedBy(id) => row.leader == id.0,
        }
    }
}

/// How many topics a scan loads into the CPU cache at a time.
const TOPICS_PER_GROUP: usize = 32;

/// An iterator over the partitions in a range of slots that pass a [`RowFilter`].
struct Scan<'a> {
    topics: &'a Topics,
    row_filter: RowFilter,
    /// The topic slots that [`Self::load_group`] has not reached yet.
    slots: Range<usize>,
    /// The loaded topics with their slots, in reverse order: the current topic is the last.
    loaded_topics: Vec<(usize, &'a Topic)>,
    /// The slot to which `next_index` applies. The scan of any other topic begins at index 0.
    current_slot: usize,
    /// The index of the next partition to look at in `current_slot`.
    next_index: usize,
}

impl Scan<'_> {
    /// Selects the next group of topics that may have matching partitions, and loads their data
    /// into the CPU cache. A scan mostly waits for memory. So there is one short loop each for the
    /// topics, their partitions and their replica lists, in which the cache misses of the whole
    /// group overlap.
    fn load_group(&mut self) {
        let topics = self.topics;
        let row_filter = self.row_filter;
        let slots = std::iter::from_fn(|| match row_filter {
            RowFilter::All => self.slots.next(),
            RowFilter::Involving(id) => topics
                .broker_filters
                .next_slot_with_broker(&mut self.slots, id.0),
            RowFilter::LedBy(id) => topics
                .leader_filters
                .next_slot_with_broker(&mut self.slots, id.0),
        });
        let slots: SmallVec<usize, TOPICS_PER_GROUP> = slots.take(TOPICS_PER_GROUP).collect();
        let topics_with_slots = slots
            .iter()
            .filter_map(|slot| Some((*slot, topics.topic_in_slot(*slot)?)));
        self.loaded_topics.extend(topics_with_slots.rev());
        if matches!(row_filter, RowFilter::All) {
            return;
        }

        // Two rows fit into a cache line, so reading every second row loads them all.
        for (_, topic) in &self.loaded_topics {
            for pair in topic.first_chunk_rows().chunks(2) {
                black_box(pair[0].leader);
            }
        }

        let first_replica_list_id = |(_, topic): &(usize, &Topic)| {
            let mut rows = topic.first_chunk_rows().iter();
            Some(rows.find(|row| row_filter.admits(row))?.replicas)
        };
        let list_ids: SmallVec<u32, TOPICS_PER_GROUP> = self
            .loaded_topics
            .iter()
            .filter_map(first_replica_list_id)
            .collect();
        for id in &list_ids {
            black_box(topics.pools.replicas.value(*id).len());
        }
    }
}

impl<'a> Iterator for Scan<'a> {
    type Item = (ScanPosition, FoundPartition<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            while self.loaded_topics.is_empty() && !self.slots.is_empty() {
                self.load_group();
            }

            let (slot, topic) = *self.loaded_topics.last()?;
            let start_index = if self.current_slot == slot {
                self.next_index
            } else {
                0
            };
            let Some((first_index, chunk_rows)) = topic.contiguous_rows_from(start_index) else {
                self.loaded_topics.pop();
                continue;
            };

            let match_position = chunk_rows
                .iter()
                .position(|row| self.row_filter.admits(row));
            self.current_slot = slot;
            self.next_index =
                first_index + match_position.map_or(chunk_rows.len(), |position| position + 1);
            if let Some(position) = match_position {
                let index = (first_index + position) as i32;
                let row = &chunk_rows[position];
                let pools = &self.topics.pools;
                let partition = FoundPartition {
                    topic: TopicRef { topic, pools },
                    index: PartitionId(index),
                    state: Partition { row, pools },
                };
                return Some((ScanPosition { slot, index }, partition));
            }
        }
    }
}

impl Image {
    /// Checks the partitions from the position `from` on, and calls `visit` for each that passes
    /// `is_wanted`. Stops when `visit` returns false or `max_checked` partitions were checked.
    /// Returns the position to continue from, or `None` at the end.
    pub fn walk<'a>(
        &'a self,
        from: ScanPosition,
        max_checked: usize,
        is_wanted: impl Fn(Partition<'a>) -> bool,
        mut visit: impl FnMut(FoundPartition<'a>) -> bool,
    ) -> Option<ScanPosition> {
        let pools = &self.topics.pools;
        let mut checked_count = 0;
        for slot in from.slot..self.topics.slots.range().end {
            let Some(topic) = self.topics.topic_in_slot(slot) else {
                continue;
            };

            let first_index = if slot == from.slot { from.index } else { 0 };
            let rows = topic.rows().skip_while(|(id, _)| id.0 < first_index);
            for (id, row) in rows {
                let next_position = ScanPosition {
                    slot,
                    index: id.0.saturating_add(1),
                };
                let partition = Partition { row, pools };
                let topic = TopicRef { topic, pools };
                if is_wanted(partition)
                    && !visit(FoundPartition {
                        topic,
                        index: id,
                        state: partition,
                    })
                {
                    return Some(next_position);
                }

                checked_count += 1;
                if checked_count >= max_checked {
                    return Some(next_position);
                }
            }
        }
        None
    }

    /// The partition with this topic id and index.
    #[must_use]
    pub fn partition(&self, topic_id: Uuid, index: PartitionId) -> Option<FoundPartition<'_>> {
        let topic = self.topic_by_id(topic_id)?;
        Some(FoundPartition {
            topic,
            index,
            state: topic.partition(index)?,
        })
    }

    /// The partition with this key.
    #[must_use]
    pub fn find(&self, key: PartitionKey) -> Option<FoundPartition<'_>> {
        self.partition(key.topic_id, key.index)
    }

    /// All partitions.
    pub fn partitions(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(RowFilter::All, |_| true)
    }

    /// The partitions with `broker` in their ISR. The scan begins at the first partition of the
    /// topic at `from`, and wraps around. So a caller that resumes a scan sees that topic's matches
    /// again, unless it has changed them. The number of matches is known, so the scan stops at the
    /// last match and costs nothing if there is none.
    pub fn partitions_with_isr_member_around(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        let match_count = self.topics.tallies.isr_memberships(broker.0);
        self.scan_around(broker, from, move |partition| {
            partition.isr().contains(&broker.0)
        })
        .take(match_count)
    }

    /// The partitions without a leader that have a replica on `broker`, from a position to the end.
    pub fn leaderless_partitions_on_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        // Read the smaller set. After a power cut, no partition of any broker has a leader.
        let replica_count = self.topics.tallies.kept_replica_count(broker.0);
        let row_filter = if self.leaderless_count() < replica_count {
            RowFilter::LedBy(NodeId::NONE)
        } else {
            RowFilter::Involving(broker)
        };
        self.scan_from(row_filter, from, move |partition| {
            partition.leader() == NodeId::NONE.0 && partition.has_replica(broker.0)
        })
    }

    /// The partitions with `broker` in their ISR or ELR. The scan begins at the first partition of
    /// the topic at `from`, and wraps around.
    pub fn partitions_with_isr_or_elr_member_around(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_around(broker, from, is_in_isr_or_elr(broker))
            .take(self.membership_count(broker))
    }

    /// The partitions with `broker` in their ISR or ELR, from a position to the end.
    pub fn partitions_with_isr_or_elr_member_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(RowFilter::Involving(broker), from, is_in_isr_or_elr(broker))
            .take(self.membership_count(broker))
    }

    /// The number of ISRs plus the number of ELRs that contain the broker.
    fn membership_count(&self, broker: NodeId) -> usize {
        let tallies = &self.topics.tallies;
        tallies.isr_memberships(broker.0) + tallies.elr_memberships(broker.0)
    }

    /// The partitions with a replica on `broker`.
    pub fn partitions_with_replica(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(RowFilter::Involving(broker), move |state| {
            state.replicas().contains(&broker.0)
        })
    }

    /// The partitions with a replica on one of `brokers`, plus the false positives of the Bloom
    /// filters. The scan reads few replica lists. That suits a caller that reads the lists only
    /// once for each distinct [`Partition::state_key`].
    pub fn partitions_possibly_on(
        &self,
        brokers: &[i32],
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        let row_filter = match brokers {
            [only_broker] => RowFilter::Involving(NodeId(*only_broker)),
            _ => RowFilter::All,
        };
        self.scan(row_filter, |state| {
            brokers
                .iter()
                .any(|id| state.row.broker_filter.may_contain(*id))
        })
    }

    /// The partitions that `broker` leads.
    pub fn partitions_with_leader(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(RowFilter::LedBy(broker), |_| true)
    }

    /// The partitions that `broker` leads, from a position to the end.
    pub fn partitions_with_leader_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(RowFilter::LedBy(broker), from, |_| true)
    }

    /// The position of a partition without a leader that has `broker` in its ISR. The search begins
    /// at `from` and wraps around. Passing the previous result as `from` makes it fast if that
    /// partition still matches.
    #[must_use]
    pub fn find_leaderless_in_sync(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> Option<ScanPosition> {
        if self.topics.tallies.isr_memberships(broker.0) == 0 {
            return None;
        }
        let find_from = |start| {
            let mut leaderless = self.leaderless_partitions_on_from(broker, start);
            let first = leaderless.find(|(_, found)| found.state.isr().contains(&broker.0));
            first.map(|(position, _)| position)
        };

        match find_from(from) {
            None if from != ScanPosition::default() => find_from(ScanPosition::default()),
            position => position,
        }
    }

    /// The partitions without a leader.
    pub fn partitions_without_leader(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        self.partitions_with_leader(NodeId::NONE)
    }

    /// The partitions with a replica of `broker` in one of `directories`, from a position to the
    /// end.
    pub fn partitions_in_directories_from(
        &self,
        broker: NodeId,
        directories: &[Uuid],
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(RowFilter::Involving(broker), from, |_| true)
            .filter(is_in_directories(broker, directories))
    }

    /// The partitions that have `broker` in their ISR, and whose replica on `broker` is in one of
    /// `directories`. The scan begins at the first partition of the topic at `from`, and wraps
    /// around.
    pub fn partitions_in_sync_in_directories_around(
        &self,
        broker: NodeId,
        directories: &[Uuid],
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.partitions_with_isr_member_around(broker, from)
            .filter(is_in_directories(broker, directories))
    }

    /// The partitions with a reassignment. The scan reads only the topics that have such a
    /// partition.
    pub fn partitions_reassigning(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        let candidates = self.partitions_of(&self.topics.tallies.reassigning);
        candidates.filter(|partition| partition.state.reassigning())
    }

    /// The partitions for which [`Partition::is_fully_in_sync`] is false. The scan reads only the
    /// topics that have such a partition.
    pub fn partitions_not_fully_in_sync(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        let candidates = self.partitions_of(&self.topics.tallies.not_fully_in_sync);
        candidates.filter(|partition| !partition.state.is_fully_in_sync())
    }

    /// All partitions of the topics whose count in `counts` is above zero.
    fn partitions_of<'a>(
        &'a self,
        counts: &'a CountsBySlot,
    ) -> impl Iterator<Item = FoundPartition<'a>> {
        let topics = counts.slots().filter_map(|slot| self.topic_in_slot(slot));
        topics.flat_map(TopicRef::found_partitions)
    }

    /// Scans the partitions that may involve `broker`, from the topic at `from` to the end and then
    /// from the beginning.
    fn scan_around<'a>(
        &'a self,
        broker: NodeId,
        from: ScanPosition,
        is_wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let end_slot = self.topics.slots.range().end;
        let row_filter = RowFilter::Involving(broker);
        let start_slot = from.slot.min(end_slot);
        let candidates = self
            .scan_slots(row_filter, start_slot..end_slot, 0)
            .chain(self.scan_slots(row_filter, 0..start_slot, 0));
        candidates.filter(move |(_, partition)| is_wanted(partition.state))
    }

    fn scan_from<'a>(
        &'a self,
        row_filter: RowFilter,
        from: ScanPosition,
        is_wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let slots = from.slot..self.topics.slots.range().end;
        let candidates = self.scan_slots(row_filter, slots, from.index as usize);
        candidates.filter(move |(_, partition)| is_wanted(partition.state))
    }

    fn scan<'a>(
        &'a self,
        row_filter: RowFilter,
        is_wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = FoundPartition<'a>> {
        self.scan_from(row_filter, ScanPosition::default(), is_wanted)
            .map(|(_, partition)| partition)
    }

    /// A scan of the topics in `slots`, which begins at the partition `index` of the first slot.
    const fn scan_slots(
        &self,
        row_filter: RowFilter,
        slots: Range<usize>,
        index: usize,
    ) -> Scan<'_> {
        Scan {
            topics: &self.topics,
            row_filter,
            current_slot: slots.start,
            next_index: index,
            slots,
            loaded_topics: Vec::new(),
        }
    }
}

fn is_in_isr_or_elr(broker: NodeId) -> impl Fn(Partition<'_>) -> bool {
    move |partition| partition.isr().contains(&broker.0) || partition.elr().contains(&broker.0)
}

/// A predicate for whether a partition's replica on `broker` is in one of `directories`.
fn is_in_directories(
    broker: NodeId,
    directories: &[Uuid],
) -> impl FnMut(&(ScanPosition, FoundPartition<'_>)) -> bool + use<> {
    let wanted_directories: BTreeSet<Uuid> = directories.iter().copied().collect();
    move |(_, partition)| {
        let directory = partition.state.directory_of(broker.0);
        directory.is_some_and(|id| wanted_directories.contains(&id))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::records::{PartitionRecord, Record, TopicRecord};
    use crate::types::Offset;

    #[test]
    fn scan_visits_only_topics_that_may_have_the_broker() {
        let mut image = Image::empty();
        for broker in 0..300 {
            let (name, topic_id) = (format!("t{broker}"), Uuid::from_u128(500 + broker as u128));
            let topic = TopicRecord {
                name,
                topic_id,
                ..Default::default()
            };
            let partition = PartitionRecord {
                topic_id,
                partition_id: 0,
                replicas: vec![broker],
                isr: vec![broker],
                leader: broker,
                ..Default::default()
            };
            for record in [Record::from(topic), partition.into()] {
                image.replay(&record, Offset::ZERO).unwrap();
            }
        }
        let visited = Cell::new(0);
        let found = image.scan(RowFilter::Involving(NodeId(7)), |it| {
            visited.set(visited.get() + 1);
            it.leader() == 7
        });
        assert_eq!((found.count(), visited.get()), (1, 1));
    }
}
