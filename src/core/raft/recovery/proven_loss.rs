//! A replica that knows of committed records which the leader lacks.
//!
//! The replica fetches in the leader's epoch, so those records were committed in this epoch or an
//! earlier one, and the leader must have them. Brokers send their commit offset since KIP-1166.

use super::loss::ProvenLoss;
use crate::raft::leader::AsLeader;
use crate::raft::messages::FetchRequest;
use crate::types::{NodeId, Offset};

impl AsLeader<'_> {
    /// The log of the replica that sent `request` equals this one up to `shared_end` at most. A
    /// voter decides by itself whether the quorum must stop (`histories.rs`).
    pub(in crate::raft) fn check_for_loss(&mut self, request: &FetchRequest, shared_end: Offset) {
        let (replica, committed) = (request.replica.id, Offset(request.high_watermark));
        // Older versions of the request have the largest number instead of a commit offset.
        let is_known = committed.0 <= request.fetch_offset && committed.0 < i64::MAX;
        let loss = ProvenLoss {
            replica,
            committed,
            shared_end,
        };
        let is_proven = is_known && replica >= NodeId(0) && committed > shared_end;
        if is_proven && self.state.note_loss(loss) {
            tracing::error!("{loss}");
        }
    }
}
