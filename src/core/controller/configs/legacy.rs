//! AlterConfigs: replaces the whole configuration of a resource.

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
        let named = (resource.resource_type, resource.resource_name.as_str());
        (named, resource.configs.as_slice())
    });
    let change = |resource: &ConfigResource, altered: &[AlterableConfig]| {
        replace(view, context, resource, altered)
    };
    let alter::Altered {
        mut records,
        outcomes,
    } = alter::each(view, soft, context, resources, change)?;
    if request.validate_only {
        records.clear();
    }
    let outcomes = outcomes.into_iter();
    let responses = outcomes
        .map(|(named, outcome)| response(named, outcome))
        .collect();
    let reply = AlterConfigsResponse::default().with_responses(responses);
    Ok(Decision::atomic(records, Reply::AlterConfigs(reply)))
}

fn replace(
    view: &View<'_>,
    context: &Context,
    resource: &ConfigResource,
    altered: &[AlterableConfig],
) -> Result<Vec<VersionedRecord>, ApiError> {
    let mut wanted: IndexMap<&str, Option<&str>> = IndexMap::new();
    for config in altered {
        wanted.insert(config.name.as_str(), config.value.as_deref());
    }
    let wanted = as_hashed(wanted);
    let before = view.image.config(resource);
    let mut changes = Vec::new();
    for (key, value) in &wanted {
        let old = before.and_then(|map| map.get(key));
        if old != *value || resource.kind == configs::BROKER {
            changes.push(((*key).to_owned(), value.map(str::to_owned)));
        }
    }
    // The client has repeated what it could read. A broker does not show the keys that are apart.
    let known = match *resource == ConfigResource::all_brokers() && !context.forwarded {
        true => Vec::from_iter(places::defaults(view.image)),
        false => Vec::from_iter(before.into_iter().flat_map(|map| map.iter())),
    };
    // A broker masks kraftd's keys, so only the tool of Kafka 3 leaves one out on purpose.
    let keeps_own =
        resource.kind == configs::BROKER && context.forwarded && !has_kafka_3(view.image);
    let implicit: Vec<(String, Option<String>)> = known
        .into_iter()
        .filter(|(key, _)| !wanted.contains_key(key))
        .filter(|(key, _)| !(keeps_own && key.starts_with(places::PREFIX)))
        .map(|(key, _)| (key.to_owned(), None))
        .collect();
    alter::check(view, context, resource, false, &changes, &implicit)?;
    changes.extend(implicit);
    Ok(alter::records(view.image, resource, changes))
}

fn response(key: (i8, &str), result: Result<(), ApiError>) -> AlterConfigsResourceResponse {
    let (code, message) = match result {
        Ok(()) => (ErrorCode::None, None),
        Err(error) => (error.code, error.message),
    };
    AlterConfigsResourceResponse::default()
        .with_error_code(code.code())
        .with_error_message(message.map(StrBytes::from_string))
        .with_resource_type(key.0)
        .with_resource_name(StrBytes::from_string(key.1.to_owned()))
}
