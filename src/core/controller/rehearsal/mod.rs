//! Replays the metadata log of another controller, and compares each decision in it with what
//! kraftd would have written.
//!
//! The log has records, not requests. `causes.rs` turns records back into the request that must
//! have caused them, and [`super::decide`] decides that request on the image from before the
//! records. So the real handlers run, and none of their logic is duplicated here.
//!
//! Nothing in the log marks where a decision starts or ends. In a decision about a broker, the
//! partition changes come before the broker's own record (fencing, registration, removal, failed
//! directories) or after it (unfencing, shutdown). Every other partition change is a decision by
//! itself.

mod causes;
mod elr_bugs;
mod logged;
mod report;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use indexmap::{IndexMap, IndexSet};

use self::causes::DecisionCause;
use self::logged::{
    LoggedRecord, TopicIdPartition, as_partition_change, changed_partition, partition_key,
};
pub use self::report::{Difference, RehearsalCounts, Report};
use super::brokers::handover::Handovers;
use super::brokers::sessions::Sessions;
use super::dispatch::decide;
use super::protections::Protections;
use super::{Context, Reply, Settings, SoftState, View};
use crate::image::Image;
use crate::image::replayer::{BadRecord, OnFault, Replayer};
use crate::records::batch::Batch;
use crate::records::control::ControlRecord;
use crate::records::rescue::Rescue;
use crate::records::{Record, VersionedRecord};
use crate::types::{Instant, NodeId, Now, Offset};

/// kraftd writes a large decision in steps of at least this many records, with NoOpRecords between
/// them.
const STEP_RECORDS_MIN: usize = 1_000;

/// The records that kraftd writes for a request, or the error with which it rejects the request.
type KraftdResult = Result<Vec<VersionedRecord>, String>;

/// A decision about a broker, for which further partition changes may follow in the log.
struct OpenBrokerDecision {
    cause: DecisionCause,
    /// The partition changes that kraftd makes in this decision, and that have not appeared in the
    /// log yet.
    expected_changes: IndexMap<TopicIdPartition, VersionedRecord>,
    /// The offset of the record that changes the broker's registration.
    broker_record_offset: Offset,
    /// Whether the log has had a NoOpRecord, or the end of a batch smaller than a full step, since
    /// the broker's record. After that, a partition change that kraftd does not expect is
    /// attributed to another cause.
    has_paused: bool,
    /// Whether the record of another request has come before the end of this decision.
    is_interrupted: bool,
    /// The first offset of the batch with the broker's record. An unexpected partition change in an
    /// earlier batch is attributed to another cause.
    batch_start: Offset,
}

impl OpenBrokerDecision {
    fn expects(&self, logged: &LoggedRecord) -> bool {
        let key = logged.partition_change().map(partition_key);
        key.and_then(|key| self.expected_changes.get(&key)) == Some(&logged.versioned)
    }

    /// Whether enough changes are left for a further step.
    fn may_continue(&self) -> bool {
        self.expected_changes.len() >= STEP_RECORDS_MIN
    }

    /// Lets the record of another request pass. kraftd serves requests between two steps.
    fn interrupt(&mut self, other: &LoggedRecord) {
        self.is_interrupted = true;
        self.has_paused = true;

        // The next step decides this partition from its new state.
        if let Some(change) = other.partition_change() {
            self.expected_changes.swap_remove(&partition_key(change));
        }
    }
}

/// A partition change that kraftd makes in a decision, and that the log may still have later.
struct AwaitedChange {
    cause: DecisionCause,
    /// The offset of the decision's first record.
    decision_offset: Offset,
    record: VersionedRecord,
}

/// What kraftd decides for one of the requests that can have caused a decision about a broker.
struct BrokerDecisionCandidate {
    /// kraftd's records other than the partition changes, or its rejection of the request.
    result: KraftdResult,
    partition_changes: IndexMap<TopicIdPartition, VersionedRecord>,
    /// How many partition changes in the log are the same as kraftd's.
    equal_count: usize,
}

/// Compares the decisions in another controller's log with those that kraftd would have made.
pub struct Rehearsal {
    /// Builds the image from the log. It has not applied the records in `pending` yet.
    replayer: Replayer,
    settings: Settings,
    soft: SoftState,
    /// The last records of the log, whose decision may not be complete yet.
    pending_records: Vec<LoggedRecord>,
    /// The length of `pending` at the last NoOpRecord.
    pending_count_at_last_no_op: usize,
    /// The first offset of the current batch.
    batch_start: Offset,
    open_decision: Option<OpenBrokerDecision>,
    /// The partition changes that kraftd makes in an earlier decision, and that may still appear
    /// later in the log. For example, a replica in an offline directory leaves the ISR only after
    /// all directory assignments of its request.
    awaited_changes: IndexMap<TopicIdPartition, AwaitedChange>,
    pub report: Report,
}

impl Rehearsal {
    /// Starts a rehearsal of the log that follows `image`. `settings` are the static configs of a
    /// controller.
    pub fn new(image: Image, mut settings: Settings) -> Self {
        // Decide each request in a single step. Disable the mutation quota, because every request
        // in the log has already passed it.
        settings.changes_per_step = usize::MAX;
        settings.has_mutation_quota = false;
        // The inferred requests have no cluster id.
        settings.cluster_id.clear();
        // Disable the shutdown guard: every shutdown in the log has already been allowed.
        settings.static_configs.remove(crate::keys::SHUTDOWN_GUARD);

        Self {
            soft: SoftState::new(&settings, &image, Now::default(), 1),
            replayer: Replayer::new(image, Offset::ZERO, OnFault::Stop),
            settings,
            pending_records: Vec::new(),
            pending_count_at_last_no_op: 0,
            batch_start: Offset::ZERO,
            open_decision: None,
            awaited_changes: IndexMap::new(),
            report: Report::default(),
        }
    }

    /// Reads the next batch of the log, and compares the decisions that end in it.
    ///
    /// # Errors
    /// If a record cannot be read or applied.
    pub fn apply(&mut self, batch: &Batch) -> Result<(), BadRecord> {
        if let Some(open_decision) = &mut self.open_decision {
            let previous_batch_size = batch.base_offset().0 - self.batch_start.0;
            open_decision.has_paused |= previous_batch_size < STEP_RECORDS_MIN as i64;
        }
        self.batch_start = batch.base_offset();
        self.report.start_batch(batch.max_timestamp());

        // No decision continues under a new leader.
        if batch.is_control() {
            for raw_record in batch.records().flatten() {
                let record =
                    ControlRecord::decode(raw_record.key.as_ref(), raw_record.value.as_ref());
                if let Ok(ControlRecord::LeaderChange(change)) = record {
                    self.finish()?;
                    self.settings.node_id = NodeId(change.leader_id);
                }
            }
            return Ok(());
        }

        // A record is replayed only when its decision has been compared, so the replayer gets
        // single records instead of the batch.
        for (offset, decode_result) in batch.metadata_records() {
            match decode_result {
                Ok(versioned) => self.add_record(LoggedRecord { offset, versioned })?,
                Err(error) => self.replayer.visit(Err(&error), offset, &mut ())?,
            }
        }
        Ok(())
    }

    /// Compares the remaining records at the end of the log, or at a leader change. The records of
    /// the last decision may be incomplete.
    pub fn finish(&mut self) -> Result<(), BadRecord> {
        // The log has gone on without the rest of such a decision.
        if self
            .open_decision
            .as_ref()
            .is_some_and(|open| open.is_interrupted)
        {
            self.close_open_decision();
        }

        let open_decision = self.open_decision.take();
        if open_decision.is_some_and(|open_decision| !open_decision.expected_changes.is_empty()) {
            self.report.count_skipped_decision(causes::CUT_SHORT_REASON);
        }

        let is_complete = self.pending_records.len() < STEP_RECORDS_MIN;
        self.end_all_decisions(is_complete)
    }

    /// Compares the pending records, and reports the partition changes that kraftd still expects as
    /// missing from the log. Call it only when no further record of these decisions can follow.
    fn end_all_decisions(&mut self, is_complete: bool) -> Result<(), BadRecord> {
        self.compare_pending(is_complete)?;

        let image = self.replayer.image();
        for (_, awaited) in self.awaited_changes.drain(..) {
            let offset = awaited.decision_offset;
            self.report
                .count_missing(image, awaited.cause, offset, &awaited.record);
        }
        Ok(())
    }

    /// Assigns the next record of the log to a decision. If the record shows that earlier decisions
    /// have ended, they are compared.
    fn add_record(&mut self, next_record: LoggedRecord) -> Result<(), BadRecord> {
        // A rescue record says why kraftd elected another replica than Kafka would. The election is
        // the record directly after it.
        let record = next_record.record();
        if Rescue::of(record).is_some_and(|rescue| !rescue.is_proven()) {
            self.report
                .unproven_elections
                .insert(next_record.offset.next());
        }
        if matches!(record, Record::NoOp(_)) {
            return self.handle_no_op();
        }

        // The requests between two steps come before the next step.
        let open_decision = self.open_decision.as_ref();
        if open_decision.is_some_and(|open| open.is_interrupted && open.expects(&next_record)) {
            self.compare_pending(true)?;
        }
        if self.compare_with_open_decision(&next_record) {
            return self.replay(&next_record);
        }

        let broker_cause = DecisionCause::of_broker_record(record);
        match &mut self.open_decision {
            Some(open) if broker_cause.is_none() && open.may_continue() => {
                open.interrupt(&next_record);
            }
            _ => self.close_open_decision(),
        }

        if let Some(cause) = broker_cause
            && !causes::is_bootstrap(self.replayer.image())
        {
            return self.compare_broker_decision(cause, next_record);
        }

        if !causes::continues_decision(&self.pending_records, record, self.batch_start) {
            self.compare_pending(true)?;
        }
        self.pending_records.push(next_record);
        Ok(())
    }

    /// Handles a NoOpRecord. It ends all decisions in progress, unless it can lie between two steps
    /// of a large decision.
    fn handle_no_op(&mut self) -> Result<(), BadRecord> {
        let follows_full_step =
            self.pending_records.len() >= self.pending_count_at_last_no_op + STEP_RECORDS_MIN;
        self.pending_count_at_last_no_op = self.pending_records.len();

        if let Some(open_decision) = &mut self.open_decision {
            open_decision.has_paused = true;
            if !open_decision.may_continue() {
                self.close_open_decision();
            }
        }

        if follows_full_step {
            return Ok(());
        }
        self.end_all_decisions(true)
    }

    fn replay(&mut self, logged: &LoggedRecord) -> Result<(), BadRecord> {
        self.replayer.replay_record(logged.record(), logged.offset)
    }

    /// Lets kraftd's controller decide the request on the current image.
    fn decide(
        &mut self,
        (version, request): causes::VersionedRequest,
        next_offset: Offset,
    ) -> KraftdResult {
        let view = View {
            image: self.replayer.image(),
            committed: self.replayer.image(),
            settings: &self.settings,
            now: Now::default(),
            next_offset,
            kraft_version: 0,
            voters: &[self.settings.node_id],
            held_nodes: &[],
        };
        let context = Context {
            forwarded: true,
            ..Context::default()
        };

        // The other controller has accepted the request, so reset the state that could make kraftd
        // reject or delay it.
        self.soft.brokers = Sessions::default();
        self.soft.handovers = Handovers::default();
        self.soft.protections.comparisons.disable();

        let decision = decide(&view, &mut self.soft, version, &context, request)
            .map_err(|error| report::refusal_text(error.code.code(), error.message))?;
        match refusal_in(&decision.reply) {
            Some(refusal) if decision.records.is_empty() => Err(refusal),
            _ => Ok(decision.records),
        }
    }

    /// Compares and replays the pending records. If `is_complete` is false, partition changes are
    /// not compared, because the broker record that explains them may be missing.
    fn compare_pending(&mut self, is_complete: bool) -> Result<(), BadRecord> {
        let pending = std::mem::take(&mut self.pending_records);
        self.pending_count_at_last_no_op = 0;

        // Each partition change is a decision by itself. Other records form one decision together.
        let are_partition_changes = pending
            .first()
            .and_then(LoggedRecord::partition_change)
            .is_some();
        let decision_size = if are_partition_changes {
            1
        } else {
            pending.len().max(1)
        };

        for records in pending.chunks(decision_size) {
            let cause = DecisionCause::of(self.replayer.image(), records);
            let was_awaited = self.compare_with_awaited(&records[0]);
            match cause {
                _ if was_awaited => {}
                _ if !is_complete && are_partition_changes => {
                    self.report.count_skipped_decision(causes::CUT_SHORT_REASON)
                }
                Ok(cause) => self.compare_decision(cause, records),
                Err(Some(causes::UNKNOWN_CAUSE_REASON)) => {
                    self.report.skip_unexplained(records[0].offset)
                }
                Err(Some(reason)) => self.report.count_skipped_decision(reason),
                Err(None) => {}
            }

            for logged in records {
                self.replay(logged)?;
            }
        }
        Ok(())
    }

    /// Compares the record with kraftd's if an earlier decision still expects a change of the same
    /// partition. Returns whether the record was compared.
    fn compare_with_awaited(&mut self, logged: &LoggedRecord) -> bool {
        let Some(change) = logged.partition_change() else {
            return false;
        };
        let Some(awaited_change) = self.awaited_changes.swap_remove(&partition_key(change)) else {
            return false;
        };

        let image = self.replayer.image();
        let kraftd_record = Ok(Some(&awaited_change.record));
        self.report
            .compare_logged(image, awaited_change.cause, logged, kraftd_record);
        true
    }

    /// Compares the logged records of one decision with those that kraftd would have written.
    /// Changes of a broker's registration, such as a fencing, are compared separately.
    fn compare_decision(&mut self, cause: DecisionCause, records: &[LoggedRecord]) {
        let result = self.best_result(cause, records);
        self.report.count_decision(cause);

        let image = self.replayer.image();
        for (index, logged) in records.iter().enumerate() {
            let kraftd_record = result
                .as_ref()
                .map(|kraftd_records| kraftd_records.get(index));
            self.report
                .compare_logged(image, cause, logged, kraftd_record);
        }

        // kraftd may write more records than the log has here. A partition change may still appear
        // later in the log; any other record is a difference.
        let decision_offset = records[0].offset;
        for record in result.iter().flatten().skip(records.len()) {
            if let Some(change) = as_partition_change(record) {
                let awaited_change = AwaitedChange {
                    cause,
                    decision_offset,
                    record: record.clone(),
                };
                self.awaited_changes
                    .insert(partition_key(change), awaited_change);
            } else {
                self.report
                    .count_missing(image, cause, decision_offset, record);
            }
        }
    }

    /// Tries the requests that can have caused `records`. Returns kraftd's result for the first
    /// request that gives these records, or else for the most likely request.
    fn best_result(&mut self, cause: DecisionCause, records: &[LoggedRecord]) -> KraftdResult {
        let mut first_result = None;
        for request in cause.candidate_requests(self.replayer.image(), records) {
            let result = self.decide(request, records[0].offset);
            let result = result.map(|kraftd_records| causes::normalize(kraftd_records, records));
            if result
                .as_ref()
                .is_ok_and(|kraftd_records| self.is_same_decision(records, kraftd_records))
            {
                return result;
            }
            first_result.get_or_insert(result);
        }
        first_result.expect("a cause has a request")
    }

    /// Whether the records are equal, apart from a bug in Kafka's handling of the ELR.
    fn is_same_decision(
        &self,
        records: &[LoggedRecord],
        kraftd_records: &[VersionedRecord],
    ) -> bool {
        if let ([logged_record], [kraftd_record]) = (records, kraftd_records)
            && elr_bugs::fixed_elr_bug(
                self.replayer.image(),
                logged_record.partition_change(),
                as_partition_change(kraftd_record),
            )
            .is_some()
        {
            return true;
        }

        let logged_records = records.iter().map(|logged| &logged.versioned);
        logged_records.eq(kraftd_records)
    }

    /// Takes the trailing pending partition changes that can belong to this decision about a
    /// broker, and returns them. The pending records before them are compared as separate
    /// decisions.
    fn take_preceding_changes(
        &mut self,
        cause: DecisionCause,
    ) -> Result<Vec<LoggedRecord>, BadRecord> {
        // One decision changes each partition at most once, and does not keep the broker in an ISR.
        // Search backwards until a change breaks one of these rules.
        let mut seen_partitions = IndexSet::new();
        let mut change_count = 0;
        for change in self
            .pending_records
            .iter()
            .rev()
            .map_while(LoggedRecord::partition_change)
        {
            if !cause.may_include_earlier_change(change)
                || !seen_partitions.insert(partition_key(change))
            {
                break;
            }
            change_count += 1;
        }
        let changes = self
            .pending_records
            .split_off(self.pending_records.len() - change_count);
        self.compare_pending(true)?;

        // The image now has the state before these changes, so it can show which of them have
        // another cause. Also, a small decision is in the same batch as the broker's record, so
        // changes in earlier batches do not belong to it.
        let is_one_batch = changes.len() < STEP_RECORDS_MIN;
        let has_other_cause = |change| {
            self.awaited_changes.contains_key(&partition_key(change))
                || cause.excludes_change(self.replayer.image(), change)
        };
        let last_unrelated_index = changes.iter().rposition(|logged| {
            (is_one_batch && logged.offset < self.batch_start)
                || logged.partition_change().is_some_and(has_other_cause)
        });
        let Some(last_unrelated_index) = last_unrelated_index else {
            return Ok(changes);
        };

        self.pending_records = changes;
        let changes = self.pending_records.split_off(last_unrelated_index + 1);
        self.compare_pending(true)?;
        Ok(changes)
    }

    /// Compares a decision about a broker. `broker_record` is the record that changes the broker's
    /// registration. The decision stays open if its partition changes follow that record in the
    /// log.
    fn compare_broker_decision(
        &mut self,
        cause: DecisionCause,
        broker_record: LoggedRecord,
    ) -> Result<(), BadRecord> {
        let changes = self.take_preceding_changes(cause)?;
        let best_candidate = self.best_broker_decision(cause, &broker_record, &changes);
        self.report.count_decision(cause);

        let result = best_candidate.result.map(|kraftd_records| {
            causes::normalize(kraftd_records, std::slice::from_ref(&broker_record))
        });
        let kraftd_record = result.as_ref().map(|kraftd_records| kraftd_records.first());
        let image = self.replayer.image();
        self.report
            .compare_logged(image, cause, &broker_record, kraftd_record);

        self.open_decision = Some(OpenBrokerDecision {
            cause,
            expected_changes: best_candidate.partition_changes,
            broker_record_offset: broker_record.offset,
            has_paused: false,
            is_interrupted: false,
            batch_start: self.batch_start,
        });
        for change in changes {
            if self.compare_with_open_decision(&change) {
                self.replay(&change)?;
            } else {
                self.pending_records.push(change);
                self.compare_pending(true)?;
            }
        }

        if !cause.has_broker_record_first() {
            self.close_open_decision();
        }
        self.replay(&broker_record)
    }

    /// Tries the requests that can have caused `broker_record`, and returns the result that agrees
    /// best with the partition `changes` before it.
    fn best_broker_decision(
        &mut self,
        cause: DecisionCause,
        broker_record: &LoggedRecord,
        changes: &[LoggedRecord],
    ) -> BrokerDecisionCandidate {
        let first_offset = changes.first().unwrap_or(broker_record).offset;
        let mut candidates = Vec::new();
        for request in
            cause.candidate_requests(self.replayer.image(), std::slice::from_ref(broker_record))
        {
            // The protections would otherwise collect state for each broker of the log, and search
            // all brokers at each registration and unfencing.
            self.soft.protections = Protections::new(&self.settings, &Image::empty(), Instant(0));

            let mut result = self.decide(request, first_offset);
            let mut partition_changes = IndexMap::new();
            if let Ok(kraftd_records) = &mut result {
                let change_records =
                    kraftd_records.extract_if(.., |record| as_partition_change(record).is_some());
                partition_changes.extend(change_records.filter_map(|record| {
                    Some((partition_key(as_partition_change(&record)?), record))
                }));
            }

            let is_equal = |logged: &&LoggedRecord| {
                logged.partition_change().is_some_and(|change| {
                    partition_changes.get(&partition_key(change)) == Some(&logged.versioned)
                })
            };
            let equal_count = changes.iter().filter(is_equal).count();
            candidates.push(BrokerDecisionCandidate {
                result,
                partition_changes,
                equal_count,
            });
        }

        // The best candidate has the most changes equal to the log's, and then the fewest changes
        // in total. In a tie, the more likely request wins, which comes first.
        let best_candidate = candidates.into_iter().min_by_key(|candidate| {
            let change_count = candidate.partition_changes.len();
            (Reverse(candidate.equal_count), change_count)
        });
        best_candidate.expect("a cause has a request")
    }

    /// Compares the record with kraftd's if it belongs to the open decision about a broker. Returns
    /// whether the record was compared.
    fn compare_with_open_decision(&mut self, logged: &LoggedRecord) -> bool {
        let (Some(open_decision), Some(change)) =
            (&mut self.open_decision, logged.partition_change())
        else {
            return false;
        };
        let key = partition_key(change);

        // If the log's controller compared the replicas' logs, it may elect another leader some
        // time after the unfencing. That election is a separate decision.
        let is_after_unfencing =
            open_decision.has_paused && matches!(open_decision.cause, DecisionCause::Unfence(_));
        let may_have_other_cause =
            open_decision.is_interrupted || (is_after_unfencing && change.leader >= 0);
        if may_have_other_cause && !open_decision.expects(logged) {
            return false;
        }

        let image = self.replayer.image();
        let expected_change = open_decision.expected_changes.swap_remove(&key);
        let concerns_broker = |old| {
            !open_decision.has_paused
                && logged.offset >= open_decision.batch_start
                && open_decision.cause.explains_change(old, change)
        };
        if expected_change.is_none()
            && !changed_partition(image, change).is_some_and(concerns_broker)
        {
            return false;
        }

        let kraftd_record = Ok(expected_change.as_ref());
        self.report
            .compare_logged(image, open_decision.cause, logged, kraftd_record);
        true
    }

    /// Ends the open decision about a broker, and reports the partition changes that kraftd still
    /// expects as missing from the log.
    fn close_open_decision(&mut self) {
        let Some(open_decision) = self.open_decision.take() else {
            return;
        };

        let image = self.replayer.image();
        let offset = open_decision.broker_record_offset;
        for change in open_decision.expected_changes.values() {
            self.report
                .count_missing(image, open_decision.cause, offset, change);
        }
    }
}

/// The error in the reply to an inferred request, if there is one. Only the first result is read,
/// because an inferred request has a single topic, partition or resource.
fn refusal_in(reply: &Reply) -> Option<String> {
    let (code, message) = match reply {
        Reply::CreateTopics(response) => {
            let topic = response.topics.first()?;
            (topic.error_code, &topic.error_message)
        }
        Reply::DeleteTopics(response) => {
            let topic = response.responses.first()?;
            (topic.error_code, &topic.error_message)
        }
        Reply::IncrementalAlterConfigs(response) => {
            let resource = response.responses.first()?;
            (resource.error_code, &resource.error_message)
        }
        Reply::AlterPartitionReassignments(response) => {
            let partition = response.responses.first()?.partitions.first()?;
            (partition.error_code, &partition.error_message)
        }
        Reply::AlterPartition(response) => (
            response.topics.first()?.partitions.first()?.error_code,
            &None,
        ),
        Reply::AssignReplicasToDirs(response) => {
            let topic = response.directories.first()?.topics.first()?;
            (topic.partitions.first()?.error_code, &None)
        }
        _ => return None,
    };

    (code != 0).then(|| report::refusal_text(code, message.as_ref().map(ToString::to_string)))
}
