//! The shutdown guard: holds a controlled shutdown back while waiting can prevent an outage.
//!
//! A held broker gets "do not shut down", and nothing is written. A grant is the record of the
//! controlled shutdown, so later decisions count it: those before its commit, and those of the next
//! controller. That controller trusts no broker before its first heartbeat, and counts the limit
//! anew.
//!
//! A hold keeps one partition that blocks the shutdown. Heartbeats check only that partition while
//! it blocks, so a held broker costs no scans.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use super::SafeguardPolicy;
use crate::controller::View;
use crate::controller::brokers::sessions::Sessions;
use crate::controller::configs::min_isr::Defaults;
use crate::controller::partitions::rules::Rules;
use crate::controller::partitions::stop::{Outcome, Stop, allows_unclean};
use crate::image::{Broker, FoundPartition, Image, PartitionKey, ScanPosition};
use crate::keys::SHUTDOWN_GUARD as KEY;
use crate::types::format::{duration, list};
use crate::types::{BrokerEpoch, Diagnosis, Instant, NodeId};

/// Why a broker cannot stop yet.
#[derive(Clone, Debug)]
struct Obstacle {
    partition: PartitionKey,
    position: ScanPosition,
    waits_for: Vec<i32>,
    /// A clause on the partition.
    harm: String,
    sentence: String,
}

#[derive(Clone, Debug)]
struct Hold {
    epoch: BrokerEpoch,
    since: Instant,
    obstacle: Obstacle,
}

/// The held brokers. An entry ends when the image shows its broker as not active.
#[derive(Debug, Default)]
pub(in crate::controller) struct ShutdownGuard {
    holds: BTreeMap<NodeId, Hold>,
}

fn is_current(image: &Image, id: NodeId, hold: &Hold) -> bool {
    let broker = image.broker(id);
    broker.is_some_and(|it| it.epoch == hold.epoch && it.is_active())
}

impl ShutdownGuard {
    /// Each held broker, with a sentence on what it waits for.
    pub(super) fn holds<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = (NodeId, String)> + 'a {
        let holds = self.holds.iter();
        let holds = holds.filter(|(id, hold)| is_current(image, **id, hold));
        holds.map(|(id, hold)| (*id, hold.obstacle.sentence.clone()))
    }

    /// The broker does not want to shut down.
    pub(super) fn forget(&mut self, id: NodeId) {
        self.holds.remove(&id);
    }

    /// Decides whether an active broker that wants to shut down must wait.
    pub(in crate::controller) fn must_wait(
        &mut self,
        view: &View<'_>,
        sessions: &Sessions,
        sick: &[Diagnosis],
        broker: &Broker,
    ) -> bool {
        let (id, now, limit) = (
            broker.id,
            view.now.instant,
            SafeguardPolicy::of(view).shutdown_guard_ms(),
        );
        self.holds.retain(|id, it| is_current(view.image, *id, it));
        let known = self.holds.get(&id);
        if limit == 0 && known.is_none() {
            return false;
        }
        let (last, check) = (
            known.map(|it| &it.obstacle),
            Check::new(view, sessions, sick, self, id),
        );
        let Some(obstacle) = check.first_obstacle(id, last, limit) else {
            if let Some(harm) = check.circle.take() {
                tracing::warn!(
                    "Released broker {id}, which waits in a circle with other brokers, although \
                     {harm}"
                );
            }
            return false;
        };
        let since = known.map_or(now, |it| it.since);
        if now.since(since) >= limit {
            tracing::warn!(
                "Released broker {id} after holding it for {}, although {}; {KEY} is {limit}",
                duration(now.since(since)),
                obstacle.harm
            );
            return false;
        }
        if last.is_none_or(|it| it.waits_for != obstacle.waits_for) {
            tracing::info!("{}", obstacle.sentence);
        }
        let hold = Hold {
            epoch: broker.epoch,
            since,
            obstacle,
        };
        self.holds.insert(id, hold);
        true
    }
}

/// The state on which one decision is made.
struct Check<'a> {
    rules: Rules<'a>,
    defaults: Defaults,
    /// The brokers that are sick or not active, or for which there is no evidence that they run.
    absent: BTreeSet<i32>,
    sick: &'a [Diagnosis],
    holds: &'a BTreeMap<NodeId, Hold>,
    /// The harm to a partition that waiting cannot prevent, because brokers wait for each other.
    circle: Cell<Option<String>>,
}

impl<'a> Check<'a> {
    /// The heartbeat of `sender` is not recorded yet.
    fn new(
        view: &View<'a>,
        sessions: &Sessions,
        sick: &'a [Diagnosis],
        guard: &'a ShutdownGuard,
        sender: NodeId,
    ) -> Self {
        let others = view.image.brokers().values().filter(|it| it.id != sender);
        let rules = Rules::new(SafeguardPolicy::of(view));
        let is_sick =
            |id: NodeId| rules.sick.contains(id.0) || sick.iter().any(|it| it.broker == id);
        let absent =
            others.filter(|it| is_sick(it.id) || !it.is_active() || !sessions.is_present(view, it));
        Self {
            rules,
            sick,
            defaults: Defaults::new(view.image, view.settings.min_isr()),
            absent: absent.map(|it| it.id.0).collect(),
            holds: &guard.holds,
            circle: Cell::new(None),
        }
    }

    fn find(&self, obstacle: &Obstacle) -> Option<FoundPartition<'a>> {
        self.rules.image.find(obstacle.partition)
    }

    fn first_obstacle(&self, id: NodeId, last: Option<&Obstacle>, limit: u64) -> Option<Obstacle> {
        let obstacle = |(position, found): (ScanPosition, FoundPartition<'_>)| {
            let (outcome, mut waits_for) = self.harm(id.0, found)?;
            let FoundPartition { topic, index, .. } = found;
            let harm = format!("{}-{index} {}", topic.name(), outcome.words());
            waits_for.retain(|other| self.can_join(*other, outcome, &mut BTreeSet::from([id.0])));
            if waits_for.is_empty() {
                self.circle.set(Some(harm));
                return None;
            }
            Some(Obstacle {
                partition: found.key(),
                position,
                sentence: format!(
                    "The shutdown of broker {id} waits up to {} for broker{} {}: {harm}.",
                    duration(limit),
                    if waits_for.len() == 1 { "" } else { "s" },
                    list(&waits_for),
                ),
                harm,
                waits_for,
            })
        };
        let same = last.and_then(|it| obstacle((it.position, self.find(it)?)));
        same.or_else(|| {
            let from = last.map(|it| it.position).unwrap_or_default();
            let mut own = self.rules.image.partitions_with_isr_member_around(id, from);
            own.find_map(obstacle)
        })
    }

    /// The avoidable harm of a broker's stop, and the replicas that can return and prevent it.
    /// Only a partition with the broker in its ISR counts: a held broker may never join others.
    fn harm(&self, id: i32, found: FoundPartition<'_>) -> Option<(Outcome, Vec<i32>)> {
        let (
            image,
            FoundPartition {
                topic,
                state: partition,
                ..
            },
        ) = (self.rules.image, found);
        let (isr, size) = (partition.isr(), partition.replicas().len());
        let in_sync = isr.iter().filter(|it| !self.absent.contains(it));
        if !isr.contains(&id) || in_sync.clone().count() >= size {
            return None;
        }
        // Saves the forecast for most partitions.
        let (config, left) = (topic.config(), in_sync.filter(|it| **it != id));
        let (min_isr, count) = (self.defaults.with_config(config), left.clone().count());
        let has_enough = |leader: &i32| {
            count >= min_isr.needed_with(*leader, size)
                && self.rules.image.has_online_replica(partition, *leader)
        };
        if count > 0 && !partition.reassigning() && left.clone().all(has_enough) {
            return None;
        }
        let stop = Stop {
            rules: self.rules,
            stops: &|other| other == id,
            is_silent: &|other| self.absent.contains(&other),
            is_starting: &|_| false,
            sick: self.sick,
            min_isr,
            allows_unclean: allows_unclean(image)(config),
        };
        let effect = stop.effect(found)?;
        let can_return = |other: &i32| {
            let has_directory = self.rules.image.has_online_replica(partition, *other);
            self.absent.contains(other) || has_directory
        };
        let missing = Vec::from_iter(effect.missing?.into_iter().filter(can_return));
        Some((effect.outcome?, missing)).filter(|it| !it.1.is_empty())
    }

    /// Whether a broker can get back in sync while those in `waiting` wait to prevent `worst`. A
    /// held broker stops fetching outside of the ISR, so it can only after its own wait has ended.
    /// A circle ends at the broker whose stop does the least harm.
    fn can_join(&self, id: i32, worst: Outcome, waiting: &mut BTreeSet<i32>) -> bool {
        if !waiting.insert(id) {
            return false;
        }
        let hold = self.holds.get(&NodeId(id));
        let hold = hold.filter(|_| !self.absent.contains(&id));
        let harm = hold.and_then(|it| self.harm(id, self.find(&it.obstacle)?));
        harm.is_none_or(|(outcome, others)| {
            let mut others = others.into_iter();
            outcome > worst || others.any(|it| self.can_join(it, worst, waiting))
        })
    }
}
