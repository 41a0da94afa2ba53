//! What a voter lost of its durable state, and the operator's options for it.

use std::fmt;

use crate::types::{Epoch, Offset};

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

    /// The option with which a node continues without the other voters.
    pub const fn option(self) -> Option<&'static str> {
        match self {
            Self::Vote | Self::Copied => Some("--accept-lost-vote"),
            Self::Records(..) | Self::VoteAndRecords => Some("--accept-lost-log"),
            Self::Empty => None,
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

/// The operator's recovery options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryOptions {
    /// Continue without the lost vote if there is no leader.
    pub accept_lost_vote: bool,
    /// Continue without the lost vote and records if there is no leader.
    pub accept_lost_log: bool,
    /// The directory comes from a backup.
    pub is_restored: bool,
}

impl RecoveryOptions {
    pub(super) const fn accepts(self, loss: Loss) -> bool {
        match loss {
            Loss::Vote | Loss::Copied => self.accept_lost_vote || self.accept_lost_log,
            Loss::Records(..) | Loss::VoteAndRecords => self.accept_lost_log,
            Loss::Empty => false,
        }
    }
}
