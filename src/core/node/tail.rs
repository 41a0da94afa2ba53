//! A cache of the newest batches of the log, so that the fetches of followers rarely need a disk
//! read.
//!
//! All batches that are not durable are here, because a read of the disk may not see them. A leader
//! also keeps those that are not committed. The oldest others are removed while the size limit is
//! exceeded.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::records::batch::Batch;
use crate::types::Offset;

struct CachedBatch {
    base_offset: Offset,
    /// The end offset of the batch, exclusive.
    end: Offset,
    batch: Bytes,
}

/// The most recent batches of the log, with contiguous offsets.
pub(crate) struct LogTail {
    entries: VecDeque<CachedBatch>,
    total_bytes: usize,
    bytes_max: usize,
}

impl LogTail {
    /// Creates an empty tail. Only batches that it must keep can make it exceed `bytes_max`.
    pub(crate) const fn new(bytes_max: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            total_bytes: 0,
            bytes_max,
        }
    }

    /// Adds the complete batches in `batches`. It stops at the first invalid bytes, and caches
    /// nothing after them.
    pub(crate) fn append(&mut self, mut batches: Bytes) {
        while let Ok(Some(batch)) = Batch::take_from(&mut batches) {
            let first = batch.base_offset();
            let end = batch.end_offset();
            self.push(first, end, batch.into_bytes());
        }
    }

    /// Adds one batch. If it does not follow the last batch directly, the earlier batches are
    /// removed.
    fn push(&mut self, first: Offset, end: Offset, batch: Bytes) {
        if self.entries.back().is_some_and(|last| last.end != first) {
            self.clear();
        }
        self.total_bytes += batch.len();
        self.entries.push_back(CachedBatch {
            base_offset: first,
            end,
            batch,
        });
    }

    /// Removes the batches that end after `end`.
    pub(crate) fn truncate(&mut self, end: Offset) {
        while let Some(entry) = self.entries.pop_back_if(|last| last.end > end) {
            self.total_bytes -= entry.batch.len();
        }
    }

    /// Evicts the oldest batches while the size limit is exceeded, but only batches that end at or
    /// before `kept_from`.
    pub(crate) fn trim(&mut self, kept_from: Offset) {
        while self.total_bytes > self.bytes_max
            && let Some(entry) = self.entries.pop_front_if(|first| first.end <= kept_from)
        {
            self.total_bytes -= entry.batch.len();
        }
    }

    /// Whether the record at `offset` is in memory.
    pub(crate) fn contains(&self, offset: Offset) -> bool {
        let ends = self.entries.front().zip(self.entries.back());
        ends.is_some_and(|(first, last)| first.base_offset <= offset && offset < last.end)
    }

    /// Whether the batches from the one with the offset `from` on have more than `bytes_max` bytes.
    pub(crate) fn exceeds(&self, from: Offset, bytes_max: usize) -> bool {
        let mut total_bytes = 0;
        let newest_first = self.entries.iter().rev();
        newest_first
            .take_while(|entry| entry.end > from)
            .any(|entry| {
                total_bytes += entry.batch.len();
                total_bytes > bytes_max
            })
    }

    /// Returns whole batches, beginning with the one that contains the offset `from`. They begin
    /// below `until` and fit into `bytes_max`, but the first batch may be larger. `None` if the
    /// offset `from` is not in memory.
    pub(crate) fn read(&self, from: Offset, until: Offset, bytes_max: usize) -> Option<Bytes> {
        if !self.contains(from) {
            return None;
        }

        let start_index = self.entries.partition_point(|entry| entry.end <= from);
        let mut total_bytes = 0;
        let mut batch_count = 0;
        for entry in self.entries.range(start_index..) {
            let exceeds_limit = batch_count > 0 && total_bytes + entry.batch.len() > bytes_max;
            if entry.base_offset >= until || exceeds_limit {
                break;
            }
            total_bytes += entry.batch.len();
            batch_count += 1;
        }

        // A single batch is shared without a copy.
        if batch_count == 1 {
            return Some(self.entries[start_index].batch.clone());
        }
        let mut joined_batches = BytesMut::with_capacity(total_bytes);
        for entry in self.entries.range(start_index..start_index + batch_count) {
            joined_batches.extend_from_slice(&entry.batch);
        }
        Some(joined_batches.freeze())
    }

    /// The batch whose base offset is `first`, if it is in memory.
    pub(crate) fn batch(&self, first: Offset) -> Option<Bytes> {
        let index = self
            .entries
            .partition_point(|entry| entry.base_offset < first);
        let entry = self.entries.get(index)?;
        (entry.base_offset == first).then(|| entry.batch.clone())
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.total_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail_of(batches: &[(i64, i64, usize)]) -> LogTail {
        let mut tail = LogTail::new(10);
        for &(first, end, len) in batches {
            tail.push(
                Offset(first),
                Offset(end),
                Bytes::from(vec![first as u8; len]),
            );
        }
        tail
    }

    #[test]
    fn read_begins_with_the_batch_of_the_offset() {
        let tail = tail_of(&[(0, 3, 4), (3, 4, 4), (4, 9, 4)]);
        let read = tail.read(Offset(2), Offset(9), 100).unwrap();
        assert_eq!(read.as_ref(), [0, 0, 0, 0, 3, 3, 3, 3, 4, 4, 4, 4]);
        assert_eq!(
            tail.read(Offset(8), Offset(9), 100).unwrap().as_ref(),
            [4; 4]
        );
    }

    #[test]
    fn read_returns_at_least_one_batch_and_ends_at_until() {
        let tail = tail_of(&[(0, 3, 4), (3, 4, 4), (4, 9, 4)]);
        assert_eq!(tail.read(Offset(0), Offset(9), 1).unwrap().as_ref(), [0; 4]);
        assert_eq!(
            tail.read(Offset(0), Offset(3), 100).unwrap().as_ref(),
            [0; 4]
        );
    }

    #[test]
    fn read_outside_of_the_tail_returns_none() {
        let tail = tail_of(&[(5, 6, 4)]);
        assert!(tail.read(Offset(4), Offset(9), 100).is_none());
        assert!(tail.read(Offset(6), Offset(9), 100).is_none());
    }

    #[test]
    fn trim_keeps_batches_that_are_not_durable() {
        let mut tail = tail_of(&[(0, 1, 8), (1, 2, 8), (2, 3, 8)]);
        tail.trim(Offset(1));
        assert!(tail.read(Offset(0), Offset(3), 1).is_none());
        assert!(tail.read(Offset(1), Offset(3), 1).is_some());
    }

    #[test]
    fn truncation_and_gaps_leave_no_hole() {
        let mut tail = tail_of(&[(0, 1, 1), (1, 2, 1)]);
        tail.truncate(Offset(1));
        assert_eq!(tail.batch(Offset(0)).unwrap().as_ref(), [0]);
        assert!(tail.read(Offset(1), Offset(2), 1).is_none());
        tail.push(Offset(7), Offset(8), Bytes::from_static(b"x"));
        assert!(tail.read(Offset(0), Offset(8), 9).is_none());
        assert_eq!(tail.read(Offset(7), Offset(8), 9).unwrap().as_ref(), b"x");
    }

    #[test]
    fn truncated_batches_do_not_count_towards_the_limit() {
        let mut tail = tail_of(&[(0, 1, 6), (1, 2, 5), (2, 3, 9)]);
        tail.truncate(Offset(2));
        assert_eq!(tail.total_bytes, 11);
        tail.trim(Offset(2));
        assert_eq!((tail.total_bytes, tail.batch(Offset(0))), (5, None));
    }
}
