//! A node with a disk that the test controls: from the request to the committed reply.

mod audit;
mod batching;
mod current;
mod elections;
mod epoch_bump;
mod following;
mod interruptions;
mod invalid_records;
mod leading;
mod limits;
mod linger;
mod loading;
mod observers;
mod propagation;
mod replies;
mod routine;
mod snapshots;
mod start_check;
mod status;
mod two_voters;
mod upgrading;

use std::collections::BTreeMap;
use std::io::{Read as _, Seek as _};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest, ControllerRegistrationRequest,
    broker_registration_request,
};
use kafka_protocol::protocol::StrBytes;

use super::disk::ReadPurpose;
use super::leader::leading::LeaderStage;
use super::*;
use crate::controller::{self, Reply, Request as ControllerRequest, Settings};
use crate::disk::{Command, Completion, SnapshotOrder, StoredSnapshot};
use crate::image::Image;
use crate::raft::{
    self, Boot, FetchRequest, FetchResponse, FetchSnapshotResponse, Input, Output, Peer,
    PeerRequest, QuorumState, Raft, RaftConfig, Request as RaftRequest, RoleName, VoterNode,
};
use crate::records::{FeatureLevelRecord, Record, VersionedRecord};
use crate::types::{
    ApiError, CallId, Epoch, ErrorCode, Instant, NodeId, Now, Offset, OffsetAndEpoch, ReplicaKey,
    Ticket, Timestamp, Token, Uuid,
};

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const INCARNATION: Uuid = Uuid::from_u128(0x1111);

/// A node with its open disk commands and its effects.
struct Bench {
    node: Node,
    ms: u64,
    pending: Vec<Command>,
    log: Vec<(Offset, Offset, Bytes)>,
    replies: BTreeMap<Ticket, Answer>,
    published: PublishedState,
    halted: Option<String>,
    /// Snapshots cannot be written.
    is_full: bool,
    snapshots: Vec<SnapshotOrder>,
    /// The new starts of the log.
    starts: Vec<OffsetAndEpoch>,
    loads: Vec<OffsetAndEpoch>,
    /// The receivers of registrations.
    registrations: Vec<Peer>,
    /// Requests to other nodes.
    sends: Vec<(CallId, PeerRequest)>,
    tickets: u64,
}

fn feature(name: &str, level: i16) -> VersionedRecord {
    let record = FeatureLevelRecord {
        name: name.to_owned(),
        feature_level: level,
        ..FeatureLevelRecord::default()
    };
    VersionedRecord {
        version: 0,
        record: Record::FeatureLevel(record),
    }
}

/// What `work` logs at this level or above.
fn logged(level: tracing::Level, work: impl FnOnce()) -> String {
    let (mut file, mut text) = (tempfile::tempfile().unwrap(), String::new());
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(level)
        .with_ansi(false)
        .with_writer(file.try_clone().unwrap());
    // With only one subscriber, the thread that first reaches a log statement decides for all
    // threads whether it is on.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    tracing::subscriber::with_default(subscriber.finish(), work);
    file.rewind().unwrap();
    file.read_to_string(&mut text).unwrap();
    text
}

fn settings() -> Settings {
    Settings {
        cluster_id: CLUSTER.to_owned(),
        ..Settings::default()
    }
}

/// Node 1 with these voters.
fn raft_config(voters: &[NodeId]) -> RaftConfig {
    let node = ReplicaKey {
        id: NodeId(1),
        directory: Uuid::from_u128(7),
    };
    let endpoints = vec![("CONTROLLER".to_owned(), "localhost".to_owned(), 9093)];
    let voter = |id: &NodeId| VoterNode {
        key: ReplicaKey {
            id: *id,
            directory: Uuid::nil(),
        },
        endpoints: endpoints.clone(),
        kraft_versions: (0, 0),
    };
    RaftConfig {
        node,
        cluster_id: CLUSTER.to_owned(),
        endpoints: endpoints.clone(),
        static_voters: voters.iter().map(voter).collect(),
        ..raft::tests::config(&[])
    }
}

/// Each epoch in the log with its first offset.
fn epochs_of(log: &[(Offset, Offset, Bytes)]) -> Vec<(Epoch, Offset)> {
    let mut epochs: Vec<(Epoch, Offset)> = Vec::new();
    for (first, _, batch) in log {
        let epoch = crate::records::batch::Batch::parse(batch.clone())
            .unwrap()
            .epoch();
        if epochs.last().is_none_or(|(last, _)| *last != epoch) {
            epochs.push((epoch, *first));
        }
    }
    epochs
}

fn heartbeat(id: i32, epoch: i64, offset: i64, fence: bool) -> ControllerRequest {
    ControllerRequest::BrokerHeartbeat(
        BrokerHeartbeatRequest::default()
            .with_broker_id(id.into())
            .with_broker_epoch(epoch)
            .with_current_metadata_offset(offset)
            .with_want_fence(fence),
    )
}

fn registration(id: i32, incarnation: u128) -> BrokerRegistrationRequest {
    let feature = |name, max| {
        broker_registration_request::Feature::default()
            .with_name(StrBytes::from_static_str(name))
            .with_max_supported_version(max)
    };
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(id))
        .with_cluster_id(StrBytes::from_static_str(CLUSTER))
        .with_incarnation_id(Uuid::from_u128(incarnation))
        .with_features(vec![
            feature("metadata.version", 33),
            feature("group.version", 1),
        ])
        .with_log_dirs(vec![Uuid::from_u128(0x1_0000 + id as u128)])
}

/// The parts of node 1, which starts with this log.
fn parts(
    log: &[(Offset, Offset, Bytes)],
    quorum_state: Option<QuorumState>,
    retention: RetentionRules,
    voters: &[NodeId],
) -> NodeParts {
    let config = raft_config(voters);
    let boot = Boot {
        quorum_state,
        log_end: log.last().map_or(Offset::ZERO, |(_, end, _)| *end),
        epochs: epochs_of(log),
        ..Boot::default()
    };
    let registration = ControllerRegistrationRequest::default()
        .with_controller_id(1)
        .with_incarnation_id(INCARNATION);
    NodeParts {
        raft: Raft::new(config, boot, Instant(0)),
        image: Image::empty(),
        image_end: Offset::ZERO,
        local_log_image: None,
        snapshot_rules: SnapshotRules {
            bytes_between_snapshots: 800,
            interval_ms: None,
            retention,
        },
        stored_files: StoredFiles::default(),
        settings: settings(),
        bootstrap_records: vec![feature("metadata.version", 33), feature("group.version", 1)],
        registration,
        seed: 42,
    }
}

impl Bench {
    fn new() -> Self {
        Self::from_log(Vec::new(), None)
    }

    /// A node that starts with this log.
    fn from_log(log: Vec<(Offset, Offset, Bytes)>, quorum_state: Option<QuorumState>) -> Self {
        Self::keeping(log, quorum_state, RetentionRules::default())
    }

    /// Node 1 as an observer of the only voter.
    fn observing(log: Vec<(Offset, Offset, Bytes)>, voter: i32) -> Self {
        Self::build(log, None, RetentionRules::default(), &[NodeId(voter)])
    }

    fn keeping(
        log: Vec<(Offset, Offset, Bytes)>,
        quorum_state: Option<QuorumState>,
        retention: RetentionRules,
    ) -> Self {
        Self::build(log, quorum_state, retention, &[NodeId(1)])
    }

    fn build(
        log: Vec<(Offset, Offset, Bytes)>,
        quorum_state: Option<QuorumState>,
        retention: RetentionRules,
        voters: &[NodeId],
    ) -> Self {
        let parts = parts(&log, quorum_state, retention, voters);
        let mut bench = Self {
            node: Node::new(parts),
            ms: 0,
            pending: Vec::new(),
            log,
            replies: BTreeMap::new(),
            published: PublishedState::empty(),
            halted: None,
            is_full: false,
            snapshots: Vec::new(),
            starts: Vec::new(),
            loads: Vec::new(),
            registrations: Vec::new(),
            sends: Vec::new(),
            tickets: 0,
        };
        bench.step(Event::WakeUp);
        while bench.node.start_check.is_running() && bench.halted.is_none() {
            assert!(bench.complete_one());
        }
        bench
    }

    /// The active controller after its own registration.
    fn active() -> Self {
        let mut bench = Self::new();
        bench.settle();
        assert!(bench.published.is_active);
        bench
    }

    /// The active controller with an older log, which is only on disk.
    fn active_again() -> Self {
        let state = QuorumState {
            epoch: Epoch(1),
            leader: Some(NodeId(1)),
            ..QuorumState::default()
        };
        let mut bench = Self::from_log(Self::active().log, Some(state));
        while !bench.published.is_active {
            bench.settle();
            bench.ms = bench.node.next_wakeup().0.max(bench.ms + 1);
            bench.step(Event::WakeUp);
        }
        bench.settle();
        bench
    }

    fn now(&self) -> Now {
        Now {
            instant: Instant(self.ms),
            wall: Timestamp(1_000_000 + self.ms as i64),
        }
    }

    fn step(&mut self, event: Event) {
        let now = self.now();
        let mut effects = Vec::new();
        self.node.step(now, event, &mut effects);
        self.take(effects);
    }

    fn take(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Reply { ticket, answer } => {
                    let twice = self.replies.insert(ticket, answer);
                    assert!(twice.is_none() || ticket == Ticket::default());
                }
                Effect::Disk(command) => self.pending.push(command),
                Effect::Publish(published) => self.published = *published,
                Effect::Halt { reason, .. } => self.halted = Some(reason),
                Effect::LoadSnapshot(id) => self.loads.push(id),
                Effect::Stopped => {}
                Effect::Register { to, .. } => self.registrations.push(to),
                Effect::Send { call, request, .. } => self.sends.push((call, request)),
                Effect::Hangup(_) | Effect::KeepOpen(_) | Effect::Probe(_) | Effect::Query(_) => {}
                Effect::ProbeLiveness(_) => {}
            }
        }
    }

    /// Completes the oldest command of the disk.
    fn complete_one(&mut self) -> bool {
        if self.pending.is_empty() {
            return false;
        }
        let completion = match self.pending.remove(0) {
            Command::Append {
                token,
                first,
                end,
                batches,
                ..
            } => {
                self.log.push((first, end, batches));
                Completion::Appended(token)
            }
            Command::SaveQuorumState { token, .. } => Completion::QuorumStateSaved(token),
            Command::Read {
                token, from, until, ..
            } => {
                let mut batches = Vec::new();
                for (first, end, batch) in &self.log {
                    if *end > from && *first < until {
                        batches.extend_from_slice(batch);
                    }
                }
                Completion::Read {
                    token,
                    batches: Bytes::from(batches),
                }
            }
            Command::SaveCommit { .. } => return true,
            Command::WriteSnapshot(order) if self.is_full => {
                let (id, reason) = (order.id, "No space left on device.".to_owned());
                self.snapshots.push(order);
                Completion::SnapshotNotWritten { id, reason }
            }
            Command::WriteSnapshot(order) => {
                let stored = StoredSnapshot {
                    id: order.id,
                    bytes: 1_000,
                    last_timestamp: Some(order.last_timestamp),
                };
                self.snapshots.push(order);
                Completion::SnapshotWritten {
                    stored,
                    free_bytes: None,
                }
            }
            Command::MoveLogStart { token, to } => {
                self.starts.push(to);
                let old = self.log.iter().take_while(|(_, end, _)| *end <= to.offset);
                let removed_bytes = old.map(|(_, _, batch)| batch.len() as u64).sum();
                self.log.retain(|(_, end, _)| *end > to.offset);
                Completion::LogStartMoved {
                    token,
                    removed_bytes,
                }
            }
            Command::RestartLog { token, at } => {
                self.starts.push(at);
                self.log.clear();
                Completion::LogRestarted { token }
            }
            other => panic!("not expected here: {other:?}"),
        };
        self.step(Event::Disk(completion));
        true
    }

    fn settle(&mut self) {
        while self.complete_one() {}
    }

    /// The image after a replay of the whole log.
    fn replayed(&self) -> Image {
        let mut image = Image::empty();
        for (first, _, batch) in &self.log {
            let batch = crate::records::batch::Batch::parse(batch.clone()).unwrap();
            if batch.is_control() {
                continue;
            }
            for (offset, record) in (first.0..).zip(batch.records()) {
                let record = VersionedRecord::decode(&record.unwrap().value.unwrap()).unwrap();
                image.replay(&record.record, Offset(offset)).unwrap();
            }
        }
        image
    }

    fn submit(&mut self, version: i16, request: ControllerRequest) -> Ticket {
        let (ticket, event) = self.request(version, request);
        self.step(event);
        ticket
    }

    fn request(&mut self, version: i16, request: ControllerRequest) -> (Ticket, Event) {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let arrived = Instant(self.ms);
        let context = Box::default();
        let request = Request::Controller {
            version,
            context,
            request,
        };
        let request = Box::new(request);
        let event = Event::Request {
            ticket,
            arrived,
            request,
        };
        (ticket, event)
    }

    fn register(&mut self, id: i32, incarnation: u128) -> Ticket {
        self.submit(
            4,
            ControllerRequest::BrokerRegistration(registration(id, incarnation)),
        )
    }

    fn heartbeat(&mut self, id: i32, epoch: i64, offset: i64, fence: bool) -> Ticket {
        self.submit(1, heartbeat(id, epoch, offset, fence))
    }

    /// A fetch of observer 2, whose last record at `from` has this epoch.
    fn fetch(&mut self, ticket: Ticket, epoch: i32, from: Offset) {
        let fetch = FetchRequest {
            cluster_id: None,
            replica: ReplicaKey {
                id: NodeId(2),
                directory: Uuid::from_u128(9),
            },
            current_leader_epoch: self.published.epoch.0,
            fetch_offset: from.0,
            last_fetched_epoch: epoch,
            high_watermark: from.0,
            max_wait_ms: 500,
            max_bytes: 1 << 20,
            declines_leadership: false,
        };
        self.raft_request(ticket, RaftRequest::Fetch(fetch));
    }

    fn raft_request(&mut self, ticket: Ticket, request: RaftRequest) {
        let listener = Arc::from("CONTROLLER");
        self.step(Event::Request {
            ticket,
            arrived: Instant(self.ms),
            request: Box::new(Request::Raft { listener, request }),
        });
    }

    fn reply(&self, ticket: Ticket) -> &Result<Reply, ApiError> {
        match self.replies.get(&ticket) {
            Some(Answer::Controller(reply)) => reply,
            other => panic!("no reply of the controller: {other:?}"),
        }
    }

    fn epoch_of_registration(&self, ticket: Ticket) -> i64 {
        match self.reply(ticket) {
            Ok(Reply::BrokerRegistration(reply)) => reply.broker_epoch,
            other => panic!("not registered: {other:?}"),
        }
    }
}
