//! The state of one replica in the metadata.

use crate::image::{BrokerPhase, Image, Partition};
use crate::types::NodeId;

/// The state of one replica, as the metadata shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaPhase {
    /// The replica's broker is not active.
    Down(BrokerPhase),
    DirectoryOffline,
    /// A reassignment adds the replica, and it is not in the ISR yet.
    Adding,
    Lagging,
    InSync,
    Leader,
}

impl ReplicaPhase {
    #[must_use]
    pub fn of(image: &Image, partition: Partition<'_>, id: i32) -> Self {
        match BrokerPhase::of(image.broker(NodeId(id))) {
            BrokerPhase::Active if !image.has_online_replica(partition, id) => {
                Self::DirectoryOffline
            }
            BrokerPhase::Active if partition.isr().contains(&id) => {
                if id == partition.leader() {
                    Self::Leader
                } else {
                    Self::InSync
                }
            }
            BrokerPhase::Active if partition.adding().contains(&id) => Self::Adding,
            BrokerPhase::Active => Self::Lagging,
            other => Self::Down(other),
        }
    }
}
