//! Passes the outcome of each probe to the extension that has sent it.
//!
//! The response to a recovery's probe in the current epoch also names an epoch and a leader, which
//! this node adopts as from any other response.

use crate::raft::calls::{Call, Probe};
use crate::raft::extensions::recovery::LogVerification;
use crate::raft::machine::Raft;
use crate::raft::messages::{
    CallFault, DescribeQuorumResponse, PeerResponse, RaftError, Response, VoteResponse,
};
use crate::raft::output::PeerName;
use crate::raft::step::Step;
use crate::types::ErrorCode;

impl Raft {
    /// A query of the restore check has ended. Its response changes neither epoch nor leader.
    pub(in crate::raft) fn on_restore_query_ended(
        &mut self,
        peer: PeerName,
        outcome: &Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        let (extensions, state, calls) = self.lend_extensions();
        let (PeerName::Node(voter), Some(check)) = (peer, &mut extensions.restore_check) else {
            return;
        };

        let has_passed = check.decide_after_query(state, calls, voter, outcome, step);
        if has_passed {
            extensions.restore_check = None;
            self.on_eligibility_or_voters_changed(step);
        }
    }

    pub(in crate::raft) fn on_probe_response(
        &mut self,
        probe: Probe,
        call: Call,
        response: PeerResponse,
        step: &mut Step,
    ) {
        let response = match response {
            PeerResponse::Response(response) => response,
            PeerResponse::Fetch { response, .. } => Response::Fetch(response),
            PeerResponse::Versions { .. } | PeerResponse::NoController => return,
        };

        match (probe, call.peer, response) {
            (Probe::Status(round), _, Response::Vote(response)) => {
                self.on_status_response(round, call, response, step);
            }
            (Probe::OtherQuorum, server, response) => {
                let (extensions, state, _) = self.lend_extensions();
                let loss = extensions.recovery.loss();
                let discovery = &mut extensions.discovery;
                discovery.on_query_response(state, loss, server, &response, step);
            }
            (Probe::EmptyLog, PeerName::Node(voter), Response::Vote(response)) => {
                self.accept_response(call, response.error, &response.hint, step);
                let recovery = &mut self.extensions.recovery;
                recovery.on_new_cluster_probe_response(voter, &response);
            }
            (Probe::FirstEpoch, PeerName::Node(voter), Response::Fetch(response)) => {
                let recovery = &mut self.extensions.recovery;
                recovery.on_first_epoch_probe_response(voter, &response);
            }
            (Probe::LeaderLogEnd, _, Response::Fetch(response)) => {
                let is_from_leader =
                    self.accept_leader_response(call, response.error, &response.hint, step);
                if is_from_leader {
                    let (extensions, state, _) = self.lend_extensions();
                    extensions.recovery.on_log_end_response(state, &response);
                }
            }
            (Probe::AcknowledgedEnd, _, Response::DescribeQuorum(response)) => {
                // DescribeQuorum needs a permission that controllers may lack. After any other
                // error, this node asks again, and acknowledges nothing meanwhile.
                if response.error == RaftError::Top(ErrorCode::ClusterAuthorizationFailed) {
                    self.verify_log_end(None, step);
                } else if self.accept_leader_response(call, response.error, &response.hint, step) {
                    self.verify_log_end(Some(&response), step);
                }
            }
            _ => {}
        }
    }

    fn on_status_response(
        &mut self,
        round: u64,
        call: Call,
        response: VoteResponse,
        step: &mut Step,
    ) {
        // kraftd reports its status in any epoch, so an older epoch is no failure, and needs no
        // backoff.
        if response.local_status.is_none() || response.hint.epoch >= self.epoch {
            self.accept_response(call, response.error, &response.hint, step);
        }

        let now = step.now.instant;
        let (extensions, state, _) = self.lend_extensions();
        let conflict = extensions.conflicts.conflict();
        let recovery = &mut extensions.recovery;
        recovery.on_status_response(state, conflict, round, call.peer, response, now);
    }

    pub(in crate::raft) fn on_probe_failed(
        &mut self,
        probe: Probe,
        peer: PeerName,
        fault: CallFault,
        step: &mut Step,
    ) {
        let (extensions, _, calls) = self.lend_extensions();
        let recovery = &mut extensions.recovery;

        match (probe, peer) {
            (Probe::Status(round), _) => recovery.on_status_query_failed(calls, round, peer, fault),
            (Probe::OtherQuorum, _) => extensions.discovery.on_query_failed(peer, fault),
            (Probe::EmptyLog, PeerName::Node(voter)) => {
                recovery.on_new_cluster_probe_failed(calls, voter, fault);
            }
            (Probe::AcknowledgedEnd, _) if fault == CallFault::Unsupported => {
                self.verify_log_end(None, step);
            }
            _ => {}
        }
    }

    /// Compares the log end at startup with what the leader remembers of this node. `quorum` is
    /// `None` if the leader cannot tell.
    fn verify_log_end(&mut self, quorum: Option<&DescribeQuorumResponse>, step: &mut Step) {
        let recovery = &mut self.extensions.recovery;
        if let LogVerification::Changed(loss) = recovery.verify_log_end(self.config.node, quorum) {
            self.set_loss(loss, step);
        }
    }
}
