//! A broker whose `controller.quorum.voters` lacks a voter, before and after that voter leads, and
//! a broker whose list of controllers stops leading to a voter.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::{
    Builder, Cluster, Kind, Voters, finding, free_port, http_get, kraftd, phrase, release, run,
    until_finding, until_ok,
};

const VOTERS: [i32; 3] = [1, 2, 3];
const UNLISTED: i32 = 3;
/// The operator repairs the first before the failover, and the second after it.
const EARLY: i32 = 11;
const LATE: i32 = 12;
const CHECK: &str = "voter-list-incomplete";
const OUTDATED_CHECK: &str = "controller-list-outdated";
const TIMEOUT: Duration = Duration::from_secs(90);

/// The voter that the brokers do not list leads only when the scenario asks for it.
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

/// Waits until `can-stop` gives this answer for `node`, and returns its text.
#[track_caller]
fn until_answer(cluster: &Cluster, node: i32, expected: &str) -> String {
    let broker = format!("--bootstrap-server={}", cluster.address(EARLY));
    let node = format!("--node={node}");
    until_ok(TIMEOUT, || {
        let answer = cluster.document(&["can-stop", &node, &broker, "--allow-unavoidable"]);
        if answer["answer"] == expected {
            Ok(answer["text"].to_string())
        } else {
            Err(answer)
        }
    })
}

#[runs::in_promises]
fn advice_for_an_outdated_list_works_before_a_failover() {
    const MOVED: i32 = 3;

    // The broker lists one voter, and bypasses the proxy whose address that voter advertises.
    let sole_server = |cluster: &Cluster, _| {
        format!(
            "controller.quorum.bootstrap.servers={}",
            cluster.address(MOVED)
        )
    };
    let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3])
        .http()
        .brokers(release(), &[EARLY])
        .each_broker(sole_server)
        .build();
    cluster.add_to(MOVED, "kraftd.leadership=avoid");
    cluster.launch(&[]);

    // A node queries the brokers only in a cluster with partitions.
    cluster.create("before", "11", &[]);

    // The address responds as a voter, and could be that of a load balancer.
    until_exit_code(&cluster, 0, |status| {
        !status["uncheckedChecks"]
            .to_string()
            .contains(OUTDATED_CHECK)
    });
    let text = until_answer(&cluster, MOVED, "yes");
    assert!(
        text.contains(phrase("cannot read or test that list")),
        "{text}"
    );

    let port = free_port();
    cluster.stop(MOVED);
    cluster.node_mut(MOVED).port = port;
    cluster.node_mut(MOVED).quorum_port = port;
    cluster.start(MOVED);

    // The command and a follower both report the list, and keep the leader running.
    let leader = cluster.leader();
    let http_port = cluster.http_port(MOVED);
    let get = |path: &str| {
        http_get(http_port, path)
            .map(|(_, body)| body)
            .unwrap_or_default()
    };
    let node_status = || get("/api/v1/status").parse().unwrap_or_default();
    until_finding(TIMEOUT, node_status, OUTDATED_CHECK, |_| true);
    let line = format!(
        "controller.quorum.bootstrap.servers={}",
        cluster.controller_addresses()
    );
    until_exit_code(&cluster, 2, |status| {
        let found = finding(status, OUTDATED_CHECK);
        found.is_some_and(|found| found["advice"].to_string().contains(&line))
    });
    until_ok(TIMEOUT, || {
        let answer = get(&format!("/api/v1/can-stop?node={leader}"));
        let is_refused = answer.contains(r#""answer":"no""#) && answer.contains(&line);
        is_refused.then_some(()).ok_or(answer)
    });
    let text = until_answer(&cluster, leader, "no");
    assert!(text.contains(&line), "{text}");

    until_answer(&cluster, EARLY, "yes");
    cluster.add_to(EARLY, &line);
    cluster.restart(EARLY);
    until_answer(&cluster, leader, "yes");

    // The broker learns of a new topic only if it has found the new leader.
    cluster.stop(leader);
    cluster.until_led(&[leader]);
    cluster.create("after", "11", &[]);
    cluster.until_current(&[EARLY]);
}
