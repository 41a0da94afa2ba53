//! Epochs of the log with their first offsets, as divergence checks need them (KIP-595).

use crate::types::{Epoch, Offset, OffsetAndEpoch};

/// Epoch and first offset, both strictly ascending.
#[derive(Clone, Debug, Default)]
pub(super) struct Epochs(Vec<(Epoch, Offset)>);

impl Epochs {
    /// Entries that do not ascend are dropped.
    pub(super) fn new(entries: Vec<(Epoch, Offset)>) -> Self {
        let mut epochs = Self::default();
        for (epoch, start) in entries {
            epochs.begin(epoch, start);
        }
        epochs
    }

    /// The next record, at `start`, is the first of `epoch`. Replaces epochs without records.
    pub(super) fn begin(&mut self, epoch: Epoch, start: Offset) {
        if self.latest().is_some_and(|latest| epoch <= latest) {
            return;
        }
        while self.0.last().is_some_and(|(_, other)| *other >= start) {
            self.0.pop();
        }
        self.0.push((epoch, start));
    }

    /// Moves the log start: drops epochs that end before it.
    pub(super) fn begin_at(&mut self, start: Offset) {
        let above = self.0.partition_point(|(_, first)| *first <= start);
        if let Some(at) = above.checked_sub(1) {
            self.0[at].1 = start;
            self.0.drain(..at);
        }
    }

    /// Truncates the log to `end`, exclusive.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.0.retain(|(_, start)| *start < end);
    }

    pub(super) fn latest(&self) -> Option<Epoch> {
        self.0.last().map(|(epoch, _)| *epoch)
    }

    /// Epoch of the record at `offset`.
    pub(super) fn at(&self, offset: Offset) -> Option<Epoch> {
        let above = self.0.partition_point(|(_, start)| *start <= offset);
        above.checked_sub(1).map(|at| self.0[at].0)
    }

    /// The largest epoch that is not above `epoch`, with its end (exclusive), in a log that ends at
    /// `log_end`. An epoch before the first one ends where the first one starts. `None` if `epoch`
    /// is newer than all, or the log is empty.
    pub(super) fn end_of(&self, epoch: Epoch, log_end: Offset) -> Option<OffsetAndEpoch> {
        if self.latest()? < epoch {
            return None;
        }
        let above = self.0.partition_point(|(other, _)| *other <= epoch);
        let offset = self.0.get(above).map_or(log_end, |(_, start)| *start);
        let epoch = above.checked_sub(1).map_or(epoch, |at| self.0[at].0);
        Some(OffsetAndEpoch { offset, epoch })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> Epochs {
        Epochs::new(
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
            log.begin_at(Offset(start));
            assert_eq!(log.0, epochs(left).0, "{start}");
        }
    }

    #[test]
    fn epoch_without_records_is_replaced() {
        let mut log = epochs(&[(1, 0)]);
        log.begin(Epoch(2), Offset(7));
        log.begin(Epoch(3), Offset(7));
        log.begin(Epoch(3), Offset(9));
        assert_eq!(log.0, epochs(&[(1, 0), (3, 7)]).0);
    }
}
