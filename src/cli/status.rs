//! `kraftd status`: whether a cluster is healthy, and if not: why, since when, and what to do.

use std::process::ExitCode;

use clap::Args;
use kraftd_common::FailureKind;
use kraftd_core::types::NodeId;
use kraftd_diagnosis::{Check, Scope, Severity, Subject, diagnose};

use super::addresses::SourceArgs;
use super::collect::{CollectOptions, Collector, Extent};
use super::ignore::IgnoreArgs;
use super::wait::{self, AttemptResult, TimeLimit};
use super::{report, status_text};
use crate::inspection::source::client_changes::RecentChanges;

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd status --json: the document of /api/v1/status; times are ISO-8601
  verdict                healthy, degraded, critical or unknown
  summary                the cause and its worst effect; without one, what works
  findings               the worst first
    check, severity      the rule; critical, degraded, unknown or advice
    since, sinceExact    when it began; if not exact, it may have begun earlier
    absentSince          null, unless a running node keeps a finding that comes and goes
    text, effects        the cause, and {state, count, text} of its partitions
    advice, commands     what to do
    actions              the advice as identifiers, such as start-broker
    brokers, controller, topics, partitions   what it concerns
  affected               partitions under offline, underMinIsr, underReplicated and reassigning
  truncated              a list was cut at 100 entries; --all prevents that
  explanations           with --topic: {partition, state, since, sinceExact, after, text,
                         replicas: {broker, text}, remedies: {text, command, action, mayLose}}
  sharedRemedies         one command for several of them: the keys of remedies, and partitions
  recentChanges          those of the last 30 minutes that can break clients; null without the log
    changes, more        the newest three as {offset, time, type, path, text}; how many others
    since, complete      all changes after this time are known; whether that covers 30 minutes
  reasons                the findings without advice, and their effects: {severity, text, command}
  brokers, topics, partitions   counts of the whole cluster: total, fenced, and as in affected
  accepted               {check, severity, text} of the findings that --ignore suppressed
  mode                   a text if kraftd.protections.enable is known to be false, else null
  checked, notCovered    what kraftd checked; what it never checks
  unchecked              the missing information, one text for each reason
  uncheckedChecks        the names of the checks that were skipped
  assumedMinIsr          used where the metadata has no min.insync.replicas
  complete, provenance   whether all named sources served all metadata; up to where, or null
                         without the log
  clusterId, version     of the cluster, and of kraftd
  nodeId, started, state, ready   of the node that serves the route; null here
";

/// Arguments of `status`.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Check only this topic, and explain each of its unhealthy partitions.
    #[arg(long, value_name = "TOPIC", conflicts_with = "broker")]
    topic: Option<String>,
    /// Check only this broker and its partitions.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,
    /// List all partitions, topics and commands, and say why a check could not run.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    ignore: IgnoreArgs,
    /// The brokers' static min.insync.replicas, if the cluster has no dynamic default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min_isr: Option<u16>,
    /// Retry until the verdict is Healthy, for at most this time (such as 5m). Stop if waiting
    /// cannot help.
    #[arg(long, value_name = "TIME", value_parser = TimeLimit::parse, conflicts_with = "source")]
    wait: Option<Option<TimeLimit>>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

impl StatusArgs {
    fn scope(&self) -> Scope<'_> {
        let topic = self.topic.as_deref().map(Scope::Topic);
        topic
            .or_else(|| self.broker.map(NodeId).map(Scope::Broker))
            .unwrap_or_default()
    }
}

pub(super) fn run(args: &StatusArgs) -> anyhow::Result<ExitCode> {
    let wanted = CollectOptions {
        history: true,
        proof: false,
        min_isr: args.min_isr,
    };
    let collector = || Collector::new(&args.source, wanted);
    wait::until_success(args.wait, collector, |collector| {
        check_once(args, collector)
    })
}

fn check_once(args: &StatusArgs, collector: &mut Collector<'_>) -> anyhow::Result<AttemptResult> {
    // Parse the `--ignore` rules first, so that an invalid one is reported even if the cluster does
    // not respond yet.
    let acceptance = args.ignore.acceptance()?;

    let extent = Extent {
        new_stalls: false,
        log_ends: true,
        disks: true,
        settings: true,
        entrances: true,
        fenced_brokers: true,
        topic: args.topic.as_deref(),
    };
    let seen = collector.observe()?;
    let mut seen = collector.watch(seen, &extent)?;
    seen.count();

    let subject = Subject {
        scope: args.scope(),
        lists_all: args.all,
        ..seen.subject()
    };
    if let Some(sentence) = subject.why_scope_invalid() {
        return Err(FailureKind::NotFound.with(sentence).into());
    }

    let verdict = diagnose(&subject, &acceptance);
    for note in acceptance.ineffective_rule_notes(&verdict, seen.now) {
        report::note(&note);
    }

    let changes = collector.changes.recent(&seen, subject.scope);
    let connection = collector.remote.connection();
    let subject = seen.cluster.source.has_metadata().then_some(&subject);
    let text = if args.json {
        let mut source = seen.source_keys();
        source["recentChanges"] = changes.as_ref().map(RecentChanges::json).into();
        let counts = subject.map(|subject| subject.counts);
        kraftd_diagnosis::json::status_document(&verdict, counts, &connection, &source).into_line()
    } else {
        status_text::text(&verdict, subject, changes.as_ref(), &connection).into()
    };
    let code = match verdict.severity() {
        Severity::Critical | Severity::Degraded => 2,
        Severity::Unknown => 3,
        Severity::Advice | Severity::Healthy => 0,
    };

    // A broker that is down now may later supply what the controllers deny, so waiting can help.
    let is_denied = verdict.problems().any(|found| found.check == Check::Denied)
        && seen.cluster.source.broker_failure().is_none();
    // The cluster of a restore drill never becomes healthy, so waiting cannot help.
    let is_loaded_drill = seen.cluster.source.is_drill && seen.cluster.source.has_metadata();
    Ok(AttemptResult {
        code,
        output: text,
        reason: verdict.summary().to_owned(),
        is_final: is_denied || is_loaded_drill || wait::is_metadata_inaccessible(&seen.cluster),
    })
}
