//! What is wrong with a metadata directory. A start refuses it for some findings and logs others;
//! `fsck` prints all of them.

use std::path::{Path, PathBuf};

use kraftd_core::types::Offset;

use crate::storage::fault::{FaultKind, Result, StorageFault};

/// What to do about damage that a start must not repair.
pub const RESTORE: &str = "Restore the directory from a valid copy. Or, if the other voters are a \
    majority without this node, move the directory away and let this node fetch everything from \
    them.";

/// What to do about damage that other voters can repair.
const FETCH_AGAIN: &str = "If there are other voters, kraftd fetches the records from them at the \
    next start. Otherwise restore the directory from a valid copy, or start with --accept-lost-log \
    to continue with the metadata before the damage.";

/// What to do about content with a valid checksum.
pub(crate) const AS_WRITTEN: &str = "The checksum is valid, so the process that wrote the data has \
    a bug: keep a copy of the directory. Then restore the directory from a backup, or let the node \
    fetch everything from the other voters.";

/// The severity of a finding. Ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing has to be done.
    Note,
    /// A crash left it: the next start repairs it, and nothing that was acknowledged is lost.
    Torn,
    /// A file is missing, invalid or contradicts another one.
    Wrong,
    /// Bytes of the log or of a checkpoint are damaged or missing.
    Rot,
}

/// Whether a finding describes the files, or a limit of this release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindingKind {
    /// The state of the files, as far as the severity says.
    Files,
    /// A record or feature level of a later release, which is no damage.
    NewerRelease,
}

/// One thing that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub severity: Severity,
    /// The name of the rule. Scripts may depend on it.
    pub check: &'static str,
    pub path: PathBuf,
    /// The position in the file, in bytes.
    pub position: Option<u64>,
    /// The offset in the log, or of the record in a checkpoint.
    pub offset: Option<Offset>,
    /// One sentence that names the file and the place.
    pub what: String,
    pub advice: String,
    /// `what` is the message of an error, which already ends with `advice`.
    pub(crate) is_advice_in_what: bool,
    /// The kind of error if a start refuses the directory because of this.
    pub refusal: Option<FaultKind>,
    /// The leader can replace what is damaged, so only a node without other voters refuses it.
    pub is_repairable: bool,
    /// The remedies in `advice` include `--accept-lost-log`.
    pub offers_loss: bool,
}

impl Finding {
    pub(crate) fn new(
        severity: Severity,
        check: &'static str,
        path: &Path,
        what: impl Into<String>,
    ) -> Self {
        Self {
            kind: FindingKind::Files,
            severity,
            check,
            path: path.to_path_buf(),
            position: None,
            offset: None,
            what: what.into(),
            advice: String::new(),
            is_advice_in_what: false,
            refusal: None,
            is_repairable: false,
            offers_loss: false,
        }
    }

    pub fn note(check: &'static str, path: &Path, what: impl Into<String>) -> Self {
        Self::new(Severity::Note, check, path, what).advise("No action is needed.")
    }

    /// Records that are damaged or missing.
    pub(crate) fn damage(check: &'static str, path: &Path, what: impl Into<String>) -> Self {
        Self::new(Severity::Rot, check, path, what).repairable()
    }

    pub(crate) fn repairable(self) -> Self {
        Self {
            is_repairable: true,
            offers_loss: true,
            ..self.advise(FETCH_AGAIN).refuse(FaultKind::Damaged)
        }
    }

    /// An invalid file that a start refuses.
    pub(crate) fn from_fault(check: &'static str, fault: StorageFault) -> Self {
        let advice = fault.help.as_deref();
        let finding = Self::new(Severity::Wrong, check, &fault.path, fault.sentence)
            .advise(advice.unwrap_or("Restore the file from a copy, if there is one."));
        Self {
            is_advice_in_what: advice.is_some(),
            ..finding.refuse(fault.kind)
        }
    }

    pub(crate) const fn at(mut self, position: u64, offset: Offset) -> Self {
        self.position = Some(position);
        self.offset = Some(offset);
        self
    }

    pub fn advise(mut self, advice: impl Into<String>) -> Self {
        self.advice = advice.into();
        self.is_advice_in_what = false;
        self.offers_loss = false;
        self
    }

    pub(crate) const fn refuse(mut self, kind: FaultKind) -> Self {
        self.refusal = Some(kind);
        self
    }

    /// What was found and what to do.
    pub fn sentence(&self) -> String {
        if self.is_advice_in_what || self.advice.is_empty() {
            return self.what.clone();
        }
        format!("{} {}", self.what, self.advice)
    }
}

/// Returns the value of a file that was read, or adds a finding when its content is invalid.
pub(crate) fn valid<T>(
    findings: &mut Vec<Finding>,
    check: &'static str,
    read: Result<T>,
) -> Result<Option<T>> {
    match read {
        Err(fault) if fault.kind != FaultKind::Io => {
            findings.push(Finding::from_fault(check, fault));
            Ok(None)
        }
        read => read.map(Some),
    }
}
