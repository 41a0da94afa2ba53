//! How a broker's applied metadata offset moves from one heartbeat to the next.

use super::times::Times;
use crate::types::Instant;

/// A broker applies a large change at once, and its offset stands still meanwhile. So the broker
/// gets extra time for each waiting record beyond the usual number.
const USUAL_RECORDS: u64 = 50;
const RECORD_MS: u64 = 100;
const EXTRA_MS_MAX: u64 = 600_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct AppliedOffset {
    pub offset: i64,
    pub heard_at: Instant,
    /// The last offset of the metadata log at that time.
    log_end: i64,
    /// Since this heartbeat, the broker could have applied more, and has not.
    still_since: Instant,
    extra_ms: u64,
    /// The broker has applied everything that was written at this time.
    pub current_as_of: Option<Instant>,
    /// The last heartbeat that came after a pause, or repeated an outdated offset.
    pub faltered_at: Option<Instant>,
}

impl AppliedOffset {
    pub(super) const fn new(offset: i64, log_end: i64, now: Instant) -> Self {
        Self {
            offset,
            heard_at: now,
            log_end,
            still_since: now,
            extra_ms: 0,
            current_as_of: None,
            faltered_at: None,
        }
    }

    pub(super) fn beat(&mut self, times: Times, offset: i64, log_end: i64, now: Instant) {
        let has_paused = !self.is_present(times, now);
        let repeats = offset == self.offset && offset < self.log_end;
        // A starting or stopping broker sends heartbeats in quick succession.
        if repeats && now.since(self.heard_at) < times.period / 2 {
            return;
        }
        if offset >= self.log_end {
            self.current_as_of = Some(self.heard_at);
        }
        if has_paused || repeats {
            self.faltered_at = Some(now);
        }
        if has_paused || !repeats {
            (self.still_since, self.extra_ms) = (now, 0);
        } else if self.still_ms() == 0 {
            let waiting = log_end.abs_diff(offset).saturating_sub(USUAL_RECORDS);
            self.extra_ms = waiting.saturating_mul(RECORD_MS).min(EXTRA_MS_MAX);
        }
        (self.offset, self.log_end, self.heard_at) = (offset, log_end, now);
    }

    pub(super) fn is_present(&self, times: Times, now: Instant) -> bool {
        now.since(self.heard_at) <= times.pause
    }

    pub(super) fn still_ms(&self) -> u64 {
        self.heard_at.since(self.still_since)
    }

    /// Whether the broker may still work on a large change.
    pub(super) fn is_busy(&self, times: Times) -> bool {
        self.extra_ms > 0 && self.still_ms() < times.session + self.extra_ms
    }

    /// Whether the broker sends heartbeats and applies metadata.
    pub(super) fn is_well(&self, times: Times, now: Instant) -> bool {
        self.is_present(times, now) && self.current_as_of.is_some() && self.still_ms() == 0
    }

    /// Whether the broker is well, and was so from one session before `time` on.
    pub(super) fn is_steady(&self, times: Times, time: Instant, now: Instant) -> bool {
        let is_past = |it| time.since(it) >= times.session;
        self.is_well(times, now) && self.faltered_at.is_none_or(is_past)
    }
}
