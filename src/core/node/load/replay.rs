//! From the log to the published image: the check at the start, commits, and the replay of
//! committed batches while this node does not lead.

use bytes::Bytes;

use super::replayer::NodeImage;
use crate::disk::Command;
use crate::image::Image;
use crate::node::core::Node;
use crate::node::disk::{ReadRange, Reading};
use crate::node::interface::Effect;
use crate::node::metadata::Stop;
use crate::types::features::UnsupportedVersion;
use crate::types::{Epoch, Now, Offset, OffsetAndEpoch};

/// Limit of one read of the log for the replay. Its records are replayed in one step.
const REPLAY_BYTES_MAX: usize = 128 << 10;

impl Node {
    /// Checks the first image, and the bootstrap records while the log is empty.
    ///
    /// # Errors
    /// This controller must not start with their `metadata.version`.
    pub fn check_first_image(&self) -> Result<(), UnsupportedVersion> {
        let policy = self.metadata.working().policy();
        policy.check_image(self.metadata.working().image())?;

        if self.raft.log_end() == Offset::ZERO {
            for bootstrap in self.activation.bootstrap() {
                policy.check_record(&bootstrap.record)?;
            }
        }
        Ok(())
    }

    /// The disk has read the next batches for the check at the start.
    pub(in crate::node) fn check_batches(
        &mut self,
        now: Now,
        batches: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        let (check, log_end) = (&mut self.start_check, self.raft.log_end());
        match check.check(batches, log_end, &mut self.disk, effects) {
            Ok(deferred) => {
                for event in deferred {
                    self.process_event(now, event, effects);
                }
            }
            Err((offset, why)) => {
                let reason = format!("A record in the log cannot be replayed: {why}");
                self.halt(reason, Some(offset), effects);
            }
        }
    }

    /// After a start, only the check of the log has replayed the records after the snapshot.
    pub(in crate::node) fn newest_image(&self) -> &Image {
        let committed = self.metadata.committed();
        let checked = self.start_check.image();
        let checked = checked.filter(|checked| checked.end() > committed.end());
        checked.unwrap_or(committed).image()
    }

    pub(in crate::node) fn topics_of_split(&self) -> Option<usize> {
        self.raft
            .conflict()
            .map(|_| self.newest_image().topic_count())
    }

    /// The end of the replayed records. During a long replay, it is ahead of the published image.
    pub fn replayed_end(&self) -> Offset {
        self.metadata.working().end()
    }

    /// All records below `end` are committed.
    pub(in crate::node) fn records_committed(
        &mut self,
        now: Now,
        end: Offset,
        effects: &mut Vec<Effect>,
    ) {
        if !self.metadata.raise_high_watermark(end) {
            return;
        }
        self.audit.commit(end);
        let commit = OffsetAndEpoch {
            offset: end,
            epoch: self.raft.epoch_of(end.prev()),
        };
        effects.push(Effect::Disk(Command::SaveCommit { commit }));
        let Some(writer) = self.leading.writer_mut() else {
            return self.replay_more(now, effects);
        };
        // Control batches do not change the image.
        let mut committed = self.metadata.committed().clone();
        if let Some(fork) = writer.commit(end, now.instant, &mut self.counters.commit_ms) {
            committed = fork.state;
            self.snapshots.add_committed(fork.bytes);
        }
        committed.pass_control_batches(end);
        self.publish(committed, effects);
        self.snapshot_if_due(now, effects);
        self.release_committed_replies(now, end, effects);
        self.register_self(now, effects);
    }

    /// Replays committed batches: from memory as far as possible, then from the disk. It pauses
    /// after a slice of records, so that this node keeps fetching and voting.
    pub(in crate::node) fn replay_more(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.is_replay_paused = false;
        if self.disk.is_reading_for_replay() || self.halted || self.leading.writer().is_some() {
            return;
        }
        let from = self.metadata.working().end();
        let committed = self.metadata.high_watermark();
        if let Some((image, bytes)) = self.start_check.take_committed(committed)
            && self.metadata.skip_to(image)
        {
            self.snapshots.add_committed(bytes);
        }
        let slice_end = self.replayed_end().plus(self.settings.slice as i64);
        while !self.metadata.is_replayed()
            && let Some(batch) = self.disk.batch(self.metadata.working().end())
        {
            if self.replayed_end() >= slice_end {
                self.is_replay_paused = true;
                return;
            }

            let bytes = batch.len();
            match self.metadata.replay_batches(batch) {
                Ok(Stop::NotCommitted) => break,
                Ok(Stop::AtEnd) => self.snapshots.add_committed(bytes),
                Err(fault) => return self.halt_for_record(fault, effects),
            }
        }
        if self.metadata.working().end() > from {
            self.publish_if_complete(now, effects);
        }
        if self.metadata.is_replayed() {
            self.activate_if_ready(now, effects);
        } else if self.disk.batch(self.metadata.working().end()).is_none() {
            let from = self.metadata.working().end();
            let range = ReadRange {
                from,
                until: self.metadata.high_watermark(),
                max_bytes: REPLAY_BYTES_MAX,
            };
            self.disk
                .submit_read(range, Reading::Replay { from }, effects);
        }
    }

    /// Publishes only complete replays: a published image makes the next changes copy its parts.
    fn publish_if_complete(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.metadata.is_replayed() {
            self.publish(self.metadata.working().clone(), effects);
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
        if from != self.metadata.working().end() {
            // The image was reset meanwhile.
            return self.replay_more(now, effects);
        }
        self.snapshots.add_committed(batches.len());
        let result = self.metadata.replay_batches(batches);
        let has_replayed = self.metadata.working().end() > from;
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

    pub(in crate::node) fn publish(&mut self, committed: NodeImage, effects: &mut Vec<Effect>) {
        let (epoch, is_active) = (self.epoch_below(committed.end()), self.leading.is_active());
        let (metadata, counters) = (&mut self.metadata, &mut self.counters);
        effects.push(metadata.publish(committed, epoch, &self.raft, is_active, counters));
    }

    /// Publishes the same image with the current state of the quorum.
    pub(in crate::node) fn publish_again(&mut self, effects: &mut Vec<Effect>) {
        self.publish(self.metadata.committed().clone(), effects);
    }

    /// The image of a leader's snapshot is published before raft learns of the snapshot.
    fn epoch_below(&self, end: Offset) -> Epoch {
        match self.snapshots.stored.snapshots.last() {
            Some(newest) if newest.id.offset == end => newest.id.epoch,
            _ => self.raft.epoch_of(end.prev()),
        }
    }
}
