//! Checkpoint files: a snapshot of the metadata at an offset (KIP-630).
//!
//! A checkpoint has a control batch with the header (and with `kraft.version` and the voters), then
//! data batches, then a control batch with the footer. The offsets inside start at 0 and are
//! unrelated to those of the log. Every batch has the epoch of the snapshot's id. A file without a
//! footer is not a snapshot.

pub mod bootstrap;
pub(super) mod cancellation;
mod portions;
pub(crate) mod receive;
mod space;
mod temporary;

#[cfg(test)]
mod tests;

use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::slice;

use bytes::Bytes;
use kraftd_core::disk::{SnapshotChunk, SnapshotOrder, control};
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::batch::{BATCH_BYTES_MAX, Batch, BatchBuilder};
use kraftd_core::records::control::{self as wire, SnapshotFooter, SnapshotHeader};
use kraftd_core::records::{RecordFault, VersionedRecord};
use kraftd_core::types::{Offset, OffsetAndEpoch, Timestamp};

use self::cancellation::Cancellation;
use self::portions::PortionFsyncs;
use self::temporary::TemporaryFile;
use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::fs::{self, File, atomic};
use super::listing::{self, checkpoint_id, checkpoint_name};
use super::log::segment;
use super::reader::file::{MetadataFile, Role};
use super::reader::scan::decode_control_records;
use super::reader::walk::{Damage, Item, Walk};

/// The path of the snapshot `id` in the partition's directory `dir`.
pub fn path(dir: &Path, id: OffsetAndEpoch) -> PathBuf {
    dir.join(checkpoint_name(id))
}

/// Lets the group read the snapshots in the partition's directory `dir`, if it can read the newest
/// segment. kraftd 0.9.0 and older have stored snapshots with the mode 0400.
pub(super) fn share_like_segments(dir: &Path) -> Result<()> {
    let listing = listing::list(dir)?;
    if let Some(base) = listing.segment_bases.last() {
        let segment = segment::log_path(dir, *base);
        for id in listing.checkpoints {
            fs::share_with_group_like(&path(dir, id), &segment);
        }
    }
    Ok(())
}

/// An open checkpoint file.
#[derive(Debug)]
pub struct SnapshotFile(MetadataFile);

/// The control records and the header timestamp of a checkpoint, without its metadata records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub control_records: Vec<ControlRecord>,
    /// The timestamp of the newest record that the snapshot covers, from its header.
    pub last_timestamp: Timestamp,
}

impl SnapshotFile {
    /// Opens the file without checking its content.
    pub fn open(path: &Path) -> Result<Self> {
        let not_found_fault =
            || StorageFault::io("open", path, &std::io::ErrorKind::NotFound.into());
        Self::open_if_present(path)?.ok_or_else(not_found_fault)
    }

    /// Opens the file; `None` if it does not exist (any more).
    pub fn open_if_present(path: &Path) -> Result<Option<Self>> {
        let name = path.file_name().and_then(|name| name.to_str());
        Ok(MetadataFile::open_checkpoint(path, name.and_then(checkpoint_id))?.map(Self))
    }

    /// Opens a snapshot that a replica fetches. `None` for the bootstrap snapshot, which is never
    /// served, and for one that was deleted during the download.
    pub(crate) fn open_served(dir: &Path, id: OffsetAndEpoch) -> Result<Option<Self>> {
        if id == OffsetAndEpoch::BOOTSTRAP {
            return Ok(None);
        }
        Self::open_if_present(&path(dir, id))
    }

    pub(crate) const fn file(&self) -> &File {
        &self.0.file
    }

    /// Sets the path that errors show for the file.
    #[must_use]
    pub fn with_display_path(mut self, name: PathBuf) -> Self {
        self.0.path = name;
        self
    }

    /// Sets the snapshot id against which the content is checked, instead of the id in the file
    /// name.
    pub(crate) const fn with_expected_id(mut self, id: OffsetAndEpoch) -> Self {
        self.0.role = Role::Checkpoint { id };
        self
    }

    pub const fn bytes(&self) -> u64 {
        self.0.bytes
    }

    /// Reads the timestamp from the snapshot's header, without checking the rest of the file.
    /// `None` if the header cannot be read.
    pub fn last_timestamp(&self) -> Option<Timestamp> {
        let batch = self.batches().next()?.ok()?;
        let records = decode_control_records(&self.0.path, &batch).ok()?;
        match records.first()? {
            (_, wire::ControlRecord::SnapshotHeader(header)) => {
                Some(Timestamp(header.last_contained_log_timestamp))
            }
            _ => None,
        }
    }

    /// Iterates over the batches, and ends after the first error. The snapshot is valid only if the
    /// iterator ends without an error.
    pub fn batches(&self) -> impl Iterator<Item = Result<Batch>> {
        let mut walk = Walk::new(slice::from_ref(&self.0), None);
        let mut has_failed = false;
        std::iter::from_fn(move || {
            if has_failed {
                return None;
            }
            let batch = match walk.next()? {
                Ok(Item::Batch { batch, .. }) => Ok(batch),
                Ok(Item::Damage(damage)) => Err(damaged_fault(&damage)),
                Err(fault) => Err(fault),
            };
            has_failed = batch.is_err();
            Some(batch)
        })
    }

    /// Checks the whole file.
    ///
    /// # Errors
    /// `Damaged` when it is not a complete snapshot, `Unsupported` when this release does not know
    /// a control record.
    pub fn verify(&self) -> Result<Summary> {
        verify(&self.0)
    }

    /// Reads up to `bytes_max` bytes from `position` for a FetchSnapshot response. The chunk can
    /// end in the middle of a batch.
    pub fn read(&self, position: i64, bytes_max: usize) -> Result<SnapshotChunk> {
        let size = self.bytes();
        let Some(position) = u64::try_from(position)
            .ok()
            .filter(|position| *position < size)
        else {
            return Ok(SnapshotChunk::OutOfRange);
        };

        let bytes_left = usize::try_from(size - position).unwrap_or(usize::MAX);
        let mut buffer = vec![0; bytes_left.min(bytes_max).min(BATCH_BYTES_MAX)];
        self.0
            .file
            .read_exact_at(&mut buffer, position)
            .context("read", &self.0.path)?;
        let bytes = Bytes::from(buffer);
        Ok(SnapshotChunk::Bytes { size, bytes })
    }
}

fn damaged_fault(damage: &Damage) -> StorageFault {
    StorageFault::without_full_stop(FaultKind::Damaged, &damage.path, &damage.description)
}

/// Checks a whole checkpoint like [`SnapshotFile::verify`], for a file that is already open.
pub(crate) fn verify(file: &MetadataFile) -> Result<Summary> {
    summarize(file)?.map_err(|damage| damaged_fault(&damage))
}

/// Reads a whole checkpoint. Returns its summary, or the first damage if it is not valid.
pub(crate) fn summarize(file: &MetadataFile) -> Result<std::result::Result<Summary, Box<Damage>>> {
    let mut summary = Summary::default();
    for item in Walk::new(slice::from_ref(file), None) {
        let batch = match item? {
            Item::Batch { batch, .. } => batch,
            Item::Damage(damage) => return Ok(Err(damage)),
        };
        if !batch.is_control() {
            continue;
        }

        for (_, record) in decode_control_records(&file.path, &batch)? {
            if let wire::ControlRecord::SnapshotHeader(header) = &record {
                summary.last_timestamp = Timestamp(header.last_contained_log_timestamp);
            }
            summary.control_records.extend(control::from_wire(record));
        }
    }
    Ok(Ok(summary))
}

/// The most records in one batch of a snapshot that a running node writes.
const BATCH_RECORDS_MAX: u32 = 1024;

/// The result of writing a snapshot.
#[derive(Debug)]
pub(crate) enum WriteOutcome {
    /// The snapshot is durable under its final name, and has this size in bytes.
    Written(u64),
    /// The write was cancelled and left no file.
    Cancelled,
    /// The snapshot could not be written, and no file is left.
    Failed(StorageFault),
}

/// Writes a whole snapshot durably, unless it is cancelled.
///
/// # Errors
/// When the directory cannot be fsynced. The file may then not survive a power cut.
pub(crate) fn write(
    dir: &Path,
    request: &SnapshotOrder,
    cancellation: &Cancellation,
) -> Result<WriteOutcome> {
    if cancellation.is_cancelled() {
        return Ok(WriteOutcome::Cancelled);
    }
    match write_unsynced(dir, request, cancellation) {
        Ok(Some(bytes)) => atomic::sync_dir(dir).map(|()| WriteOutcome::Written(bytes)),
        Ok(None) => Ok(WriteOutcome::Cancelled),
        Err(fault) => Ok(WriteOutcome::Failed(fault)),
    }
}

/// Writes and renames the file, but does not fsync the directory. Returns the file's size, or
/// `None` if the write was cancelled. An error leaves no file.
fn write_unsynced(
    dir: &Path,
    request: &SnapshotOrder,
    cancellation: &Cancellation,
) -> Result<Option<u64>> {
    let SnapshotOrder {
        id,
        last_timestamp,
        timestamp,
        control,
        content,
        bytes_expected,
    } = request;
    let mut writer = SnapshotWriter::create(dir, *id, *last_timestamp, *timestamp, control)?;
    let mut fsyncs = PortionFsyncs::default();

    // The callback cannot stop the iteration, so it skips all records after an error or a
    // cancellation.
    let mut write_result = writer.check_space(*bytes_expected);
    content.records(&mut |record| {
        if write_result.is_ok() && !cancellation.is_cancelled() {
            write_result = writer.push_in_portions(record, *bytes_expected, &mut fsyncs);
        }
    });
    fsyncs.wait()?;
    write_result?;

    if cancellation.is_cancelled() {
        return Ok(None);
    }
    writer.finish_unsynced().map(Some)
}

/// Writes a checkpoint under a temporary name and renames it when it is complete.
#[derive(Debug)]
pub struct SnapshotWriter {
    dir: PathBuf,
    id: OffsetAndEpoch,
    temporary_file: TemporaryFile,
    /// The timestamp that every batch of the snapshot gets.
    timestamp: Timestamp,
    file_writer: BufWriter<File>,
    batch: BatchBuilder,
    /// The buffer into which each record is encoded, kept to avoid allocations.
    record_buffer: Vec<u8>,
    /// The size of the file so far, including the bytes that `file_writer` still buffers.
    bytes: u64,
}

impl SnapshotWriter {
    /// Starts the snapshot `id` in `dir`, which must exist. `last_timestamp` goes into the header,
    /// and `timestamp` into every batch. `control` has `kraft.version` and the voters, if any.
    pub fn create(
        dir: &Path,
        id: OffsetAndEpoch,
        last_timestamp: Timestamp,
        timestamp: Timestamp,
        control: &[wire::ControlRecord],
    ) -> Result<Self> {
        let name = checkpoint_name(id);
        let (temporary, file) = TemporaryFile::create(dir.join(format!("{name}.part")))?;

        let mut writer = Self {
            dir: dir.to_path_buf(),
            id,
            temporary_file: temporary,
            timestamp,
            file_writer: BufWriter::new(file),
            batch: BatchBuilder::control(Offset::ZERO, id.epoch, timestamp),
            record_buffer: Vec::new(),
            bytes: 0,
        };

        let header = SnapshotHeader {
            version: 0,
            last_contained_log_timestamp: last_timestamp.0,
            ..SnapshotHeader::default()
        };
        writer.push_control(&header.into())?;
        for record in control {
            writer.push_control(record)?;
        }
        writer.end_batch()?;
        Ok(writer)
    }

    /// Adds a metadata record, in a new batch when the current one is full.
    pub fn push(&mut self, record: &VersionedRecord) -> Result<()> {
        self.record_buffer.clear();
        record
            .encode_into(&mut self.record_buffer)
            .map_err(|fault| self.encoding_error(&fault))?;

        if self.batch.size_with(None, Some(self.record_buffer.len())) > BATCH_BYTES_MAX {
            self.end_batch()?;
        }
        self.batch.push(None, Some(&self.record_buffer));
        Ok(())
    }

    /// Writes the current batch, if it has records. The next record starts a new one.
    pub fn end_batch(&mut self) -> Result<()> {
        if self.batch.is_empty() {
            return Ok(());
        }

        let next_offset = self.batch.next_offset();
        let next_batch = BatchBuilder::data(next_offset, self.id.epoch, self.timestamp);
        let batch = std::mem::replace(&mut self.batch, next_batch).build();
        self.bytes += batch.size() as u64;
        self.file_writer
            .write_all(batch.bytes())
            .context("write", self.temporary_file.path())
    }

    /// Checks that the disk has space for the rest of the snapshot, and still some for the log.
    fn check_space(&self, bytes_expected: u64) -> Result<()> {
        let bytes_left = bytes_expected.saturating_sub(self.bytes);
        space::check(
            self.file_writer.get_ref(),
            self.temporary_file.path(),
            bytes_left,
            space::LOCAL_SNAPSHOT_RESERVE_BYTES,
        )
    }

    /// Like [`Self::push`], for a disk that the log is using too: checks the free space after each
    /// batch, and fsyncs the file in portions.
    fn push_in_portions(
        &mut self,
        record: &VersionedRecord,
        bytes_expected: u64,
        fsyncs: &mut PortionFsyncs,
    ) -> Result<()> {
        self.push(record)?;
        if self.batch.count() >= BATCH_RECORDS_MAX {
            self.end_batch()?;
            self.check_space(bytes_expected)?;
        }
        fsyncs.begin_if_due(self.temporary_file.path(), self.bytes)
    }

    /// Writes the footer, makes the file durable and read-only, and renames it durably. Returns the
    /// file's size.
    ///
    /// # Errors
    /// When any of these steps fails. No file remains then, unless only the final fsync of the
    /// directory failed.
    pub fn finish(self) -> Result<u64> {
        let dir = self.dir.clone();
        let bytes = self.finish_unsynced()?;
        atomic::sync_dir(&dir)?;
        Ok(bytes)
    }

    /// Like [`Self::finish`], but does not fsync the directory. An error leaves no file.
    fn finish_unsynced(mut self) -> Result<u64> {
        self.end_batch()?;
        let next_offset = self.batch.next_offset();
        self.batch = BatchBuilder::control(next_offset, self.id.epoch, self.timestamp);
        self.push_control(&SnapshotFooter::default().into())?;
        self.end_batch()?;

        self.file_writer
            .flush()
            .context("write", self.temporary_file.path())?;
        self.temporary_file
            .finish(self.file_writer.get_ref(), &path(&self.dir, self.id))?;
        Ok(self.bytes)
    }

    fn push_control(&mut self, record: &wire::ControlRecord) -> Result<()> {
        self.batch
            .push_control(record)
            .map_err(|fault| self.encoding_error(&fault))
    }

    fn encoding_error(&self, fault: &RecordFault) -> StorageFault {
        let message = format!(
            "{} cannot be written: {fault}.",
            self.temporary_file.path().display()
        );
        StorageFault::new(FaultKind::Unsupported, self.temporary_file.path(), message)
    }
}
