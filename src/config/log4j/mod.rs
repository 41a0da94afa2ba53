//! Reads from the log4j config that a JVM would get: the levels of its loggers, and where the root
//! logger and the authorizer write which levels. Layouts, rolling policies and reloading are not
//! implemented.

mod formats;
mod outputs;
#[cfg(test)]
mod tests;
mod variables;

use std::path::{Path, PathBuf};

use kraftd_core::keys::loggers::{Level, Loggers};
use kraftd_core::types::quote;

use self::formats::Log4jConfig;
pub use self::outputs::{AuthorizerFile, Outputs, Unsupported};
use super::jvm::Options;
use super::{properties, yaml};

/// The system properties that name the config, in the order in which log4j 2 tries them.
const LOG4J_2_PROPERTIES: [&str; 3] = [
    "log4j2.configurationFile",
    "log4j.configurationFile",
    LOG4J_1_PROPERTY,
];
/// The system property that names the config for log4j 1, which Kafka 3.9 uses.
const LOG4J_1_PROPERTY: &str = "log4j.configuration";
/// The system property with which Kafka's scripts pass `LOG_DIR`. They always set it, so it does
/// not show that the operator wants files.
pub const LOG_DIR: &str = "kafka.logs.dir";

/// What kraftd takes from a log4j config.
#[derive(Debug)]
pub struct Logging {
    pub loggers: Loggers,
    pub outputs: Outputs,
}

/// A log4j config that kraftd cannot read.
#[derive(Debug, thiserror::Error)]
#[error("Cannot use the log4j config {}: {cause}", quote(&.path.to_string_lossy()))]
pub struct Error {
    path: PathBuf,
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("{0}")]
    Unreadable(properties::ReadError),
    #[error("{0}")]
    Properties(properties::Malformed),
    #[error("{0}")]
    Yaml(yaml::Error),
    #[error("kraftd reads properties, YAML and JSON, but not XML")]
    Xml,
    #[error("it configures no logger")]
    NoLoggers,
}

/// Reads the config that the options name, if any.
///
/// # Errors
/// The file cannot be read or understood.
pub fn read(options: &Options) -> Result<Option<Logging>, Error> {
    let Some(location) = config_location(options) else {
        return Ok(None);
    };
    let path = location.strip_prefix("file://");
    let path = path.or_else(|| location.strip_prefix("file:"));
    let path = Path::new(path.unwrap_or(location));

    let written = parse(path, options).map_err(|cause| Error {
        path: path.to_owned(),
        cause,
    })?;
    Ok(Some(Logging {
        loggers: written.loggers(),
        outputs: Outputs::of(&written, options),
    }))
}

/// The config that the JVM's log4j would read. After an upgrade of Kafka, the options often name
/// one for each version of log4j, and the class path decides.
fn config_location(options: &Options) -> Option<&str> {
    let named = |property| options.property(property).filter(|path| !path.is_empty());
    let class_path = options.class_path().unwrap_or_default();
    let has_log4j_1 = class_path.contains("reload4j") && !class_path.contains("log4j-core");

    let of_log4j_1 = if has_log4j_1 {
        named(LOG4J_1_PROPERTY)
    } else {
        None
    };
    of_log4j_1.or_else(|| LOG4J_2_PROPERTIES.into_iter().find_map(named))
}

fn parse(path: &Path, options: &Options) -> Result<Log4jConfig, Cause> {
    let text = properties::read_text(path).map_err(Cause::Unreadable)?;
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    let written = match extension.to_lowercase().as_str() {
        _ if text.trim_start().starts_with('<') => return Err(Cause::Xml),
        "yaml" | "yml" | "json" | "jsn" => {
            formats::parse_tree(&yaml::parse(&text).map_err(Cause::Yaml)?, options)
        }
        _ => {
            let pairs = properties::parse(&text).map_err(Cause::Properties)?;
            formats::parse_properties(pairs.into_iter().collect(), options)
        }
    };

    let has_root = written.root.level.is_some() || !written.root.appenders.is_empty();
    if !has_root && written.named.is_empty() {
        return Err(Cause::NoLoggers);
    }
    Ok(written)
}

impl Log4jConfig {
    fn loggers(&self) -> Loggers {
        let root = self.root.level.as_deref().and_then(level_named);
        let named = self.named.iter().filter_map(|(name, logger)| {
            Some((name.clone(), level_named(logger.level.as_deref()?)?))
        });
        Loggers::of_log4j(root.unwrap_or(Level::Info), &named.collect())
    }
}

fn level_named(name: &str) -> Option<Level> {
    match name.trim().to_uppercase().as_str() {
        "OFF" => Some(Level::Off),
        "ALL" => Some(Level::Trace),
        other => Level::settable(other),
    }
}
