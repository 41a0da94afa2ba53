//! The facts about a broker that are not in the metadata log, and are measured by querying the
//! broker. Either this process or the active controller sends the queries.

use std::collections::BTreeMap;

use kraftd_common::certificate::Validity;
use kraftd_common::layers::Place;
use kraftd_common::reason::{PortSymptom, Reason};
use kraftd_core::image::Broker;
use kraftd_core::types::NodeId;
use serde::{Deserialize, Serialize};

use super::fact::Fact;
use super::listed::PartitionName;
use super::readings::{Disk, Progress, Settings, Slowness, Stall};

/// How long the brokers must be measured before slow and stuck followers can be detected.
pub const MEASURING_MS_MIN: u64 = 14_000;

/// The facts about each broker, by broker id.
pub type Brokers = BTreeMap<NodeId, BrokerFacts>;

/// A config whose effective value at a broker differs from its value in the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConfigDifference {
    /// The topic that has the config. Empty for a broker config.
    pub topic: String,
    pub key: String,
    /// The value that the broker applies. Empty if it has none.
    pub effective_value: String,
    /// The value in the metadata log. Empty if the log has none.
    pub metadata_value: String,
    /// The value that this broker would apply if the dynamic config were deleted. `None` if the
    /// broker has not reported that value.
    pub fallback_value: Option<String>,
    /// The level at which the effective value is set, according to the broker. `None` unless the
    /// value comes from a dynamic config.
    pub source: Option<Place>,
    /// The metadata offset that the broker had reached when the difference was first seen.
    pub first_seen_offset: i64,
}

/// The evidence that a broker has taken seconds to respond to a cheap request, while the other
/// brokers have responded quickly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SlowResponse {
    /// The broker's response time. If the request timed out, this is the time until the timeout.
    pub response_ms: u64,
    /// The median, over the other brokers, of each broker's longest response time.
    pub peer_median_response_ms: u64,
}

/// The offline partitions that a fenced broker takes for online, with itself in the ISR. A broker
/// that reaches no controller never learns that it is fenced. The map has one example for each
/// broker that this broker takes for a leader, which may be itself.
pub type Service = BTreeMap<i32, PartitionName>;

/// How the metadata of a fenced broker has changed between its last two responses. A working
/// quorum writes a record at least every `metadata.max.idle.interval.ms`, by default 500 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataProgress {
    /// The metadata offset in the last response.
    pub offset: i64,
    pub is_advancing: bool,
}

/// The time for which a broker keeps its epoch, and stays either fenced or unfenced. What was
/// measured in one such run says nothing about the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRun {
    pub epoch: i64,
    pub is_fenced: bool,
}

impl BrokerRun {
    pub const fn of(broker: &Broker) -> Self {
        Self {
            epoch: broker.epoch.0,
            is_fenced: broker.fenced,
        }
    }
}

/// The results of querying one broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BrokerFacts {
    /// The run of the broker to which these facts belong. `None` if the broker was queried without
    /// the metadata.
    pub run: Option<BrokerRun>,
    /// The broker's disk volumes, the most urgent first. If the facts come from the quorum's
    /// leader, the list has only the most urgent volume and any others that need a warning.
    pub disks: Fact<Vec<Disk>>,
    /// The number of the broker's log directories, including failed ones.
    pub directory_count: Option<usize>,
    /// Whether this process could open a new connection to the listener that the user has named.
    /// The leader does not report this, because it may use another listener than the clients do.
    #[serde(skip)]
    pub new_connection: Fact<()>,
    /// The validity period of the broker's TLS certificate, on the listener through which the
    /// broker was queried.
    pub certificate: Fact<Validity>,
    /// The partitions of `__consumer_offsets` that the broker leads, but does not serve.
    pub stalled_coordinators: Fact<Vec<Stall>>,
    /// The partitions that the broker leads and that are blocked by a hanging transaction.
    pub hanging_transactions: Fact<Vec<Stall>>,
    pub replication: Fact<Replication>,
    pub slow_response: Fact<Option<SlowResponse>>,
    pub settings: Fact<Settings>,
    /// The configs whose effective value at the broker differs from their value in the metadata
    /// log.
    pub config_differences: Fact<Vec<ConfigDifference>>,
    /// Whether the broker has an authorizer, or `None` if that is unknown. An authorization error
    /// from the broker also counts as proof of an authorizer.
    pub has_authorizer: Option<bool>,
    /// Set if the broker is fenced but responds to queries, which suggests that it cannot reach the
    /// controllers. The text is the `server.properties` entry with the controllers' addresses, or
    /// empty if that entry is unknown.
    pub controllers_property_if_cut_off: Option<String>,
    /// Set if the broker is fenced, and has responded twice in a row.
    pub metadata_progress: Option<MetadataProgress>,
    /// If the broker is fenced, the offline partitions for which it may still serve clients. The
    /// leader does not report this, because it matters only while it is fresh.
    #[serde(skip)]
    pub service: Fact<Service>,
    /// If the broker is fenced, the way in which the last attempt to connect to its port failed.
    pub port_symptom: Option<PortSymptom>,
    /// The volumes that were about to be full when the broker last responded.
    pub nearly_full_disks: Vec<Disk>,
    /// For how long the process that gathered these facts has been measuring.
    pub measured_for_ms: u64,
}

/// How a broker replicates from the leaders of its partitions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Replication {
    pub slowness: Option<Slowness>,
    /// The progress of the broker's lagging replicas, and of those that reassignments add to it.
    pub progress: Vec<Progress>,
}

/// Why the brokers of `--bootstrap-server` do not serve a running node, according to its own
/// measurements. `None` if one of them serves, or has not been asked yet.
pub fn why_no_broker_serves(brokers: &Brokers) -> Option<&Reason> {
    // Only a node with `--bootstrap-server` tests new connections, and only to active brokers.
    let named_brokers = brokers
        .values()
        .filter(|broker| broker.new_connection.gap() != Some(&Reason::NotAsked));

    let reasons: Option<Vec<_>> = named_brokers.map(BrokerFacts::why_not_serving).collect();
    reasons?.first().copied()
}

impl BrokerFacts {
    /// Why the broker gives this process nothing. One missing permission is not enough for that.
    fn why_not_serving(&self) -> Option<&Reason> {
        match (&self.disks, &self.settings) {
            (Fact::Missing(denial @ Reason::Denied(_)), Fact::Missing(Reason::Denied(_))) => {
                Some(denial)
            }
            (Fact::Missing(Reason::Failed(_)), _) => self.new_connection.gap(),
            _ => None,
        }
    }

    /// Whether the replication facts are complete, and were measured for long enough to detect a
    /// slow or stuck follower.
    pub const fn is_replication_measured(&self) -> bool {
        self.measured_for_ms >= MEASURING_MS_MIN && self.replication.gap().is_none()
    }

    /// Whether the broker responds or replicates more slowly than its peers.
    pub(crate) fn is_slow(&self) -> bool {
        let replication = self.replication.value();
        matches!(self.slow_response.value(), Some(Some(_)))
            || replication.is_some_and(|replication| replication.slowness.is_some())
    }

    /// Ends the measurements unless they belong to the broker's `current` run. A new field ends
    /// with them, unless it is kept here.
    pub(super) fn end_if_outdated(&mut self, current: BrokerRun) {
        let Some(measured) = self.run.filter(|run| *run != current) else {
            return;
        };

        let old = std::mem::take(self);
        *self = Self {
            run: Some(current),
            // A record of the past, which can explain why the broker has stopped.
            nearly_full_disks: old.nearly_full_disks,
            measured_for_ms: old.measured_for_ms,
            disks: Fact::Missing(Reason::Unanswered),
            replication: Fact::Missing(Reason::Unanswered),
            settings: Fact::Missing(Reason::Unanswered),
            ..Self::default()
        };

        // Fencing does not change the static config of a process.
        if measured.epoch == current.epoch && old.settings.value().is_some() {
            self.settings = old.settings;
            self.has_authorizer = old.has_authorizer;
        }
    }

    pub(crate) fn forget_slowness(&mut self) {
        self.slow_response = self.slow_response.map(|_| None);
        self.replication = self.replication.map(|replication| Replication {
            slowness: None,
            progress: replication.progress.clone(),
        });
    }
}
