//! The stages of a leadership, each with the state that ends with it.

use std::collections::BTreeMap;

use super::writer::Writer;
use crate::controller::SoftState;
use crate::image::{Image, ScanPosition};
use crate::raft::Request;
use crate::types::{Epoch, NodeId, Now};

/// How far this node is in becoming the active controller.
pub(in crate::node) enum Leading {
    No,
    /// Elected, but not all committed records are replayed.
    Elected(Epoch),
    /// It writes its first records. A gap continues at `position`.
    Activating {
        writer: Writer,
        position: ScanPosition,
    },
    Active {
        writer: Writer,
        soft: Box<SoftState>,
    },
}

impl Leading {
    pub(in crate::node) const fn is_active(&self) -> bool {
        matches!(self, Self::Active { .. })
    }

    /// Set while this node appends records, so that its working image is ahead.
    pub(in crate::node) const fn writer(&self) -> Option<&Writer> {
        match self {
            Self::Activating { writer, .. } | Self::Active { writer, .. } => Some(writer),
            Self::No | Self::Elected(_) => None,
        }
    }

    pub(in crate::node) const fn writer_mut(&mut self) -> Option<&mut Writer> {
        match self {
            Self::Activating { writer, .. } | Self::Active { writer, .. } => Some(writer),
            Self::No | Self::Elected(_) => None,
        }
    }

    /// Leaves the current stage.
    pub(super) fn take_writer(&mut self) -> Option<Writer> {
        match std::mem::replace(self, Self::No) {
            Self::Activating { writer, .. } | Self::Active { writer, .. } => Some(writer),
            Self::No | Self::Elected(_) => None,
        }
    }

    /// A fetch shows that a broker runs, also before its next heartbeat.
    pub(in crate::node) fn note_fetch(&mut self, request: &Request, now: Now) {
        if let (Request::Fetch(fetch), Self::Active { soft, .. }) = (request, self) {
            soft.safeguards
                .on_metadata_fetch(fetch.replica.id, now.instant);
        }
    }

    pub(in crate::node) fn heartbeat_ages(&self, image: &Image, now: Now) -> BTreeMap<NodeId, u64> {
        let Self::Active { soft, .. } = self else {
            return BTreeMap::new();
        };
        let brokers = image.brokers().iter();
        let ages = brokers.filter_map(|(id, broker)| {
            let last = soft.brokers.last_contact(*id, broker.epoch)?;
            Some((*id, now.instant.since(last)))
        });
        ages.collect()
    }
}
