//! `kraftd status`: whether a cluster is healthy, and if not: why, since when, and what to do.

use std::process::ExitCode;

use clap::Args;
use clap::builder::PossibleValuesParser;
use serde_json::json;

use super::past::Past;
use super::remote::SourceArgs;
use super::watch::{self, Extent, Watched};
use super::{quorum, report, status_text};
use crate::advice::ClusterFacts;
use crate::advice::checks::node;
use crate::advice::checks::quorum::lacks_leader;
use crate::advice::{self, Check, Counts, Finding, Scope, Severity, Subject, Verdict};
use crate::advice::{Defaults, Timeline};
use crate::net::wall_clock;
use crate::observe::Leaf;
use crate::storage::strays;
use crate::tools::client_view::ClientView;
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
  sharedRemedies         one command for several of them: the keys of remedies, and partitions
  reasons                the findings without advice, and their effects: {severity, text, command}
  brokers, topics, partitions   counts of the whole cluster: total, fenced, and as in affected
  unchecked              the checks that lack their facts, each with the reason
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

impl StatusArgs {
    fn scope(&self) -> Scope<'_> {
        let topic = self.topic.as_deref().map(Scope::Topic);
        topic
            .or_else(|| self.broker.map(Scope::Broker))
            .unwrap_or_default()
    }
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
    let is_live = remote.is_given();
    let mut facts = match quorum::facts(remote) {
        Ok(facts) if lacks_leader(&facts) => return without_log(args, facts, None),
        Ok(facts) => facts,
        Err(failure) => return without_log(args, ClusterFacts::default(), Some(failure)),
    };
    let past = match args.source.load(true) {
        Ok(past) => past,
        Err(failure) => return without_log(args, facts, Some(failure)),
    };
    let is_first = watched.is_none();
    let watched = watched.map_or_else(
        || watch::watch(remote, &facts, &past.image, Extent::Everything),
        Ok,
    )?;
    if is_first && watched.took_long {
        drop(past);
        super::progress::restart();
        return check(args, Some(watched));
    }
    watched.add_to(&mut facts, &past.image);
    let mut counts = Counts::default();
    let stated = args.source.min_isr(args.min_isr);
    counts.update(&past.image, Defaults::new(&past.image, stated));
    let now = wall_clock();
    let subject = Subject {
        counts: &counts,
        timeline: &past.timeline,
        facts: &facts,
        now,
        as_of: if is_live { now } else { past.provenance.time },
        scope: args.scope(),
        lists_all: args.all,
    };
    if let Some(sentence) = subject.why_invalid() {
        return Err(FailureKind::NotFound.with(sentence));
    }
    let mut findings = quorum::findings(&facts);
    findings.extend(remote.broker_failure().map(|failure| {
        let text = "The brokers' files are unknown, and a sick broker may go unnoticed.";
        let advice = format!("{failure}. The option takes several brokers, separated by commas.");
        Finding::new(Check::PartialView, Severity::Unknown, text, advice)
    }));
    findings.extend(of_source(&past, is_live, now));
    findings.extend(of_strays(args, &past, &subject)?);
    let overview = format!("{}{}.", leader(&facts), node::online(&past.image));
    let mut verdict = Verdict::new(Some(&subject), findings, overview);
    // A finding already says that files show nothing of the present.
    verdict.unchecked.retain(|_| is_live);
    let cluster_id = facts
        .controllers()
        .cluster_id
        .map(str::to_owned)
        .or_else(|| past.cluster.clone());
    Ok(print(
        args,
        verdict,
        Some(&subject),
        Some(&past),
        cluster_id,
    ))
}

/// Answers with the quorum and with what the brokers tell. Without `failure`, no leader responds.
fn without_log(
    args: &StatusArgs,
    facts: ClusterFacts,
    failure: Option<Failure>,
) -> Result<ExitCode, Failure> {
    let remote = &args.source.fetch.remote;
    let mut findings = quorum::findings(&facts);
    let is_late = failure
        .as_ref()
        .is_some_and(|it| it.kind == FailureKind::Unreachable);
    let obstacle = failure.map(without_metadata).transpose()?;
    if is_late
        && facts.controllers().leader_address().cloned().is_some()
        && quorum::commits_nothing(remote)?
    {
        let text = "The leader has committed nothing since its election.";
        let advice = "A majority of the voters must fetch its log. Start any missing voter, and \
                      check the logs and the connections of those that lag.";
        let finding = Finding::new(Check::CommitsStalled, Severity::Critical, text, advice);
        findings.push(finding);
    }
    if let Some(view) = remote.client_view() {
        return of_brokers(args, view, facts, findings, obstacle.map(|it| it.2));
    }
    let mut overview = "Brokers and partitions are unknown: only a leader serves the metadata. \
                        `kraftd status DIR` shows the last state in the directory of a node."
        .to_owned();
    if let Some((check, cause, advice)) = obstacle {
        let text = format!("{cause}, so brokers and partitions are unknown.");
        overview = match leader(&facts).strip_suffix(", ") {
            Some(quorum) => format!("{quorum}."),
            None => "The quorum is unknown, too.".to_owned(),
        };
        findings.push(Finding::new(check, Severity::Unknown, text, advice));
    }
    if remote.is_given() && remote.brokers().is_ok_and(|it| it.is_none()) {
        overview += " With --bootstrap-server, a running broker tells what it knows.";
    }
    let verdict = Verdict::new(None, findings, overview);
    Ok(print(
        args,
        verdict,
        None,
        None,
        facts.controllers().cluster_id.map(str::to_owned),
    ))
}

/// The verdict is never "healthy": a broker does not say whether it hides topics.
fn of_brokers(
    args: &StatusArgs,
    mut view: ClientView,
    mut facts: ClusterFacts,
    mut findings: Vec<Finding>,
    obstacle: Option<String>,
) -> Result<ExitCode, Failure> {
    let (remote, mut advice) = (&args.source.fetch.remote, view.gaps());
    advice.push(
        "Times, causes, sick brokers and some advice need the controllers' log. A broker that \
         clients do not see counts as fenced."
            .to_owned(),
    );
    let isolation = view.isolation(facts.controllers().leader_address().cloned().is_some());
    findings.splice(..0, isolation);
    let forwarded = view
        .leader
        .take()
        .filter(|_| facts.controllers().leader_address().cloned().is_none());
    let direct = forwarded.map(|answer| {
        facts = quorum::facts_of(remote, vec![answer]);
        std::mem::replace(&mut findings, quorum::findings(&facts))
    });
    advice.extend(obstacle.or_else(|| Some(direct?.pop()?.text)));
    watch::watch(remote, &facts, &view.image, Extent::Readings)?.add_to(&mut facts, &view.image);
    let mut counts = Counts::default();
    counts.update(
        &view.image,
        Defaults::new(&view.image, args.min_isr.map(usize::from)),
    );
    let now = wall_clock();
    let subject = Subject {
        counts: &counts,
        timeline: &Timeline::default(),
        facts: &facts,
        now,
        as_of: now,
        scope: args.scope(),
        lists_all: args.all,
    };
    if subject.why_invalid().is_some() {
        let what = args.topic.as_ref().map_or("broker", |_| "topic");
        return Err(
            FailureKind::NotFound.with(format!("No such {what} is visible. {}", view.source()))
        );
    }
    findings.push(Finding::new(
        Check::PartialView,
        Severity::Unknown,
        view.source(),
        advice.join(" "),
    ));
    let overview = format!("{}{}.", leader(&facts), node::online(&view.image));
    let known = Vec::from_iter(findings.iter().map(|it| it.check));
    let mut verdict = Verdict::new(Some(&subject), findings, overview);
    verdict
        .findings
        .retain(|it| known.contains(&it.check) || view.proves(it));
    let cluster_id = remote.brokers()?.map(|it| it.cluster_id.clone());
    Ok(print(args, verdict, Some(&subject), None, cluster_id))
}

/// The check, the cause and the advice if a failure leaves the state unknown; else that failure.
pub(super) fn without_metadata(failure: Failure) -> Result<(Check, &'static str, String), Failure> {
    let (check, cause, advice) = match failure.kind {
        FailureKind::Unreachable => {
            return Ok((
                Check::Stale,
                "The metadata did not arrive",
                format!("{failure}."),
            ));
        }
        FailureKind::Denied | FailureKind::Hidden => {
            return Ok((
                Check::Denied,
                "This user cannot read the metadata",
                format!("{failure}."),
            ));
        }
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
    Ok((check, cause, advice.to_owned()))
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

fn of_strays(
    args: &StatusArgs,
    past: &Past,
    subject: &Subject<'_>,
) -> Result<Vec<Finding>, Failure> {
    let found = args.source.path().map(strays::list).transpose()?;
    let image = (!past.lacks_records).then_some(&past.image);
    Ok(advice::checks::strays::findings(
        &found.unwrap_or_default(),
        image,
        subject.examples_max(),
    ))
}

fn print(
    args: &StatusArgs,
    mut verdict: Verdict,
    subject: Option<&Subject<'_>>,
    past: Option<&Past>,
    cluster_id: Option<String>,
) -> ExitCode {
    let fine = subject.and_then(|it| status_text::fine(&verdict, it));
    let is_ignored = |it: &Finding| args.ignore.iter().any(|name| name == it.check.name());
    verdict.findings.retain(|it| !is_ignored(it));
    let connection = args.source.fetch.connection();
    let text = if args.json {
        let source = json!({
            "clusterId": cluster_id,
            "complete": past.is_some_and(|it| !it.lacks_records),
            "provenance": past.map(|it| Leaf::Provenance(it.provenance).json(false)),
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

fn leader(facts: &ClusterFacts) -> String {
    let voters = crate::types::counted(facts.quorum.voters.len(), "voter");
    facts
        .quorum
        .leader
        .map(|id| format!("Controller {id} leads. {voters}, "))
        .unwrap_or_default()
}
