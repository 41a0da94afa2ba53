//! Demands evidence that a log has the messages which its offsets and epochs promise.
//!
//! Kafka creates a new segment first, and flushes the old one later. If the power fails in between,
//! the old segment can lose its last batches while the new one survives. Kafka's recovery accepts
//! that *hole*, so the replica has the highest end offset, and lacks messages below it.
//!
//! A *rival* must therefore pass two checks before it replaces Kafka's *choice*:
//!
//! * If both logs start at offset 0, the longer one must have more bytes. With a later start, a
//!   size also counts the deleted part of the first segment, which differs between replicas.
//!   Compacted and tiered logs differ in size by design.
//! * The rival must return a batch that covers the last message of the choice, with the same leader
//!   epoch. Where the logs diverge, that is the last message before they do. Checksums are not
//!   compared, because the log cleaner changes them.
//!
//! A check that cannot run is a veto too. `docs/protection-rules.md` lists the holes that remain.

use std::cmp::Ordering;

use super::log_end::{BatchSpan, FoundBatch, LogEnd, LogSize, Question};
use super::proof::{Open, Pair};

/// Why a rival may not replace Kafka's choice, whatever its offsets and epochs prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Veto {
    /// The rival lacks messages of the choice. In a compacted topic, its cleaner may have removed
    /// them, but nothing shows that.
    Hole,
    /// A broker has denied a query for lack of a permission.
    Denied,
    /// A broker has answered a query with another error.
    Failed,
}

impl Veto {
    pub const ALL: [Self; 3] = [Self::Hole, Self::Denied, Self::Failed];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hole => "hole",
            Self::Denied => "denied",
            Self::Failed => "failed",
        }
    }
}

/// Why a check has not passed.
enum CheckFailure {
    Vetoed(Veto),
    Open(Open),
}

impl CheckFailure {
    const fn ask_rival(question: Question) -> Self {
        Self::Open(Open {
            rival: Some(question),
            choice: None,
        })
    }

    const fn ask_choice(question: Question) -> Self {
        Self::Open(Open {
            rival: None,
            choice: Some(question),
        })
    }
}

/// Checks `rival` against `choice`. Only `Ok(None)` lets the rival replace the choice.
///
/// # Errors
/// A broker must answer a question first.
pub fn find_veto(rival: &LogEnd, choice: &LogEnd) -> Result<Option<Veto>, Open> {
    match check(rival, choice) {
        Ok(()) => Ok(None),
        Err(CheckFailure::Vetoed(veto)) => Ok(Some(veto)),
        Err(CheckFailure::Open(open)) => Err(open),
    }
}

fn check(rival: &LogEnd, choice: &LogEnd) -> Result<(), CheckFailure> {
    if !choice.has_records() {
        return Ok(());
    }
    let shared_end = Pair::new(rival, choice).and_then(|pair| pair.shared_end());
    let Some(shared_end) = shared_end.map_err(CheckFailure::Open)? else {
        // No epoch is common to both logs, so the rival claims none of the choice's messages.
        return Ok(());
    };

    // The sizes come first, because their veto saves the transfer of a batch.
    if shared_end == choice.end {
        check_sizes(rival, choice)?;
    }
    check_last_message(rival, choice, shared_end)
}

/// Replicas store the same bytes for the same messages. `rival` claims all offsets of `choice`.
fn check_sizes(rival: &LogEnd, choice: &LogEnd) -> Result<(), CheckFailure> {
    if rival.start > 0 || choice.start > 0 {
        return Ok(());
    }

    let (Some(rival_size), Some(choice_size)) = (rival.size(), choice.size()) else {
        let question = |log: &LogEnd| log.size().is_none().then_some(Question::Size);
        return Err(CheckFailure::Open(Open {
            rival: question(rival),
            choice: question(choice),
        }));
    };

    let veto = match (rival_size, choice_size) {
        (LogSize::Incomparable, _) | (_, LogSize::Incomparable) => None,
        (LogSize::Denied, _) | (_, LogSize::Denied) => Some(Veto::Denied),
        (LogSize::Failed, _) | (_, LogSize::Failed) => Some(Veto::Failed),
        (LogSize::Bytes(rival_bytes), LogSize::Bytes(choice_bytes)) => {
            let has_offsets_without_bytes = rival_bytes == choice_bytes && rival.end > choice.end;
            (rival_bytes < choice_bytes || has_offsets_without_bytes).then_some(Veto::Hole)
        }
    };
    veto.map_or(Ok(()), |veto| Err(CheckFailure::Vetoed(veto)))
}

/// Checks that `rival` has the last message that `choice` has below `shared_end`.
fn check_last_message(
    rival: &LogEnd,
    choice: &LogEnd,
    shared_end: i64,
) -> Result<(), CheckFailure> {
    // The proof decides about messages that a replica has deleted on purpose.
    let shared_start = rival.start.max(choice.start);
    if shared_end <= shared_start {
        return Ok(());
    }

    // Usually the choice's last offset holds a message whose epoch we know already, and one batch
    // of the rival is enough.
    if shared_end == choice.end
        && let Some(epoch) = choice.last_epoch()
        && has_message(rival, shared_end - 1, epoch)?
    {
        return Ok(());
    }

    // The choice may have no message there either, so ask it for its last batch.
    let Some(last) = last_batch(choice, shared_start, shared_end)? else {
        return Ok(());
    };
    let last_shared_offset = last.last_offset.min(shared_end - 1);
    if has_message(rival, last_shared_offset, last.epoch)? {
        Ok(())
    } else {
        Err(CheckFailure::Vetoed(Veto::Hole))
    }
}

/// Whether `rival` has the message that the leader of `epoch` has written at `offset`.
fn has_message(rival: &LogEnd, offset: i64, epoch: i32) -> Result<bool, CheckFailure> {
    match rival.batch_from(offset) {
        None => Err(CheckFailure::ask_rival(Question::Batch(offset))),
        // For an offset in a gap, a broker returns the next batch.
        Some(FoundBatch::Stored(batch)) => Ok(batch.base_offset <= offset && batch.epoch == epoch),
        Some(FoundBatch::NoBatch) => Ok(false),
        // All replicas share the remote storage, so a hole on this disk cannot be there.
        Some(FoundBatch::InRemoteStorage) => Ok(true),
        Some(FoundBatch::Failed) => Err(CheckFailure::Vetoed(Veto::Failed)),
    }
}

/// The last batch on the disk of `choice` that has an offset in `start..end`. A broker only reads
/// forwards, so this bisects.
fn last_batch(choice: &LogEnd, start: i64, end: i64) -> Result<Option<BatchSpan>, CheckFailure> {
    let mut last = None;
    let mut unknown = start..end;
    // Without a gap at the end, the first question finds the batch.
    let mut offset = end - 1;

    while !unknown.is_empty() {
        match choice.batch_from(offset) {
            None => return Err(CheckFailure::ask_choice(Question::Batch(offset))),
            Some(FoundBatch::Stored(batch)) if batch.base_offset < end => {
                last = Some(batch);
                unknown.start = batch.last_offset.max(offset).saturating_add(1);
            }
            Some(FoundBatch::Stored(_) | FoundBatch::NoBatch) => unknown.end = offset,
            Some(FoundBatch::InRemoteStorage) => unknown.start = offset + 1,
            Some(FoundBatch::Failed) => return Err(CheckFailure::Vetoed(Veto::Failed)),
        }
        offset = unknown.start.midpoint(unknown.end);
    }
    Ok(last)
}

/// Compares the bytes of two logs. `None` unless both brokers have reported a comparable size.
#[must_use]
pub fn compare_sizes(one: &LogEnd, other: &LogEnd) -> Option<Ordering> {
    match (one.size()?, other.size()?) {
        (LogSize::Bytes(one), LogSize::Bytes(other)) => Some(one.cmp(&other)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::types::log_end::{Details, EpochEnd};

    /// A replica whose batches have ten messages each, all of epoch 0.
    #[derive(Clone)]
    struct Replica {
        offsets: Range<i64>,
        gap: Range<i64>,
        size: LogSize,
        /// What it answers instead of any batch.
        instead: Option<FoundBatch>,
    }

    fn replica(offsets: Range<i64>, gap: Range<i64>) -> Replica {
        Replica {
            offsets,
            gap,
            size: LogSize::Incomparable,
            instead: None,
        }
    }

    impl Replica {
        fn with_size(self, size: LogSize) -> Self {
            Self { size, ..self }
        }

        fn answering(self, instead: FoundBatch) -> Self {
            let instead = Some(instead);
            Self { instead, ..self }
        }

        fn first_answer(&self) -> LogEnd {
            let details = Details {
                last_epoch: (!self.offsets.is_empty()).then_some(0),
                ..Details::default()
            };
            LogEnd {
                start: self.offsets.start,
                end: self.offsets.end,
                details: Some(Box::new(details)),
            }
        }

        fn answer(&self, question: Option<Question>, log: &mut LogEnd) {
            let details = log.details.as_mut().unwrap();
            match question {
                None => {}
                Some(Question::Size) => details.size = Some(self.size),
                Some(Question::Batch(offset)) => {
                    assert!(self.offsets.contains(&offset), "{offset} is out of range");
                    let stored = (offset..self.offsets.end).find(|next| !self.gap.contains(next));
                    let found = stored.map_or(FoundBatch::NoBatch, |stored| batch(stored, 0));
                    let found = self.instead.unwrap_or(found);
                    details.batches.push((offset, found));
                }
                Some(other) => panic!("{other:?}"),
            }
        }
    }

    const fn batch(offset: i64, epoch: i32) -> FoundBatch {
        let base_offset = offset - offset % 10;
        FoundBatch::Stored(BatchSpan {
            base_offset,
            last_offset: base_offset + 9,
            epoch,
        })
    }

    /// Answers all questions. Returns the veto, and how many batches were requested.
    fn settle(replicas: [&Replica; 2], mut logs: [LogEnd; 2]) -> (Option<Veto>, usize) {
        loop {
            match find_veto(&logs[0], &logs[1]) {
                Ok(veto) => {
                    let details = logs.iter().flat_map(|log| &log.details);
                    return (veto, details.map(|details| details.batches.len()).sum());
                }
                Err(open) => {
                    replicas[0].answer(open.rival, &mut logs[0]);
                    replicas[1].answer(open.choice, &mut logs[1]);
                }
            }
        }
    }

    fn veto(rival: &Replica, choice: &Replica) -> Option<Veto> {
        let replicas = [rival, choice];
        settle(replicas, replicas.map(Replica::first_answer)).0
    }

    #[test]
    fn rival_needs_the_last_message_of_the_choice() {
        let choice = replica(0..80, 0..0);
        let intact = || replica(0..100, 0..0);
        for (rival, expected, case) in [
            (intact(), None, "intact"),
            (replica(0..80, 0..0), None, "equal"),
            (replica(0..100, 20..100), Some(Veto::Hole), "empty segment"),
            (replica(0..200, 20..100), Some(Veto::Hole), "long segment"),
            (replica(40..100, 60..90), Some(Veto::Hole), "retention"),
            (replica(0..100, 80..100), None, "a later hole"),
            (replica(80..100, 0..0), None, "it has deleted the message"),
            (intact().answering(batch(79, 1)), Some(Veto::Hole), "epoch"),
            (
                intact().answering(FoundBatch::InRemoteStorage),
                None,
                "tiered",
            ),
            (
                intact().answering(FoundBatch::Failed),
                Some(Veto::Failed),
                "an error",
            ),
        ] {
            assert_eq!(veto(&rival, &choice), expected, "{case}");
        }
    }

    #[test]
    fn intact_rival_sends_one_batch_and_none_for_an_empty_choice() {
        let rival = replica(0..100, 0..0);
        for (choice, batches) in [(replica(0..80, 0..0), 1), (replica(0..0, 0..0), 0)] {
            let replicas = [&rival, &choice];
            let logs = replicas.map(Replica::first_answer);
            assert_eq!(settle(replicas, logs), (None, batches));
        }
    }

    #[test]
    fn gap_in_both_logs_steps_back_to_the_last_batch_of_the_choice() {
        for choice_has in (0..100).step_by(10) {
            for rival_has in (0..100).step_by(10) {
                let rival = replica(0..120, rival_has..100);
                let choice = replica(0..100, choice_has..100);
                let expected = (rival_has < choice_has).then_some(Veto::Hole);
                assert_eq!(veto(&rival, &choice), expected, "{rival_has} {choice_has}");
            }
        }

        let rival = replica(0..120, 50..100);
        let failing = replica(0..100, 50..100).answering(FoundBatch::Failed);
        assert_eq!(veto(&rival, &failing), Some(Veto::Failed));
    }

    #[test]
    fn diverged_rival_needs_the_last_shared_message() {
        let choice = replica(0..150, 0..0);
        for (gap, expected) in [(0..0, None), (60..100, Some(Veto::Hole))] {
            let rival = replica(0..170, gap);
            let replicas = [&rival, &choice];
            let mut logs = replicas.map(Replica::first_answer);
            let details = logs[0].details.as_mut().unwrap();
            details.first_epoch = Some(0);
            details.last_epoch = Some(1);
            details.epoch_ends.push(EpochEnd {
                requested: 0,
                epoch: 0,
                end: 100,
            });
            assert_eq!(settle(replicas, logs).0, expected);
        }
    }

    #[test]
    fn longer_log_needs_more_bytes_if_both_start_at_zero() {
        let choice = replica(0..80, 0..0).with_size(LogSize::Bytes(800));
        for (offsets, size, expected) in [
            (0..100, LogSize::Bytes(1_000), None),
            (0..80, LogSize::Bytes(800), None),
            (0..100, LogSize::Bytes(800), Some(Veto::Hole)),
            (0..100, LogSize::Bytes(700), Some(Veto::Hole)),
            (0..80, LogSize::Bytes(700), Some(Veto::Hole)),
            (0..100, LogSize::Denied, Some(Veto::Denied)),
            (0..100, LogSize::Failed, Some(Veto::Failed)),
            (40..100, LogSize::Bytes(700), None),
        ] {
            let rival = replica(offsets, 0..0).with_size(size);
            assert_eq!(veto(&rival, &choice), expected, "{size:?}");
        }
    }
}
