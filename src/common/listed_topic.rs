//! A topic as a broker shows it to clients.

use kraftd_core::records::PartitionRecord;

/// A topic in a Metadata response, which lacks the eligible leader replicas.
pub struct ListedTopic {
    pub name: String,
    /// Whether the principal lacks DESCRIBE on the topic, which then has no partitions.
    pub is_denied: bool,
    pub partitions: Vec<PartitionRecord>,
}
