//! Adds the content of a node's effects to the trace hash.
//!
//! Equal hashes before and after a refactoring show that it has changed no decision. So the hash
//! takes values, never `Debug` text: renaming a type or a field must not change it.

use std::hash::{Hash as _, Hasher};
use std::mem::discriminant;

use kraftd_core::controller::Reply;
use kraftd_core::disk::Command;
use kraftd_core::node::{Answer, Effect};
use kraftd_core::raft::{
    LeaderHint, LocalStatus, Loss, PeerRequest, QuorumState, RaftError, Request, Response,
};
use kraftd_core::types::conflict::HistoryConflict;

pub(crate) fn hash_effect(effect: &Effect, hash: &mut impl Hasher) {
    discriminant(effect).hash(hash);

    match effect {
        Effect::Disk(Command::SaveQuorumState { state, .. }) => hash_quorum_state(state, hash),
        Effect::Disk(Command::Append { first, batches, .. }) => (first, batches).hash(hash),
        Effect::Disk(Command::Truncate { end, .. }) => end.hash(hash),
        Effect::Send { to, request, .. } => {
            to.name.hash(hash);
            if let PeerRequest::Raft(request) = request {
                hash_request(request, hash);
            }
        }
        Effect::Reply { answer, .. } => match answer {
            Answer::Raft(response) => hash_response(response, hash),
            Answer::Controller(Ok(Reply::BrokerHeartbeat(reply))) => {
                (reply.error_code, reply.is_fenced, reply.should_shut_down).hash(hash);
            }
            Answer::Controller(_) | Answer::Download(_) => {}
        },
        Effect::Probe(probe) => (probe.broker, probe.port).hash(hash),
        Effect::Query(query) => (query.broker, query.partitions.len()).hash(hash),
        _ => {}
    }
}

fn hash_quorum_state(state: &QuorumState, hash: &mut impl Hasher) {
    (state.epoch, state.leader, state.voted).hash(hash);
    (&state.voters, state.kraft_version).hash(hash);

    state.loss.as_ref().map(discriminant).hash(hash);
    if let Some(Loss::Records(epoch, end)) = state.loss {
        (epoch, end).hash(hash);
    }

    hash_conflict(state.conflict, hash);
    state.history_of.hash(hash);
}

fn hash_conflict(conflict: Option<HistoryConflict>, hash: &mut impl Hasher) {
    if let Some(conflict) = conflict {
        (conflict.kept, conflict.halt_scope as u8).hash(hash);
        (conflict.epoch, conflict.found, conflict.sides).hash(hash);
    }
}

fn hash_request(request: &Request, hash: &mut impl Hasher) {
    discriminant(request).hash(hash);

    match request {
        Request::Vote(vote) | Request::StatusQuery(vote) => {
            (vote.candidate, vote.epoch, vote.pre_vote).hash(hash);
            (vote.last_epoch, vote.last_offset).hash(hash);
        }
        Request::Fetch(fetch) => {
            (fetch.replica, fetch.current_leader_epoch).hash(hash);
            (fetch.fetch_offset, fetch.last_fetched_epoch).hash(hash);
            (fetch.max_wait_ms, fetch.declines_leadership).hash(hash);
        }
        Request::BeginQuorumEpoch(begin) => begin.epoch.hash(hash),
        Request::EndQuorumEpoch(end) => (end.epoch, &end.preferred).hash(hash),
        _ => {}
    }
}

fn hash_response(response: &Response, hash: &mut impl Hasher) {
    discriminant(response).hash(hash);

    match response {
        Response::Vote(vote) => {
            hash_outcome(vote.error, &vote.hint, hash);
            vote.granted.hash(hash);
            hash_status(vote.local_status.as_deref(), hash);
        }
        Response::BeginQuorumEpoch(response) | Response::EndQuorumEpoch(response) => {
            hash_outcome(response.error, &response.hint, hash);
            response.is_replicating.hash(hash);
            hash_status(response.local_status.as_deref(), hash);
        }
        Response::Fetch(fetch) => {
            hash_outcome(fetch.error, &fetch.hint, hash);
            (fetch.high_watermark, fetch.diverging, fetch.snapshot).hash(hash);
            (fetch.leader.wants_to_stay, fetch.leader.epoch_start_time).hash(hash);
        }
        Response::DescribeQuorum(quorum) => hash_status(quorum.local_status.as_deref(), hash),
        _ => {}
    }
}

fn hash_outcome(error: RaftError, hint: &LeaderHint, hash: &mut impl Hasher) {
    (error.code() as i16, hint.leader, hint.epoch).hash(hash);
}

fn hash_status(status: Option<&LocalStatus>, hash: &mut impl Hasher) {
    if let Some(status) = status {
        (
            status.is_recovering,
            status.loss_severity as u8,
            status.is_unproven,
        )
            .hash(hash);
        (status.log_incarnation, status.last_epoch, status.log_end).hash(hash);
        (status.epoch_start_time, status.notes.len()).hash(hash);
        hash_conflict(status.conflict, hash);
    }
}
