//! What a leader appends, from its activation to the loss of its leadership.

use super::activation::{report_active, report_gap};
use super::batching::{EncodedRecords, encode, server_error};
use super::leading::Leading;
use super::text_of;
use super::writer::Writer;
use crate::controller;
use crate::controller::audit::{Origin, Summary, is_logged};
use crate::image::ScanPosition;
use crate::image::gap::{self, Gap};
use crate::node::core::Node;
use crate::node::interface::Effect;
use crate::node::ports::hand_over_ports;
use crate::raft::Input;
use crate::records::VersionedRecord;
use crate::types::features::MetadataVersion;
use crate::types::{ApiError, Epoch, Now, Offset};

impl Node {
    /// Begins to write if this node is elected and all committed records are replayed.
    pub(in crate::node) fn activate_if_ready(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Leading::Elected(epoch) = self.leading else {
            return;
        };
        if self.stopping || self.metadata.working().end() != self.raft.log_end() {
            return;
        }
        let position = ScanPosition::default();
        let writer = Writer::new(epoch, self.settings.linger_ms);
        self.leading = Leading::Activating { writer, position };
        let voters = self.raft.voter_ids();
        let view = self.view(now, &voters);
        let bootstrap = self.activation.bootstrap();
        let (records, atomic) = match controller::activation::records(&view, bootstrap) {
            Ok(activation) => activation,
            Err(error) => return self.halt(error.to_string(), None, effects),
        };
        let needs_gap = report_gap(self.metadata.working(), self.raft.leads_unproven());
        if !self.write_activation(now, records, atomic, effects) {
            return;
        }
        if !needs_gap {
            return self.activate(now, epoch, effects);
        }
        let first = Vec::from_iter(gap::begin(self.metadata.working().image(), epoch));
        if self.write_activation(now, first, true, effects) {
            self.continue_gap(now, effects);
        }
    }

    /// Writes the next piece of the gap, if this node is writing one.
    pub(in crate::node) fn continue_gap(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Leading::Activating { writer, position } = &self.leading else {
            return;
        };
        let (epoch, position) = (writer.epoch(), *position);
        if !self.can_run_periodic() {
            return;
        }
        let (image, count) = (self.metadata.working().image(), self.settings.slice);
        let (records, next) = Gap::of_leader(epoch).piece(image, position, count);
        if !self.write_activation(now, records, false, effects) {
            return;
        }
        match next {
            Some(next) => {
                if let Leading::Activating { position, .. } = &mut self.leading {
                    *position = next;
                }
                self.propose(now, effects);
            }
            None => self.activate(now, epoch, effects),
        }
    }

    /// The sessions of the brokers begin now: their heartbeats were rejected until here.
    fn activate(&mut self, now: Now, epoch: Epoch, effects: &mut Vec<Effect>) {
        let image = self.metadata.working().image();
        let last = Vec::from_iter(gap::skip_producer_ids(image, epoch));
        if !self.write_activation(now, last, true, effects) {
            return;
        }
        let voters = self.raft.voter_ids();
        let mut soft = self.activation.soft_state(&self.view(now, &voters), epoch);
        hand_over_ports(std::mem::take(&mut self.ports), &mut soft, &self.raft, now);
        if let Some(writer) = self.leading.take_writer() {
            self.leading = Leading::Active { writer, soft };
        }
        report_active(&self.view(now, &voters), epoch);
        self.publish_again(effects);
        self.register_self(now, effects);
    }

    /// Returns false if this node has lost its leadership, or halts.
    fn write_activation(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        atomic: bool,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Err(error) = self.append(now, records, atomic, None, effects) else {
            return true;
        };
        if self.leading.writer().is_some() {
            let reason = format!("Cannot write the activation records: {}", text_of(error));
            self.halt(reason, None, effects);
        }
        false
    }

    /// The offset of the next record.
    pub fn next_offset(&self) -> Offset {
        let open_end = self.leading.writer().and_then(Writer::open_end);
        open_end.unwrap_or_else(|| self.raft.log_end())
    }

    /// Replays records on the working image and adds them to the open batch. With `atomic`, all of
    /// them go into the same batch. With an `origin`, the records in each batch get an audit line,
    /// and an audit record before them if those are on.
    ///
    /// # Errors
    /// NOT_CONTROLLER if this node loses leadership. UNKNOWN_SERVER_ERROR if a record cannot be
    /// written or replayed; then nothing changes, except that full batches of a decision that is
    /// not atomic stay. (Kafka's controller resigns in these cases.)
    pub(in crate::node) fn append(
        &mut self,
        now: Now,
        records: Vec<VersionedRecord>,
        atomic: bool,
        origin: Option<&Origin>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ApiError> {
        if records.is_empty() {
            return self.check_writing();
        }
        let working = self.metadata.working();
        let level = working.image().features().metadata_version();
        let has_audit_records =
            self.settings.has_audit_records && level.is_some_and(MetadataVersion::supports_no_op);
        let recorded = origin.filter(|_| has_audit_records);
        let audit_record = |count| recorded.map(|it| encode(&it.record(count))).transpose();
        // That of a part of the records is not larger.
        let whole = audit_record(records.len())?;
        let encoded = EncodedRecords::new(&records, atomic, whole.as_ref().map(Vec::len))?;
        let (begin, features_end) = (self.next_offset(), working.features_end());
        working.image().preload(&records);
        let mut done = 0;
        while done < records.len() {
            let writer = self.leading.writer();
            if writer.is_some_and(|it| it.lacks_space(&encoded, done)) {
                self.propose(now, effects);
            }
            let part = &records[done..done + encoded.count_in_batch(done)];
            let own = match part.len() < records.len() {
                true => audit_record(part.len())?,
                false => None,
            };
            let Some(writer) = self.leading.writer_mut() else {
                return Err(self.not_controller());
            };
            let log_end = self.raft.log_end();
            if let Some(value) = own.as_ref().or(whole.as_ref()) {
                writer.push(value, log_end, now);
            }
            let first = writer.open_end().unwrap_or(log_end);
            let logged = origin.filter(|_| is_logged());
            let line = logged.map(|it| (it, Summary::of(part, self.metadata.working().image())));
            for (record, value) in part.iter().zip(encoded.values(done)) {
                let offset = writer.push(value, log_end, now);
                if let Err(reason) = self.metadata.replay_own(&record.record, offset) {
                    self.counters.metadata_errors += 1;
                    tracing::error!("Rejected a decision with an invalid record (bug): {reason}");
                    if let Err(why) = writer.undo(begin, features_end, log_end, &mut self.metadata)
                    {
                        let why = format!("Cannot roll back the records of a request: {why}");
                        self.halt(why, None, effects);
                    }
                    let text = format!("the request would write an invalid record: {reason}");
                    return Err(server_error(text));
                }
            }
            if let Some((origin, changes)) = line {
                self.audit.add(first, origin, changes);
            }
            done += part.len();
        }
        self.metadata.end_decision(begin);
        if self.leading.writer().is_some_and(Writer::has_large_batch) {
            self.propose_after_linger(now, effects);
        }
        self.check_writing()
    }

    /// Gives the open batch to raft, unless the batch must still wait for more records.
    pub(in crate::node) fn propose_after_linger(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let (writer, has_stream) = (
            self.leading.writer(),
            self.raft.has_stream_of_writes(now.instant),
        );
        if writer.is_some_and(|writer| !writer.lingers(now.instant, has_stream)) {
            self.propose(now, effects);
        }
    }

    /// Gives the open batch to raft.
    pub(in crate::node) fn propose(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.halted
            && let Some(writer) = self.leading.writer_mut()
            && let Some(proposal) = writer.close_batch(self.metadata.working(), now.instant)
        {
            self.drive(now, Input::Propose(proposal), effects);
        }
    }

    fn check_writing(&self) -> Result<(), ApiError> {
        let writer = self.leading.writer();
        writer.map(drop).ok_or_else(|| self.not_controller())
    }

    pub(in crate::node) fn lose_leadership(&mut self, effects: &mut Vec<Effect>) {
        self.audit
            .abandon(self.leading.writer().and_then(Writer::open_start));
        let (mut waiting, mut unfinished) = (Vec::new(), Vec::new());
        if let Leading::Active { soft, .. } = &mut self.leading {
            unfinished.extend(soft.works.drain());
            self.ports = std::mem::take(soft.safeguards.port_prober());
        }
        if let Some(writer) = self.leading.take_writer() {
            waiting = writer.abandon(&mut self.metadata);
            self.skipped_work = None;
        }
        self.propagation.release_all(effects);
        self.disk.cancel_fetches(effects);
        for ticket in waiting.into_iter().chain(unfinished) {
            effects.push(Effect::controller_reply(ticket, Err(self.not_controller())));
        }
        self.publish_again(effects);
    }
}
