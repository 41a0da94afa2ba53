//! The epoch bump: after a loss of metadata, the quorum continues with much higher offsets, epochs
//! and producer ids.
//!
//! Brokers and clients may remember offsets, epochs and producer ids from records that are lost.
//! The new values are far above those. So a broker accepts the surviving state of the partitions,
//! and no producer id is assigned twice. `kraftd recover` also skips offsets, so that a broker
//! replaces its log with the new snapshot.
//!
//! The new values come from the clock, which advances faster than a cluster uses them up. So they
//! are also above the values of earlier recoveries, even if the surviving metadata predates those
//! recoveries.
//!
//! A running quorum writes its epoch bump in many batches. The first batch raises the next producer
//! id to one below its target, and the last batch raises it to the target. So the next producer id
//! of every image shows whether the epoch bump is finished, even if the image is from a snapshot
//! that the Java controller wrote.

use super::emit::emit_partition_records;
use super::{Image, ScanPosition};
use crate::records::{ProducerIdsRecord, Record, VersionedRecord};
use crate::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

const ORIGIN: Timestamp = Timestamp::ORIGIN;
/// The safety margin that is added to the age of the surviving metadata.
const AGE_MARGIN_MS: i64 = 10_000;
/// An epoch counts seconds, so it can be compared with the clock. If it is more than this far ahead
/// of the clock, it is raised by at least [`Epoch::JUMP`], as in [`Epoch::jump`].
const EPOCH_AHEAD_OF_CLOCK_MS_MAX: i64 = Epoch::JUMP.0 as i64 * 1_000 / 2;
/// How many producer ids are reserved for each quorum epoch. An epoch jump sets the epoch from the
/// clock, in seconds. So the cluster can use a thousand blocks of ids for each second between two
/// jumps.
const PRODUCER_IDS_PER_EPOCH: i64 = 1_000_000;

/// How far to raise epochs, offsets and producer ids after a loss of metadata. Epochs rise by one
/// for each elapsed second, offsets and producer ids by one for each millisecond.
#[derive(Clone, Copy, Debug)]
pub struct EpochBump {
    /// The milliseconds since [`Timestamp::ORIGIN`]. No raised offset or producer id is lower.
    clock_ms: i64,
    /// The age of the surviving metadata plus a margin. Offsets and producer ids grow by at least
    /// this.
    age_ms: i64,
}

/// The error for an epoch bump that would bring the offset or the epoch too close to its maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the new offset {offset} or epoch {epoch} is too high: check the clock")]
pub struct EpochBumpTooLarge {
    pub offset: Offset,
    pub epoch: Epoch,
}

impl EpochBump {
    /// The epoch bump at the time `now`, for metadata whose newest record has the timestamp
    /// `written_at`.
    pub fn between(written_at: Timestamp, now: Timestamp) -> Self {
        let written_at = written_at.max(ORIGIN);
        let age_ms = now.limited_by(written_at).0.saturating_sub(written_at.0);
        Self {
            clock_ms: now.0.saturating_sub(ORIGIN.0).max(0),
            age_ms: age_ms.max(0) + AGE_MARGIN_MS,
        }
    }

    /// The epoch bump that the leader of `epoch` writes in a running quorum. The time comes from
    /// the epoch itself, not from a clock or a record: the voters agreed on that time when they
    /// jumped to this clock-based epoch.
    pub fn of_leader(epoch: Epoch) -> Self {
        Self::between(epoch.time(), epoch.time())
    }

    /// Raises an offset or a producer id.
    fn raise_offset(self, old_value: i64) -> i64 {
        old_value.saturating_add(self.age_ms).max(self.clock_ms)
    }

    /// Raises an epoch. Epochs count seconds, so the epoch is converted to milliseconds, raised
    /// like an offset, and converted back.
    fn raise_epoch(self, old_epoch: i32) -> i32 {
        let old_ms = i64::from(old_epoch) * 1_000;
        let is_ahead_of_clock = old_ms > self.clock_ms.saturating_add(EPOCH_AHEAD_OF_CLOCK_MS_MAX);
        let min_epoch = old_epoch.saturating_add(if is_ahead_of_clock { Epoch::JUMP.0 } else { 0 });
        i32::try_from(self.raise_offset(old_ms) / 1_000)
            .map_or(i32::MAX, |raised_epoch| raised_epoch.max(min_epoch))
    }

    /// The id of the new snapshot, for surviving metadata that ends at `surviving_end`.
    pub fn snapshot_id_after(
        self,
        surviving_end: OffsetAndEpoch,
    ) -> Result<OffsetAndEpoch, EpochBumpTooLarge> {
        let offset = Offset(self.raise_offset(surviving_end.offset.0));
        let epoch = Epoch(self.raise_epoch(surviving_end.epoch.0));
        if epoch > Epoch::FAR || offset.0 > i64::MAX / 2 {
            return Err(EpochBumpTooLarge { offset, epoch });
        }
        Ok(OffsetAndEpoch { offset, epoch })
    }

    /// Passes the records of the new snapshot to `sink`: those of `image`, with raised epochs and
    /// producer ids.
    pub fn emit(self, image: &Image, sink: &mut dyn FnMut(VersionedRecord)) {
        image.emit(&mut |record| match record.record {
            // Controllers register again, with their new addresses. The producer ids follow below.
            Record::RegisterController(_) | Record::ProducerIds(_) => {}
            _ => sink(self.raise_partition_epochs(record)),
        });
        sink(producer_ids_record(
            self.raise_offset(image.next_producer_id()),
        ));
    }

    /// The records that raise the epochs of up to `count` partitions in a running quorum, starting
    /// at `from`. Also returns the position of the next partition, or `None` at the end.
    pub fn next_partition_records(
        self,
        image: &Image,
        from: ScanPosition,
        count: usize,
    ) -> (Vec<VersionedRecord>, Option<ScanPosition>) {
        let mut records = Vec::new();
        let mut sink = |record| records.push(self.raise_partition_epochs(record));
        let next_position = emit_partition_records(image, from, count, &mut sink);
        (records, next_position)
    }

    fn raise_partition_epochs(self, mut record: VersionedRecord) -> VersionedRecord {
        if let Record::Partition(partition) = &mut record.record {
            partition.leader_epoch = self.raise_epoch(partition.leader_epoch);
            partition.partition_epoch = self.raise_epoch(partition.partition_epoch);
        }
        record
    }
}

/// Whether a leader has begun an epoch bump, and no leader has finished it. In that state the next
/// producer id is one below a multiple of `PRODUCER_IDS_PER_EPOCH`.
pub fn is_unfinished(image: &Image) -> bool {
    let target_producer_id = image.next_producer_id().saturating_add(1);
    target_producer_id >= first_producer_id(Epoch::JUMP)
        && target_producer_id % PRODUCER_IDS_PER_EPOCH == 0
}

/// The first record of an epoch bump, which makes [`is_unfinished`] true. `None` if the next
/// producer id already has the value that it would set.
pub fn begin_record(image: &Image, epoch: Epoch) -> Option<VersionedRecord> {
    let next_id = image.next_producer_id();
    // A next producer id that is one below a multiple of `PRODUCER_IDS_PER_EPOCH` marks the epoch
    // bump as unfinished.
    let unfinished_bump_producer_id =
        (next_id - next_id % PRODUCER_IDS_PER_EPOCH).saturating_add(PRODUCER_IDS_PER_EPOCH - 1);
    let unfinished_bump_producer_id =
        unfinished_bump_producer_id.max(first_producer_id(epoch.max(Epoch::JUMP)) - 1);
    (next_id < unfinished_bump_producer_id)
        .then(|| producer_ids_record(unfinished_bump_producer_id))
}

/// The lowest producer id that the leader of `epoch` gives out.
///
/// A leader that may lack committed records always has an epoch after a jump ([`Epoch::jump`]). The
/// lowest producer id is computed from that epoch alone. So the ids in lost records are not reused,
/// even after a crash between the loss and the leader's first record.
pub fn first_producer_id(epoch: Epoch) -> i64 {
    if epoch < Epoch::JUMP {
        0
    } else {
        i64::from(epoch.0) * PRODUCER_IDS_PER_EPOCH
    }
}

/// The record that raises the next producer id to [`first_producer_id`], or that finishes an
/// unfinished epoch bump. `None` if neither is needed.
pub fn producer_id_skip_record(image: &Image, epoch: Epoch) -> Option<VersionedRecord> {
    let next_id = image.next_producer_id();
    let min_next_id =
        first_producer_id(epoch).max(next_id.saturating_add(is_unfinished(image).into()));
    (next_id < min_next_id).then(|| producer_ids_record(min_next_id))
}

fn producer_ids_record(next_producer_id: i64) -> VersionedRecord {
    let record = ProducerIdsRecord {
        broker_id: -1,
        next_producer_id,
        ..ProducerIdsRecord::default()
    };
    Record::from(record).at(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(written: i64, now: i64) -> EpochBump {
        let minute = |it: i64| Timestamp(ORIGIN.0 + it * 60_000);
        EpochBump::between(minute(written), minute(now))
    }

    #[test]
    fn old_backup_continues_above_later_recoveries() {
        let first = gap(100, 101).raise_epoch(7);
        let second = gap(102, 103).raise_epoch(first + 5);
        assert!(second > first + 5);
        assert!(gap(50, 104).raise_epoch(3) > second + 5);
    }

    #[test]
    fn wrong_clock_adds_less_than_two_years_to_epochs_that_are_ahead() {
        const YEAR_S: i32 = 365 * 86_400;
        let ahead = 41 * YEAR_S;
        assert_eq!(
            EpochBump::of_leader(Epoch(ahead + 10_001)).raise_epoch(ahead),
            ahead + 10_001
        );
        assert_eq!(
            EpochBump::of_leader(Epoch(YEAR_S)).raise_epoch(ahead),
            ahead + 10_000
        );
        assert_eq!(
            EpochBump::of_leader(Epoch(YEAR_S)).raise_epoch(YEAR_S),
            YEAR_S + 10
        );
        let added = gap(0, i64::from(ahead) / 60).raise_epoch(ahead) - ahead;
        assert!((YEAR_S..2 * YEAR_S).contains(&added), "{added}");
    }

    #[test]
    fn producer_ids_show_a_gap_from_its_first_record_to_its_last() {
        let first = first_producer_id(Epoch(50_000));
        for (before, after) in [
            (0, first),
            (999_999, first),
            (first - 1, first),
            (first, first + PRODUCER_IDS_PER_EPOCH),
            (2 * first + 17, 2 * first + PRODUCER_IDS_PER_EPOCH),
        ] {
            let mut image = Image::empty();
            let replay = |image: &mut Image, record: Option<VersionedRecord>| {
                record.inspect(|it| image.replay(&it.record, Offset(1)).unwrap());
            };
            replay(
                &mut image,
                (before > 0).then(|| producer_ids_record(before)),
            );
            assert_eq!(is_unfinished(&image), before == first - 1);
            let record = begin_record(&image, Epoch(50_000));
            replay(&mut image, record);
            assert!(is_unfinished(&image), "{before}");
            let record = producer_id_skip_record(&image, Epoch(50_000));
            replay(&mut image, record);
            assert!(!is_unfinished(&image), "{before}");
            assert_eq!(image.next_producer_id(), after);
        }
    }

    #[test]
    fn wrong_clock_never_lowers_numbers() {
        assert!(gap(100, -100).raise_epoch(7) > 7);
        assert!(
            gap(100, 100_000_000)
                .snapshot_id_after(OffsetAndEpoch::BOOTSTRAP)
                .is_err()
        );
    }
}
