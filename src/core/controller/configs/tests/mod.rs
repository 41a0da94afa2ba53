//! Rules for configurations that the recorded responses do not cover.

mod alter;
mod releases;
mod shared_entries;

use std::collections::BTreeMap;

use kafka_protocol::messages as km;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::{describe, topic};
use crate::controller::security::authorize::Requester;
use crate::controller::tests::World;
use crate::controller::{Decision, Reply, Request};
use crate::keys::loggers::Loggers;
use crate::records::Record;
use crate::types::ErrorCode;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// An incremental change of one resource.
fn change(kind: i8, name: &str, operations: &[(&str, i8, Option<&str>)]) -> Request {
    let configs = operations.iter().map(|(key, operation, value)| {
        AlterableConfig::default()
            .with_name((*key).to_owned().into())
            .with_config_operation(*operation)
            .with_value(value.map(|value| value.to_owned().into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.to_owned().into())
        .with_configs(configs.collect());
    let request = km::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    Request::IncrementalAlterConfigs(request)
}

fn with_topic() -> World {
    let mut world = World::with_brokers(&[2]);
    let topic = km::create_topics_request::CreatableTopic::default()
        .with_name(km::TopicName("t".into()))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = km::CreateTopicsRequest::default().with_topics(vec![topic]);
    world.run(7, Request::CreateTopics(request)).unwrap();
    world
}

/// The records of a decision, as `NAME value` for a configuration and `CLEAR topic` for an ELR, or
/// the error.
fn outcome(decision: &Decision) -> Vec<String> {
    let (code, message) = match &decision.reply {
        Reply::IncrementalAlterConfigs(reply) => {
            let first = &reply.responses[0];
            (first.error_code, first.error_message.as_deref())
        }
        Reply::AlterConfigs(reply) => {
            let first = &reply.responses[0];
            (first.error_code, first.error_message.as_deref())
        }
        other => panic!("{other:?}"),
    };
    if code != 0 {
        assert!(decision.records.is_empty());
        return vec![format!("{code}: {}", message.unwrap_or_default())];
    }
    let text = |versioned: &crate::records::VersionedRecord| match &versioned.record {
        Record::Config(config) => match &config.value {
            Some(value) => format!("{} {value}", config.name),
            None => format!("{} deleted", config.name),
        },
        Record::ClearElr(clear) => format!("CLEAR {}", clear.topic_name),
        other => panic!("{other:?}"),
    };
    decision.records.iter().map(text).collect()
}

fn alter(world: &mut World, request: Request) -> Vec<String> {
    outcome(&world.decide(1, request).unwrap())
}

/// The entry of the response for one key of a resource.
fn described_entry(
    world: &World,
    kind: i8,
    name: &str,
    key: &str,
) -> Option<km::describe_configs_response::DescribeConfigsResourceResult> {
    let resource = km::describe_configs_request::DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.to_owned().into())
        .with_configuration_keys(Some(vec![key.to_owned().into()]));
    let request = km::DescribeConfigsRequest::default().with_resources(vec![resource]);
    let requester = Requester::of(&world.context);
    let (image, settings, loggers) = (&world.image, &world.settings, &Loggers::default());
    let mut answer = describe::describe(image, settings, loggers, requester, &request).unwrap();
    answer.results.remove(0).configs.into_iter().next()
}

/// The value of one key of group `g` in the response.
fn described(world: &World, key: &str) -> Option<String> {
    let entry = described_entry(world, 32, "g", key)?;
    entry.value.as_ref().map(ToString::to_string)
}
