//! The requests about the metadata. A write includes its commit, and its replay on all voters.

use std::collections::BTreeSet;

use kafka_protocol::messages as m;
use kafka_protocol::messages::UnregisterControllerRequest;
use kafka_protocol::protocol::StrBytes;
use kraftd_core::controller::brokers::register_controller;
use kraftd_core::controller::configs::describe;
use kraftd_core::controller::configs::quotas::AlterClientQuotas;
use kraftd_core::controller::security::authorize::Requester;
use kraftd_core::controller::security::{acls, scram, tokens};
use kraftd_core::controller::{Reply, Request};
use kraftd_core::keys::loggers::Loggers;
use kraftd_core::records::Endpoint;
use kraftd_core::types::{NodeId, PartitionId, Uuid, features};
use kraftd_harness::growth::cluster::{ADMIN, FIRST_BROKER, PARTITIONS, directories, topic, user};
use kraftd_harness::growth::quorum::{
    CLUSTER, LISTENER, Quorum, WITH_THE_WAIT, context, new_topic,
};

use super::counter::count;
use super::row::Part::{Acls, Brokers, Moves, Partitions, Topics, Users};
use super::row::{Row, Scenario, row};

const PLACES: &str = "the placement reads each broker";

pub(crate) const ROWS: &[Row] = &[
    row("CreateTopics", |scenario| {
        write(
            scenario,
            7,
            Request::CreateTopics(new_topic(&scenario.name())),
        );
    })
    .grows(&[Brokers], PLACES),
    row("CreateTopics, after a new quota", |scenario| {
        scenario.quorum.write(1, new_quota(scenario));
        write(
            scenario,
            7,
            Request::CreateTopics(new_topic(&scenario.name())),
        );
    })
    .grows(&[Brokers], PLACES),
    row("CreatePartitions", create_partitions).grows(&[Brokers], PLACES),
    row("DeleteTopics", |scenario| {
        write(scenario, 5, deletion(scenario))
    }),
    row("AlterPartition", alter_partition),
    row("AssignReplicasToDirs", assign_directory)
        .grows(&[Brokers], "it refuses the directories of other brokers"),
    row("AlterPartitionReassignments", |scenario| {
        write(scenario, 0, reassignment(scenario));
    }),
    row("ListPartitionReassignments", list_reassignments).grows(&[Moves], "the answer has each"),
    row("ElectLeaders, one partition", |scenario| {
        let named = m::elect_leaders_request::TopicPartitions::default()
            .with_topic(topic_name(0))
            .with_partitions(vec![0]);
        elect(scenario, Some(vec![named]));
    }),
    row("ElectLeaders, all partitions", |scenario| {
        elect(scenario, None)
    })
    .grows(&[Topics, Partitions], "the answer names each topic"),
    row("AlterConfigs", alter_configs),
    row("IncrementalAlterConfigs, a topic", |scenario| {
        write(scenario, 1, setting(scenario, 2, &topic(0), "retention.ms"));
    }),
    row("IncrementalAlterConfigs, all brokers", |scenario| {
        write(scenario, 1, setting(scenario, 4, "", "log.retention.ms"));
    }),
    row("IncrementalAlterConfigs, waiting for brokers", |scenario| {
        if scenario.round == 0 {
            scenario.quorum = Quorum::start(scenario.image, &[WITH_THE_WAIT]);
        }
        write(scenario, 1, setting(scenario, 2, &topic(0), "retention.ms"));
    })
    .grows(&[Brokers], "the response waits for each broker"),
    row("DescribeConfigs", describe_configs),
    row("CreateAcls", |scenario| {
        write(scenario, 3, new_acl(&scenario.name()))
    }),
    row("DeleteAcls, by resource", |scenario| {
        delete_acl(scenario, Some(text(&topic(scenario.round))));
    }),
    row("DeleteAcls, by user", |scenario| delete_acl(scenario, None))
        .grows(&[Acls], "as in Java, no index has the users"),
    row("DeleteAcls, a fiftieth of the users", delete_many_acls)
        .grows(&[Acls], "the request grows too"),
    row("DescribeAcls, by resource", |scenario| {
        describe_acl(scenario, Some(text(&topic(0))));
    }),
    row("DescribeAcls, by user", |scenario| {
        describe_acl(scenario, None)
    })
    .grows(&[Acls], "as in Java, no index has the users"),
    row("AlterClientQuotas", |scenario| {
        write(scenario, 1, new_quota(scenario))
    }),
    row("AlterUserScramCredentials", |scenario| {
        write(scenario, 0, new_user(&scenario.name()));
    }),
    row("DescribeUserScramCredentials", describe_user),
    row("CreateDelegationToken", |scenario| {
        write(scenario, 3, new_token())
    }),
    row("RenewDelegationToken", |scenario| {
        let request = m::RenewDelegationTokenRequest::default().with_hmac(token(scenario));
        write(scenario, 2, Request::RenewDelegationToken(request));
    }),
    row("ExpireDelegationToken", |scenario| {
        let request = m::ExpireDelegationTokenRequest::default()
            .with_hmac(token(scenario))
            .with_expiry_time_period_ms(-1);
        write(scenario, 2, Request::ExpireDelegationToken(request));
    }),
    row("DescribeDelegationToken", describe_tokens)
        .grows(&[Users], "each token can name the user as a renewer"),
    row("BrokerHeartbeat", |scenario| {
        let request = Request::BrokerHeartbeat(scenario.quorum.heartbeat(FIRST_BROKER));
        let reply = count(|| scenario.quorum.request(1, request));
        assert!(matches!(reply, Reply::BrokerHeartbeat(beat) if !beat.is_fenced));
    }),
    row("BrokerHeartbeat, fencing", |scenario| {
        let id = FIRST_BROKER + 9 * scenario.round;
        count(|| fence(scenario, id));
    })
    .grows(
        &[Topics, Partitions, Moves],
        "the broker leaves each of its partitions",
    ),
    row("BrokerRegistration", |scenario| {
        write(scenario, 4, new_broker(9_000 + scenario.round));
    })
    .grows(
        &[Topics, Brokers],
        "it searches for partitions, and compares the directories",
    ),
    row("UnregisterBroker", |scenario| {
        scenario.quorum.write(4, new_broker(9_000));
        let request = m::UnregisterBrokerRequest::default().with_broker_id(9_000.into());
        write(scenario, 0, Request::UnregisterBroker(request));
    })
    .grows(
        &[Topics, Brokers],
        "it searches for partitions, and copies the list of brokers",
    ),
    row("AllocateProducerIds", |scenario| {
        let request = m::AllocateProducerIdsRequest::default()
            .with_broker_id(FIRST_BROKER.into())
            .with_broker_epoch(FIRST_BROKER.into());
        write(scenario, 0, Request::AllocateProducerIds(request));
    }),
    row("ControllerRegistration", |scenario| {
        write(scenario, 0, new_controller(scenario));
    }),
    row("UnregisterController", |scenario| {
        scenario.quorum.write(0, new_controller(scenario));
        let request = UnregisterControllerRequest::default().with_controller_id(7);
        write(scenario, 0, Request::UnregisterController(request));
    }),
    row("UpdateFeatures", |scenario| {
        let name = ["group.version", "transaction.version"][scenario.round as usize];
        let update = m::update_features_request::FeatureUpdateKey::default()
            .with_feature(name.into())
            .with_max_version_level(1);
        let request = m::UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        write(scenario, 2, Request::UpdateFeatures(request));
    })
    .grows(&[Brokers], "each broker must support the level"),
];

fn write(scenario: &mut Scenario<'_>, version: i16, request: Request) {
    count(|| scenario.quorum.write(version, request));
}

fn text(text: &str) -> StrBytes {
    text.to_owned().into()
}

fn topic_name(number: i32) -> m::TopicName {
    m::TopicName(text(&topic(number)))
}

pub(crate) fn fence(scenario: &mut Scenario<'_>, id: i32) {
    while scenario.quorum.image().is_active(id) {
        let mut beat = scenario.quorum.heartbeat(id);
        beat.want_fence = true;
        scenario.quorum.write(1, Request::BrokerHeartbeat(beat));
    }
}

pub(crate) fn deletion(scenario: &Scenario<'_>) -> Request {
    let names = vec![topic_name(10 + scenario.round)];
    let request = m::DeleteTopicsRequest::default().with_topic_names(names);
    Request::DeleteTopics(request.with_timeout_ms(9_000))
}

fn create_partitions(scenario: &mut Scenario<'_>) {
    let wanted = m::create_partitions_request::CreatePartitionsTopic::default()
        .with_name(topic_name(scenario.round))
        .with_count(PARTITIONS + 1)
        .with_assignments(None);
    let request = m::CreatePartitionsRequest::default().with_topics(vec![wanted]);
    write(
        scenario,
        3,
        Request::CreatePartitions(request.with_timeout_ms(9_000)),
    );
}

/// The leader of a partition drops its last follower.
pub(crate) fn shrinking(scenario: &Scenario<'_>) -> Request {
    use m::alter_partition_request::{PartitionData, TopicData};
    let topic = scenario
        .image
        .topic_by_name(&topic(scenario.round))
        .unwrap();
    let state = topic.partition(PartitionId(0)).unwrap();
    let isr = state.isr()[..2].iter().map(|id| m::BrokerId(*id));
    let topic = TopicData::default()
        .with_topic_id(topic.id())
        .with_partitions(vec![PartitionData::default().with_new_isr(isr.collect())]);
    let request = m::AlterPartitionRequest::default()
        .with_broker_id(state.leader().into())
        .with_broker_epoch(state.leader().into());
    Request::AlterPartition(request.with_topics(vec![topic]))
}

fn alter_partition(scenario: &mut Scenario<'_>) {
    write(scenario, 2, shrinking(scenario));
}

fn assign_directory(scenario: &mut Scenario<'_>) {
    use m::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
    // The report of a silent broker would have to wait.
    let beat = scenario.quorum.heartbeat(FIRST_BROKER);
    scenario.quorum.request(1, Request::BrokerHeartbeat(beat));
    let topic = TopicData::default()
        .with_topic_id(scenario.image.topic_by_name(&topic(0)).unwrap().id())
        .with_partitions(vec![PartitionData::default()]);
    let directory = DirectoryData::default()
        .with_id(directories(FIRST_BROKER)[1 - scenario.round as usize])
        .with_topics(vec![topic]);
    let request = m::AssignReplicasToDirsRequest::default()
        .with_broker_id(FIRST_BROKER.into())
        .with_broker_epoch(FIRST_BROKER.into())
        .with_directories(vec![directory]);
    write(scenario, 0, Request::AssignReplicasToDirs(request));
}

fn reassignment(scenario: &Scenario<'_>) -> Request {
    use m::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let replicas = [20, 21, 22].map(|number| m::BrokerId(FIRST_BROKER + number + scenario.round));
    let partition = ReassignablePartition::default().with_replicas(Some(replicas.to_vec()));
    let topic = ReassignableTopic::default()
        .with_name(topic_name(0))
        .with_partitions(vec![partition]);
    let request = m::AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    Request::AlterPartitionReassignments(request)
}

fn list_reassignments(scenario: &mut Scenario<'_>) {
    scenario.quorum.write(0, reassignment(scenario));
    let request = Request::ListPartitionReassignments(Default::default());
    let reply = count(|| scenario.quorum.request(0, request));
    assert!(matches!(reply, Reply::ListPartitionReassignments(list) if list.topics.len() == 2));
}

fn elect(
    scenario: &mut Scenario<'_>,
    topics: Option<Vec<m::elect_leaders_request::TopicPartitions>>,
) {
    let request = m::ElectLeadersRequest::default().with_topic_partitions(topics);
    let reply = count(|| scenario.quorum.request(2, Request::ElectLeaders(request)));
    assert!(matches!(reply, Reply::ElectLeaders(all) if !all.replica_election_results.is_empty()));
}

fn alter_configs(scenario: &mut Scenario<'_>) {
    use m::alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = AlterableConfig::default()
        .with_name("retention.ms".into())
        .with_value(Some(text(&format!("9000{}", scenario.round))));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(&topic(0)))
        .with_configs(vec![config]);
    let request = m::AlterConfigsRequest::default().with_resources(vec![resource]);
    write(scenario, 2, Request::AlterConfigs(request));
}

pub(crate) fn setting(scenario: &Scenario<'_>, kind: i8, resource: &str, key: &str) -> Request {
    use m::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = AlterableConfig::default()
        .with_name(text(key))
        .with_value(Some(text(&format!("9000{}", scenario.round))));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(resource))
        .with_configs(vec![config]);
    let request = m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    Request::IncrementalAlterConfigs(request)
}

fn describe_configs(scenario: &mut Scenario<'_>) {
    let resource = m::describe_configs_request::DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(&topic(0)))
        .with_configuration_keys(None);
    let request = m::DescribeConfigsRequest::default().with_resources(vec![resource]);
    let (context, loggers, settings) = (context(), Loggers::default(), &scenario.quorum.settings);
    let sender = Requester::of(&context);
    let response =
        count(|| describe::describe(scenario.image, settings, &loggers, sender, &request));
    assert!(!response.unwrap().results[0].configs.is_empty());
}

pub(crate) fn new_acl(topic: &str) -> Request {
    let creation = m::create_acls_request::AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_principal("User:new".into())
        .with_host("*".into())
        .with_operation(3)
        .with_permission_type(3);
    Request::CreateAcls(m::CreateAclsRequest::default().with_creations(vec![creation]))
}

/// The filter of the ACL of one user. 1 matches any value.
macro_rules! filter {
    ($type:ty, $resource:expr, $user:expr) => {
        <$type>::default()
            .with_resource_type_filter(2)
            .with_resource_name_filter($resource)
            .with_principal_filter(Some(text(&format!("User:{}", user($user)))))
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1)
    };
}

fn delete_acl(scenario: &mut Scenario<'_>, resource: Option<StrBytes>) {
    let filter = filter!(
        m::delete_acls_request::DeleteAclsFilter,
        resource,
        scenario.round
    );
    let request = m::DeleteAclsRequest::default().with_filters(vec![filter]);
    write(scenario, 3, Request::DeleteAcls(request));
}

fn delete_many_acls(scenario: &mut Scenario<'_>) {
    let users = scenario.image.acls().by_id().len() as i32 / 50;
    let first = scenario.round * users;
    let filters = (first..first + users)
        .map(|number| filter!(m::delete_acls_request::DeleteAclsFilter, None, number));
    let request = m::DeleteAclsRequest::default().with_filters(filters.collect());
    write(scenario, 3, Request::DeleteAcls(request));
}

fn describe_acl(scenario: &Scenario<'_>, resource: Option<StrBytes>) {
    let request = filter!(m::DescribeAclsRequest, resource, 0);
    let response = count(|| acls::describe(scenario.image, &scenario.quorum.settings, &request));
    assert_eq!(response.unwrap().resources.len(), 1);
}

pub(crate) fn new_quota(scenario: &Scenario<'_>) -> Request {
    use m::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let entity = EntityData::default()
        .with_entity_type("user".into())
        .with_entity_name(Some(text(&format!("app-1{}", scenario.name()))));
    let operation = OpData::default()
        .with_key("controller_mutation_rate".into())
        .with_value(1e6);
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![operation]);
    Request::AlterClientQuotas(AlterClientQuotas {
        body: m::AlterClientQuotasRequest::default().with_entries(vec![entry]),
        unknown_hosts: BTreeSet::new(),
    })
}

pub(crate) fn new_user(name: &str) -> Request {
    let user = m::alter_user_scram_credentials_request::ScramCredentialUpsertion::default()
        .with_name(text(&format!("app-1{name}")))
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt(vec![1; 16].into())
        .with_salted_password(vec![2; 32].into());
    let request = m::AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
    Request::AlterUserScramCredentials(request)
}

fn describe_user(scenario: &mut Scenario<'_>) {
    let name = m::describe_user_scram_credentials_request::UserName::default();
    let users = vec![name.with_name(text(&user(7)))];
    let request = m::DescribeUserScramCredentialsRequest::default().with_users(Some(users));
    let response = count(|| scram::describe(scenario.image, &request)).unwrap();
    assert_eq!(response.results[0].credential_infos.len(), 1);
}

fn new_token() -> Request {
    Request::CreateDelegationToken(Default::default())
}

fn token(scenario: &mut Scenario<'_>) -> bytes::Bytes {
    match scenario.quorum.write(3, new_token()) {
        Reply::CreateDelegationToken(created) => created.hmac,
        other => panic!("{other:?}"),
    }
}

fn describe_tokens(scenario: &mut Scenario<'_>) {
    token(scenario);
    let owner = m::describe_delegation_token_request::DescribeDelegationTokenOwner::default()
        .with_principal_type("User".into())
        .with_principal_name(ADMIN.into());
    let request = m::DescribeDelegationTokenRequest::default().with_owners(Some(vec![owner]));
    let (image, settings) = (scenario.quorum.image(), &scenario.quorum.settings);
    let response =
        count(|| tokens::describe(image, settings, 3, &context(), &request, |_, _| false));
    assert!(!response.unwrap().tokens.is_empty());
}

pub(crate) fn new_broker(id: i32) -> Request {
    use m::broker_registration_request::{Feature, Listener};
    let supported = features::supported_features(false).into_iter();
    let features = supported.map(|(name, min, max)| {
        Feature::default()
            .with_name(name.into())
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    });
    let listener = Listener::default()
        .with_name("PLAINTEXT".into())
        .with_host("new".into())
        .with_port(9092);
    let request = m::BrokerRegistrationRequest::default()
        .with_broker_id(id.into())
        .with_cluster_id(CLUSTER.into())
        .with_incarnation_id(Uuid::from_u128(5))
        .with_listeners(vec![listener])
        .with_features(features.collect())
        .with_rack(Some("rack-0".into()))
        .with_log_dirs(directories(id));
    Request::BrokerRegistration(request)
}

fn new_controller(scenario: &Scenario<'_>) -> Request {
    let mut settings = scenario.quorum.settings.clone();
    settings.node_id = NodeId(7);
    let listener = Endpoint {
        name: LISTENER.to_owned(),
        host: "new".to_owned(),
        port: 9093,
        ..Endpoint::default()
    };
    let incarnation = Uuid::from_u64_pair(5, scenario.round.unsigned_abs().into());
    Request::ControllerRegistration(register_controller::local_registration(
        &settings,
        incarnation,
        vec![listener],
    ))
}
