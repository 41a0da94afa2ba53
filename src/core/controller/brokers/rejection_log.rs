//! Logs rejected broker registrations. The response has only an error code, so only the
//! controller has the reason.

use std::collections::BTreeSet;

use crate::types::{ApiError, ErrorCode, Instant, NodeId, OneLine, Uuid};

/// A broker repeats its request several times a second; repetitions are logged once in this time.
const INTERVAL_MS: u64 = 60_000;

/// The most lines in one interval: clients choose the ids.
const LINES_MAX: usize = 1_000;

/// The longest reason: it may contain a text of the request.
const REASON_CHARS_MAX: usize = 300;
/// `format` takes the newest release by default.
const REMEDY: &str = " Upgrade the broker, or format a new cluster for the broker's release, for \
                      example with `-r 4.3` (in a container: KRAFTD_FORMAT_OPTIONS=\"-r 4.3\").";

/// The rejections that were logged in the current interval.
#[derive(Debug, Default)]
pub(in crate::controller) struct RejectionLog {
    interval_end: Instant,
    /// Broker, incarnation and error code.
    logged: BTreeSet<(NodeId, Uuid, i16)>,
}

impl RejectionLog {
    /// The log line for a rejection; `None` for a repetition.
    pub(super) fn line(
        &mut self,
        broker: NodeId,
        incarnation: Uuid,
        error: &ApiError,
        now: Instant,
    ) -> Option<String> {
        if now >= self.interval_end {
            self.interval_end = now.plus_ms(INTERVAL_MS);
            self.logged.clear();
        }
        let key = (broker, incarnation, error.code.code());
        let reason = error.message.as_deref().unwrap_or_default().chars();
        let reason: String = reason.take(REASON_CHARS_MAX).collect();
        let remedy = match error.code {
            ErrorCode::UnsupportedVersion => REMEDY,
            _ => "",
        };
        let reason = OneLine(&reason);
        let line = format!("Rejected the registration of broker {broker}: {reason}{remedy}");
        (self.logged.len() < LINES_MAX && self.logged.insert(key)).then_some(line)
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
            log.line(NodeId(id), Uuid::nil(), &error, now)
        };
        let first = line(1, 0).unwrap();
        assert!(first.len() < 600 && !first.contains('\n'), "{first}");
        assert_eq!(line(1, INTERVAL_MS - 1), None);
        let lines = (1..5_000).filter_map(|id| line(id, INTERVAL_MS));
        assert_eq!(lines.count(), LINES_MAX);
    }

    #[test]
    fn line_about_an_older_broker_names_the_remedy() {
        let error = ApiError::new(ErrorCode::UnsupportedVersion, "in any words");
        let line = RejectionLog::default().line(NodeId(1), Uuid::nil(), &error, Instant::default());
        assert!(line.unwrap().contains("KRAFTD_FORMAT_OPTIONS"));
    }
}
