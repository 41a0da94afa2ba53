//! Tracks the pending writes and reads of the disk, and supplies the data for Fetch and
//! FetchSnapshot responses.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::interface::{Answer, Effect};
use super::tail::LogTail;
use crate::disk::{self, Command, SnapshotChunk};
use crate::raft::{
    FetchResponse, FetchSnapshotResponse, Output, Raft, RaftError, Response, SnapshotSlice, Write,
};
use crate::records::batch::BatchBuilder;
use crate::types::{ErrorCode, Offset, Ticket, Token};

/// The maximum number of pending disk reads, so that the core thread never blocks on a full disk
/// queue. The connection limit does not bound the reads, because a peer can disconnect before its
/// read completes.
pub(super) const OPEN_READS_MAX: usize = 1_000;

/// With this many pending writes, the disk counts as having a backlog. That is long before its
/// queue is full.
pub(super) const BACKLOG_WRITE_COUNT: usize = 16;

/// The size limit of the in-memory cache of the newest batches. It holds about ten times the
/// partition changes that the controller writes at once (`Settings::changes_per_step`). A replica
/// that is further behind gets its records from the log file, usually from the page cache.
const TAIL_BYTES_MAX: usize = 1 << 20;

/// A write that is not durable yet.
struct OpenWrite {
    /// The log end offset after this write, if it is an append.
    end: Option<Offset>,
    /// The token by which raft knows this write.
    raft_token: Token,
    /// The outputs of raft that wait until this write is durable.
    waiting_outputs: Vec<Output>,
}

/// What a pending disk read is for, with the state that is needed to use its result.
pub(super) enum ReadPurpose {
    /// The read supplies the records for the response to a Fetch request.
    Fetch {
        ticket: Ticket,
        response: FetchResponse,
        from: Offset,
    },
    /// The read supplies the bytes for the response to a FetchSnapshot request.
    Snapshot {
        ticket: Ticket,
        response: FetchSnapshotResponse,
        position: i64,
    },
    /// The read supplies committed batches from the offset `from` on, which this node replays.
    Replay { from: Offset },
    /// The read supplies batches for the startup check that the whole log can be replayed.
    StartCheck,
    /// The result is not needed. This node has lost its leadership, and has already responded to
    /// the Fetch request.
    Cancelled,
}

/// A range of the log to read.
#[derive(Clone, Copy)]
pub(super) struct ReadRange {
    pub(super) from: Offset,
    /// The end offset of the range, exclusive.
    pub(super) until: Offset,
    pub(super) max_bytes: usize,
}

/// Tracks the writes and reads that the disk has not completed, and caches the newest batches of
/// the log.
pub(super) struct DiskQueue {
    last_token: u64,
    open_writes: BTreeMap<Token, OpenWrite>,
    open_reads: BTreeMap<Token, ReadPurpose>,
    tail: LogTail,
}

impl DiskQueue {
    pub(super) const fn new() -> Self {
        Self {
            last_token: 0,
            open_writes: BTreeMap::new(),
            open_reads: BTreeMap::new(),
            tail: LogTail::new(TAIL_BYTES_MAX),
        }
    }

    fn next_token(&mut self) -> Token {
        self.last_token += 1;
        Token(self.last_token)
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.open_writes.is_empty()
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.open_writes.len() >= BACKLOG_WRITE_COUNT
    }

    pub(super) fn is_reading_for_replay(&self) -> bool {
        let mut purposes = self.open_reads.values();
        purposes.any(|purpose| matches!(purpose, ReadPurpose::Replay { .. }))
    }

    /// The batch that begins at `first`, if it is in memory.
    pub(super) fn cached_batch(&self, first: Offset) -> Option<Bytes> {
        self.tail.batch(first)
    }

    /// Turns a write that raft has requested into a disk command, and tracks it until it is
    /// durable. [`Self::complete_write`] then returns `waiting_outputs`.
    pub(super) fn begin_write(
        &mut self,
        raft_token: Token,
        write: Write,
        waiting_outputs: Vec<Output>,
    ) -> Command {
        // The command gets a token of its own, because reads need unique tokens too, and raft does
        // not know about reads.
        let token = self.next_token();
        let command = match write {
            Write::Append {
                first,
                end,
                epoch,
                batches,
            } => Command::Append {
                token,
                first,
                end,
                epoch,
                batches,
            },
            Write::AppendControl {
                first,
                epoch,
                timestamp,
                records,
            } => {
                let mut builder = BatchBuilder::control(first, epoch, timestamp);
                for record in &records {
                    builder
                        .push_control(&disk::control::to_wire(record))
                        .expect("all control records can be encoded");
                }
                Command::Append {
                    token,
                    first,
                    end: builder.next_offset(),
                    epoch,
                    batches: builder.build().into_bytes(),
                }
            }
            Write::Truncate { end } => {
                self.tail.truncate(end);
                for write in self.open_writes.values_mut() {
                    write.end = write.end.map(|append_end| append_end.min(end));
                }
                Command::Truncate { token, end }
            }
            Write::MoveStart { to } => Command::MoveLogStart { token, to },
            Write::Restart { at } => Command::RestartLog { token, at },
            Write::QuorumState(state) => Command::SaveQuorumState { token, state },
        };

        // A read of the disk may not see an append before it is durable, so the batches stay in
        // memory.
        let end = match &command {
            Command::Append { end, batches, .. } => {
                self.tail.append(batches.clone());
                Some(*end)
            }
            _ => None,
        };
        let write = OpenWrite {
            end,
            raft_token,
            waiting_outputs,
        };
        self.open_writes.insert(token, write);
        command
    }

    /// Completes a write. Returns raft's token and the outputs that waited for it, or `None` if no
    /// such write is open.
    pub(super) fn complete_write(&mut self, token: Token) -> Option<(Token, Vec<Output>)> {
        let write = self.open_writes.remove(&token)?;
        if let Some(end) = write.end {
            self.tail.trim(end);
        }
        Some((write.raft_token, write.waiting_outputs))
    }

    /// Clears the cached batches and the end offsets of pending appends. Call this when a snapshot
    /// replaces the log.
    pub(super) fn forget_log(&mut self) {
        self.tail.clear();
        for write in self.open_writes.values_mut() {
            write.end = None;
        }
    }

    pub(super) fn begin_read(&mut self, purpose: ReadPurpose) -> Token {
        let token = self.next_token();
        self.open_reads.insert(token, purpose);
        token
    }

    pub(super) fn end_read(&mut self, token: Token) -> Option<ReadPurpose> {
        self.open_reads.remove(&token)
    }

    /// Completes a read of a snapshot. Returns the reply to its FetchSnapshot request, or `None` if
    /// no such read is open.
    pub(super) fn complete_snapshot_read(
        &mut self,
        token: Token,
        chunk: SnapshotChunk,
    ) -> Option<Effect> {
        let Some(ReadPurpose::Snapshot {
            ticket,
            mut response,
            position,
        }) = self.open_reads.remove(&token)
        else {
            return None;
        };

        let partition_error = RaftError::Partition;
        match chunk {
            SnapshotChunk::Bytes { size, bytes } => {
                response.slice = Some(SnapshotSlice {
                    size: size.cast_signed(),
                    position,
                    bytes,
                });
            }
            SnapshotChunk::NotFound => {
                response.error = partition_error(ErrorCode::SnapshotNotFound)
            }
            SnapshotChunk::OutOfRange => {
                response.error = partition_error(ErrorCode::PositionOutOfRange)
            }
            // The follower repeats its request after a while.
            SnapshotChunk::Failed(reason) => {
                tracing::error!("Cannot serve a snapshot: {reason}");
                response.error = partition_error(ErrorCode::KafkaStorageError);
            }
        }

        let answer = Answer::Raft(Response::FetchSnapshot(response));
        Some(Effect::Reply { ticket, answer })
    }

    /// Responds to all fetches that wait for the disk, because this node no longer leads.
    pub(super) fn cancel_fetches(&mut self, effects: &mut Vec<Effect>) {
        for purpose in self.open_reads.values_mut() {
            let ReadPurpose::Fetch {
                ticket, response, ..
            } = purpose
            else {
                continue;
            };
            let answer = Answer::Raft(Raft::fetch_cancelled(response.clone()));
            effects.push(Effect::Reply {
                ticket: *ticket,
                answer,
            });
            *purpose = ReadPurpose::Cancelled;
        }
    }

    /// Completes a fetch response with records from memory, or starts a read of the disk for them.
    pub(super) fn serve_fetch(
        &mut self,
        ticket: Ticket,
        response: FetchResponse,
        range: ReadRange,
        raft: &Raft,
        effects: &mut Vec<Effect>,
    ) {
        let records = self.tail.read(range.from, range.until, range.max_bytes);
        let from = range.from;
        if records.is_none() && self.open_reads.len() < OPEN_READS_MAX {
            let purpose = ReadPurpose::Fetch {
                ticket,
                response,
                from,
            };
            return self.submit_read(range, purpose, effects);
        }

        // With too many open reads, the response has no records, and the replica fetches again.
        let records = records.unwrap_or_default();
        let answer = Answer::Raft(raft.fetch_with(response, from, records));
        effects.push(Effect::Reply { ticket, answer });
    }

    pub(super) fn submit_read(
        &mut self,
        range: ReadRange,
        purpose: ReadPurpose,
        effects: &mut Vec<Effect>,
    ) {
        let token = self.begin_read(purpose);
        effects.push(Effect::Disk(Command::Read {
            token,
            from: range.from,
            until: range.until,
            max_bytes: range.max_bytes,
        }));
    }

    /// Starts the read for a FetchSnapshot response, or rejects the request if too many reads are
    /// open.
    pub(super) fn serve_snapshot(
        &mut self,
        ticket: Ticket,
        mut response: FetchSnapshotResponse,
        position: i64,
        max_bytes: usize,
        effects: &mut Vec<Effect>,
    ) {
        if self.open_reads.len() >= OPEN_READS_MAX {
            response.error = RaftError::Top(ErrorCode::BrokerNotAvailable);
            let answer = Answer::Raft(Response::FetchSnapshot(response));
            return effects.push(Effect::Reply { ticket, answer });
        }

        let id = response.id;
        let purpose = ReadPurpose::Snapshot {
            ticket,
            response,
            position,
        };
        let token = self.begin_read(purpose);
        effects.push(Effect::Disk(Command::ReadSnapshot {
            token,
            id,
            position,
            max_bytes,
        }));
    }
}
