//! A replica that has proven a loss of committed records gets no truncation, snapshot or records
//! from any later leader, until it fetches from offset 0. Its claim stops no other replica.
//!
//! The exception is a truncation that a voter is certain to refuse.

use kraftd_core::raft::{ProvenLoss, Raft, Response};
use kraftd_core::types::{Epoch, ErrorCode};

pub(crate) fn error_of(response: &Response) -> ErrorCode {
    match response {
        Response::Fetch(fetch) => fetch.error.code(),
        Response::FetchSnapshot(fetch) => fetch.error.code(),
        _ => unreachable!("a response to a fetch"),
    }
}

/// The response is for a replica that has proven a loss. Only if the replica knows a later epoch
/// than the leader may the epoch be the reason for the rejection.
pub(crate) fn holds(response: &Response, knows_later_epoch: bool) {
    let changes_log = matches!(response, Response::Fetch(fetch)
        if fetch.diverging.or(fetch.snapshot).is_some());
    let is_rejected = match error_of(response) {
        ErrorCode::BrokerNotAvailable => true,
        ErrorCode::UnknownLeaderEpoch => knows_later_epoch,
        _ => false,
    };
    law!(
        is_rejected && !changes_log && response.payload_bytes() == 0,
        "a replica with the last copy gets {response:?}"
    );
}

/// The response is for a voter that has sent its high watermark, and so will refuse to truncate.
pub(crate) fn ends_voter(response: &Response) {
    law!(
        matches!(response, Response::Fetch(fetch) if fetch.diverging.is_some()),
        "a voter that could elect itself keeps running after {response:?}"
    );
}

/// The leader has got its first fetch from a later epoch, so it may have a successor.
pub(crate) fn doubts_later_epoch(leader: &Raft) {
    let proofs = leader.proven_losses();
    law!(
        proofs.is_empty(),
        "a leader that may be deposed stores {proofs:?}"
    );
}

/// The response is for a replica that has given its copy up.
pub(crate) fn serves(response: &Response) {
    law!(
        error_of(response) == ErrorCode::None,
        "a replica without lost records gets {response:?}"
    );
}

/// The response is for a replica whose log diverges only after its high watermark.
pub(crate) fn truncates(response: &Response) {
    law!(
        matches!(response, Response::Fetch(fetch) if fetch.diverging.is_some()),
        "a replica with an uncommitted tail gets {response:?}"
    );
}

/// The leader of `epoch` has responded to a flood of claims.
pub(crate) fn survives_claims(leader: &Raft, epoch: Epoch) {
    law!(
        leader.is_leader() && leader.epoch() == epoch,
        "a flood of claims has deposed the leader of {epoch}"
    );
    let count = leader.proven_losses().len();
    law!(
        count <= ProvenLoss::COUNT_MAX,
        "a leader stores {count} claims"
    );
}
