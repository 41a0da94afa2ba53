//! Role changes: after startup, only this file assigns a role or an epoch (KIP-595, KIP-996).

use super::election::vote::VoteTally;
use super::leader::state::Leader;
use super::machine::Raft;
use super::messages::Endpoint;
use super::output::Output;
use super::roles::{Candidate, Follower, Prospective, Resigned, Role, Unattached};
use super::step::Step;
use crate::types::{Epoch, Instant, NodeId, ReplicaKey};

/// The role that this node changes to. The epoch stays the same unless the variant says otherwise.
pub(super) enum Transition {
    Unattached {
        epoch: Epoch,
        leader: Option<NodeId>,
    },
    /// Requests pre-votes after a backoff of `backoff_ms`.
    Prospective { backoff_ms: u64 },
    /// Enters the next epoch, votes for itself, and requests votes.
    Candidate,
    Follower {
        epoch: Epoch,
        leader: NodeId,
        endpoints: Vec<Endpoint>,
    },
    /// Becomes the leader, elected by these votes.
    Leader(VoteTally),
    /// Ends the leadership, and names these successors in EndQuorumEpoch.
    Resigned { preferred: Vec<ReplicaKey> },
    /// Becomes prospective before the fetch timeout, because the connection to the leader is lost.
    FastElection,
    /// Ends a fast election, and follows the same leader again.
    BackToFollower { is_leader_alive: bool },
}

impl Raft {
    /// Starts an election: this node becomes prospective, and requests pre-votes at once (KIP-996).
    pub(super) fn start_election(&mut self, step: &mut Step, why: &'static str) {
        self.transition(step, Transition::Prospective { backoff_ms: 0 }, why);
    }

    /// Changes the role, and logs the reason `why`. The end of the step stores the new election
    /// state.
    pub(super) fn transition(&mut self, step: &mut Step, to: Transition, why: &'static str) {
        let now = step.now.instant;

        // A candidacy needs a further epoch, and a voter that avoids leading lets the others go
        // first.
        if matches!(to, Transition::Candidate) {
            let (extensions, state, _) = self.lend_extensions();
            if !state.epoch.has_next() || extensions.decide_to_delay_candidacy(state, now) {
                return;
            }
        }

        let old_epoch = self.epoch;
        let had_failed_fast_election = self.failed_fast_elections() > 0;
        let (epoch, role) = self.build_role(to, now);
        self.epoch = epoch;
        let old_role = std::mem::replace(&mut self.role, role);
        step.quorum_changed = true;

        // A response to a request of the old role must not count for the new one.
        self.calls.clear();

        let repeats_pre_vote = self.track_failed_pre_vote(&old_role, old_epoch);
        let repeats_fast_election = had_failed_fast_election && epoch == old_epoch;
        self.failed_elections.is_repeated = repeats_pre_vote || repeats_fast_election;
        self.log_role_change(&old_role, old_epoch, why);

        if let Role::Leader(leader) = old_role {
            self.end_leadership(*leader, step);
        }
    }

    /// Notifies the state machine, and rejects the requests that wait for the former leader.
    fn end_leadership(&mut self, mut leader: Leader, step: &mut Step) {
        // The state machine learns of a leadership with its first commit.
        if leader.has_committed_in_epoch() {
            let successor = match &self.role {
                Role::Follower(follower) => Some(follower.leader),
                _ => None,
            };
            step.local.push(Output::LostLeadership {
                epoch: self.epoch,
                leader: successor,
            });
        } else {
            self.voters.on_leadership_without_commit(&self.config);
        }

        let hint = |listener: &str| self.state().leader_hint(listener);
        leader.reject_waiting_requests(hint, &self.log, step);
    }

    /// Adapts the role after the voter set has changed, or an extension has changed whether this
    /// node may lead. Only a node that may lead has an election timeout or a fetch timeout.
    pub(super) fn on_eligibility_or_voters_changed(&mut self, step: &mut Step) {
        let now = step.now.instant;
        step.quorum_changed = true;

        // A leader that has removed itself continues until that change is committed (KIP-853).
        if let Role::Leader(leader) = &mut self.role {
            leader.on_voters_changed(&self.voters, self.config.node, now);
        } else if self.is_eligible() {
            self.start_timeout_if_missing(now);
        } else {
            self.stop_seeking_leadership(step);
        }
    }

    /// Gives a node that has just become eligible its election timeout or fetch timeout.
    fn start_timeout_if_missing(&mut self, now: Instant) {
        match &self.role {
            Role::Follower(follower) if follower.deadline == Instant::NEVER => {
                self.restart_fetch_timeout(now);
            }
            Role::Unattached(unattached) if unattached.deadline == Instant::NEVER => {
                let deadline = self.draw_election_deadline(now);
                if let Role::Unattached(unattached) = &mut self.role {
                    unattached.deadline = deadline;
                }
            }
            _ => {}
        }
    }

    /// Ends the election, and stops the timeouts, of a node that may no longer lead.
    fn stop_seeking_leadership(&mut self, step: &mut Step) {
        match &mut self.role {
            Role::Follower(follower) => follower.deadline = Instant::NEVER,
            Role::Unattached(unattached) => unattached.deadline = Instant::NEVER,
            Role::Prospective(_) | Role::Candidate(_) => {
                let to = Transition::Unattached {
                    epoch: self.epoch,
                    leader: self.leader(),
                };
                self.transition(step, to, "no longer a voter");
            }
            Role::Leader(_) | Role::Resigned(_) => {}
        }
    }

    /// Remembers the epoch in which a pre-vote found no majority. Returns whether the role change
    /// from `old_role` belongs to a further attempt in that epoch.
    fn track_failed_pre_vote(&mut self, old_role: &Role, old_epoch: Epoch) -> bool {
        let failed_epoch = &mut self.failed_elections.epoch_without_majority;
        let has_failed_before = *failed_epoch == Some(self.epoch);

        match (old_role, &self.role) {
            (_, Role::Prospective(_)) => has_failed_before,
            (Role::Prospective(_), Role::Unattached(_)) if self.epoch == old_epoch => {
                *failed_epoch = Some(self.epoch);
                has_failed_before
            }
            _ => {
                *failed_epoch = None;
                false
            }
        }
    }

    /// A node without a majority changes its role every few seconds, so it logs repeated attempts
    /// only at DEBUG.
    fn log_role_change(&self, old_role: &Role, from_epoch: Epoch, why: &str) {
        let old_name = old_role.name();
        let new_name = self.role.name();

        // The names of these variables are the fields of the log line.
        let node = self.config.node.id;
        let from = old_name.as_str();
        let to = new_name.as_str();
        let epoch = self.epoch;
        let leader = self.leader().map(|leader| leader.0);

        if self.failed_elections.is_repeated && !self.is_leader() {
            tracing::debug!(%node, from, to, %from_epoch, %epoch, leader, why, "Role changed");
        } else {
            tracing::info!(%node, from, to, %from_epoch, %epoch, leader, why, "Role changed");
        }
    }

    /// Builds the epoch and the role that follow the current ones, and draws the role's timeout.
    fn build_role(&mut self, to: Transition, now: Instant) -> (Epoch, Role) {
        match to {
            Transition::Unattached { epoch, leader } => {
                let unattached = Unattached {
                    leader,
                    voted: self.vote_in(epoch),
                    deadline: self.draw_unattached_deadline(now),
                };
                (epoch, Role::Unattached(unattached))
            }

            Transition::Prospective { backoff_ms } => {
                let mut prospective = self.build_prospective(now);
                if backoff_ms > 0 {
                    prospective.backoff_until = Some(now.plus_ms(backoff_ms));
                    prospective.deadline = prospective.deadline.plus_ms(backoff_ms);
                }
                (self.epoch, Role::Prospective(prospective))
            }
            Transition::Candidate => {
                let candidate = self.build_candidate(now);
                (self.epoch.next(), Role::Candidate(candidate))
            }

            Transition::Follower {
                epoch,
                leader,
                endpoints,
            } => {
                self.failed_elections.lost_in_a_row = 0;
                let deadline = self.fetch_deadline(now);
                let follower = Follower::new(leader, endpoints, self.vote_in(epoch), deadline);
                (epoch, Role::Follower(follower))
            }

            Transition::Leader(votes) => {
                self.failed_elections.lost_in_a_row = 0;
                let leader = Leader::new(votes, &self.config, &self.voters, now);
                (self.epoch, Role::Leader(Box::new(leader)))
            }
            Transition::Resigned { preferred } => {
                let election_deadline = self.draw_election_deadline(now);
                let deadline = self.resigned_deadline(election_deadline, now);
                (
                    self.epoch,
                    Role::Resigned(Resigned::new(deadline, preferred)),
                )
            }

            Transition::FastElection => {
                let prospective = self.build_fast_prospective(now);
                (self.epoch, Role::Prospective(prospective))
            }
            Transition::BackToFollower { is_leader_alive } => {
                let follower = self.follower_after_fast_election(is_leader_alive, now);
                (self.epoch, Role::Follower(follower))
            }
        }
    }

    /// A prospective voter stays in its epoch, so it keeps that epoch's vote and leader (KIP-996).
    pub(super) fn build_prospective(&mut self, now: Instant) -> Prospective {
        Prospective {
            leader: self.leader(),
            leader_endpoints: self.role.leader_endpoints().to_vec(),
            voted: self.voted(),
            votes: VoteTally::with_local_vote(self.config.node.id),
            backoff_until: None,
            failed_rounds: 0,
            has_leader_resigned: self.role.follows_resigned_leader(),
            deadline: self.draw_election_deadline(now),
            fast_election: None,
        }
    }

    fn build_candidate(&mut self, now: Instant) -> Candidate {
        let local_id = self.config.node.id;
        let mut votes = VoteTally::with_local_vote(local_id);
        votes.has_unproven_vote = self.extensions.is_vote_unproven();

        // The previous leader has probably failed. If the other votes are split, this node starts
        // its next election without waiting for that leader's vote.
        let previous_leader = self.leader().filter(|leader| *leader != local_id);
        votes.unreachable.extend(previous_leader);

        Candidate::new(votes, self.draw_deadline_after_vote(now))
    }

    /// This node's vote in `epoch`. A node keeps its vote through all role changes within an epoch,
    /// and enters a later epoch without one.
    fn vote_in(&self, epoch: Epoch) -> Option<ReplicaKey> {
        if epoch == self.epoch {
            self.voted()
        } else {
            None
        }
    }
}
