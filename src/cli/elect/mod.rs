//! `kraftd elect`: for each partition without a leader, elects the replica with the most complete
//! log.

mod restore_file;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use kraftd_common::{Failure, FailureKind};
use kraftd_config::HostPort;
use kraftd_core::image::Image;
use kraftd_core::types::{ErrorCode, NodeId, PartitionId};
use kraftd_diagnosis::elect::{
    self, Admin, Options, PartitionElection, Refusals, Reorder, Report, RestoreResult,
};
use kraftd_diagnosis::{ClusterFacts, Counts, MinIsrDefaults, PartitionName, Scope, Subject};
use kraftd_network::client::peer::{Changes, Connection};

use self::restore_file::RestoreFile;
use super::addresses::FetchArgs;
use super::network::with_client;
use super::past::ReplayedImage;
use super::remote::{self, Remote};
use super::terminal::Text;
use super::{path, report, timeout};
use crate::inspection::clients::replica_logs::{self, Listener};
use crate::runtime::{Client, ClientOptions};

/// The keys of `--json`, for `kraftd help json`.
pub(super) const JSON: &str = "\
kraftd elect --json: one object
  summary, executed      the first line of the text; whether --execute was given
  partitions             all that had no leader
    partition, replicas  each replica with broker, canLead, text, and its startOffset, endOffset
                         and lastEpoch, or null
    choice, guess        the best replica that can lead; whether only the metadata suggests it
    costs                what electing a leader does to the log of a broker: the offsets that are
                         dropped, trimmed and revived, each as [first, end] or null, and a text.
                         If compared is false, it is unknown which offsets are dropped
    longestInSync        the responding replica that stayed in the ISR longest; null if unknown
    recommended, hints   the broker for --accept-recommended, or null; notes on the choice
    unseen               the brokers whose logs the election overwrites without a comparison
    outcome              planned, online, worse, changed, refused, or why there is no election:
                         no-replica, unanswered, undecided, replaced, empty, held, last-leader,
                         comparing, demoted, unregistered, cordoned
    problem, leader      what to do, and the new leader; or null
  restored               the number of replica assignments restored to their original order
  changedByOthers        partitions not restored because someone else reassigned them
  unrestored, refusal    partitions whose assignments are still in --file; the controller's reason
";

/// The timeout of a query if `request.timeout.ms` is not set. Brokers are busy after an outage.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of an election or reassignment request. It is longer than the timeout inside the
/// request, within which a controller may compare the replicas' logs itself.
const WRITE_TIMEOUT: Duration = Duration::from_secs(35);

/// Arguments of `elect`.
#[derive(Debug, Args)]
pub(super) struct ElectArgs {
    #[command(flatten)]
    fetch: FetchArgs,
    /// Only the partitions of this topic.
    #[arg(long, value_name = "TOPIC", allow_hyphen_values = true)]
    topic: Option<String>,
    /// Only this partition of --topic.
    #[arg(long, value_name = "N", requires = "topic")]
    partition: Option<i32>,
    /// Elect the best replicas. The other replicas then truncate the messages that the new leader
    /// lacks.
    #[arg(long)]
    execute: bool,
    /// Also elect the recommended replicas, whose logs are probably but not provably the best.
    #[arg(long, conflicts_with = "broker")]
    accept_recommended: bool,
    /// Elect this broker for partitions where no replica provably has the most complete log.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,
    /// Elect even if a running replica has not responded.
    #[arg(long)]
    allow_unanswered: bool,
    /// Elect an empty replica even if a replica that is down may have messages.
    #[arg(long)]
    allow_empty: bool,
    /// Remove unregistered brokers from replica assignments that must be reordered.
    #[arg(long)]
    drop_unregistered: bool,
    /// The command temporarily reorders replica assignments, and saves the originals in this file.
    /// After an interruption, the next run restores them.
    #[arg(long, value_name = "FILE", default_value = "kraftd-elect.json")]
    #[arg(value_parser = path::parser())]
    file: PathBuf,
    /// List all partitions, not only the first few.
    #[arg(long)]
    all: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &ElectArgs) -> anyhow::Result<ExitCode> {
    let file = args.file.display().to_string();
    let path = std::path::absolute(&args.file).with_context(|| file.clone())?;
    let _lock = args
        .execute
        .then(|| restore_file::lock(&path))
        .transpose()?;

    let remote = Remote::new(&args.fetch);
    let mut past = load_active_metadata(&remote, true)?;
    let facts = remote.controller_facts()?;
    let cluster_id = past.cluster.clone();
    let cluster_id = cluster_id.context("the id of the cluster is unknown")?;
    let mut cluster = ClusterAdmin {
        remote: &remote,
        leader: facts.controllers().leader_address().cloned(),
        saved: RestoreFile::new(path, cluster_id.clone()),
        file: &file,
    };

    // The restore file exists as long as a replica list has a temporary order. After a failure,
    // tell the user how to restore the original order.
    let unfinished = |failure: Failure| {
        if !args.file.exists() {
            return failure;
        }
        failure.kind.with(format!(
            "{failure}\nRun the same command again to restore the replica assignments saved in \
             {file}."
        ))
    };

    // An interrupted run may have left temporary orders, which are restored first.
    let earlier = cluster.saved.read()?;
    let mut restored = RestoreResult::default();
    if args.execute && !earlier.is_empty() {
        let now = cluster.read()?;
        elect::restore(&mut cluster, &now, earlier, &mut restored).map_err(unfinished)?;
        past = load_active_metadata(&remote, true)?;
    } else {
        restored.pending_reorders = earlier;
    }

    let mut elections = plan_elections(args, &remote, &past, &cluster_id, &facts)?;
    if args.execute {
        elect::execute(&mut cluster, &past.image, &mut elections, &mut restored)
            .map_err(unfinished)?;
    }

    let found = Report {
        elections,
        restore_result: restored,
        is_executed: args.execute,
        topic: args.topic.clone(),
        partition: args.partition,
        restore_file: file,
    };
    let text = if args.json {
        found.json().into_line()
    } else {
        let mut out = Text::for_stdout();
        for line in found.lines(args.all) {
            let sentence = line.trim_start();
            out.prose(line.len() - sentence.len(), sentence);
        }
        out.out.into()
    };
    let code = if found.is_done() { 0 } else { 2 };
    Ok(report::print_result(code, text))
}

/// Loads the metadata from the active controller, because that of a broker can be outdated.
fn load_active_metadata(remote: &Remote, wants_history: bool) -> anyhow::Result<ReplayedImage> {
    let past = remote::load(&remote.open(None, wants_history)?, wants_history)?;
    if past.lacks_records {
        bail!(
            "the metadata log is incomplete, or has records that this kraftd release cannot read"
        );
    }
    Ok(past.known()?)
}

/// Asks the replicas of the selected leaderless partitions for their logs, and plans the elections.
fn plan_elections(
    args: &ElectArgs,
    remote: &Remote,
    past: &ReplayedImage,
    cluster_id: &str,
    facts: &ClusterFacts,
) -> Result<Vec<PartitionElection>, Failure> {
    let image = &past.image;
    let topic = args.topic.as_deref();
    let mut counts = Counts::default();
    counts.update(image, MinIsrDefaults::new(image, None));
    let subject = Subject {
        counts: &counts,
        timeline: &past.timeline,
        facts,
        now: past.provenance.time,
        as_of: past.provenance.time,
        scope: topic.map(Scope::Topic).unwrap_or_default(),
        lists_all: true,
    };

    if let Some(sentence) = subject.why_scope_invalid() {
        return Err(FailureKind::NotFound.with(sentence));
    }
    if let Some(id) = args.broker.filter(|id| image.broker(NodeId(*id)).is_none()) {
        return Err(FailureKind::NotFound.with(format!("broker {id} is not registered")));
    }

    let mut offline = Vec::from_iter(image.partitions_without_leader());
    offline.retain(|partition| topic.is_none_or(|name| name == partition.topic.name()));
    if let Some((name, index)) = topic.zip(args.partition.map(PartitionId)) {
        let topic = image.topic_by_name(name);
        if topic.and_then(|topic| topic.partition(index)).is_none() {
            return Err(FailureKind::NotFound.with(format!("{name} has no partition {index}")));
        }
        offline.retain(|partition| partition.index == index);
    }
    offline.sort_unstable_by_key(|partition| (partition.topic.name(), partition.index));

    let client = remote.broker_client()?;
    let named = remote
        .brokers()?
        .and_then(|brokers| Listener::with(image, &brokers.addresses));
    let listener = named.unwrap_or_else(|| Listener::first_for(&client.settings));
    let timeout = (!client.has_timeout).then_some(QUERY_TIMEOUT);
    let query = async |client: &Client| {
        let brokers = replica_logs::Brokers {
            settings: &client.settings,
            cluster_id,
            listener: &listener,
            image,
        };
        brokers.collect(&offline).await
    };
    let answers = with_client(client, timeout, query)?;

    let options = Options {
        allows_unanswered: args.allow_unanswered,
        allows_empty: args.allow_empty,
        drops_unregistered: args.drop_unregistered,
        accepts_recommended: args.accept_recommended,
        broker: args.broker,
    };
    let elections = offline.into_iter().map(|partition| {
        let topic_id = partition.topic.id();
        let log_of = |broker| answers.get(&(topic_id, partition.index, broker)).cloned();
        PartitionElection::new(&subject, partition, options, log_of)
    });
    Ok(elections.collect())
}

/// Carries out the reads and writes that the elections need.
struct ClusterAdmin<'a> {
    remote: &'a Remote,
    leader: Option<HostPort>,
    saved: RestoreFile,
    /// The value of `--file`.
    file: &'a str,
}

impl ClusterAdmin<'_> {
    /// Sends a request to the active controller, and returns its error for each partition.
    fn write(
        &self,
        send: impl AsyncFnOnce(&mut Connection) -> Changes,
    ) -> Result<Refusals, Failure> {
        let Some(to) = &self.leader else {
            return Err(FailureKind::Unreachable.with("no active controller; see `kraftd quorum`"));
        };
        let client = self.remote.client_with(ClientOptions::default())?;
        let work =
            async |client: &Client| send(&mut Connection::open(&client.settings, to).await?).await;

        timeout::set_detail(format!(
            "Elections and reassignments may have been applied. Run the same command again, which \
             also restores the replica assignments saved in {}.",
            self.file
        ));
        let why = match with_client(client, Some(WRITE_TIMEOUT), work)? {
            Ok(Ok(errors)) => {
                let refusals = errors.into_iter().map(|error| Some(error?.to_string()));
                return Ok(refusals.collect());
            }
            Ok(Err(ErrorCode::ClusterAuthorizationFailed)) => {
                let text =
                    "the controller denied the request: the principal needs ALTER on the cluster";
                return Err(FailureKind::Invalid.with(text));
            }
            Ok(Err(code)) => code.to_string(),
            Err(error) => error.text,
        };
        Err(FailureKind::Unreachable.with(format!(
            "the controller at {to} has not confirmed a change: {why}"
        )))
    }
}

impl Admin for ClusterAdmin<'_> {
    fn read(&mut self) -> Result<Image, Failure> {
        Ok(load_active_metadata(self.remote, false)
            .map_err(report::as_failure)?
            .image)
    }

    fn save(&mut self, lists: &[Reorder]) -> Result<(), Failure> {
        self.saved.write(lists).map_err(report::as_failure)
    }

    fn reassign(&mut self, targets: &[(&PartitionName, Vec<i32>)]) -> Result<Refusals, Failure> {
        let targets = targets.iter();
        let targets = targets.map(|(name, ids)| ((&*name.topic, name.index), &ids[..]));
        let targets = Vec::from_iter(targets);
        self.write(async |connection| connection.reassign(&targets).await)
    }

    fn elect_unclean(&mut self, partitions: &[&PartitionName]) -> Result<Refusals, Failure> {
        let names = Vec::from_iter(partitions.iter().map(|name| (&*name.topic, name.index)));
        if names.is_empty() {
            return Ok(Vec::new());
        }
        self.write(async |connection| connection.elect_unclean(&names).await)
    }
}
