//! Role changes: the only place that assigns a role (KIP-595, KIP-996).

use super::election::vote::Votes;
use super::leader::state::Leader;
use super::machine::Raft;
use super::messages::Endpoint;
use super::output::Output;
use super::roles::{
    Candidate, FastElection, Follower, LeaderState, Prospective, Resigned, Role, Unattached,
};
use super::step::Step;
use crate::types::{Epoch, Instant, NodeId, ReplicaKey};

/// A fast election fails after this time.
const FAST_ELECTION_MS: u64 = 200;

/// A leader that does not respond in this time does not delay a fast election any longer.
const LEADER_TIMEOUT_MS: u64 = 100;

pub(super) enum Transition {
    Unattached {
        epoch: Epoch,
        leader: Option<NodeId>,
    },
    /// Starts an election with pre-votes, after this time.
    Prospective {
        wait_ms: u64,
    },
    /// Starts an election because the connection to the leader is lost.
    FastElection,
    /// Ends a fast election.
    BackToFollower {
        leader_alive: bool,
    },
    Candidate,
    Follower {
        epoch: Epoch,
        leader: NodeId,
        endpoints: Vec<Endpoint>,
    },
    Leader(Votes),
    Resigned {
        preferred: Vec<ReplicaKey>,
    },
}

impl Raft {
    /// Starts an election with pre-votes now.
    pub(super) fn start_election(&mut self, step: &mut Step, why: &'static str) {
        self.transition(step, Transition::Prospective { wait_ms: 0 }, why);
    }

    pub(super) fn transition(&mut self, step: &mut Step, to: Transition, why: &'static str) {
        if matches!(to, Transition::Candidate)
            && (!self.epoch.has_next() || self.holds_back(step.now.instant))
        {
            return;
        }
        let (from, from_epoch) = (self.role.name(), self.epoch);
        let tried_fast = self.fast_election_tries() > 0;
        let (epoch, next) = self.next_role(step.now.instant, to);
        self.epoch = epoch;
        let previous = std::mem::replace(&mut self.role, next);
        self.calls.clear();
        step.quorum_changed = true;
        let was_prospective = matches!(previous, Role::Prospective(_));
        self.elections.is_repeated =
            self.repeats_search(was_prospective, from_epoch) || tried_fast && epoch == from_epoch;
        self.log_role((from.as_str(), from_epoch), why);
        if let Role::Leader(leader) = previous {
            self.leave_leadership(*leader, step);
        }
    }

    fn leave_leadership(&self, mut leader: Leader, step: &mut Step) {
        if leader.is_announced() {
            step.local.push(Output::LostLeadership {
                epoch: self.epoch,
                leader: match &self.role {
                    Role::Follower(role) => Some(role.leader),
                    _ => None,
                },
            });
        }
        leader.reject_waiting(|listener| self.hint(listener), &self.log, step);
    }

    /// This node, or others, may have become voters or stopped to be voters.
    pub(super) fn membership_changed(&mut self, step: &mut Step) {
        let own = self.config.node;
        let now = step.now.instant;
        step.quorum_changed = true;
        if let Role::Leader(leader) = &mut self.role {
            return leader.voters_changed(&self.voters, own, now);
        }
        if !self.is_eligible() {
            match &mut self.role {
                Role::Follower(role) => role.deadline = Instant::NEVER,
                Role::Unattached(role) => role.deadline = Instant::NEVER,
                Role::Prospective(_) | Role::Candidate(_) => {
                    let to = Transition::Unattached {
                        epoch: self.epoch,
                        leader: self.role.leader(own.id),
                    };
                    self.transition(step, to, "no longer a voter");
                }
                Role::Leader(_) | Role::Resigned(_) => {}
            }
            return;
        }
        let fetch_deadline = self.fetch_deadline(now);
        match &mut self.role {
            Role::Follower(role) if role.deadline == Instant::NEVER => {
                role.deadline = fetch_deadline;
            }
            Role::Unattached(role) if role.deadline == Instant::NEVER => {
                let deadline = self.election_deadline(now);
                if let Role::Unattached(role) = &mut self.role {
                    role.deadline = deadline;
                }
            }
            _ => {}
        }
    }

    fn fast_election_tries(&self) -> u32 {
        match &self.role {
            Role::Follower(role) => match role.leader_state {
                LeaderState::Disconnected { tries, .. } => tries,
                LeaderState::Alive | LeaderState::Resigned => 0,
            },
            Role::Prospective(role) => role.fast.as_ref().map_or(0, |fast| fast.tries),
            _ => 0,
        }
    }

    /// Whether this node searches again for a majority in an epoch in which it found none.
    fn repeats_search(&mut self, was_prospective: bool, from_epoch: Epoch) -> bool {
        let again = self.elections.without_majority == Some(self.epoch);
        match &self.role {
            Role::Prospective(_) => again,
            Role::Unattached(_) if was_prospective && self.epoch == from_epoch => {
                self.elections.without_majority = Some(self.epoch);
                again
            }
            _ => {
                self.elections.without_majority = None;
                false
            }
        }
    }

    fn log_role(&self, (from, from_epoch): (&str, Epoch), why: &str) {
        let name = self.role.name();
        let (node, to) = (self.config.node.id, name.as_str());
        let (epoch, leader) = (self.epoch, self.role.leader(node).map(|id| id.0));
        if self.elections.is_repeated && !matches!(self.role, Role::Leader(_)) {
            tracing::debug!(%node, from, to, %from_epoch, %epoch, leader, why, "Role changed");
        } else {
            tracing::info!(%node, from, to, %from_epoch, %epoch, leader, why, "Role changed");
        }
    }

    fn next_role(&mut self, now: Instant, to: Transition) -> (Epoch, Role) {
        let own = self.config.node;
        let role = match to {
            Transition::Unattached { epoch, leader } => {
                let deadline = self.unattached_deadline(now);
                let voted = self.vote_in(epoch);
                let role = Unattached {
                    leader,
                    voted,
                    deadline,
                };
                return (epoch, Role::Unattached(role));
            }
            Transition::Prospective { wait_ms } => {
                let mut role = self.prospective(now);
                role.start_at = (wait_ms > 0).then(|| now.plus_ms(wait_ms));
                role.deadline = role.deadline.plus_ms(wait_ms);
                Role::Prospective(role)
            }
            Transition::FastElection => Role::Prospective(self.fast_prospective(now)),
            Transition::BackToFollower { leader_alive } => {
                let mut role = self.follower_before_election(now);
                if leader_alive {
                    role.leader_state = LeaderState::Alive;
                }
                Role::Follower(role)
            }
            Transition::Candidate => {
                let mut votes = Votes::of(own.id);
                votes.is_unproven = self.recovery.is_unproven();
                // If the votes are split, the next election does not wait for the lost leader.
                let lost = self.role.leader(own.id).filter(|id| *id != own.id);
                votes.unreachable.extend(lost);
                let deadline = self.begin_voting(now);
                return (
                    self.epoch.next(),
                    Role::Candidate(Candidate::new(votes, deadline)),
                );
            }
            Transition::Follower {
                epoch,
                leader,
                endpoints,
            } => {
                self.elections.lost = 0;
                let (voted, deadline) = (self.vote_in(epoch), self.fetch_deadline(now));
                let role = Follower::new(leader, endpoints, voted, deadline);
                return (epoch, Role::Follower(role));
            }
            Transition::Leader(votes) => {
                self.elections.lost = 0;
                Role::Leader(Box::new(Leader::new(
                    votes,
                    &self.config,
                    &self.voters,
                    now,
                )))
            }
            Transition::Resigned { preferred } => {
                let deadline = self.election_deadline(now);
                let deadline = self.resigned_deadline(deadline, now);
                Role::Resigned(Resigned::new(deadline, preferred))
            }
        };
        (self.epoch, role)
    }

    fn prospective(&mut self, now: Instant) -> Prospective {
        let own = self.config.node;
        Prospective {
            leader: self.role.leader(own.id),
            endpoints: self.role.leader_endpoints().to_vec(),
            voted: self.role.voted(own),
            votes: Votes::of(own.id),
            start_at: None,
            tries: 0,
            leader_resigned: self.role.follows_resigned_leader(),
            deadline: self.election_deadline(now),
            fast: None,
        }
    }

    fn fast_prospective(&mut self, now: Instant) -> Prospective {
        let tries = self.fast_election_tries();
        let mut role = self.prospective(now);
        if let Role::Follower(follower) = &self.role {
            role.deadline = now.plus_ms(FAST_ELECTION_MS);
            role.fast = Some(Box::new(FastElection {
                follower: follower.clone(),
                tries,
                leader_gone: false,
                leader_deadline: Some(now.plus_ms(LEADER_TIMEOUT_MS)),
            }));
        }
        role
    }

    /// When a resigned leader looks for the next one. A node that is no longer a voter waits until
    /// there probably is one, because no voter notifies it. The last epoch has no successor.
    pub(super) fn resigned_deadline(&self, election: Instant, now: Instant) -> Instant {
        match election {
            _ if !self.epoch.has_next() => Instant::NEVER,
            Instant::NEVER if !self.is_stopping() => {
                now.plus_ms(2 * self.config.election_timeout_ms)
            }
            deadline => deadline,
        }
    }

    /// A running election timeout continues. One that expired in a lost election restarts;
    /// otherwise the next election would begin at once.
    fn unattached_deadline(&mut self, now: Instant) -> Instant {
        match (self.role.election_deadline(), &self.role) {
            _ if !self.is_eligible() => Instant::NEVER,
            (Some(deadline), Role::Resigned(_)) => deadline,
            (Some(deadline), _) if deadline > now => deadline,
            _ => self.election_deadline(now),
        }
    }

    /// The vote in `epoch`, if that is the current one.
    fn vote_in(&self, epoch: Epoch) -> Option<ReplicaKey> {
        let voted = self.role.voted(self.config.node);
        voted.filter(|_| epoch == self.epoch)
    }
}
