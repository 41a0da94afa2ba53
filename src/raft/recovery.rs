//! When a voter that lost durable state may vote and count again. `docs/recovery.md` has the rules
//! and their proofs; `probes.rs` collects the evidence.
//!
//! A voter keeps two promises on disk: one vote in an epoch, with no acknowledgement to the leader
//! of an older epoch; and every record that it acknowledged. Without its vote it fetches with
//! replica id -1, which no leader counts.

use std::collections::BTreeSet;

use super::calls::Probe;
use super::loss::{Loss, Position, RecoveryOptions};
use super::machine::{Raft, Step};
use super::messages::UNKNOWN_DIRECTORY;
use super::output::PeerName;
use super::transition::Transition;
use super::vote::VoteState;
use crate::types::{Epoch, Instant, NodeId, Offset, ReplicaKey};

/// The operator's options apply after this time without a response from a leader. Until then only
/// the safe rules apply, and the node learns the epoch of the others.
const ACCEPT_AFTER_MS: u64 = 5_000;

/// A node that gives up its vote skips more epochs than can have begun unseen.
const SKIPPED_EPOCHS: i32 = 10_000;

/// A copy that lacks more records is a backup, not a directory that was moved: the voters of a
/// majority differ only in uncommitted records.
const MOVED_LAG_MAX: i64 = 1_000;

/// The time between two log lines about the progress.
const REPORT_MS: u64 = 5_000;

/// The loss, and the evidence that this process has collected.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    pub(super) loss: Option<Loss>,
    options: RecoveryOptions,
    /// The log end at the start, until it was compared with what the leader knows of this node.
    pub(super) unchecked_end: Option<Offset>,
    /// Voters that reported their epoch. For an empty or copied directory also: they did not lead,
    /// and their logs did not exceed `longest`.
    pub(super) replied: BTreeSet<NodeId>,
    /// Voters whose last probe failed.
    pub(super) unreachable: BTreeSet<NodeId>,
    /// The longest log that a voter reported.
    pub(super) longest: Position,
    /// The epoch of a leader, with the log end that it reported.
    pub(super) leader_end: Option<Position>,
    /// The last response of a leader, or the start.
    pub(super) leader_seen: Instant,
    /// The probes of this round.
    pub(super) probed: BTreeSet<(PeerName, Probe)>,
    pub(super) next_round: Instant,
    reported: Option<Instant>,
}

impl Recovery {
    pub(super) fn new(
        loss: Option<Loss>,
        options: RecoveryOptions,
        log: Position,
        now: Instant,
    ) -> Self {
        let loss = match options.is_restored {
            true => Some(Loss::VoteAndRecords),
            false => loss,
        };
        let lacks_records = matches!(loss, Some(Loss::Records(..) | Loss::VoteAndRecords));
        Self {
            loss,
            options,
            unchecked_end: (!lacks_records).then_some(log.1),
            longest: log,
            leader_seen: now,
            ..Self::default()
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.loss.is_some() || self.unchecked_end.is_some()
    }

    /// Whether a candidate with this log may get a vote or pre-vote.
    pub(super) fn allows_vote(&self, candidate: Position, pre_vote: bool) -> bool {
        match self.loss {
            None => true,
            Some(Loss::Records(epoch, end)) => candidate >= (epoch, end),
            Some(Loss::Empty) => pre_vote && candidate.1 == Offset::ZERO,
            Some(Loss::Vote | Loss::VoteAndRecords | Loss::Copied) => false,
        }
    }

    /// Whether this node's epoch is at least every epoch that it has led.
    pub(super) fn knows_epoch(&self) -> bool {
        matches!(self.loss, None | Some(Loss::Vote | Loss::Records(..)))
    }
}

impl Raft {
    /// What this node is recovering from.
    pub fn loss(&self) -> Option<Loss> {
        self.recovery.loss
    }

    /// A recovering follower starts no election, so its role does not show that the leader has
    /// failed.
    pub(super) fn vote_state(&self, now: Instant) -> VoteState {
        let is_silent = now.since(self.recovery.leader_seen) >= self.config.fetch_timeout_ms;
        match self.role.vote_state() {
            VoteState::Follower { .. } if is_silent && self.recovery.loss.is_some() => {
                VoteState::Follower { has_leader: false }
            }
            state => state,
        }
    }

    /// The replica in fetches.
    pub(super) fn replica_key(&self) -> ReplicaKey {
        match (self.recovery.loss, self.recovery.unchecked_end) {
            (None | Some(Loss::Records(..)), None) => self.config.node,
            _ => ReplicaKey {
                id: NodeId::NONE,
                directory: UNKNOWN_DIRECTORY,
            },
        }
    }

    pub(super) fn set_loss(&mut self, loss: Option<Loss>, step: &mut Step) {
        self.recovery.loss = loss;
        self.membership_changed(step);
    }

    /// Ends the recovery if the evidence allows it. The election state is not being written.
    pub(super) fn check_recovery(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let Some(loss) = self.recovery.loss else {
            if self.recovery.is_active() && (self.is_leader() || !self.is_eligible()) {
                self.recovery.unchecked_end = None;
            }
            return;
        };
        match loss {
            Loss::Empty => self.check_new_cluster(step),
            _ if self.recovery.reported.is_none() => {
                self.recovery.reported = Some(now);
                tracing::warn!("This node recovers before it votes again: {loss}");
                return self.check_recovery(step);
            }
            Loss::Records(epoch, end) if self.has_records((epoch, end)) => {
                self.end_recovery("its log is complete", step);
            }
            Loss::Vote | Loss::VoteAndRecords | Loss::Copied if self.has_new_commit() => {
                self.end_recovery("the other voters committed a new record", step);
            }
            Loss::Vote if self.have_all_replied() && self.has_leaders_voters() => {
                self.leave_open_epoch(step);
                self.end_recovery("it knows the epoch of every voter", step);
            }
            Loss::Copied if self.have_all_replied() && self.is_recent_copy() => {
                self.leave_open_epoch(step);
                let (epoch, end) = self.recovery.longest;
                self.set_loss(Some(Loss::Records(epoch, end)), step);
                return self.check_recovery(step);
            }
            _ if self.is_accepted(loss, now) => self.accept(loss, step),
            _ => {}
        }
        self.report_progress(now);
    }

    /// An empty voter starts a cluster with a majority of empty voters, unless it reaches a voter
    /// with records. Other empty nodes wait for the leader's voter set (`probes.rs`).
    fn check_new_cluster(&mut self, step: &mut Step) {
        let (own, recovery) = (self.config.node, &self.recovery);
        if self.voters.find(own).is_none() {
            return;
        }
        if self.leader().is_some() || recovery.longest.1 > Offset::ZERO {
            return self.set_loss(Some(Loss::VoteAndRecords), step);
        }
        let empty: Vec<NodeId> = recovery.replied.iter().copied().chain([own.id]).collect();
        let is_known = |id: &NodeId| empty.contains(id) || recovery.unreachable.contains(id);
        let waited_ms = step.now.instant.since(recovery.leader_seen);
        let has_majority = waited_ms >= self.config.election_timeout_ms
            && self.voters.ids().iter().all(is_known)
            && self.voters.has_majority(&empty);
        if has_majority || self.have_all_replied() {
            if self.epoch > Epoch(0) {
                self.leave_open_epoch(step);
            }
            self.recovery.unchecked_end = None;
            self.set_loss(None, step);
        }
    }

    /// The log end that the leader of the current epoch reported to this process.
    pub(super) fn leader_end(&self) -> Option<Offset> {
        let (epoch, end) = self.recovery.leader_end?;
        (epoch == self.epoch).then_some(end)
    }

    /// Whether the log has everything that this node can have acknowledged.
    fn has_records(&self, lost: Position) -> bool {
        let same_epoch = self.recovery.leader_end.filter(|it| it.0 == lost.0);
        self.is_log_durable() && self.log.position() >= lost.min(same_epoch.unwrap_or(lost))
    }

    /// Whether a majority without this node stored a record that the leader appended after this
    /// process started, and this node has it, too.
    fn has_new_commit(&self) -> bool {
        let is_committed = |end| self.high_watermark > Some(end);
        self.is_log_durable() && self.leader_end().is_some_and(is_committed)
    }

    fn have_all_replied(&self) -> bool {
        let mut others = self.voters.others(self.config.node.id);
        !self.voters.nodes().is_empty()
            && others.all(|node| self.recovery.replied.contains(&node.key.id))
    }

    /// The leader may know a voter that this node does not know yet, and that has its vote.
    fn has_leaders_voters(&self) -> bool {
        let is_reached = |end| self.log.position() >= (self.epoch, end);
        self.voters.kraft_version() == 0
            || self.leader().is_none()
            || self.leader_end().is_some_and(is_reached)
    }

    fn is_recent_copy(&self) -> bool {
        self.recovery.longest.1.0 - self.log.end.0 <= MOVED_LAG_MAX
    }

    /// This node may have voted in the current epoch. That matters unless another node has won it.
    fn leave_open_epoch(&mut self, step: &mut Step) {
        if self.leader().is_none_or(|id| id == self.config.node.id) {
            self.skip_epochs(1, step);
        }
    }

    fn skip_epochs(&mut self, count: i32, step: &mut Step) {
        let epoch = Epoch(self.epoch.0.saturating_add(count));
        if epoch < Epoch::END {
            let leader = None;
            let why = "the vote in earlier epochs is unknown";
            self.transition(step, Transition::Unattached { epoch, leader }, why);
        }
    }

    fn is_accepted(&self, loss: Loss, now: Instant) -> bool {
        self.recovery.options.accepts(loss)
            && now.since(self.recovery.leader_seen) >= ACCEPT_AFTER_MS
    }

    fn accept(&mut self, loss: Loss, step: &mut Step) {
        tracing::warn!("There is no leader. As requested, this node continues although {loss}");
        if !matches!(loss, Loss::Records(..)) {
            self.skip_epochs(SKIPPED_EPOCHS, step);
        }
        if loss == Loss::Copied && !self.recovery.options.accept_lost_log {
            let (epoch, end) = self.recovery.longest;
            return self.set_loss(Some(Loss::Records(epoch, end)), step);
        }
        self.end_recovery("the operator accepted the loss", step);
    }

    fn end_recovery(&mut self, why: &str, step: &mut Step) {
        tracing::info!(
            epoch = self.epoch.0,
            log_end = self.log.end.0,
            "Recovery complete, this node votes and counts again: {why}"
        );
        if self.recovery.loss != Some(Loss::Vote) {
            self.recovery.unchecked_end = None;
        }
        self.recovery.reported = None;
        self.set_loss(None, step);
    }

    fn report_progress(&mut self, now: Instant) {
        let recovery = &self.recovery;
        let is_due = |at| now.since(at) >= REPORT_MS;
        let (Some(loss), true) = (recovery.loss, recovery.reported.is_some_and(is_due)) else {
            return;
        };
        let end = self.log.end;
        match self.leader_end().filter(|_| !is_due(recovery.leader_seen)) {
            Some(target) if end < target => {
                tracing::info!("Recovering: fetched up to offset {end} of {target}");
            }
            Some(_) => tracing::info!("Recovering: waiting for the next committed record"),
            None => tracing::warn!(
                "Recovery waits for the other voters; this node does not vote because {loss}. \
                 Start all of them. If they cannot elect a leader without this node, start it \
                 with {}, which loses any metadata that no running voter has (log end offset here: \
                 {end})",
                loss.option().unwrap_or_default()
            ),
        }
        self.recovery.reported = Some(now);
    }
}
