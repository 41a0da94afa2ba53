//! Failover from a silent leader: its process is paused, or its packets are lost.
//!
//! The leader responds to a fetch after `maxWaitMs` at the latest. If a response is late, the
//! follower requests pre-votes (KIP-996). It remains a follower, and its fetch stays open: any
//! response of the leader ends the search. Voters that still receive responses reject the pre-vote,
//! so an unreliable connection of one follower changes nothing. An election begins if a majority
//! misses the leader.
//!
//! How late a response may be depends on the earlier ones, as in TCP (RFC 6298). The margin is at
//! least a share of the fetch timeout, which operators raise for hosts that stall. It grows after a
//! false alarm: a late response that arrives after all. The fetch timeout remains the upper limit.
//! If a voter does not support the pre-vote (Kafka 3.9), only the fetch timeout starts elections.

use super::lost_leader::pause_ms;
use super::vote::Votes;
use super::watch::{STAGGER_MS, Search, Watch};
use crate::raft::calls::{Call, CallKind};
use crate::raft::follower::AsFollower;
use crate::raft::machine::Raft;
use crate::raft::messages::{CallFault, PeerResponse};
use crate::raft::output::PeerName;
use crate::raft::roles::LeaderState;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{Instant, NodeId};

/// How long the leader may delay the response to a fetch while there are no new records, like in
/// Kafka.
const FETCH_WAIT_MS: u16 = 500;

/// The same if all voters support the pre-vote: a silent leader is noticed earlier.
const FETCH_WAIT_MS_SHORT: u16 = 200;

/// The same for an observer without listeners while it has uncommitted records. It exists to show
/// commits, and before KIP-1166 a new high watermark does not end a waiting fetch. Also for a
/// voter that is about to take over.
const FETCH_WAIT_MS_URGENT: u16 = 5;

/// A longer delay of a timer means that this node itself was paused or overloaded. Then a response
/// may have arrived that it has not read yet.
const TIMER_DELAY_MS_MAX: u64 = 100;

/// The leader gets no request, because it has not responded to the last one.
fn new_votes(own: NodeId, leader: NodeId) -> Votes {
    Votes {
        rejected: vec![leader],
        ..Votes::of(own)
    }
}

impl Raft {
    /// `maxWaitMs` of the next fetch.
    pub(in crate::raft) fn fetch_wait_ms(&self) -> u16 {
        let awaits_commit =
            self.config.only_observes() && self.log.high_watermark() < Some(self.log.end());
        if awaits_commit || self.preference.is_urgent() {
            return FETCH_WAIT_MS_URGENT;
        }
        let mut others = self.voters.others(self.config.node.id);
        let can_vote_early = others.all(|node| self.calls.has_pre_vote(node.key.id));
        match can_vote_early && self.can_fail_over_fast() {
            true => FETCH_WAIT_MS_SHORT,
            false => FETCH_WAIT_MS,
        }
    }

    /// Starts an election if a majority misses the leader.
    pub(in crate::raft) fn check_search(&mut self, step: &mut Step) {
        let can_fail_over = self.can_fail_over_fast();
        if let Some(mut follower) = self.as_follower()
            && follower.count_search(can_fail_over, step.now.instant)
        {
            let why = "a majority receives no responses from the leader";
            self.transition(step, Transition::Candidate, why);
        }
    }
}

impl AsFollower<'_> {
    /// The last request of this node is a fetch to `peer`.
    pub(in crate::raft) fn fetch_sent(&mut self, peer: PeerName, wait_ms: u16, now: Instant) {
        let limit_ms = self.fetching.delay.limit_ms(self.config.fetch_timeout_ms);
        if peer == PeerName::Node(self.state.leader) {
            let expected_at = now.plus_ms(wait_ms.into());
            self.state.watch.expected_at = Some(expected_at);
            // A follower that never fetched from this leader waits for the timeout.
            let late_at = self
                .state
                .has_fetched
                .then(|| expected_at.plus_ms(limit_ms));
            // The limit may exceed the request timeout, so a repeated fetch does not restart it.
            self.state.watch.late_at = self.state.watch.late_at.or(late_at);
            self.state.watch.call = Some(self.calls.last());
            if self.state.watch.is_leader_silent() {
                self.fetching.delay.late_fetch = self.state.watch.call;
            }
        }
    }

    pub(in crate::raft) fn fetch_ended(
        &mut self,
        call: Call,
        outcome: &Result<PeerResponse, CallFault>,
        now: Instant,
    ) {
        if call.kind != CallKind::Fetch || call.peer != PeerName::Node(self.state.leader) {
            return;
        }
        let expected_at = self.state.watch.expected_at.take();
        // Responses with new records come earlier, and say nothing about the delay.
        if outcome.is_ok()
            && let Some(expected_at) = expected_at.filter(|at| *at <= now)
        {
            self.fetching.delay.add(now.since(expected_at));
        }
        if !matches!(outcome, Err(CallFault::Silent)) {
            self.state.watch.late_at = None;
            self.end_search();
        }
    }

    /// A long response is arriving: only the fetch timeout applies to the rest of it.
    pub(in crate::raft) fn fetch_progressed(&mut self, now: Instant) {
        self.end_search();
        self.state.received_at = Some(now);
        self.state.watch = Watch::default();
    }

    fn end_search(&mut self) {
        if self.state.watch.search.take().is_some() {
            self.calls.forget(CallKind::PreVote);
        }
    }

    /// A timer of [`Watch`] expired.
    pub(super) fn check_response_late(&mut self, can_fail_over: bool, now: Instant) {
        let own = self.config.node.id;
        let limit_ms = self.fetching.delay.limit_ms(self.config.fetch_timeout_ms);
        let (leader, watch) = (self.state.leader, &mut self.state.watch);
        if let Some(search) = &mut watch.search
            && search.retry_at.take_if(|at| *at <= now).is_some()
        {
            search.votes = new_votes(own, leader);
        }
        let Some(late_at) = watch.late_at.take_if(|at| *at <= now) else {
            return;
        };
        if now.since(late_at) > TIMER_DELAY_MS_MAX {
            watch.late_at = Some(now.plus_ms(limit_ms));
        } else if can_fail_over
            && watch.search.is_none()
            && self.state.leader_state == LeaderState::Alive
        {
            tracing::debug!(leader = leader.0, "The response to a fetch is late");
            self.fetching.delay.late_fetch = watch.call;
            watch.search = Some(Search {
                votes: new_votes(own, leader),
                retry_at: None,
                tries: 0,
            });
        }
    }

    /// Returns whether a majority misses the leader.
    fn count_search(&mut self, can_fail_over: bool, now: Instant) -> bool {
        let Some(search) = &mut self.state.watch.search else {
            return false;
        };
        if !can_fail_over || self.state.leader_state != LeaderState::Alive {
            self.end_search();
        } else if search.retry_at.is_some() {
            // The next round of requests decides.
        } else if self.voters.has_majority(&search.votes.granted) {
            return true;
        } else if self.voters.cannot_win(&search.votes.rejected) {
            let pause_ms = pause_ms(3 * STAGGER_MS, search.tries);
            search.retry_at = Some(now.plus_ms(pause_ms));
            search.tries = search.tries.saturating_add(1);
        }
        false
    }
}
