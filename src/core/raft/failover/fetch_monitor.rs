//! What a follower measures to notice that its leader has become silent.

use super::backoff::STAGGER_MS;
use crate::raft::election::vote::VoteTally;
use crate::types::{CallId, Instant, NodeId};

/// A fetch response is never late before it has exceeded the mean delay by this margin.
const MARGIN_MS_MIN: u64 = 300;

/// The margin is also at least this share of the fetch timeout. With the default fetch timeout,
/// both minimums are equal.
const MARGIN_PERCENT: u64 = 15;

/// Each false alarm adds a quarter to the margin, up to this many times. So with the default fetch
/// timeout, a follower notices a silent leader after 500 to 650 ms.
const FALSE_ALARMS_MAX: u64 = 2;

/// Estimates how long after `maxWaitMs` the response to a fetch arrives, as TCP estimates its round
/// trip time (RFC 6298).
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::raft) struct ResponseDelay {
    /// The moving average of the delay in milliseconds, times 8.
    mean_times_8: u64,
    /// The moving average of the deviation from the mean in milliseconds, times 4.
    deviation_times_4: u64,
    /// The fetch whose late response has caused pre-votes. It stays open during an election.
    pub(super) late_fetch: Option<CallId>,
    /// How often such a late response has arrived after all.
    false_alarms: u64,
}

impl ResponseDelay {
    pub(super) fn add_sample(&mut self, delay_ms: u64) {
        let mean_ms = self.mean_times_8 / 8;
        self.mean_times_8 = self.mean_times_8 - mean_ms + delay_ms;

        let deviation_ms = self.deviation_times_4 / 4;
        self.deviation_times_4 = self.deviation_times_4 - deviation_ms + delay_ms.abs_diff(mean_ms);
    }

    /// A request has got its response, perhaps after a role change. If it was the late fetch, the
    /// leader was only slow.
    pub(in crate::raft) fn on_response(&mut self, call: CallId) {
        if self.late_fetch == Some(call) {
            self.late_fetch = None;
            self.false_alarms = (self.false_alarms + 1).min(FALSE_ALARMS_MAX);
        }
    }

    /// The delay after `maxWaitMs` from which on the response to a fetch counts as late.
    pub(super) fn limit_ms(self, fetch_timeout_ms: u64) -> u64 {
        let first_margin_ms = (fetch_timeout_ms * MARGIN_PERCENT / 100).max(MARGIN_MS_MIN);
        let margin_ms = first_margin_ms + first_margin_ms * self.false_alarms / 4;
        self.mean_times_8 / 8 + self.deviation_times_4.max(margin_ms)
    }
}

/// Tracks whether the response to a follower's open fetch is late.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct FetchMonitor {
    /// The follower's last fetch from its leader.
    pub(super) fetch: Option<CallId>,
    /// When the `maxWaitMs` of that fetch ends, so that the leader must respond.
    pub(super) expected_at: Option<Instant>,
    /// When the response counts as late.
    pub(super) late_at: Option<Instant>,
    /// The pre-votes that the follower requests while the response is late.
    pub(super) pre_votes: Option<PreVoteRound>,
}

/// The pre-votes with which a follower learns whether other voters miss the leader too.
#[derive(Clone, Debug)]
pub(super) struct PreVoteRound {
    pub(super) votes: VoteTally,
    /// The end of the backoff before the next round; `None` while requests are open.
    pub(super) retry_at: Option<Instant>,
    /// How many rounds the other voters have rejected.
    pub(super) failed_rounds: u32,
}

impl FetchMonitor {
    /// When the response becomes late, or the next round of pre-votes starts.
    pub(in crate::raft) fn next_timer(&self) -> Instant {
        let retry_at = self.pre_votes.as_ref().and_then(|round| round.retry_at);
        let timers = [self.late_at, retry_at];
        timers.into_iter().flatten().min().unwrap_or(Instant::NEVER)
    }

    /// Whether the leader's response is so late that the follower requests pre-votes.
    pub(in crate::raft) fn is_leader_silent(&self) -> bool {
        self.pre_votes.is_some()
    }

    /// The tally of the open pre-vote requests; `None` without a round, and during a backoff.
    pub(in crate::raft) fn votes_mut(&mut self) -> Option<&mut VoteTally> {
        let round = self.pre_votes.as_mut()?;
        round.retry_at.is_none().then_some(&mut round.votes)
    }

    /// Delays this node's pre-votes, because it has granted one to `candidate`. If both nodes have
    /// open requests, only the one with the higher id waits.
    pub(super) fn yield_to(&mut self, candidate: NodeId, local_id: NodeId, now: Instant) {
        if let Some(round) = &mut self.pre_votes
            && (round.retry_at.is_some() || candidate < local_id)
        {
            round.retry_at = round.retry_at.max(Some(now.plus_ms(3 * STAGGER_MS)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_follows_mean_delay_and_its_deviation() {
        let mut delay = ResponseDelay::default();
        assert_eq!(delay.limit_ms(2_000), 300);
        (0..50).for_each(|_| delay.add_sample(2));
        assert!((300..=302).contains(&delay.limit_ms(2_000)), "{delay:?}");
        // One late response, then a slow connection.
        delay.add_sample(500);
        assert!(delay.limit_ms(2_000) > 500, "{delay:?}");
        (0..50).for_each(|_| delay.add_sample(600));
        assert!((850..=910).contains(&delay.limit_ms(2_000)), "{delay:?}");
        (0..50).for_each(|_| delay.add_sample(0));
        assert!(delay.limit_ms(2_000) < 310, "{delay:?}");
    }
}
