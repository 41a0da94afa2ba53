//! Full disks: `status` says what takes the space, and each cure of the guide frees it.

use std::fs;

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, TopicName};
use serde_json::{Value, json};

use super::outages::expect_culprit;
use super::watcher::{DISK_BYTES, Judge, TIMEOUT, VICTIM, Watched};
use crate::harness::{call, connect, finding, mentions, now, phrase, until};

const GUIDE: &str = include_str!("../../docs/guide/alerts.md");
const JUDGES: [Judge; 3] = [Judge::Node, Judge::Command, Judge::Client];
/// The topic of the guide's example.
const ORDERS: &str = "orders";

/// Creates a topic that brings the victim's disk to this level.
fn fill_disk(cluster: &mut Watched, topic: &str, replicas: &str, percent: u64) {
    cluster.until_empty();
    cluster.create(topic, replicas, &["segment.bytes=1048576"]);
    let bytes = cluster.free_bytes(VICTIM) - DISK_BYTES * (100 - percent) / 100;
    let mut writer = cluster.fill(topic, bytes / 10_070, 2_000);
    assert!(writer.until_ends().success());
}

/// The first and the next offset of partition 0 of [`ORDERS`].
fn offsets(cluster: &Watched) -> [i64; 2] {
    let mut stream = connect(cluster.port(VICTIM), None).expect("it listens");
    [-2, -1].map(|time| {
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(ORDERS.into()))
            .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(time)]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![topic]);
        let response = call(&mut stream, 6, &request).expect("a response");
        let partition = &response.topics[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        partition.offset
    })
}

/// Waits until each judge has a finding that blames this topic or none, mentions `name`, and has
/// no command.
#[track_caller]
fn until_all_say(cluster: &Watched, topic: Option<&str>, name: &str) {
    let fits = |found: &Value| {
        found["check"] == "disk-filling"
            && found["commands"] == json!([])
            && found["topics"][0].as_str() == topic
            && mentions(&found["advice"], name)
    };
    for judge in JUDGES {
        cluster.until_status(judge, |status| {
            let findings = status["findings"].as_array();
            findings.is_some_and(|all| all.iter().any(fits))
        });
    }
}

/// The only piece of code in the guide with these words.
fn from_guide(words: &str) -> &'static str {
    let found = Vec::from_iter(GUIDE.split('`').filter(|code| code.contains(words)));
    assert_eq!(found.len(), 1, "{words}: {found:?}");
    found[0]
}

/// Runs a command of the guide with its variables, and returns the output.
#[track_caller]
fn run_guide(cluster: &Watched, variables: &str, command: &str) -> String {
    let broker = cluster.address(VICTIM);
    let script = format!(
        "BROKER={broker} BROKER_CLIENT_CONFIG=/dev/null TOPIC={ORDERS} {variables}; {command}"
    );
    cluster.sh(&script, &[])
}

pub(super) fn full_disk(cluster: &mut Watched) -> String {
    cluster.until_empty();
    cluster.create("clicks", "101", &["segment.bytes=1048576"]);
    let ballast = cluster.free_bytes(VICTIM) - DISK_BYTES / 4;
    let mut writer = cluster.fill("clicks", ballast / 10_070, 2_000);
    assert!(writer.until_ends().success());
    let writer = cluster.fill("clicks", 1_000_000, 20);
    cluster.until_finding(Judge::Node, "disk-filling");
    let (free, start) = (cluster.free_bytes(VICTIM), now());
    let series = format!("kraftd_broker_disk_full_seconds{{broker=\"{VICTIM}\"}} ");
    let metrics = cluster.get("/metrics");
    let forecast = metrics.lines().find_map(|line| line.strip_prefix(&series));
    let forecast: f64 = forecast.expect(&metrics).parse().expect("a number");
    let found = cluster.until_finding(Judge::Command, "disk-filling");
    assert_eq!(found["brokers"], json!([VICTIM]));
    assert_eq!(found["topics"][0], "clicks");
    assert!(mentions(
        &found,
        &cluster.log_dir(VICTIM).display().to_string()
    ));
    // Only a forecast makes the finding critical.
    assert_eq!(found["severity"], "critical", "{found}");
    expect_culprit(cluster, "disk-filling", "clicks");
    let partial = cluster.until_finding(Judge::Client, "disk-filling");
    assert_eq!(partial["topics"][0], "clicks");

    // A full disk would stop the broker, so the last bytes are extrapolated.
    until("a nearly full disk", TIMEOUT, || {
        cluster.free_bytes(VICTIM) < DISK_BYTES / 50
    });
    let written = free - cluster.free_bytes(VICTIM);
    let truth = start.elapsed().as_secs_f64() * free as f64 / written as f64;
    drop(writer);
    assert!((forecast / truth - 1.0).abs() < 0.25, "{forecast} {truth}");

    let ended = cluster.kraftd_says("plan --replication-factor 3 --topic clicks");
    assert!(
        ended.err.contains(phrase("The plan must fill broker")),
        "{ended:?}"
    );
    let ended = cluster.kraftd_says(&format!("plan --drain {VICTIM} --topic clicks"));
    assert!(
        ended
            .err
            .contains(&format!("{} 10", phrase("The data to copy is"))),
        "{ended:?}"
    );
    assert_eq!(found["commands"], json!([]));
    cluster.resize_disk(VICTIM, 2 * DISK_BYTES);
    cluster.until_healthy();
    cluster.job("delete", &["clicks"]);
    until("free space", TIMEOUT, || {
        cluster.free_bytes(VICTIM) > DISK_BYTES * 3 / 2
    });
    cluster.resize_disk(VICTIM, DISK_BYTES);
    format!("forecast {forecast} s, truth {truth:.0} s")
}

/// A move to brokers that have space.
pub(super) fn full_disk_and_plan(cluster: &mut Watched) -> String {
    fill_disk(cluster, "views", &["101"; 8].join(";"), 92);

    // Just after the last write, the volume can still grow more than the replicas do. The finding
    // then blames other files, and no topic.
    let blames_topic = |found: &Value| found["topics"][0] == "views";
    let status = cluster.until_status(Judge::Command, |status| {
        finding(status, "disk-filling").is_some_and(blames_topic)
    });
    let found = finding(&status, "disk-filling").expect("the wait ended with one");
    let words = format!("plan --drain {VICTIM} --topic NAME");
    assert!(mentions(found, &words), "{found}");
    let ended = cluster.kraftd_says(&words.replace("NAME", "views"));
    assert!(!ended.err.contains("must fill"), "{ended:?}");
    fs::write(cluster.path("plan.json"), ended.out).expect("a writable directory");
    let script = format!(
        "kafka-reassign-partitions.sh --bootstrap-server {} --execute \
         --reassignment-json-file plan.json",
        cluster.address(VICTIM)
    );
    cluster.sh(&script, &[]);
    cluster.until_healthy();
    cluster.job("delete", &["views"]);
    ended.err.lines().next().unwrap_or_default().to_owned()
}

/// Another program fills the volume beside an idle topic.
/// A writer fills 1 % of the disk each second. Both judges warn far below the level of 90 %.
pub(super) fn fast_growth(cluster: &mut Watched) -> String {
    cluster.until_empty();
    cluster.create("fast", "101", &[]);
    let writer = cluster.fill("fast", DISK_BYTES * 3 / 4 / 10_070, 100);

    let levels = [Judge::Command, Judge::Node].map(|judge| {
        let found = cluster.until_finding(judge, "disk-filling");
        assert_eq!(found["severity"], "critical");
        100 - 100 * cluster.free_bytes(VICTIM) / DISK_BYTES
    });

    drop(writer);
    cluster.job("delete", &["fast"]);
    format!("named by the command and the node at {levels:?} %")
}

pub(super) fn other_files(cluster: &mut Watched) -> String {
    fill_disk(cluster, ORDERS, "101", 25);
    let file = cluster.log_dir(VICTIM).join("application.log");
    fs::write(&file, vec![0; 70_000_000]).expect("enough space");
    // No key has the size of the other files.
    until_all_say(cluster, None, "take 7");
    expect_culprit(cluster, "disk-filling", "");
    fs::remove_file(file).expect("a file");
    cluster.until_healthy();
    cluster.job("delete", &[ORDERS]);
    "named".to_owned()
}

pub(super) fn shorter_retention(cluster: &mut Watched) -> String {
    fill_disk(cluster, ORDERS, "101", 92);
    until_all_say(cluster, Some(ORDERS), ORDERS);
    let [_, end] = offsets(cluster);
    let settings = run_guide(cluster, "", from_guide("--describe --all --topic"));
    for line in ["cleanup.policy=delete", "remote.storage.enable=false"].map(from_guide) {
        assert!(settings.contains(&format!(" {line} ")), "{settings}");
    }
    let commit = "kafka-consumer-groups.sh --bootstrap-server $BROKER --group billing \
                  --topic $TOPIC --reset-offsets --to-offset 10 --execute";
    run_guide(cluster, "", commit);
    let groups = run_guide(cluster, "", from_guide("--all-groups"));
    let row = format!("billing {ORDERS} 0 10 {end} {}", end - 10);
    let cells = Vec::from_iter(groups.split_whitespace()).join(" ");
    assert!(cells.contains("LAG") && cells.contains(&row), "{groups}");

    run_guide(
        cluster,
        "BYTES=40000000",
        from_guide("retention.bytes=$BYTES"),
    );
    cluster.until_healthy();
    let [start, new_end] = offsets(cluster);
    let kept = (end - start) * 10_070;
    assert!(
        new_end == end && (39_000_000..42_000_000).contains(&kept),
        "{start}..{end}"
    );
    // A Java broker that replays the life of a topic at its start keeps the settings of the deleted
    // topic, and applies them to the next topic of that name.
    run_guide(cluster, "BYTES=-1", from_guide("retention.bytes=$BYTES"));
    cluster.job("delete", &[ORDERS]);
    format!("{start} of {end} messages deleted")
}

/// The victim gets a second disk, and keeps it. The first move nearly fills that disk.
pub(super) fn second_disk(cluster: &mut Watched) -> String {
    fill_disk(cluster, ORDERS, "101;101", 92);
    cluster.job("reassign", &[ORDERS, "0", "101,102"]);
    cluster.until_status(Judge::Command, |status| {
        status["partitions"]["reassigning"] == 0
    });
    let second = cluster.add_disk(VICTIM);
    until_all_say(cluster, Some(ORDERS), &second.display().to_string());
    let before = offsets(cluster);
    let replicas = run_guide(cluster, "", from_guide("kafka-topics.sh"));
    assert!(replicas.contains("Replicas: 101,102"), "{replicas}");
    let example = from_guide("\"log_dirs\"").trim_start_matches("json");
    let plan = example.replace("/disk-b", &second.display().to_string());
    fs::write(cluster.path("move.json"), plan).expect("a writable directory");
    let execute = from_guide("move.json --execute");
    let (tool, _) = execute.split_once("--execute").expect("that option");

    let ballast = second.join("ballast");
    fs::write(&ballast, vec![0; DISK_BYTES as usize * 9 / 10]).expect("enough space");
    run_guide(cluster, "RATE=1000", execute);
    // The second disk has only the copy.
    until_all_say(cluster, None, ORDERS);
    fs::remove_file(ballast).expect("a file");
    run_guide(cluster, "", &format!("{tool} --cancel"));
    until("the end of the copy", TIMEOUT, || {
        let mut entries = fs::read_dir(&second).expect("a directory").flatten();
        !entries.any(|entry| entry.file_name().to_string_lossy().ends_with("-future"))
    });
    assert!(cluster.log_dir(VICTIM).join("orders-0").exists());

    run_guide(cluster, "RATE=50000000", execute);
    until("the end of the move", TIMEOUT, || {
        run_guide(cluster, "", &format!("{tool} --verify"))
            .contains("Clearing broker-level throttles")
    });
    assert!(second.join("orders-0").exists());
    cluster.until_healthy();
    assert_eq!(offsets(cluster), before);
    cluster.job("delete", &[ORDERS]);
    format!("moved with the offsets {before:?}")
}
