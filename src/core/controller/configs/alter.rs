//! The common part of incremental and legacy changes: the rules for a changed resource, in the
//! order in which Kafka's controller checks them.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;

use super::dynamic::{Level, why_ignored};
use super::{client_metrics, group, places, releases, topic};
use crate::controller::security::authorize::{Operation, Resource, denied};
use crate::controller::topics::topic_names;
use crate::controller::{Context, SoftState, View, bounded, bounded_items, levels};
use crate::image::{ConfigMap, ConfigResource, Image, configs};
use crate::keys::{self, Mode, split_list};
use crate::records::{ClearElrRecord, ConfigRecord, Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode, NodeId};

/// Older releases store strings of up to 32,767 bytes in a record.
const VALUE_LENGTH_MAX: usize = 32_767;

/// The most keys of one resource. A broker may have any key, and each change checks all of them.
const KEYS_MAX: usize = 2_000;

const MIN_ISR: &str = "min.insync.replicas";
const CORDONED: &str = "cordoned.log.dirs";

/// Resource type BROKER_LOGGER: the loggers of a node's process, which are not metadata.
pub(super) const BROKER_LOGGER: i8 = 8;

/// Type and name of a resource.
pub(super) type Named<'a> = (i8, &'a str);

/// The changes of a request.
pub(super) struct Altered<'a> {
    /// All records, with those that clear eligible leader replicas.
    pub(super) records: Vec<VersionedRecord>,
    /// The result for each resource: first unknown types, then the others.
    pub(super) outcomes: Vec<(Named<'a>, Result<(), ApiError>)>,
}

/// Calls `change` for each resource of a request, and rejects resources that the request has twice.
/// Loggers cannot be changed here.
///
/// # Errors
/// `POLICY_VIOLATION` when the request is too large.
pub(super) fn each<'a, C: 'a>(
    view: &View<'_>,
    soft: &SoftState,
    context: &Context,
    resources: impl ExactSizeIterator<Item = (Named<'a>, &'a [C])>,
    change: impl Fn(&ConfigResource, &[C]) -> Result<Vec<VersionedRecord>, ApiError>,
) -> Result<Altered<'a>, ApiError> {
    bounded_items(resources.len())?;
    let mut by_resource: IndexMap<Named<'a>, Option<&'a [C]>> = IndexMap::new();
    let mut outcomes = Vec::with_capacity(resources.len());
    for (named, altered) in resources {
        // No resource has more keys, and more changes would not fit into one batch.
        bounded_items(altered.len())?;
        let is_logger = named.0 == BROKER_LOGGER;
        if !is_supported(view.image, named) && !is_logger {
            outcomes.push((named, Err(unknown_resource_type(named.0))));
        } else {
            by_resource
                .entry(named)
                .and_modify(|known| *known = None)
                .or_insert(Some(altered));
        }
    }
    let mut records = Vec::new();
    for ((kind, name), altered) in by_resource {
        let made = match altered {
            None => {
                let message = "Duplicate resource.";
                Err(ApiError::new(ErrorCode::InvalidRequest, message))
            }
            Some(_) if kind == BROKER_LOGGER => {
                let message = "Unexpected resource type BROKER_LOGGER.";
                Err(ApiError::new(ErrorCode::InvalidRequest, message))
            }
            Some(altered) => may_alter(view, context, kind, name).and_then(|()| {
                let name = name.to_owned();
                let made = change(&ConfigResource { kind, name }, altered)?;
                soft.safeguards.check_opt_out(view, &soft.brokers, &made)?;
                Ok(made)
            }),
        };
        outcomes.push(((kind, name), made.map(|made| records.extend(made))));
        bounded(&records)?;
    }
    records.extend(clear_elr(view.image, &records));
    bounded(&records)?;
    Ok(Altered { records, outcomes })
}

/// A key's new value; `None` deletes it.
pub(super) type Change = (String, Option<String>);

/// Whether the controller stores the configs of this resource.
fn is_supported(image: &Image, (kind, name): Named<'_>) -> bool {
    match kind {
        configs::TOPIC | configs::BROKER | configs::CLIENT_METRICS => true,
        // Kafka 3.9 has no group configs. Those that are stored already can still be deleted.
        configs::GROUP => {
            let name = name.to_owned();
            !releases::has_only_kafka_3(image)
                || image.config(&ConfigResource { kind, name }).is_some()
        }
        _ => false,
    }
}

fn unknown_resource_type(kind: i8) -> ApiError {
    let message = format!("Unknown resource type {kind}.");
    ApiError::new(ErrorCode::UnsupportedVersion, message)
}

/// Checks the changes of one resource. `implicit` are deletions of keys that the request does not
/// have. A `new` topic is created by the same request and does not exist yet.
pub(super) fn check(
    view: &View<'_>,
    context: &Context,
    resource: &ConfigResource,
    new: bool,
    changes: &[Change],
    implicit: &[Change],
) -> Result<(), ApiError> {
    let before = view.image.config(resource).filter(|_| !new);
    let mut after: BTreeMap<String, String> = before
        .into_iter()
        .flat_map(|map| map.iter())
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    for (key, value) in changes {
        check_change(view, context, resource, key, value.as_deref())?;
        match value {
            None => {
                after.remove(key);
            }
            Some(value) => {
                check_length(value)?;
                after.insert(key.clone(), value.clone());
            }
        }
    }
    for (key, _) in implicit {
        check_change(view, context, resource, key, None)?;
        after.remove(key);
    }
    let known = before.map_or(0, ConfigMap::len);
    if after.len() > KEYS_MAX && after.len() > known {
        let message = format!("A resource can have at most {KEYS_MAX} configs.");
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    // A key or value that another release stored must not block the changes of other keys.
    after.retain(|key, value| {
        let is_unchanged = before.and_then(|map| map.get(key)) == Some(value.as_str());
        let is_valid = keys::find_in(resource.kind, key).is_some_and(|it| it.read(value).is_ok());
        !is_unchanged || (is_valid && !releases::is_too_new(view.image, resource.kind, key))
    });
    check_values(view, resource, before, &after)?;
    if !new {
        check_exists(view, resource)?;
    }
    // A broker has checked what it forwards, and a newer one may accept more.
    if resource.kind == configs::BROKER && !context.forwarded {
        let why =
            |(key, value): &Change| releases::why_unreadable(view.image, key, value.as_ref()?);
        if let Some(message) = changes.iter().find_map(why) {
            return Err(invalid(&message));
        }
    }
    view.settings.policies.check_change(resource, changes)
}

/// Rejects a value that is too long to be stored.
pub(super) fn check_length(value: &str) -> Result<(), ApiError> {
    if value.encode_utf16().count() > VALUE_LENGTH_MAX {
        return Err(invalid(
            "The configuration value cannot be added because it exceeds the maximum value size \
             of 32767 bytes.",
        ));
    }
    Ok(())
}

/// The records of changes.
pub(super) fn records(
    image: &Image,
    resource: &ConfigResource,
    changes: Vec<Change>,
) -> Vec<VersionedRecord> {
    let record = |resource: &ConfigResource, name, value| {
        let record = ConfigRecord {
            resource_type: resource.kind,
            resource_name: resource.name.clone(),
            name,
            value,
            ..ConfigRecord::default()
        };
        Record::Config(record).at(0)
    };
    let mut records = Vec::with_capacity(changes.len());
    for (key, value) in changes {
        if *resource == ConfigResource::all_brokers() && places::is_apart(image, &key) {
            if image
                .config(resource)
                .is_some_and(|it| it.get(&key).is_some())
            {
                records.push(record(resource, key.clone(), None));
            }
            records.push(record(&places::APART, key, value));
        } else {
            records.push(record(resource, key, value));
        }
    }
    records
}

/// The records that clear eligible leader replicas where `min.insync.replicas` changes (KIP-966):
/// replicas that were eligible under the old value may not be under the new one.
pub(super) fn clear_elr(image: &Image, records: &[VersionedRecord]) -> Vec<VersionedRecord> {
    if !levels::elr_enabled(image) {
        return Vec::new();
    }
    let clears = |versioned: &VersionedRecord| match &versioned.record {
        Record::Config(config) if config.name == MIN_ISR => {
            let topic_name = if config.resource_type == configs::TOPIC {
                config.resource_name.clone()
            } else {
                String::new()
            };
            let record = ClearElrRecord {
                topic_name,
                ..ClearElrRecord::default()
            };
            Some(Record::ClearElr(record).at(0))
        }
        _ => None,
    };
    records.iter().filter_map(clears).collect()
}

/// Rejects a principal that may not change this configuration.
fn may_alter(view: &View<'_>, context: &Context, kind: i8, name: &str) -> Result<(), ApiError> {
    match config_resource(kind, name) {
        Some((resource, code)) if !view.allows(context, Operation::AlterConfigs, resource) => {
            Err(denied(code))
        }
        Some(_) | None => Ok(()),
    }
}

/// The resource whose ACLs protect a configuration, and the error code for a denial.
pub(super) fn config_resource(kind: i8, name: &str) -> Option<(Resource<'_>, ErrorCode)> {
    match kind {
        configs::TOPIC => Some((Resource::Topic(name), ErrorCode::TopicAuthorizationFailed)),
        configs::GROUP => Some((Resource::Group(name), ErrorCode::GroupAuthorizationFailed)),
        configs::BROKER | configs::CLIENT_METRICS | BROKER_LOGGER => {
            Some((Resource::Cluster, ErrorCode::ClusterAuthorizationFailed))
        }
        _ => None,
    }
}

/// Checks the new value of one key of a broker.
fn check_change(
    view: &View<'_>,
    context: &Context,
    resource: &ConfigResource,
    key: &str,
    value: Option<&str>,
) -> Result<(), ApiError> {
    if resource.kind != configs::BROKER {
        return Ok(());
    }
    if key == MIN_ISR && levels::elr_enabled(view.image) {
        if !resource.name.is_empty() {
            return Err(invalid(
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
            ));
        }
        if value.is_none() {
            return Err(invalid(
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
            ));
        }
    }
    // Brokers do not know these keys, so they have not checked them.
    if let Some(value) = value.filter(|_| key.starts_with(places::PREFIX)) {
        let own = keys::find(key).filter(|it| it.mode != Mode::ReadOnly);
        let own =
            own.ok_or_else(|| invalid(&format!("{key} is not a dynamic config of kraftd.")))?;
        let level = if resource.name.is_empty() {
            Level::Cluster
        } else {
            Level::Node
        };
        let is_misplaced =
            level == Level::Node && own.mode == Mode::ClusterWide && key != keys::LEADERSHIP;
        let of_node = is_misplaced.then(|| "it can only be set as a cluster-wide default".into());
        if let Some(why) = of_node.or_else(|| why_ignored(key, value, level)) {
            return Err(invalid(&format!("{key} cannot be set: {why}.")));
        }
    }
    if key == CORDONED {
        if !levels::metadata_version(view.image).cordoned_log_dirs() {
            return Err(invalid(
                "The cordoned.log.dirs configuration value cannot be set because it requires \
                 metadata.version >= 4.3-IV0",
            ));
        }
        let before = view
            .image
            .config(resource)
            .and_then(|map| map.get(CORDONED));
        // Brokers check the names of the directories before they forward a request.
        if !context.forwarded && !is_subset(value.unwrap_or_default(), before.unwrap_or_default()) {
            return Err(invalid(
                "When updating cordoned.log.dirs via controllers,  the new value must be a \
                 subset of the current configuration value.",
            ));
        }
    }
    Ok(())
}

fn is_subset(value: &str, of: &str) -> bool {
    let of: BTreeSet<String> = split_list(of).into_iter().collect();
    split_list(value).iter().all(|entry| of.contains(entry))
}

fn check_values(
    view: &View<'_>,
    resource: &ConfigResource,
    before: Option<&ConfigMap>,
    after: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let name = resource.name.as_str();
    match resource.kind {
        configs::TOPIC => {
            if name.is_empty() {
                return Err(request("Default topic resources are not allowed."));
            }
            topic_names::check(name)?;
            topic::validate(view.image, view.settings, before, after)
        }
        configs::BROKER if name.is_empty() => Ok(()),
        configs::BROKER => match name.parse::<i32>() {
            Ok(id) if id < 0 => Err(request("Invalid negative broker ID.")),
            Ok(_) => Ok(()),
            Err(_) => Err(request("Unable to parse broker name as a base 10 number.")),
        },
        configs::CLIENT_METRICS => client_metrics::validate(name, after),
        _ => {
            if name.is_empty() {
                return Err(request("Default group resources are not allowed."));
            }
            if !after.is_empty() && releases::has_only_kafka_3(view.image) {
                return Err(unknown_resource_type(resource.kind));
            }
            group::validate(view.image, view.settings, after)
        }
    }
}

fn check_exists(view: &View<'_>, resource: &ConfigResource) -> Result<(), ApiError> {
    let name = resource.name.as_str();
    match resource.kind {
        configs::TOPIC if view.image.topic_by_name(name).is_none() => Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("The topic '{name}' does not exist."),
        )),
        configs::BROKER if !name.is_empty() => {
            let id = NodeId(name.parse().unwrap_or(-1));
            let known = view.image.broker(id).is_some()
                || view.image.controllers().contains_key(&id)
                || view.settings.static_voters.contains(&id)
                || view.settings.node_id == id;
            if known {
                return Ok(());
            }
            Err(ApiError::new(
                ErrorCode::BrokerIdNotRegistered,
                format!("No node with id {id} found."),
            ))
        }
        _ => Ok(()),
    }
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}

fn request(message: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
