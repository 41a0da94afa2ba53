//! Reads two things from the log4j config that a JVM would get: the levels of its loggers, and
//! whether it logs to files. Layouts, filters, rolling policies and reloading are not implemented.

mod formats;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Path, PathBuf};

use kraftd_core::keys::loggers::{Level, Loggers};
use kraftd_core::types::quote;

use self::formats::Written;
use super::jvm::Options;
use super::{properties, yaml};

/// The system properties that name the config. With the first, log4j 2 also reads the format of
/// log4j 1, and ignores the others.
pub const PROPERTIES: [&str; 3] = [
    "log4j.configuration",
    "log4j2.configurationFile",
    "log4j.configurationFile",
];
/// The system property with which Kafka's scripts pass `LOG_DIR`. They always set it, so it does
/// not show that the operator wants files.
pub const LOG_DIR: &str = "kafka.logs.dir";

/// The most expansions in one text. Properties can refer to each other, also in a circle.
const EXPANSIONS_MAX: usize = 32;
const EXPANDED_BYTES_MAX: usize = 8_192;

/// What kraftd takes from a log4j config.
#[derive(Debug)]
pub struct Logging {
    pub loggers: Loggers,
    /// Where the root logger writes its file, if it has one.
    pub directory: Option<PathBuf>,
}

/// A log4j config that kraftd cannot read.
#[derive(Debug)]
pub struct Error {
    path: PathBuf,
    cause: Cause,
}

#[derive(Debug)]
enum Cause {
    Unreadable(properties::ReadError),
    Properties(properties::Malformed),
    Yaml(yaml::Error),
    Xml,
    NoLoggers,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = quote(&self.path.to_string_lossy());
        write!(f, "Cannot use the log4j config {path}: ")?;
        match &self.cause {
            Cause::Unreadable(error) => error.fmt(f),
            Cause::Properties(error) => error.fmt(f),
            Cause::Yaml(error) => error.fmt(f),
            Cause::Xml => f.write_str("kraftd reads properties, YAML and JSON, but not XML"),
            Cause::NoLoggers => f.write_str("it configures no logger"),
        }
    }
}

impl std::error::Error for Error {}

/// Reads the config that the options name, if any.
///
/// # Errors
/// The file cannot be read or understood.
pub fn read(options: &Options) -> Result<Option<Logging>, Error> {
    let named = PROPERTIES.iter().find_map(|name| options.property(name));
    let Some(location) = named.filter(|location| !location.is_empty()) else {
        return Ok(None);
    };
    let path = location.strip_prefix("file://");
    let path = path.or_else(|| location.strip_prefix("file:"));
    let path = Path::new(path.unwrap_or(location));

    let written = parse(path).map_err(|cause| Error {
        path: path.to_owned(),
        cause,
    })?;
    Ok(Some(Logging {
        loggers: written.loggers(options),
        directory: written.directory(options),
    }))
}

fn parse(path: &Path) -> Result<Written, Cause> {
    let text = properties::read_text(path).map_err(Cause::Unreadable)?;
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    let written = match extension.to_lowercase().as_str() {
        _ if text.trim_start().starts_with('<') => return Err(Cause::Xml),
        "yaml" | "yml" | "json" | "jsn" => formats::tree(&yaml::parse(&text).map_err(Cause::Yaml)?),
        _ => {
            let pairs = properties::parse(text.as_bytes(), properties::Charset::Utf8);
            formats::properties(pairs.map_err(Cause::Properties)?.into_iter().collect())
        }
    };

    let has_root = written.root.level.is_some() || !written.root.appenders.is_empty();
    if !has_root && written.levels.is_empty() {
        return Err(Cause::NoLoggers);
    }
    Ok(written)
}

impl Written {
    fn loggers(&self, options: &Options) -> Loggers {
        let level = |text: &String| level_named(&self.expand(text, options)?);
        let root = self.root.level.as_ref().and_then(level);
        let named = self.levels.iter();
        let named = named.filter_map(|(name, text)| Some((name.clone(), level(text)?)));
        Loggers::of_log4j(root.unwrap_or(Level::Info), &named.collect())
    }

    fn directory(&self, options: &Options) -> Option<PathBuf> {
        let appender = |name: &String| self.appenders.get(&self.expand(name, options)?);
        let direct = self.root.appenders.iter().filter_map(appender);
        let indirect = direct.clone().flat_map(|first| &first.targets);
        let mut appenders = direct.chain(indirect.filter_map(appender));

        appenders.find_map(|appender| {
            // Some images turn each appender into a console, and leave its other properties.
            if !appender.kind.to_lowercase().contains("file") {
                return None;
            }
            let file = appender.file.as_ref();
            let Some(file) = file.and_then(|file| self.expand(file, options)) else {
                return options.property(LOG_DIR).map(PathBuf::from);
            };
            if file.starts_with("/dev/") || file.starts_with("/proc/") {
                return None;
            }
            Some(Path::new(&file).parent()?.to_owned())
        })
    }

    /// Replaces each `${...}`, the innermost first. `None` if one has no value.
    fn expand(&self, text: &str, options: &Options) -> Option<String> {
        let mut text = text.trim().to_owned();
        for _ in 0..EXPANSIONS_MAX {
            let Some(start) = text.rfind("${") else {
                return Some(text);
            };
            let (variable, rest) = text[start + 2..].split_once('}')?;
            let value = self.value_of(variable, options)?;
            text = format!("{}{value}{rest}", &text[..start]);
            if text.len() > EXPANDED_BYTES_MAX {
                return None;
            }
        }
        None
    }

    /// The value of `NAME`, `sys:NAME` or `env:NAME`, each with an optional `:-DEFAULT`.
    fn value_of(&self, variable: &str, options: &Options) -> Option<String> {
        let (name, default) = match variable.split_once(":-") {
            Some((name, default)) => (name, Some(default.to_owned())),
            None => (variable, None),
        };
        let (lookup, name) = name.split_once(':').unwrap_or(("sys", name));
        let outside = match lookup {
            "sys" => options.system_property(name),
            "env" => std::env::var(name).ok(),
            _ => None,
        };
        outside
            .or_else(|| self.variables.get(name).cloned())
            .or(default)
    }
}

fn level_named(name: &str) -> Option<Level> {
    match name.trim().to_uppercase().as_str() {
        "OFF" => Some(Level::Off),
        "ALL" => Some(Level::Trace),
        other => Level::settable(other),
    }
}
