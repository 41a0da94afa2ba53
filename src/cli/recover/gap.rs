//! The distance between the surviving metadata and the recovered quorum.
//!
//! Brokers and clients may remember offsets, epochs and producer ids from records that are lost.
//! The new quorum continues far above them. So a broker replaces its log with the new snapshot and
//! accepts the partitions in it, and no producer id is assigned twice.
//!
//! The new numbers come from the clock, which advances faster than a cluster uses them. So they are
//! also above those of earlier recoveries that the source does not know.

use crate::image::Image;
use crate::observe::Provenance;
use crate::records::{ProducerIdsRecord, Record};
use crate::storage::rebuild::Sink;
use crate::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

/// 2025-01-01. Epochs last for 67 years from here.
const ORIGIN: Timestamp = Timestamp(1_735_689_600_000);
/// Added to the age of the metadata.
const MARGIN_MS: i64 = 10_000;

/// Raises epochs by one for each second, offsets and producer ids by one for each millisecond.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    /// The lowest result.
    clock_ms: i64,
    /// The smallest increase.
    age_ms: i64,
}

impl Gap {
    pub(super) fn between(written: Timestamp, now: Timestamp) -> Self {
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
    pub(super) fn after(self, last: Provenance) -> Result<OffsetAndEpoch, String> {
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
    pub(super) fn emit(self, image: &Image, sink: Sink<'_>) {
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
        let producer_ids = ProducerIdsRecord {
            broker_id: -1,
            next_producer_id: self.offset(image.next_producer_id()),
            ..ProducerIdsRecord::default()
        };
        sink(Record::from(producer_ids).at(0));
    }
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
        assert!(gap(100, 100_000_000).after(Provenance::NONE).is_err());
    }
}
