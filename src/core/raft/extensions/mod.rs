//! What kraftd adds to KRaft's elections, and the only points at which the protocol consults it.
//!
//! * [`LossRecovery`] lets a voter that has lost data rejoin safely. It can reject votes, forbid a
//!   candidacy, fetch without an id, and enter a later epoch.
//! * [`ConflictDetector`] protects a log that conflicts with the leader's. It can reject a fetch
//!   response, halt the node, make it resign, and stop the process.
//! * [`RestoreCheck`] keeps the directories of different restores apart. It can halt the node, and
//!   stop the process.
//! * [`QuorumDiscovery`] finds a sole voter that was formatted by mistake. It can delay the first
//!   election, refuse requests, and stop the process.
//! * [`LeaderPreference`] is `kraftd.leadership=prefer`. It can fetch without an id, move other
//!   voters to the next epoch, and start a candidacy without a pre-vote.
//! * [`LeaderAvoidance`] is `kraftd.leadership=avoid`. It can delay a candidacy, and make the
//!   leader resign.
//! * [`ElectionPacing`] lets elections succeed on slow disks. It can lengthen timeouts, and reject
//!   pre-votes.
//!
//! A *halted* node neither votes, fetches, leads nor serves. To the other voters it is like a node
//! that is down.
//!
//! No extension can grant a vote, acknowledge a record or commit one. They only veto, delay or
//! start standard steps. Each module says why its addition is safe.
//!
//! No extension takes a timeout, a refusal or an unsupported request for the response that it hopes
//! for. It asks a Java controller in another way, or it waits. Where the quorum must work while a
//! node is down, the module says what it assumes of that node.
//!
//! There are three layers:
//!
//! 1. Each extension is a type with private state. It reads a [`ProtocolState`], may send requests
//!    and outputs, and returns every other change to its caller. It cannot name the state machine.
//! 2. [`Extensions`] holds them. Its methods are the queries and notifications that the protocol
//!    calls.
//! 3. `procedures/` has the sequences in which an extension's result changes the role or the epoch.

mod avoidance;
mod conflict;
mod discovery;
mod pacing;
mod preference;
mod procedures;
pub(super) mod recovery;
mod restore;

use self::avoidance::LeaderAvoidance;
use self::conflict::ConflictDetector;
use self::discovery::QuorumDiscovery;
use self::pacing::ElectionPacing;
use self::preference::LeaderPreference;
use self::recovery::LossRecovery;
use self::restore::RestoreCheck;
use super::boot::Boot;
use super::config::RaftConfig;
use super::follower::rejection::Rejection;
use super::input::Input;
use super::log::Log;
use super::messages::{
    FetchResponse, Request, Response, UNKNOWN_DIRECTORY, VoteRequest, VoteResponse,
};
use super::output::QuorumState;
use super::protocol_state::ProtocolState;
use super::step::Step;
use crate::types::{Epoch, Instant, NodeId, Offset, ReplicaKey, SplitMix};

/// The replica of a fetch that names no replica. The leader serves it, but does not count it.
const ANONYMOUS_REPLICA: ReplicaKey = ReplicaKey {
    id: NodeId::NONE,
    directory: UNKNOWN_DIRECTORY,
};

/// The state of all extensions.
#[derive(Debug)]
pub(super) struct Extensions {
    recovery: LossRecovery,
    conflicts: ConflictDetector,
    /// `None` unless this voter waits for a majority with directories of the same restore.
    restore_check: Option<RestoreCheck>,
    discovery: QuorumDiscovery,
    preference: LeaderPreference,
    avoidance: LeaderAvoidance,
    pacing: ElectionPacing,
    /// The last epoch whose leader has sent BeginQuorumEpoch to this process. That proves that the
    /// leader can connect to this node, and has it as a voter.
    announced_epoch: Option<Epoch>,
}

/// The queries of the protocol.
impl Extensions {
    /// Whether this node neither votes, fetches, leads nor serves.
    pub(super) fn is_halted(&self) -> bool {
        self.is_halted_by_conflict() || self.restore_check.is_some()
    }

    /// Whether this node is halted because two voters have conflicting metadata logs.
    pub(super) fn is_halted_by_conflict(&self) -> bool {
        self.conflicts.is_halted()
    }

    /// Whether the only voter still asks its bootstrap servers for another quorum.
    pub(super) fn is_discovering(&self) -> bool {
        self.discovery.is_running()
    }

    /// Whether the extensions let this node start an election.
    pub(super) fn may_lead(&self, state: ProtocolState<'_>) -> bool {
        self.recovery.reaches_vote_floor(state.log.position()) && !self.is_halted()
    }

    /// Whether the extensions let this node grant a vote or pre-vote that KRaft would grant.
    pub(super) fn permits_vote(
        &self,
        state: ProtocolState<'_>,
        request: &VoteRequest,
        now: Instant,
    ) -> bool {
        self.recovery
            .permits_vote(request, self.conflicts.conflict())
            && !self.pacing.rejects_pre_vote(state, request, now)
    }

    /// Whether this node votes without proof that the candidate has all committed records.
    pub(super) fn is_vote_unproven(&self) -> bool {
        self.recovery.is_unproven()
    }

    /// Whether a Vote response carries this node's status. A candidate must learn that a vote is
    /// unproven, and the sender of a takeover poll needs to know whether this node could vote.
    pub(super) fn adds_status_to_vote(
        &self,
        request: &VoteRequest,
        response: &VoteResponse,
    ) -> bool {
        let is_granted_vote = response.granted && !request.pre_vote;
        (is_granted_vote && self.is_vote_unproven()) || request.is_takeover_poll()
    }

    /// Whether a candidate whose election timeout has expired should keep waiting for slow voters.
    pub(super) fn extends_candidacy(&self, state: ProtocolState<'_>, now: Instant) -> bool {
        pacing::extends_candidacy(state, now)
    }

    /// The replica that this node names in its fetches: itself, or none if they must not count.
    pub(super) fn fetching_replica(&self, config: &RaftConfig) -> ReplicaKey {
        if self.recovery.may_acknowledge() && !self.preference.fetches_anonymously() {
            config.node
        } else {
            ANONYMOUS_REPLICA
        }
    }

    /// Whether this node's fetches tell the leader not to hand the leadership over to it.
    pub(super) fn declines_leadership(&self) -> bool {
        self.avoidance.is_enabled() || self.recovery.loss().is_some()
    }

    /// Whether a takeover waits for the response to this node's next fetch.
    pub(super) fn needs_prompt_fetch(&self) -> bool {
        self.preference.needs_prompt_fetch()
    }

    /// Checks that a fetch response continues the history of the local log.
    pub(super) fn check_fetch_response(
        &self,
        state: ProtocolState<'_>,
        response: &FetchResponse,
    ) -> Result<(), Rejection> {
        self.conflicts.check_fetch_response(state, response)
    }

    /// The response to a request that the protocol must not see: most requests to a halted node,
    /// and the requests of another quorum to a sole voter. The latter can also stop the process.
    pub(super) fn refuse_request(
        &self,
        state: ProtocolState<'_>,
        request: &Request,
        step: &mut Step,
    ) -> Option<Response> {
        let only_reads = matches!(
            request,
            Request::DescribeQuorum(_) | Request::DescribeLocalStatus
        );
        if self.is_halted() && !only_reads {
            return Some(Response::busy(request));
        }

        let loss = self.recovery.loss();
        self.discovery
            .refuse_other_quorum(state, loss, request, step)
    }

    /// Whether this leader avoids leading, and may hand over now.
    pub(super) fn wants_handover(&self, now: Instant) -> bool {
        self.avoidance.wants_handover(now)
    }

    /// Whether this node has `kraftd.leadership=prefer`.
    pub(super) const fn prefers_leading(&self) -> bool {
        self.preference.is_enabled()
    }

    /// Whether `log` has a committed record that the leader of `epoch` has appended since this
    /// process learned the leader's log end.
    pub(super) fn has_new_commit(&self, log: &Log, epoch: Epoch) -> bool {
        self.recovery.has_new_commit(log, epoch)
    }

    /// Adds to the election state what the extensions must remember after a restart.
    pub(super) fn add_durable_state(&self, state: &mut QuorumState) {
        state.loss = self.recovery.loss();
        state.conflict = self.conflicts.conflict();
        state.history_of = self.conflicts.history_of();
    }

    /// When the next timer of an extension expires.
    pub(super) fn deadline(&self, state: ProtocolState<'_>) -> Instant {
        self.recovery
            .probe_deadline(state)
            .min(self.avoidance.deadline())
            .min(self.preference.deadline())
            .min(self.discovery.deadline())
    }
}

/// The notifications of the protocol. None of them changes the role.
impl Extensions {
    pub(super) fn new(state: ProtocolState<'_>, boot: &Boot, now: Instant) -> Self {
        let recovery = LossRecovery::new(boot, now);
        Self {
            conflicts: ConflictDetector::new(boot.quorum_state.as_ref()),
            restore_check: RestoreCheck::if_needed(state, boot),
            discovery: QuorumDiscovery::new(state, recovery.loss()),
            preference: LeaderPreference::new(boot.leadership_durations_ms(state.local_id())),
            avoidance: LeaderAvoidance::default(),
            pacing: ElectionPacing::default(),
            announced_epoch: None,
            recovery,
        }
    }

    /// Takes an input that only concerns an extension.
    pub(super) fn on_input(&mut self, input: Input) {
        match input {
            Input::AvoidLeading(is_enabled) => self.avoidance.set_enabled(is_enabled),
            Input::PreferLeading(is_enabled) => self.preference.set_enabled(is_enabled),
            Input::CaughtUp => self.preference.on_caught_up(),
            Input::HasTopics => self.discovery.on_topics_found(),
            Input::BrokersWithReplicas(brokers) => {
                self.conflicts.set_brokers_with_replicas(brokers)
            }
            _ => {}
        }
    }

    pub(super) fn on_timer(&mut self, now: Instant) {
        self.avoidance.on_timer(now);
    }

    /// A valid Vote request has arrived. It shows how far the log of its sender reaches.
    pub(super) fn on_vote_request(
        &mut self,
        state: ProtocolState<'_>,
        request: &VoteRequest,
        is_log_up_to_date: bool,
        now: Instant,
    ) {
        self.recovery.on_vote_request(state, request, now);

        if !is_log_up_to_date && state.voters.find(request.candidate).is_some() {
            self.avoidance.on_shorter_log(request.candidate.id);
        }
    }

    /// Decides whether this node, which could become a candidate now, lets the other voters go
    /// first.
    pub(super) fn decide_to_delay_candidacy(
        &mut self,
        state: ProtocolState<'_>,
        now: Instant,
    ) -> bool {
        self.avoidance.decide_to_delay_candidacy(state, now)
    }

    /// This node votes in a new election. Returns the time to add to the election timeout.
    pub(super) fn draw_extra_timeout_ms(
        &mut self,
        config: &RaftConfig,
        rng: &mut SplitMix,
        now: Instant,
    ) -> u64 {
        self.pacing.draw_extra_timeout_ms(config, rng, now)
    }

    /// The write of the election state has taken `write_ms`. Returns the time by which the role
    /// postpones its timeout.
    pub(super) fn decide_write_allowance_ms(
        &mut self,
        state: ProtocolState<'_>,
        write_ms: u64,
        now: Instant,
    ) -> u64 {
        self.pacing.decide_write_allowance_ms(state, write_ms, now)
    }

    /// The high watermark has risen, which shows that the last election had a winner.
    pub(super) fn on_commit(&mut self, state: ProtocolState<'_>) {
        self.pacing = ElectionPacing::default();
        self.avoidance.on_commit(state);
    }

    /// The leader has sent a usable response to this follower.
    pub(super) fn on_leader_response(&mut self, now: Instant) {
        self.recovery.on_leader_response(now);
    }

    /// This node has accepted BeginQuorumEpoch from the leader of `epoch`.
    pub(super) fn on_begin_quorum_epoch(&mut self, epoch: Epoch) {
        self.announced_epoch = Some(epoch);
    }

    /// This leader has appended the first batch of its epoch, at offset `epoch_start`.
    pub(super) fn on_epoch_begun(&mut self, state: ProtocolState<'_>, epoch_start: Offset) {
        self.recovery.on_epoch_begun(state, epoch_start);
    }

    /// Gives a test's node the pacing of another one.
    #[cfg(test)]
    pub(super) const fn copy_pacing_from(&mut self, other: &Self) {
        self.pacing = other.pacing;
    }
}
