//! The shortest way back: Java's controller continues on a directory that kraftd has formatted and
//! written. It needs one JVM and no broker process, so that `make test` has time for it.

use std::time::Duration;

use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest, DescribeConfigsRequest,
    TopicName,
};
use kafka_protocol::protocol::Request;
use kraftd_core::image::configs::TOPIC;
use kraftd_core::types::features::supported_features;
use kraftd_core::types::{ErrorCode, Uuid};
use serde_json::Value;

use super::snapshots::request_snapshot;
use crate::harness::{CLUSTER_ID, Kind, Setup, call, connect, free_port, kraftd, run, until};

const TIMEOUT: Duration = Duration::from_secs(60);
const BROKER: i32 = 9;
const RETENTION: &str = "60000";

#[track_caller]
fn send<R: Request>(setup: &Setup, version: i16, request: &R) -> R::Response {
    let mut stream = connect(setup.controller_port, None).expect("a connection");
    call(&mut stream, version, request).expect("a response")
}

/// Returns the epoch of a broker without a process.
fn register(setup: &Setup) -> i64 {
    let features = supported_features(true).into_iter().map(|(name, _, max)| {
        let feature = Feature::default().with_name(name.into());
        feature.with_max_supported_version(max)
    });
    let listener = Listener::default()
        .with_name("PLAINTEXT".into())
        .with_host("localhost".into())
        .with_port(free_port());
    let registration = BrokerRegistrationRequest::default()
        .with_broker_id(BROKER.into())
        .with_cluster_id(CLUSTER_ID.into())
        .with_incarnation_id(Uuid::new_v4())
        .with_listeners(vec![listener])
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::new_v4()]);
    let response = send(setup, 4, &registration);
    assert_eq!(response.error_code, 0);
    response.broker_epoch
}

/// Only a leader that knows the broker's registration accepts the heartbeat.
fn create(setup: &Setup, epoch: i64, name: &'static str) -> ErrorCode {
    let heartbeat = BrokerHeartbeatRequest::default()
        .with_broker_id(BROKER.into())
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(epoch);
    until("an active broker", TIMEOUT, || {
        let response = send(setup, 1, &heartbeat);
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
    ErrorCode::of(send(setup, 7, &request).topics[0].error_code)
}

/// The retention of a topic in the controller's own image.
fn retention(setup: &Setup, name: &'static str) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(name.into())
        .with_configuration_keys(Some(vec!["retention.ms".into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = send(setup, 4, &request);
    let config = response.results.first()?.configs.first()?;
    config.value.as_ref().map(ToString::to_string)
}

/// The metadata that the leader serves to brokers.
fn served(setup: &Setup) -> Value {
    let address = setup.controller_address();
    let ended = run(kraftd().args(["state", "--json", "--bootstrap-controller", &address]));
    ended.out.parse().unwrap_or_else(|_| panic!("{ended:?}"))
}

#[runs::in_ci]
fn java_leads_on_kraftds_directory_with_the_same_metadata() {
    let mut setup = Setup::new();
    setup.add_controller_line("broker.session.timeout.ms=600000");
    setup.format(Kind::Kraftd, &[]);
    let mut controller = setup.start_controller(Kind::Kraftd);
    let epoch = register(&setup);
    assert_eq!(create(&setup, epoch, "in-snapshot"), ErrorCode::None);
    request_snapshot(&setup, &mut controller);
    assert_eq!(create(&setup, epoch, "in-log"), ErrorCode::None);
    let before = served(&setup);
    controller.server.stop();

    let _java = setup.start_controller(Kind::Java("4.4.0"));
    assert_eq!(create(&setup, epoch, "by-java"), ErrorCode::None);
    let after = served(&setup);
    for name in ["in-snapshot", "in-log"] {
        assert_eq!(create(&setup, epoch, name), ErrorCode::TopicAlreadyExists);
        assert_eq!(retention(&setup, name).as_deref(), Some(RETENTION));
        let [old, new] = [&before, &after].map(|state| &state["topics"]["byName"][name]);
        assert!(old.is_object() && old == new, "{old} became {new}");
    }
    assert_eq!(before["features"], after["features"]);
}
