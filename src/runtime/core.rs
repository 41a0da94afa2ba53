//! The core thread, which runs [`Node`].
//!
//! While the core thread sleeps, it leaves the core in [`Idle`], where the sender of a routine
//! message can run it for one step.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use foldhash::HashMap;
use kraftd_core::controller::safeguards::Sign;
use kraftd_core::node::{Answer, Effect, Event, Node, Published};
use kraftd_core::raft::Response;
use kraftd_core::types::{Instant, Offset, Ticket};
use kraftd_shell::net::kubernetes;
use kraftd_shell::server::Peers;
use kraftd_shell::server::brokers::BrokerClient;
use kraftd_shell::storage::threads::Disk;
use tokio::sync::oneshot;

use super::clock::Clock;
use super::leaderless::LeaderWatch;
use super::message::{Inbox, Message, Messages, Shortcut};
use super::redirect;
use super::snapshot::Loader;
use super::status::{self, Reporter};
use crate::observer::metadata::live::Live;

/// The core while its thread sleeps.
#[derive(Default)]
struct Idle {
    core: Mutex<Option<Box<Core>>>,
}

impl Shortcut for Idle {
    fn handle(&self, message: Message, is_next: &dyn Fn() -> bool) -> Option<Message> {
        // A step sends some other messages to the core while it holds the lock.
        let may_be_routine = match &message {
            Message::Request { .. } => true,
            Message::Event(event) => event.may_be_routine(),
            Message::Disconnected(_) => false,
        };
        if !may_be_routine || !is_next() {
            return Some(message);
        }
        // This waits for one routine step at most: the core thread works without the lock.
        let Ok(mut slot) = self.core.lock() else {
            return Some(message);
        };
        match slot.as_mut() {
            Some(core) if is_next() && core.is_routine(&message) => {
                core.handle_while_idle(message);
                None
            }
            _ => Some(message),
        }
    }
}

impl Idle {
    fn leave(&self, core: Box<Core>) {
        *self.core.lock().unwrap_or_else(PoisonError::into_inner) = Some(core);
    }

    fn take_back(&self) -> Box<Core> {
        let core = self
            .core
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        assert!(
            !self.core.is_poisoned(),
            "the core has panicked on another thread"
        );
        core.expect("only the core thread takes the core")
    }
}

/// Why the core thread ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum End {
    /// After [`Event::Shutdown`].
    Stopped,
    /// To prevent damage; `record` is the committed record that caused it.
    Halted {
        reason: String,
        record: Option<Offset>,
    },
}

/// Messages that are handled together.
const MESSAGES_MAX: usize = 64;

/// Runs the node until it stops.
pub(super) struct Core {
    node: Node,
    /// When the core thread wakes up without a message.
    sleeps_until: Instant,
    effects: Vec<Effect>,
    end: Option<End>,
    pub(super) live: Arc<Live>,
    pub(super) clock: Clock,
    disk: Disk,
    loader: Loader,
    peers: Arc<Peers>,
    brokers: BrokerClient,
    leader_watch: LeaderWatch,
    /// The [`Instant`] of the start, or of the last change of the published leader.
    pub(super) leader_changed: Arc<AtomicU64>,
    /// When another node, or none, last replaced this one as the published leader.
    led_until: Option<Instant>,
    pub(super) reporter: Reporter,
    /// The requests without a response.
    pending: HashMap<Ticket, oneshot::Sender<Answer>>,
}

impl Core {
    /// Publishes the state at the start: readers may come before the core thread runs.
    pub(super) fn new(
        node: Node,
        core: Inbox,
        live: Arc<Live>,
        clock: Clock,
        disk: Disk,
        (peers, brokers): (Arc<Peers>, BrokerClient),
    ) -> Self {
        live.publish(Arc::new(node.published().clone()));
        let mut core = Self {
            loader: Loader {
                dir: live.dir().to_path_buf(),
                core,
                skips: node.only_observes(),
            },
            leader_watch: LeaderWatch::new(node.raft().key().id),
            leader_changed: Arc::new(AtomicU64::new(clock.now().instant.0)),
            led_until: None,
            reporter: Reporter::new(clock.now()),
            pending: HashMap::default(),
            node,
            sleeps_until: Instant(0),
            effects: Vec::new(),
            end: None,
            live,
            clock,
            disk,
            peers,
            brokers,
        };
        core.report();
        core
    }

    fn report(&mut self) {
        if let Some(status) = self
            .reporter
            .take(self.clock.now(), &mut self.node, &self.peers)
        {
            self.live.set_status(status);
        }
    }

    /// Runs until the node stops or halts. After a stop the disk is closed.
    pub(super) fn run(self, messages: &Messages) -> End {
        let (idle, clock, mut core) = (Arc::new(Idle::default()), self.clock, Box::new(self));
        messages.allow(Arc::downgrade(&idle) as Weak<dyn Shortcut>);
        let mut woke = clock.microseconds();
        core.step(Event::WakeUp);
        loop {
            if let Some(end) = core.end.take() {
                if end == End::Stopped {
                    core.close(messages);
                }
                return end;
            }
            core.report();
            core.node.add_busy_time(clock.microseconds() - woke);
            let others = core.leader_watch.next().min(core.reporter.next);
            core.sleeps_until = core.node.next_wakeup().min(others);
            let pause = Duration::from_millis(core.sleeps_until.since(clock.now().instant));
            idle.leave(core);
            let received = messages.wait(pause);
            core = idle.take_back();
            woke = clock.microseconds();
            match received {
                _ if core.end.is_some() => {}
                Ok(message) => core.handle(message, messages),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => core.end = Some(End::Stopped),
            }
            if core.end.is_none() {
                core.run_timers();
            }
        }
    }

    fn close(mut self, messages: &Messages) {
        self.report();
        self.disk.join();
        // No response follows, so their connections close.
        self.pending.clear();
        if let Some(led_until) = self.led_until.filter(|_| kubernetes::is_pod()) {
            let (raft, cluster_id) = (self.node.raft(), &self.live.status().cluster_id);
            redirect::run(raft, cluster_id, messages, self.clock, led_until);
        }
    }

    fn run_timers(&mut self) {
        let now = self.clock.now().instant;
        if self.node.next_wakeup() <= now {
            self.step(Event::WakeUp);
        }
        let status = || self.peers.status();
        if let Some(warning) = self.leader_watch.check(now, self.node.raft(), status) {
            tracing::warn!("{warning}");
        }
    }

    /// Handles the available messages together: they share a batch of the log and its sync.
    fn handle(&mut self, first: Message, messages: &Messages) {
        for message in messages.batch(first, MESSAGES_MAX) {
            let event = event_of(message, &mut self.pending);
            self.node
                .process_event(self.clock.now(), event, &mut self.effects);
        }
        self.node.settle(self.clock.now(), &mut self.effects);
        self.execute();
    }

    fn is_routine(&self, message: &Message) -> bool {
        match message {
            _ if self.end.is_some() => false,
            Message::Request { request, .. } => self.node.routine().has_request(request),
            Message::Event(event) => self.node.routine().has_event(event),
            Message::Disconnected(_) => false,
        }
    }

    fn handle_while_idle(&mut self, message: Message) {
        let began = self.clock.microseconds();
        let event = event_of(message, &mut self.pending);
        self.step(event);
        self.node.add_busy_time(self.clock.microseconds() - began);
        let has_news = self.reporter.has_news(self.clock.now(), &self.node);
        if self.end.is_some() || has_news || self.node.next_wakeup() < self.sleeps_until {
            self.loader.core.notify(Event::WakeUp);
        }
    }

    fn step(&mut self, event: Event) {
        self.node.step(self.clock.now(), event, &mut self.effects);
        self.execute();
    }

    fn execute(&mut self) {
        let mut effects = std::mem::take(&mut self.effects);
        self.end = self.execute_until_end(&mut effects);
        self.effects = effects;
    }

    fn execute_until_end(&mut self, effects: &mut Vec<Effect>) -> Option<End> {
        for effect in effects.drain(..) {
            match effect {
                Effect::Reply { ticket, mut answer } => {
                    if let Answer::Raft(Response::DescribeQuorum(described)) = &mut answer
                        && let Some(own) = &mut described.own
                    {
                        self.report();
                        own.report = status::report(&self.live);
                        own.readings = self.live.readings();
                    }
                    if let Some(reply) = self.pending.remove(&ticket) {
                        // The client may have disconnected.
                        let _ = reply.send(answer);
                    }
                }
                Effect::Disk(command) => self.disk.submit(command),
                Effect::Send { call, to, request } => self.peers.send(call, &to, request),
                Effect::Register { to, registration } => self.peers.register(to, *registration),
                Effect::Probe(probe) => self.brokers.probe(*probe),
                Effect::Query(query) => self.brokers.query(*query),
                Effect::Hangup(name) => self.peers.hangup(name),
                Effect::KeepOpen(peers) => self.peers.keep_open(&peers),
                Effect::LoadSnapshot(id) => self.loader.start(id),
                Effect::Publish(published) => self.publish(Arc::from(published)),
                Effect::Halt { reason, record } => return Some(End::Halted { reason, record }),
                Effect::Stopped => return Some(End::Stopped),
            }
        }
        None
    }

    fn publish(&mut self, published: Arc<Published>) {
        let former = self.live.published().leader;
        if former != published.leader {
            let now = self.clock.now().instant;
            self.leader_changed.store(now.0, Ordering::SeqCst);
            if former == Some(self.node.raft().key().id) {
                self.led_until = Some(now);
            }
        }
        self.live.publish(published);
    }
}

/// The event of a message. Keeps the sender for the response to a request.
fn event_of(message: Message, pending: &mut HashMap<Ticket, oneshot::Sender<Answer>>) -> Event {
    match message {
        Message::Request {
            ticket,
            arrived,
            request,
            reply,
            permit,
        } => {
            drop(permit);
            pending.insert(ticket, reply);
            Event::Request {
                ticket,
                arrived,
                request,
            }
        }
        Message::Disconnected(broker) => Event::Broker(Box::new(Sign::Disconnected(broker))),
        Message::Event(event) => event,
    }
}
