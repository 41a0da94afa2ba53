//! Changes of the log. Each one moves the offsets and emits its write together.

use bytes::Bytes;

use super::Log;
use super::epochs::Epochs;
use super::writes::{Completed, Writes};
use crate::raft::boot::Boot;
use crate::raft::messages::ControlRecord;
use crate::raft::output::{Output, QuorumState, Write};
use crate::raft::step::Step;
use crate::raft::voters::Voters;
use crate::types::{Epoch, Instant, Offset, Timestamp, Token};

impl Log {
    /// The log on disk. `stamp` differs from that of earlier processes.
    pub(in crate::raft) fn open(boot: &Boot, stamp: i64) -> Self {
        let epochs = Epochs::new(boot.epochs.clone());
        // A node that can vote writes both copies of its state, and the loss, before anything else.
        let saved = boot
            .quorum_state
            .clone()
            .filter(|_| boot.recovery.is_none());
        Self {
            births: boot.epoch_start_times.iter().copied().collect(),
            stored_high_watermark: boot.commit.map(|commit| commit.offset),
            stamp,
            writes: Writes::new(saved),
            ..Self::new(boot.log_start, boot.log_end, epochs, boot.snapshots.clone())
        }
    }

    /// Appends batches of `epoch`, after which the log ends at `end`.
    pub(in crate::raft) fn append(
        &mut self,
        epoch: Epoch,
        end: Offset,
        batches: Bytes,
        step: &mut Step,
    ) {
        let (first, token) = self.extend(epoch, end, step.now.instant);
        step.write(
            token,
            Write::Append {
                first,
                end,
                epoch,
                batches,
            },
        );
    }

    /// Appends a control batch. Voter changes in it are valid at once.
    pub(in crate::raft) fn append_control(
        &mut self,
        epoch: Epoch,
        timestamp: Timestamp,
        records: Vec<ControlRecord>,
        voters: &mut Voters,
        step: &mut Step,
    ) {
        let mut end = self.end;
        for record in &records {
            self.note_control(epoch, timestamp, record);
            voters.apply(end, record.clone());
            end = end.next();
        }
        let (first, token) = self.extend(epoch, end, step.now.instant);
        step.write(
            token,
            Write::AppendControl {
                first,
                epoch,
                timestamp,
                records,
            },
        );
    }

    /// Returns the first new offset, and the token of the write.
    fn extend(&mut self, epoch: Epoch, end: Offset, now: Instant) -> (Offset, Token) {
        let first = std::mem::replace(&mut self.end, end);
        self.epochs.begin(epoch, first);
        (first, self.writes.append(end, now))
    }

    /// The log has this record in a batch of `epoch` and `time`.
    pub(in crate::raft) fn note_control(
        &mut self,
        epoch: Epoch,
        time: Timestamp,
        record: &ControlRecord,
    ) {
        if matches!(record, ControlRecord::LeaderChange { .. }) {
            self.births.insert(epoch, time);
        }
    }

    /// Truncates the log to `end`, exclusive, which is not below the newest snapshot.
    pub(in crate::raft) fn truncate(&mut self, end: Offset, voters: &mut Voters, step: &mut Step) {
        self.end = end;
        self.durable_end = self.durable_end.min(end);
        self.epochs.truncate(end);
        let last = self.last_epoch();
        self.births.retain(|epoch, _| *epoch <= last);
        voters.truncate(end);
        self.writes.truncate(end);
        self.cut(Write::Truncate { end }, step);
    }

    /// Writes a truncation or a move of the log start.
    pub(super) fn cut(&mut self, write: Write, step: &mut Step) {
        self.stamp = self.stamp.wrapping_add(1);
        step.write(self.writes.cut(step.now.instant), write);
    }

    /// The records below `end` are committed.
    pub(in crate::raft) fn commit(&mut self, end: Offset, step: &mut Step) {
        self.high_watermark = Some(end);
        step.local.push(Output::Committed(end));
    }

    /// The write of the election state, which shares the disk with the records.
    pub(in crate::raft) fn save(
        &mut self,
        state: QuorumState,
        then: Vec<Output>,
        now: Instant,
    ) -> Output {
        Output::Write {
            token: self.writes.save(state.clone(), now),
            write: Write::QuorumState(state),
            then,
        }
    }

    /// See [`crate::raft::Input::Written`].
    pub(in crate::raft) fn written(&mut self, token: Token, now: Instant) -> Completed {
        let completed = self.writes.complete(token, now);
        if let Completed::Append(end) = completed {
            // A snapshot may have replaced the log meanwhile.
            self.durable_end = self.durable_end.max(end);
        }
        completed
    }
}
