//! Turns the answers of the controllers and the brokers into the facts of their cluster.

use super::broker::Brokers;
use super::cluster::ClusterFacts;
use super::members::Quorum;
use super::node::{LocalNode, quorum_view};
use super::voter::Answer;
use super::{meter, report};

impl ClusterFacts {
    /// Builds the facts from the controllers' answers, including the leader's report on the
    /// brokers.
    pub fn new(answers: Vec<Answer>, node: Option<LocalNode>) -> Self {
        let controllers = Quorum::new(&answers);

        // A running node uses its local status, which also has its own diagnoses of sick brokers.
        let quorum = match &node {
            Some(node) => quorum_view(&node.status),
            None => controllers.report(),
        };

        let readings = controllers
            .leader()
            .and_then(|view| Some(&view.local_status.as_ref()?.readings[..]));
        let replicas = quorum.voter_ids().chain(quorum.log_ends.keys().copied());
        let settings = controllers
            .members
            .iter()
            .filter_map(|member| Some((member.id.0, member.view?.settings.clone()?)));

        Self {
            brokers: report::decode(readings.unwrap_or_default(), replicas.map(|id| id.0)),
            controller_settings: settings.collect(),
            quorum,
            answers,
            node,
            ..Self::default()
        }
    }

    /// Adds what this process has measured to what the leader has reported.
    pub fn merge(&mut self, measured: Brokers) {
        for (id, mut local) in measured {
            let mut reported = self.brokers.remove(&id).unwrap_or_default();
            meter::merge(&mut local, &mut reported);
            self.brokers.insert(id, local);
        }
    }
}
