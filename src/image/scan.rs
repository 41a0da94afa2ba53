//! Scans of all partitions: marks the lists with a broker and then checks the ids in the rows.
//!
//! There is no index from brokers to partitions, which would have to be kept consistent. A scan of
//! a million rows takes milliseconds and is needed only when a broker is fenced, unfenced, shut
//! down or unregistered. The results are in the order of [`Image::topics_unordered`], and by index
//! in a topic.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::topics::PartitionRow;
use super::{Image, Partition, TopicRef};
use crate::types::{NodeId, PartitionId};

/// A partition with its topic and index.
pub type FoundPartition<'a> = (TopicRef<'a>, PartitionId, Partition<'a>);

/// The position at which an interrupted scan continues. It stays valid when the image changes, but
/// the scan may miss partitions that were created meanwhile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScanPosition {
    slot: usize,
    index: i32,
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
                if wanted(partition) && !visit((topic, id, partition)) {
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

    /// All partitions.
    pub fn partitions(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(|_| true)
    }

    /// The partitions with `broker` in their ISR, from a position on and around to it. The scan
    /// continues at the beginning of a topic, so the caller must have changed some of its
    /// partitions.
    pub fn partitions_with_isr_member_around(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        let marked = self.lists_with(broker);
        self.scan_around(from, move |row| marked[row.isr as usize])
    }

    /// The partitions without a leader and with a replica on one of `brokers`, from a position to
    /// the end.
    pub fn partitions_without_leader_from(
        &self,
        brokers: impl Fn(NodeId) -> bool,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        let lists = &self.topics.pools.lists;
        let marked = lists.mark(|list| list.iter().any(|id| brokers(NodeId(*id))));
        self.scan_from(from, move |row| {
            row.leader == NodeId::NONE.0 && marked[row.replicas as usize]
        })
    }

    /// The partitions with `broker` in their ISR or among their eligible leader replicas, as
    /// [`Self::partitions_with_isr_member_around`].
    pub fn partitions_with_member_around(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_around(from, self.is_member(broker))
    }

    /// The same partitions from a position to the end.
    pub fn partitions_with_member_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(from, self.is_member(broker))
    }

    /// The partitions that `broker` leads.
    pub fn partitions_with_leader(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(move |row| row.leader == broker.0)
    }

    /// The partitions without a leader.
    pub fn partitions_without_leader(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(|row| row.leader == NodeId::NONE.0)
    }

    /// The partitions with a replica of `broker` in one of `directories`, from a position to the
    /// end.
    pub fn partitions_in_directories_from(
        &self,
        broker: NodeId,
        directories: &[Uuid],
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        let pools = &self.topics.pools;
        let lists = self.lists_with(broker);
        let wanted: BTreeSet<Uuid> = directories.iter().copied().collect();
        let marked = pools
            .directories
            .mark(|list| list.iter().any(|id| wanted.contains(id)));
        let found = self.scan_from(from, move |row| {
            lists[row.replicas as usize] && marked[row.directories as usize]
        });
        found.filter(lies_in(broker, directories))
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

    /// The partitions with a reassignment.
    pub fn partitions_reassigning(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        let pools = &self.topics.pools;
        let marked = pools
            .rare
            .mark(|rare| rare.adding != 0 || rare.removing != 0);
        self.scan(move |row| marked[row.rare as usize])
    }

    fn lists_with(&self, broker: NodeId) -> Vec<bool> {
        self.topics
            .pools
            .lists
            .mark(|list| list.contains(&broker.0))
    }

    /// For every id of rare fields, whether `broker` is eligible.
    fn rare_with_eligible(&self, broker: NodeId) -> Vec<bool> {
        let lists = self.lists_with(broker);
        self.topics.pools.rare.mark(|rare| lists[rare.elr as usize])
    }

    fn is_member(&self, broker: NodeId) -> impl Fn(&PartitionRow) -> bool + use<> {
        let (lists, rare) = (self.lists_with(broker), self.rare_with_eligible(broker));
        move |row| lists[row.isr as usize] || rare[row.rare as usize]
    }

    fn scan_around<'a>(
        &'a self,
        from: ScanPosition,
        wanted: impl Fn(&PartitionRow) -> bool + 'a,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let indexes = self.topics.slot_range();
        let from = from.slot.min(indexes.end);
        self.scan_slots((from..indexes.end).chain(0..from), wanted)
    }

    fn scan_from<'a>(
        &'a self,
        from: ScanPosition,
        wanted: impl Fn(&PartitionRow) -> bool + 'a,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let slots = from.slot..self.topics.slot_range().end;
        let found = self.scan_slots(slots, wanted);
        found.skip_while(move |(at, _)| at.slot == from.slot && at.index < from.index)
    }

    fn scan_slots<'a>(
        &'a self,
        slots: impl Iterator<Item = usize> + 'a,
        wanted: impl Fn(&PartitionRow) -> bool + 'a,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let pools = &self.topics.pools;
        let topics = slots.filter_map(|at| Some((at, self.topics.slot(at)?)));
        let rows =
            topics.flat_map(|(at, topic)| topic.rows().map(move |(id, row)| (at, topic, id, row)));
        rows.filter(move |(.., row)| wanted(row))
            .map(move |(slot, topic, id, row)| {
                let topic = TopicRef { topic, pools };
                let at = ScanPosition { slot, index: id.0 };
                (at, (topic, id, Partition { row, pools }))
            })
    }

    fn scan<'a>(
        &'a self,
        wanted: impl Fn(&PartitionRow) -> bool + 'a,
    ) -> impl Iterator<Item = FoundPartition<'a>> {
        self.scan_slots(self.topics.slot_range(), wanted)
            .map(|(_, found)| found)
    }
}

/// Whether the replica on `broker` is in one of `directories`.
fn lies_in(
    broker: NodeId,
    directories: &[Uuid],
) -> impl FnMut(&(ScanPosition, FoundPartition<'_>)) -> bool + use<> {
    let wanted: BTreeSet<Uuid> = directories.iter().copied().collect();
    move |(_, (_, _, partition))| {
        let directory = partition.directory_of(broker.0);
        directory.is_some_and(|id| wanted.contains(&id))
    }
}
