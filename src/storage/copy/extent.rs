//! The range of records and the snapshots that an observer's copy of the log has.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

/// The offsets, epochs and snapshots of a log copy. The default is an empty log at offset 0.
#[derive(Debug, Default)]
pub struct Extent {
    start: Offset,
    end: Offset,
    /// The leader epochs, by their start offsets.
    epochs: BTreeMap<Offset, Epoch>,
    snapshots: BTreeSet<OffsetAndEpoch>,
}

impl Extent {
    /// The extent of a log that has no batch yet, and whose first batch will begin at
    /// `first_offset`. Unless that is 0, the log start offset is the end of the oldest snapshot.
    pub(super) fn new(first_offset: Offset, snapshots: BTreeSet<OffsetAndEpoch>) -> Self {
        let oldest_snapshot = if first_offset > Offset::ZERO {
            snapshots.first()
        } else {
            None
        };
        Self {
            start: oldest_snapshot.map_or(Offset::ZERO, |id| id.offset),
            end: first_offset,
            epochs: BTreeMap::from_iter(oldest_snapshot.map(|id| (id.offset.prev(), id.epoch))),
            snapshots,
        }
    }

    /// The log start offset: the end of the snapshot that the log follows, or 0.
    pub const fn start(&self) -> Offset {
        self.start
    }

    /// The log end offset, which is exclusive.
    pub const fn end(&self) -> Offset {
        self.end
    }

    pub(crate) const fn snapshots(&self) -> &BTreeSet<OffsetAndEpoch> {
        &self.snapshots
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<Epoch> {
        self.epochs
            .range(..=offset)
            .next_back()
            .map(|(_, epoch)| *epoch)
    }

    /// Whether the log has the last record that the snapshot `id` covers, or that record lies
    /// before the log start.
    pub fn contains_end_of(&self, id: OffsetAndEpoch) -> bool {
        id.offset < self.start
            || (id.offset <= self.end && self.epoch_at(id.offset.prev()) == Some(id.epoch))
    }

    /// The oldest snapshot that ends after the log start offset. The log start can advance to this
    /// snapshot next.
    pub fn next_start_snapshot(&self) -> Option<OffsetAndEpoch> {
        let mut snapshots = self.snapshots.iter().copied();
        snapshots.find(|id| id.offset > self.start)
    }

    pub(super) fn add_batch(&mut self, batch: &Batch) {
        let base = batch.base_offset();
        let epoch = batch.epoch();
        if self.epoch_at(base) != Some(epoch) {
            self.epochs.insert(base, epoch);
        }
        self.end = batch.end_offset();
    }

    pub(super) fn add_snapshot(&mut self, id: OffsetAndEpoch) {
        self.snapshots.insert(id);
    }

    pub(super) fn start_at(&mut self, id: OffsetAndEpoch) {
        self.snapshots.retain(|snapshot_id| *snapshot_id >= id);
        self.start = id.offset;
    }
}
