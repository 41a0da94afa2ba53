//! Detects conflicting metadata logs: two histories with one cluster id. They arise, for example,
//! when a majority of the voters loses its disks and starts the cluster anew.
//!
//! **What it adds.** Raft assumes that this cannot happen, so a voter with the old log would
//! truncate committed records. kraftd keeps both logs, and lets the operator choose:
//!
//! 1. **Proof.** A voter finds that a leader contradicts its log: the epoch had another leader or
//!    another first record, or the leader lacks committed records. The leader must be a known
//!    voter. If the epoch has jumped since the voter's last record, an operator has accepted the
//!    loss, and the voter only rejects the leader.
//! 2. **Halt.** The voter stores a [`HistoryConflict`] with its vote. From then on it does not
//!    vote, lead, fetch or serve. Its refusals carry the conflict.
//! 3. **Scope.** The other voters halt too only if that saves partitions. The halted voter decides
//!    that once, from the brokers that the leader reports ([`HaltScope::decide`]).
//! 4. **Comparison.** The conflict names one voter of each history. Each other voter compares its
//!    log with theirs, and stores whose history it has.
//! 5. **Choice.** The operator names one of the two voters with `--keep-history`. At their next
//!    start, the voters that are not known to have that history set their logs aside. The usual
//!    recovery follows, as with `--accept-lost-log`, so the longest log leads. Until that recovery
//!    ends, a node votes only for the logs that have outlasted the choice, and for those that
//!    continue them after the jump of the epoch.
//!
//! **Why that is safe.** A halted voter is like one that is down, and its log stays unchanged. Only
//! the operator's choice discards a history.
//!
//! Known limits:
//!
//! * kraftd misses a voter's conflicting log if the leader's snapshot replaces that log.
//! * If two different logs have matching offsets and epochs, only the first record of an epoch
//!   reveals the conflict. kraftd misses the conflict if one of the two nodes runs Java, or has
//!   deleted that record.
//! * The same record tells a voter that it has the history of another voter. At `--keep-history`, a
//!   voter sets even a longer log aside if retention has deleted that record, or if the chosen log
//!   ends with records that a later leader has dropped.
//! * When a quorum continues after a loss of metadata, its epoch jumps to 10,000 or more. kraftd
//!   therefore assumes that an operator has accepted a loss, and reports no conflict, if the
//!   quorum's epoch is at least 10,000, and at least 5 above the epoch of the conflicting log. Each
//!   election also raises the epoch by one. So once the epoch has reached 10,000, five ordinary
//!   elections look like a jump, and can hide a new conflict.
//! * After a majority has lost data, a voter with a shorter log but a later epoch can win the
//!   election.
//! * An old volume whose log ends in a higher epoch can win an election before any conflict shows.
//!   The other kraftd voters then find the conflict, and stop with their logs intact.
//! * A Java voter with another history does not stop the kraftd voters. In rare cases, that voter
//!   keeps running with a log that lacks topics. A kraftd voter can do the same under a Java
//!   leader.

use crate::raft::calls::{CallKind, Calls, Probe};
use crate::raft::follower::rejection::Rejection;
use crate::raft::messages::{FetchResponse, LeaderClaim, LocalStatus, Request};
use crate::raft::output::{Output, PeerName, QuorumState};
use crate::raft::protocol_state::ProtocolState;
use crate::raft::step::Step;
use crate::types::conflict::{Choice, HaltScope, HistoryConflict, Member, Registration};
use crate::types::{Instant, NodeId, Offset, OffsetAndEpoch};

/// The time between two status queries of a halted node to one voter.
const QUERY_INTERVAL_MS: u64 = 250;

/// A halted voter waits this many fetch timeouts for the brokers to reach the other history's
/// leader. After that, or under a Java leader, which reports no brokers, the whole quorum halts.
const SCOPE_DECISION_FETCH_TIMEOUTS: u64 = 5;

/// What this node knows about conflicting metadata logs.
#[derive(Debug, Default)]
pub(super) struct ConflictDetector {
    /// The conflict, from its proof until the recovery after the operator's choice has ended. It is
    /// stored with the vote.
    conflict: Option<HistoryConflict>,
    /// Which of the conflict's two voters has the same history as this node. It is stored too.
    history_of: Option<NodeId>,
    /// The brokers that have replicas according to the local log, once the state machine has
    /// reported them.
    brokers_with_replicas: Option<Vec<Registration>>,
    /// The other voters that were halted by a conflict when they last responded.
    halted_voters: Vec<NodeId>,
    /// Since when this process has known of conflicting logs, without knowing whether only this
    /// voter or the whole quorum must halt.
    scope_undecided_since: Option<Instant>,
}

/// Whether the detector has just recorded a conflict, so that the node must leave its role.
#[derive(Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(super) enum ConflictAction {
    None,
    Halt,
}

/// What the other extensions know about a leader whose fetch response this node has rejected.
#[derive(Clone, Copy)]
pub(super) struct RejectedLeader {
    /// Whether the leader has sent BeginQuorumEpoch to this node in its epoch.
    pub(super) has_announced_itself: bool,
    /// Whether this node's fetch named this node as the replica.
    pub(super) has_seen_local_id: bool,
    /// Whether this node is recovering from a loss of its own state.
    pub(super) has_local_loss: bool,
}

impl ConflictDetector {
    pub(super) fn new(stored: Option<&QuorumState>) -> Self {
        Self {
            conflict: stored.and_then(|state| state.conflict),
            history_of: stored.and_then(|state| state.history_of),
            ..Self::default()
        }
    }

    pub(super) const fn conflict(&self) -> Option<HistoryConflict> {
        self.conflict
    }

    /// Which of the conflict's two voters has the same history as this node, if that is known.
    pub(super) const fn history_of(&self) -> Option<NodeId> {
        self.history_of
    }

    /// Whether this node knows of a conflict, and the operator has not chosen a history on it yet.
    pub(super) fn is_halted(&self) -> bool {
        self.conflict.is_some_and(HistoryConflict::is_unresolved)
    }

    /// Whether this node needs the brokers that have replicas in its log, to decide whether the
    /// whole quorum must halt.
    pub(super) fn needs_brokers_with_replicas(&self) -> bool {
        self.is_halt_scope_undecided() && self.brokers_with_replicas.is_none()
    }

    fn is_halt_scope_undecided(&self) -> bool {
        self.conflict
            .is_some_and(|conflict| conflict.halt_scope == HaltScope::Undecided)
    }

    pub(super) fn set_brokers_with_replicas(&mut self, brokers: Vec<Registration>) {
        self.brokers_with_replicas = Some(brokers);
    }

    /// The quorum has committed a new record in the chosen history, so the conflict is over.
    pub(super) const fn on_recovery_complete(&mut self) {
        self.conflict = None;
    }

    /// Checks whether another node names a second leader for the current epoch (step 1).
    pub(super) fn on_leader_claim(
        &mut self,
        state: ProtocolState<'_>,
        claim: LeaderClaim,
        has_live_leader: bool,
        step: &mut Step,
    ) -> ConflictAction {
        let Some(known_leader) = state.leader() else {
            return ConflictAction::None;
        };
        let is_second_leader = claim.epoch == state.epoch && claim.leader != known_leader;
        if !is_second_leader || self.conflict.is_some() {
            return ConflictAction::None;
        }

        // Only voters can halt the quorum. If another node is involved, only this process stops.
        let leaders = [known_leader, claim.leader];
        let are_all_voters = leaders
            .iter()
            .all(|leader| state.voters.contains_both(state.config.node, *leader));
        if !are_all_voters {
            let epoch = claim.epoch;
            step.local.push(Output::TwoLeaders { epoch, leaders });
            return ConflictAction::None;
        }

        // The voter without a working leader halts. Any other voter only rejects the claim.
        if !claim.is_from_running_leader || has_live_leader {
            return ConflictAction::None;
        }
        let proof = "this epoch already had a different leader";
        self.record_proof(state, claim.leader, proof, step)
    }

    /// Checks that a fetch response continues the history of the local log.
    pub(super) fn check_fetch_response(
        &self,
        state: ProtocolState<'_>,
        response: &FetchResponse,
    ) -> Result<(), Rejection> {
        // Offsets and epochs of two histories can match by chance, but not the time at which an
        // epoch began.
        let local_start_time = state.log.epoch_start_time(state.log.last_epoch());
        if let (Some(local), Some(remote)) = (local_start_time, response.leader.epoch_start_time)
            && local != remote
        {
            return Err(Rejection::LostCommitted(
                "its log has different records in the last epoch of the local log",
            ));
        }

        let has_chosen_history = state.leader().is_some_and(|leader| {
            self.conflict
                .is_none_or(|conflict| conflict.is_chosen(leader, state.epoch))
        });
        if !has_chosen_history {
            return Err(Rejection::DifferentLog(
                "the operator chose the log of another voter",
            ));
        }
        Ok(())
    }

    /// Checks whether a rejected fetch response proves that the leader has another history (step
    /// 1).
    pub(super) fn on_fetch_rejected(
        &mut self,
        state: ProtocolState<'_>,
        rejection: Rejection,
        response: &FetchResponse,
        facts: RejectedLeader,
        step: &mut Step,
    ) -> ConflictAction {
        let (Rejection::LostCommitted(_), Some(leader)) = (rejection, state.leader()) else {
            return ConflictAction::None;
        };

        // A node with a voter's id may lead a quorum of its own. Such a node neither announces
        // itself to this node, nor adds the epoch's start time to the response to this node's
        // fetch.
        let is_local_voter_of_leader = facts.has_announced_itself
            || (facts.has_seen_local_id && response.leader.epoch_start_time.is_some());
        let are_in_one_quorum =
            is_local_voter_of_leader && state.voters.contains_both(state.config.node, leader);

        // A node that has lost its vote may follow a deposed leader that has never committed a
        // record.
        let is_leader_current = !facts.has_local_loss || response.high_watermark >= 0;

        // A jump of the epoch shows that an operator has accepted the loss.
        let is_loss_accepted = state.epoch >= state.log.last_epoch().least_jump();

        if !are_in_one_quorum || !is_leader_current || is_loss_accepted || self.conflict.is_some() {
            return ConflictAction::None;
        }
        let proof = "the leader lacks committed records of this node";
        self.record_proof(state, leader, proof, step)
    }

    /// Records that this node's log conflicts with that of `leader` (step 2).
    fn record_proof(
        &mut self,
        state: ProtocolState<'_>,
        leader: NodeId,
        proof: &str,
        step: &Step,
    ) -> ConflictAction {
        let mut sides = [state.local_id(), leader];
        sides.sort_unstable();

        let conflict = HistoryConflict {
            kept: None,
            halt_scope: HaltScope::Undecided,
            epoch: state.epoch,
            found: step.now.wall,
            sides,
        };
        self.record_conflict(conflict, proof)
    }

    fn record_conflict(&mut self, conflict: HistoryConflict, proof: &str) -> ConflictAction {
        self.conflict = Some(conflict);
        self.history_of = None;
        self.log_conflict(proof);
        ConflictAction::Halt
    }

    /// Decides whether only this voter or the whole quorum must halt (step 3). `leader_brokers` are
    /// the brokers of the other history, if its active controller has just reported them.
    pub(super) fn decide_halt_scope(
        &mut self,
        state: ProtocolState<'_>,
        leader_brokers: Option<&[Member]>,
        step: &mut Step,
    ) {
        if !self.is_halt_scope_undecided() {
            return;
        }

        let now = step.now.instant;
        let waited_ms = now.since(*self.scope_undecided_since.get_or_insert(now));
        let has_timed_out =
            waited_ms >= SCOPE_DECISION_FETCH_TIMEOUTS * state.config.fetch_timeout_ms;

        let scope = match &self.brokers_with_replicas {
            Some(local_brokers) => HaltScope::decide(local_brokers, leader_brokers),
            None => HaltScope::Undecided,
        };
        let scope = match scope {
            HaltScope::Undecided if !has_timed_out => return,
            // Nothing shows that the partitions are lost already, so a halt may still save them.
            HaltScope::Undecided => HaltScope::Quorum,
            decided => decided,
        };
        self.set_halt_scope(
            scope,
            "this node has compared the brokers that follow each log",
            step,
        );
    }

    fn set_halt_scope(&mut self, scope: HaltScope, why: &str, step: &mut Step) {
        if let Some(conflict) = &mut self.conflict {
            conflict.halt_scope = scope;
        }
        step.quorum_changed = true;
        self.log_conflict(why);
    }

    /// Records whether the voter with this status is halted. If the voters that have halted one by
    /// one leave no majority, the whole quorum halts, so that the operator can choose a history.
    pub(super) fn track_halted_voter(
        &mut self,
        state: ProtocolState<'_>,
        status: &LocalStatus,
        step: &mut Step,
    ) {
        let voter = status.key.id;
        self.halted_voters.retain(|other| *other != voter);
        if !status.conflict.is_some_and(HistoryConflict::is_unresolved) {
            return;
        }
        self.halted_voters.push(voter);

        let has_narrower_scope = self
            .conflict
            .is_some_and(|conflict| conflict.halt_scope != HaltScope::Quorum);
        let all_halted = [&self.halted_voters[..], &[state.local_id()]].concat();
        if has_narrower_scope && state.voters.lacks_majority_without(&all_halted) {
            let why = "too few voters are left for a majority";
            self.set_halt_scope(HaltScope::Quorum, why, step);
        }
    }

    /// Halts this node too, if another voter reports conflicting logs for which the whole quorum
    /// must halt (step 3).
    pub(super) fn adopt_conflict(
        &mut self,
        state: ProtocolState<'_>,
        status: &LocalStatus,
    ) -> ConflictAction {
        let Some(reported) = status.conflict else {
            return ConflictAction::None;
        };
        let are_both_voters = state.is_voter() && state.voters.find(status.key).is_some();
        if reported.halt_scope != HaltScope::Quorum || !are_both_voters {
            return ConflictAction::None;
        }

        // The choice of a history counts only if the operator has made it on this node.
        let adopted = HistoryConflict {
            kept: None,
            ..reported
        };
        let is_new = match self.conflict {
            // Voters with different proofs agree on the greatest conflict.
            Some(local) => local.is_unresolved() && local < reported && local != adopted,
            // After a jump of the epoch, the quorum has recovered from that conflict.
            None => state.epoch.max(status.hint.epoch) < reported.epoch.least_jump(),
        };
        if !is_new {
            return ConflictAction::None;
        }
        self.record_conflict(
            adopted,
            &format!("voter {} has evidence of the conflict", status.key.id),
        )
    }

    /// Records that this node's log has the same history as that of the reporting voter, if that
    /// voter has one of the two conflicting logs (step 4).
    pub(super) fn compare_history(
        &mut self,
        state: ProtocolState<'_>,
        status: &LocalStatus,
        step: &mut Step,
    ) {
        let Some(conflict) = self.conflict else {
            return;
        };
        let needs_comparison = conflict.awaits_choice()
            && self.history_of.is_none()
            && !conflict.sides.contains(&state.local_id());

        // The result stays true only if the other log cannot be set aside any more: its voter is
        // still halted, or has been chosen.
        let voter = status.key.id;
        let reports_choice = |kept| status.conflict == Some(HistoryConflict { kept, ..conflict });
        let is_unchanged_side = conflict.sides.contains(&voter)
            && (reports_choice(None) || reports_choice(Some(voter)));

        if needs_comparison && is_unchanged_side && has_same_history(state, status) {
            self.history_of = Some(voter);
            step.quorum_changed = true;
            tracing::info!(
                "This node's metadata log matches that of voter {}",
                status.key.id
            );
        }
    }

    /// Asks each other voter whether it knows of conflicting logs. These are the only requests of a
    /// halted node.
    pub(super) fn send_queries(
        &self,
        state: ProtocolState<'_>,
        calls: &mut Calls,
        step: &mut Step,
    ) {
        for (voter, peer) in state.voters.peers(state.config) {
            if calls.can_send_to(peer.name, step.now.instant) && !state.is_stopping {
                let kind = CallKind::Probe(Probe::Conflict);
                let query = Request::status_query_in_epoch_0(
                    state.config.request_cluster_id(),
                    Some(voter.key),
                )
                .into();
                calls.send(peer, kind, query, state.config, state.voters, step);
            }
        }
    }

    /// A halted node waits a moment before its next query to `peer`, which has just responded.
    pub(super) fn delay_next_query(&self, calls: &mut Calls, peer: PeerName, now: Instant) {
        if self.is_halted() {
            calls.back_off(peer, now, QUERY_INTERVAL_MS);
        }
    }

    /// Tells the operator of a halted node what has happened, and what to do.
    pub(super) fn log_conflict(&self, proof: &str) {
        let Some(conflict) = self.conflict.filter(|conflict| conflict.is_unresolved()) else {
            return;
        };

        let [first, second] = conflict.choices();
        let variable = Choice::VARIABLE;
        let consequence = match conflict.halt_scope {
            HaltScope::Undecided => {
                "This node has halted, and is checking whether the whole quorum must halt \
                 too"
                .to_owned()
            }
            HaltScope::Voter => {
                "Halting the whole quorum would not protect any partition, so the other voters \
                                 continue. This node keeps its log, and neither votes nor serves \
                                 requests; `kraftd quorum` shows what to do"
                    .to_owned()
            }
            HaltScope::Quorum => format!(
                "This node neither votes nor serves requests until you choose one of the logs. \
                 Compare the logs with `kraftd quorum`. If all voters run kraftd, restart every \
                 voter with --keep-history or {variable} set to {first} or {second}"
            ),
        };
        tracing::error!(
            epoch = conflict.epoch.0,
            "{conflict}: {proof}. {consequence}; see docs/recovery.md#conflicting-metadata-logs"
        );
    }
}

/// Whether the local log and the log with this status belong to one history.
fn has_same_history(state: ProtocolState<'_>, status: &LocalStatus) -> bool {
    // An epoch with the same start time in both logs was written by the same leader.
    let local_start_time = state.log.epoch_start_time(status.last_epoch);
    let shares_last_epoch =
        status.epoch_start_time.is_some() && local_start_time == status.epoch_start_time;

    // If both logs end in that epoch, one is a prefix of the other. If the local log continues in
    // later epochs, it must contain the whole other log.
    let remote_end = OffsetAndEpoch {
        offset: Offset(status.log_end),
        epoch: status.last_epoch,
    };
    let ends_in_same_epoch = state.log.last_epoch() == remote_end.epoch;
    let contains_remote_log = state.log.truncation_point(remote_end) == remote_end.offset;

    shares_last_epoch && (ends_in_same_epoch || contains_remote_log)
}
