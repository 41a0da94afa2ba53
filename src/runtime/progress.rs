//! Log lines about long work: loading a snapshot, and catching up with the leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::clock::Clock;
use crate::observe::live::Live;
use crate::types::{Instant, Offset};

/// The time before the first line, and between two lines.
const PERIOD_MS: u64 = 3_000;

/// The progress of loading a snapshot.
pub(super) struct Loading {
    /// Started at the last line.
    clock: Clock,
    bytes: u64,
}

impl Loading {
    pub(super) fn start(bytes: u64) -> Self {
        Self {
            clock: Clock::start(),
            bytes,
        }
    }

    /// Logs the position in the file if a line is due.
    pub(super) fn at(&mut self, position: u64, partitions: usize) {
        if self.clock.now().instant >= Instant(PERIOD_MS) {
            self.clock = Clock::start();
            let (percent, megabytes) = (position * 100 / self.bytes.max(1), self.bytes >> 20);
            tracing::info!(
                "Loading a snapshot: {percent}% of {megabytes} MiB, {partitions} partitions so far"
            );
        }
    }
}

/// Until `stop` closes, logs while the node lacks records that were committed a period ago.
pub(super) async fn log_catch_up(live: Arc<Live>, mut stop: watch::Receiver<()>) {
    let mut due = Offset::ZERO;
    while timeout(Duration::from_millis(PERIOD_MS), stop.changed())
        .await
        .is_err()
    {
        let (status, applied) = (live.status(), live.published().end);
        let committed = status.high_watermark.unwrap_or_default();
        if applied < due.min(committed) && status.leader.is_some() {
            let fetched = status.log_end.max(applied);
            tracing::info!(
                "Catching up to offset {committed}: fetched {fetched}, applied {applied}"
            );
        }
        due = committed;
    }
}
