//! Runs the detection of sick brokers on the active controller, and acts on its diagnoses.
//!
//! A wrong action is worse than none, so an action needs more evidence than a report. The list of
//! quarantined brokers is a dynamic config in the metadata, so the next active controller keeps
//! them from leading too.

use std::collections::{BTreeMap, BTreeSet};

use super::backoff::{probation_backoff_ms, replica_lag_max_ms};
use super::fault_isolation::{UnreachableLeaderCheck, plan_follower_disk_tests};
use super::monitor::{BrokerMonitor, max_sick_brokers};
use super::moves::FailoverPlanner;
use super::quarantine::{Quarantine, ReleaseDecision};
use super::verdict::FollowerStallPattern;
use crate::controller::configs::own;
use crate::controller::protections::broker_access::BrokerLogQueries;
use crate::controller::protections::{HeldBrokers, ProtectionPolicy, SickBrokerAction};
use crate::controller::{Settings, View};
use crate::image::{Broker, FoundPartition, Image, PartitionKey};
use crate::keys::{BROKER_CLIENT_LISTENER, SICK_BROKERS};
use crate::records::{Record, VersionedRecord};
use crate::types::format::list;
use crate::types::log_end::{LogAnswer, LogQuery};
use crate::types::{Instant, NodeId, PartitionId, SickBroker, SickReason};

/// Whether a heartbeat may unfence its broker, provided that Kafka's usual conditions hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum UnfenceDecision {
    Allow,
    /// The broker is listed in `kraftd.sick.brokers`, and has yet to apply the metadata that
    /// existed when its quarantine began.
    KeepFenced,
}

/// Whether a leader's AlterPartition request may change the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum IsrDecision {
    Allow,
    /// The leader must keep its ISR. It repeats the request at its next check of the ISR.
    RefuseForNow,
}

/// The result of one periodic step of the [`SickBrokerProtection`].
pub(in crate::controller) struct SickBrokerStep {
    pub records: Vec<VersionedRecord>,
    /// Whether a broker has left `kraftd.sick.brokers`, so that it may get its leaders back.
    pub has_released_broker: bool,
}

/// What the controller remembers of a broker that has left `kraftd.sick.brokers`, in case it falls
/// sick again.
#[derive(Debug)]
struct PastQuarantine {
    /// The failure count that sets the readmission backoff if this broker is quarantined again.
    failures: u32,
    expires_at: Instant,
}

/// The active controller's detection of sick brokers, and the failover of their partitions.
#[derive(Debug)]
pub(crate) struct SickBrokerProtection {
    monitor: BrokerMonitor,
    outgoing_queries: Vec<LogQuery>,
    diagnoses: Vec<SickBroker>,
    next_health_check_at: Instant,
    /// False while no partition or broker needs monitoring, so that the controller schedules no
    /// periodic health checks of the brokers.
    needs_health_checks: bool,
    quarantines: BTreeMap<NodeId, Quarantine>,
    past_quarantines: BTreeMap<NodeId, PastQuarantine>,
    unreachable_leader_check: UnreachableLeaderCheck,
    /// For each leader, since when we have refused its requests to drop all followers of an ISR.
    isr_shrink_refused_since: BTreeMap<NodeId, Instant>,
}

impl SickBrokerProtection {
    pub(in crate::controller) fn new(settings: &Settings, image: &Image) -> Self {
        let mut monitor =
            BrokerMonitor::new(settings.session_timeout_ms, BrokerMonitor::SAMPLE_SIZE);
        monitor.may_use_any_listener =
            !settings.static_configs.contains_key(BROKER_CLIENT_LISTENER);
        monitor.static_min_isr = settings.min_isr();

        Self {
            monitor,
            outgoing_queries: Vec::new(),
            diagnoses: Vec::new(),
            next_health_check_at: Instant(0),
            needs_health_checks: ProtectionPolicy::sick_brokers(image).is_set(),
            quarantines: BTreeMap::new(),
            past_quarantines: BTreeMap::new(),
            unreachable_leader_check: UnreachableLeaderCheck::default(),
            isr_shrink_refused_since: BTreeMap::new(),
        }
    }

    /// Takes the queries to send to the brokers. Each answer goes to [`Self::on_answer`].
    pub(crate) fn take_queries(&mut self) -> Vec<LogQuery> {
        std::mem::take(&mut self.outgoing_queries)
    }

    pub(crate) fn on_answer(&mut self, view: &View<'_>, answer: &LogAnswer) {
        self.monitor.on_answer(view.image, answer, view.now.instant);
    }

    /// The latest diagnoses of sick brokers, including the hung brokers that we keep fenced.
    #[must_use]
    pub(crate) fn diagnoses(&self) -> &[SickBroker] {
        &self.diagnoses
    }

    /// The latest diagnoses of sick brokers, or none if `kraftd.sick.broker.action` is `off` by
    /// now.
    pub(in crate::controller) fn diagnoses_if_enabled(&self, view: &View<'_>) -> &[SickBroker] {
        if self.diagnoses.is_empty()
            || ProtectionPolicy::of(view).sick_action() == SickBrokerAction::Off
        {
            &[]
        } else {
            &self.diagnoses
        }
    }

    /// When [`Self::step`] must run next.
    pub(in crate::controller) fn due(&self) -> Instant {
        if !self.needs_health_checks {
            Instant::NEVER
        } else if self.quarantines.values().any(Quarantine::is_evacuating) {
            Instant(0)
        } else {
            self.next_health_check_at
        }
    }

    /// Records the applied metadata `offset` from a heartbeat of `broker`, and decides whether that
    /// heartbeat may unfence the broker.
    pub(in crate::controller) fn decide_unfencing(
        &mut self,
        view: &View<'_>,
        access: &BrokerLogQueries,
        broker: &Broker,
        offset: i64,
    ) -> UnfenceDecision {
        let id = broker.id;
        let now = view.now.instant;
        // Most heartbeats need no lookup of this config.
        let action = || ProtectionPolicy::of(view).sick_action();

        let previous = self.monitor.applied_offset(id);
        let has_advanced = previous.is_some_and(|previous| previous.offset != offset);
        self.monitor
            .on_applied_offset(broker, offset, view.last_offset_of(&[]).0, now);

        let is_stuck = self
            .monitor
            .applied_offset(id)
            .is_some_and(|applied| applied.stuck_ms() > 0);
        if is_stuck && action() == SickBrokerAction::Failover && broker.is_active() {
            self.monitor
                .start_tracking_stuck_broker(view.image, broker, now);
        } else {
            self.monitor.stop_tracking_stuck_broker(broker);
        }

        let quarantined = ProtectionPolicy::sick_brokers(view.image);
        let has_evidence = || is_stuck || access.verified_listener(view, broker).is_some();
        self.needs_health_checks = self.needs_health_checks
            || quarantined.is_set()
            || (has_evidence() && action() != SickBrokerAction::Off);
        if !quarantined.contains(id.0) || action() != SickBrokerAction::Failover {
            return UnfenceDecision::Allow;
        }

        // A hung broker keeps sending heartbeats, and Kafka's rules alone would unfence it.
        let quarantine = self
            .quarantines
            .entry(id)
            .or_insert_with(|| Quarantine::new(view, 0));
        if has_advanced {
            quarantine.on_metadata_applied();
        }
        if offset >= quarantine.required_offset {
            UnfenceDecision::Allow
        } else {
            UnfenceDecision::KeepFenced
        }
    }

    /// Decides whether to grant a leader's AlterPartition request for `new_isr`, and records which
    /// followers it drops. With `failover`, a request to drop all followers can be refused for up
    /// to one session timeout.
    pub(in crate::controller) fn decide_isr_change(
        &mut self,
        view: &View<'_>,
        found: FoundPartition<'_>,
        new_isr: &[i32],
        min_isr: usize,
    ) -> IsrDecision {
        let old_isr = found.state.isr();
        let leader = NodeId(found.state.leader());
        let now = view.now.instant;
        let action = ProtectionPolicy::of(view).sick_action();

        if action != SickBrokerAction::Off {
            self.monitor
                .on_isr_requested(view.image, found, new_isr, now);
            self.needs_health_checks |= new_isr.len() < old_isr.len();
        }

        let drops_all_followers = new_isr.len() <= 1 && old_isr.len() != 1;
        if !drops_all_followers || action != SickBrokerAction::Failover {
            return IsrDecision::Allow;
        }

        // A quarantined broker that loses all followers of any partition has failed its probation
        // as a leader.
        let is_quarantined = self.quarantines.contains_key(&leader);
        if let Some(quarantine) = self.quarantines.get_mut(&leader) {
            quarantine.fail_probation(view);
        }

        // The followers may really be at fault if an ISR member applies no metadata. And with
        // `min.insync.replicas=1`, the leader can go on taking writes alone.
        let do_all_apply_metadata = old_isr
            .iter()
            .all(|id| self.monitor.is_applying_metadata(NodeId(*id), now));
        if !do_all_apply_metadata || (min_isr < 2 && !is_quarantined) {
            return IsrDecision::Allow;
        }

        // The leader may be unreachable. Without its followers it could take no writes, and no ISR
        // member could replace it. So the ISR stays until we know whether the leader is sick.
        let refused_since = *self.isr_shrink_refused_since.entry(leader).or_insert(now);
        if now.since(refused_since) > self.monitor.thresholds.session_ms {
            IsrDecision::Allow
        } else {
            IsrDecision::RefuseForNow
        }
    }

    /// Notes the metadata offsets of the partition changes among `records`, which are the next to
    /// be written. A stalled follower that applies such a change shows that its disk works.
    pub(in crate::controller) fn on_records_decided(
        &mut self,
        view: &View<'_>,
        records: &[VersionedRecord],
    ) {
        for (written, offset) in records.iter().zip(view.next_offset.0..) {
            if let Record::PartitionChange(change) = &written.record {
                let key = PartitionKey::new(change.topic_id, PartitionId(change.partition_id));
                self.monitor.on_partition_changed(key, offset);
            }
        }
    }

    /// Moves the next batch of partitions away from a quarantined broker. If none is due, checks
    /// the brokers' health: queries their logs, diagnoses them, and with `failover` acts on the
    /// diagnoses.
    pub(in crate::controller) fn step(
        &mut self,
        view: &View<'_>,
        access: &BrokerLogQueries,
    ) -> SickBrokerStep {
        let action = ProtectionPolicy::of(view).sick_action();
        let listed: BTreeSet<_> = ProtectionPolicy::sick_brokers(view.image)
            .ids()
            .map(NodeId)
            .collect();

        // `kraftd.sick.brokers` in the metadata is authoritative: an earlier controller or the
        // operator may have changed it.
        let can_be_quarantined =
            |id: &NodeId| action == SickBrokerAction::Failover && view.image.broker(*id).is_some();
        let count_before = self.quarantines.len();
        self.quarantines
            .retain(|id, _| listed.contains(id) && can_be_quarantined(id));
        let has_dropped_quarantine = self.quarantines.len() < count_before;
        for id in listed.iter().filter(|id| can_be_quarantined(id)) {
            self.quarantines
                .entry(*id)
                .or_insert_with(|| Quarantine::new(view, 0));
        }

        let evacuating = self
            .quarantines
            .iter_mut()
            .find(|(_, quarantine)| quarantine.is_evacuating());
        if let Some((id, quarantine)) = evacuating
            && let Some(broker) = view.image.broker(*id)
        {
            let planner = FailoverPlanner::new(view, &self.monitor);
            return SickBrokerStep {
                records: quarantine.continue_evacuation(&planner, broker),
                has_released_broker: has_dropped_quarantine,
            };
        }

        self.start_log_query_round(view, access, action);
        self.update_diagnoses(view, action);
        let mut records = Vec::new();
        if action == SickBrokerAction::Failover {
            records = self.act_on_diagnoses(view);
            self.on_records_decided(view, &records);
        }

        if !self.quarantines.keys().eq(&listed) {
            let ids = Vec::from_iter(self.quarantines.keys().map(NodeId::to_string));
            let value = (!ids.is_empty()).then(|| ids.join(","));
            records.extend(own::records_for_default(view.image, SICK_BROKERS, value));
        }

        let is_sampling =
            action != SickBrokerAction::Off && !self.monitor.sample.partitions.is_empty();
        self.needs_health_checks =
            is_sampling || !self.quarantines.is_empty() || !self.diagnoses.is_empty();
        SickBrokerStep {
            records,
            has_released_broker: has_dropped_quarantine
                || listed.iter().any(|id| !self.quarantines.contains_key(id)),
        }
    }

    /// Queues one round of log end offset queries to the brokers, schedules the next round, and
    /// forgets old quarantines, and since when a leader has not been allowed to shrink its ISRs.
    fn start_log_query_round(
        &mut self,
        view: &View<'_>,
        access: &BrokerLogQueries,
        action: SickBrokerAction,
    ) {
        let now = view.now.instant;
        let thresholds = self.monitor.thresholds;
        self.next_health_check_at = now.plus_ms(thresholds.round_interval_ms);

        self.isr_shrink_refused_since.retain(|_, since| {
            now.since(*since) < thresholds.session_ms + replica_lag_max_ms(view)
        });
        self.past_quarantines
            .retain(|_, past| past.expires_at > now);

        let queries = self.monitor.start_round(view.image, now, |broker| {
            if action == SickBrokerAction::Off {
                return None;
            }
            access.verified_listener(view, broker)
        });
        self.outgoing_queries.extend(queries);
    }

    /// Diagnoses the brokers anew from their follower stalls and heartbeats, and logs each new
    /// diagnosis.
    fn update_diagnoses(&mut self, view: &View<'_>, action: SickBrokerAction) {
        let now = view.now.instant;
        let pattern = FollowerStallPattern::new(&self.monitor, view.image, now);
        let mut diagnoses = pattern.diagnoses();
        if action == SickBrokerAction::Off {
            diagnoses.clear();
        }

        // A held broker applies no metadata and misses new leaders, although nothing ails it.
        diagnoses.retain(|sick_broker| !HeldBrokers::of(view).contains(sick_broker.broker.0));

        // `FollowerStallPattern` diagnoses only active brokers, so add the hung brokers that we
        // keep fenced.
        for (&broker, quarantine) in &self.quarantines {
            if self.is_fenced_and_still_hung(view, broker, quarantine) {
                diagnoses.push(SickBroker {
                    broker,
                    sick_reason: SickReason::Hung,
                    peers: Vec::new(),
                });
            }
        }

        for new in &diagnoses {
            let is_same =
                |old: &SickBroker| old.broker == new.broker && old.sick_reason == new.sick_reason;
            if !self.diagnoses.iter().any(is_same) {
                let id = new.broker;
                let sick_reason = new.sick_reason.name();
                let peers = list(&new.peers);
                tracing::warn!(
                    "Broker {id} is diagnosed as {sick_reason}; replication is stalled with \
                     brokers [{peers}]"
                );
            }
        }

        self.unreachable_leader_check
            .record_followers_stalled_on_many_leaders(
                pattern.followers_stalled_on_many_leaders(),
                &diagnoses,
                self.monitor.thresholds.long_window_ms,
                now,
            );
        self.diagnoses = diagnoses;
    }

    /// Whether a quarantined broker is fenced, and its heartbeats still show a stuck metadata
    /// offset. A restarted broker that has yet to apply its own registration does not count.
    fn is_fenced_and_still_hung(
        &self,
        view: &View<'_>,
        id: NodeId,
        quarantine: &Quarantine,
    ) -> bool {
        let thresholds = self.monitor.thresholds;
        let Some(applied) = self.monitor.applied_offset(id) else {
            return false;
        };

        applied.has_recent_heartbeat(thresholds, view.now.instant)
            && applied.stuck_ms() >= thresholds.long_window_ms
            && applied.offset < quarantine.required_offset
            && view
                .image
                .registered_at(id)
                .is_some_and(|registered| registered.0 <= applied.offset)
            && view.image.broker(id).is_some_and(|broker| broker.fenced)
    }

    /// Quarantines hung and unreachable brokers, removes lagging ones from ISRs, starts tests of
    /// followers' disks and network links, and releases recovered brokers. Leaders move in the
    /// controller steps that follow.
    fn act_on_diagnoses(&mut self, view: &View<'_>) -> Vec<VersionedRecord> {
        self.unreachable_leader_check
            .drop_obsolete_fetch_tests(&self.diagnoses);

        // Only one action writes records in each call, so that no partition gets two changes that
        // start from the same state.
        let mut records = Vec::new();
        for sick_broker in self.diagnoses.clone() {
            let Some(broker) = view.image.broker(sick_broker.broker) else {
                continue;
            };
            if !broker.is_active()
                || !records.is_empty()
                || !self.is_within_sick_broker_limit(view, broker.id)
            {
                continue;
            }

            match sick_broker.sick_reason {
                SickReason::Hung => self.start_quarantine(view, broker, SickReason::Hung),
                SickReason::Unreachable => {
                    let is_confirmed = self.unreachable_leader_check.confirm_leader_unreachable(
                        view,
                        &self.monitor,
                        sick_broker.broker,
                        &mut records,
                    );
                    if is_confirmed {
                        self.start_quarantine(view, broker, SickReason::Unreachable);
                    }
                }
                SickReason::Lagging => records = self.remove_lagging_follower(view, broker.id),
                SickReason::Outdated | SickReason::Unknown => {}
            }
        }

        let planner = FailoverPlanner::new(view, &self.monitor);
        if records.is_empty() {
            records = plan_follower_disk_tests(&planner);
        }

        let mut released = Vec::new();
        for (&id, quarantine) in &mut self.quarantines {
            let Some(broker) = view.image.broker(id) else {
                continue;
            };
            if quarantine.advance_quarantine_and_decide_release(&planner, broker, &mut records)
                == ReleaseDecision::Release
            {
                tracing::info!("Broker {id} is no longer considered sick");

                // If the broker falls sick again within twice the longest readmission backoff, that
                // counts as one more failure.
                let past = PastQuarantine {
                    failures: quarantine.failures.saturating_add(1),
                    expires_at: view
                        .now
                        .instant
                        .plus_ms(2 * probation_backoff_ms(view, u32::MAX)),
                };
                self.past_quarantines.insert(id, past);
                released.push(id);
            }
        }
        for id in released {
            self.quarantines.remove(&id);
        }
        records
    }

    /// Whether few enough other brokers are unhealthy for us to act against `suspect`. That counts
    /// the running brokers in quarantine, and the active ones with a recent late heartbeat or stuck
    /// metadata offset.
    fn is_within_sick_broker_limit(&self, view: &View<'_>, suspect: NodeId) -> bool {
        let now = view.now.instant;
        let thresholds = self.monitor.thresholds;
        let is_in_trouble = |broker: &Broker| {
            let applied = self.monitor.applied_offset(broker.id);
            let is_running =
                applied.is_some_and(|applied| applied.has_recent_heartbeat(thresholds, now));
            let is_steady = applied
                .is_some_and(|applied| applied.has_applied_metadata_steadily(thresholds, now, now));
            (is_running && self.quarantines.contains_key(&broker.id))
                || (broker.is_active() && !is_steady)
        };

        let brokers = view.image.brokers().values();
        let in_trouble = brokers.filter(|broker| broker.id != suspect && is_in_trouble(broker));
        in_trouble.count() < max_sick_brokers(view.image)
    }

    /// Puts `broker` in quarantine, or restarts its quarantine, which begins to move its leaders.
    fn start_quarantine(&mut self, view: &View<'_>, broker: &Broker, sick_reason: SickReason) {
        let id = broker.id;
        let quarantine = self.quarantines.entry(id).or_insert_with(|| {
            tracing::warn!(
                "Broker {id} is {}; moving leadership away from it",
                sick_reason.name()
            );
            let past = self.past_quarantines.remove(&id);
            Quarantine::new(view, past.map_or(0, |past| past.failures))
        });
        quarantine.on_verdict(view, broker, sick_reason);
    }

    /// Returns the records that remove broker `id` from the ISRs in which it lags, where the ISR
    /// can spare a follower. Each removal is remembered like a leader's request to drop that
    /// follower.
    fn remove_lagging_follower(&mut self, view: &View<'_>, id: NodeId) -> Vec<VersionedRecord> {
        let now = view.now.instant;
        let pattern = FollowerStallPattern::new(&self.monitor, view.image, now);
        let planner = FailoverPlanner::new(view, &self.monitor);

        let (keys, records): (Vec<_>, Vec<_>) = pattern
            .stalls_of_follower(id)
            .filter(|stalled| pattern.is_lagging(stalled))
            .filter_map(|stalled| view.image.find(stalled.key))
            .filter(|found| planner.has_spare_follower(*found))
            .filter_map(|found| Some((found.key(), planner.plan_isr_shrink(found, id)?)))
            .take(view.settings.changes_per_step)
            .unzip();
        if !keys.is_empty() {
            tracing::warn!(
                "Broker {id} is lagging; removing it from {} ISRs",
                keys.len()
            );
        }

        let thresholds = self.monitor.thresholds;
        for key in keys {
            if let Some(progress) = self.monitor.sample.partitions.get_mut(&key) {
                progress.on_isr_removal_requested(thresholds, id, now);
            }
        }
        records
    }
}
