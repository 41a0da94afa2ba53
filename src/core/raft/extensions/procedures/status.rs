//! The responses that carry this node's status.

use crate::raft::extensions::status;
use crate::raft::machine::Raft;
use crate::raft::messages::{
    DescribeQuorumResponse, LocalStatus, RaftError, Response, VoteRequest, VoteResponse,
};
use crate::types::Now;

impl Raft {
    /// The status of this node, with the voters' endpoints on `listener`.
    pub(in crate::raft) fn local_status(&self, listener: &str, now: Now) -> LocalStatus {
        status::local_status(
            self.state(),
            &self.extensions.recovery,
            &self.extensions.conflicts,
            &self.calls,
            listener,
            now,
        )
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
