//! Appending the leader's decisions. Decisions that are made at the same time, or while the log is
//! being written, share a batch, a copy of the image and a write.

use super::batching::{EncodedRecords, OpenBatch, encode, server_error};
use crate::controller::audit::{Origin, Summary, is_logged};
use crate::node::core::Node;
use crate::node::interface::Effect;
use crate::node::load::replayer::{Elected, NodeImage};
use crate::raft::{Input, Proposal};
use crate::records::VersionedRecord;
use crate::records::batch::BatchBuilder;
use crate::types::features::MetadataVersion;
use crate::types::{ApiError, Epoch, Instant, Now, Offset};

/// A larger batch is proposed at once.
const SHARED_BYTES_MAX: usize = 64 << 10;

/// How long decisions may wait for a write of the log. The other voters can commit them even if
/// this node's disk is slow.
pub(in crate::node) const BATCH_WAIT_MS_MAX: u64 = 5;

impl Node {
    /// The offset of the next record.
    pub fn next_offset(&self) -> Offset {
        let open = self.open_batch.as_ref();
        open.map_or_else(|| self.raft.log_end(), |it| it.builder.next_offset())
    }

    /// The end of the uncommitted records, exclusive: a reply without records waits for it.
    pub(super) fn uncommitted_end(&self) -> Option<Offset> {
        let open = self.open_batch.as_ref();
        open.map(|it| it.builder.next_offset())
            .or_else(|| self.forks.end())
    }

    /// Replays records on the working image and adds them to the open batch. With `atomic`, all of
    /// them go into the same batch. With an `origin`, the records in each batch get an audit line,
    /// and an audit record before them if those are on.
    ///
    /// # Errors
    /// NOT_CONTROLLER if this node loses leadership. UNKNOWN_SERVER_ERROR if a record cannot be
    /// written or replayed; then nothing changes, except that full batches of a decision that is
    /// not atomic stay. (Kafka's controller resigns in these cases.)
    pub(in crate::node) fn append(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        atomic: bool,
        origin: Option<&Origin>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApiError> {
        if records.is_empty() {
            return self.active_epoch().map(drop);
        }
        let level = self.working.image().features().metadata_version();
        let has_audit_records =
            self.settings.has_audit_records && level.is_some_and(MetadataVersion::supports_no_op);
        let recorded = origin.filter(|_| has_audit_records);
        let audit_record = |count| recorded.map(|it| encode(&it.record(count))).transpose();
        // That of a part of the records is not larger.
        let whole = audit_record(records.len())?;
        let encoded = EncodedRecords::new(&records, atomic, whole.as_ref().map(Vec::len))?;
        let (begin, features_end) = (self.next_offset(), self.working.features_end());
        let mut done = 0;
        while done < records.len() {
            let open = self.open_batch.as_ref();
            if open.is_some_and(|it| !it.fits(&encoded, done)) {
                self.propose(now, effects);
            }
            let part = &records[done..done + encoded.count_in_batch(done)];
            let own = match part.len() < records.len() {
                true => audit_record(part.len())?,
                false => None,
            };
            if let Some(value) = own.as_ref().or(whole.as_ref()) {
                self.open_batch(now)?.push(value);
            }
            let (logged, first) = (origin.filter(|_| is_logged()), self.next_offset());
            let line = logged.map(|it| (it, Summary::of(part, self.working.image())));
            for (record, value) in part.iter().zip(encoded.values(done)) {
                let offset = self.open_batch(now)?.push(value);
                let elected = Elected::by(&record.record, offset, self.working.image());
                self.elected.extend(elected);
                if let Err(reason) = self.working.replay_record(&record.record, offset) {
                    self.counters.metadata_errors += 1;
                    tracing::error!("Rejected a decision with an invalid record (bug): {reason}");
                    self.undo(begin, features_end, effects);
                    let text = format!("the request would write an invalid record: {reason}");
                    return Err(server_error(text));
                }
            }
            if let Some((origin, changes)) = line {
                self.audit.add(first, origin, changes);
            }
            done += part.len();
        }
        self.working.end_decision(begin);
        let open = self.open_batch.as_ref();
        if open.is_some_and(|it| it.builder.size() >= SHARED_BYTES_MAX) {
            self.propose(now, effects);
        }
        self.active_epoch().map(drop)
    }

    /// Removes the records from `begin` on from the open batch and the working image.
    ///
    /// The image is rebuilt from the last full batch. A copy before each decision would be slower,
    /// because each decision would then copy the parts that it changes.
    fn undo(&mut self, begin: Offset, features_end: Offset, effects: &mut Vec<Effect>) {
        let Some(open) = self.open_batch.take() else {
            return;
        };
        self.elected.retain(|it| it.offset < begin);
        let mut state = self.forks.newest().unwrap_or(&self.committed).clone();
        match self.rebuild_until(begin, open, &mut state) {
            Ok(kept) => self.open_batch = kept,
            Err(reason) => {
                let reason = format!("Cannot roll back the records of a request: {reason}");
                return self.halt(reason, None, effects);
            }
        }
        if self.open_batch.is_some() {
            state.keep_features_end(features_end);
        }
        self.working = state;
    }

    /// The records of a batch before `begin`, replayed on `state`; `None` if there are none.
    fn rebuild_until(
        &self,
        begin: Offset,
        open: OpenBatch,
        state: &mut NodeImage,
    ) -> Result<Option<OpenBatch>, String> {
        let (since, first) = (open.since, self.raft.log_end());
        if begin <= first {
            return Ok(None);
        }
        let batch = open.builder.build();
        let mut builder = BatchBuilder::data(first, batch.epoch(), since.wall);
        for record in batch.records() {
            let record = record.map_err(|fault| fault.to_string())?;
            if record.offset >= begin {
                break;
            }
            let value = record.value.unwrap_or_default();
            let decoded = VersionedRecord::decode(&value).map_err(|fault| fault.to_string())?;
            state.replay_record(&decoded.record, record.offset)?;
            builder.push(None, Some(&value));
        }
        Ok(Some(OpenBatch { since, builder }))
    }

    /// When the open batch is proposed at the latest.
    pub(in crate::node) fn batch_deadline(&self) -> Instant {
        let open = self.open_batch.as_ref();
        open.map_or(Instant::NEVER, |it| {
            it.since.instant.plus_ms(BATCH_WAIT_MS_MAX)
        })
    }

    /// Call this after the last available event. Proposes the open batch, unless the log is being
    /// written: the next write waits for that one anyway, and further decisions can join the batch.
    pub fn settle(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.raft.is_leader() {
            self.leader_seen(now);
        }
        self.watch_ports(now, effects);
        if self.writes.is_empty() {
            self.propose(now, effects);
        }
    }

    /// Gives the open batch to raft and keeps a copy of the image after it.
    pub(in crate::node) fn propose(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.halted {
            return;
        }
        let Some(open) = self.open_batch.take() else {
            return;
        };
        let batch = open.builder.build();
        let mut state = self.working.clone();
        state.end_own_batch(open.since.wall);
        let (first, end) = (batch.base_offset(), batch.end_offset());
        let epoch = batch.epoch();
        let batches = batch.into_bytes();
        self.forks.push(batches.len(), state, now.instant);
        let proposal = Proposal {
            epoch,
            first,
            end,
            batches,
        };
        self.drive(now, Input::Propose(proposal), effects);
    }

    fn open_batch(&mut self, now: Now) -> Result<&mut OpenBatch, ApiError> {
        let epoch = self.active_epoch()?;
        let first = self.raft.log_end();
        Ok(self.open_batch.get_or_insert_with(|| OpenBatch {
            since: now,
            builder: BatchBuilder::data(first, epoch, now.wall),
        }))
    }

    fn active_epoch(&self) -> Result<Epoch, ApiError> {
        let epoch = self.leading.writing_epoch();
        epoch.ok_or_else(|| self.not_controller())
    }
}
