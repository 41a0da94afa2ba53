//! Replication from the leader: fetch, append, truncate (KIP-595, KIP-853).
//!
//! A fetch acknowledges all records below its offset, so it is sent only while no write of the log
//! is open. A response counts only if the log has not changed since the request: a second response
//! to the same fetch must not truncate newer records.
//!
//! A follower rejects responses that would delete committed records, backs off and fetches again.
//! They do not reset the fetch timeout, so the voters elect a better leader. (Kafka's controller
//! stops its process instead.)

mod download;
pub(super) mod rejection;
pub(super) mod state;

use bytes::{Bytes, BytesMut};

use self::rejection::Rejection;
use self::state::Fetching;
use super::calls::backoff::Setback;
use super::calls::{CallKind, Calls};
use super::config::RaftConfig;
use super::log::Log;
use super::messages::{FetchResponse, FetchedBatch, PeerRequest};
use super::output::{Peer, PeerName};
use super::roles::{Follower, LeaderState};
use super::step::Step;
use super::voters::Voters;
use crate::types::{Epoch, Offset, OffsetAndEpoch};

/// The parts of a node that the rules of a follower can read and change. A rule cannot assign a
/// role or an epoch: it returns that an election is due.
pub(super) struct AsFollower<'a> {
    pub(super) state: &'a mut Follower,
    pub(super) fetching: &'a mut Fetching,
    pub(super) log: &'a mut Log,
    pub(super) voters: &'a mut Voters,
    pub(super) calls: &'a mut Calls,
    pub(super) config: &'a RaftConfig,
    pub(super) epoch: Epoch,
}

impl AsFollower<'_> {
    /// Returns whether the leader's response to a fetch still counts.
    pub(super) fn end_fetch(&mut self, peer: PeerName, batches: &[FetchedBatch]) -> bool {
        if self.fetching.sent != Some((peer, self.log.tip())) {
            tracing::debug!(?peer, "Ignored the response to an outdated fetch");
            return false;
        }
        self.fetching.sent = None;
        // With late records, this node would refuse its vote to a successor that has its pre-vote.
        batches.is_empty() || self.state.leader_state != LeaderState::Resigned
    }

    /// Appends, truncates or begins a download, as the leader's response demands.
    pub(super) fn replicate(
        &mut self,
        peer: PeerName,
        response: &FetchResponse,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let is_plain = response.diverging.is_none() && response.snapshot.is_none();
        // The leader has no memory for the records now.
        let lacks_records =
            is_plain && batches.is_empty() && response.high_watermark > self.log.end().0;
        match (response.diverging, response.snapshot) {
            (Some(end), _) => self.truncate_diverging(end, step)?,
            (None, Some(id)) => self.snapshot_offered(id)?,
            (None, None) => self.append_fetched(response.high_watermark, batches, step)?,
        }
        if lacks_records || (response.snapshot.is_some() && self.is_download_paused(step)) {
            self.back_off(peer, step);
        } else if is_plain {
            self.calls.reset_pause(peer);
        }
        Ok(())
    }

    /// While an observer backs off from the leader, the same node may offer it the snapshot again
    /// as a bootstrap server.
    fn is_download_paused(&self, step: &Step) -> bool {
        let leader = self.leader_peer().filter(|_| self.config.only_observes());
        leader.is_some_and(|it| self.calls.is_backing_off(it.name, step.now.instant))
    }

    pub(super) fn reject(&mut self, peer: PeerName, why: Rejection, step: &Step) {
        self.fetching.rejected += 1;
        let last = self.fetching.last_rejection.replace((peer, why));
        let again = last.is_some_and(|(other, _)| other == peer);
        let (count, epoch) = (self.fetching.rejected, self.epoch.0);
        let log_end = self.log.end().0;
        let high_watermark = self.log.high_watermark().map(|offset| offset.0);
        match why.advice(again) {
            // It may repeat for as long as this leader leads.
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
            .back_off_after(Setback::Lasting, peer, self.config, step);
    }

    /// The leader's log diverges after `theirs`.
    fn truncate_diverging(
        &mut self,
        theirs: OffsetAndEpoch,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let end = self.log.truncation_point(theirs);
        if end >= self.log.end() {
            return Err(Rejection::DifferentLog(
                "it has a different log, but does not report where the logs diverge",
            ));
        }
        if end < self.log.committed_floor() {
            return Err(Rejection::LostCommitted(
                "it would truncate committed records",
            ));
        }
        tracing::warn!(
            from = self.log.end().0,
            to = end.0,
            leader_epoch = theirs.epoch.0,
            "Truncating the log: it diverges from the leader's log"
        );
        self.log.truncate(end, self.voters, step);
        Ok(())
    }

    /// Appends the valid batches and adopts the high watermark. A response without batches is valid
    /// even if the log lacks committed records, like in Kafka.
    fn append_fetched(
        &mut self,
        high_watermark: i64,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let old_end = self.log.end();
        let result = self.append_batches(batches, step);
        let reported = Offset(high_watermark);
        // All records of a snapshot are committed, even if a new leader does not know that yet.
        let committed = reported.max(self.log.snapshot_end().unwrap_or(reported));
        let committed = committed.min(self.log.end());
        if reported >= Offset::ZERO && self.log.high_watermark() < Some(committed) {
            self.log.commit(committed, step);
        }
        let is_useless = self.log.end() == old_end;
        match result {
            Err(why) if is_useless => Err(why),
            Err(why) => {
                tracing::warn!(log_end = self.log.end().0, "Dropped fetched batches: {why}");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    /// Writes the batches of each epoch together.
    fn append_batches(
        &mut self,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let mut group: Vec<Bytes> = Vec::new();
        let mut end = self.log.end();
        let mut epoch = self.log.last_epoch();
        let mut result = Ok(());
        for batch in batches {
            result = check_batch(&batch, end, epoch, self.epoch);
            if result.is_err() {
                break;
            }
            if batch.epoch != epoch {
                self.append_group(end, epoch, &mut group, step);
                epoch = batch.epoch;
            }
            for (offset, record) in batch.control {
                self.log.note_control(epoch, batch.time, &record);
                self.voters.apply(offset, record);
            }
            end = batch.end;
            group.push(batch.bytes);
        }
        self.append_group(end, epoch, &mut group, step);
        result
    }

    fn append_group(&mut self, end: Offset, epoch: Epoch, group: &mut Vec<Bytes>, step: &mut Step) {
        if !group.is_empty() {
            self.log
                .append(epoch, end, join(std::mem::take(group)), step);
        }
    }

    pub(super) fn leader_peer(&self) -> Option<Peer> {
        self.voters.leader_peer(self.config, self.state)
    }

    /// Sends a request to `peer`, which is free.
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

    /// Sends no request to a node for a while, because its response did not help.
    pub(super) fn back_off(&mut self, peer: PeerName, step: &Step) {
        self.calls
            .back_off_after(Setback::Transient, peer, self.config, step);
    }
}

/// Whether a batch can follow a log that ends at `end` with a record of `last_epoch`.
fn check_batch(
    batch: &FetchedBatch,
    end: Offset,
    last_epoch: Epoch,
    current: Epoch,
) -> Result<(), Rejection> {
    let why = if batch.first != end {
        "a batch does not begin at the log end"
    } else if batch.end <= batch.first {
        "a batch is empty"
    } else if batch.epoch < last_epoch {
        "a batch has an older epoch than the log"
    } else if batch.epoch > current {
        "a batch has an epoch above the current one"
    } else {
        return Ok(());
    };
    Err(Rejection::InvalidResponse(why))
}

fn join(mut batches: Vec<Bytes>) -> Bytes {
    if batches.len() == 1
        && let Some(only) = batches.pop()
    {
        return only;
    }
    let mut all = BytesMut::with_capacity(batches.iter().map(Bytes::len).sum());
    batches
        .iter()
        .for_each(|batch| all.extend_from_slice(batch));
    all.freeze()
}
