//! Segment files, and reads of the log.
//!
//! The disk thread appends, rolls and truncates, while another thread reads. They share the list of
//! segments and each segment's published length, up to which it has complete batches that do not
//! change. The list is locked only while it is changed and during a read, so a truncation waits for
//! the current read.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use bytes::Bytes;
use kraftd_core::records::batch::{Batch, BatchFault, BatchHeader, HEADER_BYTES};
use kraftd_core::types::Offset;
use tokio::time::Instant;

use super::checked::CheckedRanges;
use super::index::Entry;
use crate::fault::{FaultKind, IoContext as _, Result, StorageFault};
use crate::fs::{File, Mode};
use crate::reader::scan::read_at;

/// The maximum size of a read, unless a single batch is larger.
const READ_BYTES_MAX: usize = 8 << 20;

/// The path of the segment that starts at `base`.
pub fn log_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{:020}.log", base.0))
}

/// An open segment file, which the disk thread and the reading thread share.
#[derive(Debug)]
pub(crate) struct Segment {
    /// The base offset: the offset of the segment's first record, as in the file name.
    pub(crate) base: Offset,
    pub(crate) path: PathBuf,
    pub(crate) file: File,
    /// The length that is visible to readers. The file has complete batches up to here.
    bytes: AtomicU64,
    /// The offset index of the batches that are visible to readers.
    entries: RwLock<Vec<Entry>>,
    checked: Mutex<CheckedRanges>,
}

impl Segment {
    /// Opens or creates the file of the segment that starts at `base`.
    pub(crate) fn open(dir: &Path, base: Offset, bytes: u64, entries: &[Entry]) -> Result<Self> {
        let path = log_path(dir, base);
        let file = File::open_as(&path, Mode::ReadWriteOrCreate).context("open", &path)?;
        Ok(Self {
            base,
            path,
            file,
            bytes: AtomicU64::new(bytes),
            entries: RwLock::new(entries.to_vec()),
            checked: Mutex::default(),
        })
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    /// Makes an appended batch visible to readers: sets the new length, and adds its index entry if
    /// it has one.
    pub(crate) fn publish(&self, bytes: u64, entry: Option<Entry>) {
        if let Some(entry) = entry {
            self.entries
                .write()
                .unwrap_or_else(PoisonError::into_inner)
                .push(entry);
        }
        self.bytes.store(bytes, Ordering::Release);
    }

    /// Replaces the length and the index entries that readers see. Call this before truncating the
    /// file.
    pub(crate) fn reset(&self, bytes: u64, entries: &[Entry]) {
        self.bytes.store(bytes, Ordering::Release);
        *self.entries.write().unwrap_or_else(PoisonError::into_inner) = entries.to_vec();
    }

    /// The bytes of the file that hold the first batch that ends at or after the offset
    /// `start_offset`. `None` if the segment has no such batch.
    fn find_batch(&self, start_offset: Offset) -> Result<Option<Range<u64>>> {
        let end = self.bytes();
        let relative_offset = start_offset.0.saturating_sub(self.base.0);

        // The index is sparse, so start at its last entry at or before the offset, and scan the
        // batch headers from there.
        let mut position = {
            let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
            let entries_before = entries
                .partition_point(|entry| i64::from(entry.relative_offset) <= relative_offset);
            entries_before
                .checked_sub(1)
                .map_or(0, |last| u64::from(entries[last].position))
        };
        while position + HEADER_BYTES as u64 <= end {
            let mut bytes = [0; HEADER_BYTES];
            self.file
                .read_exact_at(&mut bytes, position)
                .context("read", &self.path)?;
            let header =
                BatchHeader::parse(&bytes).map_err(|fault| self.damaged_fault(position, &fault))?;
            if header.last_offset() >= start_offset {
                return Ok(Some(position..position + header.size() as u64));
            }
            position += header.size() as u64;
        }
        Ok(None)
    }

    /// Reads complete batches from `position` on that start before the offset `end_offset`, and
    /// checks their CRCs. Returns up to `bytes_max` bytes, but at least one batch.
    fn read(&self, position: u64, end_offset: Offset, bytes_max: usize) -> Result<Bytes> {
        let bytes_left = self.bytes().saturating_sub(position);
        let bytes = bytes_left.min(bytes_max.clamp(HEADER_BYTES, READ_BYTES_MAX) as u64);
        let mut buffer = read_at(&self.file, position, bytes).context("read", &self.path)?;

        // The first batch is returned whole even if it exceeds the limit, so that a fetch always
        // makes progress.
        let first_header =
            BatchHeader::parse(&buffer).map_err(|fault| self.damaged_fault(position, &fault))?;
        if first_header.size() as u64 > bytes_left {
            return Err(self.damaged_fault(position, &BatchFault::Truncated));
        }
        if first_header.size() > buffer.len() {
            buffer = read_at(&self.file, position, first_header.size() as u64)
                .context("read", &self.path)?;
        }

        let mut rest = buffer.clone();
        let mut valid_bytes = 0;
        loop {
            match Batch::take_from(&mut rest) {
                Ok(Some(batch)) => {
                    if batch.base_offset() >= end_offset
                        || (valid_bytes > 0 && valid_bytes + batch.size() > bytes_max)
                    {
                        break;
                    }
                    batch.verify_crc().map_err(|fault| {
                        self.damaged_fault(position + valid_bytes as u64, &fault)
                    })?;
                    valid_bytes += batch.size();
                }
                Ok(None) => break,
                Err(fault) => return Err(self.damaged_fault(position + valid_bytes as u64, &fault)),
            }
        }
        Ok(buffer.slice(..valid_bytes))
    }

    /// The bytes of the file that [`Self::read`] would return, or a few batches less. It reads them
    /// only if no call has recently checked their CRCs, so they must be committed.
    fn locate(
        &self,
        first: Range<u64>,
        end_offset: Offset,
        bytes_max: usize,
    ) -> Result<Range<u64>> {
        // The length is taken first, because batches from `end_offset` on can be appended any time.
        let length = self.bytes();
        let mut end = self
            .find_batch(end_offset)?
            .map_or(length, |batch| batch.start);

        // Each entry of the index is the start of a batch.
        let limit = first.start + bytes_max as u64;
        if end > limit {
            let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
            let fitting = entries.partition_point(|entry| u64::from(entry.position) <= limit);
            let last = entries[..fitting].last();
            let boundary = last.map_or(0, |entry| u64::from(entry.position));
            end = end.min(boundary.max(first.end));
        }

        let now = Instant::now();
        let mut range = first.start..end;
        if !self
            .checked
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(&range, now)
        {
            let bytes = usize::try_from(end - first.start).unwrap_or(usize::MAX);
            let batches = self.read(first.start, end_offset, bytes)?;
            range.end = range.start + batches.len() as u64;
            self.checked
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .add(range.clone(), now);
        }
        Ok(range)
    }

    /// The error for corrupt bytes that were valid when this process wrote or recovered them.
    fn damaged_fault(&self, position: u64, fault: &BatchFault) -> StorageFault {
        let message = format!(
            "{} is damaged at byte {position}: {fault}. The bytes were valid when this process \
             started or wrote them, so the disk or the file system changed them; check the disk.",
            self.path.display()
        );
        StorageFault::new(FaultKind::Damaged, &self.path, message)
    }
}

/// A handle for reading the log from any thread. It shares the list of segments, in ascending
/// order, with the disk thread.
#[derive(Clone, Debug)]
pub(crate) struct LogReader {
    segments: Arc<RwLock<Vec<Arc<Segment>>>>,
}

impl LogReader {
    pub(crate) fn new(segments: Vec<Arc<Segment>>) -> Self {
        Self {
            segments: Arc::new(RwLock::new(segments)),
        }
    }

    /// Reads batches from one segment, as [`kraftd_core::disk::Command::Read`] specifies.
    pub(crate) fn read(
        &self,
        start_offset: Offset,
        end_offset: Offset,
        bytes_max: usize,
    ) -> Result<Bytes> {
        let read = self.with_first_batch(start_offset, end_offset, |segment, first| {
            segment.read(first.start, end_offset, bytes_max)
        });
        Ok(read?.unwrap_or_default())
    }

    /// Like [`Self::read`], but for committed batches, and returns where they are.
    pub(crate) fn locate(
        &self,
        start_offset: Offset,
        end_offset: Offset,
        bytes_max: usize,
    ) -> Result<Option<(Arc<Segment>, Range<u64>)>> {
        self.with_first_batch(start_offset, end_offset, |segment, first| {
            let range = segment.locate(first, end_offset, bytes_max)?;
            Ok((Arc::clone(segment), range))
        })
    }

    /// Calls `read` with the segment and the bytes of the batch at `start_offset`, while no
    /// truncation can run. Returns `None` if the log has no such batch.
    fn with_first_batch<T>(
        &self,
        start_offset: Offset,
        end_offset: Offset,
        read: impl FnOnce(&Arc<Segment>, Range<u64>) -> Result<T>,
    ) -> Result<Option<T>> {
        let segments = self.segments.read().unwrap_or_else(PoisonError::into_inner);
        let segments_before = segments.partition_point(|segment| segment.base <= start_offset);
        let Some(first_index) = segments_before.checked_sub(1) else {
            return Ok(None);
        };

        for segment in &segments[first_index..] {
            if segment.base >= end_offset {
                break;
            }
            if let Some(first) = segment.find_batch(start_offset)? {
                return read(segment, first).map(Some);
            }
        }
        Ok(None)
    }

    pub(crate) fn push(&self, segment: Arc<Segment>) {
        self.segments
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .push(segment);
    }

    /// Changes the list of segments under its lock, so that no read runs at the same time.
    pub(crate) fn change_segments<T>(
        &self,
        change: impl FnOnce(&mut Vec<Arc<Segment>>) -> Result<T>,
    ) -> Result<T> {
        let mut segments = self
            .segments
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        change(&mut segments)
    }
}

/// Truncates a file to `bytes` and fsyncs it.
pub(crate) fn truncate_and_sync(file: &File, bytes: u64) -> io::Result<()> {
    file.set_len(bytes)?;
    file.sync_all()
}
