//! More changes of partitions than the recent changes can keep. Only the last ones get an event,
//! which costs ten times as much as a replay. Mostly the others need no replay either.

use std::collections::VecDeque;

use foldhash::HashSet;
use kraftd_core::records::batch::{Batch, RawRecord};
use kraftd_core::records::{Record, RoutineChange, VersionedRecord};
use kraftd_core::types::Offset;

/// The events of these records can show any partition.
const SHOW_PARTITIONS: [&str; 5] = [
    "REMOVE_TOPIC_RECORD",
    "CLEAR_ELR_RECORD",
    "BEGIN_TRANSACTION_RECORD",
    "END_TRANSACTION_RECORD",
    "ABORT_TRANSACTION_RECORD",
];

/// Whether `batch` is a part of a large change. A small cluster has few such batches, so its
/// history stays exact.
pub fn is_bulk(batch: &Batch) -> bool {
    const BULK_RECORDS_MIN: u32 = 100;

    batch.count() >= BULK_RECORDS_MIN && !batch.is_control()
}

/// Whether `batch` is a part of a large change that lies far before the offset `end`. The timeline
/// and the recent changes keep only the newest changes of partitions, so they skip most of these.
pub fn is_old_bulk(batch: &Batch, end: Offset) -> bool {
    /// The number of records that count as new. It is more than the timeline keeps partitions, and
    /// equals two restarts of a broker with 100,000 replicas.
    const NEWEST_RECORDS: i64 = 500_000;

    is_bulk(batch) && end.0 - batch.end_offset().0 > NEWEST_RECORDS
}

pub struct Burst {
    /// The offset of the last change that gets no event.
    pub last: Offset,
    /// The only partitions that events show; `None` if all need their replay.
    pub(super) shown: Option<HashSet<PartitionBytes>>,
}

impl Burst {
    /// Finds a burst: more than `most` changes of partitions in these batches. Only the last `kept`
    /// of them get events.
    pub fn find(batches: &[Batch], most: usize, kept: usize) -> Option<Self> {
        let records: usize = batches.iter().map(|batch| batch.count() as usize).sum();
        if records <= most {
            return None;
        }

        let mut newest = VecDeque::new();
        let mut changes = 0;
        let mut shows_all = false;
        for batch in batches.iter().filter(|batch| !batch.is_control()) {
            batch.records().visit_values(|offset, value| {
                if RoutineChange::read(value).is_none() {
                    let Ok(VersionedRecord { record, .. }) = VersionedRecord::decode(value) else {
                        return;
                    };
                    if !is_change(&record) {
                        shows_all |= SHOW_PARTITIONS.contains(&record.name());
                        return;
                    }
                }

                changes += 1;
                if newest.len() > kept {
                    newest.pop_front();
                }
                newest.push_back((offset, partition(value)));
            });
        }

        if changes <= most.max(kept) {
            return None;
        }
        let (last, _) = newest.pop_front()?;
        let shown = newest.into_iter().filter_map(|(_, partition)| partition);
        Some(Self {
            last,
            shown: (!shows_all).then(|| shown.collect()),
        })
    }

    /// A burst that covers all of `batch`, so that none of its changes of partitions gets an event.
    pub(in crate::observer) fn of_whole(batch: &Batch) -> Self {
        Self {
            last: batch.last_offset(),
            shown: None,
        }
    }

    pub(in crate::observer) fn needs_replay(&self, raw: &RawRecord) -> bool {
        match (&self.shown, raw.value.as_deref().and_then(partition)) {
            (Some(shown), Some(it)) if raw.changes_partition() => shown.contains(&it),
            _ => true,
        }
    }

    /// Whether `batch` needs a replay. It does not if it has only routine changes of partitions
    /// that no event shows.
    pub(in crate::observer) fn needs_batch(&self, batch: &Batch) -> bool {
        let Some(shown) = &self.shown else {
            return true;
        };
        let mut needless = 0;
        batch.records().visit_values(|_, value| {
            let is_hidden = partition(value).is_some_and(|own| !shown.contains(&own));
            needless += u32::from(is_hidden && RoutineChange::read(value).is_some());
        });
        needless < batch.count()
    }

    pub(super) fn hides(&self, record: &Record, offset: Offset) -> bool {
        offset <= self.last && is_change(record)
    }
}

/// Whether the record changes an existing partition. The epoch bump after a loss does that with a
/// whole partition record, which differs from that of a new partition by its epoch above 0.
const fn is_change(record: &Record) -> bool {
    match record {
        Record::Partition(it) => it.partition_epoch > 0,
        other => matches!(other, Record::PartitionChange(_)),
    }
}

/// The index and the topic id of a partition.
type PartitionBytes = [u8; 20];

/// Reads the index and the topic id from an encoded partition record or partition change record.
/// Both have them right after the frame, the type and the version.
fn partition(value: &[u8]) -> Option<PartitionBytes> {
    value.get(3..)?.first_chunk().copied()
}
