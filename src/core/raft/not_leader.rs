//! The responses of a node that does not lead to the requests that only a leader serves.

use super::machine::Raft;
use super::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, LeaderHint,
    RaftError, Response, UpdateVoterRequest, UpdateVoterResponse,
};
use super::voters::add_remove::check_cluster_of_change;
use super::voters::change::ChangeKind;
use crate::types::ErrorCode;

impl Raft {
    pub(super) fn refuse_fetch(&self, listener: &str, request: &FetchRequest) -> Response {
        let validation = request.validate(&self.config);
        let error = self.not_leader_error(validation, request.current_leader_epoch);

        let hint = self.state().leader_hint(listener);
        Response::Fetch(FetchResponse::empty(error, hint, self.log.start()))
    }

    pub(super) fn refuse_fetch_snapshot(
        &self,
        listener: &str,
        request: &FetchSnapshotRequest,
    ) -> Response {
        let validation = self.config.check_cluster(request.cluster_id.as_deref());
        Response::FetchSnapshot(FetchSnapshotResponse {
            error: self.not_leader_error(validation, request.current_leader_epoch),
            hint: self.state().leader_hint(listener),
            id: request.id,
            slice: None,
        })
    }

    pub(super) fn refuse_update_voter(
        &self,
        listener: &str,
        request: &UpdateVoterRequest,
    ) -> Response {
        let validation = self.config.check_cluster(request.cluster_id.as_deref());
        let error = self.not_leader_error(validation, request.current_leader_epoch);
        Response::UpdateVoter(UpdateVoterResponse {
            error: error.code(),
            hint: self.state().leader_hint(listener),
        })
    }

    /// Refuses AddRaftVoter or RemoveRaftVoter.
    pub(super) fn refuse_voter_change(
        &self,
        kind: ChangeKind,
        cluster_id: Option<&str>,
    ) -> Response {
        let error = check_cluster_of_change(&self.config, cluster_id).err();
        kind.response(error.unwrap_or((ErrorCode::NotLeaderOrFollower, None)))
    }

    /// The error for a request that expects the leader of `requested_epoch`. If the request has
    /// failed its `validation`, that error has priority.
    fn not_leader_error(
        &self,
        validation: Result<(), RaftError>,
        requested_epoch: i32,
    ) -> RaftError {
        match validation {
            Err(error) => error,
            Ok(()) => RaftError::not_leading(requested_epoch, self.epoch),
        }
    }

    /// Replaces the response of [`super::Output::ServeFetch`] if this node no longer leads, because
    /// the records may be truncated and replaced before the driver reads them.
    pub fn fetch_cancelled(mut response: FetchResponse) -> Response {
        response.error = RaftError::NOT_LEADER;
        response.high_watermark = -1;

        // The response keeps its epoch, because a newer one may not be durable yet.
        response.hint = LeaderHint {
            epoch: response.hint.epoch,
            ..LeaderHint::default()
        };
        Response::Fetch(response)
    }
}
