//! CreatePartitions: adds partitions to existing topics.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

use super::mutation_quota::{self, QuotaMeter};
use super::new_partitions::{self, ALL_FENCED, NewPartition};
use super::protection::PartitionLimits;
use crate::controller::security::authorize::{Audit, Operation, Resource};
use crate::controller::{
    Context, Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, check_batch_item_limit,
    check_record_limit, error_fields, invalid_request, policy_violation, unique_items,
};
use crate::image::TopicRef;
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, PartitionId};

/// The longest file name on the file systems of brokers.
const DIRECTORY_NAME_MAX: usize = 255;

/// Handles CreatePartitions v0 to v3.
///
/// # Errors
/// `POLICY_VIOLATION` if the request is too large.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    context: &Context,
    request: CreatePartitionsRequest,
) -> Result<Decision, ApiError> {
    check_batch_item_limit(request.topics.len())?;
    let topics = request.topics.into_iter();
    let topics = unique_items(topics.map(|topic| (topic.name.clone(), topic)));

    let is_allowed =
        |name: &TopicName| view.allows(context, Operation::Alter, Resource::Topic(name));
    let unique_names = topics
        .iter()
        .filter(|(_, topic)| topic.is_some())
        .map(|(name, _)| name.clone());
    let denied_names: BTreeSet<TopicName> = unique_names.filter(|name| !is_allowed(name)).collect();
    let allowed_topics = topics
        .iter()
        .filter(|(name, _)| !denied_names.contains(*name));
    check_partition_total(view, allowed_topics.filter_map(|(_, topic)| topic.as_ref()))?;

    let is_strict = version >= mutation_quota::CREATE_PARTITIONS_FIRST_STRICT_VERSION;
    let mut quota_meter = QuotaMeter::new(view, &mut soft.mutation_buckets, context, is_strict);
    let mut partition_limits = PartitionLimits::new(view);
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(topics.len());
    for (name, topic) in topics {
        let creation_result = match &topic {
            // The Java controller sends this error without a message, too.
            Some(_) if denied_names.contains(&name) => {
                Err(ErrorCode::TopicAuthorizationFailed.into())
            }
            Some(topic) => {
                add_partitions(view, soft, &mut quota_meter, &mut partition_limits, topic)
            }
            None => Err(invalid_request("Duplicate topic name.")),
        };
        let error = match creation_result {
            Ok(topic_records) => {
                records.extend(topic_records);
                None
            }
            Err(error) => Some(error),
        };

        let (code, message) = error_fields(error);
        results.push(
            CreatePartitionsTopicResult::default()
                .with_name(name)
                .with_error_code(code)
                .with_error_message(message),
        );
        check_record_limit(&records)?;
    }

    if request.validate_only {
        records.clear();
    }
    let reply = CreatePartitionsResponse::default()
        .with_throttle_time_ms(quota_meter.throttle_time_ms())
        .with_results(results);
    Ok(Decision::atomic(records, Reply::CreatePartitions(reply)))
}

/// Whether all topics in the request are rejected up front: each is a duplicate, or the principal
/// may not alter it.
pub(in crate::controller) fn refuses_all(
    view: &View<'_>,
    context: &Context,
    request: &CreatePartitionsRequest,
) -> bool {
    let allows = |name: &str| {
        view.allows_with(
            context,
            Operation::Alter,
            Resource::Topic(name),
            Audit::Nothing,
        )
    };
    let names = request.topics.iter().map(|topic| (topic.name.clone(), ()));
    check_batch_item_limit(names.len()).is_ok()
        && !unique_items(names)
            .iter()
            .any(|(name, unique_entry)| unique_entry.is_some() && allows(name))
}

/// Rejects a request that adds too many partitions in total. This runs before any partition is
/// placed, because a requested count can be any 32-bit number.
fn check_partition_total<'a>(
    view: &View<'_>,
    topics: impl Iterator<Item = &'a CreatePartitionsTopic>,
) -> Result<(), ApiError> {
    let added_count = |topic: &CreatePartitionsTopic| {
        let current_count = view.image.topic_by_name(&topic.name)?.partition_count() as u64;
        u64::try_from(topic.count).ok()?.checked_sub(current_count)
    };
    if topics.filter_map(added_count).sum::<u64>() > RECORDS_PER_OPERATION_MAX as u64 {
        return Err(policy_violation(
            "Excessively large number of additional partitions per request.",
        ));
    }
    Ok(())
}

/// Validates the request for one topic, and returns the records of its added partitions.
fn add_partitions(
    view: &View<'_>,
    soft: &mut SoftState,
    quota_meter: &mut QuotaMeter,
    partition_limits: &mut PartitionLimits<'_>,
    requested: &CreatePartitionsTopic,
) -> Result<Vec<VersionedRecord>, ApiError> {
    let topic = view.image.topic_by_name(&requested.name);
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let current_count = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    let invalid_partitions = |message| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    if requested.count == current_count {
        return invalid_partitions(format!("Topic already has {current_count} partition(s)."));
    }
    if requested.count < current_count {
        return invalid_partitions(format!(
            "The topic {} currently has {current_count} partition(s); {} would not be an increase.",
            requested.name.as_str(),
            requested.count
        ));
    }

    // A broker that cannot create a partition's directory takes its whole log directory offline.
    // CreateTopics needs no such check: the longest name fits with 100,000 partitions, which is
    // more than one request may create.
    let last_index = requested.count - 1;
    let directory_name_length = format!("{}-{last_index}", topic.name()).len();
    if directory_name_length > DIRECTORY_NAME_MAX {
        return invalid_partitions(format!(
            "Brokers cannot create the directory of partition {last_index}: its name would have \
             {directory_name_length} characters, and the limit is {DIRECTORY_NAME_MAX}. Use \
             fewer partitions, or a topic with a shorter name."
        ));
    }

    let added_count = (requested.count - current_count).unsigned_abs() as usize;
    if let Some(assignments) = &requested.assignments
        && assignments.len() != added_count
    {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Attempted to add {added_count} additional partition(s), but only {} \
                 assignment(s) were specified.",
                assignments.len()
            ),
        ));
    }

    quota_meter.charge(view, &mut soft.mutation_buckets, added_count)?;

    // New partitions get the replication factor of the topic's partition 0.
    let Some(first_partition) = topic.partition(PartitionId(0)) else {
        return Err(ApiError::new(
            ErrorCode::UnknownServerError,
            format!(
                "Invalid state: topic {} appears to have no partitions.",
                topic.name()
            ),
        ));
    };
    let replication_factor = first_partition.replicas().len();
    let partitions: Vec<NewPartition> = match &requested.assignments {
        Some(assignments) => {
            let assignments = (current_count..).zip(assignments);
            let partitions = assignments.map(|(index, assignment)| {
                new_partitions::assign(
                    view,
                    index,
                    &assignment.broker_ids,
                    Some(replication_factor),
                )
            });
            partitions.collect::<Result<_, _>>()?
        }
        None => place_added_partitions(view, soft, topic, added_count, replication_factor)?,
    };

    partition_limits.add_partitions(
        topic.name(),
        partitions.iter().map(|partition| &partition.replicas[..]),
    )?;
    let partitions = (current_count..).zip(partitions);
    let record =
        |(index, partition): (i32, NewPartition)| partition.record(view.image, topic.id(), index);
    Ok(partitions.map(record).collect())
}

fn place_added_partitions(
    view: &View<'_>,
    soft: &mut SoftState,
    topic: TopicRef<'_>,
    added_count: usize,
    replication_factor: usize,
) -> Result<Vec<NewPartition>, ApiError> {
    let message =
        match new_partitions::place(view, soft, Some(topic), added_count, replication_factor) {
            Ok(Some(partitions)) => return Ok(partitions),
            Err(error) => error.to_string(),
            Ok(None) => format!(
                "Unable to replicate the partition {replication_factor} time(s): {ALL_FENCED}"
            ),
        };
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
}
