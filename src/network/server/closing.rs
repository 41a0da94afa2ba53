//! Why connections end, and the warnings about invalid input: limited, so that ten thousand invalid
//! connections cannot flood the log.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::lock;

/// How many warnings may be logged in a burst.
const BURST: u32 = 20;
/// After a burst, one more warning may be logged in each period of this length.
const PERIOD: Duration = Duration::from_secs(1);

/// Why a connection ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Closing {
    /// The peer sent invalid input: counted and logged as a warning.
    Garbage(String),
    /// A normal end, such as an idle connection: logged at debug.
    Quiet(String),
}

/// The warnings about closed connections of all listeners.
#[derive(Debug)]
pub struct Warnings {
    total: AtomicU64,
    limit: Mutex<Limit>,
}

#[derive(Debug)]
struct Limit {
    /// How many warnings may be logged now.
    left: u32,
    refilled: Instant,
    suppressed: u64,
}

impl Warnings {
    pub fn new(now: Instant) -> Self {
        Self {
            total: AtomicU64::new(0),
            limit: Mutex::new(Limit {
                left: BURST,
                refilled: now,
                suppressed: 0,
            }),
        }
    }

    /// The number of warnings since the start, with the suppressed ones.
    pub(crate) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Counts a warning, and logs it unless too many were logged.
    pub fn warn(&self, peer: SocketAddr, listener: &str, reason: &str) {
        self.total.fetch_add(1, Ordering::Relaxed);
        let suppressed = lock(&self.limit).take(Instant::now());
        match suppressed {
            None => {}
            Some(0) => {
                tracing::warn!("Closed connection from {peer} on listener {listener}: {reason}")
            }
            Some(count) => tracing::warn!(
                "Closed connection from {peer} on listener {listener}: {reason} ({count} more \
                 such warnings were suppressed)"
            ),
        }
    }
}

impl Limit {
    /// Takes one warning from the allowance. Returns how many were suppressed before it, or `None`
    /// if this warning is suppressed too.
    fn take(&mut self, now: Instant) -> Option<u64> {
        let periods = now.saturating_duration_since(self.refilled).as_millis() / PERIOD.as_millis();
        if periods > 0 {
            let periods = u32::try_from(periods).unwrap_or(u32::MAX);
            self.left = self.left.saturating_add(periods).min(BURST);
            self.refilled = now;
        }
        if self.left == 0 {
            self.suppressed += 1;
            return None;
        }
        self.left -= 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_limited_and_the_suppressed_ones_counted() {
        let start = Instant::now();
        let mut limit = Limit {
            left: BURST,
            refilled: start,
            suppressed: 0,
        };
        let logged =
            |limit: &mut Limit, now| (0..1000).filter(|_| limit.take(now).is_some()).count();
        assert_eq!(logged(&mut limit, start), 20);
        assert_eq!(limit.take(start + PERIOD), Some(980));
        assert_eq!(limit.take(start + PERIOD), None);
        // A long pause allows one more burst.
        assert_eq!(logged(&mut limit, start + PERIOD * 1000), 20);
    }
}
