//! An operator who breaks a healed cluster, asks kraftd, and does exactly what the first possible
//! remedy says. `laws/advice_followed.rs` has the laws.

mod elect;
mod remedies;
mod stops;
mod troubles;
mod undo;

use kraftd::advice::remedy::{Action, MayLose};
use kraftd::advice::{Counts, Defaults, Scope, Subject, Timeline, node};
use kraftd::image::ConfigResource;
use kraftd::keys::TRUSTED_DISKS;
use kraftd::node::Answer;
use kraftd::types::Timestamp;

use super::World;
use super::link::{Call, Caller};
use crate::brokers::replica::Key;
use crate::clients::admin;
use crate::laws::{advice_followed, liveness};

impl World {
    pub(super) fn follow_advice(&mut self) {
        // Random requests register brokers that have no process.
        let cluster = &self.config.cluster;
        if cluster.brokers < 3 || cluster.random_request > 0 || self.config.is_ward {
            return;
        }
        self.end_failovers();
        self.trace
            .line(self.now, "world", format_args!("an operator takes over"));
        self.operator.timeline = Some(Timeline::default());
        self.command(&Action::DeleteConfigs(
            ConfigResource::all_brokers(),
            vec![TRUSTED_DISKS.into()],
        ));
        self.stop_after_a_crash();
        self.heal_cluster();
        for key in self.keys() {
            self.laws.messages.take_losses(key);
        }
        self.cause_troubles();
        self.end_problems();
        for key in self.keys() {
            let (lost, is_erased) = self.laws.messages.take_losses(key);
            let risk = self
                .operator
                .risks
                .get(&key)
                .copied()
                .unwrap_or(MayLose::Nothing);
            advice_followed::no_harm(self.laws.images.newest(), key, lost, is_erased, risk);
        }
        self.end_advice();
        self.change_and_undo();
    }

    fn keys(&self) -> Vec<Key> {
        let partitions = admin::partitions(self.laws.images.newest());
        partitions
            .map(|(topic, index, _)| (topic.id(), index.0))
            .collect()
    }

    /// Runs `look` on what the leader would show now.
    fn with_subject<T>(&mut self, look: impl FnOnce(&Self, Subject<'_>) -> T) -> T {
        self.until_leader("a leader for the operator", None);
        let status = self.status(self.leader_now());
        let (image, mut counts) = (self.laws.images.newest(), Counts::default());
        counts.update(image, Defaults::new(image, Some(1)));
        let subject = Subject {
            counts: &counts,
            timeline: self
                .operator
                .timeline
                .as_ref()
                .expect("the operator has begun"),
            quorum: &node::quorum_view(&status),
            now: status.at,
            as_of: Timestamp(status.at.0 + self.operator.delay_ms),
            scope: Scope::Cluster,
            lists_all: true,
        };
        look(self, subject)
    }

    /// Sends one request. `None` if the state that it was meant for may have changed meanwhile.
    fn send_and_wait(
        &mut self,
        (version, request): (i16, kraftd::controller::Request),
    ) -> Option<Answer> {
        self.until_leader("a leader for the operator", None);
        let before = self.laws.images.newest().clone();
        self.operator.reply = None;
        self.call_arrived(Call::new(
            Caller::Operator,
            self.leader_now(),
            version,
            request,
        ));
        let has_reply = self.run_until(self.now + 20_000, |it| it.operator.reply.is_some());
        liveness::in_time("a reply to the operator", has_reply, || self.state());
        let is_same = before.brokers() == self.laws.images.newest().brokers();
        self.operator.reply.take().flatten().filter(|_| is_same)
    }

    /// Runs the commands of an action.
    fn command(&mut self, action: &Action) {
        let before = self.laws.images.newest().clone();
        for request in crate::clients::remedies::requests(action, &before) {
            if let Some(answer) = self.send_and_wait(request)
                && before.brokers() == self.laws.images.newest().brokers()
            {
                advice_followed::accepted(action, &answer);
            }
        }
    }
}
