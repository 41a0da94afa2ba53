//! `kraftd observe`, and the commands that read a running cluster, beside a kraftd controller.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::Receiver;
use std::time::Duration;

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{ApiKey, IncrementalAlterConfigsRequest};
use kafka_protocol::protocol::Encodable as _;
use kraftd::records::batch::BatchBuilder;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::controller::Kraftd;
use crate::harness::fixture::{batches, copy_killed, files};
use crate::harness::process::{Process, command, run};

const TIMEOUT: Duration = Duration::from_secs(120);
const LOG: &str = "__cluster_metadata-0/00000000000000000000.log";
const PATH: &str = "configs/BROKER:1/log.cleaner.threads";

fn kraftd(words: &[&str]) -> Command {
    let mut kraftd = command(env!("CARGO_BIN_EXE_kraftd"));
    kraftd.args(words);
    kraftd
}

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
    let config = AlterableConfig::default()
        .with_name("log.cleaner.threads".into())
        .with_value(Some(value.to_string().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configs(vec![config]);
    let mut body = Vec::new();
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    request.encode(&mut body, 1).unwrap();
    controller
        .call(ApiKey::IncrementalAlterConfigs, 1, &body)
        .unwrap();
}

#[track_caller]
fn assert_fails(output: &Output, code: i32, text: &str) {
    let has_text = String::from_utf8_lossy(&output.stderr).contains(text);
    assert!(output.status.code() == Some(code) && has_text, "{output:?}");
}

struct Observer {
    process: Process,
    events: Receiver<String>,
    log: Receiver<String>,
}

impl Observer {
    fn start(command: &mut Command) -> Self {
        let process = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
        let (events, log) = process.lines();
        Self {
            process,
            events,
            log,
        }
    }

    #[track_caller]
    fn await_line(&self, text: &str) -> String {
        let lines = std::iter::from_fn(|| self.log.recv_timeout(TIMEOUT).ok());
        let mut lines = lines.inspect(|line| eprintln!("{line}"));
        lines.find(|line| line.contains(text)).expect(text)
    }

    /// The next event of this type.
    #[track_caller]
    fn next(&self, kind: &str) -> Value {
        let lines = std::iter::from_fn(|| self.events.recv_timeout(TIMEOUT).ok());
        let mut events = lines.map(|line| serde_json::from_str::<Value>(&line).unwrap());
        let found = events.find(|event| event["type"] == kind);
        found.unwrap_or_else(|| panic!("no {kind}: {:#?}", Vec::from_iter(self.log.try_iter())))
    }

    fn stop(self) {
        self.process.signal(Signal::TERM);
        assert!(self.process.wait().success());
    }
}

/// A controller, and the directory of a stopped observer that has printed the value 1.
fn observed() -> (Kraftd, tempfile::TempDir, Command, Value) {
    let (controller, dir) = (Kraftd::start(&[]), tempfile::tempdir().unwrap());
    set(&controller, 9);
    let mut command = observe(&bootstrap(controller.port), dir.path());
    let observer = Observer::start(&mut command);
    observer.await_line("Printing the changes");
    set(&controller, 1);
    let event = observer.next("config");
    assert_eq!(
        json!([event["path"], event["before"], event["after"]]),
        json!([PATH, "9", "1"])
    );
    observer.stop();
    (controller, dir, command, event)
}

#[test]
fn follow_resumes_after_restart_and_from_an_offset() {
    let (controller, dir, mut command, first) = observed();
    let mut too_far = observe(&bootstrap(controller.port), dir.path());
    assert_fails(
        &run(too_far.arg("--from=999999999")),
        1,
        "the last committed offset is",
    );
    (2..=3).for_each(|value| set(&controller, value));
    let observer = Observer::start(&mut command);
    let events = [(); 2].map(|()| observer.next("config"));
    assert_eq!(events.each_ref().map(|it| &it["after"]), ["2", "3"]);
    observer.process.signal(Signal::USR1);
    observer.await_line("wrote the snapshot");
    observer.stop();
    let observer = Observer::start(command.arg(format!("--from={}", first["offset"])));
    assert_eq!([(); 2].map(|()| observer.next("config")), events);
}

#[test]
fn records_that_the_leader_deleted_are_a_gap_with_net_changes() {
    let (controller, _dir, mut command, _) = observed();
    let port = controller.port;
    let servers = format!("controller.quorum.bootstrap.servers=localhost:{port}");
    let mut controller = Kraftd::start_on(
        controller.stop(),
        port,
        &[&servers, "metadata.max.retention.bytes=1"],
    );
    controller.await_line("active controller in epoch");
    (2..=3).for_each(|value| set(&controller, value));
    controller.signal(Signal::USR1);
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
    let log = dir.path().join(LOG);
    let mut bytes = fs::read(&log).unwrap();
    bytes[70] ^= 1;
    fs::write(&log, bytes).unwrap();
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
    observer.await_line("the view is incomplete");
    set(&controller, 2);
    assert_eq!(observer.next("config")["after"], "2");
    observer.process.signal(Signal::USR1);
    observer.await_line("Snapshot skipped");
}

#[test]
fn file_of_a_node_gives_neither_its_id_nor_its_directory() {
    let (controller, root) = (Kraftd::start(&[]), tempfile::tempdir().unwrap());
    let (node, own) = (root.path().join("node"), root.path().join("own"));
    copy_killed(&node);
    fs::write(node.join("kraftd-observer"), "").unwrap();
    let (file, unformatted) = (node.join("broker.properties"), root.path().join("new"));
    let text = format!(
        "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\nlog.dirs={}\n\
         controller.quorum.voters=1@localhost:{}\ncontroller.quorum.auto.join.enable=true",
        unformatted.display(),
        controller.port
    );
    fs::write(&file, text).unwrap();
    let content = || {
        Vec::from_iter(
            files(&node)
                .into_iter()
                .map(|it: PathBuf| (fs::read(&it).unwrap(), it)),
        )
    };
    let (before, file) = (content(), file.to_str().unwrap());
    for dir in [
        &node,
        &node.join("inner"),
        &own.join("../node"),
        &unformatted,
    ] {
        assert_fails(&run(&mut observe(file, dir)), 1, "belongs to the broker");
    }
    assert_fails(
        &run(&mut observe(file, root.path())),
        1,
        "no observer wrote",
    );
    assert_fails(
        &run(observe(file, &own).arg("--override=node.id=1")),
        1,
        "has no effect",
    );
    let observer = Observer::start(observe(file, &own).arg("--from=-1"));
    observer.await_line("as node.id=20");
    observer.await_line("Caught up");
    set(&controller, 1);
    observer.next("config");
    let state = run(&mut kraftd(&[
        "state",
        &bootstrap(controller.port),
        "cluster/controllers",
        "--json",
    ]));
    let controllers: Value = serde_json::from_slice(&state.stdout).unwrap();
    assert!(controllers.as_object().unwrap().keys().eq(["1"]));
    assert!(before == content() && !unformatted.exists());
}

#[test]
fn state_diff_and_dump_read_a_running_cluster() {
    let (controller, dir, mut command, first) = observed();
    set(&controller, 2);
    let temporary = tempfile::tempdir().unwrap();
    let stdout = |words: &[&str]| {
        let output = run(kraftd(words)
            .arg(bootstrap(controller.port))
            .env("TMPDIR", temporary.path()));
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{output:?}"
        );
        String::from_utf8(output.stdout).unwrap()
    };
    let offset = first["offset"].to_string();
    assert_eq!(stdout(&["state", PATH]), "2\n");
    assert_eq!(stdout(&["state", PATH, "--at", &offset]), "1\n");
    assert!(stdout(&["diff", "--from", &offset]).contains("1 -> 2"));
    assert!(stdout(&["diff", dir.path().to_str().unwrap(), "--from", &offset]).contains("1 -> 2"));
    assert_eq!(stdout(&["dump"]).matches("log.cleaner.threads").count(), 3);
    assert_eq!(fs::read_dir(temporary.path()).unwrap().count(), 0);
    assert_fails(
        &run(command.arg("--cluster-id=other")),
        1,
        "--cluster-id is other",
    );
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = bootstrap(silent.local_addr().unwrap().port());
    assert_fails(&run(&mut kraftd(&["state", &silent])), 3, "localhost:");
    assert_fails(&run(&mut kraftd(&["diff", &silent])), 2, "--from");
}
