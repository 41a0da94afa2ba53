//! kraftd under a service manager and in a container; completions and man pages.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use kraftd_harness::ports::free_port;
use kraftd_harness::process::{Server, WAIT_MAX, run};

use crate::setup::node::HOST;
use crate::setup::program::{kraftd, run_in, serve};

/// A controller without a file, on the log directory `data`.
fn container(dir: &Path, format_options: &str) -> Command {
    let address = format!("{HOST}:{}", free_port());
    let mut kraftd = kraftd(&["container"]);
    kraftd.current_dir(dir).env_clear().envs([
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
fn start_until(dir: &Path, format_options: &str, code: i32, text: &str) -> Server {
    let manager = tempfile::tempdir().unwrap();
    let path = manager.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let receive = || {
        let mut buffer = [0; 200];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    let node = serve(container(dir, format_options).env("NOTIFY_SOCKET", path));
    let line = node.output.await_line("HTTP listens on");
    let url = line
        .split(' ')
        .find(|it| it.starts_with("http://"))
        .unwrap();
    assert!(receive().starts_with("READY=1\n"));
    loop {
        assert!(receive().starts_with("WATCHDOG=1\nSTATUS=role="));
        let health = run(kraftd(&["health"]).env("KAFKA_KRAFTD_HTTP_LISTENER", url));
        if health.out.starts_with(text) {
            assert_eq!(health.code, Some(code));
            return node;
        }
    }
}

#[test]
fn container_formats_once_and_runs_on_restored_backup() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let with_user = "--standalone --add-scram SCRAM-SHA-256=[name=alice,password=secret]";
    let node = start_until(first.path(), with_user, 0, "ready");
    assert!(run_in(&first, 1, "recover data --to new").contains("is in use"));
    run_in(&first, 0, "backup data file");
    drop(node);
    std::fs::rename(first.path().join("file"), second.path().join("file")).unwrap();
    run_in(&second, 0, "recover file --to data");
    drop(start_until(second.path(), "--standalone", 0, "ready"));
    assert!(run_in(&second, 0, "state data --json").contains("alice"));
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
        ("KAFKA_NODE_ID", "one", "(from KAFKA_NODE_ID)"),
        (
            "KAFKA_SSL_KEY_PASSWORD",
            "c:\\users",
            "write a backslash twice",
        ),
        ("KRAFTD_FORMAT_OPTIONS", "", "--standalone"),
        ("KRAFTD_FORMAT_OPTIONS", "--alone", "KRAFTD_FORMAT_OPTIONS"),
    ] {
        run(container(dir.path(), "--standalone").env(name, value)).assert(1, text);
        assert!(!dir.path().join("data").exists());
    }
}

#[test]
fn completions_and_man_pages_have_the_options() {
    let dir = tempfile::tempdir().unwrap();
    for shell in ["bash", "zsh", "fish"] {
        assert!(run_in(&dir, 0, &format!("completions {shell}")).contains("set-endpoint"));
    }
    run_in(&dir, 0, "man pages");
    let page = std::fs::read_to_string(dir.path().join("pages/kraftd-recover.1")).unwrap();
    assert!(page.contains("NEW_DIR"));
}

#[test]
fn container_without_formatting_refuses_an_empty_volume() {
    let dir = tempfile::tempdir().unwrap();
    run(&mut container(dir.path(), "none")).assert(1, "mount the node's volume");
    assert!(!dir.path().join("data/meta.properties").exists());
}

#[test]
fn refusal_names_the_variables_of_another_image() {
    let dir = tempfile::tempdir().unwrap();
    let mut bitnami = container(dir.path(), "--standalone");
    bitnami
        .env_remove("KAFKA_NODE_ID")
        .env("KAFKA_CFG_NODE_ID", "1");
    run(&mut bitnami)
        .assert(1, "no known config: KAFKA_CFG_NODE_ID")
        .assert(1, "Bitnami");
}

#[test]
fn container_does_not_format_the_default_directory() {
    let dir = tempfile::tempdir().unwrap();
    run(container(dir.path(), "--standalone").env_remove("KAFKA_LOG_DIRS"))
        .assert(1, "KAFKA_LOG_DIRS is not set");
}

#[test]
fn container_reads_continued_lines_and_a_jaas_file() {
    let dir = tempfile::tempdir().unwrap();
    let entry = "org.apache.kafka.common.security.plain.PlainLoginModule required \\\n\
                 username=a password=b \\\n user_a=b;\n";
    let file = format!("KafkaServer {{ {} }};", entry.replace('\\', ""));
    std::fs::write(dir.path().join("jaas"), file).unwrap();
    for (name, value) in [
        (
            "KAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG",
            entry,
        ),
        (
            "KAFKA_OPTS",
            "-Xmx1G -Djava.security.auth.login.config=jaas",
        ),
    ] {
        let node = serve(container(dir.path(), "--standalone").envs([
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "CONTROLLER:SASL_PLAINTEXT",
            ),
            ("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
            ("KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
            (name, value),
        ]));
        node.output.await_line("HTTP listens on");
    }
}
