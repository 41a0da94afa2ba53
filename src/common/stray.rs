//! A replica that a broker has set aside.

use kraftd_core::types::{NodeId, PartitionId, Uuid};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    /// The name of the partition's folder in the log directory.
    pub folder: String,
    pub index: PartitionId,
    /// The topic id; `None` if the folder's `partition.metadata` is missing or invalid.
    pub topic_id: Option<Uuid>,
    /// The owner of the log directory.
    pub broker: Option<NodeId>,
}
