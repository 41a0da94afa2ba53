//! Requests that several tests send, and their exchange on a connection.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::LazyLock;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::{
    ApiKey, BrokerHeartbeatRequest, BrokerRegistrationRequest, FetchRequest, RequestHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request};
use kraftd_core::types::features::supported_features;
use kraftd_core::types::ids::METADATA_TOPIC_ID;
use kraftd_harness::ports::free_port;
use kraftd_harness::process::WAIT_MAX;
use uuid::Uuid;

use super::node::CLUSTER;

/// The controller sends queries to the listeners of brokers, so no other server may have this port.
static CLOSED_PORT: LazyLock<u16> = LazyLock::new(free_port);

/// Sends one request and returns the response; `None` if kraftd closes the connection.
pub(crate) fn call<R: Request>(
    stream: TcpStream,
    version: i16,
    request: &R,
) -> Option<R::Response> {
    let mut body = Vec::new();
    request.encode(&mut body, version).unwrap();
    let mut response = exchange(stream, R::KEY, version, &body)?;
    Some(R::Response::decode(&mut response, version).unwrap())
}

/// Like [`call`] with bodies as bytes, also for APIs that the wire library lacks.
pub(crate) fn exchange(stream: TcpStream, key: i16, version: i16, body: &[u8]) -> Option<Bytes> {
    let header = RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(7)
        .with_client_id(Some("answers".into()));
    let header_version = ApiKey::try_from(key).map_or(2, |it| it.request_header_version(version));
    let mut frame = Vec::new();
    header.encode(&mut frame, header_version).unwrap();
    frame.extend(body);
    exchange_frame(&stream, &frame)
}

/// Sends a header with its body and returns the body of the response.
pub(crate) fn exchange_frame(mut stream: &TcpStream, frame: &[u8]) -> Option<Bytes> {
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let mut length = i32::try_from(frame.len()).unwrap().to_be_bytes();
    stream.write_all(&[&length, frame].concat()).unwrap();
    match stream.read_exact(&mut length).map_err(|error| error.kind()) {
        Ok(()) => {}
        Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => return None,
        Err(error) => panic!("API and version {:?}: {error}", &frame[..4]),
    }
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    Some(response_body(frame, response.into()))
}

/// Checks the header of a response against that of its request, and removes it.
pub(crate) fn response_body(mut request: &[u8], mut response: Bytes) -> Bytes {
    let (key, version) = (request.get_i16(), request.get_i16());
    assert_eq!(response.get_i32(), request.get_i32(), "the correlation id");
    if ApiKey::try_from(key).map_or(1, |it| it.response_header_version(version)) == 1 {
        assert_eq!(response.get_u8(), 0, "tagged fields of the header");
    }
    response
}

/// The registration of a new process of a broker, with one listener and its own directory.
pub(crate) fn registration(id: i32) -> BrokerRegistrationRequest {
    let feature = |(name, min, max): (&'static str, _, _)| {
        Feature::default()
            .with_name(name.into())
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    };
    let listener = Listener::default()
        .with_name("PLAINTEXT".into())
        .with_host("localhost".into())
        .with_port(*CLOSED_PORT);
    BrokerRegistrationRequest::default()
        .with_broker_id(id.into())
        .with_cluster_id(CLUSTER.into())
        .with_incarnation_id(Uuid::new_v4())
        .with_listeners(vec![listener])
        .with_features(supported_features(false).into_iter().map(feature).collect())
        .with_log_dirs(vec![Uuid::from_u64_pair(0xd1, id.unsigned_abs().into())])
}

/// The heartbeat of a broker that has caught up.
pub(crate) fn heartbeat(id: i32, epoch: i64) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest::default()
        .with_broker_id(id.into())
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(1_000_000)
}

/// The fetch of a replica in the first epoch.
pub(crate) fn fetch(replica: i32, offset: i64) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(1)
        .with_fetch_offset(offset)
        .with_last_fetched_epoch(if offset == 0 { 0 } else { 1 });
    let topic = FetchTopic::default()
        .with_topic_id(METADATA_TOPIC_ID)
        .with_partitions(vec![partition]);
    FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(replica.into()))
        .with_topics(vec![topic])
}
