//! How fast a volume fills. Retention deletes whole segments, so the level is a sawtooth, and only
//! its lows show lasting growth.

use std::collections::VecDeque;

use crate::types::Instant;

/// The present rate is the mean over this time.
const PRESENT_MS: u64 = 60_000;
const SPAN_MS_MIN: u64 = 900;
/// Longer than the default pause between two runs of retention.
const SLICE_MS: u64 = 360_000;
const SLICES_MAX: usize = 12;
/// Growth lasts if the lows of so many complete slices have risen.
const RISING: usize = 3;

#[derive(Clone, Copy)]
struct Level {
    at: Instant,
    used: i64,
}

impl Level {
    /// Bytes per second, or 0.
    fn rate_to(self, later: Self) -> i64 {
        match later.at.since(self.at) {
            ..SPAN_MS_MIN => 0,
            ms => (later.used - self.used).max(0).saturating_mul(1_000) / ms.cast_signed(),
        }
    }
}

struct Slice {
    start: Instant,
    low: Level,
    /// The highest level that a deletion has followed, with the growth of one more sample.
    peak: i64,
}

#[derive(Default)]
pub(super) struct Trend {
    recent: VecDeque<Level>,
    slices: VecDeque<Slice>,
}

impl Trend {
    pub(super) fn add(&mut self, used: i64, at: Instant) {
        let level = Level { at, used };
        let peak = match *self.recent.make_contiguous() {
            [.., before, last] if used < last.used => {
                last.used.saturating_add((last.used - before.used).max(0))
            }
            _ => 0,
        };
        match self
            .slices
            .back_mut()
            .filter(|slice| at.since(slice.start) < SLICE_MS)
        {
            Some(slice) => {
                slice.peak = slice.peak.max(peak);
                slice.low = if used < slice.low.used {
                    level
                } else {
                    slice.low
                };
            }
            None => self.slices.push_back(Slice {
                start: at,
                low: level,
                peak,
            }),
        }
        if self.slices.len() > SLICES_MAX {
            self.slices.pop_front();
        }
        self.recent.push_back(level);
        while self.recent.len() > 2 && at.since(self.recent[1].at) >= PRESENT_MS {
            self.recent.pop_front();
        }
    }

    /// Below a level from which retention has brought the volume back, only lasting growth counts.
    pub(super) fn rate(&self) -> i64 {
        match self.recent.front().zip(self.recent.back()) {
            Some((first, last)) if self.slices.iter().all(|slice| slice.peak < last.used) => {
                first.rate_to(*last)
            }
            _ => self.lasting_rate(),
        }
    }

    /// The slowest rise from one low to the next. The low of the newest slice can still fall, so
    /// that slice can only lower the result.
    pub(super) fn lasting_rate(&self) -> i64 {
        let lows = Vec::from_iter(
            self.slices
                .iter()
                .rev()
                .take(RISING + 1)
                .map(|slice| slice.low),
        );
        let rates = lows.windows(2).map(|pair| pair[1].rate_to(pair[0]));
        rates.min().filter(|_| lows.len() > RISING).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both rates after each 5 s of two hours.
    fn rates(used: impl Fn(i64) -> i64) -> Vec<(i64, i64)> {
        let mut trend = Trend::default();
        Vec::from_iter((0..7_200).step_by(5).map(|second| {
            trend.add(used(second), Instant(second as u64 * 1_000));
            (trend.rate(), trend.lasting_rate())
        }))
    }

    #[test]
    fn steady_growth_has_its_rate_at_once_and_lasts_after_three_slices() {
        let all = rates(|second| 700 * second);
        assert_eq!(
            [all[0], all[1], all[215], all[216]],
            [(0, 0), (700, 0), (700, 0), (700, 700)]
        );
    }

    #[test]
    fn level_that_retention_holds_has_no_rate() {
        for period in [60, 300, 900] {
            let all = rates(|second| 1_000_000 + 700 * (second % period));
            assert!(
                all[period as usize / 5..]
                    .iter()
                    .all(|both| *both == (0, 0)),
                "{period}"
            );
        }
    }

    #[test]
    fn growth_under_a_sawtooth_lasts() {
        let all = rates(|second| 100 * second + 700 * (second % 300));
        assert!(all[300..].iter().all(|(_, lasting)| *lasting == 100));
    }
}
