//! The report of `fsck` about a directory, and the trait for the state that it replays.

use std::path::{Path, PathBuf};

use kraftd_common::Failure;
use kraftd_core::records::Record;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use crate::recovery::finding::{Finding, FindingKind, Severity};

/// The metadata that results from replaying records. It is a trait so that the checks do not depend
/// on the controller's metadata image.
pub trait State: Default {
    /// Applies the record at `offset`.
    ///
    /// # Errors
    /// When the record is invalid in the current state, which then stays unchanged.
    fn replay(&mut self, record: &Record, offset: Offset) -> Result<(), Failure>;

    /// Checks the invariants of the metadata.
    fn check(&self) -> anyhow::Result<()>;

    /// The first offset of an open metadata transaction.
    fn open_transaction(&self) -> Option<Offset>;

    /// Returns a short text for the user that says how this state differs from `other`. `None` if
    /// both would write the same snapshot.
    fn difference(&self, other: &Self) -> Option<String>;
}

/// What `fsck` found out about one checkpoint file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedCheckpoint {
    pub path: PathBuf,
    /// The snapshot id. It is offset 0 and epoch 0 for `bootstrap.checkpoint`.
    pub id: OffsetAndEpoch,
    pub bytes: u64,
    /// The number of metadata records in the checkpoint, up to the first damage.
    pub records: u64,
    /// Whether the checkpoint is complete, belongs to this log, and has a valid state.
    pub is_intact: bool,
    /// Whether replaying the log up to the checkpoint's end gives the same state.
    pub matches_log_state: bool,
}

/// The size and the offsets of the log that `fsck` has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedLog {
    pub segments: usize,
    pub bytes: u64,
    pub start: Offset,
    /// The offset after the last complete batch.
    pub end: Offset,
    pub batches: u64,
    /// The number of records in the log, including control records.
    pub records: u64,
    /// The epoch of the last batch.
    pub epoch: Option<Epoch>,
}

/// The result of `fsck` for one directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub path: PathBuf,
    /// Whether a process had locked the directory, and so may have been writing to it.
    pub in_use: bool,
    pub log: CheckedLog,
    /// The checkpoints in ascending order, with `bootstrap.checkpoint` first.
    pub checkpoints: Vec<CheckedCheckpoint>,
    /// Findings and notes in the order of the checks.
    pub findings: Vec<Finding>,
    /// The number of further findings that were dropped because `findings` was full.
    pub omitted_findings: u64,
    pub(super) worst_severity: Option<Severity>,
}

impl Report {
    /// Whether there are serious findings, and all of them are about records or feature levels of a
    /// later release.
    #[must_use]
    pub fn only_needs_newer_release(&self) -> bool {
        let mut serious_findings = self
            .findings
            .iter()
            .filter(|finding| finding.severity >= Severity::Wrong)
            .peekable();
        serious_findings.peek().is_some()
            && serious_findings.all(|finding| finding.kind == FindingKind::NewerRelease)
    }

    pub(super) fn add(&mut self, finding: Finding) {
        self.worst_severity = self.worst_severity.max(Some(finding.severity));
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        } else {
            self.omitted_findings += 1;
        }
    }

    pub(super) fn finding_count(&self) -> u64 {
        self.findings.len() as u64 + self.omitted_findings
    }

    /// Whether the file at `path` has a finding that is more severe than a note.
    pub(super) fn has_problem_with(&self, path: &Path) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|finding| finding.path == path && finding.severity > Severity::Note)
    }

    /// The severity of the worst finding, or [`Severity::Note`] if there is none.
    pub fn verdict(&self) -> Severity {
        self.worst_severity.unwrap_or(Severity::Note)
    }
}

/// The most findings that a report lists. One damaged file can cause millions.
const FINDINGS_MAX: usize = 1000;
