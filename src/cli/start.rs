//! `kraftd FILE` and `kraftd start FILE`.

use std::path::Path;
use std::process::ExitCode;

use anyhow::Context as _;
use kraftd_config::log4j::Logging;
use kraftd_config::{Finding, Override, PropertyOrigin};
use kraftd_core::keys::HTTP_LISTENER;
use kraftd_core::raft::RecoveryOptions;
use kraftd_core::types::conflict::Choice;

use super::usage::StartArgs;
use super::{configuration, logging, report};
use crate::runtime;

/// What a way to start kraftd, such as in a container or as `java`, adds to the config and the
/// messages.
#[derive(Default)]
pub(super) struct LaunchContext {
    /// The first line of the log.
    pub(super) greeting: Option<String>,
    /// What the log4j config of the replaced JVM asks for.
    pub(super) log4j: Option<Logging>,
    /// The warnings that follow the greeting.
    pub(super) warnings: Vec<String>,
    /// The properties that environment variables set.
    pub(super) variables: Vec<Override>,
    /// Advice that is printed last if the config prevents the start.
    pub(super) advice: Option<&'static str>,
}

impl LaunchContext {
    /// The properties that replace those of the file. Flags win over variables.
    pub(super) fn overrides(&self, args: &StartArgs) -> Vec<Override> {
        let mut overrides = self.variables.clone();
        overrides.extend(Override::of_arguments(&args.overrides));
        if let Some(address) = &args.http {
            let origin = PropertyOrigin::Flag("--http");
            overrides.push(Override::new(HTTP_LISTENER, address, origin));
        }
        overrides
    }

    /// Reports the errors, and the warnings that may be their cause.
    fn report_invalid_config(&self, findings: &[Finding], file: &Path) -> ExitCode {
        let is_refused = |key: &str| {
            let mut refusals = findings.iter().filter(|finding| finding.refuses());
            refusals.any(|refusal| refusal.key == key)
        };
        for finding in findings {
            if is_refused(&finding.key) || finding.is_about(file) {
                report::note(&finding.to_string());
            }
        }

        let unread = findings
            .iter()
            .filter(|finding| finding.is_unknown_config());
        let names = Vec::from_iter(unread.map(|finding| match finding.origin.as_deref() {
            Some(PropertyOrigin::Variable(name)) => name.as_str(),
            _ => finding.key.as_str(),
        }));
        if !names.is_empty() {
            let names = names.join(", ");
            report::note(&format!(
                "these properties are ignored, since they match no known config: {names}"
            ));
        }

        self.advice.into_iter().for_each(report::note);
        ExitCode::FAILURE
    }
}

/// Runs the controller of a server.properties file.
pub(super) fn run(args: &StartArgs, platform: &LaunchContext) -> anyhow::Result<ExitCode> {
    let file = args
        .file
        .as_ref()
        .context("no server.properties file given")?;
    let levels = logging::start(&args.logs, platform.log4j.as_ref())?;
    if let Some(greeting) = &platform.greeting {
        tracing::info!("{greeting}");
    }
    for warning in &platform.warnings {
        tracing::warn!("{warning}");
    }

    let (loaded, secured) = match configuration::load(file, &platform.overrides(args)) {
        Ok(loaded) => loaded,
        Err(findings) => return Ok(platform.report_invalid_config(&findings, file)),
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
        accepted_log: None,
        is_restored: args.restored,
        keep_history: args.keep_history.or_else(keep_history_from_env),
    };
    runtime::run(&loaded.config, secured, file, recovery, levels)?;
    Ok(ExitCode::SUCCESS)
}

/// The value of `--keep-history` from its environment variable. An invalid value only causes a
/// warning, because only a running node can report the valid values.
fn keep_history_from_env() -> Option<Choice> {
    let text = std::env::var(Choice::VARIABLE)
        .ok()
        .filter(|text| !text.is_empty())?;
    let parsed = text.parse::<Choice>();
    if let Err(error) = &parsed {
        tracing::warn!("{} has no effect: {error}", Choice::VARIABLE);
    }
    parsed.ok()
}
