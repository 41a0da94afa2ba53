//! What a broker believes, and what it should believe by the controller's image.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::{self as km, BrokerId};
use kraftd_core::image::{ConfigResource, Image};
use kraftd_core::types::NodeId;
use kraftd_core::types::ids::base64url;

use super::compared::{Compared, Peer};
use crate::differential::generate::text;

/// Dynamic keys of brokers, with the values that apply without a setting.
pub(super) const BROKER_KEYS: [(&str, &str); 2] = [
    ("message.max.bytes", "1048588"),
    ("log.segment.bytes", "1073741824"),
];
/// The source of a value that a topic sets itself.
const OF_TOPIC: i8 = 1;
/// The wildcard in a filter of ACLs.
const ANY: i8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Partition,
    TopicSetting,
    BrokerSetting,
    Directory,
    Acl,
    Quota,
    User,
}

/// The value of each thing, by its name.
#[derive(Default)]
struct Beliefs(BTreeMap<(Subject, String), String>);

impl Beliefs {
    fn add(&mut self, subject: Subject, name: impl ToString, value: impl ToString) {
        self.0
            .insert((subject, name.to_string()), value.to_string());
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Disagreement {
    pub(super) subject: Subject,
    pub(super) broker: i32,
    pub(super) name: String,
    pub(super) at_controller: Option<String>,
    pub(super) at_broker: Option<String>,
}

/// Each replica should also be in sync.
fn expected(image: &Image, broker: i32) -> Beliefs {
    let mut all = Beliefs::default();
    for topic in image.topics() {
        for (index, state) in topic.partitions() {
            let (name, replicas) = (format!("{}-{index}", topic.name()), state.replicas());
            let fields = (topic.id(), state.leader(), replicas, replicas.len());
            all.add(Subject::Partition, &name, format!("{fields:?}"));
            if let Some(directory) = state.directory_of(broker) {
                all.add(Subject::Directory, name, base64url(directory));
            }
        }
        for (key, value) in topic.config().into_iter().flat_map(|own| own.iter()) {
            all.add(
                Subject::TopicSetting,
                format!("{} {key}", topic.name()),
                value,
            );
        }
    }
    let layers = [
        ConfigResource::broker(NodeId(broker)),
        ConfigResource::all_brokers(),
    ];
    for (key, default) in BROKER_KEYS {
        let value = layers
            .iter()
            .find_map(|layer| image.config(layer)?.get(key));
        all.add(Subject::BrokerSetting, key, value.unwrap_or(default));
    }
    for (_, acl) in image.acls().by_id().iter() {
        all.add(Subject::Acl, &acl.resource_name, &acl.principal);
    }
    for (entity, values) in image.quotas().iter() {
        for (key, value) in values.iter() {
            let user = entity.get("user").expect("only users get quotas here");
            all.add(Subject::Quota, format!("{user:?} {key}"), value);
        }
    }
    for ((name, _), credential) in image.scram().iter() {
        all.add(Subject::User, name, credential.iterations);
    }
    all
}

impl Peer {
    pub(super) fn settings(&mut self, of: &ConfigResource) -> Vec<DescribeConfigsResourceResult> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(of.kind)
            .with_resource_name(text(&of.name))
            .with_configuration_keys(None);
        let request = km::DescribeConfigsRequest::default().with_resources(vec![resource]);
        self.call(4, &request).results.remove(0).configs
    }

    fn add_topics(&mut self, all: &mut Beliefs) {
        for topic in self
            .call(12, &km::MetadataRequest::default().with_topics(None))
            .topics
        {
            let name = topic.name.expect("a name").to_string();
            for state in topic.partitions {
                let replicas = Vec::from_iter(state.replica_nodes.iter().map(|BrokerId(id)| id));
                let fields = (
                    topic.topic_id,
                    state.leader_id.0,
                    replicas,
                    state.isr_nodes.len(),
                );
                let index = state.partition_index;
                all.add(
                    Subject::Partition,
                    format!("{name}-{index}"),
                    format!("{fields:?}"),
                );
            }
            for setting in self.settings(&ConfigResource::topic(&name)) {
                if let Some(value) = setting.value.filter(|_| setting.config_source == OF_TOPIC) {
                    all.add(
                        Subject::TopicSetting,
                        format!("{name} {}", setting.name),
                        value,
                    );
                }
            }
        }
    }

    fn add_own_state(&mut self, id: i32, all: &mut Beliefs) {
        for setting in self.settings(&ConfigResource::broker(NodeId(id))) {
            if BROKER_KEYS
                .iter()
                .any(|(key, _)| *key == setting.name.as_str())
            {
                all.add(
                    Subject::BrokerSetting,
                    setting.name,
                    setting.value.unwrap_or_default(),
                );
            }
        }
        for disk in self
            .call(4, &km::DescribeLogDirsRequest::default().with_topics(None))
            .results
        {
            let file = fs::read_to_string(format!("{}/meta.properties", disk.log_dir));
            let file = file.expect("a formatted disk");
            let directory = file
                .lines()
                .find_map(|line| line.strip_prefix("directory.id="));
            for topic in &disk.topics {
                for replica in &topic.partitions {
                    let name = format!("{}-{}", topic.name.as_str(), replica.partition_index);
                    all.add(Subject::Directory, name, directory.expect("an id"));
                }
            }
        }
    }

    fn add_rights(&mut self, all: &mut Beliefs) {
        let acls = km::DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        for resource in self.call(3, &acls).resources {
            let principals = resource.acls.iter().map(|acl| acl.principal.as_str());
            all.add(
                Subject::Acl,
                &resource.resource_name,
                String::from_iter(principals),
            );
        }
        let quotas = self.call(1, &km::DescribeClientQuotasRequest::default());
        for entry in quotas.entries.into_iter().flatten() {
            let user = entry.entity[0].entity_name.as_deref();
            for quota in &entry.values {
                all.add(
                    Subject::Quota,
                    format!("{user:?} {}", quota.key),
                    quota.value,
                );
            }
        }
        for user in self
            .call(0, &km::DescribeUserScramCredentialsRequest::default())
            .results
        {
            all.add(
                Subject::User,
                user.user,
                user.credential_infos[0].iterations,
            );
        }
    }
}

impl Compared {
    pub(super) fn disagreements(&mut self) -> Vec<Disagreement> {
        let (image, mut found) = (self.image(), Vec::new());
        for broker in self.started_brokers() {
            let (mut peer, mut own) = (self.broker(broker), Beliefs::default());
            peer.add_topics(&mut own);
            peer.add_own_state(broker, &mut own);
            peer.add_rights(&mut own);
            let (Beliefs(due), Beliefs(own)) = (expected(&image, broker), own);
            for key @ (subject, name) in BTreeSet::from_iter(due.keys().chain(own.keys())) {
                if due.get(key) != own.get(key) {
                    found.push(Disagreement {
                        subject: *subject,
                        broker,
                        name: name.clone(),
                        at_controller: due.get(key).cloned(),
                        at_broker: own.get(key).cloned(),
                    });
                }
            }
        }
        found
    }
}
