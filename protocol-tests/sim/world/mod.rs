//! Nodes with their disks, a network, hostile peers, a client and an operator, in virtual time.

mod copies;
mod damage;
mod drive;
mod event;
mod faults;
mod impostor;
mod link;
mod losses;
mod network;
mod operator;
mod process;
mod recovery;
mod run;
mod script;
mod snapshots;
mod traffic;

use std::collections::BTreeMap;

use kraftd::raft::PeerName;
use kraftd::types::{Epoch, Instant, NodeId, Offset, SplitMix, Ticket};

use crate::config::{Config, Kind};
use crate::laws::Laws;
use crate::log::Trace;
use crate::node::Host;
use crate::scenarios::Scenario;

use event::Event;
use link::{Link, OpenRequest};

/// One random generator for each purpose, so that they do not influence each other.
pub(super) struct Generators {
    disk: SplitMix,
    network: SplitMix,
    workload: SplitMix,
    faults: SplitMix,
    hostile: SplitMix,
    node: SplitMix,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Faults,
    NoFaults,
    /// No more proposals, too.
    Rest,
}

pub(crate) struct World {
    pub config: Config,
    now: u64,
    events: BTreeMap<(u64, u64), Event>,
    sequence: u64,
    rng: Generators,
    pub trace: Trace,
    pub laws: Laws,
    hosts: Vec<Host<Event>>,
    links: BTreeMap<(usize, PeerName), Link>,
    /// Number of connections so far.
    connections: u64,
    /// `cuts[a][b]`: messages from `a` to `b` are lost.
    cuts: Vec<Vec<bool>>,
    cut: u64,
    tickets: u64,
    open_requests: BTreeMap<Ticket, OpenRequest>,
    next_value: u64,
    phase: Phase,
    /// The longest time without progress, in milliseconds.
    pub(crate) slowest: u64,
    /// Durable data was lost in this run.
    damaged: bool,
    has_hostile_peers: bool,
    /// The wall clock at time 0.
    wall_ms: i64,
    /// The highest epoch that has begun.
    top_epoch: Epoch,
    /// The log of each candidate.
    candidates: BTreeMap<(Epoch, NodeId), (Epoch, Offset)>,
    /// The number of each event of interest.
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

impl World {
    pub(crate) fn new(seed: u64, script: Option<Scenario>, print: bool) -> Self {
        let mut root = SplitMix::new(seed);
        let config = Config::draw(&mut root, script);
        let mut split = || SplitMix::new(root.next_u64());
        let rng = Generators {
            disk: split(),
            network: split(),
            workload: split(),
            faults: split(),
            hostile: split(),
            node: split(),
        };
        let nodes = config.nodes();
        let mut world = Self {
            now: 0,
            events: BTreeMap::new(),
            sequence: 0,
            rng,
            trace: Trace::new(print),
            laws: Laws::default(),
            hosts: (0..nodes).map(|at| Host::new(at, &config)).collect(),
            links: BTreeMap::new(),
            connections: 0,
            cuts: vec![vec![false; nodes]; nodes],
            cut: 0,
            tickets: 0,
            open_requests: BTreeMap::new(),
            next_value: 0,
            phase: Phase::Faults,
            slowest: 0,
            damaged: false,
            has_hostile_peers: config.hostile_peers > 0,
            wall_ms: 1_800_000_000_000,
            top_epoch: Epoch(0),
            candidates: BTreeMap::new(),
            counts: BTreeMap::new(),
            config,
        };
        let config = format_args!("{:?}", world.config);
        world.trace.line(0, "world", config);
        world.populate();
        world
    }

    fn populate(&mut self) {
        for at in 0..self.hosts.len() {
            let after = self.rng.node.below(200);
            self.at(after, Event::Start(at));
        }
        self.at(1, Event::Propose);
        for _ in 0..self.config.hostile_peers {
            self.at(1, Event::Hostile);
        }
        if self.config.kind == Kind::Random {
            self.start_faults();
        }
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn at(&mut self, after: u64, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + after, self.sequence), event);
    }

    /// Runs until `deadline` or until `done`. Returns whether it is done.
    pub(super) fn run_until(&mut self, deadline: u64, done: impl Fn(&Self) -> bool) -> bool {
        while self.now < deadline {
            if done(self) {
                return true;
            }
            let wake = self.next_timer();
            let next = self.events.first_key_value().map(|((at, _), _)| *at);
            match (next, wake) {
                (Some(at), Some((wake, node))) if wake < at => self.wake(wake, node),
                (Some(_), _) => {
                    let ((at, _), event) = self.events.pop_first().expect("checked above");
                    self.now = at;
                    self.handle(event);
                }
                (None, Some((wake, node))) => self.wake(wake, node),
                (None, None) => break,
            }
        }
        done(self)
    }

    /// The next timer of a node, perhaps with a delay.
    fn next_timer(&mut self) -> Option<(u64, usize)> {
        let delay = self.config.wake_late;
        let mut first: Option<(u64, usize)> = None;
        for (at, host) in self.hosts.iter_mut().enumerate() {
            let Some(node) = host.node.as_mut().filter(|_| host.paused.is_none()) else {
                continue;
            };
            let wanted = node.raft.next_wakeup();
            if wanted == Instant::NEVER {
                continue;
            }
            let when = match node.wake {
                Some((requested, when)) if requested == wanted => when,
                _ => {
                    let due = node.global(wanted.0).max(self.now);
                    let when = due + delay.draw(&mut self.rng.node);
                    node.wake = Some((wanted, when));
                    when
                }
            };
            if first.is_none_or(|(best, _)| when < best) {
                first = Some((when, at));
            }
        }
        first
    }

    fn wake(&mut self, at: u64, node: usize) {
        self.now = self.now.max(at);
        let now = self.now;
        if let Some(node) = &mut self.hosts[node].node {
            node.wake = None;
            node.idle_wakes = match node.idle_wakes {
                (at, times) if at == now => (at, times + 1),
                _ => (now, 0),
            };
            law!(
                node.idle_wakes.1 < 50,
                "liveness: node {} requests endless timers",
                node.raft.role_name()
            );
        }
        self.input(node, kraftd::raft::Input::WakeUp);
    }

    fn handle(&mut self, event: Event) {
        if let Some(paused) = self
            .owner(&event)
            .and_then(|at| self.hosts[at].paused.as_mut())
        {
            paused.push(event);
            return;
        }
        match event {
            Event::Connect(from, name, number) => self.connected(from, name, number),
            Event::Retry(from, name) => self.retry(from, name),
            Event::Request(request) => self.request_arrived(*request),
            Event::Response(from, name, number, call, outcome) => {
                self.response_arrived(from, name, number, call, *outcome);
            }
            Event::TimedOut(from, name, number, call) => self.timed_out(from, name, number, call),
            Event::Closed(from, name, number) => self.closed(from, name, number),
            Event::Unsolicited(at, request) => self.unsolicited(at, *request),
            Event::Hostile => self.hostile(),
            Event::Propose => self.propose(),
            Event::DiskDone(at, life) => self.disk_done(at, life),
            Event::SnapshotDone(at, life, id, bytes, chain) => {
                self.snapshot_done(at, life, id, bytes, chain);
            }
            Event::PartWritten(at, life, part) => self.part_written(at, life, *part),
            Event::Loaded(at, life, id) => self.snapshot_loaded(at, life, id),
            Event::Start(at) => self.start(at),
            Event::StopLate(at, life) => self.stop_late(at, life),
            Event::Resume(at) => self.resume(at),
            Event::CutEnds(cut) => self.end_cut(cut),
            Event::Fault(fault) => self.fault(fault),
            Event::Settle => self.settle(),
            Event::CrashOnce(at) => {
                if self.phase == Phase::Faults {
                    self.crash(at);
                }
            }
        }
    }

    /// The node that handles the event.
    fn owner(&self, event: &Event) -> Option<usize> {
        match event {
            Event::Response(at, ..)
            | Event::TimedOut(at, ..)
            | Event::Closed(at, ..)
            | Event::Unsolicited(at, _)
            | Event::Retry(at, _)
            | Event::DiskDone(at, _)
            | Event::SnapshotDone(at, ..)
            | Event::PartWritten(at, ..)
            | Event::Loaded(at, ..) => Some(*at),
            Event::Request(request) => Some(request.to),
            // The system of a paused process accepts connections, but sends nothing.
            Event::Connect(from, name, _) => {
                let to = self.links.get(&(*from, *name)).and_then(|link| link.to);
                to.filter(|to| self.hosts[*to].paused.is_some())
                    .or(Some(*from))
            }
            Event::Hostile
            | Event::Propose
            | Event::Start(_)
            | Event::StopLate(..)
            | Event::Resume(_)
            | Event::CutEnds(_)
            | Event::Fault(_)
            | Event::Settle
            | Event::CrashOnce(_) => None,
        }
    }

    /// The nodes that may propose and are not paused.
    pub(super) fn running_leaders(&self) -> Vec<usize> {
        let leads = |at: &usize| {
            let host = &self.hosts[*at];
            let node = host.node.as_ref();
            host.paused.is_none() && node.is_some_and(|node| node.leading.is_some())
        };
        (0..self.hosts.len()).filter(leads).collect()
    }

    /// Whether process number `life` of node `at` still runs.
    pub(super) fn is_life(&self, at: usize, life: u64) -> bool {
        let node = self.hosts[at].node.as_ref();
        node.is_some_and(|node| node.life == life)
    }

    pub(super) fn log(&self, at: usize, what: std::fmt::Arguments<'_>) {
        if self.trace.has_text() {
            let who = format!("node {}", self.hosts[at].key.id);
            self.trace.line(self.now, &who, what);
        }
    }
}
