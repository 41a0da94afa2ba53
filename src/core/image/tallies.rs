//! Counts over all partitions, updated with each change of a partition. With them, the controller
//! need not scan all partitions to learn such a count.

use std::sync::Arc;

use super::views::Partition;
use crate::types::NodeId;

/// Why no count can fall below zero.
const ONLY_ADDED_ARE_REMOVED: &str = "a partition leaves only the counts to which it was added";

/// The number of topic slots in one chunk of counts.
const SLOTS_PER_CHUNK: usize = 512;

/// For each topic slot, the number of the topic's partitions in some state, such as being
/// reassigned. Fencing a broker changes many counts, so they are in arrays indexed by slot, not in
/// a map. A chunk with only zeros is `None`, and the last chunk is never `None`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct CountsBySlot(Arc<Vec<Option<Arc<Chunk>>>>);

#[derive(Clone, Debug, PartialEq)]
struct Chunk {
    sum: u32,
    counts: [u32; SLOTS_PER_CHUNK],
}

impl CountsBySlot {
    /// The slots with a count above zero, in ascending order.
    pub(super) fn slots(&self) -> impl Iterator<Item = usize> {
        let chunks = self.0.iter().enumerate();
        let used_chunks = chunks.filter_map(|(chunk_index, chunk)| {
            Some((chunk_index * SLOTS_PER_CHUNK, chunk.as_ref()?))
        });
        used_chunks.flat_map(|(first_slot, chunk)| {
            let counts = (first_slot..).zip(&chunk.counts);
            counts.filter_map(|(slot, count)| (*count > 0).then_some(slot))
        })
    }

    /// Changes the count of a slot by `delta`.
    #[inline]
    fn adjust(&mut self, slot: usize, delta: i32) {
        if delta == 0 {
            return;
        }

        let chunks = Arc::make_mut(&mut self.0);
        let chunk_index = slot / SLOTS_PER_CHUNK;
        if chunks.len() <= chunk_index {
            chunks.resize(chunk_index + 1, None);
        }
        let chunk = Arc::make_mut(chunks[chunk_index].get_or_insert_with(|| {
            let counts = [0; SLOTS_PER_CHUNK];
            Arc::new(Chunk { sum: 0, counts })
        }));
        for count in [&mut chunk.sum, &mut chunk.counts[slot % SLOTS_PER_CHUNK]] {
            *count = count
                .checked_add_signed(delta)
                .expect(ONLY_ADDED_ARE_REMOVED);
        }

        // Empty chunks are removed, so that equal counts always compare as equal.
        if chunk.sum == 0 {
            chunks[chunk_index] = None;
            while chunks.pop_if(|last| last.is_none()).is_some() {}
        }
    }
}

/// A count for each broker, sorted by broker id. Brokers with a count of zero have no entry.
#[derive(Clone, Debug, Default, PartialEq)]
struct BrokerCounts(Arc<Vec<BrokerTally>>);

#[derive(Clone, Copy, Debug, PartialEq)]
struct BrokerTally {
    broker: i32,
    count: isize,
}

impl BrokerCounts {
    fn get(&self, broker: i32) -> isize {
        let position = self.0.binary_search_by_key(&broker, |tally| tally.broker);
        position.map_or(0, |position| self.0[position].count)
    }

    /// Adds `sign`, which is 1 or -1, to the count of each of `brokers`.
    #[inline]
    fn add(&mut self, brokers: impl Iterator<Item = i32>, sign: i8) {
        let mut brokers = brokers.peekable();
        // Return before `make_mut`, which would copy the counts if another image shares them.
        if brokers.peek().is_none() {
            return;
        }

        let tallies = Arc::make_mut(&mut self.0);
        let delta = isize::from(sign);
        for broker in brokers {
            match tallies.binary_search_by_key(&broker, |tally| tally.broker) {
                Ok(position) if tallies[position].count + delta == 0 => {
                    _ = tallies.remove(position)
                }
                Ok(position) => tallies[position].count += delta,
                Err(position) => tallies.insert(
                    position,
                    BrokerTally {
                        broker,
                        count: delta,
                    },
                ),
            }
        }
    }
}

/// The counts over all partitions of an image.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Tallies {
    pub(super) partition_count: usize,
    pub(super) leaderless_count: usize,
    /// The number of partitions that are not led by their first replica.
    pub(super) not_led_by_preferred: usize,
    /// For each topic, the number of partitions for which [`Partition::is_fully_in_sync`] is false.
    pub(super) not_fully_in_sync: CountsBySlot,
    pub(super) reassigning: CountsBySlot,
    /// For each topic, the number of partitions with an ELR or a last known ELR.
    pub(super) with_elr: CountsBySlot,
    /// For each broker, the number of its replicas, not counting those that a reassignment removes.
    kept_replica_counts: BrokerCounts,
    /// For each broker, the number of ISRs that contain it, minus the number of its kept replicas.
    /// A fully in-sync partition adds 0 to this difference, so it causes no update here.
    in_sync_minus_kept: BrokerCounts,
    /// For each broker, the number of ELRs that contain it.
    elr_membership_counts: BrokerCounts,
}

impl Tallies {
    pub(super) fn kept_replica_count(&self, broker: i32) -> usize {
        usize::try_from(self.kept_replica_counts.get(broker)).expect(ONLY_ADDED_ARE_REMOVED)
    }

    /// The number of partitions with the broker in their ISR. An ISR that lists the broker twice
    /// may count twice.
    pub(super) fn isr_memberships(&self, broker: i32) -> usize {
        let count = self.kept_replica_counts.get(broker) + self.in_sync_minus_kept.get(broker);
        usize::try_from(count).expect(ONLY_ADDED_ARE_REMOVED)
    }

    /// The number of partitions with the broker in their ELR.
    pub(super) fn elr_memberships(&self, broker: i32) -> usize {
        usize::try_from(self.elr_membership_counts.get(broker)).expect(ONLY_ADDED_ARE_REMOVED)
    }

    /// Adds partitions of the topic in `slot` to the counts (`sign` 1), or removes them (`sign`
    /// -1).
    pub(super) fn count_partitions<'a>(
        &mut self,
        slot: usize,
        partitions: impl Iterator<Item = Partition<'a>>,
        sign: i8,
    ) {
        let mut deltas = CountDeltas::default();
        for partition in partitions {
            self.kept_replica_counts
                .add(partition.kept_replicas(), sign);
            self.count_members(partition, sign);
            deltas.add(partition, sign);
        }
        self.apply(slot, &deltas);
    }

    /// Updates the counts for a partition of the topic in `slot` that has changed from `old` to
    /// `new`.
    pub(super) fn change(&mut self, slot: usize, old: Partition<'_>, new: Partition<'_>) {
        if old.row.replicas != new.row.replicas
            || old.rare_fields().removing != new.rare_fields().removing
        {
            self.kept_replica_counts.add(new.kept_replicas(), 1);
            self.kept_replica_counts.add(old.kept_replicas(), -1);
        }
        self.count_members(new, 1);
        self.count_members(old, -1);

        let mut deltas = CountDeltas::default();
        deltas.add(old, -1);
        deltas.add(new, 1);
        self.apply(slot, &deltas);
    }

    /// Adds the ISR and ELR members of a partition to the per-broker counts (`sign` 1), or removes
    /// them (`sign` -1).
    #[inline]
    fn count_members(&mut self, partition: Partition<'_>, sign: i8) {
        self.elr_membership_counts
            .add(partition.elr().iter().copied(), sign);
        if partition.is_fully_in_sync() {
            return;
        }

        let isr = partition.isr();
        let out_of_sync_replicas = partition.kept_replicas().filter(|id| !isr.contains(id));
        self.in_sync_minus_kept.add(out_of_sync_replicas, -sign);

        let is_kept = |id: &i32| partition.kept_replicas().any(|kept| kept == *id);
        let leaving_isr_members = isr.iter().copied().filter(|id| !is_kept(id));
        self.in_sync_minus_kept.add(leaving_isr_members, sign);
    }

    fn apply(&mut self, slot: usize, deltas: &CountDeltas) {
        for (count, delta) in [
            (&mut self.partition_count, deltas.partitions),
            (&mut self.leaderless_count, deltas.leaderless),
            (&mut self.not_led_by_preferred, deltas.not_led_by_preferred),
        ] {
            *count = count
                .checked_add_signed(delta as isize)
                .expect(ONLY_ADDED_ARE_REMOVED);
        }
        self.not_fully_in_sync
            .adjust(slot, deltas.not_fully_in_sync);
        self.reassigning.adjust(slot, deltas.reassigning);
        self.with_elr.adjust(slot, deltas.with_elr);
    }
}

/// The amounts to add to the counts in [`Tallies`] for some added, removed or changed partitions of
/// one topic.
#[derive(Default)]
struct CountDeltas {
    partitions: i32,
    leaderless: i32,
    not_led_by_preferred: i32,
    not_fully_in_sync: i32,
    reassigning: i32,
    with_elr: i32,
}

impl CountDeltas {
    #[inline]
    fn add(&mut self, partition: Partition<'_>, sign: i8) {
        let delta_if = |condition: bool| i32::from(sign) * i32::from(condition);
        self.partitions += delta_if(true);
        self.leaderless += delta_if(partition.leader() == NodeId::NONE.0);
        self.not_led_by_preferred += delta_if(!partition.led_by_preferred());
        self.with_elr += delta_if(partition.rare_fields().has_elr());
        if !partition.is_fully_in_sync() {
            self.not_fully_in_sync += delta_if(true);
            self.reassigning += delta_if(partition.reassigning());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_of_several_chunks_vanish_without_a_trace() {
        let (mut marked, slots) = (
            CountsBySlot::default(),
            [
                3,
                SLOTS_PER_CHUNK - 1,
                SLOTS_PER_CHUNK,
                5 * SLOTS_PER_CHUNK + 7,
            ],
        );
        for slot in slots {
            marked.adjust(slot, 2);
        }
        let before = marked.clone();
        for (at, slot) in slots.into_iter().enumerate().rev() {
            marked.adjust(slot, -1);
            assert_eq!(Vec::from_iter(marked.slots()), slots[..=at]);
            marked.adjust(slot, -1);
        }
        assert_eq!(marked, CountsBySlot::default());
        assert_eq!(Vec::from_iter(before.slots()), slots);
    }
}
