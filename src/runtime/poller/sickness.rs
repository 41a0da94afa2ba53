//! An observer looks for sick brokers while the active controller does not.

use std::time::Duration;

use kraftd_diagnosis::facts::poller::SamplingRound;
use tokio::time::Instant;

use crate::inspection::source::live::Live;

/// The time between two warnings about brokers that cannot be queried.
const WARN_INTERVAL: Duration = Duration::from_secs(3_600);

/// Publishes the result of a round. Warns about a broker that could not be sampled, unless the last
/// warning is recent.
pub(super) fn publish(live: &Live, round: SamplingRound, next_warning_at: &mut Instant) {
    if let Some(why) = &round.failure
        && *next_warning_at <= Instant::now()
    {
        *next_warning_at = Instant::now() + WARN_INTERVAL;
        tracing::warn!("Sick brokers may go unnoticed: {why}; see docs/observer.md#sick-brokers");
    }

    live.set_sampled(Some(round));
}

pub(super) fn is_needed(live: &Live) -> bool {
    let published = live.published();
    let quorum = live.quorum_facts(&live.status()).quorum;
    published.is_current && quorum.needs_local_sampling(&published.image)
}
