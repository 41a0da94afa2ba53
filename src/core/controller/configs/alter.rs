//! The code that IncrementalAlterConfigs and AlterConfigs share. It validates the changes of a
//! resource, in the same order as the Java controller, and builds the records.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;

use super::dynamic::{Level, why_ignored};
use super::{client_metrics, group, places, releases, topic};
use crate::controller::protections::is_true;
use crate::controller::security::authorize::{Operation, Resource, authorization_error};
use crate::controller::topics::protection::is_internal;
use crate::controller::topics::topic_names;
use crate::controller::{
    Context, SoftState, View, check_batch_item_limit, check_record_limit, invalid_config,
    invalid_request, levels, policy_violation,
};
use crate::image::{ConfigMap, ConfigResource, Image, configs};
use crate::keys::{self, AUDIT_RECORDS, MIN_ISR, Mode, split_list};
use crate::records::{ClearElrRecord, Record, VersionedRecord};
use crate::types::{ApiError, ErrorCode, NodeId};

/// Older Kafka releases can store only strings of up to 32,767 bytes in a record.
const VALUE_LENGTH_MAX: usize = 32_767;

/// The maximum number of configs of one resource. A limit is needed because a broker resource
/// accepts any config name, and each change validates all configs of the resource.
const CONFIGS_PER_RESOURCE_MAX: usize = 2_000;

const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

/// Resource type BROKER_LOGGER: the loggers of a node's process, which are not metadata.
pub(super) const BROKER_LOGGER: i8 = 8;

/// Identifies a config resource in a request: its type and its name.
pub(super) type ResourceKey<'a> = (i8, &'a str);

/// The result for each resource of a request. Resources of an unknown type come first.
pub(super) type Outcomes<'a> = Vec<(ResourceKey<'a>, Result<(), ApiError>)>;

/// Calls `build_records` for each resource of a request that the principal may alter. Rejects a
/// resource that the request names twice, and BROKER_LOGGER resources, because log levels are not
/// metadata. Returns the config records, followed by the `ClearElrRecord`s that they require.
///
/// # Errors
/// `POLICY_VIOLATION` when the request is too large.
pub(super) fn alter_each_resource<'a, C: 'a>(
    view: &View<'_>,
    soft: &SoftState,
    context: &Context,
    resources: impl ExactSizeIterator<Item = (ResourceKey<'a>, &'a [C])>,
    build_records: impl Fn(&ConfigResource, &[C]) -> Result<Vec<VersionedRecord>, ApiError>,
) -> Result<(Vec<VersionedRecord>, Outcomes<'a>), ApiError> {
    check_batch_item_limit(resources.len())?;

    // The requested configs of each resource, or `None` if the request names the resource twice.
    let mut configs_by_resource: IndexMap<ResourceKey<'a>, Option<&'a [C]>> = IndexMap::new();
    let mut outcomes = Vec::with_capacity(resources.len());
    for (resource_key, configs) in resources {
        // Limit the configs per resource: no resource has more than this, and more changes would
        // not fit into one batch.
        check_batch_item_limit(configs.len())?;

        let is_logger = resource_key.0 == BROKER_LOGGER;
        if !is_supported(view.image, resource_key) && !is_logger {
            outcomes.push((resource_key, Err(unknown_resource_type(resource_key.0))));
        } else {
            configs_by_resource
                .entry(resource_key)
                .and_modify(|earlier_configs| *earlier_configs = None)
                .or_insert(Some(configs));
        }
    }

    let mut records = Vec::new();
    for ((kind, name), configs) in configs_by_resource {
        let result = match configs {
            None => Err(invalid_request("Duplicate resource.")),
            Some(_) if kind == BROKER_LOGGER => {
                Err(invalid_request("Unexpected resource type BROKER_LOGGER."))
            }
            Some(configs) => check_permission(view, context, kind, name).and_then(|()| {
                let name = name.to_owned();
                let new_records = build_records(&ConfigResource { kind, name }, configs)?;
                soft.protections
                    .check_opt_out(view, &soft.brokers, &new_records)?;
                Ok(new_records)
            }),
        };
        match result {
            Ok(new_records) => {
                records.extend(new_records);
                outcomes.push(((kind, name), Ok(())));
            }
            Err(error) => outcomes.push(((kind, name), Err(error))),
        }
        check_record_limit(&records)?;
    }

    records.extend(clear_elr_records(view.image, &records));
    check_record_limit(&records)?;
    Ok((records, outcomes))
}

/// The config records of a topic that the same request creates, followed by the `ClearElrRecord`s
/// that they require.
///
/// # Errors
/// The configs are invalid.
pub(in crate::controller) fn new_topic_records(
    view: &View<'_>,
    context: &Context,
    name: &str,
    configs: &BTreeMap<&str, &str>,
) -> Result<Vec<VersionedRecord>, ApiError> {
    if configs.is_empty() {
        return Ok(Vec::new());
    }

    let resource = ConfigResource::topic(name);
    let to_change = |(&key, &value): (&&str, &&str)| (key.to_owned(), Some(value.to_owned()));
    let changes = Vec::from_iter(configs.iter().map(to_change));
    check_resource_changes(view, context, &resource, true, &changes, &[])?;

    let mut records = config_records(view.image, &resource, changes);
    records.extend(clear_elr_records(view.image, &records));
    Ok(records)
}

/// A config's name and its new value. The value `None` deletes the config.
pub(super) type ConfigChange = (String, Option<String>);

/// Whether the controller accepts config changes for this resource.
fn is_supported(image: &Image, (kind, name): ResourceKey<'_>) -> bool {
    match kind {
        configs::TOPIC | configs::BROKER | configs::CLIENT_METRICS => true,
        // Kafka 3.9 has no group configs. So with only such brokers, a group is accepted only if it
        // already has configs, so that they can be deleted.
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

/// Checks the changes of one resource. `implicit_deletions` are the configs that AlterConfigs
/// deletes because the request omits them. `is_new_topic` means that the same request creates the
/// topic, so it does not exist yet.
pub(super) fn check_resource_changes(
    view: &View<'_>,
    context: &Context,
    resource: &ConfigResource,
    is_new_topic: bool,
    changes: &[ConfigChange],
    implicit_deletions: &[ConfigChange],
) -> Result<(), ApiError> {
    let old_configs = if is_new_topic {
        None
    } else {
        view.image.config(resource)
    };

    // Check each change, and apply it to a copy of the resource's configs.
    let mut new_configs: BTreeMap<String, String> = old_configs
        .into_iter()
        .flat_map(|map| map.iter())
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    for (key, value) in changes {
        check_broker_config_change(view, context, resource, key, value.as_deref())?;
        match value {
            None => {
                new_configs.remove(key);
            }
            Some(value) => {
                check_length(value)?;
                new_configs.insert(key.clone(), value.clone());
            }
        }
    }
    for (key, _) in implicit_deletions {
        check_broker_config_change(view, context, resource, key, None)?;
        new_configs.remove(key);
    }

    // A resource that already exceeds the limit can still be changed, as long as it does not grow.
    let old_config_count = old_configs.map_or(0, ConfigMap::len);
    if new_configs.len() > CONFIGS_PER_RESOURCE_MAX && new_configs.len() > old_config_count {
        let message = format!("A resource can have at most {CONFIGS_PER_RESOURCE_MAX} configs.");
        return Err(policy_violation(message));
    }

    // Another Kafka release may have stored a config that is unknown or invalid here. It must not
    // block changes of other configs, so leave it out of the validation while it is unchanged.
    new_configs.retain(|key, value| {
        let is_unchanged = old_configs.and_then(|map| map.get(key)) == Some(value.as_str());
        let is_valid = keys::find_in(resource.kind, key)
            .is_some_and(|definition| definition.read(value).is_ok());
        !is_unchanged || (is_valid && !releases::is_too_new(view.image, resource.kind, key))
    });
    check_values(view, resource, old_configs, &new_configs)?;
    if !is_new_topic {
        check_exists(view, resource)?;
    }

    // Check broker config values only in requests that were sent directly to the controller. A
    // broker has already validated a request that it forwards, and a newer broker may accept more
    // values than kraftd knows.
    if resource.kind == configs::BROKER && !context.forwarded {
        let why_unreadable = |(key, value): &ConfigChange| {
            releases::why_unreadable(view.image, key, value.as_ref()?)
        };
        if let Some(message) = changes.iter().find_map(why_unreadable) {
            return Err(invalid_config(message));
        }
    }

    // Brokers choose the configs of the topics that groups and transactions need.
    if is_new_topic && is_internal(&resource.name) {
        return Ok(());
    }

    // An omission in AlterConfigs changes a config too, and a repeated value does not.
    let is_change =
        |(key, value): &&ConfigChange| old_configs.and_then(|map| map.get(key)) != value.as_deref();
    let all_changes = changes.iter().chain(implicit_deletions).filter(is_change);
    view.settings.policies.check_changes(resource, all_changes)
}

/// Rejects a value that is too long to be stored.
pub(super) fn check_length(value: &str) -> Result<(), ApiError> {
    if value.encode_utf16().count() > VALUE_LENGTH_MAX {
        return Err(invalid_config(
            "The configuration value cannot be added because it exceeds the maximum value size \
             of 32767 bytes.",
        ));
    }
    Ok(())
}

/// Builds the config records for the changes of one resource.
pub(super) fn config_records(
    image: &Image,
    resource: &ConfigResource,
    changes: Vec<ConfigChange>,
) -> Vec<VersionedRecord> {
    let config_record = |resource: &ConfigResource, key: String, value| {
        places::config_record(resource.kind, &resource.name, key, value)
    };

    let mut records = Vec::with_capacity(changes.len());
    for (key, value) in changes {
        if *resource == ConfigResource::all_brokers()
            && places::uses_placeholder_broker(image, &key)
        {
            // This cluster default is to be stored under the placeholder broker id. Delete any old
            // value from the usual resource, so that the default is not stored twice.
            let cluster_defaults = image.config(resource);
            if cluster_defaults.is_some_and(|defaults| defaults.get(&key).is_some()) {
                records.push(config_record(resource, key.clone(), None));
            }
            records.push(config_record(&places::PLACEHOLDER_BROKER, key, value));
        } else {
            records.push(config_record(resource, key, value));
        }
    }
    records
}

/// The records that clear eligible leader replicas where `min.insync.replicas` changes (KIP-966):
/// replicas that were eligible under the old value may not be under the new one.
fn clear_elr_records(image: &Image, records: &[VersionedRecord]) -> Vec<VersionedRecord> {
    if !levels::elr_enabled(image) {
        return Vec::new();
    }

    let clear_elr_record_for = |versioned_record: &VersionedRecord| match &versioned_record.record {
        Record::Config(config) if config.name == MIN_ISR => {
            // An empty topic name clears the ELR of all topics.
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
    records.iter().filter_map(clear_elr_record_for).collect()
}

/// Rejects a principal that lacks the permission ALTER_CONFIGS on this resource.
fn check_permission(
    view: &View<'_>,
    context: &Context,
    kind: i8,
    name: &str,
) -> Result<(), ApiError> {
    match acl_resource_of_config(kind, name) {
        Some((resource, code)) if !view.allows(context, Operation::AlterConfigs, resource) => {
            Err(authorization_error(code))
        }
        Some(_) | None => Ok(()),
    }
}

/// The ACL resource that protects a config resource, and the error code for a denial.
pub(super) fn acl_resource_of_config(kind: i8, name: &str) -> Option<(Resource<'_>, ErrorCode)> {
    match kind {
        configs::TOPIC => Some((Resource::Topic(name), ErrorCode::TopicAuthorizationFailed)),
        configs::GROUP => Some((Resource::Group(name), ErrorCode::GroupAuthorizationFailed)),
        configs::BROKER | configs::CLIENT_METRICS | BROKER_LOGGER => {
            Some((Resource::Cluster, ErrorCode::ClusterAuthorizationFailed))
        }
        _ => None,
    }
}

/// Checks the new value of one broker config. Does nothing for other resource types, whose configs
/// [`check_values`] checks together.
fn check_broker_config_change(
    view: &View<'_>,
    context: &Context,
    resource: &ConfigResource,
    key: &str,
    value: Option<&str>,
) -> Result<(), ApiError> {
    if resource.kind != configs::BROKER {
        return Ok(());
    }

    // With ELR, the controller and all brokers must use the same min.insync.replicas (KIP-966).
    if key == MIN_ISR && levels::elr_enabled(view.image) {
        if !resource.name.is_empty() {
            return Err(invalid_config(
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
            ));
        }
        if value.is_none() {
            return Err(invalid_config(
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
            ));
        }
    }

    // Brokers do not know kraftd's configs, so they forward them unchecked.
    if let Some(value) = value
        && key.starts_with(places::KRAFTD_CONFIG_PREFIX)
    {
        let level = if resource.name.is_empty() {
            Level::Cluster
        } else {
            Level::Node
        };
        check_kraftd_config(key, value, level)?;
    }

    // The value would have no effect, but the history would show that the audit was turned off.
    if key == AUDIT_RECORDS
        && view.settings.has_audit_records
        && value.is_some_and(|value| !is_true(value))
    {
        return Err(invalid_config(format!(
            "{AUDIT_RECORDS} cannot be turned off, because the static config of controller {} \
             turns it on.",
            view.settings.node_id
        )));
    }

    if key == CORDONED_LOG_DIRS {
        if !levels::metadata_version(view.image).cordoned_log_dirs() {
            return Err(invalid_config(
                "The cordoned.log.dirs configuration value cannot be set because it requires \
                 metadata.version >= 4.3-IV0",
            ));
        }
        let cordoned_before = view
            .image
            .config(resource)
            .and_then(|map| map.get(CORDONED_LOG_DIRS));
        // Brokers check the names of the directories before they forward a request.
        if !context.forwarded
            && !is_subset(
                value.unwrap_or_default(),
                cordoned_before.unwrap_or_default(),
            )
        {
            return Err(invalid_config(
                "When updating cordoned.log.dirs via controllers,  the new value must be a \
                 subset of the current configuration value.",
            ));
        }
    }
    Ok(())
}

/// Rejects a value of a `kraftd.*` config that would have no effect at `level`: as a cluster
/// default, or on one node.
fn check_kraftd_config(key: &str, value: &str, level: Level) -> Result<(), ApiError> {
    let definition = keys::find(key).filter(|definition| definition.mode != Mode::ReadOnly);
    let Some(definition) = definition else {
        return Err(invalid_config(format!(
            "{key} is not a dynamic config of kraftd."
        )));
    };

    // `kraftd.leadership` is the only cluster-wide config that may also be set for one node.
    let is_misplaced =
        level == Level::Node && definition.mode == Mode::ClusterWide && key != keys::LEADERSHIP;
    let reason = if is_misplaced {
        Some("it can only be set as a cluster-wide default".into())
    } else {
        why_ignored(key, value, level)
    };
    match reason {
        Some(reason) => Err(invalid_config(format!("{key} cannot be set: {reason}."))),
        None => Ok(()),
    }
}

/// Whether each entry of the comma-separated `list` is also in `superset`.
fn is_subset(list: &str, superset: &str) -> bool {
    let superset: BTreeSet<String> = split_list(superset).into_iter().collect();
    split_list(list)
        .iter()
        .all(|entry| superset.contains(entry))
}

/// Checks the resource's name, and all configs that it has after the change.
fn check_values(
    view: &View<'_>,
    resource: &ConfigResource,
    old_configs: Option<&ConfigMap>,
    new_configs: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let name = resource.name.as_str();

    match resource.kind {
        configs::TOPIC => {
            if name.is_empty() {
                return Err(invalid_request("Default topic resources are not allowed."));
            }
            topic_names::check(name)?;
            topic::validate(view.image, view.settings, old_configs, new_configs)
        }
        configs::BROKER if name.is_empty() => Ok(()),
        configs::BROKER => match name.parse::<i32>() {
            Ok(id) if id < 0 => Err(invalid_request("Invalid negative broker ID.")),
            Ok(_) => Ok(()),
            Err(_) => Err(invalid_request(
                "Unable to parse broker name as a base 10 number.",
            )),
        },
        configs::CLIENT_METRICS => client_metrics::validate(name, new_configs),
        _ => {
            if name.is_empty() {
                return Err(invalid_request("Default group resources are not allowed."));
            }
            if !new_configs.is_empty() && releases::has_only_kafka_3(view.image) {
                return Err(unknown_resource_type(resource.kind));
            }
            group::validate(view.image, view.settings, new_configs)
        }
    }
}

/// Rejects a topic or a node that does not exist. Groups and client metrics subscriptions can be
/// configured without existing first.
fn check_exists(view: &View<'_>, resource: &ConfigResource) -> Result<(), ApiError> {
    let name = resource.name.as_str();
    match resource.kind {
        configs::TOPIC if view.image.topic_by_name(name).is_none() => Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("The topic '{name}' does not exist."),
        )),
        configs::BROKER if !name.is_empty() => {
            let id = NodeId(name.parse().unwrap_or(-1));
            let is_known_node = view.image.broker(id).is_some()
                || view.image.controllers().contains_key(&id)
                || view.settings.static_voters.contains(&id)
                || view.settings.node_id == id;
            if is_known_node {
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
