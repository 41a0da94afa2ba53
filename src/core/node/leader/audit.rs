//! Audit lines that wait for the commit of their records, and the origins of requests in progress.

use std::collections::{BTreeMap, VecDeque};

use crate::controller::audit::{Origin, Summary};
use crate::raft::{self, ControlRecord, VoterNode};
use crate::types::ids::base64url;
use crate::types::{Offset, ReplicaKey, Ticket};

/// Changes in one batch.
struct Line {
    /// Of the first record.
    offset: Offset,
    origin: Origin,
    changes: Summary,
}

/// The limits of waiting replies and of uncommitted batches also limit its size.
#[derive(Default)]
pub(in crate::node) struct AuditLog {
    /// By ascending offset.
    lines: VecDeque<Line>,
    /// The requests that continue in further steps.
    pub(super) unfinished: BTreeMap<Ticket, Origin>,
    /// The requests to add or remove a voter that have no response yet.
    voter_requests: BTreeMap<Ticket, (Origin, ReplicaKey)>,
}

impl AuditLog {
    /// The changes are logged when the batch with the record at `offset` is committed.
    pub(super) fn add(&mut self, offset: Offset, origin: &Origin, changes: Summary) {
        if !changes.is_empty() {
            self.lines.push_back(Line {
                offset,
                origin: origin.clone(),
                changes,
            });
        }
    }

    /// All records below `end` are committed.
    pub(in crate::node) fn commit(&mut self, end: Offset) {
        while let Some(line) = self.lines.pop_front_if(|it| it.offset < end) {
            line.origin.log(&line.changes, Some(line.offset));
        }
    }

    /// The leadership ends. The next leader may still commit the records below `proposed`, and it
    /// does not know who requested them.
    pub(super) fn abandon(&mut self, proposed: Option<Offset>) {
        self.unfinished.clear();
        let lines = self.lines.drain(..);
        for line in lines.filter(|it| proposed.is_none_or(|end| it.offset < end)) {
            let changes = &line.changes;
            let text =
                format_args!("Outcome unknown, leadership ended before the commit: {changes}");
            line.origin.log(&text, Some(line.offset));
        }
    }

    pub(in crate::node) fn voter_requested(
        &mut self,
        ticket: Ticket,
        origin: Origin,
        request: &raft::Request,
    ) {
        let voter = match request {
            raft::Request::AddVoter(it) => it.voter,
            raft::Request::RemoveVoter(it) => it.voter,
            _ => return,
        };
        self.voter_requests.insert(ticket, (origin, voter));
    }

    pub(in crate::node) fn raft_responded(&mut self, ticket: Ticket) {
        self.voter_requests.remove(&ticket);
    }

    /// The leader appends control records at `offset`, while `before` are the voters.
    pub(in crate::node) fn control_appended(
        &mut self,
        offset: Offset,
        before: &[VoterNode],
        records: &[ControlRecord],
    ) {
        let [ControlRecord::Voters(after)] = records else {
            return;
        };
        let has = |nodes: &[VoterNode], voter| nodes.iter().any(|it| it.key == voter);
        let mut requests = self.voter_requests.values();
        let cause = requests.find(|(_, voter)| has(before, *voter) != has(after, *voter));
        let Some((origin, voter)) = cause.cloned() else {
            return;
        };
        let verb = if has(after, voter) {
            "added"
        } else {
            "removed"
        };
        let [before, after] = [before, after].map(|nodes| {
            let ids: Vec<String> = nodes.iter().map(|it| it.key.id.to_string()).collect();
            ids.join(",")
        });
        let (id, directory) = (voter.id, base64url(voter.directory));
        let mut changes = Summary::default();
        changes.add(format_args!(
            "{verb} voter {id} (directory {directory}): voters {before} -> {after}"
        ));
        self.add(offset, &origin, changes);
    }
}
