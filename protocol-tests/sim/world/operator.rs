//! The operator adds and removes voters and upgrades kraft.version (KIP-853).

use kraftd::raft::{AddVoterRequest, ChangeVoterResponse, Input, RemoveVoterRequest, Request};
use kraftd::types::ErrorCode;

use super::World;
use super::link::OpenRequest;
use crate::node::{CLUSTER, endpoints};

impl World {
    pub(super) fn change_voters(&mut self) {
        let Some(leader) = self.running_leaders().first().copied() else {
            return;
        };
        let Some(node) = &self.hosts[leader].node else {
            return;
        };
        let level = node.raft.kraft_version();
        let voters: Vec<_> = node.raft.voters().iter().map(|it| it.key).collect();
        if level == 0 {
            if node.raft.check_kraft_version(1).is_ok() {
                self.count("kraft.version upgraded");
                self.input(leader, Input::UpgradeKraftVersion(1));
                self.propose_to(leader, 1);
            } else {
                self.count("kraft.version not upgraded");
            }
            return;
        }
        let at = self.any_host();
        let key = self.hosts[at].key;
        let cluster_id = Some(CLUSTER.to_owned());
        let mut initial = self.hosts.iter().take(self.config.voters);
        let is_recovering = initial.any(|host| host.disk.loss().is_some());
        let request = match voters.iter().any(|voter| voter.id == key.id) {
            // The rest might be no majority without the recovering voter.
            true if is_recovering => return,
            true => Request::RemoveVoter(RemoveVoterRequest {
                cluster_id,
                voter: key,
            }),
            false => Request::AddVoter(AddVoterRequest {
                cluster_id,
                timeout_ms: 2_000,
                voter: key,
                endpoints: endpoints(key.id),
                ack_when_committed: self.rng.faults.below(2) == 0,
            }),
        };
        let open_request = OpenRequest {
            by: None,
            to: leader,
            candidate: None,
        };
        self.request(open_request, request);
    }

    pub(super) fn voter_change_ended(&mut self, what: &str, response: &ChangeVoterResponse) {
        self.count(match (what, response.error) {
            ("add", ErrorCode::None) => "voter added",
            ("add", _) => "voter not added",
            (_, ErrorCode::None) => "voter removed",
            (_, _) => "voter not removed",
        });
    }
}
