//! Stores a snapshot that is fetched from another node (KIP-630, FetchSnapshot). Its parts are
//! written to a temporary file, which is checked and renamed when it is complete.

use std::cmp::Ordering;
use std::path::Path;

use kraftd_core::disk::{ReceiveError, SnapshotPart, StoredSnapshot};
use kraftd_core::types::OffsetAndEpoch;

use super::temporary::TemporaryFile;
use super::{SnapshotFile, path, space};
use crate::fault::{FaultKind, IoContext as _, Result, StorageFault};
use crate::fs::{File, atomic};
use crate::listing::checkpoint_name;

/// A snapshot that is being fetched, with the temporary file that holds the bytes received so far.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    id: OffsetAndEpoch,
    temporary_file: TemporaryFile,
    file: File,
    bytes: u64,
}

/// The result of writing one part of a fetched snapshot.
#[derive(Debug)]
pub(crate) enum PartOutcome {
    /// The part was written, and more parts must follow.
    Incomplete(IncomingSnapshot),
    /// The part was written and completes the snapshot.
    Complete(IncomingSnapshot),
    /// The part does not continue the previous one, or the disk is full.
    Rejected(ReceiveError),
}

impl IncomingSnapshot {
    /// Writes a part of the snapshot. Position 0 starts a new file, and every other part must
    /// continue `snapshot_so_far`.
    ///
    /// # Errors
    /// When the file cannot be written for another reason than a full disk.
    pub(crate) fn write_part(
        dir: &Path,
        snapshot_so_far: Option<Self>,
        part: &SnapshotPart,
    ) -> Result<PartOutcome> {
        let write_result = Self::write(dir, snapshot_so_far, part);
        write_result.or_else(|fault| to_receive_error(fault).map(PartOutcome::Rejected))
    }

    fn write(
        dir: &Path,
        snapshot_so_far: Option<Self>,
        part: &SnapshotPart,
    ) -> Result<PartOutcome> {
        let OffsetAndEpoch { offset, epoch } = part.id;
        let reject_as_invalid = |message| Ok(PartOutcome::Rejected(ReceiveError::Invalid(message)));

        let mut incoming_snapshot = match snapshot_so_far {
            previous_snapshot if part.position == 0 => {
                drop(previous_snapshot); // Deletes its file, which can have the same name.
                Self::start(dir, part)?
            }
            Some(incoming_snapshot)
                if incoming_snapshot.id == part.id && incoming_snapshot.bytes == part.position =>
            {
                incoming_snapshot
            }
            previous_snapshot => {
                return reject_as_invalid(format!(
                    "a part of the snapshot {offset}-{epoch} starts at byte {}, but {} bytes were \
                     received",
                    part.position,
                    previous_snapshot.map_or(0, |incoming_snapshot| incoming_snapshot.bytes)
                ));
            }
        };

        let file = &incoming_snapshot.file;
        file.write_all_at(&part.bytes, incoming_snapshot.bytes)
            .context("write", incoming_snapshot.temporary_file.path())?;
        incoming_snapshot.bytes += part.bytes.len() as u64;

        match incoming_snapshot.bytes.cmp(&part.size) {
            Ordering::Less => Ok(PartOutcome::Incomplete(incoming_snapshot)),
            Ordering::Equal => Ok(PartOutcome::Complete(incoming_snapshot)),
            Ordering::Greater => reject_as_invalid(format!(
                "the snapshot {offset}-{epoch} was announced with {} bytes, but {} were received",
                part.size, incoming_snapshot.bytes
            )),
        }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Creates the temporary file, if the disk has space for the whole snapshot.
    fn start(dir: &Path, part: &SnapshotPart) -> Result<Self> {
        // Use a different temporary name than for a snapshot that this node writes itself, because
        // both can have the same id at the same time.
        let name = checkpoint_name(part.id).replace(".checkpoint", "-fetched.checkpoint.part");
        let (temporary, file) = TemporaryFile::create(dir.join(name))?;
        space::check(
            &file,
            temporary.path(),
            part.size,
            space::FETCHED_SNAPSHOT_RESERVE_BYTES,
        )?;
        Ok(Self {
            id: part.id,
            temporary_file: temporary,
            file,
            bytes: 0,
        })
    }

    /// Checks the whole file, makes it durable and read-only, and renames it durably.
    ///
    /// # Errors
    /// When the disk fails for another reason than missing space.
    pub(crate) fn finish(
        self,
        dir: &Path,
    ) -> Result<std::result::Result<StoredSnapshot, ReceiveError>> {
        match self.finish_unsynced(dir) {
            // A failed fsync of the directory is always fatal: a power cut could lose the snapshot.
            Ok(stored_snapshot) => atomic::sync_dir(dir).map(|()| Ok(stored_snapshot)),
            Err(fault) => to_receive_error(fault).map(Err),
        }
    }

    /// Like [`Self::finish`], but does not fsync the directory. An error leaves no file.
    fn finish_unsynced(self, dir: &Path) -> Result<StoredSnapshot> {
        let summary = SnapshotFile::open(self.temporary_file.path())?
            .with_expected_id(self.id)
            .verify()?;
        self.temporary_file
            .finish(&self.file, &path(dir, self.id))?;
        Ok(StoredSnapshot {
            id: self.id,
            bytes: self.bytes,
            last_timestamp: Some(summary.last_timestamp),
        })
    }
}

/// Converts a storage error to a [`ReceiveError`] if it is not fatal: the sender's data is invalid,
/// or the disk is full until an operator frees space. Any other error is returned as `Err`.
fn to_receive_error(fault: StorageFault) -> Result<ReceiveError> {
    match fault.kind {
        FaultKind::Damaged | FaultKind::Unsupported => Ok(ReceiveError::Invalid(fault.to_string())),
        FaultKind::NoSpace => Ok(ReceiveError::NoSpace(fault.to_string())),
        _ => Err(fault),
    }
}
