//! `kraftd history` on a running Java cluster: a real shell splits the commands of `--undo`, and
//! Kafka's tools run them.

use std::fs;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::BrokerRegistrationRequest;
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kraftd_core::types::Uuid;
use kraftd_core::types::features::supported_features;
use serde_json::{Value, json};

use crate::harness::{
    CLUSTER_ID, Driver, Kind, Release, Server, Setup, call, connect, free_port, kraftd, rows, run,
    until,
};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Writes the words of each command into a line, and its input into a file.
const TOOLS: &str = r#"
tool() { printf '%s\t' "$@"; echo; }
configs() {
  case "$*" in */dev/stdin) cat > "$(mktemp "$DIR/input.XXXXXX" | tee "$DIR/name")"
    tool "$@" | sed "s|/dev/stdin|$(cat "$DIR/name")|";; *) tool "$@";; esac
}
alias kafka-topics.sh='tool Topic' kafka-acls.sh='tool Acl' kafka-configs.sh='configs Config'
"#;

const BEFORE: &str = r#"
B="--bootstrap-server $BOOTSTRAP"; N="it's \"a\", \$HOME \`id\` [x]=1"
kafka-topics.sh $B --create --topic payments --replica-assignment 2:9,9:2,2:9 \
  --config cleanup.policy=compact,delete --config retention.ms=3600000
kafka-configs.sh $B --alter --entity-type users --entity-name "$N" --entity-type clients \
  --entity-default --add-config request_percentage=12.5
printf '%s\n' 'match=client_id=a[0-9] $x\\d"' 'metrics=a.b,c $d' |
  kafka-configs.sh $B --alter --entity-type client-metrics --entity-name "$N" \
  --add-config-file /dev/stdin
kafka-acls.sh $B --add --deny-principal "User:$N" --deny-host 10.0.0.7 --group "$N" \
  --operation Read --resource-pattern-type prefixed
"#;

const MISTAKES: &str = r#"
B="--bootstrap-server $BOOTSTRAP"; N="it's \"a\", \$HOME \`id\` [x]=1"
kafka-topics.sh $B --delete --topic payments
kafka-configs.sh $B --alter --entity-type users --entity-name "$N" --entity-type clients \
  --entity-default --add-config request_percentage=1,producer_byte_rate=1024
kafka-configs.sh $B --alter --entity-type client-metrics --entity-name "$N" \
  --delete-config match,metrics
kafka-acls.sh $B --remove --force --group "$N" --resource-pattern-type prefixed
kafka-acls.sh $B --add --allow-principal "User:$N" --topic "$N" --operation DescribeConfigs
"#;

struct Scene {
    setup: Setup,
    driver: Driver,
}

impl Scene {
    fn kraftd(&self, words: &[&str]) -> String {
        let cluster = ["--bootstrap-controller", &self.setup.controller_address()];
        let ended = run(kraftd().args(words).args(cluster));
        assert_eq!((ended.code, &*ended.err), (Some(0), ""), "{ended:?}");
        ended.out
    }

    fn execute(&mut self, script: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{TOOLS}{script}")]);
        shell.env("BOOTSTRAP", self.setup.broker_address());
        let ended = run(shell.env("DIR", self.setup.path("")));
        assert_eq!((ended.code, &*ended.err), (Some(0), ""), "{script}");
        for line in ended.out.lines() {
            let words = Vec::from_iter(line.split_terminator('\t'));
            let main = format!("org.apache.kafka.tools.{}Command", words[0]);
            let done = self.driver.tool(&main, &words[1..]);
            // TopicCommand catches the exception by which the helper JVM prevents its exit.
            let has_exited = done.err.first().is_some_and(|it| it == "exit 0");
            assert!(done.code == 0 || has_exited, "{line}: {done:?}");
            self.setup.until_broker_is_current();
        }
    }

    /// The last offset, and what `--undo` must restore.
    fn state(&self) -> (i64, Value) {
        let all: Value = serde_json::from_str(&self.kraftd(&["state", "--json"])).expect("JSON");
        let replicas = ["0", "1", "2", "3"].map(|it| &all["topics"]["byName"]["payments"][it]);
        let acls = Vec::from_iter(all["acls"]["byId"].as_object().expect("ACLs").values());
        let replicas = replicas.map(|it| &it["replicas"]);
        let state = json!([replicas, acls, all["configs"], all["clientQuotas"]]);
        let offset = all["provenance"]["offset"].as_i64().expect("an offset");
        (offset, state)
    }

    /// The ends of the controller's snapshots, ascending.
    fn snapshots(&self) -> Vec<i64> {
        let files = fs::read_dir(self.setup.metadata_dir()).expect("a directory");
        let mut ends = Vec::from_iter(files.flatten().filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            name.strip_suffix(".checkpoint")?[..20].parse().ok()
        }));
        ends.sort_unstable();
        ends
    }

    /// A second broker for assignments, without a process.
    fn register_broker(&self) {
        let features = supported_features(true).into_iter().map(|(name, _, max)| {
            let feature = Feature::default().with_name(name.into());
            feature.with_max_supported_version(max)
        });
        let listener = Listener::default()
            .with_name("PLAINTEXT".into())
            .with_host("localhost".into())
            .with_port(free_port());
        let registration = BrokerRegistrationRequest::default()
            .with_broker_id(9.into())
            .with_cluster_id(CLUSTER_ID.into())
            .with_incarnation_id(Uuid::new_v4())
            .with_listeners(vec![listener])
            .with_features(features.collect())
            .with_log_dirs(vec![Uuid::new_v4()]);
        let mut stream = connect(self.setup.controller_port, None).expect("a connection");
        let response = call(&mut stream, 4, &registration).expect("a response");
        assert_eq!(response.error_code, 0);
    }

    /// A new observer gets the history of the cluster, in a valid directory.
    fn assert_observer_starts_at(&self, start: &str) {
        let (dir, cluster) = (self.setup.path("observer"), self.setup.controller_address());
        let words = ["observe", "--http=off", "--bootstrap-controller", &cluster];
        let mut observer = Server::start("observer", kraftd().args(words).arg("--dir").arg(&dir));
        observer.until_says("Caught up");
        assert!(observer.stop().0.success());
        let ended = run(kraftd().arg("history").arg(&dir));
        assert!(ended.out.ends_with(start), "{ended:?}");
        let ended = run(kraftd().arg("fsck").arg(&dir));
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
}

fn undo(release: Release, is_static: bool) {
    let mut setup = if is_static {
        Setup::static_quorum()
    } else {
        Setup::new()
    };
    for line in [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "metadata.max.idle.interval.ms=100",
    ] {
        setup.add_controller_line(line);
        setup.add_broker_line(line);
    }
    setup.add_controller_line("metadata.log.max.snapshot.interval.ms=1000");
    let voters: &[&str] = if is_static { &[] } else { &["--standalone"] };
    setup.format_static(Kind::Java(release), voters);
    let _controller = setup.start_controller(Kind::Java(release));
    let _broker = setup.start_broker(release);
    let driver = Driver::start();
    let mut scene = Scene { setup, driver };
    scene.register_broker();
    scene.execute(BEFORE);
    let (first, before) = scene.state();
    assert_eq!(before[0], json!([[2, 9], [9, 2], [2, 9], null]));
    scene.execute(MISTAKES);
    let (last, after) = scene.state();
    assert!((0..4).all(|part| before[part] != after[part]));
    until("two more snapshots", TIMEOUT, || {
        scene.snapshots().iter().filter(|end| **end > last).count() >= 2
    });
    let lines = scene.kraftd(&["history", "--topic", "payments"]);
    let deleted = "payments deleted (3 partitions, 2 replicas, cleanup.policy=compact,delete, \
                   retention.ms=1 h)";
    let start = format!("(offset {}).\n", u8::from(is_static));
    assert!(
        lines.contains(deleted) && lines.ends_with(&start),
        "{lines}"
    );
    scene.assert_observer_starts_at(&start);
    let of_runbook = scene.kraftd(&["history", "--topic=payments", "--type=topic", "--undo"]);
    assert!(of_runbook.contains("\nkafka-topics.sh "), "{of_runbook}");
    let script = scene.kraftd(&["history", "--undo", &format!("--since={}", first + 1)]);
    println!("{}{script}", scene.kraftd(&["history"]));
    // Both resources have no other ACL, and the operator accepts the risk that the script names.
    assert_eq!(script.matches("\n# kafka-acls.sh ").count(), 2, "{script}");
    scene.execute(&script.replace("\n# kafka-acls.sh ", "\nkafka-acls.sh "));
    assert_eq!(scene.state().1, before, "{script}");
}

/// History starts with the oldest snapshot once the leader has deleted the start of its log.
fn read_shortened_log(kind: Kind) {
    let setup = Setup::small_log();
    setup.format(kind, &[]);
    let _controller = setup.start_controller(kind);
    let driver = Driver::start();
    let scene = Scene { setup, driver };
    until("history from the oldest of two snapshots", TIMEOUT, || {
        scene.setup.check_retention();
        let ends = scene.snapshots();
        ends.len() > 1 && ends[0] > 0 && {
            let cluster = ["--bootstrap-controller", &scene.setup.controller_address()];
            let text = run(kraftd().arg("history").args(cluster))
                .out
                .replace(',', "");
            text.ends_with(&format!("(offset {}).\n", ends[0]))
        }
    });
}

#[runs::in_ci]
fn undo_restores_what_was_changed_two_snapshots_ago() {
    for (release, is_static) in rows(&[("4.4.0", false)], &[("3.9.2", true)]) {
        undo(release, is_static);
    }
}

#[runs::in_ci]
fn starts_with_the_oldest_snapshot_of_the_leader() {
    for kind in rows(&[Kind::Java("4.4.0")], &[Kind::Kraftd]) {
        read_shortened_log(kind);
    }
}
