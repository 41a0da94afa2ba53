//! The jobs that a meter hands out and their outcomes, as plain data.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::certificate::Handshake;
use kraftd_common::directory::Directory;
use kraftd_common::layers::{Described, Question};
use kraftd_common::reason::Reason;
use kraftd_core::controller::safeguards::queried_partition;
use kraftd_core::image::{FoundPartition, PartitionKey};
use kraftd_core::records::readings::Stall;
use kraftd_core::types::log_end::QueriedPartition;
use kraftd_core::types::{BrokerEpoch, ErrorCode, Uuid};

/// The interval between two calls of [`super::Meter::start_due_jobs`].
pub const TICK_MS: u64 = 250;
/// A follower is late if it lacks a message that its leader already had this long ago.
pub const LATE_MS: u64 = 40;

/// What a meter measures, and how fast.
#[derive(Clone, Debug)]
pub struct Plan {
    pub pace: Pace,
    /// Whether to query the log directories. A query of a hung disk blocks a thread of the broker,
    /// so set this only if the result is needed.
    pub reads_disks: bool,
    pub reads_log_ends: bool,
    pub reads_settings: bool,
    pub times_responses: bool,
    /// Whether the user has named the listener that this meter uses, so that clients use it too.
    pub uses_client_listener: bool,
    /// Whether the listener uses TLS. Only a new connection shows its present certificate.
    pub has_tls: bool,
    /// The only topic that the user has asked about, if there is one.
    pub topic: Option<String>,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            pace: Pace::Steady,
            reads_disks: true,
            reads_log_ends: true,
            reads_settings: true,
            times_responses: true,
            uses_client_listener: false,
            has_tls: false,
            topic: None,
        }
    }
}

/// How often a meter queries the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The pace of a controller or an observer, whose cost must not grow with the cluster.
    Steady,
    /// The pace of a command, for which a person waits.
    Quick,
}

impl Pace {
    /// The interval at which frequent queries go to one broker, in a cluster of so many `brokers`.
    pub(super) fn period_ms(self, brokers: usize) -> u64 {
        match self {
            Self::Steady => (200 * brokers as u64).max(5_000),
            Self::Quick => 1_000,
        }
    }
}

/// A task for one registration of a broker.
#[derive(Debug)]
pub struct Job {
    pub broker: i32,
    pub epoch: BrokerEpoch,
    /// The index of the gauge that gets the outcome. A broker has at most one running job for each
    /// slot.
    pub(super) slot: usize,
    pub task: Task,
}

/// What a job asks a broker.
#[derive(Debug)]
pub enum Task {
    /// Describe the log directories, and with `with_sizes` also the size of each replica.
    Disks { with_sizes: bool },
    /// Describe the configs of the broker or of topics.
    Describe(Question),
    /// Open a new connection, as a client would.
    Connect,
    /// Measure how long the broker takes for a cheap request.
    TimeResponse,
    /// Read the leader's log end offsets, and after [`LATE_MS`] its high watermarks. Where a high
    /// watermark is still lower, read the log end offsets of the peers, which are the followers.
    Visit(Vec<Probe>),
    /// Read the follower's log end offsets, and those of the peers, which are the leaders.
    CatchUp(Vec<Probe>),
    /// Describe these groups. After a coordinator error, check that the broker still leads their
    /// partitions.
    Groups(Vec<GroupProbe>),
    /// Read the high watermarks, the last stable offsets, and the log start offsets of the
    /// partitions that a transaction blocks.
    Stability(Vec<Probe>),
}

/// An invented group, and the partition of `__consumer_offsets` to which it belongs.
#[derive(Debug)]
pub struct GroupProbe {
    pub group: String,
    pub partition: Stall,
}

/// The offsets that show open transactions. A partition has one if its last stable offset is below
/// the high watermark that was read before.
pub struct TransactionOffsets {
    pub watermarks: QueriedOffsets,
    pub stable: QueriedOffsets,
    pub starts: QueriedOffsets,
}

/// A partition whose offsets a task reads, at the job's broker and at `peers`.
#[derive(Clone, Debug)]
pub struct Probe {
    pub partition: QueriedPartition,
    pub peers: Vec<i32>,
}

impl Probe {
    pub(super) fn new(found_partition: FoundPartition<'_>, peers: Vec<i32>) -> Self {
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
    Described(Described),
    Ends(QueriedOffsets),
    Connected(Result<Handshake, Reason>),
    ResponseMs(Result<u64, Reason>),
    /// The error code for each probed group. It is `None` if the broker no longer leads the group's
    /// partition.
    Groups(Result<Vec<Option<ErrorCode>>, Reason>),
    Stability(Box<TransactionOffsets>),
}

impl Outcome {
    pub(super) fn denied_topics(&self) -> Option<&BTreeSet<Uuid>> {
        match self {
            Self::Ends(ends) => Some(&ends.denied),
            Self::Stability(stability) => Some(&stability.watermarks.denied),
            Self::Disks(_)
            | Self::Described(_)
            | Self::Connected(_)
            | Self::ResponseMs(_)
            | Self::Groups(_) => None,
        }
    }
}

/// The offsets that one job has read.
#[derive(Debug, Default)]
pub struct QueriedOffsets {
    /// The offsets by partition and broker. For a follower, the high watermark can stand in for its
    /// log end offset.
    pub offsets: BTreeMap<(PartitionKey, i32), i64>,
    /// The topics on which the principal was denied DESCRIBE.
    pub denied: BTreeSet<Uuid>,
    /// Why the query of the job's own broker has failed.
    pub failure: Option<Reason>,
    pub round_trip_ms: Option<u64>,
}

impl QueriedOffsets {
    pub fn offset_at(&self, probe: &Probe, broker: i32) -> Option<i64> {
        self.offsets.get(&(probe.key(), broker)).copied()
    }
}
