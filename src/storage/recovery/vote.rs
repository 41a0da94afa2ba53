//! Selects the election state of a start from `quorum-state` and its checksummed copy,
//! `kraftd-vote`.

use std::path::Path;

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::Epoch;

use super::finding::{Finding, Severity, content_or_finding};
use super::log::ScannedLog;
use crate::fault::{FaultKind, Result};
use crate::formats::held_file;
use crate::formats::quorum_state::{self, LOST_VOTE_ADVICE, QUORUM_STATE_FILE};
use crate::formats::vote_file::{self, VOTE_FILE, VoteCopy};
use crate::fs;
use crate::reader::Source;

/// The name of the check that reports problems with `quorum-state`.
const QUORUM_STATE_CHECK: &str = "quorum-state";

/// The election state (epoch, leader and vote) that a start found in the directory.
#[derive(Debug)]
pub(crate) struct StoredVote {
    /// The content of `quorum-state`.
    pub(crate) quorum_state_file: Option<QuorumState>,
    /// The state that the node starts with, merged from `quorum-state` and `kraftd-vote`.
    pub(crate) state: QuorumState,
    /// Whether a controller has run on the directory before: `quorum-state` or `kraftd-vote`
    /// exists.
    pub(super) has_run: bool,
}

impl StoredVote {
    /// Reads `quorum-state` and `kraftd-vote`, and adds the findings about them. If the node's last
    /// vote cannot be known from them, the returned state marks the vote as lost.
    pub(super) fn read(
        source: &Source,
        log: &ScannedLog,
        findings: &mut Vec<Finding>,
    ) -> Result<Self> {
        let path = source.dir.join(QUORUM_STATE_FILE);
        let read_result = quorum_state::read(&path);
        let file_exists = !matches!(read_result, Ok(None));
        let file_state = match read_result {
            // A damaged `quorum-state` does not prevent the start. Either `kraftd-vote` has the
            // vote, or the node recovers from having lost it.
            Err(fault) if fault.kind == FaultKind::Damaged && fs::is_file(&path) => {
                let mut finding = Finding::from_fault(QUORUM_STATE_CHECK, fault);
                finding.refusal = None;
                findings.push(finding);
                None
            }
            read_result => content_or_finding(findings, QUORUM_STATE_CHECK, read_result)?.flatten(),
        };

        let vote_copy =
            content_or_finding(findings, "file", vote_file::read(&source.dir))?.flatten();
        let has_run = file_exists || vote_copy.is_some();
        let vote_copy = vote_copy.unwrap_or_default();
        findings.extend(vote_file_finding(&source.dir.join(VOTE_FILE), &vote_copy));

        let mut state = merge_with_copy(file_state.clone().unwrap_or_default(), &vote_copy.state);
        let is_new_directory = !has_run && !source.has_records();
        if !file_exists && !is_new_directory {
            findings.push(missing_quorum_state_finding(&path, &vote_copy));
        }

        // A node that does not know its last vote could vote twice in an epoch, so it must recover
        // first. That includes an empty directory, which may replace a lost disk.
        let old_epoch_finding = check_epoch(&path, state.epoch, log);
        let is_vote_known = file_state.is_some() || vote_copy.is_current;
        if is_new_directory {
            state.loss = Some(Loss::Empty);
        } else if !is_vote_known || old_epoch_finding.is_some() {
            state.leader = None;
            state.voted = None;
            state.loss = Some(Loss::Vote.after(state.loss));
        }
        if is_vote_known {
            findings.extend(old_epoch_finding);
        }

        let proven_losses = content_or_finding(findings, "file", held_file::read(&source.dir))?;
        state.proven_losses = proven_losses.unwrap_or_default();

        Ok(Self {
            quorum_state_file: file_state,
            state,
            has_run,
        })
    }
}

/// Merges the state from `quorum-state` (`file_state`) with the state from `kraftd-vote`
/// (`copy_state`). The higher epoch wins. Within an epoch a node never changes its leader or its
/// vote, so a value that one file lacks is taken from the other.
fn merge_with_copy(mut file_state: QuorumState, copy_state: &QuorumState) -> QuorumState {
    if copy_state.epoch > file_state.epoch {
        file_state.epoch = copy_state.epoch;
        file_state.leader = None;
        file_state.voted = None;
    }
    if copy_state.epoch == file_state.epoch {
        // If the two files disagree, trust `kraftd-vote`, because only that file has a checksum.
        file_state.leader = copy_state.leader.or(file_state.leader);
        file_state.voted = copy_state.voted.or(file_state.voted);
    }

    // `quorum-state` has Kafka's format, which lacks these fields.
    file_state.loss = copy_state.loss;
    file_state.conflict = copy_state.conflict;
    file_state.history_of = copy_state.history_of;
    file_state
}

/// The finding for a `kraftd-vote` that is damaged, or records conflicting logs or an unfinished
/// recovery.
fn vote_file_finding(path: &Path, copy: &VoteCopy) -> Option<Finding> {
    let path_text = path.display();
    if copy.is_damaged {
        let what = format!("{path_text} is damaged: neither of its two slots is valid.");
        return Some(
            Finding::new(Severity::Wrong, "vote-copy", path, what).with_advice(LOST_VOTE_ADVICE),
        );
    }

    if let Some(conflict) = copy
        .state
        .conflict
        .filter(|conflict| conflict.kept.is_none())
    {
        let what = format!("{conflict}, as {path_text} records.");
        let advice = "Do not start the Java controller on the directory. `kraftd quorum` shows \
                      what to do.";
        return Some(Finding::new(Severity::Wrong, "vote-copy", path, what).with_advice(advice));
    }

    // A copied directory is not a finding: operators often run `fsck` on copies.
    let loss = copy.state.loss;
    let loss = loss.filter(|loss| !matches!(loss, Loss::Empty | Loss::Copied))?;
    let what = format!("{path_text} says that this node has not finished its recovery: {loss}.");
    let advice = "Do not start the Java controller on the directory before kraftd has finished the \
        recovery.";
    Some(Finding::note("vote-copy", path, what).with_advice(advice))
}

/// The finding for a missing `quorum-state`. It is only a note if `kraftd-vote` is known to have
/// the last vote.
fn missing_quorum_state_finding(path: &Path, copy: &VoteCopy) -> Finding {
    let path_text = path.display();
    if copy.is_current {
        let what = format!("{path_text} is missing; the next start restores it from {VOTE_FILE}.");
        return Finding::note(QUORUM_STATE_CHECK, path, what);
    }
    let what = format!("{path_text} is missing, so the last vote of this node is unknown.");
    Finding::new(Severity::Wrong, QUORUM_STATE_CHECK, path, what).with_advice(LOST_VOTE_ADVICE)
}

/// Reports an election state whose epoch is older than the log's. Such a state lacks the last vote.
fn check_epoch(path: &Path, state_epoch: Epoch, log: &ScannedLog) -> Option<Finding> {
    let &(epoch, start) = log
        .epochs
        .last()
        .filter(|(epoch, _)| *epoch > state_epoch)?;
    let what = format!(
        "{} has epoch {state_epoch}, but the log has epoch {epoch} from offset {start} on: the \
         file is an old copy, or the epoch in the log is damaged.",
        path.display(),
    );
    let finding = Finding::new(Severity::Wrong, QUORUM_STATE_CHECK, path, what);

    // The checksum of a batch does not cover its epoch. Trust the log's last epoch only if a data
    // batch has it too, after the LeaderChange batch. Otherwise the log itself may be damaged.
    let is_epoch_confirmed = log
        .last_data_batch
        .is_some_and(|(data_epoch, _)| data_epoch == epoch);
    if is_epoch_confirmed {
        Some(finding.with_advice(LOST_VOTE_ADVICE))
    } else {
        Some(finding.repairable())
    }
}
