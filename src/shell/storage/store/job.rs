//! Slow work that must not delay the commands of the disk.

use std::path::{Path, PathBuf};

use kraftd_core::disk::{Command, Completion, SnapshotChunk, SnapshotOrder, StoredSnapshot};
use kraftd_core::types::{Offset, OffsetAndEpoch, Token};

use crate::storage::fault::Result;
use crate::storage::log::segment::LogReader;
use crate::storage::snapshot::pace::Pace;
use crate::storage::snapshot::receive::Receiving;
use crate::storage::snapshot::{self, Outcome, SnapshotFile};

/// Work that can run on another thread, or later.
#[derive(Debug)]
pub struct Job(pub(super) Work);

/// What a [`Job`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Reads from the log or from a snapshot.
    Read,
    WriteSnapshot,
    /// Checks a fetched snapshot and gives it its name.
    CheckSnapshot,
}

#[derive(Debug)]
pub(super) enum Work {
    Read {
        log: LogReader,
        token: Token,
        from: Offset,
        until: Offset,
        max_bytes: usize,
    },
    ReadSnapshot {
        dir: PathBuf,
        token: Token,
        id: OffsetAndEpoch,
        position: i64,
        max_bytes: usize,
    },
    WriteSnapshot {
        dir: PathBuf,
        order: SnapshotOrder,
        pace: Pace,
        /// Of the disk, before the write.
        free_bytes: Option<u64>,
    },
    CheckSnapshot(PathBuf, OffsetAndEpoch, Receiving),
}

/// Turns reads into jobs, on any thread.
#[derive(Clone, Debug)]
pub struct Reader {
    pub(super) dir: PathBuf,
    pub(super) log: LogReader,
}

impl Reader {
    /// `None` if the command is no read.
    pub fn job(&self, command: &Command) -> Option<Job> {
        Some(Job(match *command {
            Command::Read {
                token,
                from,
                until,
                max_bytes,
            } => Work::Read {
                log: self.log.clone(),
                token,
                from,
                until,
                max_bytes,
            },
            Command::ReadSnapshot {
                token,
                id,
                position,
                max_bytes,
            } => Work::ReadSnapshot {
                dir: self.dir.clone(),
                token,
                id,
                position,
                max_bytes,
            },
            _ => return None,
        }))
    }
}

impl Job {
    pub const fn kind(&self) -> JobKind {
        match self.0 {
            Work::Read { .. } | Work::ReadSnapshot { .. } => JobKind::Read,
            Work::WriteSnapshot { .. } => JobKind::WriteSnapshot,
            Work::CheckSnapshot(..) => JobKind::CheckSnapshot,
        }
    }

    /// The snapshot of this node that it writes.
    pub(in crate::storage) const fn writes(&self) -> Option<OffsetAndEpoch> {
        match &self.0 {
            Work::WriteSnapshot { order, .. } => Some(order.id),
            _ => None,
        }
    }

    /// Does the work. `None` for a snapshot that was cancelled.
    pub fn run(self) -> Option<Completion> {
        self.try_run()
            .unwrap_or_else(|fault| Some(Completion::Failed(fault.sentence)))
    }

    fn try_run(self) -> Result<Option<Completion>> {
        Ok(Some(match self.0 {
            Work::Read {
                log,
                token,
                from,
                until,
                max_bytes,
            } => {
                let batches = log.read(from, until, max_bytes)?;
                Completion::Read { token, batches }
            }
            Work::ReadSnapshot {
                dir,
                token,
                id,
                position,
                max_bytes,
            } => {
                // The process can continue: this node needs the file only at its next start, which
                // checks it again.
                let chunk = read_snapshot(&dir, id, position, max_bytes)
                    .unwrap_or_else(|fault| SnapshotChunk::Failed(fault.sentence));
                Completion::SnapshotRead { token, chunk }
            }
            Work::WriteSnapshot {
                dir,
                order,
                pace,
                free_bytes,
            } => match snapshot::write(&dir, &order, pace)? {
                Outcome::Written(bytes) => Completion::SnapshotWritten {
                    stored: StoredSnapshot {
                        id: order.id,
                        bytes,
                        last_timestamp: Some(order.last_timestamp),
                    },
                    free_bytes,
                },
                Outcome::Cancelled => return Ok(None),
                // The log still has everything, and a full disk can have space for the log.
                Outcome::Failed(fault) => Completion::SnapshotNotWritten {
                    id: order.id,
                    reason: fault.sentence,
                },
            },
            Work::CheckSnapshot(dir, id, received) => {
                let outcome = received.finish(&dir)?;
                Completion::SnapshotReceived { id, outcome }
            }
        }))
    }
}

fn read_snapshot(
    dir: &Path,
    id: OffsetAndEpoch,
    position: i64,
    max_bytes: usize,
) -> Result<SnapshotChunk> {
    if id == OffsetAndEpoch::BOOTSTRAP {
        return Ok(SnapshotChunk::NotFound);
    }
    // It can be retired while a peer fetches it.
    match SnapshotFile::open_if_present(&snapshot::path(dir, id))? {
        Some(file) => file.read(position, max_bytes),
        None => Ok(SnapshotChunk::NotFound),
    }
}
