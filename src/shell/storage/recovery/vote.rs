//! Selects the election state of a start from `quorum-state` and its second copy.

use std::path::Path;

use kraftd_core::raft::{Loss, QuorumState};
use kraftd_core::types::Epoch;

use super::finding::{Finding, Severity, valid};
use super::log::FoundLog;
use crate::storage::fault::{FaultKind, Result};
use crate::storage::formats::quorum_state::{self, LOST_VOTE, QUORUM_STATE_FILE};
use crate::storage::formats::vote_file::{self, VOTE_FILE, VoteCopy};
use crate::storage::fs;
use crate::storage::reader::Source;

/// The name of the check.
const CHECK: &str = "quorum-state";

/// The election state in the directory.
#[derive(Debug)]
pub(crate) struct FoundVote {
    /// The content of `quorum-state`.
    pub(crate) file: Option<QuorumState>,
    /// The state to start with.
    pub(super) state: QuorumState,
    /// Whether a process has run on the directory.
    pub(super) has_run: bool,
}

impl FoundVote {
    pub(super) fn read(
        source: &Source,
        log: &FoundLog,
        findings: &mut Vec<Finding>,
    ) -> Result<Self> {
        let path = source.dir.join(QUORUM_STATE_FILE);
        let read = quorum_state::read(&path);
        let exists = !matches!(read, Ok(None));
        let file = match read {
            Err(fault) if fault.kind == FaultKind::Damaged && fs::is_file(&path) => {
                let mut finding = Finding::from_fault(CHECK, fault);
                finding.refusal = None;
                findings.push(finding);
                None
            }
            read => valid(findings, CHECK, read)?.flatten(),
        };
        let copy = valid(findings, "file", vote_file::read(&source.dir))?.flatten();
        let has_run = exists || copy.is_some();
        let copy = copy.unwrap_or_default();
        findings.extend(describe_copy(&source.dir.join(VOTE_FILE), &copy));
        let mut state = newer(file.clone().unwrap_or_default(), &copy.state);
        let is_new = !has_run && !source.has_records();
        if !exists && !is_new {
            findings.push(describe_missing(&path, &copy));
        }
        let outdated = check_epoch(&path, state.epoch, log);
        let is_known = file.is_some() || copy.is_current;
        if is_new {
            state.loss = Some(Loss::Empty);
        } else if !is_known || outdated.is_some() {
            (state.leader, state.voted) = (None, None);
            state.loss = Some(Loss::Vote.after(state.loss));
        }
        findings.extend(outdated.filter(|_| is_known));
        Ok(Self {
            file,
            state,
            has_run,
        })
    }
}

/// Within an epoch, a node never changes its leader or its vote.
fn newer(mut file: QuorumState, copy: &QuorumState) -> QuorumState {
    if copy.epoch > file.epoch {
        (file.epoch, file.leader, file.voted) = (copy.epoch, None, None);
    }
    if copy.epoch == file.epoch {
        // Only the copy has a checksum.
        file.leader = copy.leader.or(file.leader);
        file.voted = copy.voted.or(file.voted);
    }
    (file.loss, file.conflict, file.history_of) = (copy.loss, copy.conflict, copy.history_of);
    file
}

fn describe_copy(path: &Path, copy: &VoteCopy) -> Option<Finding> {
    let shown = path.display();
    if copy.is_damaged {
        let what = format!("{shown} is damaged: neither of its two slots is valid.");
        return Some(Finding::new(Severity::Wrong, "vote-copy", path, what).advise(LOST_VOTE));
    }
    if let Some(split) = copy.state.conflict.filter(|it| it.kept.is_none()) {
        let what = format!("{split}, as {shown} records.");
        let advice = "Do not start the Java controller on the directory. `kraftd quorum` shows \
                      what to do.";
        return Some(Finding::new(Severity::Wrong, "vote-copy", path, what).advise(advice));
    }
    // A copied directory is not a finding: operators often run `fsck` on copies.
    let loss = copy.state.loss;
    let loss = loss.filter(|loss| !matches!(loss, Loss::Empty | Loss::Copied))?;
    let what = format!("{shown} says that this node has not finished its recovery: {loss}.");
    let advice = "Do not start the Java controller on the directory before kraftd has finished the \
        recovery.";
    Some(Finding::note("vote-copy", path, what).advise(advice))
}

fn describe_missing(path: &Path, copy: &VoteCopy) -> Finding {
    let shown = path.display();
    if copy.is_current {
        let what = format!("{shown} is missing; the next start restores it from {VOTE_FILE}.");
        return Finding::note(CHECK, path, what);
    }
    let what = format!("{shown} is missing, so the last vote of this node is unknown.");
    Finding::new(Severity::Wrong, CHECK, path, what).advise(LOST_VOTE)
}

/// A state that is older than the log does not have the last vote.
fn check_epoch(path: &Path, known: Epoch, log: &FoundLog) -> Option<Finding> {
    let &(epoch, start) = log.epochs.last().filter(|(epoch, _)| *epoch > known)?;
    let what = format!(
        "{} has epoch {known}, but the log has epoch {epoch} from offset {start} on: the file is \
         an old copy, or the epoch in the log is damaged.",
        path.display(),
    );
    let finding = Finding::new(Severity::Wrong, CHECK, path, what);
    // No checksum covers the epoch of a batch, but a second batch confirms it.
    Some(
        match log.newest.is_some_and(|(newest, _)| newest == epoch) {
            true => finding.advise(LOST_VOTE),
            false => finding.repairable(),
        },
    )
}
