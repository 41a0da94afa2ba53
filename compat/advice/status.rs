//! `kraftd status` against Kafka's tools and real writes, and its commands with these tools.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::types::{Epoch, Offset, Timestamp};
use serde_json::Value;

use super::cluster::builder;
use crate::harness::{
    Cluster, Kind, SCRIPTS, call, connect_for_poll, finding, free_port, is_full, kraftd, mentions,
    phrase, run, until_finding, until_ok, until_status,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
const TOPICS_TOOL: &str = "org.apache.kafka.tools.TopicCommand";
pub(super) const CONFIGS: &str = "org.apache.kafka.tools.ConfigCommand";
const NOT_ENOUGH_REPLICAS: i16 = 19;

/// Name, replicas and one configuration.
const TOPICS: [[&str; 3]; 6] = [
    ["scratch", "3", "unclean.leader.election.enable=true"],
    ["clicks", "2,3;3,4;4,2", "min.insync.replicas=2"],
    ["orders", "3,2,4", "leader.replication.throttled.replicas=*"],
    ["single", "2", "min.insync.replicas=2"],
    ["strict", "2,4", "min.insync.replicas=3"],
    ["lost", "4,3", "min.insync.replicas=1"],
];

#[runs::in_ci]
fn status_agrees_with_brokers_and_its_commands_work() {
    let mut cluster = builder(Kind::under_test(), &[2, 3, 4]).launch(&["--release-version", "4.2"]);
    let address = cluster.bootstrap();
    for topic in TOPICS {
        cluster.job("create-assigned", &topic);
    }
    let rate = "--alter --entity-type brokers --entity-name 2 --add-config \
                follower.replication.throttled.rate=9000000";
    cluster.tool(CONFIGS, &Vec::from_iter(rate.split(' ')));
    for check in [
        "broker-throttle",
        "topic-throttle",
        "unclean-election",
        "weak-min-isr",
        "upgrade-available",
        "features-behind",
    ] {
        follow(&mut cluster, check);
    }
    compare(&mut cluster, "", "");
    until_status(
        TIMEOUT,
        || status(&cluster, &[]),
        |it| it["verdict"] == "healthy",
    );

    cluster.stop(3);
    compare(&mut cluster, "scratch-0", "clicks-0 clicks-1");
    until_cause(&cluster, "broker-down", 3, &[phrase("was shut down")]);
    until_named_without_controllers(&cluster, "scratch-0");
    cluster.job("reassign", &["single", "0", "2,3"]);
    compare(&mut cluster, "scratch-0", "clicks-0 clicks-1 single-0");
    follow(&mut cluster, "reassignment-stuck");
    compare(&mut cluster, "scratch-0", "clicks-0 clicks-1");

    cluster.kill(4);
    cluster.start(3);
    // On a starved machine, the session can end before the controller has proof of the crash.
    let causes = [phrase("crashed"), phrase("stopped responding")];
    until_cause(&cluster, "broker-down", 4, &causes);
    compare(&mut cluster, "lost-0", "clicks-1 clicks-2 strict-0");
    let remedies = status(&cluster, &["--topic", "lost"])["explanations"][0]["remedies"].take();
    assert_eq!(remedies[0]["action"], "start-broker");
    assert_eq!(remedies[0]["mayLose"], "lastMessages");
    execute(&mut cluster, &remedies[1]["command"]);
    compare(&mut cluster, "", "clicks-1 clicks-2 strict-0");
    follow(&mut cluster, "leaders-not-preferred");
    if is_full() {
        // The command of `ghost-broker`, which appears only after an hour.
        let command = format!("kafka-cluster.sh unregister --bootstrap-server {address} --id 4");
        execute(&mut cluster, &command.into());
        until_cause(
            &cluster,
            "broker-unregistered",
            4,
            &[phrase("was unregistered")],
        );
    }
}

pub(super) fn status(cluster: &Cluster, more: &[&str]) -> Value {
    let ended = cluster.kraftd(&[&["status", "--json"], more].concat());
    serde_json::from_str(&ended.out).unwrap_or_else(|_| panic!("{ended:?}"))
}

/// Waits until `check` succeeds; its error describes the state.
#[track_caller]
pub(super) fn eventually<T>(check: impl FnMut() -> Result<T, String>) -> T {
    until_ok(TIMEOUT, check)
}

/// Waits until the first finding of a check is wanted, and returns that finding.
#[track_caller]
pub(super) fn expect_finding(
    cluster: &Cluster,
    check: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Value {
    until_finding(TIMEOUT, || status(cluster, &[]), check, is_wanted)
}

/// Waits until a check finds nothing.
#[track_caller]
pub(super) fn expect_no_finding(cluster: &Cluster, check: &str) {
    let is_absent = |status: &Value| finding(status, check).is_none();
    until_status(TIMEOUT, || status(cluster, &[]), is_absent);
}

#[track_caller]
fn until_cause(cluster: &Cluster, check: &str, broker: i32, events: &[&str]) {
    let names_cause = |status: &Value| {
        let first = &status["findings"][0];
        // How the broker went down has no key.
        first["check"] == check
            && first["brokers"][0] == broker
            && events.iter().any(|event| mentions(&first["text"], event))
    };
    until_status(TIMEOUT, || status(cluster, &[]), names_cause);
}

/// The user reaches only the brokers.
#[track_caller]
fn until_named_without_controllers(cluster: &Cluster, offline: &str) {
    let mut command = kraftd();
    command
        .args(["status", "--json", "--topic=scratch"])
        .arg(format!("--bootstrap-server={}", cluster.address(2)))
        .arg(format!("--bootstrap-controller=localhost:{}", free_port()));
    eventually(|| {
        let ended = run(&mut command);
        let document: Value = ended.out.parse().unwrap_or_default();
        let is_named = ended.code == Some(2) && mentions(&document["affected"]["offline"], offline);
        is_named.then_some(()).ok_or_else(|| format!("{ended:?}"))
    });
}

/// Runs the commands of a finding, which must then disappear.
#[track_caller]
fn follow(cluster: &mut Cluster, check: &str) {
    let found = expect_finding(cluster, check, |_| true);
    for command in found["commands"].as_array().expect("a list") {
        execute(cluster, command);
    }
    expect_no_finding(cluster, check);
}

/// A shell reads the command; Kafka's scripts run in the driver.
fn execute(cluster: &mut Cluster, command: &Value) {
    let (command, dir) = (command.as_str().expect("a command"), cluster.path(""));
    let shell = |line: &str| cluster.try_sh(line, &[]);
    let Some((_, main)) = SCRIPTS.iter().find(|it| command.starts_with(it.0)) else {
        return assert_eq!(shell(command).code, Some(0), "{command}");
    };
    let words = shell(&format!("printf '%s\\n' {command}")).out;
    let words = words
        .lines()
        .skip(1)
        .map(|word| match word.ends_with(".json") {
            true => dir.join(word).display().to_string(),
            false => word.to_owned(),
        });
    let words: Vec<String> = words.collect();
    let output = cluster
        .driver
        .tool(main, &Vec::from_iter(words.iter().map(String::as_str)));
    // The preferred election also reports the partitions of a stopped broker, and then fails.
    let is_partial = command.contains("--all-topic-partitions");
    assert!(
        output.code == 0 || is_partial,
        "{command}: {:?} {:?}",
        output.out,
        output.err
    );
}

/// Waits until `status`, `kafka-topics.sh` and writes with `acks=all` all give these partitions.
#[track_caller]
fn compare(cluster: &mut Cluster, offline: &str, rejecting: &str) {
    let set = |names: &str| BTreeSet::from_iter(names.split_whitespace().map(str::to_owned));
    let wanted = [set(offline), set(rejecting)];
    eventually(|| {
        let status = status(cluster, &[]);
        let ours: [BTreeSet<String>; 2] = ["offline", "underMinIsr"].map(|key| {
            let names = status["affected"][key].as_array().into_iter().flatten();
            names
                .filter_map(|it| Some(it.as_str()?.to_owned()))
                .collect()
        });
        if ours != wanted {
            return Err(format!("status has {ours:?}"));
        }
        let theirs = [unavailable(cluster), rejected(cluster)?];
        (theirs == wanted)
            .then_some(())
            .ok_or_else(|| format!("Kafka has {theirs:?}"))
    });
}

fn unavailable(cluster: &mut Cluster) -> BTreeSet<String> {
    let address = cluster.bootstrap();
    let words = [
        "--bootstrap-server",
        &address,
        "--describe",
        "--unavailable-partitions",
    ];
    let output = cluster.driver.tool(TOPICS_TOOL, &words);
    // The tool catches the exception by which the driver replaces its exit, and reports that.
    let has_ended = output.err.first().is_some_and(|it| it == "exit 0");
    assert!(output.code == 0 || has_ended, "{:?}", output.err);
    let lines = output.out.iter();
    let names = lines.filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        ["Topic:", topic, "Partition:", index, ..] => Some(format!("{topic}-{index}")),
        _ => None,
    });
    names.collect()
}

/// Writes to every partition that has a leader.
fn rejected(cluster: &mut Cluster) -> Result<BTreeSet<String>, String> {
    let mut names = BTreeSet::new();
    for [topic, ..] in TOPICS {
        for row in cluster.rows(topic)? {
            let Some(leader) = row.leader else { continue };
            let name = format!("{topic}-{}", row.index);
            match write(cluster.port(leader), topic, row.index) {
                Ok(0) => {}
                Ok(NOT_ENOUGH_REPLICAS) => drop(names.insert(name)),
                other => return Err(format!("a write to {name}: {other:?}")),
            }
        }
    }
    Ok(names)
}

/// The error code of one write with `acks=all`.
fn write(port: u16, topic: &'static str, index: i32) -> std::io::Result<i16> {
    let time = Timestamp(jiff::Timestamp::now().as_millisecond());
    let mut batch = BatchBuilder::data(Offset::ZERO, Epoch(0), time);
    batch.push(None, Some(b"value"));
    let partition = PartitionProduceData::default()
        .with_index(index)
        .with_records(Some(batch.build().into_bytes()));
    let data = TopicProduceData::default()
        .with_name(TopicName(topic.into()))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(2_000)
        .with_topic_data(vec![data]);
    let response = call(&mut connect_for_poll(port, None)?, 9, &request)?;
    Ok(response.responses[0].partition_responses[0].error_code)
}
