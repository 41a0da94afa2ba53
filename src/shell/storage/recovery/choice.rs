//! Carries out the operator's choice between two histories.
//!
//! The mark names the choice only after the other log is set aside. So a start after a crash in
//! between either repeats the work, or is frozen as before.

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::conflict::{Choice, HistoryConflict};
use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::{Plan, aside};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::formats::vote_file::VoteFile;
use crate::storage::fs::File;
use crate::storage::log::segment::log_path;

impl Plan {
    /// Returns whether the directory has changed.
    pub(super) fn choose(&self, choice: Choice) -> Result<bool> {
        let old = &self.vote.state;
        let is_open = |split: &HistoryConflict| split.choices().contains(&choice);
        let waits = |split: &HistoryConflict| split.awaits_choice();
        let Some(split) = old.conflict.filter(waits).filter(is_open) else {
            match old.conflict.filter(waits).map(HistoryConflict::choices) {
                Some([first, second]) => tracing::warn!(
                    "--keep-history {choice} has no effect: this node is waiting for a choice \
                     between {first} and {second}. Use a value from `kraftd quorum`"
                ),
                None => tracing::info!(
                    "--keep-history {choice} has no effect: this node has no conflicting metadata \
                     logs to choose between"
                ),
            }
            return Ok(false);
        };
        self.make_durable()?;
        let loss = match [self.node_id, old.history_of].contains(&Some(choice.node)) {
            true => Loss::Copied.after(old.loss),
            false => self.set_log_aside()?,
        };
        let state = QuorumState {
            // The epoch of the proof may have two leaders.
            epoch: old.epoch.max(split.epoch).next(),
            loss: Some(loss),
            conflict: Some(HistoryConflict {
                kept: Some(choice.node),
                ..split
            }),
            ..QuorumState::default()
        };
        VoteFile::create(&self.source.dir, &state)?;
        tracing::warn!(
            "As requested, this node keeps the metadata log of voter {}",
            choice.node
        );
        Ok(true)
    }

    fn set_log_aside(&self) -> Result<Loss> {
        let (dir, loss) = (&self.source.dir, Loss::VoteAndRecords);
        self.record_loss(loss)?;
        // A start deletes a file with this name.
        let empty = log_path(dir, Offset::ZERO).with_extension("repair.deleted");
        File::create(&empty).context("create", &empty)?;
        let number = aside::free_number(dir);
        let kept = aside::path(dir, number);
        aside::keep_in(&kept, &self.damaged_files(OffsetAndEpoch::BOOTSTRAP))?;
        aside::replace_with(dir, number, &empty, Offset::ZERO)?;
        tracing::warn!(
            "Moved the log of this node to {}; delete it when you no longer need it",
            kept.display()
        );
        Ok(loss)
    }
}
