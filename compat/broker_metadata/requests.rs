//! An administrator's requests. Each returns whether it has succeeded.

use kafka_protocol::messages::{
    self as km, alter_client_quotas_request as quotas,
    alter_partition_reassignments_request as moves, alter_user_scram_credentials_request as users,
    create_topics_request as topics, incremental_alter_configs_request as settings,
};
use kraftd_core::image::ConfigResource;

use super::compared::Peer;
use crate::differential::generate::{delete, ids, text, topic_name};

/// The numbers of the protocol for ACLs: a topic by its whole name, READ, and ALLOW.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const ALLOW: i8 = 3;

impl Peer {
    pub(super) fn create(&mut self, name: &str, replicas: &[i32], lines: &[(&str, &str)]) -> bool {
        let configs = lines.iter().map(|(key, value)| {
            let config = topics::CreatableTopicConfig::default().with_name(text(key));
            config.with_value(Some(text(value)))
        });
        let assignment =
            topics::CreatableReplicaAssignment::default().with_broker_ids(ids(replicas));
        let topic = topics::CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![assignment])
            .with_configs(configs.collect());
        let request = km::CreateTopicsRequest::default().with_topics(vec![topic]);
        self.call(7, &request).topics[0].error_code == 0
    }

    pub(super) fn delete(&mut self, name: &str) -> bool {
        self.call(6, &delete(&[name.to_owned()])).responses[0].error_code == 0
    }

    pub(super) fn grow(&mut self, name: &str, count: i32) -> bool {
        let topic = km::create_partitions_request::CreatePartitionsTopic::default()
            .with_name(topic_name(name))
            .with_assignments(None)
            .with_count(count);
        let request = km::CreatePartitionsRequest::default().with_topics(vec![topic]);
        self.call(3, &request.with_timeout_ms(60_000)).results[0].error_code == 0
    }

    /// `None` deletes the key.
    pub(super) fn set(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<&str>,
    ) -> bool {
        let change = settings::AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(value.is_none().into())
            .with_value(value.map(text));
        let resource = settings::AlterConfigsResource::default()
            .with_resource_type(resource.kind)
            .with_resource_name(text(&resource.name))
            .with_configs(vec![change]);
        let request = km::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.call(1, &request).responses[0].error_code == 0
    }

    /// For partition 0.
    pub(super) fn reassign(&mut self, name: &str, replicas: &[i32]) -> bool {
        let partition = moves::ReassignablePartition::default().with_replicas(Some(ids(replicas)));
        let topic = moves::ReassignableTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![partition]);
        let request = km::AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        self.call(0, &request).responses[0].partitions[0].error_code == 0
    }

    pub(super) fn elect_preferred(&mut self) -> bool {
        let request = km::ElectLeadersRequest::default().with_topic_partitions(None);
        self.call(2, &request).error_code == 0
    }

    /// The right of a user to read the topic of the same name.
    pub(super) fn set_acl(&mut self, name: &str, exists: bool) -> bool {
        if exists {
            let acl = km::create_acls_request::AclCreation::default()
                .with_resource_type(TOPIC)
                .with_resource_name(text(name))
                .with_resource_pattern_type(LITERAL)
                .with_principal(text(&format!("User:{name}")))
                .with_host(text("*"))
                .with_operation(READ)
                .with_permission_type(ALLOW);
            let request = km::CreateAclsRequest::default().with_creations(vec![acl]);
            return self.call(3, &request).results[0].error_code == 0;
        }
        let filter = km::delete_acls_request::DeleteAclsFilter::default()
            .with_resource_type_filter(TOPIC)
            .with_resource_name_filter(Some(text(name)))
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(READ)
            .with_permission_type(ALLOW);
        let request = km::DeleteAclsRequest::default().with_filters(vec![filter]);
        self.call(3, &request).filter_results[0].error_code == 0
    }

    pub(super) fn set_quota(&mut self, user: &str, key: &str, value: Option<i32>) -> bool {
        let entity = quotas::EntityData::default()
            .with_entity_type(text("user"))
            .with_entity_name(Some(text(user)));
        let change = quotas::OpData::default()
            .with_key(text(key))
            .with_value(value.unwrap_or_default().into())
            .with_remove(value.is_none());
        let entry = quotas::EntryData::default()
            .with_entity(vec![entity])
            .with_ops(vec![change]);
        let request = km::AlterClientQuotasRequest::default().with_entries(vec![entry]);
        self.call(1, &request).entries[0].error_code == 0
    }

    /// The iterations tell two passwords apart; `None` deletes the user.
    pub(super) fn set_user(&mut self, name: &str, iterations: Option<i32>) -> bool {
        let mut request = km::AlterUserScramCredentialsRequest::default();
        match iterations {
            Some(iterations) => request.upsertions.push(
                users::ScramCredentialUpsertion::default()
                    .with_name(text(name))
                    .with_mechanism(1)
                    .with_iterations(iterations)
                    .with_salt(vec![1; 16].into())
                    .with_salted_password(vec![2; 32].into()),
            ),
            None => request.deletions.push(
                users::ScramCredentialDeletion::default()
                    .with_name(text(name))
                    .with_mechanism(1),
            ),
        }
        self.call(0, &request).results[0].error_code == 0
    }
}
