//! `kraftd status`: whether a cluster is healthy, and if not: why, since when, and what to do.

use std::process::ExitCode;

use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::json;

use super::past::Past;
use super::remote::SourceArgs;
use super::sickness::{self, Watched};
use super::{quorum, report, status_text};
use crate::advice::Defaults;
use crate::advice::{self, Check, Counts, Finding, Scope, Severity, Subject, Verdict, node};
use crate::net::wall_clock;
use crate::observe::Leaf;
use crate::types::{Failure, FailureKind, Timestamp};

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd status --json: the document of /api/v1/status; times are ISO-8601
  verdict                healthy, degraded, critical or unknown
  summary                the cause and its worst effect; without one, what works
  findings               the worst first
    check, severity      the rule; critical, degraded, unknown or advice
    since, sinceExact    when it began; if not exact, it may have begun earlier
    text, effects        the cause, and {state, count, text} of its partitions
    advice, commands     what to do
    actions              the same as names, such as start-broker
    brokers, controller, topics   what it concerns
  affected               partitions under offline, underMinIsr, underReplicated and reassigning
  truncated              a list was cut at 100 entries; --all prevents that
  explanations           with --topic: {partition, state, since, sinceExact, after, text,
                         replicas: {broker, text}, remedies: {text, command, action, mayLose}}
  reasons                the findings without advice, and their effects: {severity, text, command}
  brokers, topics, partitions   counts of the whole cluster: total, fenced, and as in affected
  assumedMinIsr          used where the metadata has no min.insync.replicas
  complete, provenance   whether all metadata was read, and up to where
  clusterId, version     of the cluster, and of kraftd
  nodeId, started, state, ready   of the node that serves the route; null here
";

/// Arguments of `status`.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Check only this topic, and explain each of its partitions that is in trouble.
    #[arg(long, value_name = "TOPIC", conflicts_with = "broker")]
    topic: Option<String>,
    /// Check only this broker and its partitions.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,
    /// List all partitions, topics and commands, not only the first.
    #[arg(long)]
    all: bool,
    /// Hide the advice of these checks, separated by commas; may be repeated.
    #[arg(
        long,
        value_name = "CHECK",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    #[arg(value_parser = PossibleValuesParser::new(advice_names()))]
    ignore: Vec<String>,
    /// min.insync.replicas of the brokers' files, for clusters whose metadata has no default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min_isr: Option<u16>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

fn advice_names() -> impl Iterator<Item = &'static str> {
    let advice = Check::ALL.iter().filter(|it| it.is_advice());
    advice.map(|it| it.name())
}

pub(super) fn run(args: &StatusArgs) -> Result<ExitCode, Failure> {
    check(args, None)
}

/// `watched` is the result of a long watch, after which the check begins again.
fn check(args: &StatusArgs, watched: Option<Watched>) -> Result<ExitCode, Failure> {
    let remote = &args.source.fetch.remote;
    let (is_live, mut outline) = (remote.is_given(), quorum::outline(remote)?);
    if outline.lacks_leader {
        let findings = std::mem::take(&mut outline.findings);
        let overview = "Brokers and partitions are unknown: only a leader serves the metadata. \
                        `kraftd status DIR` shows the last state in the directory of a node.";
        let verdict = Verdict::new(None, findings, overview.to_owned());
        return Ok(print(args, verdict, None, outline.cluster_id));
    }
    let past = match args.source.load(true) {
        Err(failure) => {
            let (check, text, advice) = without_metadata(failure)?;
            let text = format!("{text}, so brokers and partitions are unknown.");
            let finding = Finding::new(check, Severity::Unknown, &text, advice);
            outline.findings.push(finding);
            let verdict = Verdict::new(None, outline.findings, text);
            return Ok(print(args, verdict, None, outline.cluster_id));
        }
        Ok(past) => past,
    };
    let is_first = watched.is_none();
    let watched =
        watched.map_or_else(|| sickness::watch(remote, &outline.facts, &past.image), Ok)?;
    if is_first && watched.took_long {
        drop(past);
        super::progress::restart();
        return check(args, Some(watched));
    }
    watched.add_to(&mut outline.facts, &past.image);
    let mut counts = Counts::default();
    let stated = args.source.min_isr(args.min_isr);
    counts.update(&past.image, Defaults::new(&past.image, stated));
    let (now, topic) = (wall_clock(), args.topic.as_deref().map(Scope::Topic));
    let subject = Subject {
        counts: &counts,
        timeline: &past.timeline,
        quorum: &outline.facts,
        now,
        as_of: if is_live { now } else { past.provenance.time },
        scope: topic
            .or_else(|| args.broker.map(Scope::Broker))
            .unwrap_or_default(),
        lists_all: args.all,
    };
    if let Some(sentence) = subject.why_invalid() {
        return Err(FailureKind::NotFound.with(sentence));
    }
    let mut findings = outline.findings;
    findings.extend(of_source(&past, is_live, now));
    let overview = format!("{}{}.", outline.leader, node::online(&past.image));
    let verdict = Verdict::new(Some(&subject), findings, overview);
    let cluster_id = outline.cluster_id.or_else(|| past.cluster.clone());
    Ok(print(args, verdict, Some((&subject, &past)), cluster_id))
}

/// The check, the cause and the advice if a failure leaves the state unknown; else that failure.
pub(super) fn without_metadata(
    failure: Failure,
) -> Result<(Check, &'static str, &'static str), Failure> {
    let words = match failure.kind {
        FailureKind::Unreachable => (
            Check::Stale,
            "No leader sent the metadata",
            "The quorum may just have lost its majority; try again.",
        ),
        FailureKind::Rejected => (
            Check::Stale,
            "The controllers do not tell the id of the cluster",
            "Below metadata.version 3.7, pass --cluster-id. If they are starting, try again.",
        ),
        FailureKind::TooNew => (
            Check::Incomplete,
            "The metadata has something that this release cannot read",
            "If a newer Kafka release wrote it, upgrade kraftd.",
        ),
        _ => return Err(failure),
    };
    report::note(&failure.text);
    Ok(words)
}

/// What the source cannot show.
fn of_source(past: &Past, is_live: bool, now: Timestamp) -> Vec<Finding> {
    let mut found = Vec::new();
    if past.lacks_records {
        let text = "Records are missing, so the state may be outdated.";
        let advice = "`kraftd fsck` shows the damage. Use the directory of another node.";
        found.push(Finding::new(
            Check::Incomplete,
            Severity::Unknown,
            text,
            advice,
        ));
    }
    if !is_live {
        let end = super::past::files_end(past, now);
        let text = format!("{end}; the quorum and later changes are unknown.");
        let advice = "For the present state, use --bootstrap-controller.";
        found.push(Finding::new(Check::Stale, Severity::Unknown, text, advice));
    }
    found
}

fn print(
    args: &StatusArgs,
    mut verdict: Verdict,
    metadata: Option<(&Subject<'_>, &Past)>,
    cluster_id: Option<String>,
) -> ExitCode {
    let subject = metadata.map(|(subject, _)| subject);
    let fine = subject.and_then(|it| status_text::fine(&verdict, it));
    let is_ignored = |it: &Finding| args.ignore.iter().any(|name| name == it.check.name());
    verdict.findings.retain(|it| !is_ignored(it));
    let connection = args.source.fetch.connection();
    let text = if args.json {
        let source = json!({
            "clusterId": cluster_id,
            "complete": metadata.is_some_and(|(_, past)| !past.lacks_records),
            "provenance": metadata.map(|(_, it)| Leaf::Provenance(it.provenance).json(false)),
        });
        advice::json::document(&verdict, subject.map(|it| it.counts), &connection, &source).line()
    } else {
        status_text::text(&verdict, subject, fine, &connection).into()
    };
    let code = match verdict.severity {
        Severity::Critical | Severity::Degraded => 2,
        Severity::Unknown => 3,
        Severity::Advice | Severity::Healthy => 0,
    };
    report::print_found(ExitCode::from(code), &text)
}
