//! Requests to one node without a JVM, which are cheap enough for polling.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::ReplicaState;
use kafka_protocol::messages::{
    BrokerRegistrationRequest, DescribeClusterRequest, DescribeQuorumRequest, RequestHeader,
    ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion as _, Request, StrBytes};
use kraftd_core::types::Uuid;
use kraftd_core::types::features::supported_features;

use super::kind::CLUSTER_ID;
use super::ports::free_port;
use super::wait::until;

/// Only a node that hangs takes this long, even on a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
/// A paused node must not hold up a poll. A busy one can miss this limit, too.
const POLL_TIMEOUT: Duration = Duration::from_millis(800);
const HTTP_TIMEOUT: Duration = Duration::from_secs(60);
const VERSION: i16 = 1;
/// The endpoint type in DescribeCluster.
const CONTROLLERS: i8 = 2;

/// The state of the quorum as its leader reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct View {
    pub(crate) leader: i32,
    pub(crate) epoch: i32,
    /// -1 while unknown.
    pub(crate) high_watermark: i64,
    /// Log end offsets by node; -1 while unknown.
    pub(crate) voters: Vec<(i32, i64)>,
    pub(crate) observers: Vec<(i32, i64)>,
}

/// The user of a listener with PLAIN.
#[derive(Debug, Clone)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

/// The view of the node on this port; `None` if it does not respond or is not the leader.
pub(crate) fn describe_quorum(port: u16, login: Option<&Login>) -> Option<View> {
    describe_quorum_on(&mut connect_for_poll(port, login).ok()?)
}

pub(crate) fn describe_quorum_on(stream: &mut TcpStream) -> Option<View> {
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let answer = call(stream, VERSION, &request).ok()?;
    let partition = answer.topics.first()?.partitions.first()?;
    if answer.error_code != 0 || partition.error_code != 0 {
        return None;
    }
    let ends = |replicas: &[ReplicaState]| {
        let ends = replicas.iter();
        ends.map(|it| (it.replica_id.0, it.log_end_offset))
            .collect()
    };
    Some(View {
        leader: partition.leader_id.0,
        epoch: partition.leader_epoch,
        high_watermark: partition.high_watermark,
        voters: ends(&partition.current_voters),
        observers: ends(&partition.observers),
    })
}

/// Waits until the controller on this port names a leader and `count` registered controllers. An
/// admin client that asks earlier does not ask again for minutes.
#[track_caller]
pub(super) fn until_serves_tools(port: u16, count: usize) {
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLERS);
    until(
        "a leader and registrations",
        Duration::from_secs(90),
        || {
            let stream = connect_for_poll(port, None);
            let answer = stream.and_then(|mut stream| call(&mut stream, 1, &request));
            answer.is_ok_and(|it| it.controller_id.0 >= 0 && it.brokers.len() >= count)
        },
    );
}

/// Connects to a node that must respond, and logs in if the listener requires it.
pub(crate) fn connect(port: u16, login: Option<&Login>) -> io::Result<TcpStream> {
    connect_with_timeout(port, login, RESPONSE_TIMEOUT)
}

/// The same for a node that may be paused. The caller must ask again if no response comes.
pub(crate) fn connect_for_poll(port: u16, login: Option<&Login>) -> io::Result<TcpStream> {
    connect_with_timeout(port, login, POLL_TIMEOUT)
}

fn connect_with_timeout(
    port: u16,
    login: Option<&Login>,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    if let Some(login) = login {
        let mechanism = StrBytes::from_static_str("PLAIN");
        let handshake = SaslHandshakeRequest::default().with_mechanism(mechanism);
        let answer = call(&mut stream, 1, &handshake)?;
        let token = format!("\0{}\0{}", login.user, login.password).into_bytes();
        let token = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        if answer.error_code != 0 || call(&mut stream, 2, &token)?.error_code != 0 {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
    }
    Ok(stream)
}

/// Sends a request and reads its response.
pub(crate) fn call<R: Request>(
    stream: &mut (impl Read + Write),
    version: i16,
    request: &R,
) -> io::Result<R::Response> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(1)
        .with_client_id(Some(StrBytes::from_static_str("compat")));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    let encoded = header
        .encode(&mut frame, R::header_version(version))
        .and_then(|()| request.encode(&mut frame, version));
    encoded.expect("a valid request");
    let length = i32::try_from(frame.len() - 4).expect("short");
    frame[..4].copy_from_slice(&length.to_be_bytes());
    stream.write_all(&frame)?;
    let mut body = Bytes::from(read_frame(stream)?);
    let invalid = |_| io::Error::from(io::ErrorKind::InvalidData);
    ResponseHeader::decode(&mut body, R::Response::header_version(version)).map_err(invalid)?;
    let response = R::Response::decode(&mut body, version).map_err(invalid)?;
    assert!(!body.has_remaining(), "a response of the right length");
    Ok(response)
}

/// The registration of a broker without a process.
pub(crate) fn registration(id: i32) -> BrokerRegistrationRequest {
    let features = supported_features(true).into_iter().map(|(name, _, max)| {
        let feature = Feature::default().with_name(name.into());
        feature.with_max_supported_version(max)
    });
    let listener = Listener::default()
        .with_name("PLAINTEXT".into())
        .with_host("localhost".into())
        .with_port(free_port());
    BrokerRegistrationRequest::default()
        .with_broker_id(id.into())
        .with_cluster_id(CLUSTER_ID.into())
        .with_incarnation_id(Uuid::new_v4())
        .with_listeners(vec![listener])
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::new_v4()])
}

/// The status and the body of a route; `None` if the node does not respond.
pub(crate) fn http_get(port: u16, path: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    stream.set_read_timeout(Some(HTTP_TIMEOUT)).ok()?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}

/// Reads a frame and returns it without its length.
pub(crate) fn read_frame(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    stream.read_exact(&mut head)?;
    let length = usize::try_from(i32::from_be_bytes(head)).unwrap_or(usize::MAX);
    if length > 1 << 20 {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body)?;
    Ok(body)
}
