//! Delays a broker's controlled shutdown while waiting for another replica can prevent an outage.
//!
//! The heartbeat response tells a delayed broker not to shut down, and nothing is written. Granting
//! a shutdown writes the record of the controlled shutdown, so all later decisions count it: those
//! before its commit, and those of the next controller. That controller counts on no broker before
//! its first heartbeat, and restarts the time limit.
//!
//! For each delayed broker, we remember one partition that blocks its shutdown. Heartbeats check
//! only that partition for as long as it blocks, so a delayed broker costs no scans.

use std::collections::{BTreeMap, BTreeSet};

use super::ProtectionPolicy;
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::configs::min_isr::MinIsrDefaults;
use crate::controller::configs::unclean::UncleanElections;
use crate::controller::partitions::rules::ElectionRules;
use crate::controller::partitions::stop::{StopForecast, StopOutcome};
use crate::image::{Broker, FoundPartition, Image, PartitionKey, ScanPosition};
use crate::keys::SHUTDOWN_GUARD;
use crate::types::format::{duration, list};
use crate::types::{BrokerEpoch, Instant, NodeId, SickBroker};

/// Whether a broker may begin the controlled shutdown that it has requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::controller) enum ShutdownDecision {
    Proceed,
    /// The broker stays active, and asks again with its next heartbeat.
    Wait,
}

/// A partition that a broker's shutdown would harm, unless other replicas rejoin its ISR first.
#[derive(Clone, Debug)]
struct ShutdownBlockingPartition {
    key: PartitionKey,
    /// The position of the partition in the scan of the broker's ISRs. The search for the next
    /// partition that blocks the shutdown starts there.
    position: ScanPosition,
    awaited_brokers: Vec<i32>,
    /// The partition's name and what would happen to it, as a clause for log messages.
    harm: String,
    /// The full explanation of the delay, for the log and for `kraftd status`.
    message: String,
}

#[derive(Clone, Debug)]
struct DelayedShutdown {
    broker_epoch: BrokerEpoch,
    since: Instant,
    blocker: ShutdownBlockingPartition,
}

impl DelayedShutdown {
    /// Whether broker `id` is still active in the broker epoch in which its shutdown was delayed.
    fn is_current(&self, image: &Image, id: NodeId) -> bool {
        image
            .broker(id)
            .is_some_and(|broker| broker.epoch == self.broker_epoch && broker.is_active())
    }
}

/// Tracks the brokers whose controlled shutdowns the controller is delaying.
#[derive(Debug, Default)]
pub(in crate::controller) struct ShutdownGuard {
    delayed: BTreeMap<NodeId, DelayedShutdown>,
}

impl ShutdownGuard {
    /// The brokers whose shutdown is delayed, each with a message that says what it waits for.
    pub(super) fn delayed_brokers<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (NodeId, String)> + 'a {
        self.delayed
            .iter()
            .filter(|(id, delay)| delay.is_current(image, **id))
            .map(|(id, delay)| (*id, delay.blocker.message.clone()))
    }

    /// Forgets any delayed shutdown of broker `id`, because its heartbeat does not ask for a
    /// shutdown.
    pub(super) fn on_shutdown_not_wanted(&mut self, id: NodeId) {
        self.delayed.remove(&id);
    }

    /// Decides whether an active broker may begin the controlled shutdown that it has requested.
    /// The brokers in `diagnoses` are sick, so we do not count on their replicas.
    pub(in crate::controller) fn decide_shutdown(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        diagnoses: &[SickBroker],
        broker: &Broker,
    ) -> ShutdownDecision {
        let id = broker.id;
        let now = view.now.instant;
        let limit_ms = ProtectionPolicy::of(view).shutdown_guard_ms();

        self.delayed
            .retain(|id, delay| delay.is_current(view.image, *id));
        let previous = self.delayed.get(&id);
        if limit_ms == 0 && previous.is_none() {
            return ShutdownDecision::Proceed;
        }

        let previous_blocker = previous.map(|delay| &delay.blocker);
        let forecast = ShutdownForecast::new(view, sessions, diagnoses, self, id);
        let blocker = match forecast.impact_on_cluster(id, previous_blocker, limit_ms) {
            ShutdownImpact::Blocked(blocker) => blocker,
            ShutdownImpact::NoAvoidableOutage => return ShutdownDecision::Proceed,
            ShutdownImpact::Deadlocked { harm } => {
                tracing::warn!(
                    "Allowing broker {id} to shut down although {harm}, because it and other \
                     brokers are waiting for each other"
                );
                return ShutdownDecision::Proceed;
            }
        };

        let since = previous.map_or(now, |delay| delay.since);
        if now.since(since) >= limit_ms {
            tracing::warn!(
                "Allowing broker {id} to shut down after a delay of {}, although {}; \
                 {SHUTDOWN_GUARD} is {limit_ms}",
                duration(now.since(since)),
                blocker.harm
            );
            return ShutdownDecision::Proceed;
        }

        if previous_blocker.is_none_or(|old| old.awaited_brokers != blocker.awaited_brokers) {
            tracing::info!("{}", blocker.message);
        }
        let delay = DelayedShutdown {
            broker_epoch: broker.epoch,
            since,
            blocker,
        };
        self.delayed.insert(id, delay);
        ShutdownDecision::Wait
    }
}

/// Whether delaying a broker's shutdown can prevent harm to a partition.
enum ShutdownImpact {
    NoAvoidableOutage,
    /// Delaying the shutdown cannot prevent the outage, because delayed brokers wait for each
    /// other.
    Deadlocked {
        harm: String,
    },
    Blocked(ShutdownBlockingPartition),
}

/// The outage that a broker's shutdown would cause in one partition, and the brokers whose return
/// to the ISR can prevent it.
struct AvoidableOutage {
    outcome: StopOutcome,
    /// The brokers whose replicas can rejoin the ISR, and so prevent the outcome.
    awaited_brokers: Vec<i32>,
}

/// Predicts the effect of a broker's shutdown on its partitions, from the state at one heartbeat.
struct ShutdownForecast<'a> {
    rules: ElectionRules<'a>,
    min_isr_defaults: MinIsrDefaults,
    unclean_elections: UncleanElections,
    /// The brokers that we do not count on: those that are sick or held, are not active, or have no
    /// recent heartbeat.
    unavailable_brokers: BTreeSet<i32>,
    diagnoses: &'a [SickBroker],
    delayed: &'a BTreeMap<NodeId, DelayedShutdown>,
}

impl<'a> ShutdownForecast<'a> {
    /// Prepares to predict the effect of a shutdown during a heartbeat of `sender`. That broker
    /// counts as available, because `sessions` does not reflect its heartbeat yet.
    fn new(
        view: &View<'a>,
        sessions: &Sessions,
        diagnoses: &'a [SickBroker],
        guard: &'a ShutdownGuard,
        sender: NodeId,
    ) -> Self {
        let policy = ProtectionPolicy::of(view);
        let rules = ElectionRules::new(policy);
        let is_sick = |id: NodeId| {
            rules.sick_brokers.contains(id.0)
                || diagnoses.iter().any(|sick_broker| sick_broker.broker == id)
        };
        let unavailable_brokers = view
            .image
            .brokers()
            .values()
            .filter(|broker| broker.id != sender)
            .filter(|broker| {
                is_sick(broker.id)
                    || rules.held_brokers.contains(broker.id.0)
                    || !broker.is_active()
                    || !sessions.has_recent_heartbeat(view, broker)
            })
            .map(|broker| broker.id.0)
            .collect();

        Self {
            rules,
            min_isr_defaults: MinIsrDefaults::new(view.image, view.settings.min_isr()),
            unclean_elections: policy.unclean_elections(),
            unavailable_brokers,
            diagnoses,
            delayed: &guard.delayed,
        }
    }

    /// Searches for a partition that blocks the shutdown of broker `id`, beginning with the one
    /// that blocked it at the `previous` heartbeat. `limit_ms` is only used in the message.
    fn impact_on_cluster(
        &self,
        id: NodeId,
        previous: Option<&ShutdownBlockingPartition>,
        limit_ms: u64,
    ) -> ShutdownImpact {
        let image = self.rules.image;
        let mut impact = ShutdownImpact::NoAvoidableOutage;

        if let Some(previous) = previous
            && let Some(found) = image.find(previous.key)
        {
            impact = self.impact_on_partition(id, previous.position, found, limit_ms);
            if matches!(impact, ShutdownImpact::Blocked(_)) {
                return impact;
            }
        }

        let from = previous
            .map(|previous| previous.position)
            .unwrap_or_default();
        for (position, found) in image.partitions_with_isr_member_around(id, from) {
            match self.impact_on_partition(id, position, found, limit_ms) {
                ShutdownImpact::NoAvoidableOutage => {}
                deadlock @ ShutdownImpact::Deadlocked { .. } => impact = deadlock,
                blocked @ ShutdownImpact::Blocked(_) => return blocked,
            }
        }
        impact
    }

    fn impact_on_partition(
        &self,
        id: NodeId,
        position: ScanPosition,
        found: FoundPartition<'_>,
        limit_ms: u64,
    ) -> ShutdownImpact {
        let Some(AvoidableOutage {
            outcome,
            mut awaited_brokers,
        }) = self.avoidable_outage(id.0, found)
        else {
            return ShutdownImpact::NoAvoidableOutage;
        };
        let harm = format!(
            "{}-{} {}",
            found.topic.name(),
            found.index,
            outcome.description()
        );

        awaited_brokers
            .retain(|other| self.can_rejoin_isr(*other, outcome, &mut BTreeSet::from([id.0])));
        if awaited_brokers.is_empty() {
            return ShutdownImpact::Deadlocked { harm };
        }

        ShutdownImpact::Blocked(ShutdownBlockingPartition {
            key: found.key(),
            position,
            message: format!(
                "The shutdown of broker {id} waits up to {} for broker{} {}: {harm}.",
                duration(limit_ms),
                if awaited_brokers.len() == 1 { "" } else { "s" },
                list(&awaited_brokers),
            ),
            harm,
            awaited_brokers,
        })
    }

    /// The harm that stopping broker `id` now would do to the partition, if the return of other
    /// replicas to the ISR can prevent it.
    fn avoidable_outage(&self, id: i32, found: FoundPartition<'_>) -> Option<AvoidableOutage> {
        let image = self.rules.image;
        let partition = found.state;
        let replica_count = partition.replicas().len();

        // Only partitions with the broker in their ISR count: a delayed broker may never join other
        // ISRs. And if all replicas are in sync and available, there is nobody to wait for.
        let available = partition
            .isr()
            .iter()
            .filter(|member| !self.unavailable_brokers.contains(member));
        if !partition.isr().contains(&id) || available.clone().count() >= replica_count {
            return None;
        }

        // Most partitions keep `min.insync.replicas` under any new leader, so their election need
        // not be simulated.
        let config = found.topic.config();
        let min_isr = self.min_isr_defaults.with_config(config);
        let mut remaining = available.filter(|member| **member != id);
        let remaining_count = remaining.clone().count();
        let could_take_writes = |leader: &i32| {
            remaining_count >= min_isr.required_isr_size_with(*leader, replica_count)
                && image.has_online_replica(partition, *leader)
        };
        if remaining_count > 0 && !partition.reassigning() && remaining.all(could_take_writes) {
            return None;
        }

        let stop = StopForecast {
            rules: self.rules,
            is_stopping: &|other| other == id,
            is_silent: &|other| self.unavailable_brokers.contains(&other),
            is_starting: &|_| false,
            sick_diagnoses: self.diagnoses,
            min_isr,
            allows_unclean: self.unclean_elections.allows_unclean(config),
        };
        let effect = stop.effect(found)?;

        // A running broker whose replica is in a failed directory will not bring that replica back,
        // and only its operator can end the hold of a broker.
        let can_return = |other: &i32| {
            let may_have_replica = self.unavailable_brokers.contains(other)
                || image.has_online_replica(partition, *other);
            may_have_replica && !self.rules.held_brokers.contains(*other)
        };
        let awaited_brokers =
            Vec::from_iter(effect.out_of_sync_replicas?.into_iter().filter(can_return));
        if awaited_brokers.is_empty() {
            return None;
        }
        Some(AvoidableOutage {
            outcome: effect.outcome?,
            awaited_brokers,
        })
    }

    /// Whether broker `id` can rejoin an ISR while the brokers in `waiting` delay their shutdowns
    /// to prevent `outcome`. This follows the chain of delayed brokers, and adds each to `waiting`.
    fn can_rejoin_isr(&self, id: i32, outcome: StopOutcome, waiting: &mut BTreeSet<i32>) -> bool {
        let is_new = waiting.insert(id);
        if !is_new {
            return false;
        }
        if self.unavailable_brokers.contains(&id) {
            return true;
        }

        // A delayed broker stops fetching the partitions in whose ISRs it is not. So it can rejoin
        // only after its own delay has ended.
        let own_harm = self
            .delayed
            .get(&NodeId(id))
            .and_then(|delay| self.rules.image.find(delay.blocker.key))
            .and_then(|found| self.avoidable_outage(id, found));
        let Some(own_harm) = own_harm else {
            return true;
        };

        // If brokers wait in a circle, the one whose shutdown does the least harm is released.
        own_harm.outcome > outcome
            || own_harm
                .awaited_brokers
                .into_iter()
                .any(|other| self.can_rejoin_isr(other, outcome, waiting))
    }
}
