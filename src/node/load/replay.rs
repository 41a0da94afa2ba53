//! Commits, and the replay of committed batches while this node does not lead.

use bytes::Bytes;

use crate::disk::Command;
use crate::node::core::Node;
use crate::node::interface::{Answer, Effect};
use crate::node::state::{ReadRange, Reading};
use crate::records::batch::Batch;
use crate::types::{Now, Offset, OffsetAndEpoch};

/// Limit of one read of the log for the replay.
const REPLAY_BYTES_MAX: usize = 4 << 20;

/// Why a replay stopped.
enum Stop {
    /// No more batches.
    AtEnd,
    /// Not the whole next batch is committed.
    NotCommitted,
}

impl Node {
    /// All records below `end` are committed.
    pub(in crate::node) fn records_committed(
        &mut self,
        now: Now,
        end: Offset,
        effects: &mut Vec<Effect>,
    ) {
        if end <= self.high_watermark {
            return;
        }
        self.high_watermark = end;
        self.audit.commit(end);
        let commit = OffsetAndEpoch {
            offset: end,
            epoch: self.raft.epoch_of(end.prev()),
        };
        effects.push(Effect::Disk(Command::SaveCommit { commit }));
        if self.leading.writing_epoch().is_none() {
            return self.replay_more(now, effects);
        }
        // Control batches do not change the image.
        let mut committed = self.committed.clone();
        if let Some(fork) = self
            .forks
            .commit(end, now.instant, &mut self.counters.commit_ms)
        {
            committed = fork.state;
            self.snapshots.add_committed(fork.bytes);
        }
        committed.pass_control_batches(end);
        self.publish(committed, effects);
        self.snapshot_if_due(now, effects);
        while let Some((ticket, reply)) = self.deferred.pop(end) {
            let answer = Answer::Controller(reply);
            effects.push(Effect::Reply { ticket, answer });
        }
        self.register_self(now, effects);
    }

    /// Replays committed batches: from memory as far as possible, then from the disk.
    pub(in crate::node) fn replay_more(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let mut readings = self.readings.values();
        let is_reading = readings.any(|reading| matches!(reading, Reading::Replay { .. }));
        if is_reading || self.halted || self.leading.writing_epoch().is_some() {
            return;
        }
        let from = self.working.end();
        self.adopt_checked();
        while self.working.end() < self.high_watermark
            && let Some(batch) = self.tail.batch(self.working.end())
        {
            let bytes = batch.len();
            match self.replay_batches(batch) {
                Ok(Stop::NotCommitted) => break,
                Ok(Stop::AtEnd) => self.snapshots.add_committed(bytes),
                Err(fault) => return self.halt_for_record(fault, effects),
            }
        }
        if self.working.end() > from {
            self.publish_if_complete(now, effects);
        }
        if self.working.end() >= self.high_watermark {
            self.activate_if_ready(now, effects);
        } else if self.tail.batch(self.working.end()).is_none() {
            let from = self.working.end();
            let range = ReadRange {
                from,
                until: self.high_watermark,
                max_bytes: REPLAY_BYTES_MAX,
            };
            self.submit_read(range, Reading::Replay { from }, effects);
        }
    }

    /// Publishes only complete replays: a published image makes the next changes copy its parts.
    fn publish_if_complete(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.working.end() >= self.high_watermark {
            self.publish(self.working.clone(), effects);
            self.snapshot_if_due(now, effects);
            self.register_self(now, effects);
        }
    }

    /// The disk has read batches from `from` on.
    pub(in crate::node) fn replay_read(
        &mut self,
        now: Now,
        from: Offset,
        batches: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        if from != self.working.end() {
            // The image was reset meanwhile.
            return self.replay_more(now, effects);
        }
        self.snapshots.add_committed(batches.len());
        let result = self.replay_batches(batches);
        let has_replayed = self.working.end() > from;
        match result {
            Err(fault) => self.halt_for_record(fault, effects),
            Ok(_) if has_replayed => {
                self.publish_if_complete(now, effects);
                self.replay_more(now, effects);
            }
            Ok(Stop::NotCommitted) => {}
            Ok(Stop::AtEnd) => {
                let reason = format!("The log has no batch at the committed offset {from}");
                self.halt(reason, None, effects);
            }
        }
    }

    fn halt_for_record(&mut self, (offset, why): (Offset, String), effects: &mut Vec<Effect>) {
        let reason = format!("A committed record cannot be replayed: {why}");
        self.halt(reason, Some(offset), effects);
    }

    fn replay_batches(&mut self, mut bytes: Bytes) -> Result<Stop, (Offset, String)> {
        loop {
            let next = Batch::take_from(&mut bytes);
            let next = next.map_err(|fault| (self.working.end(), fault.to_string()))?;
            let Some(batch) = next else {
                return Ok(Stop::AtEnd);
            };
            if batch.last_offset() < self.working.end() {
                continue;
            }
            if batch.last_offset() >= self.high_watermark {
                return Ok(Stop::NotCommitted);
            }
            let elected = self.working.replay_batch(&batch)?;
            self.elected.extend(elected);
        }
    }
}
