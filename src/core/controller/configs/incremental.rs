//! IncrementalAlterConfigs (KIP-339): sets, deletes, appends to or subtracts from single configs.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::{alter, places};
use crate::controller::{
    Context, Decision, Reply, SoftState, View, error_fields, invalid_config, invalid_request, text,
};
use crate::image::{ConfigResource, configs};
use crate::keys::{self as keys, Kind};
use crate::records::VersionedRecord;
use crate::types::ApiError;
use crate::types::java_order::as_hashed;

/// The change of one config.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Operation {
    /// Replaces the value. A null value deletes the config, as in the Java controller.
    Set(Option<String>),
    /// Deletes the value.
    Delete,
    /// Adds these comma-separated items to a list config, unless it already has them.
    Append(String),
    /// Removes these comma-separated items from a list config.
    Subtract(String),
}

/// The operations on one resource, by config name.
type Operations = IndexMap<String, Operation>;

/// Handles IncrementalAlterConfigs v0 and v1: each resource succeeds or fails as a whole.
/// [`super::loggers`] has already taken the loggers out of the request.
///
/// # Errors
/// `POLICY_VIOLATION` when the request is too large.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &SoftState,
    context: &Context,
    request: &IncrementalAlterConfigsRequest,
) -> Result<Decision, ApiError> {
    let resources = request.resources.iter().map(|resource| {
        let resource_key = (resource.resource_type, resource.resource_name.as_str());
        (resource_key, resource.configs.as_slice())
    });
    let build_records = |resource: &ConfigResource, configs: &[AlterableConfig]| {
        let operations = parse_operations(configs)?;
        alter_resource(view, context, resource, &operations)
    };
    let (mut records, outcomes) =
        alter::alter_each_resource(view, soft, context, resources, build_records)?;

    if request.validate_only {
        records.clear();
    }

    let outcomes = outcomes.into_iter();
    let responses = outcomes
        .map(|(resource_key, outcome)| response(resource_key, outcome))
        .collect();
    let reply = IncrementalAlterConfigsResponse::default().with_responses(responses);
    Ok(Decision::atomic(
        records,
        Reply::IncrementalAlterConfigs(reply),
    ))
}

/// Validates the operations on one resource, and builds their records.
fn alter_resource(
    view: &View<'_>,
    context: &Context,
    resource: &ConfigResource,
    operations: &Operations,
) -> Result<Vec<VersionedRecord>, ApiError> {
    let old_configs = view.image.config(resource);

    let mut changes = Vec::new();
    for (key, operation) in operations {
        let old_value = if *resource == ConfigResource::all_brokers() {
            places::cluster_default(view.image, key)
        } else {
            old_configs.and_then(|map| map.get(key))
        };
        let new_value = value_after(resource.kind, key, old_value, operation)?;

        // A broker config gets a record even if its value is unchanged, because that record makes
        // the broker reload its keystores.
        if old_value != new_value.as_deref() || resource.kind == configs::BROKER {
            changes.push((key.clone(), new_value));
        }
    }

    alter::check_resource_changes(view, context, resource, false, &changes, &[])?;
    Ok(alter::config_records(view.image, resource, changes))
}

/// The value of a config after one operation. `None` means that it is deleted.
fn value_after(
    kind: i8,
    key: &str,
    old_value: Option<&str>,
    operation: &Operation,
) -> Result<Option<String>, ApiError> {
    let (operation_name, items) = match operation {
        Operation::Set(value) => return Ok(value.clone()),
        Operation::Delete => return Ok(None),
        Operation::Append(items) => ("APPEND", items),
        Operation::Subtract(items) => ("SUBTRACT", items),
    };

    // The Java controller knows the types only of topic and broker configs, and so rejects list
    // operations on others.
    let definition = match kind {
        configs::TOPIC => keys::find_in(kind, key),
        configs::BROKER => keys::find(key),
        _ => None,
    };
    let Some(definition) = definition.filter(|definition| definition.kind == Kind::List) else {
        return Err(invalid_config(format!(
            "Can't {operation_name} to key {key} because its type is not LIST."
        )));
    };
    alter::check_length(items)?;

    let current_list = old_value.or(definition.default).unwrap_or_default();
    let mut list_items: Vec<&str> = current_list
        .split(',')
        .filter(|part| !part.is_empty())
        .collect();
    if matches!(operation, Operation::Append(_)) {
        let mut present_items: BTreeSet<&str> = list_items.iter().copied().collect();
        list_items.extend(java_split(items).filter(|item| present_items.insert(item)));
    } else {
        // Each item of the request removes only the first equal item of the list.
        let mut removals_left: BTreeMap<&str, usize> = BTreeMap::new();
        for item in java_split(items) {
            *removals_left.entry(item).or_default() += 1;
        }
        list_items.retain(|part| match removals_left.get_mut(part) {
            Some(count) if *count > 0 => {
                *count -= 1;
                false
            }
            _ => true,
        });
    }
    Ok(Some(list_items.join(",")))
}

/// Like Java's `split(",")`: without empty parts at the end, but one empty part for an empty text.
fn java_split(text: &str) -> impl Iterator<Item = &str> {
    let trimmed_text = if text.is_empty() {
        text
    } else {
        text.trim_end_matches(',')
    };
    let has_only_commas = trimmed_text.is_empty() && !text.is_empty();
    trimmed_text.split(',').skip(usize::from(has_only_commas))
}

/// The last operation on each config in the request. The result is in the iteration order of a Java
/// `HashMap`, so that the same error is reported first as by the Java controller.
fn parse_operations(configs: &[AlterableConfig]) -> Result<Operations, ApiError> {
    let mut operations = Operations::with_capacity(configs.len());
    for config in configs {
        let key = config.name.as_str().to_owned();
        let value = config.value.as_ref().map(|value| value.as_str().to_owned());
        // Reject a null value for APPEND and SUBTRACT. The Java controller throws a
        // NullPointerException for it and loses its leadership.
        let null_value_error = || invalid_request(format!("Null value not supported for : {key}"));

        let operation = match config.config_operation {
            0 => Operation::Set(value),
            1 => Operation::Delete,
            2 => Operation::Append(value.ok_or_else(null_value_error)?),
            3 => Operation::Subtract(value.ok_or_else(null_value_error)?),
            other => {
                let message = format!("Unknown configuration operation {other} for key {key}.");
                return Err(invalid_request(message));
            }
        };
        operations.insert(key, operation);
    }
    Ok(as_hashed(operations))
}

/// The response for one resource.
pub(super) fn response(
    (kind, name): alter::ResourceKey<'_>,
    result: Result<(), ApiError>,
) -> AlterConfigsResourceResponse {
    let (code, message) = error_fields(result.err());
    AlterConfigsResourceResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_resource_type(kind)
        .with_resource_name(text(name))
}
