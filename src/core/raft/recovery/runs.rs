//! Two runs of `kraftd move` or `kraftd recover` never mix.
//!
//! Each run takes a later epoch and offset from the clock. So one voter of a second run would win
//! an election, and its snapshot would erase what the voters of the first run have committed.
//!
//! 1. A voter whose log is only the snapshot of a run waits: it does not vote, lead, fetch or
//!    serve, and its refusals raise no epoch. It asks the other voters for their logs.
//! 2. It takes part once a majority, itself included, has its run or a later one. A quorum that
//!    has served an earlier run has a majority with earlier logs, so both cannot be true.
//! 3. It stops its process once no such majority is left.
//!
//! A deliberate recovery gives its directories to a majority, and so passes. An empty voter may
//! have lost an earlier run, so it counts only if all voters have answered, and none has one.

use super::state::{Kinship, RunCheck};
use crate::raft::calls::{CallKind, Probe};
use crate::raft::machine::Raft;
use crate::raft::messages::{CallFault, PeerResponse, RaftError, Response, VoteResponse};
use crate::raft::output::{Output, PeerName};
use crate::raft::step::Step;
use crate::types::format::list;
use crate::types::{Epoch, Instant, NodeId};

/// The time between two queries to one voter.
const REPEAT_MS: u64 = 100;
/// The time between two log lines about the wait.
const REPORT_MS: u64 = 5_000;

impl Raft {
    pub(in crate::raft) const fn awaits_run(&self) -> bool {
        self.recovery.run_check.is_some()
    }

    /// An observer erases nothing, and the only voter has no peer.
    pub(in crate::raft) fn begin_run_check(&mut self) {
        let own = self.config.node;
        let has_peers = self.voters.find(own).is_some() && !self.voters.is_only(own);
        self.recovery.run_check = has_peers.then(RunCheck::default);
    }

    pub(in crate::raft) fn request_runs(&mut self, step: &mut Step) {
        let now = step.now.instant;
        for (_, peer) in self.voters.peers(&self.config) {
            if self.calls.is_free(peer.name, now) && !self.is_stopping() {
                let request = self.idle_survey(None);
                self.send(peer, CallKind::Probe(Probe::Run), request.into(), step);
            }
        }
        self.report_run_check(now);
    }

    fn report_run_check(&mut self, now: Instant) {
        let (own, mut missing) = (self.config.node.id, self.voters.ids());
        let Some(check) = &mut self.recovery.run_check else {
            return;
        };
        if now.since(*check.reported.get_or_insert(now)) < REPORT_MS {
            return;
        }
        check.reported = Some(now);
        missing.retain(|id| *id != own && check.answers.get(id) != Some(&Kinship::Fits));
        tracing::warn!(
            "This node does not vote until most voters run on directories from the same run of \
             `kraftd move` or `kraftd recover`. These do not answer, or have another log: {}",
            list(missing)
        );
    }

    pub(in crate::raft) fn run_answered(
        &mut self,
        peer: PeerName,
        outcome: &Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) {
        let (PeerName::Node(id), true) = (peer, self.awaits_run()) else {
            return;
        };
        self.calls.succeeded(peer);
        self.calls.back_off(peer, step.now.instant, REPEAT_MS);
        let kinship = match outcome {
            Ok(PeerResponse::Response(Response::Vote(response))) => self.kinship(id, response),
            // Kafka 3.9 has no pre-vote, and so cannot be asked.
            Err(CallFault::Unsupported) => Some(Kinship::Fits),
            _ => None,
        };
        let (Some(kinship), Some(check)) = (kinship, &mut self.recovery.run_check) else {
            return;
        };
        check.answers.insert(id, kinship);
        let (mut fitting, others) = (check.with(Kinship::Fits), check.with(Kinship::Other));
        fitting.push(self.config.node.id);
        let has_all = check.answers.len() + 1 == self.voters.nodes().len();
        if self.voters.has_majority(&fitting) || (has_all && others.is_empty()) {
            self.recovery.run_check = None;
            self.membership_changed(step);
        } else if self.voters.cannot_win(&others) {
            step.local.push(Output::OtherRestore { voters: others });
        }
    }

    /// No log of this run starts below its snapshot, or ends in an earlier epoch.
    fn kinship(&self, id: NodeId, response: &VoteResponse) -> Option<Kinship> {
        let (own, (epoch, offset)) = (self.config.node, self.log.position());
        let (is_empty, is_other) = match response.local_status.as_deref() {
            Some(view) if view.key.id == id => {
                let start = view.log_start.map_or(view.log_end, |start| start.0);
                let mut keys = view.voters.iter().map(|voter| voter.key);
                let is_replaced = keys.any(|key| key.id == own.id && !key.names(own));
                let is_earlier = start < offset.0 || view.last_epoch < epoch;
                (view.log_end == 0, is_earlier || is_replaced)
            }
            // Java's controller reports only its epoch.
            None if !matches!(response.error, RaftError::Top(_)) => {
                (response.hint.epoch == Epoch(0), response.hint.epoch < epoch)
            }
            _ => return None,
        };
        Some(match (is_empty, is_other) {
            (true, _) => Kinship::Empty,
            (_, true) => Kinship::Other,
            _ => Kinship::Fits,
        })
    }
}
