//! Conversions between raft messages on the wire and the types of the consensus core: received
//! requests and their responses (`requests`, `responses`, `voters`), sent requests and their
//! responses (`client_requests`, `client_responses`).
//!
//! Only this module knows the wire's names: the high watermark is the commit offset, `-1` is no
//! leader, `BrokerId` is the id of any node.

pub(crate) mod client_requests;
pub(crate) mod client_responses;
mod conflict;
mod local_status;
mod notes;
mod report;
pub(crate) mod requests;
pub(crate) mod responses;
pub(crate) mod voters;

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use kraftd_core::types::ids::METADATA_TOPIC;
use kraftd_core::types::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Uuid};

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

fn metadata_topic() -> TopicName {
    TopicName(StrBytes::from_static_str(METADATA_TOPIC))
}

const fn replica_key(id: i32, directory: Uuid) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory,
    }
}

const fn offset_and_epoch(offset: i64, epoch: i32) -> OffsetAndEpoch {
    OffsetAndEpoch {
        offset: Offset(offset),
        epoch: Epoch(epoch),
    }
}

/// The only item, if there is exactly one.
fn only<T>(mut items: Vec<T>) -> Option<T> {
    if items.len() == 1 { items.pop() } else { None }
}

/// The metadata partition in the topics of a message; `None` if they name anything else. It is a
/// macro because each message has its own types for the same fields.
macro_rules! metadata_partition {
    ($topics:expr) => {
        only($topics)
            .filter(|topic| topic.topic_name.as_str() == METADATA_TOPIC)
            .and_then(|topic| only(topic.partitions))
            .filter(|partition| partition.partition_index == 0)
    };
}
use metadata_partition;

#[cfg(test)]
mod tests;
