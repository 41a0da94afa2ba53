//! The records of the rehearsed log, and the partitions that they change.

use crate::image::{Image, Partition};
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::{Offset, PartitionId, Uuid};

/// A partition, identified by the id of its topic and its index.
pub(super) type TopicIdPartition = (Uuid, i32);

/// A record that the other controller has written, with its offset in the log.
pub(super) struct LoggedRecord {
    pub(super) offset: Offset,
    pub(super) versioned: VersionedRecord,
}

impl LoggedRecord {
    pub(super) const fn record(&self) -> &Record {
        &self.versioned.record
    }

    pub(super) const fn partition_change(&self) -> Option<&PartitionChangeRecord> {
        as_partition_change(&self.versioned)
    }
}

pub(super) const fn as_partition_change(
    versioned: &VersionedRecord,
) -> Option<&PartitionChangeRecord> {
    match &versioned.record {
        Record::PartitionChange(change) => Some(change),
        _ => None,
    }
}

pub(super) const fn partition_key(change: &PartitionChangeRecord) -> TopicIdPartition {
    (change.topic_id, change.partition_id)
}

/// The state in `image` of the partition that `change` is about.
pub(super) fn changed_partition<'a>(
    image: &'a Image,
    change: &PartitionChangeRecord,
) -> Option<Partition<'a>> {
    image
        .topic_by_id(change.topic_id)?
        .partition(PartitionId(change.partition_id))
}
