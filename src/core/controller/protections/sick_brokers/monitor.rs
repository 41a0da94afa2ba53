//! Collects evidence on the health of all brokers: from their heartbeats, from their requests to
//! change ISRs, and from queries for their log end offsets.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use super::applied_offset::AppliedOffset;
use super::commit_progress::CommitProgress;
use super::partition_progress::ObservedTimeRange;
use super::sample::MonitoredPartitions;
use super::thresholds::SicknessThresholds;
use crate::controller::configs::min_isr::MinIsrDefaults;
use crate::controller::protections::broker_access::{build_query, queried_partition};
use crate::image::{Broker, FoundPartition, Image, PartitionKey};
use crate::records::Endpoint;
use crate::types::log_end::{LogAnswer, LogQuery, NoLogEnd, Wanted};
use crate::types::{BrokerEpoch, Instant, NodeId};

/// One round of log end offset queries goes to up to this many brokers, or to a third of all
/// brokers if that is more.
const BROKERS_PER_QUERY_ROUND: usize = 100;
/// How long we keep querying a partition's log end offsets after its last observed write.
const MONITORED_AFTER_WRITE_MS: u64 = 300_000;
/// The backoff after a broker has refused our credentials. The broker logs each refusal.
const REFUSED_CREDENTIALS_BACKOFF_MS: u64 = 60_000;

/// How many brokers can count as sick at the same time. More would point to a common cause.
pub(super) fn max_sick_brokers(image: &Image) -> usize {
    (image.brokers().len() / 10).max(1)
}

/// What heartbeats and log queries have shown about one broker's health during one broker epoch.
#[derive(Debug, Default)]
pub(super) struct BrokerObservations {
    epoch: BrokerEpoch,
    pub applied_offset: Option<AppliedOffset>,
    /// When any monitored log of this broker last grew, as a leader or as a follower.
    pub last_append: Option<ObservedTimeRange>,
    /// When a monitored log of this broker last grew as a follower, that is, by fetching.
    pub last_follower_append: Option<ObservedTimeRange>,
    /// When we last saw a follower replicate from this broker.
    pub served_follower_at: Option<Instant>,
    /// When a follower that had fallen behind last ended a time in which this broker served none.
    pub resumed_serving_at: Option<Instant>,
    /// The metadata image from the time at which this broker stopped applying metadata.
    image_when_stuck: Option<Box<Image>>,
    /// The high watermarks of the broker's partitions, tracked while it applies no metadata.
    pub commit_progress: Option<CommitProgress>,
    answered_at: Option<Instant>,
    next_query_at: Instant,
    /// Whether the last query for log end offsets still lacks a successful answer.
    is_query_unanswered: bool,
    /// How many log end offset queries have gone without a successful answer. After each such
    /// query, we try the broker's next listener.
    unanswered_queries: usize,
}

impl BrokerObservations {
    /// Records that a follower has replicated from this broker. `was_behind` says that this
    /// follower had stalled, or was outside of the ISR.
    fn on_follower_served(
        &mut self,
        was_behind: bool,
        thresholds: SicknessThresholds,
        at: Instant,
    ) {
        let is_recent = |served_at| at.since(served_at) < thresholds.long_window_ms;
        if was_behind && !self.served_follower_at.is_some_and(is_recent) {
            self.resumed_serving_at = Some(at);
        }
        self.served_follower_at = Some(at);
    }

    /// Records that a query is sent to the broker, and returns which of `listeners` it goes to.
    fn start_query<'a>(
        &mut self,
        listeners: &[&'a Endpoint],
        thresholds: SicknessThresholds,
        now: Instant,
    ) -> &'a Endpoint {
        let is_retry = std::mem::replace(&mut self.is_query_unanswered, true);
        self.unanswered_queries += usize::from(is_retry);

        // The first listener can be the one for replication, which a firewall may hide from this
        // process too. So the first unanswered query times out early, and the next one tries
        // another listener.
        let timeout_ms = if is_retry || listeners.len() == 1 {
            thresholds.session_ms
        } else {
            2 * thresholds.round_interval_ms
        };
        self.next_query_at = now.plus_ms(timeout_ms);
        listeners[self.unanswered_queries % listeners.len()]
    }

    fn stop_tracking_stuck_broker(&mut self) {
        self.image_when_stuck = None;
        self.commit_progress = None;
    }
}

/// The partitions whose log end offsets or high watermarks one broker is asked for next.
#[derive(Default)]
struct PartitionsToQuery {
    log_ends: Vec<PartitionKey>,
    high_watermarks: Vec<PartitionKey>,
}

/// Collects the metadata offsets and log end offsets from which sick brokers are diagnosed. It does
/// no I/O: the caller sends the queries of [`Self::start_round`], and passes the answers to
/// [`Self::on_answer`].
#[derive(Debug)]
pub struct BrokerMonitor {
    pub(super) thresholds: SicknessThresholds,
    pub(super) sample: MonitoredPartitions,
    brokers: BTreeMap<NodeId, BrokerObservations>,
    pub(super) rounds_started: usize,
    /// Whether a log query may go to any listener with the same security protocol as the default
    /// one. True if `kraftd.broker.client.listener` is not set.
    pub(super) may_use_any_listener: bool,
    /// The `min.insync.replicas` in the brokers' `server.properties`, if it is known.
    pub(super) static_min_isr: Option<usize>,
}

impl BrokerMonitor {
    /// How many partitions have their log end offsets queried by a process that monitors the
    /// brokers continuously.
    pub const SAMPLE_SIZE: usize = 256;

    /// Creates a monitor that queries the log end offsets of about `sample_size` partitions, but of
    /// at least six per leader.
    #[must_use]
    pub fn new(session_ms: u64, sample_size: usize) -> Self {
        Self {
            thresholds: SicknessThresholds::new(session_ms),
            sample: MonitoredPartitions::new(sample_size),
            brokers: BTreeMap::new(),
            rounds_started: 0,
            may_use_any_listener: false,
            static_min_isr: None,
        }
    }

    /// How many rounds of log end offset queries it takes to reach each broker once.
    pub(super) fn rounds_to_query_all_brokers(image: &Image) -> usize {
        image
            .brokers()
            .len()
            .div_ceil(BROKERS_PER_QUERY_ROUND)
            .clamp(1, 3)
    }

    pub(super) fn observations(&self, id: NodeId) -> Option<&BrokerObservations> {
        self.brokers.get(&id)
    }

    pub(super) fn applied_offset(&self, id: NodeId) -> Option<&AppliedOffset> {
        self.observations(id)?.applied_offset.as_ref()
    }

    /// Whether the broker sends heartbeats, and keeps up with the metadata log.
    pub(super) fn is_applying_metadata(&self, id: NodeId, now: Instant) -> bool {
        self.applied_offset(id)
            .is_some_and(|applied| applied.is_keeping_up_with_metadata(self.thresholds, now))
    }

    /// What we know about the health of `broker`. Each new broker epoch starts from scratch.
    fn observations_mut(&mut self, broker: &Broker) -> &mut BrokerObservations {
        let empty = || BrokerObservations {
            epoch: broker.epoch,
            ..BrokerObservations::default()
        };
        let observed = self.brokers.entry(broker.id).or_insert_with(empty);
        if observed.epoch != broker.epoch {
            *observed = empty();
        }
        observed
    }

    /// Records that `broker` is alive and has applied the metadata up to `offset`, while the
    /// metadata log ends at `metadata_log_end`.
    pub fn on_applied_offset(
        &mut self,
        broker: &Broker,
        offset: i64,
        metadata_log_end: i64,
        now: Instant,
    ) {
        let thresholds = self.thresholds;
        match &mut self.observations_mut(broker).applied_offset {
            Some(applied) => applied.on_heartbeat(thresholds, offset, metadata_log_end, now),
            unknown => *unknown = Some(AppliedOffset::new(offset, metadata_log_end, now)),
        }
    }

    /// For a broker that applies no metadata, saves the current metadata image and starts to track
    /// the high watermarks of its partitions, unless that has begun already. A failover of its
    /// leaders needs both.
    pub(super) fn start_tracking_stuck_broker(
        &mut self,
        image: &Image,
        broker: &Broker,
        now: Instant,
    ) {
        let observed = self.observations_mut(broker);
        observed
            .image_when_stuck
            .get_or_insert_with(|| Box::new(image.clone()));
        observed
            .commit_progress
            .get_or_insert_with(|| CommitProgress::new(now));
    }

    /// Discards the metadata image and the high watermarks that
    /// [`Self::start_tracking_stuck_broker`] has kept for `broker`.
    pub(super) fn stop_tracking_stuck_broker(&mut self, broker: &Broker) {
        self.observations_mut(broker).stop_tracking_stuck_broker();
    }

    /// Records that the leader of `found` has asked to change the partition's ISR to `new_isr`.
    pub fn on_isr_requested(
        &mut self,
        image: &Image,
        found: FoundPartition<'_>,
        new_isr: &[i32],
        now: Instant,
    ) {
        let old_isr = found.state.isr();

        // A leader keeps only those followers in the ISR that fetch from it.
        if new_isr.len() > 1
            && let Some(leader) = image.broker(NodeId(found.state.leader()))
        {
            let thresholds = self.thresholds;
            let adds_follower = new_isr.iter().any(|id| !old_isr.contains(id));
            self.observations_mut(leader)
                .on_follower_served(adds_follower, thresholds, now);
        }

        let mut dropped = old_isr.iter().filter(|id| !new_isr.contains(id)).peekable();
        let progress = if dropped.peek().is_some() {
            self.sample.add_lagging_partition(image, found, now)
        } else {
            self.sample.partitions.get_mut(&found.key())
        };
        let Some(progress) = progress else {
            return;
        };

        for id in dropped.map(|id| NodeId(*id)) {
            progress.on_isr_removal_requested(self.thresholds, id, now);

            // A broker that applies no metadata cannot follow a leader that was elected since. Its
            // stall behind that leader says nothing about its disk.
            if let Some(observed) = self.brokers.get(&id)
                && let Some(old_image) = &observed.image_when_stuck
                && let Some(replica) = progress.replica_mut(id)
            {
                let known = old_image.partition(found.topic.id(), found.index);
                replica.is_unaware_of_leader |= known
                    .is_none_or(|known| known.state.leader_epoch() != found.state.leader_epoch());
            }
        }

        // A follower that the leader keeps in `new_isr` no longer counts as stalled because of an
        // earlier request to drop it.
        for replica in &mut progress.replicas {
            if new_isr.contains(&replica.id.0) {
                replica
                    .stall
                    .take_if(|stall| stall.drop_requested_at.is_some());
            }
        }
    }

    /// Records that the metadata record at `offset` changes the partition. Each stalled follower
    /// can show that its disk works by applying that record, unless it has such an offset to reach
    /// already.
    pub(super) fn on_partition_changed(&mut self, key: PartitionKey, offset: i64) {
        let Some(progress) = self.sample.partitions.get_mut(&key) else {
            return;
        };
        for stall in progress
            .replicas
            .iter_mut()
            .flat_map(|replica| &mut replica.stall)
        {
            stall.disk_test_offset.get_or_insert(offset);
        }
    }

    /// Whether a follower's log end offset or a broker's metadata offset has stood still between
    /// two observations, so that further queries could reveal a sick broker.
    #[must_use]
    pub fn has_suspicion(&self) -> bool {
        let mut stalls = self
            .sample
            .partitions
            .values()
            .flat_map(|progress| progress.stalls());
        let mut offsets = self
            .brokers
            .values()
            .filter_map(|observed| observed.applied_offset);
        stalls.any(|(_, stall)| stall.was_observed_again())
            || offsets.any(|applied| applied.stuck_ms() > 0)
    }

    /// Starts a round of log end offset queries: updates the set of monitored partitions, and
    /// returns the queries to send. A broker for which `listener_of` returns `None` gets no query.
    pub fn start_round<'a>(
        &mut self,
        image: &'a Image,
        now: Instant,
        listener_of: impl Fn(&'a Broker) -> Option<&'a Endpoint>,
    ) -> Vec<LogQuery> {
        let thresholds = self.thresholds;
        self.forget_departed_brokers(image, now);
        self.sample
            .update_and_evict_partitions(image, thresholds, now);
        let mut queries = self.start_high_watermark_queries(image, now, &listener_of);

        // In a large cluster, each round of queries goes to only a part of the brokers.
        let rounds_to_query_all_brokers = Self::rounds_to_query_all_brokers(image);
        let cycle_ms = rounds_to_query_all_brokers as u64 * thresholds.round_interval_ms;
        self.rounds_started += 1;
        let is_due = |id| {
            self.observations(id)
                .is_none_or(|observed| observed.next_query_at <= now)
        };
        let targets: Vec<_> = image
            .brokers()
            .values()
            .skip(self.rounds_started % rounds_to_query_all_brokers)
            .step_by(rounds_to_query_all_brokers)
            .filter(|broker| broker.is_active() && is_due(broker.id))
            .filter_map(|broker| Some((broker, listener_of(broker)?)))
            .collect();
        let target_ids = || targets.iter().map(|(broker, _)| broker.id);

        self.sample
            .add_partitions_up_to_limit(image, target_ids(), now, now.plus_ms(3 * cycle_ms));
        let silent = self.silent_brokers(image, now, cycle_ms + thresholds.round_interval_ms);
        let plans = self.partitions_to_query(target_ids(), &silent);

        // Both `targets` and `plans` are in the order of the broker ids.
        for ((broker, usual_listener), plan) in targets.into_iter().zip(plans.into_values()) {
            if plan.log_ends.is_empty() {
                continue;
            }

            let listeners = self.usable_listeners(broker, usual_listener);
            let listener = self
                .observations_mut(broker)
                .start_query(&listeners, thresholds, now);
            for (wanted, keys) in [
                (Wanted::Ends(now), plan.log_ends),
                (Wanted::Watermarks(now), plan.high_watermarks),
            ] {
                let partitions = keys
                    .iter()
                    .filter_map(|key| image.partition(key.topic_id, key.index))
                    .map(|found| queried_partition(found, []))
                    .collect();
                queries.extend(build_query(broker, listener, wanted, partitions));
            }
        }
        queries
    }

    /// For each of `brokers`, the monitored partitions to ask it about. `silent` are the brokers
    /// that have not answered a log query recently.
    fn partitions_to_query(
        &self,
        brokers: impl Iterator<Item = NodeId>,
        silent: &BTreeSet<NodeId>,
    ) -> BTreeMap<NodeId, PartitionsToQuery> {
        let mut plans = BTreeMap::from_iter(brokers.map(|id| (id, PartitionsToQuery::default())));
        for (key, progress) in &self.sample.partitions {
            if self.sample.is_topic_denied(key.topic_id) {
                continue;
            }

            for replica in &progress.replicas {
                if let Some(plan) = plans.get_mut(&replica.id) {
                    plan.log_ends.push(*key);
                }
            }

            // Writes to a hung disk can occupy all request threads of a follower, so that it cannot
            // answer. The leader's high watermark then shows where the follower's log ends.
            let has_silent_follower = progress
                .followers()
                .any(|follower| follower.is_in_sync && silent.contains(&follower.id));
            if has_silent_follower && let Some(plan) = plans.get_mut(&progress.leader) {
                plan.high_watermarks.push(*key);
            }
        }
        plans
    }

    /// Starts the queries for the high watermarks of the brokers that apply no metadata.
    fn start_high_watermark_queries<'a>(
        &mut self,
        image: &'a Image,
        now: Instant,
        listener_of: impl Fn(&'a Broker) -> Option<&'a Endpoint>,
    ) -> Vec<LogQuery> {
        let stuck: Vec<_> = self
            .brokers
            .iter_mut()
            .filter_map(|(id, observed)| Some((*id, observed.commit_progress.as_mut()?)))
            .collect();

        // A common cause can stop the metadata of many brokers. The controller then moves no
        // leaders, and so needs no high watermarks.
        if stuck.len() > 2 * max_sick_brokers(image) {
            return Vec::new();
        }

        let mut queries = Vec::new();
        for (id, commits) in stuck {
            if let Some(broker) = image.broker(id)
                && let Some(listener) = listener_of(broker)
            {
                queries.extend(commits.start_query(image, broker, listener, self.thresholds, now));
            }
        }
        queries
    }

    /// Forgets the brokers whose registrations have ended. Also stops tracking the high watermarks
    /// of a broker that has sent no heartbeat for a session timeout.
    fn forget_departed_brokers(&mut self, image: &Image, now: Instant) {
        let session_ms = self.thresholds.session_ms;
        self.brokers.retain(|id, observed| {
            let has_expired = observed
                .applied_offset
                .is_none_or(|applied| now.since(applied.last_heartbeat_at) > session_ms);
            if has_expired {
                observed.stop_tracking_stuck_broker();
            }
            image
                .broker(*id)
                .is_some_and(|broker| broker.epoch == observed.epoch)
        });
    }

    /// The listeners of `broker` that a query may go to, with the `usual` one first.
    fn usable_listeners<'a>(&self, broker: &'a Broker, usual: &'a Endpoint) -> Vec<&'a Endpoint> {
        let alternatives = broker.endpoints.iter().filter(|endpoint| {
            self.may_use_any_listener
                && endpoint.security_protocol == usual.security_protocol
                && endpoint.name != usual.name
        });
        [usual].into_iter().chain(alternatives).collect()
    }

    /// The brokers that have answered no query for log end offsets in the last `duration_ms`.
    fn silent_brokers(&self, image: &Image, now: Instant, duration_ms: u64) -> BTreeSet<NodeId> {
        let ids = image.brokers().keys().copied();
        ids.filter(|id| self.is_silent(*id, now, duration_ms))
            .collect()
    }

    fn is_silent(&self, id: NodeId, now: Instant, duration_ms: u64) -> bool {
        self.observations(id)
            .and_then(|observed| observed.answered_at)
            .is_none_or(|answered_at| now.since(answered_at) >= duration_ms)
    }

    /// Records a broker's answer to a query of [`Self::start_round`]. The answer is ignored where
    /// the broker epoch or a partition's leader epoch has changed since the query.
    pub fn on_answer(&mut self, image: &Image, answer: &LogAnswer, now: Instant) {
        let query = &answer.query;
        let round_interval_ms = self.thresholds.round_interval_ms;
        let Some(broker) = image
            .broker(query.broker)
            .filter(|broker| broker.epoch == query.epoch)
        else {
            return;
        };
        let (Wanted::Ends(sent_at) | Wanted::Watermarks(sent_at)) = query.wanted else {
            return;
        };
        let has_log_ends = query.wanted == Wanted::Ends(sent_at);

        let observed = self.observations_mut(broker);
        if has_log_ends {
            match &answer.ends {
                Ok(_) => {
                    observed.answered_at = Some(now);
                    observed.next_query_at = now;
                    observed.is_query_unanswered = false;
                }
                Err(failure) if failure.is_refusal() => {
                    observed.next_query_at = now.plus_ms(REFUSED_CREDENTIALS_BACKOFF_MS);
                }
                Err(_) => observed.next_query_at = now.plus_ms(round_interval_ms),
            }
        } else if let Some(commits) = &mut observed.commit_progress {
            commits.on_answer(answer, now);
        }

        let read = ObservedTimeRange {
            after: sent_at,
            by: now,
        };
        let static_min_isr = self.static_min_isr;
        let min_isr_defaults = LazyCell::new(|| MinIsrDefaults::new(image, static_min_isr));
        let has_min_isr = |found: FoundPartition<'_>| {
            let min_isr = min_isr_defaults.with_config(found.topic.config());
            found.state.isr().len() >= min_isr.required_isr_size(found.state)
        };

        for (partition, result) in query.partitions.iter().zip(answer.ends.iter().flatten()) {
            let key = PartitionKey::new(partition.topic_id, partition.index);
            let Some(progress) = self.sample.partitions.get_mut(&key) else {
                continue;
            };
            if progress.leader_epoch != partition.leader_epoch {
                continue;
            }

            match result {
                Ok(log) if has_log_ends => self.record_log_end(key, broker.id, log.end, read),
                // The high watermark stands in for the answer of a silent follower. But below
                // `min.insync.replicas`, a leader holds it still however far its followers are.
                Ok(log) => {
                    if let Some(follower) = progress.follower_at_high_watermark(log.end, read)
                        && self.is_silent(follower, now, round_interval_ms)
                        && image.find(key).is_some_and(has_min_isr)
                    {
                        self.record_log_end(key, follower, log.end, read);
                    }
                }
                Err(NoLogEnd::Denied) => self.sample.on_topic_denied(key.topic_id, now),
                Err(NoLogEnd::Throttled) => {}
                Err(NoLogEnd::Unavailable) => {
                    if let Some(replica) = progress.replica_mut(broker.id) {
                        replica.is_unaware_of_leader |= has_log_ends;
                    }
                }
            }
        }
    }

    /// Records the log end offset of the replica on broker `id`. If the log has grown, that shows
    /// that this broker can write, and for a follower also that its leader serves fetches.
    fn record_log_end(
        &mut self,
        key: PartitionKey,
        id: NodeId,
        offset: i64,
        read: ObservedTimeRange,
    ) {
        let Some(progress) = self.sample.partitions.get_mut(&key) else {
            return;
        };
        let was_behind = progress.replica_mut(id).is_some_and(|replica| {
            !replica.is_in_sync
                || replica
                    .stall
                    .is_some_and(|stall| stall.was_observed_again())
        });
        let Some(append) = progress.record_log_end(id, offset, read) else {
            return;
        };
        progress.monitored_until = read.by.plus_ms(MONITORED_AFTER_WRITE_MS);

        let is_follower = id != progress.leader;
        if let Some(writer) = self.brokers.get_mut(&id) {
            writer.last_append = writer.last_append.max(Some(append));
            if is_follower {
                writer.last_follower_append = writer.last_follower_append.max(Some(append));
            }
        }
        if is_follower && let Some(leader) = self.brokers.get_mut(&progress.leader) {
            leader.on_follower_served(was_behind, self.thresholds, append.by);
        }
    }
}
