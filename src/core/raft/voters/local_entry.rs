//! The requests with which a follower keeps its entry in the voter set up to date, or becomes a
//! voter (KIP-853, KIP-1186).

use crate::raft::calls::{Call, CallKind};
use crate::raft::follower::FollowerContext;
use crate::raft::messages::{
    AddVoterRequest, CallFault, ChangeVoterResponse, PeerResponse, RemoveVoterRequest, Request,
    Response, UpdateVoterRequest,
};
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant};

impl FollowerContext<'_> {
    /// Sends the request that corrects this node's entry, at most once in a fetch timeout. It goes
    /// before the next fetch, which would keep the connection busy.
    pub(in crate::raft) fn update_voter_if_due(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let needed = self.needed_voter_entry_request();

        let timer = &mut self.state.voter_update;
        let last_sent = *timer.last_sent.get_or_insert(now);
        let due = last_sent.plus_ms(self.config.fetch_timeout_ms);
        timer.due = (needed.is_some() && now < due).then_some(due);

        if let Some((kind, request)) = needed
            && now >= due
            && let Some(leader) = self.leader_peer()
            && self.calls.can_send_to(leader.name, now)
        {
            self.send(leader, kind, request.into(), step);
            self.restart_update_timer(now);
        }
    }

    fn restart_update_timer(&mut self, now: Instant) {
        self.state.voter_update.last_sent = Some(now);
    }

    /// The request that corrects or creates this node's entry in the voter set, if one is needed.
    fn needed_voter_entry_request(&self) -> Option<(CallKind, Request)> {
        let is_dynamic = self.voters.kraft_version() > 0;
        let Some(entry) = self.voters.find(self.config.node) else {
            return (is_dynamic && self.config.auto_join).then(|| self.join_request());
        };

        // At kraft.version 0, no record shows what the leader knows, so each new leader is told.
        let is_current = if is_dynamic {
            self.config.is_entry_current(entry, &self.config.endpoints)
        } else {
            self.state.voter_update.is_leader_updated
        };
        if is_current {
            return None;
        }

        let (min_version, max_version) = self.config.kraft_versions;
        let update = UpdateVoterRequest {
            cluster_id: self.config.request_cluster_id(),
            current_leader_epoch: self.epoch.0,
            voter: self.config.node,
            endpoints: self.config.endpoints.clone(),
            kraft_versions: (min_version.cast_signed(), max_version.cast_signed()),
        };
        Some((CallKind::UpdateVoter, Request::UpdateVoter(update)))
    }

    /// The next request of an observer with `controller.quorum.auto.join.enable`.
    fn join_request(&self) -> (CallKind, Request) {
        let cluster_id = self.config.request_cluster_id();

        // If this node was a voter with another directory, that entry has to go first.
        let mut voters = self.voters.nodes().iter();
        if let Some(old_entry) = voters.find(|voter| voter.key.id == self.config.node.id) {
            let voter = old_entry.key;
            let remove = RemoveVoterRequest { cluster_id, voter };
            return (CallKind::RemoveVoter, Request::RemoveVoter(remove));
        }

        // This node cannot fetch while it waits for the response, and the commit may need its
        // fetch.
        let add = AddVoterRequest {
            cluster_id,
            timeout_ms: i32::try_from(self.config.request_timeout_ms).unwrap_or(i32::MAX),
            voter: self.config.node,
            endpoints: self.config.endpoints.clone(),
            ack_when_committed: false,
        };
        (CallKind::AddVoter, Request::AddVoter(add))
    }

    /// The leader has accepted UpdateRaftVoter. The fetch timeout now expires at `deadline`.
    pub(in crate::raft) fn on_update_accepted(&mut self, deadline: Instant) {
        self.state.voter_update.is_leader_updated = true;
        self.state.on_leader_response(deadline);
    }

    /// This node's AddRaftVoter or RemoveRaftVoter has ended, or its UpdateRaftVoter has failed.
    /// None of these outcomes names a leader.
    pub(in crate::raft) fn on_voter_entry_request_ended(
        &mut self,
        call: Call,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        match (call.kind, outcome) {
            // This leader cannot be updated, so a retry is useless.
            (CallKind::UpdateVoter, Err(CallFault::Unsupported)) => {
                self.state.voter_update.is_leader_updated = true;
            }
            (CallKind::AddVoter, Ok(PeerResponse::Response(Response::AddVoter(response)))) => {
                self.on_join_response(call, &response, ErrorCode::DuplicateVoter, step);
            }
            (
                CallKind::RemoveVoter,
                Ok(PeerResponse::Response(Response::RemoveVoter(response))),
            ) => self.on_join_response(call, &response, ErrorCode::VoterNotFound, step),
            _ => self.back_off(call.peer, step),
        }
    }

    /// Logs the response to this node's AddRaftVoter or RemoveRaftVoter. `already_done` is the
    /// error code which says that the voter set already has the requested change.
    fn on_join_response(
        &mut self,
        call: Call,
        response: &ChangeVoterResponse,
        already_done: ErrorCode,
        step: &mut Step,
    ) {
        // The names of these variables are the fields of the log line.
        let code = response.error;
        let reason = response.message.as_deref();
        let request = match call.kind {
            CallKind::RemoveVoter => "RemoveRaftVoter",
            _ => "AddRaftVoter",
        };

        if code == ErrorCode::None || code == ErrorCode::RequestTimedOut || code == already_done {
            tracing::info!(request, %code, reason, "Joining the voters");
            self.restart_update_timer(step.now.instant);
        } else {
            tracing::error!(request, %code, reason, "Cannot join the voters");
            self.back_off(call.peer, step);
        }
    }
}
