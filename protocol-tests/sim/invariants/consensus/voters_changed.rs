//! When the voters change (KIP-853).
//!
//! * The voters of a node are those of the newest record in its log, committed or not.
//! * A leader changes them only after it has committed in its epoch, and has committed the last
//!   change. A record adds or removes one voter, which an open request names. An added voter has
//!   caught up in this epoch, and after a removal a majority has fetched in it. The first batch of
//!   an epoch and an upgrade keep the voters.
//! * A request that cannot be granted gets its error at once, and a possible removal is appended at
//!   once. Success needs the record, and its commit unless the request waives that.
//! * A leader resigns when its removal is committed. Without proof, it waits for a second batch.
//!
//! The leader asks a new voter for its versions, so the invariant cannot say that an addition is
//! due. A removal is due only while all other voters fetch.

use std::collections::BTreeMap;

use kraftd_core::raft::{Request, Response};
use kraftd_core::records::control::ControlRecord;
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, ReplicaKey, Ticket};

use super::voter_sets::NewBatch;
use super::{Invariant, Node, is_other_cluster, names};

/// No leader takes a voter for silent before this time.
const RECENT_MS: u64 = 500;

type Verdict = (ErrorCode, &'static str);

struct Change {
    voter: ReplicaKey,
    is_addition: bool,
    needs_commit: bool,
    /// What must happen in the call of its arrival.
    due: Option<Verdict>,
    /// The end of its record.
    written: Option<Offset>,
}

#[derive(Default)]
pub(super) struct Changes {
    open: BTreeMap<Ticket, Change>,
    /// The leader's log end at the first fetch of a replica in an epoch; `None` once it has that.
    lags: BTreeMap<(Epoch, ReplicaKey), Option<Offset>>,
    /// When each replica last acknowledged records of the current epoch.
    fetches: BTreeMap<(Epoch, ReplicaKey), u64>,
    /// The record of the voters that were compared with those of the node, and their number.
    compared: Option<(Option<Offset>, usize)>,
}

impl Changes {
    fn verdict(&self, node: &Node<'_>, voter: ReplicaKey, is_addition: bool) -> Option<Verdict> {
        let (voters, late) = (&node.facts.voters, ErrorCode::RequestTimedOut);
        Some(if !node.leads() {
            (ErrorCode::NotLeaderOrFollower, "voter change at no leader")
        } else if voter.id < NodeId(0) || voter.directory.is_nil() {
            (ErrorCode::InvalidRequest, "change of an invalid voter")
        } else if node.own_commit().is_none() {
            (late, "voter change before the first commit")
        } else if voters.is_static() {
            (ErrorCode::UnsupportedVersion, "change of static voters")
        } else if voters.end > node.own_commit() {
            (late, "voter change before the last one is committed")
        } else if !self.open.is_empty() {
            return None;
        } else if is_addition {
            let verdict = (ErrorCode::DuplicateVoter, "addition of a voter");
            return voters.has_id(voter.id).then_some(verdict);
        } else if !voters.keys.contains(&voter) || voters.keys.len() == 1 {
            (ErrorCode::VoterNotFound, "removal of no voter, or the last")
        } else {
            let fetches = |key: &ReplicaKey| {
                let at = self.fetches.get(&(node.facts.saved.epoch, *key));
                [voter, node.key].contains(key) || at.is_some_and(|at| node.now - at < RECENT_MS)
            };
            let verdict = (ErrorCode::None, "removal due");
            return voters.keys.iter().all(fetches).then_some(verdict);
        })
    }

    /// Returns whether an open request names this change.
    fn grant(&mut self, voter: ReplicaKey, is_addition: bool, end: Offset) -> bool {
        let open = self.open.values_mut();
        let same = open.filter(|it| (it.voter, it.is_addition) == (voter, is_addition));
        same.map(|it| it.written = Some(end)).count() > 0
    }
}

impl Invariant for Changes {
    fn request(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request) {
        let (cluster, voter, is_addition, needs_commit) = match request {
            Request::AddVoter(it) => (&it.cluster_id, it.voter, true, it.ack_when_committed),
            Request::RemoveVoter(it) => (&it.cluster_id, it.voter, false, true),
            Request::Fetch(it) if node.leads() && it.fetch_offset < i64::MAX => {
                let lag = self.lags.entry((node.facts.saved.epoch, it.replica));
                let lag = lag.or_insert_with(|| Some(node.disk.view.end()));
                lag.take_if(|end| end.0 <= it.fetch_offset);
                let epoch = node.facts.saved.epoch;
                let is_current = [it.current_leader_epoch, it.last_fetched_epoch] == [epoch.0; 2];
                if is_current
                    && it.fetch_offset >= node.disk.start.0
                    && !node.facts.voters.is_static()
                {
                    self.fetches.insert((epoch, it.replica), node.now);
                }
                return;
            }
            _ => return,
        };
        let due = match is_other_cluster(cluster.as_ref()) {
            true => Some((ErrorCode::InconsistentClusterId, "voter of another cluster")),
            false => self.verdict(node, voter, is_addition),
        };
        let change = Change {
            voter,
            is_addition,
            needs_commit,
            due: due.filter(|_| node.is_ready()),
            written: None,
        };
        self.open.insert(ticket, change);
    }

    fn responds(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request, it: &Response) {
        let (Response::AddVoter(it) | Response::RemoveVoter(it)) = it else {
            return;
        };
        let change = self.open.remove(&ticket).expect("an open request");
        let is_done = |end| !change.needs_commit || end <= node.facts.commit.offset;
        invariant!(
            change.due.is_none_or(|(code, _)| code == it.error)
                && (it.error != ErrorCode::None || change.written.is_some_and(is_done)),
            "node {} answers {request:?} with {it:?}; due: {:?}",
            node.key.id,
            change.due
        );
        change.due.into_iter().for_each(|(_, why)| node.count(why));
    }

    fn creates(&mut self, node: &mut Node<'_>, batch: &NewBatch) {
        let (old, new, end) = (&node.facts.voters, &batch.voters, batch.end);
        if new.end != Some(end.offset) {
            return;
        }
        let added = Vec::from_iter(new.keys.iter().filter(|key| !old.contains(**key)));
        let is_kept = |old: &ReplicaKey| new.keys.iter().any(|key| names(*old, *key));
        let removed = Vec::from_iter(old.keys.iter().filter(|key| !is_kept(key)));
        let is_settled = node.own_commit().is_some() && old.end <= node.own_commit();
        let is_allowed = match (&added[..], &removed[..]) {
            ([], []) => is_settled || matches!(batch.control[0], ControlRecord::LeaderChange(_)),
            _ if !is_settled || old.is_static() => false,
            ([key], []) => {
                self.lags.get(&(end.epoch, **key)) == Some(&None)
                    && !old.has_id(key.id)
                    && self.grant(**key, true, end.offset)
            }
            ([], [key]) => {
                let fetches = |it| it == node.key || self.lags.contains_key(&(end.epoch, it));
                new.is_majority(fetches) && self.grant(**key, false, end.offset)
            }
            _ => false,
        };
        invariant!(
            is_allowed && !new.is_static(),
            "node {} with the commit {} goes from {old:?} to {new:?}",
            node.key.id,
            node.facts.commit
        );
    }

    fn settled(&mut self, node: &mut Node<'_>) {
        let (own, voters) = (node.key.id, &node.facts.voters);
        for change in self.open.values_mut() {
            // A timer of the same call may have begun a write, for which the request waits.
            let due = change.due.take().filter(|_| node.is_ready());
            invariant!(
                due.is_none_or(|(code, _)| code == ErrorCode::None && change.written.is_some()),
                "node {own} delays the change of {:?}; due: {due:?}",
                change.voter
            );
        }
        let has = node.raft.voters();
        if self.compared.replace((voters.end, has.len())) != self.compared {
            let is_equal = has.len() == voters.keys.len()
                && has.iter().all(|voter| voters.keys.contains(&voter.key));
            // A node that was not formatted as a voter does not know the first voters.
            invariant!(
                is_equal || (voters.end.is_none() && has.is_empty()),
                "node {own} has the voters {has:?}, but its log {voters:?}"
            );
        }
        let owes_gap = || {
            let (commit, mut ends) = (node.facts.commit, node.disk.view.ends());
            node.raft.leads_unproven() && ends.find(|it| it.epoch == commit.epoch) == Some(commit)
        };
        invariant!(
            !node.leads()
                || voters.end > node.own_commit()
                || voters.contains(node.key)
                || owes_gap(),
            "node {own} still leads after the commit of its removal"
        );
    }
}
