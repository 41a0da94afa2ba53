//! The requests with which a node collects evidence for `recovery.rs`. All are ordinary requests
//! that Kafka's controllers answer, too, and none acknowledges a record or spends a vote.

use super::calls::{Call, CallKind, Probe};
use super::loss::Loss;
use super::machine::{Raft, Step};
use super::messages::{
    CallFault, DescribeQuorumRequest, DescribeQuorumResponse, FetchRequest, PeerResponse,
    RaftError, Request, Response, VoteRequest, VoteResponse,
};
use super::output::{Peer, PeerName};
use crate::types::{ErrorCode, Instant, NodeId, ReplicaKey};

/// Probes without a result are repeated after this time.
const ROUND_MS: u64 = 200;

impl FetchRequest {
    /// See [`Probe::Epoch`].
    pub(super) fn is_epoch_probe(&self) -> bool {
        self.replica.id == NodeId::NONE && self.current_leader_epoch == 0
    }

    /// See [`Probe::LeaderEnd`].
    pub(super) fn is_end_probe(&self) -> bool {
        self.fetch_offset == i64::MAX
    }
}

impl Raft {
    pub(super) fn probe_deadline(&self) -> Instant {
        match self.recovery.is_active() && !self.is_stopping() {
            true => self.recovery.next_round,
            false => Instant::NEVER,
        }
    }

    /// Probes go before other requests, which would keep the connections busy.
    pub(super) fn send_probes(&mut self, step: &mut Step) {
        if !self.recovery.is_active() || self.is_stopping() {
            return;
        }
        let now = step.now.instant;
        if self.recovery.next_round <= now {
            self.recovery.next_round = now.plus_ms(ROUND_MS);
            self.recovery.probed.clear();
        }
        if let (Some(leader), Some(probe)) = (self.leader_peer(), self.leader_probe()) {
            self.send_probe(leader, probe, step);
        }
        for (node, peer) in self.other_voters() {
            if let Some(probe) = self.voter_probe(node.key) {
                self.send_probe(peer, probe, step);
            }
        }
    }

    fn send_probe(&mut self, peer: Peer, (probe, request): (Probe, Request), step: &mut Step) {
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
        let request = self.fetch_probe(self.config.node, self.epoch.0, i64::MAX);
        let is_needed = self.leader_end().is_none();
        is_needed.then_some((Probe::LeaderEnd, request))
    }

    fn voter_probe(&self, voter: ReplicaKey) -> Option<(Probe, Request)> {
        let (last_epoch, last_offset) = self.recovery.longest;
        match self.recovery.loss? {
            Loss::Vote if !self.recovery.replied.contains(&voter.id) => {
                Some((Probe::Epoch, self.fetch_probe(self.replica_key(), 0, 0)))
            }
            // Repeated after a reply, because the request is evidence for its receiver, too. A
            // leader has nothing to add until another epoch begins.
            Loss::Empty | Loss::Copied
                if self.voters.find(self.config.node).is_some()
                    && (self.leader() != Some(voter.id) || self.leader_end().is_none()) =>
            {
                let request = VoteRequest {
                    cluster_id: self.cluster_id(),
                    voter: Some(voter),
                    candidate: self.config.node,
                    epoch: self.epoch,
                    last_epoch,
                    last_offset,
                    pre_vote: true,
                };
                Some((Probe::Log, Request::Vote(request)))
            }
            _ => None,
        }
    }

    fn fetch_probe(&self, replica: ReplicaKey, epoch: i32, fetch_offset: i64) -> Request {
        Request::Fetch(FetchRequest {
            cluster_id: self.cluster_id(),
            replica,
            current_leader_epoch: epoch,
            fetch_offset,
            last_fetched_epoch: epoch,
            high_watermark: -1,
            max_wait_ms: 0,
            max_bytes: 1,
        })
    }

    pub(super) fn probe_answered(&mut self, call: Call, response: PeerResponse, step: &mut Step) {
        let (CallKind::Probe(probe), PeerName::Node(id)) = (call.kind, call.peer) else {
            return;
        };
        let response = match response {
            PeerResponse::Response(response) => response,
            PeerResponse::Fetch { response, .. } => Response::Fetch(response),
            _ => return,
        };
        match (probe, response) {
            (Probe::Epoch, Response::Fetch(response)) => {
                self.accept_response(call, response.error, &response.hint, step);
                if let RaftError::Partition(
                    ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower,
                ) = response.error
                {
                    self.recovery.replied.insert(id);
                }
            }
            (Probe::LeaderEnd, Response::Fetch(response)) => {
                if self.accept_leader_response(call, response.error, &response.hint, step)
                    && let Some(end) = response.diverging.filter(|it| it.epoch == self.epoch)
                {
                    self.recovery.leader_end = Some((end.epoch, end.offset));
                }
            }
            (Probe::Log, Response::Vote(response)) => self.log_compared(call, id, &response, step),
            (Probe::Acknowledged, Response::DescribeQuorum(response)) => match response.error {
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

    pub(super) fn probe_failed(
        &mut self,
        probe: Probe,
        id: NodeId,
        fault: CallFault,
        step: &mut Step,
    ) {
        let waited_ms = step.now.instant.since(self.recovery.leader_seen);
        match (probe, fault) {
            // A voter without the pre-vote (Kafka 3.9) reports its log when it requests votes.
            // With records it does so soon, because it votes for no empty log.
            (Probe::Log, CallFault::Unsupported)
                if waited_ms < 10 * self.config.election_timeout_ms =>
            {
                self.recovery.unreachable.remove(&id);
                self.calls.end_backoff(PeerName::Node(id));
            }
            (Probe::Log, _) => drop(self.recovery.unreachable.insert(id)),
            (Probe::Acknowledged, CallFault::Unsupported) => self.compare_acknowledged(None, step),
            _ => {}
        }
    }

    fn log_compared(&mut self, call: Call, id: NodeId, response: &VoteResponse, step: &mut Step) {
        self.accept_response(call, response.error, &response.hint, step);
        self.recovery.unreachable.remove(&id);
        match response.error.code() {
            ErrorCode::None if response.granted => drop(self.recovery.replied.insert(id)),
            ErrorCode::None if self.recovery.loss == Some(Loss::Empty) => {
                self.set_loss(Some(Loss::VoteAndRecords), step);
            }
            ErrorCode::None | ErrorCode::FencedLeaderEpoch => {}
            _ => drop(self.recovery.unreachable.insert(id)),
        }
    }

    /// A voter that requests votes does not lead, and reports its log.
    pub(super) fn note_vote_request(&mut self, request: &VoteRequest) {
        let recovery = &mut self.recovery;
        let id = request.candidate.id;
        let is_evidence = match recovery.loss {
            Some(Loss::Empty) => true,
            // A wiped voter may have had the only other copy of a record.
            Some(Loss::Copied) => request.last_offset.0 > 0 || self.log.end.0 == 0,
            _ => false,
        };
        if is_evidence && self.voters.ids().contains(&id) {
            let log = (request.last_epoch, request.last_offset);
            recovery.longest = recovery.longest.max(log);
            recovery.replied.insert(id);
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
        if let Some(own) = own.filter(|own| own.log_end > end.0) {
            tracing::warn!(
                "This node acknowledged records below offset {}, but its log ended at {end} when \
                 it started",
                own.log_end
            );
            self.set_loss(Some(Loss::VoteAndRecords), step);
        } else if self.recovery.loss == Some(Loss::Empty) {
            let may_be_voter = own.is_some() || quorum.is_none();
            self.set_loss(may_be_voter.then_some(Loss::VoteAndRecords), step);
        }
    }
}
