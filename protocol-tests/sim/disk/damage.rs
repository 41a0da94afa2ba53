//! Loss of completed writes. Each damage leaves the disk as `kraftd::storage` leaves it after the
//! next start has found the damage.

use kraftd::raft::{Loss, QuorumState};
use kraftd::types::{Offset, SplitMix};

use super::Disk;

impl Disk {
    /// What the node has to recover from.
    pub(crate) fn loss(&self) -> Option<Loss> {
        self.quorum_state.as_ref()?.loss
    }

    pub(crate) fn mark(&mut self, loss: Loss) {
        let state = self.quorum_state.get_or_insert_default();
        state.loss = Some(loss.after(state.loss));
    }

    /// Damages a batch after the newest snapshot. Later batches may show where the log ended.
    pub(crate) fn rot(&mut self, rng: &mut SplitMix) {
        let from = self.newest().map_or(Offset::ZERO, |(id, _)| id.offset);
        let starts = self.durable.batches().map(|batch| batch.first);
        let starts: Vec<Offset> = starts.filter(|first| *first >= from).collect();
        let at = rng.below(starts.len() as u64) as usize;
        let (Some(end), Some(state)) = (starts.get(at), &self.quorum_state) else {
            return;
        };
        self.mark(match rng.below(2) {
            0 => Loss::Records(self.durable.last_epoch(), self.durable.end()),
            _ => Loss::Records(state.epoch, Loss::END_UNKNOWN),
        });
        self.commit = None;
        self.durable.truncate(*end);
        self.recover();
    }

    /// Both copies of the vote are lost.
    pub(crate) fn lose_vote(&mut self) {
        self.quorum_state = Some(QuorumState {
            loss: Some(Loss::Vote.after(self.loss())),
            ..QuorumState::default()
        });
    }

    /// Deletes everything but what `format` wrote.
    pub(crate) fn wipe(&mut self, loss: Loss) {
        *self = Self {
            bootstrap: self.bootstrap.take(),
            ..Self::default()
        };
        self.mark(loss);
    }

    /// Whether it has stored that records after `end` are committed.
    pub(crate) fn knows_commit_after(&self, end: Offset) -> bool {
        let commits = [self.commit, self.commit_submitted].into_iter().flatten();
        commits.map(|it| it.offset).any(|it| it > end) || self.has_snapshot_after(end)
    }

    pub(crate) fn has_snapshot_after(&self, end: Offset) -> bool {
        self.newest().is_some_and(|(id, _)| id.offset > end)
    }

    pub(crate) fn forget_commit_after(&mut self, end: Offset) {
        self.commit.take_if(|it| it.offset > end);
    }

    /// A backup of the stopped node.
    pub(crate) fn copy(&self) -> Self {
        let mut copy = self.clone();
        copy.queue.clear();
        copy.busy = 0;
        copy.recover();
        copy.mark(Loss::Copied);
        copy
    }
}
