//! The node: its state, its entry points, and the execution of raft's outputs.

use std::collections::BTreeSet;

use super::disk::{DiskQueue, ReadRange};
use super::histories::{self, other_quorum_message, other_restore_message};
use super::interface::{
    Answer, Effect, Event, NodeParts, PeerAnswer, PublishedState, Request, RequestMeta,
};
use super::leader::activation::Activation;
use super::leader::audit::AuditLog;
use super::leader::leading::LeaderStage;
use super::leader::propagation::Propagation;
use super::leader::writer::Writer;
use super::leadership::leadership_inputs;
use super::load::incomplete::log_skipped_records;
use super::load::replayer::{NodeImage, ReplayPolicy};
use super::load::start_check::StartCheck;
use super::metadata::Metadata;
use super::register::Registrar;
use super::responses::validate;
use super::snapshots::snapshot_state::Snapshots;
use super::status::Status;
use super::status::counters::Counters;
use super::status::vitals::Vitals;
use super::termination::Termination;
use crate::controller::Settings;
use crate::controller::audit::RequestOrigin;
use crate::controller::protections::PortProber;
use crate::disk::{Command, SnapshotPart};
use crate::image::replayer::SkippedRecords;
use crate::raft::{self, CallFault, Input, Output, PeerResponse, Raft, RaftError, Response, Write};
use crate::types::features::METADATA_VERSION;
use crate::types::{
    CallId, Epoch, ErrorCode, Instant, NodeId, Now, Offset, Ticket, Timestamp, Token,
};

/// A controller or an observer, without its IO. See [the module's documentation](super).
pub struct Node {
    pub(super) raft: Raft,
    pub(super) settings: Settings,
    pub(super) metadata: Metadata,
    pub(super) disk: DiskQueue,
    /// The tickets of each [`Request::ObserverFetch`] that raft has not responded to.
    pub(super) observer_fetches: BTreeSet<Ticket>,
    pub(super) snapshots: Snapshots,
    pub(super) start_check: StartCheck,
    pub(super) registrar: Registrar,
    pub(super) activation: Activation,
    pub(super) leader_stage: LeaderStage,
    /// Probes the brokers' listeners for crash detection while this node is a standby controller.
    /// While this node is the active controller, the prober is in the `SoftState` instead.
    pub(super) standby_prober: PortProber,
    pub(super) audit: AuditLog,
    pub(super) propagation: Propagation,
    /// How many periodic tasks this node has skipped because their records were invalid. `Some`
    /// only if this node resigned from its last leadership over such a task. With `None`, an
    /// invalid task makes the node resign.
    pub(super) skipped_periodic_task_count: Option<u64>,
    /// Whether the replay of committed batches from memory continues at the next [`Event::WakeUp`].
    pub(super) is_replay_paused: bool,
    pub(super) counters: Counters,
    vitals: Vitals,
    /// Set once a voter has got [`Event::Terminate`].
    termination: Option<Termination>,
    /// Whether a graceful shutdown has begun.
    pub(super) is_stopping: bool,
    /// Whether a fatal error has stopped this node, so that it ignores all events.
    pub(super) is_halted: bool,
}

impl Node {
    /// Creates a controller. Its first event must be [`Event::WakeUp`].
    pub fn new(parts: NodeParts) -> Self {
        let supported_range = parts.settings.supported_features.get(METADATA_VERSION);
        let metadata_version_max = supported_range.map_or(i16::MAX, |(_, max)| *max);
        Self::with_policy(
            parts,
            ReplayPolicy::Strict {
                metadata_version_max,
            },
            None,
        )
    }

    /// Creates an observer, which never registers as a controller and skips records that it cannot
    /// apply. `skipped_records` describes the records that were skipped when the initial image was
    /// loaded.
    pub fn observer(parts: NodeParts, skipped_records: Option<SkippedRecords>) -> Self {
        log_skipped_records(skipped_records.as_ref(), None);
        Self::with_policy(parts, ReplayPolicy::Skip, skipped_records)
    }

    /// Whether this node was created with [`Self::observer`].
    pub fn is_observer(&self) -> bool {
        self.metadata.working().policy() == ReplayPolicy::Skip
    }

    fn with_policy(
        parts: NodeParts,
        policy: ReplayPolicy,
        skipped_records: Option<SkippedRecords>,
    ) -> Self {
        // The snapshot at offset 0 is the bootstrap snapshot, which has no records of the log.
        let newest_snapshot = parts
            .stored_files
            .snapshots
            .last()
            .filter(|snapshot| snapshot.id.offset > Offset::ZERO);
        let timestamp = newest_snapshot
            .and_then(|snapshot| snapshot.last_timestamp)
            .unwrap_or(Timestamp(0));
        let initial_image = NodeImage::new(
            parts.image,
            parts.image_end,
            timestamp,
            skipped_records,
            policy,
        );

        Self {
            start_check: StartCheck::new(&initial_image, parts.raft.log_end()),
            metadata: Metadata::new(initial_image, parts.local_log_image, &parts.raft),
            propagation: Propagation::new(parts.settings.propagation_wait_ms),
            raft: parts.raft,
            settings: parts.settings,
            disk: DiskQueue::new(),
            observer_fetches: BTreeSet::new(),
            snapshots: Snapshots::new(parts.snapshot_rules, parts.image_end, parts.stored_files),
            registrar: Registrar::new(parts.registration),
            activation: Activation {
                bootstrap_records: parts.bootstrap_records,
                seed: parts.seed,
            },
            leader_stage: LeaderStage::NotLeader,
            standby_prober: PortProber::default(),
            audit: AuditLog::default(),
            skipped_periodic_task_count: None,
            is_replay_paused: false,
            counters: Counters::default(),
            vitals: Vitals::default(),
            termination: None,
            is_stopping: false,
            is_halted: false,
        }
    }

    /// Handles a single event.
    pub fn step(&mut self, now: Now, event: Event, effects: &mut Vec<Effect>) {
        self.process_event(now, event, effects);
        self.finish_events(now, effects);
    }

    /// Handles one of several events that are available at once. Their records share a batch; call
    /// [`Self::finish_events`] after the last event.
    pub fn process_event(&mut self, now: Now, event: Event, effects: &mut Vec<Effect>) {
        if self.is_halted {
            return;
        }

        // During the startup check of the log, all events except disk completions are deferred.
        let log_end = self.raft.log_end();
        let Some(event) = self
            .start_check
            .admit(event, log_end, &mut self.disk, effects)
        else {
            return;
        };

        match event {
            Event::Request {
                ticket,
                arrived,
                request,
            } => self.handle_request(now, (ticket, arrived), *request, effects),
            Event::Disk(completion) => self.handle_disk_completion(now, completion, effects),
            Event::WakeUp => {
                self.drive_raft(now, Input::WakeUp, effects);
                if self.is_replay_paused {
                    self.continue_replay(now, effects);
                }
                self.continue_epoch_bump(now, effects);
                self.run_periodic_task(now, effects);
                self.check_retention(now, effects);
                self.register_self(now, effects);
            }
            Event::Answered { call, outcome } => {
                self.handle_peer_response(now, call, outcome, effects);
            }
            Event::PeerFound { peer, pre_vote } => {
                self.drive_raft(now, Input::PeerFound { peer, pre_vote }, effects);
            }
            Event::Connecting(call) => self.drive_raft(now, Input::Connecting(call), effects),
            Event::Receiving(call) => self.drive_raft(now, Input::Receiving(call), effects),
            Event::PeerLost { peer } => self.drive_raft(now, Input::PeerLost { peer }, effects),
            Event::PeerUnreachable { peer } => {
                self.drive_raft(now, Input::PeerUnreachable { peer }, effects);
            }
            Event::Registered(outcome) => {
                self.registrar.on_response(now, outcome);
                self.register_self(now, effects);
            }
            Event::SnapshotLoaded(loaded) => self.handle_loaded_snapshot(now, loaded, effects),
            Event::Broker(signal) => self.handle_crash_signal(now, *signal, effects),
            Event::BrokerAnswered(probe) => self.handle_broker_answer(now, &probe),
            Event::LogEnds(answer) => self.handle_log_ends(now, &answer),
            Event::BrokerCredentialsChanged => self.handle_new_broker_credentials(),
            Event::SnapshotRequested => self.handle_snapshot_request(now, effects),
            Event::Terminate if self.raft.is_voter() => {
                let image = &self.metadata.published().image;
                self.termination
                    .get_or_insert_with(|| Termination::new(image, now.instant));
            }
            Event::Terminate | Event::Shutdown => self.begin_shutdown(now, effects),
        }
    }

    /// Stops all work but the handover of the leadership.
    fn begin_shutdown(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if std::mem::replace(&mut self.is_stopping, true) {
            return;
        }

        let deadline = self.handover_deadline();
        self.drive_raft(now, Input::Shutdown { deadline }, effects);
    }

    /// When this node must have handed over all its work, after [`Event::Terminate`].
    pub fn handover_deadline(&self) -> Instant {
        let termination = self.termination.as_ref();
        termination.map_or(Instant::NEVER, Termination::handover_deadline)
    }

    /// Does the work that follows a group of events; call it after the last available event.
    ///
    /// It proposes the open batch of records to raft, but usually not while a disk write is in
    /// progress. The batch would have to wait for that write anyway, so it stays open and collects
    /// more records.
    pub fn finish_events(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.raft.is_leader() {
            self.vitals
                .record_leader_contact(&self.raft, &mut self.counters, now);
        }

        self.probe_as_standby(now, effects);
        if let LeaderStage::Active { soft, .. } = &mut self.leader_stage {
            let image = &self.metadata.published().image;
            self.raft
                .update_held_members(|id| image.broker(id).is_some(), now.instant);

            let queries = soft.protections.take_comparison_queries().into_iter();
            let queries = queries.chain(soft.protections.take_monitor_queries());
            effects.extend(queries.map(|query| Effect::Query(Box::new(query))));
            soft.protections
                .drain_comparison_counts_into(&mut self.counters.log_comparison_counts);
        }

        if !self.disk.is_writing() || self.raft.has_stream_of_writes(now.instant) {
            self.propose_after_linger(now, effects);
        }
        self.release_propagated_replies(now, effects);

        let image = &self.metadata.published().image;
        if let Some(termination) = &mut self.termination
            && !(self.is_stopping || self.is_halted)
            && termination.is_wait_over(image, &self.raft, now.instant)
        {
            self.begin_shutdown(now, effects);
        }
    }

    /// Passes a request to the controller or to raft.
    fn handle_request(
        &mut self,
        now: Now,
        (ticket, arrived): (Ticket, Instant),
        request: Request,
        effects: &mut Vec<Effect>,
    ) {
        let (listener, request) = match request {
            Request::Controller {
                version,
                context,
                request,
            } => {
                let meta = RequestMeta {
                    ticket,
                    arrived_at: arrived,
                    api_version: version,
                    context,
                };
                return self.handle_controller_request(now, meta, request, effects);
            }
            Request::Raft { listener, request } => (listener, request),
            Request::ObserverFetch { listener, request } => {
                self.observer_fetches.insert(ticket);
                (listener, request)
            }
            Request::VoterChange {
                listener,
                context,
                request,
            } => {
                if let Some(response) = self.reject_broker_as_voter(&request) {
                    let answer = Answer::Raft(response);
                    return effects.push(Effect::Reply { ticket, answer });
                }
                let origin = RequestOrigin::new(&context, context.api_name);
                self.audit.on_voter_request(ticket, origin, &request);
                (listener, request)
            }
        };

        self.leader_stage.note_fetch(&request, now);
        self.vitals.note_request(&request);
        let fetcher_id = match &request {
            raft::Request::Fetch(fetch) => Some(fetch.replica.id),
            _ => None,
        };

        let input = Input::Request {
            ticket,
            listener,
            request,
        };
        self.drive_raft(now, input, effects);
        if let Some(id) = fetcher_id {
            self.propagation.on_fetch(now.instant, id, &self.raft);
        }
    }

    /// Returns an error response if `request` is an AddRaftVoter for a node that is only a broker.
    /// Raft cannot detect this case: a broker fetches like a new voter, and the endpoint in the
    /// request may belong to any controller. Only the registrations in the image show that the node
    /// cannot vote.
    fn reject_broker_as_voter(&self, request: &raft::Request) -> Option<Response> {
        let raft::Request::AddVoter(add_request) = request else {
            return None;
        };

        let id = add_request.voter.id;
        let image = &self.metadata.published().image;
        let is_broker = image.broker(id).is_some() && !image.controllers().contains_key(&id);
        let can_add_voters = self.raft.is_leader() && self.raft.kraft_version() > 0;
        (is_broker && can_add_voters).then(|| {
            Response::AddVoter(raft::ChangeVoterResponse {
                error: ErrorCode::InvalidRequest,
                message: Some(format!(
                    "Node {id} is registered as a broker and not as a controller, so it cannot vote"
                )),
            })
        })
    }

    /// Validates the response of another controller, and passes it to raft.
    fn handle_peer_response(
        &mut self,
        now: Now,
        call: CallId,
        outcome: Result<PeerAnswer, CallFault>,
        effects: &mut Vec<Effect>,
    ) {
        let outcome = outcome.and_then(validate);
        let serving_leader_epoch = match &outcome {
            Ok(PeerResponse::Fetch { response, .. }) => {
                self.metadata
                    .note_reported_high_watermark(response, self.raft.epoch());
                (response.error == RaftError::None).then_some(response.hint.epoch)
            }
            Ok(PeerResponse::Response(Response::FetchSnapshot(response))) => {
                (response.error == RaftError::None).then_some(response.hint.epoch)
            }
            _ => None,
        };

        // The response can move raft to a newer epoch, so the epochs are compared afterwards.
        self.drive_raft(now, Input::Answered { call, outcome }, effects);
        if serving_leader_epoch == Some(self.raft.epoch()) {
            self.vitals
                .record_leader_contact(&self.raft, &mut self.counters, now);
        }

        // Even a response without records can show that the image has caught up with the leader's
        // high watermark. No commit follows in that case, so publish the new state here.
        if self.metadata.has_become_current(&self.raft) {
            self.publish_again(effects);
        }
    }

    /// When to call `step` with [`Event::WakeUp`] at the latest.
    pub fn next_wakeup(&self) -> Instant {
        if self.start_check.is_running() {
            return Instant::NEVER;
        }
        if self.is_stopping {
            return self.raft.next_wakeup();
        }

        // `Instant(0)` requests a wake-up at once.
        let work_due_at = match &self.leader_stage {
            _ if self.is_replay_paused => Instant(0),
            LeaderStage::Active { soft, .. } if self.can_run_periodic() => {
                self.periodic_due_at(soft)
            }
            LeaderStage::Activating { .. } if self.can_run_periodic() => Instant(0),
            _ if self.is_caught_up_standby() => self.standby_prober.due(),
            _ => Instant::NEVER,
        };

        let writer = self.leader_stage.writer();
        let termination = self.termination.as_ref();
        self.raft
            .next_wakeup()
            .min(self.snapshots.next_retention_check_at())
            .min(self.registrar.next_attempt_at())
            .min(writer.map_or(Instant::NEVER, Writer::deadline))
            .min(self.propagation.deadline())
            .min(termination.map_or(Instant::NEVER, Termination::wait_deadline))
            .min(work_due_at)
    }

    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The state that was published last. Readers outside of the core get their initial state here,
    /// before the first [`Effect::Publish`].
    pub const fn published(&self) -> &PublishedState {
        self.metadata.published()
    }

    /// Builds the status of this node, except for its connections and the start time of the
    /// process, which the runtime adds. The cost grows with the number of nodes, not with the size
    /// of the metadata.
    pub fn status(&mut self, now: Now) -> Status {
        self.counters.advance(now.instant);
        let raft = &self.raft;
        let metadata = &self.metadata;
        let mut status = Status {
            is_observer: self.is_observer(),
            is_stopping: self.is_stopping || self.termination.is_some(),
            heartbeat_ages_ms: self
                .leader_stage
                .heartbeat_ages(metadata.working().image(), now),
            broker_notes: self.broker_notes(now),
            conflict_topic_count: self.conflict_topic_count(),
            counters: self.counters.clone(),
            ..Status::of_quorum(raft, &self.settings, now)
        };

        metadata.fill_status(&mut status);
        self.snapshots.fill_status(now, &mut status);
        status.keeps_unknown_fields = self.keeps_unknown_fields();
        self.vitals
            .update_and_fill_status(raft, metadata, &self.snapshots, now, &mut status);
        status
    }

    /// The leader, if it is this node or has recently responded to this node.
    pub fn responding_leader(&self, now: Now) -> Option<NodeId> {
        self.vitals
            .responding_leader(&self.raft, &self.snapshots, now)
    }

    /// Adds the duration of one call of [`Self::step`], as the runtime measured it, to the metrics.
    pub fn add_busy_time(&mut self, microseconds: u64) {
        self.counters.busy_us.add(microseconds);
    }

    /// Gives an input to raft and executes its outputs.
    pub(super) fn drive_raft(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        // Propose the open batch first, because its records were decided before this input. It may
        // keep waiting for more records only if the input can neither append a control record at
        // the batch's offsets nor make raft drop the batch.
        if self.raft.must_follow_proposals(&input) {
            self.propose(now, effects);
        } else {
            self.propose_after_linger(now, effects);
        }

        // Raft cannot read the metadata image. So first tell raft of a changed `kraftd.leadership`,
        // and of any facts about brokers and topics that it is waiting for.
        let mut outputs = Vec::new();
        let is_active = self.leader_stage.is_active();
        for leadership_input in
            leadership_inputs(&self.raft, self.published(), &self.settings, is_active)
        {
            self.raft.handle(now, leadership_input, &mut outputs);
        }
        if let Some(metadata_input) =
            histories::awaited_metadata_input(&self.raft, self.newest_image())
        {
            self.raft.handle(now, metadata_input, &mut outputs);
        }

        self.raft.handle(now, input, &mut outputs);
        self.execute_raft_outputs(now, outputs, effects);
    }

    /// Executes raft's outputs in order. An output that halts the node discards the later ones.
    pub(super) fn execute_raft_outputs(
        &mut self,
        now: Now,
        outputs: Vec<Output>,
        effects: &mut Vec<Effect>,
    ) {
        for output in outputs {
            match output {
                Output::Write { token, write, then } => {
                    self.submit_write(token, write, then, effects)
                }

                Output::Reply { ticket, response } => {
                    self.send_raft_response(now, ticket, response, effects)
                }
                Output::ServeFetch {
                    ticket,
                    response,
                    from,
                    until,
                    max_bytes,
                } => {
                    let range = ReadRange {
                        from,
                        until,
                        max_bytes,
                    };
                    effects.push(self.serve_fetch(ticket, response, range));
                }
                Output::ServeSnapshot {
                    ticket,
                    response,
                    position,
                    max_bytes,
                } => {
                    self.snapshots.note_fetch(now.instant);
                    effects.push(self.serve_snapshot(ticket, response, position, max_bytes));
                }

                Output::Send { call, to, request } => {
                    effects.push(Effect::Send { call, to, request })
                }
                Output::Hangup(peer) => effects.push(Effect::Hangup(peer)),
                Output::KeepOpen(peers) => effects.push(Effect::KeepOpen(peers)),

                Output::WriteSnapshotPart {
                    id,
                    position,
                    bytes,
                    size,
                } => effects.push(Effect::Disk(Command::ReceiveSnapshot(SnapshotPart {
                    id,
                    position,
                    bytes,
                    size,
                }))),

                Output::QuorumChanged => self.handle_quorum_change(now, effects),
                Output::Committed(end) => self.handle_commit(now, end, effects),
                Output::BecameLeader { epoch } => {
                    self.leader_stage = LeaderStage::Elected(epoch);
                    self.continue_replay(now, effects);
                }
                Output::LostLeadership { .. } => self.lose_leadership(effects),

                Output::TwoLeaders { epoch, leaders } => {
                    return self.halt(two_leaders_message(epoch, leaders), None, effects);
                }
                Output::OtherQuorum { member } => {
                    return self.halt(other_quorum_message(member), None, effects);
                }
                Output::OtherRestore { voters } => {
                    return self.halt(other_restore_message(&voters), None, effects);
                }
                Output::MayStop => {
                    effects.push(Effect::Disk(Command::Close));
                    effects.push(Effect::Stopped);
                }
            }
        }
    }

    /// Sends a response that raft has built. If the response carries kraftd's status of this node,
    /// first adds the facts about brokers and topics, which raft does not know.
    fn send_raft_response(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut response: Response,
        effects: &mut Vec<Effect>,
    ) {
        if let Response::DescribeQuorum(description) = &mut response
            && let Some(local_status) = &mut description.local_status
        {
            local_status.notes = self.broker_notes(now);
            local_status.topics = self.conflict_topic_count();
        }
        if let Response::Vote(vote) = &mut response
            && let Some(local_status) = &mut vote.local_status
        {
            local_status.members = histories::registered_brokers(
                &self.leader_stage,
                self.metadata.committed().image(),
            );
        }

        self.audit.on_raft_response(ticket);
        self.observer_fetches.remove(&ticket);
        let answer = Answer::Raft(response);
        effects.push(Effect::Reply { ticket, answer });
    }

    /// Handles a change of the role, leader or epoch: publishes the new state, and registers this
    /// controller with a new leader if necessary.
    fn handle_quorum_change(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.raft.is_leader() {
            self.disk.cancel_fetches(effects);
        }
        self.publish_again(effects);
        self.register_self(now, effects);
    }

    /// Submits a write that raft has requested to the disk. `waiting_outputs` are executed once the
    /// write is durable.
    fn submit_write(
        &mut self,
        token: Token,
        write: Write,
        waiting_outputs: Vec<Output>,
        effects: &mut Vec<Effect>,
    ) {
        self.start_check.note_write(&write);
        if let Write::AppendControl { first, records, .. } = &write {
            let voters = self.raft.voters_at(*first);
            self.audit.on_control_records(*first, voters, records);
        }

        let command = self.disk.begin_write(token, write, waiting_outputs);
        if let Command::Append {
            first,
            end,
            batches,
            ..
        } = &command
        {
            let record_counter = if self.raft.is_leader() {
                &mut self.counters.appended_records
            } else {
                &mut self.counters.fetched_records
            };
            record_counter.add(end.0.abs_diff(first.0));
            self.snapshots.on_log_append(batches.len());
        }
        effects.push(Effect::Disk(command));
    }

    /// Stops the process after a fatal error. `record` is the offset of the record that has caused
    /// the error, if any.
    pub(super) fn halt(
        &mut self,
        reason: String,
        record: Option<Offset>,
        effects: &mut Vec<Effect>,
    ) {
        tracing::error!("{reason}");
        self.is_halted = true;
        effects.push(Effect::Halt { reason, record });
    }
}

fn two_leaders_message(epoch: Epoch, [first, second]: [NodeId; 2]) -> String {
    format!(
        "Epoch {epoch} has two leaders, node {first} and node {second}, so their logs can diverge \
         unnoticed. One of the two nodes has lost its data, or leads another quorum with the same \
         cluster id; `kraftd quorum` shows the voters of the nodes that are still running"
    )
}
