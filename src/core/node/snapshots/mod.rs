//! Writing snapshots, deleting old ones with the log before them, and adopting snapshots of the
//! leader (KIP-630).
//!
//! The disk gets a copy of the image that shares all data with the working image, so requests
//! continue during a write. There is at most one write of a snapshot and one move of the log start
//! at a time.
//!
//! A snapshot from the leader is first stored on disk, and the runtime then replays it in the
//! background. After that, the node replaces its image and raft replaces its log, while handling a
//! single event. If the process crashes before that, the next start completes the replacement.

pub(super) mod retention;
pub(super) mod snapshot_state;

use std::sync::Arc;

use self::retention::Deletion;
use self::snapshot_state::RETENTION_CHECK_INTERVAL_MS;
use super::core::Node;
use super::interface::{Effect, FailedSnapshotLoad, ReplayedSnapshot};
use super::leader::leading::LeaderStage;
use super::load::replayer::NodeImage;
use crate::disk::{self, Command, Content, ReceiveError, SnapshotOrder, StoredSnapshot};
use crate::image::Image;
use crate::raft::{ControlRecord, Input, LoadedSnapshot};
use crate::records::VersionedRecord;
use crate::types::{Now, Offset, OffsetAndEpoch, Timestamp};

/// What the server log and `kraftd status` say while [`Status::keeps_unknown_fields`] is set.
///
/// [`Status::keeps_unknown_fields`]: super::Status::keeps_unknown_fields
pub const UNKNOWN_FIELDS_PROBLEM: &str = "The metadata log has tagged fields of a fork or a newer \
    release of Kafka. A snapshot would drop them, so this node writes none, and its log grows.";
pub const UNKNOWN_FIELDS_ADVICE: &str = "Upgrade kraftd, or return to the controller that wrote \
    these fields. If no node needs them, set kraftd.accept.unknown.fields=true, and restart.";

/// An image as the content of a snapshot.
#[derive(Debug)]
struct ImageContent(Image);

impl Content for ImageContent {
    fn records(&self, sink: &mut dyn FnMut(&VersionedRecord)) {
        for loss in self.0.emit_borrowed(sink) {
            tracing::warn!("A snapshot at this metadata.version cannot contain {loss}");
        }
        if self.0.has_omitted_fields() {
            tracing::warn!(
                "The snapshot omits unknown tagged fields, as kraftd.accept.unknown.fields allows"
            );
        }
    }
}

impl Node {
    /// Handles the operator's request for a snapshot, and logs why if it cannot be written at once.
    pub(super) fn handle_snapshot_request(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let newest_end = self.snapshots.newest_end;
        let committed = self.metadata.committed();
        if self.is_stopping {
            return tracing::info!("No snapshot is written during the shutdown");
        }
        if committed.end() <= newest_end {
            return tracing::info!(
                "No snapshot is needed: no records were committed after the newest one, which \
                 ends at {newest_end}"
            );
        }

        self.snapshots.is_requested = true;
        if self.snapshots.is_writing {
            tracing::info!("A snapshot is being written; the requested one will follow it");
        } else if committed.skipped_records().is_some() {
            tracing::info!("Snapshot skipped: this node's view of the metadata is incomplete");
        } else if self.keeps_unknown_fields() {
            tracing::info!("Snapshot skipped: it would drop unknown tagged fields");
        } else if committed.image().open_transaction().is_some() {
            tracing::info!("The snapshot is delayed until the open metadata transaction ends");
        }
        self.snapshot_if_due(now, effects);
    }

    /// Writes a snapshot of the committed image if one is due. A snapshot must contain all records
    /// below its end, so it waits for the end of a metadata transaction.
    pub(super) fn snapshot_if_due(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let committed = self.metadata.committed();
        let image = committed.image();
        let end = committed.end();
        if self.is_stopping || self.is_halted || image.open_transaction().is_some() {
            return;
        }
        // Write no snapshot while this leader becomes the active controller. If the quorum has lost
        // records, the leader then raises the epochs of every partition. The snapshot's image would
        // share no memory with the new one, and so double the memory.
        if matches!(self.leader_stage, LeaderStage::Activating { .. }) {
            return;
        }
        // An observer that has skipped records writes no snapshot. The snapshot would lack those
        // records, and a restart or a newer release must still find them in the log.
        if committed.skipped_records().is_some() {
            return;
        }
        if self.keeps_unknown_fields() {
            if !std::mem::replace(&mut self.snapshots.has_reported_unknown_fields, true) {
                tracing::warn!("{UNKNOWN_FIELDS_PROBLEM} {UNKNOWN_FIELDS_ADVICE}");
            }
            return;
        }

        let Some(why) = self.snapshots.check_due(now.instant, end) else {
            return;
        };

        let id = OffsetAndEpoch {
            offset: end,
            epoch: self.raft.epoch_of(end.prev()),
        };
        tracing::info!("Writing snapshot {id}: {why}");
        self.snapshots.begin_write(now.instant);
        effects.push(Effect::Disk(Command::WriteSnapshot(SnapshotOrder {
            id,
            last_timestamp: committed.timestamp(),
            timestamp: now.wall,
            control: self.control_records(end),
            content: Arc::new(ImageContent(image.clone())),
            bytes_expected: self.snapshots.stored_files.newest_snapshot_bytes(),
        })));
    }

    /// Whether this node writes no snapshots, because only its log has the tagged fields of a fork
    /// or a newer release. Brokers that loaded such a snapshot would lose those fields.
    pub(super) fn keeps_unknown_fields(&self) -> bool {
        let image = self.metadata.committed().image();
        image.has_omitted_fields() && !self.settings.accepts_unknown_fields
    }

    /// The control records for a snapshot that ends at `end`. A quorum with static voters has none.
    fn control_records(&self, end: Offset) -> Vec<crate::records::ControlRecord> {
        let records = match self.raft.kraft_version_at(end) {
            0 => Vec::new(),
            version => vec![
                ControlRecord::KraftVersion(version),
                ControlRecord::Voters(self.raft.voters_at(end).to_vec()),
            ],
        };
        records.iter().map(disk::control::to_wire).collect()
    }

    /// Handles a snapshot that the disk has written: records it, tells raft, and deletes old
    /// snapshots and log segments as the retention requires.
    pub(super) fn handle_written_snapshot(
        &mut self,
        now: Now,
        stored: StoredSnapshot,
        effects: &mut Vec<Effect>,
    ) {
        let id = stored.id;
        let bytes = stored.bytes;
        tracing::info!("This node wrote the snapshot {id} ({bytes} bytes)");
        self.snapshots.is_writing = false;
        self.snapshots.last_written = Some((now.instant, bytes));

        // A snapshot below the log start is obsolete: a snapshot from the leader has replaced the
        // log during the write. It is ignored here, and the next start deletes its file.
        if id.offset >= self.raft.log_start() {
            self.snapshots.newest_end = self.snapshots.newest_end.max(id.offset);
            self.snapshots.stored_files.add(stored);
            if self.raft.newest_snapshot().is_none_or(|newest| newest < id) {
                self.drive_raft(now, Input::SnapshotWritten(id), effects);
            }
            // While a replica fetches an older snapshot, the deletion waits for the next regular
            // check, so that the replica can finish.
            if !self.snapshots.is_being_fetched(now.instant) {
                self.delete_old_snapshots(now, effects);
            }
        }

        self.snapshot_if_due(now, effects);
    }

    /// Runs the periodic retention check if it is due: deletes old snapshots and log segments, and
    /// retries a snapshot whose write has failed.
    pub(super) fn check_retention(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let next_check_at = now.instant.plus_ms(RETENTION_CHECK_INTERVAL_MS);
        if now.instant
            < *self
                .snapshots
                .retention_check_at
                .get_or_insert(next_check_at)
        {
            return;
        }
        self.snapshots.retention_check_at = Some(next_check_at);

        self.delete_old_snapshots(now, effects);
        if self.snapshots.retry_at.is_some() {
            self.snapshot_if_due(now, effects);
        }
    }

    /// Deletes the snapshots and the log that the retention does not keep.
    fn delete_old_snapshots(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.is_stopping || self.is_halted || self.snapshots.pending_log_start.is_some() {
            return;
        }

        let rules = self.snapshots.rules.retention;
        while let Some((deletion, why)) = self.snapshots.stored_files.next_deletion(rules, now.wall)
        {
            match deletion {
                Deletion::AllBefore(new_start) => {
                    return self.move_log_start(now, new_start, &why, effects);
                }
                Deletion::SingleSnapshot(id) => {
                    tracing::info!(
                        "Deleting the snapshot {id}, but not the log before it: {why}, and the \
                         last hour stays replayable because metadata.max.retention.* is not set"
                    );
                    self.snapshots.stored_files.forget(id);
                    effects.push(Effect::Disk(Command::DeleteSnapshot(id)));
                }
            }
        }
    }

    /// Deletes the log and the snapshots before the snapshot `new_start`.
    fn move_log_start(
        &mut self,
        now: Now,
        new_start: OffsetAndEpoch,
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        self.snapshots.pending_log_start = Some(new_start);
        self.drive_raft(now, Input::Clean(new_start), effects);
        if self.raft.log_start() != new_start.offset {
            self.snapshots.pending_log_start = None;
            tracing::error!("Raft does not know snapshot {new_start} (bug)");
            return;
        }
        tracing::info!("Deleting the log and snapshots before {new_start}: {why}");
    }

    /// Records that the disk has deleted the log before the new log start, and continues with the
    /// retention.
    pub(super) fn handle_moved_log_start(
        &mut self,
        now: Now,
        removed_bytes: u64,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(new_start) = self.snapshots.pending_log_start.take() {
            self.snapshots
                .stored_files
                .remove_before(new_start, removed_bytes);
        }
        self.delete_old_snapshots(now, effects);
    }

    /// Handles the end of the download of a leader's snapshot: loads the file, or tells raft why
    /// the download has failed.
    pub(super) fn handle_received_snapshot(
        &mut self,
        now: Now,
        id: OffsetAndEpoch,
        outcome: Result<StoredSnapshot, ReceiveError>,
        effects: &mut Vec<Effect>,
    ) {
        let is_disk_full = matches!(outcome, Err(ReceiveError::NoSpace(_)));
        let was_disk_full = std::mem::replace(&mut self.snapshots.is_disk_full, is_disk_full);

        match outcome {
            Ok(_) => {
                self.snapshots.is_loading = true;
                effects.push(Effect::LoadSnapshot(id));
            }
            Err(ReceiveError::Invalid(reason)) => {
                tracing::warn!(
                    target: super::LOAD_LOG_TARGET,
                    "A fetched snapshot is invalid: {reason}"
                );
                self.drive_raft(now, Input::SnapshotFailed(id), effects);
            }
            Err(ReceiveError::NoSpace(reason)) => {
                if !was_disk_full {
                    tracing::warn!(
                        "Cannot store the leader's snapshot {id}: {reason} This node cannot follow \
                         the leader until its disk has free space"
                    );
                }
                self.drive_raft(now, Input::SnapshotDiskFull(id), effects);
            }
        }
    }

    /// Adopts a snapshot of the leader that the runtime has loaded. If the node needs the snapshot
    /// but cannot replay it, the node halts, because the leader no longer has the log before it.
    pub(super) fn handle_loaded_snapshot(
        &mut self,
        now: Now,
        load_result: Result<Box<ReplayedSnapshot>, FailedSnapshotLoad>,
        effects: &mut Vec<Effect>,
    ) {
        self.snapshots.is_loading = false;

        // A new leader can offer its snapshot while the old leader's snapshot is still loading.
        // Adopting one of the two can delete the other's file, so that its load fails. So check
        // whether the snapshot is still needed before treating a failure as fatal.
        let id = match &load_result {
            Ok(loaded) => loaded.stored.id,
            Err(failure) => failure.id,
        };
        let is_needed =
            id.offset > self.metadata.committed().end() && self.raft.accepts_snapshot(id);
        if self.is_stopping || !is_needed {
            tracing::warn!(
                target: super::LOAD_LOG_TARGET,
                "Ignored the loaded snapshot {id}: not needed"
            );
            return self.drive_raft(now, Input::SnapshotFailed(id), effects);
        }

        let ReplayedSnapshot {
            stored,
            image,
            control_records: control,
            skipped_records: incomplete,
        } = match load_result {
            Ok(loaded) => *loaded,
            Err(failure) => return self.halt(failure.reason, None, effects),
        };
        let policy = self.metadata.working().policy();
        if let Err(why) = policy.check_image(&image) {
            return self.halt(format!("The leader's snapshot {id}: {why}"), None, effects);
        }

        self.counters.snapshots_loaded += 1;
        tracing::info!(target: super::LOAD_LOG_TARGET, "Adopting the leader's snapshot {id}");
        let replaces_log = self.raft.log_ends_before(id);
        let timestamp = stored.last_timestamp.unwrap_or(Timestamp(0));
        let image = NodeImage::new(image, id.offset, timestamp, incomplete, policy);
        self.metadata.adopt_snapshot(image, replaces_log);
        if replaces_log {
            self.disk.forget_log();
        }
        self.snapshots.adopt(stored, replaces_log, now.instant);

        self.publish(self.metadata.working().clone(), effects);
        let loaded = LoadedSnapshot { id, control };
        self.drive_raft(now, Input::SnapshotLoaded(loaded), effects);
    }
}
