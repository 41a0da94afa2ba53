//! What only a broker itself can tell. This process has measured it, or the leader has.

use std::collections::BTreeMap;

use kraftd_common::certificate::Validity;
use kraftd_common::layers::Place;
use kraftd_common::reason::PortSymptom;
use kraftd_core::records::readings::{Disk, Progress, Settings, Slowness, Stall};

use super::fact::Fact;

/// After a watch of this length, the rules for slow and stuck followers have their evidence.
pub const WATCH_MS: u64 = 14_000;

/// By id.
pub type Brokers = BTreeMap<i32, BrokerFacts>;

/// A key for which a broker applies another value than the log has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// Empty for a setting of the broker.
    pub topic: String,
    pub key: String,
    /// Empty for none, like `logged`.
    pub in_force: String,
    pub logged: String,
    /// What this broker applies without such a value. `None` unless the broker has shown it.
    pub default: Option<String>,
    /// Where the broker says that the effective value is set, if that is a dynamic config.
    pub source: Option<Place>,
    /// The broker's metadata had reached this offset when the difference first showed.
    pub offset: i64,
}

/// A broker has taken seconds for a cheap request, unlike its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlowResponse {
    /// After a timeout, the time until then.
    pub response_ms: u64,
    /// The median of the other brokers' slowest responses.
    pub peers_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerFacts {
    /// The volumes, the most urgent first. A report leaves out calm ones, except the fullest.
    pub disks: Fact<Vec<Disk>>,
    /// The number of its log directories, with those that have failed.
    pub directories: Option<usize>,
    /// A new connection from this process, at the listener that the user has named.
    pub entrance: Fact<()>,
    /// At the listener that the source of these facts uses.
    pub certificate: Fact<Validity>,
    /// The partitions of `__consumer_offsets` that the broker leads, but does not serve.
    pub coordinators: Fact<Vec<Stall>>,
    /// The partitions that the broker leads, and that a transaction blocks.
    pub transactions: Fact<Vec<Stall>>,
    pub replication: Fact<Replication>,
    pub slow_response: Fact<Option<SlowResponse>>,
    pub settings: Fact<Settings>,
    /// The keys for which it applies another value than the metadata log has.
    pub in_force: Fact<Vec<Difference>>,
    /// A denied query shows an authorizer, too.
    pub has_authorizer: Option<bool>,
    /// Set if the broker answers although it is fenced: the line of its file that names the
    /// controllers, or an empty text.
    pub cut_off: Option<String>,
    /// What the last query of a fenced broker has shown of its port.
    pub port: Option<PortSymptom>,
    /// The volumes that were about to be full in the broker's last answer.
    pub filled: Vec<Disk>,
    /// For how long the source of these facts has measured.
    pub watched_ms: u64,
}

/// How a broker copies from its leaders.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replication {
    pub slowness: Option<Slowness>,
    /// Of its lagging replicas, and of those that reassignments add.
    pub progress: Vec<Progress>,
}

impl BrokerFacts {
    /// Whether a further watch would not show more of the replication.
    pub const fn is_replication_measured(&self) -> bool {
        self.watched_ms >= WATCH_MS && self.replication.gap().is_none()
    }

    /// Whether the broker responds or replicates more slowly than its peers.
    pub(crate) fn is_slow(&self) -> bool {
        let replication = self.replication.value();
        matches!(self.slow_response.value(), Some(Some(_)))
            || replication.is_some_and(|replication| replication.slowness.is_some())
    }

    pub(crate) fn forget_slowness(&mut self) {
        self.slow_response = self.slow_response.map(|_| None);
        self.replication = self.replication.map(|replication| Replication {
            slowness: None,
            progress: replication.progress.clone(),
        });
    }
}
