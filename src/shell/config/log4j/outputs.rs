//! Where the root logger of a log4j config writes, and which levels each output takes.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use kraftd_core::keys::loggers::Level;
use kraftd_core::types::quote;

use super::formats::{Appender, Written};
use super::{LOG_DIR, level_named};
use crate::config::jvm::Options;

/// The file of an appender whose own name is unknown, in [`LOG_DIR`].
const DEFAULT_NAME: &str = "server.log";

/// kraftd's two outputs.
#[derive(Debug)]
pub struct Outputs {
    pub file: Option<PathBuf>,
    /// The most verbose level that the file takes.
    pub file_threshold: Level,
    /// The most verbose level that stderr takes. Stderr replaces log4j's console appender.
    pub stderr_threshold: Level,
    pub unsupported: Vec<Unsupported>,
}

/// A part of the config that changes the root logger's output, and that kraftd ignores.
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
                "The log4j appender {} gets no lines: kraftd writes only to stderr and to one file",
                quote(name)
            ),
            Self::Filter => f.write_str(
                "The log4j config has a filter that kraftd ignores: it applies only thresholds",
            ),
        }
    }
}

/// An appender that gets the events of the root logger.
struct Reached<'a> {
    name: &'a str,
    appender: &'a Appender,
    /// The strictest threshold on the way to the appender.
    threshold: Level,
}

impl Outputs {
    pub(super) fn of(written: &Written, options: &Options) -> Self {
        let mut reached = reached_appenders(written);
        let has_other_filter = written.filters.has_other
            || reached.iter().any(|found| found.appender.filters.has_other);

        // Of several files, such as server.log and error.log, take the one with the most lines.
        reached.retain(|found| found.appender.targets.is_empty());
        reached.sort_by_key(|found| std::cmp::Reverse(found.threshold));

        let mut file = None;
        let mut console_threshold = None;
        let mut unsupported = Vec::from_iter(has_other_filter.then_some(Unsupported::Filter));
        for found in reached {
            if is_console(found.appender) {
                console_threshold.get_or_insert(found.threshold);
            } else if file.is_none()
                && let Some(path) = path_of(found.appender, options)
            {
                file = Some((path, found.threshold));
            } else {
                unsupported.push(Unsupported::Appender(found.name.to_owned()));
            }
        }

        let (file, file_threshold) = file.unzip();
        Self {
            file,
            file_threshold: file_threshold.unwrap_or(Level::Off),
            stderr_threshold: console_threshold
                .unwrap_or_else(|| threshold_of(written.filters.threshold.as_ref())),
            unsupported,
        }
    }
}

/// The appenders of the root logger, and those to which they pass events, in the config's order.
fn reached_appenders(written: &Written) -> Vec<Reached<'_>> {
    let overall = threshold_of(written.filters.threshold.as_ref());
    let mut lists = vec![(&written.root.appenders, overall)];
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
                reached.push(Reached {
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
fn path_of(appender: &Appender, options: &Options) -> Option<PathBuf> {
    if !appender.kind.to_lowercase().contains("file") {
        return None;
    }
    match &appender.file {
        Some(file) if !file.is_empty() && !file.contains("${") => Some(PathBuf::from(file)),
        // The appender has only a pattern for its names, or a variable that kraftd cannot look up.
        _ => Some(Path::new(options.property(LOG_DIR)?).join(DEFAULT_NAME)),
    }
}
