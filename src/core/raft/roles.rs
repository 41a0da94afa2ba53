//! The roles of a node, each with its data (KIP-595, KIP-853, KIP-996).

use super::election::vote::{VoteState, Votes};
use super::election::watch::Watch;
use super::leader::state::Leader;
use super::messages::Endpoint;
use super::role_name::RoleName;
use crate::types::{CallId, Instant, NodeId, ReplicaKey};

/// The role in the current epoch.
#[derive(Clone, Debug)]
pub(super) enum Role {
    /// Knows no leader that it can reach.
    Unattached(Unattached),
    /// Requests pre-votes, which have no consequences for the voters.
    Prospective(Prospective),
    /// Voted for itself and requests votes.
    Candidate(Candidate),
    Follower(Follower),
    Leader(Box<Leader>),
    /// Was the leader of this epoch, perhaps in an earlier process.
    Resigned(Resigned),
}

#[derive(Clone, Debug)]
pub(super) struct Unattached {
    pub(super) leader: Option<NodeId>,
    pub(super) voted: Option<ReplicaKey>,
    /// Election timeout; never for an observer.
    pub(super) deadline: Instant,
}

#[derive(Clone, Debug)]
pub(super) struct Prospective {
    /// The leader of the epoch: this node follows it again if the election fails.
    pub(super) leader: Option<NodeId>,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) voted: Option<ReplicaKey>,
    pub(super) votes: Votes,
    /// When to request pre-votes; `None` for now.
    pub(super) start_at: Option<Instant>,
    /// Rounds of pre-votes that failed.
    pub(super) tries: u32,
    /// The leader sent EndQuorumEpoch.
    pub(super) leader_resigned: bool,
    pub(super) deadline: Instant,
    /// Set if the election began before the fetch timeout.
    pub(super) fast: Option<Box<FastElection>>,
}

/// An election because the leader closed or refused a connection.
#[derive(Clone, Debug)]
pub(super) struct FastElection {
    /// The role to return to if the leader is alive or the election fails.
    pub(super) follower: Follower,
    /// Fast elections that failed before.
    pub(super) tries: u32,
    /// The leader refuses connections, or no longer leads.
    pub(super) leader_gone: bool,
    /// When a leader that does not respond counts as failed; `None` afterwards.
    pub(super) leader_deadline: Option<Instant>,
}

#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// This node's own vote counts once it is durable.
    pub(super) votes: Votes,
    /// When the requests for votes left.
    pub(super) requested_at: Option<Instant>,
    pub(super) deadline: Instant,
}

#[derive(Clone, Debug)]
pub(super) struct Follower {
    pub(super) leader: NodeId,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) voted: Option<ReplicaKey>,
    /// Fetch timeout.
    pub(super) deadline: Instant,
    /// The leader has responded to a fetch in this epoch.
    pub(super) has_fetched: bool,
    /// When a part of an incomplete response of the leader arrived last.
    pub(super) received_at: Option<Instant>,
    pub(super) update: VoterUpdate,
    pub(super) leader_state: LeaderState,
    pub(super) watch: Watch,
}

/// When to send UpdateRaftVoter, or to add this node as a voter.
#[derive(Clone, Debug, Default)]
pub(super) struct VoterUpdate {
    /// Time of the last request; at first, when this node began to follow.
    pub(super) last_sent: Option<Instant>,
    /// The leader has this node's endpoints. Only used at kraft.version 0.
    pub(super) is_known: bool,
    /// When to send the next request, if one is needed.
    pub(super) due: Option<Instant>,
}

/// What a follower knows of its leader before the fetch timeout expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LeaderState {
    #[default]
    Alive,
    /// The leader closed or refused a connection.
    Disconnected {
        /// When this node starts a fast election.
        elect_at: Instant,
        /// Fast elections that failed.
        tries: u32,
        /// The newest request when the connection was lost.
        last: CallId,
        /// The leader refused a newer request.
        refused: bool,
    },
    /// The leader sent EndQuorumEpoch.
    Resigned,
}

#[derive(Clone, Debug)]
pub(super) struct Resigned {
    pub(super) deadline: Instant,
    /// The successors, most caught up first. If it is empty, no voter waits before an election; a
    /// list with only this node makes all voters wait.
    pub(super) preferred: Vec<ReplicaKey>,
    /// Voters that got EndQuorumEpoch.
    pub(super) notified: Vec<NodeId>,
    /// Voters that cannot be notified.
    pub(super) unreachable: Vec<NodeId>,
}

impl Candidate {
    pub(super) const fn new(votes: Votes, deadline: Instant) -> Self {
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
        endpoints: Vec<Endpoint>,
        voted: Option<ReplicaKey>,
        deadline: Instant,
    ) -> Self {
        Self {
            leader,
            endpoints,
            voted,
            deadline,
            has_fetched: false,
            received_at: None,
            update: VoterUpdate::default(),
            leader_state: LeaderState::default(),
            watch: Watch::default(),
        }
    }

    /// The leader responded. A resigned leader may have sent the response before it resigned.
    pub(super) fn leader_responded(&mut self, deadline: Instant) {
        self.has_fetched = true;
        if self.leader_state != LeaderState::Resigned {
            self.deadline = deadline;
        }
    }
}

impl LeaderState {
    /// When this node starts a fast election.
    pub(super) fn elect_at(self) -> Instant {
        match self {
            Self::Disconnected { elect_at, .. } => elect_at,
            Self::Alive | Self::Resigned => Instant::NEVER,
        }
    }

    pub(super) fn may_be_alive(self) -> bool {
        matches!(
            self,
            Self::Alive | Self::Disconnected { refused: false, .. }
        )
    }
}

impl Prospective {
    /// Whether this node becomes a candidate as soon as a majority granted the pre-vote.
    pub(super) fn may_become_candidate(&self) -> bool {
        self.fast
            .as_ref()
            .is_none_or(|fast| fast.leader_gone || fast.leader_deadline.is_none())
    }

    /// The leader sent EndQuorumEpoch. If this election fails, the next one starts at `deadline`.
    pub(super) fn leader_resigned(&mut self, deadline: Instant) {
        if let Some(fast) = &mut self.fast {
            fast.leader_gone = true;
            fast.follower.deadline = deadline;
        }
    }

    fn next_timer(&self) -> Instant {
        let leader_deadline = self.fast.as_ref().and_then(|fast| fast.leader_deadline);
        let first = [self.start_at, leader_deadline].into_iter().flatten().min();
        first.unwrap_or(Instant::NEVER)
    }

    pub(super) fn remove_expired_timers(&mut self, now: Instant) {
        let is_expired = |at: &mut Instant| *at <= now;
        self.start_at.take_if(is_expired);
        if let Some(fast) = &mut self.fast {
            fast.leader_deadline.take_if(is_expired);
        }
    }
}

impl Role {
    /// The name in metrics and logs.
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

    /// The leader of the epoch, if this node, `own`, knows it.
    pub(super) fn leader(&self, own: NodeId) -> Option<NodeId> {
        match self {
            Self::Unattached(role) => role.leader,
            Self::Prospective(role) => role.leader,
            Self::Candidate(_) => None,
            Self::Follower(role) => Some(role.leader),
            Self::Leader(_) | Self::Resigned(_) => Some(own),
        }
    }

    pub(super) fn follows_resigned_leader(&self) -> bool {
        matches!(self, Self::Follower(role) if role.leader_state == LeaderState::Resigned)
    }

    /// The endpoints of another node that leads; empty if not known.
    pub(super) fn leader_endpoints(&self) -> &[Endpoint] {
        match self {
            Self::Prospective(role) => &role.endpoints,
            Self::Follower(role) => &role.endpoints,
            _ => &[],
        }
    }

    /// The vote in this epoch. A leader's own vote is not kept.
    pub(super) fn voted(&self, own: ReplicaKey) -> Option<ReplicaKey> {
        match self {
            Self::Unattached(role) => role.voted,
            Self::Prospective(role) => role.voted,
            Self::Candidate(_) => Some(own),
            Self::Follower(role) => role.voted,
            Self::Leader(_) | Self::Resigned(_) => None,
        }
    }

    /// The results of the vote requests of this role.
    pub(super) fn votes_mut(&mut self) -> Option<&mut Votes> {
        match self {
            Self::Prospective(role) => Some(&mut role.votes),
            Self::Candidate(role) => Some(&mut role.votes),
            Self::Follower(role) => role.watch.votes_mut(),
            _ => None,
        }
    }

    /// The next timer of the role.
    pub(super) fn deadline(&self) -> Instant {
        match self {
            Self::Unattached(role) => role.deadline,
            Self::Prospective(role) => role.deadline.min(role.next_timer()),
            Self::Candidate(role) => role.deadline,
            Self::Follower(role) => role
                .deadline
                .min(role.leader_state.elect_at())
                .min(role.watch.next_timer())
                .min(role.update.due.unwrap_or(Instant::NEVER)),
            Self::Leader(role) => role.deadline(),
            Self::Resigned(role) => role.deadline,
        }
    }

    /// The election timeout, if this role has one. A higher epoch does not restart it; otherwise a
    /// series of candidates that cannot win could keep this node from ever starting an election.
    pub(super) fn election_deadline(&self) -> Option<Instant> {
        match self {
            Self::Unattached(role) => Some(role.deadline),
            Self::Prospective(role) => Some(role.deadline).filter(|_| role.fast.is_none()),
            Self::Candidate(role) => Some(role.deadline),
            Self::Resigned(role) => Some(role.deadline),
            Self::Follower(_) | Self::Leader(_) => None,
        }
    }

    pub(super) fn vote_state(&self) -> VoteState {
        match self {
            Self::Unattached(Unattached { leader, voted, .. })
            | Self::Prospective(Prospective { leader, voted, .. }) => VoteState::Available {
                voted: *voted,
                leader: *leader,
            },
            Self::Candidate(_) | Self::Resigned(_) => VoteState::Used,
            Self::Follower(role) => VoteState::Follower {
                has_leader: role.has_fetched
                    && role.leader_state.may_be_alive()
                    && !role.watch.is_leader_silent(),
            },
            Self::Leader(_) => VoteState::Leader,
        }
    }
}
