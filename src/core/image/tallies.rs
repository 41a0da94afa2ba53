//! Counts over all partitions, which each change of a row keeps current. They spare the rules a
//! scan of all partitions.

use std::sync::Arc;

use super::store::ordered::OrderedMap;
use super::views::Partition;
use crate::types::NodeId;

/// The topics that have partitions of some kind: by slot, the number of those partitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Marked(OrderedMap<u32, u32>);

impl Marked {
    /// Ascending.
    pub(super) fn slots(&self) -> impl Iterator<Item = usize> {
        self.0.keys().map(|slot| *slot as usize)
    }

    fn step(&mut self, slot: usize, by: i32) {
        if by == 0 {
            return;
        }
        let slot = u32::try_from(slot).expect("tables hold fewer than 2^32 rows");
        let Some(count) = self.0.get_mut(&slot) else {
            self.0.insert(slot, by.unsigned_abs());
            return;
        };
        *count = count.saturating_add_signed(by);
        if *count == 0 {
            self.0.remove(&slot);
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
