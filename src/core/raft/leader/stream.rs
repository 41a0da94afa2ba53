//! The leader notices a stream of writes: many commits with short intervals. kraftd adds this to
//! KRaft.
//!
//! Messages and fsyncs then limit the rate, so the leader saves both: a voter learns of a commit
//! with the next records, and the next batch waits for the commit of the one before it. Single
//! writes wait for nothing, and brokers always learn of a commit at once.
//!
//! This is safe because it only delays a voter's knowledge of a commit, by milliseconds.

use crate::types::Instant;

/// A stream of writes begins after this many commits with short intervals.
pub(in crate::raft) const COMMITS_MIN: u32 = 8;

/// A stream of writes ends after this time without a commit. Each end costs a timer, so a much
/// shorter time would save little.
pub(in crate::raft) const IDLE_MS: u64 = 10;

/// Counts the commits that have followed each other closely.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct WriteStream {
    commits: u32,
    /// When the series ends, unless another commit comes first.
    ends_at: Instant,
}

impl WriteStream {
    pub(super) fn on_commit(&mut self, now: Instant) {
        if now >= self.ends_at {
            self.commits = 0;
        }
        self.commits = self.commits.saturating_add(1);
        self.ends_at = now.plus_ms(IDLE_MS);
    }

    /// When the stream ends without a further commit; `None` if there is no stream.
    pub(super) fn end(&self, now: Instant) -> Option<Instant> {
        let is_running = self.commits >= COMMITS_MIN && now < self.ends_at;
        is_running.then_some(self.ends_at)
    }
}
