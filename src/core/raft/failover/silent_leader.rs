//! Fast failover from a silent leader: its process is paused, or its packets are lost.
//!
//! The leader responds to a fetch after `maxWaitMs` at the latest. If a response is late, the
//! follower requests pre-votes (KIP-996). It remains a follower, and its fetch stays open, so any
//! response of the leader ends the attempt. Voters that still receive responses reject the
//! pre-vote, so the unreliable connection of one follower changes nothing. If a majority grants the
//! pre-vote, the follower becomes a candidate.
//!
//! How late a response may be depends on the earlier ones (`fetch_monitor.rs`). The margin is at
//! least a share of the fetch timeout, which operators raise for hosts that stall. It grows after a
//! false alarm: a late response that arrives after all. The fetch timeout remains the upper limit.

use super::backoff::{STAGGER_MS, retry_backoff_ms};
use super::fetch_monitor::{FetchMonitor, PreVoteRound};
use crate::raft::calls::{Call, CallKind};
use crate::raft::election::vote::VoteTally;
use crate::raft::follower::FollowerContext;
use crate::raft::machine::Raft;
use crate::raft::messages::{CallFault, PeerResponse};
use crate::raft::output::PeerName;
use crate::raft::roles::LeaderLiveness;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::Instant;

/// Kafka's `maxWaitMs`: how long the leader may hold a fetch while it has no new records.
const FETCH_WAIT_MS: u16 = 500;

/// The `maxWaitMs` of a voter that can fail over fast. It notices a silent leader earlier with it.
const FETCH_WAIT_MS_SHORT: u16 = 200;

/// The `maxWaitMs` of a node that needs the response at once.
const FETCH_WAIT_MS_URGENT: u16 = 5;

/// If a timer fires later than this, the local process was paused or overloaded.
const TIMER_DELAY_MS_MAX: u64 = 100;

impl Raft {
    /// The `maxWaitMs` of this node's next fetch.
    pub(in crate::raft) fn fetch_wait_ms(&self) -> u16 {
        // `kraftd observe` exists to show commits. Before KIP-1166, a new high watermark does not
        // end a waiting fetch, so it polls while it has uncommitted records.
        let awaits_commit =
            self.config.only_observes() && self.log.high_watermark() < Some(self.log.end());
        if awaits_commit || self.extensions.needs_prompt_fetch() {
            return FETCH_WAIT_MS_URGENT;
        }

        let mut others = self.voters.others(self.config.node.id);
        let all_have_pre_vote = others.all(|voter| self.calls.has_pre_vote(voter.key.id));
        if all_have_pre_vote && self.can_fail_over_fast() {
            FETCH_WAIT_MS_SHORT
        } else {
            FETCH_WAIT_MS
        }
    }

    /// A follower with a silent leader becomes a candidate once a majority has granted its
    /// pre-vote.
    pub(in crate::raft) fn count_silent_leader_pre_votes(&mut self, step: &mut Step) {
        let can_fail_over = self.can_fail_over_fast();
        let Some(mut follower) = self.as_follower() else {
            return;
        };

        let has_majority = follower.advance_pre_vote_round(can_fail_over, step.now.instant);
        if has_majority {
            let why = "a majority receives no responses from the leader";
            self.transition(step, Transition::Candidate, why);
        }
    }
}

impl FollowerContext<'_> {
    /// Starts to monitor the fetch that this node has just sent to `peer`, if that is the leader.
    pub(in crate::raft) fn on_fetch_sent(&mut self, peer: PeerName, wait_ms: u16, now: Instant) {
        if peer != PeerName::Node(self.state.leader) {
            return;
        }

        let monitor = &mut self.state.fetch_monitor;
        let expected_at = now.plus_ms(wait_ms.into());
        monitor.expected_at = Some(expected_at);
        monitor.fetch = Some(self.calls.last_id());

        // A follower that has never fetched from this leader waits for the fetch timeout. A
        // repeated fetch does not restart the timer, because the limit may exceed the request
        // timeout.
        let delay = &mut self.fetching.response_delay;
        if self.state.has_fetched && monitor.late_at.is_none() {
            let limit_ms = delay.limit_ms(self.config.fetch_timeout_ms);
            monitor.late_at = Some(expected_at.plus_ms(limit_ms));
        }

        if monitor.is_leader_silent() {
            delay.late_fetch = monitor.fetch;
        }
    }

    /// Stops to monitor a fetch from the leader that has ended. Ignores all other requests.
    pub(in crate::raft) fn on_call_ended(
        &mut self,
        call: Call,
        outcome: &Result<PeerResponse, CallFault>,
        now: Instant,
    ) {
        if call.kind != CallKind::Fetch || call.peer != PeerName::Node(self.state.leader) {
            return;
        }

        // A response with new records comes before `maxWaitMs`, and says nothing about the delay.
        let expected_at = self.state.fetch_monitor.expected_at.take();
        if outcome.is_ok()
            && let Some(expected_at) = expected_at
            && expected_at <= now
        {
            let delay_ms = now.since(expected_at);
            self.fetching.response_delay.add_sample(delay_ms);
        }

        // After a timeout, the leader is still silent.
        if !matches!(outcome, Err(CallFault::Silent)) {
            self.state.fetch_monitor.late_at = None;
            self.end_pre_vote_round();
        }
    }

    /// A long response of the leader is arriving. Only the fetch timeout applies to the rest of it.
    pub(in crate::raft) fn on_partial_response(&mut self, now: Instant) {
        self.end_pre_vote_round();
        self.state.partial_response_at = Some(now);
        self.state.fetch_monitor = FetchMonitor::default();
    }

    fn end_pre_vote_round(&mut self) {
        if self.state.fetch_monitor.pre_votes.take().is_some() {
            self.calls.forget(CallKind::PreVote);
        }
    }

    /// Starts a round of pre-votes if the leader's response has become late, or if the backoff
    /// after a rejected round has ended.
    pub(super) fn handle_fetch_monitor_timers(&mut self, can_fail_over: bool, now: Instant) {
        let leader = self.state.leader;
        let monitor = &mut self.state.fetch_monitor;

        // The leader gets no pre-vote request, because it has not responded to the fetch.
        let new_tally = || VoteTally {
            rejected: vec![leader],
            ..VoteTally::with_local_vote(self.config.node.id)
        };

        if let Some(round) = &mut monitor.pre_votes
            && round.retry_at.is_some_and(|at| at <= now)
        {
            round.retry_at = None;
            round.votes = new_tally();
        }

        let Some(late_at) = monitor.late_at.take_if(|at| *at <= now) else {
            return;
        };

        // If this process was paused, the response may have arrived without being read yet.
        let delay = &mut self.fetching.response_delay;
        if now.since(late_at) > TIMER_DELAY_MS_MAX {
            monitor.late_at = Some(now.plus_ms(delay.limit_ms(self.config.fetch_timeout_ms)));
            return;
        }

        let is_first_sign =
            monitor.pre_votes.is_none() && self.state.leader_liveness == LeaderLiveness::Alive;
        if can_fail_over && is_first_sign {
            tracing::debug!(leader = leader.0, "The response to a fetch is late");
            delay.late_fetch = monitor.fetch;
            monitor.pre_votes = Some(PreVoteRound {
                votes: new_tally(),
                retry_at: None,
                failed_rounds: 0,
            });
        }
    }

    /// Counts the pre-votes, and starts a backoff if they are rejected. Returns whether a majority
    /// has granted them.
    fn advance_pre_vote_round(&mut self, can_fail_over: bool, now: Instant) -> bool {
        let Some(round) = &mut self.state.fetch_monitor.pre_votes else {
            return false;
        };

        // A lost connection or a resignation starts an election of its own.
        if !can_fail_over || self.state.leader_liveness != LeaderLiveness::Alive {
            self.end_pre_vote_round();
            return false;
        }
        if round.retry_at.is_some() {
            return false;
        }
        if self.voters.has_majority(&round.votes.granted) {
            return true;
        }

        if self.voters.lacks_majority_without(&round.votes.rejected) {
            let backoff_ms = retry_backoff_ms(3 * STAGGER_MS, round.failed_rounds);
            round.retry_at = Some(now.plus_ms(backoff_ms));
            round.failed_rounds = round.failed_rounds.saturating_add(1);
        }
        false
    }
}
