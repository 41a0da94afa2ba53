//! Each kind of remedy, as `kraftd status` prints it, with `sh` and Kafka's tools.

mod elect;
mod wait;

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use kraftd_core::types::NodeId;
use kraftd_diagnosis::remedies::{self, Action, Bootstrap};
use rustix::process::Signal;
use serde_json::Value;

use super::cluster::builder;
use super::status::{CONFIGS, TIMEOUT, eventually, expect_finding, expect_no_finding, status};
use crate::harness::{
    CONTROLLER, Cluster, Kind, OLDEST, Row, items, kraftd, now, release, run, until, until_status,
};

/// The kinds that other tests execute.
const ELSEWHERE: [&str; 9] = [
    // `undo.rs`
    "create-topic",
    "set-quota",
    "add-acl",
    "remove-acl",
    // `commands/quorum_command.rs` and `commands/quorum_tools.rs`
    "compare-controllers",
    "unregister-controller",
    "replace-voter",
    // `quorum/histories.rs`
    "keep-history",
    // `false_alarms/disturbed.rs`
    "throttle-reassignments",
];

struct Drill {
    cluster: Cluster,
    done: BTreeSet<String>,
}

#[runs::with_suite]
fn each_kind_of_remedy_ends_its_finding() {
    let mut cluster = builder(Kind::under_test(), &[2, 3, 4, 5]).build();
    let before_newest = if release() == OLDEST { "3.8" } else { "4.2" };
    cluster.launch(&["--release-version", before_newest]);
    cluster.create("orders", "3,4,5;4,5,3;5,3,4", &[]);
    cluster.create("pair", "3,4", &[]);
    cluster.create("single", "5", &[]);
    let mut drill = Drill {
        cluster,
        done: BTreeSet::from(ELSEWHERE.map(String::from)),
    };
    for topic in ["orders", "pair", "single"] {
        drill.cluster.job("send", &[topic, "first"]);
    }
    drill.advice();
    drill.deleted_offsets();
    drill.stopped_broker();
    drill.failed_disk();
    drill.lost_disk();
    drill.compared_replicas();
    drill.unreachable_leader();
    drill.dead_broker();
    assert_eq!(
        drill.done,
        Action::NAMES.iter().map(|it| it.to_string()).collect()
    );
}

#[runs::with_suite]
fn one_command_serves_all_partitions_or_throttles() {
    let mut cluster = builder(Kind::under_test(), &[2, 3, 4]).launch(&["--release-version", "3.9"]);
    cluster.create("single", "3;3;3", &[]);
    cluster.create("pair", "3,4;3,4", &[]);
    cluster.job("produce", &["pair", "20", "plain"]);
    let messages = cluster.job("read", &["pair"]);
    let rates = kraftd_diagnosis::THROTTLE_RATE_KEYS
        .map(|key| format!("{key}=9000000"))
        .join(",");
    let words = format!("--alter --entity-type brokers --entity-name 2 --add-config {rates}");
    cluster.tool(CONFIGS, &Vec::from_iter(words.split(' ')));
    cluster.stop(4);
    cluster.stop(3);
    cluster.start(4);
    let mut drill = Drill {
        cluster,
        done: BTreeSet::new(),
    };
    drill.follow("broker-throttle", "delete-configs");
    let unregister = [Action::UnregisterBroker(NodeId(3)).into()];
    remedies::commands(&unregister, Bootstrap::Variable).for_each(|it| drill.sh(&it));
    for (topic, action) in [("single", "abandon-partition"), ("pair", "elect-unclean")] {
        drill.expect_remedy(topic, 2, action);
        let shared = status(&drill.cluster, &["--topic", topic])["sharedRemedies"][0].take();
        drill.sh(shared["command"].as_str().expect("a command"));
        drill
            .cluster
            .until_rows("all have leaders", topic, |it| it.leader.is_some());
    }
    drill.follow("broker-unregistered", "drain-broker");
    assert_eq!(drill.cluster.job("read", &["pair"]), messages);
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

impl Drill {
    /// Waits for a finding that has this action.
    #[track_caller]
    fn expect(&mut self, check: &str, action: &str) -> Value {
        let finding = expect_finding(&self.cluster, check, |found| {
            list(&found["actions"]).contains(&action.into())
        });
        println!("{action}: {} {}", finding["text"], finding["advice"]);
        self.done.insert(action.to_owned());
        finding
    }

    /// Waits until the remedy of this number for partition 0 is this action.
    #[track_caller]
    fn expect_remedy(&mut self, topic: &str, number: usize, action: &str) -> Value {
        let remedy = eventually(|| {
            let explanation = status(&self.cluster, &["--topic", topic])["explanations"][0].take();
            let remedy = explanation["remedies"][number - 1].clone();
            let is_right = explanation["state"] == "offline" && remedy["action"] == action;
            is_right
                .then_some(remedy)
                .ok_or_else(|| explanation.to_string())
        });
        println!("{action}: {}", remedy["text"]);
        self.done.insert(action.to_owned());
        remedy
    }

    #[track_caller]
    fn sh(&self, command: &str) {
        let variables = [("BOOTSTRAP", &*self.cluster.bootstrap())];
        self.cluster.sh(command, &variables);
    }

    #[track_caller]
    fn follow(&mut self, check: &str, action: &str) {
        for command in list(&self.expect(check, action)["commands"]) {
            self.sh(command.as_str().expect("a command"));
        }
        expect_no_finding(&self.cluster, check);
    }

    #[track_caller]
    fn until_healthy(&mut self, pair: &[&str]) {
        let is_healthy = |status: &Value| status["verdict"] == "healthy";
        until_status(TIMEOUT, || status(&self.cluster, &[]), is_healthy);
        assert_eq!(self.cluster.job("read", &["pair"]), pair);
        assert_eq!(self.cluster.job("read", &["orders"]), ["first"]);
    }

    fn advice(&mut self) {
        let rate = "--alter --entity-type brokers --entity-name 3 --add-config \
            follower.replication.throttled.rate=1";
        self.cluster.tool(CONFIGS, &Vec::from_iter(rate.split(' ')));
        self.follow("broker-throttle", "delete-configs");
        // Without eligible leader replicas, the metadata has no default by itself.
        self.cluster
            .job("alter", &["BROKER", "", "min.insync.replicas=1"]);
        self.follow("weak-min-isr", "set-config");
        self.follow("upgrade-available", "upgrade-feature");
    }

    fn deleted_offsets(&mut self) {
        let topic = "--bootstrap-server \"$BOOTSTRAP\" --topic __consumer_offsets";
        self.cluster.create("__consumer_offsets", "2", &[]);
        self.sh(&format!("kafka-topics.sh {topic} --delete"));
        expect_finding(&self.cluster, "internal-topic-deleted", |_| true);
        self.sh(&format!(
            r#"kraftd history --json --type topic {topic} | grep '"change":"removed"'"#
        ));
    }

    fn stopped_broker(&mut self) {
        self.cluster.stop(4);
        self.cluster.job("reassign", &["single", "0", "5,4"]);
        self.follow("reassignment-stuck", "cancel-reassignments");
        self.cluster
            .until_rows("the old replicas", "single", |it| it.replicas == [5]);
        self.expect("broker-down", "start-broker");
        // A long recovery.
        self.start_and_freeze(4);
        self.expect("broker-down", "wait");
        self.cluster[4].signal(Signal::CONT);
        self.until_healthy(&["first"]);
        self.follow("leaders-not-preferred", "elect-preferred");
    }

    /// Stops the process between its registration and its unfencing.
    fn start_and_freeze(&mut self, id: i32) {
        self.cluster.spawn(id);
        let broker = &mut self.cluster[id];
        broker.until_says("Successfully registered broker");
        broker.signal(Signal::STOP);
    }

    /// Leaves broker 3 as the only replica in sync, with one more message.
    fn write_to_three_alone(&mut self, value: &str) {
        self.cluster.stop(4);
        self.cluster.until_rows("3 is alone", "pair", |it| {
            it.isr == [3] && it.leader == Some(3)
        });
        self.cluster.job("send", &["pair", value]);
    }

    /// The disk comes back with its files.
    fn failed_disk(&mut self) {
        self.write_to_three_alone("second");
        let (failed, aside) = (self.cluster.second_log_dir(3), self.cluster.path("aside"));
        // The first directory has the metadata log, without which the broker ends.
        if !failed.join("pair-0").exists() {
            self.cluster.stop(3);
            fs::rename(
                self.cluster.log_dir(3).join("pair-0"),
                failed.join("pair-0"),
            )
            .expect("a replica");
            self.cluster.start(3);
            self.cluster
                .until_rows("3 leads", "pair", |it| it.leader == Some(3));
        }
        fs::rename(&failed, &aside)
            .and_then(|()| fs::write(&failed, ""))
            .expect("a directory");
        self.expect_remedy("pair", 1, "repair-directory");
        self.cluster.start(4);
        self.cluster.stop(3);
        fs::remove_file(&failed)
            .and_then(|()| fs::rename(&aside, &failed))
            .expect("a directory");
        self.cluster.start(3);
        self.until_healthy(&["first", "second"]);
    }

    /// The last replica in sync is starting on an empty disk. Only its last message is lost.
    fn lost_disk(&mut self) {
        self.write_to_three_alone("third");
        self.cluster.kill(3);
        self.cluster.wipe(3);
        self.cluster.start(4);
        self.start_and_freeze(3);
        self.expect_remedy("pair", 1, "stop-broker");
        self.cluster.kill(3);
        let listing = self.expect("broker-down", "compare-replicas")["commands"][0].take();
        let listing = listing.as_str().expect("a command");
        let ended = self.cluster.try_sh(&format!("{listing} --json"), &[]);
        let plan: Value = ended.out.parse().expect(&ended.err);
        let case = items(&plan["partitions"]).find(|case| case["partition"] == "pair-0");
        let is_planned = |case: &Value| case["outcome"] == "planned" && case["choice"] == 4;
        assert!(case.is_some_and(is_planned), "{plan}");
        let remedy = self.expect_remedy("pair", 2, "elect-unclean");
        assert_eq!(remedy["mayLose"], "messages");
        self.sh(remedy["command"].as_str().expect("a command"));
        self.cluster.start(3);
        self.until_healthy(&["first", "second"]);
    }

    /// The last leader returns from a crash while the other replica is down.
    fn compared_replicas(&mut self) {
        if self.cluster.kind(CONTROLLER) != Kind::Kraftd {
            self.done.insert("await-comparison".to_owned());
            return;
        }
        self.cluster
            .add_to(CONTROLLER, "kraftd.election.compare.ms=200000");
        self.cluster.restart(CONTROLLER);
        self.cluster.stop(4);
        self.cluster.kill(3);
        self.cluster.start(3);
        self.expect_remedy("pair", 2, "await-comparison");
        self.expect_remedy("pair", 1, "start-broker");
        self.cluster.start(4);
        self.until_healthy(&["first", "second"]);
    }

    /// Broker 5 advertises a port on which nothing listens.
    fn unreachable_leader(&mut self) {
        let wrong = format!(
            "advertised.listeners=PLAINTEXT://localhost:{}",
            crate::harness::free_port()
        );
        self.cluster.stop(5);
        self.cluster.add_to(5, &wrong);
        self.cluster.start(5);
        self.cluster.create("cut", "5,3,4", &[]);
        let check = if self.cluster.kind(CONTROLLER) == Kind::Kraftd {
            "broker-sick"
        } else {
            "followers-lagging"
        };
        let finding = self.expect(check, "inspect-broker");
        assert_eq!(finding["brokers"][0], 5);
        self.cluster.stop(5);
        self.cluster.node_mut(5).lines.pop();
        self.cluster.start(5);
        self.until_healthy(&["first", "second"]);
    }

    fn dead_broker(&mut self) {
        self.cluster.kill(5);
        // `ghost-broker` prints this after an hour.
        let unregister = [Action::UnregisterBroker(NodeId(5)).into()];
        remedies::commands(&unregister, Bootstrap::Variable).for_each(|it| self.sh(&it));
        self.done.insert("unregister-broker".to_owned());
        let remedy = self.expect_remedy("single", 2, "abandon-partition");
        assert_eq!(remedy["mayLose"], "all");
        self.sh(remedy["command"].as_str().expect("a command"));
        self.cluster
            .until_rows("single starts anew", "single", |it| {
                it.is_all_in_sync() && it.replicas != [5]
            });
        self.follow("broker-unregistered", "drain-broker");
        self.until_healthy(&["first", "second"]);
        assert_eq!(self.cluster.job("read", &["single"]), [""; 0]);
        let plan =
            "kraftd plan --bootstrap-server \"$BOOTSTRAP\" --topic pair --replication-factor";
        let execute = "kafka-reassign-partitions.sh --bootstrap-server \"$BOOTSTRAP\" --execute \
            --reassignment-json-file plan.json";
        for factor in [3, 1] {
            self.sh(&format!("{plan} {factor} > plan.json; {execute}"));
            self.cluster.until_rows("the new factor", "pair", |it| {
                it.isr.len() == factor && it.is_all_in_sync()
            });
        }
        self.until_healthy(&["first", "second"]);
    }
}

/// `ROUNDS` times. kraftd does not fence at once here, which would hide a wrong yes.
#[runs::with_suite]
fn no_yes_after_a_kill() {
    let kills = std::env::var("ROUNDS")
        .ok()
        .and_then(|it| it.parse().ok())
        .unwrap_or(20);
    let mut cluster = builder(Kind::under_test(), &[2, 3, 4])
        .controller_lines(&["kraftd.broker.crash.detection=false"])
        .lines(&["broker.session.timeout.ms=6000\nbroker.heartbeat.interval.ms=2000"])
        .broker_lines(&["min.insync.replicas=2"])
        .http()
        .launch(&["--release-version", "3.9"]);
    cluster.create("orders", "2,3,4;3,4,2", &[]);
    let address = cluster.bootstrap();
    let can_stop = || run(kraftd().args(["can-stop", "--node=3", "--bootstrap-server", &address]));
    let mut times = Vec::new();
    for round in 0..kills {
        cluster.until_rows("all are in sync", "orders", Row::is_all_in_sync);
        until("a yes", Duration::from_secs(60), || {
            let start = now();
            (can_stop().code == Some(0))
                .then(|| times.push(start.elapsed()))
                .is_some()
        });
        cluster.kill(4);
        let killed = now();
        if round % 2 == 1 {
            cluster.spawn(4);
        }
        // Again and again, until the metadata shows the crash.
        while !cluster
            .rows("orders")
            .is_ok_and(|rows| !rows[0].isr.contains(&4))
            && killed.elapsed().as_secs() < 4
        {
            let (command, route) = std::thread::scope(|scope| {
                let command = scope.spawn(can_stop);
                let route = (cluster.kind(CONTROLLER) == Kind::Kraftd)
                    .then(|| cluster.http("/api/v1/can-stop?node=3&min-isr=2"));
                (command.join().expect("no panic"), route)
            });
            // The new process can have registered and caught up during a slow answer.
            let is_back =
                round % 2 == 1 && !cluster[4].lines_with("Kafka Server started").is_empty();
            let is_yes = command.code == Some(0) || route.as_ref().is_some_and(|it| it.0 == 200);
            assert!(
                !is_yes || is_back,
                "{:?} after the kill: {command:?} {route:?}",
                killed.elapsed()
            );
        }
        if round % 2 == 0 {
            cluster.spawn(4);
        }
        cluster.until_started(4);
    }
    times.sort_unstable();
    println!(
        "{kills} kills, no wrong yes; time to a yes: median {:?}, longest {:?}",
        times[times.len() / 2],
        times.last()
    );
}
