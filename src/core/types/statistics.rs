//! The statistics behind Kafka's histograms and meters.

use super::Instant;

/// Recent values are those of this window and of the one before it, like in Kafka.
const WINDOW_MS: u64 = 30_000;

/// Each power of two has 2^3 buckets, so a percentile is at most an eighth too high.
const PRECISION_BITS: u32 = 3;
/// The last bucket also counts all larger values. In microseconds, this is more than an hour.
const BUCKETED_MAX: u64 = u32::MAX as u64;
const BUCKETS: usize = bucket_of(BUCKETED_MAX) + 1;

/// Measured values: totals, and statistics of the last 30 to 60 seconds. Each statistic is 0
/// without a recent value.
#[derive(Clone, Debug, Default)]
pub struct Series {
    pub count: u64,
    pub sum: u64,
    now_ms: u64,
    previous: Window,
    current: Window,
}

#[derive(Clone, Debug)]
struct Window {
    count: u64,
    sum: f64,
    sum_of_squares: f64,
    min: u64,
    max: u64,
    buckets: [u32; BUCKETS],
}

impl Default for Window {
    fn default() -> Self {
        Self {
            count: 0,
            sum: 0.0,
            sum_of_squares: 0.0,
            min: u64::MAX,
            max: 0,
            buckets: [0; BUCKETS],
        }
    }
}

/// The bucket of a value is its magnitude, followed by its leading bits.
const fn bucket_of(value: u64) -> usize {
    let dropped_bits = (u64::BITS - value.leading_zeros()).saturating_sub(PRECISION_BITS + 1);
    (dropped_bits << PRECISION_BITS) as usize + (value >> dropped_bits) as usize
}

/// The largest value in a bucket.
const fn end_of(bucket: usize) -> u64 {
    let dropped_bits = (bucket >> PRECISION_BITS).saturating_sub(1);
    let leading_bits = (bucket - (dropped_bits << PRECISION_BITS)) as u64;
    ((leading_bits + 1) << dropped_bits) - 1
}

impl Series {
    pub fn add(&mut self, value: u64) {
        self.count += 1;
        self.sum = self.sum.saturating_add(value);

        let window = &mut self.current;
        window.count += 1;
        window.sum += value as f64;
        window.sum_of_squares += value as f64 * value as f64;
        window.min = window.min.min(value);
        window.max = window.max.max(value);
        let bucket = &mut window.buckets[bucket_of(value.min(BUCKETED_MAX))];
        *bucket = bucket.saturating_add(1);
    }

    /// Forgets the values that are no longer recent.
    pub fn advance(&mut self, now: Instant) {
        let passed = (now.0 / WINDOW_MS).saturating_sub(self.now_ms / WINDOW_MS);
        for _ in 0..passed.min(2) {
            self.previous = std::mem::take(&mut self.current);
        }
        self.now_ms = self.now_ms.max(now.0);
    }

    #[must_use]
    pub fn average(&self) -> f64 {
        self.recent_sum() / self.recent_count().max(1) as f64
    }

    #[must_use]
    pub fn min(&self) -> u64 {
        self.previous.min.min(self.current.min).min(self.max())
    }

    #[must_use]
    pub fn max(&self) -> u64 {
        self.previous.max.max(self.current.max)
    }

    #[must_use]
    pub fn standard_deviation(&self) -> f64 {
        let squares = self.previous.sum_of_squares + self.current.sum_of_squares;
        let deviations = squares - self.recent_sum() * self.average();
        let degrees_of_freedom = self.recent_count().saturating_sub(1).max(1);
        (deviations.max(0.0) / degrees_of_freedom as f64).sqrt()
    }

    /// A value that this share of the recent values does not exceed, such as 0.99.
    #[must_use]
    pub fn percentile(&self, share: f64) -> u64 {
        let rank = (share * self.recent_count() as f64).ceil() as u64;
        let mut counted = 0;
        for bucket in 0..BUCKETS - 1 {
            counted += u64::from(self.previous.buckets[bucket]);
            counted += u64::from(self.current.buckets[bucket]);
            if counted >= rank {
                return end_of(bucket).min(self.max());
            }
        }
        self.max()
    }

    /// The sum of the recent values for each second.
    #[must_use]
    pub fn rate(&self) -> f64 {
        let ms = self.now_ms.min(WINDOW_MS + self.now_ms % WINDOW_MS);
        self.recent_sum() * 1_000.0 / ms.max(1_000) as f64
    }

    const fn recent_count(&self) -> u64 {
        self.previous.count + self.current.count
    }

    const fn recent_sum(&self) -> f64 {
        self.previous.sum + self.current.sum
    }
}

/// The rates are updated at this interval, as in Kafka.
const TICK_MS: u64 = 5_000;

/// Events per second, as moving averages like the load of a Unix system.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rates {
    pub one_minute: f64,
    pub five_minutes: f64,
    pub fifteen_minutes: f64,
    /// The time and the number of events at the last update.
    updated: Instant,
    counted: u64,
}

impl Rates {
    /// Takes note of the `total` number of events up to now.
    pub fn advance(&mut self, total: u64, now: Instant) {
        let passed_ms = now.since(self.updated);
        if passed_ms < TICK_MS {
            return;
        }

        let seconds = passed_ms as f64 / 1e3;
        let latest = total.saturating_sub(self.counted) as f64 / seconds;
        for (rate, period_seconds) in [
            (&mut self.one_minute, 60.0),
            (&mut self.five_minutes, 300.0),
            (&mut self.fifteen_minutes, 900.0),
        ] {
            let weight = 1.0 - (-seconds / period_seconds).exp();
            *rate += weight * (latest - *rate);
        }
        self.updated = now;
        self.counted = total;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_values_leave_the_statistics_but_not_the_totals() {
        let mut series = Series::default();
        series.add(90);
        series.advance(Instant(40_000));
        series.add(30);
        let recent = |it: &Series| (it.average(), it.min(), it.percentile(0.99), it.rate());
        assert_eq!(recent(&series), (60.0, 30, 90, 3.0));
        assert_eq!(series.standard_deviation().round(), 42.0);
        series.advance(Instant(60_000));
        assert_eq!(recent(&series), (30.0, 30, 30, 1.0));
        series.advance(Instant(600_000));
        assert_eq!(recent(&series), (0.0, 0, 0, 0.0));
        assert_eq!((series.count, series.sum), (2, 120));
    }

    #[test]
    fn percentile_is_at_most_an_eighth_too_high() {
        for step in [1, 37, 1_000_003] {
            let mut series = Series::default();
            (1..=1_000).for_each(|number| series.add(number * step));
            for rank in 1..=1_000 {
                let exact = rank * step;
                let found = series.percentile((rank as f64 - 0.5) / 1_000.0);
                assert!(
                    (exact..=exact + exact / 8).contains(&found),
                    "{exact}: {found}"
                );
            }
        }

        let mut series = Series::default();
        series.add(u64::MAX);
        assert_eq!(series.percentile(0.5), u64::MAX);
    }

    #[test]
    fn rates_approach_a_steady_rate_and_decay_after_it() {
        let mut rates = Rates::default();
        for second in 1..=300 {
            rates.advance(2 * second, Instant(second * 1_000));
        }
        assert!((1.98..2.0).contains(&rates.one_minute), "{rates:?}");
        assert!((1.26..1.27).contains(&rates.five_minutes), "{rates:?}");

        rates.advance(600, Instant(360_000));
        assert!((0.73..0.74).contains(&rates.one_minute), "{rates:?}");
    }
}
