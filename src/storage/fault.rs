//! Errors of the storage module. Each has a kind for callers to match on, a path, and a message.

use std::io;
use std::path::{Path, PathBuf};

use kraftd_common::{Failure, FailureKind};

/// The kind of a storage error. Callers match on the kind, never on the text of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The content of a file is invalid, or files contradict each other.
    Damaged,
    /// The directory belongs to another cluster or node, or two directories contradict each other.
    Identity,
    /// The operating system failed to read, write, sync or rename.
    Io,
    Locked,
    Missing,
    /// The disk or a quota is full, or the free space is reserved for the log.
    NoSpace,
    NotFormatted,
    /// A file has a format version or a record type that this release does not know.
    Unsupported,
}

/// An error that names the file, what was found, what was expected and what to do.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{what}{punctuation}{}", help.as_deref().unwrap_or_default())]
pub struct StorageFault {
    pub kind: FaultKind,
    /// The file or directory that the error is about.
    pub path: PathBuf,
    /// What went wrong: the first part of the message.
    pub what: String,
    /// The punctuation that ends `what` in the message, and separates it from `help`.
    pub(crate) punctuation: &'static str,
    /// What to do: the last part of the message, if it can be shown separately.
    pub help: Option<String>,
    /// Whether the message offers `--accept-lost-log` as a fix.
    pub offers_accept_lost_log: bool,
}

impl StorageFault {
    pub(crate) fn new(kind: FaultKind, path: &Path, what: impl Into<String>) -> Self {
        Self {
            kind,
            path: path.to_path_buf(),
            what: what.into(),
            punctuation: "",
            help: None,
            offers_accept_lost_log: false,
        }
    }

    /// Creates an error from a `what` without a full stop, so that other messages can embed `what`.
    /// The full stop is added when this error is displayed.
    pub(crate) fn without_full_stop(kind: FaultKind, path: &Path, what: &str) -> Self {
        Self {
            punctuation: ".",
            ..Self::new(kind, path, what)
        }
    }

    /// Appends the advice `help` after a semicolon. The message must not end with a full stop.
    pub(crate) fn with_help(mut self, help: impl Into<String>) -> Self {
        self.punctuation = "; ";
        self.help = Some(help.into());
        self
    }

    /// Appends the advice `help` as a new sentence, to a message that ends with a full stop.
    pub(crate) fn with_help_sentence(mut self, help: &str) -> Self {
        // `what` normally includes its full stop. After `without_full_stop`, the full stop is in
        // `punctuation` instead, and must be kept.
        self.punctuation = if self.punctuation == "." { ". " } else { " " };
        self.help = Some(help.to_owned());
        self
    }

    /// Wraps an error of the operating system, and adds advice for its kind. `action` is an
    /// infinitive, such as "read".
    pub(crate) fn io(action: &str, path: &Path, error: &io::Error) -> Self {
        use io::ErrorKind as Kind;
        let help = match error.kind() {
            Kind::PermissionDenied => &format!(
                "{}: grant this user access (chown, chmod), or run kraftd as the owner.",
                kraftd_config::access::explain(path)
            ),
            Kind::ReadOnlyFilesystem => "mount the file system read-write.",
            Kind::StorageFull | Kind::QuotaExceeded => "free space on that disk.",
            Kind::NotADirectory | Kind::IsADirectory | Kind::NotFound => {
                "correct the path, or restore the file."
            }
            _ => "check the disk and the log of the operating system.",
        };

        let kind = match error.kind() {
            Kind::StorageFull | Kind::QuotaExceeded => FaultKind::NoSpace,
            _ => FaultKind::Io,
        };
        let what = format!("Failed to {action} {}: {error}", path.display());
        Self::new(kind, path, what).with_help(help)
    }
}

impl From<StorageFault> for Failure {
    fn from(fault: StorageFault) -> Self {
        match fault.kind {
            FaultKind::Unsupported => FailureKind::TooNew.with(fault.to_string()),
            _ => FailureKind::Unreadable.with(fault.to_string()),
        }
    }
}

/// The result of a storage operation.
pub type Result<T> = std::result::Result<T, StorageFault>;

/// Turns an error of the operating system into a fault that names the action and the path.
pub(crate) trait IoContext<T> {
    fn context(self, action: &str, path: &Path) -> Result<T>;
}

impl<T, E: Into<io::Error>> IoContext<T> for std::result::Result<T, E> {
    fn context(self, action: &str, path: &Path) -> Result<T> {
        self.map_err(|error| StorageFault::io(action, path, &error.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_stays_short_whatever_the_file_contains() {
        use crate::formats::quorum_state;
        use crate::formats::{commit_file, epoch_checkpoint, meta_properties, partition_metadata};

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for filling in ["x", "\0", "\u{1b}", "日"] {
            let long = filling.repeat(9000);
            for head in [
                "",
                "version=",
                "version=1\nnode.id=",
                "version=1\ndirectory.id=",
                "version=1\ncluster.id=",
                "version=1\ncluster.id=node.id=",
                "version: ",
                "version: 0\ntopic_id: ",
                "{\"data_version\":",
                "{\"",
            ] {
                for bytes in [9000, 2000] {
                    let mut text = format!("{head}{long}").into_bytes();
                    text.truncate(bytes);
                    std::fs::write(&path, text).unwrap();
                    let faults = [
                        meta_properties::MetaProperties::read(&path).err(),
                        partition_metadata::check(&path).err(),
                        quorum_state::read(&path).err(),
                        commit_file::read(&path).err(),
                        epoch_checkpoint::read(&path).err(),
                    ];
                    for fault in faults.into_iter().flatten() {
                        let sentence = fault.to_string().replace(path.to_str().unwrap(), "");
                        assert!(sentence.len() < 700, "{head}: {fault}");
                        let help = fault.help.as_ref().expect("fsck shows it");
                        assert!(sentence.ends_with(help.as_str()), "{fault}");
                    }
                }
            }
        }
    }

    #[test]
    fn io_error_includes_advice() {
        for (kind, words) in [
            (io::ErrorKind::PermissionDenied, "run kraftd as the owner."),
            (io::ErrorKind::StorageFull, "free space on that disk."),
            (io::ErrorKind::Other, "of the operating system."),
        ] {
            let fault = StorageFault::io("read", Path::new("/d/x: y; z"), &kind.into());
            assert!(fault.to_string().starts_with("Failed to read /d/x: y; z: "));
            assert!(fault.to_string().ends_with(words), "{fault}");
            assert!(fault.help.unwrap().ends_with(words));
        }
    }
}
