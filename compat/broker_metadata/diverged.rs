//! The commands of `setting-diverged`, followed one at a time on real brokers. No message may get
//! lost, however long the operator pauses between two commands.

use kraftd_core::image::ConfigResource;
use kraftd_core::types::NodeId;
use serde_json::Value;

use super::compared::{Compared, TIMEOUT};
use super::descriptions::expect_recorded;
use super::messages::{Messages, SHORT_RETENTION};
use super::remedies::{BROKER, await_commands, await_cure, commands, status};
use crate::harness::{Kind, OLDEST, findings, items, release, until, until_status};

const DIVERGED: &str = "setting-diverged";
/// In hours, as in the file that Kafka ships. A topic's description then shows no default.
const THIRTY_DAYS: [&str; 2] = ["log.retention.hours=720", "log.roll.hours=480"];
/// More than Kafka's default retention, and less than that of the brokers here.
const AGE_DAYS: i64 = 10;
const FOURTEEN_DAYS: (&str, &str) = ("retention.ms", "1209600000");
const SIXTY_DAYS: (&str, &str) = ("retention.ms", "5184000000");

/// Runs the commands, and lets each broker apply its retention after each of them.
fn follow_slowly(cluster: &mut Compared, lines: &[String], messages: &mut Messages) {
    for line in lines {
        cluster.sh(line, &[]);
        cluster.until_applied();
        messages.count_losses(cluster);
        assert_eq!(messages.lost, 0, "after {line}");
    }
}

/// Waits until the findings name exactly these topics, and returns their commands.
fn await_topics(cluster: &Compared, topics: &[&str]) -> Vec<String> {
    let names_topics = |status: &Value| {
        let named = findings(status, DIVERGED).flat_map(|found| items(&found["topics"]));
        let mut named = Vec::from_iter(named.filter_map(Value::as_str));
        named.sort_unstable();
        named == topics
    };
    let status = until_status(TIMEOUT, || status(cluster), names_topics);
    commands(&status, DIVERGED)
}

/// Under the Java controller, a restart merges a topic's deletion and its new creation.
fn inherit(cluster: &mut Compared, topic: &str, replicas: &[i32], configs: &[(&str, &str)]) {
    let mut java = cluster.controller();
    assert!(java.create(topic, replicas, configs));
    assert!(java.delete(topic) && java.create(topic, replicas, &[]));
}

#[runs::in_promises]
fn inherited_configs_go_without_erasing_a_message() {
    let java = [Kind::Java(release())];
    let mut cluster = Compared::launch_with(&java, &[BROKER], &THIRTY_DAYS, &[]);
    let several = [
        FOURTEEN_DAYS,
        ("retention.bytes", "1000000"),
        ("segment.ms", "1728000001"),
        ("leader.replication.throttled.replicas", "*"),
    ];
    inherit(&mut cluster, "orders", &[BROKER], &several);
    inherit(&mut cluster, "longer", &[BROKER], &[SIXTY_DAYS]);
    let compacted = [("cleanup.policy", "compact"), SHORT_RETENTION];
    inherit(&mut cluster, "compacted", &[BROKER], &compacted);
    let notations = [
        ("cleanup.policy", " compact , delete"),
        ("min.cleanable.dirty.ratio", ".50"),
    ];
    assert!(
        cluster
            .controller()
            .create("agreeing", &[BROKER], &notations)
    );
    cluster.restart(BROKER);

    let lines = await_topics(&cluster, &["compacted", "longer", "orders"]);
    let topics = ["agreeing", "compacted", "longer", "orders"];
    expect_recorded(&cluster, "inherited", BROKER, &topics);
    let mut messages = Messages::of_age(AGE_DAYS);
    messages.write(&cluster, "orders");
    messages.write(&cluster, "compacted");
    let mut older = Messages::of_age(45);
    older.write(&cluster, "longer");

    // The slip: the operator only deletes the configs.
    cluster.try_sh(lines.last().unwrap(), &[]);
    assert_eq!(await_commands(&cluster, DIVERGED), lines);

    // The cleanup policy and the longer retention stay for the operator's decision.
    follow_slowly(&mut cluster, &lines, &mut messages);
    assert_eq!(await_topics(&cluster, &["compacted", "longer"]), [""; 0]);
    older.count_losses(&mut cluster);
    assert_eq!(older.lost, 0);
}

#[runs::with_suite]
fn broker_with_a_longer_default_keeps_its_messages_between_the_commands() {
    const OTHER: i32 = 12;
    let mut cluster = Compared::launch(&[Kind::Java(release())], &[BROKER, OTHER]);
    cluster.add_to(OTHER, THIRTY_DAYS[0]);
    cluster.restart(OTHER);

    // A pause lets the broker that keeps running apply each change alone.
    let replicas = [OTHER, BROKER];
    assert!(
        cluster
            .controller()
            .create("orders", &replicas, &[SHORT_RETENTION])
    );
    cluster.until_applied();
    assert!(cluster.controller().delete("orders"));
    cluster.until_applied();
    assert!(cluster.controller().create("orders", &replicas, &[]));
    cluster.restart(BROKER);

    let lines = await_topics(&cluster, &["orders"]);
    let mut messages = Messages::of_age(AGE_DAYS);
    messages.write(&cluster, "orders");
    follow_slowly(&mut cluster, &lines, &mut messages);
    await_cure(&cluster, DIVERGED);
    cluster.restart(BROKER);
    await_cure(&cluster, DIVERGED);
}

#[runs::with_suite]
fn one_command_ends_the_refusal_of_two_numbers_of_threads() {
    let mut cluster = Compared::launch(&[Kind::under_test()], &[BROKER]);
    assert!(cluster.controller().create("orders", &[BROKER], &[]));
    let wanted = [("num.replica.fetchers", "4"), ("num.io.threads", "32")];
    let first = [
        ("log.retention.ms", SIXTY_DAYS.1),
        ("num.replica.fetchers", "2"),
        ("num.io.threads", "16"),
    ];
    for (key, value) in first.into_iter().chain(wanted) {
        let all = ConfigResource::all_brokers();
        assert!(cluster.broker(BROKER).set(&all, key, Some(value)));
        cluster.until_applied();
    }
    await_cure(&cluster, DIVERGED);

    cluster.restart(BROKER);
    let lines = await_commands(&cluster, DIVERGED);
    expect_recorded(&cluster, "refused", BROKER, &[]);
    follow_slowly(&mut cluster, &lines, &mut Messages::default());
    await_cure(&cluster, DIVERGED);

    // The rest of the advice.
    for (key, value) in wanted {
        let own = ConfigResource::broker(NodeId(BROKER));
        assert!(cluster.broker(BROKER).set(&own, key, Some(value)));
        cluster.until_applied();
        cluster.add_to(BROKER, &format!("{key}={value}"));
    }
    cluster.restart(BROKER);
    await_cure(&cluster, DIVERGED);
}

fn has_snapshot_after(cluster: &Compared, offset: i64) -> bool {
    let files = std::fs::read_dir(cluster.metadata_dir(BROKER)).expect("a directory");
    files.flatten().any(|file| {
        let name = file.file_name().to_string_lossy().into_owned();
        let end = name
            .split('-')
            .next()
            .and_then(|digits| digits.parse().ok());
        name.ends_with(".checkpoint") && end > Some(offset)
    })
}

#[runs::with_suite]
fn second_removal_ends_configs_that_a_snapshot_has_brought_back() {
    // With eligible leader replicas, the cluster always keeps one dynamic config.
    let format = ["--release-version", "3.9"];
    let lines = [
        THIRTY_DAYS[0],
        "metadata.log.max.record.bytes.between.snapshots=100000",
    ];
    let mut cluster = Compared::launch_with(&[Kind::under_test()], &[BROKER], &lines, &format);
    assert!(cluster.controller().create("orders", &[BROKER], &[]));
    let own = ConfigResource::broker(NodeId(BROKER));
    let configs = [
        (&own, "log.retention.ms", FOURTEEN_DAYS.1),
        (&own, "leader.replication.throttled.rate", "1000"),
        (
            &ConfigResource::all_brokers(),
            "message.max.bytes",
            "2000000",
        ),
    ];
    for (resource, key, value) in configs {
        assert!(cluster.controller().set(resource, key, Some(value)));
    }

    // Large records make the broker write a snapshot.
    let with_configs = cluster.until_caught_up();
    let filler = ConfigResource::topic("orders");
    let mut partitions = (0..).map(|partition| format!("{partition}:1,").repeat(5_000) + "0:1");
    until("a snapshot of the broker", TIMEOUT, || {
        let key = "follower.replication.throttled.replicas";
        assert!(
            cluster
                .controller()
                .set(&filler, key, partitions.next().as_deref())
        );
        cluster.until_applied();
        has_snapshot_after(&cluster, with_configs)
    });
    for (resource, key, _) in configs {
        assert!(cluster.controller().set(resource, key, None));
    }
    await_cure(&cluster, DIVERGED);
    let mut messages = Messages::of_age(AGE_DAYS);
    messages.write(&cluster, "orders");

    // A broker of Kafka 3.9 reads no configs from its snapshot at the start.
    cluster.restart(BROKER);
    if release() != OLDEST {
        let lines = await_commands(&cluster, DIVERGED);
        expect_recorded(&cluster, "returned", BROKER, &[]);
        follow_slowly(&mut cluster, &lines, &mut messages);
    }
    await_cure(&cluster, DIVERGED);
}
