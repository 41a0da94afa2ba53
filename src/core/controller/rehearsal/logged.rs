//! The records of the log, and the partitions that they change.

use crate::image::{Image, Partition};
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::{Offset, PartitionId, Uuid};

/// The id of a topic, and the index of a partition.
pub(super) type Key = (Uuid, i32);
pub(super) type Written = (Offset, VersionedRecord);

pub(super) fn change_of(it: &VersionedRecord) -> Option<&PartitionChangeRecord> {
    match &it.record {
        Record::PartitionChange(change) => Some(change),
        _ => None,
    }
}

pub(super) const fn key_of(it: &PartitionChangeRecord) -> Key {
    (it.topic_id, it.partition_id)
}

pub(super) fn partition_of(image: &Image, (topic, index): Key) -> Option<Partition<'_>> {
    image.topic_by_id(topic)?.partition(PartitionId(index))
}
