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
//!
//! # Dormant proofs
//!
//! Neither time nor an unregistration deletes a proof. But its node may be gone for good:
//! `kraftd observe` usually starts with a new id. So a proof is *dormant* while its node is neither
//! a voter nor a registered broker, and has stopped fetching. A dormant proof keeps no leader from
//! handing over, and yields its place to a new one. It still holds a node that returns.
//!
//! The voters learn from their leader which proofs are dormant, but do not store that.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::loss::ProvenLoss;
use super::messages::{FetchRequest, FetchResponse, LeaderNote, RaftError};
use crate::types::{Instant, NodeId, ReplicaKey};

/// The silence after which the proof of a node that is no member of the cluster becomes dormant.
const DORMANT_AFTER_MS: u64 = 30_000;

/// The proofs that this node knows, at most one for each replica.
#[derive(Debug)]
pub(super) struct HeldReplicas {
    proofs: Arc<[ProvenLoss]>,
    /// The proofs that belong to the election state. They lag behind while requests are queued.
    proofs_to_store: Arc<[ProvenLoss]>,
    /// The node ids in `proofs`, sorted, each once.
    ids: Vec<NodeId>,
    /// A node without an entry is not dormant.
    presences: BTreeMap<NodeId, Presence>,
}

/// The signs that a held node still exists.
#[derive(Clone, Copy, Debug, Default)]
struct Presence {
    last_fetch_at: Option<Instant>,
    /// Whether the active controller has last seen the node as a voter or a registered broker.
    is_member: bool,
    /// `None` for a member, and until the active controller has looked the node up.
    dormant_from: Option<Instant>,
}

impl HeldReplicas {
    pub(super) fn new(stored: Arc<[ProvenLoss]>) -> Self {
        let mut held = Self {
            proofs: Arc::default(),
            proofs_to_store: Arc::clone(&stored),
            ids: Vec::new(),
            presences: BTreeMap::new(),
        };
        held.set_proofs(stored);
        held
    }

    pub(super) const fn proofs(&self) -> &Arc<[ProvenLoss]> {
        &self.proofs
    }

    pub(super) const fn proofs_to_store(&self) -> &Arc<[ProvenLoss]> {
        &self.proofs_to_store
    }

    pub(super) fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    fn set_proofs(&mut self, proofs: Arc<[ProvenLoss]>) {
        self.ids = Vec::from_iter(proofs.iter().map(|proof| proof.replica.id));
        self.ids.sort_unstable();
        self.ids.dedup();

        self.presences
            .retain(|id, _| self.ids.binary_search(id).is_ok());
        self.proofs = proofs;
    }

    /// Makes the current proofs a part of the election state, so that they are written.
    pub(super) fn store(&mut self) {
        self.proofs_to_store = Arc::clone(&self.proofs);
    }

    /// Takes over the proofs of the leader that this node follows, and which of them are dormant.
    pub(super) fn adopt(&mut self, note: &LeaderNote, now: Instant) {
        let dormant = Presence {
            dormant_from: Some(now),
            ..Presence::default()
        };
        self.presences = note.dormant_nodes.iter().map(|id| (*id, dormant)).collect();
        self.set_proofs(Arc::clone(&note.proven_losses));
    }

    /// The proof for which `replica` is held.
    pub(super) fn proof_of(&self, replica: ReplicaKey) -> Option<ProvenLoss> {
        // The claim of another directory with the same node id must not stop this replica. Older
        // versions of the requests have no directory id, and so match each claim of their node.
        let mut proofs = self.proofs.iter().copied();
        proofs.find(|proof| replica.names(proof.replica))
    }

    /// Stores the proof in a fetch. Returns false if it is known already, or if there is no room
    /// for it.
    pub(super) fn hold(&mut self, proof: ProvenLoss, now: Instant) -> bool {
        // A held replica repeats its proof with each fetch, which must not cause a write.
        let is_known =
            |known: &ProvenLoss| known.replica == proof.replica && known.log_end == proof.log_end;
        if self.proofs.iter().any(is_known) {
            return false;
        }

        // A new claim displaces only a dormant one, the oldest. A replica without room is still
        // held for as long as its fetches repeat the proof.
        let mut proofs = self.proofs.to_vec();
        proofs.retain(|known| known.replica != proof.replica);
        if proofs.len() >= ProvenLoss::COUNT_MAX {
            let is_dormant = |known: &ProvenLoss| self.is_dormant(known.replica.id, now);
            let Some(oldest_dormant) = proofs.iter().position(is_dormant) else {
                return false;
            };
            proofs.remove(oldest_dormant);
        }

        proofs.push(proof);
        self.set_proofs(proofs.into());
        self.on_fetch(proof.replica, now);
        true
    }

    /// Ends the holds for whose proofs `ends` is true. Returns whether there were any.
    pub(super) fn release(&mut self, ends: impl Fn(&ProvenLoss) -> bool) -> bool {
        if !self.proofs.iter().any(&ends) {
            return false;
        }

        let remaining = self.proofs.iter().filter(|proof| !ends(proof));
        self.set_proofs(remaining.copied().collect());
        true
    }

    /// Notes a fetch of `replica`. If that replica is held, its proof is not dormant any more.
    pub(super) fn on_fetch(&mut self, replica: ReplicaKey, now: Instant) {
        if self.proof_of(replica).is_none() {
            return;
        }

        let presence = self.presences.entry(replica.id).or_default();
        presence.last_fetch_at = Some(now);
        if let Some(dormant_from) = &mut presence.dormant_from {
            *dormant_from = now.plus_ms(DORMANT_AFTER_MS);
        }
    }

    /// When a held replica with this node id has last fetched from this node.
    pub(super) fn last_fetch_at(&self, id: NodeId) -> Option<Instant> {
        self.presences.get(&id)?.last_fetch_at
    }

    /// Looks up which held nodes are members of the cluster: voters or registered brokers.
    pub(super) fn update_members(
        &mut self,
        is_member: impl Fn(NodeId) -> bool,
        fetch_timeout_ms: u64,
        now: Instant,
    ) {
        for id in &self.ids {
            let presence = self.presences.entry(*id).or_default();
            let was_member = std::mem::replace(&mut presence.is_member, is_member(*id));

            if presence.is_member {
                presence.dormant_from = None;
            } else if was_member {
                // The operator has given the node up. If it still runs, its next fetch says so.
                let next_fetch_by = presence
                    .last_fetch_at
                    .map(|at| at.plus_ms(fetch_timeout_ms));
                presence.dormant_from = next_fetch_by.or(Some(now));
            } else {
                // The node may have fetched from the previous leader until just now.
                let end_of_silence = now.plus_ms(DORMANT_AFTER_MS);
                presence.dormant_from.get_or_insert(end_of_silence);
            }
        }
    }

    fn is_dormant(&self, id: NodeId, now: Instant) -> bool {
        let presence = self.presences.get(&id);
        let dormant_from = presence.and_then(|presence| presence.dormant_from);
        dormant_from.is_some_and(|from| from <= now)
    }

    /// The nodes whose proofs are dormant, in the order of their ids.
    pub(super) fn dormant_nodes(&self, now: Instant) -> Vec<NodeId> {
        let ids = self.ids.iter().copied();
        ids.filter(|id| self.is_dormant(*id, now)).collect()
    }

    /// Whether a proof is not dormant, so that its node may lose its copy under a Java leader.
    pub(super) fn is_any_in_effect(&self, now: Instant) -> bool {
        self.ids.iter().any(|id| !self.is_dormant(*id, now))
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

impl FetchResponse {
    /// Whether this is the response without an error that `replica` gets while it is held.
    pub(super) fn is_empty_success_for_held(&self, replica: ReplicaKey) -> bool {
        let has_only_own_proof =
            matches!(*self.leader.proven_losses, [proof] if replica.names(proof.replica));
        let is_empty = self.high_watermark < 0
            && self.records.is_empty()
            && self.diverging.or(self.snapshot).is_none();
        has_only_own_proof && is_empty && self.error == RaftError::None
    }
}
