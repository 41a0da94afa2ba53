//! Finds the partitions of one leader whose last stable offset stays behind for longer than any
//! transaction may last. Only the meter's own clock counts: clients choose their timestamps.

use std::collections::BTreeMap;

use kraftd_common::reason::{Reason, Right};
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::{FoundPartition, PartitionKey, ScanPosition};
use kraftd_core::records::readings::Stall;
use kraftd_core::types::{Instant, NodeId};

use super::coordinators::stall_of;
use super::gauge::{Gauge, GaugeContext, ReportedFact};
use super::job::{Outcome, Pace, Probe, TICK_MS, Task, TransactionOffsets};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{EntryReader, EntryWriter};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const PART_NAME: &str = "transactions";
/// The time that is added to the transaction timeout. The coordinator looks for expired
/// transactions every 10 s, and then writes its markers.
const MARGIN_MS: u64 = 30_000;
/// The most partitions in one query. A broker logs each denied topic, so a query grows to this size
/// only while none is denied.
const BATCH_MAX: usize = 1_000;
/// The bounds of the interval between two sweeps over all partitions, which is otherwise a third of
/// the transaction timeout.
const PERIOD_MS_MIN: u64 = 5_000;
const PERIOD_MS_MAX: u64 = 120_000;
/// In a large cluster, the interval is at least this long for each partition, so that the meter's
/// cost does not grow.
const MS_PER_PARTITION: u64 = 2;
const STALLS_MAX: usize = 20;

/// The oldest open transaction of a partition.
struct OpenTransaction {
    last_stable_offset: i64,
    high_watermark: i64,
    since: Instant,
    last_seen: Instant,
}

/// The gauge for hanging transactions in the partitions that one broker leads.
#[derive(Default)]
pub(super) struct Transactions {
    open: BTreeMap<PartitionKey, OpenTransaction>,
    /// Where the running sweep continues. `None` between two sweeps.
    position: Option<ScanPosition>,
    batch_size: usize,
    next_query: Instant,
    /// Known once a sweep has ended, and missing with the reason if a query has failed.
    sweep_result: Fact<()>,
}

/// The highest `transaction.max.timeout.ms` of the brokers. `None` if it is unknown, and for a
/// command, which does not measure for that long.
fn transaction_timeout_ms(context: &GaugeContext<'_>) -> Option<u64> {
    match context.plan.pace {
        Pace::Steady => context.highest_configs.transaction_timeout_ms,
        Pace::Quick => None,
    }
}

impl Transactions {
    fn add_answers(
        &mut self,
        probes: &[Probe],
        offsets: &TransactionOffsets,
        context: &GaugeContext<'_>,
    ) {
        let defaults = MinIsrDefaults::new(context.image, context.highest_configs.min_isr);
        let rejects_writes = |FoundPartition { topic, state, .. }: FoundPartition<'_>| {
            state.isr().len() < defaults.with_config(topic.config()).needed(state)
        };

        for probe in probes {
            let [watermark, stable, start] =
                [&offsets.watermarks, &offsets.stable, &offsets.starts]
                    .map(|ends| ends.offset_at(probe, context.broker));
            let Some((watermark, stable)) = watermark.zip(stable) else {
                continue;
            };

            // Once retention has reached a transaction, the last stable offset follows the log
            // start offset, although the transaction is still the same.
            let previous = self.open.remove(&probe.key());
            let since = match previous {
                Some(old) if old.last_stable_offset == stable || start >= Some(stable) => old.since,
                _ => context.now,
            };

            // No transaction can end while its partition rejects writes, so that time does not
            // count.
            if stable < watermark && !context.image.find(probe.key()).is_none_or(rejects_writes) {
                let open = OpenTransaction {
                    last_stable_offset: stable,
                    high_watermark: watermark,
                    since,
                    last_seen: context.now,
                };
                self.open.insert(probe.key(), open);
            }
        }
    }
}

impl Gauge for Transactions {
    fn poll_due_time(&mut self, context: &GaugeContext<'_>) -> Option<Instant> {
        let is_wanted = transaction_timeout_ms(context).is_some()
            && context.reads_offsets()
            && !context.are_offsets_suspended;
        is_wanted.then_some(self.next_query)
    }

    /// Queries the next batch of partitions of the sweep.
    fn start_task(&mut self, context: &GaugeContext<'_>) -> Option<Task> {
        let image = context.image;
        let start = self.position.unwrap_or_default();
        let led = image.partitions_with_leader_from(NodeId(context.broker), start);
        let mut led = led.filter(|(_, partition)| !context.hidden.contains(&partition.topic.id()));
        let batch = led.by_ref().take(self.batch_size.max(1));
        let probes = Vec::from_iter(batch.map(|(_, partition)| Probe::new(partition, Vec::new())));
        self.position = led.next().map(|(position, _)| position);

        // At the end of a sweep, schedule the next one, and forget the partitions that the broker
        // no longer leads.
        if self.position.is_none() {
            let period_ms =
                (transaction_timeout_ms(context)? / 3).clamp(PERIOD_MS_MIN, PERIOD_MS_MAX);
            let sweep_ms = MS_PER_PARTITION * image.partition_count() as u64;
            self.next_query = context.now.plus_ms(period_ms.max(sweep_ms));
            let is_led = |partition: FoundPartition<'_>| partition.state.leader() == context.broker;
            self.open
                .retain(|key, _| image.find(*key).is_some_and(is_led));
        }

        if probes.is_empty() {
            self.sweep_result = Fact::Known(());
            return None;
        }
        Some(Task::Stability(probes))
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &GaugeContext<'_>) {
        let (Task::Stability(probes), Outcome::Stability(offsets)) = (task, outcome) else {
            return;
        };

        let is_denied = !offsets.watermarks.denied.is_empty();
        self.batch_size = if is_denied {
            1
        } else {
            (8 * self.batch_size.max(1)).min(BATCH_MAX)
        };

        let queries = [&offsets.watermarks, &offsets.stable, &offsets.starts];
        if let Some(why) = queries.into_iter().find_map(|ends| ends.failure.clone()) {
            self.sweep_result = Fact::Missing(why);
            self.next_query = context.now.plus_ms(PERIOD_MS_MIN);
            return;
        }

        if is_denied {
            self.sweep_result = Fact::Missing(Reason::Denied(Right::DescribeTopics));
        } else if self.position.is_none() {
            self.sweep_result = Fact::Known(());
        }
        self.add_answers(&probes, &offsets, context);
    }

    fn add_to(&self, facts: &mut BrokerFacts, context: &GaugeContext<'_>) {
        if !context.is_active() {
            facts.hanging_transactions = Fact::Missing(Reason::NotAsked);
            return;
        }
        let Some(timeout_ms) = transaction_timeout_ms(context) else {
            // The timeout comes from the brokers' configs, so a gap in those explains this one.
            facts.hanging_transactions =
                Fact::Missing(facts.settings.gap().cloned().unwrap_or_default());
            return;
        };

        let overdue = self.open.iter().filter(|(_, open)| {
            open.last_seen.since(open.since) > timeout_ms.saturating_add(MARGIN_MS)
        });
        let stalls = overdue.filter_map(|(key, open)| {
            Some(Stall {
                offset: open.last_stable_offset,
                blocked: open.high_watermark.saturating_sub(open.last_stable_offset),
                ms: open.last_seen.since(open.since).cast_signed(),
                ..stall_of(context.image.find(*key)?)
            })
        });

        let gap = match self.sweep_result.gap() {
            Some(Reason::NotAsked) => Some(Reason::Unanswered),
            Some(why) => Some(why.clone()),
            None => (!context.hidden.is_empty()).then_some(Reason::Denied(Right::DescribeTopics)),
        };
        facts.hanging_transactions = Fact::new(stalls.take(STALLS_MAX).collect(), gap);
    }

    fn restart(&mut self, _: bool, _: &GaugeContext<'_>) {
        *self = Self::default();
    }

    /// Does nothing, because the meter itself handles the backoff after denied topics.
    fn retry_by(&mut self, _: Instant) {}

    fn spacing_ms(&self) -> u64 {
        TICK_MS
    }
}

impl ReportedFact for Transactions {
    fn encode(facts: &BrokerFacts, entry: &mut EntryWriter<'_>) {
        let (value, gap) = entry.value_and_gap(&facts.hanging_transactions);
        entry.coverage.transactions = value.cloned().unwrap_or_default();
        entry.coverage.transactions_gap = entry.write_gap(PART_NAME, gap);
    }

    fn decode(entry: &EntryReader<'_>, facts: &mut BrokerFacts) {
        let gap = entry.read_gap(PART_NAME, &entry.coverage.transactions_gap);
        facts.hanging_transactions = Fact::new(entry.coverage.transactions.clone(), gap);
    }

    fn merge(local: &mut BrokerFacts, reported: &mut BrokerFacts) {
        local
            .hanging_transactions
            .take_if_longer(&mut reported.hanging_transactions);
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    if subject.image().partition_count() == 0 {
        return Vec::new();
    }

    let mut missing = subject.missing_at_brokers(|broker| broker.hanging_transactions.gap());
    for (reason, _) in &mut missing {
        if *reason == Reason::NotAsked {
            let clause = "only `kraftd observe` or a controller watches for long enough";
            *reason = Reason::Other(clause.to_owned());
        }
    }
    missing
}
