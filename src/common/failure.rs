//! Why a command or a request has no result. The kind selects the exit code or the HTTP status.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// An argument or a config is wrong.
    Invalid,
    /// The cluster has no such node, rack or topic.
    NotFound,
    /// No node responds, or none leads. Another attempt may succeed.
    Unreachable,
    /// The controllers respond, but refuse what the command needs.
    Rejected,
    /// The user may not read the log.
    Denied,
    /// The user may not learn the id of the cluster, or where its controllers are.
    Hidden,
    /// The files have something that this release does not know.
    TooNew,
    /// The files are missing or damaged, or lack the requested state.
    Unreadable,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub kind: FailureKind,
    /// The cause, and what to do.
    pub text: String,
}

impl FailureKind {
    pub fn with(self, text: impl Into<String>) -> Failure {
        let text = text.into();
        Failure { kind: self, text }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}
