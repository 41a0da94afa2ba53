//! Once a quorum has committed a record after a move, every later leader has that record. No voter
//! with the directory of another run erases it.

use kraftd_core::raft::Raft;
use kraftd_core::types::{Epoch, Offset};

pub(crate) struct Invariant {
    /// The end of the log from which the move took the metadata.
    source_end: Offset,
    /// The newest record that was committed since.
    committed: Option<(Epoch, Offset)>,
}

impl Invariant {
    pub(crate) const fn after(source_end: Offset) -> Self {
        Self {
            source_end,
            committed: None,
        }
    }

    /// The story writes no snapshots, so each log of a run begins at the snapshot of that run.
    pub(crate) fn check(&mut self, node: usize, raft: &Raft) {
        if !raft.is_leader() {
            return;
        }
        if let Some((epoch, last)) = self.committed.filter(|(epoch, _)| *epoch <= raft.epoch()) {
            invariant!(
                (raft.log_start()..raft.log_end()).contains(&last) && raft.epoch_of(last) == epoch,
                "{node} leads without the committed record {last} of epoch {epoch}"
            );
        }
        let known = self.source_end.max(raft.log_start());
        if let Some(end) = raft.high_watermark().filter(|end| *end > known) {
            let last = end.prev();
            self.committed = self.committed.max(Some((raft.epoch_of(last), last)));
        }
    }
}
