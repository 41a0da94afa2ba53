//! `observe --source` on a directory that the test writes, after the log of a Java controller.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use kraftd_core::records::batch::BatchBuilder;
use kraftd_core::records::{ConfigRecord, Record};
use kraftd_core::types::{Epoch, Offset, Timestamp};
use kraftd_harness::fixture::{LOG, batches, content, copy};
use kraftd_harness::process::run;
use kraftd_test_support::{fixtures, root};
use serde_json::{Value, json};

use super::client::Client;
use crate::program::observer::Observer;
use crate::setup::controller::Kraftd;
use crate::setup::node::Node;
use crate::setup::program::{POD, kraftd, output};
use crate::setup::requests::{heartbeat, registration};

const KEY: &str = "num.replica.fetchers";

/// A batch that sets [`KEY`].
fn set(offset: Offset, epoch: i32, value: u32) -> Vec<u8> {
    let record = Record::from(ConfigRecord {
        resource_type: 4,
        name: KEY.to_owned(),
        value: Some(value.to_string()),
        ..ConfigRecord::default()
    });
    let now = Timestamp(jiff::Timestamp::now().as_millisecond());
    let mut batch = BatchBuilder::data(offset, Epoch(epoch), now);
    batch.push(None, Some(&record.at(0).encode().unwrap()));
    batch.build().bytes().to_vec()
}

fn append(path: &Path, bytes: &[u8]) {
    let file = File::options().create(true).append(true).open(path);
    file.unwrap().write_all(bytes).unwrap();
}

fn truncate(path: &Path, length: u64) {
    let file = File::options().write(true).open(path);
    file.unwrap().set_len(length).unwrap();
}

/// The arguments of the sidecar example.
fn observe(source: &Path, dir: &Path, http: &str) -> Command {
    let example = fs::read_to_string(root().join("packaging/sidecar.yaml")).unwrap();
    assert!(!example.contains(":9404"), "the port of the node's metrics");
    let words = example
        .lines()
        .filter_map(|it| it.strip_prefix("            - "));
    let words = words.filter(|it| !it.starts_with('{')).map(|it| {
        it.replace("/var/lib/kafka/data", source.to_str().unwrap())
            .replace("/var/lib/kraftd", dir.to_str().unwrap())
            .replace("127.0.0.1:19404", http.split_once('=').unwrap().1)
    });
    let mut command = kraftd(&[]);
    command.args(words).arg("--follow");
    command
}

fn value(observer: &Observer) -> Value {
    let line = observer.next("config");
    json!([line["after"], line["takenBack"]])
}

#[test]
fn growth_truncation_and_restart_show_on_all_views() {
    let (node, dir, (client, http)) = (Node::new(), tempfile::tempdir().unwrap(), Client::new(""));
    let client = client.with_token_in(dir.path().join("observer"));
    copy(
        &fixtures().join("4.4.0/full/dynamic-killed"),
        Path::new(node.root()),
    );
    let (log, mut command) = (
        node.path(LOG),
        observe(Path::new(node.root()), dir.path(), &http),
    );
    let end = batches(&log).last().unwrap().end_offset();
    let observer = Observer::start(&mut command);
    observer.await_line("Printing the changes");
    client.await_text("/api/v1/status", "The followed metadata log has not grown");
    client.await_text(
        "/metrics",
        r#"kraftd_rehearsed_records_total{result="equal"} 18"#,
    );

    // A batch arrives in two parts, and the next one in a new segment.
    let (first, length) = (set(end, 50, 1), fs::metadata(&log).unwrap().len());
    append(&log, &first[..30]);
    client.await_text("/api/v1/quorum", &format!(r#""logEndOffset":{end}"#));
    append(&log, &first[30..]);
    let second = log.with_file_name(format!("{:020}.log", end.0 + 1));
    append(&second, &set(end.next(), 50, 2));
    assert_eq!(
        [value(&observer), value(&observer)],
        [json!(["1", null]), json!(["2", null])]
    );
    client.await_text("/readyz", super::READY);
    client.await_text(
        "/api/v1/can-stop?node=12",
        "A log directory does not show which nodes are running",
    );

    // Another leader has other records there, of the same size.
    fs::remove_file(&second).unwrap();
    truncate(&log, length);
    append(&log, &set(end, 51, 3));
    let lines = [(); 3].map(|()| value(&observer));
    assert_eq!(
        lines,
        [json!(["2", true]), json!(["1", true]), json!(["3", null])]
    );
    client.await_text("/api/v1/image/configs", &format!(r#""{KEY}":"3""#));
    observer.server.stop_with_log();
    let own = dir.path().join("observer");

    // The same while the observer is down.
    truncate(&log, length);
    append(&log, &[set(end, 52, 4), set(end.next(), 52, 5)].concat());
    let before = content(log.parent().unwrap());
    let observer = Observer::start(&mut command);
    let lines = [(); 3].map(|()| value(&observer));
    assert_eq!(
        lines,
        [json!(["3", true]), json!(["4", null]), json!(["5", null])]
    );
    output(&["diff", node.root(), own.to_str().unwrap()]).assert(0, "");
    assert_eq!(batches(&own.join(LOG)).len(), batches(&log).len());
    assert!(before == content(log.parent().unwrap()));

    fs::write(
        node.path("meta.properties"),
        "version=1\nnode.id=1\ncluster.id=other",
    )
    .unwrap();
    client.await_text("/readyz", "belongs to cluster other");
}

#[test]
fn voters_are_unknown_until_the_copy_moves_to_the_quorum() {
    let (controller, dir) = (
        Kraftd::start(&["broker.session.timeout.ms=600000"]),
        tempfile::tempdir().unwrap(),
    );
    let (source, (client, http)) = (Path::new(controller.node.root()), Client::new(""));
    let client = client.with_token_in(dir.path().join("observer"));
    let epoch = controller.call(4, &registration(2)).broker_epoch;
    controller.call(0, &heartbeat(2, epoch));
    let observer = Observer::start(&mut observe(source, dir.path(), &http));
    observer.await_line("Printing the changes");
    controller.set("1", KEY, 1);
    let first = observer.next("config");
    client.await_text("/", "No problem found");
    client.await_text("/api/v1/status", r#""verdict":"unknown","summary":"1 "#);
    observer.server.stop_with_log();

    controller.set("1", KEY, 2);
    let address = format!("--bootstrap-controller=localhost:{}", controller.node.port);
    let mut command = kraftd(&["observe", &address, "--http=off", "--follow", "--dir"]);
    run(command.arg(dir.path().join("observer")))
        .assert(1, "were never committed: pass --follow and --from");
    let earlier = first["offset"].as_i64().unwrap() - 1;
    let observer = Observer::start(command.arg(format!("--from={earlier}")));
    assert_eq!(observer.next("config"), first);
    assert_eq!(value(&observer), json!(["2", null]));
}

#[test]
fn snapshot_in_place_of_the_log_is_a_gap_with_net_changes() {
    let (node, dir) = (Node::lived("dynamic-killed"), tempfile::tempdir().unwrap());
    let (log, whole) = (node.path(LOG), content(node.path("__cluster_metadata-0")));
    let old = batches(&log)
        .into_iter()
        .take_while(|it| it.end_offset().0 < 20);
    let old = Vec::from_iter(old.flat_map(|it| it.bytes().to_vec()));
    fs::remove_dir_all(node.path("__cluster_metadata-0")).unwrap();
    fs::create_dir(node.path("__cluster_metadata-0")).unwrap();
    append(&log, &old);
    let observer = Observer::start(&mut observe(Path::new(node.root()), dir.path(), "http=off"));
    observer.await_line("Printing the changes");
    let is_newest = |path: &&std::path::PathBuf| path.to_string_lossy().contains("190-");
    let (path, bytes) = whole.iter().find(|it| is_newest(&it.0)).unwrap();
    fs::write(
        node.path("__cluster_metadata-0")
            .join(path.file_name().unwrap()),
        bytes,
    )
    .unwrap();
    fs::remove_file(&log).unwrap();
    append(
        &log.with_file_name(format!("{:020}.log", 190)),
        &set(Offset(190), 1, 7),
    );
    let gap = observer.next("gap");
    assert_eq!(
        json!([gap["after"]["lastOffset"], gap["after"]["netChanges"]]),
        json!([189, true])
    );
    assert_eq!(observer.next("topic")["offset"], 189);
    while observer.next("config")["offset"] != 190 {}
}

/// Both logs have the same epoch, and batches with other bounds.
#[test]
fn reformatted_source_and_deleted_copy_are_read_again() {
    let (node, dir) = (Node::lived("dynamic-killed"), tempfile::tempdir().unwrap());
    let (client, http) = Client::new("");
    let client = client.with_token_in(dir.path().join("observer"));
    let observer = Observer::start(&mut observe(Path::new(node.root()), dir.path(), &http));
    observer.await_line("Printing the changes");
    let other = fixtures().join("4.4.0/full/dynamic-killed");
    let files = content(node.path("__cluster_metadata-0"));
    let snapshots = files
        .keys()
        .filter(|it| it.extension().is_some_and(|it| it == "checkpoint"));
    snapshots.for_each(|it| fs::remove_file(it).unwrap());
    fs::copy(other.join(LOG), node.path("new")).unwrap();
    fs::rename(node.path("new"), node.path(LOG)).unwrap();
    observer.await_line("was rewritten from offset 0 on");
    let topics = output(&["state", "--json", other.to_str().unwrap(), "topics"]).out;
    client.await_text("/api/v1/image/topics", topics.trim());

    fs::remove_dir_all(dir.path().join("observer")).unwrap();
    observer.await_line("was deleted");
    observer.await_line("Caught up with the source");
    let (own, log) = (dir.path().join("observer").join(LOG), node.path(LOG));
    assert!(fs::read(own).unwrap() == fs::read(&log).unwrap());
    append(&log, &[1; 100]);
    client.await_text("/readyz", "has a damaged or unfinished batch");
}

#[test]
fn wrong_directory_gets_one_sentence() {
    let (node, empty) = (Node::lived("dynamic-killed"), Node::new());
    let (missing, inside) = (empty.path("missing"), node.path("observer"));
    let alone = empty.path("alone");
    copy(&node.path("__cluster_metadata-0"), &alone);
    let dir = format!("--dir={}", inside.display());
    for (source, option, cause) in [
        (
            missing.to_str().unwrap(),
            "--follow",
            "No such file or directory",
        ),
        (&node.config, "--follow", "Not a directory"),
        (alone.to_str().unwrap(), "--follow", "or --cluster-id"),
        (node.root(), "--cluster-id=other", "not to other"),
        (node.root(), &dir, "belongs to the broker or controller"),
    ] {
        let ended = output(&["observe", "--http=off", "--source", source, option]);
        assert_eq!(ended.assert(1, cause).err.lines().count(), 1, "{ended:?}");
    }
}

#[test]
fn sidecar_waits_for_the_log_on_a_new_volume() {
    for (folder, pod, obstacle) in [
        ("", None, "has no metadata log yet"),
        ("kafka-log0", Some(POD), "No such file or directory"),
    ] {
        let (node, dir) = (Node::new(), tempfile::tempdir().unwrap());
        let (source, (client, http)) = (node.path(folder), Client::new(""));
        let client = client.with_token_in(dir.path().join("observer"));
        let start = || {
            let observer = Observer::start(observe(&source, dir.path(), &http).envs(pod));
            observer.await_line(obstacle);
            observer
        };
        start().server.stop_with_log();
        let _observer = start();
        client.await_text("/readyz", obstacle);
        node.configure(&format!("log.dirs={}", source.display()));
        node.format(super::CLUSTER, &["--standalone"]).assert(0, "");
        let _controller = Kraftd::start_until(node, "kraftd started");
        client.await_text("/readyz", super::READY);
    }
}
