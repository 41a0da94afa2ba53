//! A voter with an empty directory finds out whether the cluster is new, or its disk was replaced.
//!
//! It sends each voter a pre-vote with an empty log, which only a voter with an empty log grants.
//! Kafka 3.9 lacks the pre-vote. Its log is empty if it is still in epoch 0, and otherwise its own
//! Vote requests show that log.
//!
//! As in Kafka, a majority starts a new cluster while the other voters are down. A voter that
//! responds without showing its log is not down: it may have all metadata, so this node waits.

use std::collections::BTreeSet;

use crate::raft::messages::{FetchResponse, VoteRequest, VoteResponse};
use crate::raft::protocol_state::ProtocolState;
use crate::types::{Epoch, ErrorCode, NodeId, Offset};

/// What a voter with an empty directory has learned about the logs of the other voters.
#[derive(Debug, Default)]
pub(super) struct NewClusterCheck {
    /// The voters that do not lead, and have shown an empty log.
    empty_voters: BTreeSet<NodeId>,
    /// The voters that the last probe has not reached.
    unreachable_voters: BTreeSet<NodeId>,
    /// The voters that run, but do not support the pre-vote.
    without_pre_vote: BTreeSet<NodeId>,
    /// Whether any voter has shown that it has records.
    has_found_records: bool,
}

impl NewClusterCheck {
    /// Whether the cluster is new; `None` while that is unknown. `leaderless_ms` is the time for
    /// which this node has been without a leader.
    pub(super) fn is_new_cluster(
        &self,
        state: ProtocolState<'_>,
        leaderless_ms: u64,
    ) -> Option<bool> {
        // A node that is not a voter waits for the leader's voter set instead (`probes.rs`).
        if !state.is_voter() {
            return None;
        }
        if state.leader().is_some() || self.has_found_records || state.log.end() > Offset::ZERO {
            return Some(false);
        }

        let voters = state.voters.ids();
        let mut empty = Vec::from_iter(self.empty_voters.iter().copied());
        empty.push(state.local_id());
        if voters.iter().all(|voter| empty.contains(voter)) {
            return Some(true);
        }

        // A new cluster must also start while a minority is down. But a voter with records gets an
        // election timeout to show them.
        let are_others_unreachable = self.undecided_voters(state).is_empty();
        let has_waited = leaderless_ms >= state.config.election_timeout_ms;
        let is_new = state.voters.has_majority(&empty) && are_others_unreachable && has_waited;
        is_new.then_some(true)
    }

    /// The other voters that are not known to be down, and have not shown their logs.
    pub(super) fn undecided_voters(&self, state: ProtocolState<'_>) -> Vec<NodeId> {
        let mut voters = state.voters.ids();
        voters.retain(|voter| {
            *voter != state.local_id()
                && !self.empty_voters.contains(voter)
                && !self.unreachable_voters.contains(voter)
        });
        voters
    }

    /// Whether only a fetch can ask `voter` for its log, and that log is still unknown.
    pub(super) fn needs_epoch_of(&self, voter: NodeId) -> bool {
        self.without_pre_vote.contains(&voter) && !self.empty_voters.contains(&voter)
    }

    /// A voter that requests votes does not lead, and its request shows its log end.
    pub(super) fn on_vote_request(&mut self, request: &VoteRequest) {
        self.has_found_records |= request.last_offset > Offset::ZERO;
        self.empty_voters.insert(request.candidate.id);
    }

    /// `voter` has responded to the pre-vote with an empty log.
    pub(super) fn on_probe_response(&mut self, voter: NodeId, response: &VoteResponse) {
        self.unreachable_voters.remove(&voter);

        match response.error.code() {
            ErrorCode::None if response.granted => {
                self.empty_voters.insert(voter);
            }
            ErrorCode::None => self.has_found_records = true,
            // Another node has this address, so the voter that was meant is down.
            ErrorCode::InconsistentClusterId | ErrorCode::InvalidVoterKey => {
                self.on_unreachable(voter);
            }
            // The voter runs, but the response shows nothing: this node's epoch was outdated, or
            // the voter is halted, or denies this node. The probe is repeated.
            _ => {}
        }
    }

    /// `voter` has responded to the fetch in epoch 0. Records begin with epoch 1.
    pub(super) fn on_fetch_response(&mut self, voter: NodeId, response: &FetchResponse) {
        if response.describes_controller() && response.hint.epoch == Epoch(0) {
            self.empty_voters.insert(voter);
        }
    }

    pub(super) fn on_unreachable(&mut self, voter: NodeId) {
        self.unreachable_voters.insert(voter);

        // It may return with another release.
        self.without_pre_vote.remove(&voter);
    }

    /// `voter` runs, but cannot answer the pre-vote.
    pub(super) fn on_probe_unsupported(&mut self, voter: NodeId) {
        self.without_pre_vote.insert(voter);
        self.unreachable_voters.remove(&voter);
    }
}
