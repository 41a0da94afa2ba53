//! Two histories with one cluster id, as after a majority of empty voters has started a cluster.
//!
//! 1. **Proof.** A voter finds that a leader contradicts its log: the epoch had another leader or
//!    another first record, or the leader lacks committed records. The leader must be a known
//!    voter. A jump of the epoch since the voter's last record means that the loss was accepted:
//!    that voter only rejects the leader.
//! 2. **LossSeverity.** The voter stores a [`HistoryConflict`] with its vote. From then on it is *frozen*: it does
//!    not vote, lead, fetch or serve. Its refusals carry the mark.
//! 3. **HaltScope.** The other voters adopt the mark only if their stop saves partitions. The frozen
//!    voter decides that once, from the brokers that the leader reports ([`HaltScope::decide`]).
//! 4. **Holders.** The mark names one voter of each history. Each other voter compares its log with
//!    theirs, and stores whose history it has.
//! 5. **Choice.** The operator names one of the two. At their next start, the voters that are not
//!    known to have that history set their logs aside. The usual recovery follows, as with
//!    `--accept-lost-log`, so the longest log leads. Until its end, a node supports only the logs
//!    that have outlasted the choice, and what continues them after the jump.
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

use crate::raft::calls::{Call, CallKind, Probe};
use crate::raft::follower::rejection::Rejection;
use crate::raft::machine::Raft;
use crate::raft::messages::{
    FetchResponse, LocalStatus, PeerResponse, Request, Response, VoteRequest,
};
use crate::raft::output::{Output, PeerName};
use crate::raft::roles::Role;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::conflict::{Choice, HaltScope, HistoryConflict, Member};
use crate::types::{Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey};

/// The time between two comparisons of the marks of frozen voters.
const COMPARE_MS: u64 = 250;

/// Brokers have so many fetch timeouts to reach a new leader. Java's leader reports none.
const UNDECIDED_TIMEOUTS: u64 = 5;

impl Raft {
    /// The mark of this node, until the recovery after the operator's choice has ended.
    pub const fn conflict(&self) -> Option<HistoryConflict> {
        self.recovery.split
    }

    /// Whether this node waits for the operator's choice.
    pub fn is_halted_by_conflict(&self) -> bool {
        self.conflict().is_some_and(|it| it.kept.is_none())
    }

    /// Whether `node` can only have the chosen history in `epoch`, if there was a choice.
    pub(in crate::raft) fn is_chosen(&self, node: NodeId, epoch: Epoch) -> bool {
        let is_chosen =
            |it: HistoryConflict| it.kept == Some(node) || epoch >= it.epoch.least_jump();
        self.conflict().is_none_or(is_chosen)
    }

    /// Whether a candidate's log, which ends in `epoch`, has the chosen history. A survey has only
    /// the answers of nodes that have carried the choice out.
    pub(in crate::raft) fn has_chosen_log(&self, node: NodeId, epoch: Epoch) -> bool {
        let mut answers = self
            .recovery
            .rounds
            .last
            .iter()
            .flat_map(|round| &round.answers);
        self.is_chosen(node, epoch)
            || answers.any(|answer| answer.key.id == node && answer.log.0 == epoch)
    }

    /// One leader has written an epoch with one birth. If both logs end there, one is the start of
    /// the other. If this log goes on, it must have the whole other log.
    fn has_history_of(&self, view: &LocalStatus) -> bool {
        let end = OffsetAndEpoch {
            offset: Offset(view.log_end),
            epoch: view.last_epoch,
        };
        view.epoch_start_time.is_some()
            && self.log.birth(end.epoch) == view.epoch_start_time
            && (self.log.last_epoch() == end.epoch || self.log.truncation_point(end) == end.offset)
    }

    /// The other log is frozen or chosen, so the result stays true.
    fn note_history(&mut self, view: &LocalStatus, step: &mut Step) {
        let Some(split) = self.conflict().filter(|split| split.awaits_choice()) else {
            return;
        };
        let is_side = |id: NodeId| split.sides.contains(&id);
        let is_unchanged = |kept| view.conflict == Some(HistoryConflict { kept, ..split });
        if (is_unchanged(None) || is_unchanged(Some(view.key.id)))
            && is_side(view.key.id)
            && !is_side(self.config.node.id)
            && self.recovery.history_of.is_none()
            && self.has_history_of(view)
        {
            self.recovery.history_of = Some(view.key.id);
            step.quorum_changed = true;
            tracing::info!("This node has the history of voter {}", view.key.id);
        }
    }

    /// Whether a survey may count the log of this controller.
    pub(super) fn shares_choice(&self, view: &LocalStatus) -> bool {
        match (self.conflict(), view.conflict) {
            (Some(own), None) => view.log_end == 0 || view.last_epoch >= own.epoch.least_jump(),
            (Some(own), Some(other)) => own == other,
            (None, other) => other.is_none_or(|it| it.kept.is_some()),
        }
    }

    /// A controller of this cluster names the leader of an epoch. If a node that is no voter is
    /// involved, only this process stops. Among voters, the one without a working leader freezes
    /// when the other `still_leads`. Any other claim is only rejected.
    pub(in crate::raft) fn check_second_leader(
        &mut self,
        (epoch, leader): (Epoch, NodeId),
        still_leads: bool,
        step: &mut Step,
    ) {
        let known = self
            .leader()
            .filter(|id| epoch == self.epoch && *id != leader);
        let Some(known) = known.filter(|_| self.conflict().is_none()) else {
            return;
        };
        let leaders = [known, leader];
        if !leaders
            .iter()
            .all(|id| self.voters.has_both(self.config.node, *id))
        {
            step.local.push(Output::TwoLeaders { epoch, leaders });
        } else if still_leads && !self.has_live_leader(step.now.instant) {
            self.prove_split(leader, "this epoch has had another leader", step);
        }
    }

    /// Offsets and epochs of two histories can fit by chance, but the times differ.
    pub(in crate::raft) fn check_history(&self, response: &FetchResponse) -> Result<(), Rejection> {
        let births = self
            .log
            .birth(self.log.last_epoch())
            .zip(response.leader.epoch_start_time);
        if births.is_some_and(|(own, theirs)| own != theirs) {
            return Err(Rejection::LostCommitted(
                "its log has other records in the last epoch of this log",
            ));
        }
        match self
            .leader()
            .is_some_and(|id| self.is_chosen(id, self.epoch))
        {
            true => Ok(()),
            false => Err(Rejection::DifferentLog(
                "the operator chose the log of another voter",
            )),
        }
    }

    /// This follower has rejected a response of its leader.
    pub(in crate::raft) fn check_rejection(
        &mut self,
        why: Rejection,
        response: &FetchResponse,
        step: &mut Step,
    ) {
        // A node with a voter's id may lead a quorum of its own. It sends this node neither sign.
        let is_mutual = self.announced_in == Some(self.epoch)
            || (response.leader.epoch_start_time.is_some()
                && self.replica_key() == self.config.node);
        // Without its vote, this node may follow a deposed leader that never committed a record.
        let is_current = self.loss().is_none() || response.high_watermark >= 0;
        if let (Rejection::LostCommitted(_), Some(leader)) = (why, self.leader())
            && is_mutual
            && is_current
            && self.voters.has_both(self.config.node, leader)
            && self
                .recovery
                .is_new_split(self.log.last_epoch(), self.epoch)
        {
            self.prove_split(
                leader,
                "the leader lacks committed records of this node",
                step,
            );
        }
    }

    fn prove_split(&mut self, leader: NodeId, proof: &str, step: &mut Step) {
        let mut sides = [self.config.node.id, leader];
        sides.sort_unstable();
        let split = HistoryConflict {
            kept: None,
            halt_scope: HaltScope::Undecided,
            epoch: self.epoch,
            found: step.now.wall,
            sides,
        };
        self.freeze(split, proof, step);
    }

    /// Whether this node waits for [`crate::raft::Input::BrokersWithReplicas`].
    pub fn needs_brokers_with_replicas(&self) -> bool {
        self.is_undecided() && self.recovery.holders.is_none()
    }

    fn is_undecided(&self) -> bool {
        self.conflict()
            .is_some_and(|split| split.halt_scope == HaltScope::Undecided)
    }

    /// `members` are the brokers of the active controller, if it has just reported them.
    pub(in crate::raft) fn decide_reach(&mut self, members: Option<&[Member]>, step: &mut Step) {
        if !self.is_undecided() {
            return;
        }
        let (recovery, now) = (&mut self.recovery, step.now.instant);
        let waited_ms = now.since(*recovery.undecided_since.get_or_insert(now));
        let holders = recovery.holders.as_deref();
        let reach = match holders.map_or(HaltScope::Undecided, |holders| {
            HaltScope::decide(holders, members)
        }) {
            HaltScope::Undecided
                if waited_ms < UNDECIDED_TIMEOUTS * self.config.fetch_timeout_ms =>
            {
                return;
            }
            HaltScope::Undecided => HaltScope::Quorum,
            reach => reach,
        };
        self.set_reach(reach, "this node has compared the brokers of both", step);
    }

    fn set_reach(&mut self, reach: HaltScope, why: &str, step: &mut Step) {
        self.recovery.split = self.conflict().map(|split| HistoryConflict {
            halt_scope: reach,
            ..split
        });
        step.quorum_changed = true;
        self.log_split(why);
    }

    /// If the voters that have stopped one by one leave no majority, the operator must choose.
    fn note_stopped(&mut self, view: &LocalStatus, step: &mut Step) {
        let (id, stopped) = (view.key.id, &mut self.recovery.stopped_voters);
        stopped.retain(|other| *other != id);
        if view.conflict.is_none_or(|split| split.kept.is_some()) {
            return;
        }
        stopped.push(id);
        let all = [&stopped[..], &[self.config.node.id]].concat();
        if let Role::Leader(leader) = &mut self.role {
            leader.forget_loss_of(id);
        }
        let is_alone = |split: HistoryConflict| split.halt_scope != HaltScope::Quorum;
        if self.conflict().is_some_and(is_alone) && self.voters.cannot_win(&all) {
            self.set_reach(
                HaltScope::Quorum,
                "too few voters are left for a majority",
                step,
            );
        }
    }

    fn freeze(&mut self, split: HistoryConflict, proof: &str, step: &mut Step) {
        (self.recovery.split, self.recovery.history_of) = (Some(split), None);
        self.log_split(proof);
        let to = match self.role {
            Role::Resigned(_) => return,
            Role::Leader(_) => Transition::Resigned {
                preferred: Vec::new(),
            },
            _ => Transition::Unattached {
                epoch: self.epoch,
                leader: self.leader(),
            },
        };
        self.transition(step, to, "there are two histories");
    }

    pub(in crate::raft) fn log_split(&self, proof: &str) {
        let Some(split) = self.conflict().filter(|_| self.is_halted_by_conflict()) else {
            return;
        };
        let ([first, second], variable) = (split.choices(), Choice::VARIABLE);
        let consequence = match split.halt_scope {
            HaltScope::Undecided => {
                "This node has stopped, and checks whether the quorum must stop too".to_owned()
            }
            HaltScope::Voter => {
                "A stop of the quorum would save no partition, so the other voters \
                             continue. This node keeps its log, and neither votes nor serves; \
                             `kraftd quorum` shows what to do"
                    .to_owned()
            }
            HaltScope::Quorum => format!(
                "This node neither votes nor serves until you choose one. Compare them with \
                 `kraftd quorum`. If all voters run kraftd, then restart them with \
                 --keep-history or {variable} set to {first} or {second}"
            ),
        };
        tracing::error!(
            epoch = split.epoch.0,
            "{split}: {proof}. {consequence}; see \"Two histories\" in docs/recovery.md"
        );
    }

    /// Adopts the mark in the response of a voter. A choice counts only from the own operator.
    pub(in crate::raft) fn compare_marks(
        &mut self,
        call: Call,
        response: &PeerResponse,
        step: &mut Step,
    ) {
        let view = match response {
            PeerResponse::Response(Response::Vote(it)) => it.local_status.as_deref(),
            PeerResponse::Response(
                Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it),
            ) => it.local_status.as_deref(),
            _ => None,
        };
        let view = view.filter(|view| {
            view.cluster_id == self.config.cluster_id && call.peer == PeerName::Node(view.key.id)
        });
        if let Some(members) = view.and_then(|view| view.members.as_deref()) {
            self.decide_reach(Some(members), step);
        }
        if let Some(view) = view {
            self.note_stopped(view, step);
        }
        if let Some((view, split)) = view.and_then(|it| Some((it, it.conflict?)))
            && split.halt_scope == HaltScope::Quorum
            && [view.key, self.config.node]
                .iter()
                .all(|it| self.voters.find(*it).is_some())
        {
            let adopted = HistoryConflict {
                kept: None,
                ..split
            };
            let is_new = match self.conflict() {
                Some(own) => self.is_halted_by_conflict() && own < split && own != adopted,
                None => self.epoch.max(view.hint.epoch) < split.epoch.least_jump(),
            };
            if is_new {
                self.freeze(
                    adopted,
                    &format!("voter {} has the proof", view.key.id),
                    step,
                );
            }
        }
        if let Some(view) = view {
            self.note_history(view, step);
        }
        if self.is_halted_by_conflict() {
            self.calls.back_off(call.peer, step.now.instant, COMPARE_MS);
        }
    }

    /// In epoch 0, a survey changes nothing on Java's controller, which answers with its leader.
    pub(in crate::raft) fn idle_survey(&self, voter: Option<ReplicaKey>) -> Request {
        Request::StatusQuery(VoteRequest {
            cluster_id: self.config.request_cluster_id(),
            voter,
            candidate: VoteRequest::NO_CANDIDATE,
            epoch: Epoch(0),
            last_epoch: Epoch(0),
            last_offset: Offset::ZERO,
            pre_vote: true,
        })
    }

    /// The only requests of a frozen node.
    pub(in crate::raft) fn request_marks(&mut self, step: &mut Step) {
        for (node, peer) in self.voters.peers(&self.config) {
            if self.calls.is_free(peer.name, step.now.instant) && !self.is_stopping() {
                let request = self.idle_survey(Some(node.key));
                self.send(peer, CallKind::Probe(Probe::Split), request.into(), step);
            }
        }
    }

    /// The response of a node that stands aside, unless the request only reads its state.
    pub(in crate::raft) fn refusal(&self, request: &Request) -> Option<Response> {
        let only_reads = matches!(
            request,
            Request::DescribeQuorum(_) | Request::DescribeLocalStatus
        );
        (self.stands_aside() && !only_reads).then(|| Response::busy(request))
    }

    pub(in crate::raft) fn add_mark(&self, response: &mut Response, listener: &str, step: &Step) {
        let own = match response {
            _ if self.conflict().is_none() && !self.awaits_run() => return,
            Response::Vote(it) => &mut it.local_status,
            Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it) => &mut it.local_status,
            _ => return,
        };
        *own = Some(Box::new(self.own_view(listener, step)));
    }
}
