//! A broker without files: it registers, sends heartbeats and answers the queries for log ends.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::{self as m, ApiKey};
use kafka_protocol::protocol::{Decodable, Encodable};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::types::features::supported_features;
use kraftd_core::types::{Epoch, Offset, Timestamp, Uuid};

use super::client::TIMEOUT;
use crate::harness::{CLUSTER_ID, call, connect, hold, now, read_frame, until};

/// Broker 1 has lost the tail of every so many partitions.
pub(super) const CUT_EVERY: i32 = 100;
const OFFSET_OUT_OF_RANGE: i16 = 1;

/// One process of a broker. Its heartbeats end when the test drops it.
#[derive(Default)]
pub(super) struct Mock {
    pub(super) is_ready: AtomicBool,
    /// It accepts connections, and never answers.
    pub(super) hangs: AtomicBool,
    pub(super) slowest_heartbeat_us: AtomicU64,
}

pub(super) fn connect_patiently(port: u16) -> TcpStream {
    let stream = connect(port, None).expect("it listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    stream
}

impl Mock {
    /// Registers as after a crash, and stays fenced until it is ready.
    pub(super) fn start(id: i32, controller: u16) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let request = registration(id, listener.local_addr().expect("bound").port());
        let (mut stream, mut epoch) = (connect_patiently(controller), -1);
        until("the old session has ended", TIMEOUT, || {
            let response = call(&mut stream, 4, &request).expect("a response");
            epoch = response.broker_epoch;
            response.error_code == 0
        });
        let mock = Arc::new(Self::default());
        let [beating, serving] = [(); 2].map(|()| Arc::downgrade(&mock));
        thread::spawn(move || {
            while let Some(mock) = beating.upgrade() {
                let request = m::BrokerHeartbeatRequest::default()
                    .with_broker_id(id.into())
                    .with_broker_epoch(epoch)
                    .with_current_metadata_offset(i32::MAX.into())
                    .with_want_fence(!mock.is_ready.load(SeqCst));
                let start = now();
                if call(&mut stream, 1, &request).is_err() {
                    return;
                }
                mock.slowest_heartbeat_us
                    .fetch_max(start.elapsed().as_micros() as u64, SeqCst);
                hold(Duration::from_millis(20));
            }
        });
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let hangs = serving.upgrade().is_none_or(|it| it.hangs.load(SeqCst));
                thread::spawn(move || serve(id, stream, hangs));
            }
        });
        mock
    }
}

fn registration(id: i32, port: u16) -> m::BrokerRegistrationRequest {
    let features = supported_features(false)
        .into_iter()
        .map(|(name, min, max)| {
            Feature::default()
                .with_name(name.into())
                .with_min_supported_version(min)
                .with_max_supported_version(max)
        });
    let listener = Listener::default()
        .with_name("PLAINTEXT".into())
        .with_host("127.0.0.1".into())
        .with_port(port);
    m::BrokerRegistrationRequest::default()
        .with_broker_id(id.into())
        .with_cluster_id(CLUSTER_ID.into())
        .with_incarnation_id(Uuid::new_v4())
        .with_listeners(vec![listener])
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::from_u64_pair(1, id.unsigned_abs().into())])
}

fn serve(id: i32, mut stream: TcpStream, hangs: bool) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let mut frame = Bytes::from(read_frame(&mut stream)?);
        let header = m::RequestHeader::decode(&mut frame, 2)?;
        let key = ApiKey::try_from(header.request_api_key).expect("a known API");
        let (version, mut out) = (header.request_api_version, vec![0; 4]);
        let header = m::ResponseHeader::default().with_correlation_id(header.correlation_id);
        header.encode(&mut out, key.response_header_version(version))?;
        match key {
            _ if hangs => continue,
            // Only a Fetch for a batch has a limit above 0 bytes.
            ApiKey::Fetch if frame[11] > 0 => batch(frame, version)?.encode(&mut out, version)?,
            ApiKey::Fetch => fetch(id, &frame, &mut out),
            ApiKey::DescribeLogDirs => sizes(id, frame, version)?.encode(&mut out, version)?,
            ApiKey::ListOffsets => list(id, &frame, &mut out),
            ApiKey::DescribeConfigs => {
                let results = vec![m::describe_configs_response::DescribeConfigsResult::default()];
                let response = m::DescribeConfigsResponse::default().with_results(results);
                response.encode(&mut out, version)?;
            }
            _ => versions().encode(&mut out, version)?,
        }
        let length = u32::try_from(out.len() - 4)?;
        out[..4].copy_from_slice(&length.to_be_bytes());
        stream.write_all(&out)?;
    }
}

fn versions() -> m::ApiVersionsResponse {
    let keys = [
        (ApiKey::Fetch, 17),
        (ApiKey::ListOffsets, 7),
        (ApiKey::DescribeConfigs, 4),
        (ApiKey::DescribeLogDirs, 4),
    ];
    let keys = keys.map(|(key, max)| {
        m::api_versions_response::ApiVersion::default()
            .with_api_key(key as i16)
            .with_max_version(max)
    });
    m::ApiVersionsResponse::default().with_api_keys(keys.into())
}

/// The ends of an intact and of a cut log. All records are of epoch 0.
const ENDS: [i64; 2] = [1_000, 500];

/// Selects one of [`ENDS`] for a partition of a request.
fn damage(id: i32, it: &[u8]) -> usize {
    usize::from(id == 1 && i32::from_be_bytes([it[0], it[1], it[2], it[3]]) % CUT_EVERY == 0)
}

/// A partition of a response, without its index.
fn template(partition: &impl Encodable, version: i16) -> Vec<u8> {
    let mut bytes = Vec::new();
    partition.encode(&mut bytes, version).expect("valid");
    bytes.split_off(4)
}

fn list(id: i32, request: &[u8], out: &mut Vec<u8>) {
    let partition = || ListOffsetsPartitionResponse::default().with_leader_epoch(0);
    let at = |offset| template(&partition().with_offset(offset), 7);
    let (start, ends) = (at(0), ENDS.map(at));
    out.extend([0; 4]);
    // The last byte of the timestamp.
    answer_topics(&request[5..], out, (None, 17), |it| match it[15] {
        0xff => &ends[damage(id, it)],
        _ => &start,
    });
}

fn fetch(id: i32, request: &[u8], out: &mut Vec<u8>) {
    let ends = ENDS.map(|end| {
        let epoch = EpochEndOffset::default().with_epoch(0).with_end_offset(end);
        template(&PartitionData::default().with_diverging_epoch(epoch), 17)
    });
    let above = template(
        &PartitionData::default().with_error_code(OFFSET_OUT_OF_RANGE),
        17,
    );
    out.extend([0; 10]);
    // The last byte of the last fetched epoch.
    answer_topics(&request[21..], out, (Some(16), 33), |it| match it[19] {
        0 => &ends[damage(id, it)],
        _ => &above,
    });
}

fn batch(mut request: Bytes, version: i16) -> anyhow::Result<m::FetchResponse> {
    let topic = m::FetchRequest::decode(&mut request, version)?
        .topics
        .remove(0);
    let wanted = &topic.partitions[0];

    let mut batch = BatchBuilder::data(Offset(wanted.fetch_offset), Epoch(0), Timestamp(0));
    batch.push(None, Some(b"message"));
    let partition = PartitionData::default()
        .with_partition_index(wanted.partition)
        .with_records(Some(batch.build().into_bytes()));
    let topic = FetchableTopicResponse::default()
        .with_topic_id(topic.topic_id)
        .with_partitions(vec![partition]);
    Ok(m::FetchResponse::default().with_responses(vec![topic]))
}

/// Each message has one byte.
fn sizes(id: i32, mut request: Bytes, version: i16) -> anyhow::Result<m::DescribeLogDirsResponse> {
    let partition = |index: &i32| {
        DescribeLogDirsPartition::default()
            .with_partition_index(*index)
            .with_partition_size(ENDS[damage(id, &index.to_be_bytes())])
    };
    let wanted = m::DescribeLogDirsRequest::decode(&mut request, version)?.topics;
    let topics = wanted.into_iter().flatten().map(|topic| {
        DescribeLogDirsTopic::default()
            .with_partitions(topic.partitions.iter().map(partition).collect())
            .with_name(topic.topic)
    });
    let directory = DescribeLogDirsResult::default().with_topics(topics.collect());
    Ok(m::DescribeLogDirsResponse::default().with_results(vec![directory]))
}

/// Repeats the topics of a request with an answer for each partition. Tests are not optimised, so
/// with a full decoder the benchmark would measure the mocks.
fn answer_topics<'a>(
    mut topics: &[u8],
    out: &mut Vec<u8>,
    (id_bytes, partition_bytes): (Option<usize>, usize),
    answer: impl Fn(&[u8]) -> &'a [u8],
) {
    for _ in 0..copy_length(&mut topics, out) {
        let length = id_bytes.unwrap_or_else(|| copy_length(&mut topics, out));
        out.extend(topics.copy_to_bytes(length));
        for _ in 0..copy_length(&mut topics, out) {
            out.extend_from_slice(&topics[..4]);
            out.extend_from_slice(answer(topics));
            topics = &topics[partition_bytes..];
        }
        out.push(topics.get_u8());
    }
    out.push(0);
}

/// Copies a compact length, and returns its value.
fn copy_length(from: &mut &[u8], out: &mut Vec<u8>) -> usize {
    let last = from.iter().position(|it| *it < 0x80).expect("a length");
    let bytes = from.copy_to_bytes(last + 1);
    out.extend_from_slice(&bytes);
    bytes
        .iter()
        .rfold(0, |sum, it| sum << 7 | usize::from(it & 0x7f))
        - 1
}
