//! A replica that knows of committed records which the leader lacks.
//!
//! The replica fetches in the leader's epoch, so those records were committed in this epoch or an
//! earlier one, and the leader must have them. Brokers send their commit offset since KIP-1166.

use super::loss::ProvenLoss;
use crate::raft::machine::{Raft, Step};
use crate::raft::messages::{FetchRequest, RaftError};
use crate::raft::roles::Role;
use crate::types::{Epoch, ErrorCode, NodeId, Offset};

impl Raft {
    /// What a replica has proven to this leader.
    pub fn proven_loss(&self) -> Option<ProvenLoss> {
        match &self.role {
            Role::Leader(leader) => leader.proven_loss,
            _ => None,
        }
    }

    /// The log of the replica that sent `request` equals this one up to `shared_end` at most.
    /// The error: the replica is a voter, so this node has stopped leading (`histories.rs`).
    pub(in crate::raft) fn check_for_loss(
        &mut self,
        request: &FetchRequest,
        shared_end: Offset,
        step: &mut Step,
    ) -> Result<(), RaftError> {
        let (replica, committed) = (request.replica.id, Offset(request.high_watermark));
        // Older versions of the request have the largest number instead of a commit offset.
        let is_known = committed.0 <= request.fetch_offset && committed.0 < i64::MAX;
        if !is_known || replica < NodeId(0) || committed <= shared_end {
            return Ok(());
        }
        if request.cluster_id.is_some() && self.is_confirmed(request.replica) {
            self.prove_loss(replica, Epoch(request.last_fetched_epoch), step);
        }
        if self.is_frozen() {
            return Err(RaftError::Top(ErrorCode::BrokerNotAvailable));
        }
        if let Role::Leader(leader) = &mut self.role
            && leader.proven_loss.is_none_or(|it| it.committed < committed)
        {
            let loss = ProvenLoss {
                replica,
                committed,
                shared_end,
            };
            tracing::error!("{loss}");
            leader.proven_loss = Some(loss);
        }
        Ok(())
    }
}
