//! More changes of partitions than the recent changes can keep. Only the last ones get an event,
//! which costs ten times as much as a replay. Mostly the others need no replay either.

use std::collections::VecDeque;

use bytes::Bytes;
use foldhash::HashSet;
use kraftd_core::records::batch::{Batch, RawRecord};
use kraftd_core::records::{Record, VersionedRecord};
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
    /// More than the timeline keeps partitions: two restarts of a broker with 100,000 replicas.
    const NEWEST_RECORDS: i64 = 500_000;

    is_bulk(batch) && end.0 - batch.end_offset().0 > NEWEST_RECORDS
}

pub struct Burst {
    /// The last change without an event.
    pub last: Offset,
    /// The only partitions that events show; `None` if all need their replay.
    pub(super) shown: Option<HashSet<Bytes>>,
}

impl Burst {
    /// A burst has more than `most` changes. The last `kept` of them get their events.
    pub fn find(batches: &[Batch], most: usize, kept: usize) -> Option<Self> {
        let (mut newest, mut changes, mut shows_all) = (VecDeque::new(), 0, false);
        let batches = batches.iter().filter(|it| !it.is_control());
        for raw in batches.flat_map(Batch::records).flatten() {
            let decoded = || VersionedRecord::decode(raw.value.as_deref()?).ok();
            let name = raw.type_name().unwrap_or_default();
            if raw.changes_partition()
                || (name == "PARTITION_RECORD" && decoded().is_some_and(|it| is_change(&it.record)))
            {
                changes += 1;
                newest.push_back(raw);
                newest.drain(..newest.len().saturating_sub(kept + 1));
            } else {
                shows_all |= SHOW_PARTITIONS.contains(&name);
            }
        }
        let last = newest.pop_front().filter(|_| changes > most.max(kept))?;
        let shown = newest
            .iter()
            .filter_map(partition)
            .map(Bytes::copy_from_slice);
        Some(Self {
            last: last.offset,
            shown: (!shows_all).then(|| shown.collect()),
        })
    }

    /// No change of a partition in `batch` gets an event.
    pub(super) fn of_whole(batch: &Batch) -> Self {
        Self {
            last: batch.last_offset(),
            shown: None,
        }
    }

    pub(super) fn needs_replay(&self, raw: &RawRecord) -> bool {
        match (&self.shown, partition(raw)) {
            (Some(shown), Some(it)) if raw.changes_partition() => shown.contains(it),
            _ => true,
        }
    }

    pub(super) fn hides(&self, record: &Record, offset: Offset) -> bool {
        offset <= self.last && is_change(record)
    }
}

/// The gap after a loss changes each partition with a whole record. A new one has epoch 0.
const fn is_change(record: &Record) -> bool {
    match record {
        Record::Partition(it) => it.partition_epoch > 0,
        other => matches!(other, Record::PartitionChange(_)),
    }
}

/// Both records of a partition have its index and its topic id after frame, type and version.
fn partition(raw: &RawRecord) -> Option<&[u8]> {
    raw.value.as_deref()?.get(3..23)
}
