//! Finds the epoch of a log's last record, without IO.
//!
//! A broker only answers where a given epoch ends. The last record has the lowest epoch that
//! reaches the end of the log. A higher one belongs to a leader that wrote nothing.

use kraftd_core::types::log_end::NoLogEnd;

use crate::wire::log_ends::{Fetched, Listed};

/// The search goes back this many single epochs before it bisects, because the last record is
/// mostly of a recent epoch.
const SINGLE_STEPS: u8 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Search {
    start: i64,
    end: i64,
    /// The bounds of the last record's epoch, both inclusive.
    low: i32,
    high: i32,
    /// The broker has confirmed that `high` reaches the end.
    is_high_confirmed: bool,
    /// The broker knows the epoch of the log's start.
    has_first_epoch: bool,
    steps: u8,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Progress {
    Open(Search),
    /// The search has ended with the epoch of the last record. A log without records has none.
    Done(Result<Option<i32>, NoLogEnd>),
}

const UNAVAILABLE: Progress = Progress::Done(Err(NoLogEnd::Unavailable));

impl Search {
    /// Begins the search for the last epoch of a log. Even an empty log takes one step, which
    /// checks the topic id and the permission to read.
    pub(super) fn begin(start: Listed, end: i64, leader_epoch: i32) -> Progress {
        let low = start.epoch.unwrap_or(0);
        if low > leader_epoch {
            return UNAVAILABLE;
        }
        Progress::Open(Self {
            start: start.offset,
            end,
            low,
            high: leader_epoch,
            is_high_confirmed: false,
            has_first_epoch: start.epoch.is_some(),
            steps: 0,
        })
    }

    const fn has_converged(&self) -> bool {
        self.is_high_confirmed && self.low == self.high
    }

    /// The epoch whose end the next step needs.
    pub(super) fn epoch(&self) -> i32 {
        match self.steps {
            _ if self.has_converged() => 1,
            ..SINGLE_STEPS => self.low.max(self.high - 1),
            _ => self.low.midpoint(self.high),
        }
    }

    /// Advances the search with the broker's answer, which is `None` if [`Self::epoch`] is above
    /// all epochs of the replica.
    pub(super) fn step(mut self, answer: Option<Fetched>) -> Progress {
        let Self { start, end, .. } = self;
        let requested = self.epoch();
        let done = |last_epoch| Progress::Done(Ok(last_epoch));

        match answer {
            _ if start == end => return done(None),
            // Nonsense, or retention has just deleted the last record and its epoch.
            Some(fetched) if fetched.epoch > requested || fetched.log_start >= end => {
                return UNAVAILABLE;
            }
            // For an epoch below its first one, a broker echoes the requested epoch. So a result of
            // 0 is checked with a request for 1. An echo of that means that the epochs are unknown.
            Some(fetched) if self.has_converged() && fetched.epoch > 0 => return UNAVAILABLE,
            _ if self.has_converged() => return done(Some(0)),
            Some(fetched) if fetched.end >= end => {
                self.high = fetched.epoch;
                self.is_high_confirmed = true;
            }
            Some(_) if requested == self.high => return UNAVAILABLE,
            Some(_) => self.low = requested + 1,
            None => {
                self.high = requested - 1;
                self.is_high_confirmed = false;
            }
        }

        self.steps += 1;
        if self.low > self.high {
            UNAVAILABLE
        } else if self.has_converged() && (self.has_first_epoch || self.high > 0) {
            done(Some(self.high))
        } else {
            Progress::Open(self)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Searches a log from 0 to `end`. Returns the last epoch and the number of steps.
    fn run(
        (epoch, end, leader_epoch): (Option<i32>, i64, i32),
        mut broker: impl FnMut(i32) -> Option<(i32, i64)>,
    ) -> (Result<Option<i32>, NoLogEnd>, usize) {
        let start = Listed { offset: 0, epoch };
        let mut progress = Search::begin(start, end, leader_epoch);
        for steps in 0..40 {
            let search = match progress {
                Progress::Open(search) => search,
                Progress::Done(last_epoch) => return (last_epoch, steps),
            };
            progress = search.step(broker(search.epoch()).map(|(epoch, end)| Fetched {
                epoch,
                end,
                log_start: 0,
                watermark: 0,
            }));
        }
        panic!("the search does not end");
    }

    /// A broker with these epochs and their first offsets.
    fn broker(epochs: &[(i32, i64)], end: i64) -> impl Fn(i32) -> Option<(i32, i64)> {
        move |epoch| {
            let floor = epochs.iter().rfind(|it| it.0 <= epoch);
            match epochs.iter().find(|it| it.0 > epoch) {
                Some(next) => Some((floor.map_or(epoch, |it| it.0), next.1)),
                None => (floor?.0 == epoch).then_some((epoch, end)),
            }
        }
    }

    #[test]
    fn unknown_epoch_is_never_guessed() {
        for (epochs, expected) in [
            (&[][..], Err(NoLogEnd::Unavailable)),
            (&[(1, 10)], Err(NoLogEnd::Unavailable)),
            (&[(4, 10)], Err(NoLogEnd::Unavailable)),
            (&[(9, 5)], Err(NoLogEnd::Unavailable)),
            (&[(0, 5)], Ok(Some(0))),
            (&[(0, 5), (4, 10)], Ok(Some(0))),
            (&[(2, 5), (4, 10)], Ok(Some(2))),
        ] {
            assert_eq!(
                run((None, 10, 6), broker(epochs, 10)).0,
                expected,
                "{epochs:?}"
            );
        }
    }

    #[test]
    fn recent_epoch_takes_two_steps() {
        let found = run((Some(0), 10, 901), broker(&[(0, 0), (900, 5)], 10));
        assert_eq!(found, (Ok(Some(900)), 2));
    }

    proptest! {
        #![proptest_config(kraftd_test_support::seeded_config())]

        #[test]
        fn finds_the_last_record_of_a_growing_log(
            epochs in prop::collection::btree_set(0..40, 1..8),
            end in 1..16_i64,
            later in prop_oneof![0..4, 0..i32::MAX - 40],
        ) {
            let epochs = Vec::from_iter(epochs.into_iter().zip((0..).step_by(2)));
            let (last, last_start) = epochs[epochs.len() - 1];
            let log = (Some(epochs[0].0), end, last + later);
            let expected = epochs.iter().rfind(|it| it.1 < end).map(|it| it.0);
            prop_assert_eq!(run(log, broker(&epochs, end.max(last_start))).0, Ok(expected));
        }

        #[test]
        fn ends_whatever_the_broker_answers(
            leader_epoch in prop_oneof![-1..9, Just(i32::MAX)],
            mut answers in prop::collection::vec(prop::option::of((0..3_i32, 8..12_i64)), 40),
        ) {
            let broker = |epoch: i32| answers.pop()?.map(|it| ((epoch - it.0).max(0), it.1));
            let found = run((None, 10, leader_epoch), broker).0;
            prop_assert!(found.ok().flatten().is_none_or(|it| (0..=leader_epoch).contains(&it)));
        }
    }
}
