//! Selects the time from which a voter that has lost its vote derives its next epoch.
//!
//! That epoch is the number of seconds since a fixed date (`Epoch::jump`). One wrong clock must
//! neither use up the epochs nor repeat them, so the clocks of the other controllers and the
//! timestamps in the log correct the local clock.
//!
//! Known limits:
//!
//! * Epochs and producer ids can repeat if fewer than three controllers answer, and one clock is
//!   wrong now or was wrong at an earlier loss. They can also repeat if a single voter restores a
//!   backup that is more than a year old.
//! * A single voter can check its clock only against the timestamps in its log. If the same wrong
//!   clock wrote those timestamps, the voter does not notice the error.
//! * After a loss, the new leader raises the epochs of all partitions. If the leader fails during
//!   that work, the next kraftd leader repeats the work; a Java leader does not. If the leader
//!   fails before it begins, and no recovering voter elects its successor, the successor raises
//!   only the producer ids.

use std::collections::BTreeMap;

use crate::types::{Instant, NodeId, Now, Timestamp};

/// The local clock may differ from the selected time by this much without a warning.
const TOLERANCE_MS: u64 = 60_000;

/// Limits the memory for the clocks of controllers, whose ids any peer can invent.
const REPORTS_MAX: usize = 1_000;

/// The wall clock times that a recovering voter has learned from its log and from other
/// controllers.
#[derive(Debug, Default)]
pub(super) struct ClockReports {
    /// The timestamp of the newest record in the local log at startup.
    last_record_time: Timestamp,
    /// The clock in each controller's response to the current round, and when that response
    /// arrived.
    reports: BTreeMap<NodeId, (Timestamp, Instant)>,
}

impl ClockReports {
    pub(super) const fn new(last_record_time: Timestamp) -> Self {
        Self {
            last_record_time,
            reports: BTreeMap::new(),
        }
    }

    /// Forgets the clocks of the other controllers, because a new round of queries begins.
    pub(super) fn clear(&mut self) {
        self.reports.clear();
    }

    /// Records the clock of `controller`.
    pub(super) fn record(&mut self, controller: NodeId, wall: Timestamp, now: Instant) {
        if self.reports.len() < REPORTS_MAX {
            self.reports.insert(controller, (wall, now));
        }
    }

    /// The current time according to all known clocks. Warns if the local clock differs from it.
    pub(super) fn agreed_time(&self, now: Now) -> Timestamp {
        let other_clocks = self.reports.values().map(|(wall, received_at)| {
            let passed_ms = now.instant.since(*received_at);
            Timestamp(wall.0.saturating_add_unsigned(passed_ms))
        });
        let clocks = other_clocks.chain([now.wall]).collect();
        let time = select_time(clocks, self.last_record_time);

        let error_ms = time.0.abs_diff(now.wall.0);
        if error_ms > TOLERANCE_MS {
            tracing::warn!(
                "The local clock differs by {} s from the time derived from the other controllers \
                 and the metadata log. This node computes its next quorum epoch from the derived \
                 time instead: check the clocks",
                error_ms / 1_000
            );
        }
        time
    }
}

/// Selects the most plausible time, assuming that at most one of the `clocks` is wrong.
fn select_time(mut clocks: Vec<Timestamp>, last_record_time: Timestamp) -> Timestamp {
    clocks.sort_unstable();
    match clocks[..] {
        // A single clock may be far ahead, so the log limits it.
        [only] => only.limited_by(last_record_time),
        // Of two clocks, the earlier one counts, unless the log shows that it is behind.
        [earlier, _] if earlier >= last_record_time.max(Timestamp::ORIGIN) => earlier,
        [earlier, later] if earlier >= Timestamp::ORIGIN => later.limited_by(earlier),
        [_, later] => later.limited_by(last_record_time),
        // Among three clocks or more, the median is right.
        _ => clocks[clocks.len() / 2],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// All times are days since 2025.
    fn selected(clocks: &[i64], written: i64) -> i64 {
        let day = |it: &i64| Timestamp(Timestamp::ORIGIN.0 + it * DAY_MS);
        let time = select_time(clocks.iter().map(day).collect(), day(&written));
        (time.0 - Timestamp::ORIGIN.0) / DAY_MS
    }

    #[test]
    fn one_wrong_clock_is_outvoted_or_limited() {
        const FAR: i64 = 700 + 365 + 64 * 200;
        for (case, clocks, written, expected) in [
            ("ahead among three", &[FAR, 700, 700][..], 699, 700),
            ("behind among three", &[700, 1, 700], 699, 700),
            ("ahead among four", &[700, 700, FAR, 700], 699, 700),
            ("behind among four", &[700, 1, 700, 700], 699, 700),
            ("it wrote the log", &[FAR, 700, 700], FAR, 700),
            ("ahead among two", &[FAR, 700], 699, 700),
            ("behind among two", &[600, 700], 699, 700),
            ("in 1970 among two", &[-20_000, 700], -20_000, 700),
            ("it wrote the log of two", &[FAR, 700], FAR, 700 + 365 + 200),
            ("two and an old backup", &[5_000, 5_000], 1, 5_000),
            ("alone", &[700], 400, 700),
            ("alone and ahead", &[FAR], 700, 700 + 365 + 200),
            ("alone with a log from 2024", &[700], -100, 700),
        ] {
            assert_eq!(selected(clocks, written), expected, "{case}");
        }
    }

    #[test]
    fn reported_clock_advances_and_counts_for_one_round() {
        let wall = |ms: i64| Timestamp(Timestamp::ORIGIN.0 + ms);
        let now = Now {
            instant: Instant(900),
            wall: wall(DAY_MS),
        };
        let mut clocks = ClockReports::default();
        clocks.record(NodeId(2), wall(5_000), Instant(100));
        clocks.record(NodeId(3), Timestamp(0), Instant(100));
        assert_eq!(clocks.agreed_time(now), wall(5_800));
        clocks.clear();
        assert_eq!(clocks.agreed_time(now), now.wall);
    }
}
