//! The work of a meter and its results, as plain data.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::safeguards::queried;
use kraftd_core::image::{FoundPartition, PartitionKey};
use kraftd_core::records::readings::Stall;
use kraftd_core::types::certificate::Handshake;
use kraftd_core::types::directory::Directory;
use kraftd_core::types::layers::Layers;
use kraftd_core::types::log_end::QueriedPartition;
use kraftd_core::types::reason::Reason;
use kraftd_core::types::{BrokerEpoch, ErrorCode, Uuid};

/// The pause between two calls of [`super::Meter::due`].
pub const TICK_MS: u64 = 250;
/// A follower is late if it lacks a message that its leader had so long ago.
pub const LATE_MS: u64 = 40;
/// The pause after a denial, which the broker logs.
pub(super) const REFUSED_MS: u64 = 300_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// A controller or an observer, whose cost must not grow with the cluster.
    Steady,
    /// A command, for which a person waits.
    Quick,
}

impl Pace {
    pub(super) fn disk_period_ms(self, brokers: usize) -> u64 {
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
    pub task: Task,
}

impl Job {
    /// A broker has one running job of each kind.
    pub(super) const fn key(&self) -> (i32, BrokerEpoch, u8) {
        let kind = match self.task {
            Task::Disks { .. } => 0,
            Task::Settings => 1,
            Task::Visit(_) => 2,
            Task::CatchUp(_) => 3,
            Task::Connect => 4,
            Task::Groups(_) => 5,
            Task::Stability(_) => 6,
        };
        (self.broker, self.epoch, kind)
    }
}

#[derive(Debug)]
pub enum Task {
    Disks {
        with_sizes: bool,
    },
    Settings,
    /// Open a new connection, as a client would.
    Connect,
    /// Read the leader's log ends, and after [`LATE_MS`] its high watermarks. Where those are
    /// lower, read the ends of the peers, which are the followers.
    Visit(Vec<Probe>),
    /// Read the follower's log ends, and those of the peers, which are the leaders.
    CatchUp(Vec<Probe>),
    /// Describe these groups.
    Groups(Vec<GroupProbe>),
    /// Read the high watermarks, and then the last stable offsets.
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
}

#[derive(Clone, Debug)]
pub struct Probe {
    pub partition: QueriedPartition,
    pub peers: Vec<i32>,
}

impl Probe {
    pub(super) fn new(found: FoundPartition<'_>, peers: Vec<i32>) -> Self {
        let partition = queried(found, None);
        Self { partition, peers }
    }

    pub const fn key(&self) -> PartitionKey {
        PartitionKey::new(self.partition.topic_id, self.partition.index)
    }
}

pub enum Outcome {
    Disks(Result<Vec<Directory>, Reason>),
    Settings(Result<Layers, Reason>),
    Ends(Ends),
    Connected(Result<Handshake, Reason>),
    Groups(Result<Vec<ErrorCode>, Reason>),
    Stability(Box<Stability>),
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
