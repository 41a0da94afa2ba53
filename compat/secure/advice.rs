//! The commands that kraftd prints for a secure cluster work as they stand.

use std::time::Duration;

use serde_json::Value;

use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::{
    BROKER, Driver, Kind, OLDEST, Quorum, Voters, free_port, is_full, kraftd, release, run, shell,
    tool_script, until,
};

const TIMEOUT: Duration = Duration::from_secs(90);

struct Operator {
    quorum: Quorum,
    driver: Driver,
    file: String,
}

impl Operator {
    fn kraftd(&self, words: &[&str]) -> String {
        let address = self.quorum.controller_addresses();
        let cluster = [
            "--bootstrap-controller",
            &address,
            "--command-config",
            &self.file,
        ];
        run(kraftd().args(words).args(cluster)).out
    }

    #[track_caller]
    fn sh(&self, script: &str) {
        let mut shell = shell(&self.quorum.path(""), tool_script);
        shell
            .env("BOOTSTRAP", self.quorum.broker_address())
            .env("COMMAND_CONFIG", &self.file);
        let ended = run(shell.arg(script));
        assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
    }

    /// Runs the commands that `find` takes from the status, and waits until it finds no more.
    #[track_caller]
    fn follow(&self, options: &[&str], find: impl Fn(&Value) -> Option<String>) {
        let status = || self.kraftd(&[&["status", "--json"], options].concat());
        let commands = || find(&serde_json::from_str(&status()).expect("a document"));
        until("a remedy", TIMEOUT, || {
            commands().inspect(|it| self.sh(it)).is_some()
        });
        until("the end of the finding", TIMEOUT, || commands().is_none());
    }

    #[track_caller]
    fn follow_check(&self, options: &[&str], check: &str) {
        self.follow(options, |status| {
            let finding = status["findings"]
                .as_array()?
                .iter()
                .find(|it| it["check"] == check)?;
            let commands = finding["commands"]
                .as_array()?
                .iter()
                .filter_map(Value::as_str);
            Some(Vec::from_iter(commands).join("\n"))
        });
    }

    fn create(&mut self, topic: &[&str]) {
        let address = self.quorum.broker_address();
        self.driver
            .job(&[&["create-assigned", &address], topic].concat());
    }

    fn lose_a_broker(&mut self) {
        let (dead, spare) = (BROKER + 1, BROKER + 2);
        let mut brokers = [dead, spare].map(|id| {
            self.quorum.format_broker(id, free_port(), release(), &[]);
            self.quorum.spawn_broker(id, release())
        });
        for broker in &mut brokers {
            broker.until_says("Kafka Server started");
        }
        self.create(&["pair", &format!("{BROKER},{dead}")]);
        self.create(&["single", &dead.to_string()]);
        brokers[0].stop();
        // `ghost-broker` prints this after an hour.
        let unregister = "kafka-cluster.sh unregister --bootstrap-server $BOOTSTRAP";
        self.sh(&format!("{unregister} -c \"$COMMAND_CONFIG\" --id {dead}"));
        self.follow(&["--topic=single"], |status| {
            let remedy = status["explanations"][0]["remedies"].as_array()?.last()?;
            Some(remedy["command"].as_str()?.to_owned())
        });
        self.follow_check(&[], "broker-unregistered");
    }
}

#[runs::in_ci]
fn printed_commands_log_in() {
    let quorum = Quorum::new(Voters::Dynamic, &[Kind::under_test()], &[]);
    let mut quorum = quorum.secured(Protocol::Ssl(Store::Pem));
    let before_newest = if release() == OLDEST { "3.8" } else { "4.2" };
    quorum.start_all(&["--release-version", before_newest]);
    quorum.start_broker(release());
    let (own, security) = (
        quorum.path("it's mine"),
        quorum.security.as_ref().expect("secured"),
    );
    std::fs::copy(security.client_file("admin"), &own).expect("a file");
    let mut operator = Operator {
        driver: quorum.start_driver(),
        file: own.display().to_string(),
        quorum,
    };
    let throttle = "leader.replication.throttled.replicas";
    operator.create(&["orders", &BROKER.to_string(), &format!("{throttle}=*")]);
    operator.follow_check(&[], "topic-throttle");
    operator.sh(&operator.kraftd(&["history", "--undo", "--topic=orders", "--type=config"]));
    assert!(
        operator
            .kraftd(&["state", "configs/TOPIC:orders"])
            .contains(throttle)
    );
    if is_full() {
        let brokers = ["--bootstrap-server", &operator.quorum.broker_address()];
        operator.follow_check(&brokers, "upgrade-available");
        operator.lose_a_broker();
    }
}
