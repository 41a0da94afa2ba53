//! The node: its state, its entry points, and the execution of raft's outputs.

use std::collections::{BTreeMap, VecDeque};

use super::interface::{Answer, Effect, Event, Parts, PeerAnswer, Published, Request};
use super::leader::audit::AuditLog;
use super::leader::batching::OpenBatch;
use super::leader::deferred::Deferred;
use super::leader::forks::Forks;
use super::load::incomplete::log_skipped;
use super::load::replayer::{Elected, NodeImage, Policy};
use super::responses::validate;
use super::snapshots::snapshot_state::Snapshots;
use super::state::{
    Checked, Freshness, LeaderContact, Leading, Progress, ReadRange, Reading, RegistrationState,
    RequestMeta, StartCheck,
};
use super::status::Election;
use super::status::counters::Counters;
use super::tail::Tail;
use crate::controller::audit::Origin;
use crate::controller::brokers::ports::Ports;
use crate::controller::brokers::register_controller::Registration;
use crate::controller::{self, Settings};
use crate::disk::{Command, SnapshotPart};
use crate::image::Image;
use crate::image::replayer::Incomplete;
use crate::raft::{self, CallFault, Input, Output, PeerResponse, Raft, RaftError, Response};
use crate::records::VersionedRecord;
use crate::types::features::METADATA_VERSION;
use crate::types::{
    ApiError, CallId, Epoch, ErrorCode, Instant, NodeId, Now, Offset, Ticket, Timestamp, Token,
};

/// Limit of the durable batches in memory.
const TAIL_BYTES_MAX: usize = 4 << 20;

/// See [the module's documentation](super).
pub struct Node {
    pub(super) raft: Raft,
    pub(super) settings: Settings,
    pub(super) bootstrap: Vec<VersionedRecord>,
    pub(super) registration: Registration,
    pub(super) registration_state: RegistrationState,
    pub(super) seed: u64,
    /// On the leader the image with uncommitted records, else like `committed`.
    pub(super) working: NodeImage,
    pub(super) committed: NodeImage,
    pub(super) published: Published,
    /// The high watermark that the leader reported last.
    pub(super) reported: Option<Offset>,
    /// All records below it are committed.
    pub(super) high_watermark: Offset,
    pub(super) leading: Leading,
    /// The soft state has them while this node is the active controller.
    pub(super) ports: Ports,
    pub(super) snapshots: Snapshots,
    /// Decided and replayed records that raft does not have yet.
    pub(super) open_batch: Option<OpenBatch>,
    pub(super) forks: Forks,
    pub(super) deferred: Deferred<Result<controller::Reply, ApiError>>,
    pub(super) audit: AuditLog,
    pub(super) tail: Tail,
    last_token: u64,
    pub(super) writes: BTreeMap<Token, OpenWrite>,
    pub(super) readings: BTreeMap<Token, Reading>,
    /// Set if periodic work failed and ended the last leadership of this node: how often it was
    /// skipped since.
    pub(super) skipped_work: Option<u64>,
    /// `None` once the log is checked.
    pub(super) start_check: Option<StartCheck>,
    /// The result of the check, until it is used. `None` if the log was truncated or replaced.
    pub(super) checked: Option<Checked>,
    pub(super) counters: Counters,
    pub(super) elected: VecDeque<Elected>,
    pub(super) leader_contact: Option<LeaderContact>,
    pub(super) last_election: Option<Election>,
    pub(super) progress: Option<Progress>,
    pub(super) freshness: Freshness,
    /// See [`super::Status::was_called`].
    pub(super) was_called: bool,
    pub(super) stopping: bool,
    pub(super) halted: bool,
}

/// A write that is not durable yet.
pub(super) struct OpenWrite {
    /// Log end after an append.
    pub(super) end: Option<Offset>,
    pub(super) raft_token: Token,
    pub(super) then: Vec<Output>,
}

impl Node {
    /// The first event must be [`Event::WakeUp`].
    pub fn new(parts: Parts) -> Self {
        let supported = parts.settings.supported_features.get(METADATA_VERSION);
        let metadata_version_max = supported.map_or(i16::MAX, |(_, max)| *max);
        Self::with(
            parts,
            Policy::Strict {
                metadata_version_max,
            },
            None,
        )
    }

    /// A node that is not a controller: it never registers, and skips records that it cannot apply.
    /// `incomplete` has those of the first image.
    pub fn observer(parts: Parts, incomplete: Option<Incomplete>) -> Self {
        log_skipped(incomplete.as_ref(), None);
        Self::with(parts, Policy::Skip, incomplete)
    }

    pub fn only_observes(&self) -> bool {
        self.working.policy() == Policy::Skip
    }

    fn with(parts: Parts, policy: Policy, incomplete: Option<Incomplete>) -> Self {
        let newest = parts
            .stored
            .snapshots
            .last()
            .filter(|it| it.id.offset > Offset::ZERO);
        let timestamp = newest
            .and_then(|it| it.last_timestamp)
            .unwrap_or(Timestamp(0));
        let mut published = Published::nothing();
        published.image = parts.image.settled().clone();
        published.end = parts.image_end;
        published.features_end = parts.image_end;
        published.own_log = parts.own_log;
        published.last_epoch = parts.raft.epoch_of(parts.image_end.prev());
        published.last_timestamp = timestamp;
        published.log_start = parts.raft.log_start();
        let working = NodeImage::new(parts.image, parts.image_end, timestamp, incomplete, policy);
        Self {
            start_check: StartCheck::new(&working, parts.raft.log_end()),
            checked: None,
            raft: parts.raft,
            settings: parts.settings,
            bootstrap: parts.bootstrap,
            registration: parts.registration,
            registration_state: RegistrationState::default(),
            seed: parts.seed,
            committed: working.clone(),
            working,
            published,
            reported: None,
            high_watermark: parts.image_end,
            leading: Leading::No,
            ports: Ports::default(),
            snapshots: Snapshots::new(parts.snapshots, parts.image_end, parts.stored),
            open_batch: None,
            forks: Forks::default(),
            deferred: Deferred::default(),
            audit: AuditLog::default(),
            tail: Tail::new(TAIL_BYTES_MAX),
            last_token: 0,
            writes: BTreeMap::new(),
            readings: BTreeMap::new(),
            skipped_work: None,
            counters: Counters::default(),
            elected: VecDeque::new(),
            leader_contact: None,
            last_election: None,
            progress: None,
            freshness: Freshness::default(),
            was_called: false,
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
        let Some(event) = self.defer_until_checked(event, effects) else {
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
            Event::Registered(outcome) => self.registered(now, outcome, effects),
            Event::SnapshotLoaded(loaded) => self.snapshot_loaded(now, loaded, effects),
            Event::Broker(sign) => self.observe_broker(now, *sign, effects),
            Event::SnapshotRequested => self.snapshot_requested(now, effects),
            Event::Shutdown => {
                self.stopping = true;
                self.drive(now, Input::Shutdown, effects);
            }
        }
    }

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
        self.note_fetch(&request);
        self.was_called |= matches!(
            request,
            raft::Request::Vote(_) | raft::Request::BeginQuorumEpoch(_)
        );
        let input = Input::Request {
            ticket,
            listener,
            request,
        };
        self.drive(now, input, effects);
    }

    /// A broker fetches like a new voter, and the endpoint in the request may be that of any
    /// controller. Only the registrations show then that the node cannot vote.
    fn reject_broker_as_voter(&self, request: &raft::Request) -> Option<Response> {
        let raft::Request::AddVoter(add) = request else {
            return None;
        };
        let (id, image) = (add.voter.id, &self.published.image);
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

    fn peer_responded(
        &mut self,
        now: Now,
        call: CallId,
        outcome: Result<PeerAnswer, CallFault>,
        effects: &mut Vec<Effect>,
    ) {
        let outcome = outcome.and_then(validate);
        if let Ok(PeerResponse::Fetch { response, .. }) = &outcome
            && response.error == RaftError::None
            && response.hint.epoch >= self.raft.epoch()
            && response.high_watermark >= 0
        {
            self.reported = Some(Offset(response.high_watermark));
        }
        let valid_in = match &outcome {
            Ok(PeerResponse::Fetch { response, .. }) => {
                (response.error == RaftError::None).then_some(response.hint.epoch)
            }
            Ok(PeerResponse::Response(Response::FetchSnapshot(response))) => {
                (response.error == RaftError::None).then_some(response.hint.epoch)
            }
            _ => None,
        };
        self.drive(now, Input::Answered { call, outcome }, effects);
        if valid_in == Some(self.raft.epoch()) {
            self.leader_seen(now);
        }
        // Without new records nothing else publishes the state.
        let published = &self.published;
        if !published.is_current && self.reaches_quorum(&published.image, published.end) {
            self.publish_again(effects);
        }
    }

    /// When to call `step` with [`Event::WakeUp`] at the latest.
    pub fn next_wakeup(&self) -> Instant {
        if self.start_check.is_some() {
            return Instant::NEVER;
        }
        if self.stopping {
            return self.raft.next_wakeup();
        }
        let periodic = match &self.leading {
            Leading::Active { soft, .. } if self.can_run_periodic() => {
                controller::periodic::next_due(soft)
            }
            Leading::Activating { .. } if self.can_run_periodic() => Instant(0),
            _ if self.stands_by() => self.ports.due(),
            _ => Instant::NEVER,
        };
        self.raft
            .next_wakeup()
            .min(self.snapshots.next_check())
            .min(self.registration_state.deadline())
            .min(self.batch_deadline())
            .min(periodic)
    }

    /// Periodic work waits while too many records are uncommitted, until its next completion.
    pub(super) fn can_run_periodic(&self) -> bool {
        !self.stopping && !self.halted && !self.forks.is_busy()
    }

    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The state for readers before the first [`Effect::Publish`].
    pub const fn published(&self) -> &Published {
        &self.published
    }

    /// Gives an input to raft, after the records that were decided before.
    pub(super) fn drive(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        self.propose(now, effects);
        let mut outputs = Vec::new();
        self.apply_leadership(now, &mut outputs);
        self.raft.handle(now, input, &mut outputs);
        self.execute(now, outputs, effects);
    }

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
                    self.serve_fetch(ticket, response, range, effects);
                }
                Output::ServeSnapshot {
                    ticket,
                    response,
                    position,
                    max_bytes,
                } => {
                    self.snapshots.fetched_at = Some(now.instant);
                    self.serve_snapshot(ticket, response, position, max_bytes, effects);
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
                    return self.halt(two_leaders(epoch, leaders), None, effects);
                }
                Output::MayStop => {
                    effects.push(Effect::Disk(Command::Close));
                    effects.push(Effect::Stopped);
                }
            }
        }
    }

    fn raft_replied(
        &mut self,
        now: Now,
        ticket: Ticket,
        mut response: Response,
        effects: &mut Vec<Effect>,
    ) {
        if let Response::DescribeQuorum(described) = &mut response
            && let Some(own) = &mut described.own
        {
            own.notes = self.notes(now);
            own.topics = self.topics_of_split();
        }
        self.audit.raft_responded(ticket);
        let answer = Answer::Raft(response);
        effects.push(Effect::Reply { ticket, answer });
    }

    /// Publishes a committed image, without the changes of an open metadata transaction.
    pub(super) fn publish(&mut self, committed: NodeImage, effects: &mut Vec<Effect>) {
        let end = committed.end();
        tracing::debug!(target: super::LOAD, end = end.0, "Publishing the committed metadata");
        self.report_elections(end);
        let image = committed.image().settled().clone();
        let is_current = self.published.is_current || self.reaches_quorum(&image, end);
        self.published = Published {
            features_end: committed.features_end(),
            last_epoch: self.epoch_below(end),
            last_timestamp: committed.timestamp(),
            has_open_transaction: committed.image().open_transaction().is_some(),
            replaced_end: self.published.replaced_end,
            log_start: self.published.replaced_end.max(self.raft.log_start()),
            image,
            end,
            role: self.raft.role_name(),
            leader: self.raft.leader(),
            leader_endpoint: self.raft.leader_peer().map(|peer| (peer.host, peer.port)),
            epoch: self.raft.epoch(),
            kraft_version: self.raft.kraft_version().cast_signed(),
            active: matches!(self.leading, Leading::Active { .. }),
            is_current,
            is_provisional: false,
            own_log: self.published.own_log.take().filter(|_| !is_current),
        };
        log_skipped(committed.incomplete(), self.committed.incomplete());
        self.committed = committed;
        effects.push(Effect::Publish(Box::new(self.published.clone())));
    }

    /// The image of a leader's snapshot is published before raft learns of the snapshot.
    fn epoch_below(&self, end: Offset) -> Epoch {
        match self.snapshots.stored.snapshots.last() {
            Some(newest) if newest.id.offset == end => newest.id.epoch,
            _ => self.raft.epoch_of(end.prev()),
        }
    }

    /// Whether an image that ends at `end` has all records that are known to be committed. An image
    /// without a metadata.version does not: the first leader writes the bootstrap records.
    pub(super) fn reaches_quorum(&self, image: &Image, end: Offset) -> bool {
        let committed = match self.raft.is_leader() {
            true => self
                .raft
                .active_epoch()
                .and_then(|_| self.raft.high_watermark()),
            false => self.reported,
        };
        let has_records =
            image.features().metadata_version().is_some() || self.working.incomplete().is_some();
        has_records && committed.is_some_and(|committed| committed <= end)
    }

    fn quorum_changed(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if !self.raft.is_leader() {
            self.cancel_fetches(effects);
        }
        self.publish_again(effects);
        self.register_self(now, effects);
    }

    /// Publishes the same image with the current state of the quorum.
    pub(super) fn publish_again(&mut self, effects: &mut Vec<Effect>) {
        self.publish(self.committed.clone(), effects);
    }

    pub(super) fn token(&mut self) -> Token {
        self.last_token += 1;
        Token(self.last_token)
    }

    /// Stops the process. `record`: the committed record that caused it.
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

    /// The error for requests to a node that is not the active controller. The messages are those
    /// of Kafka.
    pub(super) fn not_controller(&self) -> ApiError {
        let leader = self.raft.leader().filter(|&id| id != self.settings.node_id);
        ApiError::new(
            ErrorCode::NotController,
            leader.map_or_else(
                || "No controller appears to be active.".to_owned(),
                |id| format!("The active controller appears to be node {id}."),
            ),
        )
    }
}

fn two_leaders(epoch: Epoch, [first, second]: [NodeId; 2]) -> String {
    format!(
        "Epoch {epoch} has two leaders, node {first} and node {second}, so their logs can differ \
         without a sign. One of them has lost its data, or leads another quorum with the same \
         cluster id; `kraftd quorum` shows the voters of the nodes that still run"
    )
}
