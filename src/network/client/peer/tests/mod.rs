//! Connections to a listener that simulates the other node.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages as m;
use kafka_protocol::protocol::Encodable;
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{self, Request, Response};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, ReplicaKey, Uuid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

use super::connector::PENDING_REQUESTS_MAX;
use super::resolver::LookupFn;
use super::*;
use crate::wire::frame::HeaderStart;

mod brokers;
mod calls;
mod faults;
mod idle;
mod keeping;
pub(crate) mod protocol;
mod registering;
mod tls_errors;
mod versions;

/// The time after which a test fails.
const TIMEOUT: Duration = Duration::from_secs(20);

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future).await.expect("it never came")
}

/// The node under test, with its events for the core.
struct Client {
    peers: Peers,
    events: UnboundedReceiver<Event>,
}

impl Client {
    fn new(settings: PeerSettings, resolver: Arc<Resolver>) -> Self {
        let (tell, events) = unbounded_channel();
        let tell = move |event| drop(tell.send(event));
        let peers = Peers::with_resolver(settings, Handle::current(), tell, resolver);
        Self { peers, events }
    }

    fn send(&self, call: u64, to: &Peer, request: PeerRequest) {
        self.peers.send(CallId(call), to, request);
    }

    async fn event(&mut self) -> Event {
        loop {
            match soon(self.events.recv()).await.expect("an event") {
                // They depend on how the system splits the bytes, and on the time of a request.
                Event::Receiving(_) | Event::Connecting(_) => {}
                // A kept connection reports each of its attempts.
                Event::PeerUnreachable { .. } => {}
                event => return event,
            }
        }
    }

    async fn found(&mut self) -> (NodeId, bool) {
        match self.event().await {
            Event::PeerFound { peer, pre_vote } => (peer, pre_vote),
            other => panic!("{other:?}"),
        }
    }

    async fn lost(&mut self) -> NodeId {
        match self.event().await {
            Event::PeerLost { peer } => peer,
            other => panic!("{other:?}"),
        }
    }

    /// The next event, after a failed request.
    async fn assert_unreachable(&mut self) {
        let event = soon(self.events.recv()).await;
        let is_right = matches!(event, Some(Event::PeerUnreachable { peer: NodeId(2) }));
        assert!(is_right, "{event:?}");
    }

    async fn answer(&mut self) -> (u64, Result<PeerAnswer, CallFault>) {
        match self.event().await {
            Event::Answered { call, outcome } => (call.0, outcome),
            other => panic!("{other:?}"),
        }
    }

    async fn fault(&mut self, call: u64) -> CallFault {
        let (failed, outcome) = self.answer().await;
        assert_eq!(failed, call);
        outcome.expect_err("there is no response")
    }

    fn assert_no_event(&mut self) {
        while let Ok(event) = self.events.try_recv() {
            assert!(matches!(event, Event::Connecting(_)), "{event:?}");
        }
    }
}

fn settings() -> PeerSettings {
    PeerSettings {
        node_id: NodeId(1),
        own: vec![("self.example".to_owned(), 9093)],
        entrances: Vec::new(),
        request_timeout: TIMEOUT,
        idle_max: None,
        outgoing: Outgoing::default().into(),
    }
}

fn short_timeout() -> PeerSettings {
    PeerSettings {
        request_timeout: Duration::from_millis(60),
        ..settings()
    }
}

fn client() -> Client {
    Client::new(settings(), resolver::system())
}

const TWO: PeerName = PeerName::Node(NodeId(2));

fn peer_at(host: &str, port: u16) -> Peer {
    Peer {
        name: TWO,
        host: host.to_owned(),
        port,
    }
}

fn vote(pre_vote: bool) -> PeerRequest {
    let key = |id| ReplicaKey {
        id: NodeId(id),
        directory: Uuid::from_u128(7),
    };
    PeerRequest::Raft(Request::Vote(raft::VoteRequest {
        cluster_id: Some("c".to_owned()),
        voter: Some(key(2)),
        candidate: key(1),
        epoch: Epoch(5),
        last_epoch: Epoch(4),
        last_offset: Offset(30),
        pre_vote,
    }))
}

/// The other node's listener.
struct Server {
    listener: TcpListener,
    address: SocketAddr,
}

impl Server {
    async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        Self { listener, address }
    }

    fn peer(&self) -> Peer {
        peer_at("127.0.0.1", self.address.port())
    }

    async fn accept(&self) -> Serving {
        let (stream, _) = soon(self.listener.accept()).await.unwrap();
        Serving { stream }
    }

    /// Accepts a connection and responds to ApiVersions like a current release.
    async fn open(&self) -> Serving {
        let mut serving = self.accept().await;
        serving.versions(&CURRENT).await;
        serving
    }
}

/// (API key, lowest version, highest version).
const CURRENT: [(i16, i16, i16); 9] = [
    (1, 4, 18),
    (18, 0, 5),
    (52, 0, 2),
    (53, 0, 1),
    (54, 0, 1),
    (59, 0, 1),
    (80, 0, 1),
    (81, 0, 0),
    (82, 0, 0),
];

/// A connection, seen from the other node.
struct Serving {
    stream: TcpStream,
}

impl Serving {
    /// The next request: its header and the rest.
    async fn request(&mut self) -> (HeaderStart, Bytes) {
        let length = soon(self.stream.read_i32()).await.unwrap();
        let mut frame = vec![0; length as usize];
        soon(self.stream.read_exact(&mut frame)).await.unwrap();
        let mut frame = Bytes::from(frame);
        (HeaderStart::parse(&mut frame).unwrap(), frame)
    }

    async fn write(&mut self, bytes: &[u8]) {
        soon(self.stream.write_all(bytes)).await.unwrap();
    }

    /// Sends a response whose header has tagged fields if `flexible`.
    async fn reply(&mut self, correlation: i32, flexible: bool, body: &[u8]) {
        let mut frame = BytesMut::new();
        frame.put_i32((4 + usize::from(flexible) + body.len()) as i32);
        frame.put_i32(correlation);
        if flexible {
            frame.put_u8(0);
        }
        frame.put_slice(body);
        self.write(&frame).await;
    }

    async fn versions(&mut self, ranges: &[(i16, i16, i16)]) {
        let (header, _) = self.request().await;
        assert_eq!((header.api_key, header.version), (18, 4));
        let body = versions(ranges, Some((0, 1)));
        self.reply(header.correlation_id, false, &body).await;
    }

    /// Grants the next vote.
    async fn grant(&mut self) {
        let (header, _) = self.request().await;
        assert_eq!((header.api_key, header.version), (52, 2));
        let body = granted(header.version);
        self.reply(header.correlation_id, true, &body).await;
    }

    /// Waits until the other side has closed.
    async fn closed(&mut self) {
        let mut rest = Vec::new();
        let _ = soon(self.stream.read_to_end(&mut rest)).await;
    }
}

/// The body of an ApiVersions response v4.
fn versions(ranges: &[(i16, i16, i16)], kraft: Option<(i16, i16)>) -> BytesMut {
    use kafka_protocol::protocol::StrBytes;
    use m::api_versions_response::{ApiVersion, SupportedFeatureKey};

    let keys = ranges.iter().map(|(key, min, max)| {
        ApiVersion::default()
            .with_api_key(*key)
            .with_min_version(*min)
            .with_max_version(*max)
    });
    let features = kraft.iter().map(|(min, max)| {
        SupportedFeatureKey::default()
            .with_name(StrBytes::from_static_str("kraft.version"))
            .with_min_version(*min)
            .with_max_version(*max)
    });
    let answer = m::ApiVersionsResponse::default()
        .with_api_keys(keys.collect())
        .with_supported_features(features.collect());
    let mut body = BytesMut::new();
    answer.encode(&mut body, 4).unwrap();
    body
}

/// The body of a Vote response.
fn granted(version: i16) -> BytesMut {
    let response = raft::VoteResponse {
        error: raft::RaftError::None,
        hint: raft::LeaderHint {
            leader: None,
            epoch: Epoch(5),
            endpoint: None,
        },
        granted: true,
        local_status: None,
    };
    let mut body = BytesMut::new();
    let message = crate::wire::raft::responses::vote(&response, version);
    message.encode(&mut body, version).unwrap();
    body
}

fn is_granted(outcome: Result<PeerAnswer, CallFault>) -> bool {
    match outcome {
        Ok(PeerAnswer::Raft(Response::Vote(vote))) => {
            vote.error == raft::RaftError::None && vote.granted
        }
        other => panic!("{other:?}"),
    }
}
