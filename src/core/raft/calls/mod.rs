//! Requests to other nodes: one at a time for each node, with a timeout, and a backoff after
//! failures.

pub(super) mod backoff;
mod outages;
mod peers;
mod requests;

use std::collections::{BTreeMap, BTreeSet};

use self::outages::Outages;
use super::config::RaftConfig;
use super::messages::PeerRequest;
use super::output::{Output, Peer, PeerName};
use super::step::Step;
use super::voters::Voters;
use crate::types::{CallId, Instant, NodeId, OffsetAndEpoch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    PreVote,
    Vote,
    /// For the stage of a takeover that ends at this time.
    Poll(Instant),
    BeginQuorumEpoch,
    EndQuorumEpoch,
    Fetch,
    /// The bytes of this snapshot from this position on.
    FetchSnapshot(OffsetAndEpoch, u64),
    UpdateVoter,
    /// An observer adds itself as a voter.
    AddVoter,
    /// An observer removes the voter that it was in another directory.
    RemoveVoter,
    /// ApiVersions of a node that is to be added as a voter, or of the new endpoint of a voter.
    Versions,
    Probe(Probe),
}

/// What a node has to find out for its recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Probe {
    /// Log, voter set and mark of a controller, for the round with this number.
    Survey(u64),
    /// The leader's log end: a fetch from the largest offset diverges there.
    LeaderEnd,
    /// Whether a voter's log is empty: only then it grants a pre-vote to an empty log.
    Empty,
    /// What this node acknowledged to the leader: DescribeQuorum.
    Acknowledged,
    /// Which mark of two histories a voter has.
    Split,
    /// Whether a bootstrap server belongs to another quorum of the cluster.
    OtherQuorum,
    /// Whether a voter has the same run of `move` or `recover`.
    Run,
}

/// An open request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) peer: PeerName,
    pub(super) kind: CallKind,
}

#[derive(Clone, Copy, Debug)]
enum PeerState {
    Busy {
        id: CallId,
        kind: CallKind,
        deadline: Instant,
    },
    BackingOff {
        until: Instant,
    },
}

/// The longest backoff, unless `controller.quorum.retry.backoff.ms` is longer.
const BACKOFF_MS_MAX: u64 = 500;

/// The open requests, and what earlier ones have shown about the other nodes.
#[derive(Debug, Default)]
pub(super) struct Calls {
    last: u64,
    /// A node that is not in here can get a request.
    peers: BTreeMap<PeerName, PeerState>,
    /// Failures in a row.
    failures: BTreeMap<PeerName, u32>,
    /// The last result of [`Self::next_pause`].
    pauses: BTreeMap<PeerName, u64>,
    outages: Outages,
    /// Voters that support the pre-vote, as far as known.
    with_pre_vote: BTreeSet<NodeId>,
    /// Voters that do not support the pre-vote.
    without_pre_vote: BTreeSet<NodeId>,
    /// Responses with a top-level error.
    top_errors: u64,
    /// The last [`Output::KeepOpen`].
    connections: Vec<Peer>,
}

impl Calls {
    /// Whether `peer` can get a request.
    pub(super) fn is_free(&self, peer: PeerName, now: Instant) -> bool {
        match self.peers.get(&peer) {
            None => true,
            Some(PeerState::Busy { .. }) => false,
            Some(PeerState::BackingOff { until }) => *until <= now,
        }
    }

    pub(super) fn is_backing_off(&self, peer: PeerName, now: Instant) -> bool {
        let state = self.peers.get(&peer);
        matches!(state, Some(PeerState::BackingOff { until }) if *until > now)
    }

    /// Whether a request of this kind is open.
    pub(super) fn any(&self, wanted: impl Fn(CallKind) -> bool) -> bool {
        let mut states = self.peers.values();
        states.any(|state| matches!(state, PeerState::Busy { kind, .. } if wanted(*kind)))
    }

    /// Sends a request to `peer`, which is free.
    pub(super) fn send(
        &mut self,
        peer: Peer,
        kind: CallKind,
        request: PeerRequest,
        config: &RaftConfig,
        voters: &Voters,
        step: &mut Step,
    ) {
        let call = Call {
            peer: peer.name,
            kind,
        };
        let deadline = step.now.instant.plus_ms(config.request_timeout_ms);
        let call = self.begin(call, deadline);
        if let PeerName::Node(id) = peer.name {
            self.outages
                .begin(id, Some(call), step.now.instant, voters.nodes());
        }
        step.external.push(Output::Send {
            call,
            to: peer,
            request,
        });
    }

    /// Adds a request to `call.peer`, which is free.
    fn begin(&mut self, call: Call, deadline: Instant) -> CallId {
        self.last += 1;
        let id = CallId(self.last);
        let kind = call.kind;
        let state = PeerState::Busy { id, kind, deadline };
        self.peers.insert(call.peer, state);
        id
    }

    /// Removes a request that got its response; `None` if it timed out or is obsolete.
    pub(super) fn end(&mut self, ended: CallId) -> Option<Call> {
        let call = self.peers.iter().find_map(|(peer, state)| match *state {
            PeerState::Busy { id, kind, .. } if id == ended => Some(Call { peer: *peer, kind }),
            _ => None,
        })?;
        self.peers.remove(&call.peer);
        Some(call)
    }

    /// Sets a new timeout of a request; `None` if it timed out or is obsolete.
    pub(super) fn extend(&mut self, id: CallId, deadline: Instant) -> Option<Call> {
        let call = self.end(id)?;
        let kind = call.kind;
        let state = PeerState::Busy { id, kind, deadline };
        self.peers.insert(call.peer, state);
        Some(call)
    }

    /// Ignores the responses to all open requests of this kind.
    pub(super) fn forget(&mut self, forgotten: CallKind) {
        self.peers.retain(
            |_, state| !matches!(state, PeerState::Busy { kind, .. } if *kind == forgotten),
        );
    }

    /// `peer` responded, with or without an error.
    pub(super) fn succeeded(&mut self, peer: PeerName) {
        self.failures.remove(&peer);
    }

    /// `peer` did not respond. Each backoff is twice as long as the one before, because every
    /// request may need a name lookup and a new connection.
    fn failed(&mut self, peer: PeerName, now: Instant, first_ms: u64) {
        let failures = self.failures.entry(peer).or_default();
        let ms = first_ms << (*failures).min(10);
        *failures = failures.saturating_add(1);
        self.back_off(peer, now, ms.min(BACKOFF_MS_MAX.max(first_ms)));
    }

    /// Twice the last pause for `peer`, within limits. `first_ms` has priority.
    fn next_pause(&mut self, peer: PeerName, first_ms: u64, max_ms: u64) -> u64 {
        let pause = self.pauses.entry(peer).or_default();
        *pause = pause.saturating_mul(2).min(max_ms).max(first_ms);
        *pause
    }

    pub(super) fn reset_pause(&mut self, peer: PeerName) {
        self.pauses.remove(&peer);
    }

    /// Sends no request to `peer` for a while. A longer backoff or an open request has priority.
    pub(super) fn back_off(&mut self, peer: PeerName, now: Instant, ms: u64) {
        if self.is_free(peer, now) {
            let until = now.plus_ms(ms);
            self.peers.insert(peer, PeerState::BackingOff { until });
        }
    }

    pub(super) fn end_backoff(&mut self, peer: PeerName) {
        if let Some(PeerState::BackingOff { .. }) = self.peers.get(&peer) {
            self.peers.remove(&peer);
        }
    }

    /// The id of the newest request.
    pub(super) fn last(&self) -> CallId {
        CallId(self.last)
    }

    /// Removes the requests that timed out.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<Call> {
        let expired = self.peers.values().filter_map(|state| match state {
            PeerState::Busy { id, deadline, .. } if *deadline <= now => Some(*id),
            _ => None,
        });
        let expired: Vec<CallId> = expired.collect();
        expired.into_iter().filter_map(|id| self.end(id)).collect()
    }

    /// Role or epoch changed: earlier requests and failures are obsolete.
    pub(super) fn clear(&mut self) {
        self.peers.clear();
        self.failures.clear();
        self.pauses.clear();
    }

    pub(super) fn remove_ended_backoffs(&mut self, now: Instant) {
        self.peers
            .retain(|_, state| !matches!(state, PeerState::BackingOff { until } if *until <= now));
    }

    /// When the next request times out or the next backoff ends.
    pub(super) fn deadline(&self) -> Instant {
        let deadlines = self.peers.values().map(|state| match state {
            PeerState::Busy { deadline: at, .. } | PeerState::BackingOff { until: at } => *at,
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
        let id = calls.begin(call(CallKind::Vote), Instant(50));
        assert!(!calls.is_free(PEER, Instant(10)));
        assert_eq!(calls.deadline(), Instant(50));
        assert_eq!(calls.end(id).map(|call| call.kind), Some(CallKind::Vote));
        assert!(calls.end(id).is_none());
        assert!(calls.is_free(PEER, Instant(10)));
        calls.back_off(PEER, Instant(10), 20);
        assert!(!calls.is_free(PEER, Instant(29)));
        assert!(calls.is_free(PEER, Instant(30)));
        calls.remove_ended_backoffs(Instant(30));
        assert_eq!(calls.deadline(), Instant::NEVER);
    }

    #[test]
    fn backoff_doubles_until_a_response_or_a_role_change() {
        let mut calls = Calls::default();
        let mut now = Instant(0);
        let mut backoff = |calls: &mut Calls, first_ms| {
            calls.failed(PEER, now, first_ms);
            let ms = calls.deadline().since(now);
            now = calls.deadline();
            ms
        };
        for ms in [20, 40, 80, 160, 320, 500, 500] {
            assert_eq!(backoff(&mut calls, 20), ms);
        }
        calls.succeeded(PEER);
        assert_eq!(backoff(&mut calls, 20), 20);
        assert_eq!(backoff(&mut calls, 20), 40);
        calls.clear();
        assert_eq!(backoff(&mut calls, 20), 20);
        assert_eq!(backoff(&mut calls, 2_000), 2_000);
    }

    #[test]
    fn response_after_the_timeout_is_ignored() {
        let mut calls = Calls::default();
        let id = calls.begin(call(CallKind::Fetch), Instant(50));
        assert!(calls.take_expired(Instant(49)).is_empty());
        assert_eq!(calls.take_expired(Instant(50)).len(), 1);
        assert!(calls.end(id).is_none());
    }
}
