//! All that is known of a cluster beside its metadata. Commands and nodes fill the same type.

use std::collections::BTreeMap;

use super::broker::{BrokerFacts, Brokers, Replication};
use super::quorum::QuorumView;
use super::report;
use super::settings::ControllerSettings;
use crate::controller::configs::min_isr::KEY as MIN_ISR;
use crate::image::Image;
use crate::records::readings::Disk;
use crate::records::readings::Settings;

#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    pub quorum: QuorumView,
    /// A broker without an entry was not asked.
    pub brokers: Brokers,
    /// Of the controllers that have told them.
    pub controller_settings: BTreeMap<i32, ControllerSettings>,
}

impl ClusterFacts {
    /// What the leader knows. `readings` are the encoded measurements in its own view.
    pub fn reported(quorum: QuorumView, readings: &[u8]) -> Self {
        let replicas = quorum.voter_ids().chain(quorum.log_ends.keys().copied());
        Self {
            brokers: report::decode(readings, replicas.map(|id| id.0)),
            quorum,
            ..Self::default()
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

    /// Of the active brokers that have told them.
    pub fn broker_settings<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (i32, &'a Settings)> {
        let active = image.brokers().values().filter(|broker| broker.is_active());
        active.filter_map(|broker| {
            Some((
                broker.id.0,
                self.brokers.get(&broker.id.0)?.settings.value()?,
            ))
        })
    }

    /// The highest `min.insync.replicas` of the active brokers, if all have told theirs.
    pub fn min_isr(&self, image: &Image) -> Option<usize> {
        let values = self
            .broker_settings(image)
            .map(|(_, known)| known.get(MIN_ISR)?.parse().ok());
        let highest = Option::<Vec<usize>>::from_iter(values)?.into_iter().max();
        highest.filter(|_| self.all_active(image, |broker| broker.settings.gap().is_none()))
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
