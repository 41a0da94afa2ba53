//! Decides whether a node with a damaged log has other voters. The last voter set before the damage
//! is not enough to decide that: if the quorum began with this node alone, the early log names no
//! other voter.

use kraftd_core::raft::{ControlRecord, VoterNode};
use kraftd_core::types::NodeId;

use super::{RecoveryPlan, RepairOptions, last_voter_set};

impl RecoveryPlan {
    /// The voters of a dynamic quorum, from all readable files and records, including those after
    /// damage. Empty unless they include another node.
    pub(super) fn known_voters(&self) -> Vec<VoterNode> {
        let Some(local_id) = self.node_id else {
            return Vec::new();
        };
        let has_other_node =
            |nodes: &[VoterNode]| nodes.iter().any(|voter| voter.key.id != local_id);
        let newest_voter_set =
            last_voter_set(self.log.control_in_torn_tail.iter()).or_else(|| self.voters());
        let mut voters = newest_voter_set.unwrap_or_default().to_vec();

        // An earlier repair saved the voters before it moved away the log that named them.
        if !has_other_node(&voters) && !self.former_voters.is_empty() {
            return self.former_voters.clone();
        }

        // The VotersRecord that added other nodes may be lost. But any node that was a leader or
        // got this node's vote, and any node in a LeaderChange record, was a voter too.
        let is_dynamic = newest_voter_set.is_some() || self.vote.state.kraft_version > 0;
        if !has_other_node(&voters) && is_dynamic {
            for id in self.ids_from_elections().chain([local_id]) {
                if voters.iter().all(|voter| voter.key.id != id) {
                    voters.push(VoterNode::without_address(id));
                }
            }
        }
        if has_other_node(&voters) {
            voters
        } else {
            Vec::new()
        }
    }

    /// The node ids in the election state, and in the LeaderChange records after the newest voter
    /// set.
    fn ids_from_elections(&self) -> impl Iterator<Item = NodeId> {
        let states = self.vote.quorum_state_file.iter().chain([&self.vote.state]);
        let leader_and_voted_ids = states.flat_map(|state| {
            state
                .leader
                .into_iter()
                .chain(state.voted.map(|key| key.id))
        });

        let records = self
            .control_after_snapshot()
            .chain(&self.log.control_in_torn_tail);
        let records_after_voter_set = records.rev();
        let records_after_voter_set = records_after_voter_set
            .take_while(|record| !matches!(record, ControlRecord::Voters(_)));
        leader_and_voted_ids.chain(records_after_voter_set.flat_map(|record| match record {
            ControlRecord::LeaderChange { voters, .. } => voters.clone(),
            ControlRecord::KraftVersion(_) | ControlRecord::Voters(_) => Vec::new(),
        }))
    }

    fn is_only_voter_of_log(&self) -> bool {
        let is_local = |voter: &VoterNode| Some(voter.key.id) == self.node_id;
        matches!(self.voters(), Some([voter]) if is_local(voter)) && self.source.has_records()
    }

    /// Whether the quorum has other controllers, from which this node can fetch damaged records
    /// again.
    pub(super) fn has_peers(&self, options: RepairOptions) -> bool {
        // If the log names this node as the only voter, an address in the config may just be an
        // alias of this node, so require one that definitely is not.
        let has_configured_peers = if self.is_only_voter_of_log() {
            options.definitely_has_peers
        } else {
            options.has_peers
        };
        has_configured_peers || self.known_voters().len() > 1
    }

    /// Whether the log names this node as the only voter, although the config or other files name
    /// other controllers.
    pub(super) fn log_omits_known_peers(&self, options: RepairOptions) -> bool {
        self.is_only_voter_of_log() && self.has_peers(options)
    }
}
