//! Keeps a node that was formatted with `--standalone` by mistake from disturbing its quorum.
//!
//! **What it adds.** Such a node has the id of a voter, but another directory id. It is the only
//! voter of a quorum of its own, so it would win every election, and the real voters would adopt
//! its epochs.
//!
//! * The node refuses the requests for the former voter. So it follows no leader, and its responses
//!   raise no epoch. A fetch names no receiver, and is answered as usual.
//! * While the node has no topics, it has nothing to lose. So it asks its bootstrap servers before
//!   its first election, and stops its process at any sign of another quorum.
//!
//! A bootstrap server that is down or refuses the query does not prevent the election, because a
//! new cluster lists its future voters there. If it has a quorum, its requests reveal that later.
//!
//! A quorum that `kraftd recover` has created is exempt: its epoch has jumped beyond the epochs of
//! the old voters, and they must learn of it.
//!
//! **Why that is safe.** It applies only to a node that has always been its quorum's only voter. It
//! refuses only requests that are addressed to another directory, and delays the first election by
//! at most an election timeout.

use crate::raft::calls::{CallKind, Calls, Probe};
use crate::raft::loss::Loss;
use crate::raft::messages::{CallFault, LocalStatus, RaftError, Request, Response};
use crate::raft::output::{Output, Peer, PeerName};
use crate::raft::protocol_state::ProtocolState;
use crate::raft::step::Step;
use crate::types::{Epoch, Instant, NodeId, Offset, ReplicaKey};

/// The search of a sole voter for another quorum with the same cluster id.
#[derive(Debug, Default)]
pub(super) struct QuorumDiscovery {
    /// Whether this node was a sole voter at its start, and no topic has been found in its log.
    is_unused_sole_voter: bool,
    /// The bootstrap servers that have not responded yet.
    pending_servers: Vec<Peer>,
    /// The bootstrap servers that lack the pre-vote (Kafka 3.9), and so are asked with a fetch.
    without_pre_vote: Vec<PeerName>,
    /// The search ends at this time at the latest; `None` unless it is running.
    deadline: Option<Instant>,
}

/// The sender and the receiver of a Vote, BeginQuorumEpoch or EndQuorumEpoch request.
struct QuorumRequest<'a> {
    cluster_id: Option<&'a str>,
    epoch: Epoch,
    sender: NodeId,
    is_from_leader: bool,
    receiver: Option<ReplicaKey>,
}

impl QuorumDiscovery {
    pub(super) fn new(state: ProtocolState<'_>, loss: Option<Loss>) -> Self {
        if !has_always_been_sole_voter(state, loss) {
            return Self::default();
        }
        Self {
            is_unused_sole_voter: true,
            pending_servers: state.config.bootstrap_peers(),
            ..Self::default()
        }
    }

    /// Whether this node is a sole voter without topics, which stops if it finds another quorum.
    pub(super) const fn is_unused_sole_voter(&self) -> bool {
        self.is_unused_sole_voter
    }

    /// Whether this node still waits for its bootstrap servers before its first election.
    pub(super) fn is_running(&self) -> bool {
        self.deadline() < Instant::NEVER
    }

    pub(super) fn deadline(&self) -> Instant {
        self.deadline.unwrap_or(Instant::NEVER)
    }

    /// Starts the search, if this node is a sole voter with other bootstrap servers than itself.
    pub(super) fn start(&mut self, state: ProtocolState<'_>, now: Instant) {
        if !self.pending_servers.is_empty() {
            self.deadline = Some(now.plus_ms(state.config.election_timeout_ms));
        }
    }

    /// The log has a topic, so this node has served a cluster, and must keep running.
    pub(super) const fn on_topics_found(&mut self) {
        self.is_unused_sole_voter = false;
    }

    /// Queries the bootstrap servers that have not responded, or ends the search. Returns whether
    /// the search has just ended, so that the first election is due.
    pub(super) fn advance(
        &mut self,
        state: ProtocolState<'_>,
        calls: &mut Calls,
        step: &mut Step,
    ) -> bool {
        let now = step.now.instant;
        if !self.is_running() {
            return false;
        }
        if !self.is_unused_sole_voter || self.pending_servers.is_empty() || self.deadline() <= now {
            self.deadline = None;
            return true;
        }

        for server in &self.pending_servers {
            if calls.can_send_to(server.name, now) {
                let kind = CallKind::Probe(Probe::OtherQuorum);
                let cluster_id = state.config.request_cluster_id();
                let query = if self.without_pre_vote.contains(&server.name) {
                    Request::fetch_in_epoch_0(cluster_id)
                } else {
                    Request::status_query_in_epoch_0(cluster_id, None)
                };
                let peer = server.clone();
                calls.send(peer, kind, query.into(), state.config, state.voters, step);
            }
        }
        false
    }

    /// The query to a bootstrap server has got no response.
    pub(super) fn on_query_failed(&mut self, server: PeerName, fault: CallFault) {
        if fault == CallFault::Unsupported && !self.without_pre_vote.contains(&server) {
            self.without_pre_vote.push(server);
        } else {
            self.stop_waiting_for(server);
        }
    }

    fn stop_waiting_for(&mut self, server: PeerName) {
        self.pending_servers
            .retain(|pending| pending.name != server);
    }

    /// Stops the process if the response of a bootstrap server reveals another quorum.
    pub(super) fn on_query_response(
        &mut self,
        state: ProtocolState<'_>,
        loss: Option<Loss>,
        server: PeerName,
        response: &Response,
        step: &mut Step,
    ) {
        self.stop_waiting_for(server);

        let (hint, status) = match response {
            // A top-level error comes from another cluster, or refuses the request.
            Response::Vote(vote) if !matches!(vote.error, RaftError::Top(_)) => {
                (&vote.hint, vote.local_status.as_deref())
            }
            Response::Fetch(fetch) if fetch.describes_controller() => (&fetch.hint, None),
            _ => return,
        };

        let local_key = state.config.node;
        let other_leader = hint.leader.filter(|leader| *leader != local_key.id);
        let has_local_voter =
            |status: &LocalStatus| status.voters.iter().any(|voter| voter.key == local_key);
        let is_voter_with_records = |status: &LocalStatus| {
            let mut voters = status.voters.iter();
            status.log_end > 0 && voters.any(|voter| voter.key.names(status.key))
        };

        let other_member = match status {
            // The server belongs to this node's own quorum.
            Some(status) if has_local_voter(status) => None,
            Some(status) if is_voter_with_records(status) => Some(status.key.id),
            _ => other_leader,
        };

        if let Some(member) = other_member
            && is_unrelated_quorum(state, loss, hint.epoch)
        {
            let led_epoch = other_leader.map(|_| hint.epoch);
            self.stop_if_without_topics(state, member, led_epoch, step);
        }
    }

    /// Refuses a request from a quorum in which another directory has this node's id, and stops the
    /// process if this node is unused. Returns `None` for all other requests.
    pub(super) fn refuse_other_quorum(
        &self,
        state: ProtocolState<'_>,
        loss: Option<Loss>,
        request: &Request,
        step: &mut Step,
    ) -> Option<Response> {
        let local_key = state.config.node;
        let parties = QuorumRequest::parse(request, local_key.id)?;

        let is_for_former_voter = parties
            .receiver
            .is_some_and(|key| key.id == local_key.id && !key.names(local_key));
        let is_from_this_cluster = parties.sender != local_key.id
            && parties.cluster_id == Some(state.config.cluster_id.as_str());
        if !is_for_former_voter
            || !is_from_this_cluster
            || !is_unrelated_quorum(state, loss, parties.epoch)
        {
            return None;
        }

        let led_epoch = parties.is_from_leader.then_some(parties.epoch);
        self.stop_if_without_topics(state, parties.sender, led_epoch, step);
        Some(Response::busy(request))
    }

    /// Stops the process of a node without topics, because `member` belongs to another quorum.
    /// `led_epoch` is an epoch in which that quorum has a leader.
    fn stop_if_without_topics(
        &self,
        state: ProtocolState<'_>,
        member: NodeId,
        led_epoch: Option<Epoch>,
        step: &mut Step,
    ) {
        // A snapshot hides earlier voters, so this node may be all that is left of the other
        // quorum. A removed voter can then still claim to lead, but not in a later epoch.
        let is_other_quorum_proven =
            state.log.snapshot_end().is_none() || led_epoch > Some(state.epoch);
        if self.is_unused_sole_voter && is_other_quorum_proven {
            step.local.push(Output::OtherQuorum { member });
        }
    }
}

impl<'a> QuorumRequest<'a> {
    /// `None` unless the request shows that a quorum exists.
    fn parse(request: &'a Request, local_id: NodeId) -> Option<Self> {
        match request {
            // A candidate without records has no quorum behind it.
            Request::Vote(vote) if vote.last_offset > Offset::ZERO => Some(Self {
                cluster_id: vote.cluster_id.as_deref(),
                epoch: vote.epoch,
                sender: vote.candidate.id,
                is_from_leader: false,
                receiver: vote.voter,
            }),
            Request::BeginQuorumEpoch(begin) => Some(Self {
                cluster_id: begin.cluster_id.as_deref(),
                epoch: begin.epoch,
                sender: begin.leader_id,
                is_from_leader: true,
                receiver: begin.voter,
            }),
            // This request names its receiver only in the list of successors.
            Request::EndQuorumEpoch(end) => Some(Self {
                cluster_id: end.cluster_id.as_deref(),
                epoch: end.epoch,
                sender: end.leader_id,
                is_from_leader: true,
                receiver: end.preferred.iter().copied().find(|key| key.id == local_id),
            }),
            _ => None,
        }
    }
}

/// Whether every voter set in the log of this dynamic quorum has only one voter, and the newest one
/// has this node. A log that has lost records proves that only if it is empty.
fn has_always_been_sole_voter(state: ProtocolState<'_>, loss: Option<Loss>) -> bool {
    state.voters.kraft_version() > 0
        && state.is_only_voter()
        && state.voters.has_never_grown()
        && (loss.is_none() || state.log.end() == Offset::ZERO)
}

/// Whether a quorum in `other_epoch` is neither this node's quorum, nor one that `kraftd recover`
/// has replaced with this node.
fn is_unrelated_quorum(state: ProtocolState<'_>, loss: Option<Loss>, other_epoch: Epoch) -> bool {
    has_always_been_sole_voter(state, loss) && state.epoch < other_epoch.least_jump()
}
