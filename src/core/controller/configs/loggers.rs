//! IncrementalAlterConfigs for the loggers of this process. They are not metadata: each controller
//! handles its own, and a restart resets them.

use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;

use super::alter::BROKER_LOGGER;
use super::incremental::response;
use crate::controller::bounded_items;
use crate::controller::security::authorize::denied;
use crate::keys::loggers::{Change, Level, Loggers, ROOT};
use crate::types::{ApiError, ErrorCode, NodeId};

/// The result for the loggers in a request.
#[derive(Debug, Default)]
pub struct Altered {
    /// The changes, in order.
    pub changes: Vec<Change>,
    /// One response per resource.
    pub responses: Vec<AlterConfigsResourceResponse>,
}

/// Removes the loggers from a request and checks their changes, each resource as a whole. As in
/// Java, `allowed` must check CLUSTER_ACTION and not ALTER_CONFIGS.
///
/// # Errors
/// `POLICY_VIOLATION` when the request is too large.
pub fn take(
    loggers: &Loggers,
    own: NodeId,
    request: &mut IncrementalAlterConfigsRequest,
    allowed: impl Fn() -> bool,
) -> Result<Altered, ApiError> {
    let is_logger = |resource: &AlterConfigsResource| resource.resource_type == BROKER_LOGGER;
    let mut altered = Altered::default();
    if !request.resources.iter().any(is_logger) {
        return Ok(altered);
    }
    let named = request.resources.iter().filter(|it| is_logger(it));
    let keys: usize = named.map(|resource| resource.configs.len()).sum();
    bounded_items(request.resources.len() + keys)?;
    let (taken, others) = std::mem::take(&mut request.resources)
        .into_iter()
        .partition(is_logger);
    request.resources = others;
    for resource in taken {
        let name = resource.resource_name.as_str();
        let changes = if allowed() {
            check(loggers, own, name, &resource.configs)
        } else {
            Err(denied(ErrorCode::ClusterAuthorizationFailed))
        };
        let outcome = changes.map(|changes| {
            if !request.validate_only {
                altered.changes.extend(changes);
            }
        });
        let answer = response((BROKER_LOGGER, name), outcome);
        altered.responses.push(answer);
    }
    Ok(altered)
}

fn check(
    loggers: &Loggers,
    own: NodeId,
    name: &str,
    configs: &[AlterableConfig],
) -> Result<Vec<Change>, ApiError> {
    let node = name.parse::<i32>();
    let node = node
        .map_err(|_| request(format!("Node id must be an integer, but it is: {name}")))
        .map(NodeId)?;
    if node != own {
        let text = format!("Unexpected node id. Expected {own}, but received {node}");
        return Err(request(text));
    }
    configs
        .iter()
        .map(|config| change(loggers, config))
        .collect()
}

fn change(loggers: &Loggers, config: &AlterableConfig) -> Result<Change, ApiError> {
    let logger = config.name.as_str().to_owned();
    let not_for_loggers = |what: &str| {
        let text = format!("{what} is not allowed for the BROKER_LOGGER resource");
        Err(request(text))
    };
    let exists = || {
        if loggers.has(&logger) {
            return Ok(());
        }
        Err(invalid(format!(
            "Logger {logger} does not exist! kraftd's loggers are {}. The Java logger names that \
             are listed with them are accepted too.",
            Loggers::own_names()
        )))
    };
    let level = match config.config_operation {
        0 => {
            exists()?;
            Some(level(&logger, config.value.as_deref())?)
        }
        1 => {
            exists()?;
            if logger == ROOT {
                let text = "Removing the log level of the root logger is not allowed";
                return Err(request(text.to_owned()));
            }
            None
        }
        2 => return not_for_loggers("APPEND operation"),
        3 => return not_for_loggers("SUBTRACT operation"),
        other => return not_for_loggers(&format!("Unknown operation type {other}")),
    };
    Ok(Change { logger, level })
}

fn level(logger: &str, name: Option<&str>) -> Result<Level, ApiError> {
    let level = name.and_then(Level::settable);
    level.ok_or_else(|| {
        let name = name.unwrap_or("null");
        let names = Level::SETTABLE.map(Level::name).join(", ");
        invalid(format!(
            "Cannot set the log level of {logger} to {name} as it is not a supported log level. \
             Valid log levels are {names}"
        ))
    })
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, message)
}

fn request(message: String) -> ApiError {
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
            let result = take(&Loggers::default(), NodeId(1), &mut request, || true);
            result.err().map(|error| error.code)
        };
        let most = RECORDS_PER_OPERATION_MAX;
        assert_eq!(error_with(most - 1), None);
        assert_eq!(error_with(most), Some(ErrorCode::PolicyViolation));
    }
}
