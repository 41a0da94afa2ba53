//! Whether the node is in the middle of a large change, such as the fencing of a broker.
//!
//! A search of all partitions keeps its image meanwhile, so the node would hold each partition
//! twice that changes during the search. Its result would also be outdated at once.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use tokio::time::{Instant, sleep};

/// A commit of so many records is a part of a burst. It is less than one slice of the controller.
const BURST_RECORDS: i64 = 500;
/// A burst ends after this time without such a commit.
const CALM_TIME: Duration = Duration::from_millis(200);
/// Work in the background must go on beside a client that never stops writing.
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
struct LargeCommits {
    first: Instant,
    last: Instant,
}

#[derive(Debug, Default)]
pub struct Activity(ArcSwapOption<LargeCommits>);

impl Activity {
    /// Only one thread calls this.
    pub(super) fn note_commit(&self, records: i64) {
        if records < BURST_RECORDS {
            return;
        }

        let now = Instant::now();
        let first = self.burst_start().unwrap_or(now);
        self.0
            .store(Some(Arc::new(LargeCommits { first, last: now })));
    }

    fn burst_start(&self) -> Option<Instant> {
        let commits = self.0.load_full()?;
        (commits.last.elapsed() < CALM_TIME).then_some(commits.first)
    }

    /// False in the first seconds of a burst.
    pub fn allows_search(&self) -> bool {
        self.burst_start()
            .is_none_or(|start| start.elapsed() >= WAIT_MAX)
    }

    /// Waits for [`Self::allows_search`].
    pub async fn search_allowed(&self) {
        while !self.allows_search() {
            sleep(CALM_TIME / 4).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn search_waits_for_the_end_of_a_burst_but_not_for_ever() {
        let activity = Activity::default();
        activity.note_commit(BURST_RECORDS - 1);
        assert!(activity.allows_search());

        let start = Instant::now();
        activity.note_commit(BURST_RECORDS);
        activity.search_allowed().await;
        assert_eq!(start.elapsed(), CALM_TIME);

        let start = Instant::now();
        while start.elapsed() < 2 * WAIT_MAX {
            activity.note_commit(BURST_RECORDS);
            assert_eq!(activity.allows_search(), start.elapsed() >= WAIT_MAX);
            advance(CALM_TIME / 2).await;
        }
    }
}
