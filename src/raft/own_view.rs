//! A node's own view of the quorum. DescribeQuorum alone reports nothing while there is no leader.

use super::machine::{Raft, Step};
use super::messages::{DescribeQuorumResponse, OwnView, VoterView};

impl Raft {
    pub(super) fn describe_own_view(&self, listener: &str, step: &Step) -> DescribeQuorumResponse {
        let voters = self.voters.nodes().iter().map(|node| {
            let endpoint = node.endpoints.iter().find(|(name, ..)| name == listener);
            let since = self.outages.since(node.key.id);
            VoterView {
                key: node.key,
                endpoint: endpoint.map(|(_, host, port)| (host.clone(), *port)),
                silent_ms: since.map(|at| step.now.instant.since(at).cast_signed()),
            }
        });
        let own = OwnView {
            cluster_id: self.config.cluster_id.clone(),
            key: self.config.node,
            role: self.role_name().to_owned(),
            is_recovering: self
                .loss()
                .is_some_and(|loss| loss != super::loss::Loss::Empty),
            hint: self.hint(listener),
            high_watermark: self.high_watermark.map_or(-1, |offset| offset.0),
            log_end: self.log.end.0,
            voters: voters.collect(),
        };
        DescribeQuorumResponse {
            own: Some(Box::new(own)),
            ..self.describe_quorum(listener, step)
        }
    }
}
