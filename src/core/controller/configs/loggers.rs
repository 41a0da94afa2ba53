//! IncrementalAlterConfigs for the loggers of this process. They are not metadata: each controller
//! handles its own, and a restart resets them.

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;

use super::alter::BROKER_LOGGER;
use super::incremental::response;
use crate::controller::check_batch_item_limit;
use crate::controller::security::authorize::denied;
use crate::keys::loggers::{Change, Level, Loggers, ROOT};
use crate::types::{ApiError, ErrorCode, NodeId};

/// The result for the loggers in a request.
#[derive(Debug, Default)]
pub struct AlteredLoggers {
    /// The changes of log levels to apply, in the order of the request.
    pub changes: Vec<Change>,
    /// One response per resource.
    pub responses: Vec<AlterConfigsResourceResponse>,
}

/// Removes the logger resources from a request and checks their changes, each resource as a whole.
/// `is_allowed` must check CLUSTER_ACTION and not ALTER_CONFIGS, as the Java controller does.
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
    let mut altered = AlteredLoggers::default();
    if !request.resources.iter().any(is_logger) {
        return Ok(altered);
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
    let (logger_resources, others) = std::mem::take(&mut request.resources)
        .into_iter()
        .partition(is_logger);
    request.resources = others;

    for resource in logger_resources {
        let name = resource.resource_name.as_str();
        let changes = if is_allowed() {
            check_resource(loggers, local_id, name, &resource.configs)
        } else {
            Err(denied(ErrorCode::ClusterAuthorizationFailed))
        };
        let outcome = match changes {
            Ok(changes) => {
                if !request.validate_only {
                    altered.changes.extend(changes);
                }
                Ok(())
            }
            Err(error) => Err(error),
        };
        altered
            .responses
            .push(response((BROKER_LOGGER, name), outcome));
    }
    Ok(altered)
}

/// Checks the changes of one logger resource, whose name must be the id of this node.
fn check_resource(
    loggers: &Loggers,
    local_id: NodeId,
    name: &str,
    configs: &[AlterableConfig],
) -> Result<Vec<Change>, ApiError> {
    let node = name.parse::<i32>();
    let node = node
        .map_err(|_| invalid_request(format!("Node id must be an integer, but it is: {name}")))
        .map(NodeId)?;
    if node != local_id {
        let text = format!("Unexpected node id. Expected {local_id}, but received {node}");
        return Err(invalid_request(text));
    }

    configs
        .iter()
        .map(|config| parse_change(loggers, config))
        .collect()
}

fn parse_change(loggers: &Loggers, config: &AlterableConfig) -> Result<Change, ApiError> {
    let logger = config.name.as_str().to_owned();
    let not_for_loggers = |what: &str| {
        let text = format!("{what} is not allowed for the BROKER_LOGGER resource");
        Err(invalid_request(text))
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
                let text = "Removing the log level of the root logger is not allowed";
                return Err(invalid_request(text.to_owned()));
            }
            None
        }
        2 => return not_for_loggers("APPEND operation"),
        3 => return not_for_loggers("SUBTRACT operation"),
        other => return not_for_loggers(&format!("Unknown operation type {other}")),
    };
    Ok(Change { logger, level })
}

fn parse_level(logger: &str, name: Option<&str>) -> Result<Level, ApiError> {
    let level = name.and_then(Level::settable);
    level.ok_or_else(|| {
        let name = name.unwrap_or("null");
        let names = Level::SETTABLE.map(Level::name).join(", ");
        invalid_config(format!(
            "Cannot set the log level of {logger} to {name} as it is not a supported log level. \
             Valid log levels are {names}"
        ))
    })
}

fn invalid_config(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}

fn invalid_request(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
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
