//! What a broker answers to DescribeConfigs while its configs differ from the metadata. The unit
//! tests of `setting-diverged` replay these answers; `DESCRIPTIONS=record` writes them again.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::protocol::StrBytes;
use kraftd_core::image::ConfigResource;
use kraftd_core::types::NodeId;

use super::compared::Compared;
use crate::differential::generate::text;
use crate::harness::release;

/// Parts of the names that are recorded. Other configs name this run's ports and directories.
const RECORDED: [&str; 9] = [
    "cleanup.policy",
    "dirty.ratio",
    "log.roll.",
    "message.max.bytes",
    "num.io.threads",
    "num.replica.fetchers",
    "retention.",
    "segment.ms",
    "throttled.",
];

/// One line for each config of the resource.
fn describe(cluster: &Compared, broker: i32, resource: &ConfigResource) -> BTreeSet<String> {
    let wanted = DescribeConfigsResource::default()
        .with_resource_type(resource.kind)
        .with_resource_name(text(&resource.name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![wanted])
        .with_include_synonyms(true);
    let result = cluster.broker(broker).call(4, &request).results.remove(0);
    assert_eq!(result.error_code, 0, "{result:?}");

    let field = |name: &StrBytes, value: &Option<StrBytes>, source: i8| {
        format!("\t{source} {name} {}", value.as_deref().unwrap_or("null"))
    };
    let is_recorded = |name: &str| RECORDED.iter().any(|part| name.contains(part));
    let configs = result.configs.iter().filter(|own| is_recorded(&own.name));
    let lines = configs.map(|config| {
        let effective = field(&config.name, &config.value, config.config_source);
        let synonyms = config.synonyms.iter();
        let synonyms = synonyms.map(|own| field(&own.name, &own.value, own.source));
        format!(
            "{}{effective}{}\n",
            resource.name,
            String::from_iter(synonyms)
        )
    });
    lines.collect()
}

/// Requires that the broker still describes itself and these topics as the fixture says.
#[track_caller]
pub(super) fn expect_recorded(cluster: &Compared, scenario: &str, broker: i32, topics: &[&str]) {
    let mut lines = describe(cluster, broker, &ConfigResource::broker(NodeId(broker)));
    for topic in topics {
        lines.extend(describe(cluster, broker, &ConfigResource::topic(*topic)));
    }
    let answers = String::from_iter(lines);

    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    let folder = fixtures.join(release()).join("diverged");
    let path = folder.join(format!("{scenario}.tsv"));
    if std::env::var("DESCRIPTIONS").is_ok_and(|word| word == "record") {
        fs::create_dir_all(folder).expect("a writable directory");
        fs::write(&path, &answers).expect("a writable file");
    }
    assert_eq!(answers, fs::read_to_string(path).expect("a fixture"));
}
