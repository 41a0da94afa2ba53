//! `kraftd elect` with Java brokers, under both controllers.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::super::cluster::builder;
use super::super::status::{eventually, status};
use crate::brokers::segments;
use crate::harness::{
    CONTROLLER, Cluster, Kind, Row, hold, is_full, items, kraftd, now, release, run,
};

const FILE: &str = "kraftd-elect.json";
/// A process runs so long between two looks at its progress.
const SLICE: Duration = Duration::from_millis(2);

/// The partitions and the messages of a topic.
fn size_of(topic: &str) -> (usize, String) {
    let is_large = is_full() && (topic.ends_with("whole") || topic.ends_with("killed"));
    let partitions = if is_large { 1_000 } else { 1 };
    (partitions, (15 * partitions).to_string())
}

/// Broker 2 is dead, broker 3 has no message, and broker 4 has all.
#[runs::with_suite]
fn best_replicas_lead_with_their_lists_as_before() {
    let controllers = [("java", Kind::Java(release())), ("kraftd", Kind::Kraftd)];
    let lines = "replica.lag.time.max.ms=120000\nlog.index.size.max.bytes=1024\n\
                 replica.high.watermark.checkpoint.interval.ms=5000";
    let mut cluster = builder(controllers[0].1, &[2, 3, 4])
        .lines(&["broker.session.timeout.ms=30000"])
        .broker_lines(&[lines])
        .launch(&[]);
    for (name, _) in controllers {
        let topic = format!("{name}-purged");
        cluster.create(&topic, "2,3,4", &[]);
        cluster.until_current(&[2]);
        cluster.job("produce", &[&topic, "15", "plain"]);
    }
    cluster.stop(3);
    for (name, _) in controllers {
        purge(&mut cluster, &format!("{name}-purged"));
        for topic in ["whole", "killed", "moving", "dropped"].map(|it| format!("{name}-{it}")) {
            let (partitions, messages) = size_of(&topic);
            cluster.create(&topic, &vec!["2,3,4"; partitions].join(";"), &[]);
            cluster.until_current(&[2]);
            cluster.job("produce", &[&topic, &messages, "plain"]);
        }
    }
    cluster.stop(4);
    cluster.kill(2);
    cluster.start_all(&[3, 4]);
    cluster.until_rows("2 is fenced", "java-moving", |it| it.leader.is_none());
    for (name, kind) in controllers {
        if kind == Kind::Kraftd {
            cluster.restart_as(CONTROLLER, kind);
        }
        elect_whole(&mut cluster, &format!("{name}-whole"));
        elect_after_kill(&mut cluster, &format!("{name}-killed"));
        elect_named(&mut cluster, &format!("{name}-purged"));
        let topic = format!("{name}-moving");
        cluster.job("reassign", &[&topic, "0", "3,4"]);
        elect(&cluster, &topic, &["--execute"], 0);
        expect_messages(&mut cluster, &topic, &[3, 4]);
    }
    let unregister = format!(
        "kafka-cluster.sh unregister -b {} --id 2",
        cluster.bootstrap()
    );
    cluster.sh(&unregister, &[]);
    for (name, kind) in controllers.into_iter().rev() {
        if kind != Kind::Kraftd {
            cluster.restart_as(CONTROLLER, kind);
        }
        let topic = format!("{name}-dropped");
        let report = elect(&cluster, &topic, &["--execute"], 2);
        assert_eq!(report["partitions"][0]["outcome"], "unregistered");
        elect(&cluster, &topic, &["--execute", "--drop-unregistered"], 0);
        expect_messages(&mut cluster, &topic, &[3, 4]);
    }
}

/// The brokers crash in the order of their ids, and broker 4 never returns. Broker 3 has all
/// messages, but its stored watermarks prove nothing. Of the topic `cut`, it has lost its tail.
#[runs::with_suite]
fn printed_commands_keep_the_writes_after_an_early_fencing() {
    let (topics, messages) = (["compacted", "cut", "orders"], ["a", "b", "c", "d"]);
    let lines = "replica.lag.time.max.ms=120000\n\
                 replica.high.watermark.checkpoint.interval.ms=3600000";
    let mut cluster = builder(Kind::under_test(), &[2, 3, 4])
        .lines(&["broker.session.timeout.ms=9000"])
        .broker_lines(&[lines])
        .launch(&[]);
    for topic in topics {
        cluster.create(topic, "2,3,4", &["min.insync.replicas=2"]);
        cluster.job("send", &[topic, "a", "b"]);
    }
    cluster.kill(2);
    segments::add_tail(&folder(&cluster, 2, "orders"), 1);
    for topic in topics {
        cluster.until_rows("3 leads", topic, |row| row.leader == Some(3));
        cluster.job("send", &[topic, "c", "d"]);
    }
    // Only now, because the messages have no keys.
    cluster.job("alter", &["TOPIC", "compacted", "cleanup.policy=compact"]);
    cluster.kill(3);
    segments::cut(&folder(&cluster, 3, "cut"), 1);
    cluster.until_rows("4 leads", "orders", |row| row.leader == Some(4));
    cluster.kill(4);
    until_offline(&cluster);
    cluster.start_all(&[2, 3]);

    let findings = status(&cluster, &[])["findings"].take();
    assert!(!findings.to_string().contains("--election-type unclean"));
    let listing = findings[0]["commands"][0].as_str().expect("a command");
    let text = output_of(&cluster, listing, 2);
    expect_costs(&output_of(&cluster, &format!("{listing} --json"), 2));
    let flags = text.split('`').nth(1).expect("the next step");
    // Slips: each flag alone, and a broker beside the recommendation.
    for flag in flags.split(' ') {
        output_of(&cluster, &format!("{listing} {flag}"), 2);
    }
    output_of(&cluster, &format!("! {listing} {flags} --broker 2"), 0);
    let text = output_of(&cluster, &format!("{listing} {flags} --json"), 0);
    let report: Value = text.parse().expect("JSON");
    let outcomes = items(&report["partitions"]).map(|case| &case["outcome"]);
    assert_eq!(Vec::from_iter(outcomes), ["online"; 2]);
    for (topic, kept) in topics.into_iter().zip([4, 2, 4]) {
        let is_back = |row: &Row| row.isr == [2, 3] && row.replicas == [2, 3, 4];
        cluster.until_rows("both are in sync", topic, is_back);
        eventually(|| {
            let read = cluster.job("read", &[topic]);
            (read == messages[..kept])
                .then_some(())
                .ok_or_else(|| format!("{topic}: {read:?}"))
        });
    }
}

/// Two logs cannot be compared, and each cost of compared logs names messages.
fn expect_costs(listing: &str) {
    let plan: Value = listing.parse().expect("JSON");
    let cases = || items(&plan["partitions"]);
    let costs = || cases().flat_map(|case| items(&case["costs"]));
    assert!(costs().any(|cost| cost["compared"] == false));
    for cost in costs().filter(|cost| cost["compared"] == true) {
        let ranges = ["dropped", "trimmed", "revived"];
        assert!(ranges.iter().any(|key| cost[key].is_array()), "{cost}");
    }
    let follows_isr = |case: &&Value| {
        case["costs"] != json!([]) && case["longestInSync"] == 3 && case["recommended"] == 3
    };
    assert_eq!(cases().filter(follows_isr).count(), 2);
}

fn folder(cluster: &Cluster, id: i32, topic: &str) -> PathBuf {
    let folders =
        [cluster.log_dir(id), cluster.second_log_dir(id)].map(|dir| dir.join(format!("{topic}-0")));
    folders
        .into_iter()
        .find(|folder| folder.exists())
        .expect("a replica")
}

fn until_offline(cluster: &Cluster) {
    eventually(|| {
        let ended = cluster.kraftd(&["elect"]);
        (ended.code == Some(2)).then_some(()).ok_or(ended.out)
    });
}

#[track_caller]
fn output_of(cluster: &Cluster, command: &str, code: i32) -> String {
    let ended = cluster.try_sh(command, &[]);
    println!("$ {command}\n{}{}", ended.out, ended.err);
    assert_eq!(ended.code, Some(code));
    ended.out
}

fn elect_command(cluster: &Cluster, topic: &str) -> Command {
    let mut command = cluster.command(&["elect", "--json", "--topic", topic]);
    command.current_dir(cluster.path(""));
    command
}

#[track_caller]
fn elect(cluster: &Cluster, topic: &str, flags: &[&str], code: i32) -> Value {
    let (start, ended) = (now(), run(elect_command(cluster, topic).args(flags)));
    assert_eq!(ended.code, Some(code), "{ended:?}");
    let report: Value = serde_json::from_str(&ended.out).expect("JSON");
    println!(
        "{topic} {flags:?}: {} in {:?}",
        report["summary"],
        start.elapsed()
    );
    report
}

fn elect_whole(cluster: &mut Cluster, topic: &str) {
    let plan = elect(cluster, topic, &[], 2);
    let (first, help) = (
        &plan["partitions"][0],
        run(kraftd().args(["help", "json"])).out,
    );
    assert_eq!(
        (&first["choice"], &first["unseen"]),
        (&json!(4), &json!([2]))
    );
    for it in [&plan, first, &first["replicas"][0]] {
        assert!(
            it.as_object()
                .expect("an object")
                .keys()
                .all(|it| help.contains(it))
        );
    }
    // The broker accepts connections, and answers nothing.
    let config = cluster.write("client.properties", "request.timeout.ms=3000");
    cluster[4].signal(Signal::STOP);
    let blind = elect(
        cluster,
        topic,
        &["--execute", "--command-config", &config],
        2,
    );
    cluster[4].signal(Signal::CONT);
    assert_eq!(blind["partitions"][0]["outcome"], "unanswered");
    let report = elect(
        cluster,
        topic,
        &["--execute", "--bootstrap-server", &cluster.bootstrap()],
        0,
    );
    assert_eq!(report["restored"], size_of(topic).0);
    expect_messages(cluster, topic, &[2, 3, 4]);
}

/// Deletes the first five messages.
fn purge(cluster: &mut Cluster, topic: &str) {
    let offsets = json!({"partitions": [{"topic": topic, "partition": 0, "offset": 5}]});
    let file = cluster.write("purge.json", &offsets.to_string());
    let main = "org.apache.kafka.tools.DeleteRecordsCommand";
    cluster.tool(main, &["--offset-json-file", &file]);
}

/// Broker 3 has missed the purge, and nothing shows whether broker 4 has lost those messages.
fn elect_named(cluster: &mut Cluster, topic: &str) {
    let report = elect(cluster, topic, &["--execute"], 2);
    let (outcome, costs) = (
        &report["partitions"][0]["outcome"],
        &report["partitions"][0]["costs"],
    );
    assert_eq!(outcome, "undecided");
    assert_eq!(
        [&costs[0]["revived"], &costs[1]["trimmed"]],
        [&json!([0, 5]); 2]
    );
    let report = elect(cluster, topic, &["--execute", "--broker", "4"], 0);
    assert_eq!(report["partitions"][0]["leader"], 4);
}

/// Kills the command as soon as the order has changed.
fn elect_after_kill(cluster: &mut Cluster, topic: &str) {
    let mut command = elect_command(cluster, topic);
    command
        .arg("--execute")
        .env("TMPDIR", cluster.path(""))
        .stdout(Stdio::null());
    let mut child = command.spawn().expect("it starts");
    let pid = Pid::from_child(&child);
    while !cluster.path(FILE).exists() {
        assert_eq!(child.try_wait().expect("a child"), None);
        hold(SLICE);
    }
    eventually(|| {
        kill_process(pid, Signal::CONT).expect("it runs");
        hold(SLICE);
        kill_process(pid, Signal::STOP).expect("it runs");
        let rows = cluster.rows(topic)?;
        (rows[0].replicas == [4, 2, 3])
            .then_some(())
            .ok_or_else(|| format!("{:?}", rows[0]))
    });
    let second = run(elect_command(cluster, topic).arg("--execute"));
    child.kill().and_then(|()| child.wait()).expect("it ends");
    assert_eq!(second.code, Some(1), "{second:?}");
    assert!(second.err.contains("kraftd elect --execute"), "{second:?}");
    assert_eq!(
        elect(cluster, topic, &[], 2)["unrestored"][0],
        format!("{topic}-0")
    );
    elect(cluster, topic, &["--execute"], 0);
    expect_messages(cluster, topic, &[2, 3, 4]);
}

#[track_caller]
fn expect_messages(cluster: &mut Cluster, topic: &str, replicas: &[i32]) {
    assert!(!cluster.path(FILE).exists());
    let is_back = |it: &Row| it.leader == Some(4) && it.isr == [3, 4] && it.replicas == replicas;
    cluster.until_rows("4 leads", topic, is_back);
    cluster.job("consume", &[topic, &size_of(topic).1]);
}
