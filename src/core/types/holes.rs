//! Finds holes in a log whose offsets and epochs make it look more complete than it is.
//!
//! Kafka creates a new segment first, and flushes the old one later. If the power fails in between,
//! the old segment can lose its last batches while the new one survives. Kafka's recovery accepts
//! that gap, so the replica has the highest end offset, and lacks messages below it.
//!
//! Two checks compare such a *rival* with Kafka's *choice*. Neither reads a message:
//!
//! * The rival must have the choice's newest message. ListOffsets finds that message by its
//!   timestamp, whatever retention has deleted, and wherever the segments begin.
//! * If both logs start at offset 0, the longer one must have more bytes. With a later start, a
//!   size also counts the deleted part of the first segment, which differs between replicas.
//!
//! Compaction and tiered storage remove messages from intact logs, so neither check applies there.
//! A check without its facts finds nothing. `docs/protection-rules.md` lists the holes that remain.

use std::cmp::Ordering;

use super::log_end::{Details, LogEnd, Question, SearchResult, TimeSearch};
use super::proof::{Open, covers};

/// Whether `rival` lacks messages that `choice` has, although its offsets and epochs cover them.
///
/// # Errors
/// A broker must answer a question first. If it does not, the rival counts as having no hole.
pub fn has_hole(rival: &LogEnd, choice: &LogEnd) -> Result<bool, Open> {
    let (Some(rival_details), Some(choice_details)) = (&rival.details, &choice.details) else {
        return Ok(false);
    };
    let may_be_compacted = rival_details.may_be_compacted || choice_details.may_be_compacted;
    if may_be_compacted || !choice.has_records() || !covers(rival, choice) {
        return Ok(false);
    }

    let newest = search(choice_details, TimeSearch::Newest).map_err(|question| Open {
        choice: Some(question),
        rival: None,
    })?;
    let SearchResult::Found { offset, timestamp } = newest else {
        return Ok(false);
    };
    // The proofs decide about messages that a replica has deleted on purpose.
    if offset < rival.start.max(choice.start) {
        return Ok(false);
    }

    // An intact rival finds that same message, or an earlier one that the choice has deleted.
    let first_since = TimeSearch::FirstSince(timestamp);
    let in_rival = search(rival_details, first_since).map_err(|question| Open {
        choice: None,
        rival: Some(question),
    })?;
    let lacks_newest = match in_rival {
        SearchResult::Found { offset: found, .. } => found > offset,
        SearchResult::NoMessage => true,
        SearchResult::Unknown => false,
    };

    // Replicas store the same bytes for the same messages.
    let is_too_small = match compare_sizes(rival, choice) {
        Some(Ordering::Less) => true,
        Some(Ordering::Equal) => rival.end > choice.end,
        Some(Ordering::Greater) | None => false,
    };
    Ok(lacks_newest || is_too_small)
}

/// Compares the bytes of two logs. `None` unless both brokers have reported a comparable size.
#[must_use]
pub fn compare_sizes(one: &LogEnd, other: &LogEnd) -> Option<Ordering> {
    let size_bytes = |log: &LogEnd| log.details.as_ref()?.size_bytes;
    Some(size_bytes(one)?.cmp(&size_bytes(other)?))
}

/// The result of `wanted`, or the question that asks for it.
fn search(details: &Details, wanted: TimeSearch) -> Result<SearchResult, Question> {
    let known = details
        .searches
        .iter()
        .find(|(search, _)| *search == wanted);
    known
        .map(|(_, result)| *result)
        .ok_or(Question::Search(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use SearchResult::{NoMessage, Unknown};

    const NEWEST_TIME: i64 = 5_000;

    const fn found(offset: i64) -> SearchResult {
        SearchResult::Found {
            offset,
            timestamp: NEWEST_TIME,
        }
    }

    /// A log of epoch 0, whose broker has answered both searches with `result`.
    fn log(start: i64, end: i64, result: SearchResult, size_bytes: Option<i64>) -> LogEnd {
        let searches = [TimeSearch::Newest, TimeSearch::FirstSince(NEWEST_TIME)];
        let details = Details {
            last_epoch: Some(0),
            searches: searches.map(|search| (search, result)).into(),
            size_bytes,
            ..Details::default()
        };
        LogEnd {
            start,
            end,
            details: Some(Box::new(details)),
        }
    }

    #[test]
    fn rival_needs_the_newest_message_of_the_choice_and_more_bytes() {
        let choice = log(0, 80, found(79), Some(800));
        for (rival, is_hole, case) in [
            (log(0, 100, found(79), Some(1_000)), false, "intact"),
            (log(0, 80, found(79), Some(800)), false, "equal"),
            (log(0, 100, NoMessage, None), true, "empty new segment"),
            (
                log(0, 200, found(100), Some(1_200)),
                true,
                "long new segment",
            ),
            (log(0, 100, found(79), Some(700)), true, "earlier hole"),
            (
                log(0, 100, found(79), Some(800)),
                true,
                "offsets without messages",
            ),
            (log(0, 80, found(79), Some(700)), true, "equal offsets"),
            (log(40, 100, found(79), None), false, "after retention"),
            (
                log(40, 100, NoMessage, None),
                true,
                "a hole after retention",
            ),
            (
                log(80, 100, found(80), None),
                false,
                "the newest one has expired",
            ),
            (log(0, 100, Unknown, None), false, "no facts"),
            (log(0, 60, NoMessage, Some(600)), false, "merely shorter"),
        ] {
            assert_eq!(has_hole(&rival, &choice), Ok(is_hole), "{case}");
        }
    }

    #[test]
    fn messages_that_the_choice_has_deleted_are_no_evidence() {
        let rival = log(0, 100, found(10), None);
        assert_eq!(has_hole(&rival, &log(40, 80, found(79), None)), Ok(false));

        let rival = log(40, 100, found(90), None);
        assert_eq!(has_hole(&rival, &log(40, 80, found(10), None)), Ok(false));
    }

    #[test]
    fn choice_is_asked_first_and_no_one_about_a_compacted_log() {
        let unasked = |end, may_be_compacted| LogEnd {
            start: 0,
            end,
            details: Some(Box::new(Details {
                last_epoch: Some(0),
                may_be_compacted,
                ..Details::default()
            })),
        };
        let rival = unasked(100, false);

        let open = has_hole(&rival, &unasked(80, false)).unwrap_err();
        let newest = Question::Search(TimeSearch::Newest);
        assert_eq!((open.choice, open.rival), (Some(newest), None));

        let open = has_hole(&rival, &log(0, 80, found(79), None)).unwrap_err();
        let first_since = Question::Search(TimeSearch::FirstSince(NEWEST_TIME));
        assert_eq!((open.choice, open.rival), (None, Some(first_since)));

        assert_eq!(has_hole(&unasked(100, true), &unasked(80, true)), Ok(false));
    }
}
