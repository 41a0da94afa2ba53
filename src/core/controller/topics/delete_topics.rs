//! DeleteTopics: deletes topics by name or id.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;

use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};

use super::leftovers;
use super::mutation_quota::{self, QuotaMeter};
use super::protection::ProtectedTopics;
use crate::controller::security::authorize::{Audit, Operation, Resource, authorization_error};
use crate::controller::{
    Context, Decision, Reply, SoftState, View, check_batch_item_limit, check_record_limit,
    error_fields, text, unique_items,
};
use crate::records::{Record, RemoveTopicRecord, VersionedRecord};
use crate::types::{ApiError, ErrorCode, Uuid};

/// The first version of DeleteTopics that has the error TOPIC_DELETION_DISABLED.
const FIRST_VERSION_WITH_DISABLED_ERROR: i16 = 3;

/// Handles DeleteTopics v1 to v6.
///
/// Names and ids are looked up in the committed image, which clients have seen. Then the topics are
/// deleted from the working image, in which they may not exist any more.
///
/// The RemoveTopicRecords come first, and always fit into one batch. The records that delete the
/// topics' configs follow, perhaps in further batches. With this order, a failover in between
/// leaves no existing topic without its configs. All records belong to one decision, because
/// otherwise a new topic with the same name could be created before the old configs are deleted.
///
/// # Errors
/// If deletion is disabled or the request is too large.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &mut SoftState,
    context: &Context,
    version: i16,
    request: &DeleteTopicsRequest,
) -> Result<Decision, ApiError> {
    if !view.settings.delete_topic_enable {
        let (code, message) = if version < FIRST_VERSION_WITH_DISABLED_ERROR {
            let message = "This version does not support topic deletion.";
            (ErrorCode::InvalidRequest, message)
        } else {
            let message = "Topic deletion is disabled.";
            (ErrorCode::TopicDeletionDisabled, message)
        };
        return Err(ApiError::new(code, message));
    }
    check_batch_item_limit(request.topics.len() + request.topic_names.len())?;

    let mut results = Vec::new();
    let requested_topics = RequestedTopics::read(request, &mut results);
    let names_by_id = resolve_topics(view, context, requested_topics, &mut results);

    let mut records = Vec::with_capacity(names_by_id.len());
    let mut config_removals = Vec::new();
    let is_strict = version >= mutation_quota::DELETE_TOPICS_FIRST_STRICT_VERSION;
    let mut quota_meter = QuotaMeter::new(view, &mut soft.mutation_buckets, context, is_strict);
    let protected_topics = ProtectedTopics::new(view);
    for (id, name) in names_by_id {
        let removal = protected_topics
            .check(&name)
            .and_then(|()| delete_topic(view, soft, &mut quota_meter, id));
        let error = match removal {
            Ok(record) => {
                records.push(record);
                config_removals.extend(leftovers::config_removals(view.image, &name));
                None
            }
            Err(error) => Some(error),
        };
        results.push(topic_result(Some(name), id, error));
    }
    check_record_limit(&records)?;
    records.append(&mut config_removals);

    // Shuffle the results. Their order could otherwise reveal the name of a topic id that the
    // client may not describe.
    soft.rng.shuffle(&mut results);
    let reply = DeleteTopicsResponse::default()
        .with_throttle_time_ms(quota_meter.throttle_time_ms())
        .with_responses(results);
    Ok(Decision::non_atomic(records, Reply::DeleteTopics(reply)))
}

/// Whether deletion is disabled, or every item of the request is invalid. ACLs are not checked
/// here, because the Java controller checks them only after it has queued the lookup of the topics.
pub(in crate::controller) fn refuses_all(view: &View<'_>, request: &DeleteTopicsRequest) -> bool {
    let is_empty = |topics: RequestedTopics| topics.names.is_empty() && topics.ids.is_empty();
    !view.settings.delete_topic_enable
        || (check_batch_item_limit(request.topics.len() + request.topic_names.len()).is_ok()
            && is_empty(RequestedTopics::read(request, &mut Vec::new())))
}

fn delete_topic(
    view: &View<'_>,
    soft: &mut SoftState,
    quota_meter: &mut QuotaMeter,
    id: Uuid,
) -> Result<VersionedRecord, ApiError> {
    let topic = view
        .image
        .topic_by_id(id)
        .ok_or_else(unknown_topic_id_error)?;
    quota_meter.charge(view, &mut soft.mutation_buckets, topic.partition_count())?;
    let record = RemoveTopicRecord {
        topic_id: id,
        ..RemoveTopicRecord::default()
    };
    Ok(Record::RemoveTopic(record).at(0))
}

/// The valid topic names and ids of a DeleteTopics request, each of which occurs only once.
struct RequestedTopics {
    names: Vec<TopicName>,
    ids: Vec<Uuid>,
    /// The ids that the request has more than once. If the request also names such a topic, that
    /// name is rejected as a duplicate, too.
    duplicate_ids: BTreeSet<Uuid>,
}

impl RequestedTopics {
    /// Reads the request and adds the errors of invalid items to `results`.
    fn read(request: &DeleteTopicsRequest, results: &mut Vec<DeletableTopicResult>) -> Self {
        let invalid_request = |message| Some(ApiError::new(ErrorCode::InvalidRequest, message));
        let mut names = request.topic_names.clone();
        let mut ids = Vec::new();
        for topic in &request.topics {
            match (&topic.name, topic.topic_id) {
                (None, id) if id.is_nil() => {
                    let error = invalid_request("Neither topic name nor id were specified.");
                    results.push(topic_result(None, id, error));
                }
                (None, id) => ids.push(id),
                (Some(name), id) if id.is_nil() => names.push(name.clone()),
                (Some(name), id) => {
                    let error =
                        invalid_request("You may not specify both topic name and topic id.");
                    results.push(topic_result(Some(name.clone()), id, error));
                }
            }
        }

        let (names, duplicate_names) = split_duplicates(names);
        for name in duplicate_names {
            let error = invalid_request("Duplicate topic name.");
            results.push(topic_result(Some(name), Uuid::nil(), error));
        }
        let (ids, duplicate_ids) = split_duplicates(ids);
        for id in &duplicate_ids {
            results.push(topic_result(
                None,
                *id,
                invalid_request("Duplicate topic id."),
            ));
        }

        Self {
            names,
            ids,
            duplicate_ids: duplicate_ids.into_iter().collect(),
        }
    }
}

/// Splits `keys` into those that occur once, and those that occur more often.
fn split_duplicates<K: Clone + Eq + Hash>(keys: Vec<K>) -> (Vec<K>, Vec<K>) {
    let keys = unique_items(keys.into_iter().map(|key| (key, ())));
    let (unique, duplicates): (Vec<_>, Vec<_>) =
        keys.into_iter().partition(|(_, entry)| entry.is_some());
    let keys = |entries: Vec<(K, Option<()>)>| entries.into_iter().map(|(key, _)| key).collect();
    (keys(unique), keys(duplicates))
}

/// Returns the id and name of each topic to delete. Adds the errors of unknown and unauthorized
/// topics to `results`.
fn resolve_topics(
    view: &View<'_>,
    context: &Context,
    requested: RequestedTopics,
    results: &mut Vec<DeletableTopicResult>,
) -> BTreeMap<Uuid, TopicName> {
    let mut names = BTreeMap::new();

    // A principal with DELETE on the cluster may delete and describe all topics.
    let covers_all_topics = view.allows_with(
        context,
        Operation::Delete,
        Resource::Cluster,
        Audit::AllowedOnly,
    );
    let allows = |operation, name: &str| {
        covers_all_topics || view.allows(context, operation, Resource::Topic(name))
    };
    let denial = || Some(authorization_error(ErrorCode::TopicAuthorizationFailed));

    for id in requested.ids {
        match view.committed.topic_by_id(id) {
            Some(topic) => {
                let name = TopicName(text(topic.name()));
                if allows(Operation::Delete, &name) {
                    names.insert(id, name);
                } else {
                    // The response reveals the name only to a principal that may describe the
                    // topic.
                    let name = allows(Operation::Describe, &name).then_some(name);
                    results.push(topic_result(name, id, denial()));
                }
            }
            None => results.push(topic_result(None, id, Some(unknown_topic_id_error()))),
        }
    }

    let mut duplicate_ids = requested.duplicate_ids;
    for name in requested.names {
        // Check the permission before the lookup, so that the error does not reveal whether the
        // topic exists.
        if !allows(Operation::Describe, &name) {
            results.push(topic_result(Some(name), Uuid::nil(), denial()));
            continue;
        }
        let Some(topic) = view.committed.topic_by_name(&name) else {
            let message = "This server does not host this topic-partition.";
            let error = ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
            results.push(topic_result(Some(name), Uuid::nil(), Some(error)));
            continue;
        };

        let id = topic.id();
        if !allows(Operation::Delete, &name) {
            results.push(topic_result(Some(name), Uuid::nil(), denial()));
            continue;
        }
        if duplicate_ids.contains(&id) || names.contains_key(&id) {
            duplicate_ids.insert(id);
            names.remove(&id);
            let message = "The provided topic name maps to an ID that was already supplied.";
            let error = ApiError::new(ErrorCode::InvalidRequest, message);
            results.push(topic_result(Some(name), id, Some(error)));
        } else {
            names.insert(id, name);
        }
    }
    names
}

fn unknown_topic_id_error() -> ApiError {
    ApiError::new(
        ErrorCode::UnknownTopicId,
        "This server does not host this topic ID.",
    )
}

fn topic_result(
    name: Option<TopicName>,
    id: Uuid,
    error: Option<ApiError>,
) -> DeletableTopicResult {
    let (code, message) = error_fields(error);
    DeletableTopicResult::default()
        .with_name(name)
        .with_topic_id(id)
        .with_error_code(code)
        .with_error_message(message)
}
