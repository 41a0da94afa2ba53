//! `kraftd history` on a running Java cluster: a real shell splits the commands of `--undo`, and
//! Kafka's tools run them.

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::{
    Builder, CONTROLLER, Cluster, Kind, Release, SOLE_BROKER, Server, Voters, call, connect,
    kraftd, registration, rows, run, until,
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

fn output(cluster: &Cluster, words: &[&str]) -> String {
    let ended = cluster.kraftd(words);
    assert_eq!((ended.code, &*ended.err), (Some(0), ""), "{ended:?}");
    ended.out
}

fn execute(cluster: &mut Cluster, script: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("{TOOLS}{script}")]);
    shell.env("BOOTSTRAP", cluster.bootstrap());
    let ended = run(shell.env("DIR", cluster.path("")));
    assert_eq!((ended.code, &*ended.err), (Some(0), ""), "{script}");
    for line in ended.out.lines() {
        let words = Vec::from_iter(line.split_terminator('\t'));
        let main = format!("org.apache.kafka.tools.{}Command", words[0]);
        let done = cluster.driver.tool(&main, &words[1..]);
        // TopicCommand catches the exception by which the helper JVM prevents its exit.
        let has_exited = done.err.first().is_some_and(|it| it == "exit 0");
        assert!(done.code == 0 || has_exited, "{line}: {done:?}");
        cluster.until_current(&[SOLE_BROKER]);
    }
}

/// The last offset, and what `--undo` must restore.
fn state(cluster: &Cluster) -> (i64, Value) {
    let all: Value = serde_json::from_str(&output(cluster, &["state", "--json"])).expect("JSON");
    let replicas = ["0", "1", "2", "3"].map(|it| &all["topics"]["byName"]["payments"][it]);
    let acls = Vec::from_iter(all["acls"]["byId"].as_object().expect("ACLs").values());
    let replicas = replicas.map(|it| &it["replicas"]);
    let state = json!([replicas, acls, all["configs"], all["clientQuotas"]]);
    let offset = all["provenance"]["offset"].as_i64().expect("an offset");
    (offset, state)
}

/// The ends of the controller's snapshots, ascending.
fn snapshots(cluster: &Cluster) -> Vec<i64> {
    let files = fs::read_dir(cluster.metadata_dir(CONTROLLER)).expect("a directory");
    let mut ends = Vec::from_iter(files.flatten().filter_map(|file| {
        let name = file.file_name().into_string().ok()?;
        name.strip_suffix(".checkpoint")?[..20].parse().ok()
    }));
    ends.sort_unstable();
    ends
}

/// A second broker for assignments, without a process.
fn register_broker(cluster: &Cluster) {
    let mut stream = connect(cluster.port(CONTROLLER), None).expect("a connection");
    let response = call(&mut stream, 4, &registration(9)).expect("a response");
    assert_eq!(response.error_code, 0);
}

/// A new observer gets the history of the cluster, in a valid directory.
fn assert_observer_starts_at(cluster: &Cluster, start: &str) {
    let (dir, address) = (cluster.path("observer"), cluster.controller_addresses());
    let words = ["observe", "--http=off", "--bootstrap-controller", &address];
    let mut observer = Server::start("observer", kraftd().args(words).arg("--dir").arg(&dir));
    observer.until_says("Caught up");
    assert!(observer.stop().0.success());
    let ended = run(kraftd().arg("history").arg(&dir));
    assert!(ended.out.ends_with(start), "{ended:?}");
    let ended = run(kraftd().arg("fsck").arg(&dir));
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

fn undo(release: Release, voters: Voters) {
    let mut cluster = Builder::single(voters, Kind::Java(release))
        .sole_broker(release)
        .lines(&[
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "metadata.max.idle.interval.ms=100",
        ])
        .controller_lines(&["metadata.log.max.snapshot.interval.ms=1000"])
        .launch(&[]);
    register_broker(&cluster);
    execute(&mut cluster, BEFORE);
    let (first, before) = state(&cluster);
    assert_eq!(before[0], json!([[2, 9], [9, 2], [2, 9], null]));
    execute(&mut cluster, MISTAKES);
    let (last, after) = state(&cluster);
    assert!((0..4).all(|part| before[part] != after[part]));
    until("two more snapshots", TIMEOUT, || {
        snapshots(&cluster)
            .iter()
            .filter(|end| **end > last)
            .count()
            >= 2
    });
    let lines = output(&cluster, &["history", "--topic", "payments"]);
    let deleted = "payments deleted (3 partitions, 2 replicas, cleanup.policy=compact,delete, \
                   retention.ms=1 h)";
    let start = format!("(offset {}).\n", u8::from(voters == Voters::Static));
    assert!(
        lines.contains(deleted) && lines.ends_with(&start),
        "{lines}"
    );
    assert_observer_starts_at(&cluster, &start);
    let of_runbook = output(
        &cluster,
        &["history", "--topic=payments", "--type=topic", "--undo"],
    );
    assert!(of_runbook.contains("\nkafka-topics.sh "), "{of_runbook}");
    let script = output(
        &cluster,
        &["history", "--undo", &format!("--since={}", first + 1)],
    );
    println!("{}{script}", output(&cluster, &["history"]));
    // Both resources have no other ACL, and the operator accepts the risk that the script names.
    assert_eq!(script.matches("\n# kafka-acls.sh ").count(), 2, "{script}");
    execute(
        &mut cluster,
        &script.replace("\n# kafka-acls.sh ", "\nkafka-acls.sh "),
    );
    assert_eq!(state(&cluster).1, before, "{script}");
}

/// History starts with the oldest snapshot once the leader has deleted the start of its log.
fn read_shortened_log(kind: Kind) {
    let cluster = Builder::standalone(kind).tiny_log().launch(&[]);
    until("history from the oldest of two snapshots", TIMEOUT, || {
        cluster.check_retention();
        let ends = snapshots(&cluster);
        ends.len() > 1 && ends[0] > 0 && {
            let text = cluster.kraftd(&["history"]).out.replace(',', "");
            text.ends_with(&format!("(offset {}).\n", ends[0]))
        }
    });
}

#[runs::in_ci]
fn undo_restores_what_was_changed_two_snapshots_ago() {
    for (release, voters) in rows(&[("4.4.0", Voters::Dynamic)], &[("3.9.2", Voters::Static)]) {
        undo(release, voters);
    }
}

#[runs::in_ci]
fn starts_with_the_oldest_snapshot_of_the_leader() {
    for kind in rows(&[Kind::Java("4.4.0")], &[Kind::Kraftd]) {
        read_shortened_log(kind);
    }
}
