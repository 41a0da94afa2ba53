//! A message contains only a durable epoch, and a granted or requested vote is durable. In an epoch
//! a node votes for at most one candidate, over all its processes, and the epoch on its disk never
//! decreases. Only the poll before a takeover may name the next epoch.

use std::collections::BTreeMap;

use kraftd_core::raft::QuorumState;
use kraftd_core::types::{Epoch, NodeId, ReplicaKey};

/// The vote of each node in each epoch.
#[derive(Debug, Default)]
pub(crate) struct Invariant {
    votes: BTreeMap<(usize, Epoch), NodeId>,
    epochs: BTreeMap<usize, Epoch>,
}

impl Invariant {
    /// `node` sends a message with `epoch`.
    pub(crate) fn sends(&self, node: usize, epoch: Epoch, disk: Option<&QuorumState>) {
        let durable = disk.map_or(Epoch(0), |state| state.epoch);
        invariant!(
            epoch <= durable,
            "{node} sends epoch {epoch}, but {durable} is durable"
        );
    }

    /// `node` voted for `to`, perhaps itself, in `epoch`.
    pub(crate) fn voted(
        &mut self,
        node: usize,
        epoch: Epoch,
        to: ReplicaKey,
        disk: Option<&QuorumState>,
    ) {
        let voted = disk
            .filter(|state| state.epoch == epoch)
            .and_then(|state| state.voted);
        invariant!(
            voted.is_some_and(|voted| voted.id == to.id),
            "{node} voted for {to:?} in {epoch}, but {disk:?} is durable"
        );
        let before = self.votes.insert((node, epoch), to.id);
        invariant!(
            before.is_none_or(|before| before == to.id),
            "{node} voted in {epoch} for {before:?} and for {to:?}"
        );
    }

    /// Called after a write.
    pub(crate) fn durable(&mut self, node: usize, disk: Option<&QuorumState>) {
        let epoch = disk.map_or(Epoch(0), |state| state.epoch);
        let before = self.epochs.insert(node, epoch);
        invariant!(
            before.is_none_or(|before| before <= epoch),
            "{node} had epoch {before:?} on disk, then {epoch}"
        );
    }

    /// The disk lost data, where this is tolerated.
    pub(crate) fn data_lost(&mut self, node: usize) {
        self.votes.retain(|(of, _), _| *of != node);
        self.epochs.remove(&node);
    }
}
