//! `kraftd plan`: a reassignment in the JSON of `kafka-reassign-partitions.sh`.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::{ArgGroup, Args};
use kraftd_core::types::NodeId;
use kraftd_core::types::format::{bytes, count, number};
use kraftd_diagnosis::facts::needs::Need;
use kraftd_diagnosis::plan::{DiskSpace, Goal, Plan, Reassignment, Request};
use kraftd_diagnosis::remedies::{self, Bootstrap};
use kraftd_diagnosis::stop::silent_and_unseen_brokers;
use regex::Regex;

use super::addresses::SourceArgs;
use super::collect::{CollectOptions, Collector};
use super::remote::Remote;
use super::terminal::Text;
use super::{network, new_file, path, report, timeout};
use crate::inspection::source::observation::{Doubt, Observation};
use crate::runtime::Client;

/// The number of partitions in a file of `--batches`. One request may cause at most 10,000 records.
const BATCH_PARTITIONS: usize = 1_000;

const THROTTLE_ADVICE: &str = "Execute the plan without --throttle: kafka-reassign-partitions.sh \
    would wait for a broker that is down. To limit the copying, first run these commands. Their \
    rate, in bytes/s for each broker, must exceed the topics' normal replication. The tool's \
    --verify removes the throttle once the plan is complete.";

const GOAL_FLAGS: [&str; 3] = ["drain", "balance", "replication_factor"];

/// Arguments of `plan`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("goal").required(true).args(GOAL_FLAGS)))]
pub(super) struct PlanArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Move all replicas away from these brokers, separated by commas.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    drain: Vec<i32>,
    /// Spread replicas over racks, and even out the numbers of replicas and preferred leaders.
    #[arg(long)]
    balance: bool,
    /// Change the replication factor of --topic to N.
    #[arg(long, value_name = "N", requires = "topic")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=32_767))]
    replication_factor: Option<u16>,
    /// Move and count only the topics whose whole name matches this regular expression.
    #[arg(long, value_name = "PATTERN", value_parser = parse_pattern)]
    topic: Option<Regex>,
    /// Ignore racks, so that partitions may use fewer racks than now.
    #[arg(long)]
    disable_rack_aware: bool,
    /// The brokers' static min.insync.replicas, if the cluster has no dynamic default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min_isr: Option<u16>,
    /// Save the current assignment of the affected partitions to this new file.
    #[arg(long, value_name = "FILE", value_parser = path::parser())]
    rollback: Option<PathBuf>,
    /// Also write plan and rollback to this new directory, in files of 1,000 partitions.
    #[arg(long, value_name = "DIR", value_parser = path::parser())]
    batches: Option<PathBuf>,
}

fn parse_pattern(text: &str) -> Result<Regex, regex::Error> {
    Regex::new(text)?;
    Regex::new(&format!("^(?:{text})$"))
}

/// Warnings about what the source cannot show. Refuses a source that is no basis for a plan.
fn source_warnings(seen: &Observation) -> anyhow::Result<Vec<String>> {
    let source = &seen.cluster.source;
    if seen.doubts().contains(&Doubt::LacksRecords) {
        bail!(
            "records are missing from the metadata log, so the replica assignments may be outdated"
        );
    }
    let Some(view) = source.broker_view() else {
        return Ok(Vec::from_iter(seen.staleness()));
    };

    if let Some(failure) = &source.log_read_failure {
        report::note(&failure.text);
    }
    // Print the origin of the metadata now, because it also explains a later error about an unknown
    // topic or broker.
    report::note(&view.describe_origin(seen.image()));
    let mut warnings = view.missing_fact_warnings();
    warnings.push(
        "With broker access only, the plan does not account for cordoned directories, brokers that \
         are shutting down, or topics that this principal may not describe."
            .to_owned(),
    );
    Ok(warnings)
}

/// Why a plan may miss its goal: a source that the user has named has failed, or the metadata comes
/// from the brokers, and is outdated or lacks topics that the plan would have to move.
fn why_incomplete(args: &PlanArgs, seen: &Observation) -> Option<String> {
    // Only the controllers show cordoned directories, and only the brokers show full disks.
    if let Some(failure) = seen.cluster.source.failed_sources.values().next() {
        return Some(format!("The plan may be incomplete or unsafe. {failure}."));
    }

    let view = seen.cluster.source.broker_view()?;
    let hidden = match &args.drain[..] {
        // The user has selected the topics among those that the brokers show.
        _ if args.topic.is_some() => None,
        [] => view.why_topics_hidden(seen.image()),
        drained => drained
            .iter()
            .find_map(|id| view.why_topics_hidden_on(NodeId(*id))),
    };

    let lack = view.why_outdated().or(hidden)?;
    Some(format!(
        "The plan may be incomplete. {} {}",
        lack.text, lack.advice
    ))
}

/// Queries the disk space of the brokers. Also returns a warning if a broker does not report it.
fn query_disk_space(
    remote: &Remote,
    seen: &Observation,
) -> anyhow::Result<(DiskSpace, Option<String>)> {
    let Some(brokers) = remote.brokers()? else {
        return Ok(Default::default());
    };
    let level = seen.cluster.quorum.disk_warn_percent(seen.image());
    let query = async |client: &Client| brokers.space(&client.settings, seen.image(), level).await;
    Ok(network::with_client(remote.broker_client()?, None, query)?)
}

pub(super) fn run(args: &PlanArgs) -> anyhow::Result<ExitCode> {
    let wanted = CollectOptions {
        min_isr: args.min_isr,
        ..CollectOptions::default()
    };
    let mut collector = Collector::new(&args.source, wanted);
    let seen = collector.observe_metadata()?;
    let image = seen.image();
    let quorum = &seen.cluster.quorum;
    let warnings = source_warnings(&seen)?;

    let pattern = args.topic.as_ref();
    let selects = |name: &str| pattern.is_none_or(|pattern| pattern.is_match(name));
    if args.topic.is_some() && !image.topics_unordered().any(|topic| selects(topic.name())) {
        bail!("no topic matches --topic; for a prefix, write 'NAME.*'");
    }

    let (silent, _) = silent_and_unseen_brokers(image, quorum, &BTreeSet::new());
    let request = Request {
        silent_brokers: &Vec::from_iter(silent.iter().map(|id| id.0)),
        quorum,
        goal: match args.replication_factor {
            Some(factor) => Goal::ReplicationFactor(factor.into()),
            None if args.balance => Goal::Balance,
            None => Goal::Drain(&args.drain),
        },
        includes_topic: &selects,
        ignores_racks: args.disable_rack_aware,
        min_isr: seen.min_isr(),
    };

    let (space, unknown) = query_disk_space(&collector.remote, &seen)?;
    let mut plan = Plan::with_disk_space(image, request, &space)?;
    plan.warnings.extend(unknown);
    if seen.subject().lacks(Need::Moves) {
        plan.reassignments
            .iter()
            .try_for_each(|planned| planned.check_not_reassigning(image))?;
    }
    plan.warnings.extend(warnings);
    plan.failure_messages.extend(why_incomplete(args, &seen));

    let connection = collector.remote.connection();
    let bootstrap = Bootstrap::Address(Some(image), &connection);
    let summary = summary(args, &plan, space.is_known(), bootstrap);
    save_and_print(args, &plan, &summary)
}

/// Writes the files and prints the plan. The files come first: a plan without its rollback must not
/// be executed.
fn save_and_print(args: &PlanArgs, plan: &Plan<'_>, summary: &str) -> anyhow::Result<ExitCode> {
    timeout::disable();

    let failed = |path: &Path| format!("cannot create {}", path.display());
    let save = |path: &Path, moves: &[Reassignment<'_>], is_inverse| {
        new_file::create(path, |out| write_plan_json(out, moves, is_inverse))
    };
    if let Some(path) = &args.rollback {
        save(path, &plan.reassignments, true).with_context(|| failed(path))?;
    }
    if let Some(dir) = &args.batches {
        let save_batches = |draft: &Path| {
            for (number, batch) in (1..).zip(plan.reassignments.chunks(BATCH_PARTITIONS)) {
                let file = |kind| draft.join(format!("{kind}-{number:05}.json"));
                save(&file("rollback"), batch, true)?;
                save(&file("batch"), batch, false)?;
            }
            Ok(())
        };
        new_file::create_dir(dir, save_batches).with_context(|| failed(dir))?;
    }

    report::eprint_plain(summary);
    let printed = report::print(|out| write_plan_json(out, &plan.reassignments, false));
    if printed == ExitCode::SUCCESS && !plan.failure_messages.is_empty() {
        return Ok(ExitCode::from(2));
    }
    Ok(printed)
}

fn write_plan_json(
    out: &mut dyn Write,
    moves: &[Reassignment<'_>],
    is_inverse: bool,
) -> io::Result<()> {
    write!(out, "{{\"version\":1,\"partitions\":[")?;
    for (at, planned) in moves.iter().enumerate() {
        let partition = &planned.partition;
        let replicas = if is_inverse {
            partition.state.replicas()
        } else {
            &planned.replicas
        };

        write!(out, "{}\n{{\"topic\":", if at == 0 { "" } else { "," })?;
        serde_json::to_writer(&mut *out, partition.topic.name())?;
        write!(out, ",\"partition\":{},\"replicas\":", partition.index)?;
        serde_json::to_writer(&mut *out, replicas)?;
        write!(out, "}}")?;
    }
    writeln!(out, "\n]}}")
}

fn summary(args: &PlanArgs, plan: &Plan<'_>, has_sizes: bool, bootstrap: Bootstrap<'_>) -> String {
    let all = plan.reassignments.iter();
    let copies: usize = all.clone().map(Reassignment::new_replica_count).sum();
    let without_copy = all.filter(|planned| planned.new_replica_count() == 0);
    let (shrinks, reorders): (Vec<_>, Vec<_>) = without_copy
        .partition(|planned| planned.replicas.len() < planned.partition.state.replicas().len());
    let received_bytes = plan.load_changes.iter().map(|load| load.received_bytes);
    let total = received_bytes.fold(0, i64::saturating_add);

    let size = if has_sizes {
        format!("The data to copy is {}.", bytes(total))
    } else if args.source.fetch.remote.bootstrap_server.is_some() {
        "The plan counts replicas, not bytes: the brokers have reported no sizes.".to_owned()
    } else {
        "The plan counts replicas, not bytes: pass --bootstrap-server to include sizes and \
         free disk space."
            .to_owned()
    };
    let headline = if plan.reassignments.is_empty() {
        "The plan is empty.".to_owned()
    } else {
        format!(
            "The plan copies {} (the minimum for the distribution below is {}). For {}, it only \
             changes the replica order. {size}",
            count(copies, "replica"),
            number(plan.min_new_replicas()),
            count(reorders.len(), "partition")
        )
    };

    let mut lines = vec![headline];
    if !shrinks.is_empty() {
        let partitions = count(shrinks.len(), "partition");
        lines.push(format!("The plan deletes replicas of {partitions}."));
    }
    lines.extend(plan.failure_messages.iter().chain(&plan.warnings).cloned());
    if plan.reassignments.len() > BATCH_PARTITIONS && args.batches.is_none() {
        lines.push("The plan is large for one reassignment: split it with --batches.".to_owned());
    }

    let mut out = Text::for_stderr();
    lines.iter().for_each(|line| out.prose(0, line));
    if plan.throttle.is_some() {
        out.prose(0, THROTTLE_ADVICE);
    }
    for command in remedies::commands(plan.throttle.as_slice(), bootstrap) {
        out.command(2, &command);
    }

    let change = |[old, new]: [usize; 2]| format!("{} -> {}", number(old), number(new));
    let mut row = |broker: &str, replicas: &str, leaders: &str, received: &str| {
        let mut line = format!("{broker:>8}  {replicas:>18}  {leaders:>18}");
        if has_sizes {
            line += &format!("  {received:>10}");
        }
        out.row(&line);
    };
    row("BROKER", "REPLICAS", "PREFERRED LEADERS", "RECEIVES");
    for load in &plan.load_changes {
        let replicas = change(load.replica_counts);
        let leaders = change(load.leader_counts);
        let received = bytes(load.received_bytes);
        row(&load.broker.to_string(), &replicas, &leaders, &received);
    }

    // `report::eprint_plain` ends the last line itself.
    out.out.pop();
    out.out
}
