//! Finds the partitions of one leader whose last stable offset stays behind for longer than any
//! transaction may last. Only the meter's own clock counts: clients choose their timestamps.

use std::collections::BTreeMap;

use kraftd_common::reason::{Reason, Right};
use kraftd_core::controller::configs::min_isr::Defaults;
use kraftd_core::image::{FoundPartition, PartitionKey, ScanPosition};
use kraftd_core::records::readings::Stall;
use kraftd_core::types::{Instant, NodeId};

use super::coordinators::stall_of;
use super::gauge::{Gauge, Moment, Reported};
use super::job::{Outcome, Pace, Probe, Stability, TICK_MS, Task};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{Incoming, Outgoing};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const NAME: &str = "transactions";
/// The coordinator looks for expired transactions every 10 s, and then writes its markers.
const MARGIN_MS: u64 = 30_000;
/// A broker logs each denied topic, so a query grows to this size only while none is denied.
const BATCH_MAX: usize = 1_000;
/// A sweep over all partitions starts three times within the limit, but within these bounds.
const PERIOD_MS_MIN: u64 = 5_000;
const PERIOD_MS_MAX: u64 = 120_000;
/// A large cluster gets more time, so that the meter's cost does not grow.
const MS_PER_PARTITION: u64 = 2;
const STALLS_MAX: usize = 20;

/// The oldest open transaction of a partition.
struct Open {
    stable: i64,
    watermark: i64,
    since: Instant,
    seen: Instant,
}

#[derive(Default)]
pub(super) struct Transactions {
    open: BTreeMap<PartitionKey, Open>,
    position: Option<ScanPosition>,
    size: usize,
    next: Instant,
    /// Whether a sweep has ended, or why a query has failed.
    state: Fact<()>,
}

/// A command does not watch for long enough.
fn limit_ms(at: &Moment<'_>) -> Option<u64> {
    at.limits
        .transaction_ms
        .filter(|_| at.plan.pace == Pace::Steady)
}

impl Transactions {
    fn add_answers(&mut self, probes: &[Probe], found: &Stability, at: &Moment<'_>) {
        let defaults = Defaults::new(at.image, at.limits.min_isr);
        let rejects_writes = |FoundPartition { topic, state, .. }: FoundPartition<'_>| {
            state.isr().len() < defaults.with_config(topic.config()).needed(state)
        };
        for probe in probes {
            let [watermark, stable, start] = [&found.watermarks, &found.stable, &found.starts]
                .map(|ends| ends.of(probe, at.broker));
            let Some((watermark, stable)) = watermark.zip(stable) else {
                continue;
            };
            // Once retention has reached a transaction, the stable offset follows the log start.
            let is_same = |old: &Open| old.stable == stable || start >= Some(stable);
            let same = self.open.remove(&probe.key()).filter(is_same);
            // No transaction can end while its partition rejects writes.
            if stable < watermark && !at.image.find(probe.key()).is_none_or(rejects_writes) {
                let open = Open {
                    stable,
                    watermark,
                    since: same.map_or(at.now, |old| old.since),
                    seen: at.now,
                };
                self.open.insert(probe.key(), open);
            }
        }
    }
}

impl Gauge for Transactions {
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant> {
        limit_ms(at).filter(|_| at.reads_offsets() && !at.is_denied)?;
        Some(self.next)
    }

    /// The next partitions of the sweep.
    fn task(&mut self, at: &Moment<'_>) -> Option<Task> {
        let (image, from) = (at.image, self.position.unwrap_or_default());
        let led = image.partitions_with_leader_from(NodeId(at.broker), from);
        let mut led = led.filter(|(_, found)| !at.hidden.contains(&found.topic.id()));
        let batch = led.by_ref().take(self.size.max(1));
        let probes = Vec::from_iter(batch.map(|(_, found)| Probe::new(found, Vec::new())));
        self.position = led.next().map(|(position, _)| position);
        if self.position.is_none() {
            let period_ms = (limit_ms(at)? / 3).clamp(PERIOD_MS_MIN, PERIOD_MS_MAX);
            let sweep_ms = MS_PER_PARTITION * image.partition_count() as u64;
            self.next = at.now.plus_ms(period_ms.max(sweep_ms));
            let is_led = |found: FoundPartition<'_>| found.state.leader() == at.broker;
            self.open
                .retain(|key, _| image.find(*key).is_some_and(is_led));
        }
        if probes.is_empty() {
            self.state = Fact::Known(());
        }
        (!probes.is_empty()).then_some(Task::Stability(probes))
    }

    fn learn(&mut self, task: Task, outcome: Outcome, at: &Moment<'_>) {
        let (Task::Stability(probes), Outcome::Stability(found)) = (task, outcome) else {
            return;
        };
        let is_denied = !found.watermarks.denied.is_empty();
        self.size = match is_denied {
            true => 1,
            false => (8 * self.size.max(1)).min(BATCH_MAX),
        };
        let all = [&found.watermarks, &found.stable, &found.starts];
        match all.into_iter().find_map(|ends| ends.failure.clone()) {
            Some(why) => {
                (self.state, self.next) = (Fact::Missing(why), at.now.plus_ms(PERIOD_MS_MIN));
                return;
            }
            None if is_denied => self.state = Fact::Missing(Reason::Denied(Right::DescribeTopics)),
            None if self.position.is_none() => self.state = Fact::Known(()),
            None => {}
        }
        self.add_answers(&probes, &found, at);
    }

    fn add_to(&self, facts: &mut BrokerFacts, at: &Moment<'_>) {
        let Some(limit_ms) = limit_ms(at).filter(|_| at.is_active()) else {
            let why = facts.settings.gap().filter(|_| at.is_active());
            facts.transactions = Fact::Missing(why.cloned().unwrap_or_default());
            return;
        };
        let overdue = self
            .open
            .iter()
            .filter(|(_, open)| open.seen.since(open.since) > limit_ms.saturating_add(MARGIN_MS));
        let stalls = overdue.filter_map(|(key, open)| {
            Some(Stall {
                offset: open.stable,
                blocked: open.watermark.saturating_sub(open.stable),
                ms: open.seen.since(open.since).cast_signed(),
                ..stall_of(at.image.find(*key)?)
            })
        });
        let gap = match self.state.gap() {
            Some(Reason::NotAsked) => Some(Reason::Unanswered),
            Some(why) => Some(why.clone()),
            None => (!at.hidden.is_empty()).then_some(Reason::Denied(Right::DescribeTopics)),
        };
        facts.transactions = Fact::new(stalls.take(STALLS_MAX).collect(), gap);
    }

    fn restart(&mut self, _: bool, _: &Moment<'_>) {
        *self = Self::default();
    }

    /// The meter itself pauses after denied topics.
    fn retry_by(&mut self, _: Instant) {}

    fn spacing_ms(&self) -> u64 {
        TICK_MS
    }
}

impl Reported for Transactions {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        let (value, gap) = entry.fitting(&facts.transactions);
        entry.coverage.transactions = value.cloned().unwrap_or_default();
        entry.coverage.transactions_gap = entry.gap(NAME, gap);
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        let gap = entry.gap(NAME, &entry.coverage.transactions_gap);
        facts.transactions = Fact::new(entry.coverage.transactions.clone(), gap);
    }

    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        own.transactions.take_if_longer(&mut reported.transactions);
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    let mut missing = subject.at_brokers(|broker| broker.transactions.gap());
    missing.retain(|_| subject.image().partition_count() > 0);
    for (reason, _) in &mut missing {
        if *reason == Reason::NotAsked {
            let clause = "only `kraftd observe` or a controller watches for long enough";
            *reason = Reason::Other(clause.to_owned());
        }
    }
    missing
}
