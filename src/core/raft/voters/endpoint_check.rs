//! The leader's check of a voter's new endpoint.
//!
//! A voter with a wrong endpoint still fetches, so the mistake shows only at the next election,
//! when no candidate reaches it. The leader therefore records a new endpoint only after it has
//! responded to ApiVersions (KAFKA-20661). The voter repeats its request until then.

use super::change::{EndpointCheck, WaitingUpdate};
use super::endpoints::{format_urls, is_local_host};
use crate::raft::calls::CallKind;
use crate::raft::leader::LeaderContext;
use crate::raft::messages::{CallFault, Endpoint, PeerRequest, PeerResponse, VoterNode};
use crate::raft::output::{Output, Peer, PeerName};
use crate::raft::step::Step;
use crate::types::{ErrorCode, Host, NodeId};

/// The result of an UpdateRaftVoter request that the voter should repeat later.
const TIMED_OUT: Result<(), ErrorCode> = Err(ErrorCode::RequestTimedOut);

impl LeaderContext<'_> {
    /// Sends ApiVersions to the endpoint in `new_entry`. [`Self::on_endpoint_check_ended`]
    /// continues, and responds to the `waiting` request.
    pub(super) fn begin_endpoint_check(
        &mut self,
        new_entry: VoterNode,
        mut waiting: Option<WaitingUpdate>,
        step: &mut Step,
    ) {
        // The check has a connection of its own, so that it does not block the old endpoint.
        let id = new_entry.key.id;
        let name = PeerName::Moved(id);
        let peer = match self.peer_at(id, &new_entry.endpoints) {
            Some(peer) if self.calls.can_send_to(name, step.now.instant) => Peer { name, ..peer },
            _ => return self.respond_to_update(waiting, TIMED_OUT, step),
        };
        let is_unusable = self.moves_to_local_host(&new_entry);

        // A voter does not fetch while its request waits. So after a failed check of the same
        // entry, the request gets its response at once.
        let checks = &mut self.state.voter_changes.endpoint_checks;
        let failures = match checks.get(&id) {
            Some(earlier) if earlier.new_entry == new_entry => earlier.failures,
            _ => 0,
        };
        let check = EndpointCheck {
            new_entry,
            waiting: if failures == 0 { waiting.take() } else { None },
            failures,
        };
        checks.insert(id, check);
        self.respond_to_update(waiting, TIMED_OUT, step);

        if is_unusable {
            self.fail_endpoint_check(id, "is valid only on the voter's own machine", step);
        } else {
            self.send(peer, CallKind::Versions, PeerRequest::Versions, step);
        }
    }

    /// Whether a voter moves to `localhost` in a quorum of several machines. The check would reach
    /// the leader's machine, where the leader itself may respond.
    fn moves_to_local_host(&self, new_entry: &VoterNode) -> bool {
        let id = new_entry.key.id;
        let has_local_host = |endpoints: &[Endpoint]| {
            let peer = self.peer_at(id, endpoints);
            peer.is_some_and(|peer| is_local_host(Host::new(&peer.host)))
        };

        has_local_host(&new_entry.endpoints)
            && !has_local_host(self.voters.endpoints(id))
            && !has_local_host(&self.config.endpoints)
    }

    /// The new endpoint of voter `id` has responded to ApiVersions, or has failed to.
    pub(in crate::raft) fn on_endpoint_check_ended(
        &mut self,
        id: NodeId,
        outcome: &Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        let why = match outcome {
            Ok(PeerResponse::Versions { .. }) => return self.pass_endpoint_check(id, step),
            Err(CallFault::Closed) => "refuses connections",
            Err(CallFault::Silent) => "cannot be resolved or reached, or authentication failed",
            Ok(_) | Err(CallFault::Unsupported | CallFault::Garbage) => "is not a controller",
        };
        self.fail_endpoint_check(id, why, step);
    }

    fn pass_endpoint_check(&mut self, id: NodeId, step: &mut Step) {
        step.local.push(Output::Hangup(PeerName::Moved(id)));

        if let Some(check) = self.state.voter_changes.endpoint_checks.remove(&id) {
            let result = self.apply_update(check.new_entry, step);
            self.respond_to_update(check.waiting, result, step);
        }
    }

    /// The voter keeps its old endpoint. `why` completes the sentence "its new endpoint ...".
    fn fail_endpoint_check(&mut self, id: NodeId, why: &str, step: &mut Step) {
        let Some(check) = self.state.voter_changes.endpoint_checks.get_mut(&id) else {
            return;
        };

        // The voter repeats its request, so only the 1st, 2nd, 4th, 8th... failure is logged.
        check.failures += 1;
        if check.failures.is_power_of_two() {
            tracing::warn!(
                count = check.failures,
                "Voter {id} keeps the endpoint {}: its new endpoint {} {why}; correct \
                 advertised.listeners of node {id}, or the network",
                format_urls(self.voters.endpoints(id)),
                format_urls(&check.new_entry.endpoints),
            );
        }

        let waiting = check.waiting.take();
        self.respond_to_update(waiting, TIMED_OUT, step);
    }

    /// Drops the check of a new endpoint, because voter `id` is back at its old one.
    pub(super) fn cancel_endpoint_check(&mut self, id: NodeId, step: &mut Step) {
        if let Some(check) = self.state.voter_changes.endpoint_checks.remove(&id) {
            self.respond_to_update(check.waiting, TIMED_OUT, step);
        }
    }

    /// Responds to the UpdateRaftVoter requests whose check takes too long. The checks continue.
    pub(in crate::raft) fn expire_waiting_updates(&mut self, step: &mut Step) {
        let now = step.now.instant;
        let mut expired = Vec::new();
        for check in self.state.voter_changes.endpoint_checks.values_mut() {
            expired.extend(check.waiting.take_if(|waiting| waiting.deadline <= now));
        }

        for waiting in expired {
            self.respond_to_update(Some(waiting), TIMED_OUT, step);
        }
    }
}
