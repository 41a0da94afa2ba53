//! The requests with which a node collects evidence for a recovery. All are ordinary requests
//! that Kafka's controllers answer, too, and none acknowledges a record or spends a vote.

use super::loss::Loss;
use crate::raft::calls::{Call, CallKind, Probe};
use crate::raft::machine::Raft;
use crate::raft::messages::{
    CallFault, DescribeQuorumRequest, DescribeQuorumResponse, FetchRequest, PeerResponse,
    RaftError, Request, Response, VoteRequest,
};
use crate::raft::output::{Peer, PeerName};
use crate::raft::step::Step;
use crate::types::{Instant, NodeId};

/// Probes without a result are repeated after this time.
pub(super) const ROUND_MS: u64 = 200;

impl FetchRequest {
    /// With this fetch, a voter of an older kraftd that lost its vote asks for the epoch.
    pub(in crate::raft) fn is_epoch_probe(&self) -> bool {
        self.replica.id == NodeId::NONE && self.current_leader_epoch == 0
    }

    /// See [`Probe::LeaderEnd`].
    pub(in crate::raft) fn is_end_probe(&self) -> bool {
        self.fetch_offset == i64::MAX
    }
}

impl Raft {
    pub(in crate::raft) fn probe_deadline(&self) -> Instant {
        match self.recovery.is_active() && !self.is_stopping() {
            true => self.recovery.next_probes,
            false => Instant::NEVER,
        }
    }

    /// Probes go before other requests, which would keep the connections busy.
    pub(in crate::raft) fn send_probes(&mut self, step: &mut Step) {
        if !self.recovery.is_active() || self.is_stopping() {
            return;
        }
        let now = step.now.instant;
        if self.recovery.next_probes <= now {
            self.recovery.next_probes = now.plus_ms(ROUND_MS);
            self.recovery.probed.clear();
        }
        if let (Some(leader), Some((probe, request))) = (self.leader_peer(), self.leader_probe()) {
            self.send_probe(leader, probe, request, step);
        }
        for (node, peer) in self.voters.peers(&self.config) {
            if let Some(request) = self.empty_probe(node.key) {
                self.send_probe(peer, Probe::Empty, request, step);
            }
        }
        self.send_survey(step);
    }

    pub(super) fn send_probe(
        &mut self,
        peer: Peer,
        probe: Probe,
        request: Request,
        step: &mut Step,
    ) {
        if self.calls.is_free(peer.name, step.now.instant)
            && self.recovery.probed.insert((peer.name, probe))
        {
            self.send(peer, CallKind::Probe(probe), request.into(), step);
        }
    }

    fn leader_probe(&self) -> Option<(Probe, Request)> {
        if self.recovery.unchecked_end.is_some() {
            let request = Request::DescribeQuorum(DescribeQuorumRequest);
            return Some((Probe::Acknowledged, request));
        }
        let request = Request::Fetch(FetchRequest {
            cluster_id: self.config.request_cluster_id(),
            replica: self.config.node,
            current_leader_epoch: self.epoch.0,
            fetch_offset: i64::MAX,
            last_fetched_epoch: self.epoch.0,
            high_watermark: -1,
            max_wait_ms: 0,
            max_bytes: 1,
            declines_leadership: false,
        });
        let is_needed = self.recovery.leader_end_in(self.epoch).is_none();
        is_needed.then_some((Probe::LeaderEnd, request))
    }

    pub(in crate::raft) fn probe_answered(
        &mut self,
        call: Call,
        response: PeerResponse,
        step: &mut Step,
    ) {
        let response = match response {
            PeerResponse::Response(response) => response,
            PeerResponse::Fetch { response, .. } => Response::Fetch(response),
            _ => return,
        };
        let CallKind::Probe(probe) = call.kind else {
            return;
        };
        match (probe, call.peer, response) {
            (Probe::Survey(round), _, Response::Vote(response)) => {
                self.survey_answered(round, call, response, step);
            }
            (Probe::OtherQuorum, peer, Response::Vote(response)) => {
                self.look_answered(peer, &response, step);
            }
            (Probe::Empty, PeerName::Node(id), Response::Vote(response)) => {
                self.empty_probe_answered(call, id, &response, step);
            }
            (Probe::LeaderEnd, _, Response::Fetch(response)) => {
                if self.accept_leader_response(call, response.error, &response.hint, step)
                    && let Some(end) = response.diverging.filter(|it| it.epoch == self.epoch)
                {
                    self.recovery.leader_end = Some((end.epoch, end.offset));
                }
            }
            (Probe::Acknowledged, _, Response::DescribeQuorum(response)) => match response.error {
                // DescribeQuorum needs a right that controllers may lack.
                RaftError::Top(_) => self.compare_acknowledged(None, step),
                error if self.accept_leader_response(call, error, &response.hint, step) => {
                    self.compare_acknowledged(Some(&response), step);
                }
                _ => {}
            },
            _ => {}
        }
    }

    pub(in crate::raft) fn probe_failed(
        &mut self,
        probe: Probe,
        peer: PeerName,
        fault: CallFault,
        step: &mut Step,
    ) {
        match (probe, peer) {
            (Probe::Survey(round), _) => {
                self.recovery.rounds.failed(round, peer, fault);
                // The node may be the leader: a backoff after each round would block all fetches.
                if fault == CallFault::Unsupported {
                    self.calls.end_backoff(peer);
                }
            }
            (Probe::OtherQuorum, _) => self.look_ended(peer),
            (Probe::Empty, PeerName::Node(id)) => self.empty_probe_failed(id, fault, step),
            (Probe::Acknowledged, _) if fault == CallFault::Unsupported => {
                self.compare_acknowledged(None, step);
            }
            _ => {}
        }
    }

    /// A voter that requests votes reports its log.
    pub(in crate::raft) fn note_vote_request(&mut self, request: &VoteRequest, now: Instant) {
        let is_voter = || self.voters.ids().contains(&request.candidate.id);
        match self.loss() {
            Some(Loss::Empty) if is_voter() => self.recovery.first_start.note(request),
            None | Some(Loss::Empty) => {}
            Some(_) => self.recovery.rounds.note(request, now),
        }
    }

    /// An old state of the disk looks like a normal restart, but the leader remembers what this
    /// node acknowledged. An empty node learns whether it is a voter.
    fn compare_acknowledged(&mut self, quorum: Option<&DescribeQuorumResponse>, step: &mut Step) {
        let Some(end) = self.recovery.unchecked_end.take() else {
            return;
        };
        let mut voters = quorum.iter().flat_map(|it| &it.voters);
        let own = voters.find(|voter| voter.key.names(self.config.node));
        if self.loss() == Some(Loss::Empty) {
            let may_be_voter = own.is_some() || quorum.is_none();
            self.set_loss(may_be_voter.then_some(Loss::VoteAndRecords), step);
        } else if let Some(own) = own.filter(|own| own.log_end > end.0) {
            tracing::warn!(
                "This node acknowledged records below offset {}, but its log ended at {end} when \
                 it started",
                own.log_end
            );
            self.set_loss(Some(Loss::Copied), step);
        }
    }
}
