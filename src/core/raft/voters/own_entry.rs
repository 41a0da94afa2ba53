//! Requests by which a follower keeps its voter entry up to date, or becomes a voter (KIP-853,
//! KIP-1186).

use crate::raft::calls::{Call, CallKind};
use crate::raft::follower::AsFollower;
use crate::raft::messages::{
    AddVoterRequest, CallFault, ChangeVoterResponse, PeerResponse, RemoveVoterRequest, Request,
    Response, UpdateVoterRequest,
};
use crate::raft::step::Step;
use crate::types::{ErrorCode, Instant};

impl AsFollower<'_> {
    /// Sends a request at most once in a fetch timeout. It goes before the next fetch, which would
    /// keep the connection busy.
    pub(in crate::raft) fn update_voter_if_due(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let next = self.next_voter_update();
        let period = self.config.fetch_timeout_ms;
        let due = self
            .state
            .update
            .last_sent
            .get_or_insert(now)
            .plus_ms(period);
        self.state.update.due = (next.is_some() && now < due).then_some(due);
        if let Some((kind, request)) = next
            && now >= due
            && let Some(leader) = self.leader_peer()
            && self.calls.is_free(leader.name, now)
        {
            self.send(leader, kind, request.into(), step);
            self.restart_update_period(now);
        }
    }

    fn restart_update_period(&mut self, now: Instant) {
        self.state.update.last_sent = Some(now);
    }

    /// The request that corrects this node's entry in the voter set, if one is needed.
    fn next_voter_update(&self) -> Option<(CallKind, Request)> {
        let is_dynamic = self.voters.kraft_version() > 0;
        let entry = self.voters.find(self.config.node);
        let is_outdated = entry.is_some_and(|entry| match is_dynamic {
            true => !self.config.is_entry_current(entry),
            false => !self.state.update.is_known,
        });
        let can_join = entry.is_none() && is_dynamic && self.config.auto_join;
        if !is_outdated && !can_join {
            return None;
        }
        let own = self.config.own_entry();
        let cluster_id = self.config.request_cluster_id();
        if is_outdated {
            let (min, max) = own.kraft_versions;
            let update = UpdateVoterRequest {
                cluster_id,
                current_leader_epoch: self.epoch.0,
                voter: own.key,
                endpoints: own.endpoints,
                kraft_versions: (min.cast_signed(), max.cast_signed()),
            };
            return Some((CallKind::UpdateVoter, Request::UpdateVoter(update)));
        }
        let mut voters = self.voters.nodes().iter();
        if let Some(old) = voters.find(|node| node.key.id == own.key.id) {
            // This node was a voter with another directory.
            let voter = old.key;
            let remove = RemoveVoterRequest { cluster_id, voter };
            return Some((CallKind::RemoveVoter, Request::RemoveVoter(remove)));
        }
        let add = AddVoterRequest {
            cluster_id,
            timeout_ms: i32::try_from(self.config.request_timeout_ms).unwrap_or(i32::MAX),
            voter: own.key,
            endpoints: own.endpoints,
            ack_when_committed: false,
        };
        Some((CallKind::AddVoter, Request::AddVoter(add)))
    }

    /// The leader has accepted UpdateRaftVoter. `deadline` is the new fetch timeout.
    pub(in crate::raft) fn update_accepted(&mut self, deadline: Instant) {
        self.state.update.is_known = true;
        self.state.leader_responded(deadline);
    }

    /// A request of this file has ended in a way that cannot name another leader.
    pub(in crate::raft) fn entry_call_ended(
        &mut self,
        call: Call,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        match (call.kind, outcome) {
            (CallKind::UpdateVoter, Err(CallFault::Unsupported)) => {
                self.state.update.is_known = true
            }
            (CallKind::AddVoter, Ok(PeerResponse::Response(Response::AddVoter(response)))) => {
                self.join_ended(call, &response, ErrorCode::DuplicateVoter, step);
            }
            (
                CallKind::RemoveVoter,
                Ok(PeerResponse::Response(Response::RemoveVoter(response))),
            ) => self.join_ended(call, &response, ErrorCode::VoterNotFound, step),
            _ => self.back_off(call.peer, step),
        }
    }

    /// `done`: the error code if there is nothing to do.
    fn join_ended(
        &mut self,
        call: Call,
        response: &ChangeVoterResponse,
        done: ErrorCode,
        step: &mut Step,
    ) {
        let (code, reason) = (response.error, response.message.as_deref());
        let request = match call.kind {
            CallKind::RemoveVoter => "RemoveRaftVoter",
            _ => "AddRaftVoter",
        };
        if code == ErrorCode::None || code == ErrorCode::RequestTimedOut || code == done {
            tracing::info!(request, %code, reason, "Joining the voters");
            self.restart_update_period(step.now.instant);
        } else {
            tracing::error!(request, %code, reason, "Cannot join the voters");
            self.back_off(call.peer, step);
        }
    }
}
