//! Carries out the plan of a start.

use std::path::Path;

use kraftd_core::disk::{Recovered, StoredSnapshot};
use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch};
use tracing::{info, warn};

use super::Plan;
use super::log::{Cut, FoundLog};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use crate::storage::formats::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::storage::fs::atomic;
use crate::storage::log::segment::{Segment, cut, log_path};
use crate::storage::log::{Limits, Log, remove_segment, write_producer_snapshot};
use crate::storage::snapshot::{self, SnapshotFile};

impl Plan {
    /// Repairs the directory and opens the log.
    ///
    /// # Errors
    /// When the file system fails; the next start repeats the recovery.
    pub(crate) fn apply(self, limits: Limits) -> Result<(Log, Recovered)> {
        let dir = &self.source.dir;
        self.make_durable()?;
        for leftover in &self.leftovers {
            info!("Deleting leftover file {}", leftover.display());
            atomic::remove(leftover)?;
        }
        if !self.has_partition_metadata {
            partition_metadata::write(&dir.join(PARTITION_METADATA_FILE))?;
        }
        let mut found = self.log;
        let torn_bytes = found.cut.as_ref().map_or(0, |cut| cut.torn_bytes);
        if let Some(tail) = &found.cut {
            cut_tail(dir, tail)?;
        }
        let epochs = epochs(&found, &self.snapshots);
        if self.epochs.as_ref() != Some(&epochs) {
            epoch_checkpoint::write(&dir.join(EPOCH_CHECKPOINT_FILE), &epochs)?;
        }
        let commit = self.mark.map(|mark| mark.commit);
        // All of the log is durable now, so no later start may take damage in it for a torn tail.
        let known = commit.unwrap_or_default().offset.max(found.start);
        let is_marked = self.source.listing.closed_at.contains(&found.end);
        if found.end > known && !is_marked && self.restart_at.is_none() {
            write_producer_snapshot(dir, found.end)?;
        }
        let mut log_bytes = found.segments.iter().map(|segment| segment.bytes).sum();
        let mut log = Log::open(dir, limits, found.segments, found.start, epochs, found.end)?;
        if let Some(id) = self.restart_at {
            restart(&mut log, id)?;
            (found.start, log_bytes) = (id.offset, 0);
            found.control.clear();
        }
        let (covered, base) = self.base.unwrap_or((Offset(-1), Vec::new()));
        let base = base.into_iter().map(|record| (covered, record));
        let later = found.control.into_iter().filter(|(at, _)| *at > covered);
        let bootstrap = self.has_bootstrap.then_some(OffsetAndEpoch::BOOTSTRAP);
        let stored = bootstrap.into_iter().chain(self.snapshots.iter().copied());
        let stored = stored.map(|id| stored_snapshot(dir, id));
        let stored: Vec<StoredSnapshot> = stored.collect::<Result<_>>()?;
        let newest = stored
            .last()
            .filter(|it| it.id != OffsetAndEpoch::BOOTSTRAP);
        let written = found.newest.map(|(_, time)| time);
        let written = written.max(newest.and_then(|it| it.last_timestamp));
        let recovered = Recovered {
            quorum_state: Some(self.vote.state),
            log_start: found.start,
            log_end: log.end(),
            epochs: log.epochs().to_vec(),
            stored,
            log_bytes,
            free_bytes: log.free_bytes(),
            snapshots: self.snapshots,
            commit: commit.filter(|commit| commit.offset > Offset::ZERO),
            control: base.chain(later).collect(),
            epoch_start_times: found.births,
            former_voters: self.former_voters,
            written: written.unwrap_or_default(),
            is_unused: self.run.is_some_and(|run| run.start.offset == log.end()),
            torn_bytes,
        };
        Ok((log, recovered))
    }
}

fn cut_tail(dir: &Path, tail: &Cut) -> Result<()> {
    warn!("Removing {} bytes: {}", tail.torn_bytes, tail.sentence);
    for base in tail.dropped.iter().rev() {
        remove_segment(&log_path(dir, *base))?;
        atomic::sync_dir(dir)?;
    }
    let segment = Segment::open(dir, tail.base, tail.bytes, &[])?;
    cut(&segment.file, tail.bytes).context("truncate", &segment.path)
}

/// Completes or repeats the restart of the log at a fetched snapshot.
fn restart(log: &mut Log, id: OffsetAndEpoch) -> Result<()> {
    warn!(
        "Restarting the log, which ends at offset {}, at the newest snapshot {id}",
        log.end()
    );
    let retired = log.restart(id)?;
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

/// The epochs of the log, or, if it is empty, that of the snapshot at its start.
fn epochs(log: &FoundLog, snapshots: &[OffsetAndEpoch]) -> Vec<(Epoch, Offset)> {
    if !log.epochs.is_empty() {
        return log.epochs.clone();
    }
    let mut snapshots = snapshots.iter().rev();
    let at_start = snapshots.find(|id| id.offset == log.start);
    at_start
        .map(|id| (id.epoch, id.offset))
        .into_iter()
        .collect()
}
