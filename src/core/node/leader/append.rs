//! What a leader appends, from its activation to the loss of its leadership.

use super::activation::{check_epoch_bump_needed, log_activation};
use super::batching::{EncodedRecords, encode, server_error};
use super::error_text;
use super::leading::LeaderStage;
use super::writer::Writer;
use crate::controller;
use crate::controller::audit::{ChangeSummary, RequestOrigin, is_enabled, is_recorded};
use crate::image::ScanPosition;
use crate::image::epoch_bump::{self, EpochBump};
use crate::node::core::Node;
use crate::node::interface::Effect;
use crate::node::ports::hand_over_prober;
use crate::raft::Input;
use crate::records::VersionedRecord;
use crate::types::{ApiError, Epoch, Now, Offset};

impl Node {
    /// Starts to make this node the active controller, if it is the elected leader and has replayed
    /// its whole log.
    pub(in crate::node) fn activate_if_ready(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let LeaderStage::Elected(epoch) = self.leader_stage else {
            return;
        };
        if self.is_stopping || self.metadata.working().end() != self.raft.log_end() {
            return;
        }

        let position = ScanPosition::default();
        let writer = Writer::new(epoch, self.settings.linger_ms);
        self.leader_stage = LeaderStage::Activating { writer, position };

        let voters = self.raft.voter_ids();
        let view = self.view(now, &voters);
        let bootstrap = &self.activation.bootstrap_records;
        let (records, is_atomic) =
            match controller::activation::activation_records(&view, bootstrap) {
                Ok(activation) => activation,
                Err(error) => return self.halt(error.to_string(), None, effects),
            };

        let needs_epoch_bump =
            check_epoch_bump_needed(self.metadata.working(), self.raft.leads_unproven());
        if !self.append_activation_records(now, records, is_atomic, effects) {
            return;
        }

        // After a loss of metadata, partition epochs and producer ids must skip ahead (the epoch
        // bump) before the controller handles its first request.
        if !needs_epoch_bump {
            return self.activate(now, epoch, effects);
        }
        let begin_records = Vec::from_iter(epoch_bump::begin_record(
            self.metadata.working().image(),
            epoch,
        ));
        if self.append_activation_records(now, begin_records, true, effects) {
            self.continue_epoch_bump(now, effects);
        }
    }

    /// Continues an epoch bump, which raises the epochs of all partitions after a loss of metadata.
    /// Writes the records for the next group of partitions, and activates this node after the last
    /// group. Does nothing if no epoch bump is in progress.
    pub(in crate::node) fn continue_epoch_bump(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let LeaderStage::Activating { writer, position } = &self.leader_stage else {
            return;
        };
        let epoch = writer.epoch();
        let position = *position;
        if !self.can_run_periodic() {
            return;
        }

        let image = self.metadata.working().image();
        let (records, next_position) = EpochBump::of_leader(epoch).next_partition_records(
            image,
            position,
            self.settings.changes_per_step,
        );
        if !self.append_activation_records(now, records, false, effects) {
            return;
        }

        match next_position {
            Some(next_position) => {
                if let LeaderStage::Activating { position, .. } = &mut self.leader_stage {
                    *position = next_position;
                }
                self.propose(now, effects);
            }
            None => self.activate(now, epoch, effects),
        }
    }

    /// Writes the last activation records and makes this node the active controller.
    fn activate(&mut self, now: Now, epoch: Epoch, effects: &mut Vec<Effect>) {
        let image = self.metadata.working().image();
        let last_records = Vec::from_iter(epoch_bump::producer_id_skip_record(image, epoch));
        if !self.append_activation_records(now, last_records, true, effects) {
            return;
        }

        // The sessions of the brokers begin only here, because their heartbeats were rejected
        // during the activation.
        let voters = self.raft.voter_ids();
        let mut soft = self
            .activation
            .new_soft_state(&self.view(now, &voters), epoch);
        hand_over_prober(
            std::mem::take(&mut self.standby_prober),
            &mut soft,
            &self.raft,
            now,
        );
        if let Some(writer) = self.leader_stage.take_writer() {
            self.leader_stage = LeaderStage::Active { writer, soft };
        }

        log_activation(&self.view(now, &voters), epoch);
        self.publish_again(effects);
        self.register_self(now, effects);
    }

    /// Appends records of the activation. Returns false if this node has lost its leadership, or
    /// halts because it cannot write them.
    fn append_activation_records(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        is_atomic: bool,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Err(error) = self.append(now, records, is_atomic, None, effects) else {
            return true;
        };
        if self.leader_stage.writer().is_some() {
            let reason = format!("Cannot write the activation records: {}", error_text(error));
            self.halt(reason, None, effects);
        }
        false
    }

    /// The offset that the next appended record gets.
    pub fn next_offset(&self) -> Offset {
        let open_batch_end = self.leader_stage.writer().and_then(Writer::open_batch_end);
        open_batch_end.unwrap_or_else(|| self.raft.log_end())
    }

    /// Replays records on the working image and adds them to the open batch, which is proposed to
    /// raft later. With `is_atomic`, all records go into the same batch.
    ///
    /// `origin` is the request that caused the records, if it is audited. Each batch with records
    /// of that request then gets a line in the audit log, and also an audit record before those
    /// records if audit records are enabled.
    ///
    /// # Errors
    /// NOT_CONTROLLER if this node loses leadership. UNKNOWN_SERVER_ERROR if a record cannot be
    /// written or replayed. Then nothing changes, except that the full batches of a non-atomic
    /// decision stay. (The Java controller resigns in these cases.)
    pub(in crate::node) fn append(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        is_atomic: bool,
        origin: Option<&RequestOrigin>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApiError> {
        if records.is_empty() {
            return self.check_still_leader();
        }

        let working = self.metadata.working();
        let has_audit_records =
            origin.is_some() && is_recorded(&records, working.image(), &self.settings);
        let encode_audit_record = |count| match origin {
            Some(origin) if has_audit_records => encode(&origin.audit_record(count)).map(Some),
            _ => Ok(None),
        };

        // The records may be split over several batches, each with an audit record for its part.
        // Reserve the size of an audit record for all the records, because one for a part is never
        // larger.
        let whole_audit_record = encode_audit_record(records.len())?;
        let audit_bytes = whole_audit_record.as_ref().map(Vec::len);
        let encoded_records = EncodedRecords::new(&records, is_atomic, audit_bytes)?;

        let begin_offset = self.next_offset();
        let features_end = working.features_end();
        working.image().preload(&records);

        // Each round appends the part of the records that fits into one batch.
        let mut appended_count = 0;
        while appended_count < records.len() {
            let writer = self.leader_stage.writer();
            if writer.is_some_and(|writer| writer.lacks_space(&encoded_records, appended_count)) {
                self.propose(now, effects);
            }
            let part_end =
                appended_count + encoded_records.count_fitting_empty_batch(appended_count);
            let part = &records[appended_count..part_end];
            let part_audit_record = if part.len() < records.len() {
                encode_audit_record(part.len())?
            } else {
                None
            };

            // The proposal above runs raft, which can end the leadership.
            let Some(writer) = self.leader_stage.writer_mut() else {
                return Err(self.not_controller_error());
            };
            let log_end = self.raft.log_end();
            if let Some(value) = part_audit_record.as_ref().or(whole_audit_record.as_ref()) {
                writer.push(value, log_end, now);
            }

            // The summary for the audit log needs the image from before the records.
            let first_offset = writer.open_batch_end().unwrap_or(log_end);
            let audit_line = match origin {
                Some(origin) if is_enabled() => Some((
                    origin,
                    ChangeSummary::of(part, self.metadata.working().image()),
                )),
                _ => None,
            };

            for (record, value) in part.iter().zip(encoded_records.values(appended_count)) {
                let offset = writer.push(value, log_end, now);
                if let Err(reason) = self.metadata.replay_leader_record(&record.record, offset) {
                    self.counters.metadata_errors += 1;
                    tracing::error!("Rejected a decision with an invalid record (bug): {reason}");
                    if let Err(why) =
                        writer.undo(begin_offset, features_end, log_end, &mut self.metadata)
                    {
                        let why = format!("Cannot roll back the records of a request: {why}");
                        self.halt(why, None, effects);
                    }
                    let text = format!("the request would write an invalid record: {reason}");
                    return Err(server_error(text));
                }
            }

            if let Some((origin, changes)) = audit_line {
                self.audit.add(first_offset, origin, changes);
            }
            appended_count += part.len();
        }

        self.metadata.end_decision(begin_offset);
        if self
            .leader_stage
            .writer()
            .is_some_and(Writer::has_large_batch)
        {
            self.propose_after_linger(now, effects);
        }
        self.check_still_leader()
    }

    /// Gives the open batch to raft, unless the batch must still wait for more records.
    pub(in crate::node) fn propose_after_linger(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let writer = self.leader_stage.writer();
        let has_stream = self.raft.has_stream_of_writes(now.instant);
        if writer.is_some_and(|writer| !writer.is_lingering(now.instant, has_stream)) {
            self.propose(now, effects);
        }
    }

    /// Gives the open batch to raft.
    pub(in crate::node) fn propose(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.is_halted
            && let Some(writer) = self.leader_stage.writer_mut()
            && let Some(proposal) = writer.close_batch(self.metadata.working(), now.instant)
        {
            self.drive_raft(now, Input::Propose(proposal), effects);
        }
    }

    /// Fails with NOT_CONTROLLER unless this node is the leader and has begun or completed its
    /// activation.
    fn check_still_leader(&self) -> Result<(), ApiError> {
        match self.leader_stage.writer() {
            Some(_) => Ok(()),
            None => Err(self.not_controller_error()),
        }
    }

    /// Handles the loss of the leadership: discards the uncommitted state, and responds to all
    /// waiting requests.
    pub(in crate::node) fn lose_leadership(&mut self, effects: &mut Vec<Effect>) {
        self.audit.abandon(
            self.leader_stage
                .writer()
                .and_then(Writer::open_batch_start),
        );

        let mut deferred_tickets = Vec::new();
        let mut unfinished_tickets = Vec::new();
        if let LeaderStage::Active { soft, .. } = &mut self.leader_stage {
            unfinished_tickets.extend(soft.unfinished_requests.drain());
            self.standby_prober = std::mem::take(soft.protections.port_prober());
        }
        if let Some(writer) = self.leader_stage.take_writer() {
            deferred_tickets = writer.abandon(&mut self.metadata);
            self.skipped_periodic_task_count = None;
        }

        // Committed writes that only waited for the brokers get their normal response. All other
        // waiting requests fail with NOT_CONTROLLER.
        self.propagation.release_all(effects);
        self.disk.cancel_fetches(effects);
        for ticket in deferred_tickets.into_iter().chain(unfinished_tickets) {
            effects.push(Effect::controller_reply(
                ticket,
                Err(self.not_controller_error()),
            ));
        }
        self.publish_again(effects);
    }
}
