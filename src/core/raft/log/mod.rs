//! The log without its records: ends, epochs, snapshots and open writes (KIP-595, KIP-630).

mod changes;
mod epochs;
mod snapshots;
pub(super) mod writes;

use std::collections::BTreeMap;

use self::epochs::EpochIndex;
use self::writes::OpenWrites;
use super::messages::LogPosition;
use crate::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

/// How the log of a fetching replica compares to the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogComparison {
    /// The replica's log is a prefix of the leader's log.
    Prefix,
    /// The logs diverge after this epoch, which ends at this offset in the leader's log. The
    /// replica has to truncate.
    Diverging(OffsetAndEpoch),
    /// The leader has deleted the records that the replica needs, so it has to fetch this snapshot.
    Snapshot(OffsetAndEpoch),
}

/// The offsets, epochs and snapshots of the local metadata log. The driver has the records.
#[derive(Clone, Debug)]
pub(super) struct Log {
    /// Offset of the first record.
    start: Offset,
    /// End of the durable records, exclusive. Only a completed write moves it forward.
    durable_end: Offset,
    /// End of the appended records, exclusive.
    end: Offset,
    epochs: EpochIndex,
    /// The timestamp of each epoch's LeaderChange record, if this process has seen it in the log.
    /// Conflicting logs can have equal epochs, offsets and leaders, but not equal times.
    epoch_start_times: BTreeMap<Epoch, Timestamp>,
    /// The ids of the complete snapshots, ascending, without the bootstrap snapshot. Those between
    /// the oldest and the newest one may be deleted; the driver then answers their fetches.
    snapshots: Vec<OffsetAndEpoch>,
    /// All records below this offset are committed. It is unknown after a start, until a leader
    /// reports or advances it.
    high_watermark: Option<Offset>,
    /// The high watermark that an earlier process has stored on disk.
    stored_high_watermark: Option<Offset>,
    /// A number that is random for each process, and changes whenever records are deleted. With the
    /// same number and the same end, the log still has the same records.
    incarnation: i64,
    writes: OpenWrites,
}

impl Log {
    fn new(
        start: Offset,
        end: Offset,
        epochs: EpochIndex,
        mut snapshots: Vec<OffsetAndEpoch>,
    ) -> Self {
        snapshots.retain(|id| *id != OffsetAndEpoch::BOOTSTRAP && id.offset >= start);
        snapshots.sort_unstable();
        snapshots.dedup();

        Self {
            start,
            durable_end: end,
            end,
            epochs,
            epoch_start_times: BTreeMap::new(),
            snapshots,
            high_watermark: None,
            stored_high_watermark: None,
            incarnation: 0,
            writes: OpenWrites::default(),
        }
    }

    pub(super) const fn start(&self) -> Offset {
        self.start
    }

    pub(super) const fn durable_end(&self) -> Offset {
        self.durable_end
    }

    pub(super) const fn end(&self) -> Offset {
        self.end
    }

    pub(super) const fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    pub(super) const fn incarnation(&self) -> i64 {
        self.incarnation
    }

    pub(super) const fn writes(&self) -> &OpenWrites {
        &self.writes
    }

    /// Whether every append and deletion has reached the disk.
    pub(super) fn is_durable(&self) -> bool {
        self.writes.is_log_durable() && self.durable_end == self.end
    }

    /// The highest high watermark that this process or an earlier one has known.
    pub(super) fn highest_known_commit(&self) -> Option<Offset> {
        self.high_watermark
            .max(self.stored_high_watermark)
            .max(self.snapshot_end())
    }

    /// The lowest offset to which the log may be truncated, because all records below it are known
    /// to be committed.
    pub(super) fn truncation_floor(&self) -> Offset {
        self.highest_known_commit()
            .unwrap_or(Offset::ZERO)
            .max(self.start)
    }

    /// The epoch of the record at `offset`, or that of the newest snapshot if the log starts later.
    pub(super) fn epoch_of(&self, offset: Offset) -> Epoch {
        self.epochs
            .at(offset)
            .unwrap_or_else(|| self.snapshot_epoch())
    }

    /// The timestamp of the LeaderChange record of `epoch`, if this process has seen that record.
    pub(super) fn epoch_start_time(&self, epoch: Epoch) -> Option<Timestamp> {
        self.epoch_start_times.get(&epoch).copied()
    }

    /// Epoch of the last record, or of the newest snapshot if the log is empty.
    pub(super) fn last_epoch(&self) -> Epoch {
        self.epochs
            .latest()
            .unwrap_or_else(|| self.snapshot_epoch())
    }

    /// The log end as votes compare it: first by epoch, then by offset.
    pub(super) fn position(&self) -> LogPosition {
        (self.last_epoch(), self.end)
    }

    /// The log end with the epoch of the last record, as a fetch reports them.
    pub(super) fn end_and_epoch(&self) -> OffsetAndEpoch {
        OffsetAndEpoch {
            offset: self.end,
            epoch: self.last_epoch(),
        }
    }

    pub(super) fn newest_snapshot(&self) -> Option<OffsetAndEpoch> {
        self.snapshots.last().copied()
    }

    /// The epoch of the newest snapshot, or 0 if there is no snapshot.
    fn snapshot_epoch(&self) -> Epoch {
        self.newest_snapshot()
            .map(|id| id.epoch)
            .unwrap_or_default()
    }

    /// End of the newest snapshot, exclusive.
    pub(super) fn snapshot_end(&self) -> Option<Offset> {
        self.newest_snapshot().map(|id| id.offset)
    }

    pub(super) fn has_snapshot(&self, id: OffsetAndEpoch) -> bool {
        self.snapshots.binary_search(&id).is_ok()
    }

    fn is_newer_than_snapshots(&self, id: OffsetAndEpoch) -> bool {
        self.newest_snapshot()
            .is_none_or(|newest| newest.offset < id.offset && newest.epoch <= id.epoch)
    }

    /// Adds a durable snapshot. Returns false if it is not newer than all others.
    fn add_snapshot(&mut self, id: OffsetAndEpoch) -> bool {
        let is_newer = self.is_newer_than_snapshots(id);
        if is_newer {
            self.snapshots.push(id);
        }
        is_newer
    }

    /// Moves the log start to the end of the snapshot `id` and removes older snapshots. Returns
    /// false, without a change, if there is no such snapshot or nothing to delete.
    fn move_start(&mut self, id: OffsetAndEpoch) -> bool {
        let has_older_snapshot = self.snapshots.first().is_some_and(|oldest| *oldest < id);
        let deletes_anything = id.offset > self.start || has_older_snapshot;
        if !self.has_snapshot(id) || !deletes_anything {
            return false;
        }

        self.start = id.offset;
        self.snapshots.retain(|other| *other >= id);
        self.epochs.move_start(id.offset);
        self.epoch_start_times.retain(|epoch, _| *epoch >= id.epoch);
        true
    }

    /// Whether the log ends before the end of the snapshot `id`. Epochs are compared first, as
    /// in Kafka.
    pub(super) fn ends_before(&self, id: OffsetAndEpoch) -> bool {
        let (epoch, end) = self.position();
        id.epoch > epoch || (id.epoch == epoch && id.offset > end)
    }

    /// Whether the snapshot `id` is newer than all others, and the log either ends before it or has
    /// the same last record.
    fn is_consistent_with(&self, id: OffsetAndEpoch) -> bool {
        let has_last_record =
            id.offset <= self.end && self.epochs.at(id.offset.prev()) == Some(id.epoch);
        self.is_newer_than_snapshots(id)
            && id.offset > self.start
            && (has_last_record || self.ends_before(id))
    }

    /// Replaces the log with an empty one that starts at the end of the durable snapshot `id`.
    fn restart(&mut self, id: OffsetAndEpoch) {
        self.start = id.offset;
        self.end = id.offset;
        self.durable_end = id.offset;
        self.epochs = EpochIndex::new(vec![(id.epoch, id.offset)]);
        self.snapshots = vec![id];
        self.epoch_start_times.clear();
    }

    /// The offset to which a follower truncates its log, if the leader reports the diverging epoch
    /// and end offset `leader_end` (KIP-595). It is the log end if there is nothing to truncate.
    pub(super) fn truncation_point(&self, leader_end: OffsetAndEpoch) -> Offset {
        match self.epochs.end_of(leader_end.epoch, self.end) {
            // Both logs have that epoch, so they are equal up to the earlier of its two ends.
            Some(local) if local.epoch == leader_end.epoch => local.offset.min(leader_end.offset),
            // This log lacks that epoch. The next fetch compares the older epoch that remains.
            Some(local) => local.offset,
            None => self.end,
        }
    }

    /// Compares this log with that of a replica, which ends at `offset` with a record of `epoch`
    /// (KIP-595, KIP-630).
    pub(super) fn compare(&self, offset: Offset, epoch: Epoch) -> LogComparison {
        // An empty replica gets a snapshot even if the log still starts at 0: one file instead of
        // the whole history.
        if offset == Offset::ZERO
            && let Some(newest) = self.newest_snapshot()
        {
            return LogComparison::Snapshot(newest);
        }
        if offset == Offset::ZERO && self.start == Offset::ZERO {
            return LogComparison::Prefix;
        }

        // If retention has deleted the replica's last record, the logs cannot be compared, and the
        // replica needs a snapshot. A log that starts at 0 still has all records.
        if self.start > Offset::ZERO
            && let (Some(oldest), Some(newest)) = (self.snapshots.first(), self.newest_snapshot())
        {
            let is_deleted = offset < self.start || epoch < oldest.epoch;
            if is_deleted || (offset == self.start && epoch != oldest.epoch) {
                return LogComparison::Snapshot(newest);
            }
        }

        // One leader writes each epoch, so two logs with a record of the same epoch at the same
        // offset are equal up to there.
        let end = self.end_of(epoch);
        if end.epoch == epoch && offset <= end.offset {
            LogComparison::Prefix
        } else {
            LogComparison::Diverging(end)
        }
    }

    /// The largest epoch of this log that is not above `epoch`, with its end offset. An epoch
    /// before the log start ends in the oldest snapshot.
    fn end_of(&self, epoch: Epoch) -> OffsetAndEpoch {
        let end = self.epochs.end_of(epoch, self.end);
        let end = end.unwrap_or_else(|| self.end_and_epoch());
        match self.snapshots.first() {
            Some(oldest) if oldest.offset == end.offset && end.epoch == epoch => *oldest,
            _ => end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(offset: i64, epoch: i32) -> OffsetAndEpoch {
        OffsetAndEpoch {
            offset: Offset(offset),
            epoch: Epoch(epoch),
        }
    }

    fn log(start: i64, end: i64, epochs: &[(i32, i64)], snapshots: &[(i64, i32)]) -> Log {
        Log::new(
            Offset(start),
            Offset(end),
            EpochIndex::new(
                epochs
                    .iter()
                    .map(|(e, o)| (Epoch(*e), Offset(*o)))
                    .collect(),
            ),
            snapshots.iter().map(|(o, e)| id(*o, *e)).collect(),
        )
    }

    /// KIP-595, KIP-630.
    #[test]
    fn replica_log_is_prefix_or_diverges_or_needs_snapshot() {
        use LogComparison::{Diverging, Prefix, Snapshot};
        let whole = log(0, 30, &[(1, 0), (3, 20)], &[]);
        assert_eq!(whole.compare(Offset(0), Epoch(0)), Prefix);
        assert_eq!(whole.compare(Offset(20), Epoch(1)), Prefix);
        assert_eq!(whole.compare(Offset(21), Epoch(1)), Diverging(id(20, 1)));
        assert_eq!(whole.compare(Offset(20), Epoch(2)), Diverging(id(20, 1)));
        assert_eq!(whole.compare(Offset(30), Epoch(3)), Prefix);
        assert_eq!(whole.compare(Offset(31), Epoch(3)), Diverging(id(30, 3)));
        assert_eq!(whole.compare(Offset(30), Epoch(4)), Diverging(id(30, 3)));

        let cut = log(10, 30, &[(1, 10), (3, 20)], &[(10, 1), (25, 3)]);
        assert_eq!(cut.compare(Offset(0), Epoch(0)), Snapshot(id(25, 3)));
        assert_eq!(cut.compare(Offset(9), Epoch(1)), Snapshot(id(25, 3)));
        assert_eq!(cut.compare(Offset(10), Epoch(1)), Prefix);
        assert_eq!(cut.compare(Offset(10), Epoch(3)), Snapshot(id(25, 3)));
        assert_eq!(cut.compare(Offset(15), Epoch(0)), Snapshot(id(25, 3)));
        assert_eq!(cut.compare(Offset(15), Epoch(1)), Prefix);
        assert_eq!(cut.compare(Offset(25), Epoch(1)), Diverging(id(20, 1)));

        let early = log(0, 30, &[(1, 0)], &[(12, 1)]);
        assert_eq!(early.compare(Offset(0), Epoch(0)), Snapshot(id(12, 1)));
        assert_eq!(early.compare(Offset(5), Epoch(1)), Prefix);
    }

    /// The snapshot would be a download of the whole metadata.
    #[test]
    fn replica_gets_records_that_log_still_has_instead_of_snapshot() {
        use LogComparison::{Diverging, Prefix, Snapshot};
        let whole = log(0, 30, &[(1, 0), (3, 20)], &[(25, 3)]);
        assert_eq!(whole.compare(Offset(18), Epoch(1)), Prefix);
        assert_eq!(whole.compare(Offset(20), Epoch(1)), Prefix);
        assert_eq!(whole.compare(Offset(24), Epoch(2)), Diverging(id(20, 1)));
        assert_eq!(whole.compare(Offset(18), Epoch(0)), Diverging(id(0, 0)));
        assert_eq!(whole.compare(Offset(0), Epoch(0)), Snapshot(id(25, 3)));
    }

    #[test]
    fn log_start_moves_only_forward_to_a_known_snapshot() {
        let mut log = log(
            0,
            40,
            &[(1, 0), (3, 20)],
            &[(0, 0), (10, 1), (25, 3), (30, 3)],
        );
        assert!(!log.move_start(id(26, 3)));
        assert!(!log.move_start(OffsetAndEpoch::BOOTSTRAP));
        assert!(log.move_start(id(10, 1)));
        assert_eq!(log.start, Offset(10));
        assert!(!log.move_start(id(10, 1)), "already there");
        assert!(log.move_start(id(30, 3)));
        assert!(!log.has_snapshot(id(25, 3)));
        assert_eq!(
            log.compare(Offset(29), Epoch(3)),
            LogComparison::Snapshot(id(30, 3))
        );
        assert_eq!(log.compare(Offset(30), Epoch(3)), LogComparison::Prefix);
        assert_eq!(log.position(), (Epoch(3), Offset(40)));
        assert!(!log.move_start(id(25, 3)), "it never moves back");
    }

    /// Epochs are compared first, as in Kafka.
    #[test]
    fn snapshot_accepted_after_log_end_or_at_same_record() {
        let log = log(10, 40, &[(1, 10), (3, 20)], &[(10, 1)]);
        for (offset, epoch, accepted, ends_before) in [
            (41, 3, true, true),
            (35, 4, true, true),
            (40, 3, true, false),
            (25, 3, true, false),
            (15, 1, true, false),
            (25, 2, false, false),
            (41, 2, false, false),
            (10, 1, false, false),
            (5, 4, false, true),
        ] {
            let id = id(offset, epoch);
            assert_eq!(
                (log.is_consistent_with(id), log.ends_before(id)),
                (accepted, ends_before),
                "{id:?}"
            );
        }
        let mut restarted = log.clone();
        restarted.restart(id(60, 4));
        assert_eq!(restarted.position(), (Epoch(4), Offset(60)));
        assert!(!restarted.has_snapshot(id(10, 1)) && restarted.has_snapshot(id(60, 4)));
        assert_eq!(
            restarted.compare(Offset(60), Epoch(4)),
            LogComparison::Prefix
        );
    }

    #[test]
    fn new_snapshot_needs_a_later_end_and_no_earlier_epoch() {
        let mut log = log(0, 40, &[(1, 0), (3, 20)], &[(25, 3)]);
        for old in [id(24, 3), id(25, 3), id(25, 4), id(26, 2)] {
            assert!(!log.add_snapshot(old), "{old}");
        }
        assert!(log.add_snapshot(id(26, 3)));
        assert_eq!(log.snapshots, [id(25, 3), id(26, 3)]);
    }

    #[test]
    fn empty_log_has_the_epoch_of_its_snapshot() {
        let log = log(40, 40, &[], &[(40, 6)]);
        assert_eq!(log.position(), (Epoch(6), Offset(40)));
        assert_eq!(log.compare(Offset(40), Epoch(6)), LogComparison::Prefix);
    }

    #[test]
    fn bootstrap_snapshot_is_not_offered() {
        let log = log(0, 5, &[(1, 0)], &[(0, 0)]);
        assert_eq!(log.compare(Offset(0), Epoch(0)), LogComparison::Prefix);
        assert!(!log.has_snapshot(OffsetAndEpoch::BOOTSTRAP));
    }
}
