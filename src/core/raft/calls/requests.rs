//! Requests to other nodes, and what their responses change (KIP-595, KIP-853, KIP-996).
//!
//! There is no queue of requests: after every step [`Raft::send_requests`] derives them from the
//! role. So lost responses, failures and new voters need no special handling.

use super::backoff::Setback;
use super::{Call, CallKind, Probe};
use crate::raft::machine::Raft;
use crate::raft::messages::{
    CallFault, EndQuorumEpochRequest, LeaderHint, PeerRequest, PeerResponse, RaftError, Request,
    Response, UpdateVoterResponse, VoteRequest, VoteResponse,
};
use crate::raft::output::{Output, Peer, PeerName};
use crate::raft::roles::{LeaderState, Role};
use crate::raft::step::Step;
use crate::raft::transition::Transition;
use crate::types::{CallId, Epoch, ErrorCode, Instant, NodeId};

impl Raft {
    /// Sends the requests that the role needs now. The election state must be durable.
    pub(in crate::raft) fn send_requests(&mut self, step: &mut Step) {
        match &self.role {
            Role::Resigned(_) => self.send_end_quorum_epoch(step),
            _ if self.is_stopping() || self.looks_around() => {}
            Role::Unattached(_) => self.find_leader(step),
            Role::Prospective(role) if role.start_at.is_some() => {}
            Role::Prospective(_) => self.request_votes(CallKind::PreVote, step),
            Role::Candidate(_) => self.request_votes(CallKind::Vote, step),
            Role::Follower(role) => {
                let is_leader_silent = role.watch.is_leader_silent();
                if let Some(mut follower) = self.as_follower() {
                    follower.update_voter_if_due(step);
                }
                self.fetch_next(step);
                if is_leader_silent {
                    self.request_votes(CallKind::PreVote, step);
                }
            }
            Role::Leader(_) => self.lead(step, |it, step| it.send_begin_quorum_epoch(step)),
        }
    }

    /// Sends a request to `peer`, which is free.
    pub(in crate::raft) fn send(
        &mut self,
        peer: Peer,
        kind: CallKind,
        request: PeerRequest,
        step: &mut Step,
    ) {
        self.calls
            .send(peer, kind, request, &self.config, &self.voters, step);
    }

    fn request_votes(&mut self, kind: CallKind, step: &mut Step) {
        let (last_epoch, last_offset) = self.log.position();
        for (node, peer) in self.voters.peers(&self.config) {
            let id = node.key.id;
            let is_open = self
                .role
                .votes_mut()
                .is_some_and(|votes| !votes.granted.contains(&id) && !votes.rejected.contains(&id));
            if !is_open || !self.calls.is_free(peer.name, step.now.instant) {
                continue;
            }
            let request = VoteRequest {
                cluster_id: self.config.request_cluster_id(),
                voter: Some(node.key),
                candidate: self.config.node,
                epoch: self.epoch,
                last_epoch,
                last_offset,
                pre_vote: kind == CallKind::PreVote,
            };
            self.send(peer, kind, Request::Vote(request).into(), step);
        }
    }

    fn send_end_quorum_epoch(&mut self, step: &mut Step) {
        let Role::Resigned(role) = &self.role else {
            return;
        };
        let role = role.clone();
        for (node, peer) in self.voters.peers(&self.config) {
            let id = node.key.id;
            let is_done = role.unreachable.contains(&id) || role.notified.contains(&id);
            if is_done || !self.calls.is_free(peer.name, step.now.instant) {
                continue;
            }
            let request = Request::EndQuorumEpoch(EndQuorumEpochRequest {
                cluster_id: self.config.request_cluster_id(),
                leader_id: self.config.node.id,
                epoch: self.epoch,
                preferred: role.preferred.clone(),
            });
            self.send(peer, CallKind::EndQuorumEpoch, request.into(), step);
        }
    }

    /// See [`crate::raft::Input::Answered`].
    pub(in crate::raft) fn call_ended(
        &mut self,
        id: CallId,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        if matches!(outcome, Ok(_) | Err(CallFault::Unsupported)) {
            self.calls.note_response(id);
        }
        if outcome.is_ok() {
            self.fetching.delay.responded(id);
        }
        let Some(call) = self.calls.end(id) else {
            return;
        };
        if call.kind == CallKind::Probe(Probe::Run) {
            return self.run_answered(call.peer, &outcome, step);
        }
        if let Some(mut follower) = self.as_follower() {
            follower.fetch_ended(call, &outcome, step.now.instant);
        }
        match outcome {
            Ok(response) => {
                self.calls.succeeded(call.peer);
                self.compare_marks(call, &response, step);
                if !self.is_halted_by_conflict() {
                    self.response_received(call, response, step);
                }
            }
            Err(fault) => {
                self.call_failed(call, fault, step);
                let is_fetch = matches!(call.kind, CallKind::Fetch | CallKind::FetchSnapshot(..));
                if let (CallFault::Closed, true, PeerName::Node(peer)) =
                    (fault, is_fetch, call.peer)
                {
                    self.peer_lost(peer, step);
                    if let Some(mut follower) = self.as_follower() {
                        follower.fetch_refused(peer, id);
                    }
                }
            }
        }
    }

    /// Restarts the timeout of a request; `None` if it timed out or is obsolete.
    pub(in crate::raft) fn extend_call(&mut self, id: CallId, now: Instant) -> Option<Call> {
        let deadline = now.plus_ms(self.config.request_timeout_ms);
        self.calls.extend(id, deadline)
    }

    /// See [`crate::raft::Input::Receiving`]. A slow link must not count as a silent leader, so the
    /// timeouts restart.
    pub(in crate::raft) fn call_progressed(&mut self, id: CallId, step: &mut Step) {
        self.calls.note_response(id);
        if let Some(call) = self.extend_call(id, step.now.instant)
            && let Some(mut follower) = self.as_follower()
            && call.peer == PeerName::Node(follower.state.leader)
        {
            follower.fetch_progressed(step.now.instant);
            self.leader_responded(step);
        }
    }

    fn response_received(&mut self, call: Call, response: PeerResponse, step: &mut Step) {
        match (call.kind, response) {
            (CallKind::Probe(_), response) => self.probe_answered(call, response, step),
            (CallKind::Poll(_), PeerResponse::Response(Response::Vote(response))) => {
                self.poll_answered(call, &response);
            }
            (
                CallKind::PreVote | CallKind::Vote,
                PeerResponse::Response(Response::Vote(response)),
            ) => {
                if self.accept_response(call, response.error, &response.hint, step) {
                    self.vote_received(call, &response, step);
                }
            }
            (
                CallKind::BeginQuorumEpoch,
                PeerResponse::Response(Response::BeginQuorumEpoch(response)),
            )
            | (
                CallKind::EndQuorumEpoch,
                PeerResponse::Response(Response::EndQuorumEpoch(response)),
            ) => {
                let is_accepted = self.accept_response(call, response.error, &response.hint, step);
                match (&mut self.role, call.peer) {
                    (Role::Resigned(role), PeerName::Node(id)) => role.notified.push(id),
                    (_, PeerName::Node(id)) if is_accepted => {
                        self.lead(step, |it, step| {
                            it.begin_accepted(id, response.is_replicating, step)
                        });
                    }
                    (_, PeerName::Node(id)) => {
                        self.lead(step, |it, _| it.begin_rejected(id, response.error))
                    }
                    _ => {}
                }
            }
            (CallKind::Fetch, PeerResponse::Response(Response::Fetch(response))) => {
                self.fetch_received(call, &response, Vec::new(), step);
            }
            (CallKind::Fetch, PeerResponse::Fetch { response, batches }) => {
                self.fetch_received(call, &response, batches, step);
            }
            (
                CallKind::FetchSnapshot(..),
                PeerResponse::Response(Response::FetchSnapshot(response)),
            ) => self.snapshot_response_received(call, response, step),
            (
                CallKind::UpdateVoter
                | CallKind::AddVoter
                | CallKind::RemoveVoter
                | CallKind::Versions,
                response,
            ) => self.voter_call_ended(call, Ok(response), step),
            _ => self.call_failed(call, CallFault::Garbage, step),
        }
    }

    /// A request of a change of the voters has ended.
    fn voter_call_ended(
        &mut self,
        call: Call,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        match (call.kind, outcome) {
            (CallKind::Versions, outcome) => self.lead(step, |it, step| match call.peer {
                PeerName::Moved(id) => it.move_checked(id, &outcome, step),
                _ => it.versions_received(call, outcome, step),
            }),
            (
                CallKind::UpdateVoter,
                Ok(PeerResponse::Response(Response::UpdateVoter(response))),
            ) => self.update_ended(call, &response, step),
            (_, outcome) => {
                if let Some(mut follower) = self.as_follower() {
                    follower.entry_call_ended(call, outcome, step);
                }
            }
        }
    }

    fn update_ended(&mut self, call: Call, response: &UpdateVoterResponse, step: &mut Step) {
        let error = match response.error {
            // Kafka before 4.1 does not accept updates at kraft.version 0.
            ErrorCode::None | ErrorCode::UnsupportedVersion => RaftError::None,
            code => RaftError::Partition(code),
        };
        if self.accept_response(call, error, &response.hint, step) {
            let deadline = self.fetch_deadline(step.now.instant);
            if let Some(mut follower) = self.as_follower() {
                follower.update_accepted(deadline);
            }
        } else if error != RaftError::None {
            tracing::warn!(
                code = %response.error,
                "The leader rejected UpdateRaftVoter; if this repeats, check that it can connect \
                 to the advertised.listeners of this node"
            );
        }
    }

    /// Whether a response without an error comes from the leader that this node follows.
    pub(in crate::raft) fn accept_leader_response(
        &mut self,
        call: Call,
        error: RaftError,
        hint: &LeaderHint,
        step: &mut Step,
    ) -> bool {
        let leader = match &self.role {
            Role::Follower(role) => Some(role.leader),
            _ => None,
        };
        if !self.accept_response(call, error, hint, step) {
            return false;
        }
        if let Role::Follower(role) = &mut self.role
            && Some(role.leader) == leader
            && hint.leader == leader
        {
            // A resigned leader may have sent the response before, on another connection.
            if role.leader_state != LeaderState::Resigned {
                role.leader_state = LeaderState::Alive;
            }
            return true;
        }
        self.calls
            .back_off_after(Setback::Transient, call.peer, &self.config, step);
        false
    }

    /// Adopts the leader and epoch of a response. Returns whether the response has this node's
    /// epoch and no error. SNAPSHOT_NOT_FOUND and POSITION_OUT_OF_RANGE of FetchSnapshot do not
    /// count as errors here.
    pub(in crate::raft) fn accept_response(
        &mut self,
        call: Call,
        error: RaftError,
        hint: &LeaderHint,
        step: &mut Step,
    ) -> bool {
        if let RaftError::Top(code) = error {
            self.log_top_error(call, code);
            self.calls
                .back_off_after(Setback::of_error(code), call.peer, &self.config, step);
            return false;
        }
        let before = (self.epoch, std::mem::discriminant(&self.role));
        self.adopt_leader(hint, step);
        if self.is_halted_by_conflict()
            || before != (self.epoch, std::mem::discriminant(&self.role))
        {
            // The next request may go to the same node: no backoff.
            return false;
        }
        let is_snapshot_error = matches!(call.kind, CallKind::FetchSnapshot(..))
            && matches!(
                error.code(),
                ErrorCode::SnapshotNotFound | ErrorCode::PositionOutOfRange
            );
        if hint.epoch == self.epoch && (error == RaftError::None || is_snapshot_error) {
            return true;
        }
        tracing::debug!(peer = ?call.peer, ?error, kind = ?call.kind, "Request failed");
        self.calls.back_off_after(
            Setback::of_error(error.code()),
            call.peer,
            &self.config,
            step,
        );
        false
    }

    fn log_top_error(&mut self, call: Call, code: ErrorCode) {
        let count = self.calls.count_top_error();
        // The error may repeat for as long as both nodes run.
        if !count.is_power_of_two() {
            return;
        }
        let advice = match code {
            ErrorCode::InconsistentClusterId => {
                "one of the two nodes belongs to another cluster: compare the cluster.id in \
                 their meta.properties, and the addresses in their configurations"
            }
            ErrorCode::ClusterAuthorizationFailed => "it does not authorize this node",
            _ => "see its log",
        };
        tracing::warn!(
            peer = %call.peer,
            %code,
            cluster = self.config.cluster_id,
            count,
            "A node rejects the requests of this node: {advice}"
        );
    }

    fn adopt_leader(&mut self, hint: &LeaderHint, step: &mut Step) {
        // A node that this node chose to contact may be far ahead, but no election could follow
        // `Epoch::END`.
        if hint.epoch < self.epoch || hint.epoch >= Epoch::END {
            return;
        }
        let own = self.config.node.id;
        match hint.leader.filter(|id| *id != own && *id >= NodeId(0)) {
            Some(leader) => {
                let listener = self.config.peer_listener().to_owned();
                let endpoint = hint.endpoint.clone();
                let endpoint = endpoint.map(|(host, port)| (listener, host, port));
                self.check_second_leader((hint.epoch, leader), false, step);
                let _ = self.learn_leader(hint.epoch, leader, endpoint.into_iter().collect(), step);
            }
            None if hint.epoch > self.epoch => {
                let to = Transition::Unattached {
                    epoch: hint.epoch,
                    leader: None,
                };
                self.transition(step, to, "a response has a newer epoch");
            }
            None => {}
        }
    }

    fn vote_received(&mut self, call: Call, response: &VoteResponse, step: &mut Step) {
        let (Some(votes), PeerName::Node(id)) = (self.role.votes_mut(), call.peer) else {
            return;
        };
        votes.add(id, response.granted);
        votes.is_unproven |= response
            .local_status
            .as_ref()
            .is_some_and(|it| it.is_unproven);
        if let Role::Prospective(role) = &mut self.role
            && let Some(fast) = role.fast.as_mut()
            && fast.follower.leader == id
        {
            // A leader never grants a pre-vote, so it no longer leads, perhaps after a restart.
            match response.granted {
                true => fast.leader_gone = true,
                false => {
                    let to = Transition::BackToFollower { leader_alive: true };
                    self.transition(step, to, "the leader is alive");
                }
            }
        }
    }

    fn call_failed(&mut self, call: Call, fault: CallFault, step: &mut Step) {
        tracing::debug!(peer = ?call.peer, kind = ?call.kind, ?fault, "No response");
        self.calls
            .back_off_after_fault(fault, call.peer, &self.config, step);
        match (call.kind, call.peer) {
            (CallKind::Probe(probe), peer) => self.probe_failed(probe, peer, fault, step),
            (_, PeerName::Node(id) | PeerName::Moved(id)) => {
                self.node_failed(call, id, fault, step)
            }
            (_, PeerName::Bootstrap(_)) => {}
        }
    }

    fn node_failed(&mut self, call: Call, id: NodeId, fault: CallFault, step: &mut Step) {
        match call.kind {
            CallKind::PreVote | CallKind::Vote => {
                if let Some(votes) = self.role.votes_mut()
                    && fault == CallFault::Closed
                {
                    votes.unreachable.retain(|it| *it != id);
                    votes.unreachable.push(id);
                }
                if call.kind == CallKind::PreVote {
                    self.pre_vote_failed(id, fault, step);
                }
            }
            CallKind::EndQuorumEpoch => {
                if let Role::Resigned(role) = &mut self.role
                    && fault != CallFault::Silent
                {
                    role.unreachable.push(id);
                }
            }
            CallKind::UpdateVoter
            | CallKind::AddVoter
            | CallKind::RemoveVoter
            | CallKind::Versions => self.voter_call_ended(call, Err(fault), step),
            CallKind::Probe(_)
            | CallKind::Poll(_)
            | CallKind::BeginQuorumEpoch
            | CallKind::Fetch
            | CallKind::FetchSnapshot(..) => {}
        }
    }

    fn pre_vote_failed(&mut self, id: NodeId, fault: CallFault, step: &mut Step) {
        let is_unsupported = fault == CallFault::Unsupported;
        if is_unsupported {
            self.calls.note_without_pre_vote(id);
        }
        let Role::Prospective(role) = &mut self.role else {
            return;
        };
        let why = "a voter does not support the pre-vote";
        match &mut role.fast {
            Some(_) if is_unsupported => {
                let to = Transition::BackToFollower { leader_alive: true };
                self.transition(step, to, why);
            }
            Some(fast) if fast.follower.leader == id && fault == CallFault::Closed => {
                fast.leader_gone = true;
                role.votes.rejected.push(id);
            }
            None if is_unsupported => self.transition(step, Transition::Candidate, why),
            _ => {}
        }
    }

    pub(in crate::raft) fn expire_calls(&mut self, step: &mut Step) {
        let now = step.now.instant;
        for call in self.calls.take_expired(now) {
            step.local.push(Output::Hangup(call.peer));
            self.call_failed(call, CallFault::Silent, step);
        }
        self.calls.remove_ended_backoffs(now);
    }

    /// A voter stays connected to all others: any of them may have to vote for it at once.
    pub(in crate::raft) fn wanted_connections(&self) -> Vec<Peer> {
        // A leader that removed itself has to send EndQuorumEpoch.
        let leads = matches!(self.role, Role::Leader(_) | Role::Resigned(_));
        if self.is_stopping() || !(leads || self.voters.find(self.config.node).is_some()) {
            return Vec::new();
        }
        let others = self.voters.peers(&self.config).into_iter();
        others.map(|(_, peer)| peer).collect()
    }
}

impl From<Request> for PeerRequest {
    fn from(request: Request) -> Self {
        Self::Raft(request)
    }
}
