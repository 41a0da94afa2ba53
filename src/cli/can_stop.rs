//! `kraftd can-stop`: whether nodes can stop now, and if not, for what to wait.

use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Args};
use kraftd_common::{Failure, FailureKind};
use kraftd_core::image::Broker;
use kraftd_core::types::NodeId;
use kraftd_core::types::format::list;
use kraftd_diagnosis::checks::quorum::lacks_leader;
use kraftd_diagnosis::checks::source::finding_for_read_failure;
use kraftd_diagnosis::facts::broker::BrokerFacts;
use kraftd_diagnosis::facts::source::SourceKind;
use kraftd_diagnosis::stop::{Answer, Nodes, Question, Reply, restart_waves};
use kraftd_diagnosis::{Fact, Severity};
use kraftd_network::client::brokers::{answering_brokers, closed_brokers};
use serde_json::json;

use super::addresses::SourceArgs;
use super::collect::{CollectOptions, Collector, Extent, denial_finding, findings_of_quorum, now};
use super::report;
use super::terminal::Text;
use super::wait::{self, RetryTimer, TimeLimit};
use crate::inspection::source::observation::Observation;

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd can-stop --json: the document of /api/v1/can-stop
  answer, text           yes, no or unknown; the explanation
  final                  waiting cannot turn the answer into a yes
  offset, nodes          the metadata offset, or null without the log; the nodes to stop
  waitFor, silent        nodes that must return or catch up; brokers that count as down
  outcomes               the first 100 partitions, or --all, under losesData, goesOffline,
                         stopsWrites, delaysRecovery and noReserve; unavoidable repeats some
  counts                 the full length of each of these lists
  changes                {partition, leader, isr} after the stop; 100, or --all
  waves                  with --waves, the only key: lists of node ids
";

/// `--wait` gives up once all followers that it waits for have been stuck for this long.
const STUCK_FOLLOWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `can-stop`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("nodes").required(true).args(["node", "rack", "waves"])))]
pub(super) struct CanStopArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Brokers or controllers that stop together, separated by commas.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    node: Vec<i32>,
    /// All brokers of this rack.
    #[arg(long, value_name = "RACK")]
    rack: Option<String>,
    /// Retry until the answer is yes, for at most this time (such as 30m). Stop if waiting cannot
    /// help.
    #[arg(long, value_name = "TIME", conflicts_with = "source")]
    #[arg(value_parser = TimeLimit::parse)]
    wait: Option<Option<TimeLimit>>,
    /// Check whether the nodes can be removed permanently.
    #[arg(long)]
    remove: bool,
    /// Accept outages that happen even with a full ISR, as with replication factor 1.
    #[arg(long)]
    allow_unavoidable: bool,
    /// The brokers' static min.insync.replicas, if the cluster has no dynamic default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min_isr: Option<u16>,
    /// Print waves: groups of nodes that can restart together, one per line.
    #[arg(long, conflicts_with_all = ["wait", "remove", "allow_unavoidable"])]
    waves: bool,
    /// The maximum number of nodes per wave.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(conflicts_with_all = ["node", "rack"])]
    max: Option<u16>,
    /// List all partitions, not only the first few.
    #[arg(long)]
    all: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &CanStopArgs) -> anyhow::Result<ExitCode> {
    let wanted = CollectOptions {
        history: false,
        proof: true,
        min_isr: args.min_isr,
    };
    let collector = Collector::new(&args.source, wanted);
    if args.waves {
        print_waves(args, collector)
    } else {
        print_answer(args, collector)
    }
}

/// The answer "Unknown". `is_final` means that waiting cannot change it.
fn unknown_answer(is_final: bool, lines: Vec<String>) -> Answer {
    let mut answer = Answer::unknown(lines);
    answer.is_final = is_final;
    answer
}

/// Observes the cluster. Fails if the principal may not even look up the cluster id, and no broker
/// has supplied the metadata either.
fn observe_cluster(collector: &mut Collector<'_>) -> Result<Observation, Failure> {
    let seen = collector.observe()?;
    let source = &seen.cluster.source;
    match &source.log_read_failure {
        Some(why) if why.kind == FailureKind::Hidden && !source.has_metadata() => Err(why.clone()),
        _ => Ok(seen),
    }
}

/// Returns the answer "Unknown" with its reasons if the metadata is missing or outdated, or if the
/// principal may not read the leader's report. Returns `None` if the effect of the stop can be
/// predicted.
fn unknown_if_unpredictable(seen: &Observation) -> Option<Answer> {
    let facts = &seen.cluster;
    let source = &facts.source;
    let denied = || denial_finding(facts).map(|found| format!("{} {}", found.text, found.advice));
    let of_quorum = lacks_leader(facts).then(|| {
        let findings = findings_of_quorum(facts).into_iter();
        let mut lines = Vec::from_iter(findings.map(|found| found.text));
        lines.push("Only the active controller serves the metadata log.".to_owned());
        lines
    });

    match &source.kind {
        SourceKind::Log | SourceKind::Files { .. } => Some(unknown_answer(true, vec![denied()?])),
        SourceKind::Brokers(view) => {
            let lack = view.why_outdated()?;
            let lines = match of_quorum {
                Some(lines) if !view.is_quorum_hidden() => lines,
                _ => vec![lack.text, lack.advice.to_owned()],
            };
            Some(unknown_answer(lack.is_permanent, lines))
        }
        SourceKind::Nothing => {
            let failure = source.log_read_failure.as_ref();
            let found = failure.and_then(finding_for_read_failure).into_iter();
            let lines = found
                .flat_map(|found| [found.text, found.advice.to_string()])
                .chain(denied());
            let mut lines = of_quorum.unwrap_or_else(|| lines.collect());
            lines.extend(source.broker_failure().iter().map(|why| format!("{why}.")));
            Some(unknown_answer(wait::is_metadata_inaccessible(facts), lines))
        }
    }
}

/// Samples the brokers, and adds the sick brokers, log end offsets and disk space to the
/// observation, as far as the answer depends on them.
fn sample_brokers(
    collector: &mut Collector<'_>,
    seen: Observation,
    question: Question<'_>,
) -> Result<Observation, Failure> {
    if collector.remote.brokers()?.is_none() {
        return Ok(seen);
    }

    // The preliminary answer decides which measurements are needed.
    let answer = seen.can_stop(question)?;
    let facts = &seen.cluster;
    let lacks = |is_known| !facts.all_active_brokers_satisfy(seen.image(), is_known);
    let extent = Extent {
        new_stalls: answer.reply == Reply::Yes,
        log_ends: answer.waits_for_nodes() && lacks(BrokerFacts::is_replication_measured),
        disks: answer.reply == Reply::Yes && lacks(|broker| broker.disks.value().is_some()),
        fenced_brokers: answer.involves_fenced_broker(seen.image()),
        ..Extent::default()
    };
    collector.watch(seen, &extent)
}

/// Looks at the cluster once, and answers the question.
fn check_once(args: &CanStopArgs, collector: &mut Collector<'_>) -> Result<Answer, Failure> {
    let ids = Vec::from_iter(args.node.iter().copied().map(NodeId));
    let question = Question {
        nodes: (args.rack.as_deref()).map_or(Nodes::Ids(&ids), Nodes::Rack),
        is_permanent: args.remove,
        allows_unavoidable: args.allow_unavoidable,
        min_isr: None,
        lists_all: args.all,
    };

    // With `--wait`, a bootstrap broker that is down is no error: the next attempt tries it again.
    if args.wait.is_some() && collector.remote.awaits_broker() {
        let failure = collector.remote.broker_failure();
        let lines = failure.map(|why| format!("{why}."));
        collector.remote.forget_broker_failure();
        return Ok(Answer::unknown(Vec::from_iter(lines)));
    }

    let seen = observe_cluster(collector)?;
    if let Some(answer) = unknown_if_unpredictable(&seen) {
        return Ok(answer);
    }

    // A long watch reads the cluster again, so the new observation needs the same check.
    let mut seen = sample_brokers(collector, seen, question)?;
    let answer = unknown_if_unpredictable(&seen).map_or_else(|| seen.can_stop(question), Ok)?;
    if answer.reply != Reply::Yes {
        return Ok(answer);
    }

    // Whatever the metadata says, a broker whose port is closed must not count as running, and one
    // that answers must not count as stopped.
    let image = seen.image();
    let unasked_brokers = Vec::from_iter(unqueried_fenced_brokers(&seen, &answer));
    let probes = async { tokio::join!(closed_brokers(image), answering_brokers(&unasked_brokers)) };
    let (closed, answering) = super::network::block_on(probes)?;
    if closed.is_empty() && answering.is_empty() {
        return Ok(answer);
    }

    seen.cluster.quorum.unproven_nodes.extend(closed);
    for id in answering {
        let facts = seen.cluster.brokers.entry(id).or_default();
        facts
            .controllers_property_if_cut_off
            .get_or_insert_default();
    }
    seen.can_stop(question)
}

/// The fenced brokers that are to stop and may still serve clients, but that this command has not
/// queried. A broker is left out if an active one has taken over its address, and would answer in
/// its place.
fn unqueried_fenced_brokers<'a>(
    seen: &'a Observation,
    answer: &Answer,
) -> impl Iterator<Item = &'a Broker> {
    let image = seen.image();
    let is_unasked = |broker: &&Broker| {
        let facts = seen.cluster.brokers.get(&broker.id);
        facts.is_none_or(|facts| facts.service == Fact::default())
    };
    let keeps_its_address = |broker: &&Broker| {
        let mut active = image.brokers().values().filter(|other| other.is_active());
        active.all(|other| other.endpoints != broker.endpoints)
    };

    let servers = answer.possible_servers.iter();
    servers
        .filter_map(|id| image.broker(*id))
        .filter(is_unasked)
        .filter(keeps_its_address)
}

fn print_answer(args: &CanStopArgs, mut collector: Collector<'_>) -> anyhow::Result<ExitCode> {
    let mut wait = RetryTimer::begin(args.wait);
    let mut has_waited = false;
    let mut stuck_since = None;
    let answer = loop {
        let attempt = now();
        let answer = check_once(args, &mut collector)?;
        stuck_since = answer.is_stuck.then(|| stuck_since.unwrap_or(attempt));
        let is_in_vain = stuck_since.is_some_and(|since| since.elapsed() > STUCK_FOLLOWER_TIMEOUT);

        // The broker of --bootstrap-server may be the one that the command has waited for.
        if answer.is_final && has_waited && collector.remote.forget_broker_failure() {
            has_waited = false;
            continue;
        }
        if answer.reply == Reply::Yes || answer.is_final || is_in_vain || wait.is_over() {
            break answer;
        }

        wait.pause(answer.lines.join(" "));
        has_waited = true;
        if answer.awaits_broker_configs {
            collector.remote.forget_brokers();
        }
    };

    let text = if args.json {
        answer.json().into_line()
    } else {
        let mut out = Text::for_stdout();
        let title = format!("{}.", answer.reply.title());
        let severity =
            [Severity::Healthy, Severity::Critical, Severity::Unknown][answer.reply as usize];
        out.titled(severity, &title, &answer.lines[0]);
        answer.lines[1..].iter().for_each(|line| out.prose(2, line));
        out.out.into()
    };
    let code = [0, 2, 3][answer.reply as usize];
    Ok(report::print_result(code, text))
}

fn print_waves(args: &CanStopArgs, mut collector: Collector<'_>) -> anyhow::Result<ExitCode> {
    let seen = observe_cluster(&mut collector)?;
    let view = seen.cluster.source.broker_view();
    let doubt = unknown_if_unpredictable(&seen)
        .map(|answer| answer.lines.join(" "))
        .or_else(|| seen.why_no_stop())
        .or_else(|| Some(view?.why_topics_hidden(seen.image())?.text));
    if let Some(sentence) = doubt {
        return Err(FailureKind::Unreachable.with(sentence).into());
    }

    let max = args.max.map_or(usize::MAX, usize::from);
    let waves = restart_waves(seen.image(), &seen.cluster.quorum, max);
    let text = if args.json {
        format!("{}\n", json!({"waves": waves}))
    } else {
        String::from_iter(waves.iter().map(|wave| list(wave).replace(' ', "") + "\n"))
    };

    let is_listed = |id: &NodeId| waves.iter().any(|wave| wave.contains(id));
    let brokers = seen.image().brokers().keys().copied();
    let omitted = Vec::from_iter(brokers.filter(|id| !is_listed(id)));
    if !omitted.is_empty() {
        let ids = list(omitted);
        report::note(&format!(
            "fenced brokers are left out: {ids}; see `kraftd status`"
        ));
    }
    report::remark(
        "each line lists nodes that can restart together; before each wave, run `kraftd can-stop \
         --wait --node IDS`",
    );
    Ok(report::print_result(0, text))
}
