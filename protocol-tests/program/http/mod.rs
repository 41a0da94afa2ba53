//! HTTP of real kraftd processes, without a browser; `make page` runs the tests with one.

mod client;
mod clients;
mod dashboards;
mod golden;
mod graph;
mod health;
mod logins;
mod maintenance;
mod page;
mod page_answers;
mod permission;
mod recent_changes;
mod recurring;
mod search;
mod session;
mod source;
mod status;
mod times;
mod token;
mod undo;
mod unobserved;
pub(super) mod views;

use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kafka_protocol::messages as m;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::protocol::StrBytes;
use kraftd_harness::ports::free_port;
use kraftd_test_support::root;
use rustix::process::Signal;

use self::client::{Client, read_until};
use crate::setup::controller::{AUTHORIZER, Kraftd};
use crate::setup::node::{CLUSTER, HOST, Node, static_voters};
use crate::setup::program::{self, serve};
use crate::setup::requests::{fetch, heartbeat, registration};

const SUPER_USERS: &str = "super.users=User:ANONYMOUS;User:admin";
const READY: &str = r#""ready":true"#;

fn start(more: &str) -> (Kraftd, Client) {
    let (client, line) = Client::new("");
    let kraftd = Kraftd::start(&[&line, "broker.session.timeout.ms=600000", more]);
    let client = client.with_token_in(kraftd.node.root());
    client.await_text("/readyz", READY);
    (kraftd, client)
}

/// Registers and unfences broker 7; returns its heartbeat.
fn add_broker(kraftd: &Kraftd, rack: &'static str) -> m::BrokerHeartbeatRequest {
    let registered = kraftd.call(4, &registration(7).with_rack(Some(rack.into())));
    assert_eq!(registered.error_code, 0);
    let heartbeat = heartbeat(7, registered.broker_epoch);
    assert!(!kraftd.call(1, &heartbeat).is_fenced);
    heartbeat
}

/// Creates topics of two partitions.
fn create(kraftd: &Kraftd, names: impl IntoIterator<Item = impl ToString>) {
    let topics = names.into_iter().map(|name| {
        CreatableTopic::default()
            .with_name(StrBytes::from(name.to_string()).into())
            .with_num_partitions(2)
            .with_replication_factor(1)
    });
    let response = kraftd.call(
        7,
        &m::CreateTopicsRequest::default().with_topics(topics.collect()),
    );
    assert!(
        response.topics.iter().all(|it| it.error_code == 0),
        "{response:?}"
    );
}

#[test]
fn long_list_of_topics_has_those_in_trouble_first() {
    let (kraftd, client) = start("");
    let named = |letter| (0..120).map(move |number| format!("{letter}{number:03}"));
    let first = add_broker(&kraftd, "a");
    create(&kraftd, named('m').rev());
    kraftd.call(1, &first.clone().with_want_fence(true));
    let second = heartbeat(8, kraftd.call(4, &registration(8)).broker_epoch);
    assert!(!kraftd.call(1, &second).is_fenced);
    // The topics in trouble come last, both by name and in the image.
    create(&kraftd, named('z').rev());
    kraftd.call(1, &first);
    kraftd.call(1, &second.with_want_fence(true));
    client.await_text("/api/v1/status", "240 partitions are offline: z000-0");
    for (sort, letters) in [("", ['z', 'm']), ("&sort=name", ['m', 'z'])] {
        let mut listed = Vec::new();
        for page in 1..=3 {
            let response = client.get(&format!("/?view=topics&page={page}{sort}"));
            response.assert(200, &format!("Page {page} of 3"));
            let (_, table) = response.body.split_once("<tbody>").unwrap();
            listed.extend(
                table
                    .split("view=topic&amp;name=")
                    .skip(1)
                    .map(|link| link[..4].to_owned()),
            );
        }
        assert_eq!(listed, Vec::from_iter(letters.into_iter().flat_map(named)));
    }
}

#[test]
fn metrics_status_and_page_follow_the_cluster() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, (0..150).map(|number| format!("t{number:03}")));
    client.await_text("/", "1 of 1 voter in sync, 1 broker, 300 partitions online");
    let second = client.get("/?view=topics&page=2");
    second.assert(200, ">t100<");
    assert_eq!(second.body.matches("name=t").count(), 50);
    let found = client.get("/?view=search&q=T149").body;
    let (topics, _) = found.split_once("<h2>Changes").unwrap();
    assert_eq!(topics.matches("name=t").count(), 1);
    kraftd.call(1, &heartbeat.with_want_fence(true));
    let cause = "Broker 7 stopped responding, and was fenced at ";
    let status = client.await_text("/api/v1/status", cause).json();
    assert_eq!(status["verdict"], "critical");
    let effect = "300 partitions are offline: t000-0, t000-1, t001-0, t001-1, t002-0 and 295 more.";
    let summary = status["summary"].as_str().unwrap();
    assert!(summary.starts_with(cause) && summary.ends_with(effect));
    assert_eq!(status["reasons"][1]["text"], effect);
    for (query, listed) in [("", 100), ("all=true", 300), ("topic=t007", 2)] {
        let status = client.get(&format!("/api/v1/status?{query}")).json();
        assert_eq!(
            status["affected"]["offline"].as_array().unwrap().len(),
            listed
        );
        assert_eq!(status["truncated"], listed == 100);
    }
    client
        .get("/?view=partitions&state=offline")
        .assert(200, "Page 1 of 3");
    let metrics = client.await_text(
        "/metrics",
        "\nkafka_controller_kafkacontroller_activecontrollercount 1",
    );
    for (series, value) in [
        ("kafka_controller_kafkacontroller_fencedbrokercount", 1.0),
        ("kafka_controller_kafkacontroller_globaltopiccount", 150.0),
        (
            r#"kafka_server_raftmetrics_current_state{current_state="leader"}"#,
            1.0,
        ),
        (
            r#"kafka_server_metadataloader_finalizedlevel{featurename="kraftVersion"}"#,
            1.0,
        ),
        ("kafka_server_raftmetrics_current_vote", 1.0),
        (r#"kraftd_partitions{state="offline"}"#, 300.0),
        (
            r#"kraftd_findings{check="broker-down",severity="critical"}"#,
            1.0,
        ),
        (
            r#"kraftd_request_duration_seconds_count{request="BrokerHeartbeat"}"#,
            2.0,
        ),
    ] {
        assert_eq!(metrics.metric(series), value, "{series}");
    }
    assert!(metrics.metric("process_resident_memory_bytes") > 1e6);
}

#[test]
fn changes_resume_and_their_offsets_lead_to_earlier_states() {
    let (kraftd, client) = start("");
    add_broker(&kraftd, "a");
    let (_, mut events) = client.open("GET", "/api/v1/changes");
    create(&kraftd, ["first"]);
    read_until(&mut events, r#""path":"topics/byName/first""#);
    let id = read_until(&mut events, "id: ");
    let offset = id.trim().strip_prefix("id: ").unwrap();
    create(&kraftd, ["second"]);
    let resumed = client.with(&format!("Last-Event-ID: {offset}"));
    let (_, mut events) = resumed.open("GET", "/api/v1/changes?after=0");
    assert!(!read_until(&mut events, "byName/second").contains("byName/first"));

    assert_eq!(
        client.get("/api/v1/image/topics/byName/second/1").json()["leader"],
        7
    );
    let earlier = client.get(&format!("/api/v1/image/topics/byName?at={offset}"));
    assert!(earlier.json().as_object().unwrap().keys().eq(["first"]));
    assert!(earlier.head.contains(&format!("kraftd-offset: {offset}\r")));
    let diff = client.get(&format!("/api/v1/diff?from={offset}"));
    diff.assert(
        200,
        r#""change":"added","type":"topic","path":"topics/byName/second""#,
    );
    client
        .get("/api/v1/image/topics/byName?at=now")
        .assert(200, "second");
    let page = client.get(&format!("/?at={offset}"));
    page.assert(200, ">first<");
    assert!(!page.body.contains(">second<"));
    client
        .get(&format!("/?view=diff&at={offset}"))
        .assert(200, ">second<");

    create(&kraftd, 0..1_500);
    client.await_text("/api/v1/status", r#""total":1502"#);
    let large = client.get("/api/v1/image/topics");
    assert!(!large.head.contains("content-length"), "it is streamed");
    assert_eq!(large.json()["byName"].as_object().unwrap().len(), 1_502);
}

#[test]
fn log_has_the_reason_of_a_refused_topic() {
    let (kraftd, _) = start("");
    add_broker(&kraftd, "a");
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from("wide").into())
        .with_num_partitions(1)
        .with_replication_factor(3);
    kraftd.call(
        7,
        &m::CreateTopicsRequest::default().with_topics(vec![topic]),
    );
    let log = kraftd.server.stop_with_log();
    let line = log
        .lines()
        .find(|it| it.contains("Refused the new topic wide"));
    assert!(line.is_some_and(|it| it.contains("only 1 broker")), "{log}");
}

#[test]
fn long_answers_are_streamed_with_their_status() {
    let (kraftd, client) = start("broker.session.timeout.ms=600000");
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, (0..2_500).map(|number| format!("{number:0240}")));
    client.await_text("/api/v1/status", r#""total":5000"#);
    let stop = client.get("/api/v1/can-stop?node=7&all=true");
    stop.assert(409, r#""answer":"no""#);
    let fence = heartbeat.with_want_fence(true);
    assert_eq!(kraftd.call(1, &fence).error_code, 0);
    client.await_text("/api/v1/status", r#""offline":5000"#);
    let status = client.get("/api/v1/status?all=true");
    for (answer, list) in [
        (stop, "/outcomes/goesOffline"),
        (status, "/affected/offline"),
    ] {
        assert!(!answer.head.contains("content-length"), "it is streamed");
        let document = answer.json();
        let names = document.pointer(list).unwrap().as_array().unwrap();
        assert_eq!(names.len(), 5_000);
        assert_eq!(names[4_999], format!("{:0240}-1", 2_499));
    }
}

#[test]
fn text_of_users_stays_text_and_secrets_stay_hidden() {
    let (kraftd, client) = start(&[AUTHORIZER, SUPER_USERS].join("\n"));
    add_broker(&kraftd, "<i>rack");
    kraftd.allow("User:<i>eve", 3, (3, "\"><i>"));
    kraftd.set("7", "<i>key", "hunter2");
    client.await_text("/", "&lt;i&gt;key");
    for view in [
        "",
        "brokers",
        "acls",
        "configs",
        "changes",
        "diff&at=0",
        "search&q=%22%3E%3Ci%3E",
        "topic&name=%3Ci%3E",
        "%3Ci%3E",
    ] {
        let page = client.get(&format!("/?view={view}"));
        assert!(page.body.contains("&lt;i&gt;"), "{view}: {page:?}");
        assert!(
            !page.body.contains("<i>") && !page.body.contains("hunter2"),
            "{view}"
        );
        assert!(
            page.head
                .contains("content-security-policy: default-src 'none'")
        );
    }
    client
        .get("/?view=search&q=hunter")
        .assert(200, "Nothing matches");
    for path in ["image", "diff?from=0", "changes?after=-1"] {
        let (_, mut body) = client.open("GET", &format!("/api/v1/{path}"));
        assert!(
            !read_until(&mut body, "<i>key").contains("hunter2"),
            "{path}"
        );
    }
}

#[test]
fn invalid_requests_get_a_reason_and_idle_clients_block_no_probe() {
    let (kraftd, client) = start("kraftd.http.hosts=ctl.example");
    for (path, status, text) in [
        ("/api/v1/images", 404, "No route"),
        ("/api/v1/image/topic", 404, "similar: topics"),
        ("/api/v1/image?offset=1", 400, "Unknown parameter 'offset'"),
        ("/api/v1/image?at=noon", 400, "Invalid 'at'"),
        ("/api/v1/image?at=99999999", 404, "99999999"),
        ("/api/v1/status?topic=x", 404, "no topic 'x'"),
        ("/api/v1/status?broker=x", 400, "Invalid 'broker'"),
        ("/api/v1/diff", 400, "'from' is missing"),
        (
            "/api/v1/changes?after=9223372036854775807",
            400,
            "Invalid 'after'",
        ),
        ("/?at=noon", 400, "Invalid 'at'"),
        ("/?view=quorum&page=4294967295", 200, "voter-1"),
        (&format!("/?q={}", "a".repeat(3_000)), 400, "longer than"),
    ] {
        client.get(path).assert(status, text);
    }
    assert!(client.open("POST", "/").0.contains(" 405 "));
    for (host, status) in [
        ("CTL.example:80", 200),
        ("[::1]:1", 200),
        ("localhost.example", 421),
    ] {
        client
            .with(&format!("Host: {host}"))
            .get("/")
            .assert(status, "");
    }
    for (target, status) in [("document", 200), ("image", 403)] {
        let headers = format!("Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: {target}");
        client.with(&headers).get("/").assert(status, "");
    }
    let (_, mut oldest) = client.open("GET", "/api/v1/changes");
    let mut idle = Vec::new();
    for _ in 0..130 {
        idle.push(TcpStream::connect(&client.address).unwrap());
    }
    client.get("/livez").assert(200, "");
    add_broker(&kraftd, "a");
    read_until(&mut oldest, "cluster/brokers/7");
    let _streams: Vec<_> = (0..130)
        .map(|_| client.open("GET", "/page/events"))
        .collect();
    oldest.read_to_end(&mut Vec::new()).unwrap();
    client.get("/livez").assert(200, r#""live":true"#);
}

#[test]
fn https_needs_a_user_of_the_cluster_with_permissions() {
    let store = root().join("fixtures/tls/server.pem");
    let (client, line) = Client::new("https://");
    let kraftd = Kraftd::start_as(
        &[
            "--add-scram",
            "SCRAM-SHA-256=[name=admin,password=a:1]",
            "--add-scram",
            "SCRAM-SHA-512=[name=bob,password=b]",
        ],
        &[
            &line,
            AUTHORIZER,
            SUPER_USERS,
            "kraftd.http.anonymous=health",
            "listener.name.http.ssl.keystore.type=PEM",
            &format!(
                "listener.name.http.ssl.keystore.location={}",
                store.display()
            ),
        ],
    );
    client.await_text("/readyz", READY);
    for path in [
        "/",
        "/metrics",
        "/api/v1/image",
        "/api/v1/changes",
        "/page/events",
    ] {
        assert!(
            client.get(path).head.contains("www-authenticate: Basic"),
            "{path}"
        );
    }
    let user = |login| {
        client.with(&format!(
            "Authorization: Basic {}",
            BASE64_STANDARD.encode(login)
        ))
    };
    for login in ["admin:b", "ANONYMOUS:"] {
        user(login).get("/").assert(401, "Log in");
    }
    let metrics = user("admin:a:1").await_text("/metrics", "kraftd_info");
    assert!(metrics.metric("kraftd_failed_logins_total") >= 2.0);
    assert!(metrics.metric(r#"kraftd_certificate_expiry_seconds{listener="HTTP"}"#) > 0.0);
    let bob = user("bob:b");
    bob.get("/metrics").assert(403, "Describe on the cluster");
    kraftd.allow("User:bob", 8, (4, "kafka-cluster"));
    bob.await_text("/metrics", "kraftd_info");
    bob.get("/").assert(403, "DescribeConfigs on the cluster");
    kraftd.allow("User:bob", 10, (4, "kafka-cluster"));
    bob.await_text("/", "DescribeConfigs on the topic *");
    kraftd.allow("User:bob", 10, (2, "*"));
    bob.await_text("/?view=users", "SCRAM-SHA-512");
}

#[test]
fn observer_denies_users_without_permissions_in_a_cluster_without_acls() {
    let user = "SCRAM-SHA-256=[name=bob,password=b]";
    let kraftd = Kraftd::start_as(&["--add-scram", user], &[AUTHORIZER, SUPER_USERS]);
    let (dir, (client, line)) = (tempfile::tempdir().unwrap(), Client::new(""));
    std::fs::write(
        dir.path().join("file"),
        line + "\nkraftd.http.anonymous=health",
    )
    .unwrap();
    let observer = serve(
        program::kraftd(&["observe", "--dir", "data", "--command-config", "file"])
            .arg(format!(
                "--bootstrap-controller=localhost:{}",
                kraftd.node.port
            ))
            .current_dir(&dir),
    );
    observer.output.await_line("HTTP listens");
    let bob = client.with(&format!(
        "Authorization: Basic {}",
        BASE64_STANDARD.encode("bob:b")
    ));
    bob.await_text("/metrics", "needs the permission");
    kraftd.allow("User:bob", 8, (4, "kafka-cluster"));
    bob.await_text("/metrics", r#"mode="observer""#);
}

/// Starts a voter of a static quorum on these ports; its id is its index. It formats the node's
/// directory if that is empty. The lines of `more` win.
fn voter_in(node: Node, id: usize, ports: &[u16], more: &str) -> (Kraftd, Client) {
    let (client, http) = Client::new("");
    node.configure_as(id, &[&http, &static_voters(0, ports), more].join("\n"));
    node.format(CLUSTER, &["-g"]).assert(0, "");
    let client = client.with_token_in(node.root());
    (Kraftd::start_until(node, "kraftd started"), client)
}

fn voter(id: usize, ports: &[u16], more: &str) -> (Kraftd, Client) {
    voter_in(Node::on(ports[id]), id, ports, more)
}

#[test]
fn last_of_three_voters_names_the_missing_ones() {
    let ports = [(); 3].map(|()| free_port());
    let [(_last, client), (one, _), (two, _)] = [0, 1, 2].map(|id| voter(id, &ports, ""));
    client.await_text("/", "3 of 3 voters in sync");
    let metrics = client.get("/metrics");
    for name in ["request", "response", "incoming_byte", "outgoing_byte"] {
        let total = metrics.metric(&format!("kafka_server_raftchannelmetrics_{name}_total"));
        let other = metrics.metric(&format!("kafka_server_raft_channel_metrics_{name}"));
        assert!(total > 0.0 && other == total, "{name}");
    }

    two.server.signal(Signal::KILL);
    // If that voter has led, an election comes first.
    let await_page = |title: &str, id: usize| {
        let parts = [
            format!("<title>{title}"),
            format!("Voter {id} does not respond at "),
        ];
        client.await_reply("/", |page| {
            parts.iter().all(|part| page.body.contains(part))
        });
    };
    await_page("Degraded", 2);
    // A frozen process still accepts connections.
    one.server.signal(Signal::STOP);
    for id in [1, 2] {
        let text = format!("Voter {id} ({HOST}:{}) is unreachable since ", ports[id]);
        client
            .await_text("/readyz", &text)
            .assert(503, "needs 2 of 3 voters");
        await_page("No leader", id);
    }
    let quorum = client.get("/api/v1/quorum").json();
    assert!(quorum["leaderId"].is_null());
    assert_eq!(quorum["voters"][2]["fault"]["state"], "unreachable");
    client.get("/livez").assert(200, "");
}

#[test]
fn topic_marks_values_that_the_metadata_does_not_determine() {
    let (kraftd, client) = start("log.retention.ms=123456");
    add_broker(&kraftd, "a");
    create(&kraftd, ["t"]);
    let set = |broker, value| kraftd.set(broker, "log.retention.ms", value);
    let row = || {
        let page = client.get("/?view=topic&name=t").body;
        let (_, rest) = page.split_once(">retention.ms<").unwrap();
        rest.split_once("</tr>").unwrap().0.to_owned()
    };
    // Values of the controller mean nothing to the brokers.
    set("1", "222222");
    assert!(
        row().contains(">604800000") && row().contains(">assumed: Kafka's default"),
        "{}",
        row()
    );
    for value in ["123456", "222222"] {
        assert!(!row().contains(value), "{}", row());
    }
    set("", "333333");
    set("7", "444444");
    let row = row();
    assert!(
        row.contains(">333333") && row.contains(">7</a>: 444444"),
        "{row}"
    );
}

#[test]
fn broker_with_commits_that_the_leader_lacks_makes_the_verdict_critical() {
    let (kraftd, client) = start("");
    client.await_text("/", "No broker is registered");
    let mut fetch = fetch(7, 900_000);
    fetch.topics[0].partitions[0].high_watermark = 900_000;
    kraftd.call(18, &fetch);
    let text = "Committed metadata is lost: node 7 has committed records up to offset 900000";
    kraftd.await_line(text);
    client.await_text("/", text).assert(200, "Critical");
}
