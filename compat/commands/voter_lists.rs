//! A broker whose `controller.quorum.voters` lacks a voter, before and after that voter leads.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::{
    Builder, Cluster, Kind, Voters, finding, kraftd, phrase, release, run, until_ok,
};

const VOTERS: [i32; 3] = [1, 2, 3];
const UNLISTED: i32 = 3;
/// The operator repairs the first before the failover, and the second after it.
const EARLY: i32 = 11;
const LATE: i32 = 12;
const CHECK: &str = "voter-list-incomplete";
const TIMEOUT: Duration = Duration::from_secs(90);

/// The voter that the brokers do not list leads only when the scene asks for it.
fn cluster(voters: Voters, brokers: &[i32]) -> Cluster {
    let short_list =
        |cluster: &Cluster, _| format!("controller.quorum.voters={}", cluster.voter_list(&[1, 2]));
    let mut cluster = Builder::quorum(voters, &[Kind::Kraftd; 3])
        .without_proxies()
        .brokers(release(), brokers)
        .broker_lines(&["offsets.topic.replication.factor=1"])
        .each_broker(short_list)
        .build();
    cluster.add_to(UNLISTED, "kraftd.leadership=avoid");
    cluster.launch(&[]);
    cluster
}

fn hand_over(cluster: &mut Cluster) {
    cluster.add_to(UNLISTED, "kraftd.leadership=prefer");
    cluster.restart(UNLISTED);
    cluster.until_led(&[1, 2]);
}

/// The first result of `status` with this exit code that `fits`.
#[track_caller]
fn until_exit_code(cluster: &Cluster, code: i32, fits: impl Fn(&Value) -> bool) -> Value {
    let controllers = format!("--bootstrap-controller={}", cluster.controller_addresses());
    let broker = format!("--bootstrap-server={}", cluster.address(EARLY));
    until_ok(TIMEOUT, || {
        let ended = run(kraftd().args(["status", "--json", &controllers, &broker]));
        let status = ended.out.parse().unwrap_or_default();
        let is_expected = ended.code == Some(code) && fits(&status);
        is_expected
            .then_some(status)
            .ok_or_else(|| format!("{ended:?}"))
    })
}

fn blames(status: &Value, check: &str, brokers: &[i32]) -> bool {
    finding(status, check).is_some_and(|found| found["brokers"] == json!(brokers))
}

fn follow_advice(cluster: &mut Cluster, broker: i32) {
    let line = format!("controller.quorum.voters={}", cluster.voter_list(&VOTERS));
    cluster.add_to(broker, &line);
    cluster.restart(broker);
}

#[runs::in_promises]
fn advice_for_a_short_voter_list_works_before_and_after_a_failover() {
    let mut cluster = cluster(Voters::Static, &[EARLY, LATE]);
    until_exit_code(&cluster, 0, |status| blames(status, CHECK, &[EARLY, LATE]));
    follow_advice(&mut cluster, EARLY);
    until_exit_code(&cluster, 0, |status| blames(status, CHECK, &[LATE]));

    // Either other voter could take over from the leader, also the one that a broker lacks.
    let leader = cluster.leader().to_string();
    let broker = format!("--bootstrap-server={}", cluster.address(EARLY));
    let stop = cluster.kraftd(&["can-stop", "--node", &leader, &broker]);
    assert_eq!(stop.code, Some(2), "{stop:?}");

    hand_over(&mut cluster);
    let status = until_exit_code(&cluster, 2, |status| {
        blames(status, "broker-cut-off", &[LATE])
    });
    let advice = finding(&status, "broker-cut-off").and_then(|found| found["advice"].as_str());
    let cause = phrase("lacks the active controller");
    assert!(advice.is_some_and(|text| text.contains(cause)), "{status}");
    assert_eq!(status["brokers"]["fenced"], 1, "{status}");

    cluster.kill(LATE);
    follow_advice(&mut cluster, LATE);
    let status = until_exit_code(&cluster, 0, |_| true);
    assert!(finding(&status, CHECK).is_none(), "{status}");
}

#[runs::in_long_form]
fn short_voter_list_is_harmless_in_a_dynamic_quorum() {
    let mut cluster = cluster(Voters::Dynamic, &[EARLY]);
    let status = until_exit_code(&cluster, 0, |_| true);
    assert!(finding(&status, CHECK).is_none(), "{status}");

    // The broker must register with the voter that it does not list.
    hand_over(&mut cluster);
    cluster.restart(EARLY);
    until_exit_code(&cluster, 0, |_| true);
}
