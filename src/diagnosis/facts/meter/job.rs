//! The work of a meter and its results, as plain data.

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

/// The pause between two calls of [`super::Meter::due`].
pub const TICK_MS: u64 = 250;
/// A follower is late if it lacks a message that its leader had so long ago.
pub const LATE_MS: u64 = 40;

/// What a meter measures, and how fast.
#[derive(Clone, Debug)]
pub struct Plan {
    pub pace: Pace,
    /// A query of a hung disk blocks a thread of the broker, so it needs a purpose.
    pub reads_disks: bool,
    pub reads_log_ends: bool,
    pub reads_settings: bool,
    pub times_responses: bool,
    /// The user has named the listener of this meter, so clients use that listener.
    pub is_at_entrance: bool,
    /// Only a new connection shows the present certificate.
    pub has_tls: bool,
    /// The only topic that interests the user.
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
            is_at_entrance: false,
            has_tls: false,
            topic: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// A controller or an observer, whose cost must not grow with the cluster.
    Steady,
    /// A command, for which a person waits.
    Quick,
}

impl Pace {
    pub(super) fn period_ms(self, brokers: usize) -> u64 {
        match self {
            Self::Steady => (200 * brokers as u64).max(5_000),
            Self::Quick => 1_000,
        }
    }
}

#[derive(Debug)]
pub struct Job {
    pub broker: i32,
    pub epoch: BrokerEpoch,
    /// A broker has one running job of each gauge.
    pub(super) slot: usize,
    pub task: Task,
}

#[derive(Debug)]
pub enum Task {
    Disks {
        with_sizes: bool,
    },
    Describe(Question),
    /// Open a new connection, as a client would.
    Connect,
    /// Measure how long the broker takes for a cheap request.
    TimeResponse,
    /// Read the leader's log ends, and after [`LATE_MS`] its high watermarks. Where those are
    /// lower, read the ends of the peers, which are the followers.
    Visit(Vec<Probe>),
    /// Read the follower's log ends, and those of the peers, which are the leaders.
    CatchUp(Vec<Probe>),
    /// Describe these groups. After a refusal, check that the broker leads their partitions.
    Groups(Vec<GroupProbe>),
    /// Read the high watermarks, the last stable offsets, and the starts of the blocked logs.
    Stability(Vec<Probe>),
}

/// An invented group, and the partition of `__consumer_offsets` to which it belongs.
#[derive(Debug)]
pub struct GroupProbe {
    pub group: String,
    pub partition: Stall,
}

/// A stable offset below the earlier high watermark shows an open transaction.
pub struct Stability {
    pub watermarks: Ends,
    pub stable: Ends,
    pub starts: Ends,
}

#[derive(Clone, Debug)]
pub struct Probe {
    pub partition: QueriedPartition,
    pub peers: Vec<i32>,
}

impl Probe {
    pub(super) fn new(found: FoundPartition<'_>, peers: Vec<i32>) -> Self {
        let partition = queried_partition(found, None);
        Self { partition, peers }
    }

    pub const fn key(&self) -> PartitionKey {
        PartitionKey::new(self.partition.topic_id, self.partition.index)
    }
}

pub enum Outcome {
    Disks(Result<Vec<Directory>, Reason>),
    Described(Described),
    Ends(Ends),
    Connected(Result<Handshake, Reason>),
    ResponseMs(Result<u64, Reason>),
    /// `None` for a partition that the broker does not lead any more.
    Groups(Result<Vec<Option<ErrorCode>>, Reason>),
    Stability(Box<Stability>),
}

impl Outcome {
    pub(super) fn denied_topics(&self) -> Option<&BTreeSet<Uuid>> {
        match self {
            Self::Ends(ends) => Some(&ends.denied),
            Self::Stability(found) => Some(&found.watermarks.denied),
            Self::Disks(_)
            | Self::Described(_)
            | Self::Connected(_)
            | Self::ResponseMs(_)
            | Self::Groups(_) => None,
        }
    }
}

#[derive(Debug, Default)]
pub struct Ends {
    /// By partition and broker. For a follower, the high watermark can stand in.
    pub offsets: BTreeMap<(PartitionKey, i32), i64>,
    pub denied: BTreeSet<Uuid>,
    /// Of the job's own broker.
    pub failure: Option<Reason>,
    pub round_trip_ms: Option<u64>,
}

impl Ends {
    pub fn of(&self, probe: &Probe, broker: i32) -> Option<i64> {
        self.offsets.get(&(probe.key(), broker)).copied()
    }
}
