//! What requests and connections have shown about other nodes. It outlives role changes.

use super::Calls;
use crate::raft::output::{Output, Peer};
use crate::raft::voters::Voters;
use crate::types::{CallId, Instant, NodeId};

impl Calls {
    /// See [`crate::raft::Input::PeerUnreachable`].
    pub(in crate::raft) fn peer_unreachable(
        &mut self,
        peer: NodeId,
        voters: &Voters,
        now: Instant,
    ) {
        self.outages.begin(peer, None, now, voters.nodes());
    }

    /// See [`crate::raft::Input::PeerFound`].
    pub(in crate::raft) fn peer_found(&mut self, peer: NodeId, pre_vote: bool, voters: &Voters) {
        self.outages.connected(peer);
        let is_voter = voters.ids().contains(&peer);
        let (known, other) = match pre_vote {
            true => (&mut self.with_pre_vote, &mut self.without_pre_vote),
            false => (&mut self.without_pre_vote, &mut self.with_pre_vote),
        };
        other.remove(&peer);
        if is_voter {
            known.insert(peer);
        }
    }

    /// The receiver of a request has sent bytes, perhaps after the timeout.
    pub(super) fn note_response(&mut self, id: CallId) {
        self.outages.responded(id);
    }

    /// Since when a voter has not responded.
    pub(in crate::raft) fn silent_since(&self, id: NodeId) -> Option<Instant> {
        self.outages.since(id)
    }

    pub(super) fn note_without_pre_vote(&mut self, id: NodeId) {
        self.without_pre_vote.insert(id);
    }

    /// Whether a voter is known to support the pre-vote.
    pub(in crate::raft) fn has_pre_vote(&self, id: NodeId) -> bool {
        self.with_pre_vote.contains(&id)
    }

    /// Whether a voter is known not to support it.
    pub(in crate::raft) fn lacks_pre_vote(&self, id: NodeId) -> bool {
        self.without_pre_vote.contains(&id)
    }

    /// Returns the number of top-level errors, including this one.
    pub(super) fn count_top_error(&mut self) -> u64 {
        self.top_errors += 1;
        self.top_errors
    }

    /// The command to keep these connections, unless the driver has it already.
    pub(in crate::raft) fn keep_open(&mut self, wanted: Vec<Peer>) -> Option<Output> {
        (wanted != self.connections).then(|| {
            self.connections.clone_from(&wanted);
            Output::KeepOpen(wanted)
        })
    }
}
