//! `status` and `plan` with `--bootstrap-server`: few rights, no controllers, and ignored files.

use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};
use serde_json::Value;

use crate::harness::{
    BROKER, Builder, Cluster, Driver, Kind, Voters, call, connect, extends_cluster, free_port,
    kraftd, release, run, until,
};

const TIMEOUT: Duration = Duration::from_secs(90);
const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                    super.users=User:ANONYMOUS";
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const FILE: &str = "min.insync.replicas=2\nlog.retention.hours=1\nlog.roll.hours=1\n\
                    num.partitions=3\nmax.request.partition.size.limit=2\nmax.connections=900";
const SECOND: i32 = BROKER + 1;
const DEFAULTS: &str = "--alter --entity-type brokers --entity-default";

/// Two brokers, with a listener for the administrator and one with a login.
struct Guarded {
    cluster: Cluster,
    /// Of the first broker.
    open: String,
    guarded: String,
}

extends_cluster!(Guarded);

impl Guarded {
    fn launch() -> Self {
        let first_port = free_port();
        let listeners = |cluster: &Cluster, id| {
            let open = cluster.port(id);
            let guarded = if id == BROKER {
                first_port
            } else {
                free_port()
            };
            format!(
                "listeners=PLAINTEXT://localhost:{open},S://localhost:{guarded}\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,\
                 S:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                 listener.name.s.plain.sasl.jaas.config={MODULE} user_reader=right;"
            )
        };
        let mut cluster = Builder::quorum(Voters::Dynamic, &[Kind::under_test()])
            .brokers(release(), &[BROKER, SECOND])
            .lines(&[ACLS])
            .broker_lines(&[FILE])
            .each_broker(listeners)
            .launch(&[]);
        for password in ["right", "wrong"] {
            let text = format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                 sasl.jaas.config={MODULE} username=reader password={password};"
            );
            cluster.write(password, &text);
        }
        cluster.driver = Driver::start_on("4.4.0", "");
        Self {
            open: cluster.address(BROKER),
            guarded: format!("localhost:{first_port}"),
            cluster,
        }
    }

    #[track_caller]
    fn script(&self, name: &str, words: &str) -> String {
        self.sh(
            &format!("kafka-{name}.sh --bootstrap-server {} {words}", self.open),
            &[],
        )
    }

    /// Waits for the exit code and all `parts`; a part after `!` must be absent. Returns stdout.
    #[track_caller]
    fn expect(&self, address: &str, words: &str, code: i32, parts: &[&str]) -> String {
        let (mut command, mut out, mut last) = (kraftd(), String::new(), String::new());
        command
            .args(words.split(' '))
            .args(["--bootstrap-server", address]);
        until(&format!("{words}: {parts:?}"), TIMEOUT, || {
            let ended = run(command.current_dir(self.path("")));
            let text = format!("{words}: {:?}\n{}{}", ended.code, ended.err, ended.out);
            if text != last {
                println!("{text}");
            }
            (out, last) = (ended.out, text);
            let fits = |it: &&str| last.contains(it.trim_start_matches('!')) != it.starts_with('!');
            ended.code == Some(code) && parts.iter().all(fits)
        });
        out
    }

    /// The controllers do not accept the file of this user.
    #[track_caller]
    fn as_reader(&self, words: &str, code: i32, parts: &[&str]) -> String {
        self.expect(
            &self.guarded,
            &format!("{words} --command-config right"),
            code,
            parts,
        )
    }

    fn allow(&self, words: &str) {
        self.script(
            "acls",
            &format!("--add --allow-principal User:reader --operation {words}"),
        );
    }

    fn mend_the_settings(&mut self) {
        let values = "min.insync.replicas=1,log.retention.ms=7200000,log.roll.ms=3600000,\
                      listener.name.s.max.connections=50";
        self.script("configs", &format!("{DEFAULTS} --add-config {values}"));
        let parts = [
            "log.retention.hours=1 in",
            "num.partitions=3 in",
            "!log.roll",
            "--entity-default",
        ];
        let status = self.expect(&self.open, "status --json", 0, &parts);
        let status: Value = serde_json::from_str(&status).expect("a document");
        let findings = status["findings"].as_array().expect("a list").iter();
        for it in findings.filter(|it| it["check"] == "setting-overridden") {
            self.sh(it["commands"][0].as_str().unwrap_or("true"), &[]);
        }
        self.script(
            "configs",
            &format!("{DEFAULTS} --delete-config log.retention.ms"),
        );
        self.add_to_controllers("num.partitions=3");
        self.restart(1);
        self.expect(&self.open, "status", 0, &["![setting-"]);
    }

    fn gain_rights(&self) {
        self.expect(
            &self.guarded,
            "status",
            1,
            &["SASL_PLAINTEXT in --command-config"],
        );
        self.expect(
            &self.open,
            "status --broker-config right",
            1,
            &["=PLAINTEXT in --broker-config"],
        );
        self.expect(
            &self.guarded,
            "status --broker-config wrong",
            1,
            &["sasl.jaas.config in --broker-config"],
        );
        self.as_reader(
            "status",
            3,
            &["0 partitions", "lacks DESCRIBE on the cluster"],
        );
        self.allow("Describe --cluster --topic orders --topic single");
        let parts = [
            "this login cannot see",
            "ontroller 1 leads",
            "4 partitions",
            "DESCRIBE_CONFIGS on 2 topics",
            "as --broker-config",
        ];
        self.as_reader("status", 3, &parts);
        self.as_reader("status --topic hidden", 1, &["lacks DESCRIBE"]);
        self.expect(
            &self.guarded,
            "status --broker-config right",
            0,
            &["Healthy"],
        );
        self.allow("DescribeConfigs --cluster");
        let hidden = format!("Broker {BROKER} has 1 topic that this login cannot see");
        self.as_reader(
            &format!("can-stop --node {BROKER} --allow-unavoidable"),
            3,
            &[&hidden],
        );
        self.as_reader("quorum", 0, &["A broker has passed on"]);
        self.as_reader(
            "access --principal User:reader --topic orders --operation Describe",
            0,
            &["come from a broker"],
        );
    }

    /// Kafka's tool refuses such a target.
    fn move_to_dead_broker(&self) {
        let replicas = Some(vec![BROKER.into(), SECOND.into()]);
        let topic = ReassignableTopic::default()
            .with_name(TopicName("single".into()))
            .with_partitions(vec![
                ReassignablePartition::default().with_replicas(replicas),
            ]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let mut stream = connect(self.port(1), None).expect("a connection");
        call(&mut stream, 0, &request).expect("a response");
    }

    fn lose_nodes(&mut self) {
        let words = "plan --topic single --replication-factor 2";
        let plan = self.as_reader(words, 0, &["hidden topics", "copies 1 replica"]);
        assert_eq!(plan, self.expect(&self.open, words, 0, &["!hidden topics"]));
        self.create("lonely", &SECOND.to_string(), &[]);
        self.kill(SECOND);
        let fenced = format!("broker {SECOND} is fenced");
        self.as_reader("status", 2, &[&fenced, "3 partitions reject acks=all"]);
        self.allow("Describe --topic lonely");
        self.as_reader(
            "status --topic lonely",
            2,
            &["lonely-0 is offline", "so it can lead"],
        );
        self.move_to_dead_broker();
        self.allow("DescribeConfigs --topic orders --topic single");
        self.as_reader(
            "status",
            2,
            &["partitions reject acks=all", "[reassignment-stuck]"],
        );
        self.as_reader("status --topic orders", 2, &["orders-2 rejects acks=all"]);
        self.kill(1);
        self.as_reader("status", 2, &[&fenced, "Critical: the broker at"]);
        self.expect(&self.open, "status", 2, &[&fenced, "an active controller"]);
        self.as_reader(
            "plan --topic orders --replication-factor 1",
            0,
            &["reassignments are unknown"],
        );
    }
}

#[test]
fn commands_answer_with_what_the_brokers_tell() {
    let mut cluster = Guarded::launch();
    let (one, pairs) = (
        BROKER.to_string(),
        vec![format!("{BROKER},{SECOND}"); 3].join(";"),
    );
    for (name, replicas) in [("orders", &pairs), ("single", &one), ("hidden", &one)] {
        cluster.create(name, replicas, &[]);
    }
    cluster.mend_the_settings();
    cluster.gain_rights();
    cluster.lose_nodes();
}
