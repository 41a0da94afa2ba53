//! Without a terminal, a run that succeeds prints only warnings to stderr.

use std::fs;
use std::process::Stdio;

use kraftd_harness::process::{run, run_as_is};
use kraftd_harness::terminal::start_in_terminal;
use kraftd_test_support::fixtures;

use super::*;
use crate::setup::controller::{AUTHORIZER, Kraftd};

#[test]
fn successful_commands_are_silent_but_in_a_terminal() {
    let controller = Kraftd::start(&[
        AUTHORIZER,
        "super.users=User:ANONYMOUS",
        // Without brokers, the state of the protections would be unknown.
        "kraftd.protections.enable=false",
    ]);
    controller.allow("User:shop", 3, (2, "orders"));
    let dir = TempDir::new().unwrap();
    // Kafka's tools use this config, and kraftd does not.
    fs::write(dir.path().join("client"), "client.id=nightly").unwrap();
    let address = format!("localhost:{}", controller.node.port);
    let save =
        format!("profile save prod --bootstrap-controller {address} --command-config client");
    run(&mut command(&dir, &save)).assert(0, "");

    // `observe` logs to stderr, `plan` prints its report there, and `rehearse` cannot succeed on
    // a log without decisions.
    let lines = CLUSTER_COMMANDS.into_iter();
    let with_json = commands_with("--json");
    for line in lines.filter(|line| !["observe", "plan", "rehearse"].contains(&name_of(line))) {
        assert!(with_json.contains(name_of(line)), "{line}");
        for options in ["", "--json --profile prod --timeout 10m"] {
            let ended = run(&mut command(&dir, &format!("{line} {options}")));
            assert_eq!(ended.assert(0, "").err, "", "{line}");
            let _ = fs::remove_file(dir.path().join("backup.tgz"));
        }
    }

    let mut backup = command(&dir, "backup -");
    let ended = run_as_is(backup.stdout(Stdio::null()).stderr(Stdio::piped()));
    assert_eq!(ended.assert(0, "").err, "");

    let mut shown = start_in_terminal(command(&dir, "can-stop --waves"));
    for text in [
        "using the profile prod",
        "no effect here",
        "each line lists",
    ] {
        shown.until_says(text);
    }
}

#[test]
fn directory_of_a_java_node_is_read_silently() {
    let dir = TempDir::new().unwrap();
    let source = fixtures().join("4.4.0/lived/dynamic-killed");
    for words in ["backup DIR file", "state DIR", "history DIR --json"] {
        let line = words.replace("DIR", source.to_str().unwrap());
        assert_eq!(run(&mut command(&dir, &line)).assert(0, "").err, "");
    }

    let state = command(&dir, &format!("state {} features", source.display()));
    start_in_terminal(state).until_says("committed");
}

#[test]
fn warnings_stay() {
    let dir = TempDir::new().unwrap();
    let source = fixtures().join("4.4.0/lived/dynamic-stopped");
    for (words, warning) in [
        (
            "history DIR --json --since 2001-01-01",
            "later than --since",
        ),
        ("diff DIR --from 2001-01-01", "before the start"),
    ] {
        let line = words.replace("DIR", source.to_str().unwrap());
        run(&mut command(&dir, &line)).assert(0, warning);
    }
}
