//! Requests that this node sends to other controllers.
//!
//! `kafka-protocol` omits a field that Kafka marks as ignorable from the versions that lack it. So
//! the builders look at the version only for the other fields.

use bytes::BytesMut;
use kafka_protocol::messages::{self as m, ApiKey, BrokerId};
use kafka_protocol::protocol::Encodable;
use kraftd_core::raft::{self, CallFault, PeerRequest, Request};
use kraftd_core::types::ids::METADATA_TOPIC_ID;
use kraftd_core::types::{ReplicaKey, Uuid};

use super::{local_status, metadata_topic, replica_key, text};

/// The version of the first ApiVersions on a connection. All releases with a quorum know it, and it
/// reports features whose lowest level is 0 (KIP-584).
pub(crate) const API_VERSIONS_MAX: i16 = 4;
/// The first version of ApiVersions with the software's name and with tagged fields.
const API_VERSIONS_FLEXIBLE_SINCE: i16 = 3;
/// The receiver in a request whose sender does not know it.
const UNKNOWN_VOTER: ReplicaKey = replica_key(-1, Uuid::nil());

/// An API of other controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Api {
    pub(crate) key: i16,
    /// The lowest and the highest version that this node sends.
    pub(crate) min: i16,
    pub(crate) max: i16,
    /// The first version with tagged fields, in the body and in both headers.
    pub(crate) flexible_since: i16,
}

const fn api(key: ApiKey, versions: (i16, i16), flexible_since: i16) -> Api {
    Api {
        key: key as i16,
        min: versions.0,
        max: versions.1,
        flexible_since,
    }
}

pub(crate) const VOTE: Api = api(ApiKey::Vote, (0, 2), 0);
pub(crate) const BEGIN_QUORUM_EPOCH: Api = api(ApiKey::BeginQuorumEpoch, (0, 1), 1);
pub(crate) const END_QUORUM_EPOCH: Api = api(ApiKey::EndQuorumEpoch, (0, 1), 1);
/// Fetch is sent from version 13 on. Older versions identify topics by name, which controllers
/// reject.
pub(crate) const FETCH: Api = api(ApiKey::Fetch, (13, 18), 12);
pub(crate) const FETCH_SNAPSHOT: Api = api(ApiKey::FetchSnapshot, (0, 1), 0);
/// Version 1 of AddRaftVoter adds the flag `ack_when_committed` (KIP-1186).
pub(crate) const ADD_VOTER: Api = api(ApiKey::AddRaftVoter, (0, 1), 0);
pub(crate) const REMOVE_VOTER: Api = api(ApiKey::RemoveRaftVoter, (0, 0), 0);
pub(crate) const UPDATE_VOTER: Api = api(ApiKey::UpdateRaftVoter, (0, 0), 0);
pub(crate) const API_VERSIONS: Api = api(
    ApiKey::ApiVersions,
    (0, API_VERSIONS_MAX),
    API_VERSIONS_FLEXIBLE_SINCE,
);
/// The ApiVersions that names the expected node, and fails at another one. Kafka 4.4 has it.
pub(crate) const IDENTIFY: Api = api(ApiKey::ApiVersions, (5, 5), API_VERSIONS_FLEXIBLE_SINCE);
pub(crate) const REGISTER_CONTROLLER: Api = api(ApiKey::ControllerRegistration, (0, 0), 0);
pub(crate) const DESCRIBE_QUORUM: Api = api(ApiKey::DescribeQuorum, (0, 2), 0);
/// DescribeCluster is sent in version 1, because version 0 cannot request controllers.
pub(crate) const DESCRIBE_CLUSTER: Api = api(ApiKey::DescribeCluster, (1, 1), 0);
pub(crate) const DESCRIBE_CONFIGS: Api = api(ApiKey::DescribeConfigs, (4, 4), 4);
/// Only brokers serve ListOffsets.
pub(crate) const LIST_OFFSETS: Api = api(ApiKey::ListOffsets, (7, 7), 6);
pub(crate) const ELECT_LEADERS: Api = api(ApiKey::ElectLeaders, (2, 2), 2);
pub(crate) const REASSIGN: Api = api(ApiKey::AlterPartitionReassignments, (0, 0), 0);
pub(crate) const LIST_REASSIGNMENTS: Api = api(ApiKey::ListPartitionReassignments, (0, 0), 0);
pub(crate) const DESCRIBE_PARTITIONS: Api = api(ApiKey::DescribeTopicPartitions, (0, 0), 0);
pub(crate) const METADATA: Api = api(ApiKey::Metadata, (12, 12), 9);
pub(crate) const DESCRIBE_DIRECTORIES: Api = api(ApiKey::DescribeLogDirs, (4, 4), 2);

pub(crate) const DESCRIBE_GROUPS: Api = api(ApiKey::DescribeGroups, (6, 6), 5);
pub(crate) const DESCRIBE_ACLS: Api = api(ApiKey::DescribeAcls, (3, 3), 2);
/// From this version on, a broker also lists the fenced brokers (KIP-1073).
pub(crate) const LIST_FENCED: Api = api(ApiKey::DescribeCluster, (2, 2), 0);

/// LeaderAndIsr is never sent. Only a broker with ZooKeeper offers it.
pub(crate) const LEADER_AND_ISR: Api = Api {
    key: 4,
    min: 0,
    max: 7,
    flexible_since: 4,
};

pub(crate) const APIS: [Api; 25] = [
    LEADER_AND_ISR,
    FETCH,
    API_VERSIONS,
    IDENTIFY,
    VOTE,
    BEGIN_QUORUM_EPOCH,
    END_QUORUM_EPOCH,
    FETCH_SNAPSHOT,
    ADD_VOTER,
    REMOVE_VOTER,
    UPDATE_VOTER,
    REGISTER_CONTROLLER,
    DESCRIBE_QUORUM,
    DESCRIBE_CLUSTER,
    DESCRIBE_CONFIGS,
    LIST_OFFSETS,
    ELECT_LEADERS,
    REASSIGN,
    LIST_REASSIGNMENTS,
    DESCRIBE_PARTITIONS,
    METADATA,
    DESCRIBE_DIRECTORIES,
    DESCRIBE_GROUPS,
    DESCRIBE_ACLS,
    LIST_FENCED,
];

/// The API of a request.
pub(crate) const fn api_of(request: &PeerRequest) -> Api {
    match request {
        PeerRequest::Versions => API_VERSIONS,
        PeerRequest::Raft(Request::Vote(_) | Request::StatusQuery(_)) => VOTE,
        PeerRequest::Raft(Request::BeginQuorumEpoch(_)) => BEGIN_QUORUM_EPOCH,
        PeerRequest::Raft(Request::EndQuorumEpoch(_)) => END_QUORUM_EPOCH,
        PeerRequest::Raft(Request::Fetch(_)) => FETCH,
        PeerRequest::Raft(Request::FetchSnapshot(_)) => FETCH_SNAPSHOT,
        PeerRequest::Raft(Request::AddVoter(_)) => ADD_VOTER,
        PeerRequest::Raft(Request::RemoveVoter(_)) => REMOVE_VOTER,
        PeerRequest::Raft(Request::UpdateVoter(_)) => UPDATE_VOTER,
        PeerRequest::Raft(Request::DescribeQuorum(_) | Request::DescribeLocalStatus) => {
            DESCRIBE_QUORUM
        }
    }
}

/// Appends the body of a request. Fails with [`CallFault::Unsupported`] when the version cannot
/// express it.
pub(crate) fn encode(
    request: &PeerRequest,
    version: i16,
    out: &mut BytesMut,
) -> Result<(), CallFault> {
    let request = match request {
        PeerRequest::Versions => return put(&api_versions(), version, out),
        PeerRequest::Raft(request) => request,
    };

    match request {
        Request::Vote(ballot) | Request::StatusQuery(ballot) if ballot.pre_vote && version < 2 => {
            // Without its flag, a pre-vote would count as a vote (KIP-996).
            Err(CallFault::Unsupported)
        }
        Request::Vote(request) => put(&vote(request), version, out),
        Request::StatusQuery(request) => {
            let query = vote(request).with_unknown_tagged_fields(local_status::empty_tag());
            put(&query, version, out)
        }
        Request::BeginQuorumEpoch(request) => put(&begin_quorum_epoch(request), version, out),
        Request::EndQuorumEpoch(request) => put(&end_quorum_epoch(request), version, out),
        Request::Fetch(request) => put(&fetch(request, version), version, out),
        Request::FetchSnapshot(request) => put(&fetch_snapshot(request), version, out),
        Request::AddVoter(request) => put(&add_voter(request, version), version, out),
        Request::RemoveVoter(request) => put(&remove_voter(request), version, out),
        Request::UpdateVoter(request) => put(&update_voter(request), version, out),
        Request::DescribeQuorum(_) => put(&describe_quorum(), version, out),
        Request::DescribeLocalStatus => {
            let query = describe_quorum().with_unknown_tagged_fields(local_status::empty_tag());
            put(&query, version, out)
        }
    }
}

/// Appends the body of any request.
pub(crate) fn put(
    message: &impl Encodable,
    version: i16,
    out: &mut BytesMut,
) -> Result<(), CallFault> {
    let encoded = message.encode(out, version);
    encoded.map_err(|_| CallFault::Unsupported)
}

/// Appends the body of [`IDENTIFY`].
pub(crate) fn identify(
    cluster_id: &str,
    node_id: i32,
    version: i16,
    out: &mut BytesMut,
) -> Result<(), CallFault> {
    let request = api_versions()
        .with_cluster_id(Some(text(cluster_id)))
        .with_node_id(node_id);
    put(&request, version, out)
}

fn api_versions() -> m::ApiVersionsRequest {
    m::ApiVersionsRequest::default()
        .with_client_software_name("kraftd".into())
        .with_client_software_version(env!("CARGO_PKG_VERSION").into())
}

fn describe_quorum() -> m::DescribeQuorumRequest {
    use m::describe_quorum_request::{PartitionData, TopicData};

    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![PartitionData::default()]);
    m::DescribeQuorumRequest::default().with_topics(vec![topic])
}

fn vote(request: &raft::VoteRequest) -> m::VoteRequest {
    use m::vote_request::{PartitionData, TopicData};

    let voter = request.voter.unwrap_or(UNKNOWN_VOTER);
    let partition = PartitionData::default()
        .with_replica_id(BrokerId(request.candidate.id.0))
        .with_replica_directory_id(request.candidate.directory)
        .with_replica_epoch(request.epoch.0)
        .with_voter_directory_id(voter.directory)
        .with_last_offset_epoch(request.last_epoch.0)
        .with_last_offset(request.last_offset.0)
        .with_pre_vote(request.pre_vote);
    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![partition]);

    m::VoteRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_voter_id(BrokerId(voter.id.0))
        .with_topics(vec![topic])
}

fn begin_quorum_epoch(request: &raft::BeginQuorumEpochRequest) -> m::BeginQuorumEpochRequest {
    use m::begin_quorum_epoch_request::{LeaderEndpoint, PartitionData, TopicData};

    let voter = request.voter.unwrap_or(UNKNOWN_VOTER);
    let partition = PartitionData::default()
        .with_voter_directory_id(voter.directory)
        .with_leader_id(BrokerId(request.leader_id.0))
        .with_leader_epoch(request.epoch.0);
    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![partition]);

    let endpoints = request.endpoints.iter().map(|(name, host, port)| {
        LeaderEndpoint::default()
            .with_name(text(name))
            .with_host(text(host))
            .with_port(*port)
    });

    m::BeginQuorumEpochRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_voter_id(BrokerId(voter.id.0))
        .with_topics(vec![topic])
        .with_leader_endpoints(endpoints.collect())
}

fn end_quorum_epoch(request: &raft::EndQuorumEpochRequest) -> m::EndQuorumEpochRequest {
    use m::end_quorum_epoch_request::{PartitionData, ReplicaInfo, TopicData};

    // Version 0 has the successors, and later versions have the candidates instead.
    let successors = request.preferred.iter().map(|key| key.id.0);
    let candidates = request.preferred.iter().map(|key| {
        ReplicaInfo::default()
            .with_candidate_id(BrokerId(key.id.0))
            .with_candidate_directory_id(key.directory)
    });

    let partition = PartitionData::default()
        .with_leader_id(BrokerId(request.leader_id.0))
        .with_leader_epoch(request.epoch.0)
        .with_preferred_successors(successors.collect())
        .with_preferred_candidates(candidates.collect());
    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![partition]);

    m::EndQuorumEpochRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_topics(vec![topic])
}

fn fetch(request: &raft::FetchRequest, version: i16) -> m::FetchRequest {
    use m::fetch_request::{FetchPartition, FetchTopic, ReplicaState};

    let partition = FetchPartition::default()
        .with_current_leader_epoch(request.current_leader_epoch)
        .with_fetch_offset(request.fetch_offset)
        .with_last_fetched_epoch(request.last_fetched_epoch)
        .with_partition_max_bytes(0)
        .with_replica_directory_id(request.replica.directory)
        .with_high_watermark(request.high_watermark);
    let topic = FetchTopic::default()
        .with_topic_id(METADATA_TOPIC_ID)
        .with_partitions(vec![partition]);

    let mut message = m::FetchRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_max_wait_ms(request.max_wait_ms)
        .with_min_bytes(0)
        .with_max_bytes(request.max_bytes)
        .with_topics(vec![topic]);
    if request.declines_leadership {
        message.unknown_tagged_fields = local_status::empty_tag();
    }

    // KIP-903 has moved the id of the replica into a tagged field.
    let replica = BrokerId(request.replica.id.0);
    if version >= 15 {
        message.with_replica_state(ReplicaState::default().with_replica_id(replica))
    } else {
        message.with_replica_id(replica)
    }
}

fn fetch_snapshot(request: &raft::FetchSnapshotRequest) -> m::FetchSnapshotRequest {
    use m::fetch_snapshot_request::{PartitionSnapshot, SnapshotId, TopicSnapshot};

    let id = SnapshotId::default()
        .with_end_offset(request.id.offset.0)
        .with_epoch(request.id.epoch.0);
    let partition = PartitionSnapshot::default()
        .with_current_leader_epoch(request.current_leader_epoch)
        .with_snapshot_id(id)
        .with_position(request.position)
        .with_replica_directory_id(request.replica.directory);
    let topic = TopicSnapshot::default()
        .with_name(metadata_topic())
        .with_partitions(vec![partition]);

    m::FetchSnapshotRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_replica_id(BrokerId(request.replica.id.0))
        .with_max_bytes(request.max_bytes)
        .with_topics(vec![topic])
}

/// Builds an AddRaftVoter request. Below version 1 the response always waits for the commit.
fn add_voter(request: &raft::AddVoterRequest, version: i16) -> m::AddRaftVoterRequest {
    let listeners = request.endpoints.iter().map(|(name, host, port)| {
        m::add_raft_voter_request::Listener::default()
            .with_name(text(name))
            .with_host(text(host))
            .with_port(*port)
    });

    m::AddRaftVoterRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_timeout_ms(request.timeout_ms)
        .with_voter_id(request.voter.id.0)
        .with_voter_directory_id(request.voter.directory)
        .with_listeners(listeners.collect())
        .with_ack_when_committed(version < 1 || request.ack_when_committed)
}

fn remove_voter(request: &raft::RemoveVoterRequest) -> m::RemoveRaftVoterRequest {
    m::RemoveRaftVoterRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_voter_id(request.voter.id.0)
        .with_voter_directory_id(request.voter.directory)
}

fn update_voter(request: &raft::UpdateVoterRequest) -> m::UpdateRaftVoterRequest {
    use m::update_raft_voter_request::{KRaftVersionFeature, Listener};

    let listeners = request.endpoints.iter().map(|(name, host, port)| {
        Listener::default()
            .with_name(text(name))
            .with_host(text(host))
            .with_port(*port)
    });
    let range = KRaftVersionFeature::default()
        .with_min_supported_version(request.kraft_versions.0)
        .with_max_supported_version(request.kraft_versions.1);

    m::UpdateRaftVoterRequest::default()
        .with_cluster_id(request.cluster_id.as_deref().map(text))
        .with_current_leader_epoch(request.current_leader_epoch)
        .with_voter_id(request.voter.id.0)
        .with_voter_directory_id(request.voter.directory)
        .with_listeners(listeners.collect())
        .with_k_raft_version_feature(range)
}
