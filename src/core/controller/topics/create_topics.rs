//! CreateTopics: creates topics with automatic or manual replica placement and with configurations.
//! Each topic succeeds or fails on its own.

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};

use super::mutation_quota::{self, QuotaMeter};
use super::new_partitions::{self, ALL_FENCED, AssignmentError, NewPartition};
use super::protection::{PartitionLimits, is_internal};
use super::{leftovers, topic_names};
use crate::controller::configs::new_topic_records;
use crate::controller::security::authorize::{Audit, Operation, Resource};
use crate::controller::{
    Context, Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, check_record_limit,
    error_fields, invalid_config, invalid_request, policy_violation, unique_items,
};
use crate::records::{Record, TopicRecord, VersionedRecord};
use crate::types::ids::METADATA_TOPIC;
use crate::types::{ApiError, ErrorCode};
use crate::types::{OneLine, quote};

/// Handles CreateTopics v2 to v7.
///
/// # Errors
/// `POLICY_VIOLATION` if there are too many topics, partitions or records.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    version: i16,
    context: &Context,
    request: CreateTopicsRequest,
) -> Result<Decision, ApiError> {
    if request.topics.len() > RECORDS_PER_OPERATION_MAX {
        return Err(too_many_partitions_error());
    }

    let is_strict = version >= mutation_quota::CREATE_TOPICS_FIRST_STRICT_VERSION;
    let mut quota_meter = QuotaMeter::new(view, &mut soft.mutation_buckets, context, is_strict);
    let (mut topics, mut rejected_topics) = reject_invalid_names(request.topics);
    keep_authorized(view, context, &mut topics, &mut rejected_topics);
    check_partition_total(view, &topics)?;

    let mut partition_limits = PartitionLimits::new(view);
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(topics.len() + rejected_topics.len());
    for topic in topics {
        let creation_result = create_topic(
            view,
            soft,
            context,
            &mut quota_meter,
            &mut partition_limits,
            &topic,
        );
        results.push(match creation_result {
            Ok((topic_records, result)) => {
                records.extend(topic_records);
                result
            }
            Err(error) => {
                // The reason is logged because no user sees the response when a broker creates an
                // internal topic.
                if error.code != ErrorCode::TopicAlreadyExists {
                    let name = quote(&topic.name);
                    let reason = error.to_string();
                    tracing::info!("Refused the new topic {name}: {}", OneLine(&reason));
                }
                error_result(topic.name, error)
            }
        });
        check_record_limit(&records)?;
    }

    let rejected_topics = rejected_topics.into_iter();
    results.extend(rejected_topics.map(|(name, error)| error_result(name, error)));
    if request.validate_only {
        records.clear();
    }
    let reply = CreateTopicsResponse::default()
        .with_throttle_time_ms(quota_meter.throttle_time_ms())
        .with_topics(results);
    Ok(Decision::atomic(records, Reply::CreateTopics(reply)))
}

/// The topics that were rejected for their name or by the authorizer, each with its error.
type RejectedTopics = Vec<(TopicName, ApiError)>;

/// Rejects duplicate names and the metadata topic, as Kafka's `ControllerApis` does. Returns the
/// remaining topics and the rejected ones.
fn reject_invalid_names(topics: Vec<CreatableTopic>) -> (Vec<CreatableTopic>, RejectedTopics) {
    let topics = topics.into_iter();
    let mut kept_topics = Vec::new();
    let mut rejected_topics = Vec::new();
    for (name, topic) in unique_items(topics.map(|topic| (topic.name.clone(), topic))) {
        let message = match topic {
            None => "Duplicate topic name.",
            Some(_) if name.as_str() == METADATA_TOPIC => {
                "Creation of internal topic __cluster_metadata is prohibited."
            }
            Some(topic) => {
                kept_topics.push(topic);
                continue;
            }
        };
        rejected_topics.push((name, invalid_request(message)));
    }
    (kept_topics, rejected_topics)
}

/// Moves the topics that the principal may not create from `topics` to `rejected_topics`.
fn keep_authorized(
    view: &View<'_>,
    context: &Context,
    topics: &mut Vec<CreatableTopic>,
    rejected_topics: &mut RejectedTopics,
) {
    if view.allows_with(
        context,
        Operation::Create,
        Resource::Cluster,
        Audit::AllowedOnly,
    ) {
        return;
    }

    topics.retain(|topic| {
        let is_allowed = view.allows(context, Operation::Create, Resource::Topic(&topic.name));
        if !is_allowed {
            let code = ErrorCode::TopicAuthorizationFailed;
            let error = ApiError::new(code, "Authorization failed.");
            rejected_topics.push((topic.name.clone(), error));
        }
        is_allowed
    });
}

/// Whether all topics in the request are rejected up front: each is a duplicate or the metadata
/// topic, or the principal may not create it.
pub(in crate::controller) fn refuses_all(
    view: &View<'_>,
    context: &Context,
    request: &CreateTopicsRequest,
) -> bool {
    if request.topics.len() > RECORDS_PER_OPERATION_MAX {
        return false;
    }

    let allows = |resource: Resource<'_>| {
        view.allows_with(context, Operation::Create, resource, Audit::Nothing)
    };
    let is_allowed =
        |topic: &CreatableTopic| allows(Resource::Cluster) || allows(Resource::Topic(&topic.name));
    let (valid_topics, _) = reject_invalid_names(request.topics.clone());
    !valid_topics.iter().any(is_allowed)
}

/// Rejects a request with too many partitions in total, before any partition is placed. The counts
/// are summed in 64 bits, so that they cannot overflow.
fn check_partition_total(view: &View<'_>, topics: &[CreatableTopic]) -> Result<(), ApiError> {
    let partition_count = |topic: &CreatableTopic| {
        if !topic.assignments.is_empty() {
            topic.assignments.len() as u64
        } else if topic.num_partitions == -1 {
            u64::try_from(view.settings.num_partitions).unwrap_or(0)
        } else {
            u64::try_from(topic.num_partitions).unwrap_or(0)
        }
    };
    if topics.iter().map(partition_count).sum::<u64>() > RECORDS_PER_OPERATION_MAX as u64 {
        return Err(too_many_partitions_error());
    }
    Ok(())
}

fn too_many_partitions_error() -> ApiError {
    policy_violation("Excessively large number of partitions per request.")
}

/// Validates one topic and places its partitions. Returns its records and its result.
fn create_topic(
    view: &View<'_>,
    soft: &mut SoftState,
    context: &Context,
    quota_meter: &mut QuotaMeter,
    partition_limits: &mut PartitionLimits<'_>,
    topic: &CreatableTopic,
) -> Result<(Vec<VersionedRecord>, CreatableTopicResult), ApiError> {
    let name = topic.name.as_str();
    check_name(view, name)?;
    let configs = config_values(topic)?;
    let config_records = new_topic_records(view, context, name, &configs)?;
    let partitions = if topic.assignments.is_empty() {
        place_automatically(view, soft, topic)?
    } else {
        place_manually(view, topic)?
    };

    let replication_factor = partitions
        .first()
        .map_or(0, |partition| partition.replicas.len());

    // Without Kafka's internal topics, no group and no transaction works.
    if !is_internal(name) {
        let policies = &view.settings.policies;
        policies.check_new_topic(name, partitions.len(), replication_factor)?;
    }
    partition_limits.add_partitions(
        name,
        partitions.iter().map(|partition| &partition.replicas[..]),
    )?;
    quota_meter.charge(view, &mut soft.mutation_buckets, partitions.len())?;

    let topic_id = soft.rng.uuid();
    let mut result = CreatableTopicResult::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic_id)
        .with_error_message(None);

    // The response has the topic's configs, partition count and replication factor only if the
    // principal may describe the configs.
    if view.allows_with(
        context,
        Operation::DescribeConfigs,
        Resource::Topic(name),
        Audit::AllowedOnly,
    ) {
        result.num_partitions = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
        result.replication_factor = i16::try_from(replication_factor).unwrap_or(i16::MAX);
        result.configs = Some(soft.topic_configs.describe(view, &configs));
    } else {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
    }

    let record = TopicRecord {
        name: name.to_owned(),
        topic_id,
        ..TopicRecord::default()
    };
    // A snapshot written by the Java controller can still have the configs of a deleted topic with
    // this name. Remove them, so that the new topic does not inherit them.
    let mut records = Vec::from_iter(leftovers::config_removals(view.image, name));
    records.push(Record::Topic(record).at(0));
    records.extend(config_records);
    let partitions = (0..).zip(partitions);
    records
        .extend(partitions.map(|(index, partition)| partition.record(view.image, topic_id, index)));
    Ok((records, result))
}

fn check_name(view: &View<'_>, name: &str) -> Result<(), ApiError> {
    if view.image.topic_by_name(name).is_some() {
        return Err(ApiError::new(
            ErrorCode::TopicAlreadyExists,
            format!("Topic '{name}' already exists."),
        ));
    }

    // Names that differ only in '.' and '_' collide, because they give the same metric names.
    let invalid_topic = |message| ApiError::new(ErrorCode::InvalidTopicException, message);
    if let Some(other) = view.image.colliding_topics(name).first() {
        return Err(invalid_topic(format!(
            "Topic '{name}' collides with existing topic: {other}"
        )));
    }
    topic_names::check(name)
}

/// The configs of the new topic. As in the Java controller, the last value of a repeated config
/// counts.
fn config_values(topic: &CreatableTopic) -> Result<BTreeMap<&str, &str>, ApiError> {
    let mut values = BTreeMap::new();
    let mut null_configs = Vec::new();
    for config in &topic.configs {
        match &config.value {
            Some(value) => {
                values.insert(config.name.as_str(), value.as_str());
            }
            None => null_configs.push(config.name.as_str()),
        }
    }

    if null_configs.is_empty() {
        return Ok(values);
    }
    Err(invalid_config(format!(
        "Null value not supported for topic configs: {}",
        null_configs.join(",")
    )))
}

/// Creates the partitions of a topic without a manual assignment. The checks run in the same order
/// as in the Java controller, so that an invalid request gets the same error.
fn place_automatically(
    view: &View<'_>,
    soft: &mut SoftState,
    topic: &CreatableTopic,
) -> Result<Vec<NewPartition>, ApiError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ));
    }
    if topic.num_partitions < -1 || topic.num_partitions == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ));
    }

    let partition_count = match topic.num_partitions {
        -1 => view.settings.num_partitions,
        partition_count => partition_count,
    };
    let replication_factor = match topic.replication_factor {
        -1 => view.settings.default_replication_factor,
        replication_factor => replication_factor,
    };

    let placement_error = |reason: &dyn fmt::Display| {
        ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            format!("Unable to replicate the partition {replication_factor} time(s): {reason}"),
        )
    };
    let partition_count = partition_count.try_into().unwrap_or(0);
    let replica_count = replication_factor.try_into().unwrap_or(0);
    new_partitions::place(view, soft, None, partition_count, replica_count)
        .map_err(|error| placement_error(&error))?
        .ok_or_else(|| placement_error(&ALL_FENCED))
}

/// Creates the partitions of a topic with a manual assignment, in order of their indexes.
fn place_manually(view: &View<'_>, topic: &CreatableTopic) -> Result<Vec<NewPartition>, ApiError> {
    let field_conflict_error = |field| {
        invalid_request(format!(
            "A manual partition assignment was specified, but {field} was not set to -1."
        ))
    };
    if topic.replication_factor != -1 {
        return Err(field_conflict_error("replication factor"));
    }
    if topic.num_partitions != -1 {
        return Err(field_conflict_error("numPartitions"));
    }

    let partitions = manual_partitions(view, &topic.assignments)?;
    Ok(partitions.into_values().collect())
}

fn manual_partitions(
    view: &View<'_>,
    assignments: &[CreatableReplicaAssignment],
) -> Result<BTreeMap<i32, NewPartition>, AssignmentError> {
    let mut partitions = BTreeMap::new();
    let mut expected_replica_count = None;
    for assignment in assignments {
        let index = assignment.partition_index;
        if partitions.contains_key(&index) {
            return Err(AssignmentError::DuplicatePartition { partition: index });
        }
        let brokers = &assignment.broker_ids;
        let partition = new_partitions::assign(view, index, brokers, expected_replica_count)?;
        expected_replica_count = Some(brokers.len());
        partitions.insert(index, partition);
    }

    if !partitions.keys().copied().eq(0..partitions.len() as i32) {
        return Err(AssignmentError::NotConsecutive);
    }
    Ok(partitions)
}

fn error_result(name: TopicName, error: ApiError) -> CreatableTopicResult {
    let (code, message) = error_fields(Some(error));
    CreatableTopicResult::default()
        .with_name(name)
        .with_error_code(code)
        .with_error_message(message)
}
