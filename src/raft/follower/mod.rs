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
use super::calls::backoff::Setback;
use super::calls::{Call, CallKind};
use super::machine::{Raft, Step};
use super::messages::{FetchRequest, FetchResponse, FetchedBatch, Request};
use super::output::{Peer, PeerName, Write};
use super::roles::Role;
use crate::types::{Epoch, Instant, Offset, OffsetAndEpoch};

impl Raft {
    /// Fetches from the leader. During its backoff, another node may know a newer leader.
    pub(super) fn fetch_next(&mut self, step: &mut Step) {
        let now = step.now.instant;
        match self.leader_peer() {
            Some(leader) if !self.calls.is_backing_off(leader.name, now) => {
                let is_ready = self.calls.is_free(leader.name, now) && self.is_log_durable();
                if is_ready && !self.fetch_snapshot_part(&leader, step) {
                    self.send_fetch(leader, step);
                }
            }
            _ => self.find_leader(step),
        }
    }

    /// Sends a fetch to a random voter or bootstrap server, whose response names the leader.
    pub(super) fn find_leader(&mut self, step: &mut Step) {
        let is_fetch = |kind| matches!(kind, CallKind::Fetch | CallKind::FetchSnapshot(..));
        if self.calls.any(is_fetch) || !self.is_log_durable() {
            return;
        }
        let now = step.now.instant;
        let mut peers = self.bootstrap_peers();
        peers.extend(self.other_voters().into_iter().map(|(_, peer)| peer));
        peers.retain(|peer| self.calls.is_free(peer.name, now));
        let picked = self.rng.below(peers.len() as u64) as usize;
        if picked < peers.len() {
            self.send_fetch(peers.swap_remove(picked), step);
        }
    }

    /// The bootstrap servers other than this node.
    pub(super) fn bootstrap_peers(&self) -> Vec<Peer> {
        let own = &self.config.endpoints;
        let servers = self.config.bootstrap.iter().enumerate();
        servers
            .filter(|(_, (host, port))| !own.iter().any(|(_, h, p)| h == host && p == port))
            .map(|(at, (host, port))| Peer {
                name: PeerName::Bootstrap(at),
                host: host.clone(),
                port: *port,
            })
            .collect()
    }

    /// The leader, if this node follows it and knows its endpoint.
    pub fn leader_peer(&self) -> Option<Peer> {
        let Role::Follower(role) = &self.role else {
            return None;
        };
        self.peer_at(role.leader, &role.endpoints)
            .or_else(|| self.peer_at(role.leader, self.voters.endpoints(role.leader)))
    }

    pub(super) fn is_log_durable(&self) -> bool {
        self.writes.is_log_durable() && self.log.durable_end == self.log.end
    }

    fn send_fetch(&mut self, peer: Peer, step: &mut Step) {
        let tip = self.log.tip();
        let wait_ms = self.fetch_wait_ms();
        // After a restart, only the stored commit offset proves a loss to the leader.
        let committed = match self.fetching.last_rejection {
            Some((_, Rejection::LostCommitted(_))) => Some(self.committed_floor()),
            _ => self.high_watermark,
        };
        let (configured, target_ms) = (self.config.fetch_bytes_max, self.part_target_ms());
        let bytes_max = (self.fetching.fetch_size).request(step.now.instant, configured, target_ms);
        let request = Request::Fetch(FetchRequest {
            cluster_id: self.cluster_id(),
            replica: self.replica_key(),
            current_leader_epoch: self.epoch.0,
            fetch_offset: tip.offset.0,
            last_fetched_epoch: tip.epoch.0,
            high_watermark: committed.map_or(-1, |offset| offset.0),
            max_wait_ms: wait_ms.into(),
            max_bytes: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            is_reluctant: self.avoids_leading() || self.loss().is_some(),
        });
        self.fetching.sent = Some((peer.name, tip));
        let name = peer.name;
        self.send(peer, CallKind::Fetch, request.into(), step);
        self.fetch_sent(name, wait_ms, step.now.instant);
    }

    pub(super) fn fetch_received(
        &mut self,
        call: Call,
        response: &FetchResponse,
        batches: Vec<FetchedBatch>,
        step: &mut Step,
    ) {
        let (now, target_ms) = (step.now.instant, self.part_target_ms());
        let bytes = batches.iter().map(|it| it.bytes.len()).sum();
        self.fetching.fetch_size.received(bytes, now, target_ms);
        if !self.accept_leader_response(call, response.error, &response.hint, step) {
            return;
        }
        if self.fetching.sent != Some((call.peer, self.log.tip())) {
            tracing::debug!(peer = ?call.peer, "Ignored the response to an outdated fetch");
            return;
        }
        self.fetching.sent = None;
        // With late records, this node would refuse its vote to a successor that has its pre-vote.
        if !batches.is_empty() && self.role.follows_resigned_leader() {
            return;
        }
        let is_plain = response.diverging.is_none() && response.snapshot.is_none();
        let lacks_records =
            is_plain && batches.is_empty() && response.high_watermark > self.log.end.0;
        let result = self.check_history(response).and_then(|()| {
            match (response.diverging, response.snapshot) {
                (Some(end), _) => self.truncate_diverging(end, step),
                (None, Some(id)) => self.snapshot_offered(id),
                (None, None) => self.append_fetched(response.high_watermark, batches, step),
            }
        });
        match result {
            Ok(()) => {
                // The leader has no memory for the records now.
                if lacks_records || (response.snapshot.is_some() && self.is_download_paused(step)) {
                    self.back_off(call.peer, step);
                } else if is_plain {
                    self.calls.reset_pause(call.peer);
                }
                self.leader_responded(step);
                self.continue_takeover(response, step);
            }
            Err(why) => {
                self.check_rejection(why, response, step);
                if !self.is_frozen() {
                    self.reject(call.peer, why, step);
                }
            }
        }
    }

    /// While an observer backs off from the leader, the same node may offer it the snapshot again
    /// as a bootstrap server.
    fn is_download_paused(&self, step: &Step) -> bool {
        let leader = self.leader_peer().filter(|_| self.only_observes());
        leader.is_some_and(|it| self.calls.is_backing_off(it.name, step.now.instant))
    }

    /// The leader sent a usable response: resets the fetch timeout.
    pub(super) fn leader_responded(&mut self, step: &mut Step) {
        self.recovery.leader_seen = Some(step.now.instant);
        let deadline = self.fetch_deadline(step.now.instant);
        if let Role::Follower(role) = &mut self.role {
            role.leader_responded(deadline);
        }
    }

    /// The leader had no fetch to respond to until now.
    pub(super) fn restart_fetch_timeout(&mut self, now: Instant) {
        let deadline = self.fetch_deadline(now);
        if let Role::Follower(role) = &mut self.role {
            role.deadline = deadline;
        }
    }

    /// The time that the transfer of one response should take at most.
    fn part_target_ms(&self) -> u64 {
        let config = &self.config;
        config.fetch_timeout_ms.min(config.request_timeout_ms) / 2
    }

    pub(super) fn reject(&mut self, peer: PeerName, why: Rejection, step: &Step) {
        self.fetching.rejected += 1;
        let last = self.fetching.last_rejection.replace((peer, why));
        let again = last.is_some_and(|(other, _)| other == peer);
        let (count, epoch) = (self.fetching.rejected, self.epoch.0);
        let log_end = self.log.end.0;
        let high_watermark = self.high_watermark.map(|offset| offset.0);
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
        self.back_off_after(Setback::Lasting, peer, step);
    }

    /// All records below it are known to be committed and must not be truncated.
    pub(super) fn committed_floor(&self) -> Offset {
        let stored = self.stored_high_watermark;
        let known = self.high_watermark.max(stored).max(self.log.snapshot_end());
        known.unwrap_or(Offset::ZERO).max(self.log.start)
    }

    /// The leader's log diverges after `theirs`.
    fn truncate_diverging(
        &mut self,
        theirs: OffsetAndEpoch,
        step: &mut Step,
    ) -> Result<(), Rejection> {
        let end = self.log.truncation_point(theirs);
        if end >= self.log.end {
            return Err(Rejection::DifferentLog(
                "it has a different log, but does not report where the logs diverge",
            ));
        }
        if end < self.committed_floor() {
            return Err(Rejection::LostCommitted(
                "it would truncate committed records",
            ));
        }
        tracing::warn!(
            from = self.log.end.0,
            to = end.0,
            leader_epoch = theirs.epoch.0,
            "Truncating the log: it diverges from the leader's log"
        );
        self.log.truncate(end);
        self.voters.truncate(end);
        self.writes.truncate(end);
        self.cut(Write::Truncate { end }, step);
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
        let old_end = self.log.end;
        let result = self.append_batches(batches, step);
        let reported = Offset(high_watermark);
        // All records of a snapshot are committed, even if a new leader does not know that yet.
        let committed = reported.max(self.log.snapshot_end().unwrap_or(reported));
        let committed = committed.min(self.log.end);
        if reported >= Offset::ZERO && self.high_watermark < Some(committed) {
            self.commit(committed, step);
        }
        let is_useless = self.log.end == old_end;
        match result {
            Err(why) if is_useless => Err(why),
            Err(why) => {
                tracing::warn!(log_end = self.log.end.0, "Dropped fetched batches: {why}");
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
        let mut first = self.log.end;
        let mut end = first;
        let mut epoch = self.log.last_epoch();
        let mut result = Ok(());
        for batch in batches {
            result = check_batch(&batch, end, epoch, self.epoch);
            if result.is_err() {
                break;
            }
            if batch.epoch != epoch {
                self.append_group(first, end, epoch, &mut group, step);
                (first, epoch) = (end, batch.epoch);
            }
            for (offset, record) in batch.control {
                self.log.note_control(epoch, batch.time, &record);
                self.voters.apply(offset, record);
            }
            end = batch.end;
            group.push(batch.bytes);
        }
        self.append_group(first, end, epoch, &mut group, step);
        result
    }

    fn append_group(
        &mut self,
        first: Offset,
        end: Offset,
        epoch: Epoch,
        group: &mut Vec<Bytes>,
        step: &mut Step,
    ) {
        if group.is_empty() {
            return;
        }
        self.log.epochs.begin(epoch, first);
        let write = Write::Append {
            first,
            end,
            epoch,
            batches: join(std::mem::take(group)),
        };
        self.append(end, write, step);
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
