//! Decides whether a node with a damaged log has other voters. The voter set before the damage is
//! not enough for that: if a quorum has grown from one voter, the start of the log names only that
//! one.

use kraftd_core::raft::{ControlRecord, VoterNode};
use kraftd_core::types::{NodeId, ReplicaKey, Uuid};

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
        let newest = last_voter_set(self.log.control_in_torn_tail.iter()).or_else(|| self.voters());
        let mut known = newest.unwrap_or_default().to_vec();

        // An earlier repair saved the voters before it moved away the log that named them.
        if !has_other_node(&known) && !self.former_voters.is_empty() {
            return self.former_voters.clone();
        }

        // The VotersRecord may be lost, but leaders and candidates were voters too.
        let is_dynamic = newest.is_some() || self.vote.state.kraft_version > 0;
        if !has_other_node(&known) && is_dynamic {
            for id in self.ids_from_elections().chain([local_id]) {
                if known.iter().all(|voter| voter.key.id != id) {
                    known.push(voter_without_address(id));
                }
            }
        }
        if has_other_node(&known) {
            known
        } else {
            Vec::new()
        }
    }

    /// The node ids in the election state, and in the LeaderChange records after the newest voter
    /// set.
    fn ids_from_elections(&self) -> impl Iterator<Item = NodeId> {
        let states = self.vote.quorum_state_file.iter().chain([&self.vote.state]);
        let elected = states.flat_map(|state| {
            state
                .leader
                .into_iter()
                .chain(state.voted.map(|key| key.id))
        });

        let records = self
            .control_after_snapshot()
            .chain(&self.log.control_in_torn_tail);
        let later = records.rev();
        let later = later.take_while(|record| !matches!(record, ControlRecord::Voters(_)));
        elected.chain(later.flat_map(|record| match record {
            ControlRecord::LeaderChange { voters, .. } => voters.clone(),
            ControlRecord::KraftVersion(_) | ControlRecord::Voters(_) => Vec::new(),
        }))
    }

    fn is_only_voter_of_log(&self) -> bool {
        let is_local = |only: &VoterNode| Some(only.key.id) == self.node_id;
        matches!(self.voters(), Some([only]) if is_local(only)) && self.source.has_records()
    }

    /// Whether other controllers can replace damaged records.
    pub(super) fn has_peers(&self, options: RepairOptions) -> bool {
        // If the log names only this node, an address in the config may just be another name for
        // it.
        let is_configured = if self.is_only_voter_of_log() {
            options.has_certain_peers
        } else {
            options.has_peers
        };
        is_configured || self.known_voters().len() > 1
    }

    /// Whether the log makes this node the only voter, although it knows of other controllers.
    pub(super) fn log_omits_known_peers(&self, options: RepairOptions) -> bool {
        self.is_only_voter_of_log() && self.has_peers(options)
    }
}

fn voter_without_address(id: NodeId) -> VoterNode {
    let directory = Uuid::nil();
    VoterNode {
        key: ReplicaKey { id, directory },
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    }
}
