//! How long each broker takes to answer a cheap request. A JVM with long pauses keeps its session
//! and stays in sync, so nothing else shows that its clients wait.

use std::collections::{BTreeMap, VecDeque};

use kraftd_common::reason::Reason;
use kraftd_core::types::Instant;

use super::gauge::{Gauge, Moment, Reported, Wait};
use super::job::{Outcome, Pace, TICK_MS, Task};
use super::replication::WARM_UP_MS;
use crate::facts::broker::{BrokerFacts, Brokers, SlowResponse};
use crate::facts::entry::{Incoming, Outgoing};
use crate::facts::fact::Fact;
use crate::facts::missing::Missing;
use crate::facts::subject::Subject;

const NAME: &str = "responses";
/// A response is slow if it takes this long, and `PEER_FACTOR` times as long as those of the peers.
const SLOW_MS: u64 = 2_000;
const PEER_FACTOR: u64 = 4;
/// A response counts for this time, or for three periods of a large cluster.
const WINDOW_MS: u64 = 15_000;
/// A command waits for a response that is so much later than usual.
const OVERDUE_MS: u64 = 500;
/// A command starts at most so many of these requests in one tick.
const QUICK_REQUESTS_PER_TICK: u64 = 16;

struct Sample {
    at: Instant,
    response_ms: u64,
}

/// A request without a response so far.
struct Pending {
    last_tick: Instant,
    /// Leaves out the time in which this process did not run.
    waited_ms: u64,
}

#[derive(Default)]
pub(super) struct Responses {
    samples: VecDeque<Sample>,
    pending: Option<Pending>,
    failure: Option<Reason>,
    next: Instant,
    /// A JVM is slow after its start, so earlier responses do not count.
    warm_from: Instant,
}

/// Compares the slowest response of each broker with those of its peers. If all brokers are equally
/// slow, the cause may be the link of this process, and none is named.
pub fn add_slow_responses(brokers: &mut Brokers, slowest_ms: &BTreeMap<i32, u64>) {
    let mut sorted_ms = Vec::from_iter(slowest_ms.values().copied());
    sorted_ms.sort_unstable();
    // For a broker above the median, this is the lower median of the others.
    let Some(&peers_ms) = sorted_ms.get(sorted_ms.len().saturating_sub(2) / 2) else {
        return;
    };

    for (id, &response_ms) in slowest_ms {
        let is_slow = response_ms >= SLOW_MS.max(PEER_FACTOR * peers_ms);
        let slow = is_slow.then_some(SlowResponse {
            response_ms,
            peers_ms,
        });
        brokers.entry(*id).or_default().slow_response = Fact::Known(slow);
    }
}

impl Responses {
    /// `None` without a recent response.
    pub(super) fn slowest_ms(&self, at: &Moment<'_>) -> Option<u64> {
        let recent = self.samples.iter().filter(|sample| sample.is_recent(at));
        recent.map(|sample| sample.response_ms).max()
    }
}

impl Sample {
    fn is_recent(&self, at: &Moment<'_>) -> bool {
        at.now.since(self.at) < WINDOW_MS.max(3 * at.period_ms)
    }
}

impl Pending {
    fn advance(&mut self, now: Instant) {
        // After a longer gap between two ticks, this process has stalled, and not the broker.
        self.waited_ms += now.since(self.last_tick).min(4 * TICK_MS);
        self.last_tick = now;
    }
}

fn interval_ms(at: &Moment<'_>) -> u64 {
    match at.plan.pace {
        Pace::Steady => at.period_ms,
        // A short watch must not fall between two pauses of a broker.
        Pace::Quick => TICK_MS * (at.image.brokers().len() as u64 / QUICK_REQUESTS_PER_TICK),
    }
}

impl Gauge for Responses {
    fn due(&mut self, at: &Moment<'_>) -> Option<Instant> {
        if let Some(pending) = &mut self.pending {
            pending.advance(at.now);
        }

        let has_peers = at.image.brokers().len() > 1;
        (at.plan.times_responses && at.is_active() && has_peers).then_some(self.next)
    }

    fn task(&mut self, at: &Moment<'_>) -> Option<Task> {
        self.pending = Some(Pending {
            last_tick: at.now,
            waited_ms: 0,
        });
        Some(Task::TimeResponse)
    }

    fn learn(&mut self, _: Task, outcome: Outcome, at: &Moment<'_>) {
        let Some(mut pending) = self.pending.take() else {
            return;
        };
        pending.advance(at.now);
        self.next = at.now.plus_ms(interval_ms(at));
        self.samples.retain(|sample| sample.is_recent(at));

        match outcome {
            Outcome::ResponseMs(Ok(measured_ms)) => {
                let response_ms = measured_ms.min(pending.waited_ms);
                let is_excused = at.now < self.warm_from && response_ms >= SLOW_MS;
                if !is_excused {
                    self.samples.push_back(Sample {
                        at: at.now,
                        response_ms,
                    });
                }
                self.failure = None;
            }
            Outcome::ResponseMs(Err(why)) => self.failure = Some(why),
            _ => {}
        }
    }

    /// [`add_slow_responses`] replaces this gap if the broker has responded.
    fn add_to(&self, facts: &mut BrokerFacts, at: &Moment<'_>) {
        if at.plan.times_responses && at.is_active() {
            let why = self.failure.clone().unwrap_or(Reason::Unanswered);
            facts.slow_response = Fact::Missing(why);
        }
    }

    fn restart(&mut self, _: bool, at: &Moment<'_>) {
        *self = Self {
            warm_from: at.now.plus_ms(WARM_UP_MS),
            ..Self::default()
        };
    }

    fn retry_by(&mut self, time: Instant) {
        self.next = self.next.min(time);
    }

    fn wait(&self, at: &Moment<'_>) -> Wait {
        let Some(pending) = &self.pending else {
            return Wait::No;
        };

        // One slow response is enough for the finding.
        let slowest_ms = self.slowest_ms(at).unwrap_or(0);
        let is_overdue = pending.waited_ms >= OVERDUE_MS + 2 * slowest_ms;
        if is_overdue && slowest_ms < SLOW_MS {
            Wait::Long
        } else {
            Wait::No
        }
    }
}

/// The report has only the times of slow brokers, so that the others can share an entry.
impl Reported for Responses {
    fn encode(facts: &BrokerFacts, entry: &mut Outgoing<'_>) {
        let slow = facts.slow_response.value().copied().flatten();
        let row = slow.map(|slow| vec![slow.response_ms.to_string(), slow.peers_ms.to_string()]);
        entry.part(NAME, facts.slow_response.gap(), Vec::from_iter(row));
    }

    fn decode(entry: &Incoming<'_>, facts: &mut BrokerFacts) {
        let rows = entry.part(NAME, |words| {
            Some(SlowResponse {
                response_ms: words.first()?.parse().ok()?,
                peers_ms: words.get(1)?.parse().ok()?,
            })
        });
        facts.slow_response = rows.map(|rows| rows.first().copied());
    }

    /// A prompt response at another time does not refute a slow one.
    fn merge(own: &mut BrokerFacts, reported: &mut BrokerFacts) {
        if own.slow_response.value() < reported.slow_response.value() {
            own.slow_response = Fact::default();
        }
        own.slow_response
            .take_if_better(&mut reported.slow_response);
    }
}

pub(in crate::facts) fn missing(subject: &Subject<'_>) -> Missing {
    if subject.has_followers() {
        subject.at_brokers(|broker| broker.slow_response.gap())
    } else {
        Vec::new()
    }
}
