//! Slow disk work that runs outside the disk thread, so that it does not delay appends: reads, and
//! writing and checking snapshots.

use std::path::{Path, PathBuf};

use kraftd_core::disk::{Command, Completion, SnapshotChunk, SnapshotOrder, StoredSnapshot};
use kraftd_core::types::{Offset, OffsetAndEpoch, Token};

use crate::fault::Result;
use crate::log::segment::LogReader;
use crate::snapshot::cancellation::Cancellation;
use crate::snapshot::receive::IncomingSnapshot;
use crate::snapshot::{self, SnapshotFile, WriteOutcome};

/// A read or a snapshot task that the [`Store`](super::Store) hands to its caller, to be run on
/// another thread or later.
#[derive(Debug)]
pub struct Job(pub(super) Work);

/// What a [`Job`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Reads from the log or from a snapshot.
    Read,
    /// Writes a snapshot of this node's metadata.
    WriteSnapshot,
    /// Checks a completely fetched snapshot and renames it to its final name.
    CheckSnapshot,
}

/// The inputs of a [`Job`].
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
        cancellation: Cancellation,
        /// The free space on the disk before the snapshot is written.
        free_bytes: Option<u64>,
    },
    CheckSnapshot(PathBuf, OffsetAndEpoch, IncomingSnapshot),
}

/// Turns read commands into jobs. Any thread can use it, so reads need not queue behind writes.
#[derive(Clone, Debug)]
pub struct Reader {
    pub(crate) dir: PathBuf,
    pub(crate) log: LogReader,
}

impl Reader {
    /// The job that executes a read command. `None` for any other command.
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

    /// The id of the snapshot that the job writes. `None` for other kinds of job.
    pub(crate) const fn snapshot_id(&self) -> Option<OffsetAndEpoch> {
        match &self.0 {
            Work::WriteSnapshot { order, .. } => Some(order.id),
            _ => None,
        }
    }

    /// Runs the job and returns its completion. `None` if it wrote a snapshot that was cancelled.
    pub fn run(self) -> Option<Completion> {
        self.try_run()
            .unwrap_or_else(|fault| Some(Completion::Failed(fault.to_string())))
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
                // A failed read does not stop the process: this node needs the snapshot only at its
                // next start, which checks it again.
                let chunk = read_snapshot(&dir, id, position, max_bytes)
                    .unwrap_or_else(|fault| SnapshotChunk::Failed(fault.to_string()));
                Completion::SnapshotRead { token, chunk }
            }

            Work::WriteSnapshot {
                dir,
                order,
                cancellation,
                free_bytes,
            } => match snapshot::write(&dir, &order, &cancellation)? {
                WriteOutcome::Written(bytes) => Completion::SnapshotWritten {
                    stored: StoredSnapshot {
                        id: order.id,
                        bytes,
                        last_timestamp: Some(order.last_timestamp),
                    },
                    free_bytes,
                },
                WriteOutcome::Cancelled => return Ok(None),
                // A failed snapshot does not stop the process. The log still has all records, and a
                // disk that is too full for a snapshot can still have space for the log.
                WriteOutcome::Failed(fault) => Completion::SnapshotNotWritten {
                    id: order.id,
                    reason: fault.to_string(),
                },
            },

            Work::CheckSnapshot(dir, id, fetched_snapshot) => {
                let outcome = fetched_snapshot.finish(&dir)?;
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
    match SnapshotFile::open_served(dir, id)? {
        Some(file) => file.read(position, max_bytes),
        None => Ok(SnapshotChunk::NotFound),
    }
}
