//! Which records and snapshots a copy has.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

/// The default is an empty log at offset 0.
#[derive(Debug, Default)]
pub struct Extent {
    start: Offset,
    end: Offset,
    /// The first offset of each epoch.
    epochs: BTreeMap<Offset, Epoch>,
    snapshots: BTreeSet<OffsetAndEpoch>,
}

impl Extent {
    /// A log whose batches begin at `first`. From 0 on it needs no snapshot, else the oldest one.
    pub(super) fn new(first: Offset, snapshots: BTreeSet<OffsetAndEpoch>) -> Self {
        let oldest = snapshots.first().filter(|_| first > Offset::ZERO);
        Self {
            start: oldest.map_or(Offset::ZERO, |it| it.offset),
            end: first,
            epochs: BTreeMap::from_iter(oldest.map(|it| (it.offset.prev(), it.epoch))),
            snapshots,
        }
    }

    /// The end of the snapshot that the log follows, or 0.
    pub const fn start(&self) -> Offset {
        self.start
    }

    /// Exclusive.
    pub const fn end(&self) -> Offset {
        self.end
    }

    pub(crate) const fn snapshots(&self) -> &BTreeSet<OffsetAndEpoch> {
        &self.snapshots
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<Epoch> {
        self.epochs.range(..=offset).next_back().map(|it| *it.1)
    }

    /// Whether the log has the record before this end, or once had it.
    pub fn has(&self, id: OffsetAndEpoch) -> bool {
        id.offset < self.start
            || (id.offset <= self.end && self.epoch_at(id.offset.prev()) == Some(id.epoch))
    }

    /// The oldest snapshot before which records can be deleted.
    pub fn next_start(&self) -> Option<OffsetAndEpoch> {
        let mut snapshots = self.snapshots.iter().copied();
        snapshots.find(|it| it.offset > self.start)
    }

    pub(super) fn add_batch(&mut self, batch: &Batch) {
        let (base, epoch) = (batch.base_offset(), batch.epoch());
        if self.epoch_at(base) != Some(epoch) {
            self.epochs.insert(base, epoch);
        }
        self.end = batch.end_offset();
    }

    pub(super) fn add_snapshot(&mut self, id: OffsetAndEpoch) {
        self.snapshots.insert(id);
    }

    pub(super) fn start_at(&mut self, id: OffsetAndEpoch) {
        self.snapshots.retain(|it| *it >= id);
        self.start = id.offset;
    }
}
