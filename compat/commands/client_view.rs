//! `status` and `plan` with `--bootstrap-server`: few rights, no controllers, and ignored files.

use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, TopicName};
use serde_json::{Value, json};

use crate::harness::{
    BROKER, Builder, Cluster, Driver, Kind, Voters, call, connect, extends_cluster, finding,
    findings, free_port, items, kraftd, mentions, phrase, release, run, until_ok,
};

const TIMEOUT: Duration = Duration::from_secs(90);
const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                    super.users=User:ANONYMOUS";
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const FILE: &str = "min.insync.replicas=2\nlog.retention.hours=1\nlog.roll.hours=1\n\
                    num.partitions=3\nmax.request.partition.size.limit=2\nmax.connections=900";
const STATUS: &str = "status --json";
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

    /// Waits for the exit code, and until `holds` accepts the document on stdout and the text on
    /// stderr. Returns the document.
    #[track_caller]
    fn expect(
        &self,
        address: &str,
        words: &str,
        code: i32,
        holds: impl Fn(&Value, &str) -> bool,
    ) -> Value {
        let (mut command, mut document) = (kraftd(), Value::Null);
        command
            .args(words.split(' '))
            .args(["--bootstrap-server", address]);
        until_ok(TIMEOUT, || {
            let ended = run(command.current_dir(self.path("")));
            document = ended.out.parse().unwrap_or_default();
            let fits = ended.code == Some(code) && holds(&document, &ended.err);
            fits.then_some(())
                .ok_or_else(|| format!("{words}: {ended:?}"))
        });
        println!("{words}: {document}");
        document
    }

    /// The controllers do not accept the file of this user.
    #[track_caller]
    fn as_reader(&self, words: &str, code: i32, holds: impl Fn(&Value, &str) -> bool) -> Value {
        let words = format!("{words} --command-config right");
        self.expect(&self.guarded, &words, code, holds)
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
        let status = self.expect(&self.open, STATUS, 0, |status, _| {
            let names = |check, name| findings(status, check).any(|found| mentions(found, name));
            names("setting-overridden", "log.retention.hours=1")
                && names("setting-overridden", "--entity-default")
                && names("setting-misplaced", "num.partitions=3")
                && !mentions(&status["findings"], "log.roll")
        });
        for found in findings(&status, "setting-overridden") {
            self.sh(found["commands"][0].as_str().unwrap_or("true"), &[]);
        }
        self.script(
            "configs",
            &format!("{DEFAULTS} --delete-config log.retention.ms"),
        );
        self.add_to_controllers("num.partitions=3");
        self.restart(1);
        self.expect(&self.open, STATUS, 0, |status, _| {
            !items(&status["findings"]).any(|found| mentions(&found["check"], "setting-"))
        });
    }

    /// Each error names the setting to correct, and the option with its file.
    fn fail_to_log_in(&self) {
        for (address, file, setting) in [
            (&self.guarded, None, "SASL_PLAINTEXT"),
            (&self.open, Some("right"), "=PLAINTEXT"),
            (&self.guarded, Some("wrong"), "sasl.jaas.config"),
        ] {
            let (words, option) = match file {
                Some(file) => (format!("status --broker-config {file}"), "--broker-config"),
                None => ("status".to_owned(), "--command-config"),
            };
            self.expect(address, &words, 1, |_, error| {
                error.contains(setting) && error.contains(option)
            });
        }
    }

    fn gain_rights(&self) {
        let is_partial = |status: &Value, name: &str| {
            findings(status, "partial-view").any(|found| mentions(&found["text"], name))
        };
        self.as_reader(STATUS, 3, |status, _| {
            status["partitions"]["total"] == 0 && is_partial(status, "DESCRIBE")
        });
        self.allow("Describe --cluster --topic orders --topic single");
        self.as_reader(STATUS, 3, |status, notes| {
            status["partitions"]["total"] == 4
                && is_partial(status, &BROKER.to_string())
                && !is_unchecked(status, "no-leader")
                && is_unchecked(status, "unclean-election")
                && mentions(&status["unchecked"], "DESCRIBE_CONFIGS")
                && format!("{status}{notes}").contains("--broker-config")
        });
        self.as_reader("status --topic hidden", 1, |_, error| {
            error.contains("DESCRIBE")
        });
        let words = "status --json --broker-config right";
        self.expect(&self.guarded, words, 0, |status, _| {
            status["verdict"] == "healthy"
        });
        self.allow("DescribeConfigs --cluster");
        // No key tells a hidden topic from another missing right.
        let words = format!("can-stop --json --node {BROKER} --allow-unavoidable");
        self.as_reader(&words, 3, |answer, _| {
            answer["answer"] == "unknown" && answer["final"] == true && mentions(answer, "1 topic")
        });
        // Both answers come from a broker, which does not tell the age of an ACL. The note that
        // says so goes only to a terminal.
        self.as_reader("quorum --json", 0, |report, _| {
            report["leaderId"] == 1 && report["isOutside"] == true
        });
        let words = "access --json --principal User:reader --topic orders --operation Describe";
        self.as_reader(words, 0, |answer, notes| {
            answer["acls"][0].get("added") == Some(&Value::Null) && notes.is_empty()
        });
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
        // The notes of a plan have no keys.
        let warns =
            |notes: &str| notes.contains(phrase("topics that this principal may not describe"));
        let words = "plan --topic single --replication-factor 2";
        let plan = self.as_reader(words, 0, |_, notes| warns(notes));
        let lists = items(&plan["partitions"]).map(|partition| &partition["replicas"]);
        assert_eq!(Vec::from_iter(lists), [&json!([BROKER, SECOND])]);
        self.expect(&self.open, words, 0, |full, notes| {
            *full == plan && !warns(notes)
        });
        self.create("lonely", &SECOND.to_string(), &[]);
        self.kill(SECOND);
        let is_down = |status: &Value| {
            findings(status, "broker-down").any(|found| found["brokers"] == json!([SECOND]))
        };
        let rejecting = |status: &Value| status["partitions"]["underMinIsr"].as_u64();
        self.as_reader(STATUS, 2, |status, _| {
            is_down(status) && rejecting(status) == Some(3)
        });
        self.allow("Describe --topic lonely");
        self.as_reader("status --json --topic lonely", 2, |status, _| {
            let remedy = &status["explanations"][0]["remedies"][0];
            let can_lead = matches!(remedy["mayLose"].as_str(), Some("nothing" | "lastMessages"));
            is_explained(status, "lonely-0", "offline")
                && can_lead
                && remedy["action"] == "start-broker"
        });
        self.move_to_dead_broker();
        self.allow("DescribeConfigs --topic orders --topic single");
        self.as_reader(STATUS, 2, |status, _| {
            rejecting(status) > Some(1) && finding(status, "reassignment-stuck").is_some()
        });
        self.as_reader("status --json --topic orders", 2, |status, _| {
            is_explained(status, "orders-2", "underMinIsr")
        });
        self.kill(1);
        let is_isolated =
            |found: &Value| found["check"] == "unreachable" && found["severity"] == "critical";
        self.as_reader(STATUS, 2, |status, _| {
            is_down(status) && is_isolated(&status["findings"][0])
        });
        self.expect(&self.open, STATUS, 2, |status, _| {
            is_down(status) && items(&status["findings"]).any(is_isolated)
        });

        // The broker's metadata may be outdated now.
        let words = "plan --topic orders --replication-factor 1";
        self.as_reader(words, 2, |_, notes| {
            notes.contains(phrase("reassignments are unknown"))
        });
    }
}

fn is_unchecked(status: &Value, check: &str) -> bool {
    items(&status["uncheckedChecks"]).any(|name| name == check)
}

fn is_explained(status: &Value, partition: &str, state: &str) -> bool {
    items(&status["explanations"]).any(|one| one["partition"] == partition && one["state"] == state)
}

#[runs::in_promises]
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
    cluster.fail_to_log_in();
    cluster.gain_rights();
    cluster.lose_nodes();
}
