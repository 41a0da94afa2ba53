//! The first offset of each epoch in the log, from which a divergence of two logs is found
//! (KIP-595). Kafka calls this the leader epoch cache.

use crate::types::{Epoch, Offset, OffsetAndEpoch};

/// The epochs that have records in the log.
#[derive(Clone, Debug, Default)]
pub(super) struct EpochIndex {
    /// Each epoch with its first offset. Both ascend strictly.
    starts: Vec<(Epoch, Offset)>,
}

impl EpochIndex {
    /// Builds the index from epochs with their first offsets. Entries that do not ascend are
    /// dropped.
    pub(super) fn new(entries: Vec<(Epoch, Offset)>) -> Self {
        let mut index = Self::default();
        for (epoch, start) in entries {
            index.begin(epoch, start);
        }
        index
    }

    /// Records that the next record, at offset `start`, has `epoch`. Only a new epoch adds an
    /// entry.
    pub(super) fn begin(&mut self, epoch: Epoch, start: Offset) {
        if self.latest().is_some_and(|latest| epoch <= latest) {
            return;
        }

        // An epoch that would end where it starts has no records.
        while self.starts.last().is_some_and(|(_, other)| *other >= start) {
            self.starts.pop();
        }
        self.starts.push((epoch, start));
    }

    /// Moves the log start to `start`, and drops the epochs that end before it.
    pub(super) fn move_start(&mut self, start: Offset) {
        if let Some(index) = self.index_at(start) {
            self.starts.drain(..index);
            let (_, first_offset) = &mut self.starts[0];
            *first_offset = start;
        }
    }

    /// Drops the epochs that start at or after the new log end `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.starts.retain(|(_, start)| *start < end);
    }

    /// The epoch of the last record.
    pub(super) fn latest(&self) -> Option<Epoch> {
        self.starts.last().map(|(epoch, _)| *epoch)
    }

    /// The epoch of the record at `offset`; `None` if the log starts later.
    pub(super) fn at(&self, offset: Offset) -> Option<Epoch> {
        let (epoch, _) = self.starts[self.index_at(offset)?];
        Some(epoch)
    }

    /// The position in `starts` of the epoch that contains `offset`.
    fn index_at(&self, offset: Offset) -> Option<usize> {
        let started = self.starts.partition_point(|(_, start)| *start <= offset);
        started.checked_sub(1)
    }

    /// The largest epoch that is not above `epoch`, with its end offset, in a log that ends at
    /// `log_end`. `None` if `epoch` is newer than all epochs of the log, or if the log is empty.
    pub(super) fn end_of(&self, epoch: Epoch, log_end: Offset) -> Option<OffsetAndEpoch> {
        if self.latest()? < epoch {
            return None;
        }

        // An epoch ends where the next one starts. That also holds for an epoch before the first
        // one.
        let count = self.starts.partition_point(|(other, _)| *other <= epoch);
        let (up_to_epoch, later) = self.starts.split_at(count);
        Some(OffsetAndEpoch {
            offset: later.first().map_or(log_end, |(_, start)| *start),
            epoch: up_to_epoch.last().map_or(epoch, |(found, _)| *found),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> EpochIndex {
        EpochIndex::new(
            entries
                .iter()
                .map(|(e, o)| (Epoch(*e), Offset(*o)))
                .collect(),
        )
    }

    #[test]
    fn epoch_of_an_offset_is_the_last_one_started() {
        let log = epochs(&[(2, 10), (5, 20)]);
        let at = |offset| log.at(Offset(offset)).map(|epoch| epoch.0);
        assert_eq!(
            [at(9), at(10), at(19), at(20)],
            [None, Some(2), Some(2), Some(5)]
        );
    }

    #[test]
    fn epoch_ends_where_the_next_one_starts() {
        let log = epochs(&[(2, 10), (5, 20)]);
        let end = |epoch| {
            log.end_of(Epoch(epoch), Offset(30))
                .map(|end| (end.epoch.0, end.offset.0))
        };
        assert_eq!(end(1), Some((1, 10)));
        assert_eq!(end(2), Some((2, 20)));
        assert_eq!(end(4), Some((2, 20)));
        assert_eq!(end(5), Some((5, 30)));
        assert_eq!(end(6), None);
        assert_eq!(epochs(&[]).end_of(Epoch(0), Offset(0)), None);
    }

    #[test]
    fn epoch_that_spans_the_new_log_start_is_kept() {
        for (start, left) in [
            (0, &[(2, 10), (5, 20), (6, 25)][..]),
            (10, &[(2, 10), (5, 20), (6, 25)]),
            (19, &[(2, 19), (5, 20), (6, 25)]),
            (20, &[(5, 20), (6, 25)]),
            (22, &[(5, 22), (6, 25)]),
            (30, &[(6, 30)]),
        ] {
            let mut log = epochs(&[(2, 10), (5, 20), (6, 25)]);
            log.move_start(Offset(start));
            assert_eq!(log.starts, epochs(left).starts, "{start}");
        }
    }

    #[test]
    fn epoch_without_records_is_replaced() {
        let mut log = epochs(&[(1, 0)]);
        log.begin(Epoch(2), Offset(7));
        log.begin(Epoch(3), Offset(7));
        log.begin(Epoch(3), Offset(9));
        assert_eq!(log.starts, epochs(&[(1, 0), (3, 7)]).starts);
    }
}
