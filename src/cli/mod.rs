//! The command line. Results go to stdout, logs and errors to stderr.
//!
//! Exit codes: 0 success (also a clean stop by SIGTERM, SIGINT or SIGHUP), 1 failure, with its
//! reason and advice on stderr, 2 wrong usage or findings of `check-config`, `dump --verify`,
//! `fsck`, `quorum`, `status`, `plan`, `elect`, `rehearse`, `protections` and `profile`, or a no of
//! `access` and `can-stop`, 3 the answer is unknown, no controller responded, or the time of
//! `--timeout` is over.

mod access;
mod addresses;
mod backup;
mod can_stop;
mod check_config;
mod collect;
mod configuration;
mod container;
mod credentials;
mod diff;
mod dump;
mod elect;
mod fit;
pub mod fsck;
mod health;
mod help;
mod hint;
mod history;
mod ignore;
mod json_error;
mod launcher;
mod logging;
mod manual;
mod migration;
mod network;
mod new_file;
mod observe;
mod overview;
mod past;
mod path;
mod plan;
mod profile;
mod progress;
mod protections;
mod quorum;
mod recover;
mod rehearse;
mod remote;
mod report;
mod start;
mod state;
mod status;
mod status_text;
mod storage_tool;
mod streams;
mod terminal;
mod timeout;
mod usage;
mod variables;
mod verified;
mod wait;

use std::env;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use kraftd_config::jvm;
use kraftd_config::providers::kubernetes;
use storage_tool::{ConfigArg, DependenciesArgs, FormatArgs, MappingArgs};

use self::check_config::check_config;
use self::report::StorageToolError;
use self::start::LaunchContext;
use self::usage::{StartArgs, key_and_value, usage};
use crate::runtime::huge_pages::{self, InheritedHugePages};

/// A KRaft controller for Apache Kafka clusters.
#[derive(Debug, Parser)]
#[command(name = "kraftd", version = crate::version::VERSION)]
#[command(args_conflicts_with_subcommands = true)]
#[command(subcommand_negates_reqs = true, disable_help_subcommand = true)]
struct Cli {
    #[command(flatten)]
    start: StartArgs,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a controller from a server.properties file.
    Start(StartArgs),
    /// Run a controller from apache/kafka-style environment variables; format on the first start.
    #[command(mut_arg("file", |file| file.required(false)))]
    Container(StartArgs),
    /// Follow the metadata of a running cluster without changing it: status page, metrics, changes.
    Observe(observe::ObserveArgs),
    /// Say whether the cluster is healthy, and if not: why, since when, and what to do.
    ///
    /// Exit codes: 0 healthy, 2 problems, 3 unknown, 1 failure.
    Status(status::StatusArgs),
    /// List what changed, when and by whom, or print the commands that undo it.
    History(history::HistoryArgs),
    /// Say whether a principal is authorized for an operation, and by which ACL.
    ///
    /// Exit codes: 0 allowed, 2 denied, 3 unknown, 1 failure.
    Access(access::AccessArgs),
    /// Say whether brokers or controllers can stop safely now, and if not, what to wait for.
    ///
    /// Exit codes: 0 yes, 2 no, 3 unknown, 1 failure.
    CanStop(can_stop::CanStopArgs),
    /// Print a reassignment that drains or balances brokers, without executing it.
    ///
    /// Exit codes: 0 complete, 2 incomplete or not safe to execute, 1 failure.
    Plan(plan::PlanArgs),
    /// Compare the replicas of partitions without a leader; with --execute, elect the best ones.
    ///
    /// Exit codes: 0 all have a leader, 2 work remains, 3 no controller, 1 failure.
    #[command(mut_group("address", |group| group.required(true)))]
    Elect(elect::ElectArgs),
    /// Replay a metadata log, and compare the controllers' decisions with kraftd's.
    ///
    /// Exit codes: 0 no or only known differences, 2 other differences, 3 unknown, 1 failure.
    Rehearse(rehearse::RehearseArgs),
    /// Show which protections are on for each voter, or would be with a server.properties file.
    ///
    /// Exit codes: 0 all on, 2 one is off, 3 unknown, 1 failure.
    Protections(protections::ProtectionsArgs),
    /// Save, list and select connection profiles: bootstrap addresses and client configs.
    Profile(profile::command::ProfileArgs),
    /// Run every start-up check of a server.properties file and list all findings.
    CheckConfig(CheckArgs),
    /// Print segments and checkpoints of the metadata log, or check them.
    Dump(dump::DumpArgs),
    /// Show the metadata of a directory, file or cluster, now or at an earlier offset or time.
    State(state::StateArgs),
    /// Show the differences between the metadata of two directories, files or points in time.
    Diff(diff::DiffArgs),
    /// Compare the quorum state that each controller reports, even without a leader.
    ///
    /// Exit codes: 0 no problems, 2 problems, 3 no controller or no leader reachable, 1 failure.
    Quorum(quorum::QuorumArgs),
    /// Verify a metadata log directory without changing it; it may be in use.
    Fsck(FsckArgs),
    /// Back up the metadata of a log directory or running cluster to a verified file.
    ///
    /// Exit codes: 0 complete, 2 written without unknown tagged fields, 1 failure.
    Backup(backup::BackupArgs),
    /// Write log directories for a new quorum, to restore a backup or replace a lost majority.
    ///
    /// Exit codes: 0 complete, 2 SOURCE was only partly readable, 1 failure.
    Recover(recover::RecoverArgs),
    /// Move a stopped quorum to other nodes, such as from combined nodes to dedicated controllers.
    Move(recover::relocate::MoveArgs),
    /// Install the new metadata log and server.properties from `move` or `recover` on a stopped
    /// node.
    Apply(recover::apply::ApplyArgs),
    /// Exit with 0 if the local node is ready.
    Health(health::HealthArgs),
    /// Format the log directories of this node.
    Format(FormatArgs),
    /// Show how the log directories of this node are formatted.
    Info(ConfigArg),
    /// Print a random id.
    RandomUuid,
    /// Print the default feature levels of a release.
    VersionMapping(MappingArgs),
    /// Print the dependencies of feature levels.
    FeatureDependencies(DependenciesArgs),
    /// Print the completions for a shell.
    Completions(manual::CompletionsArgs),
    /// Write the man pages to a directory.
    Man(manual::ManArgs),
    /// Print the version of kraftd.
    Version,
    /// Print this help, that of a command, or (`help json`) the meaning of the keys of --json.
    Help(help::HelpArgs),
}

/// Arguments of `check-config`.
#[derive(Debug, Args)]
struct CheckArgs {
    /// The server.properties file.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Override a property of server.properties; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = key_and_value)]
    overrides: Vec<String>,
    /// Exit with 2 for warnings, too.
    #[arg(long)]
    strict: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// Arguments of `fsck`.
#[derive(Debug, Args)]
struct FsckArgs {
    /// A log directory, its __cluster_metadata-0 directory, or a backup.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

/// The definition of the command line.
fn command() -> clap::Command {
    overview::group_commands(timeout::add_flag(Cli::command()))
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let huge_pages = huge_pages::disable();
    kubernetes::use_client(kraftd_security::transport::kubernetes::get);
    report::exit(run(huge_pages))
}

fn run(huge_pages: InheritedHugePages) -> anyhow::Result<ExitCode> {
    // The launcher comes first, because a JVM would inherit each change of this process.
    if let Some(line) = jvm::command_line() {
        return launcher::run(&line, huge_pages);
    }

    // A command holds each segment of a log directory open, and a connection to each broker.
    kraftd_network::server::OpenFiles::raise();

    let arguments = Vec::from_iter(env::args_os());
    json_error::prepare(&arguments);

    // The parser would take a mistyped command for the FILE of `kraftd FILE`.
    if let Some(hint) = hint::for_arguments(&arguments, &command()) {
        report::note(&hint);
        return Ok(ExitCode::from(usage::EXIT_WRONG_USAGE));
    }

    let line = variables::add_connection_defaults(&command(), arguments, |name| env::var_os(name))?;
    let parsed = command().try_get_matches_from(line.words);
    let parsed = parsed.and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches)));
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return Ok(usage(&error)),
    };

    credentials::set_sources(line.sources);
    if let Some(name) = line.profile {
        report::remark(&format!("using the profile {name}"));
    }
    if let Some((_, arguments)) = matches.subcommand() {
        timeout::start(arguments, |timed_out| report::abort(&timed_out.into()))?;
    }

    dispatch(cli.command.unwrap_or(Command::Start(cli.start)))
}

fn dispatch(chosen: Command) -> anyhow::Result<ExitCode> {
    let as_storage_tool = |error| anyhow::Error::new(StorageToolError(error));
    match chosen {
        Command::Start(args) => start::run(&args, &LaunchContext::default()),
        Command::Container(args) => container::run(args),
        Command::Observe(args) => observe::run(&args),
        Command::Status(args) => status::run(&args),
        Command::History(args) => history::run(&args),
        Command::Access(args) => access::run(&args),
        Command::CanStop(args) => can_stop::run(&args),
        Command::Plan(args) => plan::run(&args),
        Command::Elect(args) => elect::run(&args),
        Command::Rehearse(args) => rehearse::run(&args),
        Command::Protections(args) => protections::run(&args),
        Command::Profile(args) => profile::command::run(&args),
        Command::CheckConfig(args) => run_check_config(&args),
        Command::Dump(args) => dump::run(&args),
        Command::State(args) => state::run(&args),
        Command::Diff(args) => diff::run(&args),
        Command::Quorum(args) => quorum::run(&args),
        Command::Fsck(args) => run_fsck(&args),
        Command::Backup(args) => backup::run(&args),
        Command::Recover(args) => recover::run(&args),
        Command::Move(args) => recover::relocate::run(&args),
        Command::Apply(args) => recover::apply::run(&args),
        Command::Health(args) => health::run(&args),
        Command::Format(args) => storage_tool::format(&args).map_err(as_storage_tool),
        Command::Info(args) => storage_tool::info(&args).map_err(as_storage_tool),
        Command::RandomUuid => Ok(storage_tool::random_uuid()),
        Command::VersionMapping(args) => {
            storage_tool::version_mapping(&args).map_err(as_storage_tool)
        }
        Command::FeatureDependencies(args) => {
            storage_tool::feature_dependencies(&args).map_err(as_storage_tool)
        }
        Command::Completions(args) => Ok(manual::print_completions(&args, command())),
        Command::Man(args) => manual::write_man_pages(&args, command()),
        Command::Version => {
            let version = command().render_version();
            Ok(report::print(|out| write!(out, "{version}")))
        }
        Command::Help(args) => Ok(help::run(&args, &command())),
    }
}

fn run_check_config(args: &CheckArgs) -> anyhow::Result<ExitCode> {
    let mut text = Vec::new();
    let code = check_config(
        &args.file,
        &args.overrides,
        args.strict,
        args.json,
        &mut text,
    )
    .context("the findings cannot be printed")?;
    Ok(print_findings(code, &text, args.json))
}

fn run_fsck(args: &FsckArgs) -> anyhow::Result<ExitCode> {
    let mut progress = progress::phase("Checking");
    let mut text = Vec::new();
    let code = fsck::fsck(&args.dir, args.json, &mut progress, &mut text)?;

    // The progress bar must be gone before the findings appear.
    drop(progress);
    Ok(print_findings(code, &text, args.json))
}

fn print_findings(code: u8, text: &[u8], is_json: bool) -> ExitCode {
    if is_json {
        return report::print_result(code, text);
    }
    report::print_text(code, &String::from_utf8_lossy(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// clap exits with 2 for every argument that its parser rejects.
    #[test]
    fn override_without_key_or_equals_sign_rejected() {
        let parsed = |argument: &str| {
            let words = ["kraftd", "server.properties", "--override", argument];
            Cli::try_parse_from(words).map(|cli| cli.start.overrides)
        };
        for wrong in ["foo", "=1", ""] {
            let error = parsed(wrong).unwrap_err();
            assert_eq!(error.exit_code(), 2);
            assert!(error.to_string().contains("as in node.id=1"), "{error}");
        }
        for right in ["a=1", "a=", "a=b=c"] {
            assert_eq!(parsed(right).unwrap(), [right]);
        }
    }
}
