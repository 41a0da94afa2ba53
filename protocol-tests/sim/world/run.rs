//! The phases of a run: faults, then progress, then rest with equal nodes.

use std::hash::Hasher as _;

use kraftd_core::raft::RecoveryOptions;
use kraftd_core::types::Ticket;

use super::{Event, Phase, World};
use crate::config::{Kind, Setup};
use crate::disk::partition;
use crate::host::Host;
use crate::invariants::liveness;

/// Time for progress after the faults. A slow write of the fault phase may still be open; then come
/// timeouts and elections.
const PROGRESS_MS: u64 = 40_000;

/// Time after the last write until all nodes are equal and registered. The pause between two
/// registrations grows to two minutes.
const REST_MS: u64 = 150_000;

impl World {
    pub(crate) fn run(&mut self) {
        match self.config.kind {
            Kind::Random => {
                let fault_ms = self.config.fault_ms;
                self.run_until(fault_ms, |_| false);
            }
            Kind::BadConnections => self.bad_connections(),
            Kind::Script(scenario) => {
                scenario.run(self);
                self.count(scenario.name());
            }
        }
        self.end_faults();
        self.await_terminations();
        self.help_if_needed();
        self.until_progress("after the faults", 20);
        self.until_recovered();
        self.check_avoiders();
        self.check_preferrers();
        self.heal_cluster();
        self.follow_advice();
        self.rest();
    }

    fn end_faults(&mut self) {
        self.trace
            .line(self.now, "world", format_args!("faults end"));
        self.phase = Phase::NoFaults;
        self.config.end_faults();
        self.clear_cuts();
        self.cure_all();
        self.keeps_brokers_down = true;
        for broker in &mut self.brokers {
            (broker.cut_until, broker.apart_until, broker.rejected_until) = (0, 0, 0);
        }
        for at in 0..self.hosts.len() {
            self.resume(at);
            self.hosts[at].disk.free_space();
            self.hosts[at].disk.memory.forget_rename();
            if self.hosts[at].disk.is_failing() {
                self.kill(at);
            }
            self.hosts[at].stays_down = false;
            self.hosts[at].options = RecoveryOptions::default();
            self.hosts[at].setup = Setup {
                drift: 0,
                ..self.hosts[at].setup
            };
            self.at(0, Event::Start(at));
        }
    }

    fn rest(&mut self) {
        let line = format_args!("no more writes");
        self.trace.line(self.now, "world", line);
        let oldest = Ticket(self.tickets);
        self.phase = Phase::Rest;
        let is_done =
            |it: &Self| it.invariants.answered.is_done_before(oldest) && it.all_have_all();
        let equal = self.run_until(self.now + REST_MS, is_done);
        self.invariants.answered.at_rest(oldest);
        let what = "all nodes are registered and have all records";
        liveness::in_time(what, equal, || self.state());
        for host in &self.hosts {
            for file in host.disk.memory.names(&partition()) {
                self.trace
                    .write(&host.disk.memory.content(&file).unwrap_or_default());
            }
        }
    }

    /// An observer may have a later epoch than the quorum, after an election of former voters
    /// without the pre-vote, or after a jump. It waits until the quorum reaches this epoch, like in
    /// Kafka.
    pub(super) fn is_ahead(&self, host: &Host<Event>) -> bool {
        let (Some(leader), Some(raft)) = (self.hosts[self.leader_now()].raft(), host.raft()) else {
            return false;
        };
        let mut voters = leader.voters().iter();
        raft.epoch() > leader.epoch() && voters.all(|it| it.key.id != host.key.id)
    }

    fn all_have_all(&self) -> bool {
        let (end, image) = (
            self.invariants.committed.end(),
            self.invariants.images.newest(),
        );
        let level = image.features().metadata_version();
        let registers = level.is_some_and(|it| it.controller_registration());
        self.hosts.iter().all(|host| {
            let has_all = host.process.as_ref().is_some_and(|process| {
                let (node, known) = (&process.node, image.controllers().get(&host.key.id));
                let is_registered = known.is_some_and(|it| it.incarnation == process.incarnation);
                (node.published().end, node.raft().log_end()) == (end, end)
                    && node.published().is_current
                    && (is_registered || !registers || node.is_observer())
            });
            has_all || self.is_ahead(host)
        })
    }

    /// Runs until this many more records are acknowledged.
    pub(crate) fn until_progress(&mut self, what: &str, records: usize) {
        let done = self.acknowledged + records;
        let deadline = self.now + PROGRESS_MS;
        let moved = self.run_until(deadline, |world| world.acknowledged >= done);
        liveness::in_time(&format!("progress {what}"), moved, || self.state());
        self.slowest = self
            .slowest
            .max(PROGRESS_MS - deadline.saturating_sub(self.now));
    }

    /// Runs until no voter is recovering.
    pub(crate) fn until_recovered(&mut self) {
        let is_done = |world: &Self| {
            let mut voters = world.hosts.iter().filter(|host| host.is_voter());
            voters.all(|host| host.loss().is_none() || world.is_ahead(host))
        };
        let is_done = self.run_until(self.now + PROGRESS_MS, is_done);
        liveness::in_time("all voters recover", is_done, || self.state());
    }

    /// Runs until a node leads, other than `not`.
    pub(crate) fn until_leader(&mut self, what: &str, not: Option<usize>) {
        let deadline = self.now + PROGRESS_MS;
        let found = self.run_until(deadline, |world| {
            world.leaders().any(|leader| Some(leader) != not)
        });
        liveness::in_time(what, found, || self.state());
    }

    /// The active controllers.
    pub(super) fn leaders(&self) -> impl Iterator<Item = usize> {
        (0..self.hosts.len()).filter(|at| self.hosts[*at].is_active())
    }

    /// The state of all nodes, for error messages.
    pub(super) fn state(&self) -> String {
        let mut text = format!("{} records are committed", self.invariants.committed.end());
        for host in &self.hosts {
            text += &match host.process.as_ref().map(|it| &it.node) {
                None => format!("; {} is down", host.key.id),
                Some(node) => format!(
                    "; {} {} voters={:?} loss={:?} epoch={} \
                     leader={:?} {}..{} commit={:?} applied={} disk={}",
                    host.key.id,
                    node.raft().role_name(),
                    Vec::from_iter(host.voters.iter().map(|it| it.id.0)),
                    node.raft().loss(),
                    node.raft().epoch(),
                    node.raft().leader().map(|id| id.0),
                    node.raft().log_start(),
                    node.raft().log_end(),
                    node.raft().high_watermark().map(|it| it.0),
                    node.published().end,
                    host.disk.durable.end(),
                ),
            };
        }
        text
    }
}
