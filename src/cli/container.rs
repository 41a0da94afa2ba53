//! `kraftd container`: a start from the environment variables of the apache/kafka image.

use std::collections::BTreeMap;
use std::env;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;

use super::storage_tool::{FormatArgs, format_silently};
use super::usage::StartArgs;
use super::{configuration, report, start};

/// Where that image looks for a file.
const MOUNTED_FILE: &str = "/mnt/shared/config/server.properties";
const FORMAT_OPTIONS: &str = "KRAFTD_FORMAT_OPTIONS";

#[derive(Parser)]
#[command(name = FORMAT_OPTIONS, no_binary_name = true)]
struct Format {
    #[command(flatten)]
    args: FormatArgs,
}

/// Formats new directories and runs the controller.
pub(super) fn run(mut args: StartArgs, all: fn() -> clap::Command) -> ExitCode {
    // The metadata contains credentials.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o027));
    let default = if Path::new(MOUNTED_FILE).exists() {
        MOUNTED_FILE
    } else {
        "/dev/null"
    };
    let file = args.file.get_or_insert_with(|| default.into());
    let mut settings = settings();
    for (key, _) in args.overrides.iter().filter_map(|it| it.split_once('=')) {
        settings.remove(key);
    }
    args.overrides
        .extend(settings.iter().map(|(key, value)| format!("{key}={value}")));
    // An invalid configuration must not format anything; the start reports its findings.
    if variable(FORMAT_OPTIONS).as_deref() != Some("none")
        && configuration::load(file, &args.overrides).is_ok()
        && let Err(reason) = format(file, &args.overrides)
    {
        return report::refuse(&reason);
    }
    let level =
        variable("KAFKA_LOG4J_ROOT_LOGLEVEL").map(|it| it.to_lowercase().replace("fatal", "error"));
    args.logs.log_level = args.logs.log_level.or(level);
    start::run(&args, all)
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|it| !it.is_empty())
}

fn format(file: &Path, overrides: &[String]) -> Result<(), String> {
    let id = variable("CLUSTER_ID")
        .ok_or("CLUSTER_ID is not set: give all nodes the same id, from `kraftd random-uuid`")?;
    let (id, file) = (
        format!("--cluster-id={id}"),
        format!("--config={}", file.display()),
    );
    let options = variable(FORMAT_OPTIONS).unwrap_or_default();
    let words = ["--ignore-formatted", &id, &file]
        .into_iter()
        .chain(options.split_whitespace());
    // The full error could quote a password.
    let parsed = Format::try_parse_from(words).map_err(|error| {
        format!(
            "{FORMAT_OPTIONS}: {}; see `kraftd help format`",
            error.kind()
        )
    })?;
    format_silently(&parsed.args, overrides)
        .map_err(|reason| format!("cannot format with CLUSTER_ID and {FORMAT_OPTIONS}: {reason}"))
}

/// The configuration keys in the environment.
pub(super) fn settings() -> BTreeMap<String, String> {
    let pairs = env::vars_os().filter_map(|(name, value)| {
        Some((key(name.to_str()?)?, value.to_string_lossy().into_owned()))
    });
    pairs
        .filter(|(key, value)| key != "advertised.listeners" || !value.is_empty())
        .collect()
}

/// The key of a variable; `None` for others, and for those that configure the JVM.
fn key(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_")?;
    let is_for_java = name == "VERSION"
        || name
            .split('_')
            .any(|it| matches!(it, "OPTS" | "LOG4J" | "JMX"));
    let dotted = name.to_lowercase().replace('_', ".");
    (!is_for_java).then(|| dotted.replace("...", "-").replace("..", "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_map_to_keys() {
        assert_eq!(key("KAFKA_A_B__C___D").unwrap(), "a.b_c-d");
        for other in [
            "PATH",
            "KAFKA_OPTS",
            "KAFKA_HEAP_OPTS",
            "KAFKA_LOG4J_LOGGERS",
        ] {
            assert_eq!(key(other), None);
        }
    }
}
