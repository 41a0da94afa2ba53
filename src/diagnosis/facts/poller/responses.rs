//! Measures how long each broker takes to answer a cheap request. A broker with long JVM pauses can
//! keep its session and stay in the ISR, so nothing else shows that its clients are waiting.

use std::collections::{BTreeMap, VecDeque};

use kraftd_common::reason::Reason;
use kraftd_core::types::{Instant, NodeId};

use super::job::{Outcome, Pace, TICK_MS, Task};
use super::poll::{BrokerPoll, MeasuringWait, PollContext};
use super::replication::WARM_UP_MS;
use crate::facts::broker::{BrokerFacts, Brokers, SlowResponse};
use crate::facts::fact::Fact;

/// A response is slow if it takes at least this long, and at least `SLOWER_THAN_PEERS_FACTOR` times
/// the median of the other brokers.
pub(super) const SLOW_RESPONSE_MS: u64 = 2_000;
const SLOWER_THAN_PEERS_FACTOR: u64 = 4;
/// A response time is kept for this long, or for three query intervals if that is longer.
const SAMPLE_WINDOW_MS: u64 = 15_000;
/// A command waits for a pending response once the request has taken this much longer than twice
/// the broker's slowest recent response.
const OVERDUE_MARGIN_MS: u64 = 500;
/// A command sends about this many timed requests in one tick, across all brokers.
const QUICK_REQUESTS_PER_TICK: u64 = 16;

struct Sample {
    time: Instant,
    response_ms: u64,
}

/// A request whose response has not arrived yet.
struct PendingRequest {
    last_tick: Instant,
    /// For how long the request has waited, without the time in which this process was stalled.
    waited_ms: u64,
}

/// Measures the response times of one broker.
#[derive(Default)]
pub(super) struct ResponseTimePoll {
    samples: VecDeque<Sample>,
    pending_request: Option<PendingRequest>,
    failure: Option<Reason>,
    next_query_at: Instant,
    /// The end of the broker's warm-up. A JVM is slow after its start, so slow responses before
    /// this time do not count.
    warm_up_ends_at: Instant,
}

/// Records in `brokers` which of them respond much more slowly than the others.
/// `slowest_ms_by_broker` has each broker's slowest recent response time. If all brokers are
/// equally slow, none is marked, because the cause may be the network of this process.
pub fn add_slow_responses(brokers: &mut Brokers, slowest_ms_by_broker: &BTreeMap<NodeId, u64>) {
    let mut sorted_ms = Vec::from_iter(slowest_ms_by_broker.values().copied());
    sorted_ms.sort_unstable();
    // For any broker in the slower half, this is the lower median of all other brokers. Only such a
    // broker can be slow, so one value serves for all comparisons.
    let Some(&peer_median_ms) = sorted_ms.get(sorted_ms.len().saturating_sub(2) / 2) else {
        return;
    };

    for (id, &response_ms) in slowest_ms_by_broker {
        let is_slow =
            response_ms >= SLOW_RESPONSE_MS.max(SLOWER_THAN_PEERS_FACTOR * peer_median_ms);
        let slow_response = is_slow.then_some(SlowResponse {
            response_ms,
            peer_median_response_ms: peer_median_ms,
        });
        brokers.entry(*id).or_default().slow_response = Fact::Known(slow_response);
    }
}

impl ResponseTimePoll {
    /// The duration of the broker's slowest recent response. `None` without a recent response.
    pub(super) fn slowest_response_ms(&self, context: &PollContext<'_>) -> Option<u64> {
        let recent_samples = self
            .samples
            .iter()
            .filter(|sample| sample.is_recent(context));
        recent_samples.map(|sample| sample.response_ms).max()
    }
}

impl Sample {
    fn is_recent(&self, context: &PollContext<'_>) -> bool {
        context.now.since(self.time) < SAMPLE_WINDOW_MS.max(3 * context.query_interval_ms)
    }
}

impl PendingRequest {
    fn update_waited_time(&mut self, now: Instant) {
        // Count at most four ticks. A longer time between two calls means that this process was
        // stalled, which is not the broker's fault.
        self.waited_ms += now.since(self.last_tick).min(4 * TICK_MS);
        self.last_tick = now;
    }
}

fn interval_ms(context: &PollContext<'_>) -> u64 {
    match context.options.pace {
        Pace::Steady => context.query_interval_ms,
        // A command sends requests as often as `QUICK_REQUESTS_PER_TICK` allows, so that its short
        // measurement does not miss a JVM pause.
        Pace::Quick => TICK_MS * (context.image.brokers().len() as u64 / QUICK_REQUESTS_PER_TICK),
    }
}

impl BrokerPoll for ResponseTimePoll {
    fn poll_due_time(&mut self, context: &PollContext<'_>) -> Option<Instant> {
        if let Some(pending) = &mut self.pending_request {
            pending.update_waited_time(context.now);
        }

        let has_peers = context.image.brokers().len() > 1;
        (context.options.measures_response_times && context.is_active() && has_peers)
            .then_some(self.next_query_at)
    }

    fn start_task(&mut self, context: &PollContext<'_>) -> Option<Task> {
        self.pending_request = Some(PendingRequest {
            last_tick: context.now,
            waited_ms: 0,
        });
        Some(Task::MeasureResponseTime)
    }

    fn handle_outcome(&mut self, _: Task, outcome: Outcome, context: &PollContext<'_>) {
        let Some(mut pending) = self.pending_request.take() else {
            return;
        };
        pending.update_waited_time(context.now);
        self.next_query_at = context.now.plus_ms(interval_ms(context));
        self.samples.retain(|sample| sample.is_recent(context));

        match outcome {
            Outcome::ResponseMs(Ok(measured_ms)) => {
                let response_ms = measured_ms.min(pending.waited_ms);
                let is_slow_in_warm_up =
                    context.now < self.warm_up_ends_at && response_ms >= SLOW_RESPONSE_MS;
                if !is_slow_in_warm_up {
                    self.samples.push_back(Sample {
                        time: context.now,
                        response_ms,
                    });
                }
                self.failure = None;
            }
            Outcome::ResponseMs(Err(reason)) => self.failure = Some(reason),
            _ => {}
        }
    }

    /// Marks the response time as missing. [`add_slow_responses`] overwrites that afterwards if the
    /// broker has responded recently.
    fn add_to_facts(&self, facts: &mut BrokerFacts, context: &PollContext<'_>) {
        if context.options.measures_response_times && context.is_active() {
            let reason = self.failure.clone().unwrap_or(Reason::Unanswered);
            facts.slow_response = Fact::Missing(reason);
        }
    }

    fn restart(&mut self, _: bool, context: &PollContext<'_>) {
        *self = Self {
            warm_up_ends_at: context.now.plus_ms(WARM_UP_MS),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        self.next_query_at = self.next_query_at.min(time);
    }

    fn remaining_wait(&self, context: &PollContext<'_>) -> MeasuringWait {
        let Some(pending) = &self.pending_request else {
            return MeasuringWait::No;
        };

        // Wait for an overdue response, unless an earlier response was already slow enough to
        // report the broker.
        let slowest_ms = self.slowest_response_ms(context).unwrap_or(0);
        let is_overdue = pending.waited_ms >= OVERDUE_MARGIN_MS + 2 * slowest_ms;
        if is_overdue && slowest_ms < SLOW_RESPONSE_MS {
            MeasuringWait::Long
        } else {
            MeasuringWait::No
        }
    }
}
