//! Real nodes with real storage, whose messages and writes take random times.

use std::collections::BTreeMap;

use kafka_protocol::messages::BrokerHeartbeatRequest;
use kraftd_core::controller::{Request, Settings};
use kraftd_core::disk::Command;
use kraftd_core::image::Image;
use kraftd_core::node::{self, Answer, Effect, Event, PeerAnswer, ReplayedSnapshot};
use kraftd_core::raft::{self, CallFault, PeerRequest, RaftError, RecoveryOptions};
use kraftd_core::types::{
    CallId, ErrorCode, Instant, NodeId, Now, Offset, OffsetAndEpoch, SplitMix, Ticket, Timestamp,
};

use crate::brokers::broker::Broker;
use crate::config::Config;
use crate::host::{Host, LISTENER, resolve};
use crate::invariants::{histories_apart, liveness, runs_apart};
use crate::log::Trace;
use crate::payloads;
use crate::process::{Clock, Process, Start};

const CLOCK: Clock = Clock { base: 1, drift: 0 };
const USELESS_HOST: &str = "localhost";
const TICK_MS: u64 = 5;
const HEARTBEAT_MS: u64 = 200;
const PROGRESS_MS: u64 = 60_000;

pub(super) struct Voters {
    pub config: Config,
    pub hosts: Vec<Host<()>>,
    pub rng: SplitMix,
    pub invariant: histories_apart::Invariant,
    /// Each of these brokers registers with any active controller, and sends heartbeats.
    pub brokers: Vec<Broker>,
    /// In a static quorum, all voters advertise an address that does not work.
    pub advertises_in_vain: bool,
    /// The node that may stop its process, and whether it has.
    pub may_halt: Option<(usize, bool)>,
    /// The nodes whose run of a move has no majority, and whether one has stopped its process.
    pub may_leave: Vec<usize>,
    pub has_left: bool,
    /// Only after a move.
    pub commits: Option<runs_apart::Invariant>,
    /// Each message to the first voter takes so much longer.
    pub lag_ms: u64,
    /// The node that accepts connections, but can open none.
    pub cannot_connect: Option<usize>,
    /// The node that authorizes no other node.
    pub denies_all: Option<usize>,
    pub excused: Vec<&'static str>,
    /// The hash of everything that the nodes have done.
    pub trace: Trace,
    now: u64,
    /// Each with its time, its node and the life of that node.
    events: Vec<(u64, usize, u64, Event)>,
    /// The node, life and call of each open request.
    callers: BTreeMap<Ticket, (usize, u64, CallId)>,
    /// The responses to [`Self::send`].
    pub responses: BTreeMap<Ticket, raft::Response>,
}

impl Voters {
    pub(super) fn new(config: Config, seed: u64) -> Self {
        Self {
            hosts: (0..config.voters)
                .map(|at| Host::new(at, &config))
                .collect(),
            config,
            rng: SplitMix::new(seed),
            invariant: histories_apart::Invariant::default(),
            brokers: Vec::new(),
            advertises_in_vain: false,
            may_halt: None,
            may_leave: Vec::new(),
            has_left: false,
            commits: None,
            lag_ms: 0,
            cannot_connect: None,
            denies_all: None,
            excused: Vec::new(),
            trace: Trace::new(false),
            now: 0,
            events: Vec::new(),
            callers: BTreeMap::new(),
            responses: BTreeMap::new(),
        }
    }

    /// The time on the clocks of all nodes.
    pub(super) fn instant(&self) -> Instant {
        CLOCK.local(self.now)
    }

    /// With a power cut, or without.
    pub(super) fn kill(&mut self, at: usize) {
        let memory = self.hosts[at].disk.memory.clone();
        memory.stop_after(0);
        let mounted = memory.mount();
        self.hosts[at].process = None;
        drop(mounted);
        match self.rng.below(2) {
            0 => memory.cut_power(&mut self.rng),
            _ => memory.revive(),
        }
    }

    /// A first start crashes at any call of the file system.
    pub(super) fn restart(&mut self, at: usize) {
        self.kill(at);
        let disk = &self.hosts[at].disk;
        disk.memory.stop_after(self.rng.below(80));
        drop(disk.open(&disk.memory, false));
        self.kill(at);
        let host = &mut self.hosts[at];
        let mut opened = host
            .disk
            .open(&host.disk.memory, false)
            .expect("a usable directory");
        host.lives += 1;
        // The Java controller does not check its restore.
        opened.recovered.is_unused &= !host.setup.is_java;
        // Only a move leaves a log that needs its snapshot.
        let newest = opened.recovered.snapshots.last().copied();
        let image = match newest.filter(|_| self.commits.is_some()) {
            Some(id) => {
                if opened.recovered.log_start == id.offset {
                    self.invariant.begins_at(at, id);
                }
                (load(host, id).expect("a valid snapshot").image, id.offset)
            }
            None => (Image::empty(), Offset::ZERO),
        };
        let mut raft = host.raft_config(&self.config, self.rng.next_u64());
        if self.advertises_in_vain {
            raft.endpoints[0].1 = USELESS_HOST.into();
        }
        let start = Start {
            life: host.lives,
            now: self.now,
            clock: CLOCK,
            raft,
            recovery: Some(RecoveryOptions::default()),
            settings: Settings {
                node_id: host.key.id,
                ..self.config.cluster.settings()
            },
            snapshots: self.config.snapshots,
            only_observes: false,
            image,
        };
        let process = host.process.insert(Box::new(Process::new(start, opened)));
        self.invariant
            .starts(at, process.node.raft().is_halted_by_conflict());
        self.input(at, Event::WakeUp);
    }

    pub(super) fn wait(&mut self, ms: u64) {
        (0..ms / TICK_MS).for_each(|_| self.tick());
    }

    pub(super) fn until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.now + PROGRESS_MS;
        while !is_done(self) {
            liveness::in_time(what, self.now < deadline, || {
                let rafts = self.hosts.iter().filter_map(Host::raft);
                let states = rafts.map(|it| {
                    (
                        it.role_name(),
                        it.epoch(),
                        it.log_end(),
                        it.loss(),
                        it.conflict(),
                    )
                });
                format!("{:?}", Vec::from_iter(states))
            });
            self.tick();
        }
    }

    fn tick(&mut self) {
        self.now += TICK_MS;
        let now = self.now;
        for (_, at, life, event) in Vec::from_iter(self.events.extract_if(.., |it| it.0 <= now)) {
            if self.hosts[at].lives == life {
                self.input(at, event);
            }
        }
        for at in 0..self.hosts.len() {
            let mut process = self.hosts[at].process.iter();
            if process.any(|it| it.node.next_wakeup() <= CLOCK.local(now)) {
                self.input(at, Event::WakeUp);
            }
            if self.hosts[at].is_active() && self.rng.below(100) == 0 {
                self.call(at, 1, crate::clients::write(now, 1));
            }
            if self.hosts[at].is_active() && now.is_multiple_of(HEARTBEAT_MS) {
                self.call_as_brokers(at);
            }
            if self.rng.below(2) == 0 {
                self.write(at);
            }
        }
    }

    pub(super) fn image(&self, at: usize) -> Option<&Image> {
        let process = self.hosts[at].process.as_ref()?;
        Some(&process.node.published().image)
    }

    pub(super) fn call(&mut self, to: usize, version: i16, request: Request) {
        let context = Box::default();
        self.request(
            to,
            node::Request::Controller {
                version,
                context,
                request,
            },
        );
    }

    /// Sends the request of a replica that is no voter.
    pub(super) fn send(&mut self, to: usize, request: raft::Request) -> Ticket {
        let listener = LISTENER.into();
        self.request(to, node::Request::Raft { listener, request })
    }

    fn call_as_brokers(&mut self, at: usize) {
        let settings = self.config.cluster.settings();
        let image = self.image(at).expect("a process");
        let calls = Vec::from_iter(self.brokers.iter().map(|broker| {
            let Request::BrokerRegistration(registration) = broker.registration(&settings) else {
                unreachable!("a registration");
            };
            match image.broker(NodeId(broker.id)) {
                Some(known) if known.incarnation == registration.incarnation_id => {
                    let heartbeat = BrokerHeartbeatRequest::default()
                        .with_broker_id(broker.id.into())
                        .with_broker_epoch(known.epoch.0)
                        .with_current_metadata_offset(i64::MAX / 2);
                    (1, Request::BrokerHeartbeat(heartbeat))
                }
                _ => (4, Request::BrokerRegistration(registration)),
            }
        }));
        for (version, request) in calls {
            self.call(at, version, request);
        }
    }

    fn deliver(&mut self, at: usize, life: u64, event: Event) {
        let most_ms = if self.rng.below(100) == 0 { 500 } else { 20 };
        let delay_ms = self.rng.below(most_ms) + if at == 0 { self.lag_ms } else { 0 };
        self.events.push((self.now + delay_ms, at, life, event));
    }

    fn request(&mut self, to: usize, request: node::Request) -> Ticket {
        let (ticket, arrived) = (Ticket(self.rng.next_u64()), CLOCK.local(self.now));
        let request = Box::new(request);
        self.deliver(
            to,
            self.hosts[to].lives,
            Event::Request {
                ticket,
                arrived,
                request,
            },
        );
        ticket
    }

    pub(super) const fn wall(&self) -> Timestamp {
        Timestamp(1_800_000_000_000 + self.now as i64)
    }

    fn input(&mut self, at: usize, event: Event) {
        let wall = self.wall();
        let Some(process) = &mut self.hosts[at].process else {
            return;
        };
        let now = Now {
            instant: CLOCK.local(self.now),
            wall,
        };
        let mut effects = Vec::new();
        process.node.step(now, event, &mut effects);
        self.trace
            .note(self.now, at, &[process.node.next_wakeup().0]);
        if let Some(invariant) = &mut self.commits {
            invariant.check(at, process.node.raft());
        }
        for mut effect in effects {
            payloads::hash_effect(&effect, &mut self.trace);
            self.invariant.effect(at, &effect);
            if self.advertises_in_vain {
                check_addresses(&mut effect);
            }
            self.execute(at, effect);
        }
    }

    fn execute(&mut self, at: usize, effect: Effect) {
        let life = self.hosts[at].lives;
        match effect {
            Effect::Disk(command) => {
                let process = self.hosts[at].process.as_mut().expect("a process");
                process.commands.push_back(command);
            }
            Effect::Send {
                call,
                to,
                request: PeerRequest::Raft(request),
            } => match self.transmit(at, &to.host, request) {
                Ok(ticket) => drop(self.callers.insert(ticket, (at, life, call))),
                Err(fault) => {
                    let outcome = Err(fault);
                    self.deliver(at, life, Event::Answered { call, outcome });
                }
            },
            Effect::Reply {
                ticket,
                answer: Answer::Raft(mut response),
            } => {
                if self.denies_all == Some(at) {
                    deny(&mut response);
                }
                let Some((to, life, call)) = self.callers.remove(&ticket) else {
                    self.responses.insert(ticket, response);
                    return;
                };
                let outcome = Ok(PeerAnswer::Raft(response));
                self.deliver(to, life, Event::Answered { call, outcome });
            }
            Effect::LoadSnapshot(id) => {
                let loaded = load(&self.hosts[at], id).map(Box::new);
                let loaded = loaded.map_err(|reason| node::FailedSnapshotLoad { id, reason });
                self.deliver(at, life, Event::SnapshotLoaded(loaded));
            }
            Effect::Halt { .. } if self.may_leave.contains(&at) => self.has_left = true,
            Effect::Halt { reason, .. } => {
                liveness::halts(
                    at,
                    self.may_halt.is_some_and(|(node, _)| node == at),
                    &reason,
                );
                self.may_halt = Some((at, true));
            }
            _ => {}
        }
    }

    /// Sends a request of node `from` to the node at `host`, as their releases would.
    fn transmit(
        &mut self,
        from: usize,
        host: &str,
        request: raft::Request,
    ) -> Result<Ticket, CallFault> {
        // Kafka 3.9 neither sends nor accepts a pre-vote. So without a leader, it keeps raising its
        // epoch.
        let is_pre_vote = matches!(
            &request,
            raft::Request::Vote(vote) | raft::Request::StatusQuery(vote) if vote.pre_vote
        );
        if is_pre_vote && !self.hosts[from].setup.pre_vote {
            return Err(CallFault::Unsupported);
        }

        let to = resolve(host).ok_or(CallFault::Closed)?;
        if !self.hosts[to].is_up() || self.cannot_connect == Some(from) {
            return Err(CallFault::Closed);
        }
        if is_pre_vote && !self.hosts[to].setup.pre_vote {
            return Err(CallFault::Unsupported);
        }

        // The Java controller ignores the tagged field of a status query.
        let request = match request {
            raft::Request::StatusQuery(vote) if self.hosts[to].setup.is_java => {
                raft::Request::Vote(vote)
            }
            other => other,
        };
        Ok(self.send(to, request))
    }

    /// Executes the oldest command to the disk.
    fn write(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let Some(process) = &mut host.process else {
            return;
        };
        let Some(command) = process.commands.pop_front() else {
            return;
        };
        if let Command::SaveQuorumState { state, .. } = &command
            && state.conflict.is_some_and(|it| it.kept.is_none())
        {
            self.invariant.frozen.push(at);
        }
        let (mounted, now) = (host.disk.memory.mount(), CLOCK.local(self.now));
        let (mut done, mut jobs) = (
            Vec::new(),
            Vec::from_iter(process.store.reader().job(&command)),
        );
        if jobs.is_empty() {
            let store = &mut process.store;
            let result = store.execute(
                now,
                command,
                &mut || None,
                &mut |it| done.push(it),
                &mut |it| jobs.push(it),
            );
            result
                .and_then(|_| store.run_due(now))
                .expect("a working disk");
        }
        done.extend(jobs.into_iter().filter_map(|it| it.run()));
        drop(mounted);
        done.into_iter()
            .for_each(|it| self.input(at, Event::Disk(it)));
    }
}

/// Turns the response to a request of a voter without a leader into that of an authorizer.
fn deny(response: &mut raft::Response) {
    let error = RaftError::Top(ErrorCode::ClusterAuthorizationFailed);
    let hint = raft::LeaderHint::default();
    match response {
        raft::Response::Vote(vote) => {
            *vote = raft::VoteResponse {
                error,
                hint,
                granted: false,
                local_status: None,
            };
        }
        raft::Response::Fetch(fetch) => {
            *fetch = raft::FetchResponse::empty(error, hint, Offset::ZERO);
        }
        _ => {}
    }
}

fn load(host: &Host<()>, id: OffsetAndEpoch) -> Result<ReplayedSnapshot, String> {
    let _mounted = host.disk.memory.mount();
    kraftd::runtime::load_snapshot(&crate::disk::partition(), id, false)
        .map_err(|error| format!("{error:#}"))
}

/// Java's brokers and voters connect to the address that a leader names. Afterwards the request
/// gets the advertised address, which a Java leader sends.
fn check_addresses(effect: &mut Effect) {
    let host = match effect {
        Effect::Reply {
            answer: Answer::Raft(raft::Response::Fetch(fetch)),
            ..
        } => fetch.hint.endpoint.clone().map(|(host, _)| host),
        Effect::Send {
            request: PeerRequest::Raft(raft::Request::BeginQuorumEpoch(begin)),
            ..
        } => {
            let first = begin.endpoints.first_mut();
            first.map(|(_, host, _)| std::mem::replace(host, USELESS_HOST.into()))
        }
        _ => None,
    };
    invariant!(
        host.as_deref() != Some(USELESS_HOST),
        "a leader has an address that does not work"
    );
}
