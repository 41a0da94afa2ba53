//! What the controller remembers of a broker across its restarts. A *run* begins at an unfencing.

use crate::image::Broker;
use crate::types::{BrokerEpoch, Instant};

/// A broker counts as unreachable once its queries have failed for so long.
pub(super) const UNREACHABLE_MS: u64 = 20_000;

/// The latest run of one broker.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Run {
    /// `None` if an earlier controller has unfenced the broker.
    pub unfenced_at: Option<Instant>,
    /// The last registration that has answered a query, even with a refusal.
    answered_in: Option<BrokerEpoch>,
    /// The process has never answered, although it sent heartbeats while its queries failed.
    pub is_mute: bool,
    /// The same holds for the run before, and no answer has come since.
    pub was_mute: bool,
}

impl Run {
    pub(super) fn begin(&mut self, now: Instant) {
        self.unfenced_at = Some(now);
        self.was_mute = std::mem::take(&mut self.is_mute);
    }

    pub(super) const fn answered(&mut self, broker: &Broker) {
        self.answered_in = Some(broker.epoch);
        (self.is_mute, self.was_mute) = (false, false);
    }

    /// A heartbeat of an active broker whose queries keep failing. Failures alone show nothing,
    /// because a broker that has died fails its last queries too.
    pub(super) fn beats_while_failing(&mut self, broker: &Broker, now: Instant) {
        let has_had_time = |unfenced_at| now.since(unfenced_at) >= UNREACHABLE_MS;
        self.is_mute |=
            self.answered_in != Some(broker.epoch) && self.unfenced_at.is_none_or(has_had_time);
    }
}
