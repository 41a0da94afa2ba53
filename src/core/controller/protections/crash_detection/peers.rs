//! Keeps an early fencing from overtaking the fencing of a host that has died before the crash.
//!
//! The replica that is fenced last becomes the partition's last leader. A crashed process leaves
//! its log intact, whereas a dead host can lose its page cache. A dead host also closes no
//! connection, so for some seconds it looks like a healthy one. If the crashed broker were fenced
//! first, the dead host could return as the last leader, and erase messages on all other replicas.
//!
//! So each *peer* of the suspect must show life after the suspect's first refused connection: with
//! a heartbeat, a fetch of the metadata log, or an accepted connection. The connection is the
//! quickest sign. The other two cover a peer whose port the controller cannot reach.

use std::collections::BTreeSet;

use crate::image::Image;
use crate::types::{Instant, NodeId};

/// Which brokers have shown life since a suspect first refused a connection.
#[derive(Debug)]
pub(super) struct SignsOfLife {
    /// By this time, each running broker has sent a heartbeat, so a longer wait is useless.
    pub deadline: Instant,
    alive: BTreeSet<NodeId>,
    /// The peers that had shown no life at the last call of [`Self::find_missing_peers`], and have
    /// shown none since.
    missing_peers: BTreeSet<NodeId>,
}

impl SignsOfLife {
    pub(super) const fn until(deadline: Instant) -> Self {
        Self {
            deadline,
            alive: BTreeSet::new(),
            missing_peers: BTreeSet::new(),
        }
    }

    pub(super) fn add(&mut self, id: NodeId) {
        self.alive.insert(id);
        self.missing_peers.remove(&id);
    }

    pub(super) fn has_missing_peers(&self) -> bool {
        !self.missing_peers.is_empty()
    }

    /// Returns those of the `unfenced` brokers that are peers of `suspect`, and have shown no life.
    ///
    /// Peers have replicas of the same partition. Replicas outside the ISR count too: an unfenced
    /// one can be elected from the ELR, or uncleanly, before the dead host's session has expired.
    pub(super) fn find_missing_peers(
        &mut self,
        image: &Image,
        suspect: NodeId,
        mut unfenced: BTreeSet<NodeId>,
    ) -> &BTreeSet<NodeId> {
        unfenced.retain(|id| *id != suspect && !self.alive.contains(id));
        self.missing_peers.clear();

        for found in image.partitions_with_replica(suspect) {
            // The suspect can have a hundred thousand partitions, and the first few usually name
            // all brokers that are left.
            if unfenced.is_empty() {
                break;
            }

            for id in found.state.replicas() {
                self.missing_peers.extend(unfenced.take(&NodeId(*id)));
            }
        }
        &self.missing_peers
    }
}
