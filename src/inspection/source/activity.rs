//! Whether the node is in the middle of a large change, such as the fencing of a broker.
//!
//! A background search of all partitions keeps its image in memory while it runs. During a large
//! change, the node would hold two copies of each partition that changes, and the result would be
//! outdated at once.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use tokio::time::{Instant, sleep};

/// A commit of at least this many records is part of a burst. The controller writes a large change
/// in slices of more records than this.
pub(super) const BURST_RECORDS: i64 = 500;
/// A burst ends after this time without a commit of [`BURST_RECORDS`] or more.
const BURST_IDLE_TIMEOUT: Duration = Duration::from_millis(200);
/// The longest time for which a burst delays background work, which must go on even if a client
/// never stops writing.
const SEARCH_DELAY_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct CommitBurst {
    first: Instant,
    last: Instant,
}

#[derive(Debug, Default)]
pub struct Activity(ArcSwapOption<CommitBurst>);

impl Activity {
    /// Notes a commit of this many records. Only one thread calls this.
    pub(super) fn note_commit(&self, records: i64, now: Instant) {
        if records < BURST_RECORDS {
            return;
        }

        let first = self.burst_start(now).unwrap_or(now);
        self.0
            .store(Some(Arc::new(CommitBurst { first, last: now })));
    }

    fn burst_start(&self, now: Instant) -> Option<Instant> {
        let commits = self.0.load_full()?;
        (now - commits.last < BURST_IDLE_TIMEOUT).then_some(commits.first)
    }

    /// Whether the node is committing a burst of records. All code outside the core uses this
    /// definition.
    pub fn is_burst(&self, now: Instant) -> bool {
        self.burst_start(now).is_some()
    }

    /// Whether a search in the background may run. It may not in the first seconds of a burst.
    pub fn allows_search(&self, now: Instant) -> bool {
        self.burst_start(now)
            .is_none_or(|start| now - start >= SEARCH_DELAY_MAX)
    }

    /// Waits until the burst has ended, or has lasted for `SEARCH_DELAY_MAX`.
    pub async fn search_allowed(&self) {
        while !self.allows_search(Instant::now()) {
            sleep(BURST_IDLE_TIMEOUT / 4).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_waits_for_the_end_of_a_burst() {
        let activity = Activity::default();
        let start = Instant::now();

        activity.note_commit(BURST_RECORDS - 1, start);
        assert!(activity.allows_search(start));

        activity.note_commit(BURST_RECORDS, start);
        assert!(!activity.allows_search(start + BURST_IDLE_TIMEOUT / 2));
        assert!(activity.allows_search(start + BURST_IDLE_TIMEOUT));
    }

    #[test]
    fn endless_burst_delays_a_search_only_at_first() {
        let activity = Activity::default();
        let start = Instant::now();

        for step in 0..100 {
            let age = BURST_IDLE_TIMEOUT / 2 * step;
            activity.note_commit(BURST_RECORDS, start + age);
            assert_eq!(activity.allows_search(start + age), age >= SEARCH_DELAY_MAX);
        }
    }
}
