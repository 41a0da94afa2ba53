//! Scans of all partitions.
//!
//! There is no index from brokers to partitions, which would have to be kept consistent. A scan
//! skips most topics and rows that do not name the broker, takes milliseconds for a million rows,
//! and is needed only when a broker is fenced, unfenced, shut down or unregistered. The results are
//! in the order of [`Image::topics_unordered`], and by index in a topic.

use std::collections::BTreeSet;

use uuid::Uuid;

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

    /// One partition.
    #[must_use]
    pub fn partition(&self, topic: Uuid, index: PartitionId) -> Option<FoundPartition<'_>> {
        let topic = self.topic_by_id(topic)?;
        Some((topic, index, topic.partition(index)?))
    }

    /// All partitions.
    pub fn partitions(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(None, |_| true)
    }

    /// The partitions with `broker` in their ISR, from a position on and around to it. The scan
    /// continues at the beginning of a topic, so the caller must have changed some of its
    /// partitions.
    pub fn partitions_with_isr_member_around(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_around(broker, from, move |it| it.isr().contains(&broker.0))
    }

    /// The partitions without a leader and with a replica on one of `brokers`, from a position to
    /// the end.
    pub fn partitions_without_leader_from(
        &self,
        brokers: impl Fn(NodeId) -> bool,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(NodeId::NONE, from, move |it| {
            it.leader() == NodeId::NONE.0 && it.replicas().iter().any(|id| brokers(NodeId(*id)))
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
    }

    /// The same partitions from a position to the end.
    pub fn partitions_with_member_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(broker, from, is_member(broker))
    }

    /// The partitions that `broker` leads.
    pub fn partitions_with_leader(
        &self,
        broker: NodeId,
    ) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(Some(broker), move |it| it.leader() == broker.0)
    }

    /// The same from a position to the end.
    pub fn partitions_with_leader_from(
        &self,
        broker: NodeId,
        from: ScanPosition,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'_>)> {
        self.scan_from(broker, from, move |it| it.leader() == broker.0)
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
        self.scan_from(broker, from, |_| true)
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

    /// The partitions with a reassignment.
    pub fn partitions_reassigning(&self) -> impl Iterator<Item = FoundPartition<'_>> {
        self.scan(None, Partition::reassigning)
    }

    fn scan_around<'a>(
        &'a self,
        broker: NodeId,
        from: ScanPosition,
        wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let indexes = self.topics.slot_range();
        let from = from.slot.min(indexes.end);
        self.scan_slots((from..indexes.end).chain(0..from), Some(broker), wanted)
    }

    fn scan_from<'a>(
        &'a self,
        broker: NodeId,
        from: ScanPosition,
        wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let slots = from.slot..self.topics.slot_range().end;
        let found = self.scan_slots(slots, Some(broker), wanted);
        found.skip_while(move |(at, _)| at.slot == from.slot && at.index < from.index)
    }

    /// With `broker`, only partitions that name it as leader, replica or eligible may be wanted.
    fn scan_slots<'a>(
        &'a self,
        slots: impl Iterator<Item = usize>,
        broker: Option<NodeId>,
        wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = (ScanPosition, FoundPartition<'a>)> {
        let topics = slots.filter_map(|at| Some((at, self.topics.slot(at)?)));
        let topics =
            topics.filter(move |it| broker.is_none_or(|id| it.1.brokers.may_contain(id.0)));
        let all = topics.flat_map(|(slot, topic)| {
            let topic = self.view(topic);
            let partitions = topic.partitions();
            partitions.map(move |(id, it)| (ScanPosition { slot, index: id.0 }, (topic, id, it)))
        });
        all.filter(move |(_, (.., it))| {
            broker.is_none_or(|id| it.row.brokers.may_contain(id.0)) && wanted(*it)
        })
    }

    fn scan<'a>(
        &'a self,
        broker: Option<NodeId>,
        wanted: impl Fn(Partition<'a>) -> bool,
    ) -> impl Iterator<Item = FoundPartition<'a>> {
        self.scan_slots(self.topics.slot_range(), broker, wanted)
            .map(|(_, found)| found)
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
    move |(_, (_, _, partition))| {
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
        let found = image.scan(Some(NodeId(7)), |it| {
            visited.set(visited.get() + 1);
            it.leader() == 7
        });
        assert_eq!((found.count(), visited.get()), (1, 1));
    }
}
