//! The findings of `kraftd status` about settings, and their commands followed on real brokers.

use kraftd_core::image::ConfigResource;
use serde_json::Value;

use super::beliefs::BROKER_KEYS;
use super::compared::{Compared, TIMEOUT};
use super::messages::{Messages, SHORT_RETENTION};
use crate::harness::{Builder, Cluster, Kind, OLDEST, Voters, items, release, until_ok};

const BROKER: i32 = 11;
const DIVERGED: &str = "setting-diverged";

fn status(cluster: &Cluster) -> Value {
    cluster.document(&["status", "--bootstrap-server", &cluster.address(BROKER)])
}

/// The commands of all findings of a check.
fn commands(status: &Value, check: &str) -> Vec<String> {
    let found = items(&status["findings"]).filter(|found| found["check"] == check);
    let all = found.flat_map(|found| items(&found["commands"]));
    all.filter_map(|line| Some(line.as_str()?.to_owned()))
        .collect()
}

fn await_commands(cluster: &Cluster, check: &str) -> Vec<String> {
    let mut lines = Vec::new();
    until_ok(TIMEOUT, || {
        let status = status(cluster);
        lines = commands(&status, check);
        (!lines.is_empty())
            .then_some(())
            .ok_or_else(|| status.to_string())
    });
    lines
}

/// Waits until the check has run, and has found nothing.
fn await_cure(cluster: &Cluster, check: &str) {
    until_ok(TIMEOUT, || {
        let status = status(cluster);
        let has_run = items(&status["uncheckedChecks"]).all(|name| name != check);
        let has_ended = items(&status["findings"]).all(|found| found["check"] != check);
        (has_run && has_ended)
            .then_some(())
            .ok_or_else(|| status.to_string())
    });
}

fn follow(cluster: &Cluster, check: &str) {
    cluster.sh(&await_commands(cluster, check).join(" && "), &[]);
    await_cure(cluster, check);
}

#[runs::in_own_target]
fn status_finds_and_removes_an_inherited_setting_under_java() {
    let mut cluster = Compared::launch(&[Kind::Java(release())], &[BROKER]);
    let mut java = cluster.controller();
    assert!(java.create("short", &[BROKER], &[SHORT_RETENTION]));
    assert!(java.create("orders", &[BROKER], &[SHORT_RETENTION]));
    assert!(java.delete("orders") && java.create("orders", &[BROKER], &[]));
    cluster.restart(BROKER);
    let lines = await_commands(&cluster, DIVERGED);
    assert!(
        lines
            .iter()
            .all(|line| line.contains("orders") && line.contains("retention.ms"))
    );
    // The slip: the operator only deletes the key.
    cluster.try_sh(lines.last().unwrap(), &[]);
    assert_eq!(await_commands(&cluster, DIVERGED), lines);
    follow(&cluster, DIVERGED);
    let mut messages = Messages::default();
    messages.write(&cluster, "orders");
    cluster.restart(BROKER);
    await_cure(&cluster, DIVERGED);
    messages.count_losses(&mut cluster);
    assert_eq!(messages.lost, 0);
}

#[runs::in_own_target]
fn status_finds_refused_cluster_wide_settings_and_the_step_that_restores_them() {
    let mut cluster = Compared::launch(&[Kind::under_test()], &[BROKER]);
    assert!(cluster.controller().create("orders", &[BROKER], &[]));
    let (threads, (other, _)) = ("num.replica.fetchers", BROKER_KEYS[0]);
    for (key, value) in [(other, "2000000"), (threads, "2"), (threads, "4")] {
        let all = ConfigResource::all_brokers();
        assert!(cluster.broker(BROKER).set(&all, key, Some(value)));
        cluster.until_applied();
    }
    await_cure(&cluster, DIVERGED);
    cluster.restart(BROKER);
    follow(&cluster, DIVERGED);
    let own = ConfigResource::broker(kraftd_core::types::NodeId(BROKER));
    assert!(cluster.broker(BROKER).set(&own, threads, Some("4")));
    cluster.add_to(BROKER, "num.replica.fetchers=4");
    cluster.restart(BROKER);
    await_cure(&cluster, DIVERGED);
}

#[runs::in_own_target]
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

#[runs::in_own_target]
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
