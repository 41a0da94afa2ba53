//! Diagnoses sick brokers from outside of the active controller: in an observer or a command.
//!
//! Such a process gets neither heartbeats nor AlterPartition requests, and may start long after a
//! fault. So it uses substitutes. A broker's ApiVersions response has its applied metadata offset,
//! which replaces the heartbeat. An ISR that lacks a follower replaces the request that dropped it.

use std::collections::{BTreeMap, BTreeSet};

use super::monitor::BrokerMonitor;
use super::verdict::FollowerStallPattern;
use crate::image::{Broker, Image};
use crate::records::Endpoint;
use crate::types::log_end::{LogAnswer, LogQuery};
use crate::types::{Instant, NodeId, SickBroker, SickReason, Uuid};

/// The result of asking a broker for its applied metadata offset, with an ApiVersions request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQueryResult {
    /// The broker has applied the metadata up to this offset.
    Applied(i64),
    /// The broker's port accepts connections, but the broker does not answer.
    Silent,
    /// The ApiVersions request failed. The cause can lie with this process, so the failure says
    /// nothing about the broker's health.
    Failed,
}

/// Detects sick brokers from an observer or a CLI command, which get no broker heartbeats. It wraps
/// a [`BrokerMonitor`], and only diagnoses: it moves no leaders.
#[derive(Debug)]
pub struct ExternalBrokerMonitor {
    monitor: BrokerMonitor,
    /// The applied metadata offsets that brokers have reported in the current round of queries.
    reported_offsets: BTreeMap<NodeId, i64>,
    /// The brokers that accept connections, but did not answer the last query for their offset.
    silent_brokers: BTreeSet<NodeId>,
    /// The highest applied metadata offset from the last round of queries in which any broker
    /// reported one, or -1. It stands in for the end of the metadata log.
    highest_offset: i64,
    /// When to search the metadata for under-replicated partitions again.
    next_scan_at: Instant,
}

impl ExternalBrokerMonitor {
    /// The `broker.session.timeout.ms` that observers and commands assume: Kafka's default, because
    /// the metadata does not have the controllers' value.
    pub const SESSION_MS: u64 = 9_000;

    #[must_use]
    pub fn new(sample_size: usize) -> Self {
        Self {
            monitor: BrokerMonitor::new(Self::SESSION_MS, sample_size),
            reported_offsets: BTreeMap::new(),
            silent_brokers: BTreeSet::new(),
            highest_offset: -1,
            next_scan_at: Instant(0),
        }
    }

    /// Stops querying the log end offsets of `topic`, because the caller lacks the ACL for it.
    pub fn exclude_topic(&mut self, topic: Uuid) {
        self.monitor.sample.on_topic_denied(topic, Instant(0));
    }

    /// The interval between two rounds of queries to the brokers ([`Self::start_round`]).
    #[must_use]
    pub const fn round_interval_ms(&self) -> u64 {
        self.monitor.thresholds.round_interval_ms
    }

    /// Whether further queries to the brokers could still reveal a sick broker. That is always so
    /// until each broker has been queried twice.
    #[must_use]
    pub fn has_suspicion(&self, image: &Image) -> bool {
        self.monitor.rounds_started < 2 * BrokerMonitor::rounds_to_query_all_brokers(image)
            || self.monitor.has_suspicion()
            || (!self.silent_brokers.is_empty() && self.highest_offset >= 0)
    }

    /// The ids of the in-sync followers that are behind their leader, and have not advanced for a
    /// third of a session timeout. This is an early warning: diagnosing a sick broker takes a whole
    /// session timeout.
    #[must_use]
    pub fn stalled_followers(&self, now: Instant) -> BTreeSet<i32> {
        let thresholds = self.monitor.thresholds;
        let sampled = self.monitor.sample.partitions.values();
        sampled
            .flat_map(|progress| progress.stalls())
            .filter(|(follower, stall)| {
                follower.is_in_sync
                    && !follower.is_unaware_of_leader
                    && stall.is_observed_for(thresholds.short_window_ms, thresholds, now)
            })
            .map(|(follower, _)| follower.id.0)
            .collect()
    }

    /// Returns the next round of log end offset queries, like [`BrokerMonitor::start_round`].
    /// Partitions whose ISR lacks the replica of an active broker are the first to be monitored.
    pub fn start_round<'a>(
        &mut self,
        image: &'a Image,
        now: Instant,
        listener_of: impl Fn(&'a Broker) -> Option<&'a Endpoint>,
    ) -> Vec<LogQuery> {
        let is_active = |id: NodeId| image.broker(id).is_some_and(Broker::is_active);
        self.silent_brokers.retain(|id| is_active(*id));

        if self.next_scan_at <= now {
            self.next_scan_at = now.plus_ms(Self::SESSION_MS);
            for found in image.partitions_not_fully_in_sync() {
                let partition = found.state;
                let lags = |id: &i32| !partition.isr().contains(id) && is_active(NodeId(*id));
                if partition.leader() >= 0 && partition.replicas().iter().any(lags) {
                    let sample = &mut self.monitor.sample;
                    sample.add_lagging_partition(image, found, now.plus_ms(Self::SESSION_MS));
                }
            }
        }

        self.monitor.start_round(image, now, listener_of)
    }

    /// Records a broker's answer to a query of [`Self::start_round`].
    pub fn on_answer(&mut self, image: &Image, answer: &LogAnswer, now: Instant) {
        self.monitor.on_answer(image, answer, now);
    }

    /// Records the result of asking broker `id` for its applied metadata offset.
    pub fn on_offset_result(&mut self, id: NodeId, result: OffsetQueryResult) {
        self.silent_brokers.remove(&id);
        match result {
            OffsetQueryResult::Applied(offset) => {
                self.reported_offsets.insert(id, offset);
            }
            OffsetQueryResult::Silent => {
                self.silent_brokers.insert(id);
            }
            OffsetQueryResult::Failed => {}
        }
    }

    /// Evaluates the brokers' answers to this round of queries, and returns a diagnosis for each
    /// broker that seems sick.
    pub fn finish_round(&mut self, image: &Image, now: Instant) -> Vec<SickBroker> {
        self.record_offsets_as_heartbeats(image, now);
        self.infer_isr_shrink_requests(now);

        let pattern = FollowerStallPattern::new(&self.monitor, image, now);
        let mut diagnoses = pattern.diagnoses();
        for sick_broker in &mut diagnoses {
            let is_unclear = match sick_broker.sick_reason {
                // A broker that creates many replicas fetches for none until the last one exists.
                // So a follower whose log is still empty does not show that its broker is sick.
                SickReason::Hung | SickReason::Lagging => pattern
                    .stalls_of_follower(sick_broker.broker)
                    .all(|stalled| stalled.follower.log_end.is_some_and(|end| end.offset == 0)),
                SickReason::Outdated => self.silent_brokers.contains(&sick_broker.broker),
                _ => false,
            };
            if is_unclear {
                sick_broker.sick_reason = SickReason::Unknown;
            }
        }
        diagnoses
    }

    /// Passes the metadata offsets from the latest ApiVersions responses to the [`BrokerMonitor`],
    /// as if heartbeats had reported them. A broker that did not answer counts as repeating its
    /// last offset.
    fn record_offsets_as_heartbeats(&mut self, image: &Image, now: Instant) {
        let mut offsets = std::mem::take(&mut self.reported_offsets);
        self.highest_offset = offsets
            .values()
            .copied()
            .max()
            .unwrap_or(self.highest_offset);
        for &id in &self.silent_brokers {
            let last = self.monitor.applied_offset(id);
            offsets.insert(id, last.map_or(-1, |applied| applied.offset));
        }

        for (id, offset) in offsets {
            if let Some(broker) = image.broker(id) {
                // Outside of the controller, many unapplied records show that a fault is old, not
                // that a change is large. So we report at most one unapplied record, which gives
                // the broker no extra time.
                let metadata_log_end = self.highest_offset.min(offset.saturating_add(1));
                self.monitor
                    .on_applied_offset(broker, offset, metadata_log_end, now);
            }
        }
    }

    /// Derives from the ISRs what the active controller learns from AlterPartition requests: which
    /// followers were dropped from an ISR, and which metadata offset they must apply to show that
    /// their disks work.
    fn infer_isr_shrink_requests(&mut self, now: Instant) {
        // A follower that applies the record of its removal from the ISR has a working disk. A
        // broker reports an offset before it applies that record, so only a later offset shows
        // this.
        let disk_test_offset = self.highest_offset.saturating_add(2);
        let thresholds = self.monitor.thresholds;

        for progress in self.monitor.sample.partitions.values_mut() {
            let mut silently_dropped = Vec::new();
            for replica in progress
                .replicas
                .iter_mut()
                .filter(|replica| !replica.is_in_sync)
            {
                if let Some(stall) = &mut replica.stall {
                    stall.disk_test_offset.get_or_insert(disk_test_offset);
                }
                if self.silent_brokers.contains(&replica.id)
                    && replica
                        .stall
                        .is_none_or(|stall| stall.drop_requested_at.is_none())
                {
                    silently_dropped.push(replica.id);
                }
            }

            for id in silently_dropped {
                progress.on_isr_removal_requested(thresholds, id, now);
            }
        }
    }
}
