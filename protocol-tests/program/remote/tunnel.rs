//! Controllers that reach each other at their advertised addresses, while commands cannot.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use kraftd_harness::process::{WAIT_MAX, poll};
use kraftd_harness::proxy::{accept_in_background, forward};
use rustix::process::Signal;
use serde_json::Value;

use super::*;
use crate::setup::controller::Kraftd;
use crate::setup::node::{CLUSTER, Node, static_voters};
use crate::setup::program::serve;

/// A port that forwards only the connections of the voters 0 to 2, by their client id.
fn inner_address(target: u16) -> u16 {
    let port = free_port();
    let listener = TcpListener::bind((HOST, port)).unwrap();
    accept_in_background(listener, move |mut client| {
        let mut header = [0; 14];
        client.read_exact(&mut header)?;
        let mut id = vec![0; header[13].into()];
        client.read_exact(&mut id)?;
        if !matches!(id[..], [.., b'-', b'0'..=b'2']) || id.ends_with(b"--1") {
            return Ok(());
        }

        let server = TcpStream::connect((HOST, target))?;
        forward(&client, &server, &[&header, &id[..]].concat())
    });
    port
}

/// The leader, once `quorum` has these findings.
#[track_caller]
fn await_leader(ports: &[u16], checks: &[&str]) -> usize {
    let (mut quorum, _dir) = command("quorum --json", ports, "");
    let mut report = Value::Null;
    let leader = poll(WAIT_MAX, || {
        report = serde_json::from_str(&run(&mut quorum).out).unwrap();
        let found = report["findings"].as_array()?.iter().map(|it| &it["check"]);
        let is_expected = found.eq(checks) && report["highWatermark"].as_i64() > Some(5);
        report["leaderId"].as_u64().filter(|_| is_expected)
    });
    leader
        .unwrap_or_else(|| panic!("{report}"))
        .try_into()
        .unwrap()
}

#[test]
fn commands_work_through_the_leader_or_name_its_address() {
    let nodes = [(); 3].map(|()| Node::new());
    let given = nodes.each_ref().map(|it| it.port);
    let inner = given.map(inner_address);
    let start = |(id, node): (usize, Node)| {
        let advertised = format!("advertised.listeners=CONTROLLER://{HOST}:{}", inner[id]);
        node.configure_as(id, &format!("{}\n{advertised}", static_voters(0, &inner)));
        node.format(CLUSTER, &[]).assert(0, "");
        Kraftd::start_until(node, "")
    };
    let mut voters = Vec::from_iter(nodes.into_iter().enumerate().map(start));
    let leader = await_leader(&given, &[]);
    voters[leader].server.signal(Signal::USR1);
    voters[leader].await_line("wrote the snapshot");
    let (at_leader, at_follower) = ([given[leader]], [given[(leader + 1) % 3]]);
    for words in ["state", "dump", "backup file"] {
        check(words, &at_leader, "", (0, ""));
    }
    let report = check("quorum", &at_leader, "", (0, "The report is incomplete"));
    assert!(
        !report.contains("No problems") && !report.contains("unreachable"),
        "{report}"
    );

    let address = format!("at {HOST}:{}: ", inner[leader]);
    let report = check("quorum", &at_follower, "", (3, &address));
    assert!(
        report.contains("out-of-reach") && !report.contains("Start "),
        "{report}"
    );
    check(
        "backup file",
        &at_follower,
        "default.api.timeout.ms=1900",
        (3, &address),
    );

    let http = format!("{HOST}:{}", free_port());
    let (mut observe, _dir) = command(&format!("observe --follow --http {http}"), &given, "");
    let mut observer = serve(&mut observe);
    observer.until_says("Printing the changes");
    let has_lag_of_voters = || {
        let mut tcp = TcpStream::connect(&http).unwrap();
        tcp.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let metrics = io::read_to_string(tcp).unwrap();
        metrics
            .contains("\nkraftd_voter_lag_records{")
            .then_some(())
    };
    assert!(poll(WAIT_MAX, has_lag_of_voters).is_some());
    voters[leader].server.kill();
    let others = [1, 2].map(|step| given[(leader + step) % 3]);
    let next = await_leader(&others, &["unreachable"]);
    voters[next].set("", "log.cleaner.threads", 7);
    observer.until_says("log.cleaner.threads");
    observer.until_says(&format!("node {next}, through {HOST}:{}", given[next]));
}
