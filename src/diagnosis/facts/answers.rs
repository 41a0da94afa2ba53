//! Builds [`ClusterFacts`] from the responses of the controllers and the brokers.

use kraftd_core::image::Image;

use super::broker::{BrokerRun, Brokers};
use super::cluster::ClusterFacts;
use super::members::Quorum;
use super::merge::merge;
use super::node::{LocalNode, quorum_view};
use super::report;
use super::voter::Answer;

impl ClusterFacts {
    /// Builds the facts from the controllers' responses. The leader's response includes what it has
    /// measured at the brokers. `node` is `None` if this process is a command, not a running node.
    pub fn new(answers: Vec<Answer>, node: Option<LocalNode>) -> Self {
        let controllers = Quorum::new(&answers);

        // A running node prefers its local status, which also has the diagnoses of sick brokers
        // that the node has made itself.
        let quorum = match &node {
            Some(node) => quorum_view(&node.status),
            None => controllers.to_quorum_view(),
        };

        let broker_report_bytes = controllers
            .leader()
            .and_then(|view| Some(&view.local_status.as_ref()?.readings[..]));
        let controller_settings = controllers
            .members
            .iter()
            .filter_map(|member| Some((member.id, member.view?.settings.clone()?)));

        Self {
            brokers: report::decode(broker_report_bytes.unwrap_or_default()),
            controller_settings: controller_settings.collect(),
            quorum,
            answers,
            local_node: node,
            ..Self::default()
        }
    }

    /// Like [`Self::merge_broker_measurements`], but first ends each measurement, local or
    /// reported, whose broker has been restarted, fenced or unfenced according to `image`. Both can
    /// be seconds older than the image.
    pub fn merge_current_measurements(&mut self, mut measured_brokers: Brokers, image: &Image) {
        let has_epochs = self.source.broker_view().is_none();
        for (id, facts) in self.brokers.iter_mut().chain(&mut measured_brokers) {
            let (Some(broker), Some(measured)) = (image.broker(*id), facts.run) else {
                continue;
            };

            let mut current = BrokerRun::of(broker);
            // Brokers do not tell their clients the broker epochs.
            if !has_epochs {
                current.epoch = measured.epoch;
            }
            facts.end_if_outdated(current);
        }
        self.merge_broker_measurements(measured_brokers);
    }

    /// Merges this process's measurements of the brokers with the measurements that the quorum's
    /// leader has reported.
    pub fn merge_broker_measurements(&mut self, measured_brokers: Brokers) {
        self.has_queried_brokers |= !measured_brokers.is_empty();
        for (id, mut local_facts) in measured_brokers {
            let reported_facts = self.brokers.remove(&id).unwrap_or_default();
            merge(&mut local_facts, reported_facts);
            self.brokers.insert(id, local_facts);
        }
    }
}
