//! The only module that reads the clocks.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kraftd_core::types::{Instant, Now, Timestamp};

/// The monotonic and the wall clock, as numbers for the core.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: std::time::Instant,
}

impl Clock {
    /// Starts a clock whose monotonic time is 0 at this moment.
    #[expect(
        clippy::disallowed_methods,
        reason = "the core gets its time from here"
    )]
    pub(crate) fn start() -> Self {
        Self {
            start: std::time::Instant::now(),
        }
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the core gets its time from here"
    )]
    pub(crate) fn now(&self) -> Now {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or(Duration::ZERO);
        Now {
            instant: Instant(milliseconds(self.start.elapsed())),
            wall: Timestamp(i64::try_from(wall.as_millis()).unwrap_or(i64::MAX)),
        }
    }

    /// The monotonic time in microseconds.
    pub(crate) fn microseconds(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
