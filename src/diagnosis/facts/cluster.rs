//! All that is known of a cluster beside its metadata. Commands and nodes fill the same type.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_common::reason::PortSymptom;
use kraftd_core::image::Image;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::records::readings::Disk;
use kraftd_core::records::readings::Settings;
use kraftd_core::types::Timestamp;
use kraftd_core::types::report::Refusal;

use super::broker::{BrokerFacts, Brokers, Replication};
use super::fact::Fact;
use super::members::Quorum;
use super::node::LocalNode;
use super::quorum::QuorumView;
use super::settings::ControllerSettings;
use super::source::Source;
use super::voter::Answer;

/// The followers that are in the ISR and have stopped replicating, but are not diagnosed as sick.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Suspects {
    pub brokers: BTreeSet<i32>,
    /// No further sample follows, so the suspicion stays open.
    pub has_ended: bool,
}

/// What a running node remembers of a finding.
#[derive(Clone, Debug)]
pub struct PastProblem {
    /// The name of the check.
    pub check: &'static str,
    pub is_critical: bool,
    pub text: String,
    pub last_seen: Timestamp,
    pub brokers: Vec<i32>,
    pub controller: Option<i32>,
    pub topics: Vec<Arc<str>>,
}

/// What is known of a cluster beside its metadata.
#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    pub source: Source,
    pub quorum: QuorumView,
    /// The suspected brokers, if this process has sampled the brokers itself. Its diagnoses are in
    /// `quorum`.
    pub sampling: Fact<Suspects>,
    /// The facts about each broker. A broker without an entry was not queried.
    pub brokers: Brokers,
    /// What each controller has answered.
    pub answers: Vec<Answer>,
    /// The running node that makes the diagnosis. `None` for a command.
    pub node: Option<LocalNode>,
    /// The configs of each controller that has reported them, by node id.
    pub controller_settings: BTreeMap<i32, ControllerSettings>,
    /// The problems that keep returning. Empty for a command.
    pub recurring: Vec<PastProblem>,
}

impl ClusterFacts {
    /// The answers of the controllers, combined.
    pub fn controllers(&self) -> Quorum<'_> {
        Quorum::new(&self.answers)
    }

    /// Whether each active broker has facts that pass the test.
    pub fn all_active(&self, image: &Image, test: fn(&BrokerFacts) -> bool) -> bool {
        let mut active = image.brokers().values().filter(|broker| broker.is_active());
        active.all(|broker| self.brokers.get(&broker.id.0).is_some_and(test))
    }

    /// The configs of each active broker that has reported them.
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

    /// The highest `min.insync.replicas` of the active brokers, if all of them have reported
    /// theirs.
    pub fn min_isr(&self, image: &Image) -> Option<usize> {
        // With broker access only, the value was read together with the metadata.
        if let Some(view) = self.source.broker_view()
            && let Some(highest) = view.min_isr.value()
        {
            return Some(*highest);
        }

        if !self.all_active(image, |broker| broker.settings.gap().is_none()) {
            return None;
        }
        let values: Option<Vec<usize>> = self
            .broker_settings(image)
            .map(|(_, settings)| settings.get(MIN_ISR)?.parse().ok())
            .collect();
        values?.into_iter().max()
    }

    /// The clients that kraftd controllers have refused lately.
    pub fn refusals(&self) -> impl Iterator<Item = &Refusal> {
        let views = self.answers.iter().flat_map(|answer| &answer.view);
        views
            .flat_map(|view| &view.local_status)
            .flat_map(|status| &status.report.refusals)
    }

    pub fn disks(&self) -> impl Iterator<Item = &Disk> {
        let brokers = self.brokers.values();
        brokers.filter_map(|broker| broker.disks.value()).flatten()
    }

    pub fn replications(&self) -> impl Iterator<Item = &Replication> {
        let brokers = self.brokers.values();
        brokers.filter_map(|broker| broker.replication.value())
    }

    /// How the last connection to the port of a fenced broker has failed.
    pub fn port_symptom(&self, id: i32) -> Option<PortSymptom> {
        self.brokers.get(&id)?.port_symptom
    }

    /// A volume that was about to be full in the last answer of this broker.
    pub fn nearly_full_disk(&self, id: i32) -> Option<&Disk> {
        self.brokers.get(&id)?.nearly_full_disks.first()
    }
}
