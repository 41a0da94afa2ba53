//! Tracks the pending writes and reads of the disk, and keeps the newest batches in memory.

use std::collections::BTreeMap;

use super::interface::{Answer, Effect};
use super::tail::LogTail;
use crate::disk::{self, Command};
use crate::raft::{FetchResponse, FetchSnapshotResponse, Output, Raft, Write};
use crate::records::batch::BatchBuilder;
use crate::types::{Offset, Ticket, Token};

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

    /// The newest batches of the log, which are in memory.
    pub(super) const fn tail(&self) -> &LogTail {
        &self.tail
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
    /// such write is open. The batches from the offset `kept_from` on stay in memory.
    pub(super) fn complete_write(
        &mut self,
        token: Token,
        kept_from: Option<Offset>,
    ) -> Option<(Token, Vec<Output>)> {
        let write = self.open_writes.remove(&token)?;
        if let Some(end) = write.end {
            self.tail.trim(kept_from.map_or(end, |kept| kept.min(end)));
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

    pub(super) fn open_read_count(&self) -> usize {
        self.open_reads.len()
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

    /// Tracks a read of the log, and returns its command.
    pub(super) fn read_log(&mut self, range: ReadRange, purpose: ReadPurpose) -> Effect {
        Effect::Disk(Command::Read {
            token: self.begin_read(purpose),
            from: range.from,
            until: range.until,
            max_bytes: range.max_bytes,
        })
    }
}
