//! The whole truth about one replica's log, what a broker answers about it, and the two proofs in
//! terms of messages. The simulation and the twins judge each overruling with this file.
//!
//! `compat/brokers/log_ends/files.rs` compares the answers with those of Java brokers.

use kraftd_core::types::log_end::{
    Details, EpochEnd, LogEnd, NoLogEnd, Questions, SearchResult, TimeSearch,
};
use kraftd_core::types::proof::Proof;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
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
    pub timestamp: i64,
    pub bytes: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrueLog {
    /// From offset 0 on, with the deleted ones.
    pub entries: Vec<Entry>,
    pub start: usize,
    /// As the broker reports it.
    pub watermark: usize,
    pub is_compacted: bool,
}

impl TrueLog {
    fn kept(&self) -> impl DoubleEndedIterator<Item = (usize, &Entry)> + Clone {
        self.entries.iter().enumerate().skip(self.start)
    }

    /// The messages that a consumer could read.
    fn stored(&self) -> impl Iterator<Item = (usize, &Entry)> + Clone {
        self.kept().filter(|(_, entry)| !entry.is_missing)
    }

    fn first_since(&self, timestamp: i64) -> Option<(usize, &Entry)> {
        self.stored()
            .find(|(_, entry)| entry.timestamp >= timestamp)
    }

    fn newest(&self) -> Option<(usize, &Entry)> {
        let highest = self.stored().map(|(_, entry)| entry.timestamp).max()?;
        self.first_since(highest)
    }

    fn search(&self, search: TimeSearch) -> SearchResult {
        let found = match search {
            _ if self.is_compacted => return SearchResult::Unknown,
            TimeSearch::Newest => self.newest(),
            TimeSearch::FirstSince(timestamp) => self.first_since(timestamp),
        };
        found.map_or(SearchResult::NoMessage, |(offset, entry)| {
            SearchResult::Found {
                offset: offset as i64,
                timestamp: entry.timestamp,
            }
        })
    }

    /// `None` unless it can be compared between replicas.
    fn size_bytes(&self) -> Option<i64> {
        let is_whole = self.start == 0 && !self.is_compacted;
        is_whole.then(|| self.stored().map(|(_, entry)| entry.bytes).sum())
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
    pub(crate) fn answer(&self, questions: Option<&Questions>) -> Result<LogEnd, NoLogEnd> {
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
        let first_retained = retained.map_or(self.entries.len(), |(offset, _)| offset);
        let searches = questions.searches.iter();
        let has_search = !questions.searches.is_empty();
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
                .then_some(first_retained as i64),
            searches: searches
                .map(|search| (*search, self.search(*search)))
                .collect(),
            size_bytes: if has_search { self.size_bytes() } else { None },
        })
    }

    /// The number of messages that both logs have had from offset 0 on.
    pub(crate) fn shared(&self, other: &Self) -> usize {
        let pairs = self.entries.iter().zip(&other.entries);
        pairs.take_while(|(one, other)| one.id == other.id).count()
    }

    /// The offsets of the messages that `choice` has, and that are in a hole of this log.
    pub(crate) fn lacks_of(&self, choice: &Self) -> Vec<usize> {
        let shared = self.start..self.shared(choice);
        let offsets = choice.stored().map(|(offset, _)| offset);
        let lacking =
            offsets.filter(|offset| shared.contains(offset) && self.entries[*offset].is_missing);
        lacking.collect()
    }

    /// Whether a hole has cost this log a message of `choice`, and is none of those that
    /// `docs/protection-rules.md` lists as invisible.
    pub(crate) fn has_visible_hole(&self, choice: &Self) -> bool {
        let lacking = self.lacks_of(choice);
        let is_prefix = self.shared(choice) == choice.entries.len();
        if lacking.is_empty() || !is_prefix || self.is_compacted || choice.is_compacted {
            return false;
        }

        let lacks_newest = choice.newest().is_some_and(|(offset, newest)| {
            let substitute = self.first_since(newest.timestamp);
            lacking.contains(&offset) && substitute.is_none_or(|(other, _)| other > offset)
        });
        let sizes = self.size_bytes().zip(choice.size_bytes());
        lacks_newest || sizes.is_some_and(|(own, other)| own < other)
    }

    /// Whether the offsets of this log let it replace `choice` with the proof.
    pub(crate) fn replaces(&self, choice: &Self, proof: Proof) -> bool {
        let shared = self.shared(choice);
        let revives = |(offset, entry): (usize, &Entry)| offset < choice.start && !entry.is_expired;
        if self.kept().any(revives) {
            return false;
        }
        match proof {
            Proof::Contains => {
                self.entries.len() > choice.entries.len()
                    && choice
                        .kept()
                        .all(|(offset, entry)| match offset < self.start {
                            true => entry.is_expired,
                            false => offset < shared,
                        })
            }
            Proof::Outdated => {
                let last_epoch = |log: &Self| log.entries.last().map(|entry| entry.epoch);
                let has_committed = |log: &Self| log.watermark > shared.max(log.start);
                let hides = |log: &Self| {
                    log.start > shared
                        || log.entries.get(shared).is_some_and(|entry| entry.is_unseen)
                };
                last_epoch(self) >= last_epoch(choice)
                    && has_committed(self)
                    && (!has_committed(choice) || hides(self) || hides(choice))
            }
        }
    }
}
