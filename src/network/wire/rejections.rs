//! Responses that reject a whole request. Each API has its own place for the error: at the top
//! level, or in each item of the request.

use std::collections::BTreeSet;

use bytes::BytesMut;
use kafka_protocol::messages as m;
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use kraftd_core::controller::security::tokens;
use kraftd_core::types::{ApiError, ErrorCode};

use super::check::CheckedBody;

/// A request that can be rejected as a whole.
pub(crate) trait Reject: Decodable {
    type Response: Encodable;
    /// The response with `error` for the whole request or for each of its items.
    fn rejected(self, error: &ApiError, version: i16) -> Self::Response;
}

/// Decodes a request again and encodes its rejection.
pub(crate) fn reject<R: Reject>(
    body: CheckedBody,
    version: i16,
    error: &ApiError,
) -> anyhow::Result<BytesMut> {
    let response = R::decode(&mut body.into_bytes(), version)?.rejected(error, version);
    let mut out = BytesMut::new();
    response.encode(&mut out, version)?;
    Ok(out)
}

/// The message of an error. Its clones share the text, so that one message for each item costs
/// little.
fn message(error: &ApiError) -> Option<StrBytes> {
    error.message.clone().map(StrBytes::from_string)
}

/// Implements the rejection for responses with an error code at the top level, some with a message.
macro_rules! top_level {
    ($($request:ty => $response:ident $($message:ident)?;)*) => {
        $(impl Reject for $request {
            type Response = m::$response;
            fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
                m::$response::default()
                    .with_error_code(error.code.code())
                    $(.$message(message(error)))?
            }
        })*
    };
}

top_level! {
    m::AllocateProducerIdsRequest => AllocateProducerIdsResponse;
    m::AlterPartitionRequest => AlterPartitionResponse;
    m::ApiVersionsRequest => ApiVersionsResponse;
    m::AssignReplicasToDirsRequest => AssignReplicasToDirsResponse;
    m::BeginQuorumEpochRequest => BeginQuorumEpochResponse;
    m::BrokerHeartbeatRequest => BrokerHeartbeatResponse;
    m::BrokerRegistrationRequest => BrokerRegistrationResponse;
    m::DescribeDelegationTokenRequest => DescribeDelegationTokenResponse;
    m::EndQuorumEpochRequest => EndQuorumEpochResponse;
    m::EnvelopeRequest => EnvelopeResponse;
    m::ExpireDelegationTokenRequest => ExpireDelegationTokenResponse;
    m::FetchRequest => FetchResponse;
    m::FetchSnapshotRequest => FetchSnapshotResponse;
    m::RenewDelegationTokenRequest => RenewDelegationTokenResponse;
    m::SaslHandshakeRequest => SaslHandshakeResponse;
    m::UpdateRaftVoterRequest => UpdateRaftVoterResponse;
    m::VoteRequest => VoteResponse;
    m::AddRaftVoterRequest => AddRaftVoterResponse with_error_message;
    m::ControllerRegistrationRequest => ControllerRegistrationResponse with_error_message;
    m::DescribeAclsRequest => DescribeAclsResponse with_error_message;
    m::DescribeClusterRequest => DescribeClusterResponse with_error_message;
    m::DescribeQuorumRequest => DescribeQuorumResponse with_error_message;
    m::RemoveRaftVoterRequest => RemoveRaftVoterResponse with_error_message;
    m::SaslAuthenticateRequest => SaslAuthenticateResponse with_error_message;
    m::UnregisterBrokerRequest => UnregisterBrokerResponse with_error_message;
    m::UnregisterControllerRequest => UnregisterControllerResponse with_error_message;
    m::UpdateFeaturesRequest => UpdateFeaturesResponse with_error_message;
}

/// Implements the rejection for responses with an error code and a message in each item. `$with`
/// copies a field of the request's item.
macro_rules! per_item {
    ($($request:ident.$items:ident => $response:ident.$results:ident:
        $module:ident::$result:ident $(, $with:ident($field:ident))*;)*) => {
        $(impl Reject for m::$request {
            type Response = m::$response;
            fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
                let result = m::$module::$result::default()
                    .with_error_code(error.code.code())
                    .with_error_message(message(error));
                let mut response = m::$response::default();
                for item in self.$items {
                    // Some responses do not name the item.
                    let _ = &item;
                    response.$results.push(result.clone()$(.$with(item.$field))*);
                }
                response
            }
        })*
    };
}

per_item! {
    AlterConfigsRequest.resources => AlterConfigsResponse.responses:
        alter_configs_response::AlterConfigsResourceResponse,
        with_resource_type(resource_type), with_resource_name(resource_name);
    CreateAclsRequest.creations => CreateAclsResponse.results:
        create_acls_response::AclCreationResult;
    CreatePartitionsRequest.topics => CreatePartitionsResponse.results:
        create_partitions_response::CreatePartitionsTopicResult, with_name(name);
    CreateTopicsRequest.topics => CreateTopicsResponse.topics:
        create_topics_response::CreatableTopicResult, with_name(name);
    DeleteAclsRequest.filters => DeleteAclsResponse.filter_results:
        delete_acls_response::DeleteAclsFilterResult;
    DescribeConfigsRequest.resources => DescribeConfigsResponse.results:
        describe_configs_response::DescribeConfigsResult,
        with_resource_type(resource_type), with_resource_name(resource_name);
    IncrementalAlterConfigsRequest.resources => IncrementalAlterConfigsResponse.responses:
        incremental_alter_configs_response::AlterConfigsResourceResponse,
        with_resource_type(resource_type), with_resource_name(resource_name);
}

impl Reject for m::CreateDelegationTokenRequest {
    type Response = m::CreateDelegationTokenResponse;
    fn rejected(self, error: &ApiError, version: i16) -> Self::Response {
        tokens::create_error_response(version, error.code)
    }
}

impl Reject for m::DeleteTopicsRequest {
    type Response = m::DeleteTopicsResponse;
    fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
        let result = |name| {
            // As in Java, without a message.
            m::delete_topics_response::DeletableTopicResult::default()
                .with_name(name)
                .with_error_code(error.code.code())
                .with_error_message(None)
        };

        let by_name = self.topic_names.into_iter().map(|name| result(Some(name)));
        let topics = self.topics.into_iter();
        let topics = topics.map(|topic| result(topic.name).with_topic_id(topic.topic_id));
        m::DeleteTopicsResponse::default().with_responses(by_name.chain(topics).collect())
    }
}

impl Reject for m::ElectLeadersRequest {
    type Response = m::ElectLeadersResponse;
    fn rejected(self, error: &ApiError, version: i16) -> Self::Response {
        use m::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
        let message = message(error);
        let partition = |index| {
            PartitionResult::default()
                .with_partition_id(index)
                .with_error_code(error.code.code())
                .with_error_message(message.clone())
        };

        let results = self.topic_partitions.into_iter().flatten().map(|topic| {
            ReplicaElectionResult::default()
                .with_topic(topic.topic)
                .with_partition_result(topic.partitions.into_iter().map(partition).collect())
        });

        // Version 0 has no error code at the top level.
        m::ElectLeadersResponse::default()
            .with_error_code(if version == 0 { 0 } else { error.code.code() })
            .with_replica_election_results(results.collect())
    }
}

impl Reject for m::AlterPartitionReassignmentsRequest {
    type Response = m::AlterPartitionReassignmentsResponse;
    fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
        use m::alter_partition_reassignments_request::ReassignablePartition;
        use m::alter_partition_reassignments_response as response;
        let message = message(error);
        let partition = |partition: ReassignablePartition| {
            response::ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code.code())
                .with_error_message(message.clone())
        };

        let responses = self.topics.into_iter().map(|topic| {
            response::ReassignableTopicResponse::default()
                .with_name(topic.name)
                .with_partitions(topic.partitions.into_iter().map(partition).collect())
        });

        m::AlterPartitionReassignmentsResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(message.clone())
            .with_responses(responses.collect())
    }
}

impl Reject for m::ListPartitionReassignmentsRequest {
    type Response = m::ListPartitionReassignmentsResponse;
    fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
        use m::list_partition_reassignments_response as response;
        let partition =
            |index| response::OngoingPartitionReassignment::default().with_partition_index(index);
        let topics = self.topics.into_iter().flatten().map(|topic| {
            response::OngoingTopicReassignment::default()
                .with_name(topic.name)
                .with_partitions(topic.partition_indexes.into_iter().map(partition).collect())
        });

        m::ListPartitionReassignmentsResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(message(error))
            .with_topics(topics.collect())
    }
}

impl Reject for m::AlterClientQuotasRequest {
    type Response = m::AlterClientQuotasResponse;
    fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
        use m::alter_client_quotas_response as response;
        // As in Java, which has only the general message here.
        let message = match error.code {
            ErrorCode::ClusterAuthorizationFailed => {
                Some(StrBytes::from_static_str("Cluster authorization failed."))
            }
            _ => message(error),
        };

        let entries = self.entries.into_iter().map(|entry| {
            let parts = entry.entity.into_iter().map(|part| {
                response::EntityData::default()
                    .with_entity_type(part.entity_type)
                    .with_entity_name(part.entity_name)
            });
            response::EntryData::default()
                .with_entity(parts.collect())
                .with_error_code(error.code.code())
                .with_error_message(message.clone())
        });
        m::AlterClientQuotasResponse::default().with_entries(entries.collect())
    }
}

impl Reject for m::AlterUserScramCredentialsRequest {
    type Response = m::AlterUserScramCredentialsResponse;
    fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
        use m::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
        let message = message(error);
        let deleted = self.deletions.into_iter().map(|deletion| deletion.name);
        let upserted = self.upsertions.into_iter().map(|upsertion| upsertion.name);
        // As in Java: each user once, in order.
        let users: BTreeSet<StrBytes> = deleted.chain(upserted).collect();

        let results = users.into_iter().map(|user| {
            AlterUserScramCredentialsResult::default()
                .with_user(user)
                .with_error_code(error.code.code())
                .with_error_message(message.clone())
        });
        m::AlterUserScramCredentialsResponse::default().with_results(results.collect())
    }
}

impl Reject for m::DescribeUserScramCredentialsRequest {
    type Response = m::DescribeUserScramCredentialsResponse;
    fn rejected(self, error: &ApiError, _version: i16) -> Self::Response {
        use m::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
        // As in Java, without the user's name.
        let result = DescribeUserScramCredentialsResult::default()
            .with_error_code(error.code.code())
            .with_error_message(message(error));
        let results = vec![result; self.users.map_or(0, |users| users.len())];

        m::DescribeUserScramCredentialsResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(message(error))
            .with_results(results)
    }
}
