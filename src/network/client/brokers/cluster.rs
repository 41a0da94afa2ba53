//! Requests for a broker's copy of the metadata: topics, fenced brokers and ACLs.

use std::slice::from_ref;

use kafka_protocol::messages as m;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kraftd_common::listed_topic::ListedTopic;
use kraftd_core::controller::security::authorize::Operation;
use kraftd_core::records::{AccessControlEntryRecord, PartitionRecord};
use kraftd_core::types::ErrorCode;

use super::listing::{decode, directories, ids};
use crate::client::peer::Cluster;
use crate::client::peer::connection::Connection;
use crate::client::peer::errors::PeerError;
use crate::wire::raft::client_requests as apis;
use crate::wire::shapes;

/// The code in an ACL filter that matches any value.
const ANY: i8 = 1;

fn listed_topic(topic: MetadataResponseTopic) -> Option<ListedTopic> {
    let mut partitions = Vec::from_iter(topic.partitions.iter().map(|listed| PartitionRecord {
        topic_id: topic.topic_id,
        partition_id: listed.partition_index,
        replicas: ids(&listed.replica_nodes),
        isr: ids(&listed.isr_nodes),
        leader: listed.leader_id.0,
        leader_epoch: listed.leader_epoch,
        directories: directories(&listed.replica_nodes, &listed.offline_replicas),
        ..PartitionRecord::default()
    }));
    partitions.sort_unstable_by_key(|partition| partition.partition_id);
    Some(ListedTopic {
        name: topic.name?.to_string(),
        is_denied: topic.error_code == ErrorCode::TopicAuthorizationFailed.code(),
        partitions,
    })
}

impl Connection {
    pub fn has_zookeeper(&self) -> bool {
        self.supports(apis::LEADER_AND_ISR)
    }

    pub fn can_describe_quorum(&self) -> bool {
        self.supports(apis::DESCRIBE_QUORUM)
    }

    pub fn can_list_partitions(&self) -> bool {
        self.supports(apis::DESCRIBE_PARTITIONS)
    }

    /// The topics on which the user has DESCRIBE. The broker logs no denial for the others. `None`
    /// if the list is too long.
    pub async fn list_topics(
        &mut self,
    ) -> Result<Option<impl Iterator<Item = ListedTopic> + use<>>, PeerError> {
        let request = m::MetadataRequest::default().with_topics(None);
        let (version, body) = self.send_message(apis::METADATA, &request).await?;

        let shapes = from_ref(&shapes::METADATA_RESPONSE);
        let response: Option<m::MetadataResponse> = decode(shapes, version, body).ok();
        Ok(response.map(|response| response.topics.into_iter().filter_map(listed_topic)))
    }

    /// Sends Metadata for the topics in `names`. The broker logs each name on which the principal
    /// lacks DESCRIBE, and creates no topic.
    async fn list_named(&mut self, names: &[String]) -> Result<m::MetadataResponse, PeerError> {
        let topics = names.iter().map(|name| {
            MetadataRequestTopic::default().with_name(Some(m::TopicName(name.clone().into())))
        });
        let request = m::MetadataRequest::default()
            .with_topics(Some(topics.collect()))
            .with_allow_auto_topic_creation(false)
            .with_include_topic_authorized_operations(true);
        let shapes = from_ref(&shapes::METADATA_RESPONSE);
        self.call_large(apis::METADATA, &request, shapes).await
    }

    /// Those of `names` on which the user lacks DESCRIBE, whether such a topic exists or not.
    pub async fn list_denied(&mut self, names: &[String]) -> Result<Vec<String>, PeerError> {
        let topics = self.list_these_topics(names).await?.into_iter();
        let denied = topics.filter(|topic| topic.is_denied);
        Ok(denied.map(|topic| topic.name).collect())
    }

    pub(super) async fn list_these_topics(
        &mut self,
        names: &[String],
    ) -> Result<Vec<ListedTopic>, PeerError> {
        let topics = self.list_named(names).await?.topics.into_iter();
        Ok(topics.filter_map(listed_topic).collect())
    }

    /// Those of `names` on which the user may not do `operation`. The response has a bit for each
    /// authorized operation, so the broker logs no denial of it.
    pub(super) async fn list_topics_without(
        &mut self,
        operation: Operation,
        names: &[String],
    ) -> Result<Vec<String>, PeerError> {
        let response = self.list_named(names).await?;

        let closed = response.topics.iter().filter(|topic| {
            topic.topic_authorized_operations & (1 << operation as i32) == 0
                && topic.error_code != ErrorCode::UnknownTopicOrPartition.code()
        });
        Ok(closed
            .filter_map(|topic| Some(topic.name.as_ref()?.to_string()))
            .collect())
    }

    /// Lists the fenced brokers. Returns `None` for a broker before Kafka 4.0.
    pub async fn list_fenced_brokers(&mut self) -> Result<Option<Cluster>, PeerError> {
        if !self.supports(apis::LIST_FENCED) {
            return Ok(None);
        }
        let request = m::DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let shape = &shapes::DESCRIBE_CLUSTER_RESPONSE;
        let response = self.call(apis::LIST_FENCED, &request, shape);
        let mut response: m::DescribeClusterResponse = response.await?;

        response.brokers.retain(|broker| broker.is_fenced);
        Ok(Cluster::of(&response).ok())
    }

    /// Lists the ACLs, as records without ids. Needs DESCRIBE on the cluster.
    pub async fn list_acls(
        &mut self,
    ) -> Result<Result<Vec<AccessControlEntryRecord>, ErrorCode>, PeerError> {
        let request = m::DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);

        let shape = from_ref(&shapes::ACLS_RESPONSE);
        let response = self.call_large(apis::DESCRIBE_ACLS, &request, shape);
        let response: m::DescribeAclsResponse = response.await?;

        let all = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| AccessControlEntryRecord {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.to_string(),
                pattern_type: resource.pattern_type,
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: acl.operation,
                permission_type: acl.permission_type,
                ..Default::default()
            })
        });
        Ok(match ErrorCode::of(response.error_code) {
            ErrorCode::None | ErrorCode::SecurityDisabled => Ok(all.collect()),
            code => Err(code),
        })
    }
}
