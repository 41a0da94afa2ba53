//! The operator asks `can-stop` for one broker right after another one has crashed.

use std::collections::BTreeSet;

use kraftd_core::image::ConfigResource;
use kraftd_core::types::{NodeId, Offset};
use kraftd_diagnosis::ClusterFacts;
use kraftd_diagnosis::facts::node::quorum_view;
use kraftd_diagnosis::remedies::Action;
use kraftd_diagnosis::stop::{Evidence, LivenessProof, Nodes, Question, Reply};

use crate::brokers::replica::incarnation;
use crate::chance::{any, pick};
use crate::clients::admin::{self, MIN_ISR};
use crate::invariants::advice_followed;
use crate::world::World;

/// `min.insync.replicas` in the brokers' files, for a topic without a value during the question.
const IN_FILES: usize = 2;

impl World {
    pub(super) fn stop_after_a_crash(&mut self) {
        let (rng, image) = (&mut self.operator.rng, self.invariants.images.newest());
        let mut order = Vec::from_iter(0..self.brokers.len());
        rng.shuffle(&mut order);
        let has_default = image
            .config(&ConfigResource::all_brokers())
            .is_some_and(|it| it.get(MIN_ISR).is_some());
        let topics = admin::partitions(image).map(|it| it.topic);
        let bare = any(rng, topics).filter(|_| !has_default).and_then(|topic| {
            Some((
                ConfigResource::topic(topic.name()),
                topic.config()?.get(MIN_ISR)?.to_owned(),
            ))
        });
        let (stated, scenario) = (pick(rng, &[None, Some(IN_FILES)]), rng.below(4));
        if let Some((topic, _)) = bare.clone() {
            self.command(&Action::DeleteConfigs(topic, vec![MIN_ISR.into()]));
        }
        let crashed = &self.brokers[order[1]];
        let dead = (scenario > 0).then(|| (crashed.id, incarnation(crashed.id, crashed.life)));
        if dead.is_some() {
            self.stop_broker(order[1], -1);
        }
        if scenario == 1 {
            self.start_broker(order[1]);
        }
        let id = self.brokers[order[0]].id;
        if self.can_stop(id, stated) {
            self.count("yes for the operator");
            let image = self.invariants.images.newest();
            let dead = dead.filter(|(id, own)| {
                image
                    .broker(NodeId(*id))
                    .is_some_and(|it| it.incarnation == *own)
            });
            advice_followed::yes(
                image,
                id,
                &BTreeSet::from_iter(dead.map(|it| it.0)),
                |topic| {
                    let configs = [ConfigResource::topic(topic), ConfigResource::all_brokers()];
                    let value = configs
                        .iter()
                        .find_map(|it| image.config(it)?.get(MIN_ISR)?.parse().ok());
                    value.unwrap_or(IN_FILES)
                },
            );
        }
        if let Some((topic, value)) = bare {
            self.command(&Action::SetConfig(topic, MIN_ISR.into(), value));
        }
    }

    /// As the command does it, but without a look at the brokers' ports.
    fn can_stop(&mut self, id: i32, min_isr: Option<usize>) -> bool {
        let (start, mut proof) = (self.now, LivenessProof::default());
        let quorum = loop {
            self.until_leader("a leader for the operator", None);
            let (mut report, ms) = (
                quorum_view(&self.status(self.leader_now())),
                self.now - start,
            );
            if proof.mark_unproven_nodes(&mut report, ms..=ms) {
                break report;
            }
            self.wait(80);
        };
        let question = Question {
            nodes: Nodes::Ids(&[NodeId(id)]),
            is_permanent: false,
            allows_unavoidable: false,
            min_isr,
            lists_all: false,
        };
        let answer = question.answer(Evidence {
            image: self.invariants.images.newest(),
            offset: Offset::ZERO,
            facts: &ClusterFacts {
                quorum,
                ..ClusterFacts::default()
            },
            unreliable_reason: None,
        });
        answer.expect("the broker is registered").reply == Reply::Yes
    }
}
