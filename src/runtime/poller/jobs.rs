//! Runs one job of a poller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kraftd_common::reason::Reason;
use kraftd_core::image::Image;
use kraftd_core::types::log_end::NoLogEnd;
use kraftd_core::types::{ErrorCode, NodeId};
use kraftd_diagnosis::facts::poller::job::{
    FOLLOWER_LATE_AFTER_MS, GroupProbe, Job, Outcome, PartitionProbe, QueriedOffsets, Task,
    TransactionOffsets,
};
use kraftd_network::client::brokers::{Edge, Pool, Target};
use kraftd_network::client::catch_panic;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The maximum number of delayed partitions whose followers one job queries.
const DELAYED_PARTITIONS_MAX: usize = 4;

/// The connections and broker addresses that one job needs. A job can take long, so this keeps no
/// metadata image.
pub(super) struct JobRunner {
    pool: Arc<Pool>,
    brokers: BTreeMap<NodeId, Target>,
}

impl JobRunner {
    pub(super) fn new(pool: &Arc<Pool>, image: &Image, job: &Job) -> Self {
        let probes = match &job.task {
            Task::FindLateFollowers(probes) | Task::MeasureLag(probes) => &probes[..],
            _ => &[],
        };
        let peers = probes.iter().flat_map(|probe| &probe.peers);
        let ids = peers.chain([&job.broker]);
        let brokers = ids.filter_map(|id| Some((*id, pool.target(image.broker(*id)?))));
        Self {
            pool: Arc::clone(pool),
            brokers: brokers.collect(),
        }
    }

    /// Runs `job`. It has an outcome even after a panic, because the poller repeats no query whose
    /// job is still running.
    pub(super) async fn run(self, job: Job) -> (Job, Outcome) {
        let outcome = catch_panic(self.query(&job)).await;
        let outcome = outcome.unwrap_or_else(|panic| job.task.failed(panic.into()));
        (job, outcome)
    }

    async fn query(&self, job: &Job) -> Outcome {
        let Some(broker) = self.brokers.get(&job.broker) else {
            return job.task.failed(Reason::Unanswered);
        };

        match &job.task {
            Task::DescribeLogDirs { with_sizes } => {
                Outcome::Disks(self.pool.directories(broker, *with_sizes).await)
            }
            Task::DescribeConfigs(question) => {
                Outcome::Configs(self.pool.describe(broker, question).await)
            }
            Task::Connect => Outcome::Connected(self.pool.connect(broker).await),
            Task::MeasureResponseTime => {
                let time = self.pool.response_time(broker).await;
                Outcome::ResponseMs(time.map(|time| time.as_millis() as u64))
            }
            Task::DescribeGroups(probes) => {
                Outcome::Groups(self.describe_groups(broker, probes).await)
            }
            Task::FindOpenTransactions(probes) => Outcome::TransactionOffsets(Box::new(
                self.transaction_offsets(broker, probes).await,
            )),
            Task::ListTopics(names) => Outcome::Topics(self.pool.topics(broker, names).await),
            Task::Sample(queries) => Outcome::Sample(self.pool.sample(broker, queries).await),
            Task::FindLateFollowers(probes) => {
                Outcome::LogEndOffsets(self.find_late_followers(broker, probes).await)
            }
            Task::MeasureLag(probes) => {
                let mut ends = read_offsets(&self.pool, broker, probes, Edge::End).await;
                let has_end = |probe: &&PartitionProbe| ends.offset_at(probe, job.broker).is_some();
                let known = Vec::from_iter(probes.iter().filter(has_end));
                self.add_peer_log_ends(&mut ends, &known).await;
                Outcome::LogEndOffsets(ends)
            }
        }
    }

    /// Describes the groups in `probes` at `broker`, their coordinator, and returns the error code
    /// of each. The result is `None` for a group whose partition has got another leader since the
    /// job was planned, because `NOT_COORDINATOR` is then no fault.
    async fn describe_groups(
        &self,
        broker: &Target,
        probes: &[GroupProbe],
    ) -> Result<Vec<Option<ErrorCode>>, Reason> {
        let names = Vec::from_iter(probes.iter().map(|probe| probe.group.as_str()));
        let codes = self.pool.groups(broker, &names).await?;
        let leaders = match probes.first() {
            Some(first) if codes.contains(&ErrorCode::NotCoordinator) => {
                let topics = [first.partition.topic.to_string()];
                let topics = self.pool.topics(broker, &topics).await?.into_iter();
                let partitions = topics.flat_map(|topic| topic.partitions);
                BTreeMap::from_iter(partitions.map(|listed| (listed.partition_id, listed.leader)))
            }
            _ => BTreeMap::new(),
        };

        let results = probes.iter().zip(codes).map(|(probe, code)| {
            let leader = leaders.get(&probe.partition.index);
            leader.is_none_or(|id| *id == broker.id.0).then_some(code)
        });
        Ok(results.collect())
    }

    /// Queries the offsets that show open transactions: the high watermarks, then the last stable
    /// offsets of the partitions with records, then the log start offsets of those whose last
    /// stable offset is below the high watermark.
    async fn transaction_offsets(
        &self,
        broker: &Target,
        probes: &[PartitionProbe],
    ) -> TransactionOffsets {
        let id = broker.id;
        let select = |is_wanted: &dyn Fn(&&PartitionProbe) -> bool| {
            Vec::from_iter(probes.iter().filter(is_wanted).cloned())
        };

        let watermarks = read_offsets(&self.pool, broker, probes, Edge::HighWatermark).await;
        let written = select(&|probe| watermarks.offset_at(probe, id) > Some(0));
        let stable = read_offsets(&self.pool, broker, &written, Edge::Stable).await;

        let blocked = select(&|probe| {
            let watermark = watermarks.offset_at(probe, id);
            let ends = stable.offset_at(probe, id).zip(watermark);
            ends.is_some_and(|(stable, watermark)| stable < watermark)
        });
        let starts = read_offsets(&self.pool, broker, &blocked, Edge::Start).await;

        TransactionOffsets {
            high_watermarks: watermarks,
            last_stable_offsets: stable,
            log_start_offsets: starts,
        }
    }

    /// Looks for late followers of `leader`. Only the followers of a partition whose high watermark
    /// does not reach an earlier log end offset in time are queried themselves.
    async fn find_late_followers(
        &self,
        leader: &Target,
        probes: &[PartitionProbe],
    ) -> QueriedOffsets {
        let mut ends = read_offsets(&self.pool, leader, probes, Edge::End).await;
        let id = leader.id;
        if !ends.denied_topics.is_empty() || ends.offsets.values().all(|end| *end == 0) {
            return ends;
        }

        sleep(Duration::from_millis(FOLLOWER_LATE_AFTER_MS)).await;
        let committed = read_offsets(&self.pool, leader, probes, Edge::HighWatermark).await;
        let mut delayed = Vec::new();
        for probe in probes {
            let watermark = committed.offset_at(probe, id);
            match ends.offset_at(probe, id).zip(watermark) {
                Some((end, watermark)) if watermark < end => delayed.push(probe),
                Some((_, watermark)) => {
                    for peer in &probe.peers {
                        ends.offsets.insert((probe.key(), *peer), watermark);
                    }
                }
                None => {}
            }
        }

        delayed.truncate(DELAYED_PARTITIONS_MAX);
        self.add_peer_log_ends(&mut ends, &delayed).await;
        ends
    }

    /// Adds the log end offsets of the other replicas of `probes` to `ends`. All brokers are
    /// queried at the same time, so that no log looks longer only because it was read later.
    async fn add_peer_log_ends(&self, ends: &mut QueriedOffsets, probes: &[&PartitionProbe]) {
        let mut queries = JoinSet::new();
        for (id, broker) in &self.brokers {
            let peer_probes = probes.iter().filter(|probe| probe.peers.contains(id));
            let peer_probes = Vec::from_iter(peer_probes.copied().cloned());
            if !peer_probes.is_empty() {
                let pool = Arc::clone(&self.pool);
                let broker = broker.clone();
                queries.spawn(async move {
                    read_offsets(&pool, &broker, &peer_probes, Edge::End).await
                });
            }
        }

        for peer_ends in queries.join_all().await {
            ends.offsets.extend(peer_ends.offsets);
            ends.denied_topics.extend(peer_ends.denied_topics);
        }
    }
}

/// Reads one offset of each partition from the replica on `broker`.
async fn read_offsets(
    pool: &Pool,
    broker: &Target,
    probes: &[PartitionProbe],
    edge: Edge,
) -> QueriedOffsets {
    let mut ends = QueriedOffsets::default();
    if probes.is_empty() {
        return ends;
    }

    let start = Instant::now();
    let partitions = Vec::from_iter(probes.iter().map(|probe| probe.partition.clone()));
    let result = pool.offsets(broker, &partitions, edge).await;
    match &result {
        Ok(_) => ends.round_trip_ms = start.elapsed().as_millis().try_into().ok(),
        Err(failure) => ends.failure = Some(failure.clone()),
    }

    for (probe, found) in probes.iter().zip(result.unwrap_or_default()) {
        match found {
            Ok(log) => ends.offsets.extend([((probe.key(), broker.id), log.end)]),
            Err(NoLogEnd::Denied) => ends.denied_topics.extend([probe.partition.topic_id]),
            Err(_) => {}
        }
    }
    ends
}
