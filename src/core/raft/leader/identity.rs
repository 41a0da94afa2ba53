//! Which process is a static voter.
//!
//! A static voter has no directory id in the voter set, so any process can fetch with its id, such
//! as a broker that kept the id of a combined node. But candidates request votes at the voter's
//! address: a record that only another process has is lost in the next election.
//!
//! So the leader sends the directory id of a fetch to that address, in BeginQuorumEpoch. A node
//! with another directory id rejects the request (KIP-853, Kafka 3.9 and newer). Fetches count
//! after this confirmation, and until another directory id fetches. While directory ids alternate,
//! two processes use the id, and the leader confirms neither.
//!
//! An address that does not respond is no evidence: the voter may be behind a firewall. Its fetches
//! then count without the confirmation, as in Kafka, unless this process has seen two with its id.
//!
//! Two processes with the same directory id look like one.

use super::AsLeader;
use super::claims::Claim;
use crate::raft::calls::CallKind;
use crate::raft::messages::{BeginQuorumEpochRequest, RaftError, Request};
use crate::raft::output::PeerName;
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant, NodeId, ReplicaKey};

/// The time that an address has for its response.
const RESPONSE_MS: u64 = 1_000;

impl AsLeader<'_> {
    /// A Fetch or FetchSnapshot for the epoch of this leader arrived.
    pub(in crate::raft) fn note_fetch(&mut self, key: ReplicaKey, now: Instant) {
        let is_static = self
            .voters
            .find(key)
            .is_some_and(|it| it.key.directory.is_nil());
        if is_static && key.id != self.config.node.id {
            let claims = &mut self.state.identities.0;
            let claim = claims.entry(key.id).or_insert_with(|| Claim {
                directory: key.directory,
                since: now,
                ..Claim::default()
            });
            if claim.fetched(key, now) {
                self.voters.note_shared(key.id);
            }
            let is_silent = |since| now.since(since) >= RESPONSE_MS;
            claim.is_presumed = claim.previous.is_none()
                && !self.voters.is_shared(key.id)
                && self.calls.silent_since(key.id).is_some_and(is_silent);
            claim.warn_if_due(key.id, now);
            // The voter may just have started, after requests that failed.
            if claim.is_request_due && claim.since == now {
                self.calls.end_backoff(PeerName::Node(key.id));
            }
        }
    }

    /// Whether `key` has the id of a static voter, but may be another process.
    pub(super) fn is_unconfirmed(&self, key: ReplicaKey) -> bool {
        let Some(voter) = self.voters.find(key) else {
            return false;
        };
        let claim = self.state.identities.0.get(&key.id);
        voter.key.directory.is_nil()
            && !claim.is_some_and(|it| it.counts() && it.directory == key.directory)
    }

    /// To voters that do not fetch, or whose directory id needs a confirmation.
    pub(in crate::raft) fn send_begin_quorum_epoch(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let due = self.state.contact.begin_due(now);
        for id in &due {
            self.state.contact.begin_sent(*id, now);
        }
        if due.is_empty() && !self.state.identities.is_any_request_due() {
            return;
        }
        for (node, peer) in self.voters.peers(self.config) {
            let is_due =
                due.contains(&node.key.id) || self.state.identities.is_request_due(node.key.id);
            if !is_due || !self.calls.is_free(peer.name, now) {
                continue;
            }
            let voter = self.state.identities.begin_request(node.key);
            let request = Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
                cluster_id: self.config.request_cluster_id(),
                voter: Some(voter),
                leader_id: self.config.node.id,
                epoch: self.epoch,
                endpoints: self.voters.own_endpoints(self.config).cloned().collect(),
            });
            self.send(peer, CallKind::BeginQuorumEpoch, request.into(), step);
        }
    }

    /// The node at the address of voter `id` accepted BeginQuorumEpoch.
    pub(in crate::raft) fn begin_accepted(
        &mut self,
        id: NodeId,
        is_replicating: bool,
        step: &mut Step,
    ) {
        if is_replicating {
            self.state.contact.fetched(id, step.now.instant);
        }
        if self.state.identities.request_accepted(id, step.now.instant) {
            // A fetch of the voter may be waiting, and counts now.
            self.complete_waiting_fetches(step);
        }
    }

    /// The same node rejected it.
    pub(in crate::raft) fn begin_rejected(&mut self, id: NodeId, error: RaftError) {
        if error.code() == ErrorCode::InvalidVoterKey
            && let Some(claim) = self.state.identities.0.get_mut(&id)
        {
            claim.is_presumed = false;
            self.voters.note_shared(id);
        }
    }
}
