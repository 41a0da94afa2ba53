//! Request and response frames, with a mock core.

use std::path::Path;
use std::pin::pin;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;

use super::super::core::{Answer, Busy, Published};
use super::*;
use crate::image::Image;
use crate::keys::loggers::Loggers;
use crate::records::Record;
use crate::records::metadata::{ControllerEndpoint, FeatureLevelRecord, RegisterControllerRecord};
use crate::types::{Epoch, NodeId, Offset, SecurityProtocol};
use crate::wire::check::tests::Writer;
use crate::wire::frame::LENGTH_BYTES;

/// The recorded cluster.
const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// Keeps the requests, and is busy for `refusals` times.
pub(in crate::server) struct FakeCore {
    published: Published,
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

    fn published(&self) -> Arc<Published> {
        Arc::new(self.published.clone())
    }
}

pub(in crate::server) fn published(image: Image) -> Published {
    Published {
        image,
        end: Offset(12),
        features_end: Offset(12),
        role: "leader",
        leader: Some(NodeId(1)),
        leader_endpoint: None,
        epoch: Epoch(1),
        kraft_version: 1,
        active: true,
        is_current: true,
        ..Published::nothing()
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
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/4.4.0/answers");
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
            core: Arc::clone(&core) as Arc<dyn Core>,
            settings: Arc::new(settings()),
            levels: LogLevels::new(Loggers::default(), Box::new(|_| {})),
            budget: Budget::new(None, 1 << 20),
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

#[test]
fn api_versions_has_the_recorded_response() {
    let rows = recorded("api-versions.tsv");
    assert_eq!(rows.len(), 12);
    for row in rows {
        let mut at = harness(recorded_image());
        let response = at.respond(row.key, row.version, &row.request);
        let version = if row.version > 5 {
            0
        } else {
            row.version.min(4)
        };
        let decode = |mut bytes: Bytes| {
            let mut message = m::ApiVersionsResponse::decode(&mut bytes, version).unwrap();
            assert!(bytes.is_empty());
            // Java has the order of a hash map.
            message
                .supported_features
                .sort_by(|a, b| a.name.cmp(&b.name));
            message
                .finalized_features
                .sort_by(|a, b| a.name.cmp(&b.name));
            message
        };
        let (ours, mut java) = (decode(response), decode(row.answer.into()));
        java.api_keys
            .retain(|api| api_table::find(api.api_key).is_some());
        assert_eq!(ours, java, "{}", row.case);
    }
}

#[test]
fn software_of_the_client_is_known_after_api_versions() {
    let mut at = harness(recorded_image());
    let request = m::ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("kafka-java"))
        .with_client_software_version(StrBytes::from_static_str("4.4.0"));
    at.respond(18, 4, &encoded(&request, 4));
    assert_eq!(at.peer.client.to_string(), "client id c, kafka-java 4.4.0");
}

/// Clients give up on UNSUPPORTED_VERSION, so it must not be sent during a start.
#[test]
fn cluster_is_not_described_without_registered_controllers() {
    let mut old = Image::empty();
    let level = FeatureLevelRecord {
        name: "metadata.version".to_owned(),
        feature_level: 14,
        ..FeatureLevelRecord::default()
    };
    let level = Record::FeatureLevel(level);
    old.replay(&level, Offset(0)).unwrap();
    let unsupported = ErrorCode::UnsupportedVersion;
    for (published, code) in [
        (published(Image::empty()), unsupported),
        (published(old), unsupported),
        (Published::nothing(), ErrorCode::LeaderNotAvailable),
    ] {
        let mut at = harness(Image::empty());
        at.dispatch.core = Arc::new(FakeCore {
            published,
            requests: Mutex::default(),
            refusals: Mutex::default(),
        });
        let mut response = at.respond(60, 1, &[0, 2, 0]);
        let response = m::DescribeClusterResponse::decode(&mut response, 1).unwrap();
        assert_eq!(response.error_code, code.code());
        assert!(response.error_message.is_some());
    }
}

#[test]
fn invalid_requests_close_the_connection() {
    let mut at = harness(recorded_image());
    let false_count: &[u8] = &[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0, 0];
    for (key, version, body, reason) in [
        (999, 0, &[][..], "do not serve API 999"),
        (3, 12, &[], "do not serve Metadata"),
        (20, 0, &[], "version 0 of DeleteTopics"),
        (20, 7, &[], "version 7 of DeleteTopics"),
        (20, 6, false_count, "invalid body of DeleteTopics v6"),
    ] {
        let closing = at.start(frame(key, version, 1, body)).err();
        assert!(
            matches!(&closing, Some(Closing::Garbage(text)) if text.contains(reason)),
            "{closing:?}"
        );
    }
    assert!(at.core.requests.lock().unwrap().is_empty());
}

pub(in crate::server) fn delete(names: &[&'static str]) -> m::DeleteTopicsRequest {
    let names = names.iter();
    let names = names.map(|name| StrBytes::from_static_str(name).into());
    m::DeleteTopicsRequest::default().with_topic_names(names.collect())
}

#[tokio::test]
async fn rejection_names_every_item() {
    let mut at = harness(recorded_image());
    let started = at.start(frame(20, 5, 9, &encoded(&delete(&["a", "b"]), 5)));
    let (request, answer) = at.request();
    let Request::Controller {
        version, context, ..
    } = request
    else {
        panic!("for the controller");
    };
    assert_eq!((version, context.forwarded), (5, false));
    assert_eq!(context.principal.to_string(), "User:ANONYMOUS");
    assert_eq!(context.client_id, "c");
    let error = ApiError::new(ErrorCode::NotController, "elsewhere");
    answer.send(Answer::Controller(Err(error))).unwrap();
    let mut body = completed(started).await.slice(LENGTH_BYTES + 5..);
    let message = m::DeleteTopicsResponse::decode(&mut body, 5).unwrap();
    let results = message.responses.iter();
    let results: Vec<_> = results
        .map(|result| (result.name.as_ref().unwrap().as_str(), result.error_code))
        .collect();
    assert_eq!(results, [("a", 41), ("b", 41)]);
}

#[tokio::test]
async fn connection_is_closed_when_the_core_ends() {
    let mut at = harness(recorded_image());
    let started = at.start(frame(20, 5, 9, &encoded(&delete(&["a"]), 5)));
    drop(at.request());
    let Response::Pending(response) = started.unwrap() else {
        panic!("the core has the request");
    };
    assert!(matches!(response.await, Err(Closing::Quiet(_))));
}

#[test]
fn every_api_is_decoded_and_rejected_in_every_version() {
    for api in api_table::TABLE {
        for version in api.min..=api.max {
            for seed in 0..20 {
                let body = Bytes::from(Writer::body(api.shape, version, seed));
                let mut at = harness(recorded_image());
                let started = at.start(frame(api.key, version, 1, &body));
                // Random access control entries may have unknown types.
                let may_be_garbage = [29, 30, 31].contains(&api.key);
                let name = api.name;
                assert!(
                    may_be_garbage || started.is_ok(),
                    "{name} v{version} {body:?}"
                );
                let error = ApiError::new(ErrorCode::RequestTimedOut, "later");
                let body = api.check(&body, version).unwrap().unwrap();
                let rejection = api.reject(body, version, &error);
                assert!(rejection.is_ok(), "{name} v{version}");
            }
        }
    }
}
