//! The command that saves a profile again, after the cluster has rejected its client config.
//!
//! For that, each file of a profile ends with a comment that names the file from which it was
//! copied. `docs/formats.md` has its format.

use std::path::Path;

use kraftd_core::types::shell::{CommandLine, word};

use super::check::{BROKERS, CONTROLLERS};
use super::{FOLDER_VARIABLE, ProfileFile, Profiles};

const ORIGIN_COMMENT_PREFIX: &str = "# Copied from ";
/// Paths that mean another file in each process.
const PER_PROCESS_PATHS: [&str; 3] = ["/dev/stdin", "/dev/fd", "/proc"];

/// The comment for a copy of `original`; `None` if a later command could not read that file again.
pub(super) fn origin_comment(original: &Path) -> Option<String> {
    // Symbolic links stay unresolved, because a rotation may point them to a new file.
    let path = std::path::absolute(original).ok()?;
    if !path.is_file()
        || PER_PROCESS_PATHS
            .iter()
            .any(|start| path.starts_with(start))
    {
        return None;
    }

    // As a JSON string, a path with a line break cannot become a property.
    let quoted = serde_json::to_string(path.to_str()?).ok()?;
    Some(format!("{ORIGIN_COMMENT_PREFIX}{quoted}\n"))
}

/// The path in the last comment of `copy`. The profiles of 0.9.0 have none.
fn recorded_original(copy: &Path) -> Option<String> {
    let bytes = std::fs::read(copy).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines().rev();
    serde_json::from_str(lines.find_map(|line| line.strip_prefix(ORIGIN_COMMENT_PREFIX))?).ok()
}

/// The file from which `side` was copied, if it still exists.
fn existing_original(side: &ProfileFile) -> Option<String> {
    let path = recorded_original(&side.file)?;
    (Path::new(&path).is_file() && side.file != Path::new(&path)).then_some(path)
}

/// Says how to replace the `rejected` files of the profile `name`, and keep the rest of it.
pub(in crate::cli) fn save_again_advice(name: &str, rejected: &[&Path]) -> Option<String> {
    let profiles = Profiles::locate(|variable| std::env::var_os(variable));
    let profile = profiles.read(name).ok()?;

    let mut steps = Vec::new();
    let mut file_for = |side: &ProfileFile, placeholder: &str| {
        let original = existing_original(side);
        if !rejected.contains(&side.file.as_path()) {
            return original.unwrap_or_else(|| side.file.to_string_lossy().into_owned());
        }

        steps.push(match &original {
            Some(path) => format!("make sure that {path} is correct"),
            None => format!("write the path of the right file in place of {placeholder}"),
        });
        original.unwrap_or_else(|| placeholder.to_owned())
    };
    let controllers = profile.controllers.as_ref();
    let brokers = profile.brokers.as_ref();
    let controller_file = controllers.map(|side| file_for(side, "CONTROLLER_CLIENT_CONFIG"));
    let broker_file = brokers.map(|side| file_for(side, "BROKER_CLIENT_CONFIG"));
    steps.dedup();

    // Without a file for the controllers, `profile save` takes that of the brokers as
    // `--command-config`.
    let (command_config, broker_config) = match controller_file {
        Some(file) => (Some(file), broker_file),
        None => (broker_file, None),
    };
    let controller_addresses = controllers.and_then(|side| side.servers.as_deref());
    let broker_addresses = brokers.and_then(|side| side.servers.as_deref());
    let mut save = CommandLine::new("kraftd profile save")
        .args([name])
        .option_if(CONTROLLERS.flag, controller_addresses)
        .option_if("--command-config", command_config.as_deref())
        .option_if(BROKERS.flag, broker_addresses)
        .option_if("--broker-config", broker_config.as_deref());
    for rule in profiles.ignore_rules(name) {
        save = save.option("--ignore", rule);
    }

    // Repeat `KRAFTD_PROFILES` in the suggested command: the user may run it in a shell that lacks
    // the variables of the cron job that has failed.
    let folder = std::env::var(FOLDER_VARIABLE).unwrap_or_default();
    let variable = if folder.is_empty() {
        String::new()
    } else {
        format!("{FOLDER_VARIABLE}={} ", word(&folder))
    };
    let mut line = format!("{variable}{save}");
    // `profile save` makes the profile current, and the next command would go to its cluster.
    if let Some(current) = profiles.current().filter(|current| current != name) {
        line += &format!(" && {variable}kraftd profile use {}", word(&current));
    }

    Some(format!(
        "The profile {name} keeps a copy of the client config. To save it again, {}, and run:\n  \
         {line}",
        steps.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_sample_names_its_original() {
        let sample = "fixtures/kraftd/profile-v1/controllers.properties";
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join(sample);
        let original = recorded_original(&sample);
        assert_eq!(original.as_deref(), Some("/etc/kafka/admin.properties"));
    }

    #[test]
    fn any_path_stays_in_its_comment() {
        let dir = tempfile::tempdir().unwrap();
        let original = dir.path().join("a \"b\"\nclient.id=ü\\");
        assert_eq!(origin_comment(&original), None);

        std::fs::write(&original, "").unwrap();
        let copy = dir.path().join("copy");
        std::fs::write(&copy, origin_comment(&original).unwrap()).unwrap();
        assert_eq!(recorded_original(&copy).as_deref(), original.to_str());
        assert!(kraftd_config::read_lines(&copy).unwrap().is_empty());
    }
}
