//! The shortest way back: Java's controller continues on a directory that kraftd has formatted and
//! written. It needs one JVM and no broker process, so that `make test` has time for it.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, CreateTopicsRequest, DescribeConfigsRequest, TopicName,
};
use kafka_protocol::protocol::Request;
use kraftd_core::image::configs::TOPIC;
use kraftd_core::types::ErrorCode;
use serde_json::Value;

use super::snapshots::request_snapshot;
use crate::harness::{Builder, CONTROLLER, Cluster, Kind, call, connect, registration, until};

const TIMEOUT: Duration = Duration::from_secs(60);
const BROKER: i32 = 9;
const RETENTION: &str = "60000";

#[track_caller]
fn send<R: Request>(cluster: &Cluster, version: i16, request: &R) -> R::Response {
    let mut stream = connect(cluster.port(CONTROLLER), None).expect("a connection");
    call(&mut stream, version, request).expect("a response")
}

/// Returns the epoch of a broker without a process.
fn register(cluster: &Cluster) -> i64 {
    let response = send(cluster, 4, &registration(BROKER));
    assert_eq!(response.error_code, 0);
    response.broker_epoch
}

/// Only a leader that knows the broker's registration accepts the heartbeat.
fn create(cluster: &Cluster, epoch: i64, name: &'static str) -> ErrorCode {
    let heartbeat = BrokerHeartbeatRequest::default()
        .with_broker_id(BROKER.into())
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(epoch);
    until("an active broker", TIMEOUT, || {
        let response = send(cluster, 1, &heartbeat);
        response.error_code == 0 && !response.is_fenced
    });
    let config = CreatableTopicConfig::default()
        .with_name("retention.ms".into())
        .with_value(Some(RETENTION.into()));
    let topic = CreatableTopic::default()
        .with_name(TopicName(name.into()))
        .with_num_partitions(2)
        .with_replication_factor(1)
        .with_configs(vec![config]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    ErrorCode::of(send(cluster, 7, &request).topics[0].error_code)
}

/// The retention of a topic in the controller's own image.
fn retention(cluster: &Cluster, name: &'static str) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(name.into())
        .with_configuration_keys(Some(vec!["retention.ms".into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = send(cluster, 4, &request);
    let config = response.results.first()?.configs.first()?;
    config.value.as_ref().map(ToString::to_string)
}

/// The metadata that the leader serves to brokers.
fn served(cluster: &Cluster) -> Value {
    let ended = cluster.kraftd(&["state", "--json"]);
    ended.out.parse().unwrap_or_else(|_| panic!("{ended:?}"))
}

#[runs::in_test]
fn java_leads_on_kraftds_directory_with_the_same_metadata() {
    let lines = ["broker.session.timeout.ms=600000"];
    let mut cluster = Builder::standalone(Kind::Kraftd).lines(&lines).launch(&[]);
    let epoch = register(&cluster);
    assert_eq!(create(&cluster, epoch, "in-snapshot"), ErrorCode::None);
    request_snapshot(&mut cluster);
    assert_eq!(create(&cluster, epoch, "in-log"), ErrorCode::None);
    let before = served(&cluster);
    cluster.restart_as(CONTROLLER, Kind::Java("4.4.0"));
    assert_eq!(create(&cluster, epoch, "by-java"), ErrorCode::None);
    let after = served(&cluster);
    for name in ["in-snapshot", "in-log"] {
        assert_eq!(create(&cluster, epoch, name), ErrorCode::TopicAlreadyExists);
        assert_eq!(retention(&cluster, name).as_deref(), Some(RETENTION));
        let [old, new] = [&before, &after].map(|state| &state["topics"]["byName"][name]);
        assert!(old.is_object() && old == new, "{old} became {new}");
    }
    assert_eq!(before["features"], after["features"]);
}
