//! What a voter lost of its durable state, and the operator's options for it.

use std::fmt;

use crate::types::conflict::Choice;
use crate::types::{Epoch, Offset, OffsetAndEpoch, ReplicaKey};

/// The promises that a voter can no longer keep. It is stored with the vote until the recovery
/// ends: otherwise the next start would trust the files that were written meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The voter no longer knows its vote, but its log is intact.
    Vote,
    /// The voter knows its vote, but lacks records. Its log ended at this epoch and offset at the
    /// latest; see [`Self::END_UNKNOWN`].
    Records(Epoch, Offset),
    /// The voter no longer knows its vote, and may lack records.
    VoteAndRecords,
    /// The directory has neither vote nor records: the cluster is new, or the disk was replaced.
    Empty,
    /// The directory is a copy, which may be outdated.
    Copied,
}

impl Loss {
    /// The offset in [`Self::Records`] if only the epoch of the vote limits what was lost.
    pub const END_UNKNOWN: Offset = Offset(i64::MAX);

    /// Combines this loss with an `earlier` one from which the voter has not recovered yet.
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

/// How much of its log a voter has lost, as it reports that to other controllers. The order of the
/// variants is part of the wire format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossSeverity {
    /// The voter has lost nothing.
    #[default]
    None,
    /// The voter has lost its vote, but its log is intact.
    Vote,
    /// The voter's log is a copy, which was intact at some earlier time.
    Copy,
    /// The voter certainly lacks records.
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
            Self::Vote => f.write_str("the record of its vote is lost"),
            Self::Records(_, Self::END_UNKNOWN) => f.write_str("the end of its log is lost"),
            Self::Records(_, end) => write!(f, "it lacks records below offset {end}"),
            Self::VoteAndRecords => f.write_str("its directory is new, outdated or damaged"),
            Self::Empty => f.write_str("its directory is empty"),
            Self::Copied => f.write_str("its directory is a copy, which may be outdated"),
        }
    }
}

/// The operator's options for a recovery. The three `accept` options only change which responses of
/// the other controllers are enough evidence (`extensions/recovery/evidence.rs`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryOptions {
    /// `--accept-lost-vote`: give up the controllers that do not respond.
    pub accept_lost_vote: bool,
    /// `--accept-lost-log`: give up the controllers that do not respond, and continue even if a
    /// majority of the voters has lost records. A majority must still respond.
    pub accept_lost_log: bool,
    /// Acts like `accept_lost_log`, but only if the longest log has this last epoch and end. The
    /// quorum continues in a later epoch, so the value does not fit a later loss.
    pub accepted_log: Option<(Epoch, Offset)>,
    /// The operator says that the directory is a copy, although it does not look like one.
    pub is_restored: bool,
    /// `--keep-history`: the choice between conflicting logs. The storage applies it at startup.
    pub keep_history: Option<Choice>,
}

/// A replica's proof that the quorum has lost committed metadata. The leader holds that replica
/// (`held_replicas.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProvenLoss {
    /// The replica that has reported a high watermark beyond the leader's log.
    pub replica: ReplicaKey,
    /// The end of that replica's log, with the epoch of its last record.
    pub log_end: OffsetAndEpoch,
    /// The high watermark of that replica.
    pub committed: Offset,
    /// The leader lacks the replica's records from this offset on.
    pub shared_end: Offset,
}

impl ProvenLoss {
    /// The quorum remembers the proofs of at most this many replicas, because any peer can invent
    /// replicas. It is more than the largest clusters have nodes.
    pub const COUNT_MAX: usize = 1_024;
}

impl fmt::Display for ProvenLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Committed metadata is lost: node {0} has committed records up to offset {1}, and the \
             leader lacks those from offset {2} on. The leader sends node {0} no metadata, so that \
             it keeps its copy.",
            self.replica.id, self.committed, self.shared_end
        )
    }
}
