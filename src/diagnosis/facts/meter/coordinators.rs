//! Whether a broker serves the groups of the partitions of `__consumer_offsets` that it leads.
//!
//! FindCoordinator would create that topic. So the meter invents one group name for each partition,
//! and asks the partition's leader to describe that group.

use std::collections::BTreeMap;

use kraftd_core::image::{FoundPartition, Image};
use kraftd_core::records::readings::Stall;
use kraftd_core::types::java_order::string_hash;
use kraftd_core::types::reason::Reason;
use kraftd_core::types::{ErrorCode, Instant};

use super::job::{GroupProbe, Pace};
use crate::facts::fact::Fact;

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
const PERIOD_MS: u64 = 30_000;
const SUSPECT_PERIOD_MS: u64 = 2_000;
/// The broker logs each denied group.
const DENIED_MS: u64 = 3_600_000;
/// A new leader refuses for a moment, and then loads for as long as the size of the log needs.
const REFUSING_MS: u64 = 10_000;
const LOADING_MS: u64 = 600_000;
/// The search for names takes about the square of the partitions, of which there are usually 50.
const PARTITIONS_MAX: usize = 2_000;

/// Kafka's rule for the partition of a group.
fn partition_of(group: &str, partitions: usize) -> usize {
    string_hash(group).checked_abs().unwrap_or(0).unsigned_abs() as usize % partitions
}

/// The same error under the same leader epoch.
struct Refusal {
    stall: Stall,
    code: ErrorCode,
    since: Instant,
}

impl Refusal {
    fn lasts(&self) -> bool {
        let limit_ms = if self.code == ErrorCode::NotCoordinator {
            REFUSING_MS
        } else {
            LOADING_MS
        };
        self.stall.ms.unsigned_abs() >= limit_ms
    }
}

/// Of one broker.
#[derive(Default)]
pub(super) struct Coordinators {
    /// By partition.
    refusals: Fact<BTreeMap<i32, Refusal>>,
    next: Instant,
}

impl Coordinators {
    pub(super) fn due(
        &mut self,
        image: &Image,
        broker: i32,
        now: Instant,
    ) -> Option<Vec<GroupProbe>> {
        let topic = image
            .topic_by_name(OFFSETS_TOPIC)
            .filter(|_| self.next <= now)?;
        let total = Some(topic.partition_count()).filter(|total| *total <= PARTITIONS_MAX)?;
        self.next = now.plus_ms(SUSPECT_PERIOD_MS);
        let led = topic
            .partitions()
            .filter(|(_, state)| state.leader() == broker);
        let probes = Vec::from_iter(led.filter_map(|(index, state)| {
            let mut names = (0..100 * total).map(|number| format!("kraftd-probe-{number}"));
            Some(GroupProbe {
                group: names.find(|name| partition_of(name, total) == index.0 as usize)?,
                partition: stall_of(FoundPartition {
                    topic,
                    index,
                    state,
                }),
            })
        }));
        if probes.is_empty() {
            self.refusals = Fact::Known(BTreeMap::new());
        }
        Some(probes).filter(|probes| !probes.is_empty())
    }

    pub(super) fn retry_by(&mut self, time: Instant) {
        self.next = self.next.min(time);
    }

    pub(super) fn learn(
        &mut self,
        probes: Vec<GroupProbe>,
        result: Result<Vec<ErrorCode>, Reason>,
        pace: Pace,
        now: Instant,
    ) {
        let is_denied = matches!(result, Err(Reason::Denied(_)));
        let old = std::mem::take(&mut self.refusals);
        self.refusals = Fact::from(result.map(|codes| {
            let refused = probes.into_iter().zip(codes).filter(|(_, code)| {
                matches!(
                    code,
                    ErrorCode::NotCoordinator
                        | ErrorCode::CoordinatorLoadInProgress
                        | ErrorCode::CoordinatorNotAvailable
                )
            });
            BTreeMap::from_iter(refused.map(|(GroupProbe { mut partition, .. }, code)| {
                let known = old.value().and_then(|all| all.get(&partition.index));
                let same = known.filter(|known| {
                    (known.code, known.stall.leader_epoch) == (code, partition.leader_epoch)
                });
                let since = same.map_or(now, |known| known.since);
                partition.ms = now.since(since).cast_signed();
                (
                    partition.index,
                    Refusal {
                        stall: partition,
                        code,
                        since,
                    },
                )
            }))
        }));
        self.next = now.plus_ms(match self.has_suspicion() {
            true if pace == Pace::Quick => SUSPECT_PERIOD_MS / 2,
            true => SUSPECT_PERIOD_MS,
            false if is_denied => DENIED_MS,
            false => PERIOD_MS,
        });
    }

    pub(super) fn has_suspicion(&self) -> bool {
        let mut all = self.refusals.value().into_iter().flat_map(BTreeMap::values);
        all.any(|refusal| refusal.code == ErrorCode::NotCoordinator && !refusal.lasts())
    }

    pub(super) fn failed(&self) -> Fact<Vec<Stall>> {
        let Some(all) = self.refusals.value() else {
            return Fact::Missing(self.refusals.gap().cloned().unwrap_or_default());
        };
        let lasting = Vec::from_iter(
            all.values()
                .filter(|refusal| refusal.lasts())
                .map(|refusal| refusal.stall.clone()),
        );
        let gap = (lasting.len() < all.len())
            .then(|| Reason::Other("a coordinator still loads".to_owned()));
        Fact::new(lasting, gap)
    }
}

pub(super) fn stall_of(found: FoundPartition<'_>) -> Stall {
    Stall {
        topic: found.topic.name().to_owned(),
        index: found.index.0,
        leader_epoch: found.state.leader_epoch(),
        ..Stall::default()
    }
}
