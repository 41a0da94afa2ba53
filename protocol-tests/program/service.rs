//! kraftd under a service manager and in a container; completions and man pages.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::http::client::{HOST, free_port};
use super::recover::kraftd;
use crate::harness::process::{Process, command, run};

/// A controller without a file, on the log directory `data`.
fn container(dir: &Path, format_options: &str) -> Command {
    let address = format!("{HOST}:{}", free_port());
    let mut kraftd = command(env!("CARGO_BIN_EXE_kraftd"));
    kraftd.arg("container").current_dir(dir).env_clear().envs([
        ("CLUSTER_ID", "-starts-with-a-hyphen-"),
        ("KRAFTD_FORMAT_OPTIONS", format_options),
        ("KAFKA_NODE_ID", "1"),
        ("KAFKA_PROCESS_ROLES", "controller"),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_LISTENERS", &format!("CONTROLLER://{address}")),
        ("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", &address),
        ("KAFKA_KRAFTD_HTTP_LISTENER", "127.0.0.1:0"),
        ("KAFKA_LOG_DIRS", "data"),
    ]);
    kraftd
}

/// Starts a container under a service manager and waits until `health` has this result.
fn start_until(dir: &Path, format_options: &str, code: i32, text: &str) -> Process {
    let manager = tempfile::tempdir().unwrap();
    let path = manager.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(120)))
        .unwrap();
    let receive = || {
        let mut buffer = [0; 200];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    let node = Process::start(
        container(dir, format_options)
            .env("NOTIFY_SOCKET", path)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped()),
    );
    let (_, log) = node.lines();
    let line = log
        .iter()
        .find(|it| it.contains("HTTP listens on"))
        .unwrap();
    let url = line
        .split(' ')
        .find(|it| it.starts_with("http://"))
        .unwrap();
    assert!(receive().starts_with("READY=1\n"));
    loop {
        assert!(receive().starts_with("WATCHDOG=1\nSTATUS=role="));
        let output = run(command(env!("CARGO_BIN_EXE_kraftd"))
            .arg("health")
            .env("KAFKA_KRAFTD_HTTP_LISTENER", url));
        if output.stdout.starts_with(text.as_bytes()) {
            assert_eq!(output.status.code(), Some(code));
            return node;
        }
    }
}

#[test]
fn container_formats_once_and_runs_on_restored_backup() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let with_user = "--standalone --add-scram SCRAM-SHA-256=[name=alice,password=secret]";
    let node = start_until(first.path(), with_user, 0, "ready");
    assert!(kraftd(&first, 1, "recover data --to new").contains("is in use"));
    kraftd(&first, 0, "backup data file");
    drop(node);
    std::fs::rename(first.path().join("file"), second.path().join("file")).unwrap();
    kraftd(&second, 0, "recover file --to data");
    drop(start_until(second.path(), "--standalone", 0, "ready"));
    assert!(kraftd(&second, 0, "state data --json").contains("alice"));
}

#[test]
fn node_without_quorum_starts_but_is_not_ready() {
    let dir = tempfile::tempdir().unwrap();
    start_until(
        dir.path(),
        "--no-initial-controllers",
        1,
        "not ready: No leader",
    );
}

#[test]
fn invalid_environment_formats_nothing() {
    let dir = tempfile::tempdir().unwrap();
    for (name, value, text) in [
        ("CLUSTER_ID", "", "CLUSTER_ID is not set"),
        ("KAFKA_PROCESS_ROLES", "broker,controller", "process.roles"),
        (
            "KAFKA_PROCESS_ROLES",
            "broker,controller",
            "with another node.id and directory",
        ),
        ("KRAFTD_FORMAT_OPTIONS", "", "--standalone"),
        ("KRAFTD_FORMAT_OPTIONS", "--alone", "KRAFTD_FORMAT_OPTIONS"),
    ] {
        let output = run(container(dir.path(), "--standalone").env(name, value));
        assert_eq!(output.status.code(), Some(1));
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(text),
            "{output:?}"
        );
        assert!(!dir.path().join("data").exists());
    }
}

#[test]
fn completions_and_man_pages_have_the_options() {
    let dir = tempfile::tempdir().unwrap();
    for shell in ["bash", "zsh", "fish"] {
        assert!(kraftd(&dir, 0, &format!("completions {shell}")).contains("set-endpoint"));
    }
    kraftd(&dir, 0, "man pages");
    let page = std::fs::read_to_string(dir.path().join("pages/kraftd-recover.1")).unwrap();
    assert!(page.contains("NEW_DIR"));
}

#[test]
fn container_without_formatting_refuses_an_empty_volume() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(
        run(&mut container(dir.path(), "none")).status.code(),
        Some(1)
    );
    assert!(!dir.path().join("data/meta.properties").exists());
}
