//! Why the script has no command for a change.

use kraftd_core::controller::RECORDS_PER_OPERATION_MAX;
use kraftd_core::types::format::{count, number};
use kraftd_core::types::quote;

const CHANGED_AGAIN: &str = "it has changed again since";

/// The message is the second half of [`Self::note`].
#[derive(Debug, thiserror::Error)]
pub(super) enum NotUndone {
    #[error("the ACL was {} again", if *exists { "added" } else { "removed" })]
    AclIsBack { exists: bool },
    #[error("the controller maintains this list itself")]
    KeptByController,
    #[error("{CHANGED_AGAIN}; a later topic has this name")]
    NameReused,
    #[error("no broker that can take new replicas is running")]
    NoActiveBroker,
    #[error("the old value is back")]
    OldValueIsBack,
    #[error("the brokers do not accept the old value")]
    OldValueRejected,
    #[error("the cluster-wide min.insync.replicas cannot be removed while ELR is enabled")]
    RequiredByElr,
    #[error(
        "the topic needs {}, but only {usable} can take new replicas",
        count(*needed, "broker")
    )]
    TooFewBrokers { needed: usize, usable: usize },
    #[error(
        "one request writes at most {} records. Create the topic with fewer partitions, and add \
         the others with kafka-topics.sh --alter",
        number(RECORDS_PER_OPERATION_MAX)
    )]
    TooManyRecords,
    #[error("{CHANGED_AGAIN}; the topic was deleted")]
    TopicDeleted,
    #[error(
        "{CHANGED_AGAIN}; it is now {}",
        now.as_deref().map_or_else(|| "not set".to_owned(), quote)
    )]
    ValueChanged { now: Option<String> },
    #[error(
        "undoing this change would clear the ELR of partitions. Repair the partitions first; see \
         `kraftd status`"
    )]
    WouldClearElr,
    #[error("undoing this change would delete the topic and its messages")]
    WouldDeleteTopic,
}

impl NotUndone {
    /// The sentence that takes the place of the command.
    pub(super) fn note(&self) -> String {
        match self {
            Self::AclIsBack { .. } | Self::OldValueIsBack => format!("Already undone: {self}."),
            _ => format!("Not undone: {self}."),
        }
    }
}
