//! The checks that Vote, BeginQuorumEpoch and EndQuorumEpoch share.

use crate::raft::machine::Raft;
use crate::raft::messages::RaftError;
use crate::types::{Epoch, ErrorCode, NodeId, ReplicaKey};

impl Raft {
    /// Rejects a request from an older epoch (KIP-595), or with an invalid sender or epoch.
    pub(super) fn check_epoch_and_sender(
        &self,
        epoch: Epoch,
        sender: NodeId,
    ) -> Result<(), RaftError> {
        if epoch < self.epoch {
            return Err(RaftError::Partition(ErrorCode::FencedLeaderEpoch));
        }

        // One request with a huge epoch must not leave the quorum without epochs for its elections.
        if sender < NodeId(0) || !self.epoch.believes(epoch) {
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        Ok(())
    }

    /// Rejects a request that is addressed to another node id or directory id (KIP-853). Version 0
    /// of the requests names no receiver.
    pub(super) fn check_receiver(&self, receiver: Option<ReplicaKey>) -> Result<(), RaftError> {
        match receiver {
            Some(receiver) if !receiver.names(self.config.node) => {
                Err(RaftError::Partition(ErrorCode::InvalidVoterKey))
            }
            _ => Ok(()),
        }
    }
}
