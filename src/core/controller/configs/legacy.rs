//! AlterConfigs, which replaces all configs of a resource.

use indexmap::IndexMap;
use kafka_protocol::messages::alter_configs_request::AlterableConfig;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::releases::has_kafka_3;
use super::{alter, places};
use crate::controller::{Context, Decision, Reply, SoftState, View, error_fields, text};
use crate::image::{ConfigResource, configs};
use crate::records::VersionedRecord;
use crate::types::ApiError;
use crate::types::java_order::as_hashed;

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
    let build_records = |resource: &ConfigResource, configs: &[AlterableConfig]| {
        replace_configs(view, context, resource, configs)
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
    // Use the iteration order of a Java HashMap, so that the same error is reported first as by the
    // Java controller.
    let mut requested_configs: IndexMap<&str, Option<&str>> = IndexMap::new();
    for config in configs {
        requested_configs.insert(config.name.as_str(), config.value.as_deref());
    }
    let requested_configs = as_hashed(requested_configs);

    // A broker config gets a record even if its value is unchanged, because that record makes the
    // broker reload its keystores.
    let old_configs = view.image.config(resource);
    let mut changes = Vec::new();
    for (key, value) in &requested_configs {
        let old_value = old_configs.and_then(|map| map.get(key));
        if old_value != *value || resource.kind == configs::BROKER {
            changes.push(((*key).to_owned(), value.map(str::to_owned)));
        }
    }

    // The request deletes only omitted configs that its client could have read. Some cluster
    // defaults are stored under a placeholder broker id, and only a controller shows them as
    // defaults. So a request that a broker has forwarded does not delete those.
    let visible_configs = if *resource == ConfigResource::all_brokers() && !context.forwarded {
        Vec::from_iter(places::cluster_defaults(view.image))
    } else {
        Vec::from_iter(old_configs.into_iter().flat_map(|map| map.iter()))
    };

    // A broker masks the values of `kraftd.*` configs, so its client cannot send them back.
    // Therefore keep them if a forwarded request omits them. The exception is a cluster with Kafka
    // 3 brokers: `kafka-configs.sh` of Kafka 3 deletes a config by omitting it.
    let keeps_kraftd_configs =
        resource.kind == configs::BROKER && context.forwarded && !has_kafka_3(view.image);
    let implicit_deletions: Vec<(String, Option<String>)> = visible_configs
        .into_iter()
        .filter(|(key, _)| !requested_configs.contains_key(key))
        .filter(|(key, _)| !(keeps_kraftd_configs && key.starts_with(places::KRAFTD_CONFIG_PREFIX)))
        .map(|(key, _)| (key.to_owned(), None))
        .collect();

    alter::check_resource_changes(
        view,
        context,
        resource,
        false,
        &changes,
        &implicit_deletions,
    )?;
    changes.extend(implicit_deletions);
    Ok(alter::config_records(view.image, resource, changes))
}

fn response(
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
