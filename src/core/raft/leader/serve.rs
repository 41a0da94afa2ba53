//! Requests that only the leader serves: Fetch and FetchSnapshot (KIP-595, KIP-630).

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use super::AsLeader;
use super::state::Resignation;
use super::waiters::Waiter;
use crate::raft::config::RaftConfig;
use crate::raft::log::Comparison;
use crate::raft::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, LeaderNote,
    RaftError, Response,
};
use crate::raft::output::Output;
use crate::raft::recovery::state::Recovery;
use crate::raft::step::Step;
use crate::types::{Epoch, ErrorCode, Instant, NodeId, Offset, OffsetAndEpoch, Ticket};

/// Limit of the records or snapshot bytes in a response: the size of the largest batch (KIP-595).
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Limit of the time that a fetch waits for new records.
const WAIT_MS_MAX: u64 = 10_000;

/// Kafka's message for NOT_LEADER_OR_FOLLOWER.
pub(in crate::raft) const NOT_LEADER: &str = "For requests intended only for the leader, this \
    error indicates that the broker is not the current leader. For requests intended for any \
    replica, this error indicates that the broker is not a replica of the topic partition.";

/// The content of the response to a valid fetch.
enum Found {
    Records,
    /// The replica has all records.
    Nothing,
    Diverging(OffsetAndEpoch),
    Snapshot(OffsetAndEpoch),
}

impl Response {
    /// The size of the fetched records or snapshot bytes.
    pub fn payload_bytes(&self) -> usize {
        match self {
            Self::Fetch(it) => it.records.len(),
            Self::FetchSnapshot(it) => it.slice.as_ref().map_or(0, |it| it.bytes.len()),
            _ => 0,
        }
    }

    /// Frees the records, or all but the first bytes of a snapshot. The replica fetches again.
    pub fn drop_payload(&mut self, kept_max: usize) {
        match self {
            Self::Fetch(it) => it.records = Bytes::new(),
            Self::FetchSnapshot(FetchSnapshotResponse {
                slice: Some(it), ..
            }) => {
                it.bytes = Bytes::copy_from_slice(&it.bytes[..it.bytes.len().min(kept_max)]);
            }
            _ => {}
        }
    }
}

impl RaftError {
    /// The error of a node in epoch `own` that does not lead the epoch of a request.
    pub(in crate::raft) fn not_leading(requested: i32, own: Epoch) -> Self {
        match requested.cmp(&own.0) {
            Ordering::Less => Self::Partition(ErrorCode::FencedLeaderEpoch),
            Ordering::Greater => Self::Partition(ErrorCode::UnknownLeaderEpoch),
            Ordering::Equal => Self::NOT_LEADER,
        }
    }
}

impl FetchRequest {
    /// The checks of every role, in the order of KIP-595.
    pub(in crate::raft) fn check(
        &self,
        config: &RaftConfig,
        recovery: &Recovery,
    ) -> Result<(), RaftError> {
        config.check_cluster(self.cluster_id.as_deref())?;
        let is_valid = self.max_wait_ms >= 0
            && self.fetch_offset >= 0
            && (0..=self.current_leader_epoch).contains(&self.last_fetched_epoch);
        if !is_valid {
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        if self.is_epoch_probe() && !recovery.knows_epoch() {
            return Err(RaftError::Partition(ErrorCode::BrokerNotAvailable));
        }
        Ok(())
    }
}

impl AsLeader<'_> {
    /// Responds now, or when there are new records.
    pub(in crate::raft) fn fetch(
        &mut self,
        ticket: Ticket,
        listener: Arc<str>,
        request: FetchRequest,
        step: &mut Step,
    ) {
        let cluster_id = request.cluster_id.as_deref();
        if self.config.check_cluster(cluster_id).is_ok()
            && self.check_leads(request.current_leader_epoch).is_ok()
        {
            self.note_fetch(request.replica, step.now.instant);
        }
        let waiter = Waiter {
            ticket,
            listener,
            request,
        };
        let result = self.check_fetch(&waiter.request, step);
        if matches!(result, Ok(Found::Nothing))
            && let Some(successor) = self.willing_successor(&waiter.request, step.now.instant)
        {
            self.resign_with(Resignation::Handover(successor), step);
            return self.reject_fetch(waiter, step);
        }
        let deadline = self.deadline_of(&waiter.request, step.now.instant);
        let Some(deadline) = deadline.filter(|_| matches!(result, Ok(Found::Nothing))) else {
            return self.respond_to_fetch(waiter, result, step);
        };
        if self.has_resigned() {
            // The fetch committed the removal of this node from the voters.
            return self.reject_fetch(waiter, step);
        }
        if let Err(waiter) = self.state.waiters.add(deadline, waiter) {
            self.respond_to_fetch(waiter, Ok(Found::Nothing), step);
        }
    }

    /// A valid fetch acknowledges all records below its offset.
    fn check_fetch(&mut self, request: &FetchRequest, step: &mut Step) -> Result<Found, RaftError> {
        request.check(self.config, self.recovery)?;
        self.check_leads(request.current_leader_epoch)?;
        if (request.is_end_probe() || !self.is_unconfirmed(request.replica))
            && let Some(voter) = self.voters.find(request.replica)
        {
            self.state.progress.watch_recovery(
                voter.key,
                request,
                self.log.end(),
                step.now.instant,
            );
        }
        let offset = Offset(request.fetch_offset);
        match self.log.compare(offset, Epoch(request.last_fetched_epoch)) {
            Comparison::Diverging(end) => {
                self.check_for_loss(request, end.offset);
                Ok(Found::Diverging(end))
            }
            Comparison::Snapshot(id) => {
                self.check_for_loss(request, self.log.end());
                Ok(Found::Snapshot(id))
            }
            Comparison::Prefix => {
                self.acknowledge(request, step);
                Ok(match offset < self.log.end() {
                    true => Found::Records,
                    false => Found::Nothing,
                })
            }
        }
    }

    /// Until when a fetch without records waits. A replica that does not know the high watermark
    /// gets it at once (KIP-1166), except for a voter during a stream of writes.
    fn deadline_of(&self, request: &FetchRequest, now: Instant) -> Option<Instant> {
        let wait_ms = u64::try_from(request.max_wait_ms)
            .ok()
            .filter(|ms| *ms > 0)?;
        let own = now.plus_ms(wait_ms.min(WAIT_MS_MAX));
        let known = self.committed_in_epoch();
        if known.is_none_or(|offset| offset.0 <= request.high_watermark) {
            return Some(own);
        }
        self.voters.find(request.replica)?;
        Some(own.min(self.state.stream.end(self.avoidance, now)?))
    }

    fn acknowledge(&mut self, request: &FetchRequest, step: &mut Step) {
        let key = request.replica;
        // A reader without an id is no replica. A request with this node's id is invalid and must
        // not count for this node's disk.
        if key.id < NodeId(0) || key.id == self.config.node.id || self.is_unconfirmed(key) {
            return;
        }
        let (offset, leader_end) = (Offset(request.fetch_offset), self.log.end());
        let voter = self.voters.find(key).map(|node| node.key);
        let progress = &mut self.state.progress;
        match voter {
            Some(voter) => {
                progress.voter_fetched(step.now, voter, offset, leader_end);
                self.state.contact.fetched(voter.id, step.now.instant);
                self.advance_high_watermark(step);
            }
            None => {
                progress.observer_fetched(step.now, key, offset, leader_end);
                self.log_wiped_voter(key);
            }
        }
    }

    fn respond_to_fetch(&self, waiter: Waiter, result: Result<Found, RaftError>, step: &mut Step) {
        let error = result.as_ref().err().copied().unwrap_or(RaftError::None);
        let mut response = self.fetch_response(&waiter, error);
        let Waiter {
            ticket, request, ..
        } = waiter;
        match result {
            Ok(Found::Records) => {
                return step.external.push(Output::ServeFetch {
                    ticket,
                    response,
                    from: Offset(request.fetch_offset),
                    until: self.log.end(),
                    max_bytes: bytes_max(request.max_bytes),
                });
            }
            Ok(Found::Diverging(end)) => response.diverging = Some(end),
            Ok(Found::Snapshot(id)) => response.snapshot = Some(id),
            Ok(Found::Nothing) | Err(_) => {}
        }
        step.reply(ticket, Response::Fetch(response));
    }

    /// The high watermark has risen.
    pub(super) fn announce_commit(&mut self, step: &mut Step) {
        self.state.stream.note_commit(step.now.instant);
        let Some(end) = self.state.stream.end(self.avoidance, step.now.instant) else {
            return self.complete_waiting_fetches(step);
        };
        let can_wait = |request: &FetchRequest| {
            request.fetch_offset == self.log.end().0 && self.voters.find(request.replica).is_some()
        };
        let others = self.state.waiters.shorten(end, can_wait);
        self.complete_fetches(others, step);
    }

    /// The log end or the high watermark has changed.
    pub(in crate::raft) fn complete_waiting_fetches(&mut self, step: &mut Step) {
        let waiters = self.state.waiters.take_all();
        self.complete_fetches(waiters, step);
    }

    /// The log has new records. Observers get them with the commit, before which they cannot use
    /// them: that halves their responses.
    pub(super) fn complete_fetches_of_voters(&mut self, step: &mut Step) {
        let waiters = self.state.waiters.take_of(&self.voters.ids());
        self.complete_fetches(waiters, step);
    }

    fn complete_fetches(&mut self, waiters: Vec<Waiter>, step: &mut Step) {
        for waiter in waiters {
            let result = self.check_fetch(&waiter.request, step);
            self.respond_to_fetch(waiter, result, step);
        }
    }

    pub(super) fn expire_waiting_fetches(&mut self, step: &mut Step) {
        for waiter in self.state.waiters.take_due(step.now.instant) {
            self.respond_to_fetch(waiter, Ok(Found::Nothing), step);
        }
    }

    /// This node no longer leads.
    fn reject_fetch(&self, waiter: Waiter, step: &mut Step) {
        self.respond_to_fetch(waiter, Err(RaftError::NOT_LEADER), step);
    }

    fn fetch_response(&self, waiter: &Waiter, error: RaftError) -> FetchResponse {
        let high_watermark = match error {
            RaftError::None => self.committed_in_epoch(),
            RaftError::Top(_) | RaftError::Partition(_) => None,
        };
        FetchResponse {
            high_watermark: high_watermark.map_or(-1, |offset| offset.0),
            leader: self.note_for(&waiter.request),
            ..FetchResponse::empty(error, self.hint(&waiter.listener), self.log.start())
        }
    }

    /// Brokers get exactly Kafka's response. A fetch without an id may be that of a voter.
    fn note_for(&self, request: &FetchRequest) -> LeaderNote {
        let is_voter = self.voters.find(request.replica).is_some();
        if self.has_resigned() || !(is_voter || request.replica.id == NodeId::NONE) {
            return LeaderNote::default();
        }
        let last = Epoch(request.last_fetched_epoch);
        LeaderNote {
            wants_to_stay: self.wants_to_stay(),
            epoch_start_time: self.log.birth(last),
        }
    }

    /// Whether this node leads `epoch`, the leader epoch of a request.
    pub(in crate::raft) fn check_leads(&self, epoch: i32) -> Result<(), RaftError> {
        match epoch == self.epoch.0 && !self.has_resigned() {
            true => Ok(()),
            false => Err(RaftError::not_leading(epoch, self.epoch)),
        }
    }

    /// The driver reads the bytes and checks the position.
    pub(in crate::raft) fn fetch_snapshot(
        &mut self,
        ticket: Ticket,
        listener: &str,
        request: FetchSnapshotRequest,
        step: &mut Step,
    ) {
        let result = self
            .config
            .check_cluster(request.cluster_id.as_deref())
            .and_then(|()| self.check_leads(request.current_leader_epoch))
            .and_then(|()| match self.log.has_snapshot(request.id) {
                true => Ok(()),
                false => Err(RaftError::Partition(ErrorCode::SnapshotNotFound)),
            });
        let response = FetchSnapshotResponse {
            error: RaftError::of(result),
            hint: self.hint(listener),
            id: request.id,
            slice: None,
        };
        if result.is_err() {
            return step.reply(ticket, Response::FetchSnapshot(response));
        }
        self.note_fetch(request.replica, step.now.instant);
        if let Some(voter) = self.voters.find(request.replica)
            && !self.is_unconfirmed(request.replica)
        {
            self.state.contact.fetched(voter.key.id, step.now.instant);
        }
        step.external.push(Output::ServeSnapshot {
            ticket,
            response,
            position: request.position,
            max_bytes: bytes_max(request.max_bytes),
        });
    }
}

fn bytes_max(requested: i32) -> usize {
    let requested = usize::try_from(requested).unwrap_or(0);
    requested.min(RESPONSE_BYTES_MAX)
}
