//! Decodes raft requests. Requests that do not name the metadata partition get their response here.

use kafka_protocol::messages::{self as m, BrokerId};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::raft;
use kraftd_core::types::ids::{METADATA_TOPIC, METADATA_TOPIC_ID};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, ReplicaKey, Uuid};

use super::{local_status, metadata_partition, offset_and_epoch, only, replica_key};

/// A request for the consensus core, or the response to one for another partition.
pub(crate) type Decoded<R> = Result<raft::Request, R>;

fn owned_cluster_id(id: Option<StrBytes>) -> Option<String> {
    id.map(|id| id.as_str().to_owned())
}

/// The error of a request that does not name exactly the metadata partition.
fn wrong_partition_code(id: Option<&StrBytes>, cluster_id: &str) -> i16 {
    match id {
        Some(id) if id.as_str() != cluster_id => ErrorCode::InconsistentClusterId.code(),
        _ => ErrorCode::InvalidRequest.code(),
    }
}

/// The voter that a request is meant for; `None` if the request does not name one.
fn target_voter(id: BrokerId, directory: Uuid) -> Option<ReplicaKey> {
    (id.0 >= 0).then_some(replica_key(id.0, directory))
}

/// Converts a Fetch request. Topics have no id below version 13, so such a request cannot name the
/// metadata topic.
pub(crate) fn fetch(
    request: m::FetchRequest,
    version: i16,
    cluster_id: &str,
) -> Decoded<m::FetchResponse> {
    let code = wrong_partition_code(request.cluster_id.as_ref(), cluster_id);
    let rejected = || m::FetchResponse::default().with_error_code(code);
    let partition = only(request.topics)
        .filter(|topic| topic.topic_id == METADATA_TOPIC_ID)
        .and_then(|topic| only(topic.partitions))
        .filter(|partition| partition.partition == 0)
        .ok_or_else(rejected)?;

    // KIP-903 has moved the id of the replica into a tagged field.
    let replica = if version >= 15 {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };

    Ok(raft::Request::Fetch(raft::FetchRequest {
        cluster_id: owned_cluster_id(request.cluster_id),
        replica: replica_key(replica.0, partition.replica_directory_id),
        current_leader_epoch: partition.current_leader_epoch,
        fetch_offset: partition.fetch_offset,
        last_fetched_epoch: partition.last_fetched_epoch,
        high_watermark: partition.high_watermark,
        max_wait_ms: request.max_wait_ms,
        max_bytes: request.max_bytes,
        declines_leadership: local_status::has_tag(&request.unknown_tagged_fields),
    }))
}

pub(crate) fn fetch_snapshot(
    request: m::FetchSnapshotRequest,
    cluster_id: &str,
) -> Decoded<m::FetchSnapshotResponse> {
    use m::fetch_snapshot_response::{PartitionSnapshot, TopicSnapshot};

    let code = wrong_partition_code(request.cluster_id.as_ref(), cluster_id);
    let rejected = || m::FetchSnapshotResponse::default().with_error_code(code);
    let topic = only(request.topics).ok_or_else(rejected)?;
    let partition = only(topic.partitions).ok_or_else(rejected)?;
    if code == ErrorCode::InconsistentClusterId.code() {
        return Err(rejected());
    }

    // Unlike the other requests, FetchSnapshot reports an unknown partition with an error code in
    // that partition, not at the top level.
    if topic.name.as_str() != METADATA_TOPIC || partition.partition != 0 {
        let partition = PartitionSnapshot::default()
            .with_index(partition.partition)
            .with_error_code(ErrorCode::UnknownTopicOrPartition.code());
        let topic = TopicSnapshot::default()
            .with_name(topic.name)
            .with_partitions(vec![partition]);
        return Err(m::FetchSnapshotResponse::default().with_topics(vec![topic]));
    }

    let id = partition.snapshot_id;
    Ok(raft::Request::FetchSnapshot(raft::FetchSnapshotRequest {
        cluster_id: owned_cluster_id(request.cluster_id),
        replica: replica_key(request.replica_id.0, partition.replica_directory_id),
        current_leader_epoch: partition.current_leader_epoch,
        id: offset_and_epoch(id.end_offset, id.epoch),
        position: partition.position,
        max_bytes: request.max_bytes,
    }))
}

pub(crate) fn vote(request: m::VoteRequest, cluster_id: &str) -> Decoded<m::VoteResponse> {
    let code = wrong_partition_code(request.cluster_id.as_ref(), cluster_id);
    let rejected = || m::VoteResponse::default().with_error_code(code);
    let partition = metadata_partition!(request.topics).ok_or_else(rejected)?;

    let asks_for_status = local_status::has_tag(&request.unknown_tagged_fields);
    let kind = if asks_for_status {
        raft::Request::StatusQuery
    } else {
        raft::Request::Vote
    };

    Ok(kind(raft::VoteRequest {
        cluster_id: owned_cluster_id(request.cluster_id),
        voter: target_voter(request.voter_id, partition.voter_directory_id),
        candidate: replica_key(partition.replica_id.0, partition.replica_directory_id),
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
    let code = wrong_partition_code(request.cluster_id.as_ref(), cluster_id);
    let rejected = || m::BeginQuorumEpochResponse::default().with_error_code(code);
    let partition = metadata_partition!(request.topics).ok_or_else(rejected)?;

    let listeners = request.leader_endpoints.iter();
    let endpoints = listeners.map(|end| (end.name.to_string(), end.host.to_string(), end.port));
    let announcement = raft::BeginQuorumEpochRequest {
        cluster_id: owned_cluster_id(request.cluster_id),
        voter: target_voter(request.voter_id, partition.voter_directory_id),
        leader_id: NodeId(partition.leader_id.0),
        epoch: Epoch(partition.leader_epoch),
        endpoints: endpoints.collect(),
    };
    Ok(raft::Request::BeginQuorumEpoch(announcement))
}

pub(crate) fn end_quorum_epoch(
    request: m::EndQuorumEpochRequest,
    version: i16,
    cluster_id: &str,
) -> Decoded<m::EndQuorumEpochResponse> {
    let code = wrong_partition_code(request.cluster_id.as_ref(), cluster_id);
    let rejected = || m::EndQuorumEpochResponse::default().with_error_code(code);
    let partition = metadata_partition!(request.topics).ok_or_else(rejected)?;

    // Version 0 names the successors without their directories.
    let preferred = if version == 0 {
        let ids = partition.preferred_successors.into_iter();
        ids.map(|id| replica_key(id, Uuid::nil())).collect()
    } else {
        let candidates = partition.preferred_candidates.iter();
        candidates
            .map(|voter| replica_key(voter.candidate_id.0, voter.candidate_directory_id))
            .collect()
    };

    Ok(raft::Request::EndQuorumEpoch(raft::EndQuorumEpochRequest {
        cluster_id: owned_cluster_id(request.cluster_id),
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
        return Err(unknown_partition_response(request));
    }

    let asks_for_status = local_status::has_tag(&request.unknown_tagged_fields);
    if asks_for_status {
        Ok(raft::Request::DescribeLocalStatus)
    } else {
        Ok(raft::Request::DescribeQuorum(raft::DescribeQuorumRequest))
    }
}

fn unknown_partition_response(request: m::DescribeQuorumRequest) -> m::DescribeQuorumResponse {
    use m::describe_quorum_response::{PartitionData, TopicData};

    let message = "This server does not host this topic-partition.";
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
                .with_error_message(Some(message.into()))
        });
        TopicData::default()
            .with_topic_name(topic.topic_name)
            .with_partitions(partitions.collect())
    });
    m::DescribeQuorumResponse::default().with_topics(topics.collect())
}
