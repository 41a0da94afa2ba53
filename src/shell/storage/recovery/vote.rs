//! Selects the election state of a start from `quorum-state` and its checksummed copy,
//! `kraftd-vote`.

use std::path::Path;

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::Epoch;

use super::finding::{Finding, Severity, content_or_finding};
use super::log::ScannedLog;
use crate::storage::fault::{FaultKind, Result};
use crate::storage::formats::quorum_state::{self, LOST_VOTE_ADVICE, QUORUM_STATE_FILE};
use crate::storage::formats::vote_file::{self, VOTE_FILE, VoteCopy};
use crate::storage::fs;
use crate::storage::reader::Source;

/// The name of the check that reports problems with `quorum-state`.
const CHECK: &str = "quorum-state";

/// The election state (epoch, leader and vote) that a start found in the directory.
#[derive(Debug)]
pub(crate) struct StoredVote {
    /// The content of `quorum-state`.
    pub(crate) quorum_state_file: Option<QuorumState>,
    /// The state that the node starts with, merged from `quorum-state` and `kraftd-vote`.
    pub(super) state: QuorumState,
    /// Whether a controller has run on the directory before, as one of the two files shows.
    pub(super) has_run: bool,
}

impl StoredVote {
    /// Reads both files and adds the findings about them. If they do not prove the last vote, the
    /// state records it as lost.
    pub(super) fn read(
        source: &Source,
        log: &ScannedLog,
        findings: &mut Vec<Finding>,
    ) -> Result<Self> {
        let path = source.dir.join(QUORUM_STATE_FILE);
        let read = quorum_state::read(&path);
        let exists = !matches!(read, Ok(None));
        let file = match read {
            // Damaged content does not prevent the start: either the copy has the vote, or the node
            // recovers from its loss.
            Err(fault) if fault.kind == FaultKind::Damaged && fs::is_file(&path) => {
                let mut finding = Finding::from_fault(CHECK, fault);
                finding.refusal = None;
                findings.push(finding);
                None
            }
            read => content_or_finding(findings, CHECK, read)?.flatten(),
        };

        let copy = content_or_finding(findings, "file", vote_file::read(&source.dir))?.flatten();
        let has_run = exists || copy.is_some();
        let copy = copy.unwrap_or_default();
        findings.extend(describe_copy(&source.dir.join(VOTE_FILE), &copy));

        let mut state = merge_with_copy(file.clone().unwrap_or_default(), &copy.state);
        let is_new_directory = !has_run && !source.has_records();
        if !exists && !is_new_directory {
            findings.push(describe_missing(&path, &copy));
        }

        // A node that does not know its last vote could vote twice in an epoch, so it must recover
        // first. That includes an empty directory, which may replace a lost disk.
        let outdated = check_epoch(&path, state.epoch, log);
        let is_vote_known = file.is_some() || copy.is_current;
        if is_new_directory {
            state.loss = Some(Loss::Empty);
        } else if !is_vote_known || outdated.is_some() {
            state.leader = None;
            state.voted = None;
            state.loss = Some(Loss::Vote.after(state.loss));
        }
        if is_vote_known {
            findings.extend(outdated);
        }

        Ok(Self {
            quorum_state_file: file,
            state,
            has_run,
        })
    }
}

/// Merges the state from `quorum-state` with that from `kraftd-vote`. The higher epoch wins. Within
/// an epoch a node never changes its leader or its vote, so each file can only add to the other.
fn merge_with_copy(mut file: QuorumState, copy: &QuorumState) -> QuorumState {
    if copy.epoch > file.epoch {
        file.epoch = copy.epoch;
        file.leader = None;
        file.voted = None;
    }
    if copy.epoch == file.epoch {
        // If the two files disagree, trust the copy: only it has a checksum.
        file.leader = copy.leader.or(file.leader);
        file.voted = copy.voted.or(file.voted);
    }

    // `quorum-state` has Kafka's format, which lacks these fields.
    file.loss = copy.loss;
    file.conflict = copy.conflict;
    file.history_of = copy.history_of;
    file
}

/// The finding for a `kraftd-vote` that is damaged, or records conflicting logs or an unfinished
/// recovery.
fn describe_copy(path: &Path, copy: &VoteCopy) -> Option<Finding> {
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

/// The finding for a missing `quorum-state`. It is only a note if `kraftd-vote` is current.
fn describe_missing(path: &Path, copy: &VoteCopy) -> Finding {
    let path_text = path.display();
    if copy.is_current {
        let what = format!("{path_text} is missing; the next start restores it from {VOTE_FILE}.");
        return Finding::note(CHECK, path, what);
    }
    let what = format!("{path_text} is missing, so the last vote of this node is unknown.");
    Finding::new(Severity::Wrong, CHECK, path, what).with_advice(LOST_VOTE_ADVICE)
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
    let finding = Finding::new(Severity::Wrong, CHECK, path, what);

    // No checksum covers the epoch of a batch, but a second batch confirms it. Without one, the log
    // itself may be damaged.
    let is_epoch_confirmed = log
        .last_data_batch
        .is_some_and(|(newest, _)| newest == epoch);
    if is_epoch_confirmed {
        Some(finding.with_advice(LOST_VOTE_ADVICE))
    } else {
        Some(finding.repairable())
    }
}
