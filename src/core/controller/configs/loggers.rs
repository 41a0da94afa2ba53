//! IncrementalAlterConfigs for the loggers of this process. Log levels are not metadata: each
//! controller changes only its local loggers, and a restart resets them.

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;

use super::alter::BROKER_LOGGER;
use super::incremental::response;
use crate::controller::security::authorize::authorization_error;
use crate::controller::{check_batch_item_limit, invalid_config, invalid_request};
use crate::keys::loggers::{Change, Level, Loggers, ROOT};
use crate::types::{ApiError, ErrorCode, NodeId};

/// The result of the BROKER_LOGGER resources of a request.
#[derive(Debug, Default)]
pub struct AlteredLoggers {
    /// The changes of log levels to apply, in the order of the request.
    pub changes: Vec<Change>,
    /// One response per resource.
    pub responses: Vec<AlterConfigsResourceResponse>,
}

/// Removes the BROKER_LOGGER resources from a request and validates their changes. Each resource
/// succeeds or fails as a whole. As in the Java controller, `is_allowed` must check CLUSTER_ACTION,
/// not ALTER_CONFIGS.
///
/// # Errors
/// `POLICY_VIOLATION` when the request is too large.
pub fn take_logger_changes(
    loggers: &Loggers,
    local_id: NodeId,
    request: &mut IncrementalAlterConfigsRequest,
    is_allowed: impl Fn() -> bool,
) -> Result<AlteredLoggers, ApiError> {
    let is_logger = |resource: &AlterConfigsResource| resource.resource_type == BROKER_LOGGER;
    let mut altered_loggers = AlteredLoggers::default();
    if !request.resources.iter().any(is_logger) {
        return Ok(altered_loggers);
    }

    let logger_resources = request
        .resources
        .iter()
        .filter(|resource| is_logger(resource));
    let config_count: usize = logger_resources
        .map(|resource| resource.configs.len())
        .sum();
    check_batch_item_limit(request.resources.len() + config_count)?;

    // The other resources stay in the request, for the active controller.
    let (logger_resources, other_resources) = std::mem::take(&mut request.resources)
        .into_iter()
        .partition(is_logger);
    request.resources = other_resources;

    for resource in logger_resources {
        let name = resource.resource_name.as_str();
        let changes = if is_allowed() {
            check_resource(loggers, local_id, name, &resource.configs)
        } else {
            Err(authorization_error(ErrorCode::ClusterAuthorizationFailed))
        };
        let outcome = match changes {
            Ok(changes) => {
                if !request.validate_only {
                    altered_loggers.changes.extend(changes);
                }
                Ok(())
            }
            Err(error) => Err(error),
        };
        altered_loggers
            .responses
            .push(response((BROKER_LOGGER, name), outcome));
    }
    Ok(altered_loggers)
}

/// Checks the changes of one logger resource, whose name must be the id of this node.
fn check_resource(
    loggers: &Loggers,
    local_id: NodeId,
    name: &str,
    configs: &[AlterableConfig],
) -> Result<Vec<Change>, ApiError> {
    let requested_id = name.parse::<i32>();
    let requested_id = requested_id
        .map_err(|_| invalid_request(format!("Node id must be an integer, but it is: {name}")))
        .map(NodeId)?;
    if requested_id != local_id {
        let message =
            format!("Unexpected node id. Expected {local_id}, but received {requested_id}");
        return Err(invalid_request(message));
    }

    configs
        .iter()
        .map(|config| parse_change(loggers, config))
        .collect()
}

fn parse_change(loggers: &Loggers, config: &AlterableConfig) -> Result<Change, ApiError> {
    let logger = config.name.as_str().to_owned();
    let reject_operation = |operation_text: &str| {
        let message = format!("{operation_text} is not allowed for the BROKER_LOGGER resource");
        Err(invalid_request(message))
    };
    let check_exists = || {
        if loggers.has(&logger) {
            return Ok(());
        }
        Err(invalid_config(format!(
            "Logger {logger} does not exist! kraftd's loggers are {}. The Java logger names that \
             are listed with them are accepted too.",
            Loggers::own_names()
        )))
    };

    // The operation codes are SET (0), DELETE (1), APPEND (2) and SUBTRACT (3).
    let level = match config.config_operation {
        0 => {
            check_exists()?;
            Some(parse_level(&logger, config.value.as_deref())?)
        }
        1 => {
            check_exists()?;
            if logger == ROOT {
                let message = "Removing the log level of the root logger is not allowed";
                return Err(invalid_request(message));
            }
            None
        }
        2 => return reject_operation("APPEND operation"),
        3 => return reject_operation("SUBTRACT operation"),
        other => return reject_operation(&format!("Unknown operation type {other}")),
    };
    Ok(Change { logger, level })
}

fn parse_level(logger: &str, level_name: Option<&str>) -> Result<Level, ApiError> {
    let level = level_name.and_then(Level::settable);
    level.ok_or_else(|| {
        let level_name = level_name.unwrap_or("null");
        let valid_names = Level::SETTABLE.map(Level::name).join(", ");
        invalid_config(format!(
            "Cannot set the log level of {logger} to {level_name} as it is not a supported log \
             level. Valid log levels are {valid_names}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{RECORDS_PER_OPERATION_MAX, text};

    #[test]
    fn resources_and_loggers_count_towards_the_limit() {
        let error_with = |keys| {
            let resource = AlterConfigsResource::default()
                .with_resource_type(BROKER_LOGGER)
                .with_resource_name(text("1"))
                .with_configs(vec![AlterableConfig::default(); keys]);
            let mut request =
                IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            let result = take_logger_changes(&Loggers::default(), NodeId(1), &mut request, || true);
            result.err().map(|error| error.code)
        };
        let most = RECORDS_PER_OPERATION_MAX;
        assert_eq!(error_with(most - 1), None);
        assert_eq!(error_with(most), Some(ErrorCode::PolicyViolation));
    }
}
