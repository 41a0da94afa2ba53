//! The leader's check of a voter's new endpoint.
//!
//! A voter with a wrong endpoint still fetches, so the mistake shows only at the next election,
//! when no candidate reaches it. The leader therefore records a new endpoint only after it has
//! responded to ApiVersions (KAFKA-20661). The voter repeats its request until then.

use super::change::{Move, WaitingUpdate};
use super::endpoints::{is_local, urls};
use crate::raft::calls::CallKind;
use crate::raft::leader::AsLeader;
use crate::raft::messages::{CallFault, Endpoint, PeerRequest, PeerResponse, VoterNode};
use crate::raft::output::{Output, Peer, PeerName};
use crate::raft::step::Step;
use crate::types::{ErrorCode, NodeId};

const TIMED_OUT: Result<(), ErrorCode> = Err(ErrorCode::RequestTimedOut);

impl AsLeader<'_> {
    /// Sends ApiVersions to the endpoint in `node`; [`Self::move_checked`] continues.
    pub(super) fn check_move(
        &mut self,
        node: VoterNode,
        mut waiting: Option<WaitingUpdate>,
        step: &mut Step,
    ) {
        let id = node.key.id;
        let name = PeerName::Moved(id);
        let is_unusable = self.is_only_local(&node);
        let peer = self.peer_at(id, &node.endpoints);
        let peer = peer.filter(|_| self.calls.is_free(name, step.now.instant));
        let Some(peer) = peer else {
            return self.respond_to_update(waiting, TIMED_OUT, step);
        };
        let earlier = self
            .state
            .change
            .moves
            .get(&id)
            .filter(|it| it.node == node);
        let failures = earlier.map_or(0, |it| it.failures);
        let new = Move {
            node,
            // A check that failed before must not delay the fetches of the voter again.
            waiting: waiting.take_if(|_| failures == 0),
            failures,
        };
        self.state.change.moves.insert(id, new);
        self.respond_to_update(waiting, TIMED_OUT, step);
        if is_unusable {
            return self.move_failed(id, "is valid only on the voter's own machine", step);
        }
        let peer = Peer { name, ..peer };
        self.send(peer, CallKind::Versions, PeerRequest::Versions, step);
    }

    /// Whether a voter moves to `localhost` in a quorum of several machines. The check would reach
    /// the leader's machine, where the leader itself may respond.
    fn is_only_local(&self, node: &VoterNode) -> bool {
        let id = node.key.id;
        let has_local_host = |endpoints: &[Endpoint]| {
            let peer = self.peer_at(id, endpoints);
            peer.is_some_and(|peer| is_local(&peer.host))
        };
        has_local_host(&node.endpoints)
            && !has_local_host(self.voters.endpoints(id))
            && !has_local_host(&self.config.endpoints)
    }

    /// The new endpoint responded to ApiVersions, or failed to.
    pub(in crate::raft) fn move_checked(
        &mut self,
        id: NodeId,
        outcome: &Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        let why = match outcome {
            Ok(PeerResponse::Versions { .. }) => {
                step.local.push(Output::Hangup(PeerName::Moved(id)));
                if let Some(checked) = self.state.change.moves.remove(&id) {
                    let result = self.apply_update(checked.node, step);
                    self.respond_to_update(checked.waiting, result, step);
                }
                return;
            }
            Err(CallFault::Closed) => "refuses connections",
            Err(CallFault::Silent) => "cannot be resolved, reached or logged in to",
            Ok(_) | Err(CallFault::Unsupported | CallFault::Garbage) => "is no controller",
        };
        self.move_failed(id, why, step);
    }

    fn move_failed(&mut self, id: NodeId, why: &str, step: &mut Step) {
        let Some(failed) = self.state.change.moves.get_mut(&id) else {
            return;
        };
        failed.failures += 1;
        if failed.failures.is_power_of_two() {
            tracing::warn!(
                count = failed.failures,
                "Voter {id} keeps the endpoint {}: its new endpoint {} {why}; correct \
                 advertised.listeners of node {id}, or the network",
                urls(self.voters.endpoints(id)),
                urls(&failed.node.endpoints),
            );
        }
        let waiting = failed.waiting.take();
        self.respond_to_update(waiting, TIMED_OUT, step);
    }

    /// The voter is back at its old endpoint.
    pub(super) fn cancel_move(&mut self, id: NodeId, step: &mut Step) {
        let waiting = self
            .state
            .change
            .moves
            .remove(&id)
            .and_then(|it| it.waiting);
        self.respond_to_update(waiting, TIMED_OUT, step);
    }

    /// Responds to requests whose check takes long. The check continues.
    pub(in crate::raft) fn expire_waiting_updates(&mut self, step: &mut Step) {
        let moves = self.state.change.moves.values_mut();
        let expired = moves.map(|it| it.waiting.take_if(|it| it.deadline <= step.now.instant));
        for waiting in expired.collect::<Vec<_>>() {
            self.respond_to_update(waiting, TIMED_OUT, step);
        }
    }
}
