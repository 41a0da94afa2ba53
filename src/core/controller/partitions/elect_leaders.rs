//! ElectLeaders (KIP-183, KIP-460): an administrator requests preferred or unclean leader
//! elections.

use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::leaders::{ElectionType, LeaderElector};
use crate::controller::safeguards::DecisionDraft;
use crate::controller::topics::topic_names;
use crate::controller::unfinished::{ElectionResults, PendingElectLeaders};
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, check_batch_item_limit,
    check_item_limit, text, too_large_error,
};
use crate::image::{FoundPartition, Partition, ScanPosition, TopicRef};
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, PartitionId};

/// The longest time that a request waits for log comparisons. Clients and forwarding brokers give
/// up a request after 30 s, whatever its timeout.
const WAIT_MS_MAX: u64 = 15_000;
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
    let kind = match request.election_type {
        0 => ElectionType::Preferred,
        1 => ElectionType::Unclean,
        other => {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("Unknown election type {other}"),
            ));
        }
    };

    // Elections may wait for log comparisons for half of the request's timeout. The other half is
    // for the queue, the commit and the response.
    let wait_ms = u64::try_from(request.timeout_ms / 2).unwrap_or(0);
    let mut results = ElectionResults {
        topics: Vec::new(),
        waiting: Vec::new(),
        deadline: view.now.instant.plus_ms(wait_ms.min(WAIT_MS_MAX)),
    };

    let Some(topics) = request.topic_partitions else {
        return step(view, soft, PendingElectLeaders::new(view, kind, results));
    };

    let elections = LeaderElector::new(view, kind);
    let mut records = soft.safeguards.draft(view);
    for requested in topics {
        let topic = find_topic(view, &requested.topic);
        let mut partitions = Vec::with_capacity(requested.partitions.len());
        for index in requested.partitions {
            partitions.push(match find_partition(&topic, index) {
                Ok(partition) if kind.is_needed(partition.state) => {
                    results.elect(&elections, partition, &mut records)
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
            check_batch_item_limit(records.len() + results.waiting.len())?;
        }
        let topic_result = ReplicaElectionResult::default()
            .with_topic(requested.topic)
            .with_partition_result(partitions);
        results.topics.push(topic_result);
    }
    Ok(results.into_decision(soft.safeguards.finish(view, records)))
}

fn reply(results: Vec<ReplicaElectionResult>) -> Reply {
    Reply::ElectLeaders(ElectLeadersResponse::default().with_replica_election_results(results))
}

fn find_topic<'a>(view: &View<'a>, name: &str) -> Result<TopicRef<'a>, StrBytes> {
    let topic = view.image.topic_by_name(name);
    topic.ok_or_else(|| {
        text(&format!(
            "No such topic as {}",
            topic_names::for_message(name)
        ))
    })
}

/// Looks up the requested partition. The error is the message for the client.
fn find_partition<'a>(
    topic: &Result<TopicRef<'a>, StrBytes>,
    index: i32,
) -> Result<FoundPartition<'a>, StrBytes> {
    let topic = topic.clone()?;
    let id = PartitionId(index);
    match topic.partition(id) {
        Some(partition) => Ok(FoundPartition {
            topic,
            index: id,
            state: partition,
        }),
        None => Err(text(&format!(
            "No such partition as {}-{index}",
            topic.name()
        ))),
    }
}

impl ElectionResults {
    /// Tries to elect a leader for one partition, and returns the partition's result. An unclean
    /// election that must wait for a log comparison is added to `waiting`.
    fn elect<'a>(
        &mut self,
        elections: &LeaderElector<'a>,
        partition: FoundPartition<'a>,
        records: &mut DecisionDraft<'_>,
    ) -> PartitionResult {
        let id = partition.index;
        let mut changed = records.compute(elections.elect(partition));
        let result = match &mut changed.deferred {
            Some(deferred) if elections.kind == ElectionType::Unclean => {
                deferred.requested_by = Some(self.deadline);
                self.waiting.push(deferred.key);
                partition_result(id.0, WAITING_FOR_COMPARISON, None)
            }
            _ if changed.record.is_some() => partition_result(id.0, ErrorCode::None, None),
            _ => not_available(elections.kind, id),
        };

        records.keep(changed);
        result
    }

    /// The decision after all elections were tried. It is unfinished while some of them wait for a
    /// log comparison.
    fn into_decision(self, records: Vec<VersionedRecord>) -> Decision {
        if self.waiting.is_empty() {
            Decision::non_atomic(records, reply(self.topics))
        } else {
            Decision::unfinished(records, reply(Vec::new()), self)
        }
    }
}

/// Writes the requested elections whose log comparison is over. The response follows the last one.
pub(in crate::controller) fn resume_after_comparison(
    view: &View<'_>,
    soft: &mut SoftState,
    mut results: ElectionResults,
) -> Decision {
    let records = soft.safeguards.conclude_requested_elections(
        view,
        &mut results,
        soft.handovers.has_tasks(),
    );
    if !records.is_empty() || !results.waiting.is_empty() {
        return Decision::unfinished(records, reply(Vec::new()), results);
    }

    // The elections of earlier steps are in the image, so it shows which of them succeeded.
    for topic_result in &mut results.topics {
        let waited = topic_result
            .partition_result
            .iter_mut()
            .filter(|result| result.error_code == WAITING_FOR_COMPARISON.code());
        for result in waited {
            let index = result.partition_id;
            *result = match find_partition(&find_topic(view, &topic_result.topic), index) {
                Ok(partition) if partition.state.leader() >= 0 => {
                    partition_result(index, ErrorCode::None, None)
                }
                Ok(partition) => not_available(ElectionType::Unclean, partition.index),
                Err(message) => {
                    partition_result(index, ErrorCode::UnknownTopicOrPartition, Some(message))
                }
            };
        }
    }
    results.into_decision(records)
}

fn not_available(kind: ElectionType, id: PartitionId) -> PartitionResult {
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
        let may_be_too_many = kind.needed_count(view.image) > RECORDS_PER_OPERATION_MAX;
        Self {
            kind,
            counted_changes: may_be_too_many.then_some(0),
            position: ScanPosition::default(),
            results,
            last_topic: None,
        }
    }

    /// Lists `topic` in the response, and adds the result of one of its partitions if there is one.
    fn add_result(&mut self, topic: TopicRef<'_>, result: Option<PartitionResult>) {
        if self.last_topic != Some(topic.id()) {
            self.last_topic = Some(topic.id());
            let name = TopicName(text(topic.name()));
            let topic = ReplicaElectionResult::default().with_topic(name);
            self.results.topics.push(topic);
        }

        if let Some(topic) = self.results.topics.last_mut() {
            topic.partition_result.extend(result);
        }
    }
}

/// The maximum number of partitions that one step checks.
const CHECKS_MAX: usize = 50_000;
/// The maximum number of elections that one step attempts, whether or not they change the leader.
pub(in crate::controller) const ATTEMPTS_MAX: usize = 2_000;

/// Runs one step of an ElectLeaders request for all partitions.
///
/// # Errors
/// POLICY_VIOLATION if too many leaders would change.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    mut electing: PendingElectLeaders,
) -> Result<Decision, ApiError> {
    let kind = electing.kind;
    let from = electing.position;
    let is_counting = electing.counted_changes.is_some();
    let elections = LeaderElector::new(view, kind);

    // The counting pass uses a draft that defers nothing, so it also counts the elections that
    // would wait for a log comparison.
    let mut records = if is_counting {
        DecisionDraft::default()
    } else {
        soft.safeguards.draft(view)
    };

    // The response lists every topic, so only the counting pass can skip partitions.
    let is_visited = |partition: Partition<'_>| !is_counting || kind.is_needed(partition);
    let mut attempts = 0;
    let next = view.image.walk(from, CHECKS_MAX, is_visited, |partition| {
        let result = if !kind.is_needed(partition.state) {
            None
        } else if elections.is_futile(partition.state) {
            Some(not_available(kind, partition.index))
        } else {
            attempts += 1;
            Some(electing.results.elect(&elections, partition, &mut records))
        };
        if !is_counting {
            electing.add_result(partition.topic, result);
        }
        records.len() < view.settings.changes_per_step && attempts < ATTEMPTS_MAX
    });
    let mut records = soft.safeguards.finish(view, records);

    if let Some(count) = electing.counted_changes {
        let count = count + records.len();
        if count > RECORDS_PER_OPERATION_MAX {
            return Err(too_large_error());
        }

        // The counting pass writes nothing. After it, the scan starts again from the beginning.
        records.clear();
        electing.counted_changes = next.map(|_| count);
    } else if next.is_none() {
        return Ok(electing.results.into_decision(records));
    }

    electing.position = next.unwrap_or_default();
    Ok(Decision::unfinished(records, reply(Vec::new()), electing))
}
