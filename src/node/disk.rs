//! Writes and reads of the disk, and the data for fetches.

use bytes::Bytes;

use super::core::{Node, OpenWrite};
use super::interface::{Answer, Effect};
use super::state::{ReadRange, Reading};
use crate::disk::{self, Command, Completion, SnapshotChunk};
use crate::raft::{
    FetchResponse, FetchSnapshotResponse, Input, Output, Raft, RaftError, Response, SnapshotSlice,
    Write,
};
use crate::records::batch::BatchBuilder;
use crate::types::{ErrorCode, Now, Offset, Ticket, Token};

/// Limit of the open reads, so that the core never waits for space in the disk's queue. Peers may
/// disconnect before their reads complete.
pub(super) const READINGS_MAX: usize = 1_000;

impl Node {
    pub(super) fn write(
        &mut self,
        raft_token: Token,
        write: Write,
        then: Vec<Output>,
        effects: &mut Vec<Effect>,
    ) {
        self.discard_checked(&write);
        // The disk has its own tokens, because it also gets reads.
        let token = self.token();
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
                let voters = self.raft.voters_at(first);
                self.audit.control_appended(first, voters, &records);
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
                for write in self.writes.values_mut() {
                    write.end = write.end.map(|it| it.min(end));
                }
                Command::Truncate { token, end }
            }
            Write::MoveStart { to } => Command::MoveLogStart { token, to },
            Write::Restart { at } => Command::RestartLog { token, at },
            Write::QuorumState(state) => Command::SaveQuorumState { token, state },
        };
        let write = OpenWrite {
            end: self.note_append(&command),
            raft_token,
            then,
        };
        self.writes.insert(token, write);
        effects.push(Effect::Disk(command));
    }

    /// Keeps and counts the batches of an append, and returns its end.
    fn note_append(&mut self, command: &Command) -> Option<Offset> {
        let Command::Append {
            first,
            end,
            batches,
            ..
        } = command
        else {
            return None;
        };
        let records = match self.raft.is_leader() {
            true => &mut self.counters.appended_records,
            false => &mut self.counters.fetched_records,
        };
        records.add(end.0.abs_diff(first.0));
        self.tail.append(batches.clone());
        self.snapshots.stored.log_bytes += batches.len() as u64;
        Some(*end)
    }

    pub(super) fn disk_completed(
        &mut self,
        now: Now,
        completion: Completion,
        effects: &mut Vec<Effect>,
    ) {
        match completion {
            Completion::Appended(token)
            | Completion::QuorumStateSaved(token)
            | Completion::LogRestarted { token } => self.written(now, token, effects),
            Completion::Truncated {
                token,
                removed_bytes,
            } => {
                let log_bytes = &mut self.snapshots.stored.log_bytes;
                *log_bytes = log_bytes.saturating_sub(removed_bytes);
                self.written(now, token, effects);
            }
            Completion::LogStartMoved {
                token,
                removed_bytes,
            } => {
                self.written(now, token, effects);
                self.log_start_moved(now, removed_bytes, effects);
            }
            Completion::SnapshotPartWritten { id, end } => {
                self.drive(now, Input::SnapshotPartWritten { id, end }, effects);
            }
            Completion::SnapshotReceived { id, outcome } => {
                self.snapshot_received(now, id, outcome, effects);
            }
            Completion::Read { token, batches } => self.read(now, token, batches, effects),
            Completion::SnapshotRead { token, chunk } => self.snapshot_read(token, chunk, effects),
            Completion::SnapshotWritten(stored) => self.snapshot_written(now, stored, effects),
            Completion::SnapshotNotWritten { id, reason } => {
                self.snapshots.not_written(now.instant, id, &reason);
            }
            Completion::Closed => {}
            Completion::Failed(reason) => self.halt(reason, None, effects),
        }
    }

    fn written(&mut self, now: Now, token: Token, effects: &mut Vec<Effect>) {
        let Some(write) = self.writes.remove(&token) else {
            return self.halt_for_completion(token, effects);
        };
        if let Some(end) = write.end {
            self.tail.trim(end);
        }
        self.drive(now, Input::Written(write.raft_token), effects);
        self.execute(now, write.then, effects);
    }

    fn halt_for_completion(&mut self, token: Token, effects: &mut Vec<Effect>) {
        let reason = format!("The disk reported an unexpected completion (bug): {token:?}");
        self.halt(reason, None, effects);
    }

    fn read(&mut self, now: Now, token: Token, batches: Bytes, effects: &mut Vec<Effect>) {
        match self.readings.remove(&token) {
            Some(Reading::Fetch {
                ticket,
                response,
                from,
            }) => {
                let answer = Answer::Raft(self.raft.fetch_with(response, from, batches));
                effects.push(Effect::Reply { ticket, answer });
            }
            Some(Reading::Replay { from }) => self.replay_read(now, from, batches, effects),
            Some(Reading::StartCheck) => self.check_batches(now, batches, effects),
            Some(Reading::Cancelled) => {}
            Some(Reading::Snapshot { .. }) | None => self.halt_for_completion(token, effects),
        }
    }

    fn snapshot_read(&mut self, token: Token, chunk: SnapshotChunk, effects: &mut Vec<Effect>) {
        let Some(Reading::Snapshot {
            ticket,
            mut response,
            position,
        }) = self.readings.remove(&token)
        else {
            return self.halt_for_completion(token, effects);
        };
        let error = RaftError::Partition;
        match chunk {
            SnapshotChunk::Bytes { size, bytes } => {
                response.slice = Some(SnapshotSlice {
                    size: size.cast_signed(),
                    position,
                    bytes,
                });
            }
            SnapshotChunk::NotFound => response.error = error(ErrorCode::SnapshotNotFound),
            SnapshotChunk::OutOfRange => response.error = error(ErrorCode::PositionOutOfRange),
            // Followers repeat the request after a while.
            SnapshotChunk::Failed(reason) => {
                tracing::error!("Cannot serve a snapshot: {reason}");
                response.error = error(ErrorCode::KafkaStorageError);
            }
        }
        let answer = Answer::Raft(Response::FetchSnapshot(response));
        effects.push(Effect::Reply { ticket, answer });
    }

    /// This node no longer leads.
    pub(super) fn cancel_fetches(&mut self, effects: &mut Vec<Effect>) {
        for reading in self.readings.values_mut() {
            let Reading::Fetch {
                ticket, response, ..
            } = reading
            else {
                continue;
            };
            let answer = Answer::Raft(Raft::fetch_cancelled(response.clone()));
            effects.push(Effect::Reply {
                ticket: *ticket,
                answer,
            });
            *reading = Reading::Cancelled;
        }
    }

    pub(super) fn serve_fetch(
        &mut self,
        ticket: Ticket,
        response: FetchResponse,
        range: ReadRange,
        effects: &mut Vec<Effect>,
    ) {
        let records = self.tail.read(range.from, range.until, range.max_bytes);
        let from = range.from;
        if records.is_none() && self.readings.len() < READINGS_MAX {
            let reading = Reading::Fetch {
                ticket,
                response,
                from,
            };
            return self.submit_read(range, reading, effects);
        }
        let records = records.unwrap_or_default();
        let answer = Answer::Raft(self.raft.fetch_with(response, from, records));
        effects.push(Effect::Reply { ticket, answer });
    }

    pub(super) fn submit_read(
        &mut self,
        range: ReadRange,
        purpose: Reading,
        effects: &mut Vec<Effect>,
    ) {
        let token = self.token();
        self.readings.insert(token, purpose);
        effects.push(Effect::Disk(Command::Read {
            token,
            from: range.from,
            until: range.until,
            max_bytes: range.max_bytes,
        }));
    }

    pub(super) fn serve_snapshot(
        &mut self,
        ticket: Ticket,
        mut response: FetchSnapshotResponse,
        position: i64,
        max_bytes: usize,
        effects: &mut Vec<Effect>,
    ) {
        if self.readings.len() >= READINGS_MAX {
            response.error = RaftError::Top(ErrorCode::BrokerNotAvailable);
            let answer = Answer::Raft(Response::FetchSnapshot(response));
            return effects.push(Effect::Reply { ticket, answer });
        }
        let token = self.token();
        let id = response.id;
        let reading = Reading::Snapshot {
            ticket,
            response,
            position,
        };
        self.readings.insert(token, reading);
        effects.push(Effect::Disk(Command::ReadSnapshot {
            token,
            id,
            position,
            max_bytes,
        }));
    }
}
