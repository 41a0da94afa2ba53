//! No log joins two histories. A voter that has stored the mark of a split keeps it over restarts,
//! and neither changes nor serves its log, nor votes, until the operator chooses.

use std::collections::BTreeMap;

use kraftd_core::disk::Command;
use kraftd_core::node::{Answer, Effect};
use kraftd_core::raft::{PeerRequest, RaftError, Request, Response};
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

/// A voter has started with the choice. A holder whose log ends in the same epoch as the chosen
/// one keeps its log. No voter keeps the other history.
pub(crate) fn choice_applied(
    is_holder: bool,
    chosen_epoch: Epoch,
    before @ (epoch, _): (Epoch, Offset),
    after @ (_, end): (Epoch, Offset),
) {
    let is_right = match is_holder {
        true => after == before || epoch != chosen_epoch,
        false => end == Offset::ZERO,
    };
    invariant!(
        is_right,
        "the choice turns the log {before:?} into {after:?}; holder: {is_holder}"
    );
}

#[derive(Default)]
pub(crate) struct Invariant {
    /// The history of each batch: a number for the first record of its log.
    origins: BTreeMap<Vec<u8>, usize>,
    /// The same of each node's log.
    pub histories: BTreeMap<usize, usize>,
    /// The nodes with a durable mark and without a choice.
    pub frozen: Vec<usize>,
}

impl Invariant {
    pub(crate) fn starts(&self, node: usize, is_frozen: bool) {
        invariant!(
            is_frozen || !self.frozen.contains(&node),
            "{node} has forgotten its mark"
        );
    }

    /// The log of this node is now the snapshot of a move, which begins a history.
    pub(crate) fn begins_at(&mut self, node: usize, snapshot: OffsetAndEpoch) {
        self.histories.insert(node, snapshot.offset.0 as usize);
    }

    pub(crate) fn effect(&mut self, node: usize, effect: &Effect) {
        let takes_part = match effect {
            Effect::Disk(Command::Append { batches, .. }) => {
                let mut bytes = batches.clone();
                while let Some(batch) = Batch::take_from(&mut bytes).expect("valid batches") {
                    self.appends(node, &batch);
                }
                true
            }
            Effect::Disk(Command::Truncate { .. }) => true,
            Effect::LoadSnapshot(id) => {
                self.begins_at(node, *id);
                true
            }
            Effect::Reply {
                answer: Answer::Raft(response),
                ..
            } => match response {
                Response::Vote(it) => it.granted,
                Response::Fetch(it) => it.error == RaftError::None,
                _ => false,
            },
            Effect::Send { request, .. } => {
                !matches!(request, PeerRequest::Raft(Request::StatusQuery(_)))
            }
            Effect::Publish(published) => published.is_active,
            _ => false,
        };
        invariant!(
            !takes_part || !self.frozen.contains(&node),
            "{node} has a mark, but does {effect:?}"
        );
    }

    fn appends(&mut self, node: usize, batch: &Batch) {
        let own = self
            .histories
            .get(&node)
            .filter(|_| batch.base_offset().0 > 0)
            .copied();
        let history = own.unwrap_or(self.origins.len());
        let origin = *self
            .origins
            .entry(batch.bytes().to_vec())
            .or_insert(history);
        invariant!(
            own.is_none_or(|it| it == origin),
            "{node} joins two histories at {}",
            batch.base_offset()
        );
        self.histories.insert(node, origin);
    }
}
