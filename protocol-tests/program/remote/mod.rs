//! The commands that connect, from where operators run them: with their addresses and files.

mod ports;
mod token;
mod troubles;
mod tunnel;
mod wait;

use std::fs;

use kraftd_harness::ports::free_port;
use kraftd_harness::process::{Ended, run};
use tempfile::TempDir;

use crate::setup::controller::Kraftd;
use crate::setup::node::HOST;
use crate::setup::program::kraftd;

/// Those that end by themselves.
const COMMANDS: [&str; 5] = ["quorum", "state", "diff --from 2", "dump", "backup file"];
const OBSERVE: &str = "observe --http off";
const SECURITY: &str = "org.apache.kafka.common.security";

/// A command in a new directory, with `settings` as its client's file.
fn command(words: &str, ports: &[u16], settings: &str) -> (std::process::Command, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("client"), settings).unwrap();
    let addresses = Vec::from_iter(ports.iter().map(|port| format!("{HOST}:{port}")));
    let mut command = kraftd(&Vec::from_iter(words.split(' ')));
    command
        .args(["--command-config", "client"])
        .current_dir(&dir);
    if !ports.is_empty() {
        command.args(["--bootstrap-controller", &addresses.join(",")]);
    }
    (command, dir)
}

/// Checks the exit code and a part of the output, and returns all of it.
#[track_caller]
fn check(words: &str, ports: &[u16], settings: &str, (code, part): (i32, &str)) -> String {
    let (mut command, _dir) = command(words, ports, settings);
    let Ended {
        code: found,
        out,
        err,
    } = run(&mut command);
    let text = out + &err;
    assert!(
        found == Some(code) && text.contains(part),
        "{words}: {found:?}: {text}"
    );
    text
}

/// These commands need the settings more than once.
#[test]
fn settings_may_come_from_a_pipe() {
    let controller = Kraftd::start(&[]);
    for words in ["quorum", "status"] {
        let (command, dir) = command(words, &[controller.node.port], "");
        let (pipe, mode) = (dir.path().join("client"), rustix::fs::Mode::RWXU);
        fs::remove_file(&pipe).unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, mode).unwrap();
        std::thread::spawn(|| fs::write(pipe, "client.id=me"));
        let mut process = kraftd_harness::terminal::start_in_terminal(command);
        process.until_says("no effect here: client.id");
        assert!(matches!(process.until_ends().code(), Some(0 | 2)));
    }
}

#[test]
fn errors_name_what_the_user_wrote() {
    let plain = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN";
    for (settings, start) in [
        (plain, "sasl.jaas.config: "),
        (
            &format!("{plain}\nsasl.jaas.config=broken"),
            "sasl.jaas.config=",
        ),
        (&format!("{plain}X"), "sasl.mechanism=PLAINX: "),
        ("security.protocol=TLS", "security.protocol: 'TLS'"),
        (
            "security.protocol=SSL\nssl.truststore.location=none",
            "ssl.truststore.location",
        ),
        ("request.timeout.ms=3s", "request.timeout.ms=3s: "),
    ] {
        let text = check(
            "state",
            &[free_port()],
            settings,
            (1, &format!("kraftd: {start}")),
        );
        assert!(
            !text.contains("listener.name") && !text.contains(".controller"),
            "{text}"
        );
    }
    for words in COMMANDS.into_iter().chain([OBSERVE]) {
        let words = format!("{words} --bootstrap-controller {HOST}");
        let text = check(
            &words,
            &[],
            "",
            (1, "kraftd: --bootstrap-controller 127.0.0.1: "),
        );
        assert!(!text.contains("controller.quorum"), "{text}");
    }
    check(
        "observe --http 9404",
        &[free_port()],
        "",
        (1, "--http 9404: "),
    );
    check("health --http 9404", &[], "", (1, "--http: '9404'"));
    for (settings, text) in [
        ("bootstrap.servers=a:1", "bootstrap.servers lists brokers"),
        (
            "bootstrap.controllers=a",
            "kraftd: bootstrap.controllers=a: ",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("client"), settings).unwrap();
        run(kraftd(&["observe", "client", "--http=off"]).current_dir(&dir)).assert(1, text);
    }
}

#[test]
fn client_settings_apply_or_are_named() {
    let settings = "bootstrap.servers=a:1\nclient.id=me\nssl.truststore.locaton=a\n\
                    ssl.truststore.type=PEM\nrequest.timeout.ms=100\nPartOfASecret here";
    let named = "no effect here: line 6, client.id, ssl.truststore.locaton\n";
    for words in ["quorum", "state"] {
        check(words, &[free_port()], settings, (3, named));
    }
    // The defaults would end the wait before this listener does.
    let slow = std::net::TcpListener::bind((HOST, 0)).unwrap();
    let port = slow.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let mut connection = slow.accept().unwrap().0;
        drop(slow);
        let pause = std::time::Duration::from_millis(3_300);
        connection.set_read_timeout(Some(pause)).unwrap();
        drop(std::io::copy(&mut connection, &mut std::io::sink()));
    });
    check(
        "quorum",
        &[port],
        "request.timeout.ms=60000",
        (3, "closed the connection"),
    );
}
