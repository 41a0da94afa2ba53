//! What a voter lost of its durable state, and the operator's options for it.

use std::fmt;

use crate::types::conflict::Choice;
use crate::types::{Epoch, NodeId, Offset};

/// Last epoch and end of a log, in the order in which votes compare them.
pub(super) type Position = (Epoch, Offset);

/// The promises that a voter can no longer keep. It is stored with the vote until the recovery
/// ends: otherwise the next start would trust the files that were written meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The vote is unknown, the log is intact.
    Vote,
    /// The vote is known. The log ended here at the latest; see [`Self::END_UNKNOWN`].
    Records(Epoch, Offset),
    VoteAndRecords,
    /// The directory has neither vote nor records: the cluster is new, or the disk was replaced.
    Empty,
    /// The directory is a copy, which may be outdated.
    Copied,
}

impl Loss {
    /// The offset in [`Self::Records`] if only the epoch of the vote limits what was lost.
    pub const END_UNKNOWN: Offset = Offset(i64::MAX);

    /// This loss during the recovery from an `earlier` one.
    #[must_use]
    pub fn after(self, earlier: Option<Self>) -> Self {
        match (self, earlier.unwrap_or(self)) {
            (Self::Records(epoch, end), Self::Records(other_epoch, other_end)) => {
                let (epoch, end) = (epoch, end).max((other_epoch, other_end));
                Self::Records(epoch, end)
            }
            (Self::Vote, Self::Vote) => Self::Vote,
            (Self::Vote | Self::Copied, Self::Vote | Self::Copied) => Self::Copied,
            (Self::Vote | Self::Copied | Self::Empty, Self::Empty) => Self::Empty,
            _ => Self::VoteAndRecords,
        }
    }
}

/// A [`Loss`] as a survey counts it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossSeverity {
    #[default]
    None,
    /// The log is intact.
    Vote,
    /// The log was intact at some earlier time.
    Copy,
    /// Records are missing for certain.
    Lost,
}

impl From<Option<Loss>> for LossSeverity {
    fn from(loss: Option<Loss>) -> Self {
        match loss {
            None => Self::None,
            Some(Loss::Vote) => Self::Vote,
            Some(Loss::Copied) => Self::Copy,
            Some(Loss::Records(..) | Loss::VoteAndRecords | Loss::Empty) => Self::Lost,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Vote => f.write_str("its vote is lost"),
            Self::Records(_, Self::END_UNKNOWN) => f.write_str("the end of its log is lost"),
            Self::Records(_, end) => write!(f, "it lacks records below offset {end}"),
            Self::VoteAndRecords => f.write_str("its directory is new, outdated or damaged"),
            Self::Empty => f.write_str("its directory is empty"),
            Self::Copied => f.write_str("its directory is a copy, which may be outdated"),
        }
    }
}

/// The operator's recovery options. They only change which surveys are valid (`survey.rs`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryOptions {
    /// Give up the controllers that do not answer.
    pub accept_lost_vote: bool,
    /// The same, also if a majority of the voters has lost records. A majority must answer.
    pub accept_lost_log: bool,
    /// The same, but only if the longest log has this last epoch and end. The quorum continues in a
    /// later epoch, so the value does not fit a later loss.
    pub accepted_log: Option<(Epoch, Offset)>,
    /// The directory is a copy, although it does not look like one.
    pub is_restored: bool,
    /// The storage applies it, before raft starts.
    pub keep_history: Option<Choice>,
}

/// The proof that the quorum has lost committed metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProvenLoss {
    /// The replica that knows the most.
    pub replica: NodeId,
    /// Its commit offset.
    pub committed: Offset,
    /// The leader lacks the replica's records from here on.
    pub shared_end: Offset,
}

impl fmt::Display for ProvenLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Committed metadata is lost: node {0} has committed records up to offset {1}, and the \
             leader lacks those from offset {2} on. Stop node {0} before it restarts and drops \
             them; its log directory is the source for `kraftd recover`. If that node is a \
             controller, first follow `kraftd quorum`: the node may have an empty or outdated \
             history, or a wrong list of voters.",
            self.replica, self.committed, self.shared_end
        )
    }
}
