//! Waits between attempts, and limits for repeated log lines about failures.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// A failure is logged again after this time.
const RELOG_INTERVAL: Duration = Duration::from_secs(3600);

/// The waits between attempts, computed as in Kafka: each is twice as long as the previous one, and
/// no attempt starts later than `max` after the first.
pub(super) struct RetryBackoff {
    next: Duration,
    max: Duration,
    started: Instant,
}

impl RetryBackoff {
    pub(super) fn new(backoff: Duration, max: Duration) -> Self {
        Self {
            next: backoff,
            max,
            started: Instant::now(),
        }
    }

    /// Waits for the next attempt; false if there is none.
    pub(super) async fn wait(&mut self) -> bool {
        let wait = self.next_backoff(self.started.elapsed());
        sleep(wait).await;
        !wait.is_zero()
    }

    fn next_backoff(&mut self, elapsed: Duration) -> Duration {
        let wait = self.next.min(self.max.saturating_sub(elapsed));
        self.next = self.next.saturating_mul(2);
        wait
    }
}

/// The last failure of a repeated operation.
#[derive(Default)]
pub(super) struct FailureLogLimiter {
    last: Option<(String, Instant)>,
}

impl FailureLogLimiter {
    /// Whether to log a failure: the first one, one with a new reason, or one after an hour.
    pub(super) fn is_due(&mut self, reason: &str) -> bool {
        self.is_due_at(reason, Instant::now())
    }

    fn is_due_at(&mut self, reason: &str, now: Instant) -> bool {
        let is_known = self.last.as_ref().is_some_and(|(last, logged)| {
            last == reason && now.duration_since(*logged) < RELOG_INTERVAL
        });
        if !is_known {
            self.last = Some((reason.to_owned(), now));
        }
        !is_known
    }

    /// Records a success. Returns whether a failure preceded it.
    pub(super) fn end(&mut self) -> bool {
        self.last.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_until_the_time_is_over() {
        let ms = Duration::from_millis;
        let mut retries = RetryBackoff::new(ms(100), ms(1000));
        for (elapsed, wait) in [(0, 100), (100, 200), (300, 400), (700, 300), (1000, 0)] {
            assert_eq!(retries.next_backoff(ms(elapsed)), ms(wait), "{elapsed}");
        }
    }

    #[test]
    fn failure_logged_when_new_or_changed_or_old() {
        let start = Instant::now();
        let minute = Duration::from_secs(60);
        let mut failures = FailureLogLimiter::default();
        assert!(!failures.end());
        for (reason, minutes, is_due) in [
            ("a", 0, true),
            ("a", 1, false),
            ("b", 2, true),
            ("b", 61, false),
            ("b", 62, true),
            ("b", 63, false),
        ] {
            let now = start + minute * minutes;
            assert_eq!(
                failures.is_due_at(reason, now),
                is_due,
                "{reason} {minutes}"
            );
        }
        assert!(failures.end());
        assert!(failures.is_due_at("b", start + minute * 64));
    }
}
