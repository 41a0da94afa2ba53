//! Commands to the disk and their completions. `storage` executes them on files.
//!
//! **Ordering contract.** One disk thread executes commands in the order of submission, and
//! completions come back in that order. Reads have their own thread, so that they never wait for
//! a sync: they see all completed writes, and may see open ones.
//! Queued appends are written together and synced once. After the completion of a write, the data
//! survives a power cut. A failed write, sync or rename is final: [`Completion::Failed`] is the
//! last completion and the process stops. A failed fsync is never repeated, because the content of
//! the page cache is unknown afterwards. Only unfinished snapshots are deleted instead: one of this
//! node after any error, a fetched one when the disk is full.
//!
//! The interface is plain data so that a simulated disk can replace the files.

pub mod control;

use std::sync::Arc;

use bytes::Bytes;

use crate::raft::{
    Boot, ControlRecord, FetchSnapshotResponse, QuorumState, RaftError, RecoveryOptions, Response,
    SnapshotSlice, VoterNode,
};
use crate::records::VersionedRecord;
use crate::types::{Epoch, ErrorCode, Offset, OffsetAndEpoch, Timestamp, Token};

/// A command to the disk. Its token is returned in the completion.
#[derive(Clone, Debug)]
pub enum Command {
    /// Appends complete batches; `first` is the log's end. Completes with `Appended` after the
    /// sync.
    Append {
        token: Token,
        first: Offset,
        end: Offset,
        epoch: Epoch,
        batches: Bytes,
    },
    /// Truncates the log to `end` (exclusive). Completes with `Truncated`.
    Truncate { token: Token, end: Offset },
    /// Removes segments below the end of this durable snapshot, and older snapshots: renames them
    /// now and deletes them later or at the next start. Completes with `LogStartMoved`.
    MoveLogStart { token: Token, to: OffsetAndEpoch },
    /// Removes a snapshot between the oldest and the newest one: renames it now and deletes it
    /// later. No completion: if it survives a crash, it is still a valid snapshot.
    DeleteSnapshot(OffsetAndEpoch),
    /// Replaces `quorum-state` and its second copy. Completes with `QuorumStateSaved`.
    SaveQuorumState { token: Token, state: QuorumState },
    /// Saves that everything below `commit.offset` is committed. No completion. It is written when
    /// the log below it is durable and synced later, so it can be behind but never ahead.
    SaveCommit {
        /// Commit offset (exclusive) with the epoch of the record before it.
        commit: OffsetAndEpoch,
    },
    /// Removes the whole log and restarts it, empty, at the end of this durable snapshot. Also
    /// removes older snapshots. Completes with `LogRestarted`.
    RestartLog { token: Token, at: OffsetAndEpoch },
    /// Writes a part of a fetched snapshot. Completes with `SnapshotPartWritten`, or, for the last
    /// part, with `SnapshotReceived` when the whole snapshot is checked and durable. An invalid
    /// part completes with `SnapshotReceived` at once. Parts are lost when the process ends
    /// before the last one.
    ReceiveSnapshot(SnapshotPart),
    /// Reads complete batches from the one with `from` on. Completes with `Read`.
    Read {
        token: Token,
        from: Offset,
        /// Batches that start at or after this offset are not returned.
        until: Offset,
        /// Maximum size in bytes; at least one batch is returned if there is one.
        max_bytes: usize,
    },
    /// Reads bytes of a snapshot file. Completes with `SnapshotRead`.
    ReadSnapshot {
        token: Token,
        id: OffsetAndEpoch,
        /// The first byte. Negative values and values after the end return `OutOfRange`.
        position: i64,
        /// Maximum size in bytes.
        max_bytes: usize,
    },
    /// Writes a snapshot file on its own thread, without delaying other commands. Completes with
    /// `SnapshotWritten` when it is durable, else with `SnapshotNotWritten`.
    WriteSnapshot(SnapshotOrder),
    /// Syncs, releases the locks and ends the threads. Completes with `Closed`.
    Close,
}

/// A response of the disk. Everything that it reports as written is durable.
#[derive(Clone, Debug)]
pub enum Completion {
    Appended(Token),
    Truncated {
        token: Token,
        removed_bytes: u64,
    },
    QuorumStateSaved(Token),
    /// The start of the log was removed durably.
    LogStartMoved {
        token: Token,
        removed_bytes: u64,
    },
    /// The log was restarted durably.
    LogRestarted {
        token: Token,
    },
    /// A part of a fetched snapshot was written, and the next one can follow.
    SnapshotPartWritten {
        id: OffsetAndEpoch,
        /// Bytes received so far.
        end: u64,
    },
    /// A fetched snapshot is durable, or was rejected and left no file.
    SnapshotReceived {
        id: OffsetAndEpoch,
        outcome: Result<StoredSnapshot, ReceiveError>,
    },
    /// Batches that were read; empty when there is nothing at `from` yet.
    Read {
        token: Token,
        batches: Bytes,
    },
    SnapshotRead {
        token: Token,
        chunk: SnapshotChunk,
    },
    SnapshotWritten {
        stored: StoredSnapshot,
        /// The free space of the disk before the write, if the file system reports it.
        free_bytes: Option<u64>,
    },
    /// The snapshot could not be written and left no file. Nothing is lost: the log still has
    /// everything.
    SnapshotNotWritten {
        id: OffsetAndEpoch,
        reason: String,
    },
    Closed,
    /// A write failed. The sentence has file and reason. This is the last completion.
    Failed(String),
}

/// A snapshot on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    pub id: OffsetAndEpoch,
    pub bytes: u64,
    /// Timestamp of the newest batch that it covers; `None` if its header cannot be read.
    pub last_timestamp: Option<Timestamp>,
}

/// Why a fetched snapshot was rejected, in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReceiveError {
    Invalid(String),
    NoSpace(String),
}

/// A part of a fetched snapshot.
#[derive(Clone, Debug)]
pub struct SnapshotPart {
    pub id: OffsetAndEpoch,
    /// Position of the bytes in the file; 0 starts a new file.
    pub position: u64,
    pub bytes: Bytes,
    /// Size of the whole file.
    pub size: u64,
}

/// A snapshot to write.
#[derive(Clone, Debug)]
pub struct SnapshotOrder {
    pub id: OffsetAndEpoch,
    /// The timestamp of the newest batch that the snapshot covers.
    pub last_timestamp: Timestamp,
    /// The timestamp of the snapshot's own batches.
    pub timestamp: Timestamp,
    /// `kraft.version` and voters, if they are in the log.
    pub control: Vec<crate::records::ControlRecord>,
    pub content: Arc<dyn Content>,
    /// Expected size, from the previous snapshot; 0 if there was none.
    pub bytes_expected: u64,
}

/// An immutable state, as records.
pub trait Content: std::fmt::Debug + Send + Sync {
    /// Passes every record to `sink`, in order.
    fn records(&self, sink: &mut dyn FnMut(&VersionedRecord));
}

/// The result of [`Command::ReadSnapshot`].
#[derive(Clone, Debug)]
pub enum SnapshotChunk {
    /// The snapshot does not exist (any more).
    NotFound,
    /// `position` is not inside the file.
    OutOfRange,
    Bytes {
        /// Size of the whole file.
        size: u64,
        bytes: Bytes,
    },
    /// The file cannot be read; the sentence says why. Other snapshots may be readable.
    Failed(String),
}

impl SnapshotChunk {
    /// Completes the response to a FetchSnapshot request for the bytes at `position`.
    pub fn into_response(self, mut response: FetchSnapshotResponse, position: i64) -> Response {
        match self {
            Self::Bytes { size, bytes } => {
                response.slice = Some(SnapshotSlice {
                    size: size.cast_signed(),
                    position,
                    bytes,
                });
            }
            Self::NotFound => response.error = RaftError::Partition(ErrorCode::SnapshotNotFound),
            Self::OutOfRange => {
                response.error = RaftError::Partition(ErrorCode::PositionOutOfRange);
            }
            // The replica repeats its request after a while.
            Self::Failed(reason) => {
                tracing::error!("Cannot serve a snapshot: {reason}");
                response.error = RaftError::Partition(ErrorCode::KafkaStorageError);
            }
        }
        Response::FetchSnapshot(response)
    }
}

/// The content of the directory after recovery.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    pub quorum_state: Option<QuorumState>,
    pub log_start: Offset,
    /// The end of the log, exclusive.
    pub log_end: Offset,
    /// Each epoch with its first offset, ascending.
    pub epochs: Vec<(Epoch, Offset)>,
    /// Snapshots, ascending, without the bootstrap snapshot 0-0.
    pub snapshots: Vec<OffsetAndEpoch>,
    /// The snapshots with their size and age, including the bootstrap snapshot, for retention.
    pub stored: Vec<StoredSnapshot>,
    pub log_bytes: u64,
    /// The free space of the disk, if the file system reports it.
    pub free_bytes: Option<u64>,
    /// The saved commit offset, if there is one.
    pub commit: Option<OffsetAndEpoch>,
    /// Control records with their offsets, ascending: of the newest snapshot (or of 0-0, at offset
    /// -1), then of the log.
    pub control: Vec<(Offset, ControlRecord)>,
    /// The voters that the node knew before a repair shortened its log.
    pub former_voters: Vec<VoterNode>,
    /// The time of each leader change in the log, by epoch.
    pub epoch_start_times: Vec<(Epoch, Timestamp)>,
    /// The time of the newest record; 0 without one.
    pub written: Timestamp,
    /// The log is only the snapshot that `move` or `recover` has written.
    pub is_unused: bool,
    /// Bytes of the torn tail that was removed.
    pub torn_bytes: u64,
}

impl Recovered {
    /// The state with which `raft` starts.
    pub fn boot(&self, recovery: Option<RecoveryOptions>) -> Boot {
        Boot {
            quorum_state: self.quorum_state.clone(),
            log_start: self.log_start,
            log_end: self.log_end,
            epochs: self.epochs.clone(),
            snapshots: self.snapshots.clone(),
            control: self.control.clone(),
            epoch_start_times: self.epoch_start_times.clone(),
            former_voters: self.former_voters.clone(),
            written: self.written,
            commit: self.commit,
            is_unused: self.is_unused,
            recovery,
        }
    }
}
