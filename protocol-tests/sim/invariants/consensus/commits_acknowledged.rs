//! When a commit offset rises (KIP-595, KIP-853).
//!
//! * A leader commits only up to a record of its own epoch, which a majority of the voters of its
//!   log has acknowledged in this epoch. A fetch acknowledges a log that is a prefix of the
//!   leader's. The leader counts if it is a voter, as far as its log is durable.
//! * It must commit as soon as that is so. This is not checked for the fetches of static voters,
//!   whose identity the leader may doubt.
//! * A follower commits no further than a leader has reported, or than a snapshot reaches. With new
//!   records it must adopt the reported offset, as far as its log reaches.
//! * DescribeQuorum reports that commit offset, these voters, and only what they acknowledged.

use std::collections::BTreeMap;

use kraftd_core::disk::{Command, Completion};
use kraftd_core::node::Event;
use kraftd_core::raft::{
    CallFault, DescribeQuorumResponse, FetchRequest, RaftError, Request, Response,
};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, ReplicaKey, Ticket, Token};

use super::{Invariant, Node, Sent, is_other_cluster, names};

#[derive(Default)]
pub(super) struct Commits {
    /// The epoch of the acknowledgements.
    epoch: Epoch,
    highest: BTreeMap<ReplicaKey, Offset>,
    /// What the leader must count: a late duplicate of a fetch may lower it.
    certain: BTreeMap<ReplicaKey, Offset>,
    /// The end of each open append.
    appends: BTreeMap<Token, Offset>,
    durable: Offset,
    /// This call brings an acknowledgement.
    has_news: bool,
    /// The highest commit offset in a response or a fetched snapshot.
    reported: Offset,
    /// The commit offset in the response of this call, and the log end before it.
    response: Option<(Offset, Offset)>,
}

/// The offset that a fetch acknowledges.
fn acknowledged(node: &Node<'_>, fetch: &FetchRequest) -> Option<Offset> {
    let end = OffsetAndEpoch {
        offset: Offset(fetch.fetch_offset),
        epoch: Epoch(fetch.last_fetched_epoch),
    };
    let is_valid = fetch.current_leader_epoch == node.facts.saved.epoch.0
        && fetch.max_wait_ms >= 0
        && !is_other_cluster(fetch.cluster_id.as_ref());
    (is_valid && node.disk.view.has(end)).then_some(end.offset)
}

impl Commits {
    fn has(&self, node: &Node<'_>, voter: ReplicaKey, end: Offset) -> bool {
        if names(voter, node.key) {
            return node.disk.durable.end() >= end;
        }
        let mut acknowledged = self.highest.iter();
        self.epoch == node.facts.saved.epoch
            && acknowledged.any(|(key, it)| names(voter, *key) && *it >= end)
    }

    fn check_due(&self, node: &Node<'_>) {
        let voters = &node.facts.voters;
        let end_of = |key: ReplicaKey| match names(key, node.key) {
            true => Some(self.durable),
            false if self.epoch == node.facts.saved.epoch => self.certain.get(&key).copied(),
            false => None,
        };
        for end in voters.keys.iter().filter_map(|key| end_of(*key)) {
            invariant!(
                end <= node.facts.commit.offset
                    || node.disk.view.epoch_at(end) != Some(node.facts.saved.epoch)
                    || !voters.is_majority(|key| end_of(key) >= Some(end)),
                "node {} does not commit {end}: {:?} of {voters:?}",
                node.key.id,
                self.certain
            );
        }
    }

    fn check_description(&self, node: &mut Node<'_>, it: &DescribeQuorumResponse) {
        let keys = it.voters.iter().map(|voter| &voter.key);
        // A leader knows nothing of the voters before its first record of the epoch.
        let is_true =
            |key, end| names(key, node.key) || end <= node.disk.start || self.has(node, key, end);
        invariant!(
            node.leads()
                && it.high_watermark == node.own_commit().map_or(-1, |it| it.0)
                && keys.len() == node.facts.voters.keys.len()
                && keys.clone().all(|key| node.facts.voters.keys.contains(key))
                && it
                    .voters
                    .iter()
                    .all(|it| is_true(it.key, Offset(it.log_end))),
            "node {} with {:?} and {:?} describes {it:?}",
            node.key.id,
            node.facts.commit,
            self.highest
        );
        node.count("quorum described");
    }
}

impl Invariant for Commits {
    fn event(&mut self, _: &mut Node<'_>, event: &Event) {
        match event {
            Event::Disk(Completion::Appended(token)) => {
                self.durable = self.appends.remove(token).unwrap_or_default();
                self.has_news = true;
            }
            Event::SnapshotLoaded(Ok(it)) => self.reported = self.reported.max(it.stored.id.offset),
            _ => {}
        }
    }

    fn request(&mut self, node: &mut Node<'_>, _: Ticket, request: &Request) {
        let Request::Fetch(fetch) = request else {
            return;
        };
        let Some(end) = acknowledged(node, fetch) else {
            self.certain.remove(&fetch.replica);
            return;
        };
        if std::mem::replace(&mut self.epoch, node.facts.saved.epoch) != self.epoch {
            self.highest.clear();
            self.certain.clear();
        }
        let highest = self.highest.entry(fetch.replica).or_default();
        *highest = end.max(*highest);
        if node.is_ready() && node.leads() && !node.facts.voters.is_static() {
            self.certain.insert(fetch.replica, end);
            self.has_news = true;
        } else {
            self.certain.remove(&fetch.replica);
        }
    }

    fn answered(&mut self, node: &mut Node<'_>, _: &Sent, result: Result<&Response, CallFault>) {
        if let Ok(Response::Fetch(it)) = result
            && it.error == RaftError::None
            && it.diverging.or(it.snapshot).is_none()
            && it.high_watermark >= 0
        {
            let snapshot = node.raft.newest_snapshot().unwrap_or_default().offset;
            self.reported = self.reported.max(Offset(it.high_watermark)).max(snapshot);
            let response = (Offset(it.high_watermark), node.disk.view.end());
            self.response = node.is_ready().then_some(response);
        }
    }

    fn responds(&mut self, node: &mut Node<'_>, _: Ticket, request: &Request, it: &Response) {
        match (request, it) {
            (Request::Fetch(fetch), _) => {
                if let Some(end) = self.certain.get_mut(&fetch.replica) {
                    *end = Offset(fetch.fetch_offset).min(*end);
                }
            }
            (_, Response::DescribeQuorum(it)) if it.error == RaftError::None => {
                self.check_description(node, it);
            }
            _ => {}
        }
    }

    fn writes(&mut self, node: &mut Node<'_>, command: &Command) {
        let own = node.key.id;
        match command {
            Command::Append { token, end, .. } => drop(self.appends.insert(*token, *end)),
            Command::SaveCommit { commit } if node.leads() => {
                let voters = &node.facts.voters;
                invariant!(
                    commit.epoch == node.facts.saved.epoch
                        && voters.is_majority(|key| self.has(node, key, commit.offset)),
                    "node {own} commits {commit} in {} with {:?} of {voters:?}",
                    node.facts.saved.epoch,
                    self.highest
                );
                if !voters.contains(node.key) {
                    node.count("commit of a leader that is no voter");
                }
            }
            Command::SaveCommit { commit } => invariant!(
                commit.offset <= self.reported,
                "node {own} commits {commit}, but its leaders reported {}",
                self.reported
            ),
            _ => {}
        }
    }

    fn settled(&mut self, node: &mut Node<'_>) {
        if std::mem::take(&mut self.has_news) && node.leads() {
            self.check_due(node);
        }
        let end = node.disk.view.end();
        if let Some((reported, before)) = self.response.take() {
            invariant!(
                end <= before || node.raft.high_watermark() >= Some(reported.min(end)),
                "node {} does not adopt the commit offset {reported}",
                node.key.id
            );
        }
    }
}
