//! `kraftd container`: a start from the environment variables of the apache/kafka image.

use std::collections::BTreeMap;
use std::env;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use clap::Parser;
use kraftd_config::{Config, DIRECTORY_KEYS, Override, PropertyOrigin};
use kraftd_core::types::quote;
use kraftd_storage::recovery::presence;

use super::start::LaunchContext;
use super::storage_tool::{FormatArgs, format_silently};
use super::usage::StartArgs;
use super::{configuration, start};

/// Where the apache/kafka image looks for a mounted `server.properties`.
const MOUNTED_CONFIG_PATH: &str = "/mnt/shared/config/server.properties";
const FORMAT_OPTIONS: &str = "KRAFTD_FORMAT_OPTIONS";
const BITNAMI_ADVICE: &str = "KAFKA_CFG_* are variables of Bitnami's image: keep that image and \
    set JAVA_HOME (docs/guide/containers.md), or remove CFG_ from the variable names";

#[derive(Parser)]
#[command(name = FORMAT_OPTIONS, no_binary_name = true)]
struct FormatCommand {
    #[command(flatten)]
    args: FormatArgs,
}

/// Formats new directories and runs the controller.
pub(super) fn run(mut args: StartArgs) -> anyhow::Result<ExitCode> {
    // The metadata contains credentials.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o027));

    let default = if Path::new(MOUNTED_CONFIG_PATH).exists() {
        MOUNTED_CONFIG_PATH
    } else {
        "/dev/null"
    };
    let file = args.file.get_or_insert_with(|| default.into()).clone();
    let platform = read_variables(&args.overrides)?;

    // An invalid configuration must not format anything; the start reports its findings.
    let overrides = platform.overrides(&args);
    if let Ok((loaded, _)) = configuration::load(&file, &overrides) {
        let as_argument = |Override { key, value, .. }: &Override| format!("{key}={value}");
        let arguments = Vec::from_iter(overrides.iter().map(as_argument));
        format_if_needed(&loaded.config, &file, &arguments)?;
    }

    let level = non_empty_variable("KAFKA_LOG4J_ROOT_LOGLEVEL")
        .map(|name| name.to_lowercase().replace("fatal", "error"));
    args.logs.log_level = args.logs.log_level.or(level);
    start::run(&args, &platform)
}

/// Reads the properties in the environment that `overrides` do not set. The image writes its
/// variables into a properties file, so they have the escapes of one.
fn read_variables(overrides: &[String]) -> anyhow::Result<LaunchContext> {
    let mut variables = variables_by_property();
    for property in Override::of_arguments(overrides) {
        variables.remove(&property.key);
    }

    let mut platform = LaunchContext::default();
    for (key, Variable { name, value }) in variables {
        let name = quote(&name);
        let value = kraftd_config::unescape(&value).map_err(|error| {
            anyhow!("{name}: {error}; write a backslash twice in this variable's value")
        })?;
        if key.starts_with("cfg.") {
            platform.advice = Some(BITNAMI_ADVICE);
        }
        let origin = PropertyOrigin::Variable(name);
        platform.variables.push(Override::new(&key, &value, origin));
    }
    Ok(platform)
}

/// Formats the log directories that are not formatted yet, unless `KRAFTD_FORMAT_OPTIONS` is
/// `none`. Fails if an empty directory suggests that the node's volume is not mounted there.
fn format_if_needed(config: &Config, file: &Path, overrides: &[String]) -> anyhow::Result<()> {
    let dir = &config.metadata_log_dir;
    presence::check_placement(dir, &config.log_dirs)?;

    let is_empty = match dir.read_dir() {
        Ok(mut entries) => entries.all(is_lost_and_found),
        Err(_) => !dir.exists(),
    };
    let is_configured = DIRECTORY_KEYS
        .iter()
        .any(|key| config.originals.contains_key(*key));

    let dir = dir.display();
    match (non_empty_variable(FORMAT_OPTIONS).as_deref(), is_empty) {
        (Some("none"), false) => Ok(()),
        (Some("none"), true) => bail!(
            "{dir} is empty, and {FORMAT_OPTIONS}=none prevents formatting it: mount the node's \
             volume there. If the volume is lost, see \"Replace a voter\" in docs/guide/voters.md"
        ),
        // The default log directory differs between images, so the volume may be elsewhere.
        (_, true) if !is_configured => bail!(
            "KAFKA_LOG_DIRS is not set, and the default log directory {dir} is empty and would be \
             lost with the container: set KAFKA_LOG_DIRS to the volume's mount path, which is \
             /var/lib/kafka/data in this image and in cp-kafka"
        ),
        _ => format(file, overrides),
    }
}

/// Whether the entry is `lost+found`, the folder of a new file system.
fn is_lost_and_found(entry: std::io::Result<std::fs::DirEntry>) -> bool {
    entry.is_ok_and(|entry| entry.file_name() == "lost+found")
}

fn non_empty_variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn format(file: &Path, overrides: &[String]) -> anyhow::Result<()> {
    let id = non_empty_variable("CLUSTER_ID").context(
        "CLUSTER_ID is not set (it has no prefix KAFKA_): give all nodes the same id, from \
         `kraftd random-uuid`",
    )?;
    let id = format!("--cluster-id={id}");
    let file = format!("--config={}", file.display());
    let options = non_empty_variable(FORMAT_OPTIONS).unwrap_or_default();
    let words = ["--ignore-formatted", &id, &file]
        .into_iter()
        .chain(options.split_whitespace());

    // Show only the kind of the error, because clap's full message could quote a password.
    let parsed = FormatCommand::try_parse_from(words).map_err(|error| {
        anyhow!(
            "{FORMAT_OPTIONS}: {}; see `kraftd help format`",
            error.kind()
        )
    })?;

    format_silently(&parsed.args, overrides).map_err(|error| {
        anyhow!("{error:#} (the options for formatting come from CLUSTER_ID and {FORMAT_OPTIONS})")
    })
}

/// An environment variable that sets a property.
struct Variable {
    name: String,
    value: String,
}

/// The environment variables, by the property that each one sets.
fn variables_by_property() -> BTreeMap<String, Variable> {
    let all = env::vars_os().filter_map(|(name, value)| {
        let name = name.into_string().ok()?;
        let value = value.to_string_lossy().into_owned();
        Some((property_of_variable(&name)?, Variable { name, value }))
    });
    all.filter(|(key, variable)| key != "advertised.listeners" || !variable.value.is_empty())
        .collect()
}

/// The value that the environment gives to the property `key`.
pub(super) fn property_from_env(key: &str) -> Option<String> {
    Some(variables_by_property().remove(key)?.value)
}

/// The property that an environment variable sets; `None` if it sets none, or configures the JVM.
fn property_of_variable(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_")?;
    let is_for_java = name == "VERSION"
        || name
            .split('_')
            .any(|word| matches!(word, "OPTS" | "LOG4J" | "JMX"));

    // The image writes `.` as `_`, `_` as `__`, and `-` as `___`.
    let dotted = name.to_lowercase().replace('_', ".");
    (!is_for_java).then(|| dotted.replace("...", "-").replace("..", "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_map_to_keys() {
        assert_eq!(property_of_variable("KAFKA_A_B__C___D").unwrap(), "a.b_c-d");
        for other in [
            "PATH",
            "KAFKA_OPTS",
            "KAFKA_HEAP_OPTS",
            "KAFKA_LOG4J_LOGGERS",
        ] {
            assert_eq!(property_of_variable(other), None);
        }
    }
}
