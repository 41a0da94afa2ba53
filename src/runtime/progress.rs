//! Log lines about long work: loading a snapshot, and catching up with the leader.

use std::sync::Arc;
use std::time::Duration;

use kraftd_core::node::Status;
use kraftd_core::raft::DownloadProgress;
use kraftd_core::types::Offset;
use tokio::sync::watch;
use tokio::time::timeout;

use super::clock::Clock;
use crate::inspection::source::live::Live;

/// The time between two lines about long work.
const LOG_INTERVAL: Duration = Duration::from_secs(3);

/// The progress of loading a snapshot.
pub(super) struct SnapshotLoadProgress {
    /// Measures the time since the last log line.
    clock: Clock,
    bytes: u64,
}

impl SnapshotLoadProgress {
    pub(super) fn start(bytes: u64) -> Self {
        Self {
            clock: Clock::start(),
            bytes,
        }
    }

    /// Logs the position in the file if a line is due.
    pub(super) fn at(&mut self, position: u64, partitions: usize) {
        if Duration::from_micros(self.clock.microseconds()) >= LOG_INTERVAL {
            self.clock = Clock::start();
            let percent = position * 100 / self.bytes.max(1);
            let megabytes = self.bytes >> 20;
            tracing::info!(
                "Loading a snapshot: {percent}% of {megabytes} MiB, {partitions} partitions so far"
            );
        }
    }
}

/// Logs a line of [`report_catch_up`]. Commands print these lines instead.
pub(super) fn log(line: &str) {
    tracing::info!("{line}");
}

/// Regularly reports the progress of catching up, as long as the node lacks records that were
/// committed one interval ago. Ends when `stop` closes.
pub(super) async fn report_catch_up(
    live: Arc<Live>,
    mut stop: watch::Receiver<()>,
    report: fn(&str),
) {
    let mut due = Offset::ZERO;
    while timeout(LOG_INTERVAL, stop.changed()).await.is_err() {
        let status = live.status();
        if let Some(line) = catch_up_line(&status, live.published().end, due) {
            report(&line);
        }
        due = status.high_watermark.unwrap_or_default();
    }
}

fn catch_up_line(status: &Status, applied: Offset, due: Offset) -> Option<String> {
    status.leader?;
    match status.download {
        // Report no progress while the disk is full: that has a warning of its own, and may last
        // for days.
        Some(DownloadProgress::DiskFull) => None,
        Some(download) => Some(format!("Catching up: {download}")),
        None => {
            let committed = status.high_watermark?;
            let fetched = status.log_end.max(applied);
            (applied < due.min(committed)).then(|| {
                format!("Catching up to offset {committed}: fetched {fetched}, applied {applied}")
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use kraftd_core::types::NodeId;

    use super::*;

    #[test]
    fn only_a_lasting_lag_or_a_download_is_reported() {
        let mut status = Status {
            leader: Some(NodeId(1)),
            high_watermark: Some(Offset(90)),
            log_end: Offset(50),
            ..Status::default()
        };
        let line = |status: &Status, due| catch_up_line(status, Offset(40), Offset(due));
        assert_eq!(line(&status, 40), None);
        assert_eq!(
            line(&status, 41).unwrap(),
            "Catching up to offset 90: fetched 50, applied 40"
        );
        status.download = Some(DownloadProgress::Loading);
        assert_eq!(
            line(&status, 0).unwrap(),
            "Catching up: loading the leader's snapshot"
        );
        status.leader = None;
        assert_eq!(line(&status, 41), None);
    }
}
