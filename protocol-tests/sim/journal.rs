//! A log of batches with a running hash: two logs with the same hash at an offset are equal up to
//! there.

use std::sync::Arc;

use kraftd::types::{Epoch, Offset, OffsetAndEpoch};

use crate::codec::{Batch, mix};

pub(crate) const NOTHING: u64 = 0x6b72_6166;

/// Size of a record in reads.
const RECORD_BYTES: usize = 50;

#[derive(Clone, Debug)]
pub(crate) struct Journal {
    base: Offset,
    base_chain: u64,
    base_epoch: Epoch,
    batches: Vec<(Arc<Batch>, u64)>,
}

impl Default for Journal {
    fn default() -> Self {
        Self::new(OffsetAndEpoch::default(), NOTHING)
    }
}

impl Journal {
    /// An empty log after `id`; `chain` is the hash up to there.
    pub(crate) fn new(id: OffsetAndEpoch, chain: u64) -> Self {
        Self {
            base: id.offset,
            base_chain: chain,
            base_epoch: id.epoch,
            batches: Vec::new(),
        }
    }

    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    pub(crate) fn end(&self) -> Offset {
        self.batches
            .last()
            .map_or(self.base, |(batch, _)| batch.end)
    }

    pub(crate) fn last_epoch(&self) -> Epoch {
        self.batches
            .last()
            .map_or(self.base_epoch, |(batch, _)| batch.epoch)
    }

    /// As votes compare it.
    pub(crate) fn position(&self) -> (Epoch, Offset) {
        (self.last_epoch(), self.end())
    }

    pub(crate) fn chain(&self) -> u64 {
        self.batches
            .last()
            .map_or(self.base_chain, |(_, chain)| *chain)
    }

    pub(crate) fn batches(&self) -> impl DoubleEndedIterator<Item = &Arc<Batch>> {
        self.batches.iter().map(|(batch, _)| batch)
    }

    /// Appends a batch; returns the hash up to its end.
    pub(crate) fn push(&mut self, batch: Arc<Batch>) -> u64 {
        assert_eq!(batch.first, self.end(), "append after a gap");
        let chain = mix(self.chain(), batch.hash);
        self.batches.push((batch, chain));
        chain
    }

    /// The number of batches that end at or below `offset`.
    fn below(&self, offset: Offset) -> usize {
        self.batches
            .partition_point(|(batch, _)| batch.end <= offset)
    }

    /// `end` is the end of a batch.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.batches.truncate(self.below(end));
        assert_eq!(self.end(), end, "truncation inside a batch");
    }

    /// Deletes whole batches below `floor`.
    pub(crate) fn drop_below(&mut self, floor: Offset) {
        let gone = self.below(floor);
        if let Some((batch, chain)) = gone.checked_sub(1).and_then(|at| self.batches.get(at)) {
            (self.base, self.base_chain, self.base_epoch) = (batch.end, *chain, batch.epoch);
            self.batches.drain(..gone);
        }
    }

    /// The hash up to `offset`; `None` if no batch ends there.
    pub(crate) fn chain_at(&self, offset: Offset) -> Option<u64> {
        if offset == self.base {
            return Some(self.base_chain);
        }
        let at = self.below(offset).checked_sub(1)?;
        let (batch, chain) = self.batches.get(at)?;
        (batch.end == offset).then_some(*chain)
    }

    pub(crate) fn epoch_below(&self, offset: Offset) -> Option<Epoch> {
        match self.below(offset).checked_sub(1) {
            Some(at) => self.batches.get(at).map(|(batch, _)| batch.epoch),
            None => (offset == self.base).then_some(self.base_epoch),
        }
    }

    /// Whole batches from the one with the record `from`, up to `until` (exclusive) and about
    /// `bytes`, but at least one.
    pub(crate) fn read(&self, from: Offset, until: Offset, bytes: usize) -> Vec<Arc<Batch>> {
        let mut left = bytes;
        let mut found = Vec::new();
        for (batch, _) in &self.batches[self.below(from)..] {
            let size = (batch.end.0 - batch.first.0) as usize * RECORD_BYTES;
            if batch.first >= until || from < self.base || (!found.is_empty() && size > left) {
                break;
            }
            left = left.saturating_sub(size);
            found.push(batch.clone());
        }
        found
    }

    pub(crate) fn range(&self, from: Offset, until: Offset) -> &[(Arc<Batch>, u64)] {
        let (first, end) = (self.below(from), self.below(until));
        &self.batches[first.min(end)..end]
    }
}
