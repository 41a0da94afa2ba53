//! What a script or a cron job relies on, for each command that the program's help lists.

mod credentials;
mod json;
mod quiet;
mod timeout;

use std::collections::BTreeSet;
use std::process::Command;

use kraftd_harness::process::Ended;
use serde_json::Value;
use tempfile::TempDir;

use crate::setup::program::{kraftd, output};

/// A valid line for each command that takes a bootstrap address, without that address.
const CLUSTER_COMMANDS: [&str; 14] = [
    "status --ignore no-broker-registered",
    "history",
    "access --principal User:shop --topic orders --operation Read",
    "can-stop --waves",
    "plan --balance",
    "rehearse",
    "quorum",
    "protections",
    "observe --http off",
    "state",
    "diff --from 2",
    "dump",
    "backup backup.tgz",
    "elect --execute",
];

fn name_of(line: &str) -> &str {
    line.split(' ').next().unwrap()
}

/// The names of the commands that have this option.
fn commands_with(option: &str) -> BTreeSet<String> {
    let overview = output(&["--help"]).out;
    let rows = overview.lines().filter_map(|line| line.strip_prefix("  "));
    let names = rows.map(name_of).filter(|name| !name.is_empty());

    let has_option = |name: &&str| {
        let help = output(&["help", name]).out;
        help.lines().any(|line| name_of(line.trim()) == option)
    };
    names.filter(has_option).map(str::to_owned).collect()
}

/// Checks that a table has a line for each of these commands, and for no other.
#[track_caller]
fn assert_covers<'a>(lines: impl IntoIterator<Item = &'a str>, commands: &BTreeSet<String>) {
    let names = lines.into_iter().map(|line| name_of(line).to_owned());
    assert_eq!(BTreeSet::from_iter(names), *commands);
}

/// The lines of [`CLUSTER_COMMANDS`] whose command has this option.
fn cluster_commands_with(option: &str) -> Vec<&'static str> {
    let commands = commands_with(option);
    let lines = CLUSTER_COMMANDS.into_iter();
    Vec::from_iter(lines.filter(|line| commands.contains(name_of(line))))
}

/// `kraftd LINE`, with `dir` for all its files: also for profiles and temporary files.
fn command(dir: &TempDir, line: &str) -> Command {
    let mut command = kraftd(&Vec::from_iter(line.split_whitespace()));
    command
        .current_dir(dir)
        .env("TMPDIR", dir.path())
        .env("KRAFTD_PROFILES", dir.path().join("profiles"));
    command
}

/// Checks all rows at the same time, because most of their time is waiting.
fn in_parallel<T: Send>(rows: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for row in rows {
            scope.spawn(|| check(row));
        }
    });
}

/// The one JSON document on stdout.
#[track_caller]
fn document(line: &str, ended: &Ended) -> Value {
    let parsed = ended.out.parse();
    parsed.unwrap_or_else(|error| panic!("{line}: {error}: {ended:?}"))
}

/// Checks that stdout is an error document of this kind that fits stderr and the exit code.
#[track_caller]
fn assert_error_document(line: &str, ended: &Ended, kind: &str) {
    let document = document(line, ended);
    let message = document["error"].as_str().unwrap_or_default();
    let is_on_stderr = message.lines().all(|part| ended.err.contains(part));

    assert!(!message.is_empty() && is_on_stderr, "{line}: {ended:?}");
    assert_eq!(document["kind"], kind, "{line}: {ended:?}");
    assert_eq!(document["exitCode"], ended.code.unwrap(), "{line}");
}

#[test]
fn table_has_each_command_with_a_bootstrap_address() {
    assert_covers(CLUSTER_COMMANDS, &commands_with("--bootstrap-controller"));
}
