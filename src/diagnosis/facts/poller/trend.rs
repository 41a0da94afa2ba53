//! Estimates how fast a volume fills. The used space follows a sawtooth curve, because retention
//! deletes whole segments. So only a rise of the curve's low points shows lasting growth.

use std::collections::VecDeque;

use kraftd_core::types::Instant;

/// The current growth rate is averaged over this time window.
const CURRENT_RATE_WINDOW_MS: u64 = 60_000;
/// Two samples that are closer in time than this give no rate.
const SAMPLE_DISTANCE_MS_MIN: u64 = 900;
/// The length of the periods in which the lowest disk usage is recorded (see [`UsagePeriod`]). It
/// exceeds the default `log.retention.check.interval.ms`, so retention runs in each period.
const USAGE_PERIOD_MS: u64 = 360_000;
const USAGE_PERIODS_MAX: usize = 16;
/// Growth counts as lasting if the lowest disk usage has risen over this many consecutive periods
/// of [`USAGE_PERIOD_MS`].
const RISING_PERIODS_MIN: usize = 3;
/// The most samples that are kept since disk usage last fell. That is enough to confirm steady
/// growth, even at the high query rate of a command.
const SAMPLES_SINCE_DELETION_MAX: usize = 32;
/// To confirm steady growth, the time window is split into this many parts, and each must show
/// growth. A short burst can affect at most two parts.
const STEADY_WINDOW_PARTS: usize = 3;
/// Growth is steady if the fastest and the slowest part of the time window differ by at most this
/// factor.
const STEADY_RATE_RATIO_MAX: i64 = 4;
const HOUR_MS: u64 = 3_600_000;
/// For how many hours the hourly maximum of disk usage is kept. That covers a full day, because the
/// load of many clusters has a daily cycle.
const HOURS_KEPT: u64 = 25;

/// One sample of the used bytes of a volume.
#[derive(Clone, Copy)]
struct UsageSample {
    time: Instant,
    used_bytes: i64,
}

impl UsageSample {
    /// The growth from this sample to `later`, in bytes per second. It is 0 if disk usage has
    /// fallen, or if the samples are too close in time.
    fn rate_to(self, later: Self) -> i64 {
        match later.time.since(self.time) {
            ..SAMPLE_DISTANCE_MS_MIN => 0,
            ms => {
                (later.used_bytes - self.used_bytes)
                    .max(0)
                    .saturating_mul(1_000)
                    / ms.cast_signed()
            }
        }
    }
}

/// A summary of a volume's disk usage during one period of [`USAGE_PERIOD_MS`].
struct UsagePeriod {
    start: Instant,
    lowest_sample: UsageSample,
    /// The highest disk usage just before a deletion in this period, in bytes, or 0 without a
    /// deletion. It includes the estimated growth between the last sample and the deletion.
    peak_bytes: i64,
    /// The fastest growth that preceded a deletion in this period, in bytes per second.
    rate_before_deletion: i64,
}

/// The time since disk usage last fell back to an earlier low point, with the thresholds that the
/// growth in that time must reach to count as lasting.
#[derive(Default)]
struct GrowthPhase {
    start: Instant,
    /// The minimum of the growth rate multiplied by the time since `start`, in bytes.
    growth_bytes_min: i64,
    /// The minimum of the lowest disk usage in the newest [`UsagePeriod`], in bytes.
    used_bytes_min: i64,
}

/// The history of the used space of one volume.
#[derive(Default)]
pub(super) struct UsageTrend {
    /// The samples from which the current growth rate is computed, oldest first.
    recent_samples: VecDeque<UsageSample>,
    /// The newest samples since disk usage last fell, oldest first.
    samples_since_deletion: VecDeque<UsageSample>,
    periods: VecDeque<UsagePeriod>,
    /// The highest disk usage in each hour.
    hourly_highs: VecDeque<UsageSample>,
    growth_phase: GrowthPhase,
    /// The fastest growth between two samples since the last deletion.
    fastest_rate: i64,
}

impl UsageTrend {
    /// Adds a sample of the volume's disk usage.
    pub(super) fn add_sample(&mut self, used_bytes: i64, total_bytes: i64, time: Instant) {
        let sample = UsageSample { time, used_bytes };

        // If disk usage has fallen, something was deleted. Estimate the usage just before the
        // deletion: the volume may have grown after the last sample, by as much as between the last
        // two samples.
        let peak_bytes = match *self.recent_samples.make_contiguous() {
            [.., second_last, last] if used_bytes < last.used_bytes => last
                .used_bytes
                .saturating_add((last.used_bytes - second_last.used_bytes).max(0)),
            _ => 0,
        };
        let rate_before_deletion = if peak_bytes > 0 {
            std::mem::take(&mut self.fastest_rate)
        } else {
            0
        };
        let latest_rate = self
            .recent_samples
            .back()
            .map_or(0, |last| last.rate_to(sample));
        self.fastest_rate = self.fastest_rate.max(latest_rate);

        self.add_to_periods(sample, peak_bytes, rate_before_deletion);
        self.add_to_hourly_highs(sample);
        self.restart_growth_phase_if_usage_fell(sample, total_bytes);
        self.add_to_samples_since_deletion(sample);

        self.recent_samples.push_back(sample);
        while self.recent_samples.len() > 2
            && time.since(self.recent_samples[1].time) >= CURRENT_RATE_WINDOW_MS
        {
            self.recent_samples.pop_front();
        }
    }

    fn add_to_hourly_highs(&mut self, sample: UsageSample) {
        let age_ms = |hourly_high: &UsageSample| sample.time.since(hourly_high.time);
        self.hourly_highs
            .retain(|hourly_high| age_ms(hourly_high) < HOURS_KEPT * HOUR_MS);
        match self.hourly_highs.back_mut() {
            Some(hourly_high) if age_ms(hourly_high) < HOUR_MS => {
                hourly_high.used_bytes = hourly_high.used_bytes.max(sample.used_bytes)
            }
            _ => self.hourly_highs.push_back(sample),
        }
    }

    /// Restarts the period over which lasting growth is measured. That happens at the first sample,
    /// and whenever disk usage is back at the lowest usage of the previous [`UsagePeriod`].
    fn restart_growth_phase_if_usage_fell(&mut self, sample: UsageSample, total_bytes: i64) {
        let is_new_rise = match self.periods.iter().nth_back(1) {
            Some(previous) => sample.used_bytes <= previous.lowest_sample.used_bytes,
            None => self.recent_samples.is_empty(),
        };
        if !is_new_rise {
            return;
        }

        // Disk usage can grow for hours before retention deletes a segment. So growth counts as
        // lasting only once it amounts to a tenth of the volume, and disk usage exceeds its maximum
        // of the last day.
        let highest_used_bytes = self
            .hourly_highs
            .iter()
            .map(|hourly_high| hourly_high.used_bytes)
            .max();
        self.growth_phase = GrowthPhase {
            start: sample.time,
            growth_bytes_min: total_bytes / 10,
            used_bytes_min: (sample.used_bytes + total_bytes / 10)
                .max(highest_used_bytes.unwrap_or(0) + total_bytes / 100),
        };
    }

    fn add_to_samples_since_deletion(&mut self, sample: UsageSample) {
        if self
            .samples_since_deletion
            .back()
            .is_some_and(|last| sample.used_bytes < last.used_bytes)
        {
            self.samples_since_deletion.clear();
        }
        if self.samples_since_deletion.len() == SAMPLES_SINCE_DELETION_MAX {
            self.samples_since_deletion.pop_front();
        }
        self.samples_since_deletion.push_back(sample);
    }

    /// The growth rate in bytes per second that the volume has sustained during the last `span_ms`,
    /// without any deletion.
    ///
    /// Returns `None` if it is too early to tell, because the samples since the last deletion are
    /// too few or cover less than `span_ms`. Returns `Some(0)` if the growth was not steady.
    pub(super) fn steady_rate(&self, span_ms: u64) -> Option<i64> {
        // Find the shortest window of the newest samples that covers `span_ms`, and that has enough
        // samples to be split into `STEADY_WINDOW_PARTS` parts.
        let window_end = self.samples_since_deletion.len().checked_sub(1)?;
        let latest_start = window_end.checked_sub(STEADY_WINDOW_PARTS)?;
        let end_time = self.samples_since_deletion[window_end].time;
        let covers_span =
            |start: &usize| end_time.since(self.samples_since_deletion[*start].time) >= span_ms;
        let window_start = (0..=latest_start).rfind(covers_span)?;

        // Split the window into parts with about the same number of samples, and compute the growth
        // rate of each part.
        let interval_count = window_end - window_start;
        let first_sample_of = |part: usize| {
            self.samples_since_deletion[window_start + interval_count * part / STEADY_WINDOW_PARTS]
        };
        let rates = (0..STEADY_WINDOW_PARTS)
            .map(|part| first_sample_of(part).rate_to(first_sample_of(part + 1)));
        let slowest_rate = rates.clone().min()?;
        let fastest_rate = rates.max()?;

        // Very different rates mean a burst followed or preceded by slow growth, which is not
        // steady.
        if fastest_rate > slowest_rate.saturating_mul(STEADY_RATE_RATIO_MAX) {
            return Some(0);
        }
        // Cap the result at `Self::rate_before_deletion`, which ignores the kind of growth that
        // retention has reversed before.
        Some(slowest_rate.min(self.rate()))
    }

    /// The mean growth rate during the last `span_ms`, whether steady or not, capped at
    /// [`Self::rate`].
    pub(super) fn mean_rate(&self, span_ms: u64) -> i64 {
        let Some(last) = self.recent_samples.back() else {
            return 0;
        };
        let covers_span = |sample: &&UsageSample| last.time.since(sample.time) >= span_ms;
        let first = self
            .recent_samples
            .iter()
            .rfind(covers_span)
            .unwrap_or(&self.recent_samples[0]);
        first.rate_to(*last).min(self.rate())
    }

    fn add_to_periods(&mut self, sample: UsageSample, peak: i64, rate: i64) {
        match self.periods.back_mut() {
            Some(slice) if sample.time.since(slice.start) < USAGE_PERIOD_MS => {
                slice.peak_bytes = slice.peak_bytes.max(peak);
                slice.rate_before_deletion = slice.rate_before_deletion.max(rate);
                if sample.used_bytes < slice.lowest_sample.used_bytes {
                    slice.lowest_sample = sample;
                }
            }
            _ => self.periods.push_back(UsagePeriod {
                start: sample.time,
                lowest_sample: sample,
                peak_bytes: peak,
                rate_before_deletion: rate,
            }),
        }
        if self.periods.len() > USAGE_PERIODS_MAX {
            self.periods.pop_front();
        }
    }

    /// Excludes the growth so far from [`Self::lasting_rate`]. Call this for growth that is known
    /// to be temporary, such as during a reassignment.
    pub(super) fn reset_lasting_growth(&mut self) {
        self.periods.clear();
    }

    /// The current growth in bytes per second, ignoring growth that retention is expected to
    /// reverse.
    ///
    /// Retention is expected to reverse it if, in at least two periods, a deletion has followed a
    /// disk usage at least this high and growth at least half this fast. The result is then
    /// [`Self::lasting_rate`]. One deletion is not enough, because a person may have made it.
    pub(super) fn rate(&self) -> i64 {
        let Some((first, last)) = self.recent_samples.front().zip(self.recent_samples.back())
        else {
            return 0;
        };
        let rate = first.rate_to(*last);

        let comparable_deletions = self.periods.iter().filter(|slice| {
            slice.peak_bytes >= last.used_bytes && slice.rate_before_deletion >= rate / 2
        });
        match comparable_deletions.count() {
            0 | 1 => rate,
            _ => self.lasting_rate(),
        }
    }

    /// The growth in bytes per second that retention does not reverse: the slowest growth from the
    /// lowest disk usage of one [`UsagePeriod`] to the lowest of the next. The newest slice is
    /// incomplete, but taking the minimum keeps it from inflating the result.
    pub(super) fn lasting_rate(&self) -> i64 {
        let newest_slices = self.periods.iter().rev().take(RISING_PERIODS_MIN + 1);
        let lowest_samples = Vec::from_iter(newest_slices.map(|slice| slice.lowest_sample));
        if lowest_samples.len() <= RISING_PERIODS_MIN
            || lowest_samples[0].used_bytes < self.growth_phase.used_bytes_min
        {
            return 0;
        }

        // This rate must be high enough to add `growth_bytes_min` in the time since the rise began.
        // Otherwise the rise came from a bulk load that has ended.
        let rise_seconds =
            (lowest_samples[0].time.since(self.growth_phase.start) / 1_000).cast_signed();
        let explains_rise =
            |rate: &i64| rate.saturating_mul(rise_seconds) >= self.growth_phase.growth_bytes_min;
        let rates = lowest_samples
            .windows(2)
            .map(|pair| pair[1].rate_to(pair[0]));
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
        let mut trend = UsageTrend::default();
        Vec::from_iter((0..seconds).step_by(5).map(|second| {
            trend.add_sample(used(second), TOTAL, Instant(second as u64 * 1_000));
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
            let mut trend = UsageTrend::default();
            for (second, used) in (0..).zip(levels) {
                trend.add_sample(*used, TOTAL, Instant(second * 1_000));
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
