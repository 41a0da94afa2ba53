//! Keeps the directories of two restores from mixing in one quorum.
//!
//! A *restore* is one run of `kraftd move` or `kraftd recover`. It writes a snapshot into a new
//! directory for each voter, with an epoch and an offset that it takes from the clock. So a single
//! voter of a later restore would win an election, and its snapshot would erase what the voters of
//! the earlier restore have committed.
//!
//! **What it adds.**
//!
//! 1. A voter whose log is only the snapshot of a restore is halted, and its refusals raise no
//!    epoch. It asks the other voters for the state of their logs. A Java controller reports no
//!    status, so it is asked with a fetch, whose response shows where its log starts.
//! 2. It takes part once a majority, itself included, has the same restore or a later one.
//! 3. It stops its process once no such majority is possible.
//!
//! **Why that is safe.** A halted voter is like one that is down. A quorum that has served an
//! earlier restore has a majority with earlier logs, so the majority of step 2 cannot exist beside
//! it. A deliberate restore gives its directories to a majority, and so passes. An empty voter may
//! have lost an earlier restore, so it counts only if all voters have responded, and none has one.
//! A voter that does not show its log counts neither for this node nor against it.

use std::collections::{BTreeMap, BTreeSet};

use crate::raft::boot::Boot;
use crate::raft::calls::{CallKind, Calls, Probe};
use crate::raft::messages::{
    CallFault, FetchResponse, LocalStatus, PeerResponse, RaftError, Request, Response,
};
use crate::raft::output::{Output, PeerName};
use crate::raft::protocol_state::ProtocolState;
use crate::raft::step::Step;
use crate::types::format::list;
use crate::types::{Epoch, Instant, NodeId};

/// The time between two queries to one voter.
const QUERY_INTERVAL_MS: u64 = 100;

/// The time between two warnings that this node still waits.
const WARNING_INTERVAL_MS: u64 = 5_000;

/// What a voter on a newly restored directory has learned about the other voters.
#[derive(Debug, Default)]
pub(super) struct RestoreCheck {
    /// How each other voter's log relates to this node's restore, according to its last response.
    voters: BTreeMap<NodeId, RestoreMatch>,
    /// The voters that have just responded without a status. Their next query is a fetch.
    java_voters: BTreeSet<NodeId>,
    /// When this node last warned that it waits; at first, when it began to wait.
    warned_at: Option<Instant>,
}

/// How the log of another voter relates to the restore of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestoreMatch {
    /// The log stems from the same restore or a later one, so this node cannot erase it.
    SameOrLater,
    /// The voter has no records.
    Empty,
    /// The log is older, or its voter set has another directory for this node's id.
    Incompatible,
}

impl RestoreCheck {
    /// The check for a directory that no controller has used since its restore. An observer needs
    /// none, because it erases nothing, and the only voter has no other voter to ask.
    pub(super) fn if_needed(state: ProtocolState<'_>, boot: &Boot) -> Option<Self> {
        let has_other_voters = state.is_voter() && !state.is_only_voter();
        (boot.is_unused && has_other_voters).then(Self::default)
    }

    /// Asks each other voter for the state of its log, and warns if no majority with the same
    /// restore appears for long.
    pub(super) fn send_queries(
        &mut self,
        state: ProtocolState<'_>,
        calls: &mut Calls,
        step: &mut Step,
    ) {
        let now = step.now.instant;
        for (voter, peer) in state.voters.peers(state.config) {
            if !calls.can_send_to(peer.name, now) || state.is_stopping {
                continue;
            }

            // After the fetch comes a status query again, because kraftd may have replaced the Java
            // controller, and refuses fetches during its own check.
            let cluster_id = state.config.request_cluster_id();
            let is_java_voter = self.java_voters.remove(&voter.key.id);
            let query = if is_java_voter {
                Request::fetch_in_epoch_0(cluster_id)
            } else {
                Request::status_query_in_epoch_0(cluster_id, None)
            };

            let kind = CallKind::Probe(Probe::Restore);
            calls.send(peer, kind, query.into(), state.config, state.voters, step);
        }
        self.warn_if_due(state, now);
    }

    fn warn_if_due(&mut self, state: ProtocolState<'_>, now: Instant) {
        let warned_at = *self.warned_at.get_or_insert(now);
        if now.since(warned_at) < WARNING_INTERVAL_MS {
            return;
        }
        self.warned_at = Some(now);

        let mut missing = state.voters.ids();
        missing.retain(|id| {
            *id != state.local_id() && self.voters.get(id) != Some(&RestoreMatch::SameOrLater)
        });
        tracing::warn!(
            "This node does not vote until a majority of the voters use directories from the same \
             run of `kraftd move` or `kraftd recover`. These voters are not responding, or have a \
             different log: {}",
            list(missing)
        );
    }

    /// Records the outcome of a query to `voter`, and decides whether this node may now take part
    /// in the quorum. Stops the process if that has become impossible.
    pub(super) fn decide_after_query(
        &mut self,
        state: ProtocolState<'_>,
        calls: &mut Calls,
        voter: NodeId,
        outcome: &Result<PeerResponse, CallFault>,
        step: &mut Step,
    ) -> bool {
        // The queries have a fixed interval, also after a failure.
        let peer = PeerName::Node(voter);
        calls.reset_failures(peer);
        calls.back_off(peer, step.now.instant, QUERY_INTERVAL_MS);

        let result = match outcome {
            Ok(PeerResponse::Response(Response::Vote(response))) => {
                let status = response.local_status.as_deref();
                if status.is_none() && !matches!(response.error, RaftError::Top(_)) {
                    self.java_voters.insert(voter);
                }
                status.and_then(|status| compare_status(state, voter, status))
            }
            // The status query is a pre-vote, which Kafka 3.9 lacks.
            Err(CallFault::Unsupported) => {
                self.java_voters.insert(voter);
                None
            }
            Ok(PeerResponse::Fetch { response, .. }) => compare_fetch_response(state, response),
            _ => None,
        };
        let Some(result) = result else {
            return false;
        };
        self.voters.insert(voter, result);

        let mut matching = self.voters_with(RestoreMatch::SameOrLater);
        matching.push(state.local_id());
        let incompatible = self.voters_with(RestoreMatch::Incompatible);
        let have_all_responded = self.voters.len() + 1 == state.voters.nodes().len();
        if state.voters.has_majority(&matching) || (have_all_responded && incompatible.is_empty()) {
            return true;
        }

        if state.voters.lacks_majority_without(&incompatible) {
            step.local.push(Output::OtherRestore {
                voters: incompatible,
            });
        }
        false
    }

    fn voters_with(&self, wanted: RestoreMatch) -> Vec<NodeId> {
        let found = self.voters.iter().filter(|(_, result)| **result == wanted);
        found.map(|(voter, _)| *voter).collect()
    }
}

/// Compares the log of the kraftd node `voter` with the snapshot of this node. `None` if the status
/// is that of another node.
fn compare_status(
    state: ProtocolState<'_>,
    voter: NodeId,
    status: &LocalStatus,
) -> Option<RestoreMatch> {
    if status.key.id != voter {
        return None;
    }
    if status.log_end == 0 {
        return Some(RestoreMatch::Empty);
    }

    // No log of this restore starts below its snapshot, or ends in an earlier epoch.
    let (restore_epoch, restore_offset) = state.log.position();
    let log_start = status.log_start.map_or(status.log_end, |start| start.0);
    let is_earlier = log_start < restore_offset.0 || status.last_epoch < restore_epoch;

    let local_key = state.config.node;
    let mut keys = status.voters.iter().map(|voter| voter.key);
    let has_replaced_local_voter = keys.any(|key| key.id == local_key.id && !key.names(local_key));

    if is_earlier || has_replaced_local_voter {
        Some(RestoreMatch::Incompatible)
    } else {
        Some(RestoreMatch::SameOrLater)
    }
}

/// Compares the log of a Java controller with the snapshot of this node. `None` if the response
/// does not show that log.
fn compare_fetch_response(
    state: ProtocolState<'_>,
    response: &FetchResponse,
) -> Option<RestoreMatch> {
    if !response.describes_controller() {
        return None;
    }

    // Records begin with epoch 1. In a later epoch, an empty log looks like one that starts at 0.
    let epoch = response.hint.epoch;
    if epoch == Epoch(0) {
        return Some(RestoreMatch::Empty);
    }

    // The epoch alone is not enough. Elections raise it, so that a voter of an earlier restore can
    // have reached the epoch of this one.
    let (restore_epoch, restore_offset) = state.log.position();
    if response.log_start < restore_offset || epoch < restore_epoch {
        Some(RestoreMatch::Incompatible)
    } else {
        Some(RestoreMatch::SameOrLater)
    }
}
