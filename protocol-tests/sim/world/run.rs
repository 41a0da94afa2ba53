//! The phases of a run: faults, then progress, then rest with equal nodes.

use super::{Event, Phase, World};
use crate::config::{Kind, Setup};
use crate::laws::liveness;
use crate::node::Host;
use kraftd::raft::RecoveryOptions;
use kraftd::types::Ticket;

/// Time for progress after the faults. A slow write of the fault phase may still be open; then come
/// timeouts and elections.
const PROGRESS_MS: u64 = 40_000;

/// Time after the last proposal until all nodes are equal. Hostile requests may still wait, for 5 s
/// at most.
const REST_MS: u64 = 8_000;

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
        self.help_if_needed();
        self.until_progress("after the faults", 20);
        self.until_recovered();
        self.rest();
    }

    fn end_faults(&mut self) {
        self.trace
            .line(self.now, "world", format_args!("faults end"));
        self.phase = Phase::NoFaults;
        self.config.end_faults();
        self.clear_cuts();
        for at in 0..self.hosts.len() {
            self.resume(at);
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
        self.trace
            .line(self.now, "world", format_args!("no more proposals"));
        let oldest = Ticket(self.tickets);
        self.phase = Phase::Rest;
        let calm = self.now + REST_MS;
        self.run_until(calm, |_| false);
        let more = calm + PROGRESS_MS;
        let equal = self.run_until(more, Self::all_have_all);
        liveness::in_time("all nodes have all records", equal, || self.state());
        self.laws.answered.at_rest(oldest);
        for host in &self.hosts {
            if let Some(node) = &host.node
                && node.machine.end == self.laws.committed.end()
            {
                self.laws.acknowledged.at_rest(&node.machine.state);
            }
        }
    }

    /// An observer may have a later epoch than the quorum, after an election of former voters
    /// without the pre-vote, or after a jump. It waits until the quorum reaches this epoch, like in
    /// Kafka.
    fn is_ahead(&self, host: &Host<Event>) -> bool {
        let (Some(leader), Some(node)) = (&self.hosts[self.leader_now()].node, &host.node) else {
            return false;
        };
        let mut voters = leader.raft.voters().iter();
        node.raft.epoch() > leader.raft.epoch() && voters.all(|it| it.key.id != host.key.id)
    }

    fn all_have_all(&self) -> bool {
        let end = self.laws.committed.end();
        self.hosts.iter().all(|host| {
            let node = host.node.as_ref();
            let has_all =
                node.is_some_and(|node| node.machine.end == end && node.raft.log_end() == end);
            has_all || self.is_ahead(host)
        })
    }

    /// Runs until this many more records are acknowledged.
    pub(crate) fn until_progress(&mut self, what: &str, records: usize) {
        let done = self.laws.acknowledged.count() + records;
        let deadline = self.now + PROGRESS_MS;
        let moved = self.run_until(deadline, |world| world.laws.acknowledged.count() >= done);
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

    /// The nodes that lead and may propose.
    pub(super) fn leaders(&self) -> impl Iterator<Item = usize> {
        (0..self.hosts.len()).filter(|at| {
            let node = self.hosts[*at].node.as_ref();
            node.is_some_and(|node| node.leading.is_some())
        })
    }

    /// The state of all nodes, for error messages.
    fn state(&self) -> String {
        let mut text = format!("{} records are committed", self.laws.committed.end());
        for host in &self.hosts {
            text += &match &host.node {
                None => format!("; {} is down", host.key.id),
                Some(node) => format!(
                    "; {} {} voters={:?} loss={:?} epoch={} \
                     leader={:?} {}..{} commit={:?} applied={} disk={}",
                    host.key.id,
                    node.raft.role_name(),
                    Vec::from_iter(host.voters.iter().map(|it| it.id.0)),
                    node.raft.loss(),
                    node.raft.epoch(),
                    node.raft.leader().map(|id| id.0),
                    node.raft.log_start(),
                    node.raft.log_end(),
                    node.raft.high_watermark().map(|it| it.0),
                    node.machine.end,
                    host.disk.durable().end(),
                ),
            };
        }
        text
    }
}
