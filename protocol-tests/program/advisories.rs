//! kraftd lacks the faults of Kafka's published advisories. `docs/security.md` lists them.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::fetch_snapshot_request::TopicSnapshot;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeConfigsRequest, FetchSnapshotRequest,
    IncrementalAlterConfigsRequest, TopicName,
};

use super::invalid_requests::status_kib;
use crate::setup::controller::Kraftd;
use crate::setup::program::serve;
use crate::setup::requests::exchange_frame;

const SECRET: &str = "Earl-Grey";

/// Tries to set the key for node 1. Returns the response, and then the node's settings.
fn alter_and_describe(kraftd: &Kraftd, key: &'static str, value: &str) -> String {
    let config = AlterableConfig::default()
        .with_name(key.into())
        .with_value(Some(value.to_owned().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configs(vec![config]);
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let resource = DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configuration_keys(None);
    let describe = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let text = format!(
        "{:?} {:?}",
        kraftd.call(1, &alter),
        kraftd.call(4, &describe)
    );
    assert!(text.contains("node.id"), "{text}");
    text
}

#[test]
fn fetch_of_a_snapshot_without_topic_or_partition_is_rejected() {
    let kraftd = Kraftd::start(&[]);
    let topic = TopicSnapshot::default().with_name(TopicName("__cluster_metadata".into()));
    for (version, topics) in [(0, vec![]), (1, vec![]), (1, vec![topic])] {
        let request = FetchSnapshotRequest::default().with_topics(topics);
        assert_eq!(kraftd.call(version, &request).error_code, 42);
    }
    kraftd.set("1", "max.connections", 100);
}

#[test]
fn dynamic_setting_reveals_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("secrets.properties");
    std::fs::write(&file, format!("tea={SECRET}")).unwrap();
    let class = "org.apache.kafka.common.config.provider.FileConfigProvider";
    let kraftd = Kraftd::start(&[
        "config.providers=file",
        &format!("config.providers.file.class={class}"),
    ]);
    let reference = format!("${{file:{}:tea}}", file.display());
    for key in [
        "max.connections",
        "max.connections.per.ip.overrides",
        "listener.name.controller.ssl.keystore.location",
        "metric.reporters",
    ] {
        let text = alter_and_describe(&kraftd, key, &reference);
        assert!(!text.contains(SECRET), "{key}: {text}");
    }
    let log = kraftd.server.stop_with_log();
    assert!(!log.contains(SECRET), "{log}");
}

#[test]
fn most_detailed_log_has_no_secret() {
    let node = Kraftd::start(&[&format!("delegation.token.secret.key={SECRET}")]).stop();
    let server = serve(node.start().env("RUST_LOG", "trace"));
    server.output.await_line("active controller in epoch");
    let kraftd = Kraftd { server, node };
    let key = "listener.name.other.ssl.key.password";
    let text = alter_and_describe(&kraftd, key, SECRET);
    assert!(text.contains(key) && !text.contains(SECRET), "{text}");
    let log = kraftd.server.stop_with_log();
    assert!(log.contains(" DEBUG ") && !log.contains(SECRET), "{log}");
}

/// Decoded, each element would need at least 30 times its bytes.
#[test]
fn millions_of_tiny_elements_need_no_more_memory_than_their_bytes() {
    let kraftd = Kraftd::start(&[]);
    let before = status_kib(&kraftd, "VmHWM:");
    let header = |api, version| vec![0, api, 0, version, 0, 0, 0, 7, 255, 255];
    // The number 2^21, and that many pairs of bytes.
    let many = |pair: [u8; 2]| [&[128, 128, 128, 1][..], &pair.repeat(1 << 21)].concat();
    let tagged_fields = [header(18, 3), many([0, 0]), vec![1, 1, 0]].concat();
    let topics = [header(20, 5), vec![0], many([2, b'a']), vec![0; 3]].concat();
    for frame in [tagged_fields, topics] {
        exchange_frame(&kraftd.connect(), &frame);
    }
    let growth = status_kib(&kraftd, "VmHWM:") - before;
    assert!(growth < 32 << 10, "memory grew by {growth} KiB");
    kraftd.call(0, &ApiVersionsRequest::default());
}
