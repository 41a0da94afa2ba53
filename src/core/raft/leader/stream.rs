//! Notices a stream of writes: many commits with short gaps.
//!
//! Messages and syncs then limit the rate, so a leader saves both: a voter learns of a commit with
//! the next records, and the next batch waits for the commit of the one before it. Single writes
//! wait for nothing, and brokers always learn of a commit at once.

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
    pub(in crate::raft) fn end(&self, now: Instant) -> Option<Instant> {
        (self.commits >= COMMITS_MIN && now < self.end).then_some(self.end)
    }
}
