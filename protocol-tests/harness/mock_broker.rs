//! The registration of a mock broker, and its responses to the queries for log ends.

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

/// Broker 1 has lost the tail of every so many partitions.
pub const CUT_EVERY: i32 = 100;
const OFFSET_OUT_OF_RANGE: i16 = 1;
/// The timestamps with which ListOffsets asks for the start and for the end of a log.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// A new process, as after a crash.
pub fn registration(cluster_id: &str, id: i32, port: u16) -> m::BrokerRegistrationRequest {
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
        .with_cluster_id(cluster_id.to_owned().into())
        .with_incarnation_id(Uuid::new_v4())
        .with_listeners(vec![listener])
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::from_u64_pair(1, id.unsigned_abs().into())])
}

/// The frame that answers a request. `on_compared` gets the topic and the index of each partition
/// whose log start the request asks for, which only a comparison does.
pub fn respond(
    id: i32,
    mut frame: Bytes,
    on_compared: impl FnMut(&[u8], i32),
) -> anyhow::Result<Vec<u8>> {
    let header = m::RequestHeader::decode(&mut frame, 2)?;
    let key = ApiKey::try_from(header.request_api_key).expect("a known API");
    let (version, mut out) = (header.request_api_version, vec![0; 4]);
    let header = m::ResponseHeader::default().with_correlation_id(header.correlation_id);
    header.encode(&mut out, key.response_header_version(version))?;

    match key {
        // Only a Fetch for a batch has a limit above 0 bytes.
        ApiKey::Fetch if frame[11] > 0 => batch(frame, version)?.encode(&mut out, version)?,
        ApiKey::Fetch => fetch(id, &frame, &mut out),
        ApiKey::DescribeLogDirs => sizes(id, frame, version)?.encode(&mut out, version)?,
        ApiKey::ListOffsets => list(id, &frame, &mut out, on_compared),
        ApiKey::DescribeConfigs => {
            let results = vec![m::describe_configs_response::DescribeConfigsResult::default()];
            let response = m::DescribeConfigsResponse::default().with_results(results);
            response.encode(&mut out, version)?;
        }
        _ => versions().encode(&mut out, version)?,
    }

    let length = u32::try_from(out.len() - 4)?;
    out[..4].copy_from_slice(&length.to_be_bytes());
    Ok(out)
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

fn list(id: i32, request: &[u8], out: &mut Vec<u8>, mut on_compared: impl FnMut(&[u8], i32)) {
    let partition = || ListOffsetsPartitionResponse::default().with_leader_epoch(0);
    let at = |offset| template(&partition().with_offset(offset), 7);
    let (start, ends) = (at(0), ENDS.map(at));
    out.extend([0; 4]);
    answer_topics(&request[5..], out, (None, 17), |topic, it| {
        let timestamp = (&it[8..]).get_i64();
        if timestamp == EARLIEST {
            on_compared(topic, (&it[..]).get_i32());
        }
        if timestamp == LATEST {
            &ends[damage(id, it)]
        } else {
            &start
        }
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
    answer_topics(&request[21..], out, (Some(16), 33), |_, it| match it[19] {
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
    mut answer: impl FnMut(&[u8], &[u8]) -> &'a [u8],
) {
    for _ in 0..copy_length(&mut topics, out) {
        let length = id_bytes.unwrap_or_else(|| copy_length(&mut topics, out));
        let topic = topics.split_off(..length).expect("a topic");
        out.extend_from_slice(topic);
        for _ in 0..copy_length(&mut topics, out) {
            out.extend_from_slice(&topics[..4]);
            out.extend_from_slice(answer(topic, topics));
            topics = &topics[partition_bytes..];
        }
        out.push(topics.get_u8());
    }
    out.push(0);
}

/// Copies a compact length, and returns its value.
fn copy_length(from: &mut &[u8], out: &mut Vec<u8>) -> usize {
    let length = compact_length(from);
    out.extend_from_slice(from.split_off(..length.size).expect("a length"));
    length.value
}

pub struct CompactLength {
    pub value: usize,
    /// The bytes of its encoding.
    size: usize,
}

/// The length of the compact array or string with which `bytes` begin.
pub fn compact_length(bytes: &[u8]) -> CompactLength {
    let last = bytes.iter().position(|it| *it < 0x80).expect("a length");
    let encoded = bytes[..=last]
        .iter()
        .rfold(0, |sum, it| sum << 7 | usize::from(it & 0x7f));
    CompactLength {
        value: encoded - 1,
        size: last + 1,
    }
}
