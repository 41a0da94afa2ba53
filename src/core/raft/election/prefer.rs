//! A voter that prefers to lead (`kraftd.leadership=prefer`).
//!
//! It replaces a working leader by a standard election, so safety does not depend on this file. But
//! under writes, the other voters get new records while a candidate stores its vote. They reject it
//! then, and the quorum has no leader for an election timeout. So an attempt has stages:
//!
//! 1. A *poll*, a vote request without a candidate and a log, shows which followers respond
//!    quickly. In the current epoch it changes nothing.
//! 2. A leader that accepts no connections is useless. So the present leader must have connected in
//!    this epoch. It does so when it misses the fetches of this voter.
//! 3. A poll with the next epoch detaches the followers from the leader: their logs stop growing.
//! 4. One more fetch gets all that they have. Then the voter stands.
//!
//! A leader with the setting says so in its responses, and stays. Each attempt that leads to no
//! lasting leadership doubles the pause before the next one.

use super::preference::{Attempt, Stage};
use crate::raft::calls::{Call, CallKind};
use crate::raft::machine::Raft;
use crate::raft::messages::{
    FetchResponse, LocalStatus, RaftError, Request, VoteRequest, VoteResponse,
};
use crate::raft::output::PeerName;
use crate::raft::roles::{LeaderState, Role, Unattached};
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{Epoch, Instant, NodeId, Offset, majority};

/// A leadership of so many fetch timeouts counts as lasting.
const LASTING_TIMEOUTS: u64 = 15;

/// The pause between attempts grows to `2^n` fetch timeouts.
const DOUBLINGS_MAX: u32 = 8;

/// The pause after a start grows to `2^n` lasting leaderships.
const RESTART_DOUBLINGS_MAX: usize = 2;

impl Raft {
    /// See [`crate::raft::Input::PreferLeading`].
    pub const fn prefers_leading(&self) -> bool {
        self.preference.is_on
    }

    /// See [`crate::raft::Input::CaughtUp`].
    pub const fn has_caught_up(&self) -> bool {
        self.preference.is_ready
    }

    /// A process that crashes whenever it leads must not take over after each restart. The log
    /// shows its short leaderships, so the pause outlasts any number of restarts.
    pub(in crate::raft) fn pause_after_crash(&mut self, now: Instant) {
        let terms = std::mem::take(&mut self.preference.past_terms_ms);
        let is_short = |ms: &&u64| **ms < self.lasting_ms();
        let crashes = terms.iter().rev().take_while(is_short).count();
        let crashes = crashes.max(matches!(self.role, Role::Resigned(_)).into());
        if let Some(doublings) = crashes.checked_sub(1) {
            let pause_ms = self.lasting_ms() << doublings.min(RESTART_DOUBLINGS_MAX);
            self.preference.not_before = now.plus_ms(pause_ms);
        }
    }

    const fn lasting_ms(&self) -> u64 {
        LASTING_TIMEOUTS * self.config.fetch_timeout_ms
    }

    /// A write or a round trip that takes longer is a sign of sickness.
    const fn quick_ms(&self) -> u64 {
        self.config.election_timeout_ms / 4
    }

    fn is_fit(&self, response: &FetchResponse) -> bool {
        self.preference.is_ready
            && self.is_eligible()
            && !self.recovery.is_active()
            && !self.has_uncommitted_voter_change()
            && self.log.writes().last_ms() <= self.quick_ms()
            && !response.leader.wants_to_stay
            && response.diverging.or(response.snapshot).is_none()
            && (0..=self.log.end().0).contains(&response.high_watermark)
            && matches!(&self.role, Role::Follower(it) if it.leader_state == LeaderState::Alive)
    }

    /// This follower has accepted a response of its leader, and has no open fetch.
    pub(in crate::raft) fn continue_takeover(&mut self, response: &FetchResponse, step: &mut Step) {
        let (now, epoch) = (step.now.instant, self.epoch);
        let is_fit = self.preference.is_on && self.is_fit(response);
        let since = self.preference.fit_since.filter(|it| it.0 == epoch);
        let since = since.map_or(now, |it| it.1);
        self.preference.fit_since = is_fit.then_some((epoch, since));
        let Some(attempt) = &self.preference.attempt else {
            let is_steady = is_fit && now.since(since) >= self.config.election_timeout_ms;
            if is_steady && now >= self.preference.not_before {
                self.begin_stage(Stage::Polling, step);
            }
            return;
        };
        // Of two voters, only the leader can give the second vote.
        let voters = self.voters.nodes().len();
        let has_support = attempt.supporters.len() + 1 >= majority(voters) || voters == 2;
        let is_reachable = self.announced_in == Some(epoch);
        match attempt.stage {
            Stage::Polling | Stage::Hiding if !is_fit => self.end_attempt(now),
            Stage::Polling if has_support && is_reachable => {
                self.begin_stage(Stage::Detaching, step);
            }
            Stage::Polling if has_support => self.begin_stage(Stage::Hiding, step),
            Stage::Hiding if is_reachable => self.begin_stage(Stage::Polling, step),
            Stage::Detaching if has_support => self.begin_stage(Stage::LastFetch, step),
            Stage::LastFetch => self.take_over(step),
            Stage::Polling | Stage::Hiding | Stage::Detaching => {}
        }
    }

    fn begin_stage(&mut self, stage: Stage, step: &mut Step) {
        let ms = match stage {
            Stage::Polling => self.quick_ms(),
            // Kafka's leader looks for missing voters twice in a fetch timeout.
            Stage::Hiding => self.config.fetch_timeout_ms * 5 / 4,
            Stage::Detaching => 3 * self.quick_ms(),
            Stage::LastFetch => self.quick_ms(),
        };
        let before = self.preference.attempt.replace(Attempt {
            epoch: self.epoch,
            stage,
            deadline: step.now.instant.plus_ms(ms),
            supporters: Vec::new(),
        });
        match (stage, before) {
            (Stage::Polling, _) => self.poll(self.epoch, &self.voters.ids(), step),
            (Stage::Detaching, Some(it)) => self.poll(self.epoch.next(), &it.supporters, step),
            _ => {}
        }
    }

    fn poll(&mut self, epoch: Epoch, ids: &[NodeId], step: &mut Step) {
        for (node, peer) in self.voters.peers(&self.config) {
            let is_wanted = ids.contains(&node.key.id) && Some(node.key.id) != self.leader();
            if is_wanted && self.calls.is_free(peer.name, step.now.instant) {
                let request = Request::Vote(VoteRequest {
                    cluster_id: self.config.request_cluster_id(),
                    voter: Some(node.key),
                    candidate: VoteRequest::NO_CANDIDATE,
                    epoch,
                    last_epoch: Epoch(0),
                    last_offset: Offset::ZERO,
                    pre_vote: false,
                });
                let kind = CallKind::Poll(self.preference.deadline());
                self.send(peer, kind, request.into(), step);
            }
        }
    }

    /// The epoch of the response is not adopted: this node must keep fetching.
    pub(in crate::raft) fn poll_answered(&mut self, call: Call, response: &VoteResponse) {
        let leader = self.leader();
        let (Some(attempt), PeerName::Node(id)) = (&mut self.preference.attempt, call.peer) else {
            return;
        };
        let hoped = match attempt.stage {
            Stage::Polling => (attempt.epoch, leader),
            _ => (attempt.epoch.next(), None),
        };
        let can_vote = |it: &LocalStatus| !it.is_recovering && it.disk_overdue_ms.is_none();
        if call.kind == CallKind::Poll(attempt.deadline)
            && response.error == RaftError::None
            && (response.hint.epoch, response.hint.leader) == hoped
            && response.local_status.as_deref().is_none_or(can_vote)
        {
            attempt.supporters.push(id);
        }
    }

    /// Ends an attempt that is late or outdated, and measures how long this node leads.
    pub(in crate::raft) fn check_takeover(&mut self, step: &mut Step) {
        let now = step.now.instant;
        if self.is_leader() {
            self.preference.leads_since.get_or_insert(now);
        } else if let Some(since) = self.preference.leads_since.take() {
            if now.since(since) >= self.lasting_ms() {
                (self.preference.tries, self.preference.not_before) = (0, now);
            }
            self.pause_attempts(now);
        }
        let Some(attempt) = &self.preference.attempt else {
            return;
        };
        let follows = attempt.epoch == self.epoch && matches!(self.role, Role::Follower(_));
        if follows && now < attempt.deadline {
            return;
        }
        // The leader may have learned of the next epoch from a detached follower.
        let is_vacant = matches!(
            self.role,
            Role::Unattached(Unattached {
                leader: None,
                voted: None,
                ..
            })
        );
        match attempt.stage {
            Stage::LastFetch if follows => self.take_over(step),
            Stage::Detaching | Stage::LastFetch if is_vacant => self.take_over(step),
            Stage::Hiding if follows => {
                tracing::warn!(
                    "This node prefers to lead, but the leader does not connect to it: check its \
                     advertised address, the firewalls and the login"
                );
                self.end_attempt(now);
            }
            _ => self.end_attempt(now),
        }
    }

    fn take_over(&mut self, step: &mut Step) {
        self.end_attempt(step.now.instant);
        if self.is_eligible() {
            self.transition(step, Transition::Candidate, "it prefers to lead");
        }
    }

    /// A poll alone has disturbed no node, so it does not count as a try.
    fn end_attempt(&mut self, now: Instant) {
        let attempt = self.preference.attempt.take();
        if attempt.is_some_and(|it| it.stage > Stage::Polling) {
            self.preference.tries = (self.preference.tries + 1).min(DOUBLINGS_MAX);
            self.pause_attempts(now);
        }
        self.preference.fit_since = None;
    }

    fn pause_attempts(&mut self, now: Instant) {
        let end = now.plus_ms(self.config.fetch_timeout_ms << self.preference.tries);
        self.preference.not_before = self.preference.not_before.max(end);
    }
}
