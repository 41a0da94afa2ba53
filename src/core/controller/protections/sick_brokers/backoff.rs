//! How long the controller waits before it repeats a test that has failed.

use crate::controller::View;

/// The longest backoff before a sick broker is tried as a leader again, in multiples of the first
/// backoff.
const PROBATION_BACKOFF_FACTOR_MAX: u64 = 10;

/// The brokers' `replica.lag.time.max.ms`, after which a leader drops a lagging follower. We assume
/// that the controller's static config has the same value as theirs.
pub(super) fn replica_lag_max_ms(view: &View<'_>) -> u64 {
    view.settings
        .static_configs
        .get(crate::keys::REPLICA_LAG)
        .and_then(|text| text.trim().parse::<u32>().ok())
        .map_or(30_000, u64::from)
}

/// The time until the next probation of a quarantined broker, or the next test of a link, after
/// this number of `failures`.
pub(super) fn probation_backoff_ms(view: &View<'_>, failures: u32) -> u64 {
    replica_lag_max_ms(view)
        * 2_u64
            .saturating_pow(failures)
            .min(PROBATION_BACKOFF_FACTOR_MAX)
}
