//! Whether a broker serves the groups of the partitions of `__consumer_offsets` that it leads.
//!
//! FindCoordinator would create that topic. So the meter invents one group name for each partition,
//! and asks the partition's leader to describe that group.

use std::collections::BTreeMap;

use kraftd_common::pause::Pause;
use kraftd_common::reason::Reason;
use kraftd_core::image::FoundPartition;
use kraftd_core::records::readings::Stall;
use kraftd_core::types::java_order::string_hash;
use kraftd_core::types::{ErrorCode, Instant};

use super::gauge::{Gauge, Moment, Reported, Wait};
use super::job::{GroupProbe, Outcome, Pace, Task};
use crate::facts::broker::BrokerFacts;
use crate::facts::entry::{Incoming, Outgoing};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const NAME: &str = "coordinators";
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
const PERIOD_MS: u64 = 30_000;
const SUSPECT_PERIOD_MS: u64 = 2_000;
/// A new leader refuses for a moment, and then loads for as long as the size of the log needs.
const REFUSING_MS: u64 = 10_000;
const LOADING_MS: u64 = 600_000;
/// Limits the size of a request. The topic usually has 50.
const PARTITIONS_MAX: usize = 2_000;
/// The manual names the prefix for an ACL. Seven digits of base 31 can add any 32-bit number.
pub(crate) const GROUP_PREFIX: &str = "kraftd-probe-";
const DIGITS: u32 = 7;
const ZERO: char = 'A';

/// Kafka takes the hash of a group modulo the number of partitions that the broker saw at its
/// start. This name has the hash `index`, so it belongs to that partition with any such number.
fn group_of(index: i32) -> String {
    let zeros = format!("{GROUP_PREFIX}{}", ZERO.to_string().repeat(DIGITS as usize));
    let rest = index.wrapping_sub(string_hash(&zeros)).cast_unsigned();
    let digits = (0..DIGITS).rev().map(|place| rest / 31_u32.pow(place) % 31);
    let letters = digits.filter_map(|digit| char::from_u32(u32::from(ZERO) + digit));
    GROUP_PREFIX.chars().chain(letters).collect()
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
    pause: Pause,
}

impl Coordinators {
    fn has_suspicion(&self) -> bool {
        let mut all = self.refusals.value().into_iter().flat_map(BTreeMap::values);
        all.any(|refusal| refusal.code == ErrorCode::NotCoordinator && !refusal.lasts())
    }
}

impl Gauge for Coordinators {
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant> {
        let topic = at.image.topic_by_name(OFFSETS_TOPIC)?;
        (at.reads_offsets() && topic.partition_count() <= PARTITIONS_MAX).then_some(self.next)
    }

    fn task(&mut self, at: &Moment<'_>) -> Option<Task> {
        self.next = at.now.plus_ms(SUSPECT_PERIOD_MS);
        let all = at.image.topic_by_name(OFFSETS_TOPIC)?.found_partitions();
        let led = all.filter(|found| found.state.leader() == at.broker);
        let probes = Vec::from_iter(led.map(|found| GroupProbe {
            group: group_of(found.index.0),
            partition: stall_of(found),
        }));
        if probes.is_empty() {
            self.refusals = Fact::Known(BTreeMap::new());
        }
        (!probes.is_empty()).then_some(Task::Groups(probes))
    }

    fn learn(&mut self, task: Task, outcome: Outcome, at: &Moment<'_>) {
        use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
        let (Task::Groups(probes), Outcome::Groups(result)) = (task, outcome) else {
            return;
        };
        let old = std::mem::take(&mut self.refusals);
        let refusal = |(probe, code): (GroupProbe, Option<ErrorCode>)| {
            let refusals = [
                NotCoordinator,
                CoordinatorLoadInProgress,
                CoordinatorNotAvailable,
            ];
            let (mut stall, code) = (
                probe.partition,
                code.filter(|code| refusals.contains(code))?,
            );
            let known = old.value().and_then(|all| all.get(&stall.index));
            let same = known.filter(|known| {
                (known.code, known.stall.leader_epoch) == (code, stall.leader_epoch)
            });
            let since = same.map_or(at.now, |known| known.since);
            stall.ms = at.now.since(since).cast_signed();
            Some((stall.index, Refusal { stall, code, since }))
        };
        let found = result.map(|codes| probes.into_iter().zip(codes).filter_map(refusal).collect());
        self.refusals = Fact::from(found);
        let period_ms = match self.has_suspicion() {
            true if at.plan.pace == Pace::Quick => SUSPECT_PERIOD_MS / 2,
            true => SUSPECT_PERIOD_MS,
            false => PERIOD_MS,
        };
        let pause_ms = self.pause.after_ms(self.refusals.gap(), period_ms);
        self.next = at.now.plus_ms(pause_ms.max(period_ms));
    }

    fn add_to(&self, facts: &mut BrokerFacts, _: &Moment<'_>) {
        let Some(all) = self.refusals.value() else {
            facts.coordinators = Fact::Missing(self.refusals.gap().cloned().unwrap_or_default());
            return;
        };
        let lasting = all.values().filter(|refusal| refusal.lasts());
        let lasting = Vec::from_iter(lasting.map(|refusal| refusal.stall.clone()));
        let gap = (lasting.len() < all.len())
            .then(|| Reason::Other("a coordinator is still loading".to_owned()));
        facts.coordinators = Fact::new(lasting, gap);
    }

    fn restart(&mut self, _: bool, _: &Moment<'_>) {
        *self = Self::default();
    }

    fn retry_by(&mut self, time: Instant) {
        self.next = self.next.min(time);
    }

    fn wait(&self, _: &Moment<'_>) -> Wait {
        match self.has_suspicion() {
            true => Wait::Long,
            false => Wait::No,
        }
    }
}

impl Reported for Coordinators {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        let (value, gap) = entry.fitting(&facts.coordinators);
        entry.coverage.coordinators = value.cloned().unwrap_or_default();
        entry.coverage.coordinators_gap = entry.gap(NAME, gap);
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        let gap = entry.gap(NAME, &entry.coverage.coordinators_gap);
        facts.coordinators = Fact::new(entry.coverage.coordinators.clone(), gap);
    }

    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        own.coordinators.take_if_longer(&mut reported.coordinators);
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    match subject.image().topic_by_name(OFFSETS_TOPIC) {
        Some(_) => subject.at_brokers(|broker| broker.coordinators.gap()),
        None => Vec::new(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_group_has_its_partition_as_its_hash() {
        for index in 0..PARTITIONS_MAX as i32 {
            assert_eq!(string_hash(&group_of(index)), index);
        }
    }
}
