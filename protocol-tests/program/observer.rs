//! `kraftd observe`, and the commands that read a running cluster, beside a kraftd controller.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use kraftd_core::records::batch::BatchBuilder;
use kraftd_harness::fixture::{LOG, batches, content, copy, edit};
use kraftd_harness::process::{Output, Server, run};
use kraftd_test_support::fixtures;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::setup::controller::Kraftd;
use crate::setup::program::{LIMIT, kraftd, output};

const PATH: &str = "configs/BROKER:1/log.cleaner.threads";

fn bootstrap(port: u16) -> String {
    format!("--bootstrap-controller=localhost:{port}")
}

fn observe(source: &str, dir: &Path) -> Command {
    kraftd(&[
        "observe",
        source,
        "--http=off",
        "--follow",
        "--dir",
        dir.to_str().unwrap(),
    ])
}

/// Commits a value at [`PATH`].
fn set(controller: &Kraftd, value: u32) {
    controller.set("1", "log.cleaner.threads", value);
}

pub(super) struct Observer {
    pub(super) server: Server,
    /// Its stdout.
    events: Output,
}

impl Observer {
    pub(super) fn start(command: &mut Command) -> Self {
        let (events, (reader, writer)) = (Output::default(), std::io::pipe().unwrap());
        events.read(reader);
        command.stdout(writer).stderr(Stdio::piped());
        let server = Server::start_as_is("the observer", command).limited_to(LIMIT);
        Self { server, events }
    }

    #[track_caller]
    pub(super) fn await_line(&self, text: &str) {
        self.server.output.await_line(text);
    }

    /// The next event of this type.
    #[track_caller]
    pub(super) fn next(&self, kind: &str) -> Value {
        loop {
            let event: Value = serde_json::from_str(&self.events.await_line("")).unwrap();
            if event["type"] == kind {
                return event;
            }
        }
    }
}

/// A controller, and the directory of a stopped observer that has printed the value 1.
fn observed() -> (Kraftd, tempfile::TempDir, Command, Value) {
    let (controller, dir) = (Kraftd::start(&[]), tempfile::tempdir().unwrap());
    set(&controller, 9);
    let mut command = observe(&bootstrap(controller.node.port), dir.path());
    let observer = Observer::start(&mut command);
    observer.await_line("Printing the changes");
    set(&controller, 1);
    let event = observer.next("config");
    assert_eq!(
        json!([event["path"], event["before"], event["after"]]),
        json!([PATH, "9", "1"])
    );
    observer.server.stop_with_log();
    (controller, dir, command, event)
}

#[test]
fn follow_resumes_after_restart_and_from_an_offset() {
    let (controller, dir, mut command, first) = observed();
    let mut too_far = observe(&bootstrap(controller.node.port), dir.path());
    run(too_far.arg("--from=999999999")).assert(1, "the last committed offset is");
    (2..=3).for_each(|value| set(&controller, value));
    let observer = Observer::start(&mut command);
    let events = [(); 2].map(|()| observer.next("config"));
    assert_eq!(events.each_ref().map(|it| &it["after"]), ["2", "3"]);
    observer.server.signal(Signal::USR1);
    observer.await_line("wrote the snapshot");
    observer.server.stop_with_log();
    let observer = Observer::start(command.arg(format!("--from={}", first["offset"])));
    assert_eq!([(); 2].map(|()| observer.next("config")), events);
}

#[test]
fn records_that_the_leader_deleted_are_a_gap_with_net_changes() {
    let (controller, _dir, mut command, _) = observed();
    let node = controller.stop();
    node.configure("metadata.max.retention.bytes=1");
    let controller = Kraftd::start_until(node, "active controller in epoch");
    (2..=3).for_each(|value| set(&controller, value));
    controller.server.signal(Signal::USR1);
    controller.await_line("Deleting the log");
    // The observer's own log has changes that the leader no longer has.
    let observer = Observer::start(command.arg("--from=-1"));
    while observer.next("config")["before"] != "9" {}
    assert_eq!(observer.next("gap")["after"]["netChanges"], true);
    let net = observer.next("config");
    assert_eq!([&net["before"], &net["after"]], ["1", "3"]);
    set(&controller, 4);
    assert_eq!(observer.next("config")["after"], "4");
}

#[test]
fn damaged_or_deleted_directory_is_fetched_again() {
    let (controller, dir, mut command, _) = observed();
    edit(&dir.path().join(LOG), |bytes| bytes[70] ^= 1);
    set(&controller, 2);
    let observer = Observer::start(&mut command);
    assert_eq!(observer.next("config")["after"], "2");
    let trash = tempfile::tempdir().unwrap();
    fs::rename(dir.path(), trash.path().join("old")).unwrap();
    observer.await_line("was deleted");
    set(&controller, 3);
    assert_eq!(observer.next("config")["after"], "3");
}

#[test]
fn unknown_record_is_reported_and_replication_continues() {
    let (controller, dir, mut command, first) = observed();
    let (log, mut bytes) = (dir.path().join(LOG), Vec::new());
    for mut batch in batches(&log) {
        if (batch.base_offset().0..batch.end_offset().0)
            .contains(&first["offset"].as_i64().unwrap())
        {
            let mut newer =
                BatchBuilder::data(batch.base_offset(), batch.epoch(), batch.max_timestamp());
            (0..batch.count()).for_each(|_| newer.push(None, Some(&[1, 99, 0, 0])));
            batch = newer.build();
        }
        bytes.extend_from_slice(batch.bytes());
    }
    fs::write(log, bytes).unwrap();
    let observer = Observer::start(command.arg("--from=-1"));
    assert_eq!(
        observer.next("unknown")["after"]["reason"],
        "unknown metadata record type 99"
    );
    observer.await_line("view of the metadata is incomplete");
    set(&controller, 2);
    assert_eq!(observer.next("config")["after"], "2");
    observer.server.signal(Signal::USR1);
    observer.await_line("Snapshot skipped");
}

#[test]
fn file_of_a_node_gives_neither_its_id_nor_its_directory() {
    let (controller, root) = (Kraftd::start(&[]), tempfile::tempdir().unwrap());
    let (node, own) = (root.path().join("node"), root.path().join("own"));
    copy(&fixtures().join("4.4.0/lived/dynamic-killed"), &node);
    fs::write(node.join("kraftd-observer"), "").unwrap();
    let (file, unformatted) = (node.join("broker.properties"), root.path().join("new"));
    let text = format!(
        "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\nlog.dirs={}\n\
         controller.quorum.voters=1@localhost:{}\ncontroller.quorum.auto.join.enable=true",
        unformatted.display(),
        controller.node.port
    );
    fs::write(&file, text).unwrap();
    let (before, file) = (content(&node), file.to_str().unwrap());
    for dir in [
        &node,
        &node.join("inner"),
        &own.join("../node"),
        &unformatted,
    ] {
        run(&mut observe(file, dir)).assert(1, "belongs to the broker");
    }
    run(&mut observe(file, root.path())).assert(1, "did not write");
    run(observe(file, &own).arg("--override=node.id=1")).assert(1, "has no effect");
    let observer = Observer::start(observe(file, &own).arg("--from=-1"));
    observer.await_line("as node.id=20");
    observer.await_line("Caught up");
    set(&controller, 1);
    observer.next("config");
    let state = output(&[
        "state",
        &bootstrap(controller.node.port),
        "cluster/controllers",
        "--json",
    ]);
    let controllers: Value = serde_json::from_str(&state.out).unwrap();
    assert!(controllers.as_object().unwrap().keys().eq(["1"]));
    assert!(before == content(&node) && !unformatted.exists());
}

#[test]
fn state_diff_and_dump_read_a_running_cluster() {
    let (controller, dir, mut command, first) = observed();
    set(&controller, 2);
    let temporary = tempfile::tempdir().unwrap();
    let stdout = |words: &[&str]| {
        let ended = run(kraftd(words)
            .arg(bootstrap(controller.node.port))
            .env("TMPDIR", temporary.path()));
        assert_eq!(ended.assert(0, "").err, "");
        ended.out
    };
    let offset = first["offset"].to_string();
    assert_eq!(stdout(&["state", PATH]), "2\n");
    assert_eq!(stdout(&["state", PATH, "--at", &offset]), "1\n");
    assert!(stdout(&["diff", "--from", &offset]).contains("1 -> 2"));
    assert!(stdout(&["diff", dir.path().to_str().unwrap(), "--from", &offset]).contains("1 -> 2"));
    assert_eq!(stdout(&["dump"]).matches("log.cleaner.threads").count(), 3);
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
    run(command.arg("--cluster-id=other")).assert(1, "--cluster-id is other");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = bootstrap(silent.local_addr().unwrap().port());
    output(&["state", &silent]).assert(3, "localhost:");
    output(&["diff", &silent]).assert(2, "--from");
}
