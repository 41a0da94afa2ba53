//! Once the committed log has a batch of a leader without proof, no leader decides anything before
//! the epochs of all partitions have reached the epoch of that leader.

use std::collections::BTreeSet;

use kraftd_core::image::Image;
use kraftd_core::records::Record;
use kraftd_core::types::Epoch;

#[derive(Default)]
pub(crate) struct Invariant {
    /// The epochs of leaders without proof, until they have a committed batch.
    unproven: BTreeSet<Epoch>,
    /// The epoch that all partitions must reach before the next decision.
    floor: Option<Epoch>,
}

impl Invariant {
    pub(crate) fn leads_unproven(&mut self, epoch: Epoch) {
        self.unproven.insert(epoch);
    }

    /// A batch of this epoch is committed.
    pub(crate) fn batch(&mut self, epoch: Epoch) {
        self.floor = self.unproven.take(&epoch).or(self.floor);
    }

    /// A committed record with the image before it. Returns an event if a later leader has ended
    /// the gap.
    pub(crate) fn record(
        &mut self,
        before: &Image,
        record: &Record,
        epoch: Epoch,
    ) -> Option<&'static str> {
        let is_decision = match record {
            Record::Partition(_) | Record::AbortTransaction(_) => false,
            Record::ProducerIds(it) => it.broker_id >= 0,
            _ => true,
        };
        let floor = self.floor.take_if(|_| is_decision)?;
        let count = unskipped(before, floor);
        invariant!(
            count == 0,
            "{count} partitions are below epoch {floor} at {record:?}"
        );
        (epoch > floor).then_some("gap ended by a later leader")
    }

    pub(crate) fn forfeit(&mut self) {
        self.floor = None;
    }
}

/// The number of partitions with an epoch below `floor`.
pub(crate) fn unskipped(image: &Image, floor: Epoch) -> usize {
    let partitions = image.partitions().map(|found| found.state);
    let below = partitions.filter(|it| it.leader_epoch().min(it.partition_epoch()) < floor.0);
    below.count()
}
