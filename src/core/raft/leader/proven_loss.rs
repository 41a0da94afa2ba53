//! The leader notices a replica that knows of committed records which the leader lacks, and holds
//! it (`held_replicas.rs`). kraftd adds this to KRaft.
//!
//! If the replica fetches in the leader's epoch, those records were committed in this epoch or an
//! earlier one, and the leader should have them. Brokers send their high watermark since KIP-1166.
//!
//! A controller that was formatted again starts at epoch 1, so its brokers usually fetch in a later
//! epoch. A deposed leader gets such fetches too, without any loss. They are therefore a proof only
//! once the leader has committed a newer record, which shows that it had no successor.
//!
//! Any peer can claim an offset, so the leader keeps serving all other replicas. It only refuses
//! takeovers and handovers until the proof is dormant, because its successor might be a Java
//! controller. A voter decides by itself whether the quorum must halt (`extensions/conflict.rs`).

use super::LeaderContext;
use crate::raft::log::LogComparison;
use crate::raft::loss::ProvenLoss;
use crate::raft::messages::FetchRequest;
use crate::types::{Epoch, Instant, NodeId, Offset, OffsetAndEpoch};

impl LeaderContext<'_> {
    /// Begins or ends the hold of the sender of a valid fetch. Returns the proof if the response
    /// must be empty.
    pub(super) fn update_hold(
        &mut self,
        request: &FetchRequest,
        comparison: LogComparison,
        now: Instant,
    ) -> Option<ProvenLoss> {
        if let Some(loss) = self.loss_proven_by(request, comparison) {
            self.hold(loss, now);

            // A voter refuses to truncate below the high watermark that it has just sent: Java
            // exits, and kraftd halts. An error would keep a Java voter running. If its voter set
            // is wrong, as after `--standalone`, it would elect itself and depose this leader.
            let is_voter = self.voters.ids().contains(&request.replica.id);
            let refuses_response = is_voter && matches!(comparison, LogComparison::Diverging(_));
            return (!refuses_response).then_some(loss);
        }

        // A prefix alone ends no hold: a controller that was formatted again repeats the epochs of
        // the lost log, and its log soon grows past the replica's offset.
        let is_empty = request.fetch_offset == 0;
        let is_prefix = comparison == LogComparison::Prefix;
        let is_copy_gone =
            |proof: &ProvenLoss| is_empty || (is_prefix && proof.is_outdated_by(request));

        // A node whose disk was replaced has a new directory id. But while the held replica keeps
        // fetching, two processes have one node id, and must not begin and end a hold in turns.
        let last_held_fetch_at = self.held.last_fetch_at(request.replica.id);
        let has_held_replica_stopped =
            last_held_fetch_at.is_none_or(|at| now.since(at) >= self.config.fetch_timeout_ms);
        let is_sender = |proof: &ProvenLoss| {
            request.replica.names(proof.replica)
                || (has_held_replica_stopped && request.replica.id == proof.replica.id)
        };

        if self
            .held
            .release(|proof| is_sender(proof) && is_copy_gone(proof))
        {
            let id = request.replica.id;
            tracing::info!("Node {id} no longer has the lost metadata, so the leader serves it");
        }
        self.held.proof_of(request.replica)
    }

    /// Stores the proof in a fetch from a later epoch. The leader rejects that fetch anyway, but it
    /// would serve the replica once a few elections have raised its own epoch.
    pub(super) fn check_fetch_of_later_epoch(&mut self, request: &FetchRequest, now: Instant) {
        // A voter brings its epoch into the next election, and then compares the logs by itself.
        if self.voters.ids().contains(&request.replica.id) {
            return;
        }

        let offset = Offset(request.fetch_offset);
        let comparison = self.log.compare(offset, Epoch(request.last_fetched_epoch));
        let Some(loss) = self.loss_proven_by(request, comparison) else {
            return;
        };

        // The replica repeats its fetch, so the leader need not remember the claim itself.
        let log_end = self.log.end();
        let end_at_first_claim = *self.state.end_at_later_claim.get_or_insert(log_end);
        let had_no_successor = self.high_watermark_in_epoch() > Some(end_at_first_claim);
        if had_no_successor {
            self.hold(loss, now);
        }
    }

    fn hold(&mut self, loss: ProvenLoss, now: Instant) {
        if self.held.hold(loss, now) {
            tracing::error!("{loss} `kraftd status` says what to do.");
        }
    }

    /// The proof, if the sender of `request` has committed records beyond the furthest offset up to
    /// which its log can equal the leader's.
    fn loss_proven_by(
        &self,
        request: &FetchRequest,
        comparison: LogComparison,
    ) -> Option<ProvenLoss> {
        let shared_end = match comparison {
            LogComparison::Prefix => return None,
            LogComparison::Diverging(end) => end.offset,
            LogComparison::Snapshot(_) => self.log.end(),
        };
        let committed = Offset(request.reported_high_watermark()?);
        let log_end = OffsetAndEpoch {
            offset: Offset(request.fetch_offset),
            epoch: Epoch(request.last_fetched_epoch),
        };

        let is_replica = request.replica.id >= NodeId(0);
        let is_proven = is_replica && shared_end < committed && committed <= log_end.offset;
        is_proven.then_some(ProvenLoss {
            replica: request.replica,
            log_end,
            committed,
            shared_end,
        })
    }
}
