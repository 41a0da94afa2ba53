//! A log as the invariants see it: the end and the epoch of each batch. Two logs with the same end
//! in the same epoch are equal up to there (`invariants/log_matching.rs`).

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    base: OffsetAndEpoch,
    ends: Vec<OffsetAndEpoch>,
}

impl Journal {
    /// An empty log after `base`.
    pub(crate) fn new(base: OffsetAndEpoch) -> Self {
        let ends = Vec::new();
        Self { base, ends }
    }

    pub(crate) fn base(&self) -> Offset {
        self.base.offset
    }

    pub(crate) fn last(&self) -> OffsetAndEpoch {
        self.ends.last().copied().unwrap_or(self.base)
    }

    pub(crate) fn end(&self) -> Offset {
        self.last().offset
    }

    /// As votes compare it.
    pub(crate) fn position(&self) -> (Epoch, Offset) {
        (self.last().epoch, self.end())
    }

    /// The base, then the end of each batch.
    pub(crate) fn ends(&self) -> impl DoubleEndedIterator<Item = OffsetAndEpoch> {
        std::iter::once(self.base).chain(self.ends.iter().copied())
    }

    pub(crate) fn push(&mut self, end: OffsetAndEpoch) {
        self.ends.push(end);
    }

    /// The number of batches that end at or below `offset`.
    fn below(&self, offset: Offset) -> usize {
        self.ends.partition_point(|end| end.offset <= offset)
    }

    /// `end` is the end of a batch.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.ends.truncate(self.below(end));
        assert_eq!(self.end(), end, "truncation inside a batch");
    }

    /// The epoch of the batch that ends at `offset`.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<Epoch> {
        let at = self.below(offset).checked_sub(1);
        let end = at.map_or(self.base, |at| self.ends[at]);
        (end.offset == offset).then_some(end.epoch)
    }

    pub(crate) fn has(&self, end: OffsetAndEpoch) -> bool {
        self.epoch_at(end.offset) == Some(end.epoch)
    }

    /// The batches that end after `from` and not after `until`.
    pub(crate) fn range(&self, from: Offset, until: Offset) -> &[OffsetAndEpoch] {
        let (first, end) = (self.below(from), self.below(until));
        &self.ends[first.min(end)..end]
    }
}
