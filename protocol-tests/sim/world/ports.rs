//! What the sockets show of the brokers: true signs of crashes, and during the faults false ones.

use kraftd_core::controller::brokers::late_brokers::LivenessProbe;
use kraftd_core::controller::protections::{CrashSignal, PortProbe};
use kraftd_core::types::{NodeId, PortState};

use super::{Event, Phase, World};
use crate::brokers::ailment::Ailment;
use crate::chance::{Chance, any, pick};

impl World {
    /// Returns whether the broker's connections are closed. Nothing is if the whole host dies.
    pub(super) fn disconnect_broker(&mut self, at: usize) -> bool {
        if !Chance(700).hits(&mut self.rng.brokers) {
            return false;
        }

        for node in Vec::from_iter(self.leaders()) {
            let sign = CrashSignal::Disconnected(NodeId(self.brokers[at].id));
            let delay = self.delay();
            self.at(
                delay,
                Event::Sign(node, self.hosts[node].lives, Box::new(sign)),
            );
        }
        true
    }

    /// A broker may end with the leadership, so that no controller sees its connections close.
    pub(super) fn may_crash_unseen(&mut self) {
        let running = (0..self.brokers.len()).filter(|at| self.brokers[*at].is_running());
        if self.config.cluster.broker_fault > 0
            && Chance(300).hits(&mut self.rng.brokers)
            && let Some(at) = any(&mut self.rng.brokers, running)
        {
            self.stop_broker(at, -1);
        }
    }

    pub(super) fn sign_arrived(&mut self, at: usize, life: u64, sign: Box<CrashSignal>) {
        let Some(raft) = self.hosts[at].raft().filter(|_| self.is_life(at, life)) else {
            return;
        };
        if let CrashSignal::Probed(probe, PortState::Refuses) = &*sign {
            (self.invariants.guard).doubts(raft.epoch(), probe.broker.0, None, self.now);
        }
        self.input(at, kraftd_core::node::Event::Broker(sign));
    }

    /// A broker that reaches no controller may only be looking for the leader, so it answers. One
    /// that no broker reaches either does not.
    pub(super) fn probe_liveness(&mut self, node: usize, probe: Box<LivenessProbe>) {
        let answers = self.brokers.iter().any(|broker| {
            broker.id == probe.broker.0
                && broker.is_running()
                && !broker.health.has(Ailment::Paused)
                && broker.rejected_until.max(broker.apart_until) <= self.now
        });
        if answers {
            let (delay, life) = (self.delay(), self.hosts[node].lives);
            self.at(delay, Event::BrokerAnswered(node, life, probe));
        }
    }

    pub(super) fn answer_arrived(&mut self, at: usize, life: u64, probe: Box<LivenessProbe>) {
        if self.is_life(at, life) {
            self.input(at, kraftd_core::node::Event::BrokerAnswered(probe));
        }
    }

    pub(super) fn probe(&mut self, node: usize, mut probe: PortProbe) {
        let broker = self.brokers.iter().find(|it| it.id == probe.broker.0);
        let state = match broker {
            _ if self.phase == Phase::Faults && Chance(100).hits(&mut self.rng.brokers) => pick(
                &mut self.rng.brokers,
                &[PortState::Accepts, PortState::Refuses, PortState::Unknown],
            ),
            Some(it) if it.is_host_dead => PortState::Unknown,
            Some(it) if it.rejected_until > self.now => PortState::Refuses,
            Some(it) if it.cut_until > self.now => PortState::Unknown,
            Some(it) if it.is_running() => PortState::Accepts,
            Some(_) => PortState::Refuses,
            None => PortState::Unknown,
        };
        if state == PortState::Accepts {
            probe.address = Some(std::net::Ipv4Addr::LOCALHOST.into());
        }
        let delay = self.delay();
        self.at(
            delay,
            Event::Sign(
                node,
                self.hosts[node].lives,
                Box::new(CrashSignal::Probed(probe, state)),
            ),
        );
    }
}
