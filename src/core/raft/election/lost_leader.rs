//! Failover before the fetch timeout.
//!
//! If the leader closes or refuses a connection, its process has probably stopped. A follower then
//! requests pre-votes at once (KIP-996): they change no epoch, and voters that still receive data
//! from the leader reject them. The leader gets a request, too. If it rejects the pre-vote, only
//! the connection was lost and nothing changes. If it refuses connections or no longer leads, and a
//! majority grants the pre-vote, an election begins.
//!
//! Until the leader also refuses a new connection, the follower itself rejects pre-votes of others:
//! an unstable connection must not depose a leader.
//!
//! All followers lose the connection at the same time, so they start in the order of their ids to
//! avoid split votes. If a voter does not support the pre-vote (Kafka 3.9), only the fetch timeout
//! starts elections.

use super::watch::{STAGGER_MS, Watch};
use crate::raft::follower::AsFollower;
use crate::raft::machine::Raft;
use crate::raft::output::PeerName;
use crate::raft::roles::{Follower, LeaderState, Role};
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{CallId, Instant, NodeId};

/// The first pause after a failed election while the leader refuses connections. Mostly the other
/// voters only need one more attempt to connect.
pub(super) const RETRY_MS: u64 = 1;

/// The longest pause between two fast elections.
const PAUSE_MS_MAX: u64 = 500;

/// The pause doubles from `first_ms` with each failure.
pub(super) fn pause_ms(first_ms: u64, tries: u32) -> u64 {
    (first_ms << tries.min(10)).min(PAUSE_MS_MAX)
}

impl Raft {
    /// `peer` closed or refused a connection.
    pub(in crate::raft) fn peer_lost(&mut self, peer: NodeId, step: &mut Step) {
        let now = step.now.instant;
        self.calls.peer_unreachable(peer, &self.voters, now);
        if self.can_fail_over_fast()
            && let Some(mut follower) = self.as_follower()
            && follower.disconnect(peer, now)
        {
            self.start_fast_election(step);
        }
    }

    pub(super) fn can_fail_over_fast(&self) -> bool {
        let mut voters = self.voters.ids().into_iter();
        self.is_eligible() && !voters.any(|id| self.calls.lacks_pre_vote(id))
    }

    pub(super) fn start_fast_election(&mut self, step: &mut Step) {
        // The voters may have changed since the connection was lost.
        if self.can_fail_over_fast() {
            let why = "lost the connection to the leader";
            self.transition(step, Transition::FastElection, why);
        } else if let Role::Follower(role) = &mut self.role {
            role.leader_state = LeaderState::Alive;
        }
    }

    /// The role before the fast election, with a pause until the next one.
    pub(in crate::raft) fn follower_before_election(&self, now: Instant) -> Follower {
        let fast = match &self.role {
            Role::Prospective(role) => role.fast.as_ref(),
            _ => None,
        };
        let fast = fast.expect("only a fast election returns to this role");
        let first_ms = match fast.leader_gone {
            true => RETRY_MS,
            false => STAGGER_MS,
        };
        let mut follower = fast.follower.clone();
        follower.watch = Watch::default();
        follower.leader_state = LeaderState::Disconnected {
            elect_at: now.plus_ms(pause_ms(first_ms, fast.tries)),
            tries: fast.tries.saturating_add(1),
            last: self.calls.last(),
            refused: fast.leader_gone,
        };
        follower
    }
}

impl AsFollower<'_> {
    /// The connection to `peer` is lost. Returns whether a fast election is due now.
    fn disconnect(&mut self, peer: NodeId, now: Instant) -> bool {
        let own = self.config.node.id;
        let voters = self.voters.ids().into_iter();
        let before = voters.filter(|id| *id < own && *id != peer).count();
        let elect_at = now.plus_ms(STAGGER_MS * before as u64);
        let last = self.calls.last();
        // A follower that never fetched from this leader waits for the timeout: otherwise elections
        // would follow each other while no majority is up.
        let is_new = self.state.leader_state == LeaderState::Alive;
        if !self.state.has_fetched || self.state.leader != peer || !is_new {
            return false;
        }
        self.state.leader_state = LeaderState::Disconnected {
            elect_at,
            tries: 0,
            last,
            refused: false,
        };
        // The next request shows whether the leader still accepts connections.
        self.calls.end_backoff(PeerName::Node(peer));
        elect_at <= now
    }

    /// `peer` closed or refused the connection of a fetch.
    pub(in crate::raft) fn fetch_refused(&mut self, peer: NodeId, call: CallId) {
        if self.state.leader == peer
            && let LeaderState::Disconnected { last, refused, .. } = &mut self.state.leader_state
        {
            if call > *last {
                *refused = true;
            } else {
                self.calls.end_backoff(PeerName::Node(peer));
            }
        }
    }

    /// This node granted a pre-vote: the other node goes first.
    pub(super) fn delay_fast_election(&mut self, candidate: NodeId, now: Instant) {
        self.state
            .watch
            .yield_to(candidate, self.config.node.id, now);
        if let LeaderState::Disconnected { elect_at, .. } = &mut self.state.leader_state {
            *elect_at = (*elect_at).max(now.plus_ms(3 * STAGGER_MS));
        }
    }

    /// A successor of the resigned leader lacks records that this node has: this node does not wait
    /// any longer.
    pub(super) fn succeed_now(&mut self, now: Instant) {
        if self.state.leader_state == LeaderState::Resigned {
            self.state.deadline = self.state.deadline.min(now);
        }
    }
}
