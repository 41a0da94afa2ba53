//! When to delete snapshots and the log before them (KIP-630).
//!
//! The oldest snapshot is deleted if log and snapshots exceed the size limit, or if its newest
//! record exceeds the age limit; the log then starts at the end of the next snapshot. The newest
//! snapshot is never deleted. The bootstrap snapshot counts, too.

use crate::disk::StoredSnapshot;
use crate::types::{OffsetAndEpoch, Timestamp};

#[derive(Clone, Copy, Debug, Default)]
pub struct RetentionRules {
    /// `metadata.max.retention.bytes` for log and snapshots together; `None`: no limit.
    pub bytes_max: Option<u64>,
    /// `metadata.max.retention.ms`; `None`: no limit.
    pub ms_max: Option<u64>,
}

/// Snapshots and log on disk.
#[derive(Clone, Debug, Default)]
pub struct StoredFiles {
    /// Complete snapshots, ascending, with the bootstrap snapshot.
    pub snapshots: Vec<StoredSnapshot>,
    /// Size of the log, with appends that are not durable yet.
    pub log_bytes: u64,
}

impl StoredFiles {
    /// Adds a durable snapshot, or replaces it.
    pub(super) fn add(&mut self, snapshot: StoredSnapshot) {
        self.snapshots.retain(|other| other.id != snapshot.id);
        let at = self
            .snapshots
            .partition_point(|other| other.id < snapshot.id);
        self.snapshots.insert(at, snapshot);
    }

    /// 0 without a snapshot.
    pub(super) fn newest_bytes(&self) -> u64 {
        self.snapshots.last().map_or(0, |stored| stored.bytes)
    }

    /// Snapshots older than `id` and this many bytes of the log were deleted.
    pub(super) fn removed(&mut self, id: OffsetAndEpoch, log_bytes: u64) {
        self.snapshots.retain(|other| other.id >= id);
        self.log_bytes = self.log_bytes.saturating_sub(log_bytes);
    }

    /// If the oldest snapshot is to be deleted: the snapshot after it, and why.
    pub(super) fn next_start(
        &self,
        rules: RetentionRules,
        now: Timestamp,
    ) -> Option<(OffsetAndEpoch, String)> {
        let [oldest, next, ..] = &self.snapshots[..] else {
            return None;
        };
        let log = self.log_bytes;
        let snapshots: u64 = self.snapshots.iter().map(|stored| stored.bytes).sum();
        let total = log.saturating_add(snapshots);
        if let Some(allowed) = rules.bytes_max.filter(|allowed| total > *allowed) {
            let why = format!(
                "the log ({log} bytes) and the snapshots ({snapshots} bytes) exceed {allowed} bytes"
            );
            return Some((next.id, why));
        }
        let last = oldest.last_timestamp?;
        let ms = u64::try_from(now.0.saturating_sub(last.0)).unwrap_or(0);
        let allowed = rules.ms_max.filter(|allowed| ms > *allowed)?;
        let why = format!("its newest record is {ms} ms old, more than the allowed {allowed} ms");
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
        }
    }

    fn rules(bytes: i64, ms: i64) -> RetentionRules {
        RetentionRules {
            bytes_max: u64::try_from(bytes).ok(),
            ms_max: u64::try_from(ms).ok(),
        }
    }

    /// The numbers are from Kafka 4.4.0.
    #[test]
    fn oldest_snapshot_is_deleted_above_the_size_limit() {
        let mut stored = stored(21_742, &[(0, 494, 1), (51, 754, 2), (93, 754, 3)]);
        let (next, why) = stored.next_start(rules(9_000, -1), Timestamp(5)).unwrap();
        assert_eq!(next, id(51));
        let text = "the log (21742 bytes) and the snapshots (2002 bytes) exceed 9000 bytes";
        assert_eq!(why, text);
        stored.removed(next, 0);
        assert_eq!(
            stored.next_start(rules(9_000, -1), Timestamp(5)).unwrap().0,
            id(93)
        );
        stored.removed(id(93), 4_030);
        assert_eq!(stored.log_bytes, 17_712);
        assert_eq!(
            stored.next_start(rules(0, 0), Timestamp(99)),
            None,
            "the newest snapshot"
        );
    }

    #[test]
    fn size_equal_to_the_limit_is_allowed() {
        let stored = stored(100, &[(10, 30, 1), (20, 30, 2)]);
        assert_eq!(stored.next_start(rules(160, -1), Timestamp(5)), None);
        assert!(stored.next_start(rules(159, -1), Timestamp(5)).is_some());
        assert_eq!(stored.next_start(rules(-1, -1), Timestamp(5)), None);
    }

    #[test]
    fn oldest_snapshot_is_deleted_above_the_age_limit() {
        let stored = stored(100, &[(10, 30, 1_000), (20, 30, 2_000)]);
        assert_eq!(stored.next_start(rules(-1, 500), Timestamp(1_500)), None);
        let (next, why) = stored.next_start(rules(-1, 500), Timestamp(1_501)).unwrap();
        assert_eq!(next, id(20));
        assert_eq!(
            why,
            "its newest record is 501 ms old, more than the allowed 500 ms"
        );
        assert_eq!(
            stored.next_start(rules(-1, 500), Timestamp(0)),
            None,
            "the clock went back"
        );
    }

    #[test]
    fn snapshot_of_unknown_age_is_deleted_for_size_only() {
        let mut stored = stored(100, &[(10, 30, 0), (20, 30, 2_000)]);
        stored.snapshots[0].last_timestamp = None;
        assert_eq!(stored.next_start(rules(-1, 0), Timestamp(9_000)), None);
        assert!(stored.next_start(rules(10, 0), Timestamp(9_000)).is_some());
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
            (stored.newest_bytes(), StoredFiles::default().newest_bytes()),
            (1, 0)
        );
    }
}
