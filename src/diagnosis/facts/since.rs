//! The time at which a state, such as an outage, began. The metadata log may show only that it
//! began no later than some time.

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

    /// Text such as ` since 21:55:10 UTC` to append to a message. Empty if `since` is `None`.
    pub fn to_message_suffix(since: Option<Self>, now: Timestamp) -> String {
        let Some(since) = since else {
            return String::new();
        };
        let qualifier = if since.is_exact { "" } else { "at least " };
        format!(" since {qualifier}{}", clock(since.time, now))
    }
}
