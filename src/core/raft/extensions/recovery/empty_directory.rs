//! A voter with an empty directory finds out whether the cluster is new, or its disk was replaced.
//!
//! It sends each voter a pre-vote with an empty log, which only a voter with an empty log grants.

use std::collections::BTreeSet;

use crate::raft::messages::{VoteRequest, VoteResponse};
use crate::raft::protocol_state::ProtocolState;
use crate::types::{ErrorCode, NodeId, Offset};

/// What a voter with an empty directory has learned about the logs of the other voters.
#[derive(Debug, Default)]
pub(super) struct NewClusterCheck {
    /// The voters that do not lead, and have shown an empty log.
    empty_voters: BTreeSet<NodeId>,
    /// The voters to which the last probe has failed.
    unreachable_voters: BTreeSet<NodeId>,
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
        let are_others_unreachable = voters
            .iter()
            .all(|voter| empty.contains(voter) || self.unreachable_voters.contains(voter));
        let has_waited = leaderless_ms >= state.config.election_timeout_ms;
        let is_new = state.voters.has_majority(&empty) && are_others_unreachable && has_waited;
        is_new.then_some(true)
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
            // This node's epoch was outdated, so the response shows nothing. The next probe carries
            // the epoch that this node has just adopted from it.
            ErrorCode::FencedLeaderEpoch => {}
            _ => self.on_unreachable(voter),
        }
    }

    pub(super) fn on_unreachable(&mut self, voter: NodeId) {
        self.unreachable_voters.insert(voter);
    }

    /// `voter` runs, but cannot answer the probe. This node waits for that voter's Vote requests.
    pub(super) fn on_probe_unsupported(&mut self, voter: NodeId) {
        self.unreachable_voters.remove(&voter);
    }
}
