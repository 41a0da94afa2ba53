//! `--wait`, which four commands share.

use kraftd_harness::process::{WAIT_MAX, poll};
use kraftd_harness::terminal::start_in_terminal;
use serde_json::Value;

use super::*;
use crate::setup::controller::AUTHORIZER;
use crate::setup::node::{CLUSTER, Node};
use crate::setup::requests::{fetch, heartbeat, registration};

const WAITING: [&str; 3] = [
    "status --ignore no-broker-registered",
    "quorum",
    "protections",
];
const NOTE: &str = "kraftd: waiting: ";

#[test]
fn commands_wait_for_a_controller_that_starts_later() {
    let node = Node::new();
    node.configure_as(1, "kraftd.protections.enable=false");
    node.format(CLUSTER, &["--standalone"]).assert(0, "");

    let mut running = WAITING.map(|words| {
        let words = format!("{words} --wait --json");
        let (command, dir) = command(&words, &[node.port], "client.id=me");
        let mut process = start_in_terminal(command);
        process.until_says(NOTE);
        (process, dir)
    });
    let _controller = Kraftd::start_until(node, "active controller in epoch");

    for (process, _) in &mut running {
        assert!(process.until_ends().success());
        assert_eq!(process.lines_with("{\"").len(), 1);
        // Each attempt reads the client config, and has the same note about it.
        assert!(process.lines_with("no effect here").len() <= 1);
    }
}

#[test]
fn status_waits_until_a_broker_is_unfenced() {
    let controller = Kraftd::start(&[]);
    let epoch = controller.call(4, &registration(7)).broker_epoch;
    let (command, _dir) = command("status --wait --json", &[controller.node.port], "");
    let mut status = start_in_terminal(command);
    status.until_says("waiting: Broker 7");

    let has_ended = poll(WAIT_MAX, || {
        controller.call(1, &heartbeat(7, epoch));
        controller.call(17, &fetch(7, 0));
        (!status.is_running()).then_some(())
    });
    assert!(has_ended.is_some() && status.until_ends().success());
    assert_eq!(status.lines_with("\"verdict\":").len(), 1);
}

#[test]
fn last_result_is_printed_when_the_time_is_up() {
    let dead = free_port();
    for words in ["status", "quorum", "can-stop --node 1"] {
        let (mut command, _dir) = command(&format!("{words} --wait 2s --json"), &[dead], "");
        let ended = run(&mut command);
        assert_eq!(ended.code, Some(3), "{ended:?}");
        assert!(ended.out.parse::<Value>().is_ok(), "{ended:?}");
    }
    check(
        "protections --wait 1s",
        &[dead],
        "",
        (3, "voters are unknown"),
    );
}

#[test]
fn commands_wait_for_a_bootstrap_broker_and_for_a_registration() {
    let controller = Kraftd::start(&[]);
    let at_broker = format!("--bootstrap-server {HOST}:{}", free_port());
    let at_controller = format!("--bootstrap-controller {HOST}:{}", controller.node.port);
    let lines = WAITING.map(|words| format!("{words} {at_broker}"));

    for words in lines
        .into_iter()
        .chain([format!("status --broker 7 {at_controller}")])
    {
        let (command, _dir) = command(&format!("{words} --wait"), &[], "");
        start_in_terminal(command).until_says(NOTE);
    }
}

/// Without a time limit, a command that waited here would never end.
#[test]
fn mistakes_end_the_wait() {
    let (_controller, [_, tls, sasl, ..]) = ports::controller();
    let guarded = Kraftd::start(&[AUTHORIZER]);
    let wrong_password = ports::login("PLAIN", "plain.Plain", "wrong");
    let mistakes = [
        (free_port(), "security.protocol=TLS"),
        (tls, ""),
        (tls, "security.protocol=SSL"),
        (sasl, &wrong_password),
        (guarded.node.port, ""),
    ];
    for words in WAITING.into_iter().chain(["can-stop --node 1"]) {
        for (port, settings) in mistakes {
            let (command, _dir) = command(&format!("{words} --wait"), &[port], settings);
            let mut process = start_in_terminal(command);
            let is_final = !process.until_ends().success() && process.lines_with(NOTE).is_empty();
            assert!(is_final, "{words} with {settings:?}");
        }
    }

    check("status --wait 5", &[sasl], "", (2, "with its unit"));
    check("quorum --wait --watch", &[sasl], "", (2, "cannot be used"));
    let on_files = ["status", guarded.node.root(), "--wait"];
    run(&mut kraftd(&on_files)).assert(2, "cannot be used");
}
