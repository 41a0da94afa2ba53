//! The metadata log as the disk thread writes it: append, fsync, roll and truncate.
//!
//! Invariants:
//! * Each segment starts where the previous one ends, and all but the last are fsynced.
//! * `end` is the offset after the last written batch.
//! * The last segment's file is longer than the length visible to readers only during a write, or
//!   after a failed write, which stops the process.

mod checked;
pub(crate) mod clean;
pub(super) mod index;
pub(super) mod segment;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kraftd_core::records::batch::{Batch, BatchHeader};
use kraftd_core::types::{Epoch, Offset};

use self::index::{Index, IndexFiles};
use self::segment::{LogReader, Segment, log_path, truncate_and_sync};
use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use super::fs::{self, atomic};
use super::listing::{offset_in_name, sorted_names};
use super::reader::scan::{BatchScan, ScanResult};

/// The size and age at which the log rolls to a new segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentLimits {
    /// A batch that would take the segment beyond this size starts a new segment.
    pub(crate) segment_bytes: u64,
    /// A batch that is this many milliseconds newer than the segment's first batch starts a new
    /// segment.
    pub(crate) segment_ms: i64,
}

/// A segment that was read during recovery at startup, with its size and its rebuilt index.
#[derive(Debug)]
pub(crate) struct ScannedSegment {
    pub(crate) base: Offset,
    pub(crate) bytes: u64,
    pub(crate) index: Index,
}

/// The open metadata log. Only the disk thread changes it; other threads read through a
/// [`LogReader`].
#[derive(Debug)]
pub(crate) struct Log {
    dir: PathBuf,
    limits: SegmentLimits,
    reader: LogReader,
    /// The last segment, to which batches are appended.
    active_segment: Arc<Segment>,
    /// The index files of the active segment. `None` after that segment was closed, until a new
    /// segment is opened.
    index_files: Option<IndexFiles>,
    /// The in-memory index of the active segment.
    index: Index,
    end: Offset,
    /// Each leader epoch in the log, with its start offset.
    epochs: Vec<(Epoch, Offset)>,
    /// Whether the active segment has writes that are not fsynced yet.
    needs_sync: bool,
}

impl Log {
    /// Opens the scanned segments, which must be durable, or creates a segment at `start` if there
    /// are none. Rewrites index files that do not match their segment.
    pub(crate) fn open(
        dir: &Path,
        limits: SegmentLimits,
        mut scanned_segments: Vec<ScannedSegment>,
        start: Offset,
        epochs: Vec<(Epoch, Offset)>,
        end: Offset,
    ) -> Result<Self> {
        let last_segment = scanned_segments.pop().unwrap_or_else(|| ScannedSegment {
            base: start,
            bytes: 0,
            index: Index::new(start),
        });

        let mut segments = Vec::with_capacity(scanned_segments.len() + 1);
        for mut closed_segment in scanned_segments {
            index::repair(
                &log_path(dir, closed_segment.base),
                &mut closed_segment.index,
            )?;
            let entries = closed_segment.index.entries();
            let segment = Segment::open(dir, closed_segment.base, closed_segment.bytes, entries)?;
            segments.push(Arc::new(segment));
        }

        let active = Segment::open(
            dir,
            last_segment.base,
            last_segment.bytes,
            last_segment.index.entries(),
        )?;
        let index_files = IndexFiles::create(&active.path, &last_segment.index)?;
        atomic::sync_dir(dir)?;

        let active = Arc::new(active);
        segments.push(Arc::clone(&active));
        Ok(Self {
            dir: dir.to_path_buf(),
            limits,
            reader: LogReader::new(segments),
            active_segment: active,
            index_files: Some(index_files),
            index: last_segment.index,
            end,
            epochs,
            needs_sync: false,
        })
    }

    pub(crate) fn reader(&self) -> LogReader {
        self.reader.clone()
    }

    /// The offset after the last written batch.
    pub(crate) const fn end(&self) -> Offset {
        self.end
    }

    /// The free space on the log's disk, if the file system reports it.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.active_segment.file.space().map(|disk| disk.free)
    }

    pub(crate) fn epochs(&self) -> &[(Epoch, Offset)] {
        &self.epochs
    }

    pub(crate) fn last_epoch(&self) -> Option<Epoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }

    /// Appends complete batches, and rolls the segment where needed. They are durable only after
    /// [`Self::sync`].
    pub(crate) fn append(&mut self, mut batches: Bytes) -> Result<()> {
        self.check_not_tampered_with()?;

        // Consecutive batches for the same segment are written with one call. `unwritten_range` is
        // the part of `all_batches` that is checked but not written yet.
        let all_batches = batches.clone();
        let mut unwritten_range = 0..0;
        while !batches.is_empty() {
            let batch = match Batch::take_from(&mut batches) {
                Ok(Some(batch)) => batch,
                Ok(None) => {
                    return Err(self.inconsistent_write_fault("the bytes end inside a batch"));
                }
                Err(fault) => return Err(self.inconsistent_write_fault(&fault.to_string())),
            };
            let header = *batch.header();
            self.check_continues_log(&header)?;

            if self.must_roll(&header, unwritten_range.len() as u64) {
                self.write(&all_batches.slice(unwritten_range.clone()))?;
                unwritten_range.start = unwritten_range.end;
                self.roll()?;
            }

            unwritten_range.end += header.size();
            self.end = header.end_offset();
            if self.last_epoch() < Some(header.epoch) {
                // A truncation can leave an epoch entry that starts at the log end and has no
                // records. Replace it with the new epoch.
                self.epochs.retain(|(_, start)| *start < header.base_offset);
                self.epochs.push((header.epoch, header.base_offset));
            }
        }
        self.write(&all_batches.slice(unwritten_range))
    }

    /// Checks that no other process has removed, replaced or written to the active segment. Call
    /// this before any change in the directory; [`Self::append`] calls it itself.
    pub(crate) fn check_not_tampered_with(&self) -> Result<()> {
        check_segment_untouched(&self.active_segment, self.active_segment.bytes())
    }

    /// Checks that a batch starts at the log end offset, and that its epoch is not below the log's
    /// last epoch. The core checks this too, but a violation would damage the log permanently.
    fn check_continues_log(&self, header: &BatchHeader) -> Result<()> {
        if header.base_offset != self.end {
            return Err(self.inconsistent_write_fault(&format!(
                "the batch starts at offset {}",
                header.base_offset
            )));
        }
        match self.last_epoch() {
            Some(epoch) if header.epoch < epoch => Err(self.inconsistent_write_fault(&format!(
                "epoch {} follows epoch {epoch}",
                header.epoch
            ))),
            _ => Ok(()),
        }
    }

    /// Whether the batch must go to a new segment, because of the active segment's size, age or
    /// range of offsets.
    fn must_roll(&self, header: &BatchHeader, unwritten_bytes: u64) -> bool {
        let bytes = self.active_segment.bytes() + unwritten_bytes;
        // An empty segment takes a batch of any size.
        if bytes == 0 {
            return false;
        }

        let age_ms = self.index.first_timestamp().map_or(0, |first_timestamp| {
            header.max_timestamp.0.saturating_sub(first_timestamp)
        });
        bytes + header.size() as u64 > self.limits.segment_bytes
            || age_ms > self.limits.segment_ms
            || self.index.is_offset_out_of_range(header.last_offset())
    }

    /// Writes checked batches to the active segment, makes them visible to readers and indexes
    /// them.
    fn write(&mut self, batches: &Bytes) -> Result<()> {
        if batches.is_empty() {
            return Ok(());
        }

        let segment = Arc::clone(&self.active_segment);
        let start_position = segment.bytes();
        self.needs_sync = true;
        segment
            .file
            .write_all_at(batches, start_position)
            .context("write", &segment.path)?;

        // Readers may see a batch only after all of its bytes are written.
        let mut indexed_bytes = 0;
        while let Some(Ok(header)) = batches.get(indexed_bytes..).map(BatchHeader::parse) {
            let entry = self
                .index
                .push(&header, start_position + indexed_bytes as u64);
            indexed_bytes += header.size();
            segment.publish(start_position + indexed_bytes as u64, entry);
        }
        if let Some(index_files) = &mut self.index_files {
            index_files.append(&segment.path, &self.index)?;
        }
        Ok(())
    }

    /// Fsyncs the active segment, if it has new writes. All earlier segments are already durable.
    #[track_caller]
    pub(crate) fn sync(&mut self) -> Result<()> {
        if self.needs_sync {
            self.active_segment
                .file
                .sync_data()
                .context("sync", &self.active_segment.path)?;
            self.needs_sync = false;
        }
        Ok(())
    }

    /// Closes the active segment and starts a new one at the log end offset.
    fn roll(&mut self) -> Result<()> {
        // The old segment is fsynced before the new one exists, so a crash can tear only the last
        // segment.
        self.close_active_segment()?;

        let base = self.end;
        self.index = Index::new(base);
        let segment = Arc::new(Segment::open(&self.dir, base, 0, &[])?);
        truncate_and_sync(&segment.file, 0).context("truncate", &segment.path)?;
        self.index_files = Some(IndexFiles::create(&segment.path, &self.index)?);
        atomic::sync_dir(&self.dir)?;

        self.active_segment = Arc::clone(&segment);
        self.reader.push(segment);
        Ok(())
    }

    /// Fsyncs the active segment and completes its index files. Then writes an empty producer
    /// snapshot, whose name records the log end offset.
    fn close_active_segment(&mut self) -> Result<()> {
        self.sync()?;
        if let Some(index_files) = self.index_files.take() {
            index_files.close(&self.active_segment.path, &mut self.index)?;
        }
        write_producer_snapshot(&self.dir, self.end)
    }

    /// Closes the log at a clean stop, so that the next start knows where it ended.
    pub(crate) fn close(&mut self) -> Result<()> {
        self.close_active_segment()?;
        atomic::sync_dir(&self.dir)
    }

    /// Truncates the log to `end`. Returns how many bytes were removed. Segments are deleted from
    /// the last to the first, so a crash leaves a longer log without a gap.
    pub(crate) fn truncate(&mut self, end: Offset) -> Result<u64> {
        if end >= self.end {
            return Ok(0);
        }

        self.remove_offset_markers_after(end)?;

        // Reads wait while the list of segments is locked, so none sees a half-truncated log.
        let reader = self.reader.clone();
        let mut removed_bytes = 0;
        reader.change_segments(|segments| {
            let start = segments.first().map_or(end, |segment| segment.base);
            if end < start {
                return Err(self.inconsistent_write_fault(&format!(
                    "it cannot be truncated to {end}, because it starts at {start}"
                )));
            }

            while segments.len() > 1
                && let Some(last_segment) = segments.pop_if(|segment| segment.base >= end)
            {
                removed_bytes += last_segment.bytes();
                remove_segment(&last_segment.path)?;
                atomic::sync_dir(&self.dir)?;
            }

            let active = segments.last().expect("the first segment stays");
            let bytes_before = active.bytes();
            self.truncate_segment(active, end)?;
            removed_bytes += bytes_before - active.bytes();
            self.active_segment = Arc::clone(active);
            Ok(())
        })?;

        self.end = end;
        self.needs_sync = false;
        Ok(removed_bytes)
    }

    /// Deletes the producer snapshots beyond the offset `end`, and the entries of
    /// `leader-epoch-checkpoint` from `end` on. Call this before truncating the log: after a crash,
    /// such entries would make the shorter log look as if it had lost records.
    fn remove_offset_markers_after(&mut self, end: Offset) -> Result<()> {
        for name in sorted_names(&self.dir)? {
            if offset_in_name(&name, "snapshot").is_some_and(|offset| offset > end) {
                atomic::remove(&self.dir.join(name))?;
            }
        }

        self.epochs.retain(|(_, start)| *start < end);
        // This write also fsyncs the directory, which makes the deletions above durable.
        epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), &self.epochs)
    }

    /// Durably truncates `segment` at the offset `end`, which must be between two batches, and
    /// rebuilds its index.
    fn truncate_segment(&mut self, segment: &Segment, end: Offset) -> Result<()> {
        let mut index = Index::new(segment.base);
        let mut kept_bytes = 0;
        let mut scanned_end = segment.base;
        let mut scan = BatchScan::new(&segment.file, 0, segment.bytes());
        while scanned_end < end {
            let scan_result = scan.next().context("read", &segment.path)?;
            let ScanResult::Batch(position, batch) = scan_result else {
                return Err(self.inconsistent_write_fault("a batch to be kept cannot be read"));
            };
            if batch.end_offset() > end {
                return Err(self.inconsistent_write_fault(&format!(
                    "offset {end} is inside a batch, not between two"
                )));
            }
            index.push(batch.header(), position);
            scanned_end = batch.end_offset();
            kept_bytes = position + batch.size() as u64;
        }

        segment.reset(kept_bytes, index.entries());
        truncate_and_sync(&segment.file, kept_bytes).context("truncate", &segment.path)?;
        self.index_files = Some(IndexFiles::create(&segment.path, &index)?);
        self.index = index;
        Ok(())
    }

    /// The error for a command that is inconsistent with the log, which only a bug in kraftd can
    /// cause.
    fn inconsistent_write_fault(&self, problem: &str) -> StorageFault {
        let message = format!(
            "The log in {} ends at offset {} and a write is inconsistent with it: {problem}; this \
             is a bug of kraftd: report it and restart the node.",
            self.dir.display(),
            self.end
        );
        StorageFault::new(FaultKind::Damaged, &self.dir, message)
    }
}

/// Deletes a segment and then its indexes. If a crash leaves an index without its segment, the next
/// start deletes it.
pub(crate) fn remove_segment(segment_path: &Path) -> Result<()> {
    for extension in ["log", "index", "timeindex"] {
        atomic::remove(&segment_path.with_extension(extension))?;
    }
    Ok(())
}

/// The bytes of a producer snapshot without producers, as the Java controller writes it at the end
/// of each closed segment: version 1, the CRC-32C of the count, and the count 0.
pub(crate) const EMPTY_PRODUCER_SNAPSHOT: [u8; 10] = [0, 1, 0x48, 0x67, 0x4b, 0xc7, 0, 0, 0, 0];

/// Checks that the segment's path still leads to the open file, and that no other process wrote to
/// the file. Records appended to a removed or replaced file would be acknowledged and then lost. A
/// second writer would damage the log; it can exist if an operator deleted the lock file.
fn check_segment_untouched(segment: &Segment, expected_bytes: u64) -> Result<()> {
    let path = &segment.path;
    let open_file = segment.file.metadata().context("read", path)?;
    let refuse = |problem: &str| {
        let message = format!(
            "{} {problem} while it was in use; nothing more is written to the directory. If files \
             were restored, start once with --restored, or set the environment variable \
             KRAFTD_RESTORED to the current time.",
            path.display()
        );
        Err(StorageFault::new(FaultKind::Identity, path, message))
    };

    match fs::metadata(path) {
        Ok(file_at_path) if !file_at_path.is_same_file(&open_file) => {
            refuse("was replaced by another file")
        }
        Ok(_) if open_file.bytes != expected_bytes => refuse("was written by another process"),
        Ok(_) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => refuse("was removed"),
        Err(error) => Err(error).context("read", path),
    }
}

/// Writes an empty producer snapshot at `end`. Its file name tells a later start that the log was
/// fsynced up to that offset.
pub(crate) fn write_producer_snapshot(dir: &Path, end: Offset) -> Result<()> {
    let path = log_path(dir, end).with_extension("snapshot");
    fs::write(&path, &EMPTY_PRODUCER_SNAPSHOT).context("write", &path)
}
