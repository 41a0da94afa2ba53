//! The facts that only a query of the broker itself shows. Either this process or the active
//! controller has measured them.

use std::collections::BTreeMap;

use kraftd_common::certificate::Validity;
use kraftd_common::layers::Place;
use kraftd_common::reason::PortSymptom;
use kraftd_core::records::readings::{Disk, Progress, Settings, Slowness, Stall};

use super::fact::Fact;

/// After measuring for this long, the rules for slow and stuck followers have enough evidence.
pub const WATCH_MS: u64 = 14_000;

/// The facts about each broker, by broker id.
pub type Brokers = BTreeMap<i32, BrokerFacts>;

/// A config whose effective value at a broker differs from its value in the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigDifference {
    /// The topic that has the config. Empty for a broker config.
    pub topic: String,
    pub key: String,
    /// The value that the broker applies. Empty if it has none.
    pub effective_value: String,
    /// The value in the metadata log. Empty if the log has none.
    pub metadata_value: String,
    /// The value that this broker applies without the dynamic config. `None` unless the broker has
    /// reported it.
    pub default: Option<String>,
    /// Where the broker says that the effective value is set, if that is a dynamic config.
    pub source: Option<Place>,
    /// The broker's metadata had reached this offset when the difference first showed.
    pub offset: i64,
}

/// A broker has taken seconds for a cheap request, unlike its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlowResponse {
    /// The broker's response time. If the request timed out, this is the time until the timeout.
    pub response_ms: u64,
    /// The median of the other brokers' slowest responses.
    pub peers_ms: u64,
}

/// What queries of one broker have shown.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerFacts {
    /// The broker's volumes, the most urgent first. The leader's report has only the first one and
    /// those that deserve a finding.
    pub disks: Fact<Vec<Disk>>,
    /// The number of the broker's log directories, including failed ones.
    pub directory_count: Option<usize>,
    /// Whether this process could open a new connection to the listener that the user has named.
    pub new_connection: Fact<()>,
    /// The validity of the certificate at the listener that the measuring process uses.
    pub certificate: Fact<Validity>,
    /// The partitions of `__consumer_offsets` that the broker leads, but does not serve.
    pub stalled_coordinators: Fact<Vec<Stall>>,
    /// The partitions that the broker leads, and that a transaction blocks.
    pub hanging_transactions: Fact<Vec<Stall>>,
    pub replication: Fact<Replication>,
    pub slow_response: Fact<Option<SlowResponse>>,
    pub settings: Fact<Settings>,
    /// The configs whose effective value differs from the one in the metadata log.
    pub config_differences: Fact<Vec<ConfigDifference>>,
    /// Whether the broker has an authorizer. A denied query also shows that it has one.
    pub has_authorizer: Option<bool>,
    /// Set if the broker responds although it is fenced. The value is the property of its
    /// `server.properties` that names the controllers, or empty if that is unknown.
    pub cut_off: Option<String>,
    /// How the last connection to the port of a fenced broker has failed.
    pub port_symptom: Option<PortSymptom>,
    /// The volumes that were about to be full in the broker's last answer.
    pub nearly_full_disks: Vec<Disk>,
    /// For how long the process that gathered these facts has been measuring.
    pub watched_ms: u64,
}

/// How a broker replicates from the leaders of its partitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Replication {
    pub slowness: Option<Slowness>,
    /// The progress of the broker's lagging replicas, and of those that reassignments add to it.
    pub progress: Vec<Progress>,
}

impl BrokerFacts {
    /// Whether the replication has been measured for so long that more time would show nothing new.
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
