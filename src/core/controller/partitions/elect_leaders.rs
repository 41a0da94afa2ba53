//! ElectLeaders (KIP-183, KIP-460): an administrator requests preferred or unclean leader
//! elections.

use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::leaders::{ElectionType, Elections};
use crate::controller::safeguards::DecisionDraft;
use crate::controller::topics::topic_names;
use crate::controller::unfinished::{Electing, Results};
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, bounded_items, check_item_limit,
    text, too_large,
};
use crate::image::{FoundPartition, Partition, ScanPosition, TopicRef};
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, PartitionId};

/// Clients and forwarding brokers give up a request after 30 s, whatever its timeout.
const WAIT_MS_MAX: u64 = 15_000;
/// The result of a partition while it waits for a comparison.
const WAITS: ErrorCode = ErrorCode::RequestTimedOut;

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
        return Ok(Decision::only(reply(Vec::new())));
    }
    let named = request.topic_partitions.iter().flatten();
    check_item_limit(named.map(|topic| 1 + topic.partitions.len()).sum())?;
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
    // The other half of the timeout is for the queue, the commit and the way back.
    let wait_ms = u64::try_from(request.timeout_ms / 2).unwrap_or(0);
    let mut results = Results {
        topics: Vec::new(),
        waiting: Vec::new(),
        deadline: view.now.instant.plus_ms(wait_ms.min(WAIT_MS_MAX)),
    };
    let Some(topics) = request.topic_partitions else {
        return step(view, soft, Electing::new(view, kind, results));
    };
    let elections = Elections::new(view, kind);
    let mut records = soft.safeguards.draft(view);
    for requested in topics {
        let topic = find_topic(view, &requested.topic);
        let mut partitions = Vec::with_capacity(requested.partitions.len());
        for index in requested.partitions {
            partitions.push(match find(&topic, index) {
                Ok(partition) if kind.is_needed(partition.state) => {
                    results.elect(&elections, partition, &mut records)
                }
                Ok(_) => result(
                    index,
                    ErrorCode::ElectionNotNeeded,
                    Some("Leader election not needed for topic partition.".into()),
                ),
                Err(message) => result(index, ErrorCode::UnknownTopicOrPartition, Some(message)),
            });
            bounded_items(records.len() + results.waiting.len())?;
        }
        let result = ReplicaElectionResult::default().with_topic(requested.topic);
        results
            .topics
            .push(result.with_partition_result(partitions));
    }
    Ok(results.decision(soft.safeguards.finish(view, records)))
}

fn reply(results: Vec<ReplicaElectionResult>) -> Reply {
    Reply::ElectLeaders(ElectLeadersResponse::default().with_replica_election_results(results))
}

fn find_topic<'a>(view: &View<'a>, name: &str) -> Result<TopicRef<'a>, StrBytes> {
    let topic = view.image.topic_by_name(name);
    topic.ok_or_else(|| text(&format!("No such topic as {}", topic_names::shown(name))))
}

/// The requested partition, or the error message for it.
fn find<'a>(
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

impl Results {
    fn elect<'a>(
        &mut self,
        elections: &Elections<'a>,
        partition: FoundPartition<'a>,
        records: &mut DecisionDraft<'_>,
    ) -> PartitionResult {
        let (id, mut changed) = (partition.index, records.compute(elections.elect(partition)));
        let result = match &mut changed.deferred {
            Some(deferred) if elections.kind == ElectionType::Unclean => {
                deferred.requested_by = Some(self.deadline);
                self.waiting.push(deferred.key);
                result(id.0, WAITS, None)
            }
            _ if changed.record.is_some() => result(id.0, ErrorCode::None, None),
            _ => not_available(elections.kind, id),
        };
        records.keep(changed);
        result
    }

    /// After all elections were tried.
    fn decision(self, records: Vec<VersionedRecord>) -> Decision {
        match self.waiting.is_empty() {
            true => Decision::loose(records, reply(self.topics)),
            false => Decision::unfinished(records, reply(Vec::new()), self),
        }
    }
}

/// Writes the elections whose comparison is over. The response follows the last one.
pub(in crate::controller) fn compare(
    view: &View<'_>,
    soft: &mut SoftState,
    mut results: Results,
) -> Decision {
    let records =
        soft.safeguards
            .conclude_requested_elections(view, &mut results, soft.handovers.pending());
    if !records.is_empty() || !results.waiting.is_empty() {
        return Decision::unfinished(records, reply(Vec::new()), results);
    }
    for listed in &mut results.topics {
        let compared = listed.partition_result.iter_mut();
        for it in compared.filter(|it| it.error_code == WAITS.code()) {
            let index = it.partition_id;
            *it = match find(&find_topic(view, &listed.topic), index) {
                Ok(found) if found.state.leader() >= 0 => result(index, ErrorCode::None, None),
                Ok(found) => not_available(ElectionType::Unclean, found.index),
                Err(message) => result(index, ErrorCode::UnknownTopicOrPartition, Some(message)),
            };
        }
    }
    results.decision(records)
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
    result(id.0, code, Some(message.into()))
}

fn result(index: i32, code: ErrorCode, message: Option<StrBytes>) -> PartitionResult {
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(code.code())
        .with_error_message(message)
}

impl Electing {
    fn new(view: &View<'_>, kind: ElectionType, results: Results) -> Self {
        let may_be_too_many = kind.needed_count(view.image) > RECORDS_PER_OPERATION_MAX;
        Self {
            kind,
            count: may_be_too_many.then_some(0),
            position: ScanPosition::default(),
            results,
            last_topic: None,
        }
    }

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

/// Limit of partitions checked in one step.
const CHECKS_MAX: usize = 50_000;
/// Limit of elections in one step, with or without a change.
pub(in crate::controller) const TRIES_MAX: usize = 2_000;

/// Runs one step of an election of all partitions.
///
/// # Errors
/// POLICY_VIOLATION if too many leaders would change.
pub(in crate::controller) fn step(
    view: &View<'_>,
    soft: &mut SoftState,
    mut electing: Electing,
) -> Result<Decision, ApiError> {
    let (kind, from) = (electing.kind, electing.position);
    let is_counting = electing.count.is_some();
    let (elections, mut tries) = (Elections::new(view, kind), 0);
    // The count includes the elections that would wait.
    let mut records = if is_counting {
        DecisionDraft::default()
    } else {
        soft.safeguards.draft(view)
    };
    let is_wanted = |it: Partition<'_>| !is_counting || kind.is_needed(it);
    let next = view.image.walk(from, CHECKS_MAX, is_wanted, |partition| {
        let (topic, id, old) = (partition.topic, partition.index, partition.state);
        let result = kind.is_needed(old).then(|| {
            if elections.is_futile(old) {
                return not_available(kind, id);
            }
            tries += 1;
            electing.results.elect(&elections, partition, &mut records)
        });
        if !is_counting {
            electing.add_result(topic, result);
        }
        records.len() < view.settings.slice && tries < TRIES_MAX
    });
    let mut records = soft.safeguards.finish(view, records);
    if let Some(count) = electing.count {
        let count = count + records.len();
        if count > RECORDS_PER_OPERATION_MAX {
            return Err(too_large());
        }
        records.clear();
        electing.count = next.map(|_| count);
    } else if next.is_none() {
        return Ok(electing.results.decision(records));
    }
    electing.position = next.unwrap_or_default();
    Ok(Decision::unfinished(records, reply(Vec::new()), electing))
}
