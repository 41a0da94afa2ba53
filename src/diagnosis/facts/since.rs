//! The start of a state, as far as the log shows it.

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::clock;

/// When a state began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Since {
    pub time: Timestamp,
    /// Otherwise it may have begun earlier.
    pub is_exact: bool,
}

impl Since {
    pub const fn exactly(time: Timestamp) -> Self {
        let is_exact = true;
        Self { time, is_exact }
    }

    pub const fn at_least(time: Timestamp) -> Self {
        let is_exact = false;
        Self { time, is_exact }
    }

    /// ` since 21:55:10 UTC`, or nothing if the time is unknown.
    pub fn clause(since: Option<Self>, now: Timestamp) -> String {
        since.map_or_else(String::new, |it| {
            let bound = if it.is_exact { "" } else { "at least " };
            format!(" since {bound}{}", clock(it.time, now))
        })
    }
}
