//! The rounds of status queries from which a recovering voter gets its evidence.
//!
//! A round asks the voters of every reported voter set, and the configured controllers, because the
//! local directory may be older than the last change of the voters. The next round begins after the
//! last response. So two equal rounds show the state of all controllers at one instant.
//!
//! The query is a pre-vote with a tagged field. kraftd responds with its status. The Java
//! controller ignores the field, and grants the pre-vote if it has no leader and no longer log than
//! the query offers. Its own Vote requests show which log to offer.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::evidence::{ControllerReport, QueryRound, RecoveryBlocker, RecoveryEvidence};
use crate::raft::calls::Probe;
use crate::raft::loss::RecoveryOptions;
use crate::raft::messages::{
    CallFault, LocalStatus, LogPosition, Request, VoteRequest, VoteResponse,
};
use crate::raft::output::{Peer, PeerName};
use crate::raft::protocol_state::ProtocolState;
use crate::raft::role_name::RoleName;
use crate::types::conflict::HistoryConflict;
use crate::types::{Epoch, ErrorCode, HostPort, Instant, NodeId, ReplicaKey, Timestamp};

/// The time between the end of a round and the next one, and between two equal probes.
pub(super) const QUERY_ROUND_INTERVAL_MS: u64 = 200;

/// An operator's option gives up the silent controllers only after they have been silent this long.
const GIVE_UP_AFTER_MS: u64 = 5_000;

/// The log in a Vote request is forgotten after this many election timeouts. A running voter
/// without a leader requests votes more often.
const CANDIDATE_LOG_ELECTION_TIMEOUTS: u64 = 10;

/// Limits the memory for the logs of candidates, whose ids any peer can invent.
const CANDIDATE_LOGS_MAX: usize = 1_000;

/// The status queries of a recovering voter. In each *round*, it asks every controller once.
#[derive(Debug, Default)]
pub(super) struct QueryRounds {
    /// The number of the newest round. A response counts only for the round that has asked for it.
    number: u64,
    open: Option<OpenQueryRound>,
    last_finished: Option<QueryRound>,
    /// The earliest start of the next round of status queries.
    next_at: Instant,
    /// Since when the same controllers have been silent in every round.
    silent_since: Instant,
    /// The log that each node has named in its last Vote request.
    candidate_logs: BTreeMap<NodeId, CandidateLog>,
}

/// A round of status queries that still waits for the responses of some controllers.
#[derive(Debug)]
struct OpenQueryRound {
    /// The responses so far.
    results: QueryRound,
    /// The controllers that have not responded yet.
    pending: Vec<QueryTarget>,
    /// The log that the queries name. A Java controller's granted pre-vote shows that its log is no
    /// longer than this one.
    offered_log: LogPosition,
    deadline: Instant,
}

/// A controller that gets a status query.
#[derive(Clone, Debug)]
struct QueryTarget {
    peer: Peer,
    /// The key of a voter; `None` for a bootstrap server.
    voter: Option<ReplicaKey>,
}

/// The end of a candidate's log, as its Vote request has shown it.
#[derive(Clone, Copy, Debug)]
struct CandidateLog {
    position: LogPosition,
    received_at: Instant,
}

impl QueryRounds {
    /// Discards the open and the last round of status queries, so that two new ones must agree.
    pub(super) fn discard(&mut self) {
        self.open = None;
        self.last_finished = None;
    }

    /// Whether `controller` has reported in the last round that its log ends in `epoch`.
    pub(super) fn has_reported_epoch(&self, controller: NodeId, epoch: Epoch) -> bool {
        let mut reports = self.last_finished.iter().flat_map(|round| &round.reports);
        reports.any(|report| report.key.id == controller && report.last_epoch() == epoch)
    }

    /// Remembers the log of any candidate, because it may be a voter that only the Java controllers
    /// know.
    pub(super) fn on_vote_request(&mut self, request: &VoteRequest, now: Instant) {
        let candidate = request.candidate.id;
        let is_known = self.candidate_logs.contains_key(&candidate);
        if is_known || self.candidate_logs.len() < CANDIDATE_LOGS_MAX {
            let log = CandidateLog {
                position: request.log_position(),
                received_at: now,
            };
            self.candidate_logs.insert(candidate, log);
        }
    }

    pub(super) fn is_next_due(&self, now: Instant) -> bool {
        self.open.is_none() && self.next_at <= now
    }

    /// Begins a round of status queries. As pre-votes, they name the longest log that this node has
    /// heard of.
    pub(super) fn begin(&mut self, state: ProtocolState<'_>, now: Instant) {
        let age_ms_max = CANDIDATE_LOG_ELECTION_TIMEOUTS * state.config.election_timeout_ms;
        self.candidate_logs
            .retain(|_, log| now.since(log.received_at) < age_ms_max);

        let candidate_logs = self.candidate_logs.values().map(|log| log.position);
        let reported_logs = self
            .last_finished
            .iter()
            .map(QueryRound::longest_reported_log);
        let offered_log = candidate_logs
            .chain(reported_logs)
            .fold(state.log.position(), LogPosition::max);

        self.number += 1;
        self.open = Some(OpenQueryRound {
            results: QueryRound::default(),
            pending: self.targets(state),
            offered_log,
            deadline: now.plus_ms(state.config.request_timeout_ms),
        });
    }

    /// The controllers to ask, each address once.
    fn targets(&self, state: ProtocolState<'_>) -> Vec<QueryTarget> {
        let mut targets = Vec::new();
        for (voter, peer) in state.voters.peers(state.config) {
            let voter = Some(voter.key);
            targets.push(QueryTarget { peer, voter });
        }

        // The voters that other controllers have reported. A longer log has the newer addresses.
        let last_reports = self.last_finished.iter().flat_map(|round| &round.reports);
        let mut reports: Vec<&ControllerReport> = last_reports.collect();
        reports.sort_by_key(|report| Reverse(report.log));
        for voter in reports.iter().flat_map(|report| &report.voters) {
            if let Some((host, port)) = &voter.endpoint {
                add_voter_address(&mut targets, state, voter.key, host, *port);
            }
        }

        // As in Kafka, the static voters serve as bootstrap servers if there are none.
        if state.config.bootstrap.is_empty() {
            for voter in &state.config.static_voters {
                let id = voter.key.id;
                if let Some(peer) = state.voters.peer_at(state.config, id, &voter.endpoints) {
                    add_voter_address(&mut targets, state, voter.key, &peer.host, peer.port);
                }
            }
        }

        for peer in state.config.bootstrap_peers() {
            if !has_address(&targets, &peer.host, peer.port) {
                targets.push(QueryTarget { peer, voter: None });
            }
        }
        targets
    }

    /// The status queries of the open round that have no response yet, each with its receiver.
    pub(super) fn pending_queries(&self, state: ProtocolState<'_>) -> Vec<(Peer, Probe, Request)> {
        let Some(open) = &self.open else {
            return Vec::new();
        };

        let (last_epoch, last_offset) = open.offered_log;
        let queries = open.pending.iter().map(|target| {
            let query = Request::StatusQuery(VoteRequest {
                cluster_id: state.config.request_cluster_id(),
                voter: target.voter,
                candidate: VoteRequest::NO_CANDIDATE,
                epoch: state.epoch,
                last_epoch,
                last_offset,
                pre_vote: true,
            });
            (target.peer.clone(), Probe::Status(self.number), query)
        });
        queries.collect()
    }

    /// Adds the response of `peer` to round `number`, if that round is still open. Returns the id
    /// and the wall clock of a controller whose report counts.
    pub(super) fn on_response(
        &mut self,
        state: ProtocolState<'_>,
        conflict: Option<HistoryConflict>,
        number: u64,
        peer: PeerName,
        response: VoteResponse,
    ) -> Option<(NodeId, Timestamp)> {
        // A node's status replaces what its Vote requests have shown.
        if let Some(status) = &response.local_status {
            self.candidate_logs.remove(&status.key.id);
        }
        let (open, _) = self.stop_waiting_for(number, peer)?;

        let Some(status) = response.local_status else {
            if response.granted {
                open.results.granted.insert(peer, open.offered_log);
            } else {
                open.results.undecided.insert(peer);
            }
            return None;
        };

        // A bootstrap server can be another name of this node.
        if status.key == state.config.node && status.log_incarnation == state.log.incarnation() {
            return None;
        }

        // A leader's log is still growing. A halted node, or one with another history, must not
        // provide the vote floor.
        let is_halted = response.error.code() == ErrorCode::BrokerNotAvailable;
        if status.role == RoleName::Leader || is_halted || !shares_choice(conflict, &status) {
            open.results.undecided.insert(peer);
            return None;
        }

        let clock = (status.key.id, status.wall);
        open.results.reports.push((*status).into());
        Some(clock)
    }

    /// Counts `peer` as silent in round `number`, if that round is still open.
    pub(super) fn on_query_failed(&mut self, number: u64, peer: PeerName, fault: CallFault) {
        // Kafka 3.9 cannot answer the query, but its Vote requests may have shown its log.
        let unconfirmed_log = match peer {
            PeerName::Node(id) if fault == CallFault::Unsupported => {
                let log = self.candidate_logs.get(&id);
                log.map(|log| (id, log.position))
            }
            _ => None,
        };

        if let Some((open, target)) = self.stop_waiting_for(number, peer) {
            open.results
                .silent
                .insert(peer, target.peer.address().to_string());
            open.results.unconfirmed.extend(unconfirmed_log);
        }
    }

    /// Removes `peer` from the pending controllers of round `number`. `None` if that round is no
    /// longer open, or does not wait for `peer`.
    fn stop_waiting_for(
        &mut self,
        number: u64,
        peer: PeerName,
    ) -> Option<(&mut OpenQueryRound, QueryTarget)> {
        if number != self.number {
            return None;
        }

        let open = self.open.as_mut()?;
        let mut pending = open.pending.iter();
        let index = pending.position(|target| target.peer.name == peer)?;
        let target = open.pending.remove(index);
        Some((open, target))
    }

    /// Ends the open round if all controllers have responded, or if it has timed out.
    pub(super) fn take_finished(&mut self, now: Instant) -> Option<QueryRound> {
        let is_finished =
            |open: &mut OpenQueryRound| open.pending.is_empty() || open.deadline <= now;
        let mut open = self.open.take_if(is_finished)?;

        for QueryTarget { peer, .. } in &open.pending {
            open.results
                .silent
                .insert(peer.name, peer.address().to_string());
        }
        Some(open.results)
    }

    /// Adds this node's own status to a finished round of status queries. If the round equals the
    /// previous one, returns which log this node may vote for, or what prevents a vote.
    pub(super) fn derive_evidence(
        &mut self,
        mut round: QueryRound,
        local_status: LocalStatus,
        options: RecoveryOptions,
        conflict: Option<HistoryConflict>,
        now: Instant,
    ) -> Option<Result<RecoveryEvidence, RecoveryBlocker>> {
        let has_no_other_controller = round == QueryRound::default();
        let local_key = local_status.key;

        // One controller may have responded at two addresses.
        round.reports.push(local_status.into());
        round
            .reports
            .sort_by_key(|report| (report.key, report.log_incarnation, report.log));
        round.reports.dedup();

        let previous = self.last_finished.take();
        let has_same_silent = previous
            .as_ref()
            .is_some_and(|previous| previous.silent == round.silent);
        if !has_same_silent {
            self.silent_since = now;
        }
        self.next_at = now.plus_ms(QUERY_ROUND_INTERVAL_MS);

        let is_confirmed = has_no_other_controller || previous.as_ref() == Some(&round);
        let round = self.last_finished.insert(round);
        if !is_confirmed {
            return None;
        }

        let result = round
            .check_chosen_history(conflict)
            .and_then(|()| round.derive_evidence(local_key, options));

        // A controller that is only restarting must not be given up.
        let gives_up_controllers = result
            .as_ref()
            .is_ok_and(|evidence| !evidence.given_up.is_empty());
        if gives_up_controllers && now.since(self.silent_since) < GIVE_UP_AFTER_MS {
            return None;
        }
        Some(result)
    }
}

/// Adds the address of another voter, unless it is already a target. A voter can have two
/// addresses: one in the local voter set, and one in a newer set.
fn add_voter_address(
    targets: &mut Vec<QueryTarget>,
    state: ProtocolState<'_>,
    voter: ReplicaKey,
    host: &str,
    port: u16,
) {
    if voter.id == state.local_id() || has_address(targets, host, port) {
        return;
    }

    let is_unused = |name: &PeerName| targets.iter().all(|target| target.peer.name != *name);
    let names = [PeerName::Node(voter.id), PeerName::Moved(voter.id)];
    if let Some(name) = names.into_iter().find(is_unused) {
        let host = host.to_owned();
        targets.push(QueryTarget {
            peer: Peer { name, host, port },
            voter: Some(voter),
        });
    }
}

fn has_address(targets: &[QueryTarget], host: &str, port: u16) -> bool {
    let mut peers = targets.iter().map(|target| &target.peer);
    peers.any(|peer| peer.address() == HostPort::new(host, port))
}

/// Whether the log of the controller with this status is compatible with the operator's choice
/// between conflicting logs. `local` is the conflict that this node has stored.
fn shares_choice(local: Option<HistoryConflict>, status: &LocalStatus) -> bool {
    match (local, status.conflict) {
        (Some(local), Some(remote)) => local == remote,
        // The controller is empty, or has completed its recovery in the chosen history.
        (Some(local), None) => status.log_end == 0 || status.last_epoch >= local.epoch.least_jump(),
        (None, Some(remote)) => !remote.is_unresolved(),
        (None, None) => true,
    }
}
