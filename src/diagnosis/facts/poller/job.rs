//! The broker queries that a poller asks its caller to run, and their outcomes, as plain data.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::certificate::Handshake;
use kraftd_common::directory::Directory;
use kraftd_common::layers::{Described, Question};
use kraftd_common::listed_topic::ListedTopic;
use kraftd_common::reason::Reason;
use kraftd_core::controller::protections::{OffsetQueryResult, queried_partition};
use kraftd_core::image::{BrokerPhase, FoundPartition, PartitionKey};
use kraftd_core::types::log_end::{LogEnds, LogQuery, QueriedPartition};
use kraftd_core::types::{BrokerEpoch, ErrorCode, NodeId, Uuid};

use crate::facts::readings::Stall;

/// The interval between two calls of [`super::BrokerPoller::start_due_jobs`].
pub const TICK_MS: u64 = 250;
/// A follower counts as late if it still lacks a message this long after the message was seen in
/// the leader's log.
pub const FOLLOWER_LATE_AFTER_MS: u64 = 40;
/// The [`Job::slot`] of the search for sick brokers. The other polls count their slots from 0.
pub(super) const SAMPLING_SLOT: usize = usize::MAX;

/// The options of a poller: which facts it measures, and how often it queries the brokers.
#[derive(Clone, Debug)]
pub struct PollerOptions {
    pub pace: Pace,
    /// Whether to query the log directories. A query of a hung disk blocks a thread of the broker,
    /// so set this only if the result is needed.
    pub reads_disks: bool,
    pub reads_log_ends: bool,
    pub compares_effective_configs: bool,
    pub measures_response_times: bool,
    /// Whether the poller connects through a listener that the user has named. Clients are assumed
    /// to use that listener too.
    pub uses_client_listener: bool,
    /// Whether the listener uses TLS. If so, the poller opens new connections, because only a new
    /// handshake shows a broker's current certificate.
    pub has_tls: bool,
    /// The only topic that the user has asked about, if there is one.
    pub topic: Option<String>,
}

impl Default for PollerOptions {
    fn default() -> Self {
        Self {
            pace: Pace::Steady,
            reads_disks: true,
            reads_log_ends: true,
            compares_effective_configs: true,
            measures_response_times: true,
            uses_client_listener: false,
            has_tls: false,
            topic: None,
        }
    }
}

/// How often a poller queries the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// A low query rate, for a controller or an observer. They measure continuously, so their query
    /// rate must not grow with the cluster.
    Steady,
    /// A high query rate, for a command, whose user is waiting for the result.
    Quick,
}

impl Pace {
    /// The interval between two routine queries of one broker, such as those of its disk usage.
    pub(super) fn query_interval_ms(self, broker_count: usize) -> u64 {
        match self {
            Self::Steady => (200 * broker_count as u64).max(5_000),
            Self::Quick => 1_000,
        }
    }
}

/// A query to send to one broker. Its outcome counts only while the broker still has this `epoch`
/// and `phase`.
#[derive(Debug)]
pub struct Job {
    pub broker: NodeId,
    pub epoch: BrokerEpoch,
    pub(super) phase: BrokerPhase,
    /// Identifies the poll that gets the outcome. At most one job runs for each broker and slot.
    pub(super) slot: usize,
    pub task: Task,
}

/// What a job asks a broker.
#[derive(Debug)]
pub enum Task {
    /// Describe the log directories, and with `with_sizes` also the size of each replica.
    DescribeLogDirs { with_sizes: bool },
    /// Describe the configs of the broker or of topics.
    DescribeConfigs(Question),
    /// Open a new connection, as a client would.
    Connect,
    /// Measure how long the broker takes for a cheap request.
    MeasureResponseTime,
    /// Find late followers of this broker. Read its log end offsets, wait
    /// [`FOLLOWER_LATE_AFTER_MS`], and read its high watermarks. For a few of the partitions whose
    /// high watermark is still below that log end offset, also read the log end offsets of the
    /// followers ([`PartitionProbe::peers`]).
    FindLateFollowers(Vec<PartitionProbe>),
    /// Measure the lag of this broker as a follower. Read its log end offsets, and the log end
    /// offsets of the partitions' leaders ([`PartitionProbe::peers`]).
    MeasureLag(Vec<PartitionProbe>),
    /// Describe these groups. If a group gets a coordinator error, check that the broker still
    /// leads the group's partition of `__consumer_offsets`.
    DescribeGroups(Vec<GroupProbe>),
    /// Find open transactions. Read the partitions' high watermarks and last stable offsets. For
    /// the partitions with an open transaction, also read the log start offsets.
    FindOpenTransactions(Vec<PartitionProbe>),
    /// Read these topics from the broker's Metadata response.
    ListTopics(Vec<String>),
    /// Read the broker's applied metadata offset. If it responds, also send it these queries.
    Sample(Vec<LogQuery>),
}

impl Task {
    /// The outcome of this task if it has no result, for this `reason`.
    pub fn failed(&self, reason: Reason) -> Outcome {
        let no_offsets = |reason| QueriedOffsets {
            failure: Some(reason),
            ..QueriedOffsets::default()
        };

        match self {
            Self::DescribeLogDirs { .. } => Outcome::Disks(Err(reason)),
            Self::DescribeConfigs(_) => Outcome::Configs(Err(reason)),
            Self::Connect => Outcome::Connected(Err(reason)),
            Self::MeasureResponseTime => Outcome::ResponseMs(Err(reason)),
            Self::DescribeGroups(_) => Outcome::Groups(Err(reason)),
            Self::ListTopics(_) => Outcome::Topics(Err(reason)),
            Self::Sample(_) => Outcome::Sample(Err(reason)),
            Self::FindLateFollowers(_) | Self::MeasureLag(_) => {
                Outcome::LogEndOffsets(no_offsets(reason))
            }
            Self::FindOpenTransactions(_) => {
                Outcome::TransactionOffsets(Box::new(TransactionOffsets {
                    high_watermarks: no_offsets(reason),
                    ..TransactionOffsets::default()
                }))
            }
        }
    }
}

/// A made-up group name with which to test a coordinator, and the partition of `__consumer_offsets`
/// to which that name maps.
#[derive(Debug)]
pub struct GroupProbe {
    pub group: String,
    pub partition: Stall,
}

/// The offsets that reveal open transactions. A partition has an open transaction if its last
/// stable offset is below its high watermark, which is read first.
#[derive(Default)]
pub struct TransactionOffsets {
    pub high_watermarks: QueriedOffsets,
    pub last_stable_offsets: QueriedOffsets,
    pub log_start_offsets: QueriedOffsets,
}

impl TransactionOffsets {
    /// The three results, in the order of the fields.
    pub(super) const fn queries(&self) -> [&QueriedOffsets; 3] {
        [
            &self.high_watermarks,
            &self.last_stable_offsets,
            &self.log_start_offsets,
        ]
    }
}

/// A partition whose offsets a task reads, both from the job's broker and from the brokers in
/// `peers`.
#[derive(Clone, Debug)]
pub struct PartitionProbe {
    pub partition: QueriedPartition,
    pub peers: Vec<NodeId>,
}

impl PartitionProbe {
    pub(super) fn new(found_partition: FoundPartition<'_>, peers: Vec<NodeId>) -> Self {
        let partition = queried_partition(found_partition, None);
        Self { partition, peers }
    }

    pub const fn key(&self) -> PartitionKey {
        PartitionKey::new(self.partition.topic_id, self.partition.index)
    }
}

/// The result of a [`Task`].
pub enum Outcome {
    Disks(Result<Vec<Directory>, Reason>),
    Configs(Described),
    LogEndOffsets(QueriedOffsets),
    Connected(Result<Handshake, Reason>),
    ResponseMs(Result<u64, Reason>),
    /// The error code for each probed group. It is `None` if the broker no longer leads the group's
    /// partition.
    Groups(Result<Vec<Option<ErrorCode>>, Reason>),
    TransactionOffsets(Box<TransactionOffsets>),
    Topics(Result<Vec<ListedTopic>, Reason>),
    /// The applied metadata offset, and the responses to as many of the queries as were sent.
    Sample(Result<(OffsetQueryResult, Vec<LogEnds>), Reason>),
}

impl Outcome {
    /// Why the query of [`Job::broker`] has failed, if it has.
    pub(super) fn failure(&self) -> Option<&Reason> {
        match self {
            Self::Disks(result) => result.as_ref().err(),
            Self::Configs(result) => result.as_ref().err(),
            Self::Connected(result) => result.as_ref().err(),
            Self::ResponseMs(result) => result.as_ref().err(),
            Self::Groups(result) => result.as_ref().err(),
            Self::Topics(result) => result.as_ref().err(),
            Self::Sample(result) => result.as_ref().err(),
            Self::LogEndOffsets(ends) => ends.failure.as_ref(),
            Self::TransactionOffsets(offsets) => {
                let mut queries = offsets.queries().into_iter();
                queries.find_map(|query| query.failure.as_ref())
            }
        }
    }

    pub(super) fn denied_topics(&self) -> Option<&BTreeSet<Uuid>> {
        match self {
            Self::LogEndOffsets(ends) => Some(&ends.denied_topics),
            Self::TransactionOffsets(offsets) => Some(&offsets.high_watermarks.denied_topics),
            _ => None,
        }
    }
}

/// The offsets that one job has read.
#[derive(Debug, Default)]
pub struct QueriedOffsets {
    /// The offsets, by partition and broker id. If the leader's high watermark shows that a
    /// follower has caught up, that watermark is stored in place of the follower's log end offset.
    pub offsets: BTreeMap<(PartitionKey, NodeId), i64>,
    /// The topics on which the principal was denied DESCRIBE.
    pub denied_topics: BTreeSet<Uuid>,
    /// The error, if the query to [`Job::broker`] itself has failed.
    pub failure: Option<Reason>,
    pub round_trip_ms: Option<u64>,
}

impl QueriedOffsets {
    pub fn offset_at(&self, probe: &PartitionProbe, broker: NodeId) -> Option<i64> {
        self.offsets.get(&(probe.key(), broker)).copied()
    }
}
