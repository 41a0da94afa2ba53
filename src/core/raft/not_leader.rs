//! The responses of other roles to the requests that only a leader serves.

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
        let checked = request.check(&self.config, &self.recovery);
        let error = self.error_after(checked, request.current_leader_epoch);
        Response::Fetch(FetchResponse::empty(
            error,
            self.hint(listener),
            self.log.start(),
        ))
    }

    pub(super) fn refuse_snapshot(
        &self,
        listener: &str,
        request: &FetchSnapshotRequest,
    ) -> Response {
        let checked = self.config.check_cluster(request.cluster_id.as_deref());
        Response::FetchSnapshot(FetchSnapshotResponse {
            error: self.error_after(checked, request.current_leader_epoch),
            hint: self.hint(listener),
            id: request.id,
            slice: None,
        })
    }

    pub(super) fn refuse_update(&self, listener: &str, request: &UpdateVoterRequest) -> Response {
        let checked = self.config.check_cluster(request.cluster_id.as_deref());
        let error = self.error_after(checked, request.current_leader_epoch);
        Response::UpdateVoter(UpdateVoterResponse {
            error: error.code(),
            hint: self.hint(listener),
        })
    }

    pub(super) fn refuse_change(&self, kind: ChangeKind, cluster_id: Option<&str>) -> Response {
        let error = check_cluster_of_change(&self.config, cluster_id).err();
        kind.response(error.unwrap_or((ErrorCode::NotLeaderOrFollower, None)))
    }

    /// The error of an earlier check has priority over that of the epoch.
    fn error_after(&self, checked: Result<(), RaftError>, epoch: i32) -> RaftError {
        checked
            .err()
            .unwrap_or_else(|| RaftError::not_leading(epoch, self.epoch))
    }

    /// Replaces the response of [`super::Output::ServeFetch`] if this node no longer leads: its
    /// records may be truncated and replaced before the driver reads them. It keeps its epoch,
    /// because a newer one may not be durable yet.
    pub fn fetch_cancelled(mut response: FetchResponse) -> Response {
        response.error = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
        response.hint = LeaderHint {
            epoch: response.hint.epoch,
            ..LeaderHint::default()
        };
        response.high_watermark = -1;
        Response::Fetch(response)
    }
}
