//! A replica that has proven a loss of committed records gets no truncation, snapshot or records
//! from any later leader, until it fetches from offset 0. Its claim stops no other replica.
//!
//! The exception is a truncation that a voter is certain to refuse.
//!
//! The proof of a node that is no member and has stopped fetching becomes dormant. It then blocks
//! no handover and can be displaced, but still holds that node if it returns.

use kraftd_core::raft::{FetchResponse, ProvenLoss, Raft, RaftError, Response};
use kraftd_core::types::{Epoch, ErrorCode, Instant, NodeId, ReplicaKey};

pub(crate) fn error_of(response: &Response) -> ErrorCode {
    match response {
        Response::Fetch(fetch) => fetch.error.code(),
        Response::FetchSnapshot(fetch) => fetch.error.code(),
        _ => unreachable!("a response to a fetch"),
    }
}

/// Whether `response` has no error, and nothing but the proof for which `replica` is held.
pub(crate) fn is_empty_success(replica: ReplicaKey, response: &FetchResponse) -> bool {
    response.error == RaftError::None
        && response.high_watermark == -1
        && response.records.is_empty()
        && response.diverging.or(response.snapshot).is_none()
        && matches!(*response.leader.proven_losses, [proof] if replica.names(proof.replica))
}

/// The response is for a replica that has proven a loss. Only if the replica knows a later epoch
/// than the leader may the epoch be the reason for a rejection. A broker would spin after any other
/// error for a Fetch, so only a voter gets one.
pub(crate) fn holds(
    response: &Response,
    replica: ReplicaKey,
    is_voter: bool,
    knows_later_epoch: bool,
) {
    let changes_log = matches!(response, Response::Fetch(fetch)
        if fetch.diverging.or(fetch.snapshot).is_some());
    let is_withheld = match (error_of(response), response) {
        (ErrorCode::UnknownLeaderEpoch, _) => knows_later_epoch,
        (_, Response::Fetch(fetch)) if !is_voter => is_empty_success(replica, fetch),
        (code, _) => code == ErrorCode::BrokerNotAvailable,
    };
    invariant!(
        is_withheld && !changes_log && response.payload_bytes() == 0,
        "a replica with the last copy gets {response:?}"
    );
}

/// The leader has the proof of node `id`, which must be dormant at `now` or must not.
pub(crate) fn has_proof(leader: &Raft, id: NodeId, now: Instant, is_dormant: bool) {
    let dormant_nodes = leader.dormant_nodes(now);
    invariant!(
        leader.held_nodes().contains(&id) && dormant_nodes.contains(&id) == is_dormant,
        "node {id} should have a proof with is_dormant={is_dormant}: {:?}, {dormant_nodes:?}",
        leader.held_nodes()
    );
}

/// The response is for a voter that has sent its high watermark, and so will refuse to truncate.
pub(crate) fn ends_voter(response: &Response) {
    invariant!(
        matches!(response, Response::Fetch(fetch) if fetch.diverging.is_some()),
        "a voter that could elect itself keeps running after {response:?}"
    );
}

/// The leader has got its first fetch from a later epoch, so it may have a successor.
pub(crate) fn doubts_later_epoch(leader: &Raft) {
    let proofs = leader.proven_losses();
    invariant!(
        proofs.is_empty(),
        "a leader that may be deposed stores {proofs:?}"
    );
}

/// The response is for a replica that has given its copy up.
pub(crate) fn serves(response: &Response) {
    invariant!(
        matches!(response, Response::Fetch(fetch)
            if fetch.error == RaftError::None && fetch.leader.proven_losses.is_empty()),
        "a replica without lost records gets {response:?}"
    );
}

/// The response is for a replica whose log diverges only after its high watermark.
pub(crate) fn truncates(response: &Response) {
    invariant!(
        matches!(response, Response::Fetch(fetch) if fetch.diverging.is_some()),
        "a replica with an uncommitted tail gets {response:?}"
    );
}

/// The leader of `epoch` has responded to a flood of claims.
pub(crate) fn survives_claims(leader: &Raft, epoch: Epoch) {
    invariant!(
        leader.is_leader() && leader.epoch() == epoch,
        "a flood of claims has deposed the leader of {epoch}"
    );
    let count = leader.proven_losses().len();
    invariant!(
        count <= ProvenLoss::COUNT_MAX,
        "a leader stores {count} claims"
    );
}
