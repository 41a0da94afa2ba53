//! Arguments that several commands share, and the messages for a wrong command line.

use std::error::Error;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use clap::error::{ContextKind, ErrorKind};
use kraftd_core::types::conflict::Choice;

use super::report;

/// Parses an argument of `--override`. Java accepts a key without `=` and sets it to an empty
/// value; here it is an error, since it is always a mistake.
///
/// # Errors
/// A message if the key or `=` is missing.
pub(super) fn key_and_value(argument: &str) -> anyhow::Result<String> {
    match argument.split_once('=') {
        Some((key, _)) if !key.trim().is_empty() => Ok(argument.to_owned()),
        _ => anyhow::bail!("write KEY=VALUE, as in node.id=1"),
    }
}

/// Arguments of `kraftd FILE` and `kraftd start FILE`.
#[derive(Debug, Args)]
pub(super) struct StartArgs {
    /// The server.properties file.
    #[arg(value_name = "FILE", required = true)]
    pub(super) file: Option<PathBuf>,
    /// Override a property of server.properties; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(super) overrides: Vec<String>,
    /// If the log says "Recovery waits": continue without the controllers that do not respond.
    /// Metadata that only those controllers have is lost.
    #[arg(long)]
    pub(super) accept_lost_vote: bool,
    /// The address of the status page, metrics and API; replaces kraftd.http.listener.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) http: Option<String>,
    /// Like --accept-lost-vote, but continue even if most voters are down or have lost records.
    /// Metadata that no responding controller has is lost.
    #[arg(long)]
    pub(super) accept_lost_log: bool,
    /// The directory was restored from a backup: catch up with the other voters before voting.
    #[arg(long)]
    pub(super) restored: bool,
    /// If the voters have conflicting metadata logs, keep this voter's log and discard the other.
    /// `kraftd quorum` prints the possible values. KRAFTD_KEEP_HISTORY sets this option, too.
    #[arg(long, value_name = "NODE@ID")]
    pub(super) keep_history: Option<Choice>,
    #[command(flatten)]
    pub(super) logs: LogArgs,
}

/// Logging options.
#[derive(Debug, Args)]
pub(super) struct LogArgs {
    /// The minimum level: off, error, warn, info, debug or trace. RUST_LOG also sets the level,
    /// with finer filters.
    #[arg(long, value_name = "LEVEL")]
    pub(super) log_level: Option<String>,
    /// text or json; KRAFTD_LOG_FORMAT sets it, too.
    #[arg(long, value_name = "FORMAT")]
    pub(super) log_format: Option<String>,
}

/// The exit code for a wrong command line.
pub(super) const EXIT_WRONG_USAGE: u8 = 2;

/// Commands of `kafka-storage.sh`, whose exit code for wrong usage is 1.
const STORAGE_COMMANDS: [&str; 5] = [
    "format",
    "info",
    "random-uuid",
    "version-mapping",
    "feature-dependencies",
];

const DAEMON_FLAG_ERROR: &str = "-daemon is not supported, kraftd stays in the foreground: use a \
    service manager, or `nohup kraftd FILE >kraftd.log 2>&1 &`";

/// The message for a malformed `--override`. clap's would repeat the argument, which can hold a
/// password.
fn invalid_override_message(error: &clap::Error) -> Option<String> {
    let option = error.get(ContextKind::InvalidArg)?.to_string();
    let cause = error.source()?;
    option
        .starts_with("--override ")
        .then(|| format!("invalid value for '{option}': {cause}"))
}

/// The message for a stray argument of a `format` that has a password. clap's would repeat the
/// argument, which can be the part of an unquoted `--add-scram` after a space.
fn unquoted_scram_message(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let argument = error.get(ContextKind::InvalidArg)?.to_string();
    let is_stray = error.kind() == ErrorKind::UnknownArgument && !argument.starts_with("--");
    let is_format = words.get(1).is_some_and(|command| command == "format");
    let has_password = words
        .iter()
        .any(|word| word.to_string_lossy().contains("password"));

    (is_stray && is_format && has_password).then(|| {
        "unexpected argument, not shown because it may contain a password: pass each credential \
         as one quoted argument of --add-scram"
            .to_owned()
    })
}

/// Prints help, or the error in the command line.
pub(super) fn usage(error: &clap::Error) -> ExitCode {
    let words = Vec::from_iter(std::env::args_os());
    let is_daemon = |word: &OsString| word == "-daemon" || word == "--daemon";
    let advice = if words.iter().any(is_daemon) {
        Some(DAEMON_FLAG_ERROR.to_owned())
    } else {
        invalid_override_message(error).or_else(|| unquoted_scram_message(error, &words))
    };
    match advice {
        Some(sentence) if error.use_stderr() => report::note(&sentence),
        _ => report::print_usage(error),
    }

    let missing = error.get(ContextKind::InvalidArg);
    if missing.is_some_and(|argument| argument.to_string() == "<SOURCE>") {
        report::note(
            "SOURCE is a log directory or a backup. For a running cluster, pass \
             --bootstrap-controller HOST:PORT or set KRAFTD_BOOTSTRAP_CONTROLLER, or save a \
             profile with `kraftd profile save`.",
        );
    }
    let has_two_sources = error.kind() == ErrorKind::ArgumentConflict
        && error
            .context()
            .any(|(_, argument)| argument.to_string().contains("[SOURCE]"));
    if has_two_sources {
        report::note(
            "a word without a flag counts as SOURCE, a log directory or a backup. If you mean a \
             topic or a node, put its flag before it.",
        );
    }

    if !error.use_stderr() {
        return ExitCode::SUCCESS;
    }
    let command = words.get(1).and_then(|word| word.to_str());
    if command.is_some_and(|name| STORAGE_COMMANDS.contains(&name)) {
        ExitCode::FAILURE
    } else {
        ExitCode::from(EXIT_WRONG_USAGE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unquoted_credential_is_not_printed() {
        let message = |line: &str| {
            let words = Vec::from_iter(line.split(' ').map(OsString::from));
            let parsed = crate::cli::command().try_get_matches_from(&words);
            unquoted_scram_message(&parsed.unwrap_err(), &words)
        };

        let split = message("kraftd format -c a -t b -S SCRAM-SHA-256=[name=a, password=hunter2]");
        assert!(!split.unwrap().contains("hunter2"));
        assert_eq!(message("kraftd format -c a -t b stray"), None);
        assert_eq!(message("kraftd format -S password=a --standalon"), None);
    }
}
