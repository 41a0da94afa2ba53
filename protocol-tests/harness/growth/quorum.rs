//! Three real nodes in one thread. Messages and writes take no time, and all brokers answer.

use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{BrokerHeartbeatRequest, CreateTopicsRequest, TopicName};
use kraftd_core::controller::brokers::register_controller;
use kraftd_core::controller::protections::CrashSignal;
use kraftd_core::controller::security::authorize::AuthorizerRules;
use kraftd_core::controller::{self, Context, Reply, Settings};
use kraftd_core::disk::{Command, Completion, SnapshotChunk, StoredSnapshot};
use kraftd_core::image::Image;
use kraftd_core::node::{
    Answer, Effect, Event, Node, NodeParts, PeerAnswer, Request, RetentionRules, SnapshotRules,
    StoredFiles,
};
use kraftd_core::raft::{self, Boot, ControlRecord, PeerRequest, Raft, RaftConfig, VoterNode};
use kraftd_core::records::Endpoint;
use kraftd_core::types::log_end::{LogAnswer, LogEnd, LogQuery, Wanted};
use kraftd_core::types::{
    CallId, Epoch, ErrorCode, Instant, NodeId, Now, Offset, OffsetAndEpoch, PortState, Principal,
    ReplicaKey, Ticket, Timestamp, Uuid,
};

use super::cluster::{ADMIN, PARTITIONS};

pub const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
pub const LISTENER: &str = "CONTROLLER";
/// All nodes begin with the image as this snapshot.
pub const SNAPSHOT: OffsetAndEpoch = OffsetAndEpoch {
    offset: Offset(1_000),
    epoch: Epoch(1),
};
const VOTERS: usize = 3;

/// Each of these keys adds work to some request.
const KEYS: [(&str, &str); 5] = [
    ("kraftd.max.broker.partitions", "10000000"),
    ("kraftd.protected.topics", "service-1\\.events-1,unused-.*"),
    ("kraftd.audit.records", "true"),
    ("delegation.token.secret.key", "secret"),
    ("leader.imbalance.election.algorithm", "wait-for-sync"),
];

/// The wait for the brokers reads each of them, which would hide any other such scan in a request.
/// So only the events that start a quorum with [`WITH_THE_WAIT`] include it.
const WITHOUT_THE_WAIT: (&str, &str) = ("kraftd.broker.propagation.wait.ms", "0");
pub const WITH_THE_WAIT: (&str, &str) = ("kraftd.broker.propagation.wait.ms", "25");

pub struct Quorum {
    nodes: Vec<Node>,
    /// Those of node 0.
    pub settings: Settings,
    now_ms: u64,
    events: VecDeque<(usize, Event)>,
    /// The open requests of nodes.
    calls: BTreeMap<Ticket, (usize, CallId)>,
    answers: BTreeMap<Ticket, Answer>,
    tickets: u64,
    /// The appends of each node.
    pub appends: [Vec<Bytes>; VOTERS],
    /// The other commands that need a sync.
    pub other_syncs: usize,
}

/// The id of a node is its index.
pub fn voter(at: usize) -> VoterNode {
    VoterNode {
        key: ReplicaKey {
            id: NodeId(at as i32),
            directory: Uuid::from_u64_pair(9, at as u64),
        },
        endpoints: vec![(
            LISTENER.to_owned(),
            "localhost".to_owned(),
            9000 + at as u16,
        )],
        kraft_versions: (0, 1),
    }
}

pub fn context() -> Context {
    Context {
        principal: Principal {
            name: ADMIN.to_owned(),
            ..Principal::default()
        },
        client_address: Some(Ipv4Addr::LOCALHOST.into()),
        forwarded: true,
        ..Context::default()
    }
}

pub fn new_topic(name: &str) -> CreateTopicsRequest {
    let topic = CreatableTopic::default()
        .with_name(TopicName(name.to_owned().into()))
        .with_num_partitions(PARTITIONS)
        .with_replication_factor(3);
    CreateTopicsRequest::default().with_topics(vec![topic])
}

fn node(at: usize, image: &Image, settings: Settings) -> Node {
    let own = voter(at);
    let config = RaftConfig {
        node: own.key,
        cluster_id: CLUSTER.to_owned(),
        endpoints: own.endpoints,
        election_timeout_ms: 1_000,
        fetch_timeout_ms: 2_000,
        election_backoff_ms_max: 1_000,
        static_voters: Vec::new(),
        bootstrap: Vec::new(),
        request_timeout_ms: 2_000,
        retry_backoff_ms: 20,
        fetch_bytes_max: 1 << 20,
        snapshot_bytes_max: 1 << 20,
        auto_join: false,
        kraft_versions: (0, 1),
        seed: at as u64,
    };
    let voters = ControlRecord::Voters((0..VOTERS).map(voter).collect());
    let control = [ControlRecord::KraftVersion(1), voters];
    let boot = Boot {
        log_start: SNAPSHOT.offset,
        log_end: SNAPSHOT.offset,
        snapshots: vec![SNAPSHOT],
        control: Vec::from(control.map(|record| (SNAPSHOT.offset.prev(), record))),
        ..Boot::default()
    };
    let listener = Endpoint {
        name: LISTENER.to_owned(),
        host: "localhost".to_owned(),
        port: 9000 + at as u16,
        ..Endpoint::default()
    };
    let snapshot = StoredSnapshot {
        id: SNAPSHOT,
        bytes: 1,
        last_timestamp: None,
    };
    Node::new(NodeParts {
        raft: Raft::new(config, boot, Instant(0)),
        image: image.clone(),
        image_end: SNAPSHOT.offset,
        local_log_image: None,
        snapshot_rules: SnapshotRules {
            bytes_between_snapshots: u64::MAX,
            interval_ms: None,
            retention: RetentionRules::default(),
        },
        stored_files: StoredFiles {
            snapshots: vec![snapshot],
            log_bytes: 0,
            free_bytes: None,
        },
        registration: register_controller::local_registration(
            &settings,
            own.key.directory,
            vec![listener],
        ),
        settings,
        bootstrap_records: Vec::new(),
        seed: 1,
    })
}

impl Quorum {
    /// Returns when a node is the active controller. `keys` are further settings.
    pub fn start(image: &Image, keys: &[(&str, &str)]) -> Self {
        let keys = KEYS.iter().chain(&[WITHOUT_THE_WAIT]).chain(keys);
        let keys = keys.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let settings = Settings {
            node_id: NodeId(0),
            cluster_id: CLUSTER.to_owned(),
            authorizer: Some(AuthorizerRules::default()),
            ..Settings::read(keys.collect())
        };
        let nodes = (0..VOTERS).map(|at| {
            let node_id = NodeId(at as i32);
            let own = settings.clone();
            node(at, image, Settings { node_id, ..own })
        });
        let mut quorum = Self {
            nodes: nodes.collect(),
            settings,
            now_ms: 0,
            events: (0..VOTERS).map(|at| (at, Event::WakeUp)).collect(),
            calls: BTreeMap::new(),
            answers: BTreeMap::new(),
            tickets: 0,
            appends: Default::default(),
            other_syncs: 0,
        };
        quorum.await_leader();
        quorum
    }

    fn active(&self) -> Option<usize> {
        self.nodes
            .iter()
            .position(|node| node.published().is_active)
    }

    /// The leader resigns, and another node takes over.
    pub fn fail_over(&mut self) {
        let (at, now, mut effects) = (self.active().unwrap(), self.now(), Vec::new());
        self.nodes[at].resign(now, &mut effects);
        for effect in effects {
            self.execute(at, effect);
        }
        self.await_leader();
    }

    /// The leader also has the registrations of all voters.
    fn await_leader(&mut self) {
        let end = self.now_ms + 60_000;
        while self.active().is_none() || self.image().controllers().len() < VOTERS {
            assert!(self.now_ms < end, "the quorum elects no leader");
            self.pass(10);
        }
    }

    /// The active controller.
    pub fn leader(&mut self) -> &mut Node {
        let at = self.active().unwrap();
        &mut self.nodes[at]
    }

    /// The committed metadata.
    pub fn image(&self) -> &Image {
        &self.nodes[self.active().unwrap()].published().image
    }

    pub const fn now(&self) -> Now {
        Now {
            instant: Instant(self.now_ms),
            wall: Timestamp(1_800_000_000_000 + self.now_ms.cast_signed()),
        }
    }

    /// Runs all timers of so many milliseconds.
    pub fn pass(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        loop {
            self.settle();
            let wakeups = self.nodes.iter().map(Node::next_wakeup).zip(0..);
            let (Instant(due), at) = wakeups.min().unwrap();
            self.now_ms = due.clamp(self.now_ms, end);
            if due > end {
                return;
            }
            self.events.push_back((at, Event::WakeUp));
        }
    }

    fn settle(&mut self) {
        let mut effects = Vec::new();
        while let Some((at, event)) = self.events.pop_front() {
            let now = self.now();
            self.nodes[at].step(now, event, &mut effects);
            for effect in effects.drain(..) {
                self.execute(at, effect);
            }
        }
    }

    fn execute(&mut self, at: usize, effect: Effect) {
        let event = match effect {
            Effect::Reply { ticket, answer } => return self.deliver(ticket, answer),
            Effect::Disk(command) => match self.store(at, command) {
                Some(completion) => Event::Disk(completion),
                None => return,
            },
            Effect::Send { call, to, request } => match request {
                PeerRequest::Raft(request) => {
                    let ticket = self.submit(usize::from(to.port - 9000), of_raft(request));
                    self.calls.insert(ticket, (at, call));
                    return;
                }
                PeerRequest::Versions => Event::Answered {
                    call,
                    outcome: Ok(PeerAnswer::Versions(Some((0, 1)))),
                },
            },
            Effect::Register { .. } if self.active().is_none() => {
                Event::Registered(Ok(ErrorCode::NotController))
            }
            Effect::Register { to, registration } => {
                let request = controller::Request::ControllerRegistration(*registration);
                self.submit(usize::from(to.port - 9000), of_controller(0, request));
                Event::Registered(Ok(ErrorCode::None))
            }
            Effect::Probe(probe) => {
                Event::Broker(Box::new(CrashSignal::Probed(*probe, PortState::Accepts)))
            }
            Effect::ProbeLiveness(probe) => Event::BrokerAnswered(probe),
            Effect::Query(query) => Event::LogEnds(Box::new(answer(*query))),
            Effect::Hangup(_) | Effect::KeepOpen(_) | Effect::Publish(_) => return,
            Effect::LoadSnapshot(_) | Effect::Halt { .. } | Effect::Stopped => panic!("{effect:?}"),
        };
        self.events.push_back((at, event));
    }

    fn deliver(&mut self, ticket: Ticket, answer: Answer) {
        match (self.calls.remove(&ticket), answer) {
            (Some((at, call)), Answer::Raft(response)) => {
                let outcome = Ok(PeerAnswer::Raft(response));
                self.events
                    .push_back((at, Event::Answered { call, outcome }));
            }
            (_, answer) => _ = self.answers.insert(ticket, answer),
        }
    }

    fn store(&mut self, at: usize, command: Command) -> Option<Completion> {
        Some(match command {
            Command::Append { token, batches, .. } => {
                self.appends[at].push(batches);
                Completion::Appended(token)
            }
            Command::SaveQuorumState { token, .. } => {
                self.other_syncs += 1;
                Completion::QuorumStateSaved(token)
            }
            Command::SaveCommit { .. } => return None,
            Command::ReadSnapshot { token, .. } => {
                let (size, bytes) = (1, Bytes::from_static(b"x"));
                let chunk = SnapshotChunk::Bytes { size, bytes };
                Completion::SnapshotRead { token, chunk }
            }
            other => panic!("{other:?}"),
        })
    }

    fn submit(&mut self, to: usize, request: Request) -> Ticket {
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        let event = Event::Request {
            ticket,
            arrived: Instant(self.now_ms),
            request: Box::new(request),
        };
        self.events.push_back((to, event));
        ticket
    }

    /// Returns after the answer, when all voters have replayed the records.
    pub fn call(&mut self, request: Request) -> Answer {
        let (ticket, end) = (
            self.submit(self.active().unwrap(), request),
            self.now_ms + 5_000,
        );
        self.settle();
        loop {
            if let Some(answer) = self.answers.remove(&ticket) {
                return answer;
            }
            assert!(self.now_ms < end, "the request has no answer");
            self.pass(1);
        }
    }

    pub fn request(&mut self, version: i16, request: controller::Request) -> Reply {
        match self.call(of_controller(version, request)) {
            Answer::Controller(reply) => reply.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// [`Self::ask`] for a request that must write records.
    pub fn write(&mut self, version: i16, request: controller::Request) -> Reply {
        let before = self.leader().published().end;
        let reply = self.request(version, request);
        assert!(self.leader().published().end > before, "{reply:?}");
        reply
    }

    pub fn ask_raft(&mut self, request: raft::Request) -> raft::Response {
        match self.call(of_raft(request)) {
            Answer::Raft(response) => response,
            other => panic!("{other:?}"),
        }
    }

    pub fn create(&mut self, name: &str) {
        self.write(7, controller::Request::CreateTopics(new_topic(name)));
    }

    /// The usual heartbeat of a broker that has all metadata.
    pub fn heartbeat(&mut self, broker_id: i32) -> BrokerHeartbeatRequest {
        let published = self.leader().published();
        BrokerHeartbeatRequest::default()
            .with_broker_id(broker_id.into())
            .with_broker_epoch(published.image.broker(NodeId(broker_id)).unwrap().epoch.0)
            .with_current_metadata_offset(published.end.0 - 1)
    }

    /// A broker fetches the last batch.
    pub fn fetch(&mut self, broker: i32) {
        let raft = self.leader().raft();
        let fetch = raft::FetchRequest {
            cluster_id: Some(CLUSTER.to_owned()),
            replica: ReplicaKey {
                id: NodeId(broker),
                directory: Uuid::nil(),
            },
            current_leader_epoch: raft.epoch().0,
            fetch_offset: raft.log_end().0 - 1,
            last_fetched_epoch: raft.epoch().0,
            high_watermark: i64::MAX,
            max_wait_ms: 500,
            max_bytes: 1 << 20,
            declines_leadership: false,
        };
        let response = self.ask_raft(raft::Request::Fetch(fetch));
        assert!(response.payload_bytes() > 0, "{response:?}");
    }
}

/// All logs are empty.
pub fn answer(query: LogQuery) -> LogAnswer {
    let log = LogEnd {
        details: (query.wanted == Wanted::Extents).then(Box::default),
        ..LogEnd::default()
    };
    let ends = Ok(vec![Ok(log); query.partitions.len()]);
    LogAnswer { query, ends }
}

fn of_raft(request: raft::Request) -> Request {
    let listener = Arc::from(LISTENER);
    Request::Raft { listener, request }
}

fn of_controller(version: i16, request: controller::Request) -> Request {
    Request::Controller {
        version,
        context: Box::new(context()),
        request,
    }
}
