//! Scans of all partitions.
//!
//! A scan for a broker skips most other topics and rows by their filters. The results are in the
//! order of [`Image::topics_unordered`], and by index in a topic.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::ops::Range;

use smallvec::SmallVec;
use uuid::Uuid;

use super::rows::{PartitionRow, Topic};
use super::tallies::Marked;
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

/// Names a partition in any image.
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

/// The rows that a scan looks at.
#[derive(Clone, Copy)]
enum Among {
    All,
    /// Those that may name the broker as leader, replica or eligible.
    Naming(NodeId),
    LedBy(NodeId),
}

impl Among {
    #[inline]
    fn has(self, row: &PartitionRow) -> bool {
        match self {
            Self::All => true,
            Self::Naming(id) => row.brokers.may_contain(id.0),
            Self::LedBy(id) => row.leader == id.0,
        }
    }
}

/// So many topics are loaded together.
const GROUP: usize = 32;

/// The rows of some slots.
struct Scan<'a> {
    topics: &'a Topics,
    among: Among,
    slots: Range<usize>,
    /// The loaded topics with their slots. The current one is the last.
    group: Vec<(usize, &'a Topic)>,
    /// The next row to look at, if the current topic has this slot.
    next: (usize, usize),
}

impl Scan<'_> {
    /// A scan mostly waits for memory. Each short loop here lets the cache misses of a whole group
    /// overlap: those of the topics, of their rows, and of the lists of replicas.
    fn load_group(&mut self) {
        let (topics, among) = (self.topics, self.among);
        let slots = std::iter::from_fn(|| match among {
            Among::All => self.slots.next(),
            Among::Naming(id) => topics.named.next(&mut self.slots, id.0),
            Among::LedBy(id) => topics.leaders.next(&mut self.slots, id.0),
        });
        let slots: SmallVec<[usize; GROUP]> = slots.take(GROUP).collect();
        let used = slots.iter().filter_map(|at| Some((*at, topics.slot(*at)?)));
        self.group.extend(used.rev());
        if matches!(among, Among::All) {
            return;
        }
        for (_, topic) in &self.group {
            for pair in topic.first_rows().chunks(2) {
                black_box(pair[0].leader);
            }
        }
        let first = |it: &(usize, &Topic)| {
            let mut rows = it.1.first_rows().iter();
            Some(rows.find(|row| among.has(row))?.replicas)
        };
        let lists: SmallVec<[u32; GROUP]> = self.group.iter().filter_map(first).collect();
        for id in &lists {
            black_box(topics.pools.replicas.value(*id).len());
        }
    }
}

impl<'a> Iterator for Scan<'a> {
    type Item = (ScanPosition, FoundPartition<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            while self.group.is_empty() && !self.slots.is_empty() {
                self.load_group();
            }
            let (slot, topic) = *self.group.last()?;
            let from = if self.next.0 == slot { self.next.1 } else { 0 };
            let Some((first, run)) = topic.run_from(from) else {
                self.group.pop();
                continue;
            };
            let found = run.iter().position(|row| self.among.has(row));
            self.next = (slot, first + found.map_or(run.len(), |at| at + 1));
            if let Some(at) = found {
                let (index, row, pools) = ((first + at) as i32, &run[at], &self.topics.pools);
                let (topic, partition) = (TopicRef { topic, pools }, Partition { row, pools });
                let position = ScanPosition { slot, index };
                return Some((
                    position,
                    FoundPartition {
                        topic,
                        index: PartitionId(index),
                        state: partition,
                    },
                ));
            }
        }
    }
}

impl Image {
    /// Calls `visit` for each `wanted` partition from a position on, until it returns false or
    /// `max` partitions were checked. Returns the position to continue from, `None` at the end.
    pub fn walk<'a>(
        &'a self,
        from: ScanPosition,
        max: usize,
        wanted: impl Fn(Partition<'a>) -> bool,
        mut visit: impl FnMut(FoundPartition<'a>) -> bool,
    ) -> Option<ScanPosition> {
        let pools = &self.topics.pools;
        let mut count = 0;
        for slot in from.slot..self.topics.slot_range().end {
            let Some(topic) = self.topics.slot(slot) else {
                continue;
            };
            let first = if slot == from.slot { from.index } else { 0 };
            let rows = topic.rows().skip_while(|(id, _)| id.0 < first);
            for (id, row) in rows {
                let next = ScanPosition {
                    slot,
                    index: id.0.saturating_add(1),
                };
                let partition = Partition { row, pools };
                let topic = TopicRef { topic, pools };
                if wanted(partition)
                    && !visit(FoundPartition {
                        topic,
                        index: id,
                        state: partition,
                    })
                {
                    return Some(next);
                }
                count += 1;
                if count >= max {
                    return Some(next);
                }
            }
        }
        None
    }

    /// One partition.
    #[must_use]
    pub fn partition(&self, topic: Uuid, index: PartitionId) -> Option<FoundPartition<'_>> {
        let topic = self.topic_by_id(topic)?;
        Some(FoundPartition {
            topic,
            index,
            state: topic.partition(index)?,
        })
    }

    /// The same by its key.
    #[must_use]
    pub fn find(&self, key: PartitionKey) -> Option<FoundPartition<'_>> {
        self.partition(key.topic_id, key.index)
    }

    /// All partitions.
    pub fn partitions(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(Among::All, |_| true)
    }

    /// The partitions with `broker` in their ISR, from a position on and around to it. The scan
    /// continues at the beginning of a topic, so the caller must have changed some of its
    /// partitions. It ends with the last such partition, so it costs nothing if there is none.
    pub fn partitions_with_isr_member_around(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        let count = self.topics.tallies.isr_memberships(broker.0);
        self.scan_around(broker, from, move |it| it.isr().contains(&broker.0))
            .take(count)
    }

    /// The partitions without a leader and with a replica on one of `brokers`, from a position to
    /// the end.
    pub fn partitions_without_leader_from(
        &self,
        brokers: impl Fn(NodeId) -> bool,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(Among::LedBy(NodeId::NONE), from, move |it| {
            it.replicas().iter().any(|id| brokers(NodeId(*id)))
        })
    }

    /// The partitions with `broker` in their ISR or among their eligible leader replicas, as
    /// [`Self::partitions_with_isr_member_around`].
    pub fn partitions_with_member_around(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_around(broker, from, is_member(broker))
            .take(self.memberships(broker))
    }

    /// The same partitions from a position to the end.
    pub fn partitions_with_member_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(Among::Naming(broker), from, is_member(broker))
            .take(self.memberships(broker))
    }

    fn memberships(&self, broker: NodeId) -> usize {
        let tallies = &self.topics.tallies;
        tallies.isr_memberships(broker.0) + tallies.elr_memberships(broker.0)
    }

    /// The partitions with a replica on `broker`.
    pub fn partitions_with_replica(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(Among::Naming(broker), move |state| {
            state.replicas().contains(&broker.0)
        })
    }

    /// The partitions with a replica on one of `brokers`, and some others. The scan reads few lists
    /// of replicas, so it suits a rule that looks at each [`Partition::shape`] only once.
    pub fn partitions_possibly_on(
        &self,
        brokers: &[i32],
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        let among = match brokers {
            [only] => Among::Naming(NodeId(*only)),
            _ => Among::All,
        };
        self.scan(among, |state| {
            brokers.iter().any(|id| state.row.brokers.may_contain(*id))
        })
    }

    /// The partitions that `broker` leads.
    pub fn partitions_with_leader(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(Among::LedBy(broker), |_| true)
    }

    /// The same from a position to the end.
    pub fn partitions_with_leader_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(Among::LedBy(broker), from, |_| true)
    }

    /// A partition without a leader that has `broker` in its ISR. The search begins at a position,
    /// so it is short as long as the last result holds.
    #[must_use]
    pub fn find_leaderless_in_sync(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> Option<ScanPosition> {
        let is_member =
            |it: Partition<'_>| Among::Naming(broker).has(it.row) && it.isr().contains(&broker.0);
        let find = |from| {
            self.scan_from(Among::LedBy(NodeId::NONE), from, is_member)
                .next()
        };
        let start = Some(ScanPosition::default()).filter(|it| *it != from);
        Some(find(from).or_else(|| find(start?))?.0)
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
        self.scan_from(Among::Naming(broker), from, |_| true)
            .filter(lies_in(broker, directories))
    }

    /// Those of them with `broker` in their ISR, as [`Self::partitions_with_isr_member_around`].
    pub fn partitions_in_sync_in_directories_around(
        &self,
        broker: NodeId,
        directories: &[Uuid],
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.partitions_with_isr_member_around(broker, from)
            .filter(lies_in(broker, directories))
    }

    /// The partitions with a reassignment. Reads only their topics.
    pub fn partitions_reassigning(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        let all = self.partitions_of(&self.topics.tallies.reassigning);
        all.filter(|found| found.state.reassigning())
    }

    /// The partitions for which [`Partition::is_whole`] is false. Reads only their topics.
    pub fn partitions_not_whole(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        let all = self.partitions_of(&self.topics.tallies.not_whole);
        all.filter(|found| !found.state.is_whole())
    }

    fn partitions_of<'a>(&'a self, marked: &'a Marked) -> impl Iterator<Item = FoundPartition<'a>> {
        let topics = marked.slots().filter_map(|slot| self.topic_in_slot(slot));
        topics.flat_map(TopicRef::found_partitions)
    }

    fn scan_around<'a>(
        &'a self,
        broker: NodeId,
        from: ScanPosition,
        wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let end = self.topics.slot_range().end;
        let (among, from) = (Among::Naming(broker), from.slot.min(end));
        let all = self
            .rows(among, from..end, 0)
            .chain(self.rows(among, 0..from, 0));
        all.filter(move |(_, found)| wanted(found.state))
    }

    fn scan_from<'a>(
        &'a self,
        among: Among,
        from: ScanPosition,
        wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let slots = from.slot..self.topics.slot_range().end;
        let all = self.rows(among, slots, from.index as usize);
        all.filter(move |(_, found)| wanted(found.state))
    }

    fn scan<'a>(
        &'a self,
        among: Among,
        wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = FoundPartition<'a>> {
        self.scan_from(among, ScanPosition::default(), wanted)
            .map(|(_, found)| found)
    }

    /// Begins at `index` of the first slot.
    const fn rows(&self, among: Among, slots: Range<usize>, index: usize) -> Scan<'_> {
        Scan {
            topics: &self.topics,
            among,
            next: (slots.start, index),
            slots,
            group: Vec::new(),
        }
    }
}

fn is_member(broker: NodeId) -> impl Fn(Partition<'_>) -> bool {
    move |it| it.isr().contains(&broker.0) || it.elr().contains(&broker.0)
}

/// Whether the replica on `broker` is in one of `directories`.
fn lies_in(
    broker: NodeId,
    directories: &[Uuid],
) -> impl FnMut(&(ScanPosition, FoundPartition<'_>)) -> bool + use<> {
    let wanted: BTreeSet<Uuid> = directories.iter().copied().collect();
    move |(
        _,
        FoundPartition {
            state: partition, ..
        },
    )| {
        let directory = partition.directory_of(broker.0);
        directory.is_some_and(|id| wanted.contains(&id))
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
        let found = image.scan(Among::Naming(NodeId(7)), |it| {
            visited.set(visited.get() + 1);
            it.leader() == 7
        });
        assert_eq!((found.count(), visited.get()), (1, 1));
    }
}
