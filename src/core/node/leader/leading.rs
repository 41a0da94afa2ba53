//! The stages from the election as Raft leader to the active controller. Each stage holds the state
//! that exists only during that stage.

use std::collections::BTreeMap;

use super::writer::Writer;
use crate::controller::SoftState;
use crate::image::{Image, ScanPosition};
use crate::raft::Request;
use crate::types::{Epoch, NodeId, Now};

/// How far this node is in becoming the active controller.
pub(in crate::node) enum LeaderStage {
    /// This node is not the Raft leader.
    NotLeader,
    /// This node leads this epoch, but has not yet replayed all committed records.
    Elected(Epoch),
    /// This node is writing its activation records. If it must also raise the epochs of all
    /// partitions after a loss of metadata, `position` is the partition at which it continues.
    Activating {
        writer: Writer,
        position: ScanPosition,
    },
    /// This node is the active controller and decides requests.
    Active {
        writer: Writer,
        soft: Box<SoftState>,
    },
}

impl LeaderStage {
    pub(in crate::node) const fn is_active(&self) -> bool {
        matches!(self, Self::Active { .. })
    }

    /// The writer, which exists while this node appends records. Only then can the working image be
    /// ahead of the committed image.
    pub(in crate::node) const fn writer(&self) -> Option<&Writer> {
        match self {
            Self::Activating { writer, .. } | Self::Active { writer, .. } => Some(writer),
            Self::NotLeader | Self::Elected(_) => None,
        }
    }

    pub(in crate::node) const fn writer_mut(&mut self) -> Option<&mut Writer> {
        match self {
            Self::Activating { writer, .. } | Self::Active { writer, .. } => Some(writer),
            Self::NotLeader | Self::Elected(_) => None,
        }
    }

    /// Resets the stage to `NotLeader`, and returns the writer if the old stage had one.
    pub(super) fn take_writer(&mut self) -> Option<Writer> {
        match std::mem::replace(self, Self::NotLeader) {
            Self::Activating { writer, .. } | Self::Active { writer, .. } => Some(writer),
            Self::NotLeader | Self::Elected(_) => None,
        }
    }

    /// If `request` is a Fetch and this node is active, reports it to the controller. A fetch shows
    /// that a broker is running, even before its next heartbeat.
    pub(in crate::node) fn note_fetch(&mut self, request: &Request, now: Now) {
        if let (Request::Fetch(fetch), Self::Active { soft, .. }) = (request, self) {
            let id = fetch.replica.id;
            soft.protections.on_metadata_fetch(id, now.instant);
            soft.brokers.late_brokers.on_metadata_fetch(id, now.instant);
        }
    }

    /// The milliseconds since the last heartbeat of each broker with a session. Empty unless this
    /// node is the active controller.
    pub(in crate::node) fn heartbeat_ages(&self, image: &Image, now: Now) -> BTreeMap<NodeId, u64> {
        let Self::Active { soft, .. } = self else {
            return BTreeMap::new();
        };

        let brokers = image.brokers().iter();
        let ages = brokers.filter_map(|(id, broker)| {
            let last_contact = soft.brokers.last_heartbeat_time(*id, broker.epoch)?;
            Some((*id, now.instant.since(last_contact)))
        });
        ages.collect()
    }
}
