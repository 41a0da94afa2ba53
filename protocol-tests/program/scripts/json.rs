//! With `--json`, stdout has one document on every path, or the lines of a stream.

use std::fs;

use kraftd_harness::fixture::{LOG, copy, files};
use kraftd_harness::ports::free_port;
use kraftd_harness::process::run;
use kraftd_test_support::fixtures;

use super::*;
use crate::setup::node::HOST;

/// The commands that print a line for each entry.
const STREAMS: [&str; 2] = ["history", "dump"];

#[test]
fn wrong_usage_is_a_document() {
    let dir = TempDir::new().unwrap();
    let commands = commands_with("--json");
    assert!(commands.len() >= 15, "{commands:?}");

    let unknown_flags = commands.iter().map(|name| format!("{name} --nonsense"));
    let others = [
        "status",
        "stat",
        "can-stop 7",
        "plan --balance",
        "diff missing",
        "backup --bootstrap-controller localhost:1",
        "status missing --timeout 5",
        "status missing --timeout 0s",
    ];
    for line in unknown_flags.chain(others.map(str::to_owned)) {
        let ended = run(command(&dir, &line).arg("--json"));
        assert_eq!(ended.code, Some(2), "{line}: {ended:?}");
        assert_error_document(&line, &ended, "usage");

        assert_eq!(run(&mut command(&dir, &line)).out, "", "{line}");
    }
}

#[test]
fn failure_before_the_result_is_a_document() {
    let dir = TempDir::new().unwrap();
    let with_missing_config = cluster_commands_with("--json").into_iter().map(|line| {
        let port = free_port();
        format!("{line} --bootstrap-controller {HOST}:{port} --command-config missing")
    });
    let others = [
        "health --command-config missing",
        "fsck missing",
        "recover missing --to new",
        "dump missing",
        "status --profile missing",
    ];
    let lines = Vec::from_iter(with_missing_config.chain(others.map(str::to_owned)));

    // For `check-config`, a missing file is a finding.
    let names = lines.iter().map(String::as_str).chain(["check-config"]);
    assert_covers(names, &commands_with("--json"));
    let checked = run(&mut command(&dir, "check-config missing --json"));
    assert_eq!(document("check-config", &checked)["starts"], false);

    for line in lines {
        let ended = run(command(&dir, &line).arg("--json"));
        assert_eq!(ended.code, Some(1), "{line}: {ended:?}");
        assert_error_document(&line, &ended, "failure");
    }
}

#[test]
fn cluster_that_is_down_is_a_result_or_an_error_document() {
    let address = format!("--bootstrap-controller {HOST}:{}", free_port());
    let waiting = cluster_commands_with("--wait").into_iter();
    let waiting = waiting.map(|line| line.replace("--waves", "--node 1") + " --wait 1s");
    let at_once = cluster_commands_with("--json").into_iter();

    in_parallel(at_once.map(str::to_owned).chain(waiting), |line| {
        let dir = TempDir::new().unwrap();
        let ended = run(&mut command(&dir, &format!("{line} {address} --json")));
        assert_eq!(ended.code, Some(3), "{line}: {ended:?}");
        if document(&line, &ended).get("error").is_some() {
            assert_error_document(&line, &ended, "unavailable");
        }
    });
}

#[test]
fn failure_after_the_result_adds_nothing_to_it() {
    let dir = TempDir::new().unwrap();
    let old = dir.path().join("old");
    copy(&fixtures().join("4.4.0/lived/dynamic-stopped"), &old);
    // Without a checkpoint after the corrupt batch, the later records are lost.
    for file in files(&old) {
        if file.extension().is_some_and(|end| end == "checkpoint") {
            fs::remove_file(file).unwrap();
        }
    }
    let mut log = fs::read(old.join(LOG)).unwrap();
    let middle = log.len() / 2;
    log[middle] ^= 1;
    fs::write(old.join(LOG), log).unwrap();

    for line in [
        "state old",
        "diff old --from 3",
        "history old",
        "dump old",
        "dump old --verify",
        "fsck old",
        "status old",
        "rehearse old",
        "recover old --to new --voters 1",
    ] {
        let ended = run(command(&dir, line).arg("--json"));
        assert_ne!(ended.code, Some(0), "{line}: {ended:?}");

        let results = if STREAMS.contains(&name_of(line)) {
            Vec::from_iter(ended.out.lines().map(|text| text.parse().unwrap()))
        } else {
            vec![document(line, &ended)]
        };
        let has_error = results.iter().any(|one| one.get("exitCode").is_some());
        assert!(!results.is_empty() && !has_error, "{line}: {ended:?}");
    }

    // The warning about the lost records is all that explains this failure.
    let line = "history old --topic none --type quota --json";
    assert_error_document(line, &run(&mut command(&dir, line)), "failure");
}

#[test]
fn error_document_stays_out_of_a_backup_on_stdout() {
    let dir = TempDir::new().unwrap();
    let ended = run(&mut command(&dir, "backup missing - --json"));
    assert_eq!(ended.assert(1, r#""kind":"failure""#).out, "");
}
