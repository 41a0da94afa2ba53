//! What is wrong with a metadata directory. A start refuses it for some findings and logs others;
//! `fsck` prints all of them.

use std::path::{Path, PathBuf};

use kraftd_core::types::Offset;

use crate::fault::{FaultKind, Result, StorageFault};

/// The advice for damage that a start must not repair.
pub const RESTORE_ADVICE: &str = "Restore the directory from a valid copy. Or, if the other voters \
    are a majority without this node, move the directory away and let this node fetch everything \
    from them.";

/// The advice for damage that a start repairs by fetching the records from other voters.
const FETCH_AGAIN_ADVICE: &str = "If there are other voters, kraftd fetches the records from them \
    at the next start. Otherwise restore the directory from a valid copy, or start with \
    --accept-lost-log to continue with the metadata before the damage.";

/// The advice for invalid content with a valid checksum, which means a bug in the program that
/// wrote it.
pub(crate) const WRITER_BUG_ADVICE: &str = "The checksum is valid, so the process that wrote the \
    data has a bug: keep a copy of the directory. Then restore the directory from a backup, or let \
    the node fetch everything from the other voters.";

/// The severity of a finding, from the least to the most serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The finding is only information, and needs no action.
    Note,
    /// A crash interrupted a write. The next start repairs that, and nothing acknowledged is lost.
    Torn,
    /// A file is missing, invalid or contradicts another one.
    Wrong,
    /// Bytes of the log or of a checkpoint are damaged or missing.
    Rot,
}

/// Whether a finding is about the state of the files, or about content that this release is too old
/// to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindingKind {
    /// The finding describes the state of the files. Its severity says whether they are damaged.
    Files,
    /// The files have a record or feature level of a later release, which is no damage.
    NewerRelease,
}

/// One problem or notable fact in a metadata directory, with advice for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub severity: Severity,
    /// The name of the check that reported the finding. Scripts may depend on it.
    pub check: &'static str,
    pub path: PathBuf,
    /// The byte position in the file that the finding is about.
    pub position: Option<u64>,
    /// The offset of the affected record in the log or in the checkpoint.
    pub offset: Option<Offset>,
    /// What was found, in one sentence that names the file and the place in it.
    pub what: String,
    pub advice: String,
    /// Whether `what` already ends with the text of `advice`, because it is the whole message of a
    /// [`StorageFault`]. The advice must then not be appended again.
    pub(crate) is_advice_in_what: bool,
    /// If set, a start refuses the directory because of this finding, with an error of this kind.
    pub refusal: Option<FaultKind>,
    /// Whether a start can drop the damaged data and fetch it from the leader again. If so, only a
    /// node without other voters refuses to start.
    pub is_repairable: bool,
    /// Whether `advice` offers `--accept-lost-log` as a fix.
    pub offers_accept_lost_log: bool,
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
            offers_accept_lost_log: false,
        }
    }

    pub fn note(check: &'static str, path: &Path, what: impl Into<String>) -> Self {
        Self::new(Severity::Note, check, path, what).with_advice("No action is needed.")
    }

    /// A finding about damaged or missing records, which the leader can replace.
    pub(crate) fn damage(check: &'static str, path: &Path, what: impl Into<String>) -> Self {
        Self::new(Severity::Rot, check, path, what).repairable()
    }

    /// Marks the finding as damage that prevents a start unless a repair removes it.
    pub(crate) fn repairable(self) -> Self {
        Self {
            is_repairable: true,
            offers_accept_lost_log: true,
            ..self
                .with_advice(FETCH_AGAIN_ADVICE)
                .with_refusal(FaultKind::Damaged)
        }
    }

    /// Turns the error about an invalid file into a finding that prevents a start.
    pub(crate) fn from_fault(check: &'static str, fault: StorageFault) -> Self {
        let advice = fault.help.as_deref();
        let finding = Self::new(Severity::Wrong, check, &fault.path, fault.to_string())
            .with_advice(advice.unwrap_or("Restore the file from a copy, if there is one."));
        Self {
            is_advice_in_what: advice.is_some(),
            ..finding.with_refusal(fault.kind)
        }
    }

    pub(crate) const fn at(mut self, position: u64, offset: Offset) -> Self {
        self.position = Some(position);
        self.offset = Some(offset);
        self
    }

    pub fn with_advice(mut self, advice: impl Into<String>) -> Self {
        self.advice = advice.into();
        self.is_advice_in_what = false;
        self.offers_accept_lost_log = false;
        self
    }

    /// Makes a start refuse the directory because of this finding, with an error of this kind.
    pub(crate) const fn with_refusal(mut self, kind: FaultKind) -> Self {
        self.refusal = Some(kind);
        self
    }

    /// The whole message: what was found, followed by the advice.
    pub fn message(&self) -> String {
        if self.is_advice_in_what || self.advice.is_empty() {
            return self.what.clone();
        }
        format!("{} {}", self.what, self.advice)
    }
}

/// Returns the content of a file that was read. If the content is invalid, adds a finding and
/// returns `None`. An IO error stays an error.
pub(crate) fn content_or_finding<T>(
    findings: &mut Vec<Finding>,
    check: &'static str,
    read_result: Result<T>,
) -> Result<Option<T>> {
    match read_result {
        Err(fault) if fault.kind != FaultKind::Io => {
            findings.push(Finding::from_fault(check, fault));
            Ok(None)
        }
        read_result => read_result.map(Some),
    }
}
