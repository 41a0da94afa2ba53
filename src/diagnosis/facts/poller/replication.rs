//! Measures each broker as a follower: whether it replicates more slowly than other brokers, and
//! whether its out-of-sync replicas are catching up.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_common::reason::Reason;
use kraftd_core::image::Image;
use kraftd_core::types::{Instant, NodeId, Uuid};

use super::catch_up::CatchUpTracker;
use super::job::{Job, Outcome, Pace, Task};
use super::lateness::LatenessTracker;
use super::leader_sampler::LeaderSampler;
use super::poll::{MeasuringWait, PollContext, PollerInput};
use crate::facts::broker::Replication;

/// A JVM is slow after its start, so a broker is not reported as slow for this long after it has
/// registered or changed its phase.
pub(crate) const WARM_UP_MS: u64 = 30_000;

/// The state of the offset queries to one broker.
#[derive(Default)]
struct QueryState {
    /// The end of the broker's warm-up; see [`WARM_UP_MS`].
    warm_up_ends_at: Instant,
    failure: Option<Reason>,
    /// Whether the broker has responded to the last query.
    has_answered: bool,
}

/// Measures the replication of all brokers.
#[derive(Default)]
pub(super) struct ReplicationPoll {
    query_states: BTreeMap<NodeId, QueryState>,
    leader_sampler: LeaderSampler,
    lateness: LatenessTracker,
    catch_up: CatchUpTracker,
}

impl ReplicationPoll {
    pub(super) fn restart(&mut self, broker: NodeId, now: Instant) {
        let state = QueryState {
            warm_up_ends_at: now.plus_ms(WARM_UP_MS),
            ..QueryState::default()
        };
        self.query_states.insert(broker, state);
        self.lateness.forget(broker);
    }

    /// Forgets the last failed query of a broker that responds again. A broker that neither leads
    /// nor lags, as after a restart, gets no further query that would replace the failure.
    pub(super) fn forget_failure(&mut self, broker: NodeId) {
        self.query_states.entry(broker).or_default().failure = None;
    }

    pub(super) fn is_catching_up(&self, broker: NodeId) -> bool {
        self.catch_up.is_copying(broker)
    }

    pub(super) fn next_tasks(
        &mut self,
        PollerInput { image, now, .. }: PollerInput<'_>,
        pace: Pace,
        hidden_topics: &BTreeSet<Uuid>,
    ) -> Vec<(NodeId, Task)> {
        let suspect_leaders = self.lateness.leaders_with_delays(now);
        let mut tasks =
            self.leader_sampler
                .next_tasks(image, pace, &suspect_leaders, hidden_topics);
        tasks.extend(self.catch_up.next_tasks(image, pace, hidden_topics, now));
        tasks
    }

    pub(super) fn handle_outcome(&mut self, job: Job, outcome: Outcome, now: Instant) {
        let Outcome::LogEndOffsets(queried_offsets) = outcome else {
            return;
        };

        // Ignore a failure that directly follows a successful query, because the broker may just
        // be shutting down.
        let state = self.query_states.entry(job.broker).or_default();
        state.failure = if state.has_answered {
            None
        } else {
            queried_offsets.failure.clone()
        };
        state.has_answered = queried_offsets.failure.is_none();

        if let Task::FindLateFollowers(probes) = &job.task {
            let mut follower_results =
                self.leader_sampler
                    .add_offsets(job.broker, probes, &queried_offsets);
            follower_results.retain(|id, _| {
                self.query_states
                    .get(id)
                    .is_none_or(|state| state.warm_up_ends_at <= now)
            });
            self.lateness.add_results(
                job.broker,
                &follower_results,
                queried_offsets.round_trip_ms,
                now,
            );
        } else if let Task::MeasureLag(probes) = &job.task {
            self.catch_up
                .add_offsets(job.broker, probes, &queried_offsets, now);
        }
    }

    pub(super) fn remaining_wait(&self, now: Instant, has_leader_measured: bool) -> MeasuringWait {
        if !has_leader_measured
            && (self.lateness.has_possibly_slow_follower(now)
                || self.catch_up.has_possibly_stuck_follower())
        {
            MeasuringWait::Long
        } else if self.lateness.has_samples() || self.catch_up.has_lagging_followers() {
            MeasuringWait::Briefly
        } else {
            MeasuringWait::No
        }
    }

    /// The replication of each follower that is slow or lags, by broker id.
    pub(super) fn results(&self, image: &Image, now: Instant) -> BTreeMap<NodeId, Replication> {
        let mut results = BTreeMap::<NodeId, Replication>::new();
        for slowness in self.lateness.slow_followers(image, now) {
            let replication = results.entry(slowness.broker).or_default();
            replication.slowness = Some(slowness);
        }
        for progress in self.catch_up.progress(now) {
            let replication = results.entry(progress.broker).or_default();
            replication.progress.push(progress);
        }
        results
    }

    /// Why the results may be incomplete for `context.broker`.
    pub(super) fn gap(&self, context: &PollContext<'_>) -> Option<Reason> {
        let state = self.query_states.get(&context.broker);
        let failure = state.and_then(|state| state.failure.clone());
        failure.or_else(|| context.hidden_topics_gap())
    }
}
