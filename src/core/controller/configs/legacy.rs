//! AlterConfigs, which replaces all configs of a resource.

use indexmap::IndexMap;
use kafka_protocol::messages::alter_configs_request::AlterableConfig;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use super::releases::has_kafka_3;
use super::{alter, places};
use crate::controller::{Context, Decision, Reply, SoftState, View};
use crate::image::{ConfigResource, configs};
use crate::records::VersionedRecord;
use crate::types::java_order::as_hashed;
use crate::types::{ApiError, ErrorCode};

/// Handles AlterConfigs v0 to v2: each resource succeeds or fails as a whole.
///
/// # Errors
/// `POLICY_VIOLATION` when the request is too large.
pub(in crate::controller) fn decide(
    view: &View<'_>,
    soft: &SoftState,
    context: &Context,
    request: &AlterConfigsRequest,
) -> Result<Decision, ApiError> {
    let resources = request.resources.iter().map(|resource| {
        let resource_key = (resource.resource_type, resource.resource_name.as_str());
        (resource_key, resource.configs.as_slice())
    });
    let change = |resource: &ConfigResource, configs: &[AlterableConfig]| {
        replace_configs(view, context, resource, configs)
    };
    let alter::AlterResults {
        mut records,
        outcomes,
    } = alter::alter_each_resource(view, soft, context, resources, change)?;

    if request.validate_only {
        records.clear();
    }

    let outcomes = outcomes.into_iter();
    let responses = outcomes
        .map(|(resource_key, outcome)| response(resource_key, outcome))
        .collect();
    let reply = AlterConfigsResponse::default().with_responses(responses);
    Ok(Decision::atomic(records, Reply::AlterConfigs(reply)))
}

/// Builds the records that give the resource exactly the configs of the request.
fn replace_configs(
    view: &View<'_>,
    context: &Context,
    resource: &ConfigResource,
    configs: &[AlterableConfig],
) -> Result<Vec<VersionedRecord>, ApiError> {
    // The order of a Java HashMap decides which of several errors is reported.
    let mut requested: IndexMap<&str, Option<&str>> = IndexMap::new();
    for config in configs {
        requested.insert(config.name.as_str(), config.value.as_deref());
    }
    let requested = as_hashed(requested);

    // A broker reloads its keystores when their configs are written, so it also gets unchanged
    // values.
    let before = view.image.config(resource);
    let mut changes = Vec::new();
    for (key, value) in &requested {
        let old = before.and_then(|map| map.get(key));
        if old != *value || resource.kind == configs::BROKER {
            changes.push(((*key).to_owned(), value.map(str::to_owned)));
        }
    }

    // The request replaces the configs that its client could read. Only a controller shows those
    // under the placeholder broker, so a forwarded request does not delete them.
    let visible = if *resource == ConfigResource::all_brokers() && !context.forwarded {
        Vec::from_iter(places::defaults(view.image))
    } else {
        Vec::from_iter(before.into_iter().flat_map(|map| map.iter()))
    };

    // A broker masks the values of kraftd's configs, so a client cannot repeat them. Only the tool
    // of Kafka 3 omits one in order to delete it.
    let keeps_kraftd_configs =
        resource.kind == configs::BROKER && context.forwarded && !has_kafka_3(view.image);
    let implicit_deletions: Vec<(String, Option<String>)> = visible
        .into_iter()
        .filter(|(key, _)| !requested.contains_key(key))
        .filter(|(key, _)| !(keeps_kraftd_configs && key.starts_with(places::PREFIX)))
        .map(|(key, _)| (key.to_owned(), None))
        .collect();

    alter::check(
        view,
        context,
        resource,
        false,
        &changes,
        &implicit_deletions,
    )?;
    changes.extend(implicit_deletions);
    Ok(alter::records(view.image, resource, changes))
}

fn response(
    (kind, name): alter::ResourceKey<'_>,
    result: Result<(), ApiError>,
) -> AlterConfigsResourceResponse {
    let (code, message) = match result {
        Ok(()) => (ErrorCode::None, None),
        Err(error) => (error.code, error.message),
    };
    AlterConfigsResourceResponse::default()
        .with_error_code(code.code())
        .with_error_message(message.map(StrBytes::from_string))
        .with_resource_type(kind)
        .with_resource_name(StrBytes::from_string(name.to_owned()))
}
