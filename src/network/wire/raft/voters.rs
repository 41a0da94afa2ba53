//! Requests that change the voters, and their responses (KIP-853).

use kafka_protocol::messages as m;
use kraftd_core::raft;

use super::responses::leader_id;
use super::{replica_key, text};

/// Converts an AddRaftVoter request. Below version 1 the response always waits for the commit.
pub(crate) fn add_request(request: m::AddRaftVoterRequest) -> raft::Request {
    let listeners = request.listeners.iter();
    let endpoints = listeners.map(|end| (end.name.to_string(), end.host.to_string(), end.port));
    raft::Request::AddVoter(raft::AddVoterRequest {
        cluster_id: request.cluster_id.map(|id| id.to_string()),
        timeout_ms: request.timeout_ms,
        voter: replica_key(request.voter_id, request.voter_directory_id),
        endpoints: endpoints.collect(),
        ack_when_committed: request.ack_when_committed,
    })
}

pub(crate) fn remove_request(request: m::RemoveRaftVoterRequest) -> raft::Request {
    raft::Request::RemoveVoter(raft::RemoveVoterRequest {
        cluster_id: request.cluster_id.map(|id| id.to_string()),
        voter: replica_key(request.voter_id, request.voter_directory_id),
    })
}

pub(crate) fn update_request(request: m::UpdateRaftVoterRequest) -> raft::Request {
    let listeners = request.listeners.iter();
    let endpoints = listeners.map(|end| (end.name.to_string(), end.host.to_string(), end.port));
    let range = request.k_raft_version_feature;
    raft::Request::UpdateVoter(raft::UpdateVoterRequest {
        cluster_id: request.cluster_id.map(|id| id.to_string()),
        current_leader_epoch: request.current_leader_epoch,
        voter: replica_key(request.voter_id, request.voter_directory_id),
        endpoints: endpoints.collect(),
        kraft_versions: (range.min_supported_version, range.max_supported_version),
    })
}

/// Builds the response to AddRaftVoter or RemoveRaftVoter. They have the same bytes in all
/// versions.
pub(crate) fn change_response(response: &raft::ChangeVoterResponse) -> m::AddRaftVoterResponse {
    m::AddRaftVoterResponse::default()
        .with_error_code(response.error.code())
        .with_error_message(response.message.as_deref().map(text))
}

pub(crate) fn update_response(response: &raft::UpdateVoterResponse) -> m::UpdateRaftVoterResponse {
    let hint = &response.hint;
    let mut leader = m::update_raft_voter_response::CurrentLeader::default()
        .with_leader_id(leader_id(hint))
        .with_leader_epoch(hint.epoch.0);
    if let Some((host, port)) = &hint.endpoint {
        leader.host = text(host);
        leader.port = i32::from(*port);
    }

    m::UpdateRaftVoterResponse::default()
        .with_error_code(response.error.code())
        .with_current_leader(leader)
}
