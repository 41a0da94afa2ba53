//! The open requests to other nodes: one at a time for each node, with a timeout, and with a
//! backoff after a failure. A request and its response together are a *call*.

pub(super) mod backoff;
mod outages;
mod peers;
mod requests;
mod responses;

use std::collections::{BTreeMap, BTreeSet};

use self::outages::VoterOutages;
use super::config::RaftConfig;
use super::messages::PeerRequest;
use super::output::{Output, Peer, PeerName};
use super::step::Step;
use super::voters::Voters;
use crate::types::{CallId, Instant, NodeId, OffsetAndEpoch};

/// The purpose of a request, which decides who gets its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    PreVote,
    Vote,
    BeginQuorumEpoch,
    EndQuorumEpoch,
    Fetch,
    /// FetchSnapshot for this snapshot, from this byte position on.
    FetchSnapshot(OffsetAndEpoch, u64),
    UpdateVoter,
    /// AddRaftVoter, with which an observer adds itself as a voter.
    AddVoter,
    /// RemoveRaftVoter, with which an observer removes the voter with its id and an old directory.
    RemoveVoter,
    /// ApiVersions to a node that is to be added as a voter, or to the new endpoint of a voter.
    Versions,
    /// The poll of a voter that prefers to lead, for the stage of its takeover that ends at this
    /// time.
    TakeoverPoll(Instant),
    Probe(Probe),
}

/// A request with which an extension only gathers information.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Probe {
    /// Asks a controller for its log, voter set and loss, in the recovery's round with this number.
    Status(u64),
    /// Asks the leader for its log end, with a fetch from the largest offset.
    LeaderLogEnd,
    /// Asks whether a voter's log is empty, with a pre-vote that only such a voter grants.
    EmptyLog,
    /// Asks a voter without the pre-vote whether it is still in epoch 0, with a fetch.
    FirstEpoch,
    /// Asks the leader which offset this node has acknowledged, with DescribeQuorum.
    AcknowledgedEnd,
    /// Asks a voter whether it knows of conflicting metadata logs.
    Conflict,
    /// Asks whether a bootstrap server belongs to another quorum with this cluster id.
    OtherQuorum,
    /// Asks whether a voter's directory stems from the same run of `kraftd move` or
    /// `kraftd recover`.
    Restore,
}

/// The receiver and the purpose of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) peer: PeerName,
    pub(super) kind: CallKind,
}

/// Why this node sends no further request to a peer for now.
#[derive(Clone, Copy, Debug)]
enum PeerState {
    /// A request is open, and times out at `deadline`.
    AwaitingResponse {
        id: CallId,
        kind: CallKind,
        deadline: Instant,
    },
    BackingOff {
        until: Instant,
    },
}

/// The longest backoff after failed requests, unless `controller.quorum.retry.backoff.ms` is
/// longer.
const BACKOFF_MS_MAX: u64 = 500;

/// The open requests, and what earlier requests have shown about the other nodes.
#[derive(Debug, Default)]
pub(super) struct Calls {
    /// The id of the newest request. Ids are never reused, so a late response matches no other one.
    last_id: u64,
    /// The peers with an open request or a backoff. All others can get a request.
    peers: BTreeMap<PeerName, PeerState>,
    /// How many requests in a row have got no response from each peer.
    failures: BTreeMap<PeerName, u32>,
    /// The last backoff from each peer, on a node that only observes.
    observer_backoffs_ms: BTreeMap<PeerName, u64>,
    outages: VoterOutages,
    /// The voters that are known to support the pre-vote.
    with_pre_vote: BTreeSet<NodeId>,
    /// The voters that are known not to support the pre-vote.
    without_pre_vote: BTreeSet<NodeId>,
    /// How many responses with a top-level error this process has received.
    top_level_errors: u64,
    /// The peers in the last [`Output::KeepOpen`].
    connections: Vec<Peer>,
}

impl CallKind {
    /// Whether the request is a Fetch or a FetchSnapshot of the replication.
    pub(super) const fn is_fetch(self) -> bool {
        matches!(self, Self::Fetch | Self::FetchSnapshot(..))
    }
}

impl Calls {
    /// Whether `peer` has neither an open request nor a backoff.
    pub(super) fn can_send_to(&self, peer: PeerName, now: Instant) -> bool {
        match self.peers.get(&peer) {
            None => true,
            Some(PeerState::AwaitingResponse { .. }) => false,
            Some(PeerState::BackingOff { until }) => *until <= now,
        }
    }

    pub(super) fn is_backing_off(&self, peer: PeerName, now: Instant) -> bool {
        let state = self.peers.get(&peer);
        matches!(state, Some(PeerState::BackingOff { until }) if *until > now)
    }

    /// Whether a Fetch or a FetchSnapshot to any peer is open.
    pub(super) fn has_open_fetch(&self) -> bool {
        self.peers.values().any(|state| match state {
            PeerState::AwaitingResponse { kind, .. } => kind.is_fetch(),
            PeerState::BackingOff { .. } => false,
        })
    }

    /// Sends a request to `peer`. The caller has checked [`Self::can_send_to`].
    pub(super) fn send(
        &mut self,
        peer: Peer,
        kind: CallKind,
        request: PeerRequest,
        config: &RaftConfig,
        voters: &Voters,
        step: &mut Step,
    ) {
        let now = step.now.instant;
        let call = Call {
            peer: peer.name,
            kind,
        };
        let id = self.register(call, now.plus_ms(config.request_timeout_ms));

        // A voter counts as silent from now on, until it responds.
        if let PeerName::Node(voter) = peer.name {
            self.outages.record(voter, Some(id), now, voters.nodes());
        }

        step.external.push(Output::Send {
            call: id,
            to: peer,
            request,
        });
    }

    /// Registers a new open request that times out at `deadline`, and returns its id.
    fn register(&mut self, call: Call, deadline: Instant) -> CallId {
        self.last_id += 1;
        let id = CallId(self.last_id);

        let kind = call.kind;
        let state = PeerState::AwaitingResponse { id, kind, deadline };
        self.peers.insert(call.peer, state);
        id
    }

    /// Removes the open request with this id. `None` if it has timed out, or belongs to an old
    /// role.
    pub(super) fn take(&mut self, wanted: CallId) -> Option<Call> {
        let call = self.peers.iter().find_map(|(peer, state)| match *state {
            PeerState::AwaitingResponse { id, kind, .. } if id == wanted => {
                Some(Call { peer: *peer, kind })
            }
            _ => None,
        })?;

        self.peers.remove(&call.peer);
        Some(call)
    }

    /// Moves the timeout of an open request to `deadline`. `None` if the request is no longer open.
    pub(super) fn set_deadline(&mut self, id: CallId, deadline: Instant) -> Option<Call> {
        let call = self.take(id)?;

        let kind = call.kind;
        let state = PeerState::AwaitingResponse { id, kind, deadline };
        self.peers.insert(call.peer, state);
        Some(call)
    }

    /// Forgets all open requests of this kind, so that their responses are ignored.
    pub(super) fn forget(&mut self, forgotten: CallKind) {
        self.peers.retain(|_, state| match state {
            PeerState::AwaitingResponse { kind, .. } => *kind != forgotten,
            PeerState::BackingOff { .. } => true,
        });
    }

    /// Lets the next backoff after a failure of `peer` be the shortest one again.
    pub(super) fn reset_failures(&mut self, peer: PeerName) {
        self.failures.remove(&peer);
    }

    /// Backs off from a peer that has not responded. Each backoff is twice as long as the one
    /// before it, because every request may need a name lookup and a new connection.
    fn back_off_exponentially(&mut self, peer: PeerName, now: Instant, first_ms: u64) {
        let failures = self.failures.entry(peer).or_default();
        let backoff_ms = first_ms << (*failures).min(10);
        *failures = failures.saturating_add(1);

        self.back_off(peer, now, backoff_ms.min(BACKOFF_MS_MAX.max(first_ms)));
    }

    /// Doubles an observer's backoff from `peer`, up to `max_ms`. The result is at least
    /// `first_ms`.
    fn double_observer_backoff_ms(&mut self, peer: PeerName, first_ms: u64, max_ms: u64) -> u64 {
        let backoff_ms = self.observer_backoffs_ms.entry(peer).or_default();
        *backoff_ms = backoff_ms.saturating_mul(2).min(max_ms).max(first_ms);
        *backoff_ms
    }

    /// Lets an observer's next backoff from `peer` be the shortest one again.
    pub(super) fn reset_observer_backoff(&mut self, peer: PeerName) {
        self.observer_backoffs_ms.remove(&peer);
    }

    /// Sends no request to `peer` for `backoff_ms`. A running backoff or an open request stays.
    pub(super) fn back_off(&mut self, peer: PeerName, now: Instant, backoff_ms: u64) {
        if self.can_send_to(peer, now) {
            let until = now.plus_ms(backoff_ms);
            self.peers.insert(peer, PeerState::BackingOff { until });
        }
    }

    pub(super) fn end_backoff(&mut self, peer: PeerName) {
        if let Some(PeerState::BackingOff { .. }) = self.peers.get(&peer) {
            self.peers.remove(&peer);
        }
    }

    /// The id of the newest request.
    pub(super) fn last_id(&self) -> CallId {
        CallId(self.last_id)
    }

    /// Removes and returns the requests that have timed out.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<Call> {
        let mut expired = Vec::new();
        self.peers.retain(|peer, state| match *state {
            PeerState::AwaitingResponse { kind, deadline, .. } if deadline <= now => {
                expired.push(Call { peer: *peer, kind });
                false
            }
            _ => true,
        });
        expired
    }

    /// Forgets all open requests and backoffs, because the role or the epoch has changed.
    pub(super) fn clear(&mut self) {
        self.peers.clear();
        self.failures.clear();
        self.observer_backoffs_ms.clear();
    }

    pub(super) fn remove_ended_backoffs(&mut self, now: Instant) {
        self.peers
            .retain(|_, state| !matches!(state, PeerState::BackingOff { until } if *until <= now));
    }

    /// When the next request times out, or the next backoff ends.
    pub(super) fn deadline(&self) -> Instant {
        let deadlines = self.peers.values().map(|state| match state {
            PeerState::AwaitingResponse { deadline, .. } => *deadline,
            PeerState::BackingOff { until } => *until,
        });
        deadlines.min().unwrap_or(Instant::NEVER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    const PEER: PeerName = PeerName::Node(NodeId(2));

    fn call(kind: CallKind) -> Call {
        Call { peer: PEER, kind }
    }

    #[test]
    fn one_request_at_a_time_and_none_during_backoff() {
        let mut calls = Calls::default();
        let id = calls.register(call(CallKind::Vote), Instant(50));
        assert!(!calls.can_send_to(PEER, Instant(10)));
        assert_eq!(calls.deadline(), Instant(50));
        assert_eq!(calls.take(id).map(|call| call.kind), Some(CallKind::Vote));
        assert!(calls.take(id).is_none());
        assert!(calls.can_send_to(PEER, Instant(10)));
        calls.back_off(PEER, Instant(10), 20);
        assert!(!calls.can_send_to(PEER, Instant(29)));
        assert!(calls.can_send_to(PEER, Instant(30)));
        calls.remove_ended_backoffs(Instant(30));
        assert_eq!(calls.deadline(), Instant::NEVER);
    }

    #[test]
    fn backoff_doubles_until_a_response_or_a_role_change() {
        let mut calls = Calls::default();
        let mut now = Instant(0);
        let mut backoff = |calls: &mut Calls, first_ms| {
            calls.back_off_exponentially(PEER, now, first_ms);
            let ms = calls.deadline().since(now);
            now = calls.deadline();
            ms
        };
        for ms in [20, 40, 80, 160, 320, 500, 500] {
            assert_eq!(backoff(&mut calls, 20), ms);
        }
        calls.reset_failures(PEER);
        assert_eq!(backoff(&mut calls, 20), 20);
        assert_eq!(backoff(&mut calls, 20), 40);
        calls.clear();
        assert_eq!(backoff(&mut calls, 20), 20);
        assert_eq!(backoff(&mut calls, 2_000), 2_000);
    }

    #[test]
    fn response_after_the_timeout_is_ignored() {
        let mut calls = Calls::default();
        let id = calls.register(call(CallKind::Fetch), Instant(50));
        assert!(calls.take_expired(Instant(49)).is_empty());
        assert_eq!(calls.take_expired(Instant(50)).len(), 1);
        assert!(calls.take(id).is_none());
    }
}
