//! What retention, DeleteRecords, compaction, crashes and operators do to the files of a replica.
//! The messages stay in the model, so that the invariants can read them.

use std::collections::BTreeSet;

#[derive(Clone, Debug, Default)]
pub(crate) struct Wear {
    pub start: usize,
    /// The messages below this offset are older than the retention time.
    pub expired: usize,
    /// Compaction has removed the messages below this offset.
    pub cleaned: usize,
    pub is_compacted: bool,
    /// See [`kraftd_harness::true_log::Entry::is_unseen`].
    pub unseen: BTreeSet<usize>,
    /// The offsets that a crash has lost, although it kept later ones.
    pub missing: BTreeSet<usize>,
    /// After a crash: the stored high watermark.
    pub checkpoint: Option<usize>,
}

impl Wear {
    /// The replica has copied the leader's log from `offset` on.
    pub(super) fn follow(&mut self, leader: &Self, offset: usize) {
        self.unseen.extend(offset..leader.cleaned);
        self.missing.extend(leader.missing.range(offset..));
        self.start = self.start.max(leader.start);
        self.expired = self.expired.max(leader.expired);
        self.cleaned = self.cleaned.max(leader.cleaned);
        self.is_compacted |= leader.is_compacted;
        self.checkpoint = None;
    }

    pub(super) fn truncate(&mut self, end: usize) {
        self.unseen.split_off(&end);
        self.missing.split_off(&end);
        (self.start, self.cleaned) = (self.start.min(end), self.cleaned.min(end));
        self.expired = self.expired.min(end);
        self.checkpoint = self.checkpoint.map(|stored| stored.min(end));
    }
}
