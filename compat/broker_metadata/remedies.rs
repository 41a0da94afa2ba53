//! The findings of `kraftd status` about settings, and their commands followed on real brokers.

use kraftd_core::image::ConfigResource;
use serde_json::Value;

use super::compared::{Compared, TIMEOUT};
use super::messages::Messages;
use crate::harness::{
    Builder, Cluster, Kind, OLDEST, Voters, finding, items, release, until_status,
};

pub(super) const BROKER: i32 = 11;

pub(super) fn status(cluster: &Cluster) -> Value {
    cluster.document(&["status", "--bootstrap-server", &cluster.address(BROKER)])
}

/// The commands of all findings of a check.
pub(super) fn commands(status: &Value, check: &str) -> Vec<String> {
    let found = items(&status["findings"]).filter(|found| found["check"] == check);
    let all = found.flat_map(|found| items(&found["commands"]));
    all.filter_map(|line| Some(line.as_str()?.to_owned()))
        .collect()
}

pub(super) fn await_commands(cluster: &Cluster, check: &str) -> Vec<String> {
    let has_commands = |status: &Value| !commands(status, check).is_empty();
    let status = until_status(TIMEOUT, || status(cluster), has_commands);
    commands(&status, check)
}

/// Waits until the check has run, and has found nothing.
pub(super) fn await_cure(cluster: &Cluster, check: &str) {
    let is_fixed = |status: &Value| {
        let has_run = items(&status["uncheckedChecks"]).all(|name| name != check);
        has_run && finding(status, check).is_none()
    };
    until_status(TIMEOUT, || status(cluster), is_fixed);
}

pub(super) fn follow(cluster: &Cluster, check: &str) {
    cluster.sh(&await_commands(cluster, check).join(" && "), &[]);
    await_cure(cluster, check);
}

#[runs::with_suite]
fn status_finds_and_removes_a_size_limit_without_its_zeros() {
    let mut cluster = Compared::launch(&[Kind::under_test()], &[BROKER]);
    assert!(
        cluster
            .controller()
            .create("orders", &[BROKER], &[("max.message.bytes", "10")])
    );
    let all = ConfigResource::all_brokers();
    assert!(
        cluster
            .broker(BROKER)
            .set(&all, "message.max.bytes", Some("10"))
    );
    cluster.until_applied();
    follow(&cluster, "size-limit");
    Messages::default().write(&cluster, "orders");
}

#[runs::with_suite]
fn advice_before_an_upgrade_keeps_the_broker_running_and_its_minimum() {
    let mut cluster = Builder::quorum(Voters::Static, &[Kind::Kraftd])
        .brokers(OLDEST, &[BROKER])
        .broker_lines(&["min.insync.replicas=2"])
        .launch(&["--release-version", "3.9"]);
    cluster.create("orders", "11", &["segment.bytes=100000"]);
    follow(&cluster, "upgrade-refused");
    follow(&cluster, "min-isr-in-files");
    cluster.restart_as(BROKER, Kind::Java(release()));
    if release() != OLDEST {
        follow(&cluster, "upgrade-available");
        follow(&cluster, "features-behind");
    }
    let script = "kafka-configs.sh --bootstrap-server $BROKER --describe --entity-type brokers \
                  --entity-default";
    let described = cluster.sh(script, &[("BROKER", &cluster.address(BROKER))]);
    assert!(described.contains("min.insync.replicas=2 "), "{described}");
}
