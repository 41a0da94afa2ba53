//! No producer id, broker epoch or leader epoch is given out twice, and every change of a
//! partition raises its partition epoch.
//!
//! After the loss of committed records, producer ids stay unique. So do leader epochs, unless the
//! lost records include an earlier jump: faults here follow each other faster than a jump assumes.
//! Broker epochs are offsets, so they repeat.

use std::collections::BTreeMap;

use kraftd_core::image::Image;
use kraftd_core::records::Record;
use kraftd_core::types::{Epoch, PartitionId, Uuid};

#[derive(Default)]
pub(crate) struct Invariant {
    /// The end of each acknowledged block by its start.
    producer_ids: BTreeMap<i64, i64>,
    /// The incarnation of each broker and epoch.
    incarnations: BTreeMap<(i32, i64), Uuid>,
    /// The highest leader epoch of each partition before any jump.
    leader_epochs: BTreeMap<(Uuid, i32), i32>,
    /// The epoch of the quorum at the last loss. Records up to it may be committed again.
    lost_in: Epoch,
}

impl Invariant {
    /// A reply has this block.
    pub(crate) fn producer_ids(&mut self, start: i64, end: i64) {
        let before = self.producer_ids.range(..end).next_back();
        invariant!(
            before.is_none_or(|(_, other_end)| *other_end <= start),
            "the producer ids {start}..{end} overlap with {before:?}"
        );
        self.producer_ids.insert(start, end);
    }

    /// A committed record of `epoch` with the images before and after it.
    pub(crate) fn record(
        &mut self,
        (before, record, after): (&Image, &Record, &Image),
        epoch: Epoch,
    ) {
        let (topic, index) = match record {
            Record::RegisterBroker(it) => {
                let known = self.incarnations.entry((it.broker_id, it.broker_epoch));
                let known = *known.or_insert(it.incarnation_id);
                let mut later = self
                    .incarnations
                    .range((it.broker_id, it.broker_epoch + 1)..);
                invariant!(
                    known == it.incarnation_id
                        && later.next().is_none_or(|((id, _), _)| *id != it.broker_id),
                    "{it:?} has the epoch of another incarnation, or a lower one"
                );
                return;
            }
            Record::Partition(it) => (it.topic_id, it.partition_id),
            Record::PartitionChange(it) => (it.topic_id, it.partition_id),
            _ => return,
        };
        let state = |image: &Image| {
            let it = image.topic_by_id(topic)?.partition(PartitionId(index))?;
            Some((it.leader(), it.leader_epoch(), it.partition_epoch()))
        };
        if let (Some(old), Some(new)) = (state(before), state(after)) {
            invariant!(
                new.1 >= old.1 + i32::from(new.0 != old.0) && new.2 > old.2,
                "leader, leader epoch and partition epoch go from {old:?} to {new:?}: {record:?}"
            );
            if new.1 > old.1 && new.1 < Epoch::JUMP.0 && epoch > self.lost_in {
                let highest = self.leader_epochs.insert((topic, index), new.1);
                invariant!(
                    highest < Some(new.1),
                    "{record:?} repeats an epoch up to {highest:?}"
                );
            }
        }
    }

    pub(crate) fn forfeit(&mut self, epoch: Epoch) {
        self.lost_in = epoch;
        self.incarnations.clear();
    }
}
