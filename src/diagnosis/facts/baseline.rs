//! The state from a snapshot, which completes a history that does not begin at offset 0.
//!
//! A record has only the new value, so the log alone cannot tell a replaced disk from a restart, or
//! the deletion of `__consumer_offsets` from that of any older topic.

use std::collections::BTreeMap;

use kraftd_core::records::Record;
use kraftd_core::types::{Offset, Uuid};

use super::layout::INTERNAL_TOPICS;

/// The log directories of the brokers and the ids of the internal topics in one snapshot.
#[derive(Clone, Debug)]
pub struct Baseline {
    /// The end offset of the snapshot, exclusive.
    end: Offset,
    directories: BTreeMap<i32, Vec<Uuid>>,
    /// The ids of the internal topics, in the order of [`INTERNAL_TOPICS`].
    pub(super) internal_ids: [Option<Uuid>; INTERNAL_TOPICS.len()],
}

impl Baseline {
    /// An empty baseline, for the records of the snapshot that ends at `end`.
    pub fn new(end: Offset) -> Self {
        Self {
            end,
            directories: BTreeMap::new(),
            internal_ids: Default::default(),
        }
    }

    /// A placeholder for a snapshot that is missing or corrupt. It precedes no record, so it proves
    /// nothing.
    pub fn unavailable() -> Self {
        Self::new(Offset(i64::MAX))
    }

    /// Adds the next record of the snapshot.
    pub fn add(&mut self, record: &Record) {
        match record {
            Record::RegisterBroker(broker) => {
                self.directories
                    .insert(broker.broker_id, broker.log_dirs.clone());
            }
            Record::Topic(topic) => {
                if let Some(index) = INTERNAL_TOPICS.iter().position(|name| *name == topic.name) {
                    self.internal_ids[index] = Some(topic.topic_id);
                }
            }
            _ => {}
        }
    }

    /// Whether the snapshot shows the state before the record at `offset`.
    pub(super) fn precedes(&self, offset: Offset) -> bool {
        self.end <= offset
    }

    pub(super) fn directories(&self, broker: i32) -> Option<&[Uuid]> {
        self.directories.get(&broker).map(Vec::as_slice)
    }
}
