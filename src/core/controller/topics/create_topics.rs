//! CreateTopics: creates topics with automatic or manual replica placement and with configurations.
//! Each topic succeeds or fails on its own.

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};

use super::mutation_quota::{self, Meter};
use super::new_partitions::{self, ALL_FENCED, AssignmentError, NewPartition};
use super::protection::Limits;
use super::{leftovers, topic_names};
use crate::controller::configs::incremental::{self, Operation};
use crate::controller::security::authorize::{self, Audit, Resource};
use crate::controller::{
    Context, Decision, RECORDS_PER_OPERATION_MAX, Reply, SoftState, View, bounded, error_fields,
    unique_items,
};
use crate::image::ConfigResource;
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
        return Err(too_many());
    }
    let strict = mutation_quota::CREATE_TOPICS_STRICT;
    let mut meter = Meter::new(view, &mut soft.mutations, context, version, strict);
    let (mut topics, mut rejected) = split(request.topics);
    keep_authorized(view, context, &mut topics, &mut rejected);
    check_partition_total(view, &topics)?;
    let (mut records, mut limits) = (Vec::new(), Limits::new(view));
    let mut results = Vec::with_capacity(topics.len() + rejected.len());
    for topic in topics {
        let created = create(view, soft, context, (&mut meter, &mut limits), &topic);
        results.push(match created {
            Ok((created, result)) => {
                records.extend(created);
                result
            }
            Err(error) => {
                // Brokers create internal topics, and no user sees the response.
                if error.code != ErrorCode::TopicAlreadyExists {
                    let (name, why) = (quote(&topic.name), error.to_string());
                    tracing::info!("Refused the new topic {name}: {}", OneLine(&why));
                }
                failed(topic.name, error)
            }
        });
        bounded(&records)?;
    }
    let rejected = rejected.into_iter();
    results.extend(rejected.map(|(name, error)| failed(name, error)));
    if request.validate_only {
        records.clear();
    }
    let reply = CreateTopicsResponse::default()
        .with_throttle_time_ms(meter.throttle_time_ms())
        .with_topics(results);
    Ok(Decision::atomic(records, Reply::CreateTopics(reply)))
}

/// Topics that were rejected before their content was checked.
type Rejected = Vec<(TopicName, ApiError)>;

/// Rejects duplicate names and the metadata topic, as the API layer of Java does.
fn split(topics: Vec<CreatableTopic>) -> (Vec<CreatableTopic>, Rejected) {
    let topics = topics.into_iter();
    let (mut kept, mut rejected) = (Vec::new(), Vec::new());
    for (name, topic) in unique_items(topics.map(|topic| (topic.name.clone(), topic))) {
        let message = match topic {
            None => "Duplicate topic name.",
            Some(_) if name.as_str() == METADATA_TOPIC => {
                "Creation of internal topic __cluster_metadata is prohibited."
            }
            Some(topic) => {
                kept.push(topic);
                continue;
            }
        };
        rejected.push((name, ApiError::new(ErrorCode::InvalidRequest, message)));
    }
    (kept, rejected)
}

/// Rejects topics that the principal may not create.
fn keep_authorized(
    view: &View<'_>,
    context: &Context,
    topics: &mut Vec<CreatableTopic>,
    rejected: &mut Rejected,
) {
    let create = authorize::Operation::Create;
    if view.allows_with(context, create, Resource::Cluster, Audit::Allowed) {
        return;
    }
    topics.retain(|topic| {
        let is_allowed = view.allows(context, create, Resource::Topic(&topic.name));
        if !is_allowed {
            let code = ErrorCode::TopicAuthorizationFailed;
            let error = ApiError::new(code, "Authorization failed.");
            rejected.push((topic.name.clone(), error));
        }
        is_allowed
    });
}

/// Whether every topic is a duplicate, internal or forbidden.
pub(in crate::controller) fn refuses_all(
    view: &View<'_>,
    context: &Context,
    request: &CreateTopicsRequest,
) -> bool {
    let create = authorize::Operation::Create;
    let allows = |it: Resource<'_>| view.allows_with(context, create, it, Audit::Nothing);
    let is_allowed =
        |it: &CreatableTopic| allows(Resource::Cluster) || allows(Resource::Topic(&it.name));
    request.topics.len() <= RECORDS_PER_OPERATION_MAX
        && !split(request.topics.clone()).0.iter().any(is_allowed)
}

/// Limits the partitions of the request, before any is placed. The sum of 32-bit counts needs 64
/// bits.
fn check_partition_total(view: &View<'_>, topics: &[CreatableTopic]) -> Result<(), ApiError> {
    let count = |topic: &CreatableTopic| {
        if !topic.assignments.is_empty() {
            topic.assignments.len() as u64
        } else if topic.num_partitions == -1 {
            u64::try_from(view.settings.num_partitions).unwrap_or(0)
        } else {
            u64::try_from(topic.num_partitions).unwrap_or(0)
        }
    };
    if topics.iter().map(count).sum::<u64>() > RECORDS_PER_OPERATION_MAX as u64 {
        return Err(too_many());
    }
    Ok(())
}

fn too_many() -> ApiError {
    ApiError::new(
        ErrorCode::PolicyViolation,
        "Excessively large number of partitions per request.",
    )
}

fn create(
    view: &View<'_>,
    soft: &mut SoftState,
    context: &Context,
    (meter, limits): (&mut Meter, &mut Limits<'_>),
    topic: &CreatableTopic,
) -> Result<(Vec<VersionedRecord>, CreatableTopicResult), ApiError> {
    let name = topic.name.as_str();
    check_name(view, name)?;
    let configs = config_values(topic)?;
    let config_records = config_records(view, context, name, &configs)?;
    let partitions = if topic.assignments.is_empty() {
        automatic(view, soft, topic)?
    } else {
        manual(view, topic)?
    };
    let factor = partitions.first().map_or(0, |it| it.replicas.len());
    let policies = &view.settings.policies;
    policies.check_new_topic(name, partitions.len(), factor)?;
    limits.add(name, partitions.iter().map(|it| &it.replicas[..]))?;
    meter.charge(view, &mut soft.mutations, partitions.len())?;
    let topic_id = soft.rng.uuid();
    let mut result = CreatableTopicResult::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic_id)
        .with_error_message(None);
    let describe = authorize::Operation::DescribeConfigs;
    if view.allows_with(context, describe, Resource::Topic(name), Audit::Allowed) {
        result.num_partitions = i32::try_from(partitions.len()).unwrap_or(i32::MAX);
        result.replication_factor = i16::try_from(factor).unwrap_or(i16::MAX);
        result.configs = Some(soft.topic_configs.describe(view, &configs));
    } else {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
    }
    let record = TopicRecord {
        name: name.to_owned(),
        topic_id,
        ..TopicRecord::default()
    };
    // A snapshot of Java's controller can have the settings of a deleted topic.
    let mut records = Vec::from_iter(leftovers::removals(view.image, name));
    records.push(Record::Topic(record).at(0));
    records.extend(config_records);
    let partitions = (0..).zip(partitions);
    records.extend(partitions.map(|(index, new)| new.record(view.image, topic_id, index)));
    Ok((records, result))
}

fn check_name(view: &View<'_>, name: &str) -> Result<(), ApiError> {
    if view.image.topic_by_name(name).is_some() {
        return Err(ApiError::new(
            ErrorCode::TopicAlreadyExists,
            format!("Topic '{name}' already exists."),
        ));
    }
    let invalid = |message| ApiError::new(ErrorCode::InvalidTopicException, message);
    if let Some(other) = view.image.colliding_topics(name).first() {
        return Err(invalid(format!(
            "Topic '{name}' collides with existing topic: {other}"
        )));
    }
    topic_names::check(name)
}

/// The configurations of the topic; as in Java, the last value of a key counts.
fn config_values(topic: &CreatableTopic) -> Result<BTreeMap<&str, &str>, ApiError> {
    let mut values = BTreeMap::new();
    let mut nulls = Vec::new();
    for config in &topic.configs {
        match &config.value {
            Some(value) => {
                values.insert(config.name.as_str(), value.as_str());
            }
            None => nulls.push(config.name.as_str()),
        }
    }
    if nulls.is_empty() {
        return Ok(values);
    }
    Err(ApiError::new(
        ErrorCode::InvalidConfig,
        format!(
            "Null value not supported for topic configs: {}",
            nulls.join(",")
        ),
    ))
}

fn config_records(
    view: &View<'_>,
    context: &Context,
    name: &str,
    configs: &BTreeMap<&str, &str>,
) -> Result<Vec<VersionedRecord>, ApiError> {
    if configs.is_empty() {
        return Ok(Vec::new());
    }
    let resource = ConfigResource::topic(name);
    let operations = configs
        .iter()
        .map(|(key, value)| ((*key).to_owned(), Operation::Set(Some((*value).to_owned()))))
        .collect();
    let subject = incremental::Subject::New(&resource);
    incremental::alter_and_clear_elr(view, context, subject, &operations)
}

/// Partitions with automatic placement. The order of the checks is Java's.
fn automatic(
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
    let count = match topic.num_partitions {
        -1 => view.settings.num_partitions,
        count => count,
    };
    let factor = match topic.replication_factor {
        -1 => view.settings.default_replication_factor,
        factor => factor,
    };
    let failed = |reason: &dyn fmt::Display| {
        ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            format!("Unable to replicate the partition {factor} time(s): {reason}"),
        )
    };
    let count = count.try_into().unwrap_or(0);
    let replicas = factor.try_into().unwrap_or(0);
    new_partitions::place(view, soft, None, count, replicas)
        .map_err(|error| failed(&error))?
        .ok_or_else(|| failed(&ALL_FENCED))
}

/// Partitions with a manual assignment, in order of their indexes.
fn manual(view: &View<'_>, topic: &CreatableTopic) -> Result<Vec<NewPartition>, ApiError> {
    let invalid = |what| {
        ApiError::new(
            ErrorCode::InvalidRequest,
            format!("A manual partition assignment was specified, but {what} was not set to -1."),
        )
    };
    if topic.replication_factor != -1 {
        return Err(invalid("replication factor"));
    }
    if topic.num_partitions != -1 {
        return Err(invalid("numPartitions"));
    }
    let partitions = manual_partitions(view, &topic.assignments)?;
    Ok(partitions.into_values().collect())
}

fn manual_partitions(
    view: &View<'_>,
    assignments: &[CreatableReplicaAssignment],
) -> Result<BTreeMap<i32, NewPartition>, AssignmentError> {
    let mut partitions = BTreeMap::new();
    let mut expected = None;
    for assignment in assignments {
        let index = assignment.partition_index;
        if partitions.contains_key(&index) {
            return Err(AssignmentError::DuplicatePartition { partition: index });
        }
        let brokers = &assignment.broker_ids;
        let partition = new_partitions::assign(view.image, index, brokers, expected)?;
        expected = Some(brokers.len());
        partitions.insert(index, partition);
    }
    if !partitions.keys().copied().eq(0..partitions.len() as i32) {
        return Err(AssignmentError::NotConsecutive);
    }
    Ok(partitions)
}

fn failed(name: TopicName, error: ApiError) -> CreatableTopicResult {
    let (code, message) = error_fields(Some(error));
    CreatableTopicResult::default()
        .with_name(name)
        .with_error_code(code)
        .with_error_message(message)
}
