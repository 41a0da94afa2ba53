//! Fast failover from a leader that closes or refuses connections.
//!
//! Such a leader's process has probably stopped. The follower becomes prospective at once, and also
//! sends its pre-vote request to the leader. If the leader rejects it, only a connection was lost,
//! and the node follows again. If the leader refuses connections, no longer leads or stays silent,
//! and a majority grants the pre-vote, a standard election begins.
//!
//! A follower rejects the pre-votes of others until the leader has also refused a new connection:
//! one unstable connection must not depose a leader.
//!
//! All followers lose their connections at the same time, so they start in the order of their ids,
//! to avoid split votes.

use super::backoff::{FIRST_RETRY_MS, STAGGER_MS, retry_backoff_ms};
use super::fetch_monitor::FetchMonitor;
use crate::raft::follower::FollowerContext;
use crate::raft::machine::Raft;
use crate::raft::messages::{CallFault, VoteResponse};
use crate::raft::output::PeerName;
use crate::raft::roles::{FastElection, Follower, LeaderLiveness, Prospective, Role};
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{CallId, Instant, NodeId};

/// A fast election fails if no majority has granted the pre-vote within this time.
const FAST_ELECTION_TIMEOUT_MS: u64 = 200;

/// A fast election waits this long for the leader's response to the pre-vote.
const LEADER_RESPONSE_TIMEOUT_MS: u64 = 100;

impl Raft {
    /// `peer` has closed or refused a connection. If it is the leader, a fast election follows.
    pub(in crate::raft) fn on_connection_lost(&mut self, peer: NodeId, step: &mut Step) {
        let now = step.now.instant;
        self.calls.on_peer_unreachable(peer, &self.voters, now);

        // A voter that stops together with its leader may have responded to EndQuorumEpoch before.
        if let Role::Resigned(resigned) = &mut self.role
            && resigned.notified.contains(&peer)
        {
            resigned.unreachable.push(peer);
        }

        if self.can_fail_over_fast()
            && let Some(mut follower) = self.as_follower()
            && let Some(fast_election_at) = follower.schedule_fast_election(peer, now)
            && fast_election_at <= now
        {
            self.start_fast_election(step);
        }
    }

    /// `peer` has closed or refused the connection for the fetch `call`.
    pub(in crate::raft) fn on_fetch_connection_lost(
        &mut self,
        peer: NodeId,
        call: CallId,
        step: &mut Step,
    ) {
        self.on_connection_lost(peer, step);
        if let Some(mut follower) = self.as_follower() {
            follower.on_fetch_refused(peer, call);
        }
    }

    pub(super) fn start_fast_election(&mut self, step: &mut Step) {
        // The voters may have changed since the connection was lost.
        if self.can_fail_over_fast() {
            let why = "lost the connection to the leader";
            self.transition(step, Transition::FastElection, why);
        } else if let Role::Follower(follower) = &mut self.role {
            follower.leader_liveness = LeaderLiveness::Alive;
        }
    }

    /// The role for a fast election. It has a short timeout, and keeps the follower to return to.
    pub(in crate::raft) fn build_fast_prospective(&mut self, now: Instant) -> Prospective {
        let mut prospective = self.build_prospective(now);

        if let Role::Follower(follower) = &self.role {
            prospective.deadline = now.plus_ms(FAST_ELECTION_TIMEOUT_MS);
            prospective.fast_election = Some(Box::new(FastElection {
                follower: follower.clone(),
                failed_attempts: self.failed_fast_elections(),
                is_leader_gone: false,
                leader_deadline: Some(now.plus_ms(LEADER_RESPONSE_TIMEOUT_MS)),
            }));
        }
        prospective
    }

    /// During a fast election, the leader's response to the pre-vote shows whether it still leads.
    pub(in crate::raft) fn on_fast_election_response(
        &mut self,
        voter: NodeId,
        response: &VoteResponse,
        step: &mut Step,
    ) {
        let Role::Prospective(prospective) = &mut self.role else {
            return;
        };
        let Some(fast) = &mut prospective.fast_election else {
            return;
        };
        if voter != fast.follower.leader {
            return;
        }

        if response.granted {
            // A leader never grants a pre-vote, so this one has resigned or restarted.
            fast.is_leader_gone = true;
        } else {
            let to = Transition::BackToFollower {
                is_leader_alive: true,
            };
            self.transition(step, to, "the leader is alive");
        }
    }

    /// A pre-vote request of a fast election has got no response from `voter`. `why_unsupported` is
    /// the reason to log if that voter has no pre-vote.
    pub(in crate::raft) fn on_fast_election_request_failed(
        &mut self,
        voter: NodeId,
        fault: CallFault,
        why_unsupported: &'static str,
        step: &mut Step,
    ) {
        // Without the pre-vote, an early election could depose a working leader.
        if fault == CallFault::Unsupported {
            let to = Transition::BackToFollower {
                is_leader_alive: true,
            };
            return self.transition(step, to, why_unsupported);
        }

        if fault == CallFault::Closed
            && let Role::Prospective(prospective) = &mut self.role
            && let Some(fast) = &mut prospective.fast_election
            && voter == fast.follower.leader
        {
            fast.is_leader_gone = true;
            prospective.votes.rejected.push(voter);
        }
    }

    /// No majority has granted the pre-vote. This node follows again, and retries after a backoff.
    pub(in crate::raft) fn give_up_fast_election(&mut self, step: &mut Step) {
        let to = Transition::BackToFollower {
            is_leader_alive: false,
        };
        self.transition(step, to, "no majority grants the pre-vote yet");
    }

    /// The role that this node had before its fast election. Unless the leader is alive, the next
    /// fast election is scheduled.
    pub(in crate::raft) fn follower_after_fast_election(
        &self,
        is_leader_alive: bool,
        now: Instant,
    ) -> Follower {
        let fast = match &self.role {
            Role::Prospective(prospective) => prospective.fast_election.as_ref(),
            _ => None,
        };
        let fast = fast.expect("only a fast election returns to this role");

        let mut follower = fast.follower.clone();
        follower.fetch_monitor = FetchMonitor::default();
        if is_leader_alive {
            follower.leader_liveness = LeaderLiveness::Alive;
            return follower;
        }

        let first_backoff_ms = if fast.is_leader_gone {
            FIRST_RETRY_MS
        } else {
            STAGGER_MS
        };
        let backoff_ms = retry_backoff_ms(first_backoff_ms, fast.failed_attempts);
        follower.leader_liveness = LeaderLiveness::Disconnected {
            fast_election_at: now.plus_ms(backoff_ms),
            failed_attempts: fast.failed_attempts.saturating_add(1),
            last_call: self.calls.last_id(),
            has_refused: fast.is_leader_gone,
        };
        follower
    }

    /// How many fast elections against the current leader have failed.
    pub(in crate::raft) fn failed_fast_elections(&self) -> u32 {
        match &self.role {
            Role::Follower(follower) => match follower.leader_liveness {
                LeaderLiveness::Disconnected {
                    failed_attempts, ..
                } => failed_attempts,
                LeaderLiveness::Alive | LeaderLiveness::Resigned => 0,
            },
            Role::Prospective(prospective) => {
                let fast_election = prospective.fast_election.as_ref();
                fast_election.map_or(0, |fast| fast.failed_attempts)
            }
            _ => 0,
        }
    }
}

impl FollowerContext<'_> {
    /// Schedules a fast election if `peer`, whose connection is lost, is the leader. Returns the
    /// time of that election.
    fn schedule_fast_election(&mut self, peer: NodeId, now: Instant) -> Option<Instant> {
        let is_first_sign = self.state.leader_liveness == LeaderLiveness::Alive;
        if peer != self.state.leader || !is_first_sign {
            return None;
        }
        // A follower that has never fetched from this leader waits for the fetch timeout. Otherwise
        // elections would follow each other without a break while no majority is up.
        if !self.state.has_fetched {
            return None;
        }

        let local_id = self.config.node.id;
        let voters = self.voters.ids().into_iter();
        let earlier_followers = voters.filter(|id| *id < local_id && *id != peer).count();
        let fast_election_at = now.plus_ms(STAGGER_MS * earlier_followers as u64);
        self.state.leader_liveness = LeaderLiveness::Disconnected {
            fast_election_at,
            failed_attempts: 0,
            last_call: self.calls.last_id(),
            has_refused: false,
        };

        // The next request shows whether the leader still accepts connections.
        self.calls.end_backoff(PeerName::Node(peer));
        Some(fast_election_at)
    }

    /// Only a request that was sent after the loss of the connection proves that the leader refuses
    /// new connections. After an older one, the follower tries again at once.
    fn on_fetch_refused(&mut self, peer: NodeId, call: CallId) {
        if peer == self.state.leader
            && let LeaderLiveness::Disconnected {
                last_call,
                has_refused,
                ..
            } = &mut self.state.leader_liveness
        {
            if call > *last_call {
                *has_refused = true;
            } else {
                self.calls.end_backoff(PeerName::Node(peer));
            }
        }
    }

    /// This follower has granted a pre-vote, so it gives `candidate` time to win.
    pub(in crate::raft) fn delay_fast_election(&mut self, candidate: NodeId, now: Instant) {
        let local_id = self.config.node.id;
        self.state.fetch_monitor.yield_to(candidate, local_id, now);

        if let LeaderLiveness::Disconnected {
            fast_election_at, ..
        } = &mut self.state.leader_liveness
        {
            *fast_election_at = (*fast_election_at).max(now.plus_ms(3 * STAGGER_MS));
        }
    }

    /// A voter with a shorter log has requested a pre-vote. If the leader has resigned, that voter
    /// may not be able to win, so this follower ends its backoff, and starts its own election now.
    pub(in crate::raft) fn skip_successor_backoff(&mut self, now: Instant) {
        if self.state.leader_liveness == LeaderLiveness::Resigned {
            self.state.deadline = self.state.deadline.min(now);
        }
    }
}
