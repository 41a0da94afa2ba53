//! The state machine: its state, its entry point and the order of work in one step.

use std::collections::VecDeque;
use std::sync::Arc;

use super::boot::{Boot, InitialRole};
use super::calls::Calls;
use super::check::CheckedState;
use super::config::RaftConfig;
use super::extensions::Extensions;
use super::follower::state::FetchState;
use super::held_replicas::HeldReplicas;
use super::input::Input;
use super::log::Log;
use super::messages::{Response, UNKNOWN_DIRECTORY};
use super::output::{Output, QuorumState};
use super::protocol_state::ProtocolState;
use super::roles::{Role, Unattached};
use super::step::Step;
use super::voters::Voters;
use super::voters::addresses::static_voter_set;
use crate::types::{Epoch, Instant, Now, SplitMix};

/// At most this many inputs wait for a write of the election state. Further requests are rejected.
const DEFERRED_INPUTS_MAX: usize = 10_000;

/// The consensus state machine of one node. See [the contract](super).
#[derive(Debug)]
pub struct Raft {
    pub(super) config: RaftConfig,
    /// The source of random timeouts. It is seeded, so that a simulated run can be repeated.
    pub(super) rng: SplitMix,
    /// The current leader epoch, which Raft's paper calls the term.
    pub(super) epoch: Epoch,
    pub(super) role: Role,
    pub(super) log: Log,
    pub(super) voters: Voters,
    /// The open requests to other nodes.
    pub(super) calls: Calls,
    /// The state of this node's fetches and snapshot downloads.
    pub(super) fetching: FetchState,
    pub(super) failed_elections: FailedElections,
    /// How many claims of leadership this node has rejected, because it knew another leader.
    pub(super) rejected_leader_claims: u64,
    /// Set once the process is about to stop.
    pub(super) shutdown: Option<Shutdown>,
    /// The replicas that have proven a loss of committed records.
    pub(super) held: HeldReplicas,
    /// The state of everything that kraftd adds to KRaft.
    pub(super) extensions: Extensions,
    /// Whether [`Self::handle`] has been called.
    has_started: bool,
    /// Inputs that wait until the election state is on disk.
    deferred: VecDeque<Input>,
    /// The state after the previous input, for the check of the invariants.
    last_checked: Option<CheckedState>,
}

/// Counts failed elections, to lengthen the backoff and to log repeated attempts only at DEBUG.
#[derive(Debug, Default)]
pub(super) struct FailedElections {
    /// How many elections this node has lost since it last had a leader.
    pub(super) lost_in_a_row: u32,
    /// The epoch in which no majority granted this node's pre-vote, until it finds a leader.
    pub(super) epoch_without_majority: Option<Epoch>,
    /// Whether the last role change only repeated an earlier attempt.
    pub(super) is_repeated: bool,
}

/// The progress of a graceful shutdown.
#[derive(Debug)]
pub(super) struct Shutdown {
    /// The process stops at this time at the latest.
    pub(super) deadline: Instant,
    /// This node was the leader when the shutdown began, so it waits for a successor.
    pub(super) was_leader: bool,
    /// Whether [`Output::MayStop`] has been emitted.
    pub(super) may_stop: bool,
}

impl Raft {
    /// Restores a node from its state on disk. It does nothing until the first [`Self::handle`],
    /// which [`Self::next_wakeup`] requests at once.
    pub fn new(config: RaftConfig, boot: Boot, now: Instant) -> Self {
        let log = Log::open(&boot, config.seed.cast_signed());
        let voters = Voters::new(static_voter_set(&config), boot.control.clone());

        // The first role depends on whether the extensions let this node lead. So they are created
        // with a placeholder, which `restore_role` replaces.
        let role = Role::Unattached(Unattached {
            leader: None,
            voted: None,
            deadline: Instant::NEVER,
        });
        let state = ProtocolState {
            config: &config,
            epoch: Epoch(0),
            role: &role,
            log: &log,
            voters: &voters,
            is_stopping: false,
        };
        let extensions = Extensions::new(state, &boot, now);
        let stored = boot.quorum_state.unwrap_or_default();

        let mut raft = Self {
            rng: SplitMix::new(config.seed),
            config,
            epoch: Epoch(0),
            role,
            log,
            voters,
            calls: Calls::default(),
            fetching: FetchState::default(),
            failed_elections: FailedElections::default(),
            rejected_leader_claims: 0,
            shutdown: None,
            held: HeldReplicas::new(Arc::clone(&stored.proven_losses)),
            extensions,
            has_started: false,
            deferred: VecDeque::new(),
            last_checked: None,
        };
        raft.restore_role(stored, now);
        raft
    }

    /// Sets the first epoch and role from the election state on disk.
    fn restore_role(&mut self, mut stored: QuorumState, now: Instant) {
        stored.epoch = stored.epoch.max(Epoch(0));

        // The epoch is set first, because eligibility and the deadlines depend on it.
        self.epoch = stored.epoch.max(self.log.last_epoch());
        let election_deadline = self.draw_election_deadline(now);

        let initial = InitialRole {
            local_key: self.config.node,
            log: &self.log,
            voters: &self.voters,
            is_eligible: self.is_eligible(),
            election_deadline,
            fetch_deadline: self.fetch_deadline(now),
            resigned_deadline: self.resigned_deadline(election_deadline, now),
        };
        (self.epoch, self.role) = initial.select(stored);
    }

    /// Handles one input. See [the contract](super) for the execution of the outputs.
    pub fn handle(&mut self, now: Now, input: Input, outputs: &mut Vec<Output>) {
        let mut quorum_changed = !self.has_started;
        if !self.has_started {
            self.has_started = true;
            self.run_step(now, None, outputs);
        }

        let was_saving = self.is_saving_state();
        quorum_changed |= self.run_step(now, Some(input), outputs);

        // If the input has completed the write of the election state, the deferred inputs follow,
        // until one of them starts the next write.
        while !self.is_saving_state()
            && let Some(input) = self.deferred.pop_front()
        {
            quorum_changed |= self.run_step(now, Some(input), outputs);
        }

        // Timers come after the deferred inputs: a timer may start the next write, and a series of
        // writes would block the inputs, even a shutdown.
        if was_saving && !self.is_saving_state() {
            quorum_changed |= self.run_step(now, Some(Input::WakeUp), outputs);
        }

        if quorum_changed {
            self.report_quorum_change(outputs);
        }
        let state = self.checked_state();
        state.check(self.last_checked.replace(state));
    }

    /// When to call [`Self::handle`] with [`Input::WakeUp`] at the latest.
    pub fn next_wakeup(&self) -> Instant {
        if !self.has_started {
            return Instant(0);
        }
        // `handle` checks the timers when the write of the election state completes.
        if self.is_saving_state() {
            return Instant::NEVER;
        }

        let shutdown = self.shutdown.as_ref();
        let shutdown_deadline = shutdown.map_or(Instant::NEVER, |shutdown| shutdown.deadline);
        let deadline = self.calls.deadline().min(shutdown_deadline);

        // A halted node ignores the timers of its role.
        if self.extensions.is_halted() {
            return deadline;
        }

        let slow_disk_deadline = self.leadership().map_or(Instant::NEVER, |leader| {
            leader.slow_disk_deadline(&self.log, &self.config)
        });
        deadline
            .min(self.role.deadline())
            .min(self.fetching.deadline())
            .min(slow_disk_deadline)
            .min(self.extensions.deadline(self.state()))
    }

    fn report_quorum_change(&mut self, outputs: &mut Vec<Output>) {
        outputs.push(Output::QuorumChanged);

        let wanted = self.wanted_connections();
        outputs.extend(self.calls.update_connections(wanted));
    }

    /// Processes or defers one input, and then does the work that has become possible. `input` is
    /// `None` in the first step of the process. Returns whether role, epoch, leader or voters have
    /// changed.
    fn run_step(&mut self, now: Now, input: Option<Input>, outputs: &mut Vec<Output>) -> bool {
        let mut step = Step::new(now);
        match input {
            None => self.start(&mut step),
            Some(input) if self.is_saving_state() && must_wait_for_election_state(&input) => {
                self.defer(input, &mut step);
            }
            Some(input) => self.process(input, &mut step),
        }

        // The claims of queued fetches share one write. With a write for each, many claims at once
        // would keep the voters' fetches waiting until the leader loses its quorum.
        if self.deferred.is_empty() {
            self.held.store();
        }
        self.follow_up(&mut step);

        let quorum_changed = step.quorum_changed;
        self.emit_outputs(step, outputs);
        quorum_changed
    }

    fn start(&mut self, step: &mut Step) {
        self.start_extensions(step);

        if !self.extensions.is_discovering() {
            self.start_election_if_only_voter(step);
        }
    }

    /// The only voter of a quorum has no rival, so it does not wait for an election timeout.
    pub(super) fn start_election_if_only_voter(&mut self, step: &mut Step) {
        let is_only_voter = self.is_eligible() && self.state().is_only_voter();
        if is_only_voter && !matches!(self.role, Role::Candidate(_)) {
            self.start_election(step, "started as the only voter");
        }
    }

    /// Queues an input until the election state is on disk.
    fn defer(&mut self, input: Input, step: &mut Step) {
        match input {
            Input::Request {
                ticket,
                ref listener,
                ref request,
            } if let Some(response) = self.response_despite_slow_disk(listener, request, step) => {
                step.local.push(Output::Reply { ticket, response });
            }
            Input::Request {
                ticket, request, ..
            } if self.deferred.len() >= DEFERRED_INPUTS_MAX => {
                let response = Response::busy(&request);
                step.local.push(Output::Reply { ticket, response });
            }
            // `handle` checks the timers after the write in any case.
            Input::WakeUp => {}
            // Each deferred input may start a write; a shutdown waits for one write only.
            Input::Shutdown { .. } => self.deferred.push_front(input),
            input => self.deferred.push_back(input),
        }
    }

    /// Does the work that an input has made possible. It runs at the end of every step, so a
    /// handler only records a fact, such as a vote, and this function draws the consequences.
    ///
    /// No write of the election state begins or ends during this function. But each stage can
    /// change that state in memory, so later stages test again whether it is still durable.
    fn follow_up(&mut self, step: &mut Step) {
        // 1. All later stages need the current voters. An append, a truncation or a snapshot may
        //    have changed them.
        if self.voters.take_changed() {
            self.on_eligibility_or_voters_changed(step);
        }

        // 2. The extensions can change the epoch and whether this node may lead, so they come
        //    before any vote is counted. They wait during a write, like the inputs.
        if !self.is_saving_state() {
            self.advance_extensions(step);
        }

        // 3. A pre-vote promises nothing, so it is counted even if the state is not durable.
        self.count_pre_votes(step);
        self.count_silent_leader_pre_votes(step);

        // 4. A candidate's vote for itself counts only once it is durable.
        if !self.is_saving_state() && self.is_state_durable() {
            self.count_votes(step);

            // 5. A winner appends only once its leadership is durable. Otherwise it could lead the
            //    same epoch again after a restart.
            let is_new_leader = self
                .leadership()
                .is_some_and(|leader| leader.epoch_start().is_none());
            if is_new_leader && self.is_state_durable() {
                self.begin_epoch(step);
            }

            // 6. Requests come after all role changes, because a role change discards the open
            //    requests. Each peer takes one request at a time, so the rare requests of the
            //    extensions go first. Other nodes may learn only of an epoch that is durable.
            self.send_extension_requests(step);
            if !self.extensions.is_halted() && self.is_state_durable() {
                self.send_requests(step);
            }
        }

        // 7. Whether the process may stop depends on the final role.
        self.stop_if_ready(step);
    }

    /// Appends the first batch of the epoch that this node has won.
    fn begin_epoch(&mut self, step: &mut Step) {
        let epoch_start = self.log.end();
        self.with_leader(step, |leader, step| leader.begin_epoch(step));

        let (extensions, state, _) = self.lend_extensions();
        extensions.on_epoch_begun(state, epoch_start);
    }

    /// Whether a write of the election state is in progress.
    fn is_saving_state(&self) -> bool {
        self.log.writes().is_saving()
    }

    /// Whether the election state in memory equals the one on disk.
    pub(super) fn is_state_durable(&self) -> bool {
        self.log.writes().saved() == Some(&self.election_state())
    }

    /// Emits the outputs of a step. If the step has changed epoch, vote or leader, this function
    /// emits a write of the election state, and attaches all messages for other nodes to it. So no
    /// node learns of a vote that a crash could undo (KIP-595).
    fn emit_outputs(&mut self, step: Step, outputs: &mut Vec<Output>) {
        outputs.extend(step.local);

        // During a write, the inputs that could reveal the new state are deferred.
        if self.is_saving_state() || self.is_state_durable() {
            outputs.extend(step.external);
            return;
        }

        let state = self.election_state();
        let write = self
            .log
            .save_election_state(state, step.external, step.now.instant);
        outputs.push(write);
    }

    /// The state that must survive a restart: the content of the file `quorum-state`.
    fn election_state(&self) -> QuorumState {
        let mut state = QuorumState {
            epoch: self.epoch,
            leader: self.leader(),
            voted: self.voted(),
            kraft_version: self.voters.kraft_version(),
            proven_losses: Arc::clone(self.held.proofs_to_store()),
            ..QuorumState::default()
        };

        // The file's format for a static quorum lists the voters, and has no directory ids.
        if state.kraft_version == 0 {
            state.voters = self.voters.ids();
            if let Some(voted) = &mut state.voted {
                voted.directory = UNKNOWN_DIRECTORY;
            }
        }

        self.extensions.add_durable_state(&mut state);
        state
    }

    /// A read-only view of the standard protocol's state.
    pub(super) fn state(&self) -> ProtocolState<'_> {
        ProtocolState {
            config: &self.config,
            epoch: self.epoch,
            role: &self.role,
            log: &self.log,
            voters: &self.voters,
            is_stopping: self.shutdown.is_some(),
        }
    }

    /// Borrows the extensions for a change, beside the view that they read and the table of open
    /// requests through which they send.
    pub(super) fn lend_extensions(&mut self) -> (&mut Extensions, ProtocolState<'_>, &mut Calls) {
        let state = ProtocolState {
            config: &self.config,
            epoch: self.epoch,
            role: &self.role,
            log: &self.log,
            voters: &self.voters,
            is_stopping: self.shutdown.is_some(),
        };
        (&mut self.extensions, state, &mut self.calls)
    }
}

/// Whether an input waits while the election state is being written, because it could change the
/// state again or reveal it to other nodes.
fn must_wait_for_election_state(input: &Input) -> bool {
    matches!(
        input,
        Input::Request { .. }
            | Input::Answered { .. }
            | Input::PeerLost { .. }
            | Input::PeerUnreachable { .. }
            // A new connection must not overtake the loss of the previous one.
            | Input::PeerFound { .. }
            | Input::UpgradeKraftVersion(_)
            | Input::Resign
            | Input::WakeUp
            | Input::Shutdown { .. }
    )
}
