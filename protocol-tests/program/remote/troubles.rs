//! Each command against each trouble: the command ends, and names the cause and the remedy.
//! `compat/commands/client_view.rs` has the rows that need brokers.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use kraftd_harness::process::{WAIT_MAX, poll};

use super::*;
use crate::setup::controller::AUTHORIZER;
use crate::setup::node::{CLUSTER, Node, static_voters};

/// The commands that have no answer without the log.
const READERS: [&str; 9] = [
    "state",
    "diff --from 2",
    "dump",
    "backup file",
    "history",
    "plan --balance",
    "elect",
    "rehearse",
    "access --topic a --operation read",
];
const CAN_STOP: &str = "can-stop --node 1";

/// `codes` are those of the [`READERS`] with `can-stop`, and of `status`.
fn row(options: &str, ports: &[u16], settings: &str, codes: [i32; 2], parts: [&str; 2]) {
    let readers = READERS.map(|it| (it, (codes[0], parts[0])));
    let others = [
        ("status", (codes[1], parts[1])),
        (CAN_STOP, (codes[0], parts[1])),
    ];
    thread::scope(|scope| {
        for (words, expected) in readers.into_iter().chain(others) {
            scope.spawn(move || check(&format!("{words}{options}"), ports, settings, expected));
        }
    });
}

#[test]
fn dead_address() {
    let (controller, dead) = (Kraftd::start(&[]), free_port());
    let refused = format!("at {HOST}:{dead}: Connection refused");
    row("", &[dead], "", [3, 3], [&refused; 2]);
    let option = format!(" --bootstrap-server {HOST}:{dead}");
    let refused = format!("--bootstrap-server {refused}");
    row(&option, &[], "", [1, 1], [&refused; 2]);
    check(
        &format!("status{option}"),
        &[],
        "",
        (1, "use --bootstrap-controller"),
    );
    for (words, expected) in [
        (
            "status --ignore no-broker-registered",
            (3, "controller 1 leads"),
        ),
        ("state", (0, "metadataVersion")),
        ("quorum", (0, "leader")),
    ] {
        let text = check(
            &format!("{words}{option}"),
            &[controller.node.port],
            "",
            expected,
        );
        assert!(text.contains(&refused), "{text}");
    }
}

#[test]
fn wrong_login_and_each_missing_right() {
    let (node, sasl) = (Node::new(), free_port());
    let entry = format!("{SECURITY}.plain.PlainLoginModule required");
    node.configure(&format!(
        "listeners=P://localhost:{},S://{HOST}:{sasl}\ncontroller.listener.names=P,S\n\
         listener.security.protocol.map=P:PLAINTEXT,S:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\n{AUTHORIZER}\nsuper.users=User:ANONYMOUS\n\
         listener.name.s.plain.sasl.jaas.config={entry} user_describe=b user_alter=b user_fetch=b;",
        node.port
    ));
    node.format(CLUSTER, &["--standalone"]).assert(0, "");
    let controller = Kraftd::start_until(node, "active controller in epoch");
    for (user, operation) in [("User:alter", 7), ("User:describe", 8), ("User:fetch", 9)] {
        controller.allow(user, operation, (4, "kafka-cluster"));
    }
    let login = |user: &str| {
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config={entry} username={user} password=b;"
        )
    };
    let id = &*format!(" --cluster-id {CLUSTER}");
    for (options, settings, code, part) in [
        (
            "",
            String::new(),
            3,
            "set security.protocol=SASL_PLAINTEXT in --command-config",
        ),
        (
            "",
            login("alter").replace("=b", "=c"),
            3,
            "check sasl.jaas.config in --command-config",
        ),
        ("", login("describe"), 1, "lacks CLUSTER_ACTION and ALTER"),
        (id, login("describe"), 3, "lacks CLUSTER_ACTION on"),
        ("", login("alter"), 3, "lacks CLUSTER_ACTION on"),
        (
            "",
            login("fetch"),
            1,
            "lacks ALTER on the cluster (with --cluster-id",
        ),
    ] {
        row(options, &[sasl], &settings, [code, 3], [part; 2]);
    }
    check(&format!("state{id}"), &[sasl], &login("fetch"), (0, ""));
    for words in ["status", "can-stop --wait --node 1"] {
        check(
            &format!("{words}{id}"),
            &[sasl],
            &login("fetch"),
            (3, "has DESCRIBE on"),
        );
    }
}

type Pass = fn(&TcpStream, &TcpStream) -> io::Result<()>;

fn unchanged(mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
    io::copy(&mut from, &mut to).map(drop)
}

fn without_fetches_of_voters(mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        from.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        from.read_exact(&mut frame)?;
        let id = frame[10..].strip_prefix(b"raft-client-");
        if frame[1] == 1 && matches!(id, Some([b'1' | b'2', ..])) {
            return io::copy(&mut from, &mut io::sink()).map(drop);
        }
        to.write_all(&[&length, &frame[..]].concat())?;
    }
}

/// At most 10 kB/s.
fn slowly(mut from: &TcpStream, mut to: &TcpStream) -> io::Result<()> {
    let mut part = [0; 500];
    while let length @ 1.. = from.read(&mut part)? {
        to.write_all(&part[..length])?;
        thread::park_timeout(Duration::from_micros(100 * length as u64));
    }
    Ok(())
}

/// Starts a voter behind a link at its port in `voters`, whose ids begin with 1.
fn behind_link(id: usize, voters: &[u16], [requests, responses]: [Pass; 2]) -> Kraftd {
    let (node, port) = (Node::new(), voters[id - 1]);
    let (listener, target) = (TcpListener::bind((HOST, port)).unwrap(), node.port);
    let forward = move |client: TcpStream| -> io::Result<()> {
        let server = TcpStream::connect((HOST, target))?;
        for (pass, from, to) in [(requests, &client, &server), (responses, &server, &client)] {
            let (from, to) = (from.try_clone()?, to.try_clone()?);
            thread::spawn(move || (pass(&from, &to), to.shutdown(Shutdown::Both)));
        }
        Ok(())
    };
    thread::spawn(move || {
        listener
            .incoming()
            .flatten()
            .for_each(|it| drop(forward(it)))
    });
    let lines = format!(
        "{}\nadvertised.listeners=CONTROLLER://{HOST}:{port}\n\
         controller.quorum.fetch.timeout.ms=120000",
        static_voters(1, voters)
    );
    node.configure_as(id, &lines);
    node.format(CLUSTER, &[]).assert(0, "");
    Kraftd::start_until(node, "kraftd started")
}

#[test]
fn no_leader_and_then_no_commits() {
    let ports = [free_port(), free_port()];
    let start = |id| behind_link(id, &ports, [without_fetches_of_voters, unchanged]);
    let (id, limit) = (
        format!(" --cluster-id {CLUSTER}"),
        "default.api.timeout.ms=2000",
    );
    let _first = start(1);
    row(
        &id,
        &ports,
        limit,
        [3, 2],
        ["`kraftd quorum`", "leader responds"],
    );
    let _second = start(2);
    let (mut quorum, _dir) = command("quorum", &ports, "");
    let has_leader = || {
        run(&mut quorum)
            .out
            .contains("has not fetched")
            .then_some(())
    };
    assert!(poll(WAIT_MAX, has_leader).is_some());
    thread::scope(|scope| {
        const CRITICAL: &str = "Critical: the leader has committed nothing";
        scope.spawn(|| check(&format!("status{id}"), &ports, limit, (2, CRITICAL)));
        row(&id, &ports, limit, [3, 2], ["sent no committed records"; 2]);
    });
}

/// One response takes longer than both limits.
#[test]
fn slow_copy_goes_on() {
    let ports = [free_port()];
    let controller = behind_link(1, &ports, [unchanged, slowly]);
    check(
        &format!("state --cluster-id {CLUSTER}"),
        &ports,
        "",
        (0, ""),
    );
    for key in ["first.key", "second.key"] {
        controller.set("", key, "x".repeat(25_000));
    }
    thread::scope(|scope| {
        for words in ["dump", "backup file", "state", "history"] {
            scope.spawn(move || check(words, &ports, "default.api.timeout.ms=2000", (0, "")));
        }
    });
}
