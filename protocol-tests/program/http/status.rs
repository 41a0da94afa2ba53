//! `kraftd status` beside the route of the same name.

use kraftd_harness::ports::free_port;
use rustix::process::Signal;
use serde_json::Value;

use super::{READY, add_broker, create, start, voter};
use crate::setup::controller::Kraftd;
use crate::setup::program::output;

/// The output of the command, which must exit with `code`.
#[track_caller]
fn status(code: i32, words: &str) -> String {
    let ended = output(&Vec::from_iter(
        ["status"].into_iter().chain(words.split(' ')),
    ));
    assert_eq!(ended.code, Some(code), "{ended:?}");
    if code == 1 { ended.err } else { ended.out }
}

#[track_caller]
fn json(code: i32, words: &str) -> Value {
    serde_json::from_str(&status(code, &format!("--json {words}"))).unwrap()
}

#[test]
fn command_and_route_agree_across_a_snapshot_and_a_restart() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, ["t"]);
    let cluster = format!("--bootstrap-controller localhost:{}", kraftd.node.port);
    let dir = kraftd.node.log().display().to_string();
    let healthy = "Healthy: controller 1 leads. 1 voter, 1 broker, 2 partitions online.";
    assert!(status(0, &cluster).starts_with(healthy));
    let of_topic = status(0, &format!("{cluster} --topic t"));
    let first = "Healthy: no check has found a problem in topic t.\nChecked: ";
    assert!(of_topic.starts_with(first), "{of_topic}");
    assert!(status(3, &dir).contains("Unknown: the metadata log ends at "));
    assert!(status(1, &format!("{dir} --topic x")).contains("no topic 'x'"));

    kraftd.call(1, &heartbeat.with_want_fence(true));
    let route = client.await_text("/api/v1/status?topic=t", "Broker 7 stopped responding");
    let (route, command) = (route.json(), json(2, &format!("{cluster} --topic t")));
    assert!(
        route
            .as_object()
            .unwrap()
            .keys()
            .eq(command.as_object().unwrap().keys())
    );
    for key in [
        "clusterId",
        "summary",
        "findings",
        "affected",
        "explanations",
    ] {
        assert_eq!(route[key], command[key], "{key}");
    }
    assert!(
        status(2, &cluster)
            .starts_with("Critical: broker 7 stopped responding, and was fenced at ")
    );

    kraftd.server.signal(Signal::USR1);
    kraftd.await_line("wrote the snapshot");
    let _kraftd = Kraftd::start_until(kraftd.stop(), "kraftd started");
    client.await_text("/readyz", READY);
    let since = &route["findings"][0]["since"];
    let restarted = client.await_text("/api/v1/status", "Broker 7 stopped responding");
    assert_eq!(&restarted.json()["findings"][0]["since"], since);
    assert_eq!(&json(2, &dir)["findings"][0]["since"], since);
}

#[test]
fn command_names_a_missing_leader_and_is_unsure_without_a_response() {
    let ports = [(); 3].map(|()| free_port());
    let cluster = format!("--bootstrap-controller localhost:{}", ports[0]);
    assert_eq!(json(3, &cluster)["verdict"], "unknown");
    let _alone = voter(0, &ports, "");
    let status = json(2, &cluster);
    assert_eq!(status["findings"][0]["check"], "no-leader");
    assert!(status["partitions"].is_null());
}
