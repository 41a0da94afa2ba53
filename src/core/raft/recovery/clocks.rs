//! The time from which a jump takes its epoch. One wrong clock must neither use up the epochs nor
//! repeat them, so the clocks of the other controllers and the log have a say.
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

/// A smaller error of the own clock causes no warning.
const TOLERANCE_MS: u64 = 60_000;

/// Limits the memory for invented ids.
const REPORTS_MAX: usize = 1_000;

/// What a recovering voter knows about the time.
#[derive(Debug, Default)]
pub(in crate::raft) struct Clocks {
    /// The time of the newest record at the start.
    pub(in crate::raft) written: Timestamp,
    /// The clock in each controller's answer to this round, and when the answer arrived.
    reports: BTreeMap<NodeId, (Timestamp, Instant)>,
}

impl Clocks {
    pub(super) fn begin_round(&mut self) {
        self.reports.clear();
    }

    /// An older kraftd reports the time 0.
    pub(super) fn note(&mut self, id: NodeId, wall: Timestamp, now: Instant) {
        if wall != Timestamp(0) && self.reports.len() < REPORTS_MAX {
            self.reports.insert(id, (wall, now));
        }
    }

    /// Warns if the result differs from the own clock.
    pub(super) fn time(&self, now: Now) -> Timestamp {
        let others = self.reports.values().map(|(wall, at)| {
            let passed = now.instant.since(*at);
            Timestamp(wall.0.saturating_add_unsigned(passed))
        });
        let time = select(others.chain([now.wall]).collect(), self.written);
        let error_ms = time.0.abs_diff(now.wall.0);
        if error_ms > TOLERANCE_MS {
            tracing::warn!(
                "The clock of this node differs by {} s from the time that the other controllers \
                 and its log allow, so its epoch follows that time: check the clocks",
                error_ms / 1_000
            );
        }
        time
    }
}

/// Among three clocks or more, the median is right. Of two, the earlier one counts unless the log
/// is newer. Otherwise only one clock is left, and an earlier time limits it.
fn select(mut clocks: Vec<Timestamp>, written: Timestamp) -> Timestamp {
    clocks.sort_unstable();
    match clocks[..] {
        [only] => only.limited_by(written),
        [earlier, _] if earlier >= written.max(Timestamp::ORIGIN) => earlier,
        [earlier, later] if earlier >= Timestamp::ORIGIN => later.limited_by(earlier),
        [_, later] => later.limited_by(written),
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
        let time = select(clocks.iter().map(day).collect(), day(&written));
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
        let mut clocks = Clocks::default();
        clocks.note(NodeId(2), wall(5_000), Instant(100));
        clocks.note(NodeId(3), Timestamp(0), Instant(100));
        assert_eq!(clocks.time(now), wall(5_800));
        clocks.begin_round();
        assert_eq!(clocks.time(now), now.wall);
    }
}
