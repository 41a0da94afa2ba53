//! Reads the clocks for the core, which takes the time as an argument.

use std::time::Duration;

use kraftd_core::types::{Instant, Now};
use kraftd_security::transport::wall_clock;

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

    pub(crate) fn now(&self) -> Now {
        Now {
            instant: Instant(milliseconds(self.start.elapsed())),
            wall: wall_clock(),
        }
    }

    /// The monotonic time in microseconds.
    pub(crate) fn microseconds(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

pub(super) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
