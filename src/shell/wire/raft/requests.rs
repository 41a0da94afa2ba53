//! Decodes raft requests. Requests that do not name the metadata partition get their response here.

use kafka_protocol::messages::{self as m, BrokerId};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::raft;
use kraftd_core::types::ids::{METADATA_TOPIC, METADATA_TOPIC_ID};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Uuid};

use super::{local_status, only, text};

/// A request for the consensus core, or the response to one for another partition.
pub(crate) type Decoded<R> = Result<raft::Request, R>;

fn cluster(id: Option<StrBytes>) -> Option<String> {
    id.map(|id| id.as_str().to_owned())
}

/// The error of a request that does not name exactly the metadata partition.
fn misaddressed(id: Option<&StrBytes>, cluster_id: &str) -> i16 {
    match id {
        Some(id) if id.as_str() != cluster_id => ErrorCode::InconsistentClusterId.code(),
        _ => ErrorCode::InvalidRequest.code(),
    }
}

fn voter(id: BrokerId, directory: Uuid) -> Option<ReplicaKey> {
    (id.0 >= 0).then_some(ReplicaKey {
        id: NodeId(id.0),
        directory,
    })
}

/// Converts a Fetch request. Topics have no id below version 13, so such a request cannot name the
/// metadata topic.
pub(crate) fn fetch(
    request: m::FetchRequest,
    version: i16,
    cluster_id: &str,
) -> Decoded<m::FetchResponse> {
    let replica = if version >= 15 {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    let code = misaddressed(request.cluster_id.as_ref(), cluster_id);
    let rejected = || m::FetchResponse::default().with_error_code(code);
    let topic = only(request.topics)
        .filter(|topic| topic.topic_id == METADATA_TOPIC_ID)
        .ok_or_else(rejected)?;
    let partition = only(topic.partitions)
        .filter(|partition| partition.partition == 0)
        .ok_or_else(rejected)?;
    Ok(raft::Request::Fetch(raft::FetchRequest {
        cluster_id: cluster(request.cluster_id),
        replica: ReplicaKey {
            id: NodeId(replica.0),
            directory: partition.replica_directory_id,
        },
        current_leader_epoch: partition.current_leader_epoch,
        fetch_offset: partition.fetch_offset,
        last_fetched_epoch: partition.last_fetched_epoch,
        high_watermark: partition.high_watermark,
        max_wait_ms: request.max_wait_ms,
        max_bytes: request.max_bytes,
        declines_leadership: local_status::is_marked(&request.unknown_tagged_fields),
    }))
}

pub(crate) fn fetch_snapshot(
    request: m::FetchSnapshotRequest,
    cluster_id: &str,
) -> Decoded<m::FetchSnapshotResponse> {
    use kafka_protocol::messages::fetch_snapshot_response::{PartitionSnapshot, TopicSnapshot};

    let code = misaddressed(request.cluster_id.as_ref(), cluster_id);
    let rejected = || m::FetchSnapshotResponse::default().with_error_code(code);
    let topic = only(request.topics).ok_or_else(rejected)?;
    let name = topic.name;
    let partition = only(topic.partitions).ok_or_else(rejected)?;
    let of_this_cluster = request
        .cluster_id
        .as_ref()
        .is_none_or(|id| id.as_str() == cluster_id);
    if !of_this_cluster {
        return Err(rejected());
    }
    if name.as_str() != METADATA_TOPIC || partition.partition != 0 {
        let partition = PartitionSnapshot::default()
            .with_index(partition.partition)
            .with_error_code(ErrorCode::UnknownTopicOrPartition.code());
        let topic = TopicSnapshot::default()
            .with_name(name)
            .with_partitions(vec![partition]);
        return Err(m::FetchSnapshotResponse::default().with_topics(vec![topic]));
    }
    Ok(raft::Request::FetchSnapshot(raft::FetchSnapshotRequest {
        cluster_id: cluster(request.cluster_id),
        replica: ReplicaKey {
            id: NodeId(request.replica_id.0),
            directory: partition.replica_directory_id,
        },
        current_leader_epoch: partition.current_leader_epoch,
        id: OffsetAndEpoch {
            offset: Offset(partition.snapshot_id.end_offset),
            epoch: Epoch(partition.snapshot_id.epoch),
        },
        position: partition.position,
        max_bytes: request.max_bytes,
    }))
}

/// The metadata partition in a request, or the response with an error. Each message has its own
/// types for the same fields.
macro_rules! partition {
    ($request:ident, $cluster_id:ident, $response:ident) => {
        only($request.topics)
            .filter(|topic| topic.topic_name.as_str() == METADATA_TOPIC)
            .and_then(|topic| only(topic.partitions))
            .filter(|partition| partition.partition_index == 0)
            .ok_or_else(|| {
                let code = misaddressed($request.cluster_id.as_ref(), $cluster_id);
                m::$response::default().with_error_code(code)
            })
    };
}

pub(crate) fn vote(request: m::VoteRequest, cluster_id: &str) -> Decoded<m::VoteResponse> {
    let partition = partition!(request, cluster_id, VoteResponse)?;
    let asks_for_status = request
        .unknown_tagged_fields
        .contains_key(&local_status::TAG);
    let kind = if asks_for_status {
        raft::Request::StatusQuery
    } else {
        raft::Request::Vote
    };

    Ok(kind(raft::VoteRequest {
        cluster_id: cluster(request.cluster_id),
        voter: voter(request.voter_id, partition.voter_directory_id),
        candidate: ReplicaKey {
            id: NodeId(partition.replica_id.0),
            directory: partition.replica_directory_id,
        },
        epoch: Epoch(partition.replica_epoch),
        last_epoch: Epoch(partition.last_offset_epoch),
        last_offset: Offset(partition.last_offset),
        pre_vote: partition.pre_vote,
    }))
}

pub(crate) fn begin_quorum_epoch(
    request: m::BeginQuorumEpochRequest,
    cluster_id: &str,
) -> Decoded<m::BeginQuorumEpochResponse> {
    let partition = partition!(request, cluster_id, BeginQuorumEpochResponse)?;
    let endpoints = request
        .leader_endpoints
        .into_iter()
        .map(|end| (end.name.to_string(), end.host.to_string(), end.port))
        .collect();
    Ok(raft::Request::BeginQuorumEpoch(
        raft::BeginQuorumEpochRequest {
            cluster_id: cluster(request.cluster_id),
            voter: voter(request.voter_id, partition.voter_directory_id),
            leader_id: NodeId(partition.leader_id.0),
            epoch: Epoch(partition.leader_epoch),
            endpoints,
        },
    ))
}

pub(crate) fn end_quorum_epoch(
    request: m::EndQuorumEpochRequest,
    version: i16,
    cluster_id: &str,
) -> Decoded<m::EndQuorumEpochResponse> {
    let partition = partition!(request, cluster_id, EndQuorumEpochResponse)?;
    let preferred = if version == 0 {
        let key = |id: i32| ReplicaKey {
            id: NodeId(id),
            directory: Uuid::nil(),
        };
        partition
            .preferred_successors
            .into_iter()
            .map(key)
            .collect()
    } else {
        let candidates = partition.preferred_candidates.into_iter();
        candidates
            .map(|candidate| ReplicaKey {
                id: NodeId(candidate.candidate_id.0),
                directory: candidate.candidate_directory_id,
            })
            .collect()
    };
    Ok(raft::Request::EndQuorumEpoch(raft::EndQuorumEpochRequest {
        cluster_id: cluster(request.cluster_id),
        leader_id: NodeId(partition.leader_id.0),
        epoch: Epoch(partition.leader_epoch),
        preferred,
    }))
}

/// Converts a DescribeQuorum request. Unless it names only the metadata partition, each of its
/// partitions gets an error.
pub(crate) fn describe_quorum(
    request: m::DescribeQuorumRequest,
) -> Decoded<m::DescribeQuorumResponse> {
    let partitions = match &request.topics[..] {
        [topic] if topic.topic_name.as_str() == METADATA_TOPIC => &topic.partitions[..],
        _ => &[],
    };
    if !matches!(partitions, [partition] if partition.partition_index == 0) {
        return Err(unknown_quorum(request));
    }

    let asks_for_status = request
        .unknown_tagged_fields
        .contains_key(&local_status::TAG);
    if asks_for_status {
        Ok(raft::Request::DescribeLocalStatus)
    } else {
        Ok(raft::Request::DescribeQuorum(raft::DescribeQuorumRequest))
    }
}

fn unknown_quorum(request: m::DescribeQuorumRequest) -> m::DescribeQuorumResponse {
    use kafka_protocol::messages::describe_quorum_response::{PartitionData, TopicData};

    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
                .with_error_message(Some(text(
                    "This server does not host this topic-partition.",
                )))
        });
        TopicData::default()
            .with_topic_name(topic.topic_name)
            .with_partitions(partitions.collect())
    });
    m::DescribeQuorumResponse::default().with_topics(topics.collect())
}
