//! The state machine: its state, its entry point and the order of work in one step.

use std::collections::VecDeque;

use super::boot::{Boot, Start};
use super::calls::Calls;
use super::check::Invariants;
use super::config::RaftConfig;
use super::election::avoidance::Avoidance;
use super::election::preference::Preference;
use super::follower::state::Fetching;
use super::input::Input;
use super::leader::state::Leader;
use super::log::Log;
use super::messages::{LeaderHint, Response, UNKNOWN_DIRECTORY};
use super::output::{Output, Peer, QuorumState};
use super::recovery::state::Recovery;
use super::roles::{Role, Unattached};
use super::step::Step;
use super::voters::Voters;
use crate::types::{Epoch, Instant, Now, SplitMix};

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
    pub(super) recovery: Recovery,
    started: bool,
    /// Inputs that wait until the election state is written.
    deferred: VecDeque<Input>,
    pub(super) fetching: Fetching,
    pub(super) calls: Calls,
    pub(super) elections: FailedElections,
    pub(super) avoidance: Avoidance,
    pub(super) preference: Preference,
    /// See `newcomer.rs`.
    pub(super) newcomer: Option<Newcomer>,
    /// The last epoch whose leader has connected to this process, and named it as a voter.
    pub(super) announced_in: Option<Epoch>,
    /// Rejected claims of leadership.
    pub(super) false_leaders: u64,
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

/// A sole voter, which may have been formatted by mistake.
#[derive(Debug)]
pub(super) struct Newcomer {
    /// The bootstrap servers that have not answered yet.
    pub(super) waiting: Vec<Peer>,
    /// The node stands at this time at the latest. `None` once it has stood.
    pub(super) deadline: Option<Instant>,
    pub(super) has_topics: bool,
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

impl Raft {
    /// `next_wakeup` returns `now` until the first [`Self::handle`].
    pub fn new(config: RaftConfig, boot: Boot, now: Instant) -> Self {
        let log = Log::open(&boot, config.seed.cast_signed());
        let mut preference = Preference::default();
        preference.past_terms_ms = boot.terms_ms(config.node.id);
        let loss = boot.quorum_state.as_ref().and_then(|state| state.loss);
        let recover = |options| Recovery::new(loss, options, log.end(), now);
        let mut recovery = boot.recovery.map(recover).unwrap_or_default();
        recovery.split = boot.quorum_state.as_ref().and_then(|state| state.conflict);
        recovery.history_of = boot
            .quorum_state
            .as_ref()
            .and_then(|state| state.history_of);
        recovery.former_voters = boot.former_voters;
        recovery.clocks.written = boot.written;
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
            recovery,
            started: false,
            deferred: VecDeque::new(),
            fetching: Fetching::default(),
            calls: Calls::default(),
            elections: FailedElections::default(),
            avoidance: Avoidance::default(),
            preference,
            newcomer: None,
            announced_in: None,
            false_leaders: 0,
            shutdown: None,
            invariants: Invariants::default(),
        };
        if boot.is_unused {
            raft.begin_run_check();
        }
        raft.resume(boot.quorum_state.unwrap_or_default(), now);
        raft.note_newcomer();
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
        let mut quorum_changed = !self.started;
        if !self.started {
            self.started = true;
            self.step(now, None, outputs);
        }
        let was_saving = self.log.writes().is_saving();
        quorum_changed |= self.step(now, Some(input), outputs);
        while !self.log.writes().is_saving()
            && let Some(input) = self.deferred.pop_front()
        {
            quorum_changed |= self.step(now, Some(input), outputs);
        }
        // Timers come after the deferred inputs: a timer may start the next write, and a series of
        // writes would block the inputs, even a shutdown.
        if was_saving && !self.log.writes().is_saving() {
            quorum_changed |= self.step(now, Some(Input::WakeUp), outputs);
        }
        if quorum_changed {
            self.report_quorum(outputs);
        }
        self.invariants.check(self.state());
    }

    /// When to call [`Self::handle`] with [`Input::WakeUp`] at the latest.
    pub fn next_wakeup(&self) -> Instant {
        if !self.started {
            return Instant(0);
        }
        // `handle` checks the timers after the write.
        if self.log.writes().is_saving() {
            return Instant::NEVER;
        }
        let shutdown = self
            .shutdown
            .as_ref()
            .map_or(Instant::NEVER, |it| it.deadline);
        if self.stands_aside() {
            return self.calls.deadline().min(shutdown);
        }
        let handover = |it: &Leader| it.handover_deadline(&self.log, &self.config);
        self.role
            .deadline()
            .min(self.calls.deadline())
            .min(self.fetching.deadline())
            .min(self.probe_deadline())
            .min(self.leadership().map_or(Instant::NEVER, handover))
            .min(self.avoidance.deadline())
            .min(self.preference.deadline())
            .min(self.look_deadline())
            .min(shutdown)
    }

    fn report_quorum(&mut self, outputs: &mut Vec<Output>) {
        outputs.push(Output::QuorumChanged);
        let wanted = self.wanted_connections();
        outputs.extend(self.calls.keep_open(wanted));
    }

    /// `input` is `None` in the first step. Returns whether the quorum has changed.
    fn step(&mut self, now: Now, input: Option<Input>, outputs: &mut Vec<Output>) -> bool {
        let mut step = Step::new(now);
        match input {
            None => self.start(&mut step),
            Some(input) if self.log.writes().is_saving() && must_wait(&input) => {
                self.defer(input, &mut step);
            }
            Some(input) => self.process(input, &mut step),
        }
        self.follow_up(&mut step);
        let quorum_changed = step.quorum_changed;
        self.finish(step, outputs);
        quorum_changed
    }

    fn start(&mut self, step: &mut Step) {
        self.log_split("this node has stored the proof");
        self.pause_after_crash(step.now.instant);
        self.check_recovery(step);
        self.begin_look(step.now.instant);
        if !self.looks_around() {
            self.stand_if_alone(step);
        }
    }

    /// The only voter needs no election timeout.
    pub(super) fn stand_if_alone(&mut self, step: &mut Step) {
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

    /// Work that may have become possible in this step.
    fn follow_up(&mut self, step: &mut Step) {
        // In every step, so that code that changes the log need not care about the role.
        if self.voters.take_changed() {
            self.membership_changed(step);
        }
        if !self.log.writes().is_saving() {
            self.check_recovery(step);
        }
        if !self.log.writes().is_saving() && self.is_state_saved() {
            self.check_takeover(step);
        }
        if !self.log.writes().is_saving() {
            self.continue_look(step);
            self.decide_reach(None, step);
        }
        self.count_pre_votes(step);
        self.check_search(step);
        if !self.log.writes().is_saving() && self.is_state_saved() {
            self.count_votes(step);
            if let Role::Leader(role) = &self.role
                && role.epoch_start().is_none()
                && self.is_state_saved()
            {
                self.begin_epoch(step);
            }
            if self.is_halted_by_conflict() {
                self.request_marks(step);
            } else if self.awaits_run() {
                self.request_runs(step);
            } else if self.is_state_saved() {
                self.send_probes(step);
                self.send_requests(step);
            }
        }
        self.stop_if_ready(step);
    }

    /// This node has stored that it leads.
    fn begin_epoch(&mut self, step: &mut Step) {
        let first = self.log.end();
        self.lead(step, |it, step| it.begin_epoch(step));
        // An unproven leader keeps its mark until it has committed the gap that follows.
        let end = match self.leads_unproven() {
            true => self.log.end(),
            false => first,
        };
        self.recovery.leader_end = Some((self.epoch, end));
    }

    /// Whether the current election state is on disk.
    fn is_state_saved(&self) -> bool {
        self.log.writes().saved() == Some(&self.election_state())
    }

    /// Emits the outputs of a step. If the election state has changed, the external ones wait for
    /// its write.
    fn finish(&mut self, step: Step, outputs: &mut Vec<Output>) {
        outputs.extend(step.local);
        // During a write, no input can cause an output that depends on the new state.
        if self.log.writes().is_saving() || self.is_state_saved() {
            return outputs.extend(step.external);
        }
        let state = self.election_state();
        outputs.push(self.log.save(state, step.external, step.now.instant));
    }

    /// Whether this node may become the leader.
    pub(super) fn is_eligible(&self) -> bool {
        self.recovery.supports(self.log.position())
            && !self.is_stopping()
            && !self.stands_aside()
            && self.epoch.has_next()
            && (self.voters.find(self.config.node).is_some() || self.is_removal_uncommitted())
    }

    /// Whether this node was a voter before the newest voter set, which may be uncommitted. It may
    /// be the only node with that record. If it did not start elections, no node could win one: the
    /// others need its vote, and their logs are shorter. (Kafka's controllers are stuck then.)
    fn is_removal_uncommitted(&self) -> bool {
        let known = self.log.known_commit();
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
            conflict: self.recovery.split,
            history_of: self.recovery.history_of,
        }
    }

    /// The leader, with its endpoint on `listener`.
    pub(super) fn hint(&self, listener: &str) -> LeaderHint {
        let own = self.config.node.id;
        let leader = self.role.leader(own);
        let endpoints = match leader {
            Some(id) if id == own => {
                return self
                    .voters
                    .hint_as_leader(&self.config, self.epoch, listener);
            }
            Some(id) => match self.role.leader_endpoints() {
                [] => self.voters.endpoints(id),
                known => known,
            },
            None => &[],
        };
        LeaderHint::new(leader, self.epoch, endpoints, listener)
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
