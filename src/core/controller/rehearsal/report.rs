//! The report of a rehearsal: where the log differs from kraftd's decisions, and which of these
//! differences have a known reason.

use std::collections::{BTreeMap, BTreeSet};

use super::causes::{DecisionCause, RANDOM_PLACEMENT_REASON, UNKNOWN_CAUSE_REASON};
use super::elr_bugs::fixed_elr_bug;
use super::logged::{
    LoggedRecord, TopicIdPartition, as_partition_change, changed_partition, partition_key,
};
use crate::controller::levels::metadata_version;
use crate::image::Image;
use crate::records::{PartitionChangeRecord, Record, VersionedRecord};
use crate::types::{ErrorCode, NodeId, Offset, PartitionId, Timestamp};

/// How many example differences the report keeps for each known reason. It keeps as many again for
/// the differences without a known reason.
const EXAMPLES_MAX: u64 = 100;

/// The newest metadata.version of Kafka 4.0.
const KAFKA_4_0_METADATA_LEVEL: i16 = 25;
/// The newest metadata.version of Kafka 4.2.
const KAFKA_4_2_METADATA_LEVEL: i16 = 29;

// The known reasons for a difference, as the report shows them.
const REASSIGNMENT_END_REASON: &str = "Kafka up to 4.2 ends a reassignment when all target \
    replicas are in sync (KAFKA-19975)";
const KAFKA_4_0_ELR_BUGS: &str = "Kafka 4.0 elects a last known leader that is fenced, and \
    clears the ELR when a replica is assigned to a directory";
const NEW_DISK_REASON: &str = "kraftd does not elect a replica on a new disk while another replica \
    has the data";
const LOG_COMPARISON_REASON: &str = "after an unclean shutdown, kraftd compares the replicas \
    first, so the election comes later. It elects a different replica than Kafka if that replica \
    is proven more complete. If Java controllers wrote the log, check \
    unclean.leader.election.enable in their server.properties instead";

/// The kinds of decisions that a rehearsal can compare.
const DECISION_KINDS: [&str; 13] = [
    "broker fencing",
    "broker unfencing",
    "controlled shutdown",
    "broker registration",
    "broker removal",
    "disk failure",
    "directory assignment",
    "ISR change",
    "reassignment",
    "leader election",
    "topic creation",
    "topic deletion",
    "configuration change",
];

/// The index of a cause in [`DECISION_KINDS`].
const fn kind_index(cause: DecisionCause) -> usize {
    match cause {
        DecisionCause::Fence(_) => 0,
        DecisionCause::Unfence(_) => 1,
        DecisionCause::ShutDown(_) => 2,
        DecisionCause::Register(_) => 3,
        DecisionCause::Unregister(_) => 4,
        DecisionCause::LoseDirectories(_) => 5,
        DecisionCause::AssignDirectory(..) => 6,
        DecisionCause::AlterIsr => 7,
        DecisionCause::Reassign => 8,
        DecisionCause::Elect => 9,
        DecisionCause::CreateTopic => 10,
        DecisionCause::DeleteTopic => 11,
        DecisionCause::Configure => 12,
    }
}

/// The totals of a rehearsal. They count records, except for the fields about decisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RehearsalCounts {
    pub equal_records: u64,
    pub different_records: u64,
    /// How many of the `different` records have a known reason.
    pub known_differences: u64,
    pub decisions: u64,
    pub decisions_not_compared: u64,
    /// How many of the `decisions_not_compared` are partition changes without a known cause.
    pub unexplained_changes: u64,
    /// How many partition changes in the log were compared.
    pub partition_changes: u64,
    /// How many of the compared partition changes are unclean elections among several replicas. The
    /// log does not show which replica was the most complete.
    pub unclean_elections: u64,
}

/// A record that only one of the controllers wrote, or that they wrote differently.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The offset of the record in the log. If the log lacks the record, this is the offset of the
    /// decision.
    pub offset: Offset,
    /// What caused the decision, such as `the fencing of broker 2`.
    pub cause: String,
    /// The name of the partition, if the record is about one.
    pub partition: Option<String>,
    /// The record in the log, or `None` if only kraftd writes one.
    pub logged_record: Option<VersionedRecord>,
    /// The record that kraftd writes, if any, or the error with which it rejects the request.
    pub kraftd_record: Result<Option<VersionedRecord>, String>,
    /// The reason for the difference, if it is a known one.
    pub known_reason: Option<&'static str>,
}

/// The result of a rehearsal so far.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub counts: RehearsalCounts,
    /// Example differences: the first few for each known reason, and the first few without a known
    /// reason.
    pub differences: Vec<Difference>,
    /// The offsets of the first partition changes that [`RehearsalCounts::unexplained_changes`]
    /// counts.
    pub unexplained_offsets: Vec<Offset>,
    /// The number of differences for each known reason.
    pub known_reasons: BTreeMap<&'static str, u64>,
    /// The number of decisions that were not compared, for each reason.
    pub not_compared_by_reason: BTreeMap<&'static str, u64>,
    /// The timestamps of the first and the last batch.
    pub time_range: Option<(Timestamp, Timestamp)>,
    /// The number of compared decisions for each of [`DECISION_KINDS`].
    decisions_by_kind: [u64; DECISION_KINDS.len()],
    /// The brokers whose fencing or controlled shutdown has changed partitions.
    stopped_brokers: BTreeSet<i32>,
    /// Whether one of the `stopped_brokers` was unfenced again.
    has_restart: bool,
    /// The partitions for which the current batch shows one of the [`KAFKA_4_0_ELR_BUGS`]. Later
    /// differences for these partitions in the same batch are attributed to that bug, too.
    partitions_with_elr_bug: BTreeSet<TopicIdPartition>,
    /// The offsets of the elections in which kraftd chose another replica than Kafka would, and
    /// whose rescue record does not prove that the chosen replica is more complete.
    pub(super) unproven_elections: BTreeSet<Offset>,
}

pub(super) fn refusal_text(code: i16, message: Option<String>) -> String {
    let name = ErrorCode::of(code).name();
    message.map_or_else(|| name.to_owned(), |message| format!("{name}: {message}"))
}

fn describe_cause(cause: DecisionCause) -> String {
    let broker_event_text = |event, id: i32| format!("the {event} of broker {id}");
    match cause {
        DecisionCause::Fence(id) => broker_event_text("fencing", id),
        DecisionCause::Unfence(id) => broker_event_text("unfencing", id),
        DecisionCause::ShutDown(id) => broker_event_text("shutdown", id),
        DecisionCause::Register(id) => broker_event_text("registration", id),
        DecisionCause::Unregister(id) => broker_event_text("removal", id),
        DecisionCause::LoseDirectories(id) => broker_event_text("failed directory", id),
        DecisionCause::AssignDirectory(id, _) => broker_event_text("new directory", id),
        DecisionCause::AlterIsr => "a change of the ISR".to_owned(),
        DecisionCause::Reassign => "a reassignment".to_owned(),
        DecisionCause::Elect => "an election".to_owned(),
        DecisionCause::CreateTopic => "a new topic".to_owned(),
        DecisionCause::DeleteTopic => "the deletion of a topic".to_owned(),
        DecisionCause::Configure => "a config change".to_owned(),
    }
}

/// Whether kraftd completes a reassignment while a replica is out of sync, whereas the reassignment
/// is still running in the log.
fn kraftd_ends_reassignment_earlier(
    image: &Image,
    logged_change: Option<&PartitionChangeRecord>,
    kraftd_change: &PartitionChangeRecord,
) -> bool {
    let Some(old) = changed_partition(image, kraftd_change) else {
        return false;
    };

    let is_reassigning_after = |change: &PartitionChangeRecord| {
        let adding = change
            .adding_replicas
            .as_deref()
            .unwrap_or_else(|| old.adding());
        let removing = change
            .removing_replicas
            .as_deref()
            .unwrap_or_else(|| old.removing());
        !adding.is_empty() || !removing.is_empty()
    };
    let log_continues = logged_change.map_or_else(|| old.reassigning(), is_reassigning_after);

    let isr = kraftd_change.isr.as_deref().unwrap_or_else(|| old.isr());
    let replicas = kraftd_change
        .replicas
        .as_deref()
        .unwrap_or_else(|| old.replicas());
    log_continues
        && !is_reassigning_after(kraftd_change)
        && replicas.iter().any(|id| !isr.contains(id))
}

/// Whether the log completes a reassignment that replaced an earlier reassignment, and drops a
/// replica that the earlier reassignment was adding. Kafka 4.3 and later, and kraftd, wait for that
/// replica instead.
fn log_ends_replaced_reassignment(image: &Image, logged_change: &PartitionChangeRecord) -> bool {
    let (Some(old), Some(replicas)) = (
        changed_partition(image, logged_change),
        &logged_change.replicas,
    ) else {
        return false;
    };
    let isr = logged_change.isr.as_deref().unwrap_or_else(|| old.isr());
    let leader = if logged_change.leader < 0 {
        old.leader()
    } else {
        logged_change.leader
    };

    // A cancellation also drops added replicas. It differs in that it restores the original
    // replicas, and adds no replica to the ISR.
    let drops_added_replica = old.adding().iter().any(|id| !replicas.contains(id));
    let original_replicas = old
        .replicas()
        .iter()
        .filter(|id| !old.adding().contains(id));
    let is_cancellation =
        original_replicas.eq(replicas) && isr.iter().all(|id| old.isr().contains(id));

    metadata_version(image).level() <= KAFKA_4_2_METADATA_LEVEL
        && drops_added_replica
        && !is_cancellation
        && replicas.iter().all(|id| isr.contains(id))
        && replicas.contains(&leader)
}

/// Whether the logged change shows one of the bugs of Kafka 4.0, the first release with eligible
/// leader replicas.
fn has_kafka_4_0_elr_bug(
    image: &Image,
    logged_change: &PartitionChangeRecord,
    kraftd_change: Option<&PartitionChangeRecord>,
) -> bool {
    let Some(old) = changed_partition(image, logged_change) else {
        return false;
    };

    let is_alone_in_isr = logged_change.isr.as_deref() == Some(&[logged_change.leader]);
    let is_fenced = image
        .broker(NodeId(logged_change.leader))
        .is_some_and(|broker| broker.fenced);
    let elects_fenced_last_leader = is_fenced
        && is_alone_in_isr
        && old.leader() < 0
        && old.last_known_elr() == [logged_change.leader];

    let change_without_elr = PartitionChangeRecord {
        eligible_leader_replicas: None,
        ..logged_change.clone()
    };
    let clears_elr = logged_change
        .eligible_leader_replicas
        .as_ref()
        .is_some_and(Vec::is_empty);
    let clears_elr_on_assignment = logged_change.directories.is_some()
        && clears_elr
        && kraftd_change == Some(&change_without_elr);

    metadata_version(image).level() <= KAFKA_4_0_METADATA_LEVEL
        && (elects_fenced_last_leader || clears_elr_on_assignment)
}

/// Whether the change is an unclean election in a partition with several replicas.
fn is_unclean_election(image: &Image, change: &PartitionChangeRecord) -> bool {
    changed_partition(image, change).is_some_and(|old| {
        let is_recovering = old.recovering() || change.leader_recovery_state == 1;
        old.replicas().len() > 1 && old.is_unclean_election(change.leader, is_recovering)
    })
}

/// Whether the log elects no leader where kraftd's decision elects a replica that may lack
/// messages. The controller that wrote the log may have waited to compare the replicas' logs, which
/// a rehearsal never does.
fn log_defers_election(
    image: &Image,
    logged_change: Option<&PartitionChangeRecord>,
    kraftd_change: &PartitionChangeRecord,
) -> bool {
    let partition = image.partition(
        kraftd_change.topic_id,
        PartitionId(kraftd_change.partition_id),
    );
    let offline_partition = partition
        .filter(|partition| partition.state.leader() < 0 && partition.state.replicas().len() > 1);
    let elects_returning_replica = offline_partition.is_some_and(|partition| {
        partition.state.isr() == [kraftd_change.leader]
            || image.is_blank(partition, kraftd_change.leader)
    });

    logged_change.is_none_or(|change| change.leader < 0)
        && (elects_returning_replica || is_unclean_election(image, kraftd_change))
}

/// Whether the rehearsal elects a replica that may lack messages, and the log has a valid unclean
/// election of another replica instead.
fn log_elects_other_replica(
    image: &Image,
    logged_change: &PartitionChangeRecord,
    kraftd_change: &PartitionChangeRecord,
) -> bool {
    changed_partition(image, logged_change)
        .is_some_and(|old| image.may_lead(old, logged_change.leader))
        && logged_change.leader != kraftd_change.leader
        && logged_change.isr.as_deref() == Some(&[logged_change.leader])
        && is_unclean_election(image, logged_change)
        && log_defers_election(image, None, kraftd_change)
}

/// A copy of the record without the value of a config, because that may be a password.
fn without_secrets(record: &VersionedRecord) -> VersionedRecord {
    let mut record = record.clone();
    if let Record::Config(config) = &mut record.record
        && let Some(value) = &mut config.value
    {
        "[redacted]".clone_into(value);
    }
    record
}

impl Report {
    /// Each kind of decision, and how many of them were compared.
    pub fn decision_counts_by_kind(&self) -> impl Iterator<Item = (&'static str, u64)> {
        DECISION_KINDS.into_iter().zip(self.decisions_by_kind)
    }

    /// Whether the log lacks the most important case to rehearse: the restart of a broker that has
    /// partitions.
    pub const fn is_partial(&self) -> bool {
        !self.has_restart
    }

    /// Records that the next batch of the log begins, whose timestamp is `time`.
    pub(super) fn start_batch(&mut self, time: Timestamp) {
        self.partitions_with_elr_bug.clear();
        let (_, last_time) = self.time_range.get_or_insert((time, time));
        *last_time = time;
    }

    /// Counts a decision that cannot be compared for this `reason`.
    pub(super) fn count_skipped_decision(&mut self, reason: &'static str) {
        self.counts.decisions_not_compared += 1;
        *self.not_compared_by_reason.entry(reason).or_default() += 1;
    }

    pub(super) fn skip_unexplained(&mut self, offset: Offset) {
        self.count_skipped_decision(UNKNOWN_CAUSE_REASON);
        self.counts.unexplained_changes += 1;
        if self.counts.unexplained_changes <= EXAMPLES_MAX {
            self.unexplained_offsets.push(offset);
        }
    }

    /// Counts a decision that is compared.
    pub(super) fn count_decision(&mut self, cause: DecisionCause) {
        self.counts.decisions += 1;
        self.decisions_by_kind[kind_index(cause)] += 1;
        self.has_restart |=
            matches!(cause, DecisionCause::Unfence(id) if self.stopped_brokers.contains(&id));

        // The placement of a new topic's replicas is copied from the log, so it is not compared.
        if cause == DecisionCause::CreateTopic {
            self.count_skipped_decision(RANDOM_PLACEMENT_REASON);
        }
    }

    /// Compares a record in the log with what kraftd writes in its place.
    pub(super) fn compare_logged(
        &mut self,
        image: &Image,
        cause: DecisionCause,
        logged: &LoggedRecord,
        kraftd_result: Result<Option<&VersionedRecord>, &String>,
    ) {
        let record = Some(&logged.versioned);
        self.compare(image, cause, logged.offset, record, kraftd_result);
    }

    /// Counts a `record` that kraftd writes in the decision at `offset`, and that the log lacks.
    pub(super) fn count_missing(
        &mut self,
        image: &Image,
        cause: DecisionCause,
        offset: Offset,
        record: &VersionedRecord,
    ) {
        self.compare(image, cause, offset, None, Ok(Some(record)));
    }

    /// Compares a record in the log with the record that kraftd writes, and counts the result.
    /// Either record may be missing, and `kraftd_result` is an error if kraftd rejects the request.
    /// `image` is the state before the record.
    fn compare(
        &mut self,
        image: &Image,
        cause: DecisionCause,
        offset: Offset,
        logged_record: Option<&VersionedRecord>,
        kraftd_result: Result<Option<&VersionedRecord>, &String>,
    ) {
        let logged_change = logged_record.and_then(as_partition_change);
        if let Some(change) = logged_change {
            if let DecisionCause::Fence(id) | DecisionCause::ShutDown(id) = cause {
                self.stopped_brokers.insert(id);
            }
            self.counts.partition_changes += 1;
            self.counts.unclean_elections += u64::from(is_unclean_election(image, change));
        }
        if kraftd_result == Ok(logged_record) {
            self.counts.equal_records += 1;
            return;
        }

        let kraftd_change = kraftd_result.ok().flatten().and_then(as_partition_change);
        if let Some(change) = logged_change
            && has_kafka_4_0_elr_bug(image, change, kraftd_change)
        {
            self.partitions_with_elr_bug.insert(partition_key(change));
        }

        // If kraftd elected another replica than Kafka would without proof that the replica is more
        // complete, the difference is never attributed to a known reason.
        let is_unproven = self.unproven_elections.remove(&offset);
        let known_reason = if is_unproven {
            None
        } else {
            self.known_reason(image, cause, logged_record, kraftd_result)
        };
        let count_with_same_reason = self.count_difference(known_reason);
        if count_with_same_reason > EXAMPLES_MAX {
            return;
        }

        let partition_name = |change: &PartitionChangeRecord| {
            let topic = image.topic_by_id(change.topic_id)?;
            Some(format!("{}-{}", topic.name(), change.partition_id))
        };
        self.differences.push(Difference {
            offset,
            cause: describe_cause(cause),
            partition: logged_change.or(kraftd_change).and_then(partition_name),
            logged_record: logged_record.map(without_secrets),
            kraftd_record: kraftd_result
                .map(|record| record.map(without_secrets))
                .map_err(String::clone),
            known_reason,
        });
    }

    /// The known reason why the logged record differs from kraftd's, if there is one.
    fn known_reason(
        &self,
        image: &Image,
        cause: DecisionCause,
        logged_record: Option<&VersionedRecord>,
        kraftd_result: Result<Option<&VersionedRecord>, &String>,
    ) -> Option<&'static str> {
        let logged_change = logged_record.and_then(as_partition_change);
        let kraftd_change = kraftd_result.ok().flatten().and_then(as_partition_change);

        // The protection for replaced disks refuses a directory assignment, or changes directories
        // when a broker registers.
        let refuses_assignment = matches!(cause, DecisionCause::AssignDirectory(..))
            && kraftd_result.is_err_and(|refusal| refusal == ErrorCode::LeaderNotAvailable.name());
        let changes_directories_on_registration = matches!(cause, DecisionCause::Register(_))
            && logged_record.is_none()
            && kraftd_change
                .is_some_and(|change| change.directories.is_some() && change.replicas.is_none());
        if refuses_assignment || changes_directories_on_registration {
            return Some(NEW_DISK_REASON);
        }
        if kraftd_result.is_ok()
            && let Some(reason) = fixed_elr_bug(image, logged_change, kraftd_change)
        {
            return Some(reason);
        }

        if let Some(change) = logged_change {
            if self
                .partitions_with_elr_bug
                .contains(&partition_key(change))
            {
                return Some(KAFKA_4_0_ELR_BUGS);
            }
            if log_ends_replaced_reassignment(image, change) {
                return Some(REASSIGNMENT_END_REASON);
            }
        }

        let kraftd_change = kraftd_change?;
        let elects_other_replica = cause == DecisionCause::Elect
            && logged_change
                .is_some_and(|change| log_elects_other_replica(image, change, kraftd_change));
        if elects_other_replica || log_defers_election(image, logged_change, kraftd_change) {
            return Some(LOG_COMPARISON_REASON);
        }
        kraftd_ends_reassignment_earlier(image, logged_change, kraftd_change)
            .then_some(REASSIGNMENT_END_REASON)
    }

    /// Counts a difference. Returns the number of differences so far with the same `known_reason`,
    /// where `None` counts as one reason.
    fn count_difference(&mut self, known_reason: Option<&'static str>) -> u64 {
        self.counts.different_records += 1;
        let Some(reason) = known_reason else {
            return self.counts.different_records - self.counts.known_differences;
        };

        self.counts.known_differences += 1;
        let count = self.known_reasons.entry(reason).or_default();
        *count += 1;
        *count
    }
}
