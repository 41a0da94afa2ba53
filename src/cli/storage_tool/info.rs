//! `kraftd info`: the state of the log directories.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use kraftd_config::Config;
use kraftd_core::types::ids::base64url;
use kraftd_storage::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};

use super::{ConfigArg, report};

/// Prints the directories, their metadata and the problems found.
pub(crate) fn info(args: &ConfigArg) -> anyhow::Result<ExitCode> {
    let found = LogDirsReport::of(&args.load(&[])?);

    let mut text = format_section("Found log director", ["y:", "ies:"], &found.directories);
    if let Some(meta) = &found.first {
        text += &format!("Found metadata: {}\n\n", describe(meta));
    }
    text += &format_section("Found problem", [":", "s:"], &found.problems);

    let code = u8::from(!found.problems.is_empty());
    Ok(report::print_unwrapped(code, &text))
}

/// All log directories of the configuration, sorted.
pub(super) fn directories(config: &Config) -> BTreeSet<PathBuf> {
    let dirs = config.log_dirs.iter().chain([&config.metadata_log_dir]);
    dirs.cloned().collect()
}

#[derive(Default)]
struct LogDirsReport {
    directories: Vec<String>,
    first: Option<MetaProperties>,
    problems: Vec<String>,
}

impl LogDirsReport {
    fn of(config: &Config) -> Self {
        let mut found = Self::default();
        for dir in directories(config) {
            let problem = found.add(&dir);
            found.problems.extend(problem);
        }

        if found.first.as_ref().is_some_and(|meta| meta.version == 0) {
            found.problems.push(
                "The kafka configuration file appears to be for a cluster in KRaft mode, but the \
                 directories are formatted for legacy mode."
                    .to_owned(),
            );
        }
        found
    }

    /// Adds a directory, and returns its problem.
    fn add(&mut self, dir: &Path) -> Option<String> {
        let name = dir.display();
        if !dir.exists() {
            return Some(format!("{name} does not exist"));
        }
        if !dir.is_dir() {
            return Some(format!("{name} is not a directory"));
        }
        self.directories.push(name.to_string());

        let path = dir.join(META_PROPERTIES_FILE);
        let meta = match MetaProperties::read(&path) {
            Ok(Some(meta)) => meta,
            Ok(None) => return Some(format!("{name} is not formatted.")),
            Err(fault) => return Some(format!("Error loading {}: {fault}", path.display())),
        };

        let first = self.first.get_or_insert_with(|| meta.clone());
        if meta.cluster_id != first.cluster_id {
            return Some("Mismatched cluster IDs between storage directories.".to_owned());
        }
        (meta.node_id != first.node_id)
            .then(|| "Mismatched node IDs between storage directories.".to_owned())
    }
}

fn format_section(title: &str, [one, many]: [&str; 2], lines: &[String]) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let end = if lines.len() == 1 { one } else { many };
    format!("{title}{end}\n  {}\n\n", lines.join("\n  "))
}

fn describe(meta: &MetaProperties) -> String {
    let node = if meta.version == 0 {
        "broker.id"
    } else {
        "node.id"
    };
    let cluster_id = meta.cluster_id.as_ref();
    let directory_id = meta.directory_id.map(base64url);

    let pairs = [
        cluster_id.map(|id| format!("cluster.id={id}")),
        directory_id.map(|id| format!("directory.id={id}")),
        meta.node_id.map(|id| format!("{node}={id}")),
        Some(format!("version={}", meta.version)),
    ];
    let mut pairs = Vec::from_iter(pairs.into_iter().flatten());
    pairs.sort_unstable();
    format!("{{{}}}", pairs.join(", "))
}
