//! How the log becomes the published image: the startup check of the log, the handling of commits,
//! and the replay of committed batches while this node does not lead.

use bytes::Bytes;

use super::replayer::NodeImage;
use crate::disk::Command;
use crate::image::Image;
use crate::node::core::Node;
use crate::node::disk::{ReadPurpose, ReadRange};
use crate::node::interface::Effect;
use crate::node::metadata::ReplayStop;
use crate::types::features::UnsupportedVersion;
use crate::types::{Epoch, Now, Offset, OffsetAndEpoch};

/// The size limit of one read of the log for the replay. It is small because the node handles no
/// other event while it replays the records of a read.
const REPLAY_BYTES_MAX: usize = 128 << 10;

impl Node {
    /// Checks the initial image, and also the bootstrap records if the log is empty.
    ///
    /// # Errors
    /// Fails if this controller does not support their `metadata.version`. It must then not start.
    pub fn check_initial_image(&self) -> Result<(), UnsupportedVersion> {
        let policy = self.metadata.working().policy();
        policy.check_image(self.metadata.working().image())?;

        if self.raft.log_end() == Offset::ZERO {
            for bootstrap_record in &self.activation.bootstrap_records {
                policy.check_record(&bootstrap_record.record)?;
            }
        }
        Ok(())
    }

    /// Continues the startup check of the log with the batches that the disk has read. After the
    /// last batches, handles the events that were deferred during the check.
    pub(in crate::node) fn continue_start_check(
        &mut self,
        now: Now,
        batches: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        let log_end = self.raft.log_end();
        match self
            .start_check
            .check_batches(batches, log_end, &mut self.disk, effects)
        {
            Ok(deferred_events) => {
                for event in deferred_events {
                    self.process_event(now, event, effects);
                }
            }
            Err((offset, why)) => {
                let reason = format!("A record in the log cannot be replayed: {why}");
                self.halt(reason, Some(offset), effects);
            }
        }
    }

    /// The committed image, or the image from the startup check of the log if that ends later.
    /// Right after a start, only the check has replayed the records that follow the snapshot.
    pub(in crate::node) fn newest_image(&self) -> &Image {
        let committed = self.metadata.committed();
        let checked_image = self.start_check.image();
        let checked_image =
            checked_image.filter(|checked_image| checked_image.end() > committed.end());
        checked_image.unwrap_or(committed).image()
    }

    /// The number of topics in the local log, while this node knows of conflicting metadata logs.
    pub(in crate::node) fn conflict_topic_count(&self) -> Option<usize> {
        self.raft
            .conflict()
            .map(|_| self.newest_image().topic_count())
    }

    /// The end offset of the replayed records. During a long replay, it is ahead of the published
    /// image.
    pub fn replayed_end(&self) -> Offset {
        self.metadata.working().end()
    }

    /// Handles the commit of all records below `end`: publishes them, and releases the replies that
    /// waited for them.
    pub(in crate::node) fn handle_commit(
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

        // Only a node with a writer replays records before their commit. Any other node replays
        // them now.
        let Some(writer) = self.leader_stage.writer_mut() else {
            return self.continue_replay(now, effects);
        };

        // The leader has saved a copy of the image for each of its metadata batches. Control
        // batches have no copy, because they do not change the image.
        let mut committed_image = self.metadata.committed().clone();
        let latency_ms = &mut self.counters.commit_ms;
        if let Some(fork) = writer.forks.commit(end, now.instant, latency_ms) {
            committed_image = fork.image;
            self.snapshots.add_committed_bytes(fork.bytes);
        }
        committed_image.skip_control_batches(end);

        self.publish(committed_image, effects);
        self.snapshot_if_due(now, effects);
        self.release_committed_replies(now, end, effects);
        self.register_self(now, effects);
    }

    /// Replays committed batches: from memory as far as possible, then from the disk. After about
    /// `changes_per_step` records from memory it pauses until the next wake-up, so that this node
    /// keeps fetching and voting.
    pub(in crate::node) fn continue_replay(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.is_replay_paused = false;
        if self.disk.is_reading_for_replay()
            || self.is_halted
            || self.leader_stage.writer().is_some()
        {
            return;
        }

        // The startup check has already replayed the log. If all those records are committed, take
        // its image instead of replaying them again.
        let start_offset = self.metadata.working().end();
        let high_watermark = self.metadata.high_watermark();
        if let Some((image, bytes)) = self.start_check.take_committed(high_watermark)
            && self.metadata.adopt_image_if_ahead(image)
        {
            self.snapshots.add_committed_bytes(bytes);
        }

        let pause_offset = self
            .replayed_end()
            .plus(self.settings.changes_per_step as i64);
        while !self.metadata.has_replayed_all_committed()
            && let Some(batch) = self.disk.tail().batch(self.metadata.working().end())
        {
            if self.replayed_end() >= pause_offset {
                self.is_replay_paused = true;
                return;
            }

            let bytes = batch.len();
            match self.metadata.replay_batches(batch) {
                Ok(ReplayStop::NotCommitted) => break,
                Ok(ReplayStop::AtEnd) => self.snapshots.add_committed_bytes(bytes),
                Err(error) => return self.halt_for_record(error, effects),
            }
        }

        if self.metadata.working().end() > start_offset {
            self.publish_if_complete(now, effects);
        }

        if self.metadata.has_replayed_all_committed() {
            self.activate_if_ready(now, effects);
        } else if self
            .disk
            .tail()
            .batch(self.metadata.working().end())
            .is_none()
        {
            let from = self.metadata.working().end();
            let range = ReadRange {
                from,
                until: self.metadata.high_watermark(),
                max_bytes: REPLAY_BYTES_MAX,
            };
            effects.push(self.disk.read_log(range, ReadPurpose::Replay { from }));
        }
    }

    /// Publishes the working image once it has all committed records. Publishing earlier would slow
    /// the replay: a published image shares its data with the working image, so later changes would
    /// have to copy that data.
    fn publish_if_complete(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.metadata.has_replayed_all_committed() {
            self.publish(self.metadata.working().clone(), effects);
            self.snapshot_if_due(now, effects);
            self.register_self(now, effects);
        }
    }

    /// Replays the batches that the disk has read from the offset `from` on.
    pub(in crate::node) fn replay_read_batches(
        &mut self,
        now: Now,
        from: Offset,
        batches: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        if from != self.metadata.working().end() {
            // The working image was replaced during the read, so these batches do not continue it.
            return self.continue_replay(now, effects);
        }

        self.snapshots.add_committed_bytes(batches.len());
        let result = self.metadata.replay_batches(batches);
        let has_replayed = self.metadata.working().end() > from;
        match result {
            Err(error) => self.halt_for_record(error, effects),
            Ok(_) if has_replayed => {
                self.publish_if_complete(now, effects);
                self.continue_replay(now, effects);
            }
            Ok(ReplayStop::NotCommitted) => {}
            Ok(ReplayStop::AtEnd) => {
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
        let last_epoch = self.epoch_below(committed.end());
        let is_active = self.leader_stage.is_active();
        let effect = self.metadata.publish(
            committed,
            last_epoch,
            &self.raft,
            is_active,
            &mut self.counters,
        );
        effects.push(effect);
    }

    /// Publishes the same image with the current state of the quorum.
    pub(in crate::node) fn publish_again(&mut self, effects: &mut Vec<Effect>) {
        self.publish(self.metadata.committed().clone(), effects);
    }

    /// The epoch of the last record below `end`. The newest snapshot is checked first, because the
    /// image of a leader's snapshot is published before raft learns of that snapshot.
    fn epoch_below(&self, end: Offset) -> Epoch {
        match self.snapshots.stored_files.snapshots.last() {
            Some(newest) if newest.id.offset == end => newest.id.epoch,
            _ => self.raft.epoch_of(end.prev()),
        }
    }
}
