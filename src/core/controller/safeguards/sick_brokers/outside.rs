//! The watch of a process that gets neither heartbeats nor requests of leaders, and may begin long
//! after a fault.
//!
//! A broker's answer to ApiVersions has the offset of its metadata, which replaces the heartbeat.
//! An ISR without a follower replaces the request that has dropped the follower.

use std::collections::{BTreeMap, BTreeSet};

use super::verdict::Pattern;
use super::watch::BrokerMonitor;
use crate::image::{Broker, FoundPartition, Image};
use crate::records::Endpoint;
use crate::types::log_end::{LogAnswer, LogQuery};
use crate::types::{Diagnosis, Illness, Instant, NodeId, Uuid};

/// How a broker has reacted to a request for the offset of its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQueryResult {
    Applied(i64),
    /// Its port accepts connections, but the broker does not answer.
    Silent,
    /// The cause can lie with this process, so nothing follows from it.
    Failed,
}

#[derive(Debug)]
pub struct ExternalBrokerMonitor {
    watch: BrokerMonitor,
    /// Those since the last diagnoses.
    offsets: BTreeMap<NodeId, i64>,
    silent: BTreeSet<NodeId>,
    newest: i64,
    next_scan: Instant,
}

impl ExternalBrokerMonitor {
    /// Kafka's default; the metadata does not have the value of the controllers.
    pub const SESSION_MS: u64 = 9_000;

    #[must_use]
    pub fn new(partitions: usize) -> Self {
        Self {
            watch: BrokerMonitor::new(Self::SESSION_MS, partitions),
            offsets: BTreeMap::new(),
            silent: BTreeSet::new(),
            newest: -1,
            next_scan: Instant(0),
        }
    }

    /// A query of this topic would be denied.
    pub fn leave_out(&mut self, topic: Uuid) {
        self.watch.sample.deny(topic, Instant(0));
    }

    #[must_use]
    pub const fn period_ms(&self) -> u64 {
        self.watch.period_ms()
    }

    /// Whether more rounds can lead to a diagnosis. Each broker needs two queries before a "no".
    #[must_use]
    pub fn has_suspicion(&self, image: &Image) -> bool {
        self.watch.rounds < 2 * BrokerMonitor::turns(image)
            || self.watch.has_suspicion()
            || (!self.silent.is_empty() && self.newest >= 0)
    }

    /// The followers that are in sync, and have stood still behind their leader for two samples.
    /// A diagnosis takes a whole session.
    #[must_use]
    pub fn stalled(&self, now: Instant) -> BTreeSet<i32> {
        let (times, tracks) = (self.watch.times, self.watch.sample.tracks.values());
        let stalls = tracks.flat_map(|track| track.stalls());
        let begun = stalls.filter(|(follower, stall)| {
            follower.is_in_sync && !follower.is_unaware && stall.is_sampled(times, times.short, now)
        });
        begun.map(|(follower, _)| follower.id.0).collect()
    }

    /// As [`BrokerMonitor::round`]. Partitions that lack a running replica enter the sample first.
    pub fn round<'a>(
        &mut self,
        image: &'a Image,
        now: Instant,
        listener: impl Fn(&'a Broker) -> Option<&'a Endpoint>,
    ) -> Vec<LogQuery> {
        let runs = |id: NodeId| image.broker(id).is_some_and(Broker::is_active);
        self.silent.retain(|id| runs(*id));
        if self.next_scan <= now {
            self.next_scan = now.plus_ms(Self::SESSION_MS);
            for found @ FoundPartition { state: it, .. } in image.partitions_not_whole() {
                let lags = |id: &i32| !it.isr().contains(id) && runs(NodeId(*id));
                if it.leader() >= 0 && it.replicas().iter().any(lags) {
                    self.watch.include(image, found, now);
                }
            }
        }
        self.watch.round(image, now, listener)
    }

    pub fn answered(&mut self, image: &Image, answer: &LogAnswer, now: Instant) {
        self.watch.answered(image, answer, now);
    }

    pub fn reacted(&mut self, id: NodeId, reaction: OffsetQueryResult) {
        self.silent.remove(&id);
        match reaction {
            OffsetQueryResult::Applied(offset) => drop(self.offsets.insert(id, offset)),
            OffsetQueryResult::Silent => drop(self.silent.insert(id)),
            OffsetQueryResult::Failed => {}
        }
    }

    /// Ends a round.
    pub fn diagnoses(&mut self, image: &Image, now: Instant) -> Vec<Diagnosis> {
        self.beat(image, now);
        self.read_isrs(now);
        let pattern = Pattern::new(&self.watch, image, now);
        let mut all = pattern.diagnoses();
        for diagnosis in &mut all {
            let mut ends = pattern.of(diagnosis.broker).map(|it| it.follower.end);
            let is_unclear = match diagnosis.illness {
                // A broker that creates many replicas fetches for none until the last one exists.
                Illness::Hung | Illness::Lagging => ends.all(|end| end.is_some_and(|it| it.0 == 0)),
                Illness::Outdated => self.silent.contains(&diagnosis.broker),
                _ => false,
            };
            if is_unclear {
                diagnosis.illness = Illness::Unknown;
            }
        }
        all
    }

    /// The number of waiting records shows the age of a fault here, so that number excuses nothing.
    fn beat(&mut self, image: &Image, now: Instant) {
        let mut offsets = std::mem::take(&mut self.offsets);
        self.newest = offsets.values().copied().max().unwrap_or(self.newest);
        for &id in &self.silent {
            offsets.insert(id, self.watch.applied_offset(id).map_or(-1, |it| it.offset));
        }
        for (id, offset) in offsets {
            if let Some(broker) = image.broker(id) {
                let end = self.newest.min(offset.saturating_add(1));
                self.watch.applied(broker, offset, end, now);
            }
        }
    }

    /// The change that has dropped a follower has tested its disk. A broker reports an offset
    /// before it applies the record, so only a later offset passes.
    fn read_isrs(&mut self, now: Instant) {
        let (times, test) = (self.watch.times, self.newest.saturating_add(2));
        for track in self.watch.sample.tracks.values_mut() {
            let mut unseen = Vec::new();
            for replica in track.replicas.iter_mut().filter(|it| !it.is_in_sync) {
                if let Some(stall) = &mut replica.stall {
                    stall.test.get_or_insert(test);
                }
                if self.silent.contains(&replica.id)
                    && replica.stall.is_none_or(|it| it.dropped_at.is_none())
                {
                    unseen.push(replica.id);
                }
            }
            for id in unseen {
                track.drop_follower(times, id, now);
            }
        }
    }
}
