//! Passes the response to each request, or its failure, to its handler (KIP-595, KIP-853, KIP-996).

use super::backoff::BackoffCause;
use super::{Call, CallKind, Probe};
use crate::raft::machine::Raft;
use crate::raft::messages::{
    CallFault, LeaderHint, PeerResponse, RaftError, Response, SimpleResponse, UpdateVoterResponse,
};
use crate::raft::output::{Output, PeerName};
use crate::raft::roles::{LeaderLiveness, Role};
use crate::raft::step::Step;
use crate::types::{CallId, ErrorCode, Instant};

impl Raft {
    /// The request `id` has got its response, or has failed.
    pub(in crate::raft) fn on_call_ended(
        &mut self,
        id: CallId,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        // Even the response to an outdated request shows that its sender is alive.
        if matches!(outcome, Ok(_) | Err(CallFault::Unsupported)) {
            self.calls.on_sign_of_life(id);
        }
        if outcome.is_ok() {
            self.fetching.response_delay.on_response(id);
        }

        // The request may have timed out, or may belong to an earlier role or epoch.
        let Some(call) = self.calls.take(id) else {
            return;
        };
        if call.kind == CallKind::Probe(Probe::Restore) {
            return self.on_restore_query_ended(call.peer, &outcome, step);
        }
        if let Some(mut follower) = self.as_follower() {
            follower.on_call_ended(call, &outcome, step.now.instant);
        }

        match outcome {
            Ok(response) => {
                self.calls.reset_failures(call.peer);
                self.check_response_for_conflict(call, &response, step);
                if !self.extensions.is_halted_by_conflict() {
                    self.dispatch_response(call, response, step);
                }
            }
            Err(fault) => {
                self.on_call_failed(call, fault, step);
                if fault == CallFault::Closed
                    && call.kind.is_fetch()
                    && let PeerName::Node(peer) = call.peer
                {
                    self.on_fetch_connection_lost(peer, id, step);
                }
            }
        }
    }

    /// Restarts the timeout of a request that makes progress. `None` if it is no longer open.
    pub(in crate::raft) fn restart_call_timeout(
        &mut self,
        id: CallId,
        now: Instant,
    ) -> Option<Call> {
        let deadline = now.plus_ms(self.config.request_timeout_ms);
        self.calls.set_deadline(id, deadline)
    }

    /// More bytes of a long response have arrived. A slow link must not count as a silent leader,
    /// so the request timeout and the fetch timeout restart.
    pub(in crate::raft) fn on_partial_response(&mut self, id: CallId, step: &mut Step) {
        let now = step.now.instant;
        self.calls.on_sign_of_life(id);

        if let Some(call) = self.restart_call_timeout(id, now)
            && let Some(mut follower) = self.as_follower()
            && call.peer == PeerName::Node(follower.state.leader)
        {
            follower.on_partial_response(now);

            // Only its end shows whether a response is valid. If a long one was corrupt, was
            // rejected or broke off, the next one is probably the same, and its parts must not keep
            // this node from an election. So only one response counts between two valid ones.
            let first_fetch = &mut follower.state.first_partial_fetch;
            if call.kind.is_fetch() {
                first_fetch.get_or_insert(id);
            }
            if first_fetch.is_none_or(|first_id| first_id == id) {
                self.on_leader_response(now);
            }
        }
    }

    /// Fails the requests that have timed out, and closes their connections.
    pub(in crate::raft) fn expire_calls(&mut self, step: &mut Step) {
        let now = step.now.instant;
        for call in self.calls.take_expired(now) {
            step.local.push(Output::Hangup(call.peer));
            self.on_call_failed(call, CallFault::Silent, step);
        }
        self.calls.remove_ended_backoffs(now);
    }

    fn dispatch_response(&mut self, call: Call, response: PeerResponse, step: &mut Step) {
        match (call.kind, response) {
            (
                CallKind::PreVote | CallKind::Vote,
                PeerResponse::Response(Response::Vote(response)),
            ) => {
                if self.accept_response(call, response.error, &response.hint, step) {
                    self.on_vote_response(call, &response, step);
                }
            }
            (
                CallKind::BeginQuorumEpoch,
                PeerResponse::Response(Response::BeginQuorumEpoch(response)),
            )
            | (
                CallKind::EndQuorumEpoch,
                PeerResponse::Response(Response::EndQuorumEpoch(response)),
            ) => self.on_announcement_response(call, &response, step),
            (CallKind::Fetch, PeerResponse::Response(Response::Fetch(response))) => {
                self.on_fetch_response(call, &response, Vec::new(), step);
            }
            (CallKind::Fetch, PeerResponse::Fetch { response, batches }) => {
                self.on_fetch_response(call, &response, batches, step);
            }
            (
                CallKind::FetchSnapshot(..),
                PeerResponse::Response(Response::FetchSnapshot(response)),
            ) => self.on_fetch_snapshot_response(call, response, step),
            (
                CallKind::UpdateVoter
                | CallKind::AddVoter
                | CallKind::RemoveVoter
                | CallKind::Versions,
                response,
            ) => self.on_voter_change_call_ended(call, Ok(response), step),

            // The requests of the extensions.
            (CallKind::Probe(probe), response) => {
                self.on_probe_response(probe, call, response, step);
            }
            (CallKind::TakeoverPoll(_), PeerResponse::Response(Response::Vote(response))) => {
                self.on_takeover_poll_response(call, &response);
            }

            // The response does not belong to the API of the request.
            _ => self.on_call_failed(call, CallFault::Garbage, step),
        }
    }

    /// A voter has responded to this node's BeginQuorumEpoch or EndQuorumEpoch.
    fn on_announcement_response(&mut self, call: Call, response: &SimpleResponse, step: &mut Step) {
        let is_accepted = self.accept_response(call, response.error, &response.hint, step);
        let PeerName::Node(voter) = call.peer else {
            return;
        };

        if let Role::Resigned(resigned) = &mut self.role {
            resigned.notified.push(voter);
        } else if is_accepted {
            self.with_leader(step, |leader, step| {
                leader.on_begin_quorum_epoch_accepted(voter, response, step);
            });
        } else {
            self.with_leader(step, |leader, _| {
                leader.on_begin_quorum_epoch_rejected(voter, response.error);
            });
        }
    }

    /// A request that belongs to a change of the voter set has ended (KIP-853).
    fn on_voter_change_call_ended(
        &mut self,
        call: Call,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        match (call.kind, outcome) {
            (CallKind::Versions, outcome) => {
                self.with_leader(step, |leader, step| match call.peer {
                    PeerName::Moved(voter) => leader.on_endpoint_check_ended(voter, &outcome, step),
                    _ => leader.on_new_voter_versions(call, outcome, step),
                })
            }
            (
                CallKind::UpdateVoter,
                Ok(PeerResponse::Response(Response::UpdateVoter(response))),
            ) => self.on_update_voter_response(call, &response, step),
            (_, outcome) => {
                if let Some(mut follower) = self.as_follower() {
                    follower.on_voter_entry_request_ended(call, outcome, step);
                }
            }
        }
    }

    fn on_update_voter_response(
        &mut self,
        call: Call,
        response: &UpdateVoterResponse,
        step: &mut Step,
    ) {
        let error = match response.error {
            // Kafka before 4.1 does not accept updates at kraft.version 0, so a retry is useless.
            ErrorCode::None | ErrorCode::UnsupportedVersion => RaftError::None,
            code => RaftError::Partition(code),
        };

        if self.accept_response(call, error, &response.hint, step) {
            let deadline = self.fetch_deadline(step.now.instant);
            if let Some(mut follower) = self.as_follower() {
                follower.on_update_accepted(deadline);
            }
        } else if response.error == ErrorCode::VoterNotFound {
            tracing::warn!(
                "The leader does not list this node as a voter. While a static quorum grows, that \
                 ends once the leader has restarted with the new controller.quorum.voters"
            );
        } else if error != RaftError::None {
            tracing::warn!(
                code = %response.error,
                "The leader rejected UpdateRaftVoter; if this repeats, check that the leader can \
                 connect to the advertised.listeners of this node"
            );
        }
    }

    /// Like [`Self::accept_response`], but returns `true` only if the response also names the
    /// leader that this node was already following.
    pub(in crate::raft) fn accept_leader_response(
        &mut self,
        call: Call,
        error: RaftError,
        hint: &LeaderHint,
        step: &mut Step,
    ) -> bool {
        let followed_leader = match &self.role {
            Role::Follower(follower) => Some(follower.leader),
            _ => None,
        };
        if !self.accept_response(call, error, hint, step) {
            return false;
        }

        if let Role::Follower(follower) = &mut self.role
            && Some(follower.leader) == followed_leader
            && hint.leader == followed_leader
        {
            // A resigned leader may have sent the response earlier, on another connection.
            if follower.leader_liveness != LeaderLiveness::Resigned {
                follower.leader_liveness = LeaderLiveness::Alive;
            }
            return true;
        }

        self.calls
            .back_off_after(BackoffCause::Transient, call.peer, &self.config, step);
        false
    }

    /// Does what KIP-595 demands for every response: adopts a newer epoch or a new leader, and
    /// backs off after an error. Returns whether the handler may use the response, because it has
    /// this node's epoch and no error.
    pub(in crate::raft) fn accept_response(
        &mut self,
        call: Call,
        error: RaftError,
        hint: &LeaderHint,
        step: &mut Step,
    ) -> bool {
        // A response with a top-level error names no epoch and no leader.
        if let RaftError::Top(code) = error {
            self.log_top_level_error(call, code);
            let cause = BackoffCause::from_error_code(code);
            self.calls
                .back_off_after(cause, call.peer, &self.config, step);
            return false;
        }

        // After a role change, the response is outdated. The next request may go to the same node,
        // so there is no backoff.
        let old_epoch = self.epoch;
        let old_role = std::mem::discriminant(&self.role);
        self.adopt_leader_hint(hint, step);
        let has_changed = self.epoch != old_epoch || std::mem::discriminant(&self.role) != old_role;
        if has_changed || self.extensions.is_halted_by_conflict() {
            return false;
        }

        // The download handles these two errors itself.
        let is_snapshot_error = matches!(call.kind, CallKind::FetchSnapshot(..))
            && matches!(
                error.code(),
                ErrorCode::SnapshotNotFound | ErrorCode::PositionOutOfRange
            );
        if hint.epoch == self.epoch && (error == RaftError::None || is_snapshot_error) {
            return true;
        }

        tracing::debug!(peer = ?call.peer, ?error, kind = ?call.kind, "Request failed");
        let cause = BackoffCause::from_error_code(error.code());
        self.calls
            .back_off_after(cause, call.peer, &self.config, step);
        false
    }

    /// The error may repeat for as long as both nodes run, so only the 1st, 2nd, 4th, 8th... is
    /// logged.
    fn log_top_level_error(&mut self, call: Call, code: ErrorCode) {
        let count = self.calls.count_top_level_error();
        if !count.is_power_of_two() {
            return;
        }

        let advice = match code {
            ErrorCode::InconsistentClusterId => {
                "one of the two nodes belongs to another cluster: compare the cluster.id in their \
                 meta.properties, and the addresses in their configs"
            }
            ErrorCode::ClusterAuthorizationFailed => "that node does not authorize this node",
            _ => "see that node's server log",
        };
        tracing::warn!(
            peer = %call.peer,
            %code,
            cluster = self.config.cluster_id,
            count,
            "Another node is rejecting this node's requests: {advice}"
        );
    }

    /// A request has got no usable response. The role sends it again after the backoff.
    fn on_call_failed(&mut self, call: Call, fault: CallFault, step: &mut Step) {
        tracing::debug!(peer = ?call.peer, kind = ?call.kind, ?fault, "No response");
        self.calls
            .back_off_after_fault(fault, call.peer, &self.config, step);

        if let CallKind::Probe(probe) = call.kind {
            return self.on_probe_failed(probe, call.peer, fault, step);
        }
        let (PeerName::Node(node) | PeerName::Moved(node)) = call.peer else {
            return;
        };

        match call.kind {
            CallKind::PreVote | CallKind::Vote => {
                self.on_vote_request_failed(call.kind, node, fault, step);
            }
            // A voter that is only slow gets the request again.
            CallKind::EndQuorumEpoch => {
                if let Role::Resigned(resigned) = &mut self.role
                    && fault != CallFault::Silent
                {
                    resigned.unreachable.push(node);
                }
            }
            CallKind::UpdateVoter
            | CallKind::AddVoter
            | CallKind::RemoveVoter
            | CallKind::Versions => self.on_voter_change_call_ended(call, Err(fault), step),
            CallKind::Probe(_)
            | CallKind::TakeoverPoll(_)
            | CallKind::BeginQuorumEpoch
            | CallKind::Fetch
            | CallKind::FetchSnapshot(..) => {}
        }
    }
}
