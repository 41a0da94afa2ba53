//! One metadata file, open for reading.

use std::path::{Path, PathBuf};

use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::scan::{BatchScan, Next};
use crate::storage::fault::{IoContext as _, Result};
use crate::storage::fs::{File, atomic};

/// What a file is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Segment {
        /// The offset of its first record: from its name, else from its first batch, else 0.
        base: Offset,
    },
    Checkpoint {
        /// From its name, else offset 0 and the epoch of its first batch.
        id: OffsetAndEpoch,
    },
}

/// An open file.
#[derive(Debug)]
pub struct MetadataFile {
    /// Its path when it was opened; it may have been renamed or deleted since. A file of a
    /// temporary copy has the name of its source here.
    pub path: PathBuf,
    pub role: Role,
    /// Its size when it was opened.
    pub bytes: u64,
    pub(in crate::storage) file: File,
    /// It is the last segment, and `kraftd-commit` shows how far it was synced at least. Only then
    /// can one unsynced write explain complete batches after sectors of zeros.
    pub(super) has_commit_mark: bool,
}

impl MetadataFile {
    /// Opens a segment; `None` if it does not exist.
    pub(in crate::storage) fn segment(path: &Path, base: Option<Offset>) -> Result<Option<Self>> {
        Self::open(path, |first| Role::Segment {
            base: base.unwrap_or_else(|| first().offset),
        })
    }

    /// Opens a checkpoint; `None` if it does not exist.
    pub(in crate::storage) fn checkpoint(
        path: &Path,
        id: Option<OffsetAndEpoch>,
    ) -> Result<Option<Self>> {
        Self::open(path, |first| Role::Checkpoint {
            id: id.unwrap_or_else(|| OffsetAndEpoch {
                offset: Offset::ZERO,
                ..first()
            }),
        })
    }

    /// `role` can ask for base offset and epoch of the first batch.
    fn open(
        path: &Path,
        role: impl FnOnce(&dyn Fn() -> OffsetAndEpoch) -> Role,
    ) -> Result<Option<Self>> {
        let Some(file) = atomic::open_if_present(path)? else {
            return Ok(None);
        };
        let bytes = file.metadata().context("read", path)?.bytes;
        let first = || match BatchScan::new(&file, 0, bytes).next() {
            Ok(Next::Batch(_, batch)) => OffsetAndEpoch {
                offset: batch.base_offset(),
                epoch: batch.epoch(),
            },
            _ => OffsetAndEpoch::default(),
        };
        let role = role(&first);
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
