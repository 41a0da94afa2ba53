//! The requests with which a node collects evidence for its recovery.
//!
//! All probes are ordinary requests that the Java controller answers too. None of them acknowledges
//! a record or spends a vote.

use super::rounds::QUERY_ROUND_INTERVAL_MS;
use super::{LogVerification, LossRecovery};
use crate::raft::calls::{CallKind, Calls, Probe};
use crate::raft::loss::Loss;
use crate::raft::messages::{
    CallFault, DescribeQuorumRequest, DescribeQuorumResponse, FetchRequest, FetchResponse, Request,
    VoteRequest, VoteResponse,
};
use crate::raft::output::{Peer, PeerName};
use crate::raft::protocol_state::ProtocolState;
use crate::raft::step::Step;
use crate::types::conflict::HistoryConflict;
use crate::types::{Epoch, ErrorCode, Instant, NodeId, Offset, ReplicaKey};

impl LossRecovery {
    /// When the probes without a result are repeated.
    pub(in crate::raft::extensions) fn probe_deadline(&self, state: ProtocolState<'_>) -> Instant {
        if self.is_active() && !state.is_stopping {
            self.next_probes_at
        } else {
            Instant::NEVER
        }
    }

    /// Sends the probes that this node needs, each at most once in an interval.
    pub(in crate::raft::extensions) fn send_probes(
        &mut self,
        state: ProtocolState<'_>,
        calls: &mut Calls,
        step: &mut Step,
    ) {
        let now = step.now.instant;
        if state.is_stopping {
            return;
        }
        if self.next_probes_at <= now {
            self.next_probes_at = now.plus_ms(QUERY_ROUND_INTERVAL_MS);
            self.sent_probes.clear();
        }

        for (peer, probe, request) in self.needed_probes(state) {
            if calls.can_send_to(peer.name, now) && self.sent_probes.insert((peer.name, probe)) {
                let kind = CallKind::Probe(probe);
                calls.send(peer, kind, request.into(), state.config, state.voters, step);
            }
        }
    }

    /// The probes whose results this node lacks, each with its receiver.
    fn needed_probes(&self, state: ProtocolState<'_>) -> Vec<(Peer, Probe, Request)> {
        let mut probes = Vec::new();

        if let Some(leader) = state.leader_peer() {
            if self.unverified_log_end.is_some() {
                let request = Request::DescribeQuorum(DescribeQuorumRequest);
                probes.push((leader, Probe::AcknowledgedEnd, request));
            } else if self.leader_log_end_in(state.epoch).is_none() {
                probes.push((leader, Probe::LeaderLogEnd, log_end_probe(state)));
            }
        }

        // This probe is repeated even after a response, because it is evidence for its receiver
        // too.
        if self.loss == Some(Loss::Empty) && state.is_voter() {
            for (voter, peer) in state.voters.peers(state.config) {
                let pre_vote = empty_log_probe(state, voter.key);
                probes.push((peer.clone(), Probe::EmptyLog, pre_vote));

                if self.new_cluster_check.needs_epoch_of(voter.key.id) {
                    let fetch = Request::fetch_in_epoch_0(state.config.request_cluster_id());
                    probes.push((peer, Probe::FirstEpoch, fetch));
                }
            }
        }

        probes.extend(self.rounds.pending_queries(state));
        probes
    }

    /// The leader has responded to the probe for its log end.
    pub(in crate::raft::extensions) fn on_log_end_response(
        &mut self,
        state: ProtocolState<'_>,
        response: &FetchResponse,
    ) {
        if let Some(end) = response.diverging
            && end.epoch == state.epoch
        {
            self.leader_log_end = Some(end);
        }
    }

    /// `voter` has responded to the pre-vote with an empty log.
    pub(in crate::raft::extensions) fn on_new_cluster_probe_response(
        &mut self,
        voter: NodeId,
        response: &VoteResponse,
    ) {
        self.new_cluster_check.on_probe_response(voter, response);
    }

    /// The pre-vote with an empty log has got no response from `voter`.
    pub(in crate::raft::extensions) fn on_new_cluster_probe_failed(
        &mut self,
        calls: &mut Calls,
        voter: NodeId,
        fault: CallFault,
    ) {
        if fault == CallFault::Unsupported {
            self.new_cluster_check.on_probe_unsupported(voter);
            calls.end_backoff(PeerName::Node(voter));
        } else {
            self.new_cluster_check.on_unreachable(voter);
        }
    }

    /// `voter`, which lacks the pre-vote, has responded to the fetch in epoch 0.
    pub(in crate::raft::extensions) fn on_first_epoch_probe_response(
        &mut self,
        voter: NodeId,
        response: &FetchResponse,
    ) {
        self.new_cluster_check.on_fetch_response(voter, response);
    }

    /// `peer` has responded to the status query of round `number`.
    pub(in crate::raft::extensions) fn on_status_response(
        &mut self,
        state: ProtocolState<'_>,
        conflict: Option<HistoryConflict>,
        number: u64,
        peer: PeerName,
        response: VoteResponse,
        now: Instant,
    ) {
        match response.error.code() {
            // The query is repeated in the new epoch.
            ErrorCode::FencedLeaderEpoch => {}
            // Another node has this address, so the controller that was meant is silent.
            ErrorCode::InconsistentClusterId | ErrorCode::InvalidVoterKey => {
                self.rounds.on_query_failed(number, peer, CallFault::Closed);
            }
            _ => {
                let clock = self
                    .rounds
                    .on_response(state, conflict, number, peer, response);
                if let Some((controller, time)) = clock {
                    self.clocks.record(controller, time, now);
                }
            }
        }
    }

    /// The status query of round `number` has got no response from `peer`.
    pub(in crate::raft::extensions) fn on_status_query_failed(
        &mut self,
        calls: &mut Calls,
        number: u64,
        peer: PeerName,
        fault: CallFault,
    ) {
        self.rounds.on_query_failed(number, peer, fault);

        // A Kafka 3.9 node may be the leader. A backoff after each round would block all fetches
        // from it.
        if fault == CallFault::Unsupported {
            calls.end_backoff(peer);
        }
    }

    /// Compares the log end at startup with the end that this node has acknowledged, according to
    /// the leader's DescribeQuorum response. `quorum` is `None` if the leader cannot tell.
    ///
    /// An outdated copy of the directory looks like a normal restart, and only this check finds it.
    pub(in crate::raft::extensions) fn verify_log_end(
        &mut self,
        local_key: ReplicaKey,
        quorum: Option<&DescribeQuorumResponse>,
    ) -> LogVerification {
        let Some(end) = self.unverified_log_end.take() else {
            return LogVerification::Unchanged;
        };
        let mut voters = quorum.iter().flat_map(|quorum| &quorum.voters);
        let local_voter = voters.find(|voter| voter.key.names(local_key));

        // An empty node has lost nothing if the leader does not have it as a voter.
        if self.loss == Some(Loss::Empty) {
            let may_be_voter = local_voter.is_some() || quorum.is_none();
            return LogVerification::Changed(may_be_voter.then_some(Loss::VoteAndRecords));
        }

        // Without the leader's answer, this node trusts its directory as Kafka does. If it waited
        // instead, no voter without the permission could ever rejoin.
        if quorum.is_none() {
            tracing::info!(
                "This node cannot ask the leader whether its directory is an outdated copy, \
                 because that needs the permission Describe on the cluster"
            );
        }

        match local_voter {
            Some(voter) if voter.log_end > end.0 => {
                tracing::warn!(
                    "This node had acknowledged records up to offset {}, but at startup its log \
                     ended at offset {end}",
                    voter.log_end
                );
                LogVerification::Changed(Some(Loss::Copied))
            }
            _ => LogVerification::Unchanged,
        }
    }
}

/// A fetch from the largest offset. It acknowledges nothing, because it diverges from the leader's
/// log, and the response names that log's end as the diverging offset.
fn log_end_probe(state: ProtocolState<'_>) -> Request {
    Request::Fetch(FetchRequest {
        cluster_id: state.config.request_cluster_id(),
        replica: state.config.node,
        current_leader_epoch: state.epoch.0,
        fetch_offset: i64::MAX,
        last_fetched_epoch: state.epoch.0,
        high_watermark: -1,
        max_wait_ms: 0,
        max_bytes: 1,
        declines_leadership: false,
    })
}

/// A pre-vote with an empty log, which only a voter with an empty log grants.
fn empty_log_probe(state: ProtocolState<'_>, receiver: ReplicaKey) -> Request {
    Request::Vote(VoteRequest {
        cluster_id: state.config.request_cluster_id(),
        voter: Some(receiver),
        candidate: state.config.node,
        epoch: state.epoch,
        last_epoch: Epoch(0),
        last_offset: Offset::ZERO,
        pre_vote: true,
    })
}
