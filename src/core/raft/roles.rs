//! The roles of a node, each with its data (KIP-595, KIP-853, KIP-996).

use super::election::vote::{VoteState, VoteTally};
use super::failover::fetch_monitor::FetchMonitor;
use super::leader::state::Leader;
use super::messages::Endpoint;
use super::role_name::RoleName;
use crate::types::{CallId, Instant, NodeId, ReplicaKey};

/// The role of this node in the current epoch. The names are those of Kafka's `QuorumState`.
#[derive(Clone, Debug)]
pub(super) enum Role {
    Unattached(Unattached),
    Prospective(Prospective),
    Candidate(Candidate),
    Follower(Follower),
    Leader(Box<Leader>),
    Resigned(Resigned),
}

/// A node that knows no leader of its epoch, or does not know the leader's address.
#[derive(Clone, Debug)]
pub(super) struct Unattached {
    pub(super) leader: Option<NodeId>,
    /// The candidate that got this node's vote in this epoch.
    pub(super) voted: Option<ReplicaKey>,
    /// When the election timeout expires; never for a node that may not lead.
    pub(super) deadline: Instant,
}

/// A voter that requests pre-votes, to learn whether it could win an election (KIP-996).
#[derive(Clone, Debug)]
pub(super) struct Prospective {
    /// The leader of the epoch. This node follows it again if no majority grants the pre-vote.
    pub(super) leader: Option<NodeId>,
    /// The endpoints of `leader`; empty if they are not known.
    pub(super) leader_endpoints: Vec<Endpoint>,
    /// The candidate that got this node's vote in this epoch.
    pub(super) voted: Option<ReplicaKey>,
    /// The responses to the pre-vote requests.
    pub(super) votes: VoteTally,
    /// The end of a backoff before the next pre-vote requests; `None` if they may be sent now.
    pub(super) backoff_until: Option<Instant>,
    /// How many rounds of pre-votes have failed in this role.
    pub(super) failed_rounds: u32,
    /// Whether the leader had sent EndQuorumEpoch before this node became prospective.
    pub(super) has_leader_resigned: bool,
    /// When the election timeout expires.
    pub(super) deadline: Instant,
    /// Set if the election began before the fetch timeout; see `failover/lost_leader.rs`.
    pub(super) fast_election: Option<Box<FastElection>>,
}

/// An election that began before the fetch timeout, because the leader closed or refused a
/// connection.
#[derive(Clone, Debug)]
pub(super) struct FastElection {
    /// The role to return to if the leader is alive, or if the election fails.
    pub(super) follower: Follower,
    /// How many fast elections against this leader have failed before.
    pub(super) failed_attempts: u32,
    /// Whether the leader refuses connections, or has shown that it no longer leads.
    pub(super) is_leader_gone: bool,
    /// Until when the election waits for the leader's response; `None` once that time has passed.
    pub(super) leader_deadline: Option<Instant>,
}

/// A voter that has started a new epoch, has voted for itself, and requests votes.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// The responses to the vote requests. They are counted once this node's vote is durable.
    pub(super) votes: VoteTally,
    /// When this node's vote became durable, and its vote requests were sent.
    pub(super) requested_at: Option<Instant>,
    /// When the election timeout expires.
    pub(super) deadline: Instant,
}

/// A voter or an observer that fetches from the leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Follower {
    pub(super) leader: NodeId,
    pub(super) leader_endpoints: Vec<Endpoint>,
    /// The candidate that got this node's vote in this epoch.
    pub(super) voted: Option<ReplicaKey>,
    /// When the fetch timeout expires; never for a node that may not lead.
    pub(super) deadline: Instant,
    /// Whether the leader has responded to a fetch since this node began to follow it.
    pub(super) has_fetched: bool,
    /// When the last valid response to a Fetch or FetchSnapshot arrived. Unlike `deadline`, nothing
    /// else renews it, and a node that may not lead has it too.
    pub(super) valid_response_at: Option<Instant>,
    /// The first Fetch or FetchSnapshot since the last valid response whose response has arrived in
    /// parts. The parts of no other response restart the fetch timeout.
    pub(super) first_partial_fetch: Option<CallId>,
    /// When the last bytes of an incomplete response of the leader arrived.
    pub(super) partial_response_at: Option<Instant>,
    pub(super) voter_update: VoterUpdateTimer,
    pub(super) leader_liveness: LeaderLiveness,
    /// Notices a late response to the open fetch; see `failover/silent_leader.rs`.
    pub(super) fetch_monitor: FetchMonitor,
}

/// Paces the requests with which a follower updates its voter entry, or joins the voters (KIP-853).
#[derive(Clone, Debug, Default)]
pub(super) struct VoterUpdateTimer {
    /// When the last request was sent; at first, when this node began to follow.
    pub(super) last_sent: Option<Instant>,
    /// Whether the leader needs no further UpdateRaftVoter. Only used at kraft.version 0, where no
    /// record shows that.
    pub(super) is_leader_updated: bool,
    /// When to send the next request, if one is needed.
    pub(super) due: Option<Instant>,
}

/// What a follower knows about its leader's process before the fetch timeout expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LeaderLiveness {
    /// Nothing suggests that the leader has stopped.
    #[default]
    Alive,
    /// The leader has closed or refused a connection.
    Disconnected {
        /// When this node starts a fast election.
        fast_election_at: Instant,
        /// How many fast elections against this leader have failed.
        failed_attempts: u32,
        /// This node's newest request at the time when the connection was lost.
        last_call: CallId,
        /// Whether the leader has also refused the connection for a later request.
        has_refused: bool,
    },
    /// The leader has sent EndQuorumEpoch.
    Resigned,
}

/// The former leader of the current epoch. It may have led in an earlier process.
#[derive(Clone, Debug)]
pub(super) struct Resigned {
    /// When this node enters the next epoch, if no other voter has started an election.
    pub(super) deadline: Instant,
    /// The preferred successors, most caught up first. If the list is empty, no voter waits before
    /// an election; a list with only this node makes all voters wait.
    pub(super) preferred: Vec<ReplicaKey>,
    /// The voters that have responded to EndQuorumEpoch.
    pub(super) notified: Vec<NodeId>,
    /// The voters to which EndQuorumEpoch could not be sent.
    pub(super) unreachable: Vec<NodeId>,
}

impl Candidate {
    pub(super) const fn new(votes: VoteTally, deadline: Instant) -> Self {
        Self {
            votes,
            requested_at: None,
            deadline,
        }
    }
}

impl Resigned {
    pub(super) fn new(deadline: Instant, preferred: Vec<ReplicaKey>) -> Self {
        Self {
            deadline,
            preferred,
            notified: Vec::new(),
            unreachable: Vec::new(),
        }
    }
}

impl Follower {
    pub(super) fn new(
        leader: NodeId,
        leader_endpoints: Vec<Endpoint>,
        voted: Option<ReplicaKey>,
        deadline: Instant,
    ) -> Self {
        Self {
            leader,
            leader_endpoints,
            voted,
            deadline,
            ..Self::default()
        }
    }

    /// Whether the leader has sent a valid response within the last `duration_ms`.
    pub(super) fn has_valid_response_within(&self, duration_ms: u64, now: Instant) -> bool {
        self.valid_response_at
            .is_some_and(|at| now.since(at) < duration_ms)
    }

    /// Whether the leader has resigned, refuses connections, or is late with a fetch response.
    pub(super) fn suspects_leader_failure(&self) -> bool {
        !self.leader_liveness.may_be_alive() || self.fetch_monitor.is_leader_silent()
    }

    /// The leader has responded, so the fetch timeout restarts, and now expires at `deadline`.
    pub(super) fn on_leader_response(&mut self, deadline: Instant) {
        self.has_fetched = true;

        // A resigned leader may have sent the response before it resigned.
        if self.leader_liveness != LeaderLiveness::Resigned {
            self.deadline = deadline;
        }
    }
}

impl LeaderLiveness {
    /// When this node starts a fast election; never while the connection to the leader works.
    pub(super) fn fast_election_at(self) -> Instant {
        match self {
            Self::Disconnected {
                fast_election_at, ..
            } => fast_election_at,
            Self::Alive | Self::Resigned => Instant::NEVER,
        }
    }

    /// Whether the leader may still lead. One lost connection does not prove the opposite.
    fn may_be_alive(self) -> bool {
        match self {
            Self::Alive => true,
            Self::Disconnected { has_refused, .. } => !has_refused,
            Self::Resigned => false,
        }
    }
}

impl Prospective {
    /// Whether a majority of pre-votes is enough to become a candidate. A fast election also waits
    /// for the leader's response, which would show that only a connection was lost.
    pub(super) fn may_become_candidate(&self) -> bool {
        let fast_election = self.fast_election.as_ref();
        fast_election.is_none_or(|fast| fast.is_leader_gone || fast.leader_deadline.is_none())
    }

    /// The leader has sent EndQuorumEpoch, so a fast election need not wait for its response. If
    /// this node returns to the follower role, its fetch timeout expires at `deadline`.
    pub(super) fn on_leader_resigned(&mut self, deadline: Instant) {
        if let Some(fast) = &mut self.fast_election {
            fast.is_leader_gone = true;
            fast.follower.deadline = deadline;
        }
    }

    /// The end of the backoff or of the wait for the leader, whichever comes first.
    fn next_timer(&self) -> Instant {
        let fast_election = self.fast_election.as_ref();
        let leader_deadline = fast_election.and_then(|fast| fast.leader_deadline);

        let timers = [self.backoff_until, leader_deadline];
        timers.into_iter().flatten().min().unwrap_or(Instant::NEVER)
    }

    pub(super) fn remove_expired_timers(&mut self, now: Instant) {
        let is_expired = |at: &mut Instant| *at <= now;
        self.backoff_until.take_if(is_expired);
        if let Some(fast) = &mut self.fast_election {
            fast.leader_deadline.take_if(is_expired);
        }
    }
}

impl Role {
    /// The name of the role in metrics and logs.
    pub(super) fn name(&self) -> RoleName {
        match self {
            Self::Unattached(Unattached { voted: None, .. }) => RoleName::Unattached,
            Self::Unattached(_) => RoleName::UnattachedVoted,
            Self::Prospective(Prospective { voted: None, .. }) => RoleName::Prospective,
            Self::Prospective(_) => RoleName::ProspectiveVoted,
            Self::Candidate(_) => RoleName::Candidate,
            Self::Follower(_) => RoleName::Follower,
            Self::Leader(_) => RoleName::Leader,
            Self::Resigned(_) => RoleName::Resigned,
        }
    }

    /// The leader of the epoch, if this node, whose id is `local_id`, knows it.
    pub(super) fn leader(&self, local_id: NodeId) -> Option<NodeId> {
        match self {
            Self::Unattached(unattached) => unattached.leader,
            Self::Prospective(prospective) => prospective.leader,
            Self::Candidate(_) => None,
            Self::Follower(follower) => Some(follower.leader),
            Self::Leader(_) | Self::Resigned(_) => Some(local_id),
        }
    }

    /// Whether this node is a follower whose leader has sent EndQuorumEpoch.
    pub(super) fn follows_resigned_leader(&self) -> bool {
        match self {
            Self::Follower(follower) => follower.leader_liveness == LeaderLiveness::Resigned,
            _ => false,
        }
    }

    /// The endpoints of the leader; empty if they are not known, or if this node leads.
    pub(super) fn leader_endpoints(&self) -> &[Endpoint] {
        match self {
            Self::Prospective(prospective) => &prospective.leader_endpoints,
            Self::Follower(follower) => &follower.leader_endpoints,
            _ => &[],
        }
    }

    /// The candidate that got this node's vote in this epoch. A leader does not keep its vote for
    /// itself: its role already forbids another vote.
    pub(super) fn voted(&self, local_key: ReplicaKey) -> Option<ReplicaKey> {
        match self {
            Self::Unattached(unattached) => unattached.voted,
            Self::Prospective(prospective) => prospective.voted,
            Self::Candidate(_) => Some(local_key),
            Self::Follower(follower) => follower.voted,
            Self::Leader(_) | Self::Resigned(_) => None,
        }
    }

    /// The tally of the votes or pre-votes that this node is requesting; `None` if it requests
    /// none.
    pub(super) fn votes_mut(&mut self) -> Option<&mut VoteTally> {
        match self {
            Self::Prospective(prospective) => Some(&mut prospective.votes),
            Self::Candidate(candidate) => Some(&mut candidate.votes),
            Self::Follower(follower) => follower.fetch_monitor.votes_mut(),
            _ => None,
        }
    }

    /// When the next timer of the role expires.
    pub(super) fn deadline(&self) -> Instant {
        match self {
            Self::Unattached(unattached) => unattached.deadline,
            Self::Prospective(prospective) => prospective.deadline.min(prospective.next_timer()),
            Self::Candidate(candidate) => candidate.deadline,
            Self::Follower(follower) => follower
                .deadline
                .min(follower.leader_liveness.fast_election_at())
                .min(follower.fetch_monitor.next_timer())
                .min(follower.voter_update.due.unwrap_or(Instant::NEVER)),
            Self::Leader(leader) => leader.deadline(),
            Self::Resigned(resigned) => resigned.deadline,
        }
    }

    /// When the election timeout expires, if this role has one. The short timeout of a fast
    /// election does not count.
    pub(super) fn election_deadline(&self) -> Option<Instant> {
        match self {
            Self::Unattached(unattached) => Some(unattached.deadline),
            Self::Prospective(prospective) if prospective.fast_election.is_some() => None,
            Self::Prospective(prospective) => Some(prospective.deadline),
            Self::Candidate(candidate) => Some(candidate.deadline),
            Self::Resigned(resigned) => Some(resigned.deadline),
            Self::Follower(_) | Self::Leader(_) => None,
        }
    }

    /// The election state has become durable. Postpones the timeout of the role by `allowance_ms`,
    /// the time that this write has cost, and that the writes of other nodes may cost.
    pub(super) fn on_election_state_durable(&mut self, allowance_ms: u64, now: Instant) {
        let deadline = match self {
            Self::Unattached(unattached) => &mut unattached.deadline,
            Self::Prospective(prospective) => &mut prospective.deadline,
            Self::Candidate(candidate) => {
                candidate.requested_at = Some(now);
                &mut candidate.deadline
            }
            Self::Follower(follower) => &mut follower.deadline,
            Self::Leader(leader) => return leader.expect_fetches_from(now.plus_ms(allowance_ms)),
            Self::Resigned(_) => return,
        };
        *deadline = deadline.plus_ms(allowance_ms);
    }

    /// The part of the role from which standard KRaft decides whether to grant a vote or a
    /// pre-vote.
    pub(super) fn vote_state(&self) -> VoteState {
        match self {
            Self::Unattached(Unattached { leader, voted, .. })
            | Self::Prospective(Prospective { leader, voted, .. }) => VoteState::NotFollowing {
                voted: *voted,
                leader: *leader,
            },
            Self::Candidate(_) | Self::Resigned(_) => VoteState::VotedForItself,
            Self::Follower(follower) => VoteState::Follower {
                has_live_leader: follower.has_fetched,
            },
            Self::Leader(_) => VoteState::Leader,
        }
    }
}
