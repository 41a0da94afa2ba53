//! What the check of a directory needs and finds.

use std::path::{Path, PathBuf};

use kraftd_common::Failure;
use kraftd_core::records::Record;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use crate::storage::recovery::finding::{Finding, FindingKind, Severity};

/// The state that records lead to. This module may not import the image.
pub trait State: Default {
    /// Applies the record at `offset`.
    ///
    /// # Errors
    /// Why the record is invalid there; the state is then unchanged.
    fn replay(&mut self, record: &Record, offset: Offset) -> Result<(), Failure>;

    /// Checks the invariants.
    fn check(&self) -> anyhow::Result<()>;

    /// The first offset of an open metadata transaction.
    fn open_transaction(&self) -> Option<Offset>;

    /// What differs from `other`, in one phrase; `None` if both would write the same snapshot.
    fn difference(&self, other: &Self) -> Option<String>;
}

/// A checkpoint that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedCheckpoint {
    pub path: PathBuf,
    /// Its id; 0-0 for `bootstrap.checkpoint`.
    pub id: OffsetAndEpoch,
    pub bytes: u64,
    /// Metadata records in it, up to the first damage.
    pub records: u64,
    /// It is complete, belongs to this log and has a valid state.
    pub sound: bool,
    /// The log leads to the same state.
    pub equals_log: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedLog {
    pub segments: usize,
    pub bytes: u64,
    pub start: Offset,
    /// The offset after the last complete batch.
    pub end: Offset,
    pub batches: u64,
    /// Records in them, control records included.
    pub records: u64,
    pub epoch: Option<Epoch>,
}

/// The result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub path: PathBuf,
    pub in_use: bool,
    pub log: CheckedLog,
    /// The checkpoints, ascending, `bootstrap.checkpoint` first.
    pub checkpoints: Vec<CheckedCheckpoint>,
    /// Findings and notes in the order of the checks.
    pub findings: Vec<Finding>,
    /// Findings above the limit, which are only counted.
    pub left_out: u64,
    pub(super) worst: Option<Severity>,
}

impl Report {
    /// Whether the only obstacles are records or feature levels of a later release.
    #[must_use]
    pub fn is_only_newer(&self) -> bool {
        let mut grave = self
            .findings
            .iter()
            .filter(|found| found.severity >= Severity::Wrong)
            .peekable();
        grave.peek().is_some() && grave.all(|found| found.kind == FindingKind::NewerRelease)
    }

    pub(super) fn add(&mut self, finding: Finding) {
        self.worst = self.worst.max(Some(finding.severity));
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        } else {
            self.left_out += 1;
        }
    }

    pub(super) fn total(&self) -> u64 {
        self.findings.len() as u64 + self.left_out
    }

    /// Whether something is wrong with the file.
    pub(super) fn is_wrong(&self, path: &Path) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|it| it.path == path && it.severity > Severity::Note)
    }

    /// The worst finding; [`Severity::Note`] without any.
    pub fn verdict(&self) -> Severity {
        self.worst.unwrap_or(Severity::Note)
    }
}

/// One damaged file can cause millions of findings.
const FINDINGS_MAX: usize = 1000;
