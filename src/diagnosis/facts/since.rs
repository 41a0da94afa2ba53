//! The start of a state, as far as the log shows it.

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::clock;

/// When a state began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Since {
    pub time: Timestamp,
    /// If false, the state may have begun before `time`.
    pub is_exact: bool,
}

impl Since {
    pub const fn exactly(time: Timestamp) -> Self {
        Self {
            time,
            is_exact: true,
        }
    }

    pub const fn at_least(time: Timestamp) -> Self {
        Self {
            time,
            is_exact: false,
        }
    }

    /// A clause such as ` since 21:55:10 UTC`, or an empty string if the time is unknown.
    pub fn clause(since: Option<Self>, now: Timestamp) -> String {
        let Some(since) = since else {
            return String::new();
        };
        let bound = if since.is_exact { "" } else { "at least " };
        format!(" since {bound}{}", clock(since.time, now))
    }
}
