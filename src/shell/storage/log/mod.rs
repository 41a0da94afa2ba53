//! The log as the disk thread writes it: append, roll, truncate.
//!
//! Invariants: each segment starts where the one before ends, and all but the last are synced;
//! `end` is the offset after the last written batch; bytes after the published length of the last
//! segment belong to a failed write, after which the process stops.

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
use self::segment::{LogReader, Segment, cut, log_path};
use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::formats::epoch_checkpoint::{self, EPOCH_CHECKPOINT_FILE};
use super::fs::{self, atomic};
use super::listing::{names, numbered};
use super::reader::scan::{BatchScan, Next};

/// The limits of a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// A batch that would exceed this size starts a new segment.
    pub(crate) segment_bytes: u64,
    /// So does a batch that is this much newer than the first one, in milliseconds.
    pub(crate) segment_ms: i64,
}

/// A segment that recovery read.
#[derive(Debug)]
pub(crate) struct ScannedSegment {
    pub(crate) base: Offset,
    pub(crate) bytes: u64,
    pub(crate) index: Index,
}

/// The log.
#[derive(Debug)]
pub(crate) struct Log {
    dir: PathBuf,
    limits: Limits,
    reader: LogReader,
    active: Arc<Segment>,
    /// `None` only after a fault.
    files: Option<IndexFiles>,
    index: Index,
    end: Offset,
    /// Each epoch with its first offset.
    epochs: Vec<(Epoch, Offset)>,
    dirty: bool,
}

impl Log {
    /// Opens the scanned segments, which must be durable, or creates one at `start`. Repairs the
    /// index files.
    pub(crate) fn open(
        dir: &Path,
        limits: Limits,
        mut scanned: Vec<ScannedSegment>,
        start: Offset,
        epochs: Vec<(Epoch, Offset)>,
        end: Offset,
    ) -> Result<Self> {
        let last = scanned.pop().unwrap_or_else(|| ScannedSegment {
            base: start,
            bytes: 0,
            index: Index::new(start),
        });
        let mut segments = Vec::with_capacity(scanned.len() + 1);
        for mut closed in scanned {
            index::repair(&log_path(dir, closed.base), &mut closed.index)?;
            let entries = closed.index.entries();
            let segment = Segment::open(dir, closed.base, closed.bytes, entries)?;
            segments.push(Arc::new(segment));
        }
        let active = Segment::open(dir, last.base, last.bytes, last.index.entries())?;
        let files = IndexFiles::create(&active.path, &last.index)?;
        atomic::sync_dir(dir)?;
        let active = Arc::new(active);
        segments.push(Arc::clone(&active));
        Ok(Self {
            dir: dir.to_path_buf(),
            limits,
            reader: LogReader::new(segments),
            active,
            files: Some(files),
            index: last.index,
            end,
            epochs,
            dirty: false,
        })
    }

    pub(crate) fn reader(&self) -> LogReader {
        self.reader.clone()
    }

    /// The offset after the last written batch.
    pub(crate) const fn end(&self) -> Offset {
        self.end
    }

    /// The free space of the disk, if the file system reports it.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.active.file.space().map(|disk| disk.free)
    }

    pub(crate) fn epochs(&self) -> &[(Epoch, Offset)] {
        &self.epochs
    }

    pub(crate) fn last_epoch(&self) -> Option<Epoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }

    /// Appends complete batches. They are durable after [`Self::sync`].
    pub(crate) fn append(&mut self, mut batches: Bytes) -> Result<()> {
        self.check_still_ours()?;
        let whole = batches.clone();
        let mut run = 0..0;
        while !batches.is_empty() {
            let batch = match Batch::take_from(&mut batches) {
                Ok(Some(batch)) => batch,
                Ok(None) => return Err(self.misfit("the bytes end inside a batch")),
                Err(fault) => return Err(self.misfit(&fault.to_string())),
            };
            let header = *batch.header();
            self.check(&header)?;
            if self.is_full(&header, run.len() as u64) {
                self.write(&whole.slice(run.clone()))?;
                run.start = run.end;
                self.roll()?;
            }
            run.end += header.size();
            self.end = header.end_offset();
            if self.last_epoch() < Some(header.epoch) {
                // After a truncation an epoch can have no record left.
                self.epochs.retain(|(_, start)| *start < header.base_offset);
                self.epochs.push((header.epoch, header.base_offset));
            }
        }
        self.write(&whole.slice(run))
    }

    /// Call this before any change in the directory; [`Self::append`] does.
    pub(crate) fn check_still_ours(&self) -> Result<()> {
        check_still_ours(&self.active, self.active.bytes())
    }

    /// A batch at the wrong offset would damage the log permanently, so check it again.
    fn check(&self, header: &BatchHeader) -> Result<()> {
        if header.base_offset != self.end {
            return Err(self.misfit(&format!(
                "the batch starts at offset {}",
                header.base_offset
            )));
        }
        match self.last_epoch() {
            Some(epoch) if header.epoch < epoch => {
                Err(self.misfit(&format!("epoch {} follows epoch {epoch}", header.epoch)))
            }
            _ => Ok(()),
        }
    }

    fn is_full(&self, header: &BatchHeader, pending: u64) -> bool {
        let bytes = self.active.bytes() + pending;
        if bytes == 0 {
            return false;
        }
        let age = self
            .index
            .first_timestamp()
            .map_or(0, |first| header.max_timestamp.0.saturating_sub(first));
        bytes + header.size() as u64 > self.limits.segment_bytes
            || age > self.limits.segment_ms
            || self.index.is_beyond(header.last_offset())
    }

    /// Writes checked batches to the active segment.
    fn write(&mut self, batches: &Bytes) -> Result<()> {
        if batches.is_empty() {
            return Ok(());
        }
        let segment = Arc::clone(&self.active);
        let start = segment.bytes();
        self.dirty = true;
        segment
            .file
            .write_all_at(batches, start)
            .context("write", &segment.path)?;
        let mut at = 0;
        while let Some(Ok(header)) = batches.get(at..).map(BatchHeader::parse) {
            let entry = self.index.push(&header, start + at as u64);
            at += header.size();
            segment.publish(start + at as u64, entry);
        }
        if let Some(files) = &mut self.files {
            files.append(&segment.path, &self.index)?;
        }
        Ok(())
    }

    /// Makes all writes durable.
    #[track_caller]
    pub(crate) fn sync(&mut self) -> Result<()> {
        if self.dirty {
            self.active
                .file
                .sync_data()
                .context("sync", &self.active.path)?;
            self.dirty = false;
        }
        Ok(())
    }

    /// Closes the active segment and starts one at the end of the log.
    fn roll(&mut self) -> Result<()> {
        self.finish()?;
        let base = self.end;
        self.index = Index::new(base);
        let segment = Arc::new(Segment::open(&self.dir, base, 0, &[])?);
        cut(&segment.file, 0).context("truncate", &segment.path)?;
        self.files = Some(IndexFiles::create(&segment.path, &self.index)?);
        atomic::sync_dir(&self.dir)?;
        self.active = Arc::clone(&segment);
        self.reader.push(segment);
        Ok(())
    }

    /// Syncs the active segment and writes the files beside a closed one.
    fn finish(&mut self) -> Result<()> {
        self.sync()?;
        if let Some(files) = self.files.take() {
            files.close(&self.active.path, &mut self.index)?;
        }
        write_producer_snapshot(&self.dir, self.end)
    }

    /// Closes the log cleanly.
    pub(crate) fn close(&mut self) -> Result<()> {
        self.finish()?;
        atomic::sync_dir(&self.dir)
    }

    /// Truncates the log to `end`. Returns how many bytes were removed. Segments are deleted from
    /// the last to the first, so a crash leaves a longer log without a gap.
    pub(crate) fn truncate(&mut self, end: Offset) -> Result<u64> {
        if end >= self.end {
            return Ok(0);
        }
        self.forget_after(end)?;
        let reader = self.reader.clone();
        let mut removed_bytes = 0;
        reader.change(|segments| {
            let start = segments.first().map_or(end, |segment| segment.base);
            if end < start {
                return Err(self.misfit(&format!(
                    "it cannot be truncated to {end}, because it starts at {start}"
                )));
            }
            while segments.len() > 1
                && let Some(last) = segments.pop_if(|segment| segment.base >= end)
            {
                removed_bytes += last.bytes();
                remove_segment(&last.path)?;
                atomic::sync_dir(&self.dir)?;
            }
            let active = segments.last().expect("the first segment stays");
            let before = active.bytes();
            self.cut_segment(active, end)?;
            removed_bytes += before - active.bytes();
            self.active = Arc::clone(active);
            Ok(())
        })?;
        self.end = end;
        self.dirty = false;
        Ok(removed_bytes)
    }

    /// Updates the files that show how far the log reached, before it gets shorter: after a crash
    /// in between, it must not look as if it had lost records.
    fn forget_after(&mut self, end: Offset) -> Result<()> {
        for name in names(&self.dir)? {
            if numbered(&name, "snapshot").is_some_and(|offset| offset > end) {
                atomic::remove(&self.dir.join(name))?;
            }
        }
        self.epochs.retain(|(_, start)| *start < end);
        // This syncs the directory.
        epoch_checkpoint::write(&self.dir.join(EPOCH_CHECKPOINT_FILE), &self.epochs)
    }

    fn cut_segment(&mut self, segment: &Segment, end: Offset) -> Result<()> {
        let mut index = Index::new(segment.base);
        let mut bytes = 0;
        let mut reached = segment.base;
        let mut scan = BatchScan::new(&segment.file, 0, segment.bytes());
        while reached < end {
            let next = scan.next().context("read", &segment.path)?;
            let Next::Batch(position, batch) = next else {
                return Err(self.misfit("a batch to be kept cannot be read"));
            };
            if batch.end_offset() > end {
                return Err(
                    self.misfit(&format!("offset {end} is inside a batch, not between two"))
                );
            }
            index.push(batch.header(), position);
            reached = batch.end_offset();
            bytes = position + batch.size() as u64;
        }
        segment.reset(bytes, index.entries());
        cut(&segment.file, bytes).context("truncate", &segment.path)?;
        self.files = Some(IndexFiles::create(&segment.path, &index)?);
        self.index = index;
        Ok(())
    }

    /// The error for a command that does not fit the log, which is a bug.
    fn misfit(&self, what: &str) -> StorageFault {
        let sentence = format!(
            "The log in {} ends at offset {} and a write is inconsistent with it: {what}; this is \
             a bug of kraftd: report it and restart the node.",
            self.dir.display(),
            self.end
        );
        StorageFault::new(FaultKind::Damaged, &self.dir, sentence)
    }
}

/// Deletes the files of a segment, the log first: the next start deletes an index without a log.
pub(crate) fn remove_segment(log: &Path) -> Result<()> {
    for extension in ["log", "index", "timeindex"] {
        atomic::remove(&log.with_extension(extension))?;
    }
    Ok(())
}

/// The producer snapshot that Java writes at the end of each closed segment, without producers:
/// version 1, CRC-32C of the count, count 0.
pub(crate) const NO_PRODUCERS: [u8; 10] = [0, 1, 0x48, 0x67, 0x4b, 0xc7, 0, 0, 0, 0];

/// Checks that the path still leads to the open file and that no other process wrote to it. In a
/// removed or replaced directory acknowledged records would be lost, and a second writer (an
/// operator deleted the lock file) would damage the log.
fn check_still_ours(segment: &Segment, end: u64) -> Result<()> {
    let path = &segment.path;
    let open = segment.file.metadata().context("read", path)?;
    let refuse = |what: &str| {
        let sentence = format!(
            "{} {what} while it was in use; nothing more is written to the directory. If files \
             were restored, start once with --restored, or set the environment variable \
             KRAFTD_RESTORED to the current time.",
            path.display()
        );
        Err(StorageFault::new(FaultKind::Identity, path, sentence))
    };
    match fs::metadata(path) {
        Ok(named) if !named.is_same_file(&open) => refuse("was replaced by another file"),
        Ok(_) if open.bytes != end => refuse("was written by another process"),
        Ok(_) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => refuse("was removed"),
        Err(error) => Err(error).context("read", path),
    }
}

/// Its name shows that the log was synced up to `end`.
pub(crate) fn write_producer_snapshot(dir: &Path, end: Offset) -> Result<()> {
    let path = log_path(dir, end).with_extension("snapshot");
    fs::write(&path, &NO_PRODUCERS).context("write", &path)
}
