//! Finds the partitions of one leader whose last stable offset stays behind for longer than any
//! transaction may last. Only the meter's own clock counts: clients choose their timestamps.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::image::{Image, PartitionKey, ScanPosition};
use kraftd_core::records::readings::Stall;
use kraftd_core::types::reason::{Reason, Right};
use kraftd_core::types::{Instant, NodeId, Uuid};

use super::coordinators::stall_of;
use super::job::{Probe, Stability};
use crate::facts::fact::Fact;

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

impl Transactions {
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.next <= now
    }

    /// The next partitions of the sweep.
    pub(super) fn batch(
        &mut self,
        image: &Image,
        broker: i32,
        hidden: &BTreeSet<Uuid>,
        limit_ms: u64,
        now: Instant,
    ) -> Vec<Probe> {
        let led =
            image.partitions_with_leader_from(NodeId(broker), self.position.unwrap_or_default());
        let mut led = led.filter(|(_, found)| !hidden.contains(&found.topic.id()));
        let batch = led.by_ref().take(self.size.max(1));
        let probes = Vec::from_iter(batch.map(|(_, found)| Probe::new(found, Vec::new())));
        self.position = led.next().map(|(position, _)| position);
        if self.position.is_none() {
            let period_ms = (limit_ms / 3).clamp(PERIOD_MS_MIN, PERIOD_MS_MAX);
            self.next =
                now.plus_ms(period_ms.max(MS_PER_PARTITION * image.partition_count() as u64));
            self.open.retain(|key, _| {
                image
                    .find(*key)
                    .is_some_and(|found| found.state.leader() == broker)
            });
        }
        if probes.is_empty() {
            self.state = Fact::Known(());
        }
        probes
    }

    pub(super) fn learn(&mut self, probes: &[Probe], found: &Stability, broker: i32, now: Instant) {
        let Stability { watermarks, stable } = found;
        let is_denied = !watermarks.denied.is_empty();
        self.size = if is_denied {
            1
        } else {
            (8 * self.size.max(1)).min(BATCH_MAX)
        };
        match watermarks.failure.as_ref().or(stable.failure.as_ref()) {
            Some(why) => {
                (self.state, self.next) = (Fact::Missing(why.clone()), now.plus_ms(PERIOD_MS_MIN))
            }
            None if is_denied => self.state = Fact::Missing(Reason::Denied(Right::DescribeTopics)),
            None if self.position.is_none() => self.state = Fact::Known(()),
            None => {}
        }
        for probe in probes {
            let Some((watermark, stable)) =
                watermarks.of(probe, broker).zip(stable.of(probe, broker))
            else {
                continue;
            };
            let same = self
                .open
                .remove(&probe.key())
                .filter(|old| old.stable == stable);
            if stable < watermark {
                let since = same.map_or(now, |old| old.since);
                self.open.insert(
                    probe.key(),
                    Open {
                        stable,
                        watermark,
                        since,
                        seen: now,
                    },
                );
            }
        }
    }

    pub(super) fn hanging(
        &self,
        image: &Image,
        limit_ms: u64,
        denial: Option<&Reason>,
    ) -> Fact<Vec<Stall>> {
        let overdue = self
            .open
            .iter()
            .filter(|(_, open)| open.seen.since(open.since) > limit_ms.saturating_add(MARGIN_MS));
        let stalls = overdue.filter_map(|(key, open)| {
            Some(Stall {
                offset: open.stable,
                blocked: open.watermark.saturating_sub(open.stable),
                ms: open.seen.since(open.since).cast_signed(),
                ..stall_of(image.find(*key)?)
            })
        });
        let gap = match self.state.gap().or(denial) {
            Some(Reason::NotAsked) => Some(Reason::Unanswered),
            gap => gap.cloned(),
        };
        Fact::new(stalls.take(STALLS_MAX).collect(), gap)
    }
}
