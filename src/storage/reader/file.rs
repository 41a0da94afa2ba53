//! One metadata file, open for reading.

use std::path::{Path, PathBuf};

use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::scan::{BatchScan, ScanResult};
use crate::fault::{IoContext as _, Result};
use crate::fs::{File, atomic};

/// Whether a metadata file is a log segment or a checkpoint, with its place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Segment {
        /// The base offset from the file name. If the name has none, the first batch's base offset,
        /// or 0 without a valid first batch.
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
    /// The path at which the file was opened; the file may have been renamed or deleted since. For
    /// a file in a temporary copy, such as an unpacked backup, this is the name that the user
    /// knows.
    pub path: PathBuf,
    pub role: Role,
    /// The size of the file when it was opened.
    pub bytes: u64,
    pub(crate) file: File,
    /// Whether this is the last segment and an up-to-date `kraftd-commit` gives a lower bound for
    /// its fsynced part. Only then may zeroed sectors followed by complete batches count as a torn
    /// write rather than as damage.
    pub(super) has_commit_mark: bool,
}

impl MetadataFile {
    /// Opens a segment; `None` if it does not exist.
    pub(crate) fn open_segment(path: &Path, base: Option<Offset>) -> Result<Option<Self>> {
        Self::open(path, |read_first_batch_position| Role::Segment {
            base: base.unwrap_or_else(|| read_first_batch_position().offset),
        })
    }

    /// Opens a checkpoint; `None` if it does not exist.
    pub(crate) fn open_checkpoint(path: &Path, id: Option<OffsetAndEpoch>) -> Result<Option<Self>> {
        Self::open(path, |read_first_batch_position| Role::Checkpoint {
            id: id.unwrap_or_else(|| OffsetAndEpoch {
                offset: Offset::ZERO,
                ..read_first_batch_position()
            }),
        })
    }

    /// Opens the file, and calls `choose_role` to classify it. That callback gets a function that
    /// reads the base offset and epoch of the first batch, for file names that lack them.
    fn open(
        path: &Path,
        choose_role: impl FnOnce(&dyn Fn() -> OffsetAndEpoch) -> Role,
    ) -> Result<Option<Self>> {
        let Some(file) = atomic::open_if_present(path)? else {
            return Ok(None);
        };
        let bytes = file.metadata().context("read", path)?.bytes;

        let read_first_batch_position = || match BatchScan::new(&file, 0, bytes).next() {
            Ok(ScanResult::Batch(_, batch)) => OffsetAndEpoch {
                offset: batch.base_offset(),
                epoch: batch.epoch(),
            },
            _ => OffsetAndEpoch::default(),
        };
        let role = choose_role(&read_first_batch_position);

        Ok(Some(Self {
            path: path.to_path_buf(),
            role,
            bytes,
            file,
            has_commit_mark: false,
        }))
    }

    /// Gives up the file descriptor of a checkpoint. A read then fails if the file was deleted.
    pub(super) fn close(&mut self) {
        self.file = File::Closed(self.path.clone());
    }

    /// The base offset of a segment, or the end offset of a checkpoint.
    pub const fn offset(&self) -> Offset {
        match self.role {
            Role::Segment { base } => base,
            Role::Checkpoint { id } => id.offset,
        }
    }

    /// The id of a checkpoint; a segment has none.
    pub(crate) const fn id(&self) -> Option<OffsetAndEpoch> {
        match self.role {
            Role::Checkpoint { id } => Some(id),
            Role::Segment { .. } => None,
        }
    }
}
