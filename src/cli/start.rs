//! `kraftd FILE` and `kraftd start FILE`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use kraftd_core::raft::RecoveryOptions;
use kraftd_core::types::conflict::Choice;
use kraftd_shell::config::Finding;
use kraftd_shell::config::log4j::Logging;

use super::usage::{StartArgs, unknown_command};
use super::{configuration, logging, report};
use crate::runtime::{self, HTTP_KEY};

/// What a way to start adds to the messages.
#[derive(Default)]
pub(super) struct Platform {
    /// The first line of the log.
    pub(super) greeting: Option<String>,
    /// What the log4j config of the replaced JVM asks for.
    pub(super) log4j: Option<Logging>,
    /// A warning that follows the greeting.
    pub(super) warning: Option<String>,
    /// The environment variable of each key that has one.
    pub(super) variables: BTreeMap<String, String>,
    /// The last line of a refusal.
    pub(super) advice: Option<&'static str>,
}

impl Platform {
    fn explain(&self, finding: &Finding) -> String {
        match self.variables.get(&finding.key) {
            Some(variable) => format!("{finding} (from {variable})"),
            None => finding.to_string(),
        }
    }

    /// Reports the errors, and the warnings that may be their cause.
    fn refuse(&self, findings: &[Finding], file: &Path) -> ExitCode {
        let is_refused = |key: &String| findings.iter().any(|it| it.refuses() && it.key == *key);
        for finding in findings
            .iter()
            .filter(|it| is_refused(&it.key) || it.is_about(file))
        {
            report::note(&self.explain(finding));
        }
        let unread = findings.iter().filter(|it| it.is_unread());
        let unread: Vec<&str> = unread
            .map(|it| &**self.variables.get(&it.key).unwrap_or(&it.key))
            .collect();
        if !unread.is_empty() {
            report::note(&format!(
                "ignored, since no key has such a name: {}",
                unread.join(", ")
            ));
        }
        self.advice.into_iter().for_each(report::note);
        ExitCode::FAILURE
    }
}

/// Runs the controller of a server.properties file. Errors go to stderr.
pub(super) fn run(args: &StartArgs, platform: &Platform, all: fn() -> clap::Command) -> ExitCode {
    let code = run_logged(args, platform, all);
    runtime::stderr::flush();
    code
}

fn run_logged(args: &StartArgs, platform: &Platform, all: fn() -> clap::Command) -> ExitCode {
    let Some(file) = &args.file else {
        return report::refuse("no server.properties file given");
    };
    let levels = match logging::start(&args.logs, platform.log4j.as_ref()) {
        Ok(levels) => levels,
        Err(reason) => return report::refuse(&reason),
    };
    if let Some(greeting) = &platform.greeting {
        tracing::info!("{greeting}");
    }
    if let Some(warning) = &platform.warning {
        tracing::warn!("{warning}");
    }

    let mut overrides = args.overrides.clone();
    overrides.extend(args.http.iter().map(|it| format!("{HTTP_KEY}={it}")));
    let (loaded, secured) = match configuration::load(file, &overrides) {
        Ok(loaded) => loaded,
        Err(findings) => {
            if let Some(sentence) = file.to_str().and_then(|it| unknown_command(it, &all())) {
                return report::refuse(&sentence);
            }
            return platform.refuse(&findings, file);
        }
    };
    for warning in &loaded.warnings {
        tracing::warn!("{}", platform.explain(warning));
    }
    for note in &loaded.notes {
        tracing::info!("{note}");
    }
    let recovery = RecoveryOptions {
        accept_lost_vote: args.accept_lost_vote || loaded.config.quorum.accept_lost_vote,
        accept_lost_log: args.accept_lost_log,
        accepted_log: None,
        is_restored: args.restored,
        keep_history: args.keep_history.or_else(choice_in_variable),
    };
    match runtime::run(&loaded.config, secured, file, recovery, levels) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => report::refuse(&reason),
    }
}

/// An invalid value is no reason to refuse: only a node that runs can report the right one.
fn choice_in_variable() -> Option<Choice> {
    let text = std::env::var(Choice::VARIABLE)
        .ok()
        .filter(|it| !it.is_empty())?;
    let warn = |why: &&str| tracing::warn!("{} has no effect: {why}", Choice::VARIABLE);
    text.parse().inspect_err(warn).ok()
}
