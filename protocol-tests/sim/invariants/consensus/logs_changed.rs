//! Who may change a log, and how (KIP-595, KIP-630).
//!
//! * Only a leader creates batches, in its own epoch; metadata only after its first commit. It
//!   removes nothing from the end of its log.
//! * A follower appends no batch above its epoch. It fetches from the end of its log, once all of
//!   it is durable.
//! * It truncates exactly to the last batch that is within the epoch and the offset which its
//!   leader has reported.
//! * A snapshot replaces only a log that ends before it. The start of a log moves only forward, to
//!   a snapshot whose records are committed and durable.
//! * A single snapshot is deleted only if a newer one is durable. The log neither starts at it, nor
//!   will later.

use kraftd_core::disk::{Command, Completion};
use kraftd_core::node::Event;
use kraftd_core::raft::{CallFault, Request, Response};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};

use super::voter_sets::NewBatch;
use super::{Invariant, Node, Sent};

#[derive(Default)]
pub(super) struct Logs {
    /// The reported divergences since the last fetch, each with the epoch of its leader.
    divergences: Vec<(Epoch, OffsetAndEpoch)>,
    /// The snapshots that this process has begun to write or to fetch, and that are not durable.
    unfinished: Vec<OffsetAndEpoch>,
    /// The snapshots that this process has deleted without the log before them.
    deleted: Vec<OffsetAndEpoch>,
}

impl Logs {
    fn is_truncation_due(&self, node: &Node<'_>, end: Offset) -> bool {
        let log = &node.disk.view;
        self.divergences.iter().any(|(epoch, theirs)| {
            let own = log.ends().rev().find(|it| it.epoch <= theirs.epoch);
            let own = own.unwrap_or_default();
            let due = match own.epoch == theirs.epoch {
                true => own.offset.min(theirs.offset),
                false => own.offset,
            };
            *epoch == node.facts.saved.epoch && end == due.max(node.disk.start)
        })
    }

    fn is_durable(&self, node: &Node<'_>, id: OffsetAndEpoch) -> bool {
        let is_gone = self.unfinished.contains(&id) || self.deleted.contains(&id);
        node.disk.snapshots.contains(&id) && !is_gone
    }

    /// Whether the log does not start at this snapshot, and a newer one is durable.
    fn lies_between(&self, node: &Node<'_>, id: OffsetAndEpoch) -> bool {
        let mut newer = node.disk.snapshots.iter().filter(|other| **other > id);
        id.offset > node.disk.start && newer.any(|other| self.is_durable(node, *other))
    }
}

impl Invariant for Logs {
    fn event(&mut self, _: &mut Node<'_>, event: &Event) {
        if let Event::Disk(
            Completion::SnapshotWritten { stored, .. }
            | Completion::SnapshotReceived {
                outcome: Ok(stored),
                ..
            },
        ) = event
        {
            self.unfinished.retain(|id| *id != stored.id);
        }
    }

    fn answered(&mut self, _: &mut Node<'_>, sent: &Sent, result: Result<&Response, CallFault>) {
        if let (Request::Fetch(fetch), Ok(Response::Fetch(it))) = (&sent.1, result)
            && fetch.fetch_offset < i64::MAX
        {
            let end = it.diverging.map(|end| (it.hint.epoch, end));
            self.divergences.extend(end);
        }
    }

    fn sends(&mut self, node: &mut Node<'_>, (_, request): &Sent) {
        // A probe for the leader's log end acknowledges nothing.
        if let Request::Fetch(fetch) = request
            && fetch.fetch_offset < i64::MAX
        {
            let (end, durable) = (node.disk.view.last(), node.disk.durable.last());
            invariant!(
                (fetch.fetch_offset, fetch.last_fetched_epoch) == (end.offset.0, end.epoch.0)
                    && durable == end
                    && fetch.current_leader_epoch == node.facts.saved.epoch.0
                    && (fetch.replica == node.key || fetch.replica.id.0 < 0),
                "node {} has {end}, on disk {durable}, and sends {fetch:?}",
                node.key.id
            );
            self.divergences.clear();
        }
    }

    fn writes(&mut self, node: &mut Node<'_>, command: &Command) {
        let (log, saved) = (&node.disk.view, &node.facts.saved);
        let is_allowed = match command {
            Command::Append { first, epoch, .. } => {
                *first == log.end()
                    && (log.last().epoch..=saved.epoch).contains(epoch)
                    && saved.leader.is_some()
            }
            Command::Truncate { end, .. } => {
                !node.leads() && *end < log.end() && self.is_truncation_due(node, *end)
            }
            Command::RestartLog { at, .. } => {
                !node.leads()
                    && log.position() < (at.epoch, at.offset)
                    && self.is_durable(node, *at)
            }
            Command::MoveLogStart { to, .. } => {
                (node.disk.start..=node.disk.durable.end()).contains(&to.offset)
                    && log.has(*to)
                    && self.is_durable(node, *to)
            }
            Command::DeleteSnapshot(id) => {
                self.deleted.push(*id);
                self.lies_between(node, *id)
            }
            Command::WriteSnapshot(order) => {
                if !node.disk.snapshots.contains(&order.id) {
                    self.unfinished.push(order.id);
                }
                order.id.offset <= node.facts.commit.offset
            }
            Command::ReceiveSnapshot(part) => {
                if !node.disk.snapshots.contains(&part.id) {
                    self.unfinished.push(part.id);
                }
                true
            }
            _ => true,
        };
        invariant!(
            is_allowed,
            "node {} with a log from {} to {}, {saved:?} and {:?}: {command:?}",
            node.key.id,
            node.disk.start,
            log.last(),
            self.divergences
        );
    }

    fn creates(&mut self, node: &mut Node<'_>, batch: &NewBatch) {
        invariant!(
            node.leads()
                && batch.end.epoch == node.facts.saved.epoch
                && (!batch.control.is_empty() || node.own_commit().is_some()),
            "node {} with {:?} creates the batch {}",
            node.key.id,
            node.facts.saved,
            batch.end
        );
    }
}
