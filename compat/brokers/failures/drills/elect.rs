//! `kraftd elect` with Java brokers, under both controllers.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::super::cluster::{Cluster, Row};
use super::super::status::{eventually, status};
use crate::brokers::segments;
use crate::harness::{Kind, hold, is_full, kraftd, now, release, run, shell, tool_script};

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
#[runs::in_own_target]
fn best_replicas_lead_with_their_lists_as_before() {
    let controllers = [("java", Kind::Java(release())), ("kraftd", Kind::Kraftd)];
    let mut cluster = Cluster::new(controllers[0].1, &[2, 3, 4]);
    cluster.add_to_all("broker.session.timeout.ms=30000");
    let lines = "replica.lag.time.max.ms=120000\nlog.index.size.max.bytes=1024\n\
                 replica.high.watermark.checkpoint.interval.ms=5000";
    cluster.broker_lines.push((None, lines.to_owned()));
    cluster.launch(&[]);
    for (name, _) in controllers {
        let topic = format!("{name}-purged");
        cluster.create(&topic, "2,3,4", &[]);
        cluster.until_broker_is_current(2);
        cluster.job("produce", &[&topic, "15", "plain"]);
    }
    cluster.stop_broker(3);
    for (name, _) in controllers {
        cluster.purge(&format!("{name}-purged"));
        for topic in ["whole", "killed", "moving", "dropped"].map(|it| format!("{name}-{it}")) {
            let (partitions, messages) = size_of(&topic);
            cluster.create(&topic, &vec!["2,3,4"; partitions].join(";"), &[]);
            cluster.until_broker_is_current(2);
            cluster.job("produce", &[&topic, &messages, "plain"]);
        }
    }
    cluster.stop_broker(4);
    cluster.kill_broker(2);
    cluster.start_brokers(&[3, 4]);
    cluster.until_rows("2 is fenced", "java-moving", |it| it.leader.is_none());
    for (name, kind) in controllers {
        if kind == Kind::Kraftd {
            cluster.restart_controller_as(kind);
        }
        cluster.elect_whole(&format!("{name}-whole"));
        cluster.elect_after_kill(&format!("{name}-killed"));
        cluster.elect_named(&format!("{name}-purged"));
        let topic = format!("{name}-moving");
        cluster.job("reassign", &[&topic, "0", "3,4"]);
        cluster.elect(&topic, &["--execute"], 0);
        cluster.expect_messages(&topic, &[3, 4]);
    }
    let unregister = format!(
        "kafka-cluster.sh unregister -b {} --id 2",
        cluster.address()
    );
    assert_eq!(
        run(shell(&cluster.dir(), tool_script).arg(unregister)).code,
        Some(0)
    );
    for (name, kind) in controllers.into_iter().rev() {
        if kind != Kind::Kraftd {
            cluster.restart_controller_as(kind);
        }
        let topic = format!("{name}-dropped");
        let report = cluster.elect(&topic, &["--execute"], 2);
        assert_eq!(report["partitions"][0]["outcome"], "unregistered");
        cluster.elect(&topic, &["--execute", "--drop-unregistered"], 0);
        cluster.expect_messages(&topic, &[3, 4]);
    }
}

/// The brokers crash in the order of their ids, and broker 4 never returns. Broker 3 has all
/// messages, but its stored watermarks prove nothing. Of the topic `cut`, it has lost its tail.
#[runs::in_own_target]
fn printed_commands_keep_the_writes_after_an_early_fencing() {
    let (topics, messages) = (["compacted", "cut", "orders"], ["a", "b", "c", "d"]);
    let mut cluster = Cluster::new(Kind::under_test(), &[2, 3, 4]);
    cluster.add_to_all("broker.session.timeout.ms=9000");
    let lines = "replica.lag.time.max.ms=120000\n\
                 replica.high.watermark.checkpoint.interval.ms=3600000";
    cluster.broker_lines.push((None, lines.to_owned()));
    cluster.launch(&[]);
    for topic in topics {
        cluster.create(topic, "2,3,4", &["min.insync.replicas=2"]);
        cluster.job("send", &[topic, "a", "b"]);
    }
    cluster.kill_broker(2);
    segments::add_tail(&cluster.folder(2, "orders"), 1);
    for topic in topics {
        cluster.until_rows("3 leads", topic, |row| row.leader == Some(3));
        cluster.job("send", &[topic, "c", "d"]);
    }
    // Only now, because the messages have no keys.
    cluster.job("alter", &["TOPIC", "compacted", "cleanup.policy=compact"]);
    cluster.kill_broker(3);
    segments::cut(&cluster.folder(3, "cut"), 1);
    cluster.until_rows("4 leads", "orders", |row| row.leader == Some(4));
    cluster.kill_broker(4);
    cluster.until_offline();
    cluster.start_brokers(&[2, 3]);

    let findings = status(&cluster, &[])["findings"].take();
    assert!(!findings.to_string().contains("--election-type unclean"));
    let listing = findings[0]["commands"][0].as_str().expect("a command");
    let text = cluster.output_of(listing, 2);
    assert!(text.contains("cannot be compared") && !text.contains("reuse offsets"));
    assert_eq!(
        text.matches("broker 3 stayed in sync longest.\n").count(),
        2
    );
    let flags = text.split('`').nth(1).expect("the next step");
    // Slips: each flag alone, and a broker beside the recommendation.
    for flag in flags.split(' ') {
        cluster.output_of(&format!("{listing} {flag}"), 2);
    }
    cluster.output_of(&format!("! {listing} {flags} --broker 2"), 0);
    let text = cluster.output_of(&format!("{listing} {flags}"), 0);
    assert!(text.starts_with("2 of 2 offline partitions have a leader now."));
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

impl Cluster {
    fn folder(&self, id: i32, topic: &str) -> PathBuf {
        let folders = ['a', 'b'].map(|which| self.log_dir(id, which).join(format!("{topic}-0")));
        folders
            .into_iter()
            .find(|folder| folder.exists())
            .expect("a replica")
    }

    fn until_offline(&self) {
        eventually(|| {
            let ended = self.kraftd(&["elect"]);
            (ended.code == Some(2)).then_some(()).ok_or(ended.out)
        });
    }

    #[track_caller]
    fn output_of(&self, command: &str, code: i32) -> String {
        let ended = run(shell(&self.dir(), tool_script).arg(command));
        println!("$ {command}\n{}{}", ended.out, ended.err);
        assert_eq!(ended.code, Some(code));
        ended.out
    }

    fn elect_command(&self, topic: &str) -> Command {
        let mut command = kraftd();
        command.args([
            "elect",
            "--json",
            "--topic",
            topic,
            "--bootstrap-controller",
        ]);
        command
            .arg(self.controller_address())
            .current_dir(self.dir());
        command
    }

    #[track_caller]
    fn elect(&self, topic: &str, flags: &[&str], code: i32) -> Value {
        let (start, ended) = (now(), run(self.elect_command(topic).args(flags)));
        assert_eq!(ended.code, Some(code), "{ended:?}");
        let report: Value = serde_json::from_str(&ended.out).expect("JSON");
        println!(
            "{topic} {flags:?}: {} in {:?}",
            report["summary"],
            start.elapsed()
        );
        report
    }

    fn elect_whole(&mut self, topic: &str) {
        let plan = self.elect(topic, &[], 2);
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
        let config = self.file("client.properties", "request.timeout.ms=3000");
        self.broker(4).signal(Signal::STOP);
        let blind = self.elect(topic, &["--execute", "--command-config", &config], 2);
        self.broker(4).signal(Signal::CONT);
        assert_eq!(blind["partitions"][0]["outcome"], "unanswered");
        let report = self.elect(
            topic,
            &["--execute", "--bootstrap-server", &self.address()],
            0,
        );
        assert_eq!(report["restored"], size_of(topic).0);
        self.expect_messages(topic, &[2, 3, 4]);
    }

    /// Deletes the first five messages.
    fn purge(&mut self, topic: &str) {
        let offsets = json!({"partitions": [{"topic": topic, "partition": 0, "offset": 5}]});
        let (file, address) = (
            self.file("purge.json", &offsets.to_string()),
            self.address(),
        );
        let flags = ["--bootstrap-server", &address, "--offset-json-file", &file];
        let output = self
            .driver
            .tool("org.apache.kafka.tools.DeleteRecordsCommand", &flags);
        assert_eq!(output.code, 0, "{output:?}");
    }

    /// Broker 3 has missed the purge, and nothing shows whether broker 4 has lost those messages.
    fn elect_named(&mut self, topic: &str) {
        let report = self.elect(topic, &["--execute"], 2);
        let (outcome, costs) = (
            &report["partitions"][0]["outcome"],
            &report["partitions"][0]["costs"],
        );
        assert_eq!(outcome, "undecided");
        assert_eq!(
            [&costs[0]["revived"], &costs[1]["trimmed"]],
            [&json!([0, 5]); 2]
        );
        let report = self.elect(topic, &["--execute", "--broker", "4"], 0);
        assert_eq!(report["partitions"][0]["leader"], 4);
    }

    /// Kills the command as soon as the order has changed.
    fn elect_after_kill(&mut self, topic: &str) {
        let mut command = self.elect_command(topic);
        command
            .arg("--execute")
            .env("TMPDIR", self.dir())
            .stdout(Stdio::null());
        let mut child = command.spawn().expect("it starts");
        let pid = Pid::from_child(&child);
        while !self.dir().join(FILE).exists() {
            assert_eq!(child.try_wait().expect("a child"), None);
            hold(SLICE);
        }
        eventually(|| {
            kill_process(pid, Signal::CONT).expect("it runs");
            hold(SLICE);
            kill_process(pid, Signal::STOP).expect("it runs");
            let rows = self.rows(topic)?;
            (rows[0].replicas == [4, 2, 3])
                .then_some(())
                .ok_or_else(|| format!("{:?}", rows[0]))
        });
        let second = run(self.elect_command(topic).arg("--execute"));
        child.kill().and_then(|()| child.wait()).expect("it ends");
        assert!(second.err.contains("another `kraftd elect"), "{second:?}");
        assert_eq!(
            self.elect(topic, &[], 2)["unrestored"][0],
            format!("{topic}-0")
        );
        self.elect(topic, &["--execute"], 0);
        self.expect_messages(topic, &[2, 3, 4]);
    }

    #[track_caller]
    fn expect_messages(&mut self, topic: &str, replicas: &[i32]) {
        assert!(!self.dir().join(FILE).exists());
        let is_back =
            |it: &Row| it.leader == Some(4) && it.isr == [3, 4] && it.replicas == replicas;
        self.until_rows("4 leads", topic, is_back);
        self.job("consume", &[topic, &size_of(topic).1]);
    }
}
