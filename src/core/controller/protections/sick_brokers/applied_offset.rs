//! Tracks whether the metadata offset in a broker's heartbeats advances or is stuck.

use super::thresholds::SicknessThresholds;
use crate::types::Instant;

/// How many unapplied metadata records a broker may have before it gets extra time to apply them.
const USUAL_METADATA_BACKLOG_RECORDS: u64 = 50;
/// The extra time that a broker gets for each unapplied metadata record beyond the usual backlog. A
/// broker applies a large change at once, and its metadata offset does not advance meanwhile.
const APPLY_GRACE_MS_PER_RECORD: u64 = 100;
const APPLY_GRACE_MS_MAX: u64 = 600_000;

/// The metadata offset that one broker has applied, and how it has advanced between heartbeats.
#[derive(Clone, Copy, Debug)]
pub(super) struct AppliedOffset {
    pub offset: i64,
    pub last_heartbeat_at: Instant,
    /// The last offset of the metadata log at the time of the last heartbeat.
    metadata_log_end: i64,
    /// The time of the heartbeat since which the broker has applied no metadata, although newer
    /// records exist.
    stuck_since: Instant,
    /// The extra time for which the broker's metadata offset may stand still, because the broker
    /// has many records to apply.
    grace_ms: u64,
    /// The broker has applied all metadata that was written up to this time.
    pub caught_up_as_of: Option<Instant>,
    /// When a heartbeat last arrived late, or repeated its metadata offset although newer records
    /// existed.
    pub late_or_stuck_at: Option<Instant>,
}

impl AppliedOffset {
    pub(super) const fn new(offset: i64, metadata_log_end: i64, now: Instant) -> Self {
        Self {
            offset,
            last_heartbeat_at: now,
            metadata_log_end,
            stuck_since: now,
            grace_ms: 0,
            caught_up_as_of: None,
            late_or_stuck_at: None,
        }
    }

    pub(super) fn on_heartbeat(
        &mut self,
        thresholds: SicknessThresholds,
        offset: i64,
        metadata_log_end: i64,
        now: Instant,
    ) {
        let is_late = !self.has_recent_heartbeat(thresholds, now);
        let is_stuck = offset == self.offset && offset < self.metadata_log_end;

        // A starting or stopping broker sends heartbeats in quick succession, so a metadata offset
        // that repeats this soon does not count as stuck.
        if is_stuck && now.since(self.last_heartbeat_at) < thresholds.round_interval_ms / 2 {
            return;
        }

        if offset >= self.metadata_log_end {
            self.caught_up_as_of = Some(self.last_heartbeat_at);
        }
        if is_late || is_stuck {
            self.late_or_stuck_at = Some(now);
        }

        if is_late || !is_stuck {
            self.stuck_since = now;
            self.grace_ms = 0;
        } else if self.stuck_ms() == 0 {
            // The metadata offset has just become stuck. The number of unapplied records at this
            // moment determines how much extra time the broker gets.
            let backlog = metadata_log_end.abs_diff(offset);
            let excess = backlog.saturating_sub(USUAL_METADATA_BACKLOG_RECORDS);
            self.grace_ms = excess
                .saturating_mul(APPLY_GRACE_MS_PER_RECORD)
                .min(APPLY_GRACE_MS_MAX);
        }

        self.offset = offset;
        self.metadata_log_end = metadata_log_end;
        self.last_heartbeat_at = now;
    }

    pub(super) fn has_recent_heartbeat(
        &self,
        thresholds: SicknessThresholds,
        now: Instant,
    ) -> bool {
        now.since(self.last_heartbeat_at) <= thresholds.heartbeat_gap_ms
    }

    /// For how long the broker's heartbeats have repeated an offset although newer records exist.
    pub(super) fn stuck_ms(&self) -> u64 {
        self.last_heartbeat_at.since(self.stuck_since)
    }

    /// Whether the offset may be stuck only because the broker still applies a large change.
    pub(super) fn is_applying_large_change(&self, thresholds: SicknessThresholds) -> bool {
        self.grace_ms > 0 && self.stuck_ms() < thresholds.session_ms + self.grace_ms
    }

    /// Whether the broker sends heartbeats, has caught up with the metadata once, and is not stuck.
    pub(super) fn is_keeping_up_with_metadata(
        &self,
        thresholds: SicknessThresholds,
        now: Instant,
    ) -> bool {
        self.has_recent_heartbeat(thresholds, now)
            && self.caught_up_as_of.is_some()
            && self.stuck_ms() == 0
    }

    /// Whether the broker keeps up with the metadata log now, and has had no late heartbeat and no
    /// stuck metadata offset since one session timeout before `time`.
    pub(super) fn has_applied_metadata_steadily(
        &self,
        thresholds: SicknessThresholds,
        time: Instant,
        now: Instant,
    ) -> bool {
        let is_long_ago = |late_or_stuck_at| time.since(late_or_stuck_at) >= thresholds.session_ms;
        self.is_keeping_up_with_metadata(thresholds, now)
            && self.late_or_stuck_at.is_none_or(is_long_ago)
    }
}
