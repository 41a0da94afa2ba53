//! Limits the periodic work for the waiting elections when there are very many of them.
//!
//! A *sweep* checks all waiting elections, to notice expired waits and to repeat failed queries.
//! Each query takes a new connection. Neither may happen for each of hundreds of returning brokers,
//! so both wait for a time that grows with the number of elections. With few, that time is 0.

use crate::types::Instant;

/// The interval between two sweeps if few elections wait.
const SWEEP_INTERVAL_MS: u64 = 100;
/// Sweeps and small queries wait a millisecond for this many elections.
const ELECTIONS_PER_BACKOFF_MS: usize = 200;
/// Arriving answers postpone a sweep to at most this multiple of its backoff.
const SWEEP_BACKOFFS_MAX: u64 = 6;
/// The longest time for which a query waits for further partitions.
const QUERY_LINGER_MS_MAX: u64 = 1_000;

const fn backoff_ms(waiting_count: usize) -> u64 {
    (waiting_count / ELECTIONS_PER_BACKOFF_MS) as u64
}

/// How long a query that is not full waits for further partitions, after the previous answer.
pub(super) fn query_linger_ms(waiting_count: usize) -> u64 {
    backoff_ms(waiting_count).min(QUERY_LINGER_MS_MAX)
}

/// The usual time from the end of a sweep to the next one.
pub(super) const fn sweep_interval_ms(waiting_count: usize) -> u64 {
    SWEEP_INTERVAL_MS + backoff_ms(waiting_count)
}

/// The events from which the backoff of the next sweep counts.
#[derive(Debug, Default)]
pub(super) struct SweepBackoff {
    /// When the last sweep began, or the first of the elections.
    pub swept_at: Instant,
    /// When a broker last reported a log for an election.
    pub answered_at: Instant,
}

impl SweepBackoff {
    /// The earliest time for the next sweep, even if the wait of an election expires before.
    pub(super) fn end(&self, waiting_count: usize) -> Instant {
        let backoff_ms = backoff_ms(waiting_count);
        let earliest = self.swept_at.plus_ms(backoff_ms);
        let latest = self.swept_at.plus_ms(SWEEP_BACKOFFS_MAX * backoff_ms);

        // While answers arrive, a sweep would mostly find elections whose queries are on their way.
        let answers_end_at = self.answered_at.plus_ms(2 * query_linger_ms(waiting_count));
        answers_end_at.clamp(earliest, latest)
    }
}
