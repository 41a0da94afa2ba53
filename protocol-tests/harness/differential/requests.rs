//! Every request of the run: its API key, its versions, and its encoding and that of the response.

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{self as m, ApiKey};
use kafka_protocol::protocol::{Decodable, Encodable};
use kraftd_test_support::hex;
use serde_json::Value;

use super::bindings::Bindings;
use super::tree;

/// Decodes a whole body.
pub fn decode<M: Decodable + std::fmt::Debug>(
    mut body: Bytes,
    version: i16,
) -> Result<Value, String> {
    let message = M::decode(&mut body, version).map_err(|e| e.to_string())?;
    if body.has_remaining() {
        return Err(format!("{} bytes left over", body.remaining()));
    }
    tree::of(&message)
}

macro_rules! requests {
    ($( $key:literal $name:ident $min:literal-$max:literal $request:ty => $response:ty; )*) => {
        /// One request.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Request {
            $( $name($request), )*
        }

        impl Request {
            /// The API key.
            pub const fn key(&self) -> i16 {
                match self {
                    $( Self::$name(_) => $key, )*
                }
            }

            /// The API's name.
            pub const fn name(&self) -> &'static str {
                match self {
                    $( Self::$name(_) => stringify!($name), )*
                }
            }

            /// The lowest and the highest version.
            pub const fn versions(&self) -> (i16, i16) {
                match self {
                    $( Self::$name(_) => ($min, $max), )*
                }
            }

            /// Encodes the body; fails if the version lacks one of the fields.
            pub fn encode(&self, out: &mut BytesMut, version: i16) -> Result<(), String> {
                let encoded = match self {
                    $( Self::$name(request) => request.encode(out, version), )*
                };
                encoded.map_err(|error| error.to_string())
            }
        }

        /// Decodes the body of a response of the API with this name.
        pub fn decode_response(
            api: &str,
            body: Bytes,
            version: i16,
        ) -> Result<Value, String> {
            match api {
                $( stringify!($name) => decode::<$response>(body, version), )*
                _ => Err(format!("{api} is not in the table of requests")),
            }
        }

        $(
            impl From<$request> for Request {
                fn from(request: $request) -> Self {
                    Self::$name(request)
                }
            }
        )*
    };
}

requests! {
    19 CreateTopics 2-7 m::CreateTopicsRequest => m::CreateTopicsResponse;
    20 DeleteTopics 1-6 m::DeleteTopicsRequest => m::DeleteTopicsResponse;
    29 DescribeAcls 1-3 m::DescribeAclsRequest => m::DescribeAclsResponse;
    30 CreateAcls 1-3 m::CreateAclsRequest => m::CreateAclsResponse;
    31 DeleteAcls 1-3 m::DeleteAclsRequest => m::DeleteAclsResponse;
    32 DescribeConfigs 1-4 m::DescribeConfigsRequest => m::DescribeConfigsResponse;
    33 AlterConfigs 0-2 m::AlterConfigsRequest => m::AlterConfigsResponse;
    37 CreatePartitions 0-3 m::CreatePartitionsRequest => m::CreatePartitionsResponse;
    38 CreateDelegationToken 1-3
        m::CreateDelegationTokenRequest => m::CreateDelegationTokenResponse;
    39 RenewDelegationToken 1-2
        m::RenewDelegationTokenRequest => m::RenewDelegationTokenResponse;
    40 ExpireDelegationToken 1-2
        m::ExpireDelegationTokenRequest => m::ExpireDelegationTokenResponse;
    41 DescribeDelegationToken 1-3
        m::DescribeDelegationTokenRequest => m::DescribeDelegationTokenResponse;
    43 ElectLeaders 0-2 m::ElectLeadersRequest => m::ElectLeadersResponse;
    44 IncrementalAlterConfigs 0-1
        m::IncrementalAlterConfigsRequest => m::IncrementalAlterConfigsResponse;
    45 AlterPartitionReassignments 0-1
        m::AlterPartitionReassignmentsRequest => m::AlterPartitionReassignmentsResponse;
    46 ListPartitionReassignments 0-0
        m::ListPartitionReassignmentsRequest => m::ListPartitionReassignmentsResponse;
    49 AlterClientQuotas 0-1 m::AlterClientQuotasRequest => m::AlterClientQuotasResponse;
    50 DescribeUserScramCredentials 0-0
        m::DescribeUserScramCredentialsRequest => m::DescribeUserScramCredentialsResponse;
    51 AlterUserScramCredentials 0-0
        m::AlterUserScramCredentialsRequest => m::AlterUserScramCredentialsResponse;
    55 DescribeQuorum 0-2 m::DescribeQuorumRequest => m::DescribeQuorumResponse;
    56 AlterPartition 2-3 m::AlterPartitionRequest => m::AlterPartitionResponse;
    57 UpdateFeatures 0-2 m::UpdateFeaturesRequest => m::UpdateFeaturesResponse;
    58 Envelope 0-0 m::EnvelopeRequest => m::EnvelopeResponse;
    60 DescribeCluster 0-2 m::DescribeClusterRequest => m::DescribeClusterResponse;
    62 BrokerRegistration 0-4
        m::BrokerRegistrationRequest => m::BrokerRegistrationResponse;
    63 BrokerHeartbeat 0-2 m::BrokerHeartbeatRequest => m::BrokerHeartbeatResponse;
    64 UnregisterBroker 0-0 m::UnregisterBrokerRequest => m::UnregisterBrokerResponse;
    67 AllocateProducerIds 0-0
        m::AllocateProducerIdsRequest => m::AllocateProducerIdsResponse;
    70 ControllerRegistration 0-0
        m::ControllerRegistrationRequest => m::ControllerRegistrationResponse;
    73 AssignReplicasToDirs 0-0
        m::AssignReplicasToDirsRequest => m::AssignReplicasToDirsResponse;
    80 AddRaftVoter 0-1 m::AddRaftVoterRequest => m::AddRaftVoterResponse;
    81 RemoveRaftVoter 0-0 m::RemoveRaftVoterRequest => m::RemoveRaftVoterResponse;
    82 UpdateRaftVoter 0-0 m::UpdateRaftVoterRequest => m::UpdateRaftVoterResponse;
    94 UnregisterController 0-0
        m::UnregisterControllerRequest => m::UnregisterControllerResponse;
}

/// The header versions of a request and its response.
pub fn headers(key: i16, version: i16) -> (i16, i16) {
    let Ok(api) = ApiKey::try_from(key) else {
        // An invalid envelope can have a key that Kafka lacks.
        return (2, 1);
    };
    (
        api.request_header_version(version),
        api.response_header_version(version),
    )
}

/// The request with kraftd's ids and epochs.
pub fn local(request: &Request, bindings: &Bindings) -> Request {
    let mut request = request.clone();
    let hmac = |hmac: &Bytes| {
        let java: String = hmac.iter().map(|byte| format!("{byte:02x}")).collect();
        Bytes::from(hex(bindings.bytes(&java)))
    };
    match &mut request {
        Request::DeleteTopics(it) => {
            for topic in &mut it.topics {
                topic.topic_id = bindings.id(topic.topic_id);
            }
        }
        Request::AlterPartition(it) => {
            it.broker_epoch = bindings.epoch(it.broker_epoch);
            for topic in &mut it.topics {
                topic.topic_id = bindings.id(topic.topic_id);
                let partitions = topic.partitions.iter_mut();
                for replica in partitions.flat_map(|it| &mut it.new_isr_with_epochs) {
                    replica.broker_epoch = bindings.epoch(replica.broker_epoch);
                }
            }
        }
        Request::AssignReplicasToDirs(it) => {
            it.broker_epoch = bindings.epoch(it.broker_epoch);
            for topic in it.directories.iter_mut().flat_map(|it| &mut it.topics) {
                topic.topic_id = bindings.id(topic.topic_id);
            }
        }
        Request::AllocateProducerIds(it) => it.broker_epoch = bindings.epoch(it.broker_epoch),
        Request::BrokerHeartbeat(it) => {
            it.broker_epoch = bindings.epoch(it.broker_epoch);
            it.current_metadata_offset = bindings.epoch(it.current_metadata_offset);
        }
        Request::BrokerRegistration(it) => {
            it.previous_broker_epoch = bindings.epoch(it.previous_broker_epoch);
        }
        Request::RenewDelegationToken(it) => it.hmac = hmac(&it.hmac),
        Request::ExpireDelegationToken(it) => it.hmac = hmac(&it.hmac),
        _ => {}
    }
    request
}
