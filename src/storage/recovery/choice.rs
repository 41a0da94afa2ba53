//! Carries out the operator's choice between two conflicting metadata logs (`--keep-history`).
//!
//! `kraftd-vote` records the choice only after the rejected log is moved aside. After a crash
//! between the two, the next start repeats the work if it gets the option again, and otherwise
//! stays halted.

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::conflict::{Choice, HistoryConflict};
use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::{RecoveryPlan, aside};
use crate::fault::{IoContext as _, Result};
use crate::formats::vote_file::VoteFile;
use crate::fs::File;
use crate::log::segment::log_path;

impl RecoveryPlan {
    /// Applies the operator's `--keep-history` choice, if this node is halted until one of two
    /// conflicting logs is chosen. Returns whether the directory has changed.
    pub(super) fn apply_history_choice(&self, choice: Choice) -> Result<bool> {
        let old_state = &self.vote.state;
        let open_conflict = old_state
            .conflict
            .filter(|conflict| conflict.awaits_choice());
        let Some(conflict) = open_conflict.filter(|conflict| conflict.choices().contains(&choice))
        else {
            match open_conflict.map(HistoryConflict::choices) {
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

        // A node that has the chosen log keeps it, but may vote only after the same recovery as a
        // node restored from a backup. Any other node drops its log and must fetch the chosen log.
        self.make_durable()?;
        let has_chosen_log = [self.node_id, old_state.history_of].contains(&Some(choice.node));
        let loss = if has_chosen_log {
            Loss::Copied.after(old_state.loss)
        } else {
            self.set_log_aside()?
        };

        let state = QuorumState {
            // The epoch in which the conflict was found may have had two leaders, so move on to a
            // higher epoch.
            epoch: old_state.epoch.max(conflict.epoch).next(),
            loss: Some(loss),
            conflict: Some(HistoryConflict {
                kept: Some(choice.node),
                ..conflict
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

    /// Moves the whole log to `damaged-N` and replaces it with an empty one. Returns the loss that
    /// it recorded.
    fn set_log_aside(&self) -> Result<Loss> {
        let dir = &self.source.dir;
        let loss = Loss::VoteAndRecords;
        self.record_loss(loss)?;

        // The name ends with `.deleted`, so if the process crashes here, the next start deletes the
        // file.
        let empty_segment = log_path(dir, Offset::ZERO).with_extension("repair.deleted");
        File::create(&empty_segment).context("create", &empty_segment)?;

        let number = aside::first_unused_number(dir);
        let aside_dir = aside::path(dir, number);
        aside::link_or_copy_into(&aside_dir, &self.damaged_files(OffsetAndEpoch::BOOTSTRAP))?;
        aside::replace_with(dir, number, &empty_segment, Offset::ZERO)?;
        tracing::warn!(
            "Moved the log of this node to {}; delete it when you no longer need it",
            aside_dir.display()
        );
        Ok(loss)
    }
}
