//! When a voter that lost durable state may vote and count again: one rule for every loss.
//!
//! A voter keeps two promises on disk: one vote in an epoch, with no acknowledgement to the leader
//! of an older epoch; and every record that it acknowledged. After a loss it has a mark on disk.
//!
//! 1. **Bar.** It votes only for a log that reaches its bar, and stands only if its own does. If it
//!    knows its vote, the bar is where its log can have ended: a candidate that reaches it passes
//!    the check that the intact log would have made. Otherwise it has no bar: it does not vote, and
//!    fetches with replica id -1, which no leader counts.
//! 2. **RecoveryEvidence.** Without a leader it asks all controllers again and again (`rounds.rs`).
//!    A repaired log does not make it the only voter ([`Raft::reported_voters`]).
//! 3. A survey is void unless it shows that the quorum needs this voter, and what the others still
//!    have (`survey.rs`). The operator's options only change this point.
//! 4. Otherwise the longest log becomes the bar, also if that lowers it. A voter without its vote
//!    jumps to an epoch above all its forgotten promises (`Epoch::jump`, `clocks.rs`).
//! 5. **Only a new commit ends a recovery.** The leader of epoch e reported its log end L to this
//!    process, and later a commit offset above L. So a majority stored record L in e, without the
//!    old acknowledgements of this voter. A candidate of a later epoch that has the lost vote lacks
//!    that record, and needs a vote of that majority: it cannot win. Everything that this voter
//!    acknowledged in e is below L, and the leader has all older committed records.
//! 6. **No proof.** If the intact logs were no majority, its votes say so, and the leader that gets
//!    one writes a gap ([`Raft::leads_unproven`]).
//!
//! Each weaker rule has a counterexample in `protocol-tests/sim/world/`.

mod clocks;
mod first_start;
mod histories;
pub(super) mod loss;
mod probes;
pub(super) mod proven_loss;
mod rounds;
mod runs;
pub(super) mod state;
pub(super) mod survey;

use self::loss::{Loss, ProvenLoss};
use self::survey::{Obstacle, RecoveryEvidence};
use super::election::vote::VoteState;
use super::leader::state::Leader;
use super::machine::Raft;
use super::messages::{UNKNOWN_DIRECTORY, VoterNode};
use super::step::Step;
use super::transition::Transition;
use crate::types::{Instant, NodeId, ReplicaKey};

/// The time between two log lines about the progress.
const REPORT_MS: u64 = 5_000;

impl Raft {
    /// What this node is recovering from.
    pub fn loss(&self) -> Option<Loss> {
        self.recovery.loss
    }

    /// Whether this node neither votes, fetches nor serves: see `histories.rs` and `runs.rs`.
    pub(super) fn stands_aside(&self) -> bool {
        self.is_halted_by_conflict() || self.awaits_run()
    }

    /// The survey on which the votes of this recovering node rest.
    pub fn recovery_evidence(&self) -> Option<&RecoveryEvidence> {
        self.recovery.survey.as_ref()
    }

    /// Whether this node leads without proof that its log has all committed records. Its state
    /// machine must then skip the numbers that the lost records can have used.
    pub fn leads_unproven(&self) -> bool {
        self.leadership().is_some_and(Leader::is_unproven)
    }

    /// What a replica has proven to this leader.
    pub fn proven_loss(&self) -> Option<ProvenLoss> {
        self.leadership()?.proven_loss()
    }

    /// The voters in this node's answer to a survey. The former ones count while its log ends at a
    /// time when it was the only voter: so it asks them, and no option lets it lead without them.
    pub fn reported_voters(&self) -> &[VoterNode] {
        let former = &self.recovery.former_voters;
        match !former.is_empty() && self.voters.is_only(self.config.node) {
            true => former,
            false => self.voters.nodes(),
        }
    }

    /// A follower below its bar starts no election, so its role does not show that the leader has
    /// failed.
    pub(super) fn vote_state(&self, now: Instant) -> VoteState {
        match self.role.vote_state() {
            VoteState::Follower { .. } if self.loss().is_some() && !self.has_live_leader(now) => {
                VoteState::Follower { has_leader: false }
            }
            state => state,
        }
    }

    fn has_live_leader(&self, now: Instant) -> bool {
        let is_recent = |at| now.since(at) < self.config.fetch_timeout_ms;
        self.is_leader() || self.recovery.leader_seen.is_some_and(is_recent)
    }

    /// The replica in fetches.
    pub(super) fn replica_key(&self) -> ReplicaKey {
        match (self.recovery.bar(), self.recovery.unchecked_end) {
            (Some(_), None) if !self.preference.is_hiding() => self.config.node,
            _ => ReplicaKey {
                id: NodeId::NONE,
                directory: UNKNOWN_DIRECTORY,
            },
        }
    }

    /// Earlier surveys do not apply to another loss.
    pub(super) fn set_loss(&mut self, loss: Option<Loss>, step: &mut Step) {
        let recovery = &mut self.recovery;
        (recovery.loss, recovery.survey, recovery.obstacle) = (loss, None, None);
        recovery.rounds.discard();
        recovery.reached_bar = recovery.supports(self.log.position());
        self.membership_changed(step);
    }

    /// Applies the rule to the evidence. The election state is not being written.
    pub(super) fn check_recovery(&mut self, step: &mut Step) {
        if self.stands_aside() {
            return;
        }
        let now = step.now.instant;
        if self.loss() == Some(Loss::Empty) {
            self.check_new_cluster(step);
        }
        let Some(loss) = self.loss().filter(|loss| *loss != Loss::Empty) else {
            let needs_no_check = || self.is_leader() || !self.is_eligible();
            if self.loss().is_none() && self.recovery.is_active() && needs_no_check() {
                self.recovery.unchecked_end = None;
            }
            return;
        };
        if self.recovery.reported.is_none() {
            self.recovery.reported = Some(now);
            tracing::warn!("This node recovers before it votes again: {loss}");
        }
        if self.has_new_commit() {
            return self.end_recovery(step);
        }
        if self.has_live_leader(now) || self.is_stopping() {
            self.recovery.rounds.discard();
        } else if let Some(result) = self.continue_survey(step) {
            self.recovery.obstacle = match result {
                Ok(survey) => {
                    let obstacle = survey.non_voter.map(Obstacle::NonVoter);
                    self.adopt_survey(survey, step);
                    obstacle
                }
                Err(obstacle) => Some(obstacle),
            };
        }
        let reaches_bar = self.recovery.supports(self.log.position());
        if std::mem::replace(&mut self.recovery.reached_bar, reaches_bar) != reaches_bar {
            self.membership_changed(step);
        }
        self.report_progress(loss, now);
    }

    fn adopt_survey(&mut self, survey: RecoveryEvidence, step: &mut Step) {
        // Without proof, a known vote counts as lost, too. Then the next start cannot forget the
        // doubt, and the next leader has an epoch that no lost history has used.
        if survey.is_unproven && matches!(self.loss(), Some(Loss::Records(..))) {
            self.set_loss(Some(Loss::VoteAndRecords), step);
        }
        if self.recovery.bar().is_none() && !self.jump(step) {
            return;
        }
        if self.recovery_evidence() != Some(&survey) {
            survey.log();
        }
        self.recovery.survey = Some(survey);
    }

    /// This node has adopted the epochs of all answers. Returns false if no epoch is left.
    fn jump(&mut self, step: &mut Step) -> bool {
        let time = self.recovery.clocks.time(step.now);
        let epoch = self.epoch.jump(time).unwrap_or_else(|epoch| {
            tracing::warn!(
                "The clock of this node is wrong, or one was at an earlier loss, so it continues \
                 in epoch {epoch}, which it may have used before: check the clocks"
            );
            epoch
        });
        let epoch = self
            .conflict()
            .map_or(epoch, |it| epoch.max(it.epoch.least_jump()));
        if epoch.has_next() {
            let (leader, why) = (None, "the vote in earlier epochs is unknown");
            self.transition(step, Transition::Unattached { epoch, leader }, why);
        }
        epoch.has_next()
    }

    /// A follower must also have the record on disk.
    fn has_new_commit(&self) -> bool {
        (self.log.is_durable() || self.is_leader())
            && self.recovery.has_new_commit(&self.log, self.epoch)
    }

    fn end_recovery(&mut self, step: &mut Step) {
        tracing::info!(
            epoch = self.epoch.0,
            log_end = self.log.end().0,
            "Recovery complete: the quorum has committed a new record, and this node has it"
        );
        self.recovery.unchecked_end = None;
        self.recovery.reported = None;
        self.recovery.former_voters.clear();
        self.recovery.split = None;
        self.set_loss(None, step);
    }

    fn report_progress(&mut self, loss: Loss, now: Instant) {
        if self
            .recovery
            .reported
            .is_some_and(|at| now.since(at) < REPORT_MS)
        {
            return;
        }
        self.recovery.reported = Some(now);
        let end = self.log.end();
        if self.has_live_leader(now) {
            match self
                .recovery
                .leader_end_in(self.epoch)
                .filter(|target| end < *target)
            {
                Some(target) => {
                    tracing::info!("Recovering: fetched up to offset {end} of {target}")
                }
                None => tracing::info!("Recovering: waiting for the next committed record"),
            }
        } else if let Some(obstacle) = &self.recovery.obstacle {
            tracing::warn!(
                "Recovery waits for the other voters: {obstacle}. This node recovers because \
                 {loss}; its log ends at offset {end}"
            );
        } else {
            tracing::info!("Recovering: waiting for an election");
        }
    }
}
