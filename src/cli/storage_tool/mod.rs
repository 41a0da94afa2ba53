//! `format`, `info`, `random-uuid`, `version-mapping` and `feature-dependencies`: the commands of
//! `kafka-storage.sh` with the same options, messages, exit codes and files.

mod features;
mod format;
mod info;
mod restore;
mod scram;
mod voters;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Args;
pub(super) use features::{feature_dependencies, version_mapping};
pub(super) use format::{format, format_silently};
pub(super) use info::info;
use kraftd_config::{Config, Purpose};
use kraftd_core::types::ids::base64url;
use kraftd_storage::directory::random_id;

use super::report;

/// Arguments of `format`.
#[derive(Debug, Args)]
pub(super) struct FormatArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// The cluster's id.
    #[arg(short = 't', long, value_name = "CLUSTER_ID")]
    cluster_id: String,
    /// A SCRAM credential for the bootstrap records, such as
    /// SCRAM-SHA-256=[name=alice,password=alice-secret]. May be repeated.
    #[arg(short = 'S', long, value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
    /// Skip directories that are already formatted.
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// The release whose feature levels the cluster starts with: 3.3-IV3 to 4.4-IV2.
    #[arg(short = 'r', long, value_name = "VERSION")]
    release_version: Option<String>,
    /// The level of one feature, as FEATURE=LEVEL. May be repeated.
    #[arg(short = 'f', long, value_name = "FEATURE=LEVEL")]
    feature: Vec<String>,
    #[command(flatten)]
    quorum: QuorumArgs,
}

/// The initial voters of a dynamic quorum: at most one of these options.
#[derive(Debug, Args)]
#[group(multiple = false)]
struct QuorumArgs {
    /// Start a dynamic quorum with this controller as the only voter.
    #[arg(short = 's', long)]
    standalone: bool,
    /// This node joins a dynamic quorum later.
    #[arg(short = 'N', long)]
    no_initial_controllers: bool,
    /// The initial voters, as ID@HOST:PORT:DIRECTORY_ID separated by commas.
    #[arg(short = 'I', long, value_name = "VOTERS")]
    initial_controllers: Option<String>,
}

/// The server.properties file.
#[derive(Debug, Args)]
pub(super) struct ConfigArg {
    /// The server.properties file.
    #[arg(short = 'c', long = "config", value_name = "FILE")]
    file: PathBuf,
}

/// Arguments of `version-mapping`.
#[derive(Debug, Args)]
pub(super) struct MappingArgs {
    /// The release; the newest stable one by default.
    #[arg(short = 'r', long, value_name = "VERSION")]
    release_version: Option<String>,
}

/// Arguments of `feature-dependencies`.
#[derive(Debug, Args)]
pub(super) struct DependenciesArgs {
    /// A feature and its level, as FEATURE=LEVEL. May be repeated.
    #[arg(short = 'f', long, value_name = "FEATURE=LEVEL", required = true)]
    feature: Vec<String>,
}

impl ConfigArg {
    /// Loads the configs of the log directories and the quorum from `server.properties`.
    fn load(&self, overrides: &[String]) -> anyhow::Result<Config> {
        let loaded = kraftd_config::load_for(Purpose::Storage, &self.file, overrides);
        let loaded = loaded.map_err(|mut findings| {
            findings.retain(|finding| finding.refuses() || finding.is_about(&self.file));
            let lines = Vec::from_iter(findings.iter().map(ToString::to_string));
            anyhow!(lines.join("\n"))
        })?;

        // Print the warnings about directories, because a typo in a path would create a directory
        // with an unintended name.
        for warning in &loaded.warnings {
            let is_directory = kraftd_config::DIRECTORY_KEYS.contains(&warning.key.as_str());
            if (is_directory && warning.value.is_some()) || warning.is_about(&self.file) {
                report::eprint_plain(&format!("Warning: {warning}"));
            }
        }
        Ok(loaded.config)
    }
}

/// Prints a random id.
pub(super) fn random_uuid() -> ExitCode {
    print(&format!("{}\n", base64url(random_id())))
}

/// Prints the output of a command. Called after all work is done, so that a closed stdout cannot
/// interrupt it.
fn print(text: &str) -> ExitCode {
    report::print_unwrapped(0, text)
}
