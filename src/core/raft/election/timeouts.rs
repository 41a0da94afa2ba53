//! Who may start an election, and the timeouts that start and end one (KIP-595, KIP-996).

use crate::raft::machine::Raft;
use crate::raft::roles::Role;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::Instant;

impl Raft {
    /// Whether this node may start an election and become the leader. KRaft allows that to the
    /// voters. kraftd also allows it to a voter whose removal may be uncommitted, and the
    /// extensions can forbid it.
    pub(in crate::raft) fn is_eligible(&self) -> bool {
        let state = self.state();
        (state.is_voter() || self.was_voter_before_uncommitted_change())
            && !self.is_stopping()
            && self.epoch.has_next()
            && self.extensions.may_lead(state)
    }

    /// Whether the newest voter set may be uncommitted, and this node was a voter before it.
    ///
    /// If that change has removed this node, it may be the only node with that record. If it did
    /// not start elections, no node could win one: the others need its vote, and their logs are
    /// shorter. A quorum of Java controllers is stuck in that case.
    fn was_voter_before_uncommitted_change(&self) -> bool {
        let Some(changed_at) = self.voters.changed_at() else {
            return false;
        };

        let may_be_uncommitted = Some(changed_at) >= self.log.highest_known_commit();
        let was_voter = self.voters.find_at(changed_at, self.config.node).is_some();
        may_be_uncommitted && was_voter
    }

    /// Acts on the timers that have expired.
    pub(in crate::raft) fn handle_timers(&mut self, step: &mut Step) {
        let now = step.now.instant;
        self.expire_calls(step);
        self.extensions.on_timer(now);
        self.fetching.remove_expired_timers(now);
        if let Role::Prospective(prospective) = &mut self.role {
            prospective.remove_expired_timers(now);
        }

        match &self.role {
            // The election timeout.
            Role::Unattached(unattached) if unattached.deadline <= now => {
                self.start_election(step, "found no leader in time");
            }
            Role::Prospective(prospective) if prospective.deadline <= now => {
                self.give_up_pre_vote(step);
            }
            Role::Candidate(candidate) if candidate.deadline <= now => {
                self.on_candidate_timeout(step);
            }
            Role::Resigned(resigned) if resigned.deadline <= now => {
                let to = Transition::Unattached {
                    epoch: self.epoch.next(),
                    leader: None,
                };
                self.transition(step, to, "no voter replaced the resigned leader");
            }

            // The fetch timeout. A follower that waits for its own disk has sent no fetch, so the
            // timeout says nothing about the leader.
            Role::Follower(follower) if follower.deadline <= now => {
                if self.is_follower_writing(now) {
                    self.restart_fetch_timeout(now);
                } else {
                    self.start_election(step, "the leader does not respond");
                }
            }
            Role::Follower(_) => self.handle_failover_timers(step),

            Role::Leader(_) => self.with_leader(step, |leader, step| leader.handle_timers(step)),
            _ => {}
        }
    }

    /// A candidate whose election has timed out becomes prospective again (KIP-996). kraftd departs
    /// from that while no voter has rejected the candidate: it then stays a candidate for up to 15
    /// election timeouts, because the voters may have slow disks (`extensions/pacing.rs`).
    fn on_candidate_timeout(&mut self, step: &mut Step) {
        let now = step.now.instant;
        if self.extensions.extends_candidacy(self.state(), now)
            && let Role::Candidate(candidate) = &mut self.role
        {
            candidate.deadline = now.plus_ms(self.config.election_timeout_ms);
        } else {
            self.start_election(step, "no majority voted in time");
        }
    }

    /// A random time between one and two election timeouts from `now`, so that the voters rarely
    /// start their elections together (KIP-595). Never for a node that may not lead.
    pub(in crate::raft) fn draw_election_deadline(&mut self, now: Instant) -> Instant {
        let jitter_ms = self.rng.below(self.config.election_timeout_ms);
        self.never_unless_eligible(now.plus_ms(self.config.election_timeout_ms + jitter_ms))
    }

    /// The end of the election in which this node is voting, for itself or for another candidate.
    pub(in crate::raft) fn draw_deadline_after_vote(&mut self, now: Instant) -> Instant {
        let extra_ms = self
            .extensions
            .draw_extra_timeout_ms(&self.config, &mut self.rng, now);
        self.draw_election_deadline(now).plus_ms(extra_ms)
    }

    /// The election timeout of a node that becomes unattached.
    pub(in crate::raft) fn draw_unattached_deadline(&mut self, now: Instant) -> Instant {
        if !self.is_eligible() {
            return Instant::NEVER;
        }

        match (self.role.election_deadline(), &self.role) {
            // A resigned leader has already waited for a successor.
            (Some(deadline), Role::Resigned(_)) => deadline,
            // A running timeout continues, even in a higher epoch. Otherwise a series of candidates
            // that cannot win could keep this node from ever starting an election.
            (Some(deadline), _) if deadline > now => deadline,
            // After an expired timeout, the next election must not begin at once.
            _ => self.draw_election_deadline(now),
        }
    }

    /// When a fetch timeout that starts `now` expires. Never for a node that may not lead.
    pub(in crate::raft) fn fetch_deadline(&self, now: Instant) -> Instant {
        self.never_unless_eligible(now.plus_ms(self.config.fetch_timeout_ms))
    }

    /// When a resigned leader enters the next epoch, if no other voter has started an election.
    pub(in crate::raft) fn resigned_deadline(
        &self,
        election_deadline: Instant,
        now: Instant,
    ) -> Instant {
        if !self.epoch.has_next() {
            return Instant::NEVER;
        }

        // A node that is no longer a voter has no election timeout, and the next leader does not
        // notify it. So it waits until there probably is a leader, and then looks for it.
        if election_deadline == Instant::NEVER && !self.is_stopping() {
            return now.plus_ms(2 * self.config.election_timeout_ms);
        }
        election_deadline
    }

    fn never_unless_eligible(&self, deadline: Instant) -> Instant {
        if self.is_eligible() {
            deadline
        } else {
            Instant::NEVER
        }
    }
}
