//! The position of an image in the log.

use kraftd_core::node::PublishedState;
use kraftd_core::types::{Epoch, Offset, Timestamp};
use kraftd_diagnosis::health::LastApplied;

/// The position of an image in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// The last offset that the image contains (inclusive); -1 for the image of an empty log.
    pub offset: Offset,
    /// The epoch of that record; -1 for an empty log.
    pub epoch: Epoch,
    /// The append time of that record's batch; negative if unknown.
    pub time: Timestamp,
    /// The last offset (inclusive) that is known to be committed; `None` if unknown. Later records
    /// may never have been committed.
    pub committed: Option<Offset>,
}

impl Provenance {
    pub const fn applied(self) -> LastApplied {
        LastApplied {
            offset: self.offset,
            time: self.time,
        }
    }

    /// The position of the image of an empty log.
    pub const NONE: Self = Self {
        offset: Offset(-1),
        epoch: Epoch(-1),
        time: Timestamp(-1),
        committed: None,
    };

    /// The position of the image of a running node.
    pub fn of(published: &PublishedState) -> Self {
        if published.end == Offset::ZERO {
            return Self::NONE;
        }

        let offset = published.end.prev();
        Self {
            offset,
            epoch: published.last_epoch,
            time: published.last_timestamp,
            committed: (!published.is_provisional).then_some(offset),
        }
    }
}
