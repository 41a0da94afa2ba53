//! Whether a node with a damaged log has other voters. The log before the damage does not decide
//! that: the first voter of a quorum that has grown was the only one there.

use kraftd_core::raft::{ControlRecord, VoterNode};
use kraftd_core::types::{NodeId, ReplicaKey, Uuid};

use super::{Plan, RepairOptions, voters};

impl Plan {
    /// The voters of a dynamic quorum according to all that can be read, also after damage. Empty
    /// unless they include another node.
    pub(super) fn known_voters(&self) -> Vec<VoterNode> {
        let Some(own) = self.node_id else {
            return Vec::new();
        };
        let has_other = |nodes: &[VoterNode]| nodes.iter().any(|it| it.key.id != own);
        let newest = voters(self.log.control_after_cut.iter()).or_else(|| self.voters());
        let mut known = newest.unwrap_or_default().to_vec();
        if !has_other(&known) && !self.former_voters.is_empty() {
            return self.former_voters.clone();
        }
        let is_dynamic = newest.is_some() || self.vote.state.kraft_version > 0;
        if !has_other(&known) && is_dynamic {
            for id in self.named_ids().chain([own]) {
                if known.iter().all(|it| it.key.id != id) {
                    known.push(without_address(id));
                }
            }
        }
        Some(known).filter(|it| has_other(it)).unwrap_or_default()
    }

    /// The nodes in the election state, and in the leader changes after the newest voter set.
    fn named_ids(&self) -> impl Iterator<Item = NodeId> {
        let states = self.vote.file.iter().chain([&self.vote.state]);
        let elected = states.flat_map(|it| it.leader.into_iter().chain(it.voted.map(|it| it.id)));
        let records = self.later_control().chain(&self.log.control_after_cut);
        let later = records.rev();
        let later = later.take_while(|it| !matches!(it, ControlRecord::Voters(_)));
        elected.chain(later.flat_map(|record| match record {
            ControlRecord::LeaderChange { voters, .. } => voters.clone(),
            ControlRecord::KraftVersion(_) | ControlRecord::Voters(_) => Vec::new(),
        }))
    }

    fn is_only_voter_of_log(&self) -> bool {
        let is_own = |only: &VoterNode| Some(only.key.id) == self.node_id;
        matches!(self.voters(), Some([only]) if is_own(only)) && self.source.has_records()
    }

    /// Whether other controllers can replace damaged records.
    pub(super) fn has_peers(&self, options: RepairOptions) -> bool {
        let is_configured = match self.is_only_voter_of_log() {
            true => options.has_certain_peers,
            false => options.has_peers,
        };
        is_configured || self.known_voters().len() > 1
    }

    /// Whether the log makes this node the only voter, although it knows of other controllers.
    pub(super) fn hides_peers(&self, options: RepairOptions) -> bool {
        self.is_only_voter_of_log() && self.has_peers(options)
    }
}

fn without_address(id: NodeId) -> VoterNode {
    let directory = Uuid::nil();
    VoterNode {
        key: ReplicaKey { id, directory },
        endpoints: Vec::new(),
        kraft_versions: (0, 1),
    }
}
