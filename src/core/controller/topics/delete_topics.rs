//! DeleteTopics: deletes topics by name or id.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;

use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};

use super::leftovers;
use super::mutation_quota::{self, Meter};
use super::protection::Protected;
use crate::controller::security::authorize::{self, Audit, Operation, Resource};
use crate::controller::{
    Context, Decision, Reply, SoftState, View, bounded, bounded_items, error_fields, text,
    unique_items,
};
use crate::records::{Record, RemoveTopicRecord, VersionedRecord};
use crate::types::{ApiError, ErrorCode, Uuid};

/// The first version with the error code for disabled deletion.
const VERSION_OF_DISABLED_CODE: i16 = 3;

/// Handles DeleteTopics v1 to v6.
///
/// Names and ids are looked up in the committed image, which clients have seen. Then the topics are
/// deleted from the working image, in which they may not exist any more.
///
/// The removals of the topics come first, and always fit into one batch. Those of their settings
/// follow, perhaps in further batches, so a failover in between leaves no live topic without its
/// settings. They must not wait for a later step, in which the name could have a new topic.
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
        let (code, message) = if version < VERSION_OF_DISABLED_CODE {
            let message = "This version does not support topic deletion.";
            (ErrorCode::InvalidRequest, message)
        } else {
            let message = "Topic deletion is disabled.";
            (ErrorCode::TopicDeletionDisabled, message)
        };
        return Err(ApiError::new(code, message));
    }
    bounded_items(request.topics.len() + request.topic_names.len())?;
    let mut results = Vec::new();
    let requested = Requested::read(request, &mut results);
    let names = resolve(view, context, requested, &mut results);
    let (mut records, mut settings) = (Vec::with_capacity(names.len()), Vec::new());
    let strict = mutation_quota::DELETE_TOPICS_STRICT;
    let mut meter = Meter::new(view, &mut soft.mutations, context, version, strict);
    let protected = Protected::new(view);
    for (id, name) in names {
        let deleted = protected
            .check(&name)
            .and_then(|()| delete(view, soft, &mut meter, id));
        let error = deleted.map(|record| records.push(record)).err();
        if error.is_none() {
            settings.extend(leftovers::removals(view.image, &name));
        }
        results.push(result(Some(name), id, error));
    }
    bounded(&records)?;
    records.append(&mut settings);
    // The request order would reveal which name belongs to an id that the client may not describe.
    soft.rng.shuffle(&mut results);
    let reply = DeleteTopicsResponse::default()
        .with_throttle_time_ms(meter.throttle_time_ms())
        .with_responses(results);
    Ok(Decision::loose(records, Reply::DeleteTopics(reply)))
}

/// Whether deletion is disabled, or every item is invalid. Java looks the topics up in its queue
/// before it checks their ACLs.
pub(in crate::controller) fn refuses_all(view: &View<'_>, request: &DeleteTopicsRequest) -> bool {
    let is_empty = |it: Requested| it.names.is_empty() && it.ids.is_empty();
    !view.settings.delete_topic_enable
        || (bounded_items(request.topics.len() + request.topic_names.len()).is_ok()
            && is_empty(Requested::read(request, &mut Vec::new())))
}

fn delete(
    view: &View<'_>,
    soft: &mut SoftState,
    meter: &mut Meter,
    id: Uuid,
) -> Result<VersionedRecord, ApiError> {
    let topic = view.image.topic_by_id(id).ok_or_else(unknown_id)?;
    meter.charge(view, &mut soft.mutations, topic.partition_count())?;
    let record = RemoveTopicRecord {
        topic_id: id,
        ..RemoveTopicRecord::default()
    };
    Ok(Record::RemoveTopic(record).at(0))
}

/// The topics that the request names once.
struct Requested {
    names: Vec<TopicName>,
    ids: Vec<Uuid>,
    /// Ids that occur several times: a name of such a topic is a duplicate, too.
    duplicates: BTreeSet<Uuid>,
}

impl Requested {
    /// Reads the request and adds the errors of invalid items to `results`.
    fn read(request: &DeleteTopicsRequest, results: &mut Vec<DeletableTopicResult>) -> Self {
        let invalid = |message| Some(ApiError::new(ErrorCode::InvalidRequest, message));
        let mut names = request.topic_names.clone();
        let mut ids = Vec::new();
        for topic in &request.topics {
            match (&topic.name, topic.topic_id) {
                (None, id) if id.is_nil() => {
                    let error = invalid("Neither topic name nor id were specified.");
                    results.push(result(None, id, error));
                }
                (None, id) => ids.push(id),
                (Some(name), id) if id.is_nil() => names.push(name.clone()),
                (Some(name), id) => {
                    let error = invalid("You may not specify both topic name and topic id.");
                    results.push(result(Some(name.clone()), id, error));
                }
            }
        }
        let (names, duplicate_names) = split(names);
        for name in duplicate_names {
            let error = invalid("Duplicate topic name.");
            results.push(result(Some(name), Uuid::nil(), error));
        }
        let (ids, duplicates) = split(ids);
        for id in &duplicates {
            results.push(result(None, *id, invalid("Duplicate topic id.")));
        }
        Self {
            names,
            ids,
            duplicates: duplicates.into_iter().collect(),
        }
    }
}

/// The keys that occur once, and those that occur more often.
fn split<K: Clone + Eq + Hash>(keys: Vec<K>) -> (Vec<K>, Vec<K>) {
    let keys = unique_items(keys.into_iter().map(|key| (key, ())));
    let (unique, duplicates): (Vec<_>, Vec<_>) =
        keys.into_iter().partition(|(_, once)| once.is_some());
    let keys = |entries: Vec<(K, Option<()>)>| entries.into_iter().map(|(key, _)| key).collect();
    (keys(unique), keys(duplicates))
}

/// The topics to delete; adds the errors of unknown and unauthorized ones to `results`.
fn resolve(
    view: &View<'_>,
    context: &Context,
    requested: Requested,
    results: &mut Vec<DeletableTopicResult>,
) -> BTreeMap<Uuid, TopicName> {
    let mut names = BTreeMap::new();
    let rights = Rights::of(view, context);
    let denied = || Some(authorize::denied(ErrorCode::TopicAuthorizationFailed));
    for id in requested.ids {
        match view.committed.topic_by_id(id) {
            Some(topic) => {
                let name = TopicName(text(topic.name()));
                if rights.delete(&name) {
                    names.insert(id, name);
                } else {
                    let name = rights.describe(&name).then_some(name);
                    results.push(result(name, id, denied()));
                }
            }
            None => results.push(result(None, id, Some(unknown_id()))),
        }
    }
    let mut duplicates = requested.duplicates;
    for name in requested.names {
        // The response must not reveal whether the topic exists.
        if !rights.describe(&name) {
            results.push(result(Some(name), Uuid::nil(), denied()));
            continue;
        }
        let Some(topic) = view.committed.topic_by_name(&name) else {
            let message = "This server does not host this topic-partition.";
            let error = ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
            results.push(result(Some(name), Uuid::nil(), Some(error)));
            continue;
        };
        let id = topic.id();
        if !rights.delete(&name) {
            results.push(result(Some(name), Uuid::nil(), denied()));
            continue;
        }
        if duplicates.contains(&id) || names.contains_key(&id) {
            duplicates.insert(id);
            names.remove(&id);
            let message = "The provided topic name maps to an ID that was already supplied.";
            let error = ApiError::new(ErrorCode::InvalidRequest, message);
            results.push(result(Some(name), id, Some(error)));
        } else {
            names.insert(id, name);
        }
    }
    names
}

/// The permissions of the principal.
struct Rights<'a> {
    view: &'a View<'a>,
    context: &'a Context,
    /// It may delete and describe all topics.
    all: bool,
}

impl<'a> Rights<'a> {
    fn of(view: &'a View<'a>, context: &'a Context) -> Self {
        let (delete, cluster) = (Operation::Delete, Resource::Cluster);
        Self {
            view,
            context,
            all: view.allows_with(context, delete, cluster, Audit::Allowed),
        }
    }

    fn may(&self, operation: Operation, name: &str) -> bool {
        let topic = Resource::Topic(name);
        self.all || self.view.allows(self.context, operation, topic)
    }

    fn describe(&self, name: &str) -> bool {
        self.may(Operation::Describe, name)
    }

    fn delete(&self, name: &str) -> bool {
        self.may(Operation::Delete, name)
    }
}

fn unknown_id() -> ApiError {
    ApiError::new(
        ErrorCode::UnknownTopicId,
        "This server does not host this topic ID.",
    )
}

fn result(name: Option<TopicName>, id: Uuid, error: Option<ApiError>) -> DeletableTopicResult {
    let (code, message) = error_fields(error);
    DeletableTopicResult::default()
        .with_name(name)
        .with_topic_id(id)
        .with_error_code(code)
        .with_error_message(message)
}
