//! The leader notices a replica that knows of committed records which the leader lacks. kraftd adds
//! this to KRaft.
//!
//! The replica fetches in the leader's epoch, so those records were committed in this epoch or an
//! earlier one, and the leader should have them. Brokers send their high watermark since KIP-1166.
//!
//! This is safe because the leader only reports the loss, and refuses takeovers and handovers so
//! that the report stays visible. A voter decides by itself whether the quorum must halt
//! (`extensions/conflict.rs`).

use super::LeaderContext;
use crate::raft::loss::ProvenLoss;
use crate::raft::messages::FetchRequest;
use crate::types::{NodeId, Offset};

impl LeaderContext<'_> {
    /// Reports a loss if the sender of `request` has committed records beyond `shared_end`, the
    /// furthest offset up to which its log can equal the leader's.
    pub(super) fn check_for_proven_loss(&mut self, request: &FetchRequest, shared_end: Offset) {
        let loss = ProvenLoss {
            replica: request.replica.id,
            committed: Offset(request.high_watermark),
            shared_end,
        };

        let has_high_watermark = request
            .reported_high_watermark()
            .is_some_and(|reported| reported <= request.fetch_offset);
        let is_proven =
            has_high_watermark && loss.replica >= NodeId(0) && loss.committed > shared_end;
        if !is_proven {
            return;
        }

        if self.state.record_loss_if_largest(loss) {
            tracing::error!("{loss} `kraftd quorum` checks the controllers.");
        }
    }
}
