//! A node's own view of the quorum. DescribeQuorum alone reports nothing while there is no leader.

use super::leader::serve::NOT_LEADER;
use super::machine::Raft;
use super::messages::{
    DescribeQuorumResponse, LocalStatus, RaftError, VoteRequest, VoteResponse, VoterView,
};
use super::recovery::loss::Loss;
use super::step::Step;
use crate::types::{ErrorCode, Now};

impl Raft {
    /// KIP-595, KIP-836, KIP-853.
    pub(super) fn describe_quorum(&self, listener: &str, step: &Step) -> DescribeQuorumResponse {
        let hint = self.hint(listener);
        let high_watermark = self.leadership().and_then(|it| it.committed(&self.log));
        let high_watermark = high_watermark.map_or(-1, |offset| offset.0);
        let Some((voters, observers)) = self.replicas(step.now) else {
            let error = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
            return DescribeQuorumResponse::failed(error, Some(NOT_LEADER.to_owned()), hint);
        };
        let nodes = self.voters.nodes().to_vec();
        DescribeQuorumResponse {
            error: RaftError::None,
            message: None,
            hint,
            high_watermark,
            voters,
            observers,
            nodes,
            local_status: None,
        }
    }

    /// What another voter would get for its request of this node's view.
    #[must_use]
    pub fn describe(&self, now: Now) -> DescribeQuorumResponse {
        self.describe_own_view(self.config.peer_listener(), &Step::new(now))
    }

    pub(super) fn describe_own_view(&self, listener: &str, step: &Step) -> DescribeQuorumResponse {
        DescribeQuorumResponse {
            local_status: Some(Box::new(self.own_view(listener, step))),
            ..self.describe_quorum(listener, step)
        }
    }

    /// Every node answers a survey, in any epoch, and changes nothing.
    pub(super) fn answer_survey(
        &self,
        listener: &str,
        request: &VoteRequest,
        step: &Step,
    ) -> VoteResponse {
        let result = self.config.check_cluster(request.cluster_id.as_deref());
        VoteResponse {
            error: RaftError::of(result),
            hint: self.hint(listener),
            granted: false,
            local_status: result
                .ok()
                .map(|()| Box::new(self.own_view(listener, step))),
        }
    }

    pub(super) fn own_view(&self, listener: &str, step: &Step) -> LocalStatus {
        let voters = self.reported_voters().iter().map(|node| {
            let endpoint = node.endpoints.iter().find(|(name, ..)| name == listener);
            let since = self.calls.silent_since(node.key.id);
            VoterView {
                key: node.key,
                endpoint: endpoint.map(|(_, host, port)| (host.clone(), *port)),
                silent_ms: since.map(|at| step.now.instant.since(at).cast_signed()),
            }
        });
        LocalStatus {
            cluster_id: self.config.cluster_id.clone(),
            key: self.config.node,
            role: self.role_name(),
            is_recovering: self.loss().is_some_and(|loss| loss != Loss::Empty),
            loss_severity: self.loss().into(),
            is_unproven: self.recovery.is_unproven(),
            log_incarnation: self.log.stamp(),
            wall: step.now.wall,
            hint: self.hint(listener),
            high_watermark: self.log.high_watermark().map_or(-1, |offset| offset.0),
            log_start: Some(self.log.start()).filter(|start| start.0 > 0),
            log_end: self.log.end().0,
            last_epoch: self.log.last_epoch(),
            voters: voters.collect(),
            conflict: self.conflict(),
            epoch_start_time: self
                .conflict()
                .and_then(|_| self.log.birth(self.log.last_epoch())),
            topics: None,
            members: None,
            report: Default::default(),
            readings: Default::default(),
            notes: Vec::new(),
            disk_overdue_ms: self.disk_overdue_ms(step.now.instant),
        }
    }
}
