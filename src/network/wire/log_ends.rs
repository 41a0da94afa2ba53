//! The requests that read the extent of a broker's replicas, and the meaning of their responses.

use std::collections::HashMap;

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{self as m, BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::types::ErrorCode;
use kraftd_core::types::log_end::{LogSize, NoLogEnd, QueriedPartition};

/// The replica id for which followers answer too, and the high watermark is no limit.
const DEBUGGING_REPLICA: BrokerId = BrokerId(-2);
const CONSUMER_REPLICA: BrokerId = BrokerId(-1);
/// The special timestamps of ListOffsets.
const EARLIEST_TIMESTAMP: i64 = -2;
const LATEST_TIMESTAMP: i64 = -1;
/// The session epoch of a fetch that creates no session (KIP-227).
pub(super) const SESSIONLESS_EPOCH: i32 = -1;
/// The offset of ListOffsets if a search by time finds no message.
const NO_OFFSET: i64 = -1;

/// The offset that ListOffsets returns for one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listed {
    pub(crate) offset: i64,
    /// The leader epoch at the offset. At the end of a log, this is the partition's epoch and says
    /// nothing about the records.
    pub(crate) epoch: Option<i32>,
}

/// The replica's highest epoch up to the requested one, and the offset after its records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetched {
    pub(crate) epoch: i32,
    pub(crate) end: i64,
    pub(crate) log_start: i64,
    pub(crate) watermark: i64,
}

#[derive(Clone, Copy, Debug)]
pub enum Edge {
    Start,
    End,
    HighWatermark,
    /// The end for consumers with `read_committed`.
    Stable,
}

pub(crate) fn list_offsets(batch: &[QueriedPartition], edge: Edge) -> m::ListOffsetsRequest {
    let (replica, timestamp) = match edge {
        Edge::Start => (DEBUGGING_REPLICA, EARLIEST_TIMESTAMP),
        Edge::End => (DEBUGGING_REPLICA, LATEST_TIMESTAMP),
        Edge::HighWatermark | Edge::Stable => (CONSUMER_REPLICA, LATEST_TIMESTAMP),
    };

    let times = Vec::from_iter(batch.iter().map(|partition| (partition, timestamp)));
    list_by_time(&times)
        .with_replica_id(replica)
        .with_isolation_level(matches!(edge, Edge::Stable).into())
}

/// Asks for the first message of each partition that has at least this timestamp.
pub(crate) fn list_by_time(times: &[(&QueriedPartition, i64)]) -> m::ListOffsetsRequest {
    let partition = |(queried, timestamp): &(&QueriedPartition, i64)| {
        ListOffsetsPartition::default()
            .with_partition_index(queried.index.0)
            .with_current_leader_epoch(queried.current_leader_epoch())
            .with_timestamp(*timestamp)
    };

    let topics = times.chunk_by(|(one, _), (other, _)| one.topic == other.topic);
    let topics = topics.map(|all| {
        let (first, _) = all[0];
        ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_string(first.topic.to_string())))
            .with_partitions(all.iter().map(partition).collect())
    });

    m::ListOffsetsRequest::default()
        .with_replica_id(DEBUGGING_REPLICA)
        .with_topics(topics.collect())
}

/// The offsets in a ListOffsets response, in the order of `batch` and not in the broker's. An
/// offset is `None` if a search by time has found no message.
pub(crate) fn offsets_in<'a>(
    batch: impl ExactSizeIterator<Item = &'a QueriedPartition>,
    response: &m::ListOffsetsResponse,
) -> Vec<Result<Option<Listed>, NoLogEnd>> {
    let mut found = HashMap::with_capacity(batch.len());
    for topic in &response.topics {
        for listed in &topic.partitions {
            found.insert((topic.name.as_str(), listed.partition_index), listed);
        }
    }

    let read = |partition: &QueriedPartition| {
        let listed = found.get(&(&*partition.topic, partition.index.0));
        let listed = listed.ok_or(NoLogEnd::Unavailable)?;
        match ErrorCode::of(listed.error_code) {
            ErrorCode::None if listed.offset >= 0 => Ok(Some(Listed {
                offset: listed.offset,
                epoch: (listed.leader_epoch >= 0).then_some(listed.leader_epoch),
            })),
            ErrorCode::None if listed.offset == NO_OFFSET => Ok(None),
            code => Err(unavailable_reason(code)),
        }
    };
    batch.map(read).collect()
}

/// Asks for the sizes of these logs. Needs DESCRIBE on the cluster.
pub(crate) fn describe_sizes(partitions: &[&QueriedPartition]) -> m::DescribeLogDirsRequest {
    let topics = partitions.chunk_by(|one, other| one.topic == other.topic);
    let topics = topics.map(|all| {
        DescribableLogDirTopic::default()
            .with_topic(TopicName(StrBytes::from_string(all[0].topic.to_string())))
            .with_partitions(all.iter().map(|partition| partition.index.0).collect())
    });
    m::DescribeLogDirsRequest::default().with_topics(Some(topics.collect()))
}

/// The bytes of each log, in the order of `partitions`.
pub(crate) fn sizes(
    partitions: &[&QueriedPartition],
    response: &m::DescribeLogDirsResponse,
) -> Vec<LogSize> {
    if ErrorCode::of(response.error_code) == ErrorCode::ClusterAuthorizationFailed {
        return vec![LogSize::Denied; partitions.len()];
    }

    let mut found = HashMap::with_capacity(partitions.len());
    for topic in response.results.iter().flat_map(|dir| &dir.topics) {
        // A future log is the incomplete copy of a replica that moves to another directory.
        for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
            let key = (topic.name.as_str(), log.partition_index);
            found.insert(key, log.partition_size);
        }
    }

    let size_of = |partition: &&QueriedPartition| {
        let size = found.get(&(&*partition.topic, partition.index.0));
        let bytes = size.copied().filter(|bytes| *bytes >= 0);
        bytes.map_or(LogSize::Failed, LogSize::Bytes)
    };
    partitions.iter().map(size_of).collect()
}

/// Fetches as a consumer that has read each epoch far beyond its end. The broker corrects that
/// with the true end (KIP-595), instead of returning messages.
pub(crate) fn fetch(epochs: &[(&QueriedPartition, i32)]) -> m::FetchRequest {
    let partition = |(queried, epoch): &(&QueriedPartition, i32)| {
        FetchPartition::default()
            .with_partition(queried.index.0)
            .with_current_leader_epoch(queried.current_leader_epoch())
            .with_fetch_offset(i64::MAX)
            .with_last_fetched_epoch(*epoch)
    };

    let topics = epochs.chunk_by(|(one, _), (other, _)| one.topic_id == other.topic_id);
    let topics = topics.map(|all| {
        let (first, _) = all[0];
        FetchTopic::default()
            .with_topic_id(first.topic_id)
            .with_partitions(all.iter().map(partition).collect())
    });

    m::FetchRequest::default()
        .with_max_bytes(0)
        .with_session_epoch(SESSIONLESS_EPOCH)
        .with_topics(topics.collect())
}

/// The ends of the epochs in a Fetch response, in the order of `epochs`. An end is `None` for an
/// epoch above all epochs of the replica.
pub(crate) fn epoch_ends(
    epochs: &[(&QueriedPartition, i32)],
    response: &m::FetchResponse,
) -> Vec<Result<Option<Fetched>, NoLogEnd>> {
    let missing = if response.throttle_time_ms > 0 {
        NoLogEnd::Throttled
    } else {
        NoLogEnd::Unavailable
    };

    let mut by_partition = HashMap::with_capacity(epochs.len());
    for topic in &response.responses {
        let partitions = topic.partitions.iter();
        by_partition.extend(partitions.map(|data| ((topic.topic_id, data.partition_index), data)));
    }

    let read = |(partition, _): &(&QueriedPartition, i32)| {
        let data = by_partition.get(&(partition.topic_id, partition.index.0));
        let data = data.ok_or(missing)?;
        let epoch = data.diverging_epoch.epoch;
        let end = data.diverging_epoch.end_offset;
        match ErrorCode::of(data.error_code) {
            ErrorCode::None if epoch >= 0 && end >= 0 => Ok(Some(Fetched {
                epoch,
                end,
                log_start: data.log_start_offset,
                watermark: data.high_watermark,
            })),
            ErrorCode::OffsetOutOfRange => Ok(None),
            code => Err(unavailable_reason(code)),
        }
    };
    epochs.iter().map(read).collect()
}

const fn unavailable_reason(code: ErrorCode) -> NoLogEnd {
    match code {
        ErrorCode::TopicAuthorizationFailed => NoLogEnd::Denied,
        _ => NoLogEnd::Unavailable,
    }
}
