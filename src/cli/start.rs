//! `kraftd FILE` and `kraftd start FILE`.

use std::process::ExitCode;

use super::usage::{StartArgs, unknown_command};
use super::{configuration, logging, report};
use crate::raft::RecoveryOptions;
use crate::runtime::{self, HTTP_KEY};

/// Runs the controller of a server.properties file. Errors go to stderr.
pub(super) fn run(args: &StartArgs, all: fn() -> clap::Command) -> ExitCode {
    let code = run_logged(args, all);
    runtime::stderr::flush();
    code
}

fn run_logged(args: &StartArgs, all: fn() -> clap::Command) -> ExitCode {
    let Some(file) = &args.file else {
        return report::refuse("no server.properties file given");
    };
    let levels = match logging::start(&args.logs) {
        Ok(levels) => levels,
        Err(reason) => return report::refuse(&reason),
    };
    let mut overrides = args.overrides.clone();
    overrides.extend(args.http.iter().map(|it| format!("{HTTP_KEY}={it}")));
    let (loaded, secured) = match configuration::load(file, &overrides) {
        Ok(loaded) => loaded,
        Err(findings) => {
            if let Some(sentence) = file.to_str().and_then(|it| unknown_command(it, &all())) {
                return report::refuse(&sentence);
            }
            for finding in findings
                .iter()
                .filter(|it| it.refuses() || it.is_about(file))
            {
                report::refuse(&finding.to_string());
            }
            return ExitCode::FAILURE;
        }
    };
    for warning in &loaded.warnings {
        tracing::warn!("{warning}");
    }
    for note in &loaded.notes {
        tracing::info!("{note}");
    }
    let recovery = RecoveryOptions {
        accept_lost_vote: args.accept_lost_vote || loaded.config.quorum.accept_lost_vote,
        accept_lost_log: args.accept_lost_log,
        is_restored: args.restored,
    };
    match runtime::run(&loaded.config, secured, file, recovery, levels) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => report::refuse(&reason),
    }
}
