//! Encodes responses to raft requests.

use kafka_protocol::messages::describe_quorum_response::{Listener, Node, ReplicaState};
use kafka_protocol::messages::{self as m, BrokerId};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::raft::{self, LeaderHint, RaftError, VoterNode};
use kraftd_core::types::NodeId;
use kraftd_core::types::ids::METADATA_TOPIC_ID;

use super::{local_status, metadata_topic, text};

/// Since this version Fetch names the leader's endpoint. The schema allows it one version earlier,
/// but Java does not send it there.
const FETCH_ENDPOINTS_SINCE: i16 = 17;
/// The first version in which the other raft responses name the leader's endpoint.
const ENDPOINTS_SINCE: i16 = 1;

/// The top-level code and, without an error there, the partition's code.
const fn error_codes(error: RaftError) -> (i16, Option<i16>) {
    match error {
        RaftError::None => (0, Some(0)),
        RaftError::Top(code) => (code.code(), None),
        RaftError::Partition(code) => (0, Some(code.code())),
    }
}

pub(super) fn leader_id(hint: &LeaderHint) -> BrokerId {
    BrokerId(hint.leader.unwrap_or(NodeId::NONE).0)
}

/// The leader with its endpoint, if both are known and the version has the field.
fn endpoint(hint: &LeaderHint, version: i16, since: i16) -> Option<(BrokerId, StrBytes, u16)> {
    if version < since {
        return None;
    }
    let (host, port) = hint.endpoint.as_ref()?;
    hint.leader.map(|id| (BrokerId(id.0), text(host), *port))
}

/// An [`endpoint`] as a list of `NodeEndpoint`. It is a macro because each message has its own type
/// of that name, which the caller imports.
macro_rules! node_endpoints {
    ($endpoint:expr) => {
        Vec::from_iter($endpoint.map(|(id, host, port)| {
            NodeEndpoint::default()
                .with_node_id(id)
                .with_host(host)
                .with_port(port.into())
        }))
    };
}

pub(crate) fn fetch(response: &raft::FetchResponse, version: i16) -> m::FetchResponse {
    use m::fetch_response::{
        EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
        SnapshotId,
    };

    let (top, code) = error_codes(response.error);
    let mut message = m::FetchResponse::default().with_error_code(top);
    let Some(code) = code else {
        return message;
    };

    let leader = LeaderIdAndEpoch::default()
        .with_leader_id(leader_id(&response.hint))
        .with_leader_epoch(response.hint.epoch.0);
    let mut partition = PartitionData::default()
        .with_error_code(code)
        .with_high_watermark(response.high_watermark)
        .with_log_start_offset(response.log_start.0)
        .with_current_leader(leader)
        .with_records(Some(response.records.clone()));
    if let Some(diverging) = response.diverging {
        partition.diverging_epoch = EpochEndOffset::default()
            .with_epoch(diverging.epoch.0)
            .with_end_offset(diverging.offset.0);
    }
    if let Some(snapshot) = response.snapshot {
        partition.snapshot_id = SnapshotId::default()
            .with_end_offset(snapshot.offset.0)
            .with_epoch(snapshot.epoch.0);
    }
    let topic = FetchableTopicResponse::default()
        .with_topic_id(METADATA_TOPIC_ID)
        .with_partitions(vec![partition]);

    message.responses = vec![topic];
    message.unknown_tagged_fields = local_status::note_to_fields(&response.leader);
    let endpoint = endpoint(&response.hint, version, FETCH_ENDPOINTS_SINCE);
    message.node_endpoints = node_endpoints!(endpoint);
    message
}

pub(crate) fn fetch_snapshot(
    response: &raft::FetchSnapshotResponse,
    version: i16,
) -> m::FetchSnapshotResponse {
    use m::fetch_snapshot_response::{
        LeaderIdAndEpoch, NodeEndpoint, PartitionSnapshot, SnapshotId, TopicSnapshot,
    };

    let (top, code) = error_codes(response.error);
    let mut message = m::FetchSnapshotResponse::default().with_error_code(top);
    let Some(code) = code else {
        return message;
    };

    let id = SnapshotId::default()
        .with_end_offset(response.id.offset.0)
        .with_epoch(response.id.epoch.0);
    let leader = LeaderIdAndEpoch::default()
        .with_leader_id(leader_id(&response.hint))
        .with_leader_epoch(response.hint.epoch.0);
    let slice = response.slice.clone().unwrap_or_default();
    let partition = PartitionSnapshot::default()
        .with_error_code(code)
        .with_snapshot_id(id)
        .with_current_leader(leader)
        .with_size(slice.size)
        .with_position(slice.position)
        .with_unaligned_records(slice.bytes);
    let topic = TopicSnapshot::default()
        .with_name(metadata_topic())
        .with_partitions(vec![partition]);

    message.topics = vec![topic];
    message.node_endpoints = node_endpoints!(endpoint(&response.hint, version, ENDPOINTS_SINCE));
    message
}

pub(crate) fn vote(response: &raft::VoteResponse, version: i16) -> m::VoteResponse {
    use m::vote_response::{NodeEndpoint, PartitionData, TopicData};

    let (top, code) = error_codes(response.error);
    let mut message = m::VoteResponse::default().with_error_code(top);
    message.unknown_tagged_fields = local_status::to_fields(response.local_status.as_deref());
    let Some(code) = code else {
        return message;
    };

    let partition = PartitionData::default()
        .with_error_code(code)
        .with_leader_id(leader_id(&response.hint))
        .with_leader_epoch(response.hint.epoch.0)
        .with_vote_granted(response.granted);
    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![partition]);

    message.topics = vec![topic];
    message.node_endpoints = node_endpoints!(endpoint(&response.hint, version, ENDPOINTS_SINCE));
    message
}

/// Builds the response to BeginQuorumEpoch or EndQuorumEpoch. They have the same bytes in all
/// versions.
pub(crate) fn quorum_epoch(
    response: &raft::SimpleResponse,
    version: i16,
) -> m::BeginQuorumEpochResponse {
    use m::begin_quorum_epoch_response::{NodeEndpoint, PartitionData, TopicData};

    let (top, code) = error_codes(response.error);
    let mut message = m::BeginQuorumEpochResponse::default().with_error_code(top);
    // Version 0 has no tagged fields, and the encoder omits these there.
    message.unknown_tagged_fields = if response.is_replicating {
        local_status::empty_tag()
    } else {
        local_status::to_fields(response.local_status.as_deref())
    };
    let Some(code) = code else {
        return message;
    };

    let partition = PartitionData::default()
        .with_error_code(code)
        .with_leader_id(leader_id(&response.hint))
        .with_leader_epoch(response.hint.epoch.0);
    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![partition]);

    message.topics = vec![topic];
    message.node_endpoints = node_endpoints!(endpoint(&response.hint, version, ENDPOINTS_SINCE));
    message
}

/// Builds a DescribeQuorum response. With an error it has no leader, only codes and the message.
pub(crate) fn describe_quorum(
    response: &raft::DescribeQuorumResponse,
    version: i16,
) -> m::DescribeQuorumResponse {
    use m::describe_quorum_response::{PartitionData, TopicData};

    let (top, code) = error_codes(response.error);
    let failure = response.message.as_deref().map(text);
    let Some(code) = code else {
        return m::DescribeQuorumResponse::default()
            .with_error_code(top)
            .with_error_message(failure);
    };

    let mut partition = PartitionData::default().with_error_code(code);
    if code == 0 {
        let state = |replica| replica_state(replica, version);
        partition.leader_id = leader_id(&response.hint);
        partition.leader_epoch = response.hint.epoch.0;
        partition.high_watermark = response.high_watermark;
        partition.current_voters = response.voters.iter().map(state).collect();
        partition.observers = response.observers.iter().map(state).collect();
    } else {
        partition.error_message = failure;
    }
    let topic = TopicData::default()
        .with_topic_name(metadata_topic())
        .with_partitions(vec![partition]);

    let nodes = if version >= 2 && code == 0 {
        response.nodes.iter().map(quorum_node).collect()
    } else {
        Vec::new()
    };
    m::DescribeQuorumResponse::default()
        .with_unknown_tagged_fields(local_status::to_fields(response.local_status.as_deref()))
        .with_topics(vec![topic])
        .with_nodes(nodes)
}

fn replica_state(replica: &raft::ReplicaState, version: i16) -> ReplicaState {
    let mut state = ReplicaState::default()
        .with_replica_id(BrokerId(replica.key.id.0))
        .with_log_end_offset(replica.log_end)
        .with_last_fetch_timestamp(replica.last_fetch)
        .with_last_caught_up_timestamp(replica.last_caught_up);

    // The encoder omits the timestamps from a version that lacks them, but would reject this field.
    if version >= 2 {
        state.replica_directory_id = replica.key.directory;
    }
    state
}

fn quorum_node(voter: &VoterNode) -> Node {
    let listeners = voter.endpoints.iter().map(|(name, host, port)| {
        Listener::default()
            .with_name(text(name))
            .with_host(text(host))
            .with_port(*port)
    });
    Node::default()
        .with_node_id(BrokerId(voter.key.id.0))
        .with_listeners(listeners.collect())
}
