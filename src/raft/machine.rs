//! The state machine: its state, its entry point and the order of work in one step.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::boot::{Boot, RaftConfig, Start};
use super::calls::Calls;
use super::calls::outages::Outages;
use super::check::Invariants;
use super::election::avoidance::Avoidance;
use super::election::preference::Preference;
use super::follower::state::Fetching;
use super::input::Input;
use super::log::Log;
use super::log::epochs::Epochs;
use super::log::writes::Writes;
use super::messages::{LeaderHint, Request, Response, UNKNOWN_DIRECTORY};
use super::output::{Output, Peer, QuorumState, Write};
use super::recovery::state::Recovery;
use super::roles::{Role, Unattached};
use super::voters::Voters;
use crate::types::{Epoch, Instant, NodeId, Now, Offset, SplitMix, Ticket, Token};

/// Limit of the inputs that wait for a write of the election state.
const DEFERRED_MAX: usize = 10_000;

/// The consensus core of one node. See [the contract](super).
#[derive(Debug)]
pub struct Raft {
    pub(super) config: RaftConfig,
    pub(super) rng: SplitMix,
    pub(super) epoch: Epoch,
    pub(super) role: Role,
    pub(super) log: Log,
    pub(super) voters: Voters,
    /// Records below it are committed. Unknown after a start, until a leader reports it.
    pub(super) high_watermark: Option<Offset>,
    /// The high watermark on disk at the start.
    pub(super) stored_high_watermark: Option<Offset>,
    pub(super) recovery: Recovery,
    started: bool,
    pub(super) writes: Writes,
    /// Inputs that wait until the election state is written.
    deferred: VecDeque<Input>,
    pub(super) fetching: Fetching,
    pub(super) calls: Calls,
    pub(super) outages: Outages,
    /// Voters that support the pre-vote, as far as known.
    pub(super) with_pre_vote: BTreeSet<NodeId>,
    /// Voters that do not support the pre-vote.
    pub(super) without_pre_vote: BTreeSet<NodeId>,
    pub(super) elections: FailedElections,
    pub(super) avoidance: Avoidance,
    pub(super) preference: Preference,
    /// The last epoch whose leader has connected to this process, and named it as a voter.
    pub(super) announced_in: Option<Epoch>,
    /// Rejected claims of leadership.
    pub(super) false_leaders: u64,
    /// Static voters whose id two processes have used.
    pub(super) shared_ids: BTreeSet<NodeId>,
    /// Responses with a top-level error.
    pub(super) top_errors: u64,
    /// Set until [`Output::QuorumChanged`] is sent.
    pub(super) quorum_changed: bool,
    /// The last [`Output::KeepOpen`].
    connections: Vec<Peer>,
    pub(super) shutdown: Option<Shutdown>,
    invariants: Invariants,
}

/// Elections that failed, to space out the next ones and to log repeated ones at debug.
#[derive(Debug, Default)]
pub(super) struct FailedElections {
    /// Lost in a row.
    pub(super) lost: u32,
    /// The epoch in which this node found no majority, until it finds a leader.
    pub(super) without_majority: Option<Epoch>,
    /// The last role change repeats an earlier one.
    pub(super) is_repeated: bool,
    pub(super) slow: SlowRounds,
}

/// The rounds of elections since the last commit; see `slow_rounds.rs`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SlowRounds {
    /// When this node last voted, for itself or for another.
    pub(super) voted_at: Option<Instant>,
    pub(super) extra_ms: u64,
    /// The epoch of the last vote with a slow write, and the end of this write.
    pub(super) late_vote: Option<(Epoch, Instant)>,
}

/// The shutdown of the process.
#[derive(Debug)]
pub(super) struct Shutdown {
    /// The process stops at this time at the latest.
    pub(super) deadline: Instant,
    /// This node was the leader: another node has to take over first.
    pub(super) was_leader: bool,
    /// [`Output::MayStop`] was sent.
    pub(super) is_ready: bool,
}

/// One step: the time and the outputs so far.
pub(super) struct Step {
    pub(super) now: Now,
    /// Outputs without a dependency.
    pub(super) local: Vec<Output>,
    /// Outputs that other nodes can see. If the election state changes in this step, they wait
    /// until it is durable.
    pub(super) external: Vec<Output>,
}

impl Step {
    pub(super) fn reply(&mut self, ticket: Ticket, response: Response) {
        self.external.push(Output::Reply { ticket, response });
    }

    fn write(&mut self, token: Token, write: Write) {
        let then = Vec::new();
        self.local.push(Output::Write { token, write, then });
    }
}

impl Raft {
    /// `next_wakeup` returns `now` until the first [`Self::handle`].
    pub fn new(config: RaftConfig, boot: Boot, now: Instant) -> Self {
        let epochs = Epochs::new(boot.epochs);
        let mut log = Log::new(boot.log_start, boot.log_end, epochs, boot.snapshots);
        log.births.extend(boot.births);
        let stored_high_watermark = boot.commit.map(|commit| commit.offset);
        let loss = boot.quorum_state.as_ref().and_then(|state| state.loss);
        let recover = |options| Recovery::new(loss, options, log.end, now);
        let mut recovery = boot.recovery.map(recover).unwrap_or_default();
        recovery.split = boot.quorum_state.as_ref().and_then(|state| state.split);
        recovery.former_voters = boot.former_voters;
        recovery.clocks.written = boot.written;
        recovery.stamp = config.seed.cast_signed();
        let mut raft = Self {
            rng: SplitMix::new(config.seed),
            epoch: Epoch(0),
            role: Role::Unattached(Unattached {
                leader: None,
                voted: None,
                deadline: Instant::NEVER,
            }),
            voters: Voters::new(config.static_voters.clone(), boot.control),
            config,
            log,
            high_watermark: None,
            stored_high_watermark,
            recovery,
            started: false,
            writes: Writes::default(),
            deferred: VecDeque::new(),
            fetching: Fetching::default(),
            calls: Calls::default(),
            outages: Outages::default(),
            with_pre_vote: BTreeSet::new(),
            without_pre_vote: BTreeSet::new(),
            elections: FailedElections::default(),
            avoidance: Avoidance::default(),
            preference: Preference::default(),
            announced_in: None,
            false_leaders: 0,
            shared_ids: BTreeSet::new(),
            top_errors: 0,
            quorum_changed: true,
            connections: Vec::new(),
            shutdown: None,
            invariants: Invariants::default(),
        };
        // A node that can vote writes both copies of its state, and the loss, before anything else.
        if boot.recovery.is_none() {
            raft.writes.saved.clone_from(&boot.quorum_state);
        }
        raft.resume(boot.quorum_state.unwrap_or_default(), now);
        raft
    }

    /// Takes the first epoch and role from the stored state.
    fn resume(&mut self, mut disk: QuorumState, now: Instant) {
        disk.epoch = disk.epoch.max(Epoch(0));
        // Whether the node is eligible depends on the epoch.
        self.epoch = disk.epoch.max(self.log.last_epoch());
        let election_deadline = self.election_deadline(now);
        let start = Start {
            own: self.config.node,
            log: &self.log,
            voters: &self.voters,
            is_eligible: self.is_eligible(),
            election_deadline,
            fetch_deadline: self.fetch_deadline(now),
            resigned_deadline: self.resigned_deadline(election_deadline, now),
        };
        (self.epoch, self.role) = start.role(disk);
    }

    /// Handles one input. See [the contract](super) for the execution of the outputs.
    pub fn handle(&mut self, now: Now, input: Input, outputs: &mut Vec<Output>) {
        if !self.started {
            self.started = true;
            self.step(now, None, outputs);
        }
        let was_saving = self.writes.is_saving();
        self.step(now, Some(input), outputs);
        while !self.writes.is_saving()
            && let Some(input) = self.deferred.pop_front()
        {
            self.step(now, Some(input), outputs);
        }
        // Timers come after the deferred inputs: a timer may start the next write, and a series of
        // writes would block the inputs, even a shutdown.
        if was_saving && !self.writes.is_saving() {
            self.step(now, Some(Input::WakeUp), outputs);
        }
        self.report_quorum(outputs);
        self.invariants.check(self.state());
    }

    /// When to call [`Self::handle`] with [`Input::WakeUp`] at the latest.
    pub fn next_wakeup(&self) -> Instant {
        if !self.started {
            return Instant(0);
        }
        // `handle` checks the timers after the write.
        if self.writes.is_saving() {
            return Instant::NEVER;
        }
        let shutdown = self
            .shutdown
            .as_ref()
            .map_or(Instant::NEVER, |it| it.deadline);
        if self.is_frozen() {
            return self.calls.deadline().min(shutdown);
        }
        self.role
            .deadline()
            .min(self.calls.deadline())
            .min(self.fetching.deadline())
            .min(self.probe_deadline())
            .min(self.handover_deadline())
            .min(self.avoidance.deadline())
            .min(self.preference.deadline())
            .min(shutdown)
    }

    fn report_quorum(&mut self, outputs: &mut Vec<Output>) {
        if !std::mem::take(&mut self.quorum_changed) {
            return;
        }
        outputs.push(Output::QuorumChanged);
        let wanted = self.wanted_connections();
        if wanted != self.connections {
            self.connections.clone_from(&wanted);
            outputs.push(Output::KeepOpen(wanted));
        }
    }

    /// `input` is `None` in the first step.
    fn step(&mut self, now: Now, input: Option<Input>, outputs: &mut Vec<Output>) {
        let mut step = Step {
            now,
            local: Vec::new(),
            external: Vec::new(),
        };
        match input {
            None => self.start(&mut step),
            Some(input) if self.writes.is_saving() && must_wait(&input) => {
                self.defer(input, &mut step);
            }
            Some(input) => self.process(input, &mut step),
        }
        self.follow_up(&mut step);
        self.finish(step, outputs);
    }

    fn process(&mut self, input: Input, step: &mut Step) {
        match input {
            Input::Request {
                ticket,
                listener,
                request,
            } => self.request(ticket, listener, request, step),
            Input::WakeUp if self.is_frozen() => self.expire_calls(step),
            Input::WakeUp => self.check_timers(step),
            Input::Written(token) => self.written(token, step),
            Input::Propose(proposal) => self.propose(proposal, step),
            Input::SnapshotWritten(id) => self.snapshot_written(id),
            Input::SnapshotLoaded(loaded) => self.snapshot_loaded(loaded, step),
            Input::Clean(id) => self.delete_log_before(id, step),
            Input::Answered { call, outcome } => self.call_ended(call, outcome, step),
            Input::Connecting(call) => drop(self.extend_call(call, step.now.instant)),
            Input::Receiving(call) => self.call_progressed(call, step),
            Input::PeerFound { peer, pre_vote } => self.peer_found(peer, pre_vote),
            Input::PeerLost { peer } => self.peer_lost(peer, step),
            Input::PeerUnreachable { peer } => self.peer_unreachable(peer, step.now.instant),
            Input::SnapshotPartWritten { id, end } => self.snapshot_bytes_written(id, end),
            Input::SnapshotFailed(id) => self.snapshot_failed(id, step),
            Input::SnapshotDiskFull(id) => self.snapshot_disk_full(id, step),
            Input::UpgradeKraftVersion(level) => self.upgrade_kraft_version(level, step),
            Input::AvoidLeading(is_on) => self.avoidance.is_on = is_on,
            Input::PreferLeading(is_on) => self.preference.is_on = is_on,
            Input::CaughtUp => self.preference.is_ready = true,
            Input::Resign => self.resign_without_successor(step),
            Input::Shutdown => self.shut_down(step),
        }
    }

    /// The only voter starts an election at once.
    fn start(&mut self, step: &mut Step) {
        self.log_split("this node has stored the proof");
        self.pause_after_crash(step.now.instant);
        self.check_recovery(step);
        let is_alone = self.is_eligible() && self.voters.is_only(self.config.node);
        if is_alone && !matches!(self.role, Role::Candidate(_)) {
            self.start_election(step, "started as the only voter");
        }
    }

    fn defer(&mut self, input: Input, step: &mut Step) {
        match input {
            Input::Request {
                ticket,
                ref listener,
                ref request,
            } if let Some(response) = self.respond_without_disk(listener, request, step) => {
                step.local.push(Output::Reply { ticket, response });
            }
            Input::Request {
                ticket, request, ..
            } if self.deferred.len() >= DEFERRED_MAX => {
                let response = Response::busy(&request);
                step.local.push(Output::Reply { ticket, response });
            }
            Input::WakeUp => {}
            // Each deferred input may start a write; a shutdown waits for one write only.
            Input::Shutdown => self.deferred.push_front(input),
            input => self.deferred.push_back(input),
        }
    }

    fn request(&mut self, ticket: Ticket, listener: Arc<str>, request: Request, step: &mut Step) {
        let mut response = match request {
            _ if let Some(refusal) = self.refusal(&request) => refusal,
            Request::Vote(vote) => Response::Vote(self.vote(&listener, vote, step)),
            Request::Survey(vote) => Response::Vote(self.answer_survey(&listener, &vote, step)),
            Request::BeginQuorumEpoch(begin) => {
                Response::BeginQuorumEpoch(self.begin_quorum_epoch(&listener, begin, step))
            }
            Request::EndQuorumEpoch(end) => {
                Response::EndQuorumEpoch(self.end_quorum_epoch(&listener, end, step))
            }
            Request::DescribeQuorum(_) => {
                Response::DescribeQuorum(self.describe_quorum(&listener, step))
            }
            Request::DescribeOwnView => {
                Response::DescribeQuorum(self.describe_own_view(&listener, step))
            }
            Request::UpdateVoter(update) => {
                return self.update_voter(ticket, listener, update, step);
            }
            Request::Fetch(fetch) => return self.fetch(ticket, listener, fetch, step),
            Request::FetchSnapshot(fetch) => {
                return self.fetch_snapshot(ticket, &listener, fetch, step);
            }
            Request::AddVoter(add) => return self.add_voter(ticket, add, step),
            Request::RemoveVoter(remove) => return self.remove_voter(ticket, remove, step),
        };
        self.add_mark(&mut response, &listener, step);
        step.reply(ticket, response);
    }

    /// Work that may have become possible in this step.
    fn follow_up(&mut self, step: &mut Step) {
        self.check_voters_changed(step);
        if !self.writes.is_saving() {
            self.check_recovery(step);
        }
        if !self.writes.is_saving() && self.is_state_saved() {
            self.check_takeover(step);
        }
        self.count_pre_votes(step);
        self.check_search(step);
        if !self.writes.is_saving() && self.is_state_saved() {
            self.count_votes(step);
            if let Role::Leader(role) = &self.role
                && role.epoch_start.is_none()
                && self.is_state_saved()
            {
                self.begin_epoch(step);
            }
            if self.is_frozen() {
                self.request_marks(step);
            } else if self.is_state_saved() {
                self.send_probes(step);
                self.send_requests(step);
            }
        }
        self.stop_if_ready(step);
    }

    /// Whether the current election state is on disk.
    fn is_state_saved(&self) -> bool {
        self.writes.saved.as_ref() == Some(&self.election_state())
    }

    /// Emits the outputs of a step. If the election state has changed, the external ones wait for
    /// its write.
    fn finish(&mut self, step: Step, outputs: &mut Vec<Output>) {
        outputs.extend(step.local);
        // During a write, no input can cause an output that depends on the new state.
        if self.writes.is_saving() || self.is_state_saved() {
            return outputs.extend(step.external);
        }
        let state = self.election_state();
        outputs.push(Output::Write {
            token: self.writes.save(state.clone(), step.now.instant),
            write: Write::QuorumState(state),
            then: step.external,
        });
    }

    /// Writes an append after which the log ends at `end`.
    pub(super) fn append(&mut self, end: Offset, write: Write, step: &mut Step) {
        self.log.end = end;
        step.write(self.writes.append(end, step.now.instant), write);
    }

    /// The records below `end` are committed: the last election had a winner.
    pub(super) fn commit(&mut self, end: Offset, step: &mut Step) {
        self.high_watermark = Some(end);
        self.elections.slow = SlowRounds::default();
        self.avoidance.committed(self.is_leader());
        step.local.push(Output::Committed(end));
    }

    /// Writes a truncation or a move of the log start.
    pub(super) fn cut(&mut self, write: Write, step: &mut Step) {
        self.recovery.stamp = self.recovery.stamp.wrapping_add(1);
        step.write(self.writes.cut(step.now.instant), write);
    }

    /// Whether this node may become the leader.
    pub(super) fn is_eligible(&self) -> bool {
        self.recovery.supports(self.log.position())
            && !self.is_stopping()
            && !self.is_frozen()
            && self.epoch.has_next()
            && (self.voters.find(self.config.node).is_some() || self.is_removal_uncommitted())
    }

    /// Whether this node was a voter before the newest voter set, which may be uncommitted. It may
    /// be the only node with that record. If it did not start elections, no node could win one: the
    /// others need its vote, and their logs are shorter. (Kafka's controllers are stuck then.)
    fn is_removal_uncommitted(&self) -> bool {
        let known = self
            .high_watermark
            .max(self.stored_high_watermark)
            .max(self.log.snapshot_end());
        self.voters
            .changed_at()
            .filter(|at| Some(*at) >= known)
            .is_some_and(|at| self.voters.find_at(at, self.config.node).is_some())
    }

    /// A random time between one and two election timeouts from `now` (KIP-595).
    pub(super) fn election_deadline(&mut self, now: Instant) -> Instant {
        let jitter = self.rng.below(self.config.election_timeout_ms);
        self.if_eligible(now.plus_ms(self.config.election_timeout_ms + jitter))
    }

    pub(super) fn fetch_deadline(&self, now: Instant) -> Instant {
        self.if_eligible(now.plus_ms(self.config.fetch_timeout_ms))
    }

    fn if_eligible(&self, deadline: Instant) -> Instant {
        match self.is_eligible() {
            true => deadline,
            false => Instant::NEVER,
        }
    }

    /// The content of `quorum-state`.
    fn election_state(&self) -> QuorumState {
        let kraft_version = self.voters.kraft_version();
        let own = self.config.node;
        let mut voted = self.role.voted(own);
        let mut voters = Vec::new();
        if kraft_version == 0 {
            voters = self.voters.ids();
            if let Some(key) = &mut voted {
                key.directory = UNKNOWN_DIRECTORY;
            }
        }
        QuorumState {
            epoch: self.epoch,
            leader: self.role.leader(own.id),
            voted,
            voters,
            kraft_version,
            loss: self.recovery.loss,
            split: self.recovery.split,
        }
    }

    /// The leader, with its endpoint on `listener`.
    pub(super) fn hint(&self, listener: &str) -> LeaderHint {
        let own = self.config.node.id;
        let leader = self.role.leader(own);
        let endpoints = match leader {
            Some(id) if id == own => &self.config.endpoints[..],
            Some(id) => match self.role.leader_endpoints() {
                [] => self.voters.endpoints(id),
                known => known,
            },
            None => &[],
        };
        LeaderHint {
            leader,
            epoch: self.epoch,
            endpoint: endpoints
                .iter()
                .find(|(name, _, _)| name == listener)
                .map(|(_, host, port)| (host.clone(), *port)),
        }
    }
}

/// Whether an input waits while the election state is being written, because it could change the
/// state again or reveal it to other nodes.
fn must_wait(input: &Input) -> bool {
    matches!(
        input,
        Input::Request { .. }
            | Input::Answered { .. }
            | Input::PeerLost { .. }
            | Input::PeerUnreachable { .. }
            // It must not overtake the loss of the connection before it.
            | Input::PeerFound { .. }
            | Input::UpgradeKraftVersion(_)
            | Input::Resign
            | Input::WakeUp
            | Input::Shutdown
    )
}
