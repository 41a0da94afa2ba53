//! The requests that the active controller decides, and their replies.

use std::collections::BTreeSet;

use kafka_protocol::messages::{
    self as km, AlterClientQuotasRequest, BrokerHeartbeatRequest, UnregisterControllerRequest,
    UnregisterControllerResponse,
};

macro_rules! requests {
    ($($variant:ident: $request:ty => $response:ty;)*) => {
        /// A decoded request for the active controller.
        #[derive(Clone, Debug)]
        pub enum Request {
            $(#[doc = stringify!($variant)] $variant($request),)*
        }

        impl Request {
            /// The name of the API.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant(_) => stringify!($variant),)*
                }
            }
        }

        /// The reply to the [`Request`] of the same name.
        #[derive(Clone, Debug)]
        pub enum Reply {
            $(#[doc = stringify!($variant)] $variant($response),)*
        }
    };
}

requests! {
    AllocateProducerIds: km::AllocateProducerIdsRequest => km::AllocateProducerIdsResponse;
    AlterPartition: km::AlterPartitionRequest => km::AlterPartitionResponse;
    AlterPartitionReassignments:
        km::AlterPartitionReassignmentsRequest => km::AlterPartitionReassignmentsResponse;
    AssignReplicasToDirs: km::AssignReplicasToDirsRequest => km::AssignReplicasToDirsResponse;
    BrokerHeartbeat: BrokerHeartbeatRequest => km::BrokerHeartbeatResponse;
    BrokerRegistration: km::BrokerRegistrationRequest => km::BrokerRegistrationResponse;
    ControllerRegistration:
        km::ControllerRegistrationRequest => km::ControllerRegistrationResponse;
    AlterClientQuotas: AlterClientQuotas => km::AlterClientQuotasResponse;
    AlterConfigs: km::AlterConfigsRequest => km::AlterConfigsResponse;
    AlterUserScramCredentials:
        km::AlterUserScramCredentialsRequest => km::AlterUserScramCredentialsResponse;
    CreateDelegationToken:
        km::CreateDelegationTokenRequest => km::CreateDelegationTokenResponse;
    CreateAcls: km::CreateAclsRequest => km::CreateAclsResponse;
    CreatePartitions: km::CreatePartitionsRequest => km::CreatePartitionsResponse;
    CreateTopics: km::CreateTopicsRequest => km::CreateTopicsResponse;
    DeleteAcls: km::DeleteAclsRequest => km::DeleteAclsResponse;
    DeleteTopics: km::DeleteTopicsRequest => km::DeleteTopicsResponse;
    ElectLeaders: km::ElectLeadersRequest => km::ElectLeadersResponse;
    ExpireDelegationToken:
        km::ExpireDelegationTokenRequest => km::ExpireDelegationTokenResponse;
    IncrementalAlterConfigs:
        km::IncrementalAlterConfigsRequest => km::IncrementalAlterConfigsResponse;
    RenewDelegationToken: km::RenewDelegationTokenRequest => km::RenewDelegationTokenResponse;
    UnregisterBroker: km::UnregisterBrokerRequest => km::UnregisterBrokerResponse;
    UnregisterController: UnregisterControllerRequest => UnregisterControllerResponse;
    ListPartitionReassignments:
        km::ListPartitionReassignmentsRequest => km::ListPartitionReassignmentsResponse;
    UpdateFeatures: km::UpdateFeaturesRequest => km::UpdateFeaturesResponse;
}

impl Request {
    /// Whether the request is administrative, as opposed to the requests that nodes send to keep
    /// the cluster running. The handler of an administrative request must not rely on the offsets
    /// of its records, because an audit record may be inserted before them.
    #[must_use]
    pub const fn is_administrative(&self) -> bool {
        !matches!(
            self,
            Self::AllocateProducerIds(_)
                | Self::AlterPartition(_)
                | Self::AssignReplicasToDirs(_)
                | Self::BrokerHeartbeat(_)
                | Self::BrokerRegistration(_)
                | Self::ControllerRegistration(_)
        )
    }
}

impl Reply {
    /// How long the client must wait before its next request, in milliseconds (KIP-219, KIP-599).
    #[must_use]
    pub fn throttle_time_ms(&self) -> u32 {
        let throttle_ms = match self {
            Self::CreatePartitions(reply) => reply.throttle_time_ms,
            Self::CreateTopics(reply) => reply.throttle_time_ms,
            Self::DeleteTopics(reply) => reply.throttle_time_ms,
            _ => 0,
        };
        u32::try_from(throttle_ms).unwrap_or(0)
    }
}

/// An AlterClientQuotas request, with the result of resolving its host names.
#[derive(Clone, Debug)]
pub struct AlterClientQuotas {
    /// The request as the client sent it.
    pub body: AlterClientQuotasRequest,
    /// The names of `ip` entities that could not be resolved to an address.
    pub unknown_hosts: BTreeSet<String>,
}
