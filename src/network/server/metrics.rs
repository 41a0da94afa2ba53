//! Counters of the Kafka protocol's requests and connections, for the whole process.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use kraftd_core::types::statistics::{Rates, Series};
use kraftd_core::types::{ErrorCode, Instant};

use crate::lock;

/// The counters of this process.
pub static METRICS: LazyLock<Metrics> = LazyLock::new(Metrics::default);

/// The upper bounds of the buckets of request durations, in seconds.
pub const BUCKETS: [f64; 12] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0,
];

#[derive(Debug, Default)]
pub struct Metrics {
    pub connections: Arc<Stats>,
    /// Failed SASL logins, TLS handshakes and HTTP logins.
    pub failed_logins: AtomicU64,
    apis: Mutex<BTreeMap<&'static str, ApiMetrics>>,
}

/// Counters of all listeners.
#[derive(Debug, Default)]
pub struct Stats {
    /// Open connections.
    pub open: AtomicU64,
    /// Connections accepted since the start.
    pub accepted: AtomicU64,
    /// Connections rejected by a limit since the start.
    pub rejected: AtomicU64,
    /// Connections whose task panicked since the start: each is a bug.
    pub panicked: AtomicU64,
}

/// The answered requests of one API.
#[derive(Clone, Debug, Default)]
pub struct ApiMetrics {
    pub by_version: BTreeMap<i16, Requests>,
    /// The time until each response was ready, in microseconds.
    pub total_us: Series,
    /// For each of [`BUCKETS`], the requests that took at most that long.
    pub buckets: [u64; BUCKETS.len()],
    /// Requests that were rejected as a whole, by the name of the error.
    pub rejected: BTreeMap<&'static str, u64>,
}

/// The answered requests of one version of an API.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requests {
    pub count: u64,
    pub rates: Rates,
}

impl ApiMetrics {
    fn advance(&mut self, now: Instant) {
        self.total_us.advance(now);
        for requests in self.by_version.values_mut() {
            requests.rates.advance(requests.count, now);
        }
    }
}

/// The current instant, measured from the first call of this function.
fn now() -> Instant {
    static START: LazyLock<tokio::time::Instant> = LazyLock::new(tokio::time::Instant::now);
    Instant(u64::try_from(START.elapsed().as_millis()).unwrap_or(u64::MAX))
}

impl Metrics {
    /// The metrics of each API that had a request.
    pub fn apis(&self) -> BTreeMap<&'static str, ApiMetrics> {
        let now = now();
        let mut apis = lock(&self.apis);
        apis.values_mut().for_each(|api| api.advance(now));
        apis.clone()
    }

    pub(crate) fn count_response(&self, api: &'static str, version: i16, duration: Duration) {
        let first = BUCKETS.partition_point(|bound| *bound < duration.as_secs_f64());
        let now = now();

        let mut apis = lock(&self.apis);
        let api = apis.entry(api).or_default();
        api.advance(now);
        api.by_version.entry(version).or_default().count += 1;
        api.buckets[first..]
            .iter_mut()
            .for_each(|count| *count += 1);
        api.total_us
            .add(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX));
    }

    pub(crate) fn count_rejection(&self, api: &'static str, code: ErrorCode) {
        let mut apis = lock(&self.apis);
        let rejected = &mut apis.entry(api).or_default().rejected;
        *rejected.entry(code.name()).or_default() += 1;
    }

    pub fn count_failed_login(&self) {
        self.failed_logins.fetch_add(1, Ordering::Relaxed);
    }
}
