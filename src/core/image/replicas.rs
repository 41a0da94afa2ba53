//! The state of a replica as far as it follows from its broker's registration: its default
//! directory, whether it is online, and whether it may lead.

use super::{Broker, Image, Partition};
use crate::types::ids::{DIR_MIGRATING, DIR_UNASSIGNED};
use crate::types::{NodeId, Uuid};

impl Image {
    /// The directory of a new replica on `broker` (KIP-858). It is the broker's directory if it has
    /// exactly one, `DIR_MIGRATING` if it has registered none, and otherwise `DIR_UNASSIGNED`.
    #[must_use]
    pub fn default_directory(&self, broker: i32) -> Uuid {
        let broker = self.broker(NodeId(broker));
        match broker.map(|broker| broker.directories.as_slice()) {
            Some([]) => DIR_MIGRATING,
            Some([only_directory]) => *only_directory,
            _ => DIR_UNASSIGNED,
        }
    }

    /// Whether `broker` has a replica of the partition in an online directory.
    #[must_use]
    pub fn has_online_replica(&self, partition: Partition<'_>, broker: i32) -> bool {
        let directory = partition.directory_of(broker);
        let broker = self.broker(NodeId(broker));
        broker.is_some_and(|broker| {
            directory.is_some_and(|directory| broker.has_online_dir(directory))
        })
    }

    /// Whether `broker` may lead the partition: it is active and its replica is online.
    #[must_use]
    pub fn may_lead(&self, partition: Partition<'_>, broker: i32) -> bool {
        self.is_active(broker) && self.has_online_replica(partition, broker)
    }

    /// Whether the broker is neither fenced nor shutting down.
    #[must_use]
    pub fn is_active(&self, broker: i32) -> bool {
        let broker = self.broker(NodeId(broker));
        broker.is_some_and(Broker::is_active)
    }
}
