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

/// A count for each broker, in the order of the ids, without zeros.
#[derive(Clone, Debug, Default, PartialEq)]
struct ByBroker(Arc<Vec<BrokerTally>>);

#[derive(Clone, Copy, Debug, PartialEq)]
struct BrokerTally {
    broker: i32,
    count: isize,
}

impl ByBroker {
    fn get(&self, broker: i32) -> isize {
        let found = self.0.binary_search_by_key(&broker, |tally| tally.broker);
        found.map_or(0, |at| self.0[at].count)
    }

    #[inline]
    fn add(&mut self, brokers: impl Iterator<Item = i32>, sign: i8) {
        let mut brokers = brokers.peekable();
        // Without a change, the counts stay shared with the clones of the image.
        if brokers.peek().is_none() {
            return;
        }

        let tallies = Arc::make_mut(&mut self.0);
        let count = isize::from(sign);
        for broker in brokers {
            match tallies.binary_search_by_key(&broker, |tally| tally.broker) {
                Ok(at) if tallies[at].count + count == 0 => _ = tallies.remove(at),
                Ok(at) => tallies[at].count += count,
                Err(at) => tallies.insert(at, BrokerTally { broker, count }),
            }
        }
    }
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
    /// Partitions with eligible or last known eligible leader replicas.
    pub(super) with_elr: Marked,
    /// The replicas that no reassignment removes.
    kept: ByBroker,
    /// A broker's ISRs minus its kept replicas. So a healthy partition changes no count here.
    in_sync_minus_kept: ByBroker,
    /// The partitions in which a broker is an eligible leader replica.
    eligible: ByBroker,
}

impl Tallies {
    pub(super) fn kept_replicas(&self, broker: i32) -> usize {
        self.kept.get(broker).unsigned_abs()
    }

    /// The partitions with the broker in their ISR. One that lists it twice may count twice.
    pub(super) fn isr_memberships(&self, broker: i32) -> usize {
        (self.kept.get(broker) + self.in_sync_minus_kept.get(broker)).unsigned_abs()
    }

    /// The same for the eligible leader replicas.
    pub(super) fn elr_memberships(&self, broker: i32) -> usize {
        self.eligible.get(broker).unsigned_abs()
    }

    /// Adds partitions of the topic in a slot (`sign` 1), or removes them (-1).
    pub(super) fn count<'a>(
        &mut self,
        slot: usize,
        partitions: impl Iterator<Item = Partition<'a>>,
        sign: i8,
    ) {
        let mut flags = Flags::default();
        for partition in partitions {
            self.kept.add(partition.kept_replicas(), sign);
            self.count_members(partition, sign);
            flags.add(partition, sign);
        }
        self.apply(slot, &flags);
    }

    /// A partition of the topic in a slot has changed.
    pub(super) fn change(&mut self, slot: usize, old: Partition<'_>, new: Partition<'_>) {
        if old.row.replicas != new.row.replicas || old.rest().removing != new.rest().removing {
            self.kept.add(new.kept_replicas(), 1);
            self.kept.add(old.kept_replicas(), -1);
        }
        self.count_members(new, 1);
        self.count_members(old, -1);

        let mut flags = Flags::default();
        flags.add(old, -1);
        flags.add(new, 1);
        self.apply(slot, &flags);
    }

    #[inline]
    fn count_members(&mut self, partition: Partition<'_>, sign: i8) {
        self.eligible.add(partition.elr().iter().copied(), sign);
        if partition.is_whole() {
            return;
        }

        let isr = partition.isr();
        let out_of_sync = partition.kept_replicas().filter(|id| !isr.contains(id));
        self.in_sync_minus_kept.add(out_of_sync, -sign);

        let is_kept = |id: &i32| partition.kept_replicas().any(|kept| kept == *id);
        let leaving = isr.iter().copied().filter(|id| !is_kept(id));
        self.in_sync_minus_kept.add(leaving, sign);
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
        self.with_elr.step(slot, flags.with_elr);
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
    with_elr: i32,
}

impl Flags {
    #[inline]
    fn add(&mut self, partition: Partition<'_>, sign: i8) {
        let times = |applies: bool| i32::from(sign) * i32::from(applies);
        self.partitions += times(true);
        self.leaderless += times(partition.leader() == NodeId::NONE.0);
        self.unpreferred += times(!partition.led_by_preferred());
        self.with_elr += times(partition.rest().has_elr());
        if !partition.is_whole() {
            self.not_whole += times(true);
            self.reassigning += times(partition.reassigning());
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
