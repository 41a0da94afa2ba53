//! `kraftd can-stop`: whether nodes can stop now, and if not, for what to wait.

use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Args};
use kraftd_core::types::format::list;
use kraftd_core::types::{Failure, FailureKind};
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::facts::broker::BrokerFacts;
use kraftd_diagnosis::stop::{Answer, Nodes, Question, Reply, waves};
use kraftd_shell::server::brokers::closed_brokers;
use serde_json::json;

use super::broker_session::BrokerSession;
use super::look::{Looked, look, never_known, now, sleep};
use super::remote::SourceArgs;
use super::terminal::Text;
use super::{report, watch};

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd can-stop --json: the document of /api/v1/can-stop
  answer, text           yes, no or unknown; the sentences
  final                  waiting cannot turn the answer into a yes
  offset, nodes          of the metadata, or null without the log; the nodes of the question
  waitFor, silent        nodes that must return or catch up; brokers that count as gone
  outcomes               the first 100 partitions, or --all, under losesData, goesOffline,
                         stopsWrites, delaysRecovery and noReserve; unavoidable repeats some
  counts                 the whole length of each of these lists
  changes                {partition, leader, isr} after the stop; 100, or --all
  waves                  with --waves, the only key: lists of node ids
";

/// `--wait` ends once all awaited followers have been stuck for so long.
const STUCK_WAIT: Duration = Duration::from_secs(60);
/// The shortest pause between two attempts of `--wait`.
const PAUSE: Duration = Duration::from_secs(1);

/// Arguments of `can-stop`.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("nodes").required(true).args(["node", "rack", "waves"])))]
pub(super) struct CanStopArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Brokers or controllers that stop together, separated by commas.
    #[arg(long, value_name = "ID", value_delimiter = ',', alias = "broker")]
    node: Vec<i32>,
    /// All brokers of this rack.
    #[arg(long, value_name = "RACK")]
    rack: Option<String>,
    /// Ask again until the answer is yes, waiting cannot help, or this time (such as 30m) is over.
    #[arg(long, value_name = "TIME", conflicts_with = "source")]
    #[arg(value_parser = parse_time)]
    wait: Option<Option<Duration>>,
    /// Ask whether the nodes can leave for good.
    #[arg(long)]
    remove: bool,
    /// Accept outages that also happen while all replicas are in sync, as with one replica.
    #[arg(long)]
    allow_unavoidable: bool,
    /// min.insync.replicas of the brokers' files, for clusters whose metadata has no default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min_isr: Option<u16>,
    /// Instead, print groups of nodes that can restart together, one on each line.
    #[arg(long, conflicts_with_all = ["wait", "remove", "allow_unavoidable"])]
    waves: bool,
    /// The most nodes in one wave.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    #[arg(conflicts_with_all = ["node", "rack"])]
    max: Option<u16>,
    /// List all partitions, not only the first.
    #[arg(long)]
    all: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

fn parse_time(text: &str) -> Result<Duration, &'static str> {
    let signed = text.parse::<jiff::SignedDuration>().ok();
    let time = signed.and_then(|it| Duration::try_from(it).ok());
    time.ok_or("write a time with its unit, as in 90s, 30m or 2h")
}

pub(super) fn run(args: &CanStopArgs) -> Result<ExitCode, Failure> {
    match args.waves {
        true => print_waves(args),
        false => print_answer(args.clone()),
    }
}

/// A look with the sick brokers and the progress that the leader does not report.
fn look_and_watch(
    source: &SourceArgs,
    question: &Question<'_>,
    session: &mut Option<BrokerSession>,
) -> Looked {
    let mut seen = look(source, session)?;
    let Ok(first) = &seen else {
        return Ok(seen);
    };
    if source.fetch.remote.brokers()?.is_none() {
        return Ok(seen);
    }
    let answer = question.answer(first.evidence())?;
    let lacks = |is_known| !first.facts.all_active(&first.image, is_known);
    let extent = watch::Extent {
        sick_brokers: first.facts.source.broker_view().is_none(),
        log_ends: answer.waits_for_nodes() && lacks(BrokerFacts::is_replication_measured),
        disks: answer.reply == Reply::Yes && lacks(|broker| broker.disks.value().is_some()),
        entrances: false,
    };
    let (remote, image) = (&source.fetch.remote, &first.image);
    let watched = watch::watch(remote, &first.facts, image, extent)?;
    if watched.took_long {
        drop(seen);
        seen = look(source, session)?;
    }
    if let Ok(it) = &mut seen {
        watched.add_to(&mut it.facts, &it.image);
    }
    Ok(seen)
}

fn answer(args: &CanStopArgs, session: &mut Option<BrokerSession>) -> Result<Answer, Failure> {
    let question = Question {
        nodes: (args.rack.as_deref()).map_or(Nodes::Ids(&args.node), Nodes::Rack),
        removes: args.remove,
        allows_unavoidable: args.allow_unavoidable,
        min_isr: args.source.min_isr(args.min_isr),
        lists_all: args.all,
    };
    let mut look = match look_and_watch(&args.source, &question, session)? {
        Ok(look) => look,
        Err(answer) => return Ok(*answer),
    };
    let answer = question.answer(look.evidence())?;
    if answer.reply != Reply::Yes {
        return Ok(answer);
    }
    if let Some(failure) = args.source.fetch.remote.broker_failure()
        && look.facts.quorum.needs_outside_watch(&look.image)
    {
        return Ok(never_known(format!(
            "A sick broker may go unnoticed. {failure}."
        )));
    }
    let closed = super::network::block_on(closed_brokers(&look.image))?;
    if closed.is_empty() {
        return Ok(answer);
    }
    look.facts.quorum.unproven.extend(closed);
    question.answer(look.evidence())
}

fn print_answer(mut args: CanStopArgs) -> Result<ExitCode, Failure> {
    let (start, mut printed) = (now(), Vec::new());
    let limit = args
        .wait
        .map_or(Duration::ZERO, |it| it.unwrap_or(Duration::MAX));
    let (mut stuck_since, mut session) = (None, None);
    let answer = loop {
        let attempt = now();
        let answer = answer(&args, &mut session)?;
        stuck_since = answer.is_stuck.then(|| stuck_since.unwrap_or(attempt));
        let is_in_vain = stuck_since.is_some_and(|since| since.elapsed() > STUCK_WAIT);
        // The broker of --bootstrap-server may be the one that the command has waited for.
        let has_waited = !printed.is_empty();
        if answer.is_final && has_waited && args.source.fetch.remote.forget_broker_failure() {
            printed.clear();
            continue;
        }
        let left = limit.saturating_sub(start.elapsed());
        // A broker that is deleting a topic seems to hide it for a moment.
        let is_final = answer.is_final && (session.is_none() || answer.lines == printed);
        if answer.reply == Reply::Yes || is_final || is_in_vain || left.is_zero() {
            break answer;
        }
        if answer.lines != printed {
            report::note(&format!("waiting: {}", answer.lines.join(" ")));
            printed = answer.lines;
        }
        // Each attempt copies the metadata, so a large cluster is asked less often.
        sleep(PAUSE.max(2 * attempt.elapsed()).min(left));
    };
    let text = match args.json {
        true => answer.json().line(),
        false => {
            let (mut out, title) = (Text::for_stdout(), format!("{}.", answer.reply.title()));
            let severity =
                [Severity::Healthy, Severity::Critical, Severity::Unknown][answer.reply as usize];
            out.titled(severity, &title, &answer.lines[0]);
            answer.lines[1..].iter().for_each(|line| out.prose(2, line));
            out.out.into()
        }
    };
    let code = [0, 2, 3][answer.reply as usize];
    Ok(report::print_found(ExitCode::from(code), &text))
}

fn print_waves(args: &CanStopArgs) -> Result<ExitCode, Failure> {
    let unknown = |sentence: &str| FailureKind::Unreachable.with(sentence);
    let look = look(&args.source, &mut None)?.map_err(|it| unknown(&it.lines.join(" ")))?;
    let hidden = look
        .facts
        .source
        .broker_view()
        .and_then(|view| view.doubt(&look.image));
    if let Some(doubt) = &look.doubt.or_else(|| Some(hidden?.text)) {
        return Err(unknown(doubt));
    }
    let max = args.max.map_or(usize::MAX, usize::from);
    let waves = waves(&look.image, &look.facts.quorum, max);
    let text = match args.json {
        true => format!("{}\n", json!({"waves": waves})),
        false => waves
            .iter()
            .map(|it| list(it).replace(' ', "") + "\n")
            .collect(),
    };
    report::note(
        "each line has the node ids of a wave; first run `kraftd can-stop --wait --node IDS`",
    );
    Ok(report::print_found(ExitCode::SUCCESS, text.as_bytes()))
}
