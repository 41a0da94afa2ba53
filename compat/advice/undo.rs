//! Changes with Kafka's tools, and the script of `kraftd history --undo`.

use std::time::Duration;

use kraftd_core::types::SplitMix;
use serde_json::Value;

use super::cluster::builder;
use crate::harness::{Cluster, Kind, is_full, run, shell, until};

const SET: &str = "kafka-configs.sh --alter --entity-type";

fn draw(rng: &mut SplitMix) -> String {
    let mut pick = |all: &[&'static str]| all[rng.below(all.len() as u64) as usize];
    let (name, value) = (pick(&["a", "b"]), pick(&["1000", "70000", "900000"]));
    let key = pick(&["retention.ms", "segment.ms", "max.message.bytes"]);
    let acl = format!(
        "--allow-principal User:{name} --operation {} --group g",
        pick(&["Read", "Describe"])
    );
    match pick(&[
        "create", "create", "delete", "set", "set", "set", "unset", "quota", "free", "add",
        "remove",
    ]) {
        "create" => {
            format!("kafka-topics.sh --create --topic {name} --partitions 2 --config {key}={value}")
        }
        "delete" => format!("kafka-topics.sh --delete --topic {name}"),
        "set" => format!("{SET} topics --entity-name {name} --add-config {key}={value}"),
        "unset" => format!("{SET} topics --entity-name {name} --delete-config {key}"),
        "quota" => {
            format!("{SET} users --entity-name {name} --add-config consumer_byte_rate={value}")
        }
        "free" => format!("{SET} users --entity-name {name} --delete-config consumer_byte_rate"),
        "add" => format!("kafka-acls.sh --add {acl}"),
        _ => format!("kafka-acls.sh --remove --force {acl}"),
    }
}

/// A shell reads the script. The tools then run in the driver, which saves their starts. Returns
/// the output of those that have failed.
fn execute(cluster: &mut Cluster, shell: &mut std::process::Command, script: &str) -> Vec<String> {
    let file = cluster.write("script.sh", script);
    let ended = run(shell
        .env("BOOTSTRAP", cluster.bootstrap())
        .env("SCRIPT", file));
    assert_eq!(ended.code, Some(0), "{script}: {ended:?}");
    let outputs = ended.out.lines().map(|line| {
        let words = Vec::from_iter(line.trim_end().split('\t'));
        cluster.driver.tool(words[0], &words[1..])
    });
    // The topic tool catches the exception by which the driver replaces its exit.
    let failed =
        outputs.filter(|it| it.code != 0 && it.err.first().is_none_or(|it| it != "exit 0"));
    failed.map(|it| format!("{it:?}")).collect()
}

fn state(cluster: &Cluster) -> Value {
    cluster
        .kraftd(&["state", "--json"])
        .out
        .parse()
        .expect("a document")
}

/// What an undo restores: a topic that it creates has a new id, and it deletes none.
fn values(state: &Value, kept: &[&str]) -> Vec<String> {
    let acls = state["acls"]["byId"].as_object().into_iter().flatten();
    let mut values = Vec::from_iter(acls.map(|it| it.1.to_string()));
    values.sort_unstable();
    values.push(state["clientQuotas"].to_string());
    for name in kept {
        let lists =
            ["0", "1"].map(|index| state["topics"]["byName"][name][index]["replicas"].to_string());
        values.push(format!(
            "{name} {lists:?} {}",
            state["configs"][format!("TOPIC:{name}")]
        ));
    }
    values
}

#[runs::with_suite]
fn undo_restores_the_old_image() {
    let mut cluster = builder(Kind::under_test(), &[2])
        .lines(&[super::AUTHORIZER])
        .launch(&[]);
    let mut shell = shell(&cluster.path(""), |main| {
        format!("printf '%s\\t' {main} \"$@\"; echo")
    });
    shell.arg(r#". "$SCRIPT""#);
    let (mut rng, mut commands) = (SplitMix::new(1), 0);
    for _ in 0..if is_full() { 200 } else { 5 } {
        let old = state(&cluster);
        let changes = (0..8)
            .map(|_| draw(&mut rng).replacen(' ', " --bootstrap-server \"$BOOTSTRAP\" ", 1) + "\n");
        execute(&mut cluster, &mut shell, &String::from_iter(changes));
        let (new, from) = (
            state(&cluster),
            old["provenance"]["offset"].as_i64().expect("an offset") + 1,
        );
        let ended = cluster.kraftd(&["history", "--undo", "--since", &from.to_string()]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        // The operator accepts the risks that the script names.
        let script = ended.out.replace("# kafka-", "kafka-");
        commands += script.lines().filter(|it| it.starts_with("kafka-")).count();
        assert_eq!(
            execute(&mut cluster, &mut shell, &script),
            [""; 0],
            "{script}"
        );
        let is_kept = |name: &&str| {
            let [old, new] = [&old, &new].map(|it| &it["topics"]["byName"][name]["id"]);
            new.is_null() || new == old
        };
        let kept = Vec::from_iter(["a", "b"].into_iter().filter(is_kept));
        assert_eq!(
            values(&state(&cluster), &kept),
            values(&old, &kept),
            "{script}"
        );
        // Each round begins with other values.
        let changes = (0..2)
            .map(|_| draw(&mut rng).replacen(' ', " --bootstrap-server \"$BOOTSTRAP\" ", 1) + "\n");
        execute(&mut cluster, &mut shell, &String::from_iter(changes));
    }
    let last = state(&cluster);
    assert!(
        commands > 5 && last["acls"]["byId"].is_object() && last["clientQuotas"].is_object(),
        "{last}"
    );
    println!("{commands} commands of undos");
}

/// Runs the script that undoes the changes from the offset `since` on, exactly as it is
/// printed. Returns the configs that the metadata has afterwards.
fn follow_undo(cluster: &mut Cluster, since: i64, options: &[&str]) -> Value {
    cluster.until_current(&[2, 3]);
    let since = since.to_string();
    let ended = cluster.kraftd(&[&["history", "--undo", "--since", &since], options].concat());
    assert_eq!(ended.code, Some(0), "{ended:?}");

    cluster.sh(&ended.out, &[("BOOTSTRAP", &cluster.bootstrap())]);
    cluster.until_current(&[2, 3]);
    state(cluster)["configs"].clone()
}

fn next_offset(cluster: &Cluster) -> i64 {
    let last = state(cluster)["provenance"]["offset"].as_i64();
    last.expect("an offset") + 1
}

fn earliest_offset(cluster: &mut Cluster, topic: &str) -> String {
    let args = ["--topic", topic, "--time", "earliest"];
    let line = cluster.tool("org.apache.kafka.tools.GetOffsetShell", &args);
    line.rsplit(':').next().expect("an offset").to_owned()
}

/// Broker 2 keeps messages for 2 days, and broker 3 for 100 ms.
#[runs::with_suite]
fn undo_ends_a_short_retention() {
    const MISTAKE: &str = "retention.ms=168";
    let mut cluster = builder(Kind::under_test(), &[2, 3])
        .broker_lines(&[
            "log.retention.check.interval.ms=200",
            "log.initial.task.delay.ms=0",
        ])
        .each_broker(|_, id| match id {
            2 => "log.retention.hours=48".to_owned(),
            _ => "log.retention.ms=100".to_owned(),
        })
        .launch(&[]);
    cluster.create("inherits", "2", &[]);
    let address = cluster.bootstrap();
    let with_brokers = ["--bootstrap-server", &address];

    // Each topic, its replicas, the options of the command, and its retention afterwards.
    let rows = [
        ("removed", "2", &with_brokers[..], None),
        ("longest", "3,2", &with_brokers[..], Some("172800000")),
        // The registered listeners lead to the brokers too.
        ("registered", "3,2", &[][..], Some("172800000")),
    ];
    for (topic, replicas, options, retention) in rows {
        cluster.create(topic, replicas, &[]);
        let since = next_offset(&cluster);
        cluster.job("alter", &["TOPIC", topic, MISTAKE]);

        let configs = follow_undo(&mut cluster, since, options);
        let own = &configs[format!("TOPIC:{topic}")]["retention.ms"];
        assert_eq!(own.as_str(), retention, "{configs}");
    }

    // The same mistake at a broker, whose static config then applies again.
    let since = next_offset(&cluster);
    cluster.job("alter", &["BROKER", "2", &format!("log.{MISTAKE}")]);
    let configs = follow_undo(&mut cluster, since, &with_brokers);
    assert!(
        configs["BROKER:2"]["log.retention.ms"].is_null(),
        "{configs}"
    );

    // Once each broker has deleted newer messages of a topic that keeps the mistake, it would have
    // deleted those of the other topics too.
    let repaired = ["inherits", "removed", "longest", "registered"];
    for topic in repaired {
        cluster.job("produce", &[topic, "10", "idempotent"]);
    }
    for broker in ["2", "3"] {
        let witness = format!("witness-{broker}");
        cluster.create(&witness, broker, &[MISTAKE]);
        cluster.job("produce", &[&witness, "10", "idempotent"]);
        until(
            "the short retention deletes messages",
            Duration::from_secs(60),
            || earliest_offset(&mut cluster, &witness) == "10",
        );
    }
    for topic in repaired {
        assert_eq!(earliest_offset(&mut cluster, topic), "0", "{topic}");
    }
}
