//! Audit lines that wait for the commit of their records, and the origins of requests in progress.

use std::collections::{BTreeMap, VecDeque};

use crate::controller::audit::{ChangeSummary, RequestOrigin};
use crate::raft::{self, ControlRecord, VoterNode};
use crate::types::ids::base64url;
use crate::types::{Offset, ReplicaKey, Ticket};

/// A line of the audit log: the changes that one request has made in one batch.
struct AuditLine {
    /// The offset of the first record with these changes.
    offset: Offset,
    origin: RequestOrigin,
    changes: ChangeSummary,
}

/// The audit lines that are not logged yet. It needs no size limit of its own, because the numbers
/// of waiting replies and of uncommitted batches are limited.
#[derive(Default)]
pub(in crate::node) struct AuditLog {
    /// The lines that wait for their commit, by ascending offset.
    lines: VecDeque<AuditLine>,
    /// Who sent each large request that is processed in several steps and has steps left.
    pub(super) unfinished_request_origins: BTreeMap<Ticket, RequestOrigin>,
    /// The requests to add or remove a voter that have no response yet.
    voter_requests: BTreeMap<Ticket, (RequestOrigin, ReplicaKey)>,
}

impl AuditLog {
    /// Adds a line, which is logged when the batch with the record at `offset` is committed.
    pub(super) fn add(&mut self, offset: Offset, origin: &RequestOrigin, changes: ChangeSummary) {
        if !changes.is_empty() {
            self.lines.push_back(AuditLine {
                offset,
                origin: origin.clone(),
                changes,
            });
        }
    }

    /// Logs the lines for the records below `end`, which are committed.
    pub(in crate::node) fn commit(&mut self, end: Offset) {
        while let Some(line) = self.lines.pop_front_if(|line| line.offset < end) {
            line.origin.log(&line.changes, Some(line.offset));
        }
    }

    /// Logs the uncommitted lines as having an unknown outcome, because this node has lost its
    /// leadership. The next leader may still commit their records, but does not know who requested
    /// them. Records from `proposed_end` on never reached raft, so their lines are dropped.
    pub(super) fn abandon(&mut self, proposed_end: Option<Offset>) {
        self.unfinished_request_origins.clear();

        let lines = self.lines.drain(..);
        for line in lines.filter(|line| proposed_end.is_none_or(|end| line.offset < end)) {
            let changes = &line.changes;
            let text =
                format_args!("Outcome unknown, leadership ended before the commit: {changes}");
            line.origin.log(&text, Some(line.offset));
        }
    }

    /// Keeps the origin of a request to add or remove a voter, until raft responds to it.
    pub(in crate::node) fn on_voter_request(
        &mut self,
        ticket: Ticket,
        origin: RequestOrigin,
        request: &raft::Request,
    ) {
        let voter = match request {
            raft::Request::AddVoter(body) => body.voter,
            raft::Request::RemoveVoter(body) => body.voter,
            _ => return,
        };
        self.voter_requests.insert(ticket, (origin, voter));
    }

    /// Forgets the origin of a voter change, because raft has responded to its request.
    pub(in crate::node) fn on_raft_response(&mut self, ticket: Ticket) {
        self.voter_requests.remove(&ticket);
    }

    /// Adds an audit line if the control records at `offset` add or remove a voter because of a
    /// pending request. `old_voters` are the voters before these records.
    pub(in crate::node) fn on_control_records(
        &mut self,
        offset: Offset,
        old_voters: &[VoterNode],
        records: &[ControlRecord],
    ) {
        let [ControlRecord::Voters(new_voters)] = records else {
            return;
        };

        // The record does not say which request caused it. So find a pending request whose voter
        // has joined or left the voter set.
        let contains_voter =
            |nodes: &[VoterNode], voter| nodes.iter().any(|node| node.key == voter);
        let mut requests = self.voter_requests.values();
        let matching_request = requests.find(|(_, voter)| {
            contains_voter(old_voters, *voter) != contains_voter(new_voters, *voter)
        });
        let Some((origin, voter)) = matching_request.cloned() else {
            return;
        };

        let verb = if contains_voter(new_voters, voter) {
            "added"
        } else {
            "removed"
        };
        let [old_ids, new_ids] = [old_voters, new_voters].map(|nodes| {
            let ids: Vec<String> = nodes.iter().map(|node| node.key.id.to_string()).collect();
            ids.join(",")
        });
        let id = voter.id;
        let directory = base64url(voter.directory);

        let mut changes = ChangeSummary::default();
        changes.add(format_args!(
            "{verb} voter {id} (directory {directory}): voters {old_ids} -> {new_ids}"
        ));
        self.add(offset, &origin, changes);
    }
}
