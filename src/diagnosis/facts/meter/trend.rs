//! How fast a volume fills. Retention deletes whole segments, so the used space is a sawtooth, and
//! only its lows show lasting growth.

use std::collections::VecDeque;

use kraftd_core::types::Instant;

/// The present rate is the mean over this time.
const PRESENT_RATE_MS: u64 = 60_000;
/// Two samples that are closer in time than this give no rate.
const SPAN_MS_MIN: u64 = 900;
/// The length of a [`Slice`]. It is longer than the default interval between two runs of retention.
const SLICE_MS: u64 = 360_000;
const SLICES_MAX: usize = 16;
/// Growth counts as lasting if the lows of this many complete slices have risen.
const RISING_SLICES: usize = 3;
/// The most samples since the last deletion that are kept. That is enough for the longest
/// confirmation, even at a command's pace.
const CLIMB_LEVELS_MAX: usize = 32;
/// Growth is confirmed if it shows in each of this many parts of the time. A burst spans at most
/// two.
const CLIMB_PARTS: usize = 3;
/// In steady growth, the rates of the `CLIMB_PARTS` differ by at most this factor.
const STEADY_FACTOR: i64 = 4;
const HOUR_MS: u64 = 3_600_000;
/// For how many hours the highest levels are kept. The load of many clusters repeats each day.
const HOURS_KEPT: u64 = 25;

/// One sample of the used bytes of a volume.
#[derive(Clone, Copy)]
struct Level {
    time: Instant,
    used: i64,
}

impl Level {
    /// The growth until `later` in bytes per second. It is 0 if the level has fallen, or if the
    /// samples are too close.
    fn rate_to(self, later: Self) -> i64 {
        match later.time.since(self.time) {
            ..SPAN_MS_MIN => 0,
            ms => (later.used - self.used).max(0).saturating_mul(1_000) / ms.cast_signed(),
        }
    }
}

/// The summary of the samples in one period of [`SLICE_MS`].
struct Slice {
    start: Instant,
    low: Level,
    /// The highest level that a deletion has followed, with the growth of one more sample.
    peak: i64,
    /// The fastest growth that preceded a deletion in this slice.
    rate: i64,
}

/// The period since the lows have last fallen, with the thresholds from which its growth counts as
/// lasting.
#[derive(Default)]
struct Rise {
    start: Instant,
    /// The growth in bytes that the rate must explain since `start`.
    bytes_min: i64,
    /// The used bytes that the newest low must reach.
    level_min: i64,
}

/// The history of the used space of one volume.
#[derive(Default)]
pub(super) struct Trend {
    /// The samples from which the present rate is computed, oldest first.
    recent: VecDeque<Level>,
    /// The newest levels since the last deletion.
    climb: VecDeque<Level>,
    slices: VecDeque<Slice>,
    /// The highest level of each hour.
    hourly_highs: VecDeque<Level>,
    rise: Rise,
    /// The fastest growth between two samples since the last deletion.
    fastest_rate: i64,
}

impl Trend {
    /// Adds a sample of a volume of `total` bytes, of which `used` are in use.
    pub(super) fn add(&mut self, used: i64, total: i64, time: Instant) {
        let level = Level { time, used };

        // A lower level shows a deletion. The volume can have grown for one more interval before
        // it, so the peak includes the growth of the previous interval.
        let peak = match *self.recent.make_contiguous() {
            [.., before, last] if used < last.used => {
                last.used.saturating_add((last.used - before.used).max(0))
            }
            _ => 0,
        };
        let rate_before_deletion = if peak > 0 {
            std::mem::take(&mut self.fastest_rate)
        } else {
            0
        };
        let latest_rate = self.recent.back().map_or(0, |last| last.rate_to(level));
        self.fastest_rate = self.fastest_rate.max(latest_rate);

        self.add_to_slices(level, peak, rate_before_deletion);
        self.add_to_hourly_highs(level);
        self.restart_rise_if_fallen(level, total);
        self.add_to_climb(level);

        self.recent.push_back(level);
        while self.recent.len() > 2 && time.since(self.recent[1].time) >= PRESENT_RATE_MS {
            self.recent.pop_front();
        }
    }

    fn add_to_hourly_highs(&mut self, level: Level) {
        let age_ms = |high: &Level| level.time.since(high.time);
        self.hourly_highs
            .retain(|high| age_ms(high) < HOURS_KEPT * HOUR_MS);
        match self.hourly_highs.back_mut() {
            Some(high) if age_ms(high) < HOUR_MS => high.used = high.used.max(level.used),
            _ => self.hourly_highs.push_back(level),
        }
    }

    /// Starts a new rise at the first sample, and whenever the level is back at the low of the
    /// previous slice.
    fn restart_rise_if_fallen(&mut self, level: Level, total: i64) {
        let is_new_rise = match self.slices.iter().nth_back(1) {
            Some(previous) => level.used <= previous.low.used,
            None => self.recent.is_empty(),
        };
        if !is_new_rise {
            return;
        }

        // One tooth of the sawtooth can last for hours. So a rise must take a tenth of the volume,
        // and exceed each level from which the volume has come back.
        let highest = self.hourly_highs.iter().map(|high| high.used).max();
        self.rise = Rise {
            start: level.time,
            bytes_min: total / 10,
            level_min: (level.used + total / 10).max(highest.unwrap_or(0) + total / 100),
        };
    }

    fn add_to_climb(&mut self, level: Level) {
        if self.climb.back().is_some_and(|last| level.used < last.used) {
            self.climb.clear();
        }
        if self.climb.len() == CLIMB_LEVELS_MAX {
            self.climb.pop_front();
        }
        self.climb.push_back(level);
    }

    /// The rate that the volume has kept up during the last `span_ms`, without any deletion.
    ///
    /// `None` means "too early to tell": the samples since the last deletion are too few or cover
    /// less time, so the caller keeps watching. `Some(0)` is a result: the growth was not steady.
    pub(super) fn steady_rate(&self, span_ms: u64) -> Option<i64> {
        // The window is the shortest run of the newest samples that covers the span, and that has
        // at least one interval between samples for each part.
        let window_end = self.climb.len().checked_sub(1)?;
        let latest_start = window_end.checked_sub(CLIMB_PARTS)?;
        let end_time = self.climb[window_end].time;
        let covers_span = |start: &usize| end_time.since(self.climb[*start].time) >= span_ms;
        let window_start = (0..=latest_start).rfind(covers_span)?;

        // The parts have about the same number of intervals. Each ends where the next one starts.
        let intervals = window_end - window_start;
        let start_of = |part: usize| self.climb[window_start + intervals * part / CLIMB_PARTS];
        let rates = (0..CLIMB_PARTS).map(|part| start_of(part).rate_to(start_of(part + 1)));
        let slowest = rates.clone().min()?;
        let fastest = rates.max()?;

        // The time of a burst must not count for the slower growth after it.
        if fastest > slowest.saturating_mul(STEADY_FACTOR) {
            return Some(0);
        }
        // The present rate leaves out growth that retention has taken back before.
        Some(slowest.min(self.rate()))
    }

    /// The mean rate of the last `span_ms`, however uneven, but at most [`Self::rate`].
    pub(super) fn mean_rate(&self, span_ms: u64) -> i64 {
        let Some(last) = self.recent.back() else {
            return 0;
        };
        let covers_span = |level: &&Level| last.time.since(level.time) >= span_ms;
        let first = self
            .recent
            .iter()
            .rfind(covers_span)
            .unwrap_or(&self.recent[0]);
        first.rate_to(*last).min(self.rate())
    }

    fn add_to_slices(&mut self, level: Level, peak: i64, rate: i64) {
        match self.slices.back_mut() {
            Some(slice) if level.time.since(slice.start) < SLICE_MS => {
                slice.peak = slice.peak.max(peak);
                slice.rate = slice.rate.max(rate);
                if level.used < slice.low.used {
                    slice.low = level;
                }
            }
            _ => self.slices.push_back(Slice {
                start: level.time,
                low: level,
                peak,
                rate,
            }),
        }
        if self.slices.len() > SLICES_MAX {
            self.slices.pop_front();
        }
    }

    /// Excludes the growth so far from the lasting rate, because it has a known end, like that of a
    /// reassignment.
    pub(super) fn reset_lasting_growth(&mut self) {
        self.slices.clear();
    }

    /// The present growth in bytes per second.
    ///
    /// Below a level from which deletions have brought the volume back twice, only lasting growth
    /// counts. One deletion can be the work of a person, and deletions say nothing about a growth
    /// that is over twice as fast as before them.
    pub(super) fn rate(&self) -> i64 {
        let Some((first, last)) = self.recent.front().zip(self.recent.back()) else {
            return 0;
        };
        let rate = first.rate_to(*last);

        let comparable_deletions = self
            .slices
            .iter()
            .filter(|slice| slice.peak >= last.used && slice.rate >= rate / 2);
        match comparable_deletions.count() {
            0 | 1 => rate,
            _ => self.lasting_rate(),
        }
    }

    /// The growth in bytes per second that outlasts retention: the slowest rise from one low to the
    /// next. The low of the newest slice can still fall, so that slice can only lower the result.
    pub(super) fn lasting_rate(&self) -> i64 {
        let newest = self.slices.iter().rev().take(RISING_SLICES + 1);
        let lows = Vec::from_iter(newest.map(|slice| slice.low));
        if lows.len() <= RISING_SLICES || lows[0].used < self.rise.level_min {
            return 0;
        }

        // The rate itself must explain the rise. A bulk load that has ended does not count.
        let seconds = (lows[0].time.since(self.rise.start) / 1_000).cast_signed();
        let explains_rise = |rate: &i64| rate.saturating_mul(seconds) >= self.rise.bytes_min;
        let rates = lows.windows(2).map(|pair| pair[1].rate_to(pair[0]));
        rates.min().filter(explains_rise).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTAL: i64 = 10_000_000;
    const HOUR: i64 = 3_600;

    #[derive(Debug, PartialEq)]
    struct Rates {
        second: i64,
        present: i64,
        lasting: i64,
    }

    /// After each 5 s.
    fn rates(seconds: i64, used: impl Fn(i64) -> i64) -> Vec<Rates> {
        let mut trend = Trend::default();
        Vec::from_iter((0..seconds).step_by(5).map(|second| {
            trend.add(used(second), TOTAL, Instant(second as u64 * 1_000));
            Rates {
                second,
                present: trend.rate(),
                lasting: trend.lasting_rate(),
            }
        }))
    }

    #[test]
    fn steady_growth_has_its_rate_at_once_and_lasts_after_a_tenth() {
        let all = rates(2 * HOUR, |second| 700 * second);
        assert!(all[1..].iter().all(|rates| rates.present == 700));
        let first = all.iter().find(|rates| rates.lasting > 0).unwrap();
        assert_eq!((first.second, first.lasting), (1_440, 700));
    }

    #[test]
    fn steady_rate_is_unknown_at_first_and_zero_for_a_burst() {
        // One sample each second, and a span of 3 s.
        let steady_rate = |levels: &[i64]| {
            let mut trend = Trend::default();
            for (second, used) in (0..).zip(levels) {
                trend.add(*used, TOTAL, Instant(second * 1_000));
            }
            trend.steady_rate(3_000)
        };

        assert_eq!(steady_rate(&[]), None);
        assert_eq!(steady_rate(&[0, 100, 200]), None);
        assert_eq!(steady_rate(&[0, 100, 300, 400]), Some(100));
        assert_eq!(steady_rate(&[0, 100, 900, 1_000]), Some(0));
        // A deletion starts the watch again.
        assert_eq!(steady_rate(&[0, 100, 200, 300, 50, 150]), None);
    }

    #[test]
    fn level_that_retention_holds_has_no_rate() {
        for period in [60, 300, 900, 2_160] {
            let all = rates(4 * HOUR, |second| 7_000_000 + 400 * (second % period));
            assert!(all.iter().all(|rates| rates.lasting == 0), "{period}");
            let mut later = all
                .iter()
                .filter(|rates| rates.second > 2 * period.max(360));
            assert_eq!(later.find(|rates| rates.present > 0), None, "{period}");
        }
    }

    #[test]
    fn bulk_load_does_not_make_a_slow_rise_last() {
        let all = rates(4 * HOUR, |second| 70_000 * second.min(100) + 100 * second);
        let first = all.iter().find(|rates| rates.lasting > 0).unwrap();
        assert_eq!((first.second, first.lasting), (10_080, 100));
    }

    #[test]
    fn daily_rise_is_no_growth_from_the_second_day_on() {
        let used =
            |second: i64| 2_000_000 + 100 * (12 * HOUR - (second % (24 * HOUR) - 12 * HOUR).abs());
        let all = rates(72 * HOUR, used);
        let last = all.iter().rfind(|rates| rates.lasting > 0).unwrap();
        assert_eq!(last.second / HOUR, 12);
    }

    #[test]
    fn growth_under_a_sawtooth_lasts() {
        let all = rates(4 * HOUR, |second| 100 * second + 700 * (second % 300));
        assert!(all[2_200..].iter().all(|rates| rates.lasting == 100));
    }

    #[test]
    fn faster_growth_after_a_clean_up_counts() {
        let used = |second| match second {
            ..390 => 9_800_000 + 100 * (second % 300),
            _ => 9_100_000 + 4_000 * (second - 390),
        };
        assert_eq!(rates(500, used).pop().unwrap().present, 4_000);
    }

    #[test]
    fn one_deletion_hides_the_rate_only_for_a_minute() {
        let used = |second| 9_000_000 + 700 * second - if second > 1_000 { 600_000 } else { 0 };
        let all = rates(1_500, used);
        assert!(all[214..].iter().all(|rates| rates.present == 700));
    }
}
