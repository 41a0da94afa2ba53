//! Upgrades through every metadata.version that 4.4 supports, one level at a time, with a running
//! Java broker: first one of 3.9.2 up to its newest level, which then blocks the next one, and then
//! one of
//! 4.4.0 on the same directory.
//!
//! At each level, Java's loader must read the same image from the directory as kraftd. At some
//! levels, or at all with `COMPAT=full`, a Java controller also takes over a copy.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::levels::{LEVELS, name};
use crate::files::state::assert_javas_image;
use crate::harness::{
    Builder, CONTROLLER, Cluster, Driver, Kind, SOLE_BROKER, Voters, is_full, until,
};

const FEATURES: &str = "org.apache.kafka.tools.FeatureCommand";
const CLUSTER: &str = "org.apache.kafka.tools.ClusterTool";
const METADATA_VERSION: &str = "metadata.version";

/// The newest level that release 3.9 supports, 3.9-IV0.
const OLD_BROKER_MAX: u16 = 21;
/// The levels at which a Java controller takes over by default: the lowest, the first with
/// directories, and the newest.
const TAKEOVER_LEVELS: [u16; 3] = [7, 17, 33];

#[runs::in_long_form]
fn cluster_upgraded_level_by_level_with_java_takeovers() {
    let kind = Kind::under_test();
    let builder = Builder::single(Voters::Static, kind).sole_broker("3.9.2");
    let mut cluster = builder.launch(&["-r", name(*LEVELS.start())]);
    check(&mut cluster, *LEVELS.start());
    for level in LEVELS.skip(1) {
        if level == OLD_BROKER_MAX + 1 {
            replace_old_broker(&mut cluster, level);
        }
        upgrade_to(&mut cluster, level);
        check(&mut cluster, level);
    }
    enable_other_features(&mut cluster);
    cluster.job("produce", &["level-7", "1000", "idempotent"]);
    cluster.job("consume", &["level-7", "1000"]);
    assert!(cluster[CONTROLLER].is_running());
}

/// Upgrades to `level`, with the tool through the broker or directly at the controller.
#[track_caller]
fn upgrade_to(cluster: &mut Cluster, level: u16) {
    if level.is_multiple_of(2) {
        let feature = format!("{METADATA_VERSION}={level}");
        let output = upgrade(cluster, &feature);
        assert_eq!(output.code, 0, "{output:?}");
    } else {
        let response = raise_directly(cluster, level);
        assert_eq!(response["errorCode"], 0, "{response}");
    }
}

fn upgrade(cluster: &mut Cluster, feature: &str) -> crate::harness::ToolOutput {
    let address = cluster.bootstrap();
    let args = [
        "--bootstrap-server",
        &address,
        "upgrade",
        "--feature",
        feature,
    ];
    cluster.driver.tool(FEATURES, &args)
}

fn raise_directly(cluster: &mut Cluster, level: u16) -> Value {
    let update = json!({
        "timeoutMs": 10_000,
        "featureUpdates": [
            {"feature": METADATA_VERSION, "maxVersionLevel": level, "upgradeType": 1}
        ],
        "validateOnly": false,
    });
    let port = cluster.port(CONTROLLER);
    call(&mut cluster.driver, port, "UpdateFeatures", 2, &update)
}

/// Checks that the cluster works at `level`, and that Java can continue from its directory.
#[track_caller]
fn check(cluster: &mut Cluster, level: u16) {
    let topic = format!("level-{level}");
    cluster.job("create", &[&topic, "2", "retention.ms=60000"]);
    let count = level - LEVELS.start() + 1;
    cluster.job("led", &[&count.to_string()]);
    let mut copy = checked_copy(cluster);
    if is_full() || TAKEOVER_LEVELS.contains(&level) {
        take_over(cluster, &mut copy, level);
    }
}

/// Starts a Java controller on a copy of the directory. Broker 2 exists only in its records,
/// with a session until it times out.
#[track_caller]
fn take_over(cluster: &mut Cluster, copy: &mut Cluster, level: u16) {
    copy.start(CONTROLLER);
    let topic = json!({
        "topics": [{
            "name": "taken-over", "numPartitions": -1, "replicationFactor": -1,
            "assignments": [{"partitionIndex": 0, "brokerIds": [2]}], "configs": [],
        }],
        "timeoutMs": 10_000, "validateOnly": false,
    });
    let mut response = Value::Null;
    let what = format!("Java's controller takes over at level {level}");
    until(&what, Duration::from_secs(60), || {
        response = call(
            &mut cluster.driver,
            copy.port(CONTROLLER),
            "CreateTopics",
            7,
            &topic,
        );
        response["topics"][0]["errorCode"] == 0
    });
    let request = json!({"clientSoftwareName": "t", "clientSoftwareVersion": "1"});
    let versions = call(
        &mut cluster.driver,
        copy.port(CONTROLLER),
        "ApiVersions",
        4,
        &request,
    );
    let finalized = versions["finalizedFeatures"].as_array().expect("a list");
    let found = finalized.iter().find(|it| it["name"] == METADATA_VERSION);
    assert_eq!(found.expect("a level")["maxVersionLevel"], level);
}

/// A broker without support for a level blocks the upgrade, even while it is down, until it
/// returns with a newer release.
#[track_caller]
fn replace_old_broker(cluster: &mut Cluster, level: u16) {
    let sentence = format!("Broker 2 only supports versions 1-{OLD_BROKER_MAX}");
    let assert_rejected = |response: &Value| {
        let text = response["errorMessage"].as_str().unwrap_or_default();
        assert_eq!(response["errorCode"], 95, "{response}");
        assert!(text.ends_with(&sentence), "{text}");
    };
    assert_rejected(&raise_directly(cluster, level));
    cluster.stop(SOLE_BROKER);
    assert_rejected(&raise_directly(cluster, level));
    cluster.restart_as(SOLE_BROKER, Kind::Java("4.4.0"));
}

/// Enables the features in the order of their dependencies.
#[track_caller]
fn enable_other_features(cluster: &mut Cluster) {
    for feature in [
        "group.version=1",
        "transaction.version=2",
        "share.version=2",
        "streams.version=1",
        "eligible.leader.replicas.version=1",
    ] {
        let output = upgrade(cluster, feature);
        assert_eq!(output.code, 0, "{output:?}");
    }
    // Unregistering an unknown broker fails.
    let address = cluster.bootstrap();
    let args = ["unregister", "--bootstrap-server", &address, "--id", "99"];
    let output = cluster.driver.tool(CLUSTER, &args);
    assert_eq!(output.code, 1, "{output:?}");
    checked_copy(cluster);
}

/// A Java controller with a copy of the directory, in which Java's loader finds kraftd's image.
#[track_caller]
fn checked_copy(cluster: &mut Cluster) -> Cluster {
    let copy = Builder::single(Voters::Static, Kind::Java("4.4.0")).build();
    copy_all(&cluster.log_dir(CONTROLLER), &copy.log_dir(CONTROLLER));
    assert_javas_image(&mut cluster.driver, &copy.log_dir(CONTROLLER));
    copy
}

/// Sends one request and returns the response.
#[track_caller]
fn call(driver: &mut Driver, port: u16, api: &str, version: u16, body: &Value) -> Value {
    let (port, version, body) = (port.to_string(), version.to_string(), body.to_string());
    let lines = driver.job(&["ask", "localhost", &port, api, &version, &body]);
    serde_json::from_str(&lines.concat()).expect("a response in JSON")
}

/// Copies a directory while a controller writes to it: the copy may end with an incomplete batch,
/// as after a crash. Segments are copied last, so that no other file is ahead of the log.
fn copy_all(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a writable directory");
    let entries = fs::read_dir(from).expect("a readable directory");
    let mut paths: Vec<_> = entries
        .map(|entry| entry.expect("readable").path())
        .collect();
    paths.sort_by_key(|path| path.extension().is_some_and(|it| it == "log"));
    for path in paths {
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy_all(&path, &target);
        } else {
            // A snapshot in progress may be renamed meanwhile.
            let copied = fs::copy(&path, &target);
            assert!(copied.is_ok() || !path.exists(), "{}", path.display());
        }
    }
}
