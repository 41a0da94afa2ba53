//! The commands that kraftd prints for a secure cluster work as they stand.

use std::time::Duration;

use serde_json::Value;

use crate::harness::security::Protocol;
use crate::harness::stores::Store;
use crate::harness::{
    BROKER, Builder, Cluster, Kind, OLDEST, Voters, is_full, kraftd, release, run, until,
};

const TIMEOUT: Duration = Duration::from_secs(90);

struct Operator {
    cluster: Cluster,
    file: String,
}

impl Operator {
    fn kraftd(&self, words: &[&str]) -> String {
        let address = self.cluster.controller_addresses();
        let connection = [
            "--bootstrap-controller",
            &address,
            "--command-config",
            &self.file,
        ];
        run(kraftd().args(words).args(connection)).out
    }

    #[track_caller]
    fn sh(&self, script: &str) {
        let broker = self.cluster.address(BROKER);
        let variables = [("BOOTSTRAP", &*broker), ("COMMAND_CONFIG", &self.file)];
        self.cluster.sh(script, &variables);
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

    fn lose_a_broker(&mut self) {
        let (dead, spare) = (BROKER + 1, BROKER + 2);
        for id in [dead, spare] {
            self.cluster.add_broker(id, release());
        }
        self.cluster.launch_nodes(&[dead, spare]);
        self.cluster
            .create("pair", &format!("{BROKER},{dead}"), &[]);
        self.cluster.create("single", &dead.to_string(), &[]);
        self.cluster.stop(dead);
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
    let before_newest = if release() == OLDEST { "3.8" } else { "4.2" };
    let cluster = Builder::quorum(Voters::Dynamic, &[Kind::under_test()])
        .secured(Protocol::Ssl(Store::Pem))
        .brokers(release(), &[BROKER])
        .launch(&["--release-version", before_newest]);
    let own = cluster.path("it's mine");
    std::fs::copy(cluster.client_file("admin"), &own).expect("a file");
    let mut operator = Operator {
        file: own.display().to_string(),
        cluster,
    };
    let throttle = "leader.replication.throttled.replicas";
    operator
        .cluster
        .create("orders", &BROKER.to_string(), &[&format!("{throttle}=*")]);
    operator.follow_check(&[], "topic-throttle");
    operator.sh(&operator.kraftd(&["history", "--undo", "--topic=orders", "--type=config"]));
    assert!(
        operator
            .kraftd(&["state", "configs/TOPIC:orders"])
            .contains(throttle)
    );
    // The command opens TLS connections to the broker after it has copied the log.
    let brokers = ["--bootstrap-server", &operator.cluster.address(BROKER)];
    operator.follow_check(&brokers, "upgrade-available");
    if is_full() {
        operator.lose_a_broker();
    }
}
