//! When another replica may lead instead of Kafka's choice. Any doubt elects Kafka's choice.
//!
//! One leader writes each epoch, so two logs with the same epoch at an offset are equal below that
//! offset. Followers truncate to their leader, and adopt its log start. So the election of the
//! *rival* can hurt the log of the *choice* at both ends.
//!
//! Offsets and epochs do not show a hole in a log. So a proof counts only with the evidence that
//! the module `holes` demands.
//!
//! The functions read only what they need. If a fact is missing, they return the questions for the
//! brokers, and the caller repeats the call with the answers.

use std::ops::Range;

use super::log_end::{Details, EpochEnd, LogEnd, Question};

/// How many epochs of each log are compared at most. Two logs that have not met by then count as
/// unrelated.
const EPOCHS_MAX: usize = 8;

/// The reason that a rescue record names for its election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The rival has all messages of the choice, and more.
    Contains,
    /// The choice [seems outdated](seems_outdated). Only kraftd 0.9.0 and older have elected for
    /// this reason, which can erase messages that Kafka's election keeps.
    Outdated,
}

impl Proof {
    pub const ALL: [Self; 2] = [Self::Contains, Self::Outdated];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Contains => "contains",
            Self::Outdated => "outdated",
        }
    }
}

/// What the two brokers must answer next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Open {
    pub rival: Option<Question>,
    pub choice: Option<Question>,
}

/// Whether `rival` has all messages of `choice`, and more. Nothing else lets it replace the choice,
/// also in an unclean election: its election then erases no message that Kafka's would keep.
///
/// # Errors
/// A fact is missing.
pub fn is_more_complete(rival: &LogEnd, choice: &LogEnd) -> Result<bool, Open> {
    Ok(rival.end > choice.end && is_as_complete(rival, choice)?)
}

/// Whether `rival` has all messages of `choice`. That suffices if the choice is a held broker.
///
/// # Errors
/// A fact is missing.
pub fn is_as_complete(rival: &LogEnd, choice: &LogEnd) -> Result<bool, Open> {
    if rival.end < choice.end {
        return Ok(false);
    }

    let pair = Pair::new(rival, choice)?;
    Ok(pair.revived()?.is_empty() && pair.is_prefix()? && pair.trimmed()?.is_empty())
}

/// Whether `rival` has committed messages after the logs diverge, while `choice` has none that are
/// known as committed. That is only a reason to recommend the rival to an operator, because the
/// high watermark of the choice can be some seconds old.
///
/// # Errors
/// A fact is missing.
pub fn seems_outdated(rival: &LogEnd, choice: &LogEnd) -> Result<bool, Open> {
    Ok(seems_outdated_by_reported_epochs(rival, choice)?
        && !Pair::new(rival, choice)?.may_hide_shared_epoch()?)
}

/// Like [`seems_outdated`], but assumes that compaction has hidden no shared epoch. Every stored
/// record of [`Proof::Outdated`] passes this, whichever release has written it.
pub(crate) fn seems_outdated_by_reported_epochs(
    rival: &LogEnd,
    choice: &LogEnd,
) -> Result<bool, Open> {
    if !rival.has_records() || !choice.has_records() {
        return Ok(false);
    }

    let pair = Pair::new(rival, choice)?;
    Ok(pair.revived()?.is_empty() && pair.is_outdated()?)
}

/// Demands the details of both logs, which include their last epochs.
pub(crate) fn require_details(rival: &LogEnd, choice: &LogEnd) -> Result<(), Open> {
    Pair::new(rival, choice).map(drop)
}

#[derive(Clone, Copy)]
struct Side<'a> {
    log: &'a LogEnd,
    details: &'a Details,
    is_rival: bool,
}

impl Side<'_> {
    fn open(self, question: Question) -> Open {
        Open {
            rival: self.is_rival.then_some(question),
            choice: (!self.is_rival).then_some(question),
        }
    }

    /// The messages below `limit` that retention would keep.
    fn retained_below(self, limit: i64) -> Result<Range<i64>, Open> {
        let all = self.log.start..limit.min(self.log.end);
        match self.details.first_retained {
            _ if all.is_empty() => Ok(all),
            Some(first) => Ok(first.max(all.start)..all.end),
            None => Err(self.open(Question::FirstRetained)),
        }
    }

    fn end_of(self, requested: i32) -> Result<EpochEnd, Open> {
        let last = self.details.last_epoch.filter(|last| *last <= requested);
        let whole = last.map(|epoch| EpochEnd {
            requested,
            epoch,
            end: self.log.end,
        });
        let mut known = self.details.epoch_ends.iter().copied();
        whole
            .or_else(|| known.find(|answer| answer.requested == requested))
            .ok_or_else(|| self.open(Question::EpochEnd(requested)))
    }
}

pub(super) struct Pair<'a> {
    rival: Side<'a>,
    choice: Side<'a>,
}

impl<'a> Pair<'a> {
    pub(super) fn new(rival: &'a LogEnd, choice: &'a LogEnd) -> Result<Self, Open> {
        let side = |log: &'a LogEnd, is_rival| {
            let details = log.details.as_deref().ok_or(Question::Details)?;
            Ok(Side {
                log,
                details,
                is_rival,
            })
        };
        match (side(rival, true), side(choice, false)) {
            (Ok(rival), Ok(choice)) => Ok(Self { rival, choice }),
            (rival, choice) => Err(Open {
                rival: rival.err(),
                choice: choice.err(),
            }),
        }
    }

    /// The messages of the rival that the choice has deleted.
    pub(super) fn revived(&self) -> Result<Range<i64>, Open> {
        self.rival.retained_below(self.choice.log.start)
    }

    /// The messages of the choice that the rival has deleted.
    pub(super) fn trimmed(&self) -> Result<Range<i64>, Open> {
        self.choice.retained_below(self.rival.log.start)
    }

    /// The offset below which the rival may have had the records of the choice, and so must still
    /// have them. `None` if the logs have no epoch in common.
    pub(super) fn shared_end(&self) -> Result<Option<i64>, Open> {
        if self.continues_choice()? {
            return Ok(Some(self.choice.log.end));
        }
        match self.latest_hidden_parting()? {
            Some(parting) => Ok(Some(parting)),
            None => self.parting(),
        }
    }

    /// Whether the rival has had each offset of the choice, from the same leader.
    pub(super) fn continues_choice(&self) -> Result<bool, Open> {
        Ok(self.rival.log.end >= self.choice.log.end && self.is_prefix()?)
    }

    /// Whether the logs are equal wherever both have records. The rival is not the shorter one.
    fn is_prefix(&self) -> Result<bool, Open> {
        let rival = self.rival;
        let choice = self.choice;
        if !choice.log.has_records() || rival.log.start >= choice.log.end {
            return Ok(true);
        }
        let Some(last) = choice.details.last_epoch else {
            return Ok(false);
        };
        if rival.details.last_epoch == Some(last) {
            return Ok(true);
        }

        // A follower that has copied a compacted log lets each epoch end at the first surviving
        // record of the next one. And a broker confirms any epoch below its first one.
        let knows_epoch = rival.details.first_epoch.is_some_and(|first| first <= last);
        if rival.details.may_be_compacted || !knows_epoch {
            return Ok(false);
        }
        let answer = rival.end_of(last)?;
        Ok(answer.epoch == last && answer.end >= choice.log.end)
    }

    fn is_outdated(&self) -> Result<bool, Open> {
        let rival = self.rival;
        let choice = self.choice;
        if rival.details.last_epoch < choice.details.last_epoch {
            return Ok(false);
        }

        Ok(self.parting()?.is_some_and(|parting| {
            let has_committed =
                |side: Side<'_>| side.details.watermark > parting.max(side.log.start);
            has_committed(rival) && !has_committed(choice)
        }))
    }

    /// Whether all committed records of the rival may be shared after all. A follower of a
    /// compacted log can miss a whole epoch, and the logs then seem to part before that epoch.
    fn may_hide_shared_epoch(&self) -> Result<bool, Open> {
        let latest_parting = self.latest_hidden_parting()?;
        Ok(latest_parting.is_some_and(|parting| self.rival.details.watermark <= parting))
    }

    /// Up to where compacted logs may be equal, whatever their earlier epochs say. `None` if the
    /// logs are not compacted.
    fn latest_hidden_parting(&self) -> Result<Option<i64>, Open> {
        let rival = self.rival;
        let choice = self.choice;
        let may_be_compacted = rival.details.may_be_compacted || choice.details.may_be_compacted;
        if !may_be_compacted {
            return Ok(None);
        }
        let Some(last) = choice.details.last_epoch else {
            return Ok(None);
        };

        Ok(Some(rival.end_of(last)?.end.min(choice.log.end)))
    }

    /// The offset from which the logs share no record, as a follower would find it (KIP-279).
    /// Retention and compaction can hide an earlier one.
    pub(super) fn parting(&self) -> Result<Option<i64>, Open> {
        let epochs = self
            .rival
            .details
            .last_epoch
            .and(self.choice.details.last_epoch);
        let Some(mut epoch) = epochs else {
            return Ok(None);
        };
        for _ in 0..EPOCHS_MAX {
            let of_rival = self.rival.end_of(epoch)?;
            let of_choice = self.choice.end_of(of_rival.epoch)?;
            if of_choice.epoch == of_rival.epoch {
                return Ok(Some(of_rival.end.min(of_choice.end)));
            }
            epoch = of_choice.epoch;
        }
        Ok(None)
    }
}
