//! A replica that knows of committed records which the leader lacks.
//!
//! The replica fetches in the leader's epoch, so those records were committed in this epoch or an
//! earlier one, and the leader must have them. Brokers send their commit offset since KIP-1166.

use super::loss::ProvenLoss;
use crate::raft::leader::AsLeader;
use crate::raft::leader::state::Resignation;
use crate::raft::messages::{FetchRequest, RaftError};
use crate::raft::step::Step;
use crate::types::{Epoch, ErrorCode, NodeId, Offset};

impl AsLeader<'_> {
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
        if request.cluster_id.is_some()
            && self.is_confirmed(request.replica)
            && self.voters.has_both(self.config.node, replica)
            && self
                .recovery
                .is_new_split(Epoch(request.last_fetched_epoch), self.epoch)
        {
            self.resign_with(Resignation::TwoHistories(replica), step);
            return Err(RaftError::Top(ErrorCode::BrokerNotAvailable));
        }
        let loss = ProvenLoss {
            replica,
            committed,
            shared_end,
        };
        if self.state.note_loss(loss) {
            tracing::error!("{loss}");
        }
        Ok(())
    }
}
