//! Two logs with a batch of the same end and epoch are equal up to there, byte for byte. This
//! includes the logs of brokers, logs that were lost in a crash, and records that were served
//! before they were durable.

use std::collections::BTreeMap;

use bytes::Bytes;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Offset, OffsetAndEpoch};

use crate::journal::Journal;

/// Every batch that was ever appended, by its end, with the end of the batch before it.
#[derive(Default)]
pub(crate) struct Invariant {
    batches: BTreeMap<OffsetAndEpoch, (OffsetAndEpoch, Batch)>,
}

impl Invariant {
    /// The node with this id appends batches to its log.
    pub(crate) fn append(&mut self, id: i32, log: &mut Journal, mut bytes: Bytes) {
        while let Some(batch) = Batch::take_from(&mut bytes).expect("valid batches") {
            let (offset, epoch, before) = (batch.end_offset(), batch.epoch(), log.last());
            let end = OffsetAndEpoch { offset, epoch };
            invariant!(
                batch.base_offset() == before.offset,
                "node {id} appends {end} after {before}"
            );
            let known = self.batches.entry(end);
            let known = known.or_insert_with(|| (before, batch.clone()));
            invariant!(
                known.0 == before && known.1.bytes() == batch.bytes(),
                "node {id} has another history up to {end}"
            );
            log.push(end);
        }
    }

    pub(crate) fn batch(&self, end: OffsetAndEpoch) -> &Batch {
        &self.batches[&end].1
    }

    /// The log from `start` on that a recovery has found.
    pub(crate) fn up_to(&self, mut end: OffsetAndEpoch, start: Offset) -> Journal {
        let mut ends = Vec::new();
        while end.offset > start {
            let known = self.batches.get(&end);
            invariant!(known.is_some(), "no node has ever appended {end}");
            ends.push(end);
            end = self.batches[&end].0;
        }
        let mut log = Journal::new(end);
        ends.into_iter().rev().for_each(|end| log.push(end));
        log
    }
}
