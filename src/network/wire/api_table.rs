//! One row for each API that the listeners serve, with the versions of a Java 4.4.0 controller,
//! and the older ones that a broker of 3.9 forwards. ApiVersions, dispatch, forwarding and
//! authorization use this table.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as m;
use kafka_protocol::protocol::Decodable as _;
use kraftd_core::controller;
use kraftd_core::controller::configs::quotas::AlterClientQuotas;
use kraftd_core::controller::security::authorize::Operation;
use kraftd_core::types::ApiError;

use super::call::{Call, Local, RequestMeta};
use super::check::{CheckedBody, ELEMENTS_MAX, Shape, ShapeError, ShapeFault};
use super::frame::API_VERSIONS_KEY;
use super::raft::{requests, voters};
use super::{acls, hosts, rejections, shapes};

const ENVELOPE_API_KEY: i16 = 58;
/// The most items of a request that are decoded. It is twice the controller's limit for one
/// request, so that the controller can reject a slightly larger request item by item.
const ITEMS_MAX: usize = 2 * controller::REQUEST_ITEMS_MAX;
/// The most items that are decoded for APIs that accept as many items as one operation may write
/// records. Each item may have a partition and a config.
const RECORD_ITEMS_MAX: usize = 5 * controller::RECORDS_PER_OPERATION_MAX;

/// The permission that a request needs before it is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// The request needs this operation on the cluster.
    Cluster(Operation),
    /// The API's own code checks the resources that the request names.
    PerResource,
    None,
}

/// One API that the listeners serve: a row of the table.
#[derive(Debug)]
pub(crate) struct Api {
    pub(crate) key: i16,
    pub(crate) name: &'static str,
    /// The lowest and the highest version that Kafka 4.4 has.
    pub(crate) min: i16,
    pub(crate) max: i16,
    /// The lowest version that is served. [`super::old_versions`] has those below `min`.
    pub(crate) served_min: i16,
    pub(crate) shape: &'static Shape,
    pub(crate) permission: Permission,
    /// Whether brokers may forward the request in an Envelope.
    pub(crate) is_forwardable: bool,
    /// The response may be large: the next request is not read before it is sent.
    pub(crate) blocks_next: bool,
    /// The listener computes the response from a large part of the metadata.
    pub(crate) describes: bool,
    /// A request with more items is rejected without being decoded.
    pub(crate) items_max: usize,
    pub(crate) decode: fn(CheckedBody, &RequestMeta<'_>) -> anyhow::Result<Call>,
    /// Decodes the body again and encodes the response that rejects all of it.
    reject: fn(CheckedBody, i16, &ApiError) -> anyhow::Result<BytesMut>,
}

impl Api {
    const fn forwardable(mut self) -> Self {
        self.is_forwardable = true;
        self
    }

    /// Also serves the versions that only Kafka 3 has. A broker of 3.9 forwards the bytes of its
    /// client, in any version of that release. Newer brokers offer only the versions that they have
    /// themselves, so the old ones do no harm.
    const fn with_versions_of_kafka_3(mut self) -> Self {
        self.served_min = 0;
        self
    }

    const fn blocking(mut self) -> Self {
        self.blocks_next = true;
        self
    }

    const fn describing(mut self) -> Self {
        self.describes = true;
        self.blocking()
    }

    const fn items_max(mut self, items: usize) -> Self {
        self.items_max = items;
        self
    }

    /// Checks a body before it is decoded. Returns `None` as soon as its array lengths exceed
    /// `items_max`, and leaves the rest unchecked.
    pub(crate) fn check(
        &self,
        body: &Bytes,
        version: i16,
    ) -> Result<Option<CheckedBody>, ShapeError> {
        match self.shape.check_body(body, version, self.items_max) {
            Ok(checked) => Ok(Some(checked)),
            Err(error) if error.fault == ShapeFault::TooManyElements => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Encodes the response that rejects the whole request.
    pub(crate) fn reject(
        &self,
        body: CheckedBody,
        version: i16,
        error: &ApiError,
    ) -> anyhow::Result<BytesMut> {
        (self.reject)(body, self.codec_version(version), error)
    }

    pub(crate) const fn serves(&self, version: i16) -> bool {
        self.served_min <= version && version <= self.max
    }

    /// The version in which a request of `version` is decoded and executed, and its response is
    /// encoded.
    pub(crate) fn codec_version(&self, version: i16) -> i16 {
        version.max(self.min)
    }

    /// Whether `version` has compact lengths and tagged fields, also in the request header.
    pub(crate) const fn is_flexible(&self, version: i16) -> bool {
        version >= self.shape.flexible_from
    }

    /// Whether the response header has tagged fields.
    pub(crate) const fn has_flexible_response(&self, version: i16) -> bool {
        self.is_flexible(version) && self.key != API_VERSIONS_KEY
    }

    pub(crate) const fn is_envelope(&self) -> bool {
        self.key == ENVELOPE_API_KEY
    }
}

/// The row of an API, if it is served.
pub(crate) fn find(key: i16) -> Option<&'static Api> {
    let at = TABLE.binary_search_by_key(&key, |api| api.key).ok()?;
    TABLE.get(at)
}

/// The name of each API that the listeners serve, by its place in the table.
#[must_use]
pub const fn served_api(at: usize) -> Option<&'static str> {
    if at < TABLE.len() {
        Some(TABLE[at].name)
    } else {
        None
    }
}

/// The name of an API for the log, also of those that only brokers serve.
pub(crate) fn name(key: i16) -> String {
    match (find(key), m::ApiKey::try_from(key)) {
        (Some(api), _) => api.name.to_owned(),
        (None, Ok(known)) => format!("{known:?}"),
        (None, Err(_)) => format!("API {key}"),
    }
}

macro_rules! api {
    ($key:literal $name:ident $min:literal-$max:literal $shape:ident, $permission:expr,
     |$request:ident: $type:ty, $meta:ident| $call:expr) => {
        Api {
            key: $key,
            name: stringify!($name),
            min: $min,
            max: $max,
            served_min: $min,
            shape: &shapes::$shape,
            permission: $permission,
            is_forwardable: false,
            blocks_next: false,
            describes: false,
            items_max: ITEMS_MAX,
            decode: |body, $meta| {
                let $request = <$type>::decode(&mut body.into_bytes(), $meta.version)?;
                $call
            },
            reject: rejections::reject::<$type>,
        }
    };
}

/// Defines the row of an API that the active controller handles.
macro_rules! controller {
    ($key:literal $name:ident $min:literal-$max:literal $shape:ident, $permission:expr,
     $type:ty) => {
        api!($key $name $min-$max $shape, $permission, |request: $type, meta| {
            Ok(Call::controller(controller::Request::$name(request), meta))
        })
    };
}

/// Defines the row of an API that the listener answers itself.
macro_rules! local {
    ($key:literal $name:ident $min:literal-$max:literal $shape:ident, $permission:expr,
     $type:ty) => {
        api!($key $name $min-$max $shape, $permission, |request: $type, _meta| {
            Ok(Call::Local(Local::$name(request)))
        })
    };
}

/// Defines the row of an API that the consensus core handles.
macro_rules! raft {
    ($key:literal $name:ident $min:literal-$max:literal $shape:ident, $permission:expr,
     |$request:ident: $type:ty, $meta:ident| $decoded:expr) => {
        api!($key $name $min-$max $shape, $permission, |$request: $type, $meta| {
            Call::raft($decoded, $meta)
        })
    };
}

const ALTER: Permission = Permission::Cluster(Operation::Alter);
const DESCRIBE: Permission = Permission::Cluster(Operation::Describe);
const CLUSTER_ACTION: Permission = Permission::Cluster(Operation::ClusterAction);
const PER_RESOURCE: Permission = Permission::PerResource;

/// All APIs, by key.
pub(crate) static TABLE: &[Api] = &[
    raft!(1 Fetch 4-18 FETCH, CLUSTER_ACTION, |request: m::FetchRequest, meta| {
        requests::fetch(request, meta.version, &meta.settings.cluster_id)
    })
    .blocking(),
    local!(17 SaslHandshake 0-1 SASL_HANDSHAKE, Permission::None, m::SaslHandshakeRequest),
    local!(18 ApiVersions 0-5 API_VERSIONS, Permission::None, m::ApiVersionsRequest),
    controller!(19 CreateTopics 2-7 CREATE_TOPICS, PER_RESOURCE, m::CreateTopicsRequest)
        .forwardable()
        .with_versions_of_kafka_3()
        .items_max(RECORD_ITEMS_MAX),
    controller!(20 DeleteTopics 1-6 DELETE_TOPICS, PER_RESOURCE, m::DeleteTopicsRequest)
        .forwardable()
        .with_versions_of_kafka_3()
        .items_max(RECORD_ITEMS_MAX),
    api!(29 DescribeAcls 1-3 DESCRIBE_ACLS, DESCRIBE, |request: m::DescribeAclsRequest, _meta| {
        acls::check_describe_acls(&request)?;
        Ok(Call::Local(Local::DescribeAcls(request)))
    })
    .describing(),
    api!(30 CreateAcls 1-3 CREATE_ACLS, ALTER, |request: m::CreateAclsRequest, meta| {
        acls::check_create_acls(&request)?;
        Ok(Call::controller(controller::Request::CreateAcls(request), meta))
    })
    .forwardable()
    .with_versions_of_kafka_3(),
    api!(31 DeleteAcls 1-3 DELETE_ACLS, ALTER, |request: m::DeleteAclsRequest, meta| {
        acls::check_delete_acls(&request)?;
        Ok(Call::controller(controller::Request::DeleteAcls(request), meta))
    })
    .forwardable()
    .with_versions_of_kafka_3()
    .blocking(),
    local!(32 DescribeConfigs 1-4 DESCRIBE_CONFIGS, PER_RESOURCE, m::DescribeConfigsRequest)
        .describing()
        .items_max(RECORD_ITEMS_MAX),
    controller!(33 AlterConfigs 0-2 ALTER_CONFIGS, PER_RESOURCE, m::AlterConfigsRequest)
        .forwardable(),
    local!(36 SaslAuthenticate 0-2 SASL_AUTHENTICATE, Permission::None, m::SaslAuthenticateRequest),
    controller!(37 CreatePartitions 0-3 CREATE_PARTITIONS, PER_RESOURCE,
        m::CreatePartitionsRequest)
    .forwardable()
    .items_max(RECORD_ITEMS_MAX),
    controller!(38 CreateDelegationToken 1-3 CREATE_DELEGATION_TOKEN, PER_RESOURCE,
        m::CreateDelegationTokenRequest)
    .forwardable()
    .with_versions_of_kafka_3(),
    controller!(39 RenewDelegationToken 1-2 CHANGE_DELEGATION_TOKEN, PER_RESOURCE,
        m::RenewDelegationTokenRequest)
    .forwardable()
    .with_versions_of_kafka_3(),
    controller!(40 ExpireDelegationToken 1-2 CHANGE_DELEGATION_TOKEN, PER_RESOURCE,
        m::ExpireDelegationTokenRequest)
    .forwardable()
    .with_versions_of_kafka_3(),
    local!(41 DescribeDelegationToken 1-3 DESCRIBE_DELEGATION_TOKEN, PER_RESOURCE,
        m::DescribeDelegationTokenRequest)
    .describing(),
    controller!(43 ElectLeaders 0-2 ELECT_LEADERS, ALTER, m::ElectLeadersRequest)
        .forwardable()
        .blocking(),
    controller!(44 IncrementalAlterConfigs 0-1 INCREMENTAL_ALTER_CONFIGS, PER_RESOURCE,
        m::IncrementalAlterConfigsRequest)
    .forwardable(),
    controller!(45 AlterPartitionReassignments 0-1 ALTER_PARTITION_REASSIGNMENTS, ALTER,
        m::AlterPartitionReassignmentsRequest)
    .forwardable(),
    controller!(46 ListPartitionReassignments 0-0 LIST_PARTITION_REASSIGNMENTS, DESCRIBE,
        m::ListPartitionReassignmentsRequest)
    .forwardable()
    .blocking(),
    api!(49 AlterClientQuotas 0-1 ALTER_CLIENT_QUOTAS, Permission::Cluster(Operation::AlterConfigs),
    |body: m::AlterClientQuotasRequest, meta| {
        let unknown_hosts = hosts::names(&body, hosts::Form::InvalidAddress);
        let request = AlterClientQuotas { body, unknown_hosts };
        Ok(Call::controller(controller::Request::AlterClientQuotas(request), meta))
    })
    .forwardable(),
    local!(50 DescribeUserScramCredentials 0-0 DESCRIBE_USER_SCRAM_CREDENTIALS, DESCRIBE,
        m::DescribeUserScramCredentialsRequest)
    .describing(),
    controller!(51 AlterUserScramCredentials 0-0 ALTER_USER_SCRAM_CREDENTIALS, ALTER,
        m::AlterUserScramCredentialsRequest)
    .forwardable()
    .items_max(RECORD_ITEMS_MAX),
    raft!(52 Vote 0-2 VOTE, CLUSTER_ACTION, |request: m::VoteRequest, meta| {
        requests::vote(request, &meta.settings.cluster_id)
    }),
    raft!(53 BeginQuorumEpoch 0-1 BEGIN_QUORUM_EPOCH, CLUSTER_ACTION,
    |request: m::BeginQuorumEpochRequest, meta| {
        requests::begin_quorum_epoch(request, &meta.settings.cluster_id)
    }),
    raft!(54 EndQuorumEpoch 0-1 END_QUORUM_EPOCH, CLUSTER_ACTION,
    |request: m::EndQuorumEpochRequest, meta| {
        requests::end_quorum_epoch(request, meta.version, &meta.settings.cluster_id)
    }),
    raft!(55 DescribeQuorum 0-2 DESCRIBE_QUORUM, DESCRIBE,
    |request: m::DescribeQuorumRequest, meta| requests::describe_quorum(request))
    .forwardable(),
    // A leader repeats a rejected request forever, so there is no limit of items.
    controller!(56 AlterPartition 2-3 ALTER_PARTITION, CLUSTER_ACTION, m::AlterPartitionRequest)
        .items_max(ELEMENTS_MAX),
    controller!(57 UpdateFeatures 0-2 UPDATE_FEATURES, ALTER, m::UpdateFeaturesRequest)
        .forwardable(),
    local!(58 Envelope 0-0 ENVELOPE, CLUSTER_ACTION, m::EnvelopeRequest).blocking(),
    raft!(59 FetchSnapshot 0-1 FETCH_SNAPSHOT, CLUSTER_ACTION,
    |request: m::FetchSnapshotRequest, meta| {
        requests::fetch_snapshot(request, &meta.settings.cluster_id)
    })
    .blocking(),
    // DescribeCluster's handler checks the metadata version before the permission.
    local!(60 DescribeCluster 0-2 DESCRIBE_CLUSTER, PER_RESOURCE, m::DescribeClusterRequest),
    controller!(62 BrokerRegistration 0-4 BROKER_REGISTRATION, CLUSTER_ACTION,
        m::BrokerRegistrationRequest),
    controller!(63 BrokerHeartbeat 0-2 BROKER_HEARTBEAT, CLUSTER_ACTION,
        m::BrokerHeartbeatRequest),
    controller!(64 UnregisterBroker 0-0 UNREGISTER_BROKER, ALTER, m::UnregisterBrokerRequest)
        .forwardable(),
    controller!(67 AllocateProducerIds 0-0 ALLOCATE_PRODUCER_IDS, CLUSTER_ACTION,
        m::AllocateProducerIdsRequest),
    controller!(70 ControllerRegistration 0-0 CONTROLLER_REGISTRATION, CLUSTER_ACTION,
        m::ControllerRegistrationRequest),
    controller!(73 AssignReplicasToDirs 0-0 ASSIGN_REPLICAS_TO_DIRS, CLUSTER_ACTION,
        m::AssignReplicasToDirsRequest),
    api!(80 AddRaftVoter 0-1 ADD_RAFT_VOTER, ALTER, |request: m::AddRaftVoterRequest, meta| {
        Ok(Call::quorum(voters::add_request(request), meta))
    })
    .forwardable(),
    api!(81 RemoveRaftVoter 0-0 REMOVE_RAFT_VOTER, ALTER,
    |request: m::RemoveRaftVoterRequest, meta| {
        Ok(Call::quorum(voters::remove_request(request), meta))
    })
    .forwardable(),
    api!(82 UpdateRaftVoter 0-0 UPDATE_RAFT_VOTER, CLUSTER_ACTION,
    |request: m::UpdateRaftVoterRequest, meta| {
        Ok(Call::quorum(voters::update_request(request), meta))
    }),
    controller!(94 UnregisterController 0-0 UNREGISTER_CONTROLLER, ALTER,
        m::UnregisterControllerRequest)
    .forwardable(),
];

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;

    use super::*;

    #[test]
    fn rows_agree_with_kafka_protocol() {
        assert!(TABLE.is_sorted_by(|a, b| a.key < b.key));
        for api in TABLE {
            let key = ApiKey::try_from(api.key).unwrap();
            assert_eq!(format!("{key:?}"), api.name);
            let known = key.valid_versions();
            assert_eq!((api.min, api.max), (known.min, known.max), "{}", api.name);
            for version in known.min..=known.max {
                let request = key.request_header_version(version) == 2;
                assert_eq!(api.is_flexible(version), request, "{} v{version}", api.name);
                let response = key.response_header_version(version) == 1;
                assert_eq!(api.has_flexible_response(version), response, "{}", api.name);
            }
        }
    }

    #[test]
    fn served_and_forwardable_apis_are_those_of_java() {
        let keys = |only: fn(&&Api) -> bool| -> Vec<i16> {
            TABLE.iter().filter(only).map(|api| api.key).collect()
        };
        let served = [
            1, 17, 18, 19, 20, 29, 30, 31, 32, 33, 36, 37, 38, 39, 40, 41, 43, 44, 45, 46, 49, 50,
            51, 52, 53, 54, 55, 56, 57, 58, 59, 60, 62, 63, 64, 67, 70, 73, 80, 81, 82, 94,
        ];
        assert_eq!(keys(|_| true), served);
        let forwardable = [
            19, 20, 30, 31, 33, 37, 38, 39, 40, 43, 44, 45, 46, 49, 51, 55, 57, 64, 80, 81, 94,
        ];
        assert_eq!(keys(|api| api.is_forwardable), forwardable);
        assert!(find(3).is_none() && find(-1).is_none());
    }
}
