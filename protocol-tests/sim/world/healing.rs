//! After the faults, the controller must bring the brokers and their partitions back.

use kraftd_core::controller::protections::ProtectionPolicy;
use kraftd_core::image::{FoundPartition, Partition};
use kraftd_core::types::NodeId;

use super::World;
use crate::brokers::broker::Stage;
use crate::brokers::replica::incarnation;
use crate::clients::admin;
use crate::invariants::controller::late_hosts;
use crate::invariants::controller::logs_compared::EXCUSED_BY_COLD;
use crate::invariants::liveness;

/// Enough for a session, a slow write of the fault phase, and a new controller.
const HEALING_MS: u64 = 20_000;
/// From the end of a wait to the commit of its election.
const ELECTION_MS: u64 = 2_000;

impl World {
    pub(super) fn heal_cluster(&mut self) {
        if self.brokers.is_empty() {
            return;
        }
        for at in 0..self.brokers.len() {
            // After a loss, a broker may know an epoch that the quorum has not reached.
            let epoch = self.hosts[self.leader_now()].raft().map(|it| it.epoch());
            if Some(self.brokers[at].metadata.epoch) > epoch {
                self.stop_broker(at, -1);
            }
        }
        self.until_cluster("dead brokers are fenced", Self::are_dead_brokers_fenced);
        self.keeps_brokers_down = false;
        for at in 0..self.brokers.len() {
            if self.brokers[at].failed.is_some() {
                self.stop_broker(at, -1);
            }
            self.start_broker(at);
        }
        self.until_cluster("all brokers are unfenced", Self::are_brokers_unfenced);
        self.until_cluster("leaders are elected", |world| {
            let image = world.invariants.images.newest();
            world.all(|it| {
                let has_data = |id: &i32| image.has_online_replica(it, *id);
                let eligible = it.elr().iter().filter(|_| it.isr().is_empty());
                let mut members = it.isr().iter().chain(eligible);
                // Only an unclean election helps if the candidates have left, or have new disks.
                let needs_operator = it.replicas().iter().any(has_data) && !members.any(has_data);
                it.leader() >= 0 || needs_operator
            })
        });
        if !self.all(|it| it.leader() >= 0) {
            self.count("operator requests an unclean election");
            self.administer(2, admin::elect(true));
        }
        let is_full = |it: Partition<'_>| it.leader() >= 0 && it.isr().len() == it.replicas().len();
        self.until_cluster("all ISRs are full", |world| world.all(is_full));
        self.cancel_stuck_reassignments();
        let is_whole = |it: Partition<'_>| is_full(it) && !it.reassigning();
        self.until_cluster("reassignments are finished", |world| world.all(is_whole));
        self.until_none_listed();
        self.until_cluster(
            "leadership returns to brokers that are not demoted",
            |world| {
                let demoted =
                    ProtectionPolicy::resolve(world.invariants.images.newest(), &world.settings)
                        .demoted();
                world.all(|it| {
                    it.replicas()
                        .iter()
                        .find(|id| !demoted.contains(**id))
                        .is_none_or(|id| *id == it.leader())
                })
            },
        );
        self.until_all_take_messages();
    }

    pub(super) fn until_all_take_messages(&mut self) {
        let partitions = admin::partitions(self.invariants.images.newest());
        let keys = partitions.map(|FoundPartition { topic, index, .. }| (topic.id(), index.0));
        let counts: Vec<_> = keys
            .map(|key| (key, self.invariants.messages.count(key)))
            .collect();
        self.until_cluster("all partitions take messages", |world| {
            let mut counts = counts.iter();
            counts.all(|(key, before)| world.invariants.messages.count(*key) > *before)
        });
    }

    /// As in Kafka, a reassignment that replaces another one and adds nothing keeps the old list of
    /// added replicas. If it removes one of those, it never ends.
    fn cancel_stuck_reassignments(&mut self) {
        let image = self.invariants.images.newest().clone();
        for FoundPartition {
            topic,
            index,
            state: it,
        } in admin::partitions(&image)
        {
            if it.adding().iter().any(|id| it.removing().contains(id)) {
                self.count("operator cancels a reassignment that cannot end");
                self.administer(1, admin::reassign(topic.name(), index.0, None));
            }
        }
    }

    fn all(&self, holds: impl Fn(Partition<'_>) -> bool) -> bool {
        admin::partitions(self.invariants.images.newest()).all(|found| holds(found.state))
    }

    /// Those of random requests have no process.
    fn are_dead_brokers_fenced(&self) -> bool {
        let mut registered = self.invariants.images.newest().brokers().values();
        registered.all(|it| {
            let own = self.brokers.iter().find(|broker| broker.id == it.id.0);
            match own.and_then(|broker| broker.session.as_ref()) {
                Some(session) => session.stage != Stage::ShuttingDown,
                None => it.fenced,
            }
        })
    }

    pub(super) fn are_brokers_unfenced(&self) -> bool {
        self.brokers.iter().all(|broker| {
            let registered = self.invariants.images.newest().broker(NodeId(broker.id));
            let own = incarnation(broker.id, broker.life);
            registered.is_some_and(|it| it.is_active() && it.incarnation == own)
        })
    }

    /// The conditions are slow, so it checks them only now and then.
    pub(super) fn until_cluster(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let mut deadline = self.now + HEALING_MS;
        let cold_waits = |world: &Self| {
            [EXCUSED_BY_COLD, late_hosts::EXCUSED].map(|event| world.counts.get(event).copied())
        };
        let has_stuck_requests = self.ailments.has_stuck_requests;
        while self.now < deadline && !is_done(self) {
            // Each stuck request crashes a broker, so a few in a row would use up all the time.
            self.ailments.has_stuck_requests &= deadline - self.now > HEALING_MS / 2;

            let before = cold_waits(self);
            self.wait(50);
            // A replica without the epochs of its log never completes its answer, so an election
            // waits for the whole minute of its cold broker. So does a host that stays down.
            // `logs_compared` limits these waits.
            if cold_waits(self) != before && deadline < self.now + ELECTION_MS {
                deadline = self.now + ELECTION_MS;
                self.count("excused a late election after the start of a broker");
            }
        }
        self.ailments.has_stuck_requests = has_stuck_requests;

        liveness::in_time(what, is_done(self), || {
            let image = self.invariants.images.newest();
            let brokers = image.brokers().values();
            let brokers = brokers.map(|it| (it.id.0, it.epoch.0, it.is_active(), &it.directories));
            let partitions =
                admin::partitions(image).map(|it| (it.topic.name(), it.index.0, it.state));
            format!(
                "{:?} {:?}",
                Vec::from_iter(brokers),
                Vec::from_iter(partitions)
            )
        });
    }
}
