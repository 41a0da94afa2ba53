//! Everything that is known about a cluster apart from its metadata. A CLI command and a running
//! node both collect it in [`ClusterFacts`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kraftd_common::reason::PortSymptom;
use kraftd_common::reason::Reason;
use kraftd_core::controller::configs::unclean::UncleanElections;
use kraftd_core::controller::partitions::election::UNCLEAN_ELECTION_CONFIG;
use kraftd_core::image::Image;
use kraftd_core::keys::MIN_ISR;
use kraftd_core::types::report::Refusal;
use kraftd_core::types::{NodeId, Timestamp};

use super::broker::{BrokerFacts, Brokers, Replication};
use super::destination::AddressTests;
use super::fact::Fact;
use super::members::Quorum;
use super::node::LocalNode;
use super::quorum::QuorumView;
use super::readings::Disk;
use super::settings::ControllerSettings;
use super::source::Source;
use super::voter::Answer;
use crate::facts::readings::Settings;

/// The brokers that may be sick: they are in the ISR and have stopped replicating, but have no
/// diagnosis yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SuspectedBrokers {
    pub brokers: BTreeSet<NodeId>,
    /// Whether sampling has ended, so that the suspicion will be neither confirmed nor cleared.
    pub has_sampling_ended: bool,
}

/// A problem that a check has reported earlier, as a running node remembers it.
#[derive(Clone, Debug)]
pub struct PastProblem {
    /// The name of the check.
    pub check: &'static str,
    pub is_critical: bool,
    pub text: String,
    pub last_seen: Timestamp,
    pub brokers: Vec<NodeId>,
    pub controller: Option<NodeId>,
    pub topics: Vec<Arc<str>>,
}

/// Everything that is known about a cluster apart from its metadata.
#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    pub source: Source,
    pub quorum: QuorumView,
    /// The brokers that this process suspects of being sick, if it has sampled their replication
    /// itself. The brokers that it has diagnosed as sick are in `quorum`.
    pub suspected_brokers: Fact<SuspectedBrokers>,
    /// The facts about each broker. A broker without an entry was not queried.
    pub brokers: Brokers,
    /// Whether this process has queried brokers itself, and not only read a controller's report.
    pub has_queried_brokers: bool,
    /// The result of querying each controller.
    pub answers: Vec<Answer>,
    /// Where the addresses lead that brokers list as controllers, but that no voter has.
    pub address_tests: AddressTests,
    /// The local node, if this process is a running node. `None` in a CLI command.
    pub local_node: Option<LocalNode>,
    /// The configs of each controller that has reported them, by node id.
    pub controller_settings: BTreeMap<NodeId, ControllerSettings>,
    /// The problems that have occurred repeatedly. Only a running node tracks them, so this is
    /// empty in a CLI command.
    pub recurring_problems: Vec<PastProblem>,
}

impl ClusterFacts {
    /// Combines the responses of all controllers into one description of the quorum.
    pub fn controllers(&self) -> Quorum<'_> {
        Quorum::new(&self.answers)
    }

    /// The id of each active broker, with its facts if it was queried.
    pub(super) fn of_active_brokers<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (NodeId, Option<&'a BrokerFacts>)> {
        let active_brokers = image.brokers().values().filter(|broker| broker.is_active());
        active_brokers.map(|broker| (broker.id, self.brokers.get(&broker.id)))
    }

    /// Whether every active broker has an entry in `brokers` that satisfies `predicate`.
    pub fn all_active_brokers_satisfy(
        &self,
        image: &Image,
        predicate: fn(&BrokerFacts) -> bool,
    ) -> bool {
        self.of_active_brokers(image)
            .all(|(_, facts)| facts.is_some_and(predicate))
    }

    /// The configs of each active broker that has reported them.
    pub fn broker_settings<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (NodeId, &'a Settings)> {
        self.of_active_brokers(image)
            .filter_map(|(id, facts)| Some((id, facts?.settings.value()?)))
    }

    /// The highest `min.insync.replicas` of the active brokers. `None` unless every active broker
    /// has reported its value.
    pub fn highest_broker_min_isr(&self, image: &Image) -> Option<usize> {
        // With broker access only, the value was read together with the metadata.
        if let Some(view) = self.source.broker_view()
            && let Some(highest_min_isr) = view.highest_static_min_isr.value()
        {
            return Some(*highest_min_isr);
        }

        if !self.all_active_brokers_satisfy(image, |broker| broker.settings.gap().is_none()) {
            return None;
        }
        let min_isr_values: Option<Vec<usize>> = self
            .broker_settings(image)
            .map(|(_, settings)| settings.get(MIN_ISR)?.parse().ok())
            .collect();
        min_isr_values?.into_iter().max()
    }

    /// The brokers' static `min.insync.replicas`, given that the user has `stated` one or not. A
    /// stated value stands in for brokers that have not reported theirs, and never lowers one that
    /// they have.
    pub fn static_min_isr(&self, image: &Image, stated: Option<usize>) -> Option<usize> {
        let of_all_brokers = self.highest_broker_min_isr(image);
        if stated.is_none() {
            return of_all_brokers;
        }

        let settings = self.broker_settings(image);
        let reported = settings.filter_map(|(_, settings)| settings.get(MIN_ISR)?.parse().ok());
        reported.chain(of_all_brokers).chain(stated).max()
    }

    /// Whether an active broker has not reported its static config, but probably will: it has just
    /// started, or has not responded yet.
    pub(crate) fn awaits_broker_settings(&self, image: &Image) -> bool {
        let has_any = self.broker_settings(image).next().is_some();
        self.of_active_brokers(image).any(|(_, facts)| {
            match facts.map_or(Some(&Reason::NotAsked), |facts| facts.settings.gap()) {
                Some(Reason::Failed(call)) => !call.is_rejection,
                Some(Reason::Unanswered) => true,
                Some(Reason::NotAsked) => has_any,
                _ => false,
            }
        })
    }

    /// In which topics the active controller holds unclean elections. Its `server.properties`
    /// counts if it has reported that.
    pub(crate) fn unclean_elections(&self, image: &Image) -> UncleanElections {
        let leader = self.quorum.leader;
        let static_value = leader
            .and_then(|id| self.controller_settings.get(&id))
            .and_then(|settings| settings.get(UNCLEAN_ELECTION_CONFIG));
        UncleanElections::resolve(image, leader, static_value.map(String::as_str))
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

    /// The way in which the last attempt to connect to this fenced broker's port failed.
    pub fn port_symptom(&self, id: NodeId) -> Option<PortSymptom> {
        self.brokers.get(&id)?.port_symptom
    }

    /// A volume that was about to be full when this broker last responded.
    pub fn nearly_full_disk(&self, id: NodeId) -> Option<&Disk> {
        self.brokers.get(&id)?.nearly_full_disks.first()
    }
}
