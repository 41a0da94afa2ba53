//! `kraftd quorum` against running quorums, with and without a leader.

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::security::Protocol;
use crate::harness::{
    Builder, CLUSTER_ID, Cluster, Driver, Kind, Server, Voters, free_port, kraftd, phrase, run,
    until, until_ok,
};

const TIMEOUT: Duration = Duration::from_secs(90);

fn address(cluster: &Cluster, id: i32) -> String {
    cluster.quorum_addresses(&[id])
}

fn command(address: &str) -> Command {
    let mut command = kraftd();
    command.args(["quorum", "--json", "--bootstrap-controller", address]);
    command
}

fn rows<'a>(report: &'a Value, key: &str) -> &'a [Value] {
    report[key].as_array().expect("a list")
}

/// Repeats the command until it has exactly these findings and `is_ready` accepts the report.
#[track_caller]
fn until_report(
    command: &mut Command,
    checks: &[&str],
    is_ready: impl Fn(&Value) -> bool,
) -> Value {
    let mut report = Value::Null;
    until(&format!("the findings are {checks:?}"), TIMEOUT, || {
        let ended = run(command);
        print!("{}{}", ended.out, ended.err);
        report = serde_json::from_str(&ended.out).expect("JSON");
        let found = rows(&report, "findings").iter().map(|it| &it["check"]);
        let is_advice =
            |check: &&str| ["ghost-registration", "controller-not-voting"].contains(check);
        let code = if checks.iter().all(is_advice) { 0 } else { 2 };
        found.eq(checks) && ended.code == Some(code) && is_ready(&report)
    });
    report
}

/// Whether three voters report the same leader and epoch, and have records.
fn has_three_views(report: &Value) -> bool {
    let agree = rows(report, "controllers").iter().filter(|it| {
        (&it["leaderId"], &it["epoch"]) == (&report["leaderId"], &report["epoch"])
            && it["isVoter"] == true
            && it["logEndOffset"].as_i64() > Some(0)
    });
    report["clusterId"] == CLUSTER_ID && agree.count() == 3
}

#[runs::in_ci]
fn java_voters_are_read_with_and_without_a_leader() {
    let kinds = [Kind::Java("4.4.0"), Kind::Java("3.9.2"), Kind::Kraftd];
    let mut cluster = Builder::quorum(Voters::Static, &kinds).build();
    for id in cluster.controllers() {
        cluster.format(id, &["--release-version", "3.9"]);
    }
    cluster.spawn_as(1, kinds[0]);
    // Not its advertised address, and no node is registered yet.
    let mut first = command(&format!("localhost:{}", cluster.port(1)));
    let report = until_report(
        &mut first,
        &["no-leader", "unreachable", "unreachable"],
        |_| true,
    );
    assert_eq!(report["controllers"][0]["role"], "unattached");
    assert_eq!(report["controllers"][2]["address"], address(&cluster, 3));
    cluster.start(2);
    until_report(&mut first, &["unreachable"], |it| it["leaderId"].is_i64());
    cluster.start(3);
    for id in cluster.controllers() {
        until_report(&mut command(&address(&cluster, id)), &[], has_three_views);
    }
}

#[runs::in_ci]
fn watch_names_missing_voters_after_its_bootstrap_node_stopped() {
    let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3]).launch(&[]);
    let mut watch = Server::start("watch", command(&address(&cluster, 1)).arg("--watch"));
    watch.until_says(r#""findings":[]"#);
    cluster.kill(1);
    cluster.pause(2);
    watch.until_says(&format!("{} 1 of 3", phrase("Responding voters:")));
    let checks = ["no-leader", "unreachable", "unreachable"];
    let report = until_report(&mut command(&address(&cluster, 3)), &checks, |report| {
        let mut missing = rows(report, "controllers").iter().take(2);
        missing.all(|it| it["lastContactMs"].as_i64() > Some(1_000))
    });
    assert_eq!(report["controllers"][1]["address"], address(&cluster, 2));
    let error = report["controllers"][1]["error"].to_string();
    assert!(error.contains("in time"), "{error}");
}

/// Runs the commands of the first finding with Kafka's tools.
fn repair(cluster: &Cluster, driver: &mut Driver, report: &Value) {
    let config = cluster.config(3).display().to_string();
    for line in rows(&report["findings"][0], "commands") {
        let line = line.as_str().expect("a text");
        let line = line.replace("SERVER_PROPERTIES_OF_NODE_3", &config);
        let words: Vec<&str> = line.split(' ').collect();
        let main = match words[0] {
            "kafka-metadata-quorum.sh" => "org.apache.kafka.tools.MetadataQuorumCommand",
            "kafka-cluster.sh" => "org.apache.kafka.tools.ClusterTool",
            other => panic!("unknown tool {other}"),
        };
        until(&line, TIMEOUT, || {
            let output = driver.tool(main, &words[1..]);
            // An attempt that timed out may have had its effect.
            let done = ["VoterNotFound", "DuplicateVoter", "NotRegistered"];
            output.code == 0 || done.iter().any(|it| output.err.concat().contains(it))
        });
    }
}

#[runs::in_ci]
fn printed_commands_repair_a_wiped_voter_and_a_ghost() {
    let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3]).launch(&[]);
    let mut driver = Driver::start();
    let mut first = command(&address(&cluster, 1));
    until_report(&mut first, &[], has_three_views);

    cluster.stop(3);
    fs::remove_dir_all(cluster.log_dir(3)).expect("a directory");
    Kind::Kraftd.format(&cluster.config(3), &["--no-initial-controllers"]);
    cluster.start(3);
    let report = until_report(&mut first, &["other-directory"], |_| true);
    until("the leader logs the remedy", TIMEOUT, || {
        let remedy = "remove-controller --controller-id 3";
        (1..=2).any(|id| !cluster[id].lines_with(remedy).is_empty())
    });
    repair(&cluster, &mut driver, &report);

    let ghost = cluster.start_observer(Kind::Kraftd);
    until_report(&mut first, &["controller-not-voting"], |it| {
        it["controllers"][3]["role"] == "observer" && it["isDynamic"] == true
    });
    cluster.kill(ghost);
    let report = until_report(&mut first, &["ghost-registration"], |_| true);
    repair(&cluster, &mut driver, &report);
    let report = until_report(&mut first, &[], has_three_views);

    // The leader still lists the node, and the operator's profile still has its address. The
    // harness keeps a proxy at the node's real port, so a free one stands for that address.
    let mut observers = rows(&report, "observers").iter();
    let listed = observers.find(|observer| observer["id"] == ghost);
    assert_eq!(listed.expect("it has fetched")["kind"], "observer");
    let outdated = format!("{},localhost:{}", address(&cluster, 1), free_port());
    for words in [
        &["quorum"][..],
        &["status", "--ignore=no-broker-registered"],
    ] {
        let mut command = kraftd();
        command
            .args(words)
            .args(["--bootstrap-controller", &outdated]);
        until_ok(TIMEOUT, || {
            let ended = run(&mut command);
            (ended.code == Some(0))
                .then_some(())
                .ok_or_else(|| format!("{ended:?}"))
        });
    }
}

#[runs::in_ci]
fn secure_quorum_needs_a_login_with_permissions() {
    let cluster = Builder::quorum(Voters::Dynamic, &[Kind::Kraftd; 3])
        .secured(Protocol::Scram)
        .launch(&[]);
    let as_user = |user| {
        let file = cluster.client_file(user);
        let mut command = command(&address(&cluster, 1));
        command.arg("--command-config").arg(file);
        command
    };
    until_report(&mut as_user("admin"), &[], has_three_views);
    let denied = json!(["ALTER", "CLUSTER_ACTION", "DESCRIBE", "DESCRIBE_CONFIGS"]);
    until_report(&mut as_user("guest"), &["denied"], |it| {
        it["denied"] == denied
    });
    let ended = run(&mut command(&address(&cluster, 1)));
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(ended.out.contains("in --command-config"), "{ended:?}");
}

#[runs::in_ci]
fn silent_address_ends_with_exit_code_3() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let ended = run(command(&address).args(["--timeout", "100ms"]));
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(ended.out.contains("in time"), "{ended:?}");
    assert_eq!(run(kraftd().arg("quorum")).code, Some(2));
}

/// For the scenarios that run a broker anyway.
pub(super) fn assert_recognized_as_broker(address: &str) {
    for words in [
        "quorum --timeout=60s --bootstrap-controller",
        "health --http",
        "state --bootstrap-controller",
        "observe --http=off --bootstrap-controller",
    ] {
        // On a busy machine, the first response of a broker can be late.
        until(words, TIMEOUT, || {
            let ended = run(kraftd().args(words.split(' ')).arg(address));
            let text = ended.out + &ended.err;
            ended.code == Some(3) && text.contains(phrase("this is the listener of a broker"))
        });
    }
}
