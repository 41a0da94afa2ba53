//! The durations of this rule, which all follow from the session timeout.

/// In milliseconds. The comments give the values for Kafka's default session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    /// 9 s: a follower that stands still for so long has stalled.
    pub session: u64,
    /// 6 s: three heartbeats.
    pub long: u64,
    /// 4.5 s: a broker without a heartbeat for so long has paused.
    pub pause: u64,
    /// 3 s: enough for two samples.
    pub short: u64,
    /// 1 s: between two rounds of queries.
    pub period: u64,
}

impl Times {
    pub(super) fn new(session: u64) -> Self {
        Self {
            session,
            long: session / 3 * 2,
            pause: session / 2,
            short: session / 3,
            period: (session / 9).max(50),
        }
    }
}
