//! One metadata file, open for reading.

use std::path::{Path, PathBuf};

use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::scan::{BatchScan, ScanResult};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::{File, atomic};

/// Whether a metadata file is a log segment or a checkpoint, with its place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Segment {
        /// The base offset. It comes from the file name, or else from the first batch, or else is
        /// 0.
        base: Offset,
    },
    Checkpoint {
        /// The snapshot id from the file name. If the name has none, it is offset 0 with the epoch
        /// of the first batch.
        id: OffsetAndEpoch,
    },
}

/// A log segment or checkpoint that is open for reading.
#[derive(Debug)]
pub struct MetadataFile {
    /// The path at which the file was opened. It may have been renamed or deleted since. For a file
    /// in a temporary copy, this is the name of its source.
    pub path: PathBuf,
    pub role: Role,
    /// The size of the file when it was opened.
    pub bytes: u64,
    pub(in crate::storage) file: File,
    /// Whether this is the last segment, and `kraftd-commit` shows how far it was fsynced at least.
    /// Only then may complete batches after sectors of zeros count as a torn write.
    pub(super) has_commit_mark: bool,
}

impl MetadataFile {
    /// Opens a segment; `None` if it does not exist.
    pub(in crate::storage) fn segment(path: &Path, base: Option<Offset>) -> Result<Option<Self>> {
        Self::open(path, |first_batch| Role::Segment {
            base: base.unwrap_or_else(|| first_batch().offset),
        })
    }

    /// Opens a checkpoint; `None` if it does not exist.
    pub(in crate::storage) fn checkpoint(
        path: &Path,
        id: Option<OffsetAndEpoch>,
    ) -> Result<Option<Self>> {
        Self::open(path, |first_batch| Role::Checkpoint {
            id: id.unwrap_or_else(|| OffsetAndEpoch {
                offset: Offset::ZERO,
                ..first_batch()
            }),
        })
    }

    /// Opens the file. `choose_role` gets a function that reads the base offset and epoch of the
    /// first batch, which it needs only if the file name does not have them.
    fn open(
        path: &Path,
        choose_role: impl FnOnce(&dyn Fn() -> OffsetAndEpoch) -> Role,
    ) -> Result<Option<Self>> {
        let Some(file) = atomic::open_if_present(path)? else {
            return Ok(None);
        };
        let bytes = file.metadata().context("read", path)?.bytes;

        let first_batch = || match BatchScan::new(&file, 0, bytes).next() {
            Ok(ScanResult::Batch(_, batch)) => OffsetAndEpoch {
                offset: batch.base_offset(),
                epoch: batch.epoch(),
            },
            _ => OffsetAndEpoch::default(),
        };
        let role = choose_role(&first_batch);

        Ok(Some(Self {
            path: path.to_path_buf(),
            role,
            bytes,
            file,
            has_commit_mark: false,
        }))
    }

    /// The base offset of a segment, or the end offset of a checkpoint.
    pub const fn offset(&self) -> Offset {
        match self.role {
            Role::Segment { base } => base,
            Role::Checkpoint { id } => id.offset,
        }
    }

    /// The id of a checkpoint; a segment has none.
    pub(in crate::storage) const fn id(&self) -> Option<OffsetAndEpoch> {
        match self.role {
            Role::Checkpoint { id } => Some(id),
            Role::Segment { .. } => None,
        }
    }
}
