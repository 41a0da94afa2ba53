//! The requests that Kafka's tools send for the commands of a remedy.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    self as km, alter_client_quotas_request as quota, create_topics_request as created,
    elect_leaders_request as elected,
};
use kraftd_core::controller::Request;
use kraftd_core::controller::configs::quotas::AlterClientQuotas;
use kraftd_core::image::{Acl, Image, QuotaEntity};
use kraftd_diagnosis::PartitionName;
use kraftd_diagnosis::facts::quorum::QuorumView;
use kraftd_diagnosis::plan::{self, Goal, Plan};
use kraftd_diagnosis::remedies::Action;

use super::admin::{self, text};

/// Each with its version; none for an action that is no command.
pub(crate) fn requests(action: &Action, image: &Image) -> Vec<(i16, Request)> {
    vec![match action {
        Action::ElectPreferred => (2, admin::elect(false)),
        Action::Abandon(it, ids) => {
            let moved = || reassign(&it.topic, it.index, ids);
            return vec![moved(), elect_unclean(it), moved()];
        }
        Action::Drain(id) => return drain(image, id.0),
        Action::CancelReassignments(moves) => {
            let cancel = |it: &PartitionName| (1, admin::reassign(&it.topic, it.index, None));
            return moves.iter().map(|it| cancel(&it.0)).collect();
        }
        Action::CreateTopic {
            name,
            partitions,
            replicas,
            assignment,
            configs,
        } => create(
            name,
            (*partitions, *replicas),
            assignment.as_deref(),
            configs,
        ),
        Action::SetConfig(resource, key, value) => {
            admin::change(resource, [(&**key, Some(&**value))])
        }
        Action::DeleteConfigs(resource, keys) => {
            admin::change(resource, keys.iter().map(|it| (&**it, None)))
        }
        Action::SetQuota(entity, key, value) => set_quota(entity, key, value.as_deref()),
        Action::AddAcl(acl) => add_acl(acl),
        Action::RemoveAcl(acl) => remove_acl(acl),
        Action::UnregisterBroker(id) => {
            let request = km::UnregisterBrokerRequest::default().with_broker_id(km::BrokerId(id.0));
            (0, Request::UnregisterBroker(request))
        }
        Action::UpgradeFeature(name, level) => (2, admin::upgrade(name, *level)),
        _ => return Vec::new(),
    }]
}

pub(crate) fn reassign(topic: &str, index: i32, ids: &[i32]) -> (i16, Request) {
    (
        1,
        admin::reassign(
            topic,
            index,
            Some(ids.iter().copied().map(km::BrokerId).collect()),
        ),
    )
}

fn drain(image: &Image, id: i32) -> Vec<(i16, Request)> {
    let request = plan::Request {
        goal: Goal::Drain(&[id]),
        includes_topic: &|_| true,
        ignores_racks: false,
        min_isr: None,
        silent_brokers: &[],
        quorum: &QuorumView::default(),
    };
    let moves = Plan::new(image, request)
        .expect("the broker has replicas")
        .reassignments
        .into_iter();
    moves
        .map(|it| {
            reassign(
                it.partition.topic.name(),
                it.partition.index.0,
                &it.replicas,
            )
        })
        .collect()
}

pub(crate) fn elect_unclean(partition: &PartitionName) -> (i16, Request) {
    let topic = elected::TopicPartitions::default()
        .with_topic(km::TopicName(text(&partition.topic)))
        .with_partitions(vec![partition.index]);
    let request = km::ElectLeadersRequest::default().with_election_type(1);
    (
        2,
        Request::ElectLeaders(request.with_topic_partitions(Some(vec![topic]))),
    )
}

fn create(
    name: &str,
    (partitions, replicas): (usize, usize),
    assignment: Option<&str>,
    configs: &[(String, String)],
) -> (i16, Request) {
    let configs = configs.iter().map(|(key, value)| {
        created::CreatableTopicConfig::default()
            .with_name(text(key))
            .with_value(Some(text(value)))
    });
    let lists = (0..)
        .zip(assignment.into_iter().flat_map(|it| it.split(',')))
        .map(|(index, list)| {
            let ids = list
                .split(':')
                .map(|id| km::BrokerId(id.parse().expect("an id")));
            created::CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(ids.collect())
        });
    let (partitions, replicas) =
        assignment.map_or((partitions as i32, replicas as i16), |_| (-1, -1));
    let topic = created::CreatableTopic::default()
        .with_name(km::TopicName(text(name)))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_assignments(lists.collect())
        .with_configs(configs.collect());
    (
        7,
        Request::CreateTopics(km::CreateTopicsRequest::default().with_topics(vec![topic])),
    )
}

fn set_quota(entity: &QuotaEntity, key: &str, value: Option<&str>) -> (i16, Request) {
    let parts = entity.iter().map(|(kind, name)| {
        quota::EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.as_deref().map(text))
    });
    let op = quota::OpData::default()
        .with_key(text(key))
        .with_remove(value.is_none())
        .with_value(value.map_or(0.0, |it| it.parse().expect("a number")));
    let entry = quota::EntryData::default()
        .with_entity(parts.collect())
        .with_ops(vec![op]);
    let body = km::AlterClientQuotasRequest::default().with_entries(vec![entry]);
    (
        1,
        Request::AlterClientQuotas(AlterClientQuotas {
            body,
            unknown_hosts: [].into(),
        }),
    )
}

fn add_acl(acl: &Acl) -> (i16, Request) {
    let creation = AclCreation::default()
        .with_resource_type(acl.resource_type)
        .with_resource_name(text(&acl.resource_name))
        .with_resource_pattern_type(acl.pattern_type)
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    (
        3,
        Request::CreateAcls(km::CreateAclsRequest::default().with_creations(vec![creation])),
    )
}

fn remove_acl(acl: &Acl) -> (i16, Request) {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(text(&acl.resource_name)))
        .with_pattern_type_filter(acl.pattern_type)
        .with_principal_filter(Some(text(&acl.principal)))
        .with_host_filter(Some(text(&acl.host)))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    (
        3,
        Request::DeleteAcls(km::DeleteAclsRequest::default().with_filters(vec![filter])),
    )
}

pub(crate) fn delete(name: &str) -> (i16, Request) {
    let topic = km::delete_topics_request::DeleteTopicState::default()
        .with_name(Some(km::TopicName(text(name))));
    let request = km::DeleteTopicsRequest::default().with_topics(vec![topic]);
    (6, Request::DeleteTopics(request.with_timeout_ms(60_000)))
}
