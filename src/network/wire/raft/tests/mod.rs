//! Raft messages in versions that no recorded traffic has.

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::{self as m, BrokerId};
use kafka_protocol::protocol::{Decodable, Encodable};
use kraftd_core::raft::{self, LeaderHint, RaftError};
use kraftd_core::types::ids::METADATA_TOPIC_ID;
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch, ReplicaKey, Uuid};

use super::*;

const CLUSTER: &str = "Wzcj35nCRX2Fr9sV_scdUw";

/// The first fetch of a broker, as a Java broker sends it.
fn first_fetch() -> m::FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(3)
        .with_fetch_offset(7)
        .with_last_fetched_epoch(2)
        .with_replica_directory_id(Uuid::from_u128(5))
        .with_high_watermark(6);
    let topic = FetchTopic::default()
        .with_topic_id(METADATA_TOPIC_ID)
        .with_partitions(vec![partition]);
    m::FetchRequest::default()
        .with_cluster_id(Some(text(CLUSTER)))
        .with_replica_id(BrokerId(4))
        .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(2)))
        .with_max_wait_ms(500)
        .with_max_bytes(1_048_576)
        .with_topics(vec![topic])
}

fn hint() -> LeaderHint {
    LeaderHint {
        leader: Some(NodeId(1)),
        epoch: Epoch(4),
        endpoint: Some(("127.0.0.1".to_owned(), 19093)),
    }
}

/// A message as a peer decodes it.
fn received<M: Encodable + Decodable>(message: &M, version: i16) -> M {
    let mut bytes = bytes::BytesMut::new();
    message.encode(&mut bytes, version).unwrap();
    M::decode(&mut bytes, version).unwrap()
}

#[test]
fn fetch_names_its_replica_where_the_version_has_it() {
    for (version, id) in [(13, 4), (14, 4), (15, 2), (18, 2)] {
        let Ok(raft::Request::Fetch(fetch)) = requests::fetch(first_fetch(), version, CLUSTER)
        else {
            panic!("v{version} is supported");
        };
        assert_eq!(fetch.replica.id, NodeId(id));
        assert_eq!(fetch.replica.directory, Uuid::from_u128(5));
        assert_eq!(fetch.current_leader_epoch, 3);
        assert_eq!(fetch.fetch_offset, 7);
        assert_eq!(fetch.last_fetched_epoch, 2);
        assert_eq!(fetch.high_watermark, 6);
        assert_eq!((fetch.max_wait_ms, fetch.max_bytes), (500, 1_048_576));
    }
}

#[test]
fn fetch_by_topic_name_is_rejected() {
    // What a v12 body decodes to: a name and no id.
    let mut request = first_fetch();
    request.topics[0].topic = metadata_topic();
    request.topics[0].topic_id = Uuid::nil();
    let rejected = requests::fetch(request, 12, CLUSTER).unwrap_err();
    assert_eq!(rejected.error_code, 42);
    assert!(rejected.responses.is_empty());
}

#[test]
fn fetch_response_has_endpoints_since_version_17() {
    let response = raft::FetchResponse {
        error: RaftError::Partition(ErrorCode::FencedLeaderEpoch),
        hint: hint(),
        high_watermark: -1,
        log_start: Offset(0),
        diverging: None,
        snapshot: None,
        records: Bytes::new(),
        leader: Default::default(),
    };
    for version in 13..=18 {
        let message = received(&responses::fetch(&response, version), version);
        let topic = &message.responses[0];
        assert_eq!(topic.topic_id, METADATA_TOPIC_ID);
        let partition = &topic.partitions[0];
        assert_eq!(partition.error_code, 74);
        assert_eq!(partition.current_leader.leader_id, BrokerId(1));
        assert_eq!(partition.current_leader.leader_epoch, 4);
        assert_eq!(partition.last_stable_offset, -1);
        assert_eq!(partition.diverging_epoch.end_offset, -1);
        assert_eq!(partition.snapshot_id.end_offset, -1);
        assert_eq!(message.node_endpoints.len(), usize::from(version >= 17));
    }
}

#[test]
fn votes_are_converted_in_every_version() {
    use kafka_protocol::messages::vote_request::{PartitionData, TopicData};

    let partition = PartitionData::default()
        .with_replica_epoch(5)
        .with_replica_id(BrokerId(3))
        .with_last_offset_epoch(4)
        .with_last_offset(99);
    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![partition]);
    let request = m::VoteRequest::default().with_topics(vec![topic]);
    let parse = |request: &m::VoteRequest, version| {
        let Ok(raft::Request::Vote(vote)) = requests::vote(received(request, version), CLUSTER)
        else {
            panic!("v{version} is supported");
        };
        vote
    };
    let vote = parse(&request, 0);
    assert_eq!(vote.voter, None);
    assert_eq!(vote.candidate.id, NodeId(3));
    assert_eq!((vote.epoch, vote.last_epoch), (Epoch(5), Epoch(4)));
    assert_eq!(vote.last_offset, Offset(99));

    let mut request = request.with_voter_id(BrokerId(1));
    request.topics[0].partitions[0].voter_directory_id = Uuid::from_u128(8);
    request.topics[0].partitions[0].pre_vote = true;
    let vote = parse(&request, 2);
    let key = ReplicaKey {
        id: NodeId(1),
        directory: Uuid::from_u128(8),
    };
    assert_eq!(vote.voter, Some(key));
    assert!(vote.pre_vote);

    request.topics[0].partitions[0].partition_index = 1;
    assert_eq!(requests::vote(request, CLUSTER).unwrap_err().error_code, 42);

    let response = raft::VoteResponse {
        error: RaftError::None,
        hint: hint(),
        granted: true,
        local_status: None,
    };
    for version in 0..=2 {
        let message = received(&responses::vote(&response, version), version);
        assert!(message.topics[0].partitions[0].vote_granted);
        assert_eq!(message.node_endpoints.len(), usize::from(version >= 1));
    }
}

#[test]
fn end_quorum_epoch_names_successors_in_every_version() {
    use kafka_protocol::messages::end_quorum_epoch_request::{
        PartitionData, ReplicaInfo, TopicData,
    };

    let candidate = ReplicaInfo::default()
        .with_candidate_id(BrokerId(7))
        .with_candidate_directory_id(Uuid::from_u128(9));
    let partition = PartitionData::default()
        .with_leader_id(BrokerId(1))
        .with_leader_epoch(6);
    let topic = TopicData::default().with_topic_name(metadata_topic());
    for version in 0..=1 {
        let mut partition = partition.clone();
        if version == 0 {
            partition.preferred_successors = vec![5];
        } else {
            partition.preferred_candidates = vec![candidate.clone()];
        }
        let topics = vec![topic.clone().with_partitions(vec![partition])];
        let request = m::EndQuorumEpochRequest::default().with_topics(topics);
        let parsed = requests::end_quorum_epoch(received(&request, version), version, CLUSTER);
        let Ok(raft::Request::EndQuorumEpoch(end)) = parsed else {
            panic!("v{version} is supported");
        };
        let (id, directory) = if version == 0 { (5, 0) } else { (7, 9) };
        let expected = ReplicaKey {
            id: NodeId(id),
            directory: Uuid::from_u128(directory),
        };
        assert_eq!(end.preferred, [expected]);
        assert_eq!((end.leader_id, end.epoch), (NodeId(1), Epoch(6)));
    }
}

#[test]
fn responses_to_epochs_are_encoded_in_every_version() {
    let response = raft::SimpleResponse {
        error: RaftError::Partition(ErrorCode::FencedLeaderEpoch),
        hint: hint(),
        is_replicating: true,
        local_status: None,
    };
    for version in 0..=1 {
        let begin = received(&responses::quorum_epoch(&response, version), version);
        let is_marked = local_status::has_tag(&begin.unknown_tagged_fields);
        assert_eq!(is_marked, version >= 1);
        assert_eq!(begin.topics[0].partitions[0].error_code, 74);

        // The same bytes are the response to EndQuorumEpoch.
        let mut bytes = bytes::BytesMut::new();
        let message = responses::quorum_epoch(&response, version);
        message.encode(&mut bytes, version).unwrap();
        let end = m::EndQuorumEpochResponse::decode(&mut bytes, version).unwrap();
        assert_eq!(end.topics[0].partitions[0].leader_epoch, 4);
        assert_eq!(end.node_endpoints.len(), usize::from(version >= 1));
    }
}

fn snapshot_request(name: &'static str) -> m::FetchSnapshotRequest {
    use kafka_protocol::messages::fetch_snapshot_request::{
        PartitionSnapshot, SnapshotId, TopicSnapshot,
    };

    let partition = PartitionSnapshot::default()
        .with_current_leader_epoch(4)
        .with_snapshot_id(SnapshotId::default().with_end_offset(320).with_epoch(1))
        .with_position(100);
    let topic = TopicSnapshot::default()
        .with_name(TopicName(StrBytes::from_static_str(name)))
        .with_partitions(vec![partition]);
    m::FetchSnapshotRequest::default()
        .with_replica_id(BrokerId(14))
        .with_max_bytes(1000)
        .with_topics(vec![topic])
}

#[test]
fn snapshot_of_another_topic_is_unknown() {
    let rejected = requests::fetch_snapshot(snapshot_request("other"), CLUSTER).unwrap_err();
    assert_eq!(rejected.error_code, 0);
    assert_eq!(rejected.topics[0].partitions[0].error_code, 3);

    let parsed = requests::fetch_snapshot(snapshot_request(METADATA_TOPIC), CLUSTER);
    let Ok(raft::Request::FetchSnapshot(fetch)) = parsed else {
        panic!("the metadata topic is supported");
    };
    assert_eq!(fetch.id.offset, Offset(320));
    assert_eq!((fetch.position, fetch.max_bytes), (100, 1000));
}

#[test]
fn snapshot_response_has_bytes_size_and_position() {
    let response = raft::FetchSnapshotResponse {
        error: RaftError::None,
        hint: hint(),
        id: OffsetAndEpoch {
            offset: Offset(320),
            epoch: Epoch(1),
        },
        slice: Some(raft::SnapshotSlice {
            size: 16579,
            position: 100,
            bytes: Bytes::from_static(b"xyz"),
        }),
    };
    for version in 0..=1 {
        let message = responses::fetch_snapshot(&response, version);
        let message = received(&message, version);
        let partition = &message.topics[0].partitions[0];
        assert_eq!((partition.size, partition.position), (16579, 100));
        assert_eq!(&partition.unaligned_records[..], b"xyz");
        assert_eq!(partition.snapshot_id.end_offset, 320);
        assert_eq!(message.node_endpoints.len(), usize::from(version >= 1));
    }
}

fn pre_vote() -> raft::VoteRequest {
    raft::VoteRequest {
        cluster_id: None,
        voter: None,
        candidate: ReplicaKey {
            id: NodeId(2),
            directory: Uuid::from_u128(1_002),
        },
        epoch: Epoch(4),
        last_epoch: Epoch(3),
        last_offset: Offset(1_000),
        pre_vote: true,
    }
}

#[test]
fn only_a_tagged_pre_vote_arrives_as_a_survey() {
    for request in [raft::Request::StatusQuery, raft::Request::Vote].map(|kind| kind(pre_vote())) {
        let (sent, mut bytes) = (request.clone().into(), bytes::BytesMut::new());
        let old = client_requests::encode(&sent, 1, &mut bytes);
        assert_eq!(old, Err(raft::CallFault::Unsupported));
        client_requests::encode(&sent, 2, &mut bytes).unwrap();
        let message = m::VoteRequest::decode(&mut bytes, 2).unwrap();
        let found = requests::vote(message, CLUSTER).unwrap();
        assert_eq!(format!("{found:?}"), format!("{request:?}"));
    }
}

#[test]
fn view_in_a_vote_response_arrives_in_every_version() {
    use raft::LossSeverity;
    let views = [
        LossSeverity::None,
        LossSeverity::Vote,
        LossSeverity::Copy,
        LossSeverity::Lost,
    ]
    .map(|mark| raft::LocalStatus {
        is_unproven: mark == LossSeverity::Copy,
        is_recovering: mark != LossSeverity::None,
        loss_severity: mark,
        ..local_status::decode(&local_status::tests::random_view(1)).unwrap()
    });
    for own in views.map(|it| Some(Box::new(it))).into_iter().chain([None]) {
        let response = raft::VoteResponse {
            error: RaftError::None,
            hint: hint(),
            granted: true,
            local_status: own,
        };
        for version in 0..=2 {
            let mut bytes = bytes::BytesMut::new();
            let message = responses::vote(&response, version);
            message.encode(&mut bytes, version).unwrap();
            let api = client_requests::api_of(&raft::Request::Vote(pre_vote()).into());
            let answer = client_responses::decode(api, version, bytes.freeze());
            let Ok(kraftd_core::node::PeerAnswer::Raft(raft::Response::Vote(found))) = answer
            else {
                panic!("v{version} is no vote");
            };
            assert_eq!(
                (found.granted, &found.local_status),
                (true, &response.local_status)
            );
        }
    }
}
