//! The whole truth about one replica's log, what a broker answers about it, and the proof in
//! terms of messages. The simulation and the model comparison judge each overruling with it.
//!
//! `compat/brokers/log_ends/files.rs` compares the answers with those of Java brokers.

use kraftd_core::types::log_end::{
    BatchSpan, Details, EpochEnd, FoundBatch, LogEnd, LogSize, NoLogEnd, Questions, first_retained,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub epoch: i32,
    /// Tells the messages of a partition apart.
    pub id: i64,
    /// It is older than the retention time.
    pub is_expired: bool,
    /// The broker's list of epochs ignores it: compaction had removed it before this replica copied
    /// the log, or the file with that list was lost.
    pub is_unseen: bool,
    /// It was in the unflushed end of a segment, and the next segment has survived.
    pub is_missing: bool,
    /// Compaction has removed its batch from this replica.
    pub is_cleaned: bool,
    /// The size of the batch that ends with it; 0 if the batch continues.
    pub bytes: i64,
}

impl Entry {
    const fn is_stored(&self) -> bool {
        !self.is_missing && !self.is_cleaned
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrueLog {
    /// From offset 0 on, with the deleted ones.
    pub entries: Vec<Entry>,
    pub start: usize,
    /// As the broker reports it.
    pub watermark: usize,
    pub is_compacted: bool,
    /// A search by time finds nothing: the messages have no timestamps, or Kafka searches a segment
    /// below the log start.
    pub is_unsearchable: bool,
}

impl TrueLog {
    pub fn kept(&self) -> impl DoubleEndedIterator<Item = (usize, &Entry)> + Clone {
        self.entries.iter().enumerate().skip(self.start)
    }

    /// The messages that a consumer could read.
    fn stored(&self) -> impl Iterator<Item = (usize, &Entry)> + Clone {
        self.kept().filter(|(_, entry)| entry.is_stored())
    }

    /// Kafka's answer to a Fetch from this offset with the replica id -3.
    fn batch_from(&self, offset: i64) -> FoundBatch {
        if !(self.start as i64..=self.entries.len() as i64).contains(&offset) {
            return FoundBatch::Failed;
        }
        let mut later = self.stored().filter(|(at, _)| *at as i64 >= offset);
        let Some((last_offset, last)) = later.find(|(_, entry)| entry.bytes > 0) else {
            return FoundBatch::NoBatch;
        };

        let earlier = self.entries[self.start..last_offset].iter().rev();
        let in_batch = earlier.take_while(|entry| entry.is_stored() && entry.bytes == 0);
        FoundBatch::Stored(BatchSpan {
            base_offset: (last_offset - in_batch.count()) as i64,
            last_offset: last_offset as i64,
            epoch: last.epoch,
        })
    }

    fn size(&self) -> LogSize {
        if self.start > 0 || self.is_compacted {
            return LogSize::Incomparable;
        }
        LogSize::Bytes(self.stored().map(|(_, entry)| entry.bytes).sum())
    }

    /// Kafka's answer to a Fetch with this last epoch; `None` for OFFSET_OUT_OF_RANGE.
    fn end_of(&self, requested: i32) -> Option<EpochEnd> {
        let seen = self.kept().filter(|(_, entry)| !entry.is_unseen);
        let floor = seen.clone().rfind(|(_, entry)| entry.epoch <= requested);
        let floor = floor.map(|(_, entry)| entry.epoch);
        let end = match seen.clone().find(|(_, entry)| entry.epoch > requested) {
            Some((offset, _)) => offset,
            None => (floor == Some(requested)).then_some(self.entries.len())?,
        };
        Some(EpochEnd {
            requested,
            epoch: floor.unwrap_or(requested),
            end: end as i64,
        })
    }

    /// The result of kraftd's query.
    pub fn answer(&self, questions: Option<&Questions>) -> Result<LogEnd, NoLogEnd> {
        let details =
            questions.map(|questions| self.details(questions).ok_or(NoLogEnd::Unavailable));
        Ok(LogEnd {
            start: self.start as i64,
            end: self.entries.len() as i64,
            details: details.transpose()?.map(Box::new),
        })
    }

    /// `None` if the broker does not know the epoch of its last record.
    fn details(&self, questions: &Questions) -> Option<Details> {
        let seen = |(_, entry): (usize, &Entry)| (!entry.is_unseen).then_some(entry.epoch);
        let last_epoch = match self.kept().next_back() {
            Some(last) => Some(seen(last)?),
            None => None,
        };
        let older = questions
            .epochs
            .iter()
            .filter(|epoch| Some(**epoch) < last_epoch);
        let retained = self.kept().find(|(_, entry)| !entry.is_expired);
        let found = match retained {
            Some((offset, _)) if !self.is_unsearchable => Some(offset as i64),
            _ => None,
        };
        let batch_offsets = questions.batch_offsets.iter();
        Some(Details {
            first_epoch: self.kept().next().and_then(seen),
            last_epoch,
            watermark: last_epoch.map_or(0, |_| self.watermark.max(self.start) as i64),
            may_be_compacted: self.is_compacted,
            epoch_ends: older
                .map(|epoch| self.end_of(*epoch))
                .collect::<Option<_>>()?,
            first_retained: questions
                .wants_first_retained
                .then(|| first_retained(self.start as i64, found)),
            size: questions.wants_size.then(|| self.size()),
            batches: batch_offsets
                .map(|offset| (*offset, self.batch_from(*offset)))
                .collect(),
        })
    }

    /// The number of messages that both logs have had from offset 0 on.
    pub fn shared(&self, other: &Self) -> usize {
        let pairs = self.entries.iter().zip(&other.entries);
        pairs.take_while(|(one, other)| one.id == other.id).count()
    }

    /// The offsets of the messages that `choice` has, and that are in a hole of this log.
    pub fn lacks_of(&self, choice: &Self) -> Vec<usize> {
        let shared = self.start..self.shared(choice);
        let offsets = choice.stored().map(|(offset, _)| offset);
        let lacking =
            offsets.filter(|offset| shared.contains(offset) && self.entries[*offset].is_missing);
        lacking.collect()
    }

    /// Whether a hole has cost this log a message of `choice`, and is none of those that
    /// `docs/protection-rules.md` lists as invisible.
    pub fn has_visible_hole(&self, choice: &Self) -> bool {
        let lacking = self.lacks_of(choice);
        if lacking.is_empty() {
            return false;
        }
        let shared = self.shared(choice);
        let is_prefix = shared == choice.entries.len();

        // If the choice has a gap at its end that this log fills, the hole ends before that.
        let has_last_offset = is_prefix && self.entries[shared - 1].is_stored();
        let last_shared = choice.stored().take_while(|(at, _)| *at < shared).last();
        let lacks_last = last_shared.is_some_and(|(offset, _)| lacking.contains(&offset));

        let is_smaller = match (self.size(), choice.size()) {
            (LogSize::Bytes(own), LogSize::Bytes(other)) => own < other,
            _ => false,
        };
        (lacks_last && !has_last_offset) || (is_prefix && is_smaller)
    }

    /// The ids of the messages that this replica erases if `leader` is elected, but would keep if
    /// `choice` were. Expired messages do not count.
    ///
    /// A follower truncates its log where it diverges from the leader's, and adopts the leader's
    /// log start. The messages in its own holes count too, because another copy can have them.
    pub fn erased_only_by(&self, leader: &Self, choice: &Self) -> Vec<i64> {
        let kept_under = |elected: &Self| self.start.max(elected.start)..self.shared(elected);
        let kept_under_leader = kept_under(leader);

        kept_under(choice)
            .filter(|offset| !kept_under_leader.contains(offset))
            .map(|offset| choice.entries[offset])
            .filter(|entry| !entry.is_expired)
            .map(|entry| entry.id)
            .collect()
    }

    /// Whether this log has a message that `choice` has deleted before it expired.
    fn revives_messages_of(&self, choice: &Self) -> bool {
        self.kept()
            .any(|(offset, entry)| offset < choice.start && !entry.is_expired)
    }

    /// Whether this log has the offsets of all messages of `choice`, and more.
    pub fn replaces(&self, choice: &Self) -> bool {
        let shared = self.shared(choice);
        let has_or_may_lack = |(offset, entry): (usize, &Entry)| {
            if offset < self.start {
                entry.is_expired
            } else {
                offset < shared
            }
        };
        !self.revives_messages_of(choice)
            && self.entries.len() > choice.entries.len()
            && choice.kept().all(has_or_may_lack)
    }
}
