//! The leader's handlers of Fetch (KIP-595) and FetchSnapshot (KIP-630).

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;

use super::LeaderContext;
use super::state::{Leader, Resignation};
use super::waiters::PendingFetch;
use crate::raft::config::RaftConfig;
use crate::raft::extensions::Extensions;
use crate::raft::log::LogComparison;
use crate::raft::loss::ProvenLoss;
use crate::raft::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, LeaderNote,
    RaftError, Response,
};
use crate::raft::output::Output;
use crate::raft::step::Step;
use crate::types::{Epoch, ErrorCode, Instant, NodeId, Offset, OffsetAndEpoch, Ticket};

/// A response has at most this many bytes of records or of a snapshot. It is the size of Kafka's
/// largest metadata batch.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A fetch waits at most this long for new records, whatever its `maxWaitMs`.
const WAIT_MS_MAX: u64 = 10_000;

/// Kafka's message for NOT_LEADER_OR_FOLLOWER.
pub(in crate::raft) const NOT_LEADER_MESSAGE: &str = "For requests intended only for the leader, \
    this error indicates that the broker is not the current leader. For requests intended for any \
    replica, this error indicates that the broker is not a replica of the topic partition.";

/// What the leader has to send for a valid fetch.
enum FetchContent {
    /// The records from the fetch offset on.
    Records,
    /// Nothing, because the replica has all records.
    Nothing,
    /// The last epoch that both logs may share, with its end in the leader's log.
    Diverging(OffsetAndEpoch),
    /// The id of the snapshot that the replica has to fetch first.
    Snapshot(OffsetAndEpoch),
    /// Nothing, because the replica has committed records that the leader lacks.
    Held(ProvenLoss),
}

impl Response {
    /// The size of the fetched records or snapshot bytes in this response.
    pub fn payload_bytes(&self) -> usize {
        match self {
            Self::Fetch(fetch) => fetch.records.len(),
            Self::FetchSnapshot(fetch) => fetch.slice.as_ref().map_or(0, |slice| slice.bytes.len()),
            _ => 0,
        }
    }

    /// The place of the fetched records or snapshot bytes, if this response has one.
    pub fn payload_mut(&mut self) -> Option<&mut Bytes> {
        match self {
            Self::Fetch(fetch) => Some(&mut fetch.records),
            Self::FetchSnapshot(fetch) => fetch.slice.as_mut().map(|slice| &mut slice.bytes),
            _ => None,
        }
    }
}

impl RaftError {
    /// The error for a held replica. A Java voter fetches again after it, without a log line.
    pub(in crate::raft) const HELD: Self = Self::Partition(ErrorCode::BrokerNotAvailable);

    /// The error for a request that expects the leader of `requested_epoch`, from a node that is
    /// not that leader (KIP-595).
    pub(in crate::raft) fn not_leading(requested_epoch: i32, local_epoch: Epoch) -> Self {
        match requested_epoch.cmp(&local_epoch.0) {
            Ordering::Less => Self::Partition(ErrorCode::FencedLeaderEpoch),
            Ordering::Greater => Self::Partition(ErrorCode::UnknownLeaderEpoch),
            Ordering::Equal => Self::NOT_LEADER,
        }
    }
}

impl FetchRequest {
    /// The checks that a node applies to a fetch in any role, in Kafka's order.
    pub(in crate::raft) fn validate(&self, config: &RaftConfig) -> Result<(), RaftError> {
        config.check_cluster(self.cluster_id.as_deref())?;

        let is_valid = self.max_wait_ms >= 0
            && self.fetch_offset >= 0
            && (0..=self.current_leader_epoch).contains(&self.last_fetched_epoch);
        if !is_valid {
            return Err(RaftError::Partition(ErrorCode::InvalidRequest));
        }
        Ok(())
    }
}

impl Leader {
    /// When the stream of writes ends without a further commit; `None` if there is no stream.
    pub(in crate::raft) fn write_stream_end(
        &self,
        extensions: &Extensions,
        now: Instant,
    ) -> Option<Instant> {
        // A leader hands over when a voter fetches from the end of a committed log. A voter that
        // waits for the next records never sends such a fetch, so a wanted handover ends a stream.
        if extensions.wants_handover(now) {
            return None;
        }
        self.write_stream.end(now)
    }
}

impl LeaderContext<'_> {
    /// Responds to a fetch now, or lets it wait for new records (KIP-595).
    pub(in crate::raft) fn handle_fetch(
        &mut self,
        ticket: Ticket,
        listener: Arc<str>,
        request: FetchRequest,
        step: &mut Step,
    ) {
        let now = step.now.instant;
        let cluster_id = request.cluster_id.as_deref();

        // kraftd tracks which process uses the id of a static voter (`identity.rs`).
        if self.config.check_cluster(cluster_id).is_ok()
            && self.check_leads(request.current_leader_epoch).is_ok()
        {
            self.track_directory_claim(request.replica, now);
        }

        let fetch = PendingFetch {
            ticket,
            listener,
            request,
            held_for: None,
        };
        let result = self.process_fetch(&fetch.request, step);
        if let Ok(FetchContent::Held(loss)) = result {
            return self.hold_fetch(fetch, loss, step);
        }
        if matches!(result, Ok(FetchContent::Records | FetchContent::Nothing)) {
            self.state.known_commits.on_fetch(&fetch.request);
        }
        if !matches!(result, Ok(FetchContent::Nothing)) {
            return self.respond_to_fetch(fetch, result, step);
        }

        // The replica has the whole log, so a leader that avoids leading can hand over to it.
        if let Some(successor) = self.willing_successor(&fetch.request, now) {
            self.resign_with(Resignation::Handover(successor), step);
            return self.reject_fetch(fetch, step);
        }

        let Some(deadline) = self.wait_deadline(&fetch.request, now) else {
            return self.respond_to_fetch(fetch, result, step);
        };
        // This fetch may have committed the removal of the leader from the voters.
        if self.has_resigned() {
            return self.reject_fetch(fetch, step);
        }
        if self.state.waiting_fetches.has_room() {
            self.state.waiting_fetches.add(deadline, fetch);
        } else {
            self.respond_to_fetch(fetch, result, step);
        }
    }

    /// Delays the response, or a held broker would fetch hundreds of times a second.
    fn hold_fetch(&mut self, mut fetch: PendingFetch, loss: ProvenLoss, step: &mut Step) {
        fetch.held_for = Some(loss);

        // A voter learns of it at once, because it may have to halt the quorum.
        let is_voter = self.voters.find(fetch.request.replica).is_some();
        let may_wait = !is_voter && self.state.waiting_fetches.has_room();
        match max_wait_deadline(&fetch.request, step.now.instant) {
            Some(deadline) if may_wait => self.state.waiting_fetches.add(deadline, fetch),
            _ => self.respond_to_fetch(fetch, Ok(FetchContent::Held(loss)), step),
        }
    }

    /// Validates a fetch, and compares the replica's log with the leader's. If the replica's log is
    /// a prefix, the fetch acknowledges all records below its offset (KIP-595).
    fn process_fetch(
        &mut self,
        request: &FetchRequest,
        step: &mut Step,
    ) -> Result<FetchContent, RaftError> {
        request.validate(self.config)?;
        self.held.on_fetch(request.replica, step.now.instant);
        if request.current_leader_epoch > self.epoch.0 {
            self.check_fetch_of_later_epoch(request, step.now.instant);
        }
        self.check_leads(request.current_leader_epoch)?;

        // This only writes a log line for the operator.
        if (request.is_log_end_probe() || !self.is_unconfirmed(request.replica))
            && let Some(voter) = self.voters.find(request.replica)
        {
            let progress = &mut self.state.progress;
            progress.log_voter_recovery(voter.key, request, self.log.end(), step.now.instant);
        }

        // kraftd sends nothing to a replica that has committed records which this leader lacks.
        let offset = Offset(request.fetch_offset);
        let comparison = self.log.compare(offset, Epoch(request.last_fetched_epoch));
        if let Some(loss) = self.update_hold(request, comparison, step.now.instant) {
            return Ok(FetchContent::Held(loss));
        }

        match comparison {
            LogComparison::Diverging(end) => Ok(FetchContent::Diverging(end)),
            LogComparison::Snapshot(id) => Ok(FetchContent::Snapshot(id)),
            LogComparison::Prefix => {
                self.record_acknowledgement(request, step);
                if offset < self.log.end() {
                    Ok(FetchContent::Records)
                } else {
                    Ok(FetchContent::Nothing)
                }
            }
        }
    }

    /// Until when a fetch from the log end waits for records; `None` if it gets its response now.
    fn wait_deadline(&self, request: &FetchRequest, now: Instant) -> Option<Instant> {
        let deadline = max_wait_deadline(request, now)?;

        let is_outdated = |offset| self.state.known_commits.is_outdated(request, offset);
        if !self.high_watermark_in_epoch().is_some_and(is_outdated) {
            return Some(deadline);
        }

        // A replica with an old high watermark gets the new one at once (KIP-1166). Only a voter
        // waits during a stream of writes, because the next records will bring it.
        self.voters.find(request.replica)?;
        let stream_end = self.state.write_stream_end(self.extensions, now)?;
        Some(deadline.min(stream_end))
    }

    /// Records that the sender of a valid fetch has all records below its offset. Only a voter's
    /// fetch can advance the high watermark, and counts as contact with the quorum.
    fn record_acknowledgement(&mut self, request: &FetchRequest, step: &mut Step) {
        // A reader without an id is no replica. A request with the leader's own id is invalid, and
        // must not count for the leader's disk. kraftd also ignores a process that has not proven
        // to be the static voter whose id it uses (`identity.rs`).
        let replica = request.replica;
        let is_other_replica = replica.id >= NodeId(0) && replica.id != self.config.node.id;
        if !is_other_replica || self.is_unconfirmed(replica) {
            return;
        }

        let offset = Offset(request.fetch_offset);
        let leader_end = self.log.end();
        let progress = &mut self.state.progress;
        match self.voters.find(replica).map(|voter| voter.key) {
            Some(voter) => {
                progress.on_voter_fetch(step.now, voter, offset, leader_end);
                self.state.on_voter_contact(voter.id, step.now.instant);
                self.advance_high_watermark(step);
            }
            None => {
                progress.on_observer_fetch(step.now, replica, offset, leader_end);
                self.warn_of_replaced_directory(replica);
            }
        }
    }

    fn respond_to_fetch(
        &mut self,
        fetch: PendingFetch,
        result: Result<FetchContent, RaftError>,
        step: &mut Step,
    ) {
        let error = result.as_ref().err().copied().unwrap_or(RaftError::None);
        let mut response = self.response_without_content(&fetch, error, step.now.instant);

        // A replica adopts the high watermark only if its log is a prefix of the leader's.
        if matches!(result, Ok(FetchContent::Records | FetchContent::Nothing)) {
            self.state
                .known_commits
                .on_response(fetch.request.replica.id, response.high_watermark);
        }

        match result {
            // The driver reads the records, and completes the response.
            Ok(FetchContent::Records) => {
                return step.external.push(Output::ServeFetch {
                    ticket: fetch.ticket,
                    response,
                    from: Offset(fetch.request.fetch_offset),
                    until: self.log.end(),
                    max_bytes: response_bytes_max(fetch.request.max_bytes),
                });
            }
            Ok(FetchContent::Diverging(end)) => response.diverging = Some(end),
            Ok(FetchContent::Snapshot(id)) => response.snapshot = Some(id),
            Ok(FetchContent::Held(loss)) => {
                // A broker of Kafka 4.2 to 4.4 spins while its fetches fail (KAFKA-21657), and a
                // success without a high watermark changes nothing. A Java voter gets an error, so
                // that it does not count on a leader that it cannot follow.
                if self.voters.ids().contains(&fetch.request.replica.id) {
                    response.error = RaftError::HELD;
                }
                response.high_watermark = -1;
                response.leader.proven_losses = [loss].into();
            }
            Ok(FetchContent::Nothing) | Err(_) => {}
        }
        step.reply(fetch.ticket, Response::Fetch(response));
    }

    /// Tells the waiting replicas that the high watermark has risen.
    pub(super) fn announce_commit(&mut self, step: &mut Step) {
        let now = step.now.instant;
        self.state.write_stream.on_commit(now);
        let Some(stream_end) = self.state.write_stream_end(self.extensions, now) else {
            return self.complete_waiting_fetches(step);
        };

        // During a stream of writes, a voter learns of the commit with the next records.
        let can_wait = |request: &FetchRequest| {
            request.fetch_offset == self.log.end().0 && self.voters.find(request.replica).is_some()
        };
        let due = self
            .state
            .waiting_fetches
            .take_or_shorten(stream_end, can_wait);
        self.complete_fetches(due, step);
    }

    /// Responds to all waiting fetches, because the log end or the high watermark has changed.
    pub(in crate::raft) fn complete_waiting_fetches(&mut self, step: &mut Step) {
        let fetches = self.state.waiting_fetches.take_all();
        self.complete_fetches(fetches, step);
    }

    /// Sends new records to the waiting voters. Observers cannot use records before their commit,
    /// so they get them with the commit, which halves the number of their responses.
    pub(super) fn complete_fetches_of_voters(&mut self, step: &mut Step) {
        let voters = self.voters.ids();
        let fetches = self.state.waiting_fetches.take_from_replicas(&voters);
        self.complete_fetches(fetches, step);
    }

    fn complete_fetches(&mut self, fetches: Vec<PendingFetch>, step: &mut Step) {
        for fetch in fetches {
            // An old proof must not hold a replica again that has given its copy up meanwhile.
            let result = match fetch.held_for {
                Some(loss) => Ok(FetchContent::Held(loss)),
                None => self.process_fetch(&fetch.request, step),
            };
            self.respond_to_fetch(fetch, result, step);
        }
    }

    /// Sends an empty response to each fetch that has waited for its `maxWaitMs`.
    pub(super) fn expire_waiting_fetches(&mut self, step: &mut Step) {
        for fetch in self.state.waiting_fetches.take_due(step.now.instant) {
            let content = fetch
                .held_for
                .map_or(FetchContent::Nothing, FetchContent::Held);
            self.respond_to_fetch(fetch, Ok(content), step);
        }
    }

    /// Rejects a fetch, because this node has just resigned.
    fn reject_fetch(&mut self, fetch: PendingFetch, step: &mut Step) {
        self.respond_to_fetch(fetch, Err(RaftError::NOT_LEADER), step);
    }

    /// The response to a fetch, without records, diverging epoch and snapshot id.
    fn response_without_content(
        &self,
        fetch: &PendingFetch,
        error: RaftError,
        now: Instant,
    ) -> FetchResponse {
        let high_watermark = match error {
            RaftError::None => self.high_watermark_in_epoch(),
            RaftError::Top(_) | RaftError::Partition(_) => None,
        };
        FetchResponse {
            high_watermark: high_watermark.map_or(-1, |offset| offset.0),
            leader: self.leader_note_for(&fetch.request, now),
            ..FetchResponse::empty(error, self.leader_hint(&fetch.listener), self.log.start())
        }
    }

    /// The tagged field that kraftd adds for voters. Brokers get exactly Kafka's response.
    fn leader_note_for(&self, request: &FetchRequest, now: Instant) -> LeaderNote {
        // A voter fetches without its id during a recovery or a takeover.
        let may_be_voter =
            self.voters.find(request.replica).is_some() || request.replica.id == NodeId::NONE;
        if self.has_resigned() || !may_be_voter {
            return LeaderNote::default();
        }

        LeaderNote {
            wants_to_stay: self.wants_to_stay(now),
            epoch_start_time: self.log.epoch_start_time(Epoch(request.last_fetched_epoch)),
            proven_losses: Arc::clone(self.held.proofs()),
            dormant_nodes: self.held.dormant_nodes(now),
        }
    }

    /// Rejects a request unless this node leads `requested_epoch`, and has not resigned.
    pub(in crate::raft) fn check_leads(&self, requested_epoch: i32) -> Result<(), RaftError> {
        if requested_epoch == self.epoch.0 && !self.has_resigned() {
            Ok(())
        } else {
            Err(RaftError::not_leading(requested_epoch, self.epoch))
        }
    }

    /// Serves a part of a snapshot (KIP-630). The driver reads the bytes, and responds with
    /// POSITION_OUT_OF_RANGE if the position is not inside the file.
    pub(in crate::raft) fn handle_fetch_snapshot(
        &mut self,
        ticket: Ticket,
        listener: &str,
        request: FetchSnapshotRequest,
        step: &mut Step,
    ) {
        let result = self.validate_fetch_snapshot(&request);
        let response = FetchSnapshotResponse {
            error: RaftError::from_result(result),
            hint: self.leader_hint(listener),
            id: request.id,
            slice: None,
        };
        if result.is_err() {
            return step.reply(ticket, Response::FetchSnapshot(response));
        }

        // A voter that downloads a snapshot sends no Fetch, but still follows this leader.
        let now = step.now.instant;
        self.track_directory_claim(request.replica, now);
        if let Some(voter) = self.voters.find(request.replica)
            && !self.is_unconfirmed(request.replica)
        {
            self.state.on_voter_contact(voter.key.id, now);
        }

        step.external.push(Output::ServeSnapshot {
            ticket,
            response,
            position: request.position,
            max_bytes: response_bytes_max(request.max_bytes),
        });
    }

    fn validate_fetch_snapshot(&self, request: &FetchSnapshotRequest) -> Result<(), RaftError> {
        self.config.check_cluster(request.cluster_id.as_deref())?;
        self.check_leads(request.current_leader_epoch)?;

        if self.held.proof_of(request.replica).is_some() {
            return Err(RaftError::HELD);
        }
        if !self.log.has_snapshot(request.id) {
            return Err(RaftError::Partition(ErrorCode::SnapshotNotFound));
        }
        Ok(())
    }
}

/// When the `maxWaitMs` of a fetch ends, within the leader's limit; `None` if it must not wait.
fn max_wait_deadline(request: &FetchRequest, now: Instant) -> Option<Instant> {
    let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0);
    (wait_ms > 0).then(|| now.plus_ms(wait_ms.min(WAIT_MS_MAX)))
}

/// The `maxBytes` of a request, within the leader's limit.
fn response_bytes_max(requested: i32) -> usize {
    let requested = usize::try_from(requested).unwrap_or(0);
    requested.min(RESPONSE_BYTES_MAX)
}
