//! ElectLeaders (KIP-183, KIP-460): an administrator requests preferred or unclean leader
//! elections.

use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::leaders::{ElectionType, Elections};
use crate::controller::topics::topic_names;
use crate::controller::unfinished::Electing;
use crate::controller::{
    Decision, RECORDS_PER_OPERATION_MAX, Reply, View, bounded, check_item_limit, text, too_large,
};
use crate::image::{FoundPartition, Partition, ScanPosition, TopicRef};
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, PartitionId};

/// Handles ElectLeaders v0 to v2. Version 0 has no election type, which is then 0 (preferred).
///
/// # Errors
/// INVALID_REQUEST for an unknown election type; POLICY_VIOLATION if the request names too many
/// partitions or would change too many leaders.
pub(in crate::controller) fn decide(
    view: &View<'_>,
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
    let Some(topics) = request.topic_partitions else {
        return step(view, Electing::new(view, kind));
    };
    let elections = Elections::new(view, kind);
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(topics.len());
    for requested in topics {
        let topic = view.image.topic_by_name(&requested.topic).ok_or_else(|| {
            let name = topic_names::shown(&requested.topic);
            text(&format!("No such topic as {name}"))
        });
        let mut partitions = Vec::with_capacity(requested.partitions.len());
        for index in requested.partitions {
            partitions.push(match find(&topic, index) {
                Ok(partition) if kind.is_needed(partition.2) => {
                    elect(&elections, kind, partition, &mut records)
                }
                Ok(_) => result(
                    index,
                    ErrorCode::ElectionNotNeeded,
                    Some("Leader election not needed for topic partition.".into()),
                ),
                Err(message) => result(index, ErrorCode::UnknownTopicOrPartition, Some(message)),
            });
            bounded(&records)?;
        }
        let result = ReplicaElectionResult::default().with_topic(requested.topic);
        results.push(result.with_partition_result(partitions));
    }
    Ok(Decision::loose(records, reply(results)))
}

fn reply(results: Vec<ReplicaElectionResult>) -> Reply {
    Reply::ElectLeaders(ElectLeadersResponse::default().with_replica_election_results(results))
}

/// The requested partition, or the error message for it.
fn find<'a>(
    topic: &Result<TopicRef<'a>, StrBytes>,
    index: i32,
) -> Result<FoundPartition<'a>, StrBytes> {
    let topic = topic.clone()?;
    let id = PartitionId(index);
    match topic.partition(id) {
        Some(partition) => Ok((topic, id, partition)),
        None => Err(text(&format!(
            "No such partition as {}-{index}",
            topic.name()
        ))),
    }
}

fn elect<'a>(
    elections: &Elections<'a>,
    kind: ElectionType,
    partition: FoundPartition<'a>,
    records: &mut Vec<VersionedRecord>,
) -> PartitionResult {
    let (_, id, _) = partition;
    match elections.elect(partition) {
        Some(record) => {
            records.push(record);
            result(id.0, ErrorCode::None, None)
        }
        None => not_available(kind, id),
    }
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
    fn new(view: &View<'_>, kind: ElectionType) -> Self {
        let may_be_too_many = kind.needed_count(view.image) > RECORDS_PER_OPERATION_MAX;
        Self {
            kind,
            count: may_be_too_many.then_some(0),
            position: ScanPosition::default(),
            results: Vec::new(),
            last_topic: None,
        }
    }

    fn add_result(&mut self, topic: TopicRef<'_>, result: Option<PartitionResult>) {
        if self.last_topic != Some(topic.id()) {
            self.last_topic = Some(topic.id());
            let name = TopicName(text(topic.name()));
            let topic = ReplicaElectionResult::default().with_topic(name);
            self.results.push(topic);
        }
        if let Some(topic) = self.results.last_mut() {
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
    mut electing: Electing,
) -> Result<Decision, ApiError> {
    let (kind, from) = (electing.kind, electing.position);
    let is_counting = electing.count.is_some();
    let elections = Elections::new(view, kind);
    let (mut tries, mut records) = (0, Vec::new());
    let is_wanted = |it: Partition<'_>| !is_counting || kind.is_needed(it);
    let next = view.image.walk(from, CHECKS_MAX, is_wanted, |partition| {
        let (topic, id, old) = partition;
        let result = kind.is_needed(old).then(|| {
            if elections.is_futile(old) {
                return not_available(kind, id);
            }
            tries += 1;
            elect(&elections, kind, partition, &mut records)
        });
        if !is_counting {
            electing.add_result(topic, result);
        }
        records.len() < view.settings.slice && tries < TRIES_MAX
    });
    if let Some(count) = electing.count {
        let count = count + records.len();
        if count > RECORDS_PER_OPERATION_MAX {
            return Err(too_large());
        }
        records.clear();
        electing.count = next.map(|_| count);
    } else if next.is_none() {
        return Ok(Decision::loose(records, reply(electing.results)));
    }
    electing.position = next.unwrap_or_default();
    Ok(Decision::unfinished(records, reply(Vec::new()), electing))
}
