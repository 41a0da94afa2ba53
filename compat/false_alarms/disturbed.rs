//! Faults whose right advice depends on the operation that is under way.

use std::time::Duration;

use serde_json::Value;

use super::pages::{Pages, TIMEOUT};
use super::{BROKERS, quorum};
use crate::harness::{
    Builder, Cluster, Kind, Voters, finding, findings, items, mentions, release, until,
    until_status,
};

/// Waits until `kraftd status` has such a finding, and returns it.
#[track_caller]
fn until_found(cluster: &Cluster, holds: impl Fn(&Value) -> bool) -> Value {
    let read = || cluster.document(&["status", "--bootstrap-server", &cluster.address(103)]);
    let first = |status: &Value| {
        items(&status["findings"])
            .find(|found| holds(found))
            .cloned()
    };
    let status = until_status(TIMEOUT, read, |status| first(status).is_some());

    let found = first(&status).expect("the wait ended with one");
    println!("{} {}", found["text"], found["advice"]);
    found
}

#[runs::in_long_form]
fn broker_that_dies_without_a_quorum_is_named_with_its_partitions() {
    let mut cluster = quorum(Voters::Static, [Kind::Kraftd; 3], &BROKERS).launch(&[]);
    cluster.create("orders", "101,102,103;102,103,101;102,103,101", &[]);
    let pages = Pages::of_voters(&cluster);
    pages.until_all("the first queries of the brokers", |status| {
        !mentions(&status["uncheckedChecks"], "disk-filling")
    });

    cluster.kill_all(&[2, 3]);
    let page = |cluster: &Cluster| -> Value {
        let (_, body) = cluster.http("/api/v1/status");
        body.parse().expect("JSON")
    };
    until("the loss of the leader", TIMEOUT, || {
        finding(&page(&cluster), "no-leader").is_some_and(|found| found["severity"] == "critical")
    });

    cluster.kill(101);
    let is_named = |found: &Value| {
        let effects = Vec::from_iter(items(&found["effects"]).map(|effect| &effect["count"]));
        found["check"] == "broker-down" && found["brokers"][0] == 101 && effects == [1, 2]
    };
    until("the dead broker on the page", TIMEOUT, || {
        findings(&page(&cluster), "broker-down").any(is_named)
    });
    let found = until_found(&cluster, is_named);
    assert_eq!(found["severity"], "critical");

    // The advice: first the quorum, then the broker.
    cluster.start_all(&[2, 3]);
    cluster.start(101);
    until("a healthy cluster", TIMEOUT, || {
        cluster.document(&["status"])["verdict"] == "healthy"
    });
}

#[runs::in_long_form]
fn leader_that_a_reassignment_saturates_gets_a_throttle_and_a_cancellation() {
    let mut cluster = Builder::single(Voters::Static, Kind::Kraftd)
        .brokers(release(), &BROKERS)
        .build();
    let link = cluster.network.guard(101, cluster.port(101));
    cluster.add_to(
        101,
        &format!("advertised.listeners=PLAINTEXT://127.0.0.1:{link}"),
    );
    cluster.launch(&[]);

    let replicas = "101,102,103;102,103,101;103,101,102";
    cluster.create("orders", replicas, &["min.insync.replicas=2"]);
    cluster.create("archive", &["101"; 10].join(";"), &[]);
    cluster.job("produce", &["archive", "3000000", "plain"]);
    cluster.job("producers", &["orders", "3", "50", "all"]);

    let bytes_per_second = Some(1_000_000);
    cluster
        .network
        .slow_down(101, Duration::ZERO, bytes_per_second);
    for index in 0..10 {
        cluster.job("reassign", &["archive", &index.to_string(), "101,102,103"]);
    }

    let found = until_found(&cluster, |found| {
        mentions(&found["actions"], "throttle-reassignments")
    });
    assert!(!mentions(&found["actions"], "stop-broker"), "{found}");
    let commands = Vec::from_iter(items(&found["commands"]).filter_map(Value::as_str));
    let (throttle, cancel) = commands.split_at(2);

    cluster.sh(&throttle.join(" && "), &[]);
    let is_relieved =
        |status: &Value| status["verdict"] == "healthy" && status["partitions"]["reassigning"] != 0;
    until_status(TIMEOUT, || cluster.document(&["status"]), is_relieved);

    cluster.sh(&cancel.join(" && "), &[]);
    cluster.until_rows("the original replicas", "archive", |row| {
        row.replicas == [101]
    });
}
