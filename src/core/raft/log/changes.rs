//! The changes of the log. Each one moves the offsets and emits its write together.

use bytes::Bytes;

use super::Log;
use super::epochs::EpochIndex;
use super::writes::{CompletedWrite, OpenWrites};
use crate::raft::boot::Boot;
use crate::raft::messages::ControlRecord;
use crate::raft::output::{Output, QuorumState, Write};
use crate::raft::step::Step;
use crate::raft::voters::Voters;
use crate::types::{Epoch, Instant, Offset, Timestamp, Token};

impl Log {
    /// The log as the node has found it on disk. `incarnation` must differ from that of earlier
    /// processes.
    pub(in crate::raft) fn open(boot: &Boot, incarnation: i64) -> Self {
        // A node that can vote rewrites both copies of its election state before anything else, so
        // that a loss which the storage has found is durable.
        let saved_state = match boot.recovery {
            Some(_) => None,
            None => boot.quorum_state.clone(),
        };

        let epochs = EpochIndex::new(boot.epochs.clone());
        Self {
            epoch_start_times: boot.epoch_start_times.iter().copied().collect(),
            stored_high_watermark: boot.commit.map(|commit| commit.offset),
            incarnation,
            writes: OpenWrites::new(saved_state),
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
        let write = Write::Append {
            first: self.end,
            end,
            epoch,
            batches,
        };
        self.extend(epoch, end, write, step);
    }

    /// Appends a control batch. A voter set in it takes effect at once, before its commit.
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
            self.on_control_record(epoch, timestamp, record);
            voters.apply(end, record.clone());
            end = end.next();
        }

        let write = Write::AppendControl {
            first: self.end,
            epoch,
            timestamp,
            records,
        };
        self.extend(epoch, end, write, step);
    }

    /// Moves the log end to `end` with records of `epoch`, and emits their `write`.
    fn extend(&mut self, epoch: Epoch, end: Offset, write: Write, step: &mut Step) {
        self.epochs.begin(epoch, self.end);
        self.end = end;

        let token = self.writes.begin_append(end, step.now.instant);
        step.write(token, write);
    }

    /// A control record is being appended, in a batch with this epoch and timestamp. A LeaderChange
    /// record gives its epoch a start time.
    pub(in crate::raft) fn on_control_record(
        &mut self,
        epoch: Epoch,
        timestamp: Timestamp,
        record: &ControlRecord,
    ) {
        if matches!(record, ControlRecord::LeaderChange { .. }) {
            self.epoch_start_times.insert(epoch, timestamp);
        }
    }

    /// Deletes the records at and after `end`, which must not be below the newest snapshot. That
    /// also undoes the voter sets in those records (KIP-853).
    pub(in crate::raft) fn truncate(&mut self, end: Offset, voters: &mut Voters, step: &mut Step) {
        self.end = end;
        self.durable_end = self.durable_end.min(end);
        self.epochs.truncate(end);
        voters.truncate(end);

        let last_epoch = self.last_epoch();
        self.epoch_start_times
            .retain(|epoch, _| *epoch <= last_epoch);

        self.writes.truncate(end);
        self.emit_deletion(Write::Truncate { end }, step);
    }

    /// Emits a write that deletes records: a truncation, a restart, or a move of the log start.
    pub(super) fn emit_deletion(&mut self, write: Write, step: &mut Step) {
        self.incarnation = self.incarnation.wrapping_add(1);

        let token = self.writes.begin_deletion(step.now.instant);
        step.write(token, write);
    }

    /// Raises the high watermark to `end`, and tells the state machine.
    pub(in crate::raft) fn commit(&mut self, end: Offset, step: &mut Step) {
        self.high_watermark = Some(end);
        step.local.push(Output::Committed(end));
    }

    /// Returns the write of the election state, with the outputs that may leave only after it. The
    /// log tracks that write too, because both share one disk.
    pub(in crate::raft) fn save_election_state(
        &mut self,
        state: QuorumState,
        then: Vec<Output>,
        now: Instant,
    ) -> Output {
        Output::Write {
            token: self.writes.begin_state_write(state.clone(), now),
            write: Write::QuorumState(state),
            then,
        }
    }

    /// The write with this token is on stable storage. Returns what it has made durable.
    pub(in crate::raft) fn on_write_completed(
        &mut self,
        token: Token,
        now: Instant,
    ) -> CompletedWrite {
        let completed = self.writes.complete(token, now);

        // A snapshot may have moved the durable end beyond this append meanwhile.
        if let CompletedWrite::Append { end } = completed {
            self.durable_end = self.durable_end.max(end);
        }
        completed
    }
}
