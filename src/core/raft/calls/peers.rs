//! What requests and connections have shown about other nodes. This state outlives role changes.

use super::Calls;
use crate::raft::output::{Output, Peer};
use crate::raft::voters::Voters;
use crate::types::{CallId, Instant, NodeId};

impl Calls {
    /// A connection to `peer` has failed, so it counts as silent.
    pub(in crate::raft) fn on_peer_unreachable(
        &mut self,
        peer: NodeId,
        voters: &Voters,
        now: Instant,
    ) {
        self.outages.record(peer, None, now, voters.nodes());
    }

    /// A connection to `peer` is open, and its ApiVersions show whether it has the pre-vote.
    pub(in crate::raft) fn on_peer_connected(
        &mut self,
        peer: NodeId,
        has_pre_vote: bool,
        voters: &Voters,
    ) {
        self.outages.on_connected(peer);

        // The peer may have been upgraded or downgraded since its last connection.
        let (matching_set, other_set) = if has_pre_vote {
            (&mut self.with_pre_vote, &mut self.without_pre_vote)
        } else {
            (&mut self.without_pre_vote, &mut self.with_pre_vote)
        };
        other_set.remove(&peer);
        if voters.ids().contains(&peer) {
            matching_set.insert(peer);
        }
    }

    /// The receiver of the request `id` has sent bytes, so it is alive, even if the request has
    /// already timed out.
    pub(super) fn on_sign_of_life(&mut self, id: CallId) {
        self.outages.on_response(id);
    }

    /// Since when this node has been waiting for a response of `voter`, or for a connection to it.
    pub(in crate::raft) fn silent_since(&self, voter: NodeId) -> Option<Instant> {
        self.outages.since(voter)
    }

    /// Records that `voter` does not support the pre-vote.
    pub(in crate::raft) fn record_missing_pre_vote(&mut self, voter: NodeId) {
        self.without_pre_vote.insert(voter);
    }

    /// Whether `voter` is known to support the pre-vote.
    pub(in crate::raft) fn has_pre_vote(&self, voter: NodeId) -> bool {
        self.with_pre_vote.contains(&voter)
    }

    /// Whether `voter` is known not to support the pre-vote.
    pub(in crate::raft) fn lacks_pre_vote(&self, voter: NodeId) -> bool {
        self.without_pre_vote.contains(&voter)
    }

    /// Counts a response with a top-level error. Returns how many there have been.
    pub(super) fn count_top_level_error(&mut self) -> u64 {
        self.top_level_errors += 1;
        self.top_level_errors
    }

    /// The command that makes the driver keep connections to the `wanted` peers; `None` if that
    /// list has not changed.
    pub(in crate::raft) fn update_connections(&mut self, wanted: Vec<Peer>) -> Option<Output> {
        if wanted == self.connections {
            return None;
        }
        self.connections.clone_from(&wanted);
        Some(Output::KeepOpen(wanted))
    }
}
