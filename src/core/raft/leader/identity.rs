//! The leader finds out which process is a static voter. kraftd adds this to KRaft.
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
//! then count without the confirmation, as in Kafka, unless the leader's process has seen two
//! processes with its id.
//!
//! This is safe because it only ignores acknowledgements that Kafka would count.

use super::LeaderContext;
use super::claims::StaticVoterClaim;
use super::state::Leader;
use crate::raft::messages::{RaftError, SimpleResponse};
use crate::raft::output::PeerName;
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant, NodeId, ReplicaKey};

/// If a voter's address has not responded for this long, its fetches count without a confirmation.
const UNREACHABLE_AFTER_MS: u64 = 1_000;

impl Leader {
    /// The id and directory id with which `voter` fetches. `None` if it is a static voter whose
    /// process is not confirmed.
    pub(in crate::raft) fn confirmed_key(&self, voter: ReplicaKey) -> Option<ReplicaKey> {
        if !voter.directory.is_nil() {
            return Some(voter);
        }

        let claim = self.directory_claims.by_voter.get(&voter.id)?;
        claim.is_trusted().then_some(ReplicaKey {
            id: voter.id,
            directory: claim.directory,
        })
    }
}

impl LeaderContext<'_> {
    /// The node at the address of `voter` has accepted BeginQuorumEpoch.
    pub(in crate::raft) fn on_begin_quorum_epoch_accepted(
        &mut self,
        voter: NodeId,
        response: &SimpleResponse,
        step: &mut Step,
    ) {
        // A voter that still writes or receives its last records cannot fetch; see `slow_disk.rs`.
        let now = step.now.instant;
        if response.is_replicating {
            self.state.on_voter_contact(voter, now);
        }

        // A fetch of the voter may be waiting, and counts as an acknowledgement now.
        let is_confirmed = self.state.directory_claims.confirm_if_requested(voter, now);
        if is_confirmed {
            self.complete_waiting_fetches(step);
        }
    }

    /// The node at the address of `voter` has rejected BeginQuorumEpoch. If it has another
    /// directory id than the request, the process that fetches is not that voter.
    pub(in crate::raft) fn on_begin_quorum_epoch_rejected(
        &mut self,
        voter: NodeId,
        error: RaftError,
    ) {
        if error.code() == ErrorCode::InvalidVoterKey
            && let Some(claim) = self.state.directory_claims.by_voter.get_mut(&voter)
        {
            claim.is_presumed = false;
            self.voters.record_shared_id(voter);
        }
    }

    /// Records the directory id in a Fetch or FetchSnapshot for this leader's epoch, if its sender
    /// has the id of a static voter.
    pub(in crate::raft) fn track_directory_claim(&mut self, replica: ReplicaKey, now: Instant) {
        if !self.has_static_voter_id(replica) || replica.id == self.config.node.id {
            return;
        }

        let id = replica.id;
        let claims = &mut self.state.directory_claims.by_voter;
        let claim = claims
            .entry(id)
            .or_insert_with(|| StaticVoterClaim::new(replica.directory, now));
        claim.on_fetch(replica.directory, now);
        if claim.is_shared(now) {
            self.voters.record_shared_id(id);
        }

        let silent_since = self.calls.silent_since(id);
        let is_address_silent =
            silent_since.is_some_and(|at| now.since(at) >= UNREACHABLE_AFTER_MS);
        let has_second_process = claim.previous_directory.is_some() || self.voters.is_id_shared(id);
        claim.is_presumed = is_address_silent && !has_second_process;
        claim.warn_if_due(id, now);

        // The voter may just have started, after requests to it have failed.
        if claim.needs_confirmation && claim.since == now {
            self.calls.end_backoff(PeerName::Node(id));
        }
    }

    /// Whether `replica` has the id of a static voter, but may be another process.
    pub(super) fn is_unconfirmed(&self, replica: ReplicaKey) -> bool {
        let claim = self.state.directory_claims.by_voter.get(&replica.id);
        let is_trusted =
            claim.is_some_and(|claim| claim.is_trusted() && claim.directory == replica.directory);
        self.has_static_voter_id(replica) && !is_trusted
    }

    fn has_static_voter_id(&self, replica: ReplicaKey) -> bool {
        let voter = self.voters.find(replica);
        voter.is_some_and(|voter| voter.key.directory.is_nil())
    }
}
