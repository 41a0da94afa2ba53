//! `kraftd can-stop` beside the route of the same name and the page, and the files of `plan`.

use std::fs;

use kraftd_harness::ports::free_port;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{add_broker, create, start, voter};
use crate::setup::program::output;

/// The command must exit with `code`, and print `text`.
#[track_caller]
fn expect(command: &str, code: i32, text: &str) -> String {
    let ended = output(&Vec::from_iter(command.split(' ')));
    let has_text = ended.out.contains(text) || ended.err.contains(text);
    assert!(ended.code == Some(code) && has_text, "{ended:?}");
    ended.out
}

#[test]
fn command_route_and_page_say_whether_a_broker_can_stop() {
    let (kraftd, client) = start("");
    add_broker(&kraftd, "a");
    create(&kraftd, ["t"]);
    let cluster = format!("--bootstrap-controller=localhost:{}", kraftd.node.port);
    let can_stop =
        |words: &str, code, text: &str| expect(&format!("can-stop {cluster} {words}"), code, text);
    let reason = "2 partitions would go offline: t-0, t-1.";
    // Waiting cannot help, so this returns at once.
    can_stop("--node 7 --wait", 2, &format!("No. {reason}"));
    can_stop(
        "--rack a --allow-unavoidable",
        0,
        "Yes. The cluster can let node 7 stop",
    );
    can_stop("--node 1", 2, "The quorum would have no leader");
    can_stop(
        "--node 7 --remove --allow-unavoidable --wait 2s",
        2,
        "Broker 7 has 2",
    );
    can_stop("--node 8", 1, "no broker or controller 8");
    assert_eq!(can_stop("--waves --max 1", 0, ""), "7\n1\n");
    let dir = kraftd.node.log().display().to_string();
    expect(
        &format!("can-stop {dir} --node=7 --wait"),
        2,
        "cannot be used with",
    );
    expect(
        &format!("can-stop {dir} --node=7 --allow-unavoidable"),
        3,
        "Unknown. A log directory",
    );

    client.await_text("/?view=broker&name=7", reason);
    let route = client.get("/api/v1/can-stop?node=7");
    route.assert(409, reason);
    let mut documents = [
        route.json(),
        can_stop("--node 7 --json", 2, "").parse::<Value>().unwrap(),
    ];
    documents
        .iter_mut()
        .for_each(|it| assert!(it["offset"].take().is_i64()));
    assert_eq!(documents[0], documents[1]);
    for (query, status, text) in [
        ("rack=a&allow-unavoidable=true", 200, "yes"),
        ("node=8", 404, "no broker or controller 8"),
        ("node=7&rack=a", 400, "either"),
    ] {
        client
            .get(&format!("/api/v1/can-stop?{query}"))
            .assert(status, text);
    }
}

#[test]
fn voter_can_stop_until_another_one_dies() {
    let ports = [(); 3].map(|()| free_port());
    let voters = [0, 1, 2].map(|id| voter(id, &ports, ""));
    let cluster = format!("--bootstrap-controller=localhost:{}", ports[0]);
    let can_stop =
        |words: &str, code, text| expect(&format!("can-stop {cluster} {words}"), code, text);
    can_stop("--node=1 --wait=60s", 0, "Yes.");
    for (_, client) in &voters {
        client.await_text("/api/v1/can-stop?node=1", r#""answer":"yes""#);
    }
    voters[2].0.server.signal(Signal::KILL);
    for (_, client) in &voters[..2] {
        assert_ne!(
            client.get("/api/v1/can-stop?node=1").json()["answer"],
            "yes"
        );
        client.await_text("/api/v1/can-stop?node=1", "Wait for voter 2");
    }
    can_stop("--node=2 --wait=60s", 0, "Yes.");
    can_stop("--node=1", 2, "it needs 2 of 3 voters, and would have 1");
    voters[1].0.server.signal(Signal::KILL);
    let route = "/api/v1/can-stop?node=2";
    voters[0]
        .1
        .await_text(route, "No leader for")
        .assert(503, "unknown");
    can_stop("--node=2", 3, "Unknown.");
}

#[test]
fn plan_writes_its_files_and_replaces_none() {
    let ((kraftd, _), dir) = (start(""), tempfile::tempdir().unwrap());
    add_broker(&kraftd, "a");
    create(&kraftd, (0..501).map(|number| format!("t{number}")));
    let cluster = format!("--bootstrap-controller=localhost:{}", kraftd.node.port);
    let plan = |words: &[&str]| output(&[&["plan", &cluster], words].concat());
    plan(&["--drain=7"]).assert(2, "too few other brokers are usable");
    plan(&["--balance", "--topic=t"]).assert(1, "no topic matches");
    let other = kraftd.call(4, &super::registration(8));
    kraftd.call(1, &super::heartbeat(8, other.broker_epoch));

    let [back, batches] = ["back.json", "batches"].map(|it| dir.path().join(it));
    let rollback = format!("--rollback={}", back.display());
    let ended = plan(&[
        "--drain=7",
        &rollback,
        &format!("--batches={}", batches.display()),
    ]);
    ended.assert(
        0,
        "copies 1,002 replicas (the minimum for the distribution below is 1,002)",
    );
    let entries = |text: &str| text.parse::<Value>().unwrap()["partitions"].take();
    let read = |path| entries(&fs::read_to_string(path).unwrap());
    let entry = |broker: i32| json!({"topic": "t0", "partition": 0, "replicas": [broker]});
    assert_eq!(entries(&ended.out)[0], entry(8));
    let parts = [1, 2].map(|it| read(batches.join(format!("batch-0000{it}.json"))));
    let joined = parts.iter().flat_map(|it| it.as_array().unwrap()).cloned();
    assert_eq!(joined.collect::<Value>(), entries(&ended.out));

    let refused = plan(&["--balance", &rollback]);
    assert_eq!(refused.assert(1, "File exists").out, "");
    assert_eq!(read(back)[0], entry(7));
    assert_eq!(read(batches.join("rollback-00001.json"))[0], entry(7));
}
