//! Decodes responses of other controllers. They are checked like requests: the shape first, then
//! that a response without a top-level error has exactly the metadata partition. Long texts are
//! cut.

use bytes::Bytes;
use kafka_protocol::messages::{self as m, BrokerId};
use kafka_protocol::protocol::Decodable;
use kraftd_core::node::PeerAnswer;
use kraftd_core::raft::{self, LeaderHint, RaftError, Response};
use kraftd_core::types::features::KRAFT_VERSION;
use kraftd_core::types::ids::{METADATA_TOPIC, METADATA_TOPIC_ID};
use kraftd_core::types::{Epoch, ErrorCode, NodeId, Offset, OffsetAndEpoch};

use super::client_requests::{self as apis, Api};
use super::{local_status, metadata_partition, offset_and_epoch, only, replica_key};
use crate::wire::check::Shape;
use crate::wire::shapes;

/// The most array elements and unknown tagged fields in a response. A leader lists fewer observers.
const ELEMENTS_MAX: usize = 20_000;
/// The longest host name (RFC 1035).
const HOST_BYTES_MAX: usize = 255;
/// The longest error message that is kept.
const MESSAGE_CHARS_MAX: usize = 500;

/// Why a response is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Garbage(pub(crate) String);

fn invalid_response<T>(what: &str) -> Result<T, Garbage> {
    Err(Garbage(what.to_owned()))
}

/// What a listener must serve so that its node can vote and lead (KAFKA-19021).
const VOTER_APIS: [Api; 5] = [
    apis::VOTE,
    apis::BEGIN_QUORUM_EPOCH,
    apis::END_QUORUM_EPOCH,
    apis::FETCH,
    apis::FETCH_SNAPSHOT,
];

/// Decodes the body of a response.
pub(crate) fn decode(api: Api, version: i16, body: Bytes) -> Result<PeerAnswer, Garbage> {
    let response = match api {
        apis::VOTE => Response::Vote(vote(version, body)?),
        apis::BEGIN_QUORUM_EPOCH => Response::BeginQuorumEpoch(decode_quorum_epoch(version, body)?),
        apis::END_QUORUM_EPOCH => Response::EndQuorumEpoch(decode_quorum_epoch(version, body)?),
        apis::FETCH => Response::Fetch(fetch(version, body)?),
        apis::FETCH_SNAPSHOT => Response::FetchSnapshot(fetch_snapshot(version, body)?),
        apis::ADD_VOTER => Response::AddVoter(decode_error_and_message(body)?),
        apis::REMOVE_VOTER => Response::RemoveVoter(decode_error_and_message(body)?),
        apis::UPDATE_VOTER => Response::UpdateVoter(update_voter(version, body)?),
        apis::DESCRIBE_QUORUM => Response::DescribeQuorum(describe_quorum(version, body)?),

        // These two are not responses of the Raft protocol.
        apis::REGISTER_CONTROLLER => {
            let response = decode_error_and_message(body)?;
            return Ok(PeerAnswer::Registered(response.error, response.message));
        }
        apis::API_VERSIONS => return voter_versions(version, &body),
        _ => return invalid_response("not a response for the consensus core"),
    };
    Ok(PeerAnswer::Raft(response))
}

/// Decodes the ApiVersions response that shows whether a node can be a voter.
fn voter_versions(version: i16, body: &[u8]) -> Result<PeerAnswer, Garbage> {
    let Versions::Known { ranges, kraft } = api_versions(version, body)? else {
        return invalid_response("ApiVersions is rejected in a version that was supported");
    };

    let is_served = |api: &Api| ranges.iter().any(|(key, ..)| *key == api.key);
    if VOTER_APIS.iter().all(is_served) {
        Ok(PeerAnswer::Versions(kraft))
    } else {
        Ok(PeerAnswer::NotAController)
    }
}

/// Checks and decodes a body.
pub(crate) fn read<M: Decodable>(
    shape: &Shape,
    version: i16,
    mut body: Bytes,
) -> Result<M, Garbage> {
    match shape.check(&body, version) {
        Ok(size) if size.elements > ELEMENTS_MAX => invalid_response("too many elements"),
        Ok(_) => M::decode(&mut body, version).map_err(|error| Garbage(error.to_string())),
        Err(error) => Err(Garbage(error.to_string())),
    }
}

/// The content of an ApiVersions response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Versions {
    /// The requested version is not supported. The value is the highest supported one.
    Lower(i16),
    Known {
        /// The key, the lowest version and the highest version of each API.
        ranges: Vec<(i16, i16, i16)>,
        /// The range of kraft.version, both inclusive.
        kraft: Option<(u16, u16)>,
    },
}

pub(crate) fn api_versions(version: i16, body: &[u8]) -> Result<Versions, Garbage> {
    // The response to an unsupported version has version 0.
    let is_unsupported = body.starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes());
    let version = if is_unsupported { 0 } else { version };
    let body = Bytes::copy_from_slice(body);
    let response: m::ApiVersionsResponse = read(&shapes::API_VERSIONS_RESPONSE, version, body)?;

    let mut served = response.api_keys.iter();
    if is_unsupported {
        let own = served.find(|api| api.api_key == apis::API_VERSIONS.key);
        return Ok(Versions::Lower(own.map_or(0, |api| api.max_version)));
    }
    if response.error_code != 0 {
        let code = ErrorCode::of(response.error_code);
        return Err(Garbage(format!("ApiVersions failed with {code}")));
    }

    let ranges = Vec::from_iter(served.map(|api| (api.api_key, api.min_version, api.max_version)));
    let mut features = response.supported_features.iter();
    let kraft_feature = features.find(|feature| feature.name.as_str() == KRAFT_VERSION);
    let kraft = kraft_feature.and_then(|feature| {
        let min = u16::try_from(feature.min_version).ok()?;
        let max = u16::try_from(feature.max_version).ok()?;
        Some((min, max))
    });
    Ok(Versions::Known { ranges, kraft })
}

fn top_level_error(code: i16) -> Option<RaftError> {
    (code != 0).then(|| RaftError::Top(ErrorCode::of(code)))
}

fn partition_error(code: i16) -> RaftError {
    match code {
        0 => RaftError::None,
        code => RaftError::Partition(ErrorCode::of(code)),
    }
}

/// The leader with its endpoint, if it is one of `nodes`.
fn leader_hint<'a>(
    leader: BrokerId,
    epoch: i32,
    nodes: impl IntoIterator<Item = (BrokerId, &'a str, i32)>,
) -> LeaderHint {
    let leader = (leader.0 >= 0).then_some(NodeId(leader.0));
    let mut nodes = nodes.into_iter();
    let node = nodes.find(|(id, ..)| leader == Some(NodeId(id.0)));
    LeaderHint {
        leader,
        // -1 is an unknown epoch.
        epoch: Epoch(epoch.max(0)),
        endpoint: node.and_then(|(_, host, port)| endpoint(host, port)),
    }
}

/// The host and the port of an endpoint; `None` if they are invalid.
pub(crate) fn endpoint(host: &str, port: i32) -> Option<(String, u16)> {
    let port = u16::try_from(port).ok().filter(|port| *port != 0)?;
    let is_valid = !host.is_empty() && host.len() <= HOST_BYTES_MAX;
    is_valid.then(|| (host.to_owned(), port))
}

/// Lists the node endpoints of a response. It is a macro because each message has its own type for
/// the same fields.
macro_rules! nodes {
    ($message:ident) => {
        $message
            .node_endpoints
            .iter()
            .map(|node| (node.node_id, node.host.as_str(), i32::from(node.port)))
    };
}

fn wrong_partition_error() -> Garbage {
    Garbage("it does not name exactly the metadata partition".to_owned())
}

fn vote(version: i16, body: Bytes) -> Result<raft::VoteResponse, Garbage> {
    let message: m::VoteResponse = read(&shapes::VOTE_RESPONSE, version, body)?;
    let local_status = local_status::from_fields(&message.unknown_tagged_fields);
    if let Some(error) = top_level_error(message.error_code) {
        return Ok(raft::VoteResponse {
            error,
            hint: LeaderHint::default(),
            granted: false,
            local_status,
        });
    }

    let partition = metadata_partition!(message.topics).ok_or_else(wrong_partition_error)?;
    Ok(raft::VoteResponse {
        error: partition_error(partition.error_code),
        hint: leader_hint(partition.leader_id, partition.leader_epoch, nodes!(message)),
        granted: partition.vote_granted,
        local_status,
    })
}

/// Decodes a response to BeginQuorumEpoch or EndQuorumEpoch. They have the same bytes in all
/// versions.
fn decode_quorum_epoch(version: i16, body: Bytes) -> Result<raft::SimpleResponse, Garbage> {
    let message: m::BeginQuorumEpochResponse = read(&shapes::QUORUM_EPOCH_RESPONSE, version, body)?;
    let fields = &message.unknown_tagged_fields;
    let local_status = local_status::from_fields(fields);
    if let Some(error) = top_level_error(message.error_code) {
        return Ok(raft::SimpleResponse {
            local_status,
            ..raft::SimpleResponse::new(error, LeaderHint::default())
        });
    }

    let partition = metadata_partition!(message.topics).ok_or_else(wrong_partition_error)?;
    Ok(raft::SimpleResponse {
        error: partition_error(partition.error_code),
        hint: leader_hint(partition.leader_id, partition.leader_epoch, nodes!(message)),
        // The tag has either a status, or no value as the mark of a follower that replicates.
        is_replicating: local_status.is_none() && local_status::has_tag(fields),
        local_status,
    })
}

/// An offset with its epoch; both may be missing (-1).
fn optional_offset_and_epoch(offset: i64, epoch: i32) -> Result<Option<OffsetAndEpoch>, Garbage> {
    match (offset >= 0, epoch >= 0) {
        (true, true) => Ok(Some(offset_and_epoch(offset, epoch))),
        (false, false) => Ok(None),
        _ => invalid_response("an offset without an epoch, or an epoch without an offset"),
    }
}

fn fetch(version: i16, body: Bytes) -> Result<raft::FetchResponse, Garbage> {
    let message: m::FetchResponse = read(&shapes::FETCH_RESPONSE, version, body)?;
    if let Some(error) = top_level_error(message.error_code) {
        let hint = LeaderHint::default();
        return Ok(raft::FetchResponse::empty(error, hint, Offset::ZERO));
    }

    let partition = only(message.responses)
        .filter(|topic| topic.topic_id == METADATA_TOPIC_ID)
        .and_then(|topic| only(topic.partitions))
        .filter(|partition| partition.partition_index == 0)
        .ok_or_else(wrong_partition_error)?;

    let leader = partition.current_leader;
    let nodes = message.node_endpoints.iter();
    let nodes = nodes.map(|node| (node.node_id, node.host.as_str(), node.port));
    let diverging = partition.diverging_epoch;
    let snapshot = partition.snapshot_id;
    let error = partition_error(partition.error_code);
    let records = if error == RaftError::None {
        partition.records
    } else {
        None
    };

    Ok(raft::FetchResponse {
        error,
        hint: leader_hint(leader.leader_id, leader.leader_epoch, nodes),
        high_watermark: partition.high_watermark,
        log_start: Offset(partition.log_start_offset.max(0)),
        diverging: optional_offset_and_epoch(diverging.end_offset, diverging.epoch)?,
        snapshot: optional_offset_and_epoch(snapshot.end_offset, snapshot.epoch)?,
        records: records.unwrap_or_default(),
        leader: local_status::note_from_fields(&message.unknown_tagged_fields),
    })
}

fn fetch_snapshot(version: i16, body: Bytes) -> Result<raft::FetchSnapshotResponse, Garbage> {
    let message: m::FetchSnapshotResponse = read(&shapes::FETCH_SNAPSHOT_RESPONSE, version, body)?;
    if let Some(error) = top_level_error(message.error_code) {
        return Ok(raft::FetchSnapshotResponse {
            error,
            hint: LeaderHint::default(),
            id: OffsetAndEpoch::default(),
            slice: None,
        });
    }

    let partition = only(message.topics)
        .filter(|topic| topic.name.as_str() == METADATA_TOPIC)
        .and_then(|topic| only(topic.partitions))
        .filter(|partition| partition.index == 0)
        .ok_or_else(wrong_partition_error)?;

    let leader = &partition.current_leader;
    // `current_leader` is omitted if its id and its epoch are 0. Epoch 0 has no leader, so the id 0
    // does not mean node 0 then.
    let leader_id = if leader.leader_epoch > 0 {
        leader.leader_id
    } else {
        BrokerId(-1)
    };

    let id = &partition.snapshot_id;
    let error = partition_error(partition.error_code);
    let slice = raft::SnapshotSlice {
        size: partition.size,
        position: partition.position,
        bytes: partition.unaligned_records,
    };
    Ok(raft::FetchSnapshotResponse {
        error,
        hint: leader_hint(leader_id, leader.leader_epoch, nodes!(message)),
        id: offset_and_epoch(id.end_offset, id.epoch),
        slice: (error == RaftError::None).then_some(slice),
    })
}

/// Decodes a response to AddRaftVoter, RemoveRaftVoter or ControllerRegistration. They have the
/// same bytes in all versions.
fn decode_error_and_message(body: Bytes) -> Result<raft::ChangeVoterResponse, Garbage> {
    let message: m::RemoveRaftVoterResponse = read(&shapes::ERROR_RESPONSE, 0, body)?;
    let text = message.error_message.as_deref();
    Ok(raft::ChangeVoterResponse {
        error: ErrorCode::of(message.error_code),
        message: text.map(|text| text.chars().take(MESSAGE_CHARS_MAX).collect()),
    })
}

fn update_voter(version: i16, body: Bytes) -> Result<raft::UpdateVoterResponse, Garbage> {
    let message: m::UpdateRaftVoterResponse = read(&shapes::UPDATE_VOTER_RESPONSE, version, body)?;
    let leader = &message.current_leader;
    let node = (leader.leader_id, leader.host.as_str(), leader.port);
    Ok(raft::UpdateVoterResponse {
        error: ErrorCode::of(message.error_code),
        hint: leader_hint(leader.leader_id, leader.leader_epoch, [node]),
    })
}

/// Decodes a DescribeQuorum response. With an error it has no leader and epoch, and it never has
/// the versions of the voters.
fn describe_quorum(version: i16, body: Bytes) -> Result<raft::DescribeQuorumResponse, Garbage> {
    use m::describe_quorum_response::{DescribeQuorumResponse, ReplicaState};

    let message: DescribeQuorumResponse = read(&shapes::DESCRIBE_QUORUM_RESPONSE, version, body)?;
    let failed = |error| raft::DescribeQuorumResponse::failed(error, None, LeaderHint::default());
    if let Some(error) = top_level_error(message.error_code) {
        return Ok(failed(error));
    }

    // A node that does not lead responds with an error, but still reports its local status.
    let partition = metadata_partition!(message.topics).ok_or_else(wrong_partition_error)?;
    let mut response = failed(partition_error(partition.error_code));
    response.local_status = local_status::from_fields(&message.unknown_tagged_fields);
    if response.error != RaftError::None {
        return Ok(response);
    }

    let replica = |state: &ReplicaState| raft::ReplicaState {
        key: replica_key(state.replica_id.0, state.replica_directory_id),
        log_end: state.log_end_offset,
        last_fetch: state.last_fetch_timestamp,
        last_caught_up: state.last_caught_up_timestamp,
    };
    response.hint = leader_hint(partition.leader_id, partition.leader_epoch, []);
    response.high_watermark = partition.high_watermark;
    response.voters = partition.current_voters.iter().map(replica).collect();
    response.observers = partition.observers.iter().map(replica).collect();

    // A node has only its id here, so its directory comes from the list of voters.
    let nodes = message.nodes.iter().filter_map(|node| {
        let mut keys = response.voters.iter().map(|voter| voter.key);
        let endpoints = node.listeners.iter().filter_map(|listener| {
            let (host, port) = endpoint(&listener.host, listener.port.into())?;
            Some((listener.name.to_string(), host, port))
        });
        Some(raft::VoterNode {
            key: keys.find(|key| key.id.0 == node.node_id.0)?,
            endpoints: endpoints.collect(),
            kraft_versions: (0, 0),
        })
    });
    response.nodes = nodes.collect();
    Ok(response)
}
