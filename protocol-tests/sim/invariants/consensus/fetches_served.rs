//! The response to Fetch (KIP-595, KIP-630, KIP-1166).
//!
//! * Only the leader of the request's epoch serves it; every other case has its error.
//! * A replica with committed records that the leader lacks gets only an error, until its fetch
//!   shows that it has another log. Unless it is a voter, the error may wait until the deadline.
//! * A replica that is empty, or ends before the leader's log, gets the newest snapshot.
//! * A replica whose log is no prefix gets the end of the leader's last epoch up to its own.
//! * Any other replica gets the batches that follow, at least one and else within its limit.
//! * Only a fetch that has all records and knows the commit offset waits. It ends with a commit, at
//!   its deadline, or for a voter with a new record, and not earlier. A replica whose fetch has no
//!   commit offset knows the one that this leader has sent to it; without one, it waits.
//! * During a stream of writes, a voter's fetch may also wait without the commit offset, until the
//!   stream ends or until its deadline.
//! * A response has the commit offset, but not before the leader has committed in its epoch.
//!
//! The invariants do not keep a list of snapshots: they ask the node for its newest one.

use std::collections::BTreeMap;

use kraftd_core::disk::Command;
use kraftd_core::node::Event;
use kraftd_core::raft::{FetchRequest, FetchResponse, RaftError, Request, Response};
use kraftd_core::records::batch::Batch;
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch, Ticket};

use super::{Invariant, Node, is_other_cluster};
use crate::invariants::copies_kept;

/// A stream of writes has so many commits, with less than this time after each.
const STREAM_COMMITS: u32 = 8;
const STREAM_GAP_MS: u64 = 10;

/// The error for a replica that has proven a loss. Only voters get it for a Fetch.
pub(super) const HELD: RaftError = RaftError::Partition(ErrorCode::BrokerNotAvailable);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Content {
    Error(RaftError, &'static str),
    Snapshot,
    Diverging(OffsetAndEpoch),
    Records,
    Nothing,
}

/// A fetch that the node has handled at its arrival.
struct Open {
    content: Content,
    /// The leader's commit offset and log end at the arrival.
    commit: Option<Offset>,
    end: Offset,
    /// `None` if it must not wait.
    deadline: Option<u64>,
    /// The replica has the commit offset of the arrival.
    is_informed: bool,
    fetch: FetchRequest,
}

#[derive(Default)]
pub(super) struct Fetches {
    open: BTreeMap<Ticket, Open>,
    is_timer: bool,
    /// The commits since the last gap, and when the next gap is complete.
    commits: u32,
    gap_at: u64,
    /// The newest commit offset in a response to each replica, with the leader's epoch.
    sent: BTreeMap<NodeId, (i32, i64)>,
}

impl Fetches {
    fn note_sent(&mut self, fetch: &FetchRequest, commit: i64) {
        if fetch.replica.id >= NodeId(0) {
            let newest = (fetch.current_leader_epoch, commit);
            let sent = self.sent.entry(fetch.replica.id).or_insert(newest);
            *sent = newest.max(*sent);
        }
    }

    /// The commit offset that the sender of this fetch has, as far as the leader can know.
    fn known_commit(&self, fetch: &FetchRequest) -> i64 {
        match self.sent.get(&fetch.replica.id) {
            Some(&(epoch, commit))
                if fetch.high_watermark == i64::MAX && epoch == fetch.current_leader_epoch =>
            {
                commit
            }
            _ => fetch.high_watermark,
        }
    }
}

/// The error of a node that does not lead `epoch`.
pub(super) fn leader_error(node: &Node<'_>, epoch: i32) -> Option<(ErrorCode, &'static str)> {
    match Epoch(epoch).cmp(&node.facts.saved.epoch) {
        std::cmp::Ordering::Less => Some((ErrorCode::FencedLeaderEpoch, "fetch of an old epoch")),
        std::cmp::Ordering::Greater => {
            Some((ErrorCode::UnknownLeaderEpoch, "fetch of an unknown epoch"))
        }
        _ if !node.leads() => Some((ErrorCode::NotLeaderOrFollower, "fetch from no leader")),
        _ => None,
    }
}

fn content(node: &Node<'_>, fetch: &FetchRequest) -> Content {
    let (offset, epoch) = (Offset(fetch.fetch_offset), Epoch(fetch.last_fetched_epoch));
    let is_valid = fetch.max_wait_ms >= 0
        && offset >= Offset::ZERO
        && (0..=fetch.current_leader_epoch).contains(&epoch.0);
    if is_other_cluster(fetch.cluster_id.as_ref()) {
        let error = RaftError::Top(ErrorCode::InconsistentClusterId);
        return Content::Error(error, "fetch of another cluster");
    } else if !is_valid {
        let error = RaftError::Partition(ErrorCode::InvalidRequest);
        return Content::Error(error, "invalid fetch");
    } else if let Some((code, why)) = leader_error(node, fetch.current_leader_epoch) {
        return Content::Error(RaftError::Partition(code), why);
    }

    let content = content_by_logs(node, offset, epoch);
    if is_held(node, fetch, content) {
        return Content::Error(HELD, "fetch of a held replica");
    }
    content
}

/// Whether the fetch proves a loss, or its sender still has the log with which it has proven one.
fn is_held(node: &Node<'_>, fetch: &FetchRequest, content: Content) -> bool {
    let commit = (fetch.high_watermark != i64::MAX).then_some(fetch.high_watermark);
    let shared_end = match content {
        Content::Diverging(end) => Some(end.offset),
        Content::Snapshot => Some(node.disk.view.end()),
        _ => None,
    };
    if let Some((shared_end, commit)) = shared_end.zip(commit)
        && fetch.replica.id >= NodeId(0)
        && (shared_end.0 + 1..=fetch.fetch_offset).contains(&commit)
    {
        return true;
    }

    let position = (Epoch(fetch.last_fetched_epoch), Offset(fetch.fetch_offset));
    node.facts.saved.proven_losses.iter().any(|proof| {
        let proven = (proof.log_end.epoch, proof.log_end.offset);
        let was_served = position > proven || (position < proven && commit >= Some(0));
        let has_other_log = fetch.fetch_offset == 0 || (shared_end.is_none() && was_served);
        fetch.replica.names(proof.replica) && !has_other_log
    })
}

/// The response to a valid fetch from a log that ends at `offset` with a record of `epoch`.
fn content_by_logs(node: &Node<'_>, offset: Offset, epoch: Epoch) -> Content {
    let (log, start) = (&node.disk.view, node.disk.start);
    // After a start, the log can begin before its oldest snapshot.
    let snapshots = node.disk.snapshots.iter();
    let oldest = snapshots.filter(|id| start > Offset::ZERO && id.offset >= start);
    let first_end = oldest.map(|id| id.offset).min().unwrap_or(start);
    let first_epoch = log.epoch_at(first_end).unwrap_or_default();
    let is_deleted = offset < start
        || epoch < first_epoch
        || (offset == start && start > Offset::ZERO && epoch != first_epoch);
    if is_deleted || (offset == Offset::ZERO && node.raft.newest_snapshot().is_some()) {
        return Content::Snapshot;
    }
    let shared = log.ends().rev().find(|end| end.epoch <= epoch);
    match shared.filter(|_| offset > Offset::ZERO) {
        Some(end) if end.epoch != epoch || end.offset < offset => Content::Diverging(end),
        _ if offset < log.end() => Content::Records,
        _ => Content::Nothing,
    }
}

fn is_match(content: Content, it: &FetchResponse) -> bool {
    match content {
        Content::Error(HELD, _) if it.error.code() == ErrorCode::NotLeaderOrFollower => true,
        Content::Error(error, _) => it.error == error,
        // While the fetch waits, another fetch of the replica may prove a loss.
        Content::Nothing if it.error == HELD => !it.leader.proven_losses.is_empty(),
        // The records may be read from the disk, or the fetch may wait.
        Content::Records | Content::Nothing if it.error != RaftError::None => {
            it.error == RaftError::Partition(ErrorCode::NotLeaderOrFollower)
        }
        _ if it.error != RaftError::None => false,
        Content::Snapshot => it.snapshot.is_some() && it.diverging.is_none(),
        // No log has a record of epoch 0, so Kafka's nodes name any epoch with the offset 0.
        Content::Diverging(end) if end.offset == Offset::ZERO => {
            it.diverging.is_some_and(|it| it.offset == Offset::ZERO)
        }
        Content::Diverging(end) => it.diverging == Some(end) && it.snapshot.is_none(),
        Content::Records => !it.records.is_empty(),
        Content::Nothing => it.diverging.or(it.snapshot).is_none(),
    }
}

/// Holds for every successful response.
fn check_records(node: &Node<'_>, fetch: &FetchRequest, it: &FetchResponse) {
    let (log, own) = (&node.disk.view, node.key.id);
    let commit = node.facts.commit;
    invariant!(
        (it.hint.epoch.0, it.hint.leader) == (fetch.current_leader_epoch, Some(own))
            && (it.high_watermark < 0
                || (it.high_watermark <= commit.offset.0 && commit.epoch >= it.hint.epoch))
            && (it.records.is_empty() || it.diverging.or(it.snapshot).is_none())
            && it
                .snapshot
                .is_none_or(|id| Some(id) == node.raft.newest_snapshot()),
        "node {own} with the commit {commit} answers {fetch:?} with {it:?}"
    );
    let (mut bytes, mut next, mut count) = (it.records.clone(), Offset(fetch.fetch_offset), 0);
    while let Some(batch) = Batch::take_from(&mut bytes).expect("a leader serves valid batches") {
        let (offset, epoch) = (batch.end_offset(), batch.epoch());
        invariant!(
            (batch.base_offset()..offset).contains(&next)
                && log.has(OffsetAndEpoch { offset, epoch }),
            "node {own} answers {fetch:?} with a batch from {} to {offset} of {epoch}",
            batch.base_offset()
        );
        (next, count) = (offset, count + 1);
    }
    invariant!(
        bytes.is_empty() && (count < 2 || it.records.len() as i64 <= i64::from(fetch.max_bytes)),
        "node {own} answers {fetch:?} with {count} batches in {} bytes",
        it.records.len()
    );
}

impl Invariant for Fetches {
    fn event(&mut self, _: &mut Node<'_>, event: &Event) {
        self.is_timer = matches!(event, Event::WakeUp);
    }

    fn writes(&mut self, node: &mut Node<'_>, command: &Command) {
        if let Command::SaveCommit { .. } = command {
            let earlier = if node.now < self.gap_at {
                self.commits
            } else {
                0
            };
            (self.commits, self.gap_at) = (earlier + 1, node.now + STREAM_GAP_MS);
        }
    }

    fn request(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request) {
        // A recovering node may refuse to name its epoch.
        if let Request::Fetch(fetch) = request
            && node.is_ready()
            && (fetch.current_leader_epoch != 0 || node.raft.loss().is_none())
        {
            let commit = node.own_commit();
            let open = Open {
                content: content(node, fetch),
                commit,
                end: node.disk.view.end(),
                deadline: (fetch.max_wait_ms > 0).then(|| node.now + fetch.max_wait_ms as u64),
                is_informed: commit.is_none_or(|offset| offset.0 <= self.known_commit(fetch)),
                fetch: fetch.clone(),
            };
            // The response is decided now, although its records may come from the disk later.
            if open.content == Content::Records {
                self.note_sent(fetch, commit.map_or(-1, |offset| offset.0));
            }
            if open.content == Content::Nothing
                && !open.is_informed
                && fetch.high_watermark == i64::MAX
            {
                node.count("fetch of an older broker just after a commit");
            }
            self.open.insert(ticket, open);
        }
    }

    fn responds(&mut self, node: &mut Node<'_>, ticket: Ticket, request: &Request, it: &Response) {
        let (Request::Fetch(fetch), Response::Fetch(it)) = (request, it) else {
            return;
        };

        // An observer's empty success stands for the error.
        let as_error = copies_kept::is_empty_success(fetch.replica, it).then(|| FetchResponse {
            error: HELD,
            ..it.clone()
        });
        let it = as_error.as_ref().unwrap_or(it);

        if it.error == RaftError::None {
            check_records(node, fetch, it);
            if it.diverging.or(it.snapshot).is_none() {
                self.note_sent(fetch, it.high_watermark);
            }
        }
        let Some(open) = self.open.remove(&ticket) else {
            return;
        };
        // The node may append a waiting batch first, or delete the log before it reads.
        let has_changed = open.end != node.disk.view.end() || it.snapshot.is_some();
        // After a restart, the log begins with a segment, before its oldest snapshot.
        let start = node.disk.start;
        let may_be_deleted = start > Offset::ZERO
            && it
                .snapshot
                .is_some_and(|id| fetch.last_fetched_epoch < id.epoch.0)
            && node.disk.snapshots.iter().all(|id| id.offset != start);
        let is_early = it.error == RaftError::None
            && open.content == Content::Nothing
            && node.leads()
            && open.is_informed
            && open.deadline.is_some_and(|deadline| node.now < deadline)
            && (open.end, open.commit) == (node.disk.view.end(), node.own_commit())
            && !node.facts.voters.is_static();
        invariant!(
            (is_match(open.content, it)
                || may_be_deleted
                || (has_changed && is_match(content(node, fetch), it)))
                && !is_early
                && (it.error != RaftError::None
                    || open
                        .commit
                        .is_none_or(|commit| commit.0 <= it.high_watermark)),
            "node {} answers {fetch:?} with {it:?} instead of {:?}",
            node.key.id,
            open.content
        );
        match open.content {
            Content::Error(_, why) => node.count(why),
            Content::Snapshot => node.count("fetch that needs a snapshot"),
            Content::Diverging(_) => node.count("fetch of a diverged log"),
            Content::Records | Content::Nothing => {}
        }
    }

    fn settled(&mut self, node: &mut Node<'_>) {
        if self.open.is_empty() || !node.is_ready() {
            return;
        }
        let (commit, end) = (node.own_commit(), node.disk.view.end());
        for open in self.open.values_mut() {
            if matches!(open.content, Content::Diverging(_)) && open.end != end {
                (open.content, open.end) = (content(node, &open.fetch), end);
            }
            if open.content == Content::Records {
                continue;
            }
            let is_over = |deadline| self.is_timer && deadline <= node.now;
            let is_voter = node.facts.voters.has_id(open.fetch.replica.id);
            let has_time = open.deadline.is_some_and(|deadline| !is_over(deadline));
            if matches!(open.content, Content::Error(HELD, _)) && has_time && !is_voter {
                continue;
            }
            let is_current = open.is_informed && open.commit == commit;
            let has_stream = self.commits >= STREAM_COMMITS && !is_over(self.gap_at);
            let is_excused = !is_current && has_stream && is_voter;
            if is_excused {
                node.count("excused a voter's wait for the commit during a stream of writes");
            }
            invariant!(
                open.content == Content::Nothing
                    && node.leads()
                    && has_time
                    && (is_current || is_excused)
                    && (open.end == end || !is_voter),
                "node {} lets a fetch of {} wait for {:?}",
                node.key.id,
                open.fetch.replica.id,
                open.content
            );
        }
        self.is_timer = false;
    }
}
