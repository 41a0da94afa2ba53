//! Advances the recovery of a voter that has lost data (`extensions/recovery/`), and changes its
//! epoch and role as the recovery demands.

use crate::raft::extensions::recovery::evidence::{RecoveryBlocker, RecoveryEvidence};
use crate::raft::leader::state::Leader;
use crate::raft::loss::{Loss, ProvenLoss};
use crate::raft::machine::Raft;
use crate::raft::messages::VoterNode;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{Epoch, Instant, NodeId};

impl Raft {
    /// The loss of durable state from which this node is recovering.
    pub const fn loss(&self) -> Option<Loss> {
        self.extensions.recovery.loss()
    }

    /// What the other controllers' logs allow this recovering node to vote for.
    pub const fn recovery_evidence(&self) -> Option<&RecoveryEvidence> {
        self.extensions.recovery.evidence()
    }

    /// Whether this node leads without proof that its log has all committed records. Its state
    /// machine must then skip the partition epochs and producer ids that lost records can have
    /// used.
    pub fn leads_unproven(&self) -> bool {
        self.leadership().is_some_and(Leader::is_unproven)
    }

    /// The proofs of the replicas that this node holds, if it is the leader.
    pub fn proven_losses(&self) -> &[ProvenLoss] {
        if self.is_leader() {
            self.held.proofs()
        } else {
            &[]
        }
    }

    /// The sorted ids of the nodes in [`Self::proven_losses`].
    pub fn held_nodes(&self) -> &[NodeId] {
        if self.is_leader() {
            self.held.ids()
        } else {
            &[]
        }
    }

    /// The held nodes whose proofs are dormant, sorted.
    pub fn dormant_nodes(&self, now: Instant) -> Vec<NodeId> {
        self.held.dormant_nodes(now)
    }

    /// Tells the leader which brokers are registered, because their proofs never become dormant.
    /// Until the first call, only those are dormant that were so under the previous leader.
    pub fn update_held_members(&mut self, is_broker: impl Fn(NodeId) -> bool, now: Instant) {
        let voters = self.voters.nodes();
        let is_member = |id| is_broker(id) || voters.iter().any(|voter| voter.key.id == id);
        self.held
            .update_members(is_member, self.config.fetch_timeout_ms, now);
    }

    /// The voters that this node reports in its status. During a recovery, these can be the voters
    /// that it knew before a repair shortened its log.
    pub fn reported_voters(&self) -> &[VoterNode] {
        self.extensions.recovery.reported_voters(self.state())
    }

    /// Advances this node's recovery from a data loss, as far as the other controllers' responses
    /// allow.
    pub(super) fn advance_recovery(&mut self, step: &mut Step) {
        if self.extensions.is_halted() {
            return;
        }
        if self.loss() == Some(Loss::Empty) {
            self.resolve_empty_directory(step);
        }

        match self.loss() {
            // A leader has no other leader to ask, and nothing relies on an observer's log.
            None if self.extensions.recovery.is_active() => {
                if self.is_leader() || !self.is_eligible() {
                    self.extensions.recovery.skip_log_verification();
                }
            }
            None | Some(Loss::Empty) => {}
            Some(loss) => self.recover_from(loss, step),
        }
    }

    /// An empty directory is no loss in a new cluster, and a complete loss in an existing one.
    fn resolve_empty_directory(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let (extensions, state, _) = self.lend_extensions();
        let Some(is_new_cluster) = extensions.recovery.is_new_cluster(state, now) else {
            return extensions.recovery.warn_of_undecided_voters(state, now);
        };
        if !is_new_cluster {
            return self.set_loss(Some(Loss::VoteAndRecords), step);
        }

        // If another empty voter has already begun an epoch, this node may have voted in it before
        // its disk was replaced.
        if self.epoch > Epoch(0) && self.epoch.has_next() {
            self.leave_epochs_with_unknown_vote(self.epoch.next(), step);
        }
        self.extensions.recovery.skip_log_verification();
        self.set_loss(None, step);
    }

    fn recover_from(&mut self, loss: Loss, step: &mut Step) {
        let now = step.now.instant;
        let (extensions, state, _) = self.lend_extensions();
        let recovery = &mut extensions.recovery;
        recovery.log_recovery_start(loss, now);

        if recovery.is_complete(state) {
            recovery.complete(state);
            extensions.conflicts.on_recovery_complete();
            return self.on_eligibility_or_voters_changed(step);
        }

        // With a leader, this node need not ask the other controllers: it fetches until a new
        // record is committed.
        if recovery.has_live_leader(state, now) || state.is_stopping {
            recovery.discard_status_responses();
        } else {
            self.collect_recovery_evidence(step);
        }

        // The responses can have changed which log is long enough, and a fetch can have extended
        // the local log.
        if self.extensions.recovery.recheck_vote_floor(&self.log) {
            self.on_eligibility_or_voters_changed(step);
        }

        let (extensions, state, _) = self.lend_extensions();
        extensions.recovery.log_progress(state, loss, now);
    }

    /// Asks all controllers for their logs, again and again. Once they respond the same twice in a
    /// row, decides which log this node may vote for.
    fn collect_recovery_evidence(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let (extensions, state, _) = self.lend_extensions();
        let Some(round) = extensions.recovery.advance_status_queries(state, now) else {
            return;
        };

        let local_status = self.local_status(self.config.peer_listener(), step.now);
        let conflict = self.conflict();
        let recovery = &mut self.extensions.recovery;
        let blocker = match recovery.derive_evidence(round, local_status, conflict, now) {
            None => return,
            Some(Err(blocker)) => Some(blocker),
            Some(Ok(evidence)) => {
                let blocker = evidence.non_voter.map(RecoveryBlocker::NonVoter);
                self.adopt_recovery_evidence(evidence, step);
                blocker
            }
        };
        self.extensions.recovery.set_recovery_blocker(blocker);
    }

    fn adopt_recovery_evidence(&mut self, evidence: RecoveryEvidence, step: &mut Step) {
        // Without proof, a known vote counts as lost too. Then a restart cannot forget the doubt,
        // and the next leader has an epoch that no lost history has used.
        if evidence.is_unproven && matches!(self.loss(), Some(Loss::Records(..))) {
            self.set_loss(Some(Loss::VoteAndRecords), step);
        }

        // A voter without a vote floor has lost its vote. It must not vote twice in an epoch.
        let recovery = &self.extensions.recovery;
        if recovery.vote_floor().is_none() {
            match recovery.epoch_after_lost_vote(self.epoch, self.conflict(), step.now) {
                Some(epoch) => self.leave_epochs_with_unknown_vote(epoch, step),
                None => return,
            }
        }

        self.extensions.recovery.adopt_recovery_evidence(evidence);
    }

    /// Enters `epoch`, in which this node cannot have voted before its loss.
    fn leave_epochs_with_unknown_vote(&mut self, epoch: Epoch, step: &mut Step) {
        let to = Transition::Unattached {
            epoch,
            leader: None,
        };
        self.transition(step, to, "the vote in earlier epochs is unknown");
    }

    /// Records another loss, or with `None` that there is none. That decides whether this node may
    /// lead.
    pub(super) fn set_loss(&mut self, loss: Option<Loss>, step: &mut Step) {
        self.extensions.recovery.set_loss(loss, &self.log);
        self.on_eligibility_or_voters_changed(step);
    }
}
