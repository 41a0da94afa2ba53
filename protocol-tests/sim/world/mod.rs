//! Controllers with their disks, a network, brokers, clients, hostile peers and an operator, in
//! virtual time.

mod addresses;
mod advice;
mod advised;
mod ailments;
mod avoiders;
mod backlogs;
mod brokers;
mod calls;
mod claims;
mod clients;
mod commits;
mod comparisons;
mod copies;
mod damage;
mod decisions;
mod deletion;
mod drills;
mod drive;
mod edges;
mod episodes;
mod event;
mod failover;
mod faults;
mod file_faults;
mod healing;
mod held_brokers;
mod illness;
mod impostor;
mod interruptions;
mod isr_slices;
mod late_brokers;
mod link;
mod long_work;
mod losses;
mod mishaps;
mod network;
mod operator;
mod opt_out;
mod own_draws;
mod paper;
mod past_runs;
mod ports;
mod power_cuts;
mod process;
mod propagation;
mod queries;
mod recovery;
mod retention;
mod rot;
mod run;
mod script;
mod second_process;
mod sickness;
mod storage;
mod study_setup;
mod takeovers;
mod termination;
mod traffic;
mod waits;
mod wall_clock;
mod ward;
mod watch;

use std::collections::BTreeMap;

use kraftd_core::controller::Settings;
use kraftd_core::raft::PeerName;
use kraftd_core::types::{Epoch, NodeId, Offset, SplitMix, Ticket};
use kraftd_harness::random_requests::Requests;

use crate::brokers::FIRST;
use crate::brokers::broker::Broker;
use crate::config::{Config, Kind, guard_ms};
use crate::edges::Edge;
use crate::host::Host;
use crate::invariants::Invariants;
use crate::log::Trace;
use crate::scenarios::Scenario;
use event::{Client, Event};
use illness::Sickness;
use link::{Caller, Link, OpenRequest};
use own_draws::{Ailments, FileFaults, Forwarding, Queries, WallClock};

/// One random generator for each purpose, so that they do not influence each other.
pub(super) struct Generators {
    disk: SplitMix,
    network: SplitMix,
    workload: SplitMix,
    faults: SplitMix,
    hostile: SplitMix,
    node: SplitMix,
    brokers: SplitMix,
}

impl Generators {
    fn new(root: &mut SplitMix) -> Self {
        let mut split = || SplitMix::new(root.next_u64());
        Self {
            disk: split(),
            network: split(),
            workload: split(),
            faults: split(),
            hostile: split(),
            node: split(),
            brokers: split(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Faults,
    NoFaults,
    /// No more writes, too.
    Rest,
}

pub(crate) struct World {
    pub config: Config,
    /// The settings of all controllers, without node id and voters.
    settings: Settings,
    pub now: u64,
    events: BTreeMap<(u64, u64), Event>,
    sequence: u64,
    rng: Generators,
    file_faults: FileFaults,
    wall_clock: WallClock,
    queries: Queries,
    ailments: Ailments,
    forwarding: Forwarding,
    /// The nodes with `kraftd.leadership=avoid` in their files.
    avoiders: Vec<usize>,
    /// The same with `prefer`.
    preferrers: Vec<usize>,
    pub trace: Trace,
    pub invariants: Invariants,
    hosts: Vec<Host<Event>>,
    watches: Vec<Option<watch::Watch>>,
    brokers: Vec<Broker>,
    /// A broker that has stopped does not start again for now.
    keeps_brokers_down: bool,
    operator: advised::Operator,
    /// Number of requests of brokers so far.
    calls: u64,
    requests: Requests,
    links: BTreeMap<(usize, PeerName), Link>,
    /// Number of connections so far.
    connections: u64,
    /// `cuts[a][b]`: messages from `a` to `b` are lost.
    cuts: Vec<Vec<bool>>,
    cut: u64,
    sickness: Sickness,
    tickets: u64,
    open_requests: BTreeMap<Ticket, OpenRequest>,
    next_value: u64,
    /// The number of acknowledged writes.
    pub acknowledged: usize,
    phase: Phase,
    /// The longest time without progress, in milliseconds.
    pub(crate) slowest: u64,
    /// Durable data was lost in this run.
    damaged: bool,
    /// The highest epoch that had begun at the last damage.
    damaged_in: Epoch,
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
        let script = script.or_else(|| Scenario::of_seed(seed));
        let mut root = SplitMix::new(seed);
        let mut config = Config::draw(&mut root, script);
        if let Some(Scenario::Edge(
            Edge::Comparison(_)
            | Edge::LoadingBrokers
            | Edge::PastRuns
            | Edge::WholePowerCut
            | Edge::HeldBrokers
            | Edge::Backlogs,
        )) = script
        {
            config.cluster.has_elr = seed % 2 == 1;
        }
        own_draws::keep_last_period(seed, &mut config);
        let queries = Queries::new(seed, &config);
        let mut rng = Generators::new(&mut root);
        let nodes = config.nodes();
        let ids = (FIRST..).take(config.cluster.brokers);
        let brokers = ids.map(|id| Broker::new(id, &mut rng.brokers)).collect();
        let mut settings = own_draws::settings(seed, &config, &queries);
        let mut invariants = Invariants::new(&config);
        invariants
            .guard
            .configure(&mut settings, guard_ms(seed, script));
        let mut world = Self {
            requests: Requests::new(settings.clone(), rng.workload.next_u64()),
            ailments: Ailments::new(seed, &config, &mut settings),
            forwarding: Forwarding::new(seed, &config, &mut settings),
            settings,
            brokers,
            keeps_brokers_down: false,
            operator: advised::Operator::new(seed),
            calls: 0,
            acknowledged: 0,
            now: 0,
            events: BTreeMap::new(),
            sequence: 0,
            rng,
            file_faults: FileFaults::new(seed, &config),
            avoiders: own_draws::avoiders(seed, &config),
            preferrers: own_draws::preferrers(seed, &config),
            wall_clock: WallClock::new(seed, &config),
            queries,
            trace: Trace::new(print),
            invariants,
            hosts: (0..nodes).map(|at| Host::new(at, &config)).collect(),
            watches: (0..nodes).map(|_| None).collect(),
            links: BTreeMap::new(),
            connections: 0,
            cuts: vec![vec![false; nodes]; nodes],
            cut: 0,
            sickness: Sickness::new(seed, nodes),
            tickets: 0,
            open_requests: BTreeMap::new(),
            next_value: 0,
            phase: Phase::Faults,
            slowest: 0,
            damaged: false,
            damaged_in: Epoch(0),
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
        for at in 0..self.brokers.len() {
            self.at(0, Event::BrokerStart(at));
        }
        for client in [Client::Writer, Client::Administrator, Client::Random] {
            self.at(1, Event::Client(client));
        }
        for _ in 0..self.config.hostile_peers {
            self.at(1, Event::Hostile);
        }
        if self.config.kind == Kind::Random {
            self.at(1, Event::Client(Client::Reader));
            self.start_faults();
            self.change_health();
            self.at(1, Event::FileFault);
            self.at(1, Event::WallStep);
            self.cause_doubt();
        }
        if self.ailments.are_random {
            self.at(2_000, Event::Ailment);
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

    /// The next timer of a node.
    fn next_timer(&self) -> Option<(u64, usize)> {
        let running = self.hosts.iter().enumerate();
        let running = running.filter(|(_, host)| host.paused.is_none());
        let timers = running.filter_map(|(at, host)| Some((host.process.as_ref()?.wake?.1, at)));
        timers.min()
    }

    fn wake(&mut self, when: u64, at: usize) {
        self.now = self.now.max(when);
        if let Some(process) = &mut self.hosts[at].process {
            process.wake = None;
            process.idle_wakes = match process.idle_wakes {
                (time, count) if time == self.now => (time, count + 1),
                _ => (self.now, 0),
            };

            // With one record in a slice, a standby needs a timer for each batch of its backlog.
            let replayed_end = process.node.replayed_end();
            let replayed_before = std::mem::replace(&mut process.replayed_end, replayed_end);
            let is_replaying =
                replayed_end > replayed_before && !process.node.published().is_active;
            if process.idle_wakes.1 >= 200 {
                invariant!(is_replaying, "{at} requests endless timers");
                process.idle_wakes.1 = 0;
                self.count("excused timers of a long replay");
            }
        }
        self.input(at, kraftd_core::node::Event::WakeUp);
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
            Event::Receiving(from, name, number) => self.receiving(from, name, number),
            Event::Synced(at, life, completions) => self.synced(at, life, completions),
            Event::HealthChanges => self.change_health(),
            Event::Unsolicited(at, request) => self.raft_request(Caller::Absent, at, *request),
            Event::Call(call) => self.call_arrived(*call),
            Event::Reply(by, answer) => self.reply_arrived(by, answer.map(|it| *it)),
            Event::Hostile => self.hostile(),
            Event::Client(client) => self.client(client),
            Event::Gathered(at, life) => self.gathered(at, life),
            Event::DiskDone(at, life) => self.disk_done(at, life),
            Event::JobDone(at, life, kind) => self.job_done(at, life, kind),
            Event::Loaded(at, life, id) => self.snapshot_loaded(at, life, id),
            Event::SpaceFreed(at) => self.hosts[at].disk.free_space(),
            Event::Sign(at, life, sign) => self.sign_arrived(at, life, sign),
            Event::BrokerAnswered(at, life, probe) => self.answer_arrived(at, life, probe),
            Event::Query(at, life, query) => self.query_arrived(at, life, *query),
            Event::LogEnds(at, life, answered) => self.log_ends_arrived(at, life, answered),
            Event::Ailment => self.cause_ailment(),
            Event::Doubt => self.cause_doubt(),
            Event::BrokerStart(at) => self.start_broker(at),
            Event::BrokerTick(at, life) => self.broker_tick(at, life),
            Event::Start(at) => self.start(at),
            Event::StopLate(at, life) => self.stop_late(at, life),
            Event::Resume(at) => self.resume(at),
            Event::CutEnds(cut) => self.end_cut(cut),
            Event::Fault(fault) => self.fault(fault),
            Event::Settle => self.settle(),
            Event::FileFault => self.file_fault(),
            Event::StopReplaced(at) => self.stop_replaced(at),
            Event::WallStep => self.step_wall_clock(),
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
            | Event::Receiving(at, ..)
            | Event::Synced(at, ..)
            | Event::Unsolicited(at, _)
            | Event::Retry(at, _)
            | Event::DiskDone(at, _)
            | Event::Gathered(at, _)
            | Event::JobDone(at, ..)
            | Event::Sign(at, ..)
            | Event::BrokerAnswered(at, ..)
            | Event::LogEnds(at, ..)
            | Event::Reply(Caller::Controller(at, _), _)
            | Event::Loaded(at, ..) => Some(*at),
            Event::Request(request) => Some(request.to),
            Event::Call(call) => Some(call.to),
            // The system of a paused process accepts connections, but sends nothing.
            Event::Connect(from, name, _) => {
                let to = self.links.get(&(*from, *name)).and_then(|link| link.to);
                to.filter(|to| self.hosts[*to].paused.is_some())
                    .or(Some(*from))
            }
            Event::Hostile
            | Event::HealthChanges
            | Event::Reply(..)
            | Event::Client(_)
            | Event::SpaceFreed(_)
            | Event::BrokerStart(_)
            | Event::BrokerTick(..)
            | Event::Start(_)
            | Event::StopLate(..)
            | Event::Resume(_)
            | Event::CutEnds(_)
            | Event::Fault(_)
            | Event::Query(..)
            | Event::Doubt
            | Event::Ailment
            | Event::Settle
            | Event::FileFault
            | Event::StopReplaced(_)
            | Event::WallStep
            | Event::CrashOnce(_) => None,
        }
    }

    /// An active controller that is not paused.
    pub(super) fn running_leader(&self) -> Option<usize> {
        let mut hosts = self.hosts.iter();
        hosts.position(|host| host.paused.is_none() && host.is_active())
    }

    /// Whether process number `life` of node `at` still runs.
    pub(super) fn is_life(&self, at: usize, life: u64) -> bool {
        self.hosts[at].is_up() && self.hosts[at].lives == life
    }

    pub(super) fn log(&self, at: usize, what: std::fmt::Arguments<'_>) {
        if self.trace.has_text() {
            let who = format!("node {}", self.hosts[at].key.id);
            self.trace.line(self.now, &who, what);
        }
    }
}
