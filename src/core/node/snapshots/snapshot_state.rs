//! When to write a snapshot, and which snapshots are on disk (KIP-630).

use super::retention::{RetentionRules, StoredFiles};
use crate::disk::StoredSnapshot;
use crate::node::status::Status;
use crate::types::{Instant, Now, Offset, OffsetAndEpoch};

/// The interval between two checks of the retention, as in Kafka. It is also the backoff after a
/// failed snapshot, unless the operator requests a snapshot. The backoff is long because each
/// attempt reads the whole image, and may briefly fill the disk.
pub(super) const RETENTION_CHECK_INTERVAL_MS: u64 = 60_000;

/// A commit of at least this size counts as part of a burst of writes, such as the restart of a
/// broker with many partitions causes.
const BURST_COMMIT_BYTES_MIN: u64 = 32 << 10;
/// A burst has ended after this long without a commit of [`BURST_COMMIT_BYTES_MIN`].
const BURST_ENDS_AFTER_MS: u64 = 700;

/// The configs that determine when snapshots are written and deleted.
#[derive(Clone, Copy, Debug, Default)]
pub struct SnapshotRules {
    /// A snapshot is due after this many committed bytes:
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub bytes_between_snapshots: u64,
    /// A snapshot is due after this time: `metadata.log.max.snapshot.interval.ms`. `None` means no
    /// limit.
    pub interval_ms: Option<u64>,
    pub retention: RetentionRules,
}

/// The snapshots of a node: those on disk, those in progress, and when the next one is due.
#[derive(Default)]
pub(in crate::node) struct Snapshots {
    pub(super) rules: SnapshotRules,
    /// The bytes that were committed since the newest snapshot.
    bytes_since_snapshot: u64,
    /// The value of `bytes_since_snapshot` when it was last checked whether a snapshot is due. That
    /// check follows each commit, so the difference is the size of the latest commit.
    bytes_at_last_check: u64,
    /// When the current burst of large commits counts as ended, unless another large commit
    /// follows.
    burst_ends_at: Instant,
    /// The end offset of the newest snapshot, exclusive, or 0 if there is none.
    pub(super) newest_end: Offset,
    /// The time from which the snapshot interval counts: when the newest snapshot was begun or
    /// adopted, or else when it was first checked whether a snapshot is due. `None` before that
    /// check.
    last_snapshot_at: Option<Instant>,
    /// Whether the operator has requested a snapshot that has not begun yet.
    pub(super) is_requested: bool,
    pub(super) is_writing: bool,
    /// When to try again, if the last snapshot could not be written.
    pub(super) retry_at: Option<Instant>,
    pub(in crate::node) stored_files: StoredFiles,
    /// The snapshot that becomes the new log start, while the disk is deleting the log before it.
    pub(super) pending_log_start: Option<OffsetAndEpoch>,
    /// When to check the retention next. `None` before the first check.
    pub(super) retention_check_at: Option<Instant>,
    /// When a replica last fetched a part of a snapshot.
    fetched_at: Option<Instant>,
    /// Whether the last download of a leader's snapshot failed because the disk was full. While
    /// this is set, the warning about it is not repeated.
    pub(in crate::node) is_disk_full: bool,
    /// Whether the server log already says that unknown tagged fields prevent snapshots.
    pub(in crate::node) has_reported_unknown_fields: bool,
    /// Whether the runtime is replaying the leader's snapshot.
    pub(super) is_loading: bool,
    /// The time and size of the last snapshot that this process wrote.
    pub(super) last_written: Option<(Instant, u64)>,
}

impl Snapshots {
    pub(in crate::node) fn new(
        rules: SnapshotRules,
        newest_end: Offset,
        stored: StoredFiles,
    ) -> Self {
        Self {
            rules,
            newest_end,
            stored_files: stored,
            ..Self::default()
        }
    }

    /// Counts the size of committed batches towards the next snapshot.
    pub(in crate::node) fn add_committed_bytes(&mut self, bytes: usize) {
        self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_add(bytes as u64);
    }

    pub(in crate::node) const fn on_log_append(&mut self, bytes: usize) {
        self.stored_files.log_bytes += bytes as u64;
    }

    pub(in crate::node) const fn on_log_truncation(&mut self, bytes: u64) {
        self.stored_files.log_bytes = self.stored_files.log_bytes.saturating_sub(bytes);
    }

    /// Records that a replica has fetched a part of a snapshot.
    pub(in crate::node) const fn note_fetch(&mut self, now: Instant) {
        self.fetched_at = Some(now);
    }

    pub(in crate::node) const fn is_loading(&self) -> bool {
        self.is_loading
    }

    /// Adds the snapshots and the size of the log to `status`.
    pub(in crate::node) fn fill_status(&self, now: Now, status: &mut Status) {
        let snapshots = self.stored_files.snapshots.iter().copied();
        status.snapshots = snapshots
            .filter(|snapshot| snapshot.id.offset > Offset::ZERO)
            .collect();
        status.last_written_snapshot = self
            .last_written
            .map(|(written_at, bytes)| (now.wall_at(written_at), bytes));
        status.log_bytes = self.stored_files.log_bytes;
    }

    /// Records that the write of a snapshot begins.
    pub(super) fn begin_write(&mut self, now: Instant) {
        self.is_writing = true;
        self.is_requested = false;
        self.retry_at = None;
        self.bytes_since_snapshot = 0;
        self.last_snapshot_at = Some(now);
    }

    /// Records a loaded snapshot of the leader. `replaces_log` tells whether it replaces the local
    /// log.
    pub(super) fn adopt(&mut self, stored: StoredSnapshot, replaces_log: bool, now: Instant) {
        self.bytes_since_snapshot = 0;
        self.newest_end = stored.id.offset;
        self.last_snapshot_at = Some(now);
        self.retry_at = None;
        self.stored_files.add(stored);
        if replaces_log {
            self.stored_files.remove_before(stored.id, u64::MAX);
        }
    }

    /// Whether a replica is probably fetching a snapshot.
    pub(super) fn is_being_fetched(&self, now: Instant) -> bool {
        let fetched_at = self.fetched_at;
        fetched_at.is_some_and(|fetched_at| now.since(fetched_at) < RETENTION_CHECK_INTERVAL_MS)
    }

    /// When to check the retention next.
    pub(in crate::node) fn next_retention_check_at(&self) -> Instant {
        self.retention_check_at.unwrap_or(Instant::NEVER)
    }

    /// Handles a snapshot that could not be written, and schedules a retry. The node continues,
    /// because the log has all records.
    pub(in crate::node) fn on_write_failure(
        &mut self,
        now: Instant,
        id: OffsetAndEpoch,
        reason: &str,
    ) {
        self.is_writing = false;
        // The disk may be full, so the retention must not rely on the last measured free space.
        self.stored_files.free_bytes = None;
        if id.offset <= self.newest_end {
            return tracing::warn!(
                "Snapshot {id} was not written: {reason} A newer one replaced it"
            );
        }

        let retry_at = now.plus_ms(RETENTION_CHECK_INTERVAL_MS);
        self.retry_at = Some(retry_at);
        // Schedule the retry, because there may be no further commit to trigger it.
        self.retention_check_at = Some(retry_at);
        tracing::warn!(
            "Snapshot {id} was not written: {reason} The log grows until the next one is \
             written: after {} s, or on request (SIGUSR1)",
            RETENTION_CHECK_INTERVAL_MS / 1_000
        );
    }

    /// Tracks bursts of large commits, and returns whether a due snapshot should wait for the
    /// current burst to end. A snapshot holds on to its image while it is written, and a burst soon
    /// changes so much that this image is a whole second copy in memory. The snapshot stops waiting
    /// once twice the configured `bytes_between_snapshots` are committed.
    fn waits_for_burst_end(&mut self, now: Instant) -> bool {
        let previously_checked_bytes =
            std::mem::replace(&mut self.bytes_at_last_check, self.bytes_since_snapshot);
        if self
            .bytes_since_snapshot
            .saturating_sub(previously_checked_bytes)
            >= BURST_COMMIT_BYTES_MIN
        {
            self.burst_ends_at = now.plus_ms(BURST_ENDS_AFTER_MS);
        }
        now < self.burst_ends_at
            && self.bytes_since_snapshot < self.rules.bytes_between_snapshots.saturating_mul(2)
    }

    /// If a snapshot of the records below `end` is due, returns the reason for the log message.
    pub(super) fn check_due(&mut self, now: Instant, end: Offset) -> Option<String> {
        let interval_start = *self.last_snapshot_at.get_or_insert(now);
        let waits_for_burst_end = self.waits_for_burst_end(now);
        if self.is_writing || end <= self.newest_end {
            return None;
        }

        if self.is_requested {
            return Some("requested by the operator".to_owned());
        }
        if let Some(retry_at) = self.retry_at {
            return (now >= retry_at).then(|| "the last attempt failed".to_owned());
        }

        if self.bytes_since_snapshot >= self.rules.bytes_between_snapshots && !waits_for_burst_end {
            return Some(format!(
                "{} bytes were committed since the last snapshot",
                self.bytes_since_snapshot
            ));
        }

        let age_ms = now.since(interval_start);
        let is_interval_over = self
            .rules
            .interval_ms
            .is_some_and(|interval_ms| age_ms >= interval_ms);
        is_interval_over.then(|| format!("the last snapshot is {age_ms} ms old"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Epoch;

    fn snapshots() -> Snapshots {
        let rules = SnapshotRules {
            bytes_between_snapshots: 100,
            interval_ms: Some(1_000),
            retention: RetentionRules::default(),
        };
        Snapshots::new(rules, Offset(10), StoredFiles::default())
    }

    fn id(offset: i64) -> OffsetAndEpoch {
        OffsetAndEpoch {
            offset: Offset(offset),
            epoch: Epoch(1),
        }
    }

    fn why(snapshots: &mut Snapshots, now: u64, end: i64) -> String {
        let why = snapshots.check_due(Instant(now), Offset(end));
        why.unwrap_or_else(|| "not due".to_owned())
    }

    #[test]
    fn snapshot_is_due_for_bytes_age_or_request_if_records_are_new() {
        let mut snapshots = snapshots();
        assert_eq!(why(&mut snapshots, 5_000, 11), "not due");
        snapshots.add_committed_bytes(99);
        assert_eq!(why(&mut snapshots, 5_999, 11), "not due");
        assert_eq!(
            why(&mut snapshots, 6_000, 11),
            "the last snapshot is 1000 ms old"
        );
        assert_eq!(why(&mut snapshots, 6_000, 10), "not due");
        snapshots.add_committed_bytes(1);
        assert!(why(&mut snapshots, 5_001, 11).starts_with("100 bytes"));
        snapshots.is_requested = true;
        assert!(why(&mut snapshots, 5_001, 11).starts_with("requested"));
        snapshots.is_writing = true;
        assert_eq!(why(&mut snapshots, 5_001, 11), "not due");
    }

    #[test]
    fn snapshot_waits_for_the_end_of_a_burst_up_to_twice_the_bytes() {
        for (commits, first_due_ms) in [(10, 800), (30, 200)] {
            let mut snapshots = snapshots();
            snapshots.rules.bytes_between_snapshots = 1_000_000;

            let is_due = |ms: &u64| {
                if ms / 10 <= commits {
                    snapshots.add_committed_bytes(100_000);
                }
                snapshots.check_due(Instant(*ms), Offset(11)).is_some()
            };
            assert_eq!((10..1_000).step_by(10).find(is_due), Some(first_due_ms));
        }
    }

    #[test]
    fn failed_snapshot_is_repeated_after_a_pause_or_on_request() {
        let mut snapshots = snapshots();
        snapshots.add_committed_bytes(500);
        snapshots.is_writing = true;
        snapshots.on_write_failure(Instant(1_000), id(11), "No space.");
        assert_eq!(why(&mut snapshots, 60_999, 11), "not due");
        assert_eq!(snapshots.next_retention_check_at(), Instant(61_000));
        assert_eq!(why(&mut snapshots, 61_000, 11), "the last attempt failed");
        snapshots.is_requested = true;
        assert!(why(&mut snapshots, 1_001, 11).starts_with("requested"));
    }

    #[test]
    fn failed_snapshot_is_not_repeated_after_a_newer_one() {
        let newer = StoredSnapshot {
            id: id(20),
            bytes: 1,
            last_timestamp: None,
        };
        for fails_first in [true, false] {
            let mut snapshots = snapshots();
            if fails_first {
                snapshots.on_write_failure(Instant(1_000), id(11), "No space.");
            }
            snapshots.adopt(newer, true, Instant(1_000));
            if !fails_first {
                snapshots.on_write_failure(Instant(1_000), id(11), "No space.");
            }
            assert_eq!(snapshots.retry_at, None);
        }
    }
}
