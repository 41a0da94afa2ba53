//! Collects the facts about all brokers: heartbeats, changes of ISRs, and answers to its queries.

use std::collections::{BTreeMap, BTreeSet};

use super::applied_offset::AppliedOffset;
use super::output::Output;
use super::sample::Sample;
use super::times::Times;
use super::track::Between;
use crate::controller::safeguards::broker_access::{build_query, queried_partition};
use crate::image::{Broker, FoundPartition, Image, PartitionKey};
use crate::records::Endpoint;
use crate::types::log_end::{LogAnswer, LogQuery, NoLogEnd, Wanted};
use crate::types::{BrokerEpoch, Instant, NodeId};

/// A round queries so many brokers, or a third of a larger cluster.
const ROUND_BROKERS: usize = 100;
/// A partition keeps its place in the sample for this time after its last write.
const BUSY_MS: u64 = 300_000;
/// The pause after a refused login, which the broker logs.
const REFUSED_MS: u64 = 60_000;

/// So many brokers can count as sick at a time. More point to a common cause.
pub(super) fn limit(image: &Image) -> usize {
    (image.brokers().len() / 10).max(1)
}

/// What is known of one registration.
#[derive(Debug, Default)]
pub(super) struct Signs {
    pub applied_offset: Option<AppliedOffset>,
    /// The last growth of any of its logs, and of a log that it follows.
    pub wrote: Option<Between>,
    pub copied: Option<Between>,
    /// When a follower has last kept up with this broker.
    pub served_at: Option<Instant>,
    /// The metadata from the time at which the broker stopped applying it.
    known: Option<Box<Image>>,
    /// What the broker has committed since that time.
    pub output: Option<Output>,
    answered_at: Option<Instant>,
    next_query: Instant,
    /// The last query has had no valid answer; so many queries have ended in that way.
    is_unanswered: bool,
    misses: usize,
}

impl Signs {
    /// Notes a query, and returns which of the broker's `listeners` gets it. The first one can be
    /// that for replication, which a firewall may hide from this process too.
    fn send<'a>(&mut self, listeners: &[&'a Endpoint], times: Times, now: Instant) -> &'a Endpoint {
        let is_repeated = std::mem::replace(&mut self.is_unanswered, true);
        self.misses += usize::from(is_repeated);
        self.next_query = now.plus_ms(match is_repeated || listeners.len() == 1 {
            true => times.session,
            false => 2 * times.period,
        });
        listeners[self.misses % listeners.len()]
    }
}

#[derive(Debug)]
pub struct BrokerMonitor {
    pub(super) times: Times,
    pub(super) sample: Sample,
    brokers: BTreeMap<NodeId, (BrokerEpoch, Signs)>,
    pub(super) rounds: usize,
    /// No listener is configured, so any with the same protocol serves.
    pub(super) takes_any_listener: bool,
}

impl BrokerMonitor {
    /// The size of the sample for a process that watches all the time.
    pub const PARTITIONS: usize = 256;

    /// Samples about so many `partitions`, but at least six of each leader.
    #[must_use]
    pub fn new(session_ms: u64, partitions: usize) -> Self {
        Self {
            times: Times::new(session_ms),
            sample: Sample::new(partitions),
            brokers: BTreeMap::new(),
            rounds: 0,
            takes_any_listener: false,
        }
    }

    /// The time between two calls of [`Self::round`].
    #[must_use]
    pub const fn period_ms(&self) -> u64 {
        self.times.period
    }

    /// So many rounds query each broker once.
    pub(super) fn turns(image: &Image) -> usize {
        image.brokers().len().div_ceil(ROUND_BROKERS).clamp(1, 3)
    }

    pub(super) fn signs(&self, id: NodeId) -> Option<&Signs> {
        self.brokers.get(&id).map(|it| &it.1)
    }

    pub(super) fn applied_offset(&self, id: NodeId) -> Option<&AppliedOffset> {
        self.signs(id)?.applied_offset.as_ref()
    }

    fn signs_mut(&mut self, broker: &Broker) -> &mut Signs {
        let new = || (broker.epoch, Signs::default());
        let entry = self.brokers.entry(broker.id).or_insert_with(new);
        if entry.0 != broker.epoch {
            *entry = new();
        }
        &mut entry.1
    }

    /// The broker runs, and has the metadata up to `offset`, while the quorum is at `log_end`.
    pub fn applied(&mut self, broker: &Broker, offset: i64, log_end: i64, now: Instant) {
        let times = self.times;
        match &mut self.signs_mut(broker).applied_offset {
            Some(applied_offset) => applied_offset.beat(times, offset, log_end, now),
            none => *none = Some(AppliedOffset::new(offset, log_end, now)),
        }
    }

    /// Keeps the metadata while an active broker `is_still`. Such a broker cannot follow a later
    /// leader, so a stall behind that leader says nothing about its disk.
    pub(super) fn remember(
        &mut self,
        image: &Image,
        broker: &Broker,
        is_still: bool,
        now: Instant,
    ) {
        let signs = self.signs_mut(broker);
        if is_still && broker.is_active() {
            signs.known.get_or_insert_with(|| Box::new(image.clone()));
            signs.output.get_or_insert_with(|| Output::new(now));
        } else {
            (signs.known, signs.output) = (None, None);
        }
    }

    /// Adds a partition to the sample, if its leader has a place left.
    pub fn include(&mut self, image: &Image, found: FoundPartition<'_>, now: Instant) {
        self.sample
            .include(image, found, now.plus_ms(self.times.session));
    }

    /// The leader wants this ISR instead of the one in `found`.
    pub fn isr_requested(
        &mut self,
        image: &Image,
        found: FoundPartition<'_>,
        isr: &[i32],
        now: Instant,
    ) {
        let (old, times) = (found.state.isr(), self.times);
        if let Some(leader) = image
            .broker(NodeId(found.state.leader()))
            .filter(|_| isr.len() > 1)
        {
            self.signs_mut(leader).served_at = Some(now);
        }
        let mut dropped = old.iter().filter(|id| !isr.contains(id)).peekable();
        let track = match dropped.peek() {
            Some(_) => self.sample.include(image, found, now),
            None => self.sample.tracks.get_mut(&found.key()),
        };
        let Some(track) = track else {
            return;
        };
        for id in dropped.map(|id| NodeId(*id)) {
            track.drop_follower(times, id, now);
            let known = self.brokers.get(&id).and_then(|it| it.1.known.as_ref());
            if let Some((known, replica)) = known.zip(track.replica(id)) {
                let then = known.partition(found.topic.id(), found.index);
                replica.is_unaware |=
                    then.is_none_or(|it| it.state.leader_epoch() != found.state.leader_epoch());
            }
        }
        for replica in track
            .replicas
            .iter_mut()
            .filter(|it| isr.contains(&it.id.0))
        {
            replica.stall.take_if(|it| it.dropped_at.is_some());
        }
    }

    /// The record at `offset` changes the partition, which tests the disks of stalled followers.
    pub(super) fn changed(&mut self, key: PartitionKey, offset: i64) {
        let replicas = self.sample.tracks.get_mut(&key).into_iter();
        let stalls = replicas
            .flat_map(|it| &mut it.replicas)
            .flat_map(|it| &mut it.stall);
        stalls.for_each(|it| it.test = it.test.or(Some(offset)));
    }

    /// Whether a follower or a metadata offset has stood still between two looks, so that more
    /// rounds can lead to a diagnosis.
    #[must_use]
    pub fn has_suspicion(&self) -> bool {
        let mut stalls = self.sample.tracks.values().flat_map(|it| it.stalls());
        let mut pulses = self.brokers.values().filter_map(|it| it.1.applied_offset);
        stalls.any(|it| it.1.last_seen() > it.1.since) || pulses.any(|it| it.still_ms() > 0)
    }

    /// Follows the metadata, and returns the next queries. A broker without a `listener` gets none.
    pub fn round<'a>(
        &mut self,
        image: &'a Image,
        now: Instant,
        listener: impl Fn(&'a Broker) -> Option<&'a Endpoint>,
    ) -> Vec<LogQuery> {
        let times = self.times;
        self.forget(image, now);
        self.sample.update(image, times, now);
        let mut queries = self.query_outputs(image, now, &listener);
        let turns = Self::turns(image);
        let cycle_ms = turns as u64 * times.period;
        self.rounds += 1;
        let brokers = image
            .brokers()
            .values()
            .skip(self.rounds % turns)
            .step_by(turns);
        let is_idle = |id| self.signs(id).is_none_or(|it| it.next_query <= now);
        let brokers = brokers.filter(|it| it.is_active() && is_idle(it.id));
        let targets = Vec::from_iter(brokers.filter_map(|it| Some((it, listener(it)?))));
        let ids = || targets.iter().map(|it| it.0.id);
        self.sample
            .fill(image, ids(), now, now.plus_ms(3 * cycle_ms));

        let silent = self.silent(image, now, cycle_ms + times.period);
        let mut keys = BTreeMap::from_iter(ids().map(|id| (id, [Vec::new(), Vec::new()])));
        let tracks = self.sample.tracks.iter();
        for (key, track) in tracks.filter(|it| !self.sample.is_denied(it.0.topic_id)) {
            for it in &track.replicas {
                keys.entry(it.id).and_modify(|[ends, _]| ends.push(*key));
            }
            // Writes to a hung disk can occupy all request threads of a broker. Its leaders' high
            // watermarks then show where its logs end.
            if track
                .followers()
                .any(|it| it.is_in_sync && silent.contains(&it.id))
            {
                keys.entry(track.leader)
                    .and_modify(|[_, marks]| marks.push(*key));
            }
        }
        for ((broker, listener), keys) in targets.into_iter().zip(keys.into_values()) {
            if keys[0].is_empty() {
                continue;
            }
            let listeners = self.listeners(broker, listener);
            let listener = self.signs_mut(broker).send(&listeners, times, now);
            for (wanted, keys) in [Wanted::Ends(now), Wanted::Watermarks(now)]
                .into_iter()
                .zip(keys)
            {
                let partitions = keys
                    .iter()
                    .filter_map(|it| image.partition(it.topic_id, it.index));
                let partitions = partitions.map(|found| queried_partition(found, []));
                queries.extend(build_query(broker, listener, wanted, partitions.collect()));
            }
        }
        queries
    }

    /// A common cause can stop the metadata of many brokers. The controller then moves no leaders,
    /// and so needs no watermarks.
    fn query_outputs<'a>(
        &mut self,
        image: &'a Image,
        now: Instant,
        listener: impl Fn(&'a Broker) -> Option<&'a Endpoint>,
    ) -> Vec<LogQuery> {
        let (times, brokers) = (self.times, self.brokers.iter_mut());
        let outputs = brokers.filter_map(|(id, (_, signs))| Some((*id, signs.output.as_mut()?)));
        let outputs = Vec::from_iter(outputs);
        let is_common = outputs.len() > 2 * limit(image);
        let outputs = outputs.into_iter().filter(|_| !is_common);
        Vec::from_iter(outputs.filter_map(|(id, output)| {
            let broker = image.broker(id)?;
            output.query(image, (broker, listener(broker)?), times, now)
        }))
    }

    fn forget(&mut self, image: &Image, now: Instant) {
        self.brokers.retain(|id, (epoch, signs)| {
            let has_left = signs
                .applied_offset
                .is_none_or(|it| now.since(it.heard_at) > self.times.session);
            if has_left {
                (signs.known, signs.output) = (None, None);
            }
            image
                .broker(*id)
                .is_some_and(|broker| broker.epoch == *epoch)
        });
    }

    fn listeners<'a>(&self, broker: &'a Broker, first: &'a Endpoint) -> Vec<&'a Endpoint> {
        let others = broker.endpoints.iter().filter(|it| {
            self.takes_any_listener
                && it.security_protocol == first.security_protocol
                && it.name != first.name
        });
        [first].into_iter().chain(others).collect()
    }

    fn silent(&self, image: &Image, now: Instant, ms: u64) -> BTreeSet<NodeId> {
        let ids = image.brokers().keys().copied();
        ids.filter(|id| self.is_silent(*id, now, ms)).collect()
    }

    fn is_silent(&self, id: NodeId, now: Instant, ms: u64) -> bool {
        let last = self.signs(id).and_then(|it| it.answered_at);
        last.is_none_or(|it| now.since(it) >= ms)
    }

    /// An answer counts only while the broker's registration and the leader epoch are the same.
    pub fn answered(&mut self, image: &Image, answer: &LogAnswer, now: Instant) {
        let (query, times) = (&answer.query, self.times);
        let broker = image
            .broker(query.broker)
            .filter(|it| it.epoch == query.epoch);
        let (Some(broker), Wanted::Ends(after) | Wanted::Watermarks(after)) =
            (broker, query.wanted)
        else {
            return;
        };
        let has_ends = query.wanted == Wanted::Ends(after);
        let signs = self.signs_mut(broker);
        if let Some(output) = signs.output.as_mut().filter(|_| !has_ends) {
            output.answered(answer, now);
        }
        match &answer.ends {
            _ if !has_ends => {}
            Ok(_) => {
                (signs.answered_at, signs.next_query, signs.is_unanswered) = (Some(now), now, false)
            }
            Err(failure) if failure.is_refusal() => signs.next_query = now.plus_ms(REFUSED_MS),
            Err(_) => signs.next_query = now.plus_ms(times.period),
        }
        let time = Between { after, by: now };
        for (partition, end) in query.partitions.iter().zip(answer.ends.iter().flatten()) {
            let key = PartitionKey::new(partition.topic_id, partition.index);
            let track = self.sample.tracks.get_mut(&key);
            let Some(track) = track.filter(|it| it.leader_epoch == partition.leader_epoch) else {
                continue;
            };
            match end {
                Ok(log) if has_ends => self.read(key, broker.id, log.end, time),
                Ok(log) => {
                    let laggard = track.laggard(log.end, time);
                    if let Some(id) = laggard.filter(|id| self.is_silent(*id, now, times.period)) {
                        self.read(key, id, log.end, time);
                    }
                }
                Err(NoLogEnd::Denied) => self.sample.deny(key.topic_id, now),
                Err(NoLogEnd::Throttled) => {}
                Err(NoLogEnd::Unavailable) => {
                    if let Some(it) = track.replica(broker.id) {
                        it.is_unaware |= has_ends;
                    }
                }
            }
        }
    }

    fn read(&mut self, key: PartitionKey, id: NodeId, end: i64, query: Between) {
        let Some(track) = self.sample.tracks.get_mut(&key) else {
            return;
        };
        let Some(growth) = track.read(id, end, query) else {
            return;
        };
        track.kept_until = query.by.plus_ms(BUSY_MS);
        let follows = id != track.leader;
        if let Some((_, it)) = self.brokers.get_mut(&id) {
            it.wrote = it.wrote.max(Some(growth));
            it.copied = it.copied.max(follows.then_some(growth));
        }
        if let Some((_, it)) = self.brokers.get_mut(&track.leader).filter(|_| follows) {
            it.served_at = Some(growth.by);
        }
    }
}
