//! A node that was formatted again with `--standalone` has the id of a voter and another directory
//! id. It is the only voter of its own quorum, so it would win every election, and the real voters
//! would adopt its epochs.
//!
//! * Such a node refuses the requests for the former voter. So it follows no leader, and its
//!   refusals raise no epoch. A fetch names no receiver, and is answered as usual.
//! * While it has no topics, it has nothing to lose. So it asks its bootstrap servers before it
//!   stands, and stops its process at any sign of another quorum.
//!
//! A quorum after `kraftd recover` has jumped beyond the epochs of the old voters, and they must
//! learn of it.

use crate::raft::calls::{CallKind, Probe};
use crate::raft::machine::{Newcomer, Raft};
use crate::raft::messages::{LocalStatus, RaftError, Request, Response, VoteResponse};
use crate::raft::output::{Output, PeerName};
use crate::raft::step::Step;
use crate::types::{Epoch, Instant, NodeId, Offset, ReplicaKey};

impl Raft {
    /// Whether [`crate::raft::Input::HasTopics`] would change anything.
    pub fn is_unused_sole_voter(&self) -> bool {
        self.newcomer.as_ref().is_some_and(|look| !look.has_topics)
    }

    /// As far as the log shows. A snapshot hides earlier voters.
    fn has_always_been_alone(&self) -> bool {
        self.kraft_version() > 0
            && self.voters.is_only(self.config.node)
            && self.voters.has_never_grown()
            && self.loss().is_none_or(|_| self.log.end() == Offset::ZERO)
    }

    pub(in crate::raft) fn looks_around(&self) -> bool {
        self.look_deadline() < Instant::NEVER
    }

    pub(in crate::raft) fn look_deadline(&self) -> Instant {
        let deadline = self.newcomer.as_ref().and_then(|look| look.deadline);
        deadline.unwrap_or(Instant::NEVER)
    }

    pub(in crate::raft) fn note_newcomer(&mut self) {
        self.newcomer = self.has_always_been_alone().then(|| Newcomer {
            waiting: self.config.bootstrap_peers(),
            deadline: None,
            has_topics: false,
        });
    }

    pub(in crate::raft) fn begin_look(&mut self, now: Instant) {
        if let Some(look) = &mut self.newcomer
            && !look.waiting.is_empty()
        {
            look.deadline = Some(now.plus_ms(self.config.election_timeout_ms));
        }
    }

    pub(in crate::raft) fn note_topics(&mut self) {
        if let Some(look) = &mut self.newcomer {
            look.has_topics = true;
        }
    }

    /// Kafka 3.9 has no pre-vote, so only its own requests reveal its quorum.
    pub(in crate::raft) fn continue_look(&mut self, step: &mut Step) {
        let (now, deadline) = (step.now.instant, self.look_deadline());
        let Some(look) = self.newcomer.as_mut().filter(|_| deadline < Instant::NEVER) else {
            return;
        };
        if look.has_topics || look.waiting.is_empty() || deadline <= now {
            look.deadline = None;
            return self.stand_if_alone(step);
        }
        for peer in look.waiting.clone() {
            if self.calls.is_free(peer.name, now) {
                let request = self.idle_survey(None);
                self.send(
                    peer,
                    CallKind::Probe(Probe::OtherQuorum),
                    request.into(),
                    step,
                );
            }
        }
    }

    pub(in crate::raft) fn look_ended(&mut self, peer: PeerName) {
        if let Some(look) = &mut self.newcomer {
            look.waiting.retain(|waiting| waiting.name != peer);
        }
    }

    pub(in crate::raft) fn look_answered(
        &mut self,
        peer: PeerName,
        response: &VoteResponse,
        step: &mut Step,
    ) {
        self.look_ended(peer);
        let own = self.config.node;
        let has = |view: &LocalStatus, is_meant: &dyn Fn(ReplicaKey) -> bool| {
            view.voters.iter().any(|voter| is_meant(voter.key))
        };
        let leader = response.hint.leader.filter(|id| *id != own.id);
        let member = match response.local_status.as_deref() {
            _ if matches!(response.error, RaftError::Top(_)) => None,
            Some(view) if has(view, &|key| key == own) => None,
            Some(view) if view.log_end > 0 && has(view, &|key| key.names(view.key)) => {
                Some(view.key.id)
            }
            _ => leader,
        };
        if let Some(member) = member.filter(|_| self.is_unrelated(response.hint.epoch)) {
            self.yield_to(member, leader.map(|_| response.hint.epoch), step);
        }
    }

    fn is_unrelated(&self, epoch: Epoch) -> bool {
        self.has_always_been_alone() && self.epoch < epoch.least_jump()
    }

    /// `led` is an epoch in which the other quorum has a leader. After a snapshot, this node may be
    /// the rest of that quorum. A removed voter can then still claim to lead, but no later epoch.
    fn yield_to(&self, member: NodeId, led: Option<Epoch>, step: &mut Step) {
        if self.is_unused_sole_voter()
            && (self.log.snapshot_end().is_none() || led > Some(self.epoch))
        {
            step.local.push(Output::OtherQuorum { member });
        }
    }

    /// The response to a request of a quorum in which another directory has this node's id.
    pub(in crate::raft) fn refuse_other_quorum(
        &self,
        request: &Request,
        step: &mut Step,
    ) -> Option<Response> {
        let own = self.config.node;
        let (cluster, epoch, sender, receiver) = match request {
            // A candidate without records has no quorum behind it.
            Request::Vote(vote) if vote.last_offset > Offset::ZERO => {
                (&vote.cluster_id, vote.epoch, vote.candidate.id, vote.voter)
            }
            Request::BeginQuorumEpoch(begin) => {
                (&begin.cluster_id, begin.epoch, begin.leader_id, begin.voter)
            }
            Request::EndQuorumEpoch(end) => {
                let successor = end.preferred.iter().find(|key| key.id == own.id);
                (
                    &end.cluster_id,
                    end.epoch,
                    end.leader_id,
                    successor.copied(),
                )
            }
            _ => return None,
        };
        let is_for_former_voter = receiver.is_some_and(|key| key.id == own.id && !key.names(own))
            && sender != own.id
            && cluster.as_ref() == Some(&self.config.cluster_id);
        if !is_for_former_voter || !self.is_unrelated(epoch) {
            return None;
        }
        let is_leader = !matches!(request, Request::Vote(_));
        self.yield_to(sender, is_leader.then_some(epoch), step);
        Some(Response::busy(request))
    }
}
