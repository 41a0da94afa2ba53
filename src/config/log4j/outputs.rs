//! Where the root logger and the authorizer of a log4j config write, and which levels each output
//! takes.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use kraftd_core::controller::security::authorize::AUTHORIZER_LOGGER;
use kraftd_core::keys::loggers::Level;
use kraftd_core::types::quote;

use super::formats::{Appender, Log4jConfig, Logger};
use super::{LOG_DIR, level_named};
use crate::jvm::Options;

/// Where kraftd writes its log, and from which level on, according to a log4j config.
#[derive(Debug)]
pub struct Outputs {
    pub file: Option<PathBuf>,
    /// The most verbose level that the file takes.
    pub file_threshold: Level,
    /// The most verbose level that stderr takes. Stderr replaces log4j's console appender.
    pub stderr_threshold: Level,
    pub authorizer: Option<AuthorizerFile>,
    pub unsupported: Vec<Unsupported>,
}

/// The file of the logger `kafka.authorizer.logger`, if it is not that of the root logger.
#[derive(Debug, PartialEq, Eq)]
pub struct AuthorizerFile {
    pub path: PathBuf,
    /// The most verbose level that the file takes.
    pub threshold: Level,
    /// Whether the file of the root logger gets the authorizer's lines too.
    pub is_additive: bool,
}

/// A part of the config that changes the output of either logger, and that kraftd ignores.
#[derive(Debug, PartialEq, Eq)]
pub enum Unsupported {
    /// The appender of this name is a second file, or sends the lines elsewhere.
    Appender(String),
    Filter,
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Appender(name) => write!(
                f,
                "The log4j appender {} gets no lines: kraftd writes only to stderr, to one file \
                 of the root logger, and to one of the authorizer",
                quote(name)
            ),
            Self::Filter => f.write_str(
                "The log4j config has a filter that kraftd ignores: it applies only thresholds",
            ),
        }
    }
}

/// An appender that gets the events of a logger.
struct ReachedAppender<'a> {
    name: &'a str,
    appender: &'a Appender,
    /// The strictest threshold on the way to the appender.
    threshold: Level,
}

/// Those appenders of one logger that kraftd can stand in for.
#[derive(Default)]
struct Destinations {
    /// The file, and the most verbose level that it takes.
    file: Option<(PathBuf, Level)>,
    console_threshold: Option<Level>,
}

impl Outputs {
    pub(super) fn of(written: &Log4jConfig, options: &Options) -> Self {
        let mut unsupported = Vec::new();
        let mut destinations_of = |logger, default_name| {
            let log_dir = options.property(LOG_DIR).map(Path::new);
            let default_path = log_dir.map(|dir| dir.join(default_name));
            Destinations::of(logger, written, default_path.as_deref(), &mut unsupported)
        };

        let root = destinations_of(&written.root, "server.log");
        let (file, file_threshold) = root.file.unzip();

        let authorizer = written.named.get(AUTHORIZER_LOGGER).and_then(|logger| {
            let (path, threshold) = destinations_of(logger, "kafka-authorizer.log").file?;
            let additivity = logger.additivity.as_deref().unwrap_or_default();
            Some(AuthorizerFile {
                path,
                threshold,
                is_additive: !additivity.trim().eq_ignore_ascii_case("false"),
            })
        });

        Self {
            // If the authorizer logs to the root logger's file, it gets no writer of its own: two
            // writers would both roll that file.
            authorizer: authorizer.filter(|own| file.as_ref() != Some(&own.path)),
            file,
            file_threshold: file_threshold.unwrap_or(Level::Off),
            stderr_threshold: root
                .console_threshold
                .unwrap_or_else(|| threshold_of(written.filters.threshold.as_ref())),
            unsupported,
        }
    }
}

impl Destinations {
    /// Chooses among the appenders of `logger`, and adds what kraftd ignores to `unsupported`.
    fn of(
        logger: &Logger,
        written: &Log4jConfig,
        default_path: Option<&Path>,
        unsupported: &mut Vec<Unsupported>,
    ) -> Self {
        let mut ignore = |part| {
            if !unsupported.contains(&part) {
                unsupported.push(part);
            }
        };

        let mut reached = reached_appenders(logger, written);
        if written.filters.has_other || reached.iter().any(|found| found.appender.filters.has_other)
        {
            ignore(Unsupported::Filter);
        }

        // Of several files, such as server.log and error.log, take the one with the most lines.
        reached.retain(|found| found.appender.targets.is_empty());
        reached.sort_by_key(|found| std::cmp::Reverse(found.threshold));

        let mut chosen = Self::default();
        for found in reached {
            if is_console(found.appender) {
                chosen.console_threshold.get_or_insert(found.threshold);
            } else if chosen.file.is_none()
                && let Some(path) = path_of(found.appender, default_path)
            {
                chosen.file = Some((path, found.threshold));
            } else {
                ignore(Unsupported::Appender(found.name.to_owned()));
            }
        }
        chosen
    }
}

/// The appenders of `logger`, and those to which they pass events, in the config's order.
fn reached_appenders<'a>(logger: &'a Logger, written: &'a Log4jConfig) -> Vec<ReachedAppender<'a>> {
    let overall = threshold_of(written.filters.threshold.as_ref());
    let mut lists = vec![(&logger.appenders, overall)];
    let mut seen = BTreeSet::new();
    let mut reached = Vec::new();

    while let Some((references, outer_threshold)) = lists.pop() {
        for (name, level) in references {
            // Appenders can refer to each other in a circle.
            if let Some(appender) = written.appenders.get(name)
                && seen.insert(name)
            {
                let threshold = outer_threshold
                    .min(threshold_of(level.as_ref()))
                    .min(threshold_of(appender.filters.threshold.as_ref()));
                lists.push((&appender.targets, threshold));
                reached.push(ReachedAppender {
                    name,
                    appender,
                    threshold,
                });
            }
        }
    }
    reached
}

fn threshold_of(level: Option<&String>) -> Level {
    let level = level.and_then(|name| level_named(name));
    level.unwrap_or(Level::Trace)
}

fn is_console(appender: &Appender) -> bool {
    // Some images turn each appender into a console, and leave its other properties. Others name
    // stdout as the file.
    let file = appender.file.as_deref().unwrap_or_default();
    appender.kind.to_lowercase().contains("console")
        || file.starts_with("/dev/")
        || file.starts_with("/proc/")
}

/// The path of a file appender.
fn path_of(appender: &Appender, default_path: Option<&Path>) -> Option<PathBuf> {
    if !appender.kind.to_lowercase().contains("file") {
        return None;
    }
    match &appender.file {
        Some(file) if !file.is_empty() && !file.contains("${") => Some(PathBuf::from(file)),
        // The appender has only a pattern for its names, or a variable that kraftd cannot look up.
        _ => default_path.map(Path::to_owned),
    }
}
