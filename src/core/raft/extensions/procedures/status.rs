//! The status that a node reports in any role.
//!
//! **What it adds.** DescribeQuorum reports nothing while there is no leader, which is when
//! recovering voters and operators need it most. So kraftd adds a tagged field with the
//! [`LocalStatus`] to some responses. Voters request it with a *status query*: a pre-vote without a
//! candidate, which the Java controller answers as a plain pre-vote.
//!
//! **Why that is safe.** A status query changes nothing on a kraftd node, and a pre-vote spends no
//! vote on a Java controller.

use crate::raft::loss::Loss;
use crate::raft::machine::Raft;
use crate::raft::messages::{
    DescribeQuorumResponse, LocalStatus, RaftError, Response, VoteRequest, VoteResponse, VoterView,
};
use crate::types::{Now, Offset};

impl Raft {
    /// The status of this node, with the voters' endpoints on `listener`. The node and the runtime
    /// fill in the fields that consensus does not know.
    pub(in crate::raft) fn local_status(&self, listener: &str, now: Now) -> LocalStatus {
        let state = self.state();
        let recovery = &self.extensions.recovery;
        let voters = recovery.reported_voters(state).iter().map(|voter| {
            let endpoint = voter.endpoints.iter().find(|(name, ..)| name == listener);
            let silent_since = self.calls.silent_since(voter.key.id);
            VoterView {
                key: voter.key,
                endpoint: endpoint.map(|(_, host, port)| (host.clone(), *port)),
                silent_ms: silent_since.map(|at| now.instant.since(at).cast_signed()),
            }
        });

        // Other voters need the start time of the last epoch only to compare conflicting logs.
        let log = state.log;
        let conflict = self.conflict();
        let epoch_start_time = match conflict {
            Some(_) => log.epoch_start_time(log.last_epoch()),
            None => None,
        };

        LocalStatus {
            cluster_id: state.config.cluster_id.clone(),
            key: state.config.node,
            role: state.role_name(),
            // An empty directory may belong to a new cluster, which has lost nothing.
            is_recovering: recovery.loss().is_some_and(|loss| loss != Loss::Empty),
            loss_severity: recovery.loss().into(),
            is_unproven: recovery.is_unproven(),
            log_incarnation: log.incarnation(),
            wall: now.wall,
            hint: state.leader_hint(listener),
            high_watermark: log.high_watermark().map_or(-1, |offset| offset.0),
            log_start: Some(log.start()).filter(|start| *start > Offset::ZERO),
            log_end: log.end().0,
            last_epoch: log.last_epoch(),
            voters: voters.collect(),
            conflict,
            epoch_start_time,
            disk_overdue_ms: log.writes().overdue_ms(state.config, now.instant),
            topics: None,
            members: None,
            report: Default::default(),
            readings: Default::default(),
            notes: Vec::new(),
        }
    }

    /// The DescribeQuorum response, with this node's status, that another voter would get.
    #[must_use]
    pub fn describe(&self, now: Now) -> DescribeQuorumResponse {
        self.describe_with_local_status(self.config.peer_listener(), now)
    }

    pub(in crate::raft) fn describe_with_local_status(
        &self,
        listener: &str,
        now: Now,
    ) -> DescribeQuorumResponse {
        DescribeQuorumResponse {
            local_status: Some(Box::new(self.local_status(listener, now))),
            ..self.describe_quorum(listener, now)
        }
    }

    /// Answers kraftd's status query, which arrives as a Vote request. A node answers it in any
    /// role and epoch, and changes no state.
    pub(in crate::raft) fn answer_status_query(
        &self,
        listener: &str,
        query: &VoteRequest,
        now: Now,
    ) -> VoteResponse {
        let result = self.config.check_cluster(query.cluster_id.as_deref());
        VoteResponse {
            error: RaftError::from_result(result),
            hint: self.state().leader_hint(listener),
            granted: false,
            local_status: result
                .is_ok()
                .then(|| Box::new(self.local_status(listener, now))),
        }
    }

    /// Adds this node's status to its responses in elections, while it knows of conflicting
    /// metadata logs or verifies a restored directory. The other voters learn of both in this way.
    pub(in crate::raft) fn attach_status_if_needed(
        &self,
        response: &mut Response,
        listener: &str,
        now: Now,
    ) {
        if self.conflict().is_none() && self.extensions.restore_check.is_none() {
            return;
        }

        let field = match response {
            Response::Vote(vote) => &mut vote.local_status,
            Response::BeginQuorumEpoch(response) | Response::EndQuorumEpoch(response) => {
                &mut response.local_status
            }
            _ => return,
        };
        *field = Some(Box::new(self.local_status(listener, now)));
    }
}
