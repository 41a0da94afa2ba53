//! The order in which the replicas of one partition have left its ISR.

use smallvec::SmallVec;

/// The most former ISR members that are kept. Partitions normally have far fewer replicas.
const FORMER_MEMBERS_MAX: usize = 16;

#[derive(Clone, Debug, Default)]
pub(crate) struct IsrOrder {
    /// The current ISR members, followed by the former members from the latest to the earliest
    /// exit. Empty if the ISR is unknown.
    brokers: SmallVec<i32, 4>,
    /// A bit mask with one bit for each position in `brokers`. A bit is set if its broker left the
    /// ISR earlier than the broker at the previous position, and clear if both have the same rank.
    rank_boundary_bits: u64,
}

/// The mask for one position in `rank_boundary_bits`. It is 0 from position 64 on, so those brokers
/// share the rank of the broker before them.
const fn position_mask(position: usize) -> u64 {
    if position < 64 { 1 << position } else { 0 }
}

impl IsrOrder {
    fn from_ranks(ranks: impl Iterator<Item = (i32, u32)>) -> Self {
        let mut order = Self::default();
        let mut previous_rank = None;
        for (position, (broker, rank)) in ranks.enumerate() {
            order.brokers.push(broker);
            if previous_rank.is_some_and(|previous| previous != rank) {
                order.rank_boundary_bits |= position_mask(position);
            }
            previous_rank = Some(rank);
        }
        order
    }

    fn ranks(&self) -> impl Iterator<Item = (i32, u32)> {
        let brokers = self.brokers.iter().enumerate();
        brokers.scan(0, |rank, (position, broker)| {
            *rank += u32::from(self.rank_boundary_bits & position_mask(position) != 0);
            Some((*broker, *rank))
        })
    }

    pub(crate) fn brokers(&self) -> &[i32] {
        &self.brokers
    }

    /// The broker's rank by how long it stayed in the ISR: 0 for current members, and higher for
    /// brokers that left earlier. Brokers that left in the same ISR change have equal ranks.
    pub(crate) fn rank(&self, broker: i32) -> Option<u32> {
        self.ranks()
            .find_map(|(id, rank)| (id == broker).then_some(rank))
    }

    /// Records a new ISR. Its members get rank 0, and all other brokers keep their order behind
    /// them.
    pub(crate) fn set_isr(&mut self, isr: &[i32]) {
        let former_members = self.ranks().filter(|(id, _)| !isr.contains(id));
        let former_members = former_members
            .take(FORMER_MEMBERS_MAX)
            .map(|(id, rank)| (id, rank + 1));
        *self = Self::from_ranks(isr.iter().map(|id| (*id, 0)).chain(former_members));
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&i32) -> bool) {
        *self = Self::from_ranks(self.ranks().filter(|(id, _)| is_kept(id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ties_outlast_returns_and_removals() {
        let mut order = IsrOrder::default();
        for isr in [&[1, 2, 3, 4, 5][..], &[4, 5], &[5], &[5, 1], &[1], &[]] {
            order.set_isr(isr);
        }
        assert!(order.ranks().eq([(1, 0), (5, 1), (4, 2), (2, 3), (3, 3)]));
        order.retain(|id| ![2, 5].contains(id));
        assert!(order.ranks().eq([(1, 0), (4, 1), (3, 2)]));
        order.set_isr(&Vec::from_iter(10..100));
        assert_eq!(order.rank(1), order.rank(99));
    }
}
