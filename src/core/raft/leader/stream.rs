//! Notices a stream of writes: many commits with short gaps.
//!
//! Messages and syncs then limit the rate, so a leader saves both: a voter learns of a commit with
//! the next records, and the next batch waits for the commit of the one before it. Single writes
//! wait for nothing, and brokers always learn of a commit at once.
//!
//! A wanted handover ends a stream. The leader hands over when a voter fetches from the end of a
//! committed log, and a voter that waits for the next records never sends such a fetch.

use crate::raft::election::avoidance::Avoidance;
use crate::types::Instant;

/// So many commits begin a stream.
pub(in crate::raft) const COMMITS_MIN: u32 = 8;
/// A longer pause ends it. Each end costs a timer, so a much shorter one would save little.
pub(in crate::raft) const GAP_MS: u64 = 10;

#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Stream {
    commits: u32,
    /// Unless another commit comes before.
    end: Instant,
}

impl Stream {
    pub(super) fn note_commit(&mut self, now: Instant) {
        let earlier = if now < self.end { self.commits } else { 0 };
        (self.commits, self.end) = (earlier.saturating_add(1), now.plus_ms(GAP_MS));
    }

    /// When the stream ends without a further commit; `None` if there is no stream.
    pub(in crate::raft) fn end(&self, avoidance: &Avoidance, now: Instant) -> Option<Instant> {
        let is_running = self.commits >= COMMITS_MIN && now < self.end;
        (is_running && !avoidance.wants_handover(now)).then_some(self.end)
    }
}
