//! Removes the start of the log that a snapshot covers, or the whole log (KIP-630).
//!
//! Like Java, this renames files to `*.deleted` first and deletes them later: a reader may be
//! copying the directory. A start deletes what is left.
//!
//! Order: the epochs, then segments from the first to the last, each name durable before the next,
//! then older snapshots. A crash at any point leaves a log without gaps that starts at or below the
//! end of a snapshot that is kept.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{IndexFiles, Log, atomic, cut, epoch_checkpoint};
use crate::storage::epoch_checkpoint::EPOCH_CHECKPOINT_FILE;
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::index::Index;
use crate::storage::listing::{checkpoint_id, names, numbered};
use crate::storage::segment::Segment;
use crate::types::{Epoch, Offset, OffsetAndEpoch};

/// Renamed files.
#[derive(Debug, Default)]
pub(crate) struct Retired {
    pub(crate) log_bytes: u64,
    /// Segments with their indexes and producer snapshots.
    pub(crate) segment_files: Vec<PathBuf>,
    pub(crate) snapshot_files: Vec<PathBuf>,
}

impl Log {
    /// Retires segments that end at or below the end of the snapshot `to`, and older snapshots. The
    /// last segment always stays. Waits for reads that are running.
    pub(crate) fn move_start(&mut self, to: OffsetAndEpoch) -> Result<Retired> {
        let mut retired = Retired::default();
        if start_epochs_at(&mut self.epochs, to.offset) {
            epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), &self.epochs)?;
        }
        let (old, start) = self.reader.change(|segments| {
            let later = segments.partition_point(|segment| segment.base <= to.offset);
            let old: Vec<_> = segments.drain(..later.saturating_sub(1)).collect();
            Ok((old, segments[0].base))
        })?;
        for segment in &old {
            retired.log_bytes += segment.bytes();
            self.retire_segment(segment, &mut retired)?;
        }
        self.retire_others(to, |closed| closed < start, &mut retired)?;
        Ok(retired)
    }

    /// Retires the whole log and restarts it, empty, at the end of the snapshot `at`. Also retires
    /// older snapshots. The new segment comes first, so that the next start recognizes and repeats
    /// a restart that a crash interrupted.
    pub(crate) fn restart(&mut self, at: OffsetAndEpoch) -> Result<Retired> {
        let mut retired = Retired::default();
        self.index = Index::new(at.offset);
        let segment = Arc::new(Segment::open(&self.dir, at.offset, 0, &[])?);
        atomic::sync_dir(&self.dir)?;
        let old = self.reader.change(|segments| {
            let new = vec![Arc::clone(&segment)];
            Ok(std::mem::replace(segments, new))
        })?;
        // The last old segment can have the same name. A gap before a segment is only recognized as
        // a restart if that segment is empty, so this comes first.
        cut(&segment.file, 0).context("truncate", &segment.path)?;
        for old in old.iter().rev().filter(|old| old.base != at.offset) {
            self.retire_segment(old, &mut retired)?;
        }
        self.files = Some(IndexFiles::create(&segment.path, &self.index)?);
        self.active = segment;
        self.end = at.offset;
        self.dirty = false;
        self.epochs = vec![(at.epoch, at.offset)];
        epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), &self.epochs)?;
        self.retire_others(at, |_| true, &mut retired)?;
        Ok(retired)
    }

    fn retire_segment(&self, segment: &Segment, retired: &mut Retired) -> Result<()> {
        retire(&segment.path, &mut retired.segment_files)?;
        // A gap in the log would look like a lost segment.
        atomic::sync_dir(&self.dir)?;
        for extension in ["index", "timeindex"] {
            let path = segment.path.with_extension(extension);
            retire(&path, &mut retired.segment_files)?;
        }
        Ok(())
    }

    /// Retires snapshots older than `oldest`, and producer snapshots with these offsets.
    fn retire_others(
        &self,
        oldest: OffsetAndEpoch,
        is_old: impl Fn(Offset) -> bool,
        retired: &mut Retired,
    ) -> Result<()> {
        for name in names(&self.dir)? {
            let path = self.dir.join(&name);
            if numbered(&name, "snapshot").is_some_and(&is_old) {
                retire(&path, &mut retired.segment_files)?;
            } else if checkpoint_id(&name).is_some_and(|id| id < oldest) {
                retire(&path, &mut retired.snapshot_files)?;
            }
        }
        atomic::sync_dir(&self.dir)
    }
}

/// Changes the epochs to those of a log that starts at `start`. False if nothing changes.
fn start_epochs_at(epochs: &mut Vec<(Epoch, Offset)>, start: Offset) -> bool {
    let later = epochs.partition_point(|(_, first)| *first <= start);
    let Some(at) = later.checked_sub(1) else {
        return false;
    };
    let changes = at > 0 || epochs[at].1 != start;
    epochs[at].1 = start;
    epochs.drain(..at);
    changes
}

/// Renames the file if it exists.
fn retire(path: &Path, retired: &mut Vec<PathBuf>) -> Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".deleted");
    let new = PathBuf::from(name);
    match std::fs::rename(path, &new) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        other => {
            other.context("rename", path)?;
            retired.push(new);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
