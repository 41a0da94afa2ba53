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

use super::claims::Claim;
use crate::raft::machine::{Raft, Step};
use crate::raft::messages::RaftError;
use crate::raft::output::PeerName;
use crate::raft::roles::Role;
use crate::types::{ErrorCode, Instant, NodeId, ReplicaKey};

/// The time that an address has for its response.
const RESPONSE_MS: u64 = 1_000;

impl Raft {
    /// A Fetch or FetchSnapshot for the epoch of this leader arrived.
    pub(in crate::raft) fn note_fetch(&mut self, key: ReplicaKey, now: Instant) {
        let is_static = self
            .voters
            .find(key)
            .is_some_and(|it| it.key.directory.is_nil());
        if let Role::Leader(leader) = &mut self.role
            && is_static
            && key.id != self.config.node.id
        {
            let claim = leader.identities.0.entry(key.id).or_insert_with(|| Claim {
                directory: key.directory,
                since: now,
                ..Claim::default()
            });
            if claim.fetched(key, now) {
                self.shared_ids.insert(key.id);
            }
            let is_silent = |since| now.since(since) >= RESPONSE_MS;
            claim.is_presumed = claim.previous.is_none()
                && !self.shared_ids.contains(&key.id)
                && self.outages.since(key.id).is_some_and(is_silent);
            claim.warn_if_due(key.id, now);
            // The voter may just have started, after requests that failed.
            if claim.is_request_due && claim.since == now {
                self.calls.end_backoff(PeerName::Node(key.id));
            }
        }
    }

    /// Whether `key` has the id of a static voter, but may be another process.
    pub(super) fn is_unconfirmed(&self, key: ReplicaKey) -> bool {
        let (Role::Leader(leader), Some(voter)) = (&self.role, self.voters.find(key)) else {
            return false;
        };
        let claim = leader.identities.0.get(&key.id);
        voter.key.directory.is_nil()
            && !claim.is_some_and(|it| it.counts() && it.directory == key.directory)
    }

    /// Whether `key` is certainly another voter: unlike for a commit, no presumption counts.
    pub(in crate::raft) fn is_confirmed(&self, key: ReplicaKey) -> bool {
        let (Role::Leader(leader), Some(voter)) = (&self.role, self.voters.find(key)) else {
            return false;
        };
        let claim = leader.identities.0.get(&key.id);
        let is_at_address =
            claim.is_some_and(|it| it.is_confirmed && it.directory == key.directory);
        // Any controller confirms a missing directory id.
        key.id != self.config.node.id
            && !key.directory.is_nil()
            && (voter.key == key || is_at_address)
    }

    /// The node at the address of voter `id` accepted BeginQuorumEpoch.
    pub(in crate::raft) fn begin_accepted(
        &mut self,
        id: NodeId,
        is_replicating: bool,
        step: &mut Step,
    ) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if is_replicating {
            leader.contact.fetched(id, step.now.instant);
        }
        if leader.identities.request_accepted(id, step.now.instant) {
            // A fetch of the voter may be waiting, and counts now.
            self.complete_waiting_fetches(step);
        }
    }

    /// The same node rejected it.
    pub(in crate::raft) fn begin_rejected(&mut self, id: NodeId, error: RaftError) {
        if let Role::Leader(leader) = &mut self.role
            && error.code() == ErrorCode::InvalidVoterKey
            && let Some(claim) = leader.identities.0.get_mut(&id)
        {
            claim.is_presumed = false;
            self.shared_ids.insert(id);
        }
    }
}
