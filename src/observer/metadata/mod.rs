//! Views of an image for people and programs: a tree of named nodes like that of Kafka's metadata
//! shell, as JSON and as text.
//!
//! A [`View`] is an image, its position in the log ([`Provenance`]), and whether secrets are shown.
//! Nodes are created on demand: `topics/byName/foo/0` in an image of a million partitions reads one
//! topic, and a listing is written line by line.
//!
//! Paths and names are the shell's, below its `/image`: `topics/byName/foo/0`, `cluster/brokers/1`,
//! `configs/TOPIC:foo/retention.ms`, ... [`tree`] lists the differences and their reasons.

pub mod activity;
pub mod burst;
pub mod causes;
pub mod change;
pub mod change_log;
pub mod changes;
pub mod client_changes;
pub mod feed;
pub mod follower;
pub mod history;
pub mod json;
pub(crate) mod leaf;
pub mod live;
pub(crate) mod names;
pub mod observation;
pub mod on_demand;
pub mod origin;
pub mod past;
pub mod recent;
pub mod refreshed;
pub mod rehearsal;
mod scanner;
pub mod secrets;
pub mod series;
#[cfg(test)]
mod tests;
pub mod text;
mod throttles;
pub mod timeline;
pub mod tree;
pub mod undo;

use kraftd_core::node::Published;
pub use kraftd_core::types::time::iso_time;
use kraftd_core::types::{Epoch, Offset, Timestamp};
use kraftd_diagnosis::health::Applied;
pub use leaf::Leaf;
pub use tree::{Directory, Node, Unknown, View};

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
    pub const fn applied(self) -> Applied {
        Applied {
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
    pub fn of(published: &Published) -> Self {
        if published.end == Offset::ZERO {
            return Self::NONE;
        }
        let offset = published.end.prev();
        Self {
            offset,
            epoch: published.last_epoch,
            time: published.last_timestamp,
            committed: Some(offset).filter(|_| !published.is_provisional),
        }
    }
}
