//! Turns the answers of the controllers and the brokers into the facts of their cluster.

use super::broker::Brokers;
use super::cluster::ClusterFacts;
use super::members::Quorum;
use super::node::{OwnNode, quorum_view};
use super::voter::Answer;
use super::{meter, report};

impl ClusterFacts {
    /// What the controllers know, with the leader's report on the brokers.
    pub fn new(answers: Vec<Answer>, node: Option<OwnNode>) -> Self {
        let all = Quorum::new(&answers);
        // A node also has diagnoses of its own.
        let quorum = node
            .as_ref()
            .map_or_else(|| all.report(), |node| quorum_view(&node.status));
        let readings = all
            .leader()
            .and_then(|view| Some(&view.own.as_ref()?.readings[..]));
        let replicas = quorum.voter_ids().chain(quorum.log_ends.keys().copied());
        let settings = all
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
        for (id, mut own) in measured {
            meter::merge(&mut own, &mut self.brokers.remove(&id).unwrap_or_default());
            self.brokers.insert(id, own);
        }
    }
}
