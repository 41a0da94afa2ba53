//! A snapshot from another node (KIP-630, FetchSnapshot): parts are written to a temporary file,
//! which is checked and renamed when it is complete.

use std::cmp::Ordering;
use std::path::Path;

use kraftd_core::disk::{ReceiveError, SnapshotPart, StoredSnapshot};
use kraftd_core::types::OffsetAndEpoch;

use super::temporary::TemporaryFile;
use super::{SnapshotFile, path, space};
use crate::storage::fault::{FaultKind, IoContext as _, Result, StorageFault};
use crate::storage::fs::{File, atomic};
use crate::storage::listing::checkpoint_name;

/// The temporary file.
#[derive(Debug)]
pub(crate) struct Receiving {
    id: OffsetAndEpoch,
    temporary: TemporaryFile,
    file: File,
    bytes: u64,
}

/// The result of a part.
#[derive(Debug)]
pub(crate) enum Received {
    /// It was written, and more parts are missing.
    Incomplete(Receiving),
    /// It was the last one.
    Complete(Receiving),
    /// It does not follow the part before, or the disk is full.
    Rejected(ReceiveError),
}

impl Receiving {
    /// Writes a part. Position 0 starts a new file, every other part must follow the one before.
    ///
    /// # Errors
    /// When the file cannot be written for another reason than a full disk.
    pub(crate) fn take(dir: &Path, current: Option<Self>, part: &SnapshotPart) -> Result<Received> {
        let taken = Self::write(dir, current, part);
        taken.or_else(|fault| reject(fault).map(Received::Rejected))
    }

    fn write(dir: &Path, current: Option<Self>, part: &SnapshotPart) -> Result<Received> {
        let OffsetAndEpoch { offset, epoch } = part.id;
        let invalid = |sentence| Ok(Received::Rejected(ReceiveError::Invalid(sentence)));
        let mut receiving = match current {
            other if part.position == 0 => {
                drop(other); // Deletes its file, which can have the same name.
                Self::start(dir, part)?
            }
            Some(it) if it.id == part.id && it.bytes == part.position => it,
            other => {
                return invalid(format!(
                    "a part of the snapshot {offset}-{epoch} starts at byte {}, but {} bytes were \
                     received",
                    part.position,
                    other.map_or(0, |it| it.bytes)
                ));
            }
        };
        let file = &receiving.file;
        file.write_all_at(&part.bytes, receiving.bytes)
            .context("write", receiving.temporary.path())?;
        receiving.bytes += part.bytes.len() as u64;
        match receiving.bytes.cmp(&part.size) {
            Ordering::Less => Ok(Received::Incomplete(receiving)),
            Ordering::Equal => Ok(Received::Complete(receiving)),
            Ordering::Greater => invalid(format!(
                "the snapshot {offset}-{epoch} was announced with {} bytes, but {} were received",
                part.size, receiving.bytes
            )),
        }
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Creates the file if the disk has space for all of it.
    fn start(dir: &Path, part: &SnapshotPart) -> Result<Self> {
        // This node may write a snapshot with the same id at the same time.
        let name = checkpoint_name(part.id).replace(".checkpoint", "-fetched.checkpoint.part");
        let (temporary, file) = TemporaryFile::create(dir.join(name))?;
        space::check(&file, temporary.path(), part.size, space::RESERVE)?;
        Ok(Self {
            id: part.id,
            temporary,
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
            // Final whatever the reason: the name may be lost in a power cut.
            Ok(stored) => atomic::sync_dir(dir).map(|()| Ok(stored)),
            Err(fault) => reject(fault).map(Err),
        }
    }

    /// [`Self::finish`] without the sync of the directory. An error leaves no file.
    fn finish_unsynced(self, dir: &Path) -> Result<StoredSnapshot> {
        let summary = SnapshotFile::open(self.temporary.path())?
            .expect(self.id)
            .verify()?;
        self.temporary.finish(&self.file, &path(dir, self.id))?;
        Ok(StoredSnapshot {
            id: self.id,
            bytes: self.bytes,
            last_timestamp: Some(summary.last_timestamp),
        })
    }
}

/// Converts the errors that are not fatal: invalid data from the sender, and missing space, which
/// an operator can free.
fn reject(fault: StorageFault) -> Result<ReceiveError> {
    match fault.kind {
        FaultKind::Damaged | FaultKind::Unsupported => Ok(ReceiveError::Invalid(fault.sentence)),
        FaultKind::NoSpace => Ok(ReceiveError::NoSpace(fault.sentence)),
        _ => Err(fault),
    }
}
