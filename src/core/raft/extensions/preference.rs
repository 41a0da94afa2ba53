//! A voter that prefers to lead (`kraftd.leadership=prefer`).
//!
//! **What it adds.** The voter replaces a working leader: a *takeover*. Simply starting an election
//! would fail under writes: the other voters would get new records while the candidate stores its
//! vote, and would reject it. The quorum would then have no leader for an election timeout. So a
//! takeover has stages:
//!
//! 1. A *poll*, a Vote request without a candidate and with an empty log, shows which followers
//!    respond quickly. In the current epoch it changes nothing.
//! 2. A leader that accepts no connections would be useless. So the current leader must have
//!    connected to this voter in this epoch. It does so when it misses this voter's fetches.
//! 3. A poll with the next epoch detaches the followers from the leader, so their logs stop
//!    growing.
//! 4. One more fetch gets all records that they can have. Then the voter becomes a candidate.
//!
//! A leader that also prefers to lead says so in its fetch responses, and is not replaced. Each
//! attempt that does not lead to a lasting leadership doubles the backoff before the next one.
//!
//! **Why that is safe.** The takeover ends in a standard election. A poll names no real candidate,
//! so it elects no node, and Raft lets any request move a voter to a later epoch.

use crate::raft::calls::{Call, CallKind, Calls};
use crate::raft::config::RaftConfig;
use crate::raft::messages::{
    FetchResponse, LocalStatus, RaftError, Request, VoteRequest, VoteResponse,
};
use crate::raft::output::PeerName;
use crate::raft::protocol_state::ProtocolState;
use crate::raft::roles::{LeaderLiveness, Role, Unattached};
use crate::raft::step::Step;
use crate::types::{Epoch, Instant, NodeId, Offset, majority};

/// A leadership counts as lasting after this many fetch timeouts.
const LASTING_FETCH_TIMEOUTS: u64 = 15;

/// The backoff between takeovers starts at a fetch timeout, and doubles at most this often.
const BACKOFF_DOUBLINGS_MAX: u32 = 8;

/// The backoff after a crash starts at a lasting leadership, and doubles at most this often.
const CRASH_BACKOFF_DOUBLINGS_MAX: usize = 2;

/// The state of a voter with `kraftd.leadership=prefer`.
#[derive(Debug, Default)]
pub(super) struct LeaderPreference {
    is_enabled: bool,
    /// Whether the state machine has applied all committed records, so that it could lead at once.
    has_caught_up: bool,
    /// Since when every response of the current leader has found this node ready to take over.
    ready_since: Option<TakeoverReadiness>,
    takeover: Option<Takeover>,
    /// How many takeovers have disturbed other nodes since this node's last lasting leadership.
    attempts: u32,
    /// The earliest time for the next takeover.
    backoff_until: Instant,
    /// When this node became the leader, while it leads.
    leading_since: Option<Instant>,
    /// How long this node led each time before this start, as far as its log shows.
    past_leaderships_ms: Vec<u64>,
}

/// The start of a period in which this node was always ready to replace the leader of `epoch`.
#[derive(Clone, Copy, Debug)]
struct TakeoverReadiness {
    epoch: Epoch,
    time: Instant,
}

/// An attempt to replace the leader of `epoch`.
#[derive(Debug)]
struct Takeover {
    epoch: Epoch,
    stage: TakeoverStage,
    /// When the stage times out.
    deadline: Instant,
    /// The followers whose response to the poll of this stage shows that they could vote.
    supporters: Vec<NodeId>,
}

/// The stages of a takeover, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TakeoverStage {
    /// This node finds out whether enough followers could vote.
    Polling,
    /// This node fetches without its id, until the leader misses it and sends BeginQuorumEpoch.
    AwaitingLeaderConnection,
    /// This node moves its supporters to the next epoch, so that they stop fetching.
    DetachingFollowers,
    /// This node fetches all records that the detached followers can have.
    LastFetch,
}

/// What the other extensions and the election rules know about a possible takeover.
#[derive(Clone, Copy)]
pub(super) struct TakeoverConditions {
    /// Whether this node may lead, and is not recovering.
    pub(super) is_healthy_voter: bool,
    /// Whether the current leader has connected to this node in its epoch.
    pub(super) has_leader_connected: bool,
}

/// What the caller has to do after a step of a takeover.
#[derive(Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(super) enum TakeoverAction {
    None,
    /// The takeover is prepared: become a candidate, without a pre-vote.
    BecomeCandidate,
}

impl LeaderPreference {
    pub(super) fn new(past_leaderships_ms: Vec<u64>) -> Self {
        Self {
            past_leaderships_ms,
            ..Self::default()
        }
    }

    pub(super) const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(super) const fn set_enabled(&mut self, is_enabled: bool) {
        self.is_enabled = is_enabled;
    }

    pub(super) const fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    pub(super) const fn on_caught_up(&mut self) {
        self.has_caught_up = true;
    }

    /// When the current stage of a takeover times out.
    pub(super) fn deadline(&self) -> Instant {
        let takeover = self.takeover.as_ref();
        takeover.map_or(Instant::NEVER, |takeover| takeover.deadline)
    }

    /// Whether this node omits its id from its fetches, so that the leader connects to it.
    pub(super) fn fetches_anonymously(&self) -> bool {
        let takeover = self.takeover.as_ref();
        takeover.is_some_and(|takeover| takeover.stage == TakeoverStage::AwaitingLeaderConnection)
    }

    /// Whether the next stage of a takeover waits for the response to a fetch.
    pub(super) fn needs_prompt_fetch(&self) -> bool {
        self.takeover.is_some() && !self.fetches_anonymously()
    }

    /// Delays the first takeover of a process whose last leaderships were short.
    ///
    /// A process that crashes whenever it leads must not take over after each restart. The log
    /// shows its short leaderships, so the backoff outlasts any number of restarts.
    pub(super) fn back_off_after_crashes(&mut self, state: ProtocolState<'_>, now: Instant) {
        let lasting_ms = lasting_leadership_ms(state.config);
        let leaderships_ms = std::mem::take(&mut self.past_leaderships_ms);
        let newest_first = leaderships_ms.iter().rev();
        let short_leaderships = newest_first.take_while(|ms| **ms < lasting_ms).count();

        // A node that starts as resigned was the leader when its process ended.
        let has_ended_as_leader = matches!(state.role, Role::Resigned(_));
        let crashes = short_leaderships.max(has_ended_as_leader.into());
        if let Some(doublings) = crashes.checked_sub(1) {
            let backoff_ms = lasting_ms << doublings.min(CRASH_BACKOFF_DOUBLINGS_MAX);
            self.backoff_until = now.plus_ms(backoff_ms);
        }
    }

    /// Starts a takeover, or moves it to its next stage. This follower has just accepted `response`
    /// from its leader, and has no open fetch.
    pub(super) fn on_fetch_response(
        &mut self,
        state: ProtocolState<'_>,
        conditions: TakeoverConditions,
        response: &FetchResponse,
        calls: &mut Calls,
        step: &mut Step,
    ) -> TakeoverAction {
        use TakeoverStage::{AwaitingLeaderConnection, DetachingFollowers, LastFetch, Polling};

        let now = step.now.instant;
        let is_ready = self.is_enabled
            && conditions.is_healthy_voter
            && self.is_ready_to_take_over(state, response);
        let ready_since = match self.ready_since {
            Some(since) if since.epoch == state.epoch => since.time,
            _ => now,
        };
        self.ready_since = is_ready.then_some(TakeoverReadiness {
            epoch: state.epoch,
            time: ready_since,
        });

        let Some(takeover) = &self.takeover else {
            let is_steady = is_ready && now.since(ready_since) >= state.config.election_timeout_ms;
            if is_steady && now >= self.backoff_until {
                self.begin_takeover_stage(Polling, state, calls, step);
            }
            return TakeoverAction::None;
        };

        // Of two voters, only the leader can give the second vote, and it gets no poll.
        let voters = state.voters.nodes().len();
        let has_support = takeover.supporters.len() + 1 >= majority(voters) || voters == 2;
        let has_leader_connected = conditions.has_leader_connected;

        let next_stage = match takeover.stage {
            // No follower has been detached yet, so giving up costs nothing.
            Polling | AwaitingLeaderConnection if !is_ready => {
                self.end_takeover(state.config, now);
                None
            }
            Polling if has_support && has_leader_connected => Some(DetachingFollowers),
            Polling if has_support => Some(AwaitingLeaderConnection),
            // The followers were polled before the wait for the leader, so they are polled again.
            AwaitingLeaderConnection if has_leader_connected => Some(Polling),
            DetachingFollowers if has_support => Some(LastFetch),
            LastFetch => {
                self.end_takeover(state.config, now);
                return TakeoverAction::BecomeCandidate;
            }
            Polling | AwaitingLeaderConnection | DetachingFollowers => None,
        };
        if let Some(stage) = next_stage {
            self.begin_takeover_stage(stage, state, calls, step);
        }
        TakeoverAction::None
    }

    /// Whether this follower could lead at once, and the leader that has sent `response` lets it.
    fn is_ready_to_take_over(&self, state: ProtocolState<'_>, response: &FetchResponse) -> bool {
        let Role::Follower(follower) = state.role else {
            return false;
        };

        let has_fast_disk = state.log.writes().last_write_ms() <= quick_response_ms(state.config);
        let has_committed_records = response.diverging.is_none()
            && response.snapshot.is_none()
            && (0..=state.log.end().0).contains(&response.high_watermark);

        self.has_caught_up
            && has_fast_disk
            && has_committed_records
            && !state.has_uncommitted_voter_change()
            && !response.leader.wants_to_stay
            && follower.leader_liveness == LeaderLiveness::Alive
    }

    fn begin_takeover_stage(
        &mut self,
        stage: TakeoverStage,
        state: ProtocolState<'_>,
        calls: &mut Calls,
        step: &mut Step,
    ) {
        let quick_ms = quick_response_ms(state.config);
        let timeout_ms = match stage {
            TakeoverStage::Polling | TakeoverStage::LastFetch => quick_ms,
            // Kafka's leader looks for missing voters twice in a fetch timeout.
            TakeoverStage::AwaitingLeaderConnection => state.config.fetch_timeout_ms * 5 / 4,
            TakeoverStage::DetachingFollowers => 3 * quick_ms,
        };
        let previous = self.takeover.replace(Takeover {
            epoch: state.epoch,
            stage,
            deadline: step.now.instant.plus_ms(timeout_ms),
            supporters: Vec::new(),
        });

        match (stage, previous) {
            (TakeoverStage::Polling, _) => {
                self.send_takeover_polls(state.epoch, &state.voters.ids(), state, calls, step);
            }
            (TakeoverStage::DetachingFollowers, Some(previous)) => {
                self.send_takeover_polls(
                    state.epoch.next(),
                    &previous.supporters,
                    state,
                    calls,
                    step,
                );
            }
            _ => {}
        }
    }

    /// Sends a poll with `epoch` to each of the `receivers`, except the leader.
    fn send_takeover_polls(
        &self,
        epoch: Epoch,
        receivers: &[NodeId],
        state: ProtocolState<'_>,
        calls: &mut Calls,
        step: &mut Step,
    ) {
        for (voter, peer) in state.voters.peers(state.config) {
            let id = voter.key.id;
            let is_receiver = receivers.contains(&id) && Some(id) != state.leader();
            if !is_receiver || !calls.can_send_to(peer.name, step.now.instant) {
                continue;
            }

            let poll = Request::Vote(VoteRequest {
                cluster_id: state.config.request_cluster_id(),
                voter: Some(voter.key),
                candidate: VoteRequest::NO_CANDIDATE,
                epoch,
                last_epoch: Epoch(0),
                last_offset: Offset::ZERO,
                pre_vote: false,
            });
            let kind = CallKind::TakeoverPoll(self.deadline());
            calls.send(peer, kind, poll.into(), state.config, state.voters, step);
        }
    }

    /// Counts a follower as a supporter if its response to a poll shows that it could vote.
    ///
    /// This node does not adopt the epoch of the response, because it must keep fetching.
    pub(super) fn on_takeover_poll_response(
        &mut self,
        state: ProtocolState<'_>,
        call: Call,
        response: &VoteResponse,
    ) {
        let (Some(takeover), PeerName::Node(voter)) = (&mut self.takeover, call.peer) else {
            return;
        };
        let is_of_current_stage = call.kind == CallKind::TakeoverPoll(takeover.deadline);

        // The first poll carries the current epoch, so the voter still follows the leader. The
        // second one carries the next epoch, so the voter has become unattached.
        let hint = &response.hint;
        let is_in_expected_epoch = match takeover.stage {
            TakeoverStage::Polling => hint.epoch == takeover.epoch && hint.leader == state.leader(),
            _ => hint.epoch == takeover.epoch.next() && hint.leader.is_none(),
        };

        // The Java controller reports no status.
        let can_vote =
            |status: &LocalStatus| !status.is_recovering && status.disk_overdue_ms.is_none();
        if is_of_current_stage
            && is_in_expected_epoch
            && response.error == RaftError::None
            && response.local_status.as_deref().is_none_or(can_vote)
        {
            takeover.supporters.push(voter);
        }
    }

    /// Ends a takeover whose stage has timed out, or whose leader is gone.
    pub(super) fn advance_takeover(
        &mut self,
        state: ProtocolState<'_>,
        now: Instant,
    ) -> TakeoverAction {
        self.measure_leadership(state, now);

        let Some(takeover) = &self.takeover else {
            return TakeoverAction::None;
        };
        let still_follows =
            takeover.epoch == state.epoch && matches!(state.role, Role::Follower(_));
        if still_follows && now < takeover.deadline {
            return TakeoverAction::None;
        }

        // The leader may have learned of the next epoch from a detached follower, and stepped down.
        let has_no_leader = matches!(
            state.role,
            Role::Unattached(Unattached {
                leader: None,
                voted: None,
                ..
            })
        );

        // Once followers are detached, the quorum needs an election in any case.
        let action = match takeover.stage {
            TakeoverStage::LastFetch if still_follows => TakeoverAction::BecomeCandidate,
            TakeoverStage::DetachingFollowers | TakeoverStage::LastFetch if has_no_leader => {
                TakeoverAction::BecomeCandidate
            }
            TakeoverStage::AwaitingLeaderConnection if still_follows => {
                tracing::warn!(
                    "This node prefers to lead, but the leader does not connect to it: check this \
                     node's advertised.listeners, the firewalls and the credentials"
                );
                TakeoverAction::None
            }
            _ => TakeoverAction::None,
        };
        self.end_takeover(state.config, now);
        action
    }

    /// Starts a backoff when this node's leadership ends. After a lasting leadership, that backoff
    /// is the shortest one again.
    fn measure_leadership(&mut self, state: ProtocolState<'_>, now: Instant) {
        if state.is_leader() {
            self.leading_since.get_or_insert(now);
        } else if let Some(since) = self.leading_since.take() {
            if now.since(since) >= lasting_leadership_ms(state.config) {
                self.attempts = 0;
                self.backoff_until = now;
            }
            self.back_off(state.config, now);
        }
    }

    fn end_takeover(&mut self, config: &RaftConfig, now: Instant) {
        self.ready_since = None;

        // A poll in the current epoch disturbs no node, so it does not count as an attempt.
        let takeover = self.takeover.take();
        if takeover.is_some_and(|takeover| takeover.stage != TakeoverStage::Polling) {
            self.attempts = (self.attempts + 1).min(BACKOFF_DOUBLINGS_MAX);
            self.back_off(config, now);
        }
    }

    fn back_off(&mut self, config: &RaftConfig, now: Instant) {
        let end = now.plus_ms(config.fetch_timeout_ms << self.attempts);
        self.backoff_until = self.backoff_until.max(end);
    }
}

const fn lasting_leadership_ms(config: &RaftConfig) -> u64 {
    LASTING_FETCH_TIMEOUTS * config.fetch_timeout_ms
}

/// The longest write or round trip of a node that is healthy enough for a takeover.
const fn quick_response_ms(config: &RaftConfig) -> u64 {
    config.election_timeout_ms / 4
}
