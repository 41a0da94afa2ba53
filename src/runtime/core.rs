//! The core thread, which runs [`Node`]. Other threads reach it through a channel.
//!
//! Waking a thread takes longer than a heartbeat or a small write does. So while the core thread
//! sleeps, it leaves the core in [`Idle`], where a network thread can run it for one routine
//! request, and the disk's thread for the completion of a small append.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use foldhash::HashMap;
use kraftd_core::controller::protections::CrashSignal;
use kraftd_core::disk::Completion;
use kraftd_core::node::{Answer, Effect, Event, Node, PublishedState};
use kraftd_core::raft::Response;
use kraftd_core::types::{Instant, Offset, ReplicaKey, Ticket};
use kraftd_network::client::Peers;
use kraftd_network::client::brokers::ProtectionClient;
use kraftd_security::transport::kubernetes;
use kraftd_storage::threads::Disk;
use tokio::sync::oneshot;

use super::clock::Clock;
use super::inbox::{Inbox, Lane};
use super::leaderless::LeaderWatch;
use super::message::Message;
use super::status::{self, Reporter};
use super::{redirect, snapshot};
use crate::inspection::source::live::Live;

/// The handle with which other threads pass messages to the core.
#[derive(Clone)]
pub(super) struct CoreSender {
    channel: Sender<Message>,
    idle: Arc<Idle>,
}

impl CoreSender {
    /// Creates a sender, and the receiver for [`Core::run`].
    pub(super) fn new() -> (Self, Receiver<Message>) {
        let (channel, messages) = channel();
        let idle = Arc::default();
        (Self { channel, idle }, messages)
    }

    /// The sender for the disk's threads.
    pub(super) fn for_disk(&self) -> CompletionSender {
        CompletionSender(self.clone())
    }

    /// Sends an event to the core thread. Returns false if that thread has ended.
    pub(super) fn send(&self, event: Event) -> bool {
        self.enqueue(Message::Event(event))
    }

    /// Handles a routine message on this thread if the core is free, and else sends it to the core
    /// thread. If that has ended, the message is dropped, and the receiver of its reply fails.
    pub(super) fn deliver(&self, message: Message) {
        if let Ok(mut slot) = self.idle.core.try_lock()
            && let Some(core) = slot.as_mut()
            && self.idle.queued.load(Ordering::SeqCst) == 0
            && core.is_routine(&message)
        {
            return core.handle_while_idle(message);
        }
        self.enqueue(message);
    }

    /// Puts a message into the inbox. Returns false if the core thread has ended.
    fn enqueue(&self, message: Message) -> bool {
        self.idle.note_queued(&message);
        self.channel.send(message).is_ok()
    }
}

/// The handle with which the disk reports its completed commands to the core.
pub(super) struct CompletionSender(CoreSender);

impl CompletionSender {
    /// Passes a completion to the core, after all earlier ones. If the core is free, it handles the
    /// completion of a small append on this thread.
    pub(super) fn send(&self, completion: Completion) {
        self.0.deliver(Message::Event(Event::Disk(completion)));
    }
}

/// The core while its thread sleeps.
#[derive(Default)]
struct Idle {
    core: Mutex<Option<Box<Core>>>,
    /// The number of messages in the inbox that no routine message may overtake.
    queued: AtomicUsize,
}

impl Idle {
    /// Notes that a message is about to enter the inbox.
    fn note_queued(&self, message: &Message) {
        if message.must_not_be_overtaken() {
            self.queued.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Notes that the core thread has taken a message from the inbox.
    fn note_taken(&self, message: &Message) {
        if message.must_not_be_overtaken() {
            self.queued.fetch_sub(1, Ordering::SeqCst);
        }
    }

    fn leave(&self, core: Box<Core>) {
        *self.core.lock().unwrap_or_else(PoisonError::into_inner) = Some(core);
    }

    fn take_back(&self) -> Box<Core> {
        let slot = self.core.lock();
        let core = slot.unwrap_or_else(PoisonError::into_inner).take();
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
    /// The node has stopped after [`Event::Shutdown`].
    Stopped,
    /// The node has halted to prevent damage; `record` is the committed record that caused it.
    Halted {
        reason: String,
        record: Option<Offset>,
    },
}

/// The maximum number of messages that are handled together, as one group.
const MESSAGES_MAX: usize = 64;
/// A group of messages ends early after this time, because its effects wait for its end.
const GROUP_MICROSECONDS: u64 = 2_000;
/// The maximum number of groups of urgent messages in a row, so that a flood of them cannot stop
/// all other work. These groups hold more requests than the default `queued.max.requests` lets
/// wait.
const URGENT_GROUPS_MAX: usize = 16;

/// Runs the node until it stops.
pub(super) struct Core {
    node: Node,
    pub(super) sender: CoreSender,
    /// When the core thread wakes up without a message.
    sleeps_until: Instant,
    effects: Vec<Effect>,
    end: Option<End>,
    pub(super) live: Arc<Live>,
    pub(super) clock: Clock,
    pub(super) disk: Disk,
    pub(super) peers: Arc<Peers>,
    brokers: ProtectionClient,
    leader_watch: LeaderWatch,
    /// The [`Instant`] of the start, or of the last change of the published leader.
    pub(super) leader_changed: Arc<AtomicU64>,
    /// When another node, or none, last replaced this one as the published leader.
    led_until: Option<Instant>,
    /// A copy of the leader's confirmed voters, for the listeners.
    pub(super) voters: Arc<ArcSwap<Vec<ReplicaKey>>>,
    pub(super) reporter: Reporter,
    /// The response channel of each request that still waits for its response.
    pending: HashMap<Ticket, oneshot::Sender<Answer>>,
}

impl Core {
    /// Publishes the state at the start: readers may come before the core thread runs.
    pub(super) fn new(
        node: Node,
        sender: CoreSender,
        live: Arc<Live>,
        clock: Clock,
        disk: Disk,
        (peers, brokers): (Arc<Peers>, ProtectionClient),
    ) -> Self {
        live.publish(Arc::new(node.published().clone()));

        let mut core = Self {
            leader_watch: LeaderWatch::default(),
            leader_changed: Arc::new(AtomicU64::new(clock.now().instant.0)),
            led_until: None,
            voters: Arc::default(),
            reporter: Reporter::new(clock.now()),
            pending: HashMap::default(),
            node,
            sender,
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
        let now = self.clock.now();
        if let Some(status) = self.reporter.take(now, &mut self.node, &self.peers) {
            self.live.set_status(status);
        }
    }

    /// Runs until the node stops or halts. After a stop the disk is closed.
    pub(super) fn run(self, messages: &Receiver<Message>) -> End {
        let idle = Arc::clone(&self.sender.idle);
        let clock = self.clock;
        let mut core = Box::new(self);
        let mut inbox = Inbox::new(messages);
        let mut woke = clock.microseconds();

        core.step(Event::WakeUp);
        loop {
            if let Some(end) = core.end.take() {
                if end == End::Stopped {
                    core.close(&mut inbox);
                }
                return end;
            }

            core.report();
            core.node.add_busy_time(clock.microseconds() - woke);
            let others = core.leader_watch.next.min(core.reporter.next);
            core.sleeps_until = core.node.next_wakeup().min(others);
            let pause = Duration::from_millis(core.sleeps_until.since(clock.now().instant));

            idle.leave(core);
            let received = inbox.wait(pause);
            core = idle.take_back();
            woke = clock.microseconds();
            match received {
                _ if core.end.is_some() => {}
                Ok(()) | Err(RecvTimeoutError::Timeout) => core.take_turn(&mut inbox),
                Err(RecvTimeoutError::Disconnected) => core.end = Some(End::Stopped),
            }
        }
    }

    /// Handles one group of each lane that can wait, and then the timers. Each can take some
    /// milliseconds, so the urgent messages are handled before each. No timer then finds a broker
    /// or a voter silent while its message waits in the inbox.
    fn take_turn(&mut self, inbox: &mut Inbox<'_>) {
        self.handle_urgent(inbox);
        for lane in [Lane::Status, Lane::Ordinary] {
            if self.handle_group(inbox, lane) {
                self.handle_urgent(inbox);
            }
        }
        if self.end.is_none() {
            self.run_timers();
        }
    }

    /// Handles the messages of voters and brokers. A voter waits for one group of brokers at most.
    fn handle_urgent(&mut self, inbox: &mut Inbox<'_>) {
        for _ in 0..URGENT_GROUPS_MAX {
            let had_voters = self.handle_group(inbox, Lane::Quorum);
            let had_brokers = self.handle_group(inbox, Lane::Brokers);
            if !had_voters && !had_brokers {
                return;
            }
        }
        self.handle_group(inbox, Lane::Quorum);
    }

    fn close(mut self, inbox: &mut Inbox<'_>) {
        self.report();
        self.disk.join();

        // The pending requests will get no response. Dropping them closes their connections.
        self.pending.clear();
        if let Some(led_until) = self.led_until
            && kubernetes::is_pod()
        {
            let raft = self.node.raft();
            let cluster_id = &self.live.status().cluster_id;
            let deadline = self.node.handover_deadline();
            redirect::run(raft, cluster_id, inbox, self.clock, led_until, deadline);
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

    /// Handles the available messages of a lane together: they share a batch of the log and its
    /// fsync. Returns false if there was none.
    fn handle_group(&mut self, inbox: &mut Inbox<'_>, lane: Lane) -> bool {
        if self.end.is_some() {
            return false;
        }
        let Some(first) = inbox.take(lane) else {
            return false;
        };

        let deadline = self.clock.microseconds() + GROUP_MICROSECONDS;
        let others = std::iter::from_fn(|| inbox.take(lane));
        for message in std::iter::once(first).chain(others).take(MESSAGES_MAX) {
            self.sender.idle.note_taken(&message);
            let event = event_of(message, &mut self.pending);
            self.node
                .process_event(self.clock.now(), event, &mut self.effects);
            if self.clock.microseconds() >= deadline {
                break;
            }
        }

        self.node.finish_events(self.clock.now(), &mut self.effects);
        self.execute();
        true
    }

    fn is_routine(&self, message: &Message) -> bool {
        self.end.is_none()
            && match message {
                Message::Request { request, .. } => self.node.is_routine(request),
                Message::Event(Event::Disk(done)) => self.node.is_routine_completion(done),
                Message::Event(_) | Message::Disconnected(_) => false,
            }
    }

    fn handle_while_idle(&mut self, message: Message) {
        let began = self.clock.microseconds();
        let event = event_of(message, &mut self.pending);
        self.step(event);
        self.node.add_busy_time(self.clock.microseconds() - began);

        // The core thread must wake up if the node has ended, or has an earlier timer now.
        if self.end.is_some() || self.node.next_wakeup() < self.sleeps_until {
            self.sleeps_until = Instant(0);
            self.sender.send(Event::WakeUp);
        }
    }

    fn step(&mut self, event: Event) {
        self.node.step(self.clock.now(), event, &mut self.effects);
        self.execute();
    }

    fn execute(&mut self) {
        // This comes before the responses, so that the next fetch of a voter gets its share.
        let voters = || self.node.raft().confirmed_voters();
        if !voters().eq(self.voters.load().iter().copied()) {
            self.voters.store(Arc::new(voters().collect()));
        }

        let mut effects = std::mem::take(&mut self.effects);
        self.end = self.execute_until_end(&mut effects);
        self.effects = effects;
    }

    fn execute_until_end(&mut self, effects: &mut Vec<Effect>) -> Option<End> {
        for effect in effects.drain(..) {
            match effect {
                Effect::Reply { ticket, mut answer } => {
                    // The node's report and the broker measurements are kept outside the core.
                    if let Answer::Raft(Response::DescribeQuorum(described)) = &mut answer
                        && let Some(own) = &mut described.local_status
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
                Effect::ProbeLiveness(probe) => self.brokers.probe_liveness(probe),
                Effect::Query(query) => self.brokers.query(*query),
                Effect::Hangup(name) => self.peers.hangup(name),
                Effect::KeepOpen(peers) => self.peers.keep_open(&peers),
                Effect::LoadSnapshot(id) => {
                    let dir = self.live.dir().to_path_buf();
                    let sender = self.sender.clone();
                    snapshot::spawn_load(dir, id, self.node.is_observer(), move |loaded| {
                        sender.send(loaded);
                    });
                }
                Effect::Publish(published) => self.publish(Arc::from(published)),
                Effect::Halt { reason, record } => return Some(End::Halted { reason, record }),
                Effect::Stopped => return Some(End::Stopped),
            }
        }
        None
    }

    fn publish(&mut self, published: Arc<PublishedState>) {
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

/// Converts a message to an event. For a request, it keeps the response channel in `pending`, and
/// frees the request's place in the queue.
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
        Message::Disconnected(broker) => Event::Broker(Box::new(CrashSignal::Disconnected(broker))),
        Message::Event(event) => event,
    }
}
