//! The distance between the surviving metadata and a quorum that continues after a loss.
//!
//! Brokers and clients may remember offsets, epochs and producer ids from records that are lost.
//! The quorum continues far above them. So a broker accepts the partitions as they are now, and no
//! producer id is assigned twice. `kraftd recover` also skips offsets, so that a broker replaces
//! its log with the new snapshot.
//!
//! The new numbers come from the clock, which advances faster than a cluster uses them. So they are
//! also above those of earlier recoveries that the source does not know.
//!
//! A running quorum writes its gap in many batches. The first one skips the producer ids to one
//! below their target, and the last one to the target. So every image, also from a snapshot that
//! Java wrote, shows whether the gap is finished.

use super::emit::partition_records;
use super::{Image, ScanPosition};
use crate::records::{ProducerIdsRecord, Record, VersionedRecord};
use crate::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

const ORIGIN: Timestamp = Timestamp::ORIGIN;
/// Added to the age of the metadata.
const MARGIN_MS: i64 = 10_000;
/// An epoch that is further ahead of the clock does not follow it, as in [`Epoch::jump`].
const AHEAD_MS_MAX: i64 = Epoch::JUMP.0 as i64 * 1_000 / 2;
/// A thousand blocks for each second between two jumps.
const PRODUCER_IDS_PER_EPOCH: i64 = 1_000_000;

/// Raises epochs by one for each second, offsets and producer ids by one for each millisecond.
#[derive(Clone, Copy, Debug)]
pub struct Gap {
    /// The lowest result.
    clock_ms: i64,
    /// The smallest increase.
    age_ms: i64,
}

/// The id after a gap would leave too few offsets or epochs for the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the new offset {offset} or epoch {epoch} is too high: check the clock")]
pub struct GapTooLarge {
    pub offset: Offset,
    pub epoch: Epoch,
}

impl Gap {
    pub fn between(written: Timestamp, now: Timestamp) -> Self {
        let written = written.max(ORIGIN);
        let age_ms = now.limited_by(written).0.saturating_sub(written.0);
        Self {
            clock_ms: now.0.saturating_sub(ORIGIN.0).max(0),
            age_ms: age_ms.max(0) + MARGIN_MS,
        }
    }

    /// The gap in a running quorum. It reads no clock or timestamp: the voters have agreed on the
    /// time when they jumped to this epoch.
    pub fn of_leader(epoch: Epoch) -> Self {
        Self::between(epoch.time(), epoch.time())
    }

    fn offset(self, old: i64) -> i64 {
        old.saturating_add(self.age_ms).max(self.clock_ms)
    }

    fn epoch(self, old: i32) -> i32 {
        let old_ms = i64::from(old) * 1_000;
        let is_ahead = old_ms > self.clock_ms.saturating_add(AHEAD_MS_MAX);
        let lowest = old.saturating_add(if is_ahead { Epoch::JUMP.0 } else { 0 });
        i32::try_from(self.offset(old_ms) / 1_000).map_or(i32::MAX, |it| it.max(lowest))
    }

    /// The id of the new snapshot.
    pub fn after(self, last: OffsetAndEpoch) -> Result<OffsetAndEpoch, GapTooLarge> {
        let offset = Offset(self.offset(last.offset.0));
        let epoch = Epoch(self.epoch(last.epoch.0));
        if epoch > Epoch::FAR || offset.0 > i64::MAX / 2 {
            return Err(GapTooLarge { offset, epoch });
        }
        Ok(OffsetAndEpoch { offset, epoch })
    }

    /// The records of the new snapshot.
    pub fn emit(self, image: &Image, sink: &mut dyn FnMut(VersionedRecord)) {
        image.emit(&mut |record| match record.record {
            // Controllers register again, with their new addresses.
            Record::RegisterController(_) | Record::ProducerIds(_) => {}
            _ => sink(self.raise(record)),
        });
        sink(producer_ids(self.offset(image.next_producer_id())));
    }

    /// The records that raise the epochs of up to `count` partitions in a running quorum, and the
    /// position of the next piece.
    pub fn piece(
        self,
        image: &Image,
        from: ScanPosition,
        count: usize,
    ) -> (Vec<VersionedRecord>, Option<ScanPosition>) {
        let mut records = Vec::new();
        let mut sink = |record| records.push(self.raise(record));
        let next = partition_records(image, from, count, &mut sink);
        (records, next)
    }

    fn raise(self, mut record: VersionedRecord) -> VersionedRecord {
        if let Record::Partition(it) = &mut record.record {
            it.leader_epoch = self.epoch(it.leader_epoch);
            it.partition_epoch = self.epoch(it.partition_epoch);
        }
        record
    }
}

/// Whether a leader has begun a gap, and none has finished it.
pub fn is_unfinished(image: &Image) -> bool {
    let target = image.next_producer_id().saturating_add(1);
    target >= first_producer_id(Epoch::JUMP) && target % PRODUCER_IDS_PER_EPOCH == 0
}

/// The record after which [`is_unfinished`] holds, unless it does already.
pub fn begin(image: &Image, epoch: Epoch) -> Option<VersionedRecord> {
    let next = image.next_producer_id();
    let last = (next - next % PRODUCER_IDS_PER_EPOCH).saturating_add(PRODUCER_IDS_PER_EPOCH - 1);
    let last = last.max(first_producer_id(epoch.max(Epoch::JUMP)) - 1);
    (next < last).then(|| producer_ids(last))
}

/// The lowest producer id that the leader of `epoch` gives out.
///
/// Every leader that can lack committed records has an epoch after a jump ([`Epoch::jump`]). Its
/// ids follow from that epoch alone, so no crash between a loss and a record makes it forget them.
pub fn first_producer_id(epoch: Epoch) -> i64 {
    match epoch < Epoch::JUMP {
        true => 0,
        false => i64::from(epoch.0) * PRODUCER_IDS_PER_EPOCH,
    }
}

/// The record that skips to [`first_producer_id`], if the image is below it. It finishes a gap.
pub fn skip_producer_ids(image: &Image, epoch: Epoch) -> Option<VersionedRecord> {
    let next = image.next_producer_id();
    let first = first_producer_id(epoch).max(next.saturating_add(is_unfinished(image).into()));
    (next < first).then(|| producer_ids(first))
}

fn producer_ids(next_producer_id: i64) -> VersionedRecord {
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

    fn gap(written: i64, now: i64) -> Gap {
        let minute = |it: i64| Timestamp(ORIGIN.0 + it * 60_000);
        Gap::between(minute(written), minute(now))
    }

    #[test]
    fn old_backup_continues_above_later_recoveries() {
        let first = gap(100, 101).epoch(7);
        let second = gap(102, 103).epoch(first + 5);
        assert!(second > first + 5);
        assert!(gap(50, 104).epoch(3) > second + 5);
    }

    #[test]
    fn wrong_clock_adds_less_than_two_years_to_epochs_that_are_ahead() {
        const YEAR_S: i32 = 365 * 86_400;
        let ahead = 41 * YEAR_S;
        assert_eq!(
            Gap::of_leader(Epoch(ahead + 10_001)).epoch(ahead),
            ahead + 10_001
        );
        assert_eq!(Gap::of_leader(Epoch(YEAR_S)).epoch(ahead), ahead + 10_000);
        assert_eq!(Gap::of_leader(Epoch(YEAR_S)).epoch(YEAR_S), YEAR_S + 10);
        let added = gap(0, i64::from(ahead) / 60).epoch(ahead) - ahead;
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
            replay(&mut image, (before > 0).then(|| producer_ids(before)));
            assert_eq!(is_unfinished(&image), before == first - 1);
            let record = begin(&image, Epoch(50_000));
            replay(&mut image, record);
            assert!(is_unfinished(&image), "{before}");
            let record = skip_producer_ids(&image, Epoch(50_000));
            replay(&mut image, record);
            assert!(!is_unfinished(&image), "{before}");
            assert_eq!(image.next_producer_id(), after);
        }
    }

    #[test]
    fn wrong_clock_never_lowers_numbers() {
        assert!(gap(100, -100).epoch(7) > 7);
        assert!(
            gap(100, 100_000_000)
                .after(OffsetAndEpoch::BOOTSTRAP)
                .is_err()
        );
    }
}
