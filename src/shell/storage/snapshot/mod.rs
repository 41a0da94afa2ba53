//! Checkpoint files: a snapshot of the metadata at an offset (KIP-630).
//!
//! A control batch with the header (and `kraft.version` and voters), data batches, a control batch
//! with the footer. The offsets inside start at 0 and are unrelated to those of the log; every
//! batch has the epoch of the snapshot's id. A file without a footer is not a snapshot.

pub mod bootstrap;
pub(super) mod pace;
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

use self::pace::Pace;
use self::temporary::TemporaryFile;
use super::fault::{FaultKind, IoContext as _, Result, StorageFault};
use super::fs::{File, atomic};
use super::listing::{checkpoint_id, checkpoint_name};
use super::reader::file::{MetadataFile, Role};
use super::reader::scan::wire_records;
use super::reader::walk::{Damage, Item, Walk};

/// The path of the snapshot `id` in the partition's directory `dir`.
pub fn path(dir: &Path, id: OffsetAndEpoch) -> PathBuf {
    dir.join(checkpoint_name(id))
}

/// An open checkpoint file.
#[derive(Debug)]
pub struct SnapshotFile(MetadataFile);

/// The content of a checkpoint without its metadata records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub control: Vec<ControlRecord>,
    /// Timestamp of the newest record that the snapshot covers, from its header.
    pub last_timestamp: Timestamp,
}

impl SnapshotFile {
    /// Opens the file without checking its content.
    pub fn open(path: &Path) -> Result<Self> {
        let missing = || StorageFault::io("open", path, &std::io::ErrorKind::NotFound.into());
        Self::open_if_present(path)?.ok_or_else(missing)
    }

    /// Opens the file; `None` if it does not exist (any more).
    pub fn open_if_present(path: &Path) -> Result<Option<Self>> {
        let name = path.file_name().and_then(|name| name.to_str());
        Ok(MetadataFile::checkpoint(path, name.and_then(checkpoint_id))?.map(Self))
    }

    /// Sets the path that errors show for the file.
    #[must_use]
    pub fn named(mut self, name: PathBuf) -> Self {
        self.0.path = name;
        self
    }

    /// Sets the id that the file must have, whatever its name.
    pub(crate) const fn expect(mut self, id: OffsetAndEpoch) -> Self {
        self.0.role = Role::Checkpoint { id };
        self
    }

    pub const fn bytes(&self) -> u64 {
        self.0.bytes
    }

    /// The timestamp in the header, without checking the rest; `None` when it cannot be read.
    pub fn last_timestamp(&self) -> Option<Timestamp> {
        let batch = self.batches().next()?.ok()?;
        let records = wire_records(&self.0.path, &batch).ok()?;
        match records.first()? {
            (_, wire::ControlRecord::SnapshotHeader(header)) => {
                Some(Timestamp(header.last_contained_log_timestamp))
            }
            _ => None,
        }
    }

    /// The batches. After the last one without an error, the whole snapshot is valid.
    pub fn batches(&self) -> impl Iterator<Item = Result<Batch>> {
        let mut walk = Walk::new(slice::from_ref(&self.0), None);
        let mut has_failed = false;
        std::iter::from_fn(move || {
            if has_failed {
                return None;
            }
            let batch = match walk.next()? {
                Ok(Item::Batch { batch, .. }) => Ok(batch),
                Ok(Item::Damage(damage)) => Err(damaged(&damage)),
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

    /// Up to `bytes_max` bytes from `position`, not aligned to batches.
    pub fn read(&self, position: i64, bytes_max: usize) -> Result<SnapshotChunk> {
        let size = self.bytes();
        let Some(position) = u64::try_from(position).ok().filter(|it| *it < size) else {
            return Ok(SnapshotChunk::OutOfRange);
        };
        let left = usize::try_from(size - position).unwrap_or(usize::MAX);
        let mut buffer = vec![0; left.min(bytes_max).min(BATCH_BYTES_MAX)];
        self.0
            .file
            .read_exact_at(&mut buffer, position)
            .context("read", &self.0.path)?;
        let bytes = Bytes::from(buffer);
        Ok(SnapshotChunk::Bytes { size, bytes })
    }
}

fn damaged(damage: &Damage) -> StorageFault {
    StorageFault::from_clause(FaultKind::Damaged, &damage.path, &damage.sentence)
}

/// See [`SnapshotFile::verify`].
pub(crate) fn verify(file: &MetadataFile) -> Result<Summary> {
    summarize(file)?.map_err(|damage| damaged(&damage))
}

/// Reads a whole checkpoint. Returns the first damage if it is not valid.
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
        for (_, record) in wire_records(&file.path, &batch)? {
            if let wire::ControlRecord::SnapshotHeader(header) = &record {
                summary.last_timestamp = Timestamp(header.last_contained_log_timestamp);
            }
            summary.control.extend(control::from_wire(record));
        }
    }
    Ok(Ok(summary))
}

/// Records in one batch of a snapshot.
const BATCH_RECORDS_MAX: u32 = 1024;

/// The result of writing a snapshot.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// It is durable under its name and has this size.
    Written(u64),
    /// It was cancelled and left no file.
    Cancelled,
    /// It could not be written and left no file.
    Failed(StorageFault),
}

/// Writes a whole snapshot.
///
/// # Errors
/// When the directory cannot be synced: the file may or may not survive a power cut.
pub(crate) fn write(dir: &Path, order: &SnapshotOrder, pace: Pace) -> Result<Outcome> {
    if pace.is_cancelled() {
        return Ok(Outcome::Cancelled);
    }
    match write_unsynced(dir, order, pace) {
        Ok(Some(bytes)) => atomic::sync_dir(dir).map(|()| Outcome::Written(bytes)),
        Ok(None) => Ok(Outcome::Cancelled),
        Err(fault) => Ok(Outcome::Failed(fault)),
    }
}

/// Writes the file without syncing the directory. Returns its size, or `None` when it was
/// cancelled. An error leaves no file.
fn write_unsynced(dir: &Path, order: &SnapshotOrder, mut pace: Pace) -> Result<Option<u64>> {
    let SnapshotOrder {
        id,
        last_timestamp,
        timestamp,
        control,
        content,
        bytes_expected,
    } = order;
    let mut writer = SnapshotWriter::create(dir, *id, *last_timestamp, *timestamp, control)?;
    let mut goes_on = writer.check_space(*bytes_expected).map(|()| true);
    content.records(&mut |record| {
        if matches!(goes_on, Ok(true)) {
            let pushed = writer.push(&record);
            goes_on = pushed.and_then(|()| writer.keep_pace(*bytes_expected, &mut pace));
        }
    });
    if !goes_on? || pace.is_cancelled() {
        return Ok(None);
    }
    writer.finish_unsynced().map(Some)
}

/// Writes a checkpoint under a temporary name and renames it when it is complete.
#[derive(Debug)]
pub struct SnapshotWriter {
    dir: PathBuf,
    id: OffsetAndEpoch,
    temporary: TemporaryFile,
    timestamp: Timestamp,
    out: BufWriter<File>,
    batch: BatchBuilder,
    value: Vec<u8>,
    /// Size of the file, with the bytes buffered in `out`.
    bytes: u64,
}

impl SnapshotWriter {
    /// Starts the snapshot `id` in `dir`, which must exist. The header has `last_timestamp`, every
    /// batch has `timestamp`; `control` has `kraft.version` and voters, if any.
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
            temporary,
            timestamp,
            out: BufWriter::with_capacity(1 << 17, file),
            batch: BatchBuilder::control(Offset::ZERO, id.epoch, timestamp),
            value: Vec::new(),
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
        self.value.clear();
        record
            .encode_into(&mut self.value)
            .map_err(|fault| self.unwritable(&fault))?;
        if self.batch.size_with(None, Some(self.value.len())) > BATCH_BYTES_MAX {
            self.end_batch()?;
        }
        self.batch.push(None, Some(&self.value));
        Ok(())
    }

    /// Ends the batch; the next record starts another.
    pub fn end_batch(&mut self) -> Result<()> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let next = self.batch.next_offset();
        let following = BatchBuilder::data(next, self.id.epoch, self.timestamp);
        let batch = std::mem::replace(&mut self.batch, following).build();
        self.bytes += batch.size() as u64;
        self.out
            .write_all(batch.bytes())
            .context("write", self.temporary.path())
    }

    /// Checks that the rest of the expected bytes leaves enough space for the log.
    fn check_space(&self, bytes_expected: u64) -> Result<()> {
        let left = bytes_expected.saturating_sub(self.bytes);
        space::check(
            self.out.get_ref(),
            self.temporary.path(),
            left,
            space::MINIMUM,
        )
    }

    /// Ends a full batch and pauses if that is due. False when the snapshot was cancelled.
    fn keep_pace(&mut self, bytes_expected: u64, pace: &mut Pace) -> Result<bool> {
        if self.batch.count() < BATCH_RECORDS_MAX {
            return Ok(true);
        }
        self.end_batch()?;
        self.check_space(bytes_expected)?;
        if pace.is_due(self.bytes) {
            self.out.flush().context("write", self.temporary.path())?;
            return Ok(!pace.pause(self.out.get_ref(), self.bytes));
        }
        Ok(!pace.is_cancelled())
    }

    /// Writes the footer, makes the file durable and read-only, and renames it durably. Returns its
    /// size.
    ///
    /// # Errors
    /// When any of that fails. The file is left only if the sync of the directory failed.
    pub fn finish(self) -> Result<u64> {
        let dir = self.dir.clone();
        let bytes = self.finish_unsynced()?;
        atomic::sync_dir(&dir)?;
        Ok(bytes)
    }

    /// [`Self::finish`] without the sync of the directory. An error leaves no file.
    fn finish_unsynced(mut self) -> Result<u64> {
        self.end_batch()?;
        let next = self.batch.next_offset();
        self.batch = BatchBuilder::control(next, self.id.epoch, self.timestamp);
        self.push_control(&SnapshotFooter::default().into())?;
        self.end_batch()?;
        self.out.flush().context("write", self.temporary.path())?;
        self.temporary
            .finish(self.out.get_ref(), &path(&self.dir, self.id))?;
        Ok(self.bytes)
    }

    fn push_control(&mut self, record: &wire::ControlRecord) -> Result<()> {
        self.batch
            .push_control(record)
            .map_err(|fault| self.unwritable(&fault))
    }

    fn unwritable(&self, fault: &RecordFault) -> StorageFault {
        let sentence = format!(
            "{} cannot be written: {fault}.",
            self.temporary.path().display()
        );
        StorageFault::new(FaultKind::Unsupported, self.temporary.path(), sentence)
    }
}
