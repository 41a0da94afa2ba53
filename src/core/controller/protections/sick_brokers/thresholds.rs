//! The durations by which brokers are judged as sick. All derive from the broker session timeout.

/// The durations of the sick-broker detection. Each comment begins with the value for Kafka's
/// default `broker.session.timeout.ms`.
#[derive(Clone, Copy, Debug)]
pub(super) struct SicknessThresholds {
    /// 9 s, the session timeout. A follower that does not advance for this long has stalled.
    pub session_ms: u64,
    /// 6 s, or three heartbeat intervals. An observed log append or follower stall counts as recent
    /// for this long.
    pub long_window_ms: u64,
    /// 4.5 s. A broker that sends no heartbeat for longer than this counts as paused.
    pub heartbeat_gap_ms: u64,
    /// 3 s, which is enough to query a log end offset twice.
    pub short_window_ms: u64,
    /// 1 s, the interval between two rounds of queries to the brokers.
    pub round_interval_ms: u64,
}

impl SicknessThresholds {
    pub(super) fn new(session_ms: u64) -> Self {
        Self {
            session_ms,
            long_window_ms: session_ms / 3 * 2,
            heartbeat_gap_ms: session_ms / 2,
            short_window_ms: session_ms / 3,
            round_interval_ms: (session_ms / 9).max(50),
        }
    }
}
