//! The state of one replica in the metadata.

use crate::image::{BrokerPhase, Image, Partition};
use crate::types::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaPhase {
    /// Its broker is not active.
    Down(BrokerPhase),
    DirectoryOffline,
    /// A reassignment adds it, and it is not in sync yet.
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
            BrokerPhase::Active => match partition.isr().contains(&id) {
                true if id == partition.leader() => Self::Leader,
                true => Self::InSync,
                false if partition.adding().contains(&id) => Self::Adding,
                false => Self::Lagging,
            },
            other => Self::Down(other),
        }
    }
}
