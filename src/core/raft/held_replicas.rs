//! The replicas that have proven a loss of committed metadata. kraftd adds this to KRaft.
//!
//! Such a replica may have the last copy of the lost records, so the leader *holds* it: it sends
//! the replica no truncation, snapshot or records (`leader/proven_loss.rs`). A restarted replica no
//! longer knows its high watermark, and cannot repeat the proof. So the leader stores the proofs
//! with its election state, and sends them to the voters in each fetch response.
//!
//! The exception is a truncation that a voter is certain to refuse.
//!
//! A voter stores its leader's proofs before it fetches again. So once a record that follows a
//! proof is committed, a majority has the proof, and the next leader knows it before it serves its
//! first fetch. The proofs are no metadata records, because a new leader serves fetches before it
//! has replayed its log, and because `kraftd recover` must not carry them into a new quorum.
//!
//! This is safe because a held replica is like one that cannot reach the leader.

use std::sync::Arc;

use super::loss::ProvenLoss;
use super::messages::FetchRequest;
use crate::types::ReplicaKey;

/// The proofs that this node knows, at most one for each replica.
#[derive(Debug)]
pub(super) struct HeldReplicas {
    proofs: Arc<[ProvenLoss]>,
    /// The proofs that belong to the election state. They lag behind while requests are queued.
    proofs_to_store: Arc<[ProvenLoss]>,
}

impl HeldReplicas {
    pub(super) fn new(stored: Arc<[ProvenLoss]>) -> Self {
        Self {
            proofs: Arc::clone(&stored),
            proofs_to_store: stored,
        }
    }

    pub(super) const fn proofs(&self) -> &Arc<[ProvenLoss]> {
        &self.proofs
    }

    pub(super) const fn proofs_to_store(&self) -> &Arc<[ProvenLoss]> {
        &self.proofs_to_store
    }

    pub(super) fn is_empty(&self) -> bool {
        self.proofs.is_empty()
    }

    /// Makes the current proofs a part of the election state, so that they are written.
    pub(super) fn store(&mut self) {
        self.proofs_to_store = Arc::clone(&self.proofs);
    }

    /// Takes over the proofs of the leader that this node follows.
    pub(super) fn adopt(&mut self, proofs: &Arc<[ProvenLoss]>) {
        self.proofs = Arc::clone(proofs);
    }

    /// The proof for which `replica` is held.
    pub(super) fn proof_of(&self, replica: ReplicaKey) -> Option<ProvenLoss> {
        // The claim of another directory with the same node id must not stop this replica. Older
        // versions of the requests have no directory id, and so match each claim of their node.
        let mut proofs = self.proofs.iter().copied();
        proofs.find(|proof| replica.names(proof.replica))
    }

    /// Stores a proof. Returns false if it is known already, or if there is no room for it.
    pub(super) fn hold(&mut self, proof: ProvenLoss) -> bool {
        // A held replica repeats its proof with each fetch, which must not cause a write.
        let is_known =
            |known: &ProvenLoss| known.replica == proof.replica && known.log_end == proof.log_end;
        if self.proofs.iter().any(is_known) {
            return false;
        }

        // New claims never displace old ones. A replica without room is still held for as long as
        // its fetches repeat the proof.
        let mut proofs = self.proofs.to_vec();
        proofs.retain(|known| known.replica != proof.replica);
        if proofs.len() >= ProvenLoss::COUNT_MAX {
            return false;
        }

        proofs.push(proof);
        self.proofs = proofs.into();
        true
    }

    /// Ends the holds for whose proofs `ends` is true. Returns whether there were any.
    pub(super) fn release(&mut self, ends: impl Fn(&ProvenLoss) -> bool) -> bool {
        if !self.proofs.iter().any(&ends) {
            return false;
        }

        let remaining = self.proofs.iter().filter(|proof| !ends(proof));
        self.proofs = remaining.copied().collect();
        true
    }
}

impl ProvenLoss {
    /// Whether the sender of `request`, whose log is a prefix of the leader's, has been served
    /// since this proof, so that the log with the lost records is gone.
    ///
    /// The leader does not see each fetch from offset 0: a voter with an empty log fetches without
    /// its id, and a Java controller may have led meanwhile.
    pub(super) fn is_outdated_by(&self, request: &FetchRequest) -> bool {
        let proven_position = (self.log_end.epoch.0, self.log_end.offset.0);
        let position = (request.last_fetched_epoch, request.fetch_offset);

        // A power cut can shorten the log of a held broker. But after its restart, only a leader's
        // response gives the broker a high watermark.
        let has_high_watermark = request.reported_high_watermark() >= Some(0);
        position > proven_position || (position < proven_position && has_high_watermark)
    }
}
