//! An operator who breaks a healed cluster, asks kraftd, and does exactly what the first possible
//! remedy says. `invariants/advice_followed.rs` has the invariants.

mod elect;
mod remedies;
mod stops;
mod troubles;
mod undo;

use kraftd_core::controller::Request;
use kraftd_core::image::{ConfigResource, FoundPartition, Image, QuotaEntity};
use kraftd_core::keys::TRUSTED_DISKS;
use kraftd_core::node::Answer;
use kraftd_core::types::Timestamp;
use kraftd_diagnosis::facts::node;
use kraftd_diagnosis::remedies::{Action, MayLose};
use kraftd_diagnosis::{ClusterFacts, Counts, MinIsrDefaults, Scope, Subject, Timeline};

use super::World;
use super::link::{Call, Caller};
use crate::brokers::replica::Key;
use crate::clients::admin;
use crate::invariants::{advice_followed, liveness};

impl World {
    pub(super) fn follow_advice(&mut self) {
        // Random requests register brokers that have no process.
        let cluster = &self.config.cluster;
        if cluster.brokers < 3 || cluster.random_request > 0 || self.config.is_ward {
            return;
        }
        self.end_failovers();
        self.begin_watching();
        self.command(&Action::DeleteConfigs(
            ConfigResource::all_brokers(),
            vec![TRUSTED_DISKS.into()],
        ));
        self.stop_after_a_crash();
        // No draw, which would change the troubles of all seeds.
        if self.now.is_multiple_of(8) {
            self.command_while_brokers_start();
        }
        self.heal_cluster();
        for key in self.keys() {
            self.invariants.messages.take_losses(key);
        }
        self.cause_troubles();
        self.end_problems();
        for key in self.keys() {
            let (lost, is_erased) = self.invariants.messages.take_losses(key);
            let risk = self
                .operator
                .risks
                .get(&key)
                .copied()
                .unwrap_or(MayLose::Nothing);
            advice_followed::no_harm(self.invariants.images.newest(), key, lost, is_erased, risk);
        }
        self.end_advice();
        self.change_and_undo();
    }

    /// From now on, the operator sees the cluster's history.
    fn begin_watching(&mut self) {
        self.trace
            .line(self.now, "world", format_args!("an operator takes over"));
        self.operator.timeline = Some(Timeline::default());

        // So far the brokers have dropped most of each block of producer ids, to request blocks
        // often. After a minute, kraftd would rightly report that as a flood of new producers,
        // which is none of the operator's troubles.
        for broker in &mut self.brokers {
            broker.uses_whole_id_blocks = true;
        }
    }

    fn keys(&self) -> Vec<Key> {
        let partitions = admin::partitions(self.invariants.images.newest());
        partitions
            .map(|FoundPartition { topic, index, .. }| (topic.id(), index.0))
            .collect()
    }

    /// Runs `look` on what the leader would show now.
    fn with_subject<T>(&mut self, look: impl FnOnce(&Self, Subject<'_>) -> T) -> T {
        self.until_leader("a leader for the operator", None);
        let status = self.status(self.leader_now());
        let (image, mut counts) = (self.invariants.images.newest(), Counts::default());
        counts.update(image, MinIsrDefaults::new(image, Some(1)));
        let subject = Subject {
            counts: &counts,
            timeline: self
                .operator
                .timeline
                .as_ref()
                .expect("the operator has begun"),
            facts: &ClusterFacts {
                quorum: node::quorum_view(&status),
                ..ClusterFacts::default()
            },
            now: status.at,
            as_of: Timestamp(status.at.0 + self.operator.delay_ms),
            scope: Scope::Cluster,
            lists_all: true,
        };
        look(self, subject)
    }

    /// Sends one request. `None` if the connection has failed.
    fn send_and_wait(&mut self, (version, request): (i16, Request)) -> Option<Answer> {
        self.until_leader("a leader for the operator", None);
        self.operator.reply = None;
        self.call_arrived(Call::new(
            Caller::Operator,
            self.leader_now(),
            version,
            request,
        ));
        let has_reply = self.run_until(self.now + 20_000, |it| it.operator.reply.is_some());
        liveness::in_time("a reply to the operator", has_reply, || self.state());
        self.operator.reply.take().flatten()
    }

    /// Sends one request of an action that was `planned` on an earlier image.
    fn send_remedy(
        &mut self,
        action: &Action,
        planned: &Image,
        (version, request): (i16, Request),
    ) {
        // An earlier request of the same action can have given a partition other replicas.
        let mut needed = advice_followed::needed_brokers(&request, planned);
        let newest = self.invariants.images.newest();
        needed.extend(advice_followed::needed_brokers(&request, newest));

        let Some(answer) = self.send_and_wait((version, request)) else {
            return;
        };
        let now = self.invariants.images.newest();
        let has_changed = needed
            .iter()
            .any(|id| planned.broker(*id) != now.broker(*id));
        if let Some(excuse) = advice_followed::accepted(action, &answer, has_changed) {
            self.count(excuse);
        }
    }

    /// Runs the commands of an action.
    fn command(&mut self, action: &Action) {
        let planned = self.invariants.images.newest().clone();
        for request in crate::clients::remedies::requests(action, &planned) {
            self.send_remedy(action, &planned, request);
        }
    }

    /// A remedy that needs no broker must also work while brokers register.
    fn command_while_brokers_start(&mut self) {
        (0..self.brokers.len()).for_each(|at| self.start_broker(at));
        let user = QuotaEntity::from_iter([("user".into(), Some("operator".into()))]);
        for value in [Some("1000"), None].repeat(10) {
            let (key, value) = ("producer_byte_rate".into(), value.map(String::from));
            self.command(&Action::SetQuota(user.clone(), key, value));
        }
    }
}
