//! What probes, scrapers and browsers expect.

use super::*;

#[test]
fn probe_of_koperator_finds_only_the_role() {
    let (_kraftd, client) = start("");
    let metrics = client.await_text("/metrics", "state=\"leader\"");
    let prefix = "kafka_server_raft_metrics_current_state_";
    let lines = Vec::from_iter(
        metrics
            .body
            .lines()
            .filter_map(|it| it.strip_prefix(prefix)),
    );
    assert_eq!(
        lines,
        [
            "leader 1",
            r#"info{state="leader", current_state="leader"} 1"#
        ]
    );
}

#[test]
fn only_anonymous_metrics_outside_loopback_admit_any_host() {
    for (host, anonymous, status) in [
        ("", "metrics", 200),
        ("", "all", 200),
        ("", "health", 421),
        (HOST, "metrics", 421),
        (HOST, "all", 421),
    ] {
        let (client, _) = Client::new("");
        let (_, port) = client.address.rsplit_once(':').unwrap();
        let _kraftd = Kraftd::start(&[
            &format!("kraftd.http.listener=http://{host}:{port}"),
            &format!("kraftd.http.anonymous={anonymous}"),
        ]);

        let client = client.with("Host: pod.service.example:9404");
        client.get("/metrics").assert(status, "");
        for path in ["/", "/api/v1/status", "/metrics/"] {
            client.get(path).assert(421, "Unknown host");
        }
    }
}

#[test]
fn head_of_a_request_has_the_documented_limits() {
    for (host, bytes_max) in [(HOST, 768 * 1024), ("", 32 * 1024)] {
        let (client, _) = Client::new("");
        let (_, port) = client.address.rsplit_once(':').unwrap();
        let _kraftd = Kraftd::start(&[&format!("kraftd.http.listener=http://{host}:{port}")]);

        let status = |headers: &str| client.with(headers).open("GET", "/livez").0[9..12].to_owned();
        let rest = "GET /livez HTTP/1.0\r\nA: \r\n\r\n".len();
        for (bytes, expected) in [(bytes_max, "200"), (bytes_max + 1, "431")] {
            assert_eq!(
                status(&format!("A: {}", "a".repeat(bytes - rest))),
                expected
            );
        }
        for (count, expected) in [(100, "200"), (101, "431")] {
            assert_eq!(status(&vec!["A: a"; count].join("\r\n")), expected);
        }
    }
}

#[test]
fn event_source_reconnects_while_the_node_starts() {
    let (client, _) = Client::new("");
    let closed = format!("--bootstrap-controller={HOST}:{}", free_port());
    let mut observer = serve(&mut program::kraftd(&[
        "observe",
        &closed,
        "--http",
        &client.address,
    ]));
    observer.until_says("HTTP listens");
    for path in ["/api/v1/changes", "/page/events"] {
        client.get(path).assert(503, "is starting");
        let reply = client.with("Accept: text/event-stream").get(path);
        reply.assert(200, "\nretry: 1000\n\n");
        assert!(reply.head.contains("content-type: text/event-stream"));
        assert!(!reply.body.contains("\nid:") && !reply.body.contains("\ndata:"));
    }
}
