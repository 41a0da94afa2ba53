//! The core thread, which runs [`Node`]. All other threads reach it through a channel.
//!
//! Requests in the channel are limited by permits (`queued.max.requests`); without a permit the
//! listener has to wait. The core returns the permit when it takes the request out of the channel,
//! so fetches that wait for records do not block others. The server limits the requests that wait
//! inside the core. Events need no permit: the core causes them itself.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{Semaphore, oneshot};

use super::clock::Clock;
use super::leaderless::LeaderWatch;
use super::message::Message;
use super::redirect;
use super::snapshot::Loader;
use super::status::{self, Reporter};
use crate::controller::safeguards::Sign;
use crate::net::kubernetes;
use crate::node::{Answer, Effect, Event, Node, Published, Request};
use crate::observe::live::Live;
use crate::raft::Response;
use crate::server::brokers::BrokerClient;
use crate::server::core::Busy;
use crate::server::{self, Peers};
use crate::storage::threads::Disk;
use crate::types::{Instant, NodeId, Offset, Ticket};

/// The core as the listeners use it.
#[derive(Clone)]
pub(super) struct CoreClient {
    sender: Sender<Message>,
    permits: Arc<Semaphore>,
    tickets: Arc<AtomicU64>,
    published: Arc<ArcSwap<Published>>,
    leader_changed: Arc<AtomicU64>,
    clock: Clock,
}

impl CoreClient {
    pub(super) fn new(
        sender: Sender<Message>,
        requests_max: usize,
        published: Arc<ArcSwap<Published>>,
        core: &Core,
    ) -> Self {
        Self {
            sender,
            permits: Arc::new(Semaphore::new(requests_max)),
            tickets: Arc::new(AtomicU64::new(1)),
            published,
            leader_changed: Arc::clone(&core.leader_changed),
            clock: core.clock,
        }
    }
}

impl server::core::Core for CoreClient {
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy> {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            return Err(Busy(request));
        };
        let (reply, receiver) = oneshot::channel();
        let message = Message::Request {
            ticket: Ticket(self.tickets.fetch_add(1, Ordering::Relaxed)),
            arrived: self.clock.now().instant,
            request,
            reply,
            permit,
        };
        // If the core has ended, `reply` is dropped with the message, and the receiver fails.
        let _ = self.sender.send(message);
        Ok(receiver)
    }

    fn published(&self) -> Arc<Published> {
        self.published.load_full()
    }

    fn since_leader_change(&self) -> Duration {
        let changed = Instant(self.leader_changed.load(Ordering::SeqCst));
        Duration::from_millis(self.clock.now().instant.since(changed))
    }

    fn disconnected(&self, broker: NodeId) {
        let sign = Box::new(Sign::Disconnected(broker));
        // The core may have ended.
        let _ = self.sender.send(Message::Event(Event::Broker(sign)));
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
    messages: Receiver<Message>,
    pub(super) live: Arc<Live>,
    clock: Clock,
    disk: Disk,
    loader: Loader,
    peers: Arc<Peers>,
    brokers: BrokerClient,
    leader_watch: LeaderWatch,
    /// The [`Instant`] of the start, or of the last change of the published leader.
    leader_changed: Arc<AtomicU64>,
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
        (core, messages): (Sender<Message>, Receiver<Message>),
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
            pending: HashMap::new(),
            node,
            messages,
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
    pub(super) fn run(mut self) -> End {
        let end = self.run_node();
        if end == End::Stopped {
            self.report();
            self.disk.join();
            // No response follows, so their connections close.
            self.pending.clear();
            if let Some(led_until) = self.led_until.filter(|_| kubernetes::is_pod()) {
                let (raft, cluster_id) = (self.node.raft(), &self.live.status().cluster_id);
                redirect::run(raft, cluster_id, &self.messages, self.clock, led_until);
            }
        }
        end
    }

    fn run_node(&mut self) -> End {
        let mut effects = Vec::new();
        let mut woke = self.clock.microseconds();
        self.step(Event::WakeUp, &mut effects);
        loop {
            if let Some(end) = self.execute(&mut effects) {
                return end;
            }
            self.report();
            self.node.add_busy_time(self.clock.microseconds() - woke);
            let received = self.messages.recv_timeout(self.time_to_wakeup());
            woke = self.clock.microseconds();
            match received {
                Ok(message) => self.handle(message, &mut effects),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return End::Stopped,
            }
            let now = self.clock.now().instant;
            if self.node.next_wakeup() <= now {
                // Responses and commits do not wait for a step of periodic work.
                if let Some(end) = self.execute(&mut effects) {
                    return end;
                }
                self.step(Event::WakeUp, &mut effects);
            }
            let status = || self.peers.status();
            if let Some(warning) = self.leader_watch.check(now, self.node.raft(), status) {
                tracing::warn!("{warning}");
            }
        }
    }

    /// Handles the available messages together: they share a batch of the log and its sync.
    fn handle(&mut self, first: Message, effects: &mut Vec<Effect>) {
        let others = self.messages.try_iter().take(MESSAGES_MAX - 1);
        for message in std::iter::once(first).chain(others) {
            let event = event_of(message, &mut self.pending);
            self.node.process_event(self.clock.now(), event, effects);
        }
        self.node.settle(self.clock.now(), effects);
    }

    fn step(&mut self, event: Event, effects: &mut Vec<Effect>) {
        self.node.step(self.clock.now(), event, effects);
    }

    fn execute(&mut self, effects: &mut Vec<Effect>) -> Option<End> {
        for effect in effects.drain(..) {
            match effect {
                Effect::Reply { ticket, mut answer } => {
                    if let Answer::Raft(Response::DescribeQuorum(described)) = &mut answer
                        && let Some(own) = &mut described.own
                    {
                        self.report();
                        own.report = status::report(&self.live);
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

    fn time_to_wakeup(&self) -> Duration {
        let next = self.node.next_wakeup().min(self.leader_watch.next());
        let ms = next.min(self.reporter.next).since(self.clock.now().instant);
        Duration::from_millis(ms)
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
        Message::Event(event) => event,
    }
}
