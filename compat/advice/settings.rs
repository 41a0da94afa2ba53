//! Settings with `kafka-configs.sh` of each release: kraftd's own keys, the keys of Kafka 3.9, and
//! values without effect. Java's controller and kraftd take turns on one directory.

use kraftd_core::keys;

use super::cluster::builder;
use super::status::{CONFIGS, status};
use crate::harness::{CONTROLLER, Cluster, Kind, OLDEST, release};

#[derive(Clone, Copy)]
enum Via {
    Broker,
    Controller,
}

const DEFAULTS: &str = "--alter --entity-type brokers --entity-default";

struct Scenario(Cluster);

#[runs::with_suite]
fn settings_work_with_the_tools_of_the_release() {
    let mut scenario = Scenario(builder(Kind::Java(release()), &[2]).launch(&[]));
    scenario.0.create("orders", "2", &[]);
    scenario.values_without_effect();
    scenario.change(Via::Broker, "--add-config kraftd.max.partitions=9");
    scenario.0.restart_as(CONTROLLER, Kind::Kraftd);
    let refused = scenario.configs(
        Via::Controller,
        &format!("{DEFAULTS} --add-config log.retention.ms=60d"),
    );
    assert!(refused.is_err_and(|it| it.contains("Not a number of type LONG")));
    if release() == OLDEST {
        scenario.follow("configs-tool-blocked");
        scenario.former_keys();
    }
    scenario.own_keys();
}

impl Scenario {
    fn configs(&mut self, via: Via, words: &str) -> Result<String, String> {
        self.0.until_current(&[2]);
        let line = match via {
            Via::Broker => format!("--bootstrap-server {} {words}", self.0.bootstrap()),
            Via::Controller => {
                let address = self.0.controller_addresses();
                format!("--bootstrap-controller {address} {words}")
            }
        };
        let output = (self.0.driver).tool(CONFIGS, &Vec::from_iter(line.split(' ')));
        match output.code {
            0 => Ok(output.out.join("\n")),
            _ => Err(output.err.join("\n")),
        }
    }

    #[track_caller]
    fn change(&mut self, via: Via, change: &str) {
        let words = format!("{DEFAULTS} {change}");
        self.configs(via, &words).expect(change);
    }

    fn stored(&self) -> String {
        self.0.kraftd(&["state", "--json", "configs"]).out
    }

    /// The commands of a finding; `None` without the finding.
    fn commands(&self, check: &str) -> Option<Vec<String>> {
        let status = status(&self.0, &[]);
        let mut findings = status["findings"].as_array().expect("a list").iter();
        let commands = &findings.find(|it| it["check"] == check)?["commands"];
        let commands = commands.as_array().into_iter().flatten();
        commands.map(|it| it.as_str().map(String::from)).collect()
    }

    #[track_caller]
    fn sh(&self, script: &str) {
        let (broker, controller) = (self.0.bootstrap(), self.0.controller_addresses());
        let variables = [("BOOTSTRAP", &*broker), ("CONTROLLERS", &controller)];
        self.0.sh(script, &variables);
    }

    #[track_caller]
    fn follow(&self, check: &str) {
        self.sh(&self.commands(check).expect(check).join("\n"));
        assert_eq!(self.commands(check), None, "{check}");
    }

    /// The script of `history --undo` restores all settings after this mistake.
    #[track_caller]
    fn undo(&mut self, mistake: impl FnOnce(&mut Self)) {
        let state = self.0.kraftd(&["state", "--json"]).out;
        let state: serde_json::Value = state.parse().expect("a document");
        let next = state["provenance"]["offset"].as_i64().expect("an offset") + 1;
        let before = self.stored();
        mistake(self);
        assert_ne!(self.stored(), before);
        let words = ["history", "--undo", "--since", &next.to_string()];
        let script = self.0.kraftd(&words).out;
        self.sh(&script);
        assert_eq!(self.stored(), before, "{script}");
    }

    /// Java's controller stores them.
    fn values_without_effect(&mut self) {
        let both = "--add-config log.retention.ms=60d,log.retention.hours=1440";
        self.change(Via::Controller, both);
        let checks = ["setting-invalid", "setting-not-dynamic"];
        assert!(checks.iter().all(|it| self.commands(it).is_some()));
        let topic = self.configs(Via::Broker, "--describe --all --topic orders");
        let topic = topic.expect("a description");
        assert!(topic.contains(" retention.ms=604800000 "), "{topic}");
        self.change(Via::Broker, "--add-config log.retention.ms=5184000000");
        if release() != OLDEST {
            self.change(Via::Broker, "--delete-config log.retention.hours");
        }
        assert_eq!(checks.map(|it| self.commands(it)), [None, None]);
    }

    fn former_keys(&mut self) {
        let all = self.configs(Via::Broker, "--describe --all --topic orders");
        let all = all.expect("a description");
        let names = Vec::from_iter(all.lines().filter_map(|it| it.trim().split_once('=')));
        let is_known = |it: &(&str, &str)| !keys::is_secret(keys::TOPIC, it.0);
        assert!(names.len() > 30 && names.iter().all(is_known), "{all}");
        let settings = [
            "segment.bytes=1000000",
            "message.downconversion.enable=false",
            "message.timestamp.difference.max.ms=60000",
            "message.format.version=3.0",
        ];
        self.0.create("old", "2", &settings);
        self.0
            .job("alter", &["TOPIC", "old", "retention.ms=7200000"]);
        self.undo(|scenario| drop(scenario.0.job("delete", &["old"])));
        self.0.job("send", &["old", "a"]);
        // The tool writes back what the controller has described.
        let defaults = format!("--add-config log.{}", settings[..3].join(",log."));
        self.change(Via::Broker, &defaults);
        let before = self.stored();
        self.change(Via::Controller, "--add-config kraftd.max.partitions=9");
        assert_eq!(self.stored(), before);
    }

    fn own_keys(&mut self) {
        let keys = "kraftd.protected.topics=[orders,old],kraftd.demoted.brokers=2";
        self.change(Via::Controller, &format!("--add-config {keys}"));
        let keys = "kraftd.shutdown.guard.ms=0,kraftd.trusted.disk.brokers=2";
        self.change(Via::Broker, &format!("--add-config {keys}"));
        for kind in [Kind::Java(release()), Kind::Kraftd] {
            self.0.restart_as(CONTROLLER, kind);
            self.change(Via::Broker, "--add-config log.retention.ms=172800000");
        }
        for check in ["broker-demoted", "guard-off", "disks-trusted"] {
            self.follow(check);
        }
        self.undo(|scenario| {
            scenario.change(Via::Controller, "--delete-config kraftd.protected.topics");
            scenario.change(Via::Controller, "--add-config kraftd.demoted.brokers=2");
        });
        let address = self.0.bootstrap();
        let deletion = self.0.driver.try_job(&["delete", &address, "orders"]);
        assert!(deletion.is_err_and(|it| it.starts_with("PolicyViolation")));
        let node = "--alter --entity-type brokers --entity-name 1";
        for (via, entity) in [(Via::Controller, node), (Via::Broker, DEFAULTS)] {
            for (verb, value) in [("add", "=normal"), ("delete", "")] {
                let words = format!("{entity} --{verb}-config kraftd.leadership{value}");
                self.configs(via, &words).expect(&words);
                assert_eq!(self.stored().contains("leadership"), verb == "add");
            }
        }
    }
}
