//! The node: its state, its entry points, and the execution of raft's outputs.

use bytes::Bytes;

use super::disk::{DiskQueue, ReadRange, Reading};
use super::histories::{self, other_quorum, other_run};
use super::interface::{Answer, Effect, Event, Parts, PeerAnswer, Published, Request, RequestMeta};
use super::leader::activation::Activation;
use super::leader::audit::AuditLog;
use super::leader::leading::Leading;
use super::leader::propagation::Propagation;
use super::leader::writer::Writer;
use super::leadership::leadership_inputs;
use super::load::incomplete::log_skipped;
use super::load::replayer::{NodeImage, Policy};
use super::load::start_check::StartCheck;
use super::metadata::Metadata;
use super::register::Registrar;
use super::responses::validate;
use super::snapshots::snapshot_state::Snapshots;
use super::status::Status;
use super::status::counters::Counters;
use super::status::vitals::Vitals;
use crate::controller::Settings;
use crate::controller::audit::Origin;
use crate::controller::safeguards::PortProber;
use crate::disk::{Command, Completion, SnapshotPart};
use crate::image::replayer::Incomplete;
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
    pub(super) snapshots: Snapshots,
    pub(super) start_check: StartCheck,
    pub(super) registrar: Registrar,
    pub(super) activation: Activation,
    pub(super) leading: Leading,
    /// The prober of broker listeners while this node is a standby. On the active controller, the
    /// soft state owns it.
    pub(super) ports: PortProber,
    pub(super) audit: AuditLog,
    pub(super) propagation: Propagation,
    /// How often this node has skipped periodic work with invalid records. `Some` only if such work
    /// has ended its last leadership.
    pub(super) skipped_work: Option<u64>,
    /// Whether the replay of committed batches from memory continues at the next [`Event::WakeUp`].
    pub(super) is_replay_paused: bool,
    pub(super) counters: Counters,
    vitals: Vitals,
    /// Whether a graceful shutdown has begun.
    pub(super) stopping: bool,
    /// Whether a fatal error has stopped this node, so that it ignores all events.
    pub(super) halted: bool,
}

impl Node {
    /// Creates a controller. Its first event must be [`Event::WakeUp`].
    pub fn new(parts: Parts) -> Self {
        let supported = parts.settings.supported_features.get(METADATA_VERSION);
        let metadata_version_max = supported.map_or(i16::MAX, |(_, max)| *max);
        Self::with_policy(
            parts,
            Policy::Strict {
                metadata_version_max,
            },
            None,
        )
    }

    /// Creates an observer, which never registers and skips records that it cannot apply.
    /// `incomplete` describes the records that the initial image already lacks.
    pub fn observer(parts: Parts, incomplete: Option<Incomplete>) -> Self {
        log_skipped(incomplete.as_ref(), None);
        Self::with_policy(parts, Policy::Skip, incomplete)
    }

    /// Whether this node was created with [`Self::observer`].
    pub fn only_observes(&self) -> bool {
        self.metadata.working().policy() == Policy::Skip
    }

    fn with_policy(parts: Parts, policy: Policy, incomplete: Option<Incomplete>) -> Self {
        // The snapshot at offset 0 is the bootstrap snapshot, which has no records of the log.
        let newest_snapshot = parts
            .stored
            .snapshots
            .last()
            .filter(|snapshot| snapshot.id.offset > Offset::ZERO);
        let timestamp = newest_snapshot
            .and_then(|snapshot| snapshot.last_timestamp)
            .unwrap_or(Timestamp(0));
        let first_image =
            NodeImage::new(parts.image, parts.image_end, timestamp, incomplete, policy);

        Self {
            start_check: StartCheck::new(&first_image, parts.raft.log_end()),
            metadata: Metadata::new(first_image, parts.own_log, &parts.raft),
            propagation: Propagation::new(parts.settings.propagation_wait_ms),
            raft: parts.raft,
            settings: parts.settings,
            disk: DiskQueue::new(),
            snapshots: Snapshots::new(parts.snapshots, parts.image_end, parts.stored),
            registrar: Registrar::new(parts.registration),
            activation: Activation::new(parts.bootstrap, parts.seed),
            leading: Leading::No,
            ports: PortProber::default(),
            audit: AuditLog::default(),
            skipped_work: None,
            is_replay_paused: false,
            counters: Counters::default(),
            vitals: Vitals::default(),
            stopping: false,
            halted: false,
        }
    }

    /// Handles a single event.
    pub fn step(&mut self, now: Now, event: Event, effects: &mut Vec<Effect>) {
        self.process_event(now, event, effects);
        self.settle(now, effects);
    }

    /// Handles one of several events that are available at once. Their records share a batch; call
    /// [`Self::settle`] after the last event.
    pub fn process_event(&mut self, now: Now, event: Event, effects: &mut Vec<Effect>) {
        if self.halted {
            return;
        }

        // While the log is checked at the start, only disk completions get through.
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
            } => self.request_received(now, (ticket, arrived), *request, effects),
            Event::Disk(completion) => self.disk_completed(now, completion, effects),
            Event::WakeUp => {
                self.drive(now, Input::WakeUp, effects);
                if self.is_replay_paused {
                    self.replay_more(now, effects);
                }
                self.continue_gap(now, effects);
                self.run_periodic(now, effects);
                self.check_retention(now, effects);
                self.register_self(now, effects);
            }
            Event::Answered { call, outcome } => {
                self.peer_responded(now, call, outcome, effects);
            }
            Event::PeerFound { peer, pre_vote } => {
                self.drive(now, Input::PeerFound { peer, pre_vote }, effects);
            }
            Event::Connecting(call) => self.drive(now, Input::Connecting(call), effects),
            Event::Receiving(call) => self.drive(now, Input::Receiving(call), effects),
            Event::PeerLost { peer } => self.drive(now, Input::PeerLost { peer }, effects),
            Event::PeerUnreachable { peer } => {
                self.drive(now, Input::PeerUnreachable { peer }, effects);
            }
            Event::Registered(outcome) => {
                self.registrar.registered(now, outcome);
                self.register_self(now, effects);
            }
            Event::SnapshotLoaded(loaded) => self.snapshot_loaded(now, loaded, effects),
            Event::Broker(signal) => self.observe_broker(now, *signal, effects),
            Event::LogEnds(answer) => self.log_ends_received(now, &answer),
            Event::SnapshotRequested => self.snapshot_requested(now, effects),
            Event::Shutdown => {
                self.stopping = true;
                self.drive(now, Input::Shutdown, effects);
            }
        }
    }

    /// Finishes a group of events; call it after the last available one. It proposes the open
    /// batch, unless the log is being written: the next write would wait for that write anyway, and
    /// further decisions can join the batch meanwhile.
    pub fn settle(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.raft.is_leader() {
            self.vitals.leader_seen(&self.raft, &mut self.counters, now);
        }

        self.watch_ports(now, effects);
        if let Leading::Active { soft, .. } = &mut self.leading {
            let queries = soft.safeguards.take_comparison_queries().into_iter();
            let queries = queries.chain(soft.safeguards.take_monitor_queries());
            effects.extend(queries.map(|query| Effect::Query(Box::new(query))));
            soft.safeguards
                .drain_comparison_counts_into(&mut self.counters.comparisons);
        }

        if !self.disk.is_writing() || self.raft.has_stream_of_writes(now.instant) {
            self.propose_after_linger(now, effects);
        }
        self.release_propagated_replies(now, effects);
    }

    /// Passes a request to the controller or to raft.
    fn request_received(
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
                    arrived,
                    version,
                    context,
                };
                return self.controller_request(now, meta, request, effects);
            }
            Request::Raft { listener, request } => (listener, request),
            Request::VoterChange {
                listener,
                context,
                request,
            } => {
                if let Some(response) = self.reject_broker_as_voter(&request) {
                    let answer = Answer::Raft(response);
                    return effects.push(Effect::Reply { ticket, answer });
                }
                let origin = Origin::new(&context, context.request);
                self.audit.voter_requested(ticket, origin, &request);
                (listener, request)
            }
        };

        self.leading.note_fetch(&request, now);
        self.vitals.note_request(&request);
        let fetcher = match &request {
            raft::Request::Fetch(fetch) => Some(fetch.replica.id),
            _ => None,
        };

        let input = Input::Request {
            ticket,
            listener,
            request,
        };
        self.drive(now, input, effects);
        if let Some(id) = fetcher {
            self.propagation.on_fetch(now.instant, id, &self.raft);
        }
    }

    /// Rejects an AddRaftVoter request for a broker. Raft cannot detect that: a broker fetches like
    /// a new voter, and the endpoint in the request may be that of any controller. Only the
    /// registrations show that the node cannot vote.
    fn reject_broker_as_voter(&self, request: &raft::Request) -> Option<Response> {
        let raft::Request::AddVoter(add) = request else {
            return None;
        };

        let id = add.voter.id;
        let image = &self.metadata.published().image;
        let is_broker = image.broker(id).is_some() && !image.controllers().contains_key(&id);
        let can_add = self.raft.is_leader() && self.raft.kraft_version() > 0;
        (is_broker && can_add).then(|| {
            Response::AddVoter(raft::ChangeVoterResponse {
                error: ErrorCode::InvalidRequest,
                message: Some(format!(
                    "Node {id} is registered as a broker and not as a controller, so it cannot vote"
                )),
            })
        })
    }

    /// Validates the response of another controller, and passes it to raft.
    fn peer_responded(
        &mut self,
        now: Now,
        call: CallId,
        outcome: Result<PeerAnswer, CallFault>,
        effects: &mut Vec<Effect>,
    ) {
        let outcome = outcome.and_then(validate);
        let served_in_epoch = match &outcome {
            Ok(PeerResponse::Fetch { response, .. }) => {
                self.metadata.note_response(response, self.raft.epoch());
                (response.error == RaftError::None).then_some(response.hint.epoch)
            }
            Ok(PeerResponse::Response(Response::FetchSnapshot(response))) => {
                (response.error == RaftError::None).then_some(response.hint.epoch)
            }
            _ => None,
        };

        // The response can move raft to a newer epoch, so the epochs are compared afterwards.
        self.drive(now, Input::Answered { call, outcome }, effects);
        if served_in_epoch == Some(self.raft.epoch()) {
            self.vitals.leader_seen(&self.raft, &mut self.counters, now);
        }

        // A response without new records can make the image current, and no commit publishes that.
        if self.metadata.has_become_current(&self.raft) {
            self.publish_again(effects);
        }
    }

    /// When to call `step` with [`Event::WakeUp`] at the latest.
    pub fn next_wakeup(&self) -> Instant {
        if self.start_check.is_running() {
            return Instant::NEVER;
        }
        if self.stopping {
            return self.raft.next_wakeup();
        }

        // `Instant(0)` requests a wake-up at once.
        let work_due = match &self.leading {
            _ if self.is_replay_paused => Instant(0),
            Leading::Active { soft, .. } if self.can_run_periodic() => self.periodic_due(soft),
            Leading::Activating { .. } if self.can_run_periodic() => Instant(0),
            _ if self.stands_by() => self.ports.due(),
            _ => Instant::NEVER,
        };

        let writer = self.leading.writer();
        self.raft
            .next_wakeup()
            .min(self.snapshots.next_check())
            .min(self.registrar.deadline())
            .min(writer.map_or(Instant::NEVER, Writer::deadline))
            .min(self.propagation.deadline())
            .min(work_due)
    }

    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The state for readers, which they need before the first [`Effect::Publish`].
    pub const fn published(&self) -> &Published {
        self.metadata.published()
    }

    /// The status of this node, without its connections and the start time of the process, which
    /// the shell adds. The cost depends only on the number of nodes.
    pub fn status(&mut self, now: Now) -> Status {
        self.counters.advance(now.instant);
        let raft = &self.raft;
        let metadata = &self.metadata;
        let mut status = Status {
            only_observes: self.only_observes(),
            is_stopping: self.stopping,
            heartbeat_ages_ms: self.leading.heartbeat_ages(metadata.working().image(), now),
            notes: self.notes(now),
            topics: self.topics_of_split(),
            counters: self.counters.clone(),
            ..Status::of_quorum(raft, &self.settings, now)
        };

        metadata.describe(&mut status);
        self.snapshots.describe(now, &mut status);
        self.vitals
            .sample(raft, metadata, &self.snapshots, now, &mut status);
        status
    }

    /// The leader, if it is this node or has recently responded to this node.
    pub fn responding_leader(&self, now: Now) -> Option<NodeId> {
        self.vitals
            .responding_leader(&self.raft, &self.snapshots, now)
    }

    /// Counts the time that the shell measured for a step.
    pub fn add_busy_time(&mut self, microseconds: u64) {
        self.counters.busy_us.add(microseconds);
    }

    /// Gives an input to raft and executes its outputs.
    pub(super) fn drive(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        // Earlier decisions go first. A lingering batch stays open only if the input cannot take
        // its offsets or drop it.
        if self.raft.must_follow_proposals(&input) {
            self.propose(now, effects);
        } else {
            self.propose_after_linger(now, effects);
        }

        // Raft cannot read the image, so it first gets the config and the facts that it needs from
        // it.
        let mut outputs = Vec::new();
        let is_active = self.leading.is_active();
        for setting in leadership_inputs(&self.raft, self.published(), &self.settings, is_active) {
            self.raft.handle(now, setting, &mut outputs);
        }
        if let Some(facts) = histories::input(&self.raft, self.newest_image()) {
            self.raft.handle(now, facts, &mut outputs);
        }

        self.raft.handle(now, input, &mut outputs);
        self.execute(now, outputs, effects);
    }

    /// Executes raft's outputs in order. An output that halts the node discards the later ones.
    pub(super) fn execute(&mut self, now: Now, outputs: Vec<Output>, effects: &mut Vec<Effect>) {
        for output in outputs {
            match output {
                Output::Write { token, write, then } => self.write(token, write, then, effects),
                Output::Reply { ticket, response } => {
                    self.raft_replied(now, ticket, response, effects)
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
                    self.disk
                        .serve_fetch(ticket, response, range, &self.raft, effects);
                }
                Output::ServeSnapshot {
                    ticket,
                    response,
                    position,
                    max_bytes,
                } => {
                    self.snapshots.note_fetch(now.instant);
                    self.disk
                        .serve_snapshot(ticket, response, position, max_bytes, effects);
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
                Output::QuorumChanged => self.quorum_changed(now, effects),
                Output::Committed(end) => self.records_committed(now, end, effects),
                Output::BecameLeader { epoch } => {
                    self.leading = Leading::Elected(epoch);
                    self.replay_more(now, effects);
                }
                Output::LostLeadership { .. } => self.lose_leadership(effects),
                Output::TwoLeaders { epoch, leaders } => {
                    return self.halt(two_leaders_message(epoch, leaders), None, effects);
                }
                Output::OtherQuorum { member } => {
                    return self.halt(other_quorum(member), None, effects);
                }
                Output::OtherRestore { voters } => {
                    return self.halt(other_run(&voters), None, effects);
                }
                Output::MayStop => {
                    effects.push(Effect::Disk(Command::Close));
                    effects.push(Effect::Stopped);
                }
            }
        }
    }

    /// Sends a response of raft, after adding the parts of the local status that raft does not
    /// know.
    fn raft_replied(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut response: Response,
        effects: &mut Vec<Effect>,
    ) {
        if let Response::DescribeQuorum(described) = &mut response
            && let Some(local_status) = &mut described.local_status
        {
            local_status.notes = self.notes(now);
            local_status.topics = self.topics_of_split();
        }
        if let Response::Vote(vote) = &mut response
            && let Some(local_status) = &mut vote.local_status
        {
            local_status.members =
                histories::members(&self.leading, self.metadata.committed().image());
        }

        self.audit.raft_responded(ticket);
        let answer = Answer::Raft(response);
        effects.push(Effect::Reply { ticket, answer });
    }

    /// Publishes the new state of the quorum, and registers with a new leader if necessary.
    fn quorum_changed(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.raft.is_leader() {
            self.disk.cancel_fetches(effects);
        }
        self.publish_again(effects);
        self.register_self(now, effects);
    }

    /// Submits a write of raft to the disk. The outputs in `then` wait until it is durable.
    fn write(&mut self, token: Token, write: Write, then: Vec<Output>, effects: &mut Vec<Effect>) {
        self.start_check.note_write(&write);
        if let Write::AppendControl { first, records, .. } = &write {
            let voters = self.raft.voters_at(*first);
            self.audit.control_appended(*first, voters, records);
        }

        let command = self.disk.write(token, write, then);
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
            self.snapshots.log_appended(batches.len());
        }
        effects.push(Effect::Disk(command));
    }

    fn disk_completed(&mut self, now: Now, completion: Completion, effects: &mut Vec<Effect>) {
        match completion {
            Completion::Appended(token)
            | Completion::QuorumStateSaved(token)
            | Completion::LogRestarted { token } => self.written(now, token, effects),
            Completion::Truncated {
                token,
                removed_bytes,
            } => {
                self.snapshots.log_truncated(removed_bytes);
                self.written(now, token, effects);
            }
            Completion::LogStartMoved {
                token,
                removed_bytes,
            } => {
                self.written(now, token, effects);
                self.log_start_moved(now, removed_bytes, effects);
            }
            Completion::SnapshotPartWritten { id, end } => {
                self.drive(now, Input::SnapshotPartWritten { id, end }, effects);
            }
            Completion::SnapshotReceived { id, outcome } => {
                self.snapshot_received(now, id, outcome, effects);
            }
            Completion::Read { token, batches } => self.read(now, token, batches, effects),
            Completion::SnapshotRead { token, chunk } => {
                match self.disk.snapshot_read(token, chunk) {
                    Some(reply) => effects.push(reply),
                    None => self.halt_for_completion(token, effects),
                }
            }
            Completion::SnapshotWritten { stored, free_bytes } => {
                self.snapshots.stored.free_bytes = free_bytes;
                self.snapshot_written(now, stored, effects);
            }
            Completion::SnapshotNotWritten { id, reason } => {
                self.snapshots.not_written(now.instant, id, &reason);
            }
            Completion::Closed => {}
            Completion::Failed(reason) => self.halt(reason, None, effects),
        }
    }

    /// Tells raft that a write is durable, and executes the outputs that waited for it.
    fn written(&mut self, now: Now, token: Token, effects: &mut Vec<Effect>) {
        let Some((raft_token, waiting_outputs)) = self.disk.written(token) else {
            return self.halt_for_completion(token, effects);
        };
        self.drive(now, Input::Written(raft_token), effects);
        self.execute(now, waiting_outputs, effects);
    }

    /// Halts because the disk has completed a command that this node is not waiting for.
    fn halt_for_completion(&mut self, token: Token, effects: &mut Vec<Effect>) {
        let reason = format!("The disk reported an unexpected completion (bug): {token:?}");
        self.halt(reason, None, effects);
    }

    /// Passes the batches that the disk has read to the fetch, replay or check that asked for them.
    fn read(&mut self, now: Now, token: Token, batches: Bytes, effects: &mut Vec<Effect>) {
        match self.disk.end_read(token) {
            Some(Reading::Fetch {
                ticket,
                response,
                from,
            }) => {
                let answer = Answer::Raft(self.raft.fetch_with(response, from, batches));
                effects.push(Effect::Reply { ticket, answer });
            }
            Some(Reading::Replay { from }) => self.replay_read(now, from, batches, effects),
            Some(Reading::StartCheck) => self.check_batches(now, batches, effects),
            Some(Reading::Cancelled) => {}
            Some(Reading::Snapshot { .. }) | None => self.halt_for_completion(token, effects),
        }
    }

    /// Stops the process. `record` is the offset of the record that has caused this, if any.
    pub(super) fn halt(
        &mut self,
        reason: String,
        record: Option<Offset>,
        effects: &mut Vec<Effect>,
    ) {
        tracing::error!("{reason}");
        self.halted = true;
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
