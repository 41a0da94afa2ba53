//! What the node does when the disk has completed one of its commands.

use bytes::Bytes;

use super::core::Node;
use super::disk::ReadPurpose;
use super::interface::{Answer, Effect};
use crate::disk::Completion;
use crate::raft::Input;
use crate::types::{Now, Token};

impl Node {
    /// Passes the result of a disk command to the part of the node that waits for it.
    pub(super) fn handle_disk_completion(
        &mut self,
        now: Now,
        completion: Completion,
        effects: &mut Vec<Effect>,
    ) {
        match completion {
            Completion::Appended(token)
            | Completion::QuorumStateSaved(token)
            | Completion::LogRestarted { token } => self.handle_durable_write(now, token, effects),
            Completion::Truncated {
                token,
                removed_bytes,
            } => {
                self.snapshots.on_log_truncation(removed_bytes);
                self.handle_durable_write(now, token, effects);
            }
            Completion::LogStartMoved {
                token,
                removed_bytes,
            } => {
                self.handle_durable_write(now, token, effects);
                self.handle_moved_log_start(now, removed_bytes, effects);
            }

            Completion::SnapshotPartWritten { id, end } => {
                self.drive_raft(now, Input::SnapshotPartWritten { id, end }, effects);
            }
            Completion::SnapshotReceived { id, outcome } => {
                self.handle_received_snapshot(now, id, outcome, effects);
            }

            Completion::Read { token, batches } => {
                self.handle_completed_read(now, token, batches, effects)
            }
            Completion::SnapshotRead { token, chunk } => match self.disk.end_read(token) {
                Some(ReadPurpose::Snapshot {
                    ticket,
                    response,
                    position,
                }) => {
                    let answer = Answer::Raft(chunk.into_response(response, position));
                    effects.push(Effect::Reply { ticket, answer });
                }
                _ => self.halt_for_unexpected_completion(token, effects),
            },

            Completion::SnapshotWritten { stored, free_bytes } => {
                self.snapshots.stored_files.free_bytes = free_bytes;
                self.handle_written_snapshot(now, stored, effects);
            }
            Completion::SnapshotNotWritten { id, reason } => {
                self.snapshots.on_write_failure(now.instant, id, &reason);
            }

            Completion::Closed => {}
            Completion::Failed(reason) => self.halt(reason, None, effects),
        }
    }

    /// Tells raft that a write is durable, and executes the outputs that waited for it.
    fn handle_durable_write(&mut self, now: Now, token: Token, effects: &mut Vec<Effect>) {
        // Brokers cannot download uncommitted batches from the file, so a leader keeps them.
        let high_watermark = self.metadata.high_watermark();
        let kept_from = self.raft.is_leader().then_some(high_watermark);

        let Some((raft_token, waiting_outputs)) = self.disk.complete_write(token, kept_from) else {
            return self.halt_for_unexpected_completion(token, effects);
        };
        self.drive_raft(now, Input::Written(raft_token), effects);
        self.execute_raft_outputs(now, waiting_outputs, effects);
    }

    /// Halts because the disk has completed a command that this node is not waiting for.
    fn halt_for_unexpected_completion(&mut self, token: Token, effects: &mut Vec<Effect>) {
        let reason = format!("The disk reported an unexpected completion (bug): {token:?}");
        self.halt(reason, None, effects);
    }

    /// Passes the batches that the disk has read to the fetch, replay or check that asked for them.
    fn handle_completed_read(
        &mut self,
        now: Now,
        token: Token,
        batches: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        match self.disk.end_read(token) {
            Some(ReadPurpose::Fetch {
                ticket,
                response,
                from,
            }) => {
                let answer = Answer::Raft(self.raft.fetch_with(response, from, batches));
                effects.push(Effect::Reply { ticket, answer });
            }
            Some(ReadPurpose::Replay { from }) => {
                self.replay_read_batches(now, from, batches, effects)
            }
            Some(ReadPurpose::StartCheck) => self.continue_start_check(now, batches, effects),
            Some(ReadPurpose::Cancelled) => {}
            Some(ReadPurpose::Snapshot { .. }) | None => {
                self.halt_for_unexpected_completion(token, effects)
            }
        }
    }
}
