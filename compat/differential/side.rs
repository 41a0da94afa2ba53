//! One of the two controllers: its process, a connection to it, and its metadata log.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, FetchRequest, FetchResponse, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kraftd_core::records::VersionedRecord;
use kraftd_core::records::batch::Batch;
use kraftd_core::types::Offset;
use kraftd_harness::differential::requests::headers;
use uuid::Uuid;

use super::step::{Step, frame};
use crate::harness::{Builder, CONTROLLER, Cluster, Kind, until};

/// The timeout of responses.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of a response.
const FRAME_BYTES_MAX: usize = 64 << 20;
const API_VERSIONS_KEY: i16 = 18;
const API_VERSIONS_VERSION: i16 = 3;
const FETCH_KEY: i16 = 1;
const FETCH_VERSION: i16 = 17;
/// The log line before an exception that makes a Java controller resign.
const FAULT: &str = "Encountered quorum controller fault";
const FAULT_LINES: usize = 8;
/// NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH and UNKNOWN_LEADER_EPOCH.
const NOT_LEADING: [i16; 3] = [6, 74, 76];
const METADATA_TOPIC: Uuid = Uuid::from_u128(1);

/// A record with its offset.
#[derive(Debug, Clone)]
pub(crate) struct Logged {
    pub(crate) offset: Offset,
    pub(crate) record: VersionedRecord,
}

/// See the module.
pub(crate) struct Side {
    pub(crate) cluster: Cluster,
    is_java: bool,
    stream: Option<TcpStream>,
    correlation: i32,
    /// The offset of the next record, and the epoch of the previous one.
    next: i64,
    epoch: i32,
    /// The epoch of the only voter.
    leader_epoch: i32,
    /// Whether it has resigned since the last check.
    pub(crate) lost_leadership: bool,
    /// Whether the Java controller of the comparison runs Kafka 3.9.
    pub(crate) is_beside_kafka_3: bool,
}

impl Side {
    /// Formats a new directory and starts a controller on it.
    pub(crate) fn start(kind: Kind, lines: &[String], format: &[&str]) -> Self {
        let builder = Builder::standalone(kind).lines(&[&lines.join("\n")]);
        Self {
            cluster: builder.launch(format),
            is_java: matches!(kind, Kind::Java(_)),
            stream: None,
            correlation: 0,
            next: 0,
            epoch: 0,
            leader_epoch: 1,
            lost_leadership: false,
            is_beside_kafka_3: false,
        }
    }

    fn stream(&mut self) -> io::Result<&mut TcpStream> {
        if self.stream.is_none() {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.cluster.port(CONTROLLER)));
            let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.set_nodelay(true)?;
            self.stream = Some(stream);
        }
        Ok(self.stream.as_mut().expect("a new connection"))
    }

    /// Sends one request: this body after a header.
    pub(crate) fn send(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<()> {
        self.correlation += 1;
        let frame = frame(key, version, self.correlation, body);
        let length = i32::try_from(frame.len()).expect("requests are short");
        let stream = self.stream()?;
        stream.write_all(&length.to_be_bytes())?;
        stream.write_all(&frame)
    }

    /// The body of the response to the last request; `None` if the connection was closed instead.
    pub(crate) fn receive(&mut self, key: i16, version: i16) -> io::Result<Option<Bytes>> {
        let correlation = self.correlation;
        let frame = match read_frame(self.stream()?) {
            Err(e) if closed(e.kind()) => {
                self.stream = None;
                return Ok(None);
            }
            Err(e) => {
                // A late response would be mistaken for that to the next request.
                self.stream = None;
                return Err(e);
            }
            Ok(frame) => frame,
        };
        let mut body = Bytes::from(frame);
        let header = ResponseHeader::decode(&mut body, headers(key, version).1);
        let header = header.map_err(io::Error::other)?;
        if header.correlation_id != correlation {
            return Err(io::Error::other("the response to another request"));
        }
        Ok(Some(body))
    }

    /// Sends each request on a connection of its own, and only then reads the responses.
    pub(crate) fn call_at_once(&mut self, steps: &[Step]) -> Vec<Option<Bytes>> {
        let sent = Vec::from_iter(steps.iter().map(|step| {
            let body = step.body(None).expect("a valid request");
            self.send(step.key(), step.outer_version(), &body)
                .expect("it is running");
            (self.stream.take(), self.correlation)
        }));
        let responses = steps.iter().zip(sent).map(|(step, connection)| {
            (self.stream, self.correlation) = connection;
            let response = self.receive(step.key(), step.outer_version());
            response.expect("a response")
        });
        responses.collect()
    }

    /// Sends a request that is never rejected and returns the response. `None` if Java's controller
    /// has closed the connection, as it sometimes does after some 13,000 requests without a log
    /// line. kraftd must not.
    fn call(&mut self, key: i16, version: i16, body: &[u8]) -> Option<Bytes> {
        self.send(key, version, body).expect("it is running");
        let response = self.receive(key, version).expect("a response");
        assert!(response.is_some() || self.is_java, "the connection stays");
        response
    }

    /// The lowest and the highest version of each API that it advertises, by key.
    pub(crate) fn apis(&mut self) -> BTreeMap<i16, (i16, i16)> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("differential"))
            .with_client_software_version(StrBytes::from_static_str("1"));
        let mut body = BytesMut::new();
        request
            .encode(&mut body, API_VERSIONS_VERSION)
            .expect("valid");
        let response = self.call(API_VERSIONS_KEY, API_VERSIONS_VERSION, &body);
        let mut response = response.expect("the connection stays");
        let response = ApiVersionsResponse::decode(&mut response, API_VERSIONS_VERSION);
        let served = response.expect("a response").api_keys;
        let ranges = served
            .iter()
            .map(|api| (api.api_key, (api.min_version, api.max_version)));
        ranges.collect()
    }

    /// The last logged exception that made a Java controller resign, or an empty text.
    pub(crate) fn fault(&self) -> String {
        let lines = self.cluster[CONTROLLER].lines_from(FAULT, FAULT_LINES);
        let lines = lines.iter().map(|line| format!("\n      {line}"));
        lines.collect()
    }

    /// The new records since the last call, fetched like an observer.
    pub(crate) fn new_records(&mut self) -> Vec<Logged> {
        let mut records = Vec::new();
        until("the end of the log", TIMEOUT, || match self.fetch() {
            Some((batches, high_watermark)) => {
                for batch in batches {
                    batch.verify_crc().expect("an intact batch");
                    self.next = batch.end_offset().0;
                    self.epoch = batch.epoch().0;
                    if !batch.is_control() {
                        records.extend(logged(&batch));
                    }
                }
                self.next >= high_watermark
            }
            None => false,
        });
        records
    }

    /// `None` if it does not lead in the known epoch (which is updated), or if Java has closed the
    /// connection.
    fn fetch(&mut self) -> Option<(Vec<Batch>, i64)> {
        let partition = FetchPartition::default()
            .with_current_leader_epoch(self.leader_epoch)
            .with_fetch_offset(self.next)
            .with_last_fetched_epoch(self.epoch)
            .with_partition_max_bytes(8 << 20);
        let topic = FetchTopic::default()
            .with_topic_id(METADATA_TOPIC)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_wait_ms(0)
            .with_max_bytes(8 << 20)
            .with_topics(vec![topic]);
        let mut body = BytesMut::new();
        request.encode(&mut body, FETCH_VERSION).expect("valid");
        let mut response = self.call(FETCH_KEY, FETCH_VERSION, &body)?;
        let response = FetchResponse::decode(&mut response, FETCH_VERSION).expect("a response");
        let partition = &response.responses.first().expect("the topic").partitions[0];
        if NOT_LEADING.contains(&partition.error_code) {
            self.lost_leadership = true;
            self.leader_epoch = partition.current_leader.leader_epoch;
            return None;
        }
        let code = (response.error_code, partition.error_code);
        assert_eq!(code, (0, 0), "fetch at offset {}", self.next);
        let mut bytes = partition.records.clone().unwrap_or_default();
        let mut batches = Vec::new();
        while let Some(batch) = Batch::take_from(&mut bytes).expect("whole batches") {
            batches.push(batch);
        }
        assert!(!bytes.has_remaining(), "whole batches");
        Some((batches, partition.high_watermark))
    }
}

fn logged(batch: &Batch) -> Vec<Logged> {
    let records = batch.records().map(|record| {
        let record = record.expect("an intact batch");
        let value = record.value.expect("metadata records have values");
        Logged {
            offset: record.offset,
            record: VersionedRecord::decode(&value).expect("a record of this release"),
        }
    });
    records.collect()
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = [0; 4];
    stream.read_exact(&mut head)?;
    let length = usize::try_from(i32::from_be_bytes(head)).unwrap_or(usize::MAX);
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other("a response that is too large"));
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body)?;
    Ok(body)
}

const fn closed(kind: io::ErrorKind) -> bool {
    matches!(
        kind,
        io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::BrokenPipe
    )
}
