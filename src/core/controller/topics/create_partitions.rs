//! CreatePartitions: adds partitions to existing topics.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

use super::mutation_quota::{self, Meter};
use super::new_partitions::{self, ALL_FENCED, NewPartition};
use super::protection::Limits;
use crate::controller::security::authorize::{Audit, Operation, Resource};
use crate::controller::{
    Context, Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, bounded, bounded_items,
    error_fields, unique_items,
};
use crate::image::TopicRef;
use crate::records::VersionedRecord;
use crate::types::{ApiError, ErrorCode, PartitionId};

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
    bounded_items(request.topics.len())?;
    let topics = request.topics.into_iter();
    let topics = unique_items(topics.map(|topic| (topic.name.clone(), topic)));
    let is_allowed =
        |name: &TopicName| view.allows(context, Operation::Alter, Resource::Topic(name));
    let names = topics.iter().filter(|(_, topic)| topic.is_some());
    let names = names.map(|(name, _)| name.clone());
    let denied: BTreeSet<TopicName> = names.filter(|name| !is_allowed(name)).collect();
    let allowed = topics.iter().filter(|(name, _)| !denied.contains(*name));
    check_total(view, allowed.filter_map(|(_, topic)| topic.as_ref()))?;
    let strict = mutation_quota::CREATE_PARTITIONS_STRICT;
    let mut meter = Meter::new(view, &mut soft.mutations, context, version, strict);
    let (mut records, mut limits) = (Vec::new(), Limits::new(view));
    let mut results = Vec::with_capacity(topics.len());
    for (name, topic) in topics {
        let created = match &topic {
            // As in Java, without a message.
            Some(_) if denied.contains(&name) => Err(ErrorCode::TopicAuthorizationFailed.into()),
            Some(topic) => create(view, soft, (&mut meter, &mut limits), topic),
            None => Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "Duplicate topic name.",
            )),
        };
        let (code, message) = error_fields(created.map(|created| records.extend(created)).err());
        results.push(
            CreatePartitionsTopicResult::default()
                .with_name(name)
                .with_error_code(code)
                .with_error_message(message),
        );
        bounded(&records)?;
    }
    if request.validate_only {
        records.clear();
    }
    let reply = CreatePartitionsResponse::default()
        .with_throttle_time_ms(meter.throttle_time_ms())
        .with_results(results);
    Ok(Decision::atomic(records, Reply::CreatePartitions(reply)))
}

/// Whether every topic is a duplicate or forbidden.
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
    let names = request.topics.iter().map(|it| (it.name.clone(), ()));
    bounded_items(names.len()).is_ok()
        && !unique_items(names)
            .iter()
            .any(|(name, once)| once.is_some() && allows(name))
}

/// Rejects the request before any partition is placed: a count can be any 32-bit number.
fn check_total<'a>(
    view: &View<'_>,
    topics: impl Iterator<Item = &'a CreatePartitionsTopic>,
) -> Result<(), ApiError> {
    let additional = |topic: &CreatePartitionsTopic| {
        let known = view.image.topic_by_name(&topic.name)?.partition_count() as u64;
        u64::try_from(topic.count).ok()?.checked_sub(known)
    };
    if topics.filter_map(additional).sum::<u64>() > RECORDS_PER_OPERATION_MAX as u64 {
        return Err(ApiError::new(
            ErrorCode::PolicyViolation,
            "Excessively large number of additional partitions per request.",
        ));
    }
    Ok(())
}

fn create(
    view: &View<'_>,
    soft: &mut SoftState,
    (meter, limits): (&mut Meter, &mut Limits<'_>),
    requested: &CreatePartitionsTopic,
) -> Result<Vec<VersionedRecord>, ApiError> {
    let topic = view.image.topic_by_name(&requested.name);
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let known = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    let invalid = |message| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    if requested.count == known {
        return invalid(format!("Topic already has {known} partition(s)."));
    }
    if requested.count < known {
        return invalid(format!(
            "The topic {} currently has {known} partition(s); {} would not be an increase.",
            requested.name.as_str(),
            requested.count
        ));
    }
    let additional = (requested.count - known).unsigned_abs() as usize;
    if let Some(assignments) = &requested.assignments
        && assignments.len() != additional
    {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Attempted to add {additional} additional partition(s), but only {} \
                 assignment(s) were specified.",
                assignments.len()
            ),
        ));
    }
    meter.charge(view, &mut soft.mutations, additional)?;
    // New partitions get the replication factor of the first one.
    let Some(first) = topic.partition(PartitionId(0)) else {
        return Err(ApiError::new(
            ErrorCode::UnknownServerError,
            format!(
                "Invalid state: topic {} appears to have no partitions.",
                topic.name()
            ),
        ));
    };
    let factor = first.replicas().len();
    let partitions: Vec<NewPartition> = match &requested.assignments {
        Some(assignments) => {
            let assignments = (known..).zip(assignments);
            let partitions = assignments.map(|(index, assignment)| {
                new_partitions::assign(view.image, index, &assignment.broker_ids, Some(factor))
            });
            partitions.collect::<Result<_, _>>()?
        }
        None => place(view, soft, topic, additional, factor)?,
    };
    limits.add(topic.name(), partitions.iter().map(|it| &it.replicas[..]))?;
    let partitions = (known..).zip(partitions);
    let record = |(index, new): (i32, NewPartition)| new.record(view.image, topic.id(), index);
    Ok(partitions.map(record).collect())
}

fn place(
    view: &View<'_>,
    soft: &mut SoftState,
    topic: TopicRef<'_>,
    additional: usize,
    factor: usize,
) -> Result<Vec<NewPartition>, ApiError> {
    let message = match new_partitions::place(view, soft, Some(topic), additional, factor) {
        Ok(Some(partitions)) => return Ok(partitions),
        Err(error) => error.to_string(),
        Ok(None) => format!("Unable to replicate the partition {factor} time(s): {ALL_FENCED}"),
    };
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
}
