//! The order in which the replicas of one partition have left its ISR.

use smallvec::SmallVec;

/// The most former ISR members that are kept. No usual partition has so many replicas.
const FORMER_MEMBERS_MAX: usize = 16;

#[derive(Clone, Debug, Default)]
pub(crate) struct IsrOrder {
    /// The members of the ISR, and then its former members, the last to leave first. Empty if
    /// unknown.
    brokers: SmallVec<[i32; 4]>,
    /// One bit for each position in `brokers`. It is set if that broker left the ISR earlier than
    /// the preceding one, and clear if they are tied.
    rank_steps: u64,
}

/// The bit of a position in `rank_steps`. Positions from 64 on have none, so they count as ties.
const fn bit(position: usize) -> u64 {
    if position < 64 { 1 << position } else { 0 }
}

impl IsrOrder {
    fn from_ranks(ranks: impl Iterator<Item = (i32, u32)>) -> Self {
        let mut order = Self::default();
        let mut previous_rank = None;
        for (position, (broker, rank)) in ranks.enumerate() {
            order.brokers.push(broker);
            if previous_rank.is_some_and(|previous| previous != rank) {
                order.rank_steps |= bit(position);
            }
            previous_rank = Some(rank);
        }
        order
    }

    fn ranks(&self) -> impl Iterator<Item = (i32, u32)> {
        let brokers = self.brokers.iter().enumerate();
        brokers.scan(0, |rank, (position, broker)| {
            *rank += u32::from(self.rank_steps & bit(position) != 0);
            Some((*broker, *rank))
        })
    }

    pub(crate) fn brokers(&self) -> &[i32] {
        &self.brokers
    }

    /// The broker's rank: lower if it stayed in the ISR longer, and equal for brokers that left in
    /// one change.
    pub(crate) fn rank(&self, broker: i32) -> Option<u32> {
        self.ranks()
            .find_map(|(id, rank)| (id == broker).then_some(rank))
    }

    /// Records a new ISR. Its members get rank 0, and all other brokers keep their order behind
    /// them.
    pub(crate) fn set_isr(&mut self, isr: &[i32]) {
        let former = self.ranks().filter(|(id, _)| !isr.contains(id));
        let former = former
            .take(FORMER_MEMBERS_MAX)
            .map(|(id, rank)| (id, rank + 1));
        *self = Self::from_ranks(isr.iter().map(|id| (*id, 0)).chain(former));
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
