//! Decides when a voter that has lost durable state may vote and acknowledge records again.
//!
//! Raft relies on two promises that a voter keeps on disk. It votes once in an epoch, and then
//! acknowledges nothing to the leader of an older epoch. And it keeps every record that it has
//! acknowledged. A voter with a damaged, replaced or outdated disk can break both. So the storage
//! records a [`Loss`] with the vote, and one rule applies to every kind of loss.
//!
//! **What it adds, and why that is safe.**
//!
//! 1. **Vote floor.** The voter votes only for a log that reaches its vote floor, and starts an
//!    election only if its own log does. If it knows its vote, the floor is the furthest position
//!    at which its log can have ended: a candidate that reaches it passes the check that the intact
//!    log would have made. Otherwise the voter has no floor yet. It does not vote, and fetches with
//!    replica id -1, which no leader counts.
//! 2. **Evidence.** While there is no leader, the voter asks all controllers for their status, in
//!    rounds (`rounds.rs`). A repaired log does not make it the only voter
//!    ([`LossRecovery::reported_voters`]).
//! 3. The responses are evidence only if they show that the quorum needs this voter, and which
//!    records the other controllers still have (`evidence.rs`). The operator's options change only
//!    this point.
//! 4. With evidence, the longest log becomes the vote floor, even if that lowers the floor. A voter
//!    that has lost its vote jumps to an epoch above all its forgotten promises (`Epoch::jump`,
//!    `clocks.rs`).
//! 5. **Only a new commit ends a recovery.** The leader of epoch e has reported its log end L to
//!    this process, and later a high watermark above L. So a majority has stored record L in epoch
//!    e, without the old acknowledgements of this voter. A candidate of a later epoch that has the
//!    lost vote lacks that record, and needs a vote of that majority, so it cannot win. Everything
//!    that this voter acknowledged in e is below L, and the leader has all older committed records.
//! 6. **No proof.** If the intact logs were no majority, committed records may be lost. The voter's
//!    votes then say that they are unproven. A leader that gets such a vote writes an *epoch bump*:
//!    it skips the partition epochs and producer ids that the lost records can have used.
//!
//! Each weaker rule has a counterexample in `protocol-tests/sim/world/`.

mod clocks;
mod empty_directory;
pub(in crate::raft) mod evidence;
mod probes;
mod rounds;

use std::collections::BTreeSet;

use self::clocks::ClockReports;
use self::empty_directory::NewClusterCheck;
use self::evidence::{QueryRound, RecoveryBlocker, RecoveryEvidence};
use self::rounds::QueryRounds;
use crate::raft::boot::Boot;
use crate::raft::calls::Probe;
use crate::raft::log::Log;
use crate::raft::loss::{Loss, RecoveryOptions};
use crate::raft::messages::{LocalStatus, LogPosition, VoteRequest, VoterNode};
use crate::raft::output::PeerName;
use crate::raft::protocol_state::ProtocolState;
use crate::raft::roles::Role;
use crate::types::conflict::HistoryConflict;
use crate::types::format::list;
use crate::types::{Epoch, Instant, Now, Offset, OffsetAndEpoch};

/// The time between two log lines about the progress of a recovery.
const PROGRESS_LOG_INTERVAL_MS: u64 = 5_000;

/// What this voter has lost, and what the other controllers have told this process about their
/// logs.
#[derive(Debug, Default)]
pub(super) struct LossRecovery {
    /// What this voter has lost. It is stored with the vote until the recovery ends.
    loss: Option<Loss>,
    options: RecoveryOptions,
    /// The voters that this node knew before a repair shortened its log; empty after the recovery.
    former_voters: Vec<VoterNode>,
    /// The latest conclusion from the other controllers' logs that lets this node vote. It is kept
    /// in memory only, so a restarted process asks them again.
    evidence: Option<RecoveryEvidence>,
    /// Why the other controllers' latest responses do not lead to an election.
    blocker: Option<RecoveryBlocker>,
    /// Whether the local log was long enough for this node's own candidacy when that was last
    /// checked.
    has_reached_floor: bool,
    rounds: QueryRounds,
    clocks: ClockReports,
    new_cluster_check: NewClusterCheck,
    /// The log end at startup, until it has been compared with what the leader remembers of this
    /// node's acknowledgements. An outdated copy of a directory looks intact without that check.
    unverified_log_end: Option<Offset>,
    /// The log end that a leader has reported to this process, with that leader's epoch: L and e of
    /// point 5 in the module's description.
    leader_log_end: Option<OffsetAndEpoch>,
    started_at: Instant,
    /// When a leader last sent a usable response to this node.
    leader_seen_at: Option<Instant>,
    /// The probes that have been sent, and are not repeated before `next_probes_at`.
    sent_probes: BTreeSet<(PeerName, Probe)>,
    next_probes_at: Instant,
    /// When the progress of the recovery was last logged.
    logged_at: Option<Instant>,
    /// When this empty voter last warned of voters that do not show their logs.
    warned_of_undecided_at: Option<Instant>,
}

/// What the leader's memory of this node's acknowledgements has revealed.
pub(super) enum LogVerification {
    /// The leader's record of this node changes nothing.
    Unchanged,
    /// This node has this loss, or with `None`, no loss after all.
    Changed(Option<Loss>),
}

impl LossRecovery {
    /// A node that can never become a voter has no promises, and so never recovers.
    pub(super) fn new(boot: &Boot, now: Instant) -> Self {
        let mut recovery = Self {
            former_voters: boot.former_voters.clone(),
            clocks: ClockReports::new(boot.written),
            ..Self::default()
        };
        let Some(options) = boot.recovery else {
            return recovery;
        };

        let mut loss = boot.quorum_state.as_ref().and_then(|state| state.loss);
        if options.is_restored {
            loss = Some(Loss::Copied.after(loss));
        }
        let seems_complete = matches!(loss, None | Some(Loss::Vote | Loss::Empty));

        recovery.loss = loss;
        recovery.options = options;
        recovery.unverified_log_end = seems_complete.then_some(boot.log_end);
        recovery.started_at = now;
        recovery
    }

    pub(super) const fn loss(&self) -> Option<Loss> {
        self.loss
    }

    pub(super) const fn evidence(&self) -> Option<&RecoveryEvidence> {
        self.evidence.as_ref()
    }

    /// Whether this node has a loss, or has not yet checked that it has none.
    pub(super) const fn is_active(&self) -> bool {
        self.loss.is_some() || self.unverified_log_end.is_some()
    }

    /// The position that a candidate's log must reach to get this node's vote. `None` while this
    /// node neither votes nor acknowledges records.
    pub(super) fn vote_floor(&self) -> Option<LogPosition> {
        match (self.loss, &self.evidence) {
            (None, _) => Some(LogPosition::default()),
            (Some(_), Some(evidence)) => Some(evidence.longest),
            (Some(Loss::Records(epoch, end)), None) => Some((epoch, end)),
            (Some(_), None) => None,
        }
    }

    pub(super) fn reaches_vote_floor(&self, log: LogPosition) -> bool {
        self.vote_floor().is_some_and(|floor| log >= floor)
    }

    /// Whether the leader may count this node's fetches as acknowledgements.
    pub(super) fn may_acknowledge(&self) -> bool {
        self.vote_floor().is_some() && self.unverified_log_end.is_none()
    }

    /// Whether the recovery lets this node grant the vote or pre-vote.
    pub(super) fn permits_vote(
        &self,
        request: &VoteRequest,
        conflict: Option<HistoryConflict>,
    ) -> bool {
        let is_log_sufficient = match self.loss {
            // With this pre-vote, empty voters find out whether they form a new cluster.
            Some(Loss::Empty) => request.pre_vote && request.last_offset == Offset::ZERO,
            _ => self.reaches_vote_floor(request.log_position()),
        };

        // After the operator's choice between two conflicting logs, the candidate must have the
        // chosen one. Only nodes that have carried the choice out count in the responses to status
        // queries.
        let candidate = request.candidate.id;
        let has_chosen_history = conflict.is_none_or(|conflict| {
            conflict.is_chosen(candidate, request.last_epoch)
                || self
                    .rounds
                    .has_reported_epoch(candidate, request.last_epoch)
        });

        is_log_sufficient && has_chosen_history
    }

    /// Whether this node votes without proof that the candidate has all committed records.
    pub(super) fn is_unproven(&self) -> bool {
        self.evidence().is_some_and(|evidence| evidence.is_unproven)
    }

    /// Whether this node leads, or has had a response from a leader within the fetch timeout.
    pub(super) fn has_live_leader(&self, state: ProtocolState<'_>, now: Instant) -> bool {
        let is_recent = |at| now.since(at) < state.config.fetch_timeout_ms;
        state.is_leader() || self.leader_seen_at.is_some_and(is_recent)
    }

    /// The voters that this node reports in its status, and so also asks for theirs.
    ///
    /// A repair may have cut the log back to a time when this node was the only voter. Then the
    /// former voters count, so that no option lets this node lead without them.
    pub(super) fn reported_voters<'a>(&'a self, state: ProtocolState<'a>) -> &'a [VoterNode] {
        if !self.former_voters.is_empty() && state.is_only_voter() {
            &self.former_voters
        } else {
            state.voters.nodes()
        }
    }

    /// Whether `log` has a committed record that the leader of `epoch` has appended after it
    /// reported its log end to this process.
    pub(super) fn has_new_commit(&self, log: &Log, epoch: Epoch) -> bool {
        let is_committed = |reported_end| log.high_watermark() > Some(reported_end);
        log.last_epoch() == epoch && self.leader_log_end_in(epoch).is_some_and(is_committed)
    }

    /// Whether a new commit ends the recovery. A follower must also have that record on disk.
    pub(super) fn is_complete(&self, state: ProtocolState<'_>) -> bool {
        (state.log.is_durable() || state.is_leader()) && self.has_new_commit(state.log, state.epoch)
    }

    /// The log end that the leader of `epoch` has reported to this process.
    fn leader_log_end_in(&self, epoch: Epoch) -> Option<Offset> {
        let reported = self.leader_log_end?;
        (reported.epoch == epoch).then_some(reported.offset)
    }

    /// The time since the last response of a leader, or since the start of the process.
    fn leaderless_ms(&self, now: Instant) -> u64 {
        now.since(self.leader_seen_at.unwrap_or(self.started_at))
    }

    /// Records another loss, or with `None` the end of the recovery. What the other controllers
    /// have reported for an earlier loss is discarded.
    pub(super) fn set_loss(&mut self, loss: Option<Loss>, log: &Log) {
        self.loss = loss;
        self.evidence = None;
        self.blocker = None;
        self.rounds.discard();
        self.has_reached_floor = self.reaches_vote_floor(log.position());
    }

    pub(super) const fn on_leader_response(&mut self, now: Instant) {
        self.leader_seen_at = Some(now);
    }

    /// This node leads, so it knows the leader's log end itself.
    pub(super) fn on_epoch_begun(&mut self, state: ProtocolState<'_>, epoch_start: Offset) {
        // A leader without proof keeps its loss until the epoch bump that follows its first batch
        // is committed. Any other leader only needs that first batch.
        let is_unproven = matches!(state.role, Role::Leader(leader) if leader.is_unproven());
        let offset = if is_unproven {
            state.log.end()
        } else {
            epoch_start
        };
        self.leader_log_end = Some(OffsetAndEpoch {
            offset,
            epoch: state.epoch,
        });
    }

    /// A Vote request shows the log of its sender, even if that is a Java controller.
    pub(super) fn on_vote_request(
        &mut self,
        state: ProtocolState<'_>,
        request: &VoteRequest,
        now: Instant,
    ) {
        match self.loss {
            None => {}
            Some(Loss::Empty) => {
                let is_from_voter = state.voters.ids().contains(&request.candidate.id);
                if is_from_voter {
                    self.new_cluster_check.on_vote_request(request);
                }
            }
            Some(_) => self.rounds.on_vote_request(request, now),
        }
    }

    /// Whether this voter's empty directory belongs to a new cluster; `None` while that is unknown.
    pub(super) fn is_new_cluster(&self, state: ProtocolState<'_>, now: Instant) -> Option<bool> {
        self.new_cluster_check
            .is_new_cluster(state, self.leaderless_ms(now))
    }

    /// Warns every few seconds of the running voters for which this empty voter waits.
    pub(super) fn warn_of_undecided_voters(&mut self, state: ProtocolState<'_>, now: Instant) {
        let quiet_since = self.warned_of_undecided_at.unwrap_or(self.started_at);
        if !state.is_voter() || now.since(quiet_since) < PROGRESS_LOG_INTERVAL_MS {
            return;
        }
        self.warned_of_undecided_at = Some(now);

        let voters = self.new_cluster_check.undecided_voters(state);
        if !voters.is_empty() {
            tracing::warn!(
                "This node has an empty log, and starts no new cluster while these voters may be \
                 running with metadata: {}. Check their server logs, and that they and this node \
                 can connect to each other and authorize each other",
                list(voters)
            );
        }
    }

    /// Gives up the comparison of the log end with what a leader remembers of this node.
    pub(super) const fn skip_log_verification(&mut self) {
        self.unverified_log_end = None;
    }

    /// Discards the other controllers' responses, so that all of them must be asked twice again
    /// before this node may vote.
    pub(super) fn discard_status_responses(&mut self) {
        self.rounds.discard();
    }

    /// Starts to ask all controllers for their logs, if that is due. Returns their responses once
    /// all have responded or timed out.
    pub(super) fn advance_status_queries(
        &mut self,
        state: ProtocolState<'_>,
        now: Instant,
    ) -> Option<QueryRound> {
        if self.rounds.is_next_due(now) {
            self.clocks.clear();
            self.rounds.begin(state, now);
        }
        self.rounds.take_finished(now)
    }

    /// Adds this node's own status to the responses of all controllers. If they equal the previous
    /// responses, returns which log this node may vote for, or what prevents a vote.
    pub(super) fn derive_evidence(
        &mut self,
        round: QueryRound,
        local_status: LocalStatus,
        conflict: Option<HistoryConflict>,
        now: Instant,
    ) -> Option<Result<RecoveryEvidence, RecoveryBlocker>> {
        // With the choice of one history, the operator has accepted the loss of the other.
        let mut options = self.options;
        options.accept_lost_log |= conflict.is_some();

        self.rounds
            .derive_evidence(round, local_status, options, conflict, now)
    }

    /// The epoch that a voter enters after the loss of its vote: above all epochs in which it can
    /// have voted. `None` if no election could follow that epoch.
    ///
    /// This node has already adopted the epochs of all responses.
    pub(super) fn epoch_after_lost_vote(
        &self,
        current: Epoch,
        conflict: Option<HistoryConflict>,
        now: Now,
    ) -> Option<Epoch> {
        let mut epoch = match current.jump(self.clocks.agreed_time(now)) {
            Ok(epoch) => epoch,
            Err(epoch) => {
                tracing::warn!(
                    "The local clock is wrong, or a clock was wrong during an earlier recovery. \
                     This node therefore continues in epoch {epoch}, which it may have used \
                     before: check the clocks"
                );
                epoch
            }
        };

        // The other voters recognise the chosen history by a jump from the conflict's epoch.
        if let Some(conflict) = conflict {
            epoch = epoch.max(conflict.epoch.least_jump());
        }
        epoch.has_next().then_some(epoch)
    }

    /// Lets this node vote, from now on, for any log that reaches the longest log of all
    /// controllers.
    pub(super) fn adopt_recovery_evidence(&mut self, evidence: RecoveryEvidence) {
        if self.evidence() != Some(&evidence) {
            evidence.log();
        }
        self.evidence = Some(evidence);
    }

    /// Sets the reason that log messages give for a recovery that has to wait.
    pub(super) fn set_recovery_blocker(&mut self, blocker: Option<RecoveryBlocker>) {
        self.blocker = blocker;
    }

    /// Checks again whether the local log is long enough for this node's own candidacy. Returns
    /// whether the result has changed.
    pub(super) fn recheck_vote_floor(&mut self, log: &Log) -> bool {
        let had_reached_floor = self.has_reached_floor;
        self.has_reached_floor = self.reaches_vote_floor(log.position());
        self.has_reached_floor != had_reached_floor
    }

    /// Ends the recovery, after a new commit.
    pub(super) fn complete(&mut self, state: ProtocolState<'_>) {
        tracing::info!(
            epoch = state.epoch.0,
            log_end = state.log.end().0,
            "Recovery complete: the quorum has committed a new record, and this node has it"
        );
        self.unverified_log_end = None;
        self.logged_at = None;
        self.former_voters.clear();
        self.set_loss(None, state.log);
    }

    /// Warns once that the recovery from `loss` has begun.
    pub(super) fn log_recovery_start(&mut self, loss: Loss, now: Instant) {
        if self.logged_at.is_none() {
            self.logged_at = Some(now);
            tracing::warn!("This node must recover before it votes again: {loss}");
        }
    }

    /// Logs every few seconds what the recovery from `loss` waits for.
    pub(super) fn log_progress(&mut self, state: ProtocolState<'_>, loss: Loss, now: Instant) {
        let is_recent = |at| now.since(at) < PROGRESS_LOG_INTERVAL_MS;
        if self.logged_at.is_some_and(is_recent) {
            return;
        }
        self.logged_at = Some(now);

        let end = state.log.end();
        if self.has_live_leader(state, now) {
            match self.leader_log_end_in(state.epoch) {
                Some(target) if end < target => {
                    tracing::info!("Recovering: fetched up to offset {end} of {target}");
                }
                _ => tracing::info!("Recovering: waiting for the next committed record"),
            }
        } else if let Some(blocker) = &self.blocker {
            tracing::warn!(
                "Recovery waits for the other voters: {blocker}. This node is recovering because \
                 {loss}; its log ends at offset {end}"
            );
        } else {
            tracing::info!("Recovering: waiting for an election");
        }
    }
}
