//! The distance between the surviving metadata and a quorum that continues after a loss.
//!
//! Brokers and clients may remember offsets, epochs and producer ids from records that are lost.
//! The quorum continues far above them. So a broker accepts the partitions as they are now, and no
//! producer id is assigned twice. `kraftd recover` also skips offsets, so that a broker replaces
//! its log with the new snapshot.
//!
//! The new numbers come from the clock, which advances faster than a cluster uses them. So they are
//! also above those of earlier recoveries that the source does not know.

use super::Image;
use crate::records::{ProducerIdsRecord, Record, VersionedRecord};
use crate::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

const ORIGIN: Timestamp = Timestamp::ORIGIN;
/// Added to the age of the metadata.
const MARGIN_MS: i64 = 10_000;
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

impl Gap {
    pub fn between(written: Timestamp, now: Timestamp) -> Self {
        let since = |time: Timestamp| now.0.saturating_sub(time.0).max(0);
        Self {
            clock_ms: since(ORIGIN),
            age_ms: since(written.max(ORIGIN)) + MARGIN_MS,
        }
    }

    fn offset(self, old: i64) -> i64 {
        old.saturating_add(self.age_ms).max(self.clock_ms)
    }

    fn epoch(self, old: i32) -> i32 {
        i32::try_from(self.offset(i64::from(old) * 1_000) / 1_000).unwrap_or(i32::MAX)
    }

    /// The id of the new snapshot.
    pub fn after(self, last: OffsetAndEpoch) -> Result<OffsetAndEpoch, String> {
        let (offset, epoch) = (
            Offset(self.offset(last.offset.0)),
            Epoch(self.epoch(last.epoch.0)),
        );
        if epoch > Epoch::FAR || offset.0 > i64::MAX / 2 {
            return Err(format!(
                "the new offset {offset} or epoch {epoch} is too high: check the clock"
            ));
        }
        Ok(OffsetAndEpoch { offset, epoch })
    }

    /// The records of the new snapshot.
    pub fn emit(self, image: &Image, sink: &mut dyn FnMut(VersionedRecord)) {
        image.emit(&mut |mut record| match &mut record.record {
            // Controllers register again, with their new addresses.
            Record::RegisterController(_) | Record::ProducerIds(_) => {}
            Record::Partition(it) => {
                it.leader_epoch = self.epoch(it.leader_epoch);
                it.partition_epoch = self.epoch(it.partition_epoch);
                sink(record);
            }
            _ => sink(record),
        });
        sink(producer_ids(self.offset(image.next_producer_id())));
    }

    /// The records that raise the epochs of all partitions in a running quorum.
    pub fn partitions(self, image: &Image) -> Vec<VersionedRecord> {
        let mut records = Vec::new();
        self.emit(image, &mut |record| {
            if matches!(record.record, Record::Partition(_)) {
                records.push(record);
            }
        });
        records
    }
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

/// The record that skips to [`first_producer_id`], if the image is below it.
pub fn skip_producer_ids(image: &Image, epoch: Epoch) -> Option<VersionedRecord> {
    let first = first_producer_id(epoch);
    (image.next_producer_id() < first).then(|| producer_ids(first))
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
    fn wrong_clock_never_lowers_numbers() {
        assert!(gap(100, -100).epoch(7) > 7);
        assert!(
            gap(100, 100_000_000)
                .after(OffsetAndEpoch::BOOTSTRAP)
                .is_err()
        );
    }
}
