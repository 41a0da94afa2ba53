//! The response to FetchSnapshot (KIP-630). Only the leader of the request's epoch serves it, and
//! it must serve its newest snapshot. The response has the size of the file and its bytes from the
//! position on, up to the limit of the request. A position outside of the file is an error.
//! So is the request of a replica that has proven a loss.
//!
//! A failing disk, and a newer snapshot before the read, excuse an error.

use std::collections::BTreeMap;

use kraftd_core::raft::{FetchSnapshotRequest, FetchSnapshotResponse, Request, Response};
use kraftd_core::types::{ErrorCode, OffsetAndEpoch, Ticket};
use kraftd_storage::snapshot;

use super::fetches_served::{HELD, leader_error};
use super::{Invariant, Node, is_other_cluster};
use crate::disk::partition;

#[derive(Default)]
pub(super) struct Snapshots {
    /// The error of each open request, if its content does not matter.
    due: BTreeMap<Ticket, Option<ErrorCode>>,
}

fn is_valid(node: &Node<'_>, fetch: &FetchSnapshotRequest, it: &FetchSnapshotResponse) -> bool {
    let is_newest = node.raft.newest_snapshot() == Some(fetch.id);
    let file = || {
        let path = snapshot::path(&partition(), fetch.id);
        node.disk.memory.content(&path)
    };
    match (it.error.code(), &it.slice) {
        (ErrorCode::None, Some(slice)) => {
            let is_part = |file: Vec<u8>| {
                let rest = file.get(fetch.position as usize..).unwrap_or_default();
                let count = rest.len().min(fetch.max_bytes.max(0) as usize);
                !rest.is_empty() && slice.size == file.len() as i64 && slice.bytes == rest[..count]
            };
            (it.id, slice.position) == (fetch.id, fetch.position)
                && fetch.id != OffsetAndEpoch::BOOTSTRAP
                && file().is_none_or(is_part)
        }
        (ErrorCode::PositionOutOfRange, None) => {
            file().is_none_or(|file| !(0..file.len() as i64).contains(&fetch.position))
        }
        (ErrorCode::SnapshotNotFound, None) => !is_newest,
        _ => node.disk.is_failing(),
    }
}

impl Invariant for Snapshots {
    fn request(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request) {
        if let Request::FetchSnapshot(fetch) = request
            && node.is_ready()
        {
            let error = match is_other_cluster(fetch.cluster_id.as_ref()) {
                true => Some(ErrorCode::InconsistentClusterId),
                false => leader_error(node, fetch.current_leader_epoch).map(|it| it.0),
            };
            let mut proofs = node.facts.saved.proven_losses.iter();
            let is_held = proofs.any(|proof| fetch.replica.names(proof.replica));
            self.due
                .insert(ticket, error.or_else(|| is_held.then_some(HELD.code())));
        }
    }

    fn responds(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request, it: &Response) {
        let (Request::FetchSnapshot(fetch), Response::FetchSnapshot(it)) = (request, it) else {
            return;
        };
        let Some(error) = self.due.remove(&ticket) else {
            return;
        };
        invariant!(
            error.map_or_else(|| is_valid(node, fetch, it), |code| code == it.error.code()),
            "node {} answers {fetch:?} with {it:?}",
            node.key.id
        );
        match it.error.code() {
            ErrorCode::SnapshotNotFound => node.count("snapshot not found"),
            ErrorCode::PositionOutOfRange => node.count("position outside of a snapshot"),
            _ => {}
        }
    }
}
