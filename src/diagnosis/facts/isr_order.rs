//! The order in which the replicas of one partition have left its ISR.

use smallvec::SmallVec;

/// More than any usual partition has replicas.
const FORMER_MAX: usize = 16;

#[derive(Clone, Debug, Default)]
pub(crate) struct IsrOrder {
    /// The ISR, and then its former members, the latest first. Empty if unknown.
    brokers: SmallVec<[i32; 4]>,
    /// A bit for each position whose broker has left before the preceding one, and not with it.
    steps: u64,
}

/// A position without a bit counts as a tie.
const fn bit(position: usize) -> u64 {
    if position < 64 { 1 << position } else { 0 }
}

impl IsrOrder {
    fn from_ranks(ranks: impl Iterator<Item = (i32, u32)>) -> Self {
        let (mut order, mut previous) = (Self::default(), None);
        for (position, (broker, rank)) in ranks.enumerate() {
            order.brokers.push(broker);
            if previous.replace(rank).is_some_and(|old| old != rank) {
                order.steps |= bit(position);
            }
        }
        order
    }

    fn ranks(&self) -> impl Iterator<Item = (i32, u32)> {
        let brokers = self.brokers.iter().enumerate();
        brokers.scan(0, |rank, (position, broker)| {
            *rank += u32::from(self.steps & bit(position) != 0);
            Some((*broker, *rank))
        })
    }

    pub(crate) fn brokers(&self) -> &[i32] {
        &self.brokers
    }

    /// Lower for a broker that stayed longer, and equal for brokers that left in one change.
    pub(crate) fn rank(&self, broker: i32) -> Option<u32> {
        self.ranks()
            .find_map(|(id, rank)| (id == broker).then_some(rank))
    }

    pub(crate) fn set_isr(&mut self, isr: &[i32]) {
        let former = self.ranks().filter(|(id, _)| !isr.contains(id));
        let former = former.take(FORMER_MAX).map(|(id, rank)| (id, rank + 1));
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
