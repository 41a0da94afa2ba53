//! Requests by which a follower keeps its voter entry up to date, or becomes a voter (KIP-853,
//! KIP-1186).

use crate::raft::calls::{Call, CallKind};
use crate::raft::machine::{Raft, Step};
use crate::raft::messages::{
    AddVoterRequest, CallFault, ChangeVoterResponse, Endpoint, PeerResponse, RaftError,
    RemoveVoterRequest, Request, Response, UpdateVoterRequest, UpdateVoterResponse, VoterNode,
};
use crate::raft::output::PeerName;
use crate::raft::roles::Role;
use crate::types::{ErrorCode, Instant};

impl Raft {
    /// Sends a request at most once in a fetch timeout. It goes before the next fetch, which would
    /// keep the connection busy.
    pub(in crate::raft) fn update_voter_if_due(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let next = self.next_voter_update();
        let period = self.config.fetch_timeout_ms;
        let Role::Follower(role) = &mut self.role else {
            return;
        };
        let due = role.update.last_sent.get_or_insert(now).plus_ms(period);
        role.update.due = (next.is_some() && now < due).then_some(due);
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
        if let Role::Follower(role) = &mut self.role {
            role.update.last_sent = Some(now);
        }
    }

    /// The request that corrects this node's entry in the voter set, if one is needed.
    fn next_voter_update(&self) -> Option<(CallKind, Request)> {
        let Role::Follower(role) = &self.role else {
            return None;
        };
        let is_dynamic = self.voters.kraft_version() > 0;
        let entry = self.voters.find(self.config.node);
        let is_outdated = entry.is_some_and(|entry| match is_dynamic {
            true => !self.is_entry_current(entry),
            false => !role.update.is_known,
        });
        let can_join = entry.is_none() && is_dynamic && self.config.auto_join;
        if !is_outdated && !can_join {
            return None;
        }
        let own = self.own_entry();
        let cluster_id = self.cluster_id();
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

    /// The correct entry of this node in the voter set.
    pub(in crate::raft) fn own_entry(&self) -> VoterNode {
        VoterNode {
            key: self.config.node,
            endpoints: self.config.endpoints.clone(),
            kraft_versions: self.config.kraft_versions,
        }
    }

    /// Whether this node's entry in the voter set is correct. The order of the endpoints does not
    /// matter.
    pub(in crate::raft) fn is_entry_current(&self, entry: &VoterNode) -> bool {
        let endpoints = &self.config.endpoints;
        entry.key == self.config.node
            && entry.kraft_versions == self.config.kraft_versions
            && (entry.endpoints == *endpoints || sorted(&entry.endpoints) == sorted(endpoints))
    }

    pub(in crate::raft) fn voter_call_ended(
        &mut self,
        call: Call,
        outcome: Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        if let PeerName::Moved(id) = call.peer {
            return self.move_checked(id, &outcome, step);
        }
        match (call.kind, outcome) {
            (CallKind::Versions, outcome) => self.versions_received(call, outcome, step),
            (
                CallKind::UpdateVoter,
                Ok(PeerResponse::Response(Response::UpdateVoter(response))),
            ) => self.update_ended(call, &response, step),
            (CallKind::UpdateVoter, Err(CallFault::Unsupported)) => self.set_update_known(),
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

    fn update_ended(&mut self, call: Call, response: &UpdateVoterResponse, step: &mut Step) {
        let error = match response.error {
            // Kafka before 4.1 does not accept updates at kraft.version 0.
            ErrorCode::None | ErrorCode::UnsupportedVersion => RaftError::None,
            code => RaftError::Partition(code),
        };
        if self.accept_response(call, error, &response.hint, step) {
            self.set_update_known();
            let deadline = self.fetch_deadline(step.now.instant);
            if let Role::Follower(role) = &mut self.role {
                role.leader_responded(deadline);
            }
        } else if error != RaftError::None {
            tracing::warn!(
                code = %response.error,
                "The leader rejected UpdateRaftVoter; if this repeats, check that it can connect \
                 to the advertised.listeners of this node"
            );
        }
    }

    fn set_update_known(&mut self) {
        if let Role::Follower(role) = &mut self.role {
            role.update.is_known = true;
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

fn sorted(endpoints: &[Endpoint]) -> Vec<Endpoint> {
    let each = endpoints.iter();
    let mut sorted: Vec<Endpoint> = each
        .map(|(name, host, port)| (name.to_uppercase(), host.clone(), *port))
        .collect();
    sorted.sort_unstable();
    sorted
}
