//! Carries out the recovery plan of a start: cleans up the directory and opens the log.

use std::path::Path;

use kraftd_core::disk::{Recovered, StoredSnapshot};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};
use tracing::{info, warn};

use super::RecoveryPlan;
use super::log::{ScannedLog, TornTail};
use crate::fault::{IoContext as _, Result};
use crate::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use crate::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::fs::atomic;
use crate::log::segment::{Segment, log_path, truncate_and_sync};
use crate::log::{Log, SegmentLimits, remove_segment, write_producer_snapshot};
use crate::snapshot::{self, SnapshotFile};

impl RecoveryPlan {
    /// Makes the planned changes to the directory, opens the log, and returns the state that the
    /// core starts with.
    ///
    /// # Errors
    /// When the file system fails; the next start repeats the recovery.
    pub(crate) fn apply(self, limits: SegmentLimits) -> Result<(Log, Recovered)> {
        let dir = &self.source.dir;
        self.make_durable()?;

        for leftover in &self.leftovers {
            info!("Deleting leftover file {}", leftover.display());
            atomic::remove(leftover)?;
        }
        if !self.has_partition_metadata {
            partition_metadata::write(&dir.join(PARTITION_METADATA_FILE))?;
        }

        let mut scanned_log = self.log;
        let torn_bytes = scanned_log
            .torn_tail
            .as_ref()
            .map_or(0, |tail| tail.torn_bytes);
        if let Some(tail) = &scanned_log.torn_tail {
            truncate_torn_tail(dir, tail)?;
        }
        let epochs = checkpoint_epochs(&scanned_log, &self.snapshots);
        if self.epochs.as_ref() != Some(&epochs) {
            epoch_checkpoint::write(&dir.join(EPOCH_CHECKPOINT_FILE), &epochs)?;
        }

        // The whole log is durable now, so a later start must not mistake damage in it for a torn
        // tail. Record the log end offset in the name of a producer snapshot, unless the commit
        // offset, the log start or an existing producer snapshot already shows it.
        let commit = self.commit_mark.map(|mark| mark.commit);
        let known_durable_end = commit.unwrap_or_default().offset.max(scanned_log.start);
        let has_snapshot_at_end = self
            .source
            .listing
            .producer_snapshot_offsets
            .contains(&scanned_log.end);
        if scanned_log.end > known_durable_end && !has_snapshot_at_end && self.restart_at.is_none()
        {
            write_producer_snapshot(dir, scanned_log.end)?;
        }

        let mut log_bytes = scanned_log
            .segments
            .iter()
            .map(|segment| segment.bytes)
            .sum();
        let mut log = Log::open(
            dir,
            limits,
            scanned_log.segments,
            scanned_log.start,
            epochs,
            scanned_log.end,
        )?;
        if let Some(id) = self.restart_at {
            restart_at_snapshot(&mut log, id)?;
            scanned_log.start = id.offset;
            log_bytes = 0;
            scanned_log.control_records.clear();
        }

        // Raft gets the control records of the newest snapshot, followed by the log's control
        // records after that snapshot.
        let (snapshot_last_offset, snapshot_control) =
            self.snapshot_control.unwrap_or((Offset(-1), Vec::new()));
        let snapshot_control = snapshot_control
            .into_iter()
            .map(|record| (snapshot_last_offset, record));
        let log_control = scanned_log
            .control_records
            .into_iter()
            .filter(|(offset, _)| *offset > snapshot_last_offset);

        let bootstrap_id = self.has_bootstrap.then_some(OffsetAndEpoch::BOOTSTRAP);
        let snapshot_ids = bootstrap_id
            .into_iter()
            .chain(self.snapshots.iter().copied());
        let stored = snapshot_ids.map(|id| stored_snapshot(dir, id));
        let stored: Vec<StoredSnapshot> = stored.collect::<Result<_>>()?;

        let newest_snapshot = stored
            .last()
            .filter(|snapshot| snapshot.id != OffsetAndEpoch::BOOTSTRAP);
        let snapshot_timestamp = newest_snapshot.and_then(|snapshot| snapshot.last_timestamp);
        let log_timestamp = scanned_log.last_data_batch.map(|(_, timestamp)| timestamp);
        let last_timestamp = log_timestamp.max(snapshot_timestamp);

        let recovered = Recovered {
            quorum_state: Some(self.vote.state),
            log_start: scanned_log.start,
            log_end: log.end(),
            epochs: log.epochs().to_vec(),
            stored,
            log_bytes,
            free_bytes: log.free_bytes(),
            snapshots: self.snapshots,
            commit: commit.filter(|commit| commit.offset > Offset::ZERO),
            control: snapshot_control.chain(log_control).collect(),
            epoch_start_times: scanned_log.epoch_start_times,
            former_voters: self.former_voters,
            written: last_timestamp.unwrap_or_default(),
            is_unused: self
                .origin
                .is_some_and(|origin| origin.initial_snapshot_id.offset == log.end()),
            torn_bytes,
        };
        Ok((log, recovered))
    }
}

/// Deletes the segments after the torn write, from the last to the first so that a crash leaves no
/// gap, and then truncates the segment with that write.
fn truncate_torn_tail(dir: &Path, tail: &TornTail) -> Result<()> {
    warn!("Removing {} bytes: {}", tail.torn_bytes, tail.description);
    for base in tail.dropped_segments.iter().rev() {
        remove_segment(&log_path(dir, *base))?;
        atomic::sync_dir(dir)?;
    }
    let segment = Segment::open(dir, tail.base, tail.kept_bytes, &[])?;
    truncate_and_sync(&segment.file, tail.kept_bytes).context("truncate", &segment.path)
}

/// Replaces the log with an empty one that starts at the end of the fetched snapshot `id`. This
/// completes a replacement that a crash interrupted.
fn restart_at_snapshot(log: &mut Log, id: OffsetAndEpoch) -> Result<()> {
    warn!(
        "Restarting the log, which ends at offset {}, at the newest snapshot {id}",
        log.end()
    );
    let retired = log.restart_at_snapshot(id)?;
    let mut files = retired.segment_files.iter().chain(&retired.snapshot_files);
    files.try_for_each(|file| atomic::remove(file))
}

fn stored_snapshot(dir: &Path, id: OffsetAndEpoch) -> Result<StoredSnapshot> {
    let file = SnapshotFile::open(&snapshot::path(dir, id))?;
    Ok(StoredSnapshot {
        id,
        bytes: file.bytes(),
        last_timestamp: file.last_timestamp(),
    })
}

/// The entries for `leader-epoch-checkpoint`: the epochs of the log, or, if the log is empty, the
/// epoch of the snapshot at its start.
fn checkpoint_epochs(log: &ScannedLog, snapshots: &[OffsetAndEpoch]) -> Vec<(Epoch, Offset)> {
    if !log.epochs.is_empty() {
        return log.epochs.clone();
    }
    let mut snapshots = snapshots.iter().rev();
    let snapshot_at_log_start = snapshots.find(|id| id.offset == log.start);
    snapshot_at_log_start
        .map(|id| (id.epoch, id.offset))
        .into_iter()
        .collect()
}
