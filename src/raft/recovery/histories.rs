//! Two histories with one cluster id, as after a majority of empty voters has started a cluster.
//!
//! 1. **Proof.** An epoch has two leaders, or two first records; or a leader lacks committed
//!    records of a replica. The other node must be a known voter. A jump of the epoch since the
//!    replica's last record means that the loss was accepted: that replica only rejects the leader.
//! 2. **Mark.** The voter stores a [`Split`] with its vote. From then on it is *frozen*: it does
//!    not vote, lead, fetch or serve. Its refusals carry the mark, and the other voters adopt it.
//! 3. **Choice.** The operator names one voter. At their next start, all others set their logs
//!    aside. The usual recovery follows, as with `--accept-lost-log`, but until its end a node
//!    supports only the chosen log and what continues that log after the jump.

use crate::raft::calls::{Call, CallKind, Probe};
use crate::raft::follower::rejection::Rejection;
use crate::raft::machine::Raft;
use crate::raft::messages::{FetchResponse, OwnView, PeerResponse, Request, Response, VoteRequest};
use crate::raft::output::{Output, PeerName};
use crate::raft::roles::Role;
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::split::{Choice, Split};
use crate::types::{Epoch, NodeId, Offset};

/// The time between two comparisons of the marks of frozen voters.
const COMPARE_MS: u64 = 250;

impl Raft {
    /// The mark of this node, until the recovery after the operator's choice has ended.
    pub const fn split(&self) -> Option<Split> {
        self.recovery.split
    }

    /// Whether this node waits for the operator's choice.
    pub fn is_frozen(&self) -> bool {
        self.split().is_some_and(|it| it.kept.is_none())
    }

    /// Whether `node` can only have the chosen history in `epoch`, if there was a choice.
    pub(in crate::raft) fn is_chosen(&self, node: NodeId, epoch: Epoch) -> bool {
        let is_chosen = |it: Split| it.kept == Some(node) || epoch >= it.epoch.least_jump();
        self.split().is_none_or(is_chosen)
    }

    /// Whether a survey may count the log of this controller.
    pub(super) fn shares_choice(&self, view: &OwnView) -> bool {
        match (self.split(), view.split) {
            (Some(own), None) => view.log_end == 0 || view.last_epoch >= own.epoch.least_jump(),
            (Some(own), Some(other)) => own == other,
            (None, other) => other.is_none_or(|it| it.kept.is_some()),
        }
    }

    /// A controller of this cluster names the leader of an epoch. If a node that is no voter is
    /// involved, only this process stops. A voter that leads will announce itself, so hearsay of
    /// one is only rejected.
    pub(in crate::raft) fn check_second_leader(
        &mut self,
        (epoch, leader): (Epoch, NodeId),
        is_of_voter: bool,
        step: &mut Step,
    ) {
        let known = self
            .leader()
            .filter(|id| epoch == self.epoch && *id != leader);
        let Some(known) = known.filter(|_| self.split().is_none()) else {
            return;
        };
        let leaders = [known, leader];
        if !leaders
            .iter()
            .all(|id| self.voters.has_both(self.config.node, *id))
        {
            step.local.push(Output::TwoLeaders { epoch, leaders });
        } else if is_of_voter {
            self.prove_split(leaders, "both have led this epoch", step);
        }
    }

    /// Offsets and epochs of two histories can fit by chance, but the times differ.
    pub(in crate::raft) fn check_history(&self, response: &FetchResponse) -> Result<(), Rejection> {
        let births = self
            .log
            .birth(self.log.last_epoch())
            .zip(response.leader.birth);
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
            || (response.leader.birth.is_some() && self.replica_key() == self.config.node);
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
            self.prove_loss(leader, step);
        }
    }

    /// Of this voter and the voter `other`, the leader lacks commits of the follower.
    pub(in crate::raft) fn prove_loss(&mut self, other: NodeId, step: &mut Step) {
        let proof = "the leader lacks committed records of the other";
        self.prove_split([self.config.node.id, other], proof, step);
    }

    fn prove_split(&mut self, mut sides: [NodeId; 2], proof: &str, step: &mut Step) {
        sides.sort_unstable();
        let split = Split {
            kept: None,
            epoch: self.epoch,
            found: step.now.wall,
            sides,
        };
        self.freeze(split, proof, step);
    }

    fn freeze(&mut self, split: Split, proof: &str, step: &mut Step) {
        self.recovery.split = Some(split);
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
        if let Some(split) = self.split().filter(|_| self.is_frozen()) {
            let ([first, second], variable) = (split.choices(), Choice::VARIABLE);
            tracing::error!(
                epoch = split.epoch.0,
                "{split}: {proof}. This node neither votes nor serves until you choose one. \
                 Compare them with `kraftd quorum`, then restart all voters with --keep-history \
                 or {variable} set to {first} or {second}; see \"Two histories\" in \
                 docs/recovery.md"
            );
        }
    }

    /// Adopts the mark in the response of a voter. A choice counts only from the own operator.
    pub(in crate::raft) fn compare_marks(
        &mut self,
        call: Call,
        response: &PeerResponse,
        step: &mut Step,
    ) {
        let view = match response {
            PeerResponse::Response(Response::Vote(it)) => it.own.as_deref(),
            PeerResponse::Response(
                Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it),
            ) => it.own.as_deref(),
            _ => None,
        };
        if let Some((view, split)) = view.and_then(|it| Some((it, it.split?)))
            && view.cluster_id == self.config.cluster_id
            && call.peer == PeerName::Node(view.key.id)
            && [view.key, self.config.node]
                .iter()
                .all(|it| self.voters.find(*it).is_some())
        {
            let adopted = Split {
                kept: None,
                ..split
            };
            let is_new = match self.split() {
                Some(own) => self.is_frozen() && own < split && own != adopted,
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
        if self.is_frozen() {
            self.calls.back_off(call.peer, step.now.instant, COMPARE_MS);
        }
    }

    /// The only requests of a frozen node. With epoch 0 they change nothing on Java's voters.
    pub(in crate::raft) fn request_marks(&mut self, step: &mut Step) {
        for (node, peer) in self.voters.peers(&self.config) {
            if self.calls.is_free(peer.name, step.now.instant) && !self.is_stopping() {
                let request = Request::Survey(VoteRequest {
                    cluster_id: self.config.request_cluster_id(),
                    voter: Some(node.key),
                    candidate: VoteRequest::NO_CANDIDATE,
                    epoch: Epoch(0),
                    last_epoch: Epoch(0),
                    last_offset: Offset::ZERO,
                    pre_vote: true,
                });
                self.send(peer, CallKind::Probe(Probe::Split), request.into(), step);
            }
        }
    }

    /// The response of a frozen node, unless the request only reads its state.
    pub(in crate::raft) fn refusal(&self, request: &Request) -> Option<Response> {
        let only_reads = matches!(
            request,
            Request::DescribeQuorum(_) | Request::DescribeOwnView
        );
        (self.is_frozen() && !only_reads).then(|| Response::busy(request))
    }

    pub(in crate::raft) fn add_mark(&self, response: &mut Response, listener: &str, step: &Step) {
        let own = match response {
            _ if self.split().is_none() => return,
            Response::Vote(it) => &mut it.own,
            Response::BeginQuorumEpoch(it) | Response::EndQuorumEpoch(it) => &mut it.own,
            _ => return,
        };
        *own = Some(Box::new(self.own_view(listener, step)));
    }
}
