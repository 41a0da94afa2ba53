//! The model brokers at work: replication, producers, their connections, and their faults.

use kraftd_core::node::{self, Answer};
use kraftd_core::raft::Response;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::{NodeId, ReplicaKey};

use super::calls::TIMEOUT_MS;
use super::link::{Call, Caller};
use super::{Event, Phase, World};
use crate::brokers::FIRST;
use crate::brokers::ailment::Ailment;
use crate::brokers::broker::{Broker, Channel, Stage};
use crate::brokers::metadata::Metadata;
use crate::brokers::protocol::Outcome;
use crate::brokers::replica::{Fetch, Key, Message, Replica, Role, is_throttled};
use crate::chance::{Chance, Span, pick};
use crate::cluster::DYNAMIC_LEVEL;
use crate::host::LISTENER;

/// Time until a broker starts again, and the duration of its network faults.
const TROUBLE_MS: Span = Span(10, 2_500);

/// The delay of some AlterPartition requests: enough for a restart of another broker.
const STUCK_MS: u64 = 3_000;

/// Empty if there is no such replica.
pub(super) fn log_of(brokers: &[Broker], id: i32, key: Key) -> &[Message] {
    let broker = brokers.iter().find(|broker| broker.id == id);
    let replica = broker.and_then(|broker| broker.replicas.get(&key));
    replica.map_or(&[], |replica| &replica.log)
}

impl World {
    pub(super) fn start_broker(&mut self, at: usize) {
        let troubles = &mut self.brokers[at].troubles;
        let may_start = !self.keeps_brokers_down && !troubles.stays_down;
        if let Some(time) = &mut troubles.crashes_at {
            *time = self.now + self.settings.session_timeout_ms + 700;
        }
        if self.brokers[at].session.is_none() && may_start {
            self.brokers[at].start(&mut self.rng.brokers);
            self.log_broker(at, "starts");
            self.at(0, Event::BrokerTick(at, self.brokers[at].life));
        }
    }

    /// `clean_epoch`: its epoch after a controlled shutdown, else -1.
    pub(super) fn stop_broker(&mut self, at: usize, clean_epoch: i64) {
        self.brokers[at].stop(clean_epoch, &mut self.invariants.messages);
        self.log_broker(at, if clean_epoch < 0 { "crashes" } else { "stops" });
        if !self.brokers[at].health.has(Ailment::Unreachable) {
            self.cure_broker(at);
        }
        let has_closed_connections = self.disconnect_broker(at);
        self.brokers[at].is_host_dead = clean_epoch < 0 && !has_closed_connections;
        let down = TROUBLE_MS.draw(&mut self.rng.brokers) / 2;
        self.at(down, Event::BrokerStart(at));
    }

    pub(super) fn log_broker(&self, at: usize, what: &str) {
        let line = format_args!("{} {what}", self.brokers[at].id);
        self.trace.line(self.now, "broker", line);
    }

    pub(super) fn broker_tick(&mut self, at: usize, life: u64) {
        let broker = &self.brokers[at];
        let Some(session) = broker.session.as_ref().filter(|_| broker.life == life) else {
            return;
        };
        if session.is_stale {
            self.count("broker with a stale epoch restarted");
            return self.stop_broker(at, -1);
        }
        if broker.troubles.crashes_at.is_some_and(|it| it <= self.now) {
            return self.stop_broker(at, -1);
        }
        if broker.troubles.recovers_until <= self.now {
            self.brokers[at].troubles.recovers_until = 0;
        }
        let after = self.config.cluster.tick_ms.draw(&mut self.rng.brokers);
        self.at(after, Event::BrokerTick(at, life));
        self.trace.note(self.now, at, &[life]);
        self.examine(at);
        if self.brokers[at].health.has(Ailment::Paused) {
            return;
        }
        let mut keys = Vec::from_iter(self.brokers[at].replicas.keys().copied());
        if self.ailments.do_producers_wait {
            let first = self.ailments.rng.below(keys.len() as u64 + 1);
            keys.rotate_left(first as usize);
        }
        for key in keys {
            self.follow(at, key);
            self.lead(at, key);
        }
        for channel in Channel::ALL {
            self.send_due(at, channel);
        }
    }

    fn follow(&mut self, at: usize, key: Key) {
        let Role::Follower { leader, epoch } = self.brokers[at].replicas[&key].role else {
            return;
        };
        let pair = [at, (leader - FIRST) as usize];
        let Ok([follower, leader]) = self.brokers.get_disjoint_mut(pair) else {
            return;
        };
        let (Some(session), Some(source)) = (&follower.session, leader.replicas.get_mut(&key))
        else {
            return;
        };
        let known = leader.metadata.image.broker(NodeId(follower.id));
        let fetch = Fetch {
            broker: follower.id,
            broker_epoch: session.epoch,
            leader_epoch: epoch,
            is_eligible: known.is_some_and(|it| it.is_active() && it.epoch.0 == session.epoch),
            now: self.now,
        };
        let is_blocked = follower.troubles.is_slow
            || leader.troubles.is_unreachable
            || is_throttled(&follower.metadata.image, follower.id, key);
        let is_cut = is_blocked
            || follower.apart_until.max(leader.apart_until) > self.now
            || follower.health.has(Ailment::LostLink(leader.id))
            || !leader.health.serves();
        let own = follower.replicas.get_mut(&key).expect("a replica");
        let is_known = matches!(&source.role, Role::Leader(it) if it.epoch == epoch);
        let health = &mut follower.health;
        let begins_to_hang = !health.has_hung_fetcher
            && !health.can_append()
            && !is_cut
            && is_known
            && own.log != source.log;
        if begins_to_hang {
            // A fetcher hangs when it writes the response, so the leader has seen its offset.
            source.respond(&fetch, &own.log);
            health.has_hung_fetcher = true;
        }
        if is_cut || health.has_hung_fetcher || !is_known {
            let pair = (follower.id, leader.id);
            self.invariants.listed.fetch_failed(pair, is_cut, self.now);
        } else {
            source.serve(&fetch, own);
        }
    }

    fn lead(&mut self, at: usize, key: Key) {
        let (broker, rng) = (&mut self.brokers[at], &mut self.rng.brokers);
        let waits = self.ailments.do_producers_wait
            && broker.replicas.values().any(Replica::has_open_write);
        let (Some(session), Some(replica)) = (&mut broker.session, broker.replicas.get_mut(&key))
        else {
            return;
        };
        let ids = &mut session.producer_ids;
        let is_busy = self
            .ailments
            .only_busy_leader
            .is_none_or(|id| id == broker.id);
        let may_write = !ids.clone().is_empty() && !waits && is_busy && broker.health.can_append();
        if may_write && Chance(500).hits(rng) && replica.produce(ids.start) {
            ids.start += 1;
        }
        if Chance(30).hits(rng) {
            replica.flushed = replica.log.len();
        }
        let before = replica.high_watermark;
        let Some((epoch, min_isr)) = replica.lead(broker.id, self.ailments.lag, self.now) else {
            return;
        };
        let acknowledged = &replica.log[..replica.high_watermark];
        let count = (acknowledged.len() - before) as u64;
        *self.counts.entry("message acknowledged").or_default() += count;
        self.invariants
            .messages
            .acknowledge(key, epoch, acknowledged);
        if self.trace.has_text() {
            let what = format!(
                "acknowledges {} of {key:?}: {:?}",
                acknowledged.len(),
                replica.role
            );
            self.log_broker(at, &what);
        }
        let logs = |id, key| log_of(&self.brokers, id, key);
        let image = self.invariants.images.newest();
        self.invariants.messages.uses_min_isr(image, key, min_isr);
        self.invariants.messages.holds(image, key, &logs);
    }

    fn send_due(&mut self, at: usize, channel: Channel) {
        let broker = &mut self.brokers[at];
        let Some(session) = &mut broker.session else {
            return;
        };
        let connection = &mut session.connections[channel as usize];
        if connection.free_at > self.now {
            return;
        }
        if connection.open.take().is_some() && channel == Channel::Metadata {
            broker.metadata.leader = None;
        }
        let by = Caller::Broker(at, channel, self.calls + 1);
        let call = match (channel, broker.metadata.leader) {
            (Channel::Metadata, leader) => {
                let (id, directory) = (NodeId(broker.id), broker.directories[0]);
                let version = self.forwarding.fetch_version(at);
                let request = broker
                    .metadata
                    .request(ReplicaKey { id, directory }, version);
                let any = || self.rng.brokers.below(self.config.listed as u64) as usize;
                let (to, listener) = (leader.unwrap_or_else(any), LISTENER.into());
                let request = node::Request::Raft { listener, request };
                Call { by, to, request }
            }
            (_, Some(to)) if let Some(it) = broker.request(channel, &self.settings) => {
                Call::new(by, to, it.0, it.1)
            }
            _ => return,
        };
        self.calls += 1;
        let is_stuck = channel == Channel::Partitions
            && self.phase == Phase::Faults
            && self.ailments.has_stuck_requests
            && Chance(150).hits(&mut self.rng.brokers);
        let late = if is_stuck { STUCK_MS } else { 0 };
        if let Some(session) = &mut broker.session {
            let connection = &mut session.connections[channel as usize];
            (connection.open, connection.free_at) =
                (Some(self.calls), self.now + late + TIMEOUT_MS);
        }
        if !is_stuck {
            return self.call(call);
        }
        // Meanwhile a replica that the request adds comes back without its messages.
        self.at(late, Event::Call(Box::new(call)));
        let added = self.brokers[at].joining().map(|id| (id - FIRST) as usize);
        if let Some(added) = added.filter(|it| self.brokers[*it].session.is_some()) {
            self.crash_machine(added);
            self.brokers[added].apart_until = self.now + late;
        }
    }

    pub(super) fn crash_machine(&mut self, at: usize) {
        if self.brokers[at].lose_tail(&mut self.rng.brokers, &mut self.invariants.messages) {
            self.count("broker lost its unflushed tail");
        }
        self.stop_broker(at, -1);
    }

    /// A request may still arrive after its broker has given it up or died, but not after the next
    /// one of its connection.
    pub(super) fn is_newest_call(&mut self, at: usize, channel: Channel, number: u64) -> bool {
        let broker = &mut self.brokers[at];
        let delivered = &mut broker.delivered[channel as usize];
        *delivered = number.max(*delivered);
        *delivered == number
    }

    pub(super) fn broker_replied(
        &mut self,
        at: usize,
        channel: Channel,
        number: u64,
        answer: Option<Answer>,
    ) {
        let broker = &mut self.brokers[at];
        let Some(session) = &mut broker.session else {
            return;
        };
        let connection = &mut session.connections[channel as usize];
        if connection.open.take_if(|open| *open == number).is_none() {
            return;
        }
        let is_idle = channel == Channel::Lifecycle && session.stage == Stage::Running;
        connection.free_at = self.now + u64::from(is_idle) * self.settings.heartbeat_interval_ms;
        let (applied, epoch) = (broker.metadata.applied, session.epoch);
        let position = broker.metadata.position();
        let mut outcome = Outcome::Nothing;
        match answer {
            Some(Answer::Raft(Response::Fetch(response))) => {
                let old = (broker.health.has_hung_fetcher).then(|| broker.metadata.image.clone());
                broker
                    .metadata
                    .fetched(broker.id, response, &mut self.invariants);
                if let Some(old) = old.filter(|it| broker.needs_fetcher(it)) {
                    let it = &mut broker.metadata;
                    (it.image, it.applied, it.is_frozen) = (old, applied, true);
                }
            }
            Some(Answer::Raft(Response::FetchSnapshot(response))) => {
                if broker.metadata.fetched_part(response, &self.invariants) {
                    outcome = Outcome::Event("broker loaded a snapshot");
                }
            }
            Some(Answer::Controller(reply)) => outcome = broker.replied(reply, self.now),
            _ => broker.metadata.leader = None,
        }
        if broker.metadata.applied > applied || outcome == Outcome::CaughtUp {
            broker.fetched_at = self.now;
            broker.apply_image(&mut self.rng.brokers, self.now);
        }

        // A response without news could repeat for ever, so only the next tick follows it.
        let has_news = broker.metadata.position() > position;
        if self.forwarding.is_on && has_news && !broker.health.has(Ailment::Paused) {
            self.send_due(at, Channel::Metadata);
        }
        match outcome {
            Outcome::MayStop => {
                self.count("controlled shutdown of a broker");
                self.stop_broker(at, epoch);
            }
            Outcome::Event(what) => self.count(what),
            Outcome::Nothing | Outcome::CaughtUp => {}
        }
    }

    pub(super) fn broker_fault(&mut self) {
        let rng = &mut self.rng.brokers;
        if self.invariants.guard.is_on() && Chance(300).hits(rng) {
            // Most brokers want to stop at once.
            let sessions = self.brokers.iter_mut().flat_map(|it| &mut it.session);
            let running = sessions.filter(|it| it.stage == Stage::Running && rng.below(4) > 0);
            return running.for_each(|it| it.stage = Stage::ShuttingDown);
        }
        let at = rng.below(self.brokers.len() as u64) as usize;
        let (broker, until) = (&mut self.brokers[at], self.now + TROUBLE_MS.draw(rng));
        let Some(session) = &mut broker.session else {
            return;
        };
        match rng.below(15) {
            0 | 1 if session.stage == Stage::Running => session.stage = Stage::ShuttingDown,
            2 | 3 => broker.cut_until = until,
            4 | 5 => broker.apart_until = until,
            6 => (broker.cut_until, broker.apart_until) = (until, until),
            7 if broker.lose_directory(&mut self.invariants.messages) => {
                self.count("directory of a broker failed");
                self.log_broker(at, "loses a directory");
            }
            8 => {
                broker.metadata = Metadata::default();
                self.stop_broker(at, -1);
            }
            9 => self.stop_broker(at, -1),
            // All signs of a crash, although it runs.
            10 | 11 => {
                broker.rejected_until = until;
                broker.cut_until = broker.cut_until.max(pick(rng, &[0, until]));
                self.disconnect_broker(at);
            }
            12 if broker.failed.is_none()
                && self
                    .invariants
                    .images
                    .newest()
                    .features()
                    .level(METADATA_VERSION)
                    >= DYNAMIC_LEVEL =>
            {
                self.stop_broker(at, -1);
                self.brokers[at].lose_disks(&mut self.rng.brokers, &mut self.invariants.messages);
                self.count("disks of a broker replaced");
            }
            _ => self.crash_machine(at),
        }
    }

    /// After a loss of metadata, the operator starts all brokers with empty directories.
    pub(super) fn wipe_brokers(&mut self) {
        for at in 0..self.brokers.len() {
            self.stop_broker(at, -1);
            let broker = &mut self.brokers[at];
            broker.metadata = Metadata::default();
            broker.replicas.clear();
            self.calls += 1;
            broker.delivered.fill(self.calls);
        }
        self.invariants.messages.forfeit();
    }
}
