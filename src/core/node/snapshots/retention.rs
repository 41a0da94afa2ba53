//! When to delete snapshots and the log before them (KIP-630).
//!
//! Kafka's rule: the oldest snapshot is deleted if log and snapshots exceed the size limit, or if
//! its newest record exceeds the age limit; the log then starts at the end of the next snapshot.
//! The newest snapshot is never deleted. The bootstrap snapshot counts, too.
//!
//! In a large cluster, two snapshots already exceed the default size limit. Each new snapshot would
//! then delete the log before it. An incident writes many records and so triggers a snapshot, which
//! would delete the log just when the operator needs it. So with the default limits and enough free
//! space, kraftd keeps the snapshot from which the last hour can be replayed, and deletes later
//! snapshots instead.

use crate::disk::StoredSnapshot;
use crate::types::{OffsetAndEpoch, Timestamp};

/// With the default retention, kraftd keeps enough log and an old enough snapshot to replay this
/// much of the recent past.
pub const REPLAYABLE_PERIOD_MS: u64 = 3_600_000;

/// The free disk space, on top of the size of two snapshots, that kraftd needs to keep more log
/// than Kafka would. It is the size of a log segment. With less free space, Kafka's retention
/// applies.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// The configured limits of the snapshots and the log on disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct RetentionRules {
    /// `metadata.max.retention.bytes`, for the log and the snapshots together. `None` means no
    /// limit.
    pub bytes_max: Option<u64>,
    /// `metadata.max.retention.ms`. `None` means no limit.
    pub age_ms_max: Option<u64>,
    /// How much of the recent past must stay replayable, even if that exceeds the size or age
    /// limit. `None` if the operator has configured one of those limits.
    pub replayable_period_ms: Option<u64>,
}

/// What the retention deletes next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    /// Delete the log and the snapshots before this snapshot.
    AllBefore(OffsetAndEpoch),
    /// Delete only this snapshot, which is neither the oldest nor the newest one.
    SingleSnapshot(OffsetAndEpoch),
}

/// The snapshots and the size of the log on disk.
#[derive(Clone, Debug, Default)]
pub struct StoredFiles {
    /// The complete snapshots, oldest first, including the bootstrap snapshot.
    pub snapshots: Vec<StoredSnapshot>,
    /// The size of the log, including appends that are not durable yet.
    pub log_bytes: u64,
    /// The free space of the disk, measured before the last snapshot was written, or else at
    /// startup. `None` if it is unknown.
    pub free_bytes: Option<u64>,
}

impl StoredFiles {
    /// Adds a durable snapshot, in place of any with the same id.
    pub(super) fn add(&mut self, snapshot: StoredSnapshot) {
        self.forget(snapshot.id);
        let index = self
            .snapshots
            .partition_point(|other| other.id < snapshot.id);
        self.snapshots.insert(index, snapshot);
    }

    pub(super) fn forget(&mut self, id: OffsetAndEpoch) {
        self.snapshots.retain(|other| other.id != id);
    }

    /// The size of the newest snapshot, or 0 if there is none.
    pub(super) fn newest_snapshot_bytes(&self) -> u64 {
        self.snapshots.last().map_or(0, |stored| stored.bytes)
    }

    /// Records that the snapshots older than `id`, and `log_bytes` of the log, were deleted.
    pub(super) fn remove_before(&mut self, id: OffsetAndEpoch, log_bytes: u64) {
        self.snapshots.retain(|other| other.id >= id);
        self.log_bytes = self.log_bytes.saturating_sub(log_bytes);
    }

    /// What the retention must delete next, if anything, with the reason as text for the log
    /// message.
    pub(super) fn next_deletion(
        &self,
        rules: RetentionRules,
        now: Timestamp,
    ) -> Option<(Deletion, String)> {
        let (next_snapshot_id, why) = self.next_log_start(rules, now)?;

        let needed_bytes =
            FREE_BYTES_MIN.saturating_add(self.newest_snapshot_bytes().saturating_mul(2));
        let has_space = self
            .free_bytes
            .is_some_and(|free_bytes| free_bytes > needed_bytes);
        // The second snapshot would become the log start. If it lies within the period, the log
        // before it is still needed. The distance is absolute, so that a timestamp far in the
        // future, from a wrong clock, does not keep the log until then.
        let is_next_snapshot_within = |period_ms| {
            let time = self.snapshots[1].last_timestamp;
            time.is_some_and(|time| time.0.abs_diff(now.0) < period_ms)
        };

        match rules.replayable_period_ms {
            Some(period_ms) if has_space && is_next_snapshot_within(period_ms) => Some((
                Deletion::SingleSnapshot(self.needless_snapshot(period_ms)?),
                why,
            )),
            _ => Some((Deletion::AllBefore(next_snapshot_id), why)),
        }
    }

    /// Picks a snapshot that can be deleted without deleting any log. It is neither the oldest nor
    /// the newest snapshot.
    ///
    /// The first snapshot that is at least `period_ms` newer than the oldest snapshot is kept too,
    /// because it will become the next log start. Otherwise the log of a cluster with frequent
    /// snapshots would grow for ever.
    fn needless_snapshot(&self, period_ms: u64) -> Option<OffsetAndEpoch> {
        let [oldest, middle_snapshots @ .., _newest] = &self.snapshots[..] else {
            return None;
        };
        let oldest_time = oldest.last_timestamp.unwrap_or_default();
        let is_of_next_period = |snapshot: &&StoredSnapshot| {
            let time = snapshot.last_timestamp;
            time.is_some_and(|time| time.0.abs_diff(oldest_time.0) >= period_ms)
        };
        let successor = middle_snapshots.iter().find(is_of_next_period);

        let deletable_snapshot = middle_snapshots
            .iter()
            .find(|snapshot| Some(*snapshot) != successor);
        deletable_snapshot.map(|snapshot| snapshot.id)
    }

    /// If Kafka's rule deletes the oldest snapshot, returns the snapshot after it and the reason.
    fn next_log_start(
        &self,
        rules: RetentionRules,
        now: Timestamp,
    ) -> Option<(OffsetAndEpoch, String)> {
        let [oldest, next, ..] = &self.snapshots[..] else {
            return None;
        };

        let log_bytes = self.log_bytes;
        let snapshot_bytes: u64 = self.snapshots.iter().map(|stored| stored.bytes).sum();
        let total_bytes = log_bytes.saturating_add(snapshot_bytes);
        if let Some(bytes_max) = rules.bytes_max.filter(|bytes_max| total_bytes > *bytes_max) {
            let why = format!(
                "the log ({log_bytes} bytes) and the snapshots ({snapshot_bytes} bytes) exceed \
                 {bytes_max} bytes"
            );
            return Some((next.id, why));
        }

        let last_timestamp = oldest.last_timestamp?;
        let age_ms = u64::try_from(now.0.saturating_sub(last_timestamp.0)).unwrap_or(0);
        let limit_ms = rules.age_ms_max.filter(|limit_ms| age_ms > *limit_ms)?;
        let why =
            format!("its newest record is {age_ms} ms old, more than the allowed {limit_ms} ms");
        Some((next.id, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Epoch, Offset};

    fn id(offset: i64) -> OffsetAndEpoch {
        let epoch = Epoch(i32::from(offset > 0));
        OffsetAndEpoch {
            offset: Offset(offset),
            epoch,
        }
    }

    fn stored(log_bytes: u64, snapshots: &[(i64, u64, i64)]) -> StoredFiles {
        let snapshots = snapshots
            .iter()
            .map(|(offset, bytes, last)| StoredSnapshot {
                id: id(*offset),
                bytes: *bytes,
                last_timestamp: Some(Timestamp(*last)),
            });
        StoredFiles {
            snapshots: snapshots.collect(),
            log_bytes,
            free_bytes: None,
        }
    }

    fn rules(bytes: i64, ms: i64) -> RetentionRules {
        RetentionRules {
            bytes_max: u64::try_from(bytes).ok(),
            age_ms_max: u64::try_from(ms).ok(),
            replayable_period_ms: None,
        }
    }

    /// The numbers are from Kafka 4.4.0.
    #[test]
    fn oldest_snapshot_is_deleted_above_the_size_limit() {
        let mut stored = stored(21_742, &[(0, 494, 1), (51, 754, 2), (93, 754, 3)]);
        let (next, why) = stored
            .next_log_start(rules(9_000, -1), Timestamp(5))
            .unwrap();
        assert_eq!(next, id(51));
        let text = "the log (21742 bytes) and the snapshots (2002 bytes) exceed 9000 bytes";
        assert_eq!(why, text);
        stored.remove_before(next, 0);
        assert_eq!(
            stored
                .next_log_start(rules(9_000, -1), Timestamp(5))
                .unwrap()
                .0,
            id(93)
        );
        stored.remove_before(id(93), 4_030);
        assert_eq!(stored.log_bytes, 17_712);
        assert_eq!(
            stored.next_log_start(rules(0, 0), Timestamp(99)),
            None,
            "the newest snapshot"
        );
    }

    #[test]
    fn size_equal_to_the_limit_is_allowed() {
        let stored = stored(100, &[(10, 30, 1), (20, 30, 2)]);
        assert_eq!(stored.next_log_start(rules(160, -1), Timestamp(5)), None);
        assert!(
            stored
                .next_log_start(rules(159, -1), Timestamp(5))
                .is_some()
        );
        assert_eq!(stored.next_log_start(rules(-1, -1), Timestamp(5)), None);
    }

    #[test]
    fn oldest_snapshot_is_deleted_above_the_age_limit() {
        let stored = stored(100, &[(10, 30, 1_000), (20, 30, 2_000)]);
        assert_eq!(
            stored.next_log_start(rules(-1, 500), Timestamp(1_500)),
            None
        );
        let (next, why) = stored
            .next_log_start(rules(-1, 500), Timestamp(1_501))
            .unwrap();
        assert_eq!(next, id(20));
        assert_eq!(
            why,
            "its newest record is 501 ms old, more than the allowed 500 ms"
        );
        assert_eq!(
            stored.next_log_start(rules(-1, 500), Timestamp(0)),
            None,
            "the clock went back"
        );
    }

    #[test]
    fn snapshot_of_unknown_age_is_deleted_for_size_only() {
        let mut stored = stored(100, &[(10, 30, 0), (20, 30, 2_000)]);
        stored.snapshots[0].last_timestamp = None;
        assert_eq!(stored.next_log_start(rules(-1, 0), Timestamp(9_000)), None);
        assert!(
            stored
                .next_log_start(rules(10, 0), Timestamp(9_000))
                .is_some()
        );
    }

    const MINUTE_MS: i64 = 60_000;
    const SNAPSHOT_BYTES: u64 = 60 << 20;

    /// Writes a snapshot at each of these minutes, which is also its offset, and applies the
    /// default retention. Returns the minutes of the snapshots that are left after each.
    fn left_after(minutes: impl Iterator<Item = i64>, free_bytes: Option<u64>) -> Vec<Vec<i64>> {
        let rules = RetentionRules {
            replayable_period_ms: Some(REPLAYABLE_PERIOD_MS),
            ..rules(100 << 20, 7 * 24 * 60 * MINUTE_MS)
        };
        let mut files = StoredFiles {
            free_bytes,
            ..StoredFiles::default()
        };

        let mut left = Vec::new();
        for minute in minutes {
            let now = Timestamp(minute * MINUTE_MS);
            files.add(StoredSnapshot {
                id: id(minute),
                bytes: SNAPSHOT_BYTES,
                last_timestamp: Some(now),
            });
            while let Some((deletion, _)) = files.next_deletion(rules, now) {
                match deletion {
                    Deletion::AllBefore(id) => files.remove_before(id, 0),
                    Deletion::SingleSnapshot(id) => files.forget(id),
                }
            }
            left.push(
                files
                    .snapshots
                    .iter()
                    .map(|kept| kept.id.offset.0)
                    .collect(),
            );
        }
        left
    }

    #[test]
    fn burst_of_snapshots_leaves_the_one_before_it_and_the_newest() {
        let left = left_after([1, 2, 3, 4].into_iter(), Some(u64::MAX));
        assert_eq!(left, [&[1][..], &[1, 2], &[1, 3], &[1, 4]]);
    }

    #[test]
    fn last_hour_stays_with_three_snapshots_at_any_rate() {
        for interval in [1, 7, 45, 60, 61, 200] {
            let minutes = (0..2_000).step_by(interval);
            for (now, left) in minutes.clone().zip(left_after(minutes, Some(u64::MAX))) {
                let age = now - left[0];
                assert!(age >= now.min(60), "{left:?}");
                assert!(
                    age < 120 + 2 * interval as i64 && left.len() <= 3,
                    "{left:?}"
                );
            }
        }
    }

    #[test]
    fn kafkas_rule_applies_without_enough_free_space() {
        let needed = (1 << 30) + 2 * SNAPSHOT_BYTES;
        for (free_bytes, left) in [
            (None, &[2][..]),
            (Some(needed), &[2]),
            (Some(needed + 1), &[1, 2]),
        ] {
            assert_eq!(left_after([1, 2].into_iter(), free_bytes)[1], left);
        }
    }

    #[test]
    fn snapshot_from_a_wrong_clock_does_not_keep_the_log() {
        let mut files = stored(100, &[(10, 30, 0), (20, 30, 100 * MINUTE_MS)]);
        files.free_bytes = Some(u64::MAX);
        let rules = RetentionRules {
            replayable_period_ms: Some(REPLAYABLE_PERIOD_MS),
            ..rules(10, -1)
        };
        let deletion = files.next_deletion(rules, Timestamp(MINUTE_MS));
        assert_eq!(deletion.unwrap().0, Deletion::AllBefore(id(20)));
    }

    #[test]
    fn snapshots_are_added_in_order_and_once() {
        let mut stored = stored(0, &[(0, 1, 1), (30, 1, 1)]);
        for bytes in [5, 7] {
            stored.add(StoredSnapshot {
                id: id(20),
                bytes,
                last_timestamp: None,
            });
        }
        let offsets: Vec<_> = stored
            .snapshots
            .iter()
            .map(|it| (it.id.offset.0, it.bytes))
            .collect();
        assert_eq!(offsets, [(0, 1), (20, 7), (30, 1)]);
        assert_eq!(
            (
                stored.newest_snapshot_bytes(),
                StoredFiles::default().newest_snapshot_bytes()
            ),
            (1, 0)
        );
    }
}
