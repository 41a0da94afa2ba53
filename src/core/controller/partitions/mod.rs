//! Partitions: leaders, in-sync replicas, directories and reassignments.

pub(super) mod alter_partition;
pub(super) mod assign_dirs;
pub(super) mod elect_leaders;
pub mod election;
pub(super) mod elections;
pub(super) mod leaders;
pub mod partition_change;
pub(super) mod reassign;
pub mod replica;
pub mod rules;
pub mod stop;
#[cfg(test)]
mod tests;

use crate::image::{FoundPartition, TopicRef};
use crate::types::PartitionId;

/// The partition of `topic` that a request names by its `index`.
fn partition_of(topic: TopicRef<'_>, index: i32) -> Option<FoundPartition<'_>> {
    let index = PartitionId(index);
    Some(FoundPartition {
        topic,
        index,
        state: topic.partition(index)?,
    })
}
