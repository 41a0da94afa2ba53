//! What a follower measures to notice a silent leader.

use super::vote::Votes;
use crate::types::{CallId, Instant, NodeId};

/// A response is not late before this time after the mean delay.
const MARGIN_MS_MIN: u64 = 300;

/// The same as a share of the fetch timeout: both are equal with its default.
const MARGIN_PERCENT: u64 = 15;

/// Each false alarm adds a quarter to the margin, up to this number. So with the default timeout a
/// silent leader is noticed after 500 to 650 ms.
const FALSE_ALARMS_MAX: u64 = 2;

/// The delay of responses after `maxWaitMs`, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::raft) struct ResponseDelay {
    /// The moving average, times 8.
    mean_8: u64,
    /// The mean deviation, times 4.
    deviation_4: u64,
    /// The fetch that was open during the last search. An election does not end it.
    pub(super) late_fetch: Option<CallId>,
    false_alarms: u64,
}

impl ResponseDelay {
    pub(super) fn add(&mut self, ms: u64) {
        let mean = self.mean_8 / 8;
        self.mean_8 = self.mean_8 - mean + ms;
        self.deviation_4 = self.deviation_4 - self.deviation_4 / 4 + ms.abs_diff(mean);
    }

    /// A request got its response, perhaps in a later role.
    pub(in crate::raft) fn responded(&mut self, call: CallId) {
        if self.late_fetch.take_if(|late| *late == call).is_some() {
            self.false_alarms = (self.false_alarms + 1).min(FALSE_ALARMS_MAX);
        }
    }

    /// A response with a longer delay is late.
    pub(super) fn limit_ms(self, fetch_timeout_ms: u64) -> u64 {
        let first_ms = (fetch_timeout_ms * MARGIN_PERCENT / 100).max(MARGIN_MS_MIN);
        let margin_ms = first_ms + first_ms * self.false_alarms / 4;
        self.mean_8 / 8 + self.deviation_4.max(margin_ms)
    }
}

/// A follower's open fetch from its leader.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Watch {
    pub(super) call: Option<CallId>,
    /// When the leader responds at the latest, without the delay of the network.
    pub(super) expected_at: Option<Instant>,
    /// When the response is late.
    pub(super) late_at: Option<Instant>,
    /// Set while the response is late.
    pub(super) search: Option<Search>,
}

/// The search for other voters that miss the leader.
#[derive(Clone, Debug)]
pub(super) struct Search {
    pub(super) votes: Votes,
    /// When to repeat the rejected requests.
    pub(super) retry_at: Option<Instant>,
    /// Rejected rounds.
    pub(super) tries: u32,
}

impl Watch {
    pub(in crate::raft) fn next_timer(&self) -> Instant {
        let retry_at = self.search.as_ref().and_then(|search| search.retry_at);
        let first = [self.late_at, retry_at].into_iter().flatten().min();
        first.unwrap_or(Instant::NEVER)
    }

    pub(in crate::raft) fn is_leader_silent(&self) -> bool {
        self.search.is_some()
    }

    /// The results of the open requests; `None` during a pause.
    pub(in crate::raft) fn votes_mut(&mut self) -> Option<&mut Votes> {
        let search = self.search.as_mut()?;
        search.retry_at.is_none().then_some(&mut search.votes)
    }

    /// This node granted a pre-vote. Of two nodes with open requests, the one with the lower id
    /// goes first.
    pub(super) fn yield_to(&mut self, candidate: NodeId, own: NodeId, now: Instant) {
        if let Some(search) = &mut self.search
            && (search.retry_at.is_some() || candidate < own)
        {
            search.retry_at = search.retry_at.max(Some(now.plus_ms(3 * STAGGER_MS)));
        }
    }
}

/// Time between the elections of two followers: longer than a pre-vote, a vote and their writes.
pub(super) const STAGGER_MS: u64 = 25;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_follows_mean_delay_and_its_deviation() {
        let mut delay = ResponseDelay::default();
        assert_eq!(delay.limit_ms(2_000), 300);
        (0..50).for_each(|_| delay.add(2));
        assert!((300..=302).contains(&delay.limit_ms(2_000)), "{delay:?}");
        // One late response, then a slow connection.
        delay.add(500);
        assert!(delay.limit_ms(2_000) > 500, "{delay:?}");
        (0..50).for_each(|_| delay.add(600));
        assert!((850..=910).contains(&delay.limit_ms(2_000)), "{delay:?}");
        (0..50).for_each(|_| delay.add(0));
        assert!(delay.limit_ms(2_000) < 310, "{delay:?}");
    }
}
