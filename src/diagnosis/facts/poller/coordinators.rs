//! Checks that a broker acts as group coordinator for each partition of `__consumer_offsets` that
//! it leads.
//!
//! The check makes up one group name for each partition, and asks the partition's leader to
//! describe that group. It does not use FindCoordinator, which would create the topic.

use std::collections::BTreeMap;

use kraftd_common::backoff::Backoff;
use kraftd_common::reason::Reason;
use kraftd_core::image::FoundPartition;
use kraftd_core::types::java_order::string_hash;
use kraftd_core::types::{ErrorCode, Instant};

use super::job::{GroupProbe, Outcome, Pace, Task};
use super::poll::{BrokerPoll, MeasuringWait, PollContext};
use crate::facts::broker::BrokerFacts;
use crate::facts::fact::Fact;
use crate::facts::layout::CONSUMER_OFFSETS_TOPIC;
use crate::facts::readings::Stall;

const QUERY_INTERVAL_MS: u64 = 30_000;
/// The interval between queries while a broker returns NOT_COORDINATOR, or is reported as stalled.
const NOT_COORDINATOR_INTERVAL_MS: u64 = 2_000;
/// For how long a new leader may return NOT_COORDINATOR before it is reported as stalled.
const NOT_COORDINATOR_MS_MAX: u64 = 10_000;
/// For how long a new leader may be loading its groups before it is reported as stalled. The limit
/// is generous, because loading a large log takes long.
const LOADING_MS_MAX: u64 = 600_000;
/// The check is skipped if `__consumer_offsets` has more partitions than this, which limits the
/// size of a request. The topic usually has 50 partitions.
const PARTITIONS_MAX: usize = 2_000;
/// The prefix of the made-up group names with which coordinators are tested. The manual tells
/// operators to use this prefix in an ACL.
pub(crate) const PROBE_GROUP_PREFIX: &str = "kraftd-probe-";
/// The length of the suffix of a made-up group name. The suffix is a number in base 31, like Java's
/// string hash, and seven digits are enough to produce any 32-bit hash.
const SUFFIX_DIGITS: u32 = 7;
/// The character that stands for the digit 0 in the suffix.
const ZERO_DIGIT: char = 'A';

/// Makes up a group name that Kafka maps to partition `index` of `__consumer_offsets`.
///
/// Kafka takes the name's hash modulo the partition count that the broker saw at startup. The hash
/// of this name is exactly `index`, so the result is the same for any partition count above
/// `index`.
fn group_name_for(index: i32) -> String {
    let base_name = format!(
        "{PROBE_GROUP_PREFIX}{}",
        ZERO_DIGIT.to_string().repeat(SUFFIX_DIGITS as usize)
    );
    let hash_difference = index.wrapping_sub(string_hash(&base_name)).cast_unsigned();
    let digits = (0..SUFFIX_DIGITS)
        .rev()
        .map(|place| hash_difference / 31_u32.pow(place) % 31);
    let letters = digits.filter_map(|digit| char::from_u32(u32::from(ZERO_DIGIT) + digit));
    PROBE_GROUP_PREFIX.chars().chain(letters).collect()
}

/// An error that a coordinator keeps returning for one partition under the same leader epoch.
struct CoordinatorError {
    stall: Stall,
    code: ErrorCode,
    first_seen_at: Instant,
}

impl CoordinatorError {
    fn is_overdue(&self) -> bool {
        let limit_ms = if self.code == ErrorCode::NotCoordinator {
            NOT_COORDINATOR_MS_MAX
        } else {
            LOADING_MS_MAX
        };
        self.stall.ms.unsigned_abs() >= limit_ms
    }
}

/// Tests the group coordinator of one broker.
#[derive(Default)]
pub(super) struct CoordinatorPoll {
    /// The present errors, by partition index.
    errors: Fact<BTreeMap<i32, CoordinatorError>>,
    next_query_at: Instant,
    backoff: Backoff,
}

impl CoordinatorPoll {
    /// Whether the broker returns NOT_COORDINATOR for a partition, but has not done so for long
    /// enough to be reported as stalled.
    fn has_possible_stall(&self) -> bool {
        let mut errors = self.errors.value().into_iter().flat_map(BTreeMap::values);
        errors.any(|error| error.code == ErrorCode::NotCoordinator && !error.is_overdue())
    }

    fn has_reported_stall(&self) -> bool {
        let mut errors = self.errors.value().into_iter().flat_map(BTreeMap::values);
        errors.any(CoordinatorError::is_overdue)
    }

    /// Builds the error state of the probed partition from the response's `code`, including how
    /// long the error has lasted. `None` if `code` is not a coordinator error.
    fn error_for(
        &self,
        probe: GroupProbe,
        code: ErrorCode,
        now: Instant,
    ) -> Option<CoordinatorError> {
        use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
        if !matches!(
            code,
            NotCoordinator | CoordinatorLoadInProgress | CoordinatorNotAvailable
        ) {
            return None;
        }

        // Count the error's duration from zero again if the error code or the leader epoch has
        // changed.
        let mut stall = probe.partition;
        let errors = self.errors.value();
        let previous_error = errors.and_then(|errors| errors.get(&stall.index));
        let same_error = previous_error
            .filter(|error| error.code == code && error.stall.leader_epoch == stall.leader_epoch);
        let since = same_error.map_or(now, |error| error.first_seen_at);
        stall.ms = now.since(since).cast_signed();
        Some(CoordinatorError {
            stall,
            code,
            first_seen_at: since,
        })
    }
}

impl BrokerPoll for CoordinatorPoll {
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        let topic = context.image.topic_by_name(CONSUMER_OFFSETS_TOPIC)?;
        (context.reads_offsets() && topic.partition_count() <= PARTITIONS_MAX)
            .then_some(self.next_query_at)
    }

    fn start_task(&mut self, context: &PollContext<'_>) -> Option<Task> {
        self.next_query_at = context.now.plus_ms(NOT_COORDINATOR_INTERVAL_MS);
        let partitions = context
            .image
            .topic_by_name(CONSUMER_OFFSETS_TOPIC)?
            .found_partitions();
        let led_partitions =
            partitions.filter(|partition| partition.state.leader() == context.broker.0);
        let probes = Vec::from_iter(led_partitions.map(|partition| GroupProbe {
            group: group_name_for(partition.index.0),
            partition: stall_of(partition),
        }));

        if probes.is_empty() {
            self.errors = Fact::Known(BTreeMap::new());
            return None;
        }
        Some(Task::DescribeGroups(probes))
    }

    fn handle_outcome(&mut self, task: Task, outcome: Outcome, context: &PollContext<'_>) {
        let (Task::DescribeGroups(probes), Outcome::Groups(result)) = (task, outcome) else {
            return;
        };

        let errors = result.map(|codes| {
            let results = probes.into_iter().zip(codes);
            results
                .filter_map(|(probe, code)| self.error_for(probe, code?, context.now))
                .map(|error| (error.stall.index, error))
                .collect()
        });
        self.errors = Fact::from(errors);

        // A reported stall is queried often too, so that its finding ends when the stall does.
        let period_ms = if !self.has_possible_stall() && !self.has_reported_stall() {
            QUERY_INTERVAL_MS
        } else if context.options.pace == Pace::Quick {
            NOT_COORDINATOR_INTERVAL_MS / 2
        } else {
            NOT_COORDINATOR_INTERVAL_MS
        };
        let backoff_ms = self.backoff.after_ms(self.errors.gap(), period_ms);
        self.next_query_at = context.now.plus_ms(backoff_ms.max(period_ms));
    }

    fn add_to_facts(&self, facts: &mut BrokerFacts, _: &PollContext<'_>) {
        let Some(errors) = self.errors.value() else {
            facts.stalled_coordinators =
                Fact::Missing(self.errors.gap().cloned().unwrap_or_default());
            return;
        };

        let overdue_errors = errors.values().filter(|error| error.is_overdue());
        let stalls = Vec::from_iter(overdue_errors.map(|error| error.stall.clone()));
        let incomplete_reason = (stalls.len() < errors.len())
            .then(|| Reason::Other("a coordinator is still loading".to_owned()));
        facts.stalled_coordinators = Fact::new(stalls, incomplete_reason);
    }

    fn restart(&mut self, _: bool, _: &PollContext<'_>) {
        *self = Self::default();
    }

    fn retry_by(&mut self, time: Instant) {
        self.next_query_at = self.next_query_at.min(time);
    }

    fn remaining_wait(&self, _: &PollContext<'_>) -> MeasuringWait {
        if self.has_possible_stall() {
            MeasuringWait::Long
        } else {
            MeasuringWait::No
        }
    }
}

/// Creates a [`Stall`] that identifies this partition and its leader epoch. The caller fills in the
/// measurements.
pub(super) fn stall_of(partition: FoundPartition<'_>) -> Stall {
    Stall {
        topic: partition.topic.name().to_owned(),
        index: partition.index.0,
        leader_epoch: partition.state.leader_epoch(),
        ..Stall::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_group_has_its_partition_as_its_hash() {
        for index in 0..PARTITIONS_MAX as i32 {
            assert_eq!(string_hash(&group_name_for(index)), index);
        }
    }
}
