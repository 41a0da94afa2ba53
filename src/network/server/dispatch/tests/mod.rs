//! Request and response frames, with a mock core.

mod election;
mod envelope;
mod fetches;
mod log_levels;
mod requests;
mod too_many_items;

use std::path::Path;
use std::pin::pin;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use kafka_protocol::protocol::StrBytes;
use kraftd_core::image::Image;
use kraftd_core::keys::loggers::Loggers;
use kraftd_core::raft::RoleName;
use kraftd_core::records::Record;
use kraftd_core::records::metadata::{
    ControllerEndpoint, FeatureLevelRecord, RegisterControllerRecord,
};
use kraftd_core::types::{Epoch, NodeId, Offset, SecurityProtocol};
use tokio::sync::oneshot;

use super::super::core::{Answer, Busy, PublishedState};
use super::*;
use crate::wire::check::tests::Writer;
use crate::wire::frame::LENGTH_BYTES;

/// The recorded cluster.
const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// Keeps the requests, and is busy for `refusals` times.
pub(in crate::server) struct FakeCore {
    published: PublishedState,
    pub(in crate::server) requests: Mutex<Vec<(Request, oneshot::Sender<Answer>)>>,
    pub(in crate::server) refusals: Mutex<usize>,
}

impl Core for FakeCore {
    fn submit(&self, request: Box<Request>) -> Result<oneshot::Receiver<Answer>, Busy> {
        let mut refusals = self.refusals.lock().unwrap();
        if *refusals > 0 {
            *refusals -= 1;
            return Err(Busy(request));
        }
        let (send, receive) = oneshot::channel();
        self.requests.lock().unwrap().push((*request, send));
        Ok(receive)
    }

    fn published(&self) -> Arc<PublishedState> {
        Arc::new(self.published.clone())
    }

    fn is_confirmed_voter(&self, replica: kraftd_core::types::ReplicaKey) -> bool {
        fetches::VOTERS.contains(&replica)
    }
}

pub(in crate::server) fn published(image: Image) -> PublishedState {
    PublishedState {
        image,
        end: Offset(12),
        features_end: Offset(12),
        role: RoleName::Leader,
        leader: Some(NodeId(1)),
        leader_endpoint: None,
        epoch: Epoch(1),
        kraft_version: 1,
        is_active: true,
        is_current: true,
        ..PublishedState::empty()
    }
}

/// The port of the recorded controller, which differs between recordings.
fn recorded_port() -> u16 {
    let text = answers("broker-requests.tsv");
    let after = "\"brokerId\":1,\"host\":\"localhost\",\"port\":";
    let (_, port) = text
        .split_once(after)
        .expect("the controller was described");
    let digits = port.split(|c: char| !c.is_ascii_digit()).next();
    digits
        .and_then(|digits| digits.parse().ok())
        .expect("a port")
}

fn answers(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fixtures/4.4.0/answers");
    std::fs::read_to_string(path.join(file)).unwrap()
}

/// The recorded cluster: default features of 4.4.0 and two registered controllers.
pub(in crate::server) fn recorded_image() -> Image {
    let mut records: Vec<Record> = [
        ("metadata.version", 33),
        ("group.version", 1),
        ("share.version", 2),
        ("streams.version", 1),
        ("transaction.version", 2),
        ("eligible.leader.replicas.version", 1),
    ]
    .into_iter()
    .map(|(name, feature_level)| {
        Record::FeatureLevel(FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
            ..FeatureLevelRecord::default()
        })
    })
    .collect();
    for (controller_id, port) in [(1, recorded_port()), (7, 9093)] {
        let endpoint = ControllerEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "localhost".to_owned(),
            port,
            ..ControllerEndpoint::default()
        };
        records.push(Record::RegisterController(RegisterControllerRecord {
            controller_id,
            end_points: vec![endpoint],
            ..RegisterControllerRecord::default()
        }));
    }
    let mut image = Image::empty();
    for (offset, record) in (0..).zip(&records) {
        image.replay(record, Offset(offset)).unwrap();
    }
    image
}

pub(in crate::server) fn settings() -> Settings {
    let features = [
        ("group.version", (0, 1)),
        ("kraft.version", (0, 1)),
        ("metadata.version", (7, 33)),
        ("share.version", (0, 2)),
        ("streams.version", (0, 1)),
        ("transaction.version", (0, 2)),
        ("eligible.leader.replicas.version", (0, 1)),
    ];
    Settings {
        cluster_id: CLUSTER.to_owned(),
        node_id: NodeId(1),
        supported_features: features
            .into_iter()
            .map(|(name, range)| (name.to_owned(), range))
            .collect(),
        ..Settings::default()
    }
}

pub(in crate::server) struct Harness {
    pub(in crate::server) core: Arc<FakeCore>,
    pub(in crate::server) dispatch: Dispatch,
    peer: Peer,
}

pub(in crate::server) fn harness(image: Image) -> Harness {
    let core = Arc::new(FakeCore {
        published: published(image),
        requests: Mutex::default(),
        refusals: Mutex::default(),
    });
    Harness {
        dispatch: Dispatch {
            links: Default::default(),
            core: Arc::clone(&core) as Arc<dyn Core>,
            settings: Arc::new(settings()),
            levels: LogLevels::new(Loggers::default(), Box::new(|_| {})),
            budget: Budget::new(None, 1 << 20),
            fetches: Fetches::new(Budget::for_downloads()),
        },
        core,
        peer: Peer::new(
            "127.0.0.1:5".parse().unwrap(),
            Arc::from("CONTROLLER"),
            SecurityProtocol::Plaintext,
            Principal::default(),
        ),
    }
}

/// A request frame without its length.
pub(in crate::server) fn frame(key: i16, version: i16, correlation_id: i32, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(correlation_id);
    frame.put_slice(&[0, 1, b'c']);
    if api_table::find(key).is_none_or(|api| api.is_flexible(version)) {
        frame.put_u8(0);
    }
    frame.put_slice(body);
    frame.freeze()
}

pub(in crate::server) fn encoded(message: &impl Encodable, version: i16) -> BytesMut {
    let mut body = BytesMut::new();
    message.encode(&mut body, version).unwrap();
    body
}

/// Polls once a future that does not have to wait.
pub(in crate::server) fn ready<T>(future: impl Future<Output = T>) -> T {
    let mut context = Context::from_waker(Waker::noop());
    match pin!(future).poll(&mut context) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("it waits"),
    }
}

impl Harness {
    pub(in crate::server) fn start(&mut self, frame: Bytes) -> Result<Response, Closing> {
        self.dispatch.admit(&self.peer, &frame[..8])?;
        let (_, frame) = self.dispatch.check(&self.peer, frame)?;
        ready(self.dispatch.start(&mut self.peer, frame))
    }

    pub(in crate::server) fn cost(&self, frame: &Bytes) -> Result<Cost, Closing> {
        let (cost, _) = self.dispatch.check(&self.peer, frame.clone())?;
        Ok(cost)
    }

    /// The body of the response to a request that the core does not see.
    fn respond(&mut self, key: i16, version: i16, body: &[u8]) -> Bytes {
        let response = ready(completed(self.start(frame(key, version, 77, body))));
        assert_eq!(response[..4], (response.len() as i32 - 4).to_be_bytes());
        assert_eq!(response[4..8], 77_i32.to_be_bytes());
        let api = api_table::find(key).unwrap();
        let tags = usize::from(api.has_flexible_response(version));
        response.slice(8 + tags..)
    }

    /// The last request to the core, with the sender of its response.
    pub(in crate::server) fn request(&self) -> (Request, oneshot::Sender<Answer>) {
        let mut requests = self.core.requests.lock().unwrap();
        requests.pop().expect("the core has a request")
    }
}

pub(in crate::server) async fn completed(started: Result<Response, Closing>) -> Bytes {
    match started.unwrap() {
        Response::Pending(response) => response.await.unwrap().bytes,
        Response::Ready(response) => response,
    }
}

/// A recorded exchange.
pub(in crate::server) struct Row {
    pub(in crate::server) case: String,
    pub(in crate::server) key: i16,
    pub(in crate::server) version: i16,
    pub(in crate::server) request: Vec<u8>,
    pub(in crate::server) answer: Vec<u8>,
}

/// The recorded exchanges of a file whose API is served.
pub(in crate::server) fn recorded(file: &str) -> Vec<Row> {
    let text = answers(file);
    let hex = |text: &str| -> Vec<u8> {
        let pairs = text.as_bytes().chunks(2);
        pairs
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect()
    };
    let rows = text.lines().filter(|line| !line.starts_with('#'));
    let rows = rows.filter_map(|line| {
        let cells: Vec<_> = line.split('\t').collect();
        let api = api_table::TABLE.iter().find(|api| api.name == cells[1])?;
        (cells[4] != "closed").then(|| Row {
            case: format!("{}: {}", cells[1], cells[0]),
            key: api.key,
            version: cells[2].parse().unwrap(),
            request: hex(cells[5]),
            answer: hex(cells[6]),
        })
    });
    rows.collect()
}

pub(in crate::server) fn delete(names: &[&'static str]) -> m::DeleteTopicsRequest {
    let names = names.iter();
    let names = names.map(|name| StrBytes::from_static_str(name).into());
    m::DeleteTopicsRequest::default().with_topic_names(names.collect())
}
