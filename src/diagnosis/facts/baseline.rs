//! Older state from a snapshot, for when the metadata records that were read do not begin at offset
//! 0.
//!
//! A record has only the new value, not the previous value. So the records alone do not show
//! whether a broker has registered with a replaced disk, or whether a deleted topic id belonged to
//! `__consumer_offsets`.

use std::collections::BTreeMap;

use kraftd_core::records::Record;
use kraftd_core::types::{NodeId, Offset, Uuid};

use super::layout::INTERNAL_TOPICS;

/// The log directories of the brokers and the ids of the internal topics in one snapshot.
#[derive(Clone, Debug)]
pub struct Baseline {
    /// The end offset of the snapshot, exclusive.
    end_offset: Offset,
    directories: BTreeMap<NodeId, Vec<Uuid>>,
    /// The ids of the internal topics, in the order of [`INTERNAL_TOPICS`].
    pub(super) internal_topic_ids: [Option<Uuid>; INTERNAL_TOPICS.len()],
}

impl Baseline {
    /// Creates an empty baseline for the snapshot with the end offset `end`. The caller then passes
    /// the snapshot's records to [`Self::add`].
    pub fn new(end: Offset) -> Self {
        Self {
            end_offset: end,
            directories: BTreeMap::new(),
            internal_topic_ids: Default::default(),
        }
    }

    /// A placeholder for a snapshot that is missing or corrupt. Its end offset is the highest
    /// possible, so `precedes` keeps it from being used as evidence about any record.
    pub fn unavailable() -> Self {
        Self::new(Offset(i64::MAX))
    }

    /// Takes the log directories or the internal topic's id from a record of the snapshot.
    pub fn add(&mut self, record: &Record) {
        match record {
            Record::RegisterBroker(broker) => {
                self.directories
                    .insert(NodeId(broker.broker_id), broker.log_dirs.clone());
            }
            Record::Topic(topic) => {
                if let Some(index) = INTERNAL_TOPICS.iter().position(|name| *name == topic.name) {
                    self.internal_topic_ids[index] = Some(topic.topic_id);
                }
            }
            _ => {}
        }
    }

    /// Whether the snapshot was taken before the record at `offset` was applied.
    pub(super) fn precedes(&self, offset: Offset) -> bool {
        self.end_offset <= offset
    }

    pub(super) fn directories(&self, broker: NodeId) -> Option<&[Uuid]> {
        self.directories.get(&broker).map(Vec::as_slice)
    }
}
