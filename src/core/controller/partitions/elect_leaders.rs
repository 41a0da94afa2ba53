//! ElectLeaders (KIP-183, KIP-460): an administrator requests preferred or unclean leader
//! elections.

use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::leaders::{ElectionType, LeaderElector};
use super::partition_of;
use crate::controller::protections::DecisionDraft;
use crate::controller::topics::topic_names;
use crate::controller::unfinished::{ElectionResults, PendingElectLeaders, RemainingWork};
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, check_batch_item_limit,
    check_item_limit, invalid_request, text, too_large_error,
};
use crate::image::{FoundPartition, Partition, ScanPosition, TopicRef};
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, PartitionId};

/// The longest time that a request waits for the comparison of the replicas' logs before an unclean
/// election. Clients and forwarding brokers abandon a request after 30 s, whatever its timeout.
const COMPARISON_WAIT_MS_MAX: u64 = 15_000;
/// The provisional result of a partition whose election waits for a log comparison.
const WAITING_FOR_COMPARISON: ErrorCode = ErrorCode::RequestTimedOut;

/// Handles ElectLeaders v0 to v2. Version 0 has no election type, which is then 0 (preferred).
///
/// # Errors
/// INVALID_REQUEST for an unknown election type; POLICY_VIOLATION if the request names too many
/// partitions or would change too many leaders.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    request: ElectLeadersRequest,
) -> Result<Decision, ApiError> {
    if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Decision::reply_only(reply(Vec::new())));
    }

    let requested_topics = request.topic_partitions.iter().flatten();
    check_item_limit(
        requested_topics
            .map(|topic| 1 + topic.partitions.len())
            .sum(),
    )?;
    let election_type = match request.election_type {
        0 => ElectionType::Preferred,
        1 => ElectionType::Unclean,
        other => return Err(invalid_request(format!("Unknown election type {other}"))),
    };

    // Elections may wait for log comparisons for half of the request's timeout. The other half is
    // left for queueing, committing the records and sending the response.
    let wait_ms = u64::try_from(request.timeout_ms / 2).unwrap_or(0);
    let mut results = ElectionResults {
        topics: Vec::new(),
        waiting_partitions: Vec::new(),
        deadline: view
            .now
            .instant
            .plus_ms(wait_ms.min(COMPARISON_WAIT_MS_MAX)),
    };

    let Some(topics) = request.topic_partitions else {
        return step(
            view,
            soft,
            PendingElectLeaders::new(view, election_type, results),
        );
    };

    let elector = LeaderElector::new(view, election_type);
    let mut records = soft.protections.draft(view);
    for requested_topic in topics {
        let topic = find_topic(view, &requested_topic.topic);
        let mut partition_results = Vec::with_capacity(requested_topic.partitions.len());
        for index in requested_topic.partitions {
            partition_results.push(match find_partition(&topic, index) {
                Ok(partition) if election_type.is_needed(partition.state) => {
                    results.elect(&elector, partition, &mut records)
                }
                Ok(_) => partition_result(
                    index,
                    ErrorCode::ElectionNotNeeded,
                    Some("Leader election not needed for topic partition.".into()),
                ),
                Err(message) => {
                    partition_result(index, ErrorCode::UnknownTopicOrPartition, Some(message))
                }
            });
            check_batch_item_limit(records.len() + results.waiting_partitions.len())?;
        }
        let topic_result = ReplicaElectionResult::default()
            .with_topic(requested_topic.topic)
            .with_partition_result(partition_results);
        results.topics.push(topic_result);
    }
    Ok(results.into_decision(soft.protections.finish(view, records)))
}

fn reply(results: Vec<ReplicaElectionResult>) -> Reply {
    Reply::ElectLeaders(ElectLeadersResponse::default().with_replica_election_results(results))
}

fn unfinished_decision(records: Vec<VersionedRecord>, remaining: RemainingWork) -> Decision {
    Decision::unfinished(records, reply(Vec::new()), remaining)
}

fn find_topic<'a>(view: &View<'a>, name: &str) -> Result<TopicRef<'a>, StrBytes> {
    let topic = view.image.topic_by_name(name);
    topic.ok_or_else(|| {
        text(&format!(
            "No such topic as {}",
            topic_names::truncated_for_error(name)
        ))
    })
}

/// Looks up the requested partition. The error is the message for the client.
fn find_partition<'a>(
    topic: &Result<TopicRef<'a>, StrBytes>,
    index: i32,
) -> Result<FoundPartition<'a>, StrBytes> {
    let topic = topic.clone()?;
    let name = topic.name();
    partition_of(topic, index).ok_or_else(|| text(&format!("No such partition as {name}-{index}")))
}

impl ElectionResults {
    /// Tries to elect a leader for one partition, and returns the partition's result. An unclean
    /// election that must wait for a log comparison is added to `waiting`.
    fn elect<'a>(
        &mut self,
        elector: &LeaderElector<'a>,
        partition: FoundPartition<'a>,
        records: &mut DecisionDraft<'_>,
    ) -> PartitionResult {
        let id = partition.index;
        let mut change_result = records.compute(elector.election_change(partition));
        let result = match &mut change_result.deferred_election {
            Some(deferred) if elector.kind == ElectionType::Unclean => {
                deferred.requested_by = Some(self.deadline);
                self.waiting_partitions.push(deferred.key);
                partition_result(id.0, WAITING_FOR_COMPARISON, None)
            }
            _ if change_result.record.is_some() => partition_result(id.0, ErrorCode::None, None),
            _ => leader_not_available_result(elector.kind, id),
        };

        records.keep(change_result);
        result
    }

    /// Builds the request's decision after all of its elections were tried. The decision is
    /// unfinished while an election waits for a log comparison.
    fn into_decision(self, records: Vec<VersionedRecord>) -> Decision {
        if self.waiting_partitions.is_empty() {
            Decision::non_atomic(records, reply(self.topics))
        } else {
            unfinished_decision(records, RemainingWork::AwaitLogComparison(self))
        }
    }
}

/// Continues an ElectLeaders request that waits for log comparisons: writes the elections whose
/// comparison has ended. The response is sent when no election waits any more.
pub(in crate::controller) fn resume_after_comparison(
    view: &View<'_>,
    soft: &mut SoftState,
    mut results: ElectionResults,
) -> Decision {
    let records = soft.protections.conclude_requested_elections(
        view,
        &mut results,
        soft.handovers.has_tasks(),
    );
    if !records.is_empty() || !results.waiting_partitions.is_empty() {
        return unfinished_decision(records, RemainingWork::AwaitLogComparison(results));
    }

    // No election waits any more, and the image has all their records. Replace each provisional
    // result according to whether the partition now has a leader.
    for topic_result in &mut results.topics {
        let provisional_results = topic_result
            .partition_result
            .iter_mut()
            .filter(|result| result.error_code == WAITING_FOR_COMPARISON.code());
        for result in provisional_results {
            let index = result.partition_id;
            *result = match find_partition(&find_topic(view, &topic_result.topic), index) {
                Ok(partition) if partition.state.leader() >= 0 => {
                    partition_result(index, ErrorCode::None, None)
                }
                Ok(partition) => {
                    leader_not_available_result(ElectionType::Unclean, partition.index)
                }
                Err(message) => {
                    partition_result(index, ErrorCode::UnknownTopicOrPartition, Some(message))
                }
            };
        }
    }
    results.into_decision(records)
}

fn leader_not_available_result(kind: ElectionType, id: PartitionId) -> PartitionResult {
    let (code, message) = match kind {
        ElectionType::Preferred => (
            ErrorCode::PreferredLeaderNotAvailable,
            "The preferred leader was not available.",
        ),
        ElectionType::Unclean => (
            ErrorCode::EligibleLeadersNotAvailable,
            "Eligible topic partition leaders are not available.",
        ),
    };
    partition_result(id.0, code, Some(message.into()))
}

fn partition_result(index: i32, code: ErrorCode, message: Option<StrBytes>) -> PartitionResult {
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(code.code())
        .with_error_message(message)
}

impl PendingElectLeaders {
    fn new(view: &View<'_>, kind: ElectionType, results: ElectionResults) -> Self {
        let may_exceed_record_limit = kind.needed_count(view.image) > RECORDS_PER_OPERATION_MAX;
        Self {
            kind,
            counted_changes: may_exceed_record_limit.then_some(0),
            position: ScanPosition::default(),
            results,
            last_topic_id: None,
        }
    }

    /// Lists `topic` in the response, and adds the result of one of its partitions if there is one.
    fn add_result(&mut self, topic: TopicRef<'_>, result: Option<PartitionResult>) {
        if self.last_topic_id != Some(topic.id()) {
            self.last_topic_id = Some(topic.id());
            let name = TopicName(text(topic.name()));
            let topic = ReplicaElectionResult::default().with_topic(name);
            self.results.topics.push(topic);
        }

        if let Some(topic) = self.results.topics.last_mut() {
            topic.partition_result.extend(result);
        }
    }
}

/// The maximum number of partitions that one step of a request for all partitions checks.
const PARTITION_CHECKS_PER_STEP_MAX: usize = 50_000;
/// The maximum number of elections that one step attempts, whether or not they change the leader.
pub(in crate::controller) const ELECTION_ATTEMPTS_PER_STEP_MAX: usize = 2_000;

/// Runs one step of an ElectLeaders request for all partitions.
///
/// # Errors
/// POLICY_VIOLATION if too many leaders would change.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    mut pending: PendingElectLeaders,
) -> Result<Decision, ApiError> {
    let kind = pending.kind;
    let start_position = pending.position;
    let is_counting = pending.counted_changes.is_some();
    let elector = LeaderElector::new(view, kind);

    // A first pass may only count the leader changes, to check the record limit. Its draft defers
    // no election, so the count includes the elections that would wait for a log comparison.
    let mut records = if is_counting {
        DecisionDraft::default()
    } else {
        soft.protections.draft(view)
    };

    // The counting pass visits only the partitions that need an election. The pass that elects
    // visits all, because the response must also list the topics in which none needs one.
    let should_visit = |partition: Partition<'_>| !is_counting || kind.is_needed(partition);
    let mut attempt_count = 0;
    let next_position = view.image.walk(
        start_position,
        PARTITION_CHECKS_PER_STEP_MAX,
        should_visit,
        |partition| {
            let result = if !kind.is_needed(partition.state) {
                None
            } else if elector.is_futile(partition.state) {
                Some(leader_not_available_result(kind, partition.index))
            } else {
                attempt_count += 1;
                Some(pending.results.elect(&elector, partition, &mut records))
            };
            if !is_counting {
                pending.add_result(partition.topic, result);
            }
            records.len() < view.settings.changes_per_step
                && attempt_count < ELECTION_ATTEMPTS_PER_STEP_MAX
        },
    );
    let mut records = soft.protections.finish(view, records);

    if let Some(change_count) = pending.counted_changes {
        let change_count = change_count + records.len();
        if change_count > RECORDS_PER_OPERATION_MAX {
            return Err(too_large_error());
        }

        // The counting pass writes nothing. After it, the scan starts again from the beginning.
        records.clear();
        pending.counted_changes = next_position.map(|_| change_count);
    } else if next_position.is_none() {
        return Ok(pending.results.into_decision(records));
    }

    pending.position = next_position.unwrap_or_default();
    Ok(unfinished_decision(records, RemainingWork::Elect(pending)))
}
