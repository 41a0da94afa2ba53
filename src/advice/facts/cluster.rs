//! All that is known of a cluster beside its metadata. Commands and nodes fill the same type.

use super::broker::{BrokerFacts, Brokers, Replication};
use super::quorum::QuorumView;
use super::report;
use crate::image::Image;
use crate::records::readings::Disk;

#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    pub quorum: QuorumView,
    /// A broker without an entry was not asked.
    pub brokers: Brokers,
    /// The measuring controller, if it has no authorizer.
    pub open_controller: Vec<i32>,
}

impl ClusterFacts {
    /// What the leader knows. `readings` are the encoded measurements in its own view.
    pub fn reported(quorum: QuorumView, readings: &[u8]) -> Self {
        let replicas = quorum.voter_ids().chain(quorum.log_ends.keys().copied());
        Self {
            brokers: report::decode(readings, replicas.map(|id| id.0)),
            open_controller: crate::records::readings::Readings::of_bytes(readings).open_controller,
            quorum,
        }
    }

    /// Adds what this process has measured to what the leader has reported.
    pub fn merge(&mut self, measured: Brokers) {
        for (id, mut own) in measured {
            own.add_reported(self.brokers.remove(&id).unwrap_or_default());
            self.brokers.insert(id, own);
        }
    }

    /// Whether each active broker has facts that pass the test.
    pub fn all_active(&self, image: &Image, test: fn(&BrokerFacts) -> bool) -> bool {
        let mut active = image.brokers().values().filter(|broker| broker.is_active());
        active.all(|broker| self.brokers.get(&broker.id.0).is_some_and(test))
    }

    pub fn disks(&self) -> impl Iterator<Item = &Disk> {
        let brokers = self.brokers.values();
        brokers.filter_map(|broker| broker.disks.value()).flatten()
    }

    pub fn replications(&self) -> impl Iterator<Item = &Replication> {
        let brokers = self.brokers.values();
        brokers.filter_map(|broker| broker.replication.value())
    }

    /// A volume that was about to be full in the last answer of this broker.
    pub fn filled_disk(&self, id: i32) -> Option<&Disk> {
        self.brokers.get(&id)?.filled.first()
    }
}
