//! Loggers that are parts of a module.

use std::process::Stdio;
use std::time::Duration;

use crate::harness::controller::Kraftd;
use crate::harness::process::{Process, command};

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn loggers_for_loading_and_registration_select_their_lines() {
    let dir = Kraftd::start(&[]).stop();
    let texts = ["Publishing the committed", "Registering this controller"];
    for (logger, expected) in ["load", "register"].into_iter().zip(texts) {
        let process = Process::start(
            command(env!("CARGO_BIN_EXE_kraftd"))
                .arg(dir.path().join("server.properties"))
                .env("RUST_LOG", format!("error,kraftd::node::{logger}=debug"))
                .stdout(Stdio::piped())
                .stderr(Stdio::piped()),
        );
        let first = process.lines().1.recv_timeout(TIMEOUT).unwrap();
        assert!(first.contains(expected), "{first}");
    }
}
