//! Time as plain numbers. The runtime reads the clocks and passes the time to the pure modules.

/// Milliseconds of a monotonic clock with an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

/// Wall-clock milliseconds since 1970-01-01T00:00:00Z, as record batches carry them. Not monotonic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub i64);

/// Both clocks at one moment, passed to every entry point of the core.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic time, for timeouts and deadlines.
    pub instant: Instant,
    /// The wall-clock time, for timestamps in records and responses.
    pub wall: Timestamp,
}

impl Now {
    /// An earlier moment as the wall clock shows it now. Keep an [`Instant`], and convert it only
    /// for a report: the distances between the times of a report then survive a step of the clock.
    #[must_use]
    pub const fn wall_at(self, earlier: Instant) -> Timestamp {
        let age_ms = self.instant.since(earlier);
        Timestamp(self.wall.0.saturating_sub_unsigned(age_ms))
    }
}

impl Timestamp {
    /// 2025-01-01. Epochs that count the seconds from here last for 67 years.
    pub const ORIGIN: Self = Self(1_735_689_600_000);

    /// This reading of a clock that nothing confirms. It counts in full up to a year after the
    /// `earlier` time, and beyond that with one part in 64: a wrong clock then uses up few epochs,
    /// and a later reading is still higher. A time before [`Self::ORIGIN`] limits nothing.
    #[must_use]
    pub fn limited_by(self, earlier: Self) -> Self {
        const YEAR_MS: i64 = 365 * 86_400_000;
        let limit = earlier.0.saturating_add(YEAR_MS);
        if earlier >= Self::ORIGIN && self.0 > limit {
            Self(limit + (self.0 - limit) / 64)
        } else {
            self
        }
    }
}

impl Instant {
    /// Later than every other instant: "no deadline".
    pub const NEVER: Self = Self(u64::MAX);

    /// The moment `ms` milliseconds later (saturating).
    #[must_use]
    pub const fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds from `earlier` to here, 0 if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// A wall-clock time as ISO-8601 in UTC with milliseconds, or the bare number if it is out of
/// range.
#[must_use]
pub fn iso_time(time: Timestamp) -> String {
    match jiff::Timestamp::from_millisecond(time.0) {
        Ok(moment) => format!("{moment:.3}"),
        Err(_) => time.0.to_string(),
    }
}
