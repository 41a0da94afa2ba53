//! Requests that only the leader serves: Fetch, FetchSnapshot, DescribeQuorum (KIP-595, KIP-630).

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use super::waiters::Waiter;
use crate::raft::log::Comparison;
use crate::raft::machine::{Raft, Step};
use crate::raft::messages::{
    DescribeQuorumResponse, FetchRequest, FetchResponse, FetchSnapshotRequest,
    FetchSnapshotResponse, LeaderHint, LeaderNote, RaftError, Response,
};
use crate::raft::output::Output;
use crate::raft::roles::Role;
use crate::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch, Ticket};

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

impl Raft {
    /// Responds now, or when there are new records.
    pub(in crate::raft) fn fetch(
        &mut self,
        ticket: Ticket,
        listener: Arc<str>,
        request: FetchRequest,
        step: &mut Step,
    ) {
        if self.check_cluster(request.cluster_id.as_deref()).is_ok()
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
        if matches!(result, Ok(Found::Nothing)) && self.hands_over(&waiter.request, step) {
            return self.reject_fetch(waiter, step);
        }
        if !matches!(result, Ok(Found::Nothing)) || !self.may_wait(&waiter.request) {
            return self.respond_to_fetch(waiter, result, step);
        }
        let wait_ms = u64::try_from(waiter.request.max_wait_ms).unwrap_or(0);
        let deadline = step.now.instant.plus_ms(wait_ms.min(WAIT_MS_MAX));
        let Role::Leader(leader) = &mut self.role else {
            // The fetch committed the removal of this node from the voters.
            return self.reject_fetch(waiter, step);
        };
        if let Err(waiter) = leader.waiters.add(deadline, waiter) {
            self.respond_to_fetch(waiter, Ok(Found::Nothing), step);
        }
    }

    /// Checks in the order of KIP-595. A valid fetch acknowledges all records below its offset.
    fn check_fetch(&mut self, request: &FetchRequest, step: &mut Step) -> Result<Found, RaftError> {
        self.check_cluster(request.cluster_id.as_deref())?;
        let is_valid = request.max_wait_ms >= 0
            && request.fetch_offset >= 0
            && (0..=request.current_leader_epoch).contains(&request.last_fetched_epoch);
        if !is_valid {
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        if request.is_epoch_probe() && !self.recovery.knows_epoch() {
            return Err(RaftError::Partition(ErrorCode::BrokerNotAvailable));
        }
        self.check_leads(request.current_leader_epoch)?;
        if (request.is_end_probe() || !self.is_unconfirmed(request.replica))
            && let Role::Leader(leader) = &mut self.role
            && let Some(voter) = self.voters.find(request.replica)
        {
            leader
                .progress
                .watch_recovery(voter.key, request, self.log.end);
        }
        let offset = Offset(request.fetch_offset);
        match self.log.compare(offset, Epoch(request.last_fetched_epoch)) {
            Comparison::Diverging(end) => {
                self.check_for_loss(request, end.offset, step)?;
                Ok(Found::Diverging(end))
            }
            Comparison::Snapshot(id) => {
                self.check_for_loss(request, self.log.end, step)?;
                Ok(Found::Snapshot(id))
            }
            Comparison::Prefix => {
                self.acknowledge(request, step);
                Ok(match offset < self.log.end {
                    true => Found::Records,
                    false => Found::Nothing,
                })
            }
        }
    }

    /// A replica that does not know the high watermark gets it at once (KIP-1166).
    fn may_wait(&self, request: &FetchRequest) -> bool {
        let known = self.reported_high_watermark();
        let is_outdated = known.is_some_and(|offset| offset.0 > request.high_watermark);
        request.max_wait_ms > 0 && !is_outdated
    }

    fn acknowledge(&mut self, request: &FetchRequest, step: &mut Step) {
        let key = request.replica;
        // A reader without an id is no replica. A request with this node's id is invalid and must
        // not count for this node's disk.
        if key.id < NodeId(0) || key.id == self.config.node.id || self.is_unconfirmed(key) {
            return;
        }
        let (offset, leader_end) = (Offset(request.fetch_offset), self.log.end);
        let voter = self.voters.find(key).map(|node| node.key);
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let progress = &mut leader.progress;
        match voter {
            Some(voter) => {
                progress.voter_fetched(step.now, voter, offset, leader_end);
                leader.contact.fetched(voter.id, step.now.instant);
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
                    until: self.log.end,
                    max_bytes: bytes_max(request.max_bytes),
                });
            }
            Ok(Found::Diverging(end)) => response.diverging = Some(end),
            Ok(Found::Snapshot(id)) => response.snapshot = Some(id),
            Ok(Found::Nothing) | Err(_) => {}
        }
        step.reply(ticket, Response::Fetch(response));
    }

    /// Completes the response of [`Output::ServeFetch`] with the records that the driver read from
    /// `from` on. Without records the replica fetches again.
    pub fn fetch_with(
        &self,
        mut response: FetchResponse,
        from: Offset,
        records: Bytes,
    ) -> Response {
        if records.is_empty() && from < self.log_start() {
            // The records were deleted meanwhile.
            response.log_start = self.log_start();
            response.snapshot = self.newest_snapshot();
        }
        response.records = records;
        Response::Fetch(response)
    }

    /// Replaces the response of [`Output::ServeFetch`] if this node no longer leads: its records
    /// may be truncated and replaced before the driver reads them. It keeps its epoch, because a
    /// newer one may not be durable yet.
    pub fn fetch_cancelled(mut response: FetchResponse) -> Response {
        response.error = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
        response.hint = LeaderHint {
            epoch: response.hint.epoch,
            ..LeaderHint::default()
        };
        response.high_watermark = -1;
        Response::Fetch(response)
    }

    /// The log end or the high watermark has changed.
    pub(in crate::raft) fn complete_waiting_fetches(&mut self, step: &mut Step) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let waiters = leader.waiters.take_all();
        self.complete_fetches(waiters, step);
    }

    /// The log has new records. Observers get them with the commit, before which they cannot use
    /// them: that halves their responses.
    pub(super) fn complete_fetches_of_voters(&mut self, step: &mut Step) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let waiters = leader.waiters.take_of(&self.voters.ids());
        self.complete_fetches(waiters, step);
    }

    fn complete_fetches(&mut self, waiters: Vec<Waiter>, step: &mut Step) {
        for waiter in waiters {
            let result = self.check_fetch(&waiter.request, step);
            self.respond_to_fetch(waiter, result, step);
        }
    }

    /// This node no longer leads.
    pub(super) fn reject_fetch(&self, waiter: Waiter, step: &mut Step) {
        let error = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
        self.respond_to_fetch(waiter, Err(error), step);
    }

    /// The high watermark for other nodes. A new leader does not report it before it has committed
    /// a record of its own epoch: others may know a higher one, and Kafka's nodes stop if it
    /// decreases (KIP-595).
    fn reported_high_watermark(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leader) if !leader.announced => None,
            _ => self.high_watermark,
        }
    }

    pub(in crate::raft) fn fetch_response(
        &self,
        waiter: &Waiter,
        error: RaftError,
    ) -> FetchResponse {
        let high_watermark = match error {
            RaftError::None => self.reported_high_watermark(),
            RaftError::Top(_) | RaftError::Partition(_) => None,
        };
        FetchResponse {
            error,
            hint: self.hint(&waiter.listener),
            high_watermark: high_watermark.map_or(-1, |offset| offset.0),
            log_start: self.log.start,
            diverging: None,
            snapshot: None,
            records: Bytes::new(),
            leader: self.note_for(&waiter.request),
        }
    }

    /// Brokers get exactly Kafka's response. A fetch without an id may be that of a voter.
    fn note_for(&self, request: &FetchRequest) -> LeaderNote {
        let is_voter = self.voters.find(request.replica).is_some();
        if !self.is_leader() || !(is_voter || request.replica.id == NodeId::NONE) {
            return LeaderNote::default();
        }
        let last = Epoch(request.last_fetched_epoch);
        LeaderNote {
            stays: self.wants_to_stay(),
            birth: self.log.births.get(&last).copied(),
        }
    }

    /// Whether this node leads `epoch`, the leader epoch of a request.
    pub(in crate::raft) fn check_leads(&self, epoch: i32) -> Result<(), RaftError> {
        let code = match epoch.cmp(&self.epoch.0) {
            Ordering::Less => ErrorCode::FencedLeaderEpoch,
            Ordering::Greater => ErrorCode::UnknownLeaderEpoch,
            Ordering::Equal if self.is_leader() => return Ok(()),
            Ordering::Equal => ErrorCode::NotLeaderOrFollower,
        };
        Err(RaftError::Partition(code))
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
            && let Role::Leader(leader) = &mut self.role
        {
            leader.contact.fetched(voter.key.id, step.now.instant);
        }
        step.external.push(Output::ServeSnapshot {
            ticket,
            response,
            position: request.position,
            max_bytes: bytes_max(request.max_bytes),
        });
    }

    /// KIP-595, KIP-836, KIP-853.
    pub(in crate::raft) fn describe_quorum(
        &self,
        listener: &str,
        step: &Step,
    ) -> DescribeQuorumResponse {
        let hint = self.hint(listener);
        let high_watermark = self.reported_high_watermark();
        let high_watermark = high_watermark.map_or(-1, |offset| offset.0);
        let Some((voters, observers)) = self.replicas(step.now) else {
            let error = RaftError::Partition(ErrorCode::NotLeaderOrFollower);
            return DescribeQuorumResponse::failed(error, Some(NOT_LEADER.to_owned()), hint);
        };
        let nodes = self.voters.nodes().to_vec();
        DescribeQuorumResponse {
            error: RaftError::None,
            message: None,
            hint,
            high_watermark,
            voters,
            observers,
            nodes,
            own: None,
        }
    }
}

fn bytes_max(requested: i32) -> usize {
    let requested = usize::try_from(requested).unwrap_or(0);
    requested.min(RESPONSE_BYTES_MAX)
}
