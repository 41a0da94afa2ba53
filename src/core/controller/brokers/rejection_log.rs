//! Logs rejected broker registrations. The response has only an error code, so the controller's log
//! is the only place that shows the reason.

use std::collections::BTreeSet;

use crate::types::{ApiError, ErrorCode, Instant, NodeId, OneLine, Uuid};

/// The interval in which the same rejection is logged only once. A broker repeats its request
/// several times a second.
const LOG_INTERVAL_MS: u64 = 60_000;

/// The maximum number of rejections logged in one interval. Without it, a client could flood the
/// log by changing the broker id or incarnation id in each request.
const LINES_PER_INTERVAL_MAX: usize = 1_000;

/// The length at which the logged reason is truncated, because it may contain text from the
/// request.
const REASON_CHARS_MAX: usize = 300;

/// The advice for a broker that does not support a finalized feature. A likely cause is that
/// `kraftd format` finalizes the levels of the newest release by default.
const UNSUPPORTED_VERSION_ADVICE: &str = " Upgrade the broker, or format a new cluster for the \
    broker's release, for example with `-r 4.3` (in a container: \
    KRAFTD_FORMAT_OPTIONS=\"-r 4.3\").";

/// The rejections that were logged in the current interval.
#[derive(Debug, Default)]
pub(in crate::controller) struct RejectionLog {
    interval_end: Instant,
    /// The broker id, incarnation id and error code of each logged rejection.
    logged_rejections: BTreeSet<(NodeId, Uuid, i16)>,
}

impl RejectionLog {
    /// Records a rejection and returns its log line. Returns `None` for a repetition, or if the
    /// interval has reached its limit of lines.
    pub(super) fn record_rejection(
        &mut self,
        broker: NodeId,
        incarnation: Uuid,
        error: &ApiError,
        now: Instant,
    ) -> Option<String> {
        if now >= self.interval_end {
            self.interval_end = now.plus_ms(LOG_INTERVAL_MS);
            self.logged_rejections.clear();
        }

        let reason = error.message.as_deref().unwrap_or_default().chars();
        let reason: String = reason.take(REASON_CHARS_MAX).collect();
        let advice = match error.code {
            ErrorCode::UnsupportedVersion => UNSUPPORTED_VERSION_ADVICE,
            _ => "",
        };
        let reason = OneLine(&reason);
        let line = format!("Rejected the registration of broker {broker}: {reason}{advice}");

        let key = (broker, incarnation, error.code.code());
        if self.logged_rejections.len() >= LINES_PER_INTERVAL_MAX {
            return None;
        }
        let is_new = self.logged_rejections.insert(key);
        is_new.then_some(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_in_number_and_length() {
        let mut log = RejectionLog::default();
        let error = ApiError::new(ErrorCode::InconsistentClusterId, "a\n".repeat(9_000));
        let mut line = |id, ms| {
            let now = Instant::default().plus_ms(ms);
            log.record_rejection(NodeId(id), Uuid::nil(), &error, now)
        };
        let first = line(1, 0).unwrap();
        assert!(first.len() < 600 && !first.contains('\n'), "{first}");
        assert_eq!(line(1, LOG_INTERVAL_MS - 1), None);
        let lines = (1..5_000).filter_map(|id| line(id, LOG_INTERVAL_MS));
        assert_eq!(lines.count(), LINES_PER_INTERVAL_MAX);
    }

    #[test]
    fn line_about_an_older_broker_names_the_remedy() {
        let error = ApiError::new(ErrorCode::UnsupportedVersion, "in any words");
        let line = RejectionLog::default().record_rejection(
            NodeId(1),
            Uuid::nil(),
            &error,
            Instant::default(),
        );
        assert!(line.unwrap().contains("KRAFTD_FORMAT_OPTIONS"));
    }
}
