//! What a node counts for the metrics.

use crate::controller::safeguards::Tally;
use crate::types::Instant;

/// Recent values are those of this window and of the one before it, like in Kafka.
const WINDOW_MS: u64 = 30_000;

/// Counts since the start of the process.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    /// Leaders that this node has seen.
    pub new_leaders: u64,
    /// The time without a leader before each election.
    pub election_ms: Series,
    /// On the leader, the time from the append of a batch to its commit.
    pub commit_ms: Series,
    /// Records that this node appended as the leader.
    pub appended_records: Series,
    /// Records that this node fetched.
    pub fetched_records: Series,
    /// How long each request to the controller waited for the core thread.
    pub queue_ms: Series,
    /// How long each step of the core thread took, in microseconds.
    pub busy_us: Series,
    /// Requests that waited too long or met an overloaded controller, including heartbeats.
    pub timed_out_requests: u64,
    pub timed_out_heartbeats: u64,
    /// Brokers that this node has fenced at once, because they had crashed.
    pub crashed_brokers: u64,
    /// Partition leaders that this node has elected after a comparison.
    pub comparisons: Tally,
    /// Partition leaders that any controller elected from outside of ISR and ELR.
    pub unclean_elections: u64,
    /// Partition leaders that any controller elected from the ELR.
    pub elr_elections: u64,
    /// Committed elections that have overruled Kafka's choice.
    pub rescues: u64,
    pub snapshots_loaded: u64,
    /// Decisions with invalid records, and records that an observer skipped.
    pub metadata_errors: u64,
}

impl Counters {
    /// Forgets the values that are no longer recent.
    pub(in crate::node) fn advance(&mut self, now: Instant) {
        for series in [
            &mut self.election_ms,
            &mut self.commit_ms,
            &mut self.appended_records,
            &mut self.fetched_records,
            &mut self.queue_ms,
            &mut self.busy_us,
        ] {
            series.advance(now);
        }
    }
}

/// Measured values: totals, and statistics of the last 30 to 60 seconds.
#[derive(Clone, Debug, Default)]
pub struct Series {
    pub count: u64,
    pub sum: u64,
    now_ms: u64,
    /// The previous and the current window.
    windows: [Window; 2],
}

#[derive(Clone, Copy, Debug, Default)]
struct Window {
    count: u64,
    sum: u64,
    max: u64,
}

impl Series {
    pub(in crate::node) fn add(&mut self, value: u64) {
        self.count += 1;
        self.sum = self.sum.saturating_add(value);
        let window = &mut self.windows[1];
        window.count += 1;
        window.sum = window.sum.saturating_add(value);
        window.max = window.max.max(value);
    }

    fn advance(&mut self, now: Instant) {
        let passed = (now.0 / WINDOW_MS).saturating_sub(self.now_ms / WINDOW_MS);
        for _ in 0..passed.min(2) {
            self.windows = [self.windows[1], Window::default()];
        }
        self.now_ms = now.0;
    }

    /// The mean of the recent values; 0 without any.
    pub fn average(&self) -> f64 {
        self.recent_sum() / (self.windows[0].count + self.windows[1].count).max(1) as f64
    }

    /// The largest recent value; 0 without any.
    pub fn max(&self) -> u64 {
        self.windows[0].max.max(self.windows[1].max)
    }

    /// The sum of the recent values for each second.
    pub fn rate(&self) -> f64 {
        let ms = self.now_ms.min(WINDOW_MS + self.now_ms % WINDOW_MS);
        self.recent_sum() * 1_000.0 / ms.max(1_000) as f64
    }

    fn recent_sum(&self) -> f64 {
        self.windows.iter().map(|window| window.sum as f64).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_values_leave_the_statistics_but_not_the_totals() {
        let mut series = Series::default();
        series.add(90);
        series.advance(Instant(40_000));
        series.add(30);
        let recent = |it: &Series| (it.average(), it.max(), it.rate());
        assert_eq!(recent(&series), (60.0, 90, 3.0));
        series.advance(Instant(60_000));
        assert_eq!(recent(&series), (30.0, 30, 1.0));
        series.advance(Instant(600_000));
        assert_eq!(recent(&series), (0.0, 0, 0.0));
        assert_eq!((series.count, series.sum), (2, 120));
    }
}
