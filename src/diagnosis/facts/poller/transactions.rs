//! Finds hanging transactions: partitions whose last stable offset is stuck for longer than any
//! transaction may last. That time is measured with this process's clock, because clients can set
//! any timestamp on their messages.

use std::collections::BTreeMap;

use kraftd_common::reason::{Permission, Reason};
use kraftd_core::controller::configs::min_isr::MinIsrDefaults;
use kraftd_core::image::{FoundPartition, PartitionKey, ScanPosition};
use kraftd_core::types::Instant;

use super::coordinators::stall_of;
use super::job::{Outcome, Pace, PartitionProbe, TICK_MS, Task, TransactionOffsets};
use super::poll::{BrokerPoll, PollContext};
use crate::facts::broker::BrokerFacts;
use crate::facts::fact::Fact;
use crate::facts::readings::Stall;

/// A transaction counts as hanging only this long after its timeout. The coordinator needs that
/// time: it looks for expired transactions every 10 s, and then writes their abort markers.
const TIMEOUT_MARGIN_MS: u64 = 30_000;
/// The most partitions in one query. Queries start with one partition and grow to this size while
/// no topic is denied, because a broker logs each denied topic.
const PARTITIONS_PER_QUERY_MAX: usize = 1_000;
/// The interval between two scans of a broker's partitions is a third of the transaction timeout,
/// clamped to these two bounds.
const SCAN_INTERVAL_MS_MIN: u64 = 5_000;
const SCAN_INTERVAL_MS_MAX: u64 = 120_000;
/// The interval between two scans is at least this time multiplied by the cluster's partition
/// count, so that the query rate does not grow with the cluster.
const SCAN_INTERVAL_MS_PER_PARTITION: u64 = 2;
const REPORTED_TRANSACTIONS_MAX: usize = 20;

/// The oldest open transaction of a partition.
struct OpenTransaction {
    last_stable_offset: i64,
    high_watermark: i64,
    first_seen_at: Instant,
    last_seen_at: Instant,
}

impl OpenTransaction {
    fn watched_ms(&self) -> u64 {
        self.last_seen_at.since(self.first_seen_at)
    }
}

/// Detects hanging transactions in the partitions that one broker leads.
#[derive(Default)]
pub(super) struct TransactionPoll {
    open_transactions: BTreeMap<PartitionKey, OpenTransaction>,
    /// Where the current scan of the broker's partitions continues. `None` between two scans.
    scan_position: Option<ScanPosition>,
    batch_size: usize,
    next_query_at: Instant,
    /// `Known` once all partitions have been scanned. `Missing`, with the reason, if a query has
    /// failed or was denied.
    scan_result: Fact<()>,
}

/// The highest `transaction.max.timeout.ms` of the brokers, if it is known. Always `None` for a
/// command, which exits long before a transaction could time out.
fn transaction_timeout_ms(context: &PollContext<'_>) -> Option<u64> {
    match context.options.pace {
        Pace::Steady => context.highest_configs.transaction_timeout_ms,
        Pace::Quick => None,
    }
}

impl TransactionPoll {
    fn update_open_transactions(
        &mut self,
        probes: &[PartitionProbe],
        offsets: &TransactionOffsets,
        context: &PollContext<'_>,
    ) {
        let min_isr_defaults = MinIsrDefaults::new(context.image, context.highest_configs.min_isr);
        let rejects_writes = |FoundPartition { topic, state, .. }: FoundPartition<'_>| {
            state.isr().len()
                < min_isr_defaults
                    .with_config(topic.config())
                    .required_isr_size(state)
        };

        for probe in probes {
            let [high_watermark, last_stable_offset, log_start_offset] = offsets
                .queries()
                .map(|queried_offsets| queried_offsets.offset_at(probe, context.broker));
            let Some((high_watermark, last_stable_offset)) = high_watermark.zip(last_stable_offset)
            else {
                continue;
            };

            // It is still the same transaction if the last stable offset is unchanged. It also is
            // if that offset has only followed the log start offset, which happens once retention
            // has deleted the transaction's first messages.
            let previous_transaction = self.open_transactions.remove(&probe.key());
            let same_transaction = previous_transaction.filter(|old| {
                old.last_stable_offset == last_stable_offset
                    || log_start_offset >= Some(last_stable_offset)
            });
            let since = same_transaction.map_or(context.now, |old| old.first_seen_at);

            // Track the transaction only while its partition accepts writes. Below min ISR, the
            // coordinator cannot write the marker that ends it.
            if last_stable_offset < high_watermark
                && !context.image.find(probe.key()).is_none_or(rejects_writes)
            {
                let transaction = OpenTransaction {
                    last_stable_offset,
                    high_watermark,
                    first_seen_at: since,
                    last_seen_at: context.now,
                };
                self.open_transactions.insert(probe.key(), transaction);
            }
        }
    }
}

impl BrokerPoll for TransactionPoll {
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        let is_wanted = transaction_timeout_ms(context).is_some()
            && context.reads_offsets()
            && !context.are_offsets_suspended;
        is_wanted.then_some(self.next_query_at)
    }

    /// Queries the next batch of the partitions that the broker leads.
    fn start_task(&mut self, context: &PollContext<'_>) -> Option<Task> {
        let image = context.image;
        let scan_position = self.scan_position.unwrap_or_default();
        let led_partitions = image.partitions_with_leader_from(context.broker, scan_position);
        let mut led_partitions = led_partitions
            .filter(|(_, partition)| !context.hidden_topics.contains(&partition.topic.id()));
        let batch = led_partitions.by_ref().take(self.batch_size.max(1));
        let probes =
            Vec::from_iter(batch.map(|(_, partition)| PartitionProbe::new(partition, Vec::new())));
        self.scan_position = led_partitions.next().map(|(position, _)| position);

        // After the last batch, schedule the next scan, and forget the partitions that the broker
        // no longer leads.
        if self.scan_position.is_none() {
            let period_ms = (transaction_timeout_ms(context)? / 3)
                .clamp(SCAN_INTERVAL_MS_MIN, SCAN_INTERVAL_MS_MAX);
            let size_based_period_ms =
                SCAN_INTERVAL_MS_PER_PARTITION * image.partition_count() as u64;
            self.next_query_at = context.now.plus_ms(period_ms.max(size_based_period_ms));
            let is_led =
                |partition: FoundPartition<'_>| partition.state.leader() == context.broker.0;
            self.open_transactions
                .retain(|key, _| image.find(*key).is_some_and(is_led));
        }

        if probes.is_empty() {
            self.scan_result = Fact::Known(());
            return None;
        }
        Some(Task::FindOpenTransactions(probes))
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &PollContext<'_>) {
        let (Task::FindOpenTransactions(probes), Outcome::TransactionOffsets(offsets)) =
            (task, outcome)
        else {
            return;
        };

        let is_denied = !offsets.high_watermarks.denied_topics.is_empty();
        self.batch_size = if is_denied {
            1
        } else {
            (8 * self.batch_size.max(1)).min(PARTITIONS_PER_QUERY_MAX)
        };

        let queries = offsets.queries();
        if let Some(reason) = queries.into_iter().find_map(|query| query.failure.clone()) {
            self.scan_result = Fact::Missing(reason);
            self.next_query_at = context.now.plus_ms(SCAN_INTERVAL_MS_MIN);
            return;
        }

        if is_denied {
            self.scan_result = Fact::Missing(Reason::Denied(Permission::DescribeTopics));
        } else if self.scan_position.is_none() {
            self.scan_result = Fact::Known(());
        }
        self.update_open_transactions(&probes, &offsets, context);
    }

    fn add_to_facts(&self, facts: &mut BrokerFacts, context: &PollContext<'_>) {
        if !context.is_active() {
            return;
        }
        let Some(timeout_ms) = transaction_timeout_ms(context) else {
            // The timeout comes from the brokers' configs, so give the reason why those are
            // missing.
            facts.hanging_transactions =
                Fact::Missing(facts.settings.gap().cloned().unwrap_or_default());
            return;
        };

        let overdue_transactions = self.open_transactions.iter().filter(|(_, transaction)| {
            transaction.watched_ms() > timeout_ms.saturating_add(TIMEOUT_MARGIN_MS)
        });
        let stalls = overdue_transactions.filter_map(|(key, transaction)| {
            Some(Stall {
                offset: transaction.last_stable_offset,
                blocked: transaction
                    .high_watermark
                    .saturating_sub(transaction.last_stable_offset),
                ms: transaction.watched_ms().cast_signed(),
                ..stall_of(context.image.find(*key)?)
            })
        });

        let missing_reason = match self.scan_result.gap() {
            Some(Reason::NotAsked) => Some(Reason::Unanswered),
            Some(reason) => Some(reason.clone()),
            None => context.hidden_topics_gap(),
        };
        facts.hanging_transactions = Fact::new(
            stalls.take(REPORTED_TRANSACTIONS_MAX).collect(),
            missing_reason,
        );
    }

    fn restart(&mut self, _: bool, _: &PollContext<'_>) {
        *self = Self::default();
    }

    /// Does nothing, because the poller itself handles the backoff after denied topics.
    fn retry_by(&mut self, _: Instant) {}

    fn min_query_spacing_ms(&self) -> u64 {
        TICK_MS
    }
}
