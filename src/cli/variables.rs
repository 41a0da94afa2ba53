//! The defaults of the options for a connection. Flags win over variables, and variables over the
//! profile. The addresses come from one of the three, so that no command mixes two clusters.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Command;
use kraftd_config::PropertyOrigin;
use kraftd_config::client::{BootstrapAddresses, ConfigSource, NamedBy, PeerKind};

use super::credentials::ConfigSources;
use super::profile::{Profile, ProfileFile, Profiles};

const CONTROLLERS_FLAG: &str = "bootstrap-controller";
const BROKERS_FLAG: &str = "bootstrap-server";
const CONFIG_FLAG: &str = "command-config";
const BROKER_CONFIG_FLAG: &str = "broker-config";
const PROFILE_FLAG: &str = "profile";
/// The commands that need the brokers. The others work sooner without them, if they know the
/// controllers.
const COMMANDS_NEEDING_BROKERS: [&str; 6] =
    ["status", "can-stop", "plan", "elect", "access", "observe"];

/// A command line to which the default connection options are added.
struct CommandLine<'a> {
    all: &'a Command,
    words: Vec<OsString>,
    sources: ConfigSources,
}

impl CommandLine<'_> {
    fn parse(&self, words: &[OsString]) -> Result<clap::ArgMatches, clap::Error> {
        self.all.clone().try_get_matches_from(words)
    }

    fn value(&self, flag: &str) -> Option<String> {
        let mut words = self.words.iter().map(|word| word.to_string_lossy());
        let name = format!("--{flag}");
        let found = words.find(|word| word.split('=').next() == Some(&name))?;
        match found.split_once('=') {
            Some((_, value)) => Some(value.to_owned()),
            None => words.next().map(Into::into),
        }
    }

    fn has_address(&self) -> bool {
        self.value(CONTROLLERS_FLAG).is_some() || self.value(BROKERS_FLAG).is_some()
    }

    /// The command line with `flag` added; `None` if the command has no such flag, or has it
    /// already.
    fn with_flag(&self, flag: &str, value: OsString) -> Option<Vec<OsString>> {
        let mut word = OsString::from(format!("--{flag}="));
        word.push(value);
        let mut longer = self.words.clone();
        longer.insert(self.words.get(1).map(|_| 2)?, word);
        // An address is added even if other arguments are missing, so that the error names only
        // those.
        let is_accepted_anyway = |error: clap::Error| {
            error.kind() == clap::error::ErrorKind::MissingRequiredArgument
                && flag.starts_with("bootstrap-")
        };
        self.parse(&longer)
            .map_or_else(is_accepted_anyway, |_| true)
            .then_some(longer)
    }

    fn add(&mut self, flag: &str, value: Option<OsString>) {
        if let Some(longer) = value.and_then(|value| self.with_flag(flag, value)) {
            self.words = longer;
        }
    }

    /// Whether the command can connect, and names neither a cluster nor files.
    fn lacks_source(&self) -> bool {
        // The only argument of `state` is a selector unless it is a file.
        let has_source = |matches: clap::ArgMatches| match matches.subcommand() {
            Some(("state", args)) => {
                let source = args.get_one::<PathBuf>("source");
                source.is_some_and(|path| looks_like_path(path))
            }
            _ => true,
        };

        !self.has_address()
            && self.with_flag(CONTROLLERS_FLAG, "HOST:1".into()).is_some()
            && !self.parse(&self.words).is_ok_and(has_source)
    }

    fn add_addresses(&mut self, profile: &Profile) {
        let servers = |side: &Option<ProfileFile>| Some(side.as_ref()?.servers.as_ref()?.into());
        self.add(CONTROLLERS_FLAG, servers(&profile.controllers));
        let needs_brokers = COMMANDS_NEEDING_BROKERS
            .iter()
            .any(|name| self.words[1] == *name);
        if needs_brokers || self.value(CONTROLLERS_FLAG).is_none() {
            self.add(BROKERS_FLAG, servers(&profile.brokers));
        }
        for side in profile.controllers.iter().chain(&profile.brokers) {
            self.add("ignore", side.ignore.as_ref().map(Into::into));
        }
    }

    /// Records what has named the client configs that the command line has gained since the last
    /// call. `named_by` gets the name of the option.
    fn record_sources(&mut self, named_by: impl Fn(&str) -> NamedBy) {
        let [command_config, broker_config] = [CONFIG_FLAG, BROKER_CONFIG_FLAG].map(|option| {
            let file = self.value(option)?;
            Some(Arc::new(ConfigSource::new(file.into(), named_by(option))))
        });

        let earlier = std::mem::take(&mut self.sources);
        self.sources = ConfigSources {
            command_config: earlier.command_config.or(command_config),
            broker_config: earlier.broker_config.or(broker_config),
        };
    }

    fn add_client_configs(&mut self, profile: Profile) {
        let sides = [profile.controllers, profile.brokers];
        let [controllers, brokers] = sides.map(|side| Some(side?.file.into()));
        match controllers {
            Some(file) => {
                self.add(CONFIG_FLAG, Some(file));
                self.add(BROKER_CONFIG_FLAG, brokers);
            }
            None => self.add(CONFIG_FLAG, brokers),
        }
    }
}

/// The environment variable that stands for an option.
fn variable_of(option: &str) -> String {
    format!("KRAFTD_{}", option.to_uppercase().replace('-', "_"))
}

#[derive(Debug)]
pub(super) struct CompletedCommandLine {
    pub(super) words: Vec<OsString>,
    /// The profile that has supplied an address or a client config.
    pub(super) profile: Option<String>,
    pub(super) sources: ConfigSources,
}

/// Adds the cluster to a command line that names no source, and the client configs to one that
/// connects.
///
/// # Errors
/// The profile that applies is missing or has a mistake.
pub(super) fn add_connection_defaults(
    all: &Command,
    words: Vec<OsString>,
    variable: impl Fn(&str) -> Option<OsString>,
) -> anyhow::Result<CompletedCommandLine> {
    let mut line = CommandLine {
        all,
        words,
        sources: ConfigSources::default(),
    };
    if line
        .words
        .get(1)
        .is_some_and(|command| command == PROFILE_FLAG)
    {
        return Ok(CompletedCommandLine {
            words: line.words,
            profile: None,
            sources: line.sources,
        });
    }
    line.record_sources(|option| NamedBy::Flag(format!("--{option}")));

    let flag = line.value(PROFILE_FLAG);
    // With `--profile`, the variables of these options do not apply.
    let from_variable = |option: &str| {
        variable(&variable_of(option)).filter(|value| !value.is_empty() && flag.is_none())
    };
    let profiles = Profiles::locate(&variable);
    let mut name = flag
        .clone()
        .or_else(|| Some(from_variable(PROFILE_FLAG)?.to_string_lossy().into()));

    let has_default =
        from_variable(CONTROLLERS_FLAG).is_some() || from_variable(BROKERS_FLAG).is_some();
    let is_wanted = has_default || name.is_some() || profiles.current().is_some();
    let mut lacks_address = is_wanted && line.lacks_source();
    if lacks_address && has_default {
        line.add(CONTROLLERS_FLAG, from_variable(CONTROLLERS_FLAG));
        line.add(BROKERS_FLAG, from_variable(BROKERS_FLAG));
        lacks_address = false;
    }

    // The current profile applies only if it also supplies the addresses. Otherwise its passwords
    // could be sent to another cluster.
    if name.is_none() && lacks_address {
        name = profiles.current();
    }
    if name.is_some() && !lacks_address && !line.has_address() {
        name = None;
    }
    let profile = name.as_ref().map(|name| profiles.read(name)).transpose()?;
    if lacks_address && let Some(profile) = &profile {
        line.add_addresses(profile);
    }

    if line.has_address() || line.words.get(1).is_some_and(|command| command == "health") {
        line.add(CONFIG_FLAG, from_variable(CONFIG_FLAG));
        line.add(BROKER_CONFIG_FLAG, from_variable(BROKER_CONFIG_FLAG));
        line.record_sources(|option| NamedBy::Variable(variable_of(option)));
    }
    if let Some((name, profile)) = name.as_ref().zip(profile) {
        line.add_client_configs(profile);
        line.record_sources(|_| NamedBy::Profile(name.clone()));
    }

    Ok(CompletedCommandLine {
        words: line.words,
        profile: name,
        sources: line.sources,
    })
}

/// The value of `--bootstrap-controller` or `--bootstrap-server` with its origin, which is the
/// variable if [`add_connection_defaults`] has taken it from there. A profile's addresses are
/// checked already.
pub(super) fn addresses(text: &str, peers: PeerKind) -> BootstrapAddresses<'_> {
    let (flag, variable) = match peers {
        PeerKind::Controllers => ("--bootstrap-controller", "KRAFTD_BOOTSTRAP_CONTROLLER"),
        PeerKind::Brokers => ("--bootstrap-server", "KRAFTD_BOOTSTRAP_SERVER"),
    };
    let is_flag = |word: OsString| word.to_string_lossy().split('=').next() == Some(flag);
    let is_typed = std::env::args_os().any(is_flag);

    let origin = if !is_typed && std::env::var_os(variable).is_some_and(|value| value == text) {
        PropertyOrigin::Variable(variable.to_owned())
    } else {
        PropertyOrigin::Flag(flag)
    };
    BootstrapAddresses {
        text,
        peers,
        origin: Some(origin),
    }
}

/// Whether `path` exists or is meant as a file: it starts with `.` or `..`, or with an existing
/// top-level directory such as `/var`.
fn looks_like_path(path: &Path) -> bool {
    let top: PathBuf = path.components().take(2).collect();
    path.exists()
        || path.starts_with(".")
        || path.starts_with("..")
        || (path.is_absolute() && top.exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_apply_only_where_the_command_line_names_no_other_source() {
        const BOTH: &str = "--command-config=F --bootstrap-controller=H:1";
        let variable = |name: &str| match name {
            "KRAFTD_COMMAND_CONFIG" => Some("F".into()),
            "KRAFTD_BOOTSTRAP_CONTROLLER" => Some("H:1".into()),
            _ => None,
        };
        for (line, expected) in [
            ("quorum", format!("quorum {BOTH}")),
            ("status --json", format!("status {BOTH} --json")),
            ("state brokers/1", format!("state {BOTH} brokers/1")),
            ("backup -", format!("backup {BOTH} -")),
            ("diff --from 1", format!("diff {BOTH} --from 1")),
            ("access", "access --bootstrap-controller=H:1".into()),
            (
                "quorum --bootstrap-controller X:2",
                "quorum --command-config=F --bootstrap-controller X:2".into(),
            ),
            (
                "quorum --command-config G",
                "quorum --bootstrap-controller=H:1 --command-config G".into(),
            ),
            ("state src", String::new()),
            ("state ./missing", String::new()),
            ("state /dev/missing", String::new()),
            ("status missing", String::new()),
            ("diff src --from 1", String::new()),
            ("backup src file", String::new()),
            ("observe server.properties", String::new()),
            ("server.properties", String::new()),
            ("quorum --help", String::new()),
        ] {
            let words = ["kraftd"]
                .into_iter()
                .chain(line.split(' '))
                .map(Into::into);
            let completed =
                add_connection_defaults(&super::super::command(), words.collect(), variable);
            let words = completed.unwrap().words;
            let expected = if expected.is_empty() { line } else { &expected };
            assert_eq!(words[1..].join(" ".as_ref()), expected);
        }
    }
}
