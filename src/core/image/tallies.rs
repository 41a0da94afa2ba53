//! Counts over all partitions, which each change of a row keeps current. They spare the rules a
//! scan of all partitions.

use std::sync::Arc;

use super::views::Partition;
use crate::types::NodeId;

/// The slots of one chunk of counts.
const SLOTS: usize = 512;

/// The topics that have partitions of some kind: by slot, the number of those partitions. A fencing
/// changes many counts, so a step searches nothing. Chunks without such a partition are `None`, and
/// the last one is not.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Marked(Arc<Vec<Option<Arc<Chunk>>>>);

#[derive(Clone, Debug, PartialEq)]
struct Chunk {
    sum: u32,
    counts: [u32; SLOTS],
}

impl Marked {
    /// Ascending.
    pub(super) fn slots(&self) -> impl Iterator<Item = usize> {
        let chunks = self.0.iter().enumerate();
        let used = chunks.filter_map(|(at, chunk)| Some((at * SLOTS, chunk.as_ref()?)));
        used.flat_map(|(first, chunk)| {
            let counts = (first..).zip(&chunk.counts);
            counts.filter_map(|(slot, count)| (*count > 0).then_some(slot))
        })
    }

    #[inline]
    fn step(&mut self, slot: usize, by: i32) {
        if by == 0 {
            return;
        }
        let (chunks, at) = (Arc::make_mut(&mut self.0), slot / SLOTS);
        if chunks.len() <= at {
            chunks.resize(at + 1, None);
        }
        let chunk = Arc::make_mut(chunks[at].get_or_insert_with(|| {
            let counts = [0; SLOTS];
            Arc::new(Chunk { sum: 0, counts })
        }));
        for count in [&mut chunk.sum, &mut chunk.counts[slot % SLOTS]] {
            *count = count.saturating_add_signed(by);
        }
        if chunk.sum == 0 {
            chunks[at] = None;
            while chunks.pop_if(|last| last.is_none()).is_some() {}
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct BrokerTally {
    broker: i32,
    replicas: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Tallies {
    pub(super) partitions: usize,
    pub(super) leaderless: usize,
    /// Partitions that are not led by their first replica.
    pub(super) unpreferred: usize,
    /// See [`Partition::is_whole`].
    pub(super) not_whole: Marked,
    pub(super) reassigning: Marked,
    /// By broker, without zeros: the replicas that no reassignment removes.
    kept: Arc<Vec<BrokerTally>>,
}

impl Tallies {
    pub(super) fn kept_replicas(&self, broker: i32) -> usize {
        let found = self
            .kept
            .binary_search_by_key(&broker, |counts| counts.broker);
        found.map_or(0, |at| self.kept[at].replicas)
    }

    /// Adds partitions of the topic in a slot (`sign` 1), or removes them (-1).
    pub(super) fn count<'a>(
        &mut self,
        slot: usize,
        partitions: impl Iterator<Item = Partition<'a>>,
        sign: i8,
    ) {
        let (kept, mut flags) = (Arc::make_mut(&mut self.kept), Flags::default());
        for partition in partitions {
            count_replicas(kept, partition, sign);
            flags.add(partition, sign);
        }
        self.apply(slot, &flags);
    }

    /// A partition of the topic in a slot has changed.
    pub(super) fn change(&mut self, slot: usize, old: Partition<'_>, new: Partition<'_>) {
        if old.row.replicas != new.row.replicas || old.rest().removing != new.rest().removing {
            let kept = Arc::make_mut(&mut self.kept);
            count_replicas(kept, new, 1);
            count_replicas(kept, old, -1);
        }
        let mut flags = Flags::default();
        flags.add(old, -1);
        flags.add(new, 1);
        self.apply(slot, &flags);
    }

    fn apply(&mut self, slot: usize, flags: &Flags) {
        for (count, by) in [
            (&mut self.partitions, flags.partitions),
            (&mut self.leaderless, flags.leaderless),
            (&mut self.unpreferred, flags.unpreferred),
        ] {
            *count = count.saturating_add_signed(by as isize);
        }
        self.not_whole.step(slot, flags.not_whole);
        self.reassigning.step(slot, flags.reassigning);
    }
}

/// The changes of the counts by some partitions of one topic.
#[derive(Default)]
struct Flags {
    partitions: i32,
    leaderless: i32,
    unpreferred: i32,
    not_whole: i32,
    reassigning: i32,
}

impl Flags {
    #[inline]
    fn add(&mut self, partition: Partition<'_>, sign: i8) {
        let times = |applies: bool| i32::from(sign) * i32::from(applies);
        self.partitions += times(true);
        self.leaderless += times(partition.leader() == NodeId::NONE.0);
        self.unpreferred += times(!partition.led_by_preferred());
        if !partition.is_whole() {
            self.not_whole += times(true);
            self.reassigning += times(partition.reassigning());
        }
    }
}

#[inline]
fn count_replicas(kept: &mut Vec<BrokerTally>, partition: Partition<'_>, sign: i8) {
    for broker in partition.kept_replicas() {
        match kept.binary_search_by_key(&broker, |counts| counts.broker) {
            Ok(at) if sign < 0 && kept[at].replicas == 1 => _ = kept.remove(at),
            Ok(at) => kept[at].replicas = kept[at].replicas.saturating_add_signed(sign.into()),
            Err(at) => kept.insert(
                at,
                BrokerTally {
                    broker,
                    replicas: 1,
                },
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_of_several_chunks_vanish_without_a_trace() {
        let (mut marked, slots) = (Marked::default(), [3, SLOTS - 1, SLOTS, 5 * SLOTS + 7]);
        for slot in slots {
            marked.step(slot, 2);
        }
        let before = marked.clone();
        for (at, slot) in slots.into_iter().enumerate().rev() {
            marked.step(slot, -1);
            assert_eq!(Vec::from_iter(marked.slots()), slots[..=at]);
            marked.step(slot, -1);
        }
        assert_eq!(marked, Marked::default());
        assert_eq!(Vec::from_iter(before.slots()), slots);
    }
}
