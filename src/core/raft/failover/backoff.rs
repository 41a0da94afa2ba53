//! The short delays between the attempts of a fast failover.

/// The time between the fast elections of two followers. It is longer than a pre-vote, a vote and
/// their writes take, so the first follower usually wins before the second one starts.
pub(in crate::raft) const STAGGER_MS: u64 = 25;

/// The first backoff after rejected pre-votes, if the leader has probably failed. It is short,
/// because the other voters usually need only one more connection attempt to notice that.
pub(in crate::raft) const FIRST_RETRY_MS: u64 = 1;

/// The longest backoff between two rounds of pre-votes.
const RETRY_MS_MAX: u64 = 500;

/// The backoff before the next round of pre-votes. It starts at `first_ms`, and doubles with each
/// failed round.
pub(in crate::raft) fn retry_backoff_ms(first_ms: u64, failed_rounds: u32) -> u64 {
    (first_ms << failed_rounds.min(10)).min(RETRY_MS_MAX)
}
