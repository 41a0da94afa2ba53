//! Remembers across a broker's restarts when it was fenced and unfenced, and whether it answers our
//! queries.

use crate::image::Broker;
use crate::types::{BrokerEpoch, Instant};

/// A broker counts as unreachable for the controller once its queries have failed for this long.
pub(super) const UNREACHABLE_MS: u64 = 20_000;

/// The period since a broker's latest unfencing. The log comparison uses it to decide whether the
/// answer of a restarted broker is worth waiting for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UnfencedPeriod {
    /// When the broker was last unfenced; `None` if an earlier controller unfenced it.
    pub unfenced_at: Option<Instant>,
    /// When the broker was last fenced. If an earlier controller fenced it, the time at which this
    /// one became active.
    pub fenced_at: Instant,
    /// The last broker epoch in which the broker answered a query, even with a refusal.
    answered_in_epoch: Option<BrokerEpoch>,
    /// The broker's process has never answered a log query, although it sent heartbeats while the
    /// queries failed.
    pub is_unresponsive: bool,
    /// The broker was unresponsive in its previous unfenced period, and has not answered since.
    pub was_unresponsive: bool,
    /// For how long the controller's own backlog has delayed its queries to the broker.
    paused_ms: u64,
    /// The end of the last such delay.
    paused_until: Instant,
}

impl UnfencedPeriod {
    /// Records that the controller's backlog has delayed a query to the broker between these times.
    pub(super) fn pause(&mut self, from: Instant, now: Instant) {
        let from = from.max(self.unfenced_at.unwrap_or_default());
        if from < now {
            self.paused_ms += now.since(from);
            self.paused_until = now;
        }
    }

    /// When a wait for the broker ends that begins at `start`, and takes `wait_ms` without the
    /// pauses. Only the sum of the pauses is known, so they count as if they were contiguous.
    pub(super) fn end_of_wait(&self, start: Instant, wait_ms: u64) -> Instant {
        let paused_ms = self.paused_ms.min(self.paused_until.since(start));
        start.plus_ms(wait_ms).plus_ms(paused_ms)
    }

    /// Begins the broker's next unfenced period.
    pub(super) fn on_unfenced(&mut self, now: Instant) {
        self.unfenced_at = Some(now);
        self.paused_ms = 0;
        self.was_unresponsive = std::mem::take(&mut self.is_unresponsive);
    }

    pub(super) const fn on_answer(&mut self, broker: &Broker) {
        self.answered_in_epoch = Some(broker.epoch);
        self.is_unresponsive = false;
        self.was_unresponsive = false;
    }

    /// Records a heartbeat of an active broker whose queries keep failing. Failures alone do not
    /// make a broker unresponsive, because one that has died fails its last queries too.
    pub(super) fn on_heartbeat_while_failing(&mut self, broker: &Broker, now: Instant) {
        let has_answered = self.answered_in_epoch == Some(broker.epoch);
        let has_had_time = self
            .unfenced_at
            .is_none_or(|at| now.since(at) >= UNREACHABLE_MS);
        self.is_unresponsive |= !has_answered && has_had_time;
    }
}
