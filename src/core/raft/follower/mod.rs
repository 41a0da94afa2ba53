//! A follower applies its leader's fetch responses to the log: it appends, truncates, and adopts
//! the high watermark (KIP-595, KIP-853).
//!
//! A follower rejects a response that would delete committed records, backs off, and fetches again.
//! Such a response does not restart the fetch timeout, so the voters elect a better leader. The
//! Java controller stops its process instead.

pub(super) mod download;
pub(super) mod rejection;
pub(super) mod state;

use bytes::Bytes;

use self::rejection::Rejection;
use self::state::FetchState;
use super::calls::backoff::BackoffCause;
use super::calls::{CallKind, Calls};
use super::config::RaftConfig;
use super::log::Log;
use super::messages::{FetchResponse, FetchedBatch, PeerRequest};
use super::output::{Peer, PeerName};
use super::roles::{Follower, LeaderLiveness};
use super::step::Step;
use super::voters::Voters;
use crate::types::{Epoch, Offset, OffsetAndEpoch};

/// The parts of a node that the handlers of a follower can read and change. A handler cannot assign
/// a role or an epoch: it returns to its caller that an election is due.
pub(super) struct FollowerContext<'a> {
    pub(super) state: &'a mut Follower,
    pub(super) fetching: &'a mut FetchState,
    pub(super) log: &'a mut Log,
    pub(super) voters: &'a mut Voters,
    pub(super) calls: &'a mut Calls,
    pub(super) config: &'a RaftConfig,
    pub(super) epoch: Epoch,
}

impl FollowerContext<'_> {
    /// Ends the open fetch. Returns whether its response, which has these `batches`, still counts.
    pub(super) fn end_fetch(&mut self, peer: PeerName, batches: &[FetchedBatch]) -> bool {
        // The log must not have changed since the request. Otherwise a second response to the same
        // fetch could truncate newer records.
        if self.fetching.open_fetch != Some((peer, self.log.end_and_epoch())) {
            tracing::debug!(?peer, "Ignored the response to an outdated fetch");
            return false;
        }
        self.fetching.open_fetch = None;

        // With late records of a resigned leader, this node would refuse its vote to a successor
        // that already has its pre-vote.
        batches.is_empty() || self.state.leader_liveness != LeaderLiveness::Resigned
    }

    /// Truncates the log, begins a snapshot download or appends, as the leader's response demands.
    pub(super) fn replicate(
        &mut self,
        peer: PeerName,
        response: &FetchResponse,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        // A leader that is short of memory leaves out the records that this node lacks.
        let continues_log = response.diverging.is_none() && response.snapshot.is_none();
        let are_records_withheld =
            continues_log && batches.is_empty() && response.high_watermark > self.log.end().0;

        match (response.diverging, response.snapshot) {
            (Some(leader_end), _) => self.truncate_diverging(leader_end, step)?,
            (None, Some(id)) => self.begin_download(id)?,
            (None, None) => self.append_fetched(response.high_watermark, batches, step)?,
        }

        // An immediate fetch would only get the same response again.
        let is_download_blocked = response.snapshot.is_some() && self.is_download_backing_off(step);
        if are_records_withheld || is_download_blocked {
            self.back_off(peer, step);
        } else if continues_log {
            self.calls.reset_observer_backoff(peer);
        }
        Ok(())
    }

    /// Whether this observer backs off from the leader. Meanwhile it can reach the same node as a
    /// bootstrap server, which offers the snapshot again.
    fn is_download_backing_off(&self, step: &Step) -> bool {
        let is_backing_off =
            |leader: Peer| self.calls.is_backing_off(leader.name, step.now.instant);
        self.config.only_observes() && self.leader_peer().is_some_and(is_backing_off)
    }

    /// Logs why this node rejects a response of the leader, and backs off.
    pub(super) fn reject_response(&mut self, peer: PeerName, why: Rejection, step: &Step) {
        self.fetching.rejected_responses += 1;
        let previous = self.fetching.last_rejection.replace((peer, why));
        let is_repeated = previous.is_some_and(|(previous_peer, _)| previous_peer == peer);

        // The names of these variables are the fields of the log line.
        let count = self.fetching.rejected_responses;
        let epoch = self.epoch.0;
        let log_end = self.log.end().0;
        let high_watermark = self.log.high_watermark().map(|offset| offset.0);

        match why.advice(is_repeated) {
            // The rejection may repeat for as long as this leader leads.
            _ if !count.is_power_of_two() => {}
            Some(advice) => tracing::error!(
                %peer,
                epoch,
                log_end,
                high_watermark,
                count,
                "Rejected a response of the leader: {why}; {advice}"
            ),
            None => tracing::warn!(
                %peer,
                epoch,
                log_end,
                high_watermark,
                count,
                "Rejected a response of the leader, will fetch again: {why}"
            ),
        }

        self.calls
            .back_off_after(BackoffCause::Lasting, peer, self.config, step);
    }

    /// Truncates the records that the leader does not have (KIP-595). `leader_end` is the diverging
    /// epoch of the response, with its end offset in the leader's log.
    fn truncate_diverging(
        &mut self,
        leader_end: OffsetAndEpoch,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let end = self.log.truncation_point(leader_end);
        if end >= self.log.end() {
            return Err(Rejection::DifferentLog(
                "it has a different log, but does not report where the logs diverge",
            ));
        }
        if end < self.log.truncation_floor() {
            return Err(Rejection::LostCommitted(
                "it would truncate committed records",
            ));
        }

        tracing::warn!(
            from = self.log.end().0,
            to = end.0,
            leader_epoch = leader_end.epoch.0,
            "Truncating the log: it diverges from the leader's log"
        );
        self.log.truncate(end, self.voters, step);
        Ok(())
    }

    /// Appends the valid batches, and adopts the leader's high watermark as far as the local log
    /// reaches (KIP-595). As in Kafka, a response without batches is valid even if the local log
    /// lacks committed records.
    fn append_fetched(
        &mut self,
        leader_high_watermark: i64,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let old_end = self.log.end();
        let result = self.append_batches(batches, step);

        // All records of a snapshot are committed, even if a new leader does not know that yet.
        let reported = Offset(leader_high_watermark);
        let committed = reported.max(self.log.snapshot_end().unwrap_or(reported));
        let committed = committed.min(self.log.end());
        if reported >= Offset::ZERO && self.log.high_watermark() < Some(committed) {
            self.log.commit(committed, step);
        }

        // A response whose first batches were valid has still made progress.
        match result {
            Err(why) if self.log.end() > old_end => {
                tracing::warn!(log_end = self.log.end().0, "Dropped fetched batches: {why}");
                Ok(())
            }
            result => result,
        }
    }

    /// Appends batches up to the first invalid one, with one write for each epoch.
    fn append_batches(
        &mut self,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let mut unwritten: Vec<Bytes> = Vec::new();
        let mut end = self.log.end();
        let mut epoch = self.log.last_epoch();
        let mut result = Ok(());

        for batch in batches {
            result = check_batch(&batch, end, epoch, self.epoch);
            if result.is_err() {
                break;
            }
            if batch.epoch != epoch {
                self.write_batches(end, epoch, std::mem::take(&mut unwritten), step);
                epoch = batch.epoch;
            }

            // A voter set takes effect when it is appended, not when it is committed (KIP-853).
            for (offset, record) in batch.control {
                self.log.on_control_record(epoch, batch.time, &record);
                self.voters.apply(offset, record);
            }
            end = batch.end;
            unwritten.push(batch.bytes);
        }

        self.write_batches(end, epoch, unwritten, step);
        result
    }

    /// Appends batches of `epoch` in one write, after which the log ends at `end`.
    fn write_batches(&mut self, end: Offset, epoch: Epoch, batches: Vec<Bytes>, step: &mut Step) {
        if !batches.is_empty() {
            self.log.append(epoch, end, concatenate(batches), step);
        }
    }

    pub(super) fn leader_peer(&self) -> Option<Peer> {
        self.voters.leader_peer(self.config, self.state)
    }

    /// Sends a request to `peer`. The caller has checked that it can get one.
    pub(super) fn send(
        &mut self,
        peer: Peer,
        kind: CallKind,
        request: PeerRequest,
        step: &mut Step,
    ) {
        self.calls
            .send(peer, kind, request, self.config, self.voters, step);
    }

    /// Backs off from `peer`, because its response was of no use for now.
    pub(super) fn back_off(&mut self, peer: PeerName, step: &Step) {
        self.calls
            .back_off_after(BackoffCause::Transient, peer, self.config, step);
    }
}

/// Checks that a batch can follow a log that ends at `end` with a record of `last_epoch`.
fn check_batch(
    batch: &FetchedBatch,
    end: Offset,
    last_epoch: Epoch,
    current_epoch: Epoch,
) -> Result<(), Rejection> {
    let why = if batch.first != end {
        "a batch does not begin at the log end"
    } else if batch.end <= batch.first {
        "a batch is empty"
    } else if batch.epoch < last_epoch {
        "a batch has an older epoch than the log"
    } else if batch.epoch > current_epoch {
        "a batch has an epoch above the current one"
    } else {
        return Ok(());
    };
    Err(Rejection::InvalidResponse(why))
}

/// Joins batches into one buffer. A single batch, which is the usual case, is not copied.
fn concatenate(mut batches: Vec<Bytes>) -> Bytes {
    if batches.len() == 1
        && let Some(only) = batches.pop()
    {
        return only;
    }

    batches.concat().into()
}
