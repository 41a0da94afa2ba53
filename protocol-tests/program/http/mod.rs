//! HTTP of real kraftd processes, without a browser; `make page` runs the tests with one.

pub(crate) mod client;
mod health;

use std::io::BufReader;
use std::net::TcpStream;
use std::process::Stdio;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kafka_protocol::messages as m;
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::protocol::{Decodable, Request, StrBytes};
use kraftd::types::{Uuid, features};
use rustix::process::Signal;
use tempfile::TempDir;

use self::client::{Body, Client, HOST, free_port, read_until};
use crate::harness::controller::{CLUSTER, Kraftd};
use crate::harness::process::{Process, command, run};
use crate::tidy::root;

const AUTHORIZER: &str = "authorizer.class.name=\
                          org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                          super.users=User:ANONYMOUS;User:admin";
const READY: &str = r#""ready":true"#;

fn start(more: &str) -> (Kraftd, Client) {
    let (client, line) = Client::new("");
    let kraftd = Kraftd::start(&[&line, "broker.session.timeout.ms=600000", more]);
    client.await_text("/readyz", READY);
    (kraftd, client)
}

fn call<R: Request>(kraftd: &Kraftd, version: i16, request: &R) -> R::Response {
    let mut body = Vec::new();
    request.encode(&mut body, version).unwrap();
    R::Response::decode(
        &mut kraftd.call_key(R::KEY, version, &body).unwrap(),
        version,
    )
    .unwrap()
}

/// Registers and unfences broker 7; returns its heartbeat.
fn add_broker(kraftd: &Kraftd, rack: &'static str) -> m::BrokerHeartbeatRequest {
    let features = features::supported_features(false)
        .into_iter()
        .map(|(name, min, max)| {
            Feature::default()
                .with_name(name.into())
                .with_min_supported_version(min)
                .with_max_supported_version(max)
        });
    let registration = m::BrokerRegistrationRequest::default()
        .with_broker_id(7.into())
        .with_cluster_id(CLUSTER.into())
        .with_incarnation_id(Uuid::new_v4())
        .with_listeners(vec![
            Listener::default()
                .with_name("A".into())
                .with_host("localhost".into())
                .with_port(1),
        ])
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::from_u128(7_000)])
        .with_rack(Some(rack.into()));
    let registered = call(kraftd, 4, &registration);
    assert_eq!(registered.error_code, 0);
    let epoch = registered.broker_epoch;
    let heartbeat = m::BrokerHeartbeatRequest::default()
        .with_broker_id(7.into())
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(epoch + 100);
    assert!(!call(kraftd, 1, &heartbeat).is_fenced);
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
    let response = call(
        kraftd,
        7,
        &m::CreateTopicsRequest::default().with_topics(topics.collect()),
    );
    assert!(
        response.topics.iter().all(|it| it.error_code == 0),
        "{response:?}"
    );
}

fn allow(kraftd: &Kraftd, principal: &'static str, operation: i8, resource: (i8, &'static str)) {
    let acl = AclCreation::default()
        .with_resource_type(resource.0)
        .with_resource_name(resource.1.into())
        .with_resource_pattern_type(3)
        .with_principal(principal.into())
        .with_host("*".into())
        .with_operation(operation)
        .with_permission_type(3);
    let response = call(
        kraftd,
        3,
        &m::CreateAclsRequest::default().with_creations(vec![acl]),
    );
    assert_eq!(response.results[0].error_code, 0);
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
    assert_eq!(
        client
            .get("/?view=search&q=T149")
            .body
            .matches("name=t")
            .count(),
        1
    );
    call(&kraftd, 1, &heartbeat.with_want_fence(true));
    let status = client
        .await_text("/api/v1/status", "Broker 7 is fenced")
        .json();
    assert_eq!(status["verdict"], "critical");
    assert_eq!(status["reasons"][0]["text"], "300 partitions are offline.");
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
            r#"kraftd_request_duration_seconds_count{request="BrokerHeartbeat"}"#,
            2.0,
        ),
    ] {
        assert_eq!(metrics.metric(series), value, "{series}");
    }
    assert!(metrics.metric("process_resident_memory_bytes") > 1e6);
}

#[test]
fn manual_lists_every_metric() {
    let (_kraftd, client) = start("");
    let metrics = client.get("/metrics");
    metrics.assert(200, "# TYPE ");
    let manual = std::fs::read_to_string(root().join("docs/http.md")).unwrap();
    for line in metrics
        .body
        .lines()
        .filter_map(|it| it.strip_prefix("# TYPE "))
    {
        let name = line.split(' ').next().unwrap();
        let is_listed = name.match_indices('_').any(|(at, _)| {
            let (prefix, rest) = name.split_at(at + 1);
            [prefix, rest]
                .iter()
                .all(|it| manual.contains(&format!("`{it}`")))
        });
        assert!(is_listed, "docs/http.md lacks {name}");
    }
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
        .get("/api/v1/image/topics/byName?at=2200-01-01")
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
fn text_of_users_stays_text_and_secrets_stay_hidden() {
    let (kraftd, client) = start(AUTHORIZER);
    add_broker(&kraftd, "<i>rack");
    allow(&kraftd, "User:<i>eve", 3, (3, "\"><i>"));
    let secret = AlterableConfig::default()
        .with_name("<i>key".into())
        .with_value(Some("hunter2".into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("7".into())
        .with_configs(vec![secret]);
    call(
        &kraftd,
        1,
        &m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]),
    );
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
        ("/api/v1/diff", 400, "'from' is missing"),
        (
            "/api/v1/changes?after=9223372036854775807",
            400,
            "Invalid 'after'",
        ),
        ("/?at=noon", 400, "Invalid 'at'"),
        ("/?view=quorum&page=4294967295", 200, "Previous"),
        (&format!("/?q={}", "a".repeat(600)), 400, "longer than"),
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
    allow(&kraftd, "User:bob", 8, (4, "kafka-cluster"));
    bob.await_text("/metrics", "kraftd_info");
    bob.get("/").assert(403, "DescribeConfigs on the cluster");
    allow(&kraftd, "User:bob", 10, (4, "kafka-cluster"));
    bob.await_text("/", "DescribeConfigs on the topic *");
    allow(&kraftd, "User:bob", 10, (2, "*"));
    bob.await_text("/?view=users", "SCRAM-SHA-512");
}

#[test]
fn observer_denies_users_without_permissions_in_a_cluster_without_acls() {
    let user = "SCRAM-SHA-256=[name=bob,password=b]";
    let kraftd = Kraftd::start_as(&["--add-scram", user], &[AUTHORIZER]);
    let (dir, (client, line)) = (tempfile::tempdir().unwrap(), Client::new(""));
    std::fs::write(
        dir.path().join("file"),
        line + "\nkraftd.http.anonymous=health",
    )
    .unwrap();
    let observer = Process::start(
        command(env!("CARGO_BIN_EXE_kraftd"))
            .current_dir(&dir)
            .args(["observe", "--dir", "data", "--command-config", "file"])
            .arg(format!("--bootstrap-controller=localhost:{}", kraftd.port))
            .stderr(Stdio::piped()),
    );
    let mut log: Body = Box::new(BufReader::new(observer.stderr()));
    read_until(&mut log, "HTTP listens");
    let bob = client.with(&format!(
        "Authorization: Basic {}",
        BASE64_STANDARD.encode("bob:b")
    ));
    bob.await_text("/metrics", "needs the permission");
    allow(&kraftd, "User:bob", 8, (4, "kafka-cluster"));
    bob.await_text("/metrics", r#"mode="observer""#);
}

/// Starts a voter of a static quorum on these ports; its id is its index. It formats `dir` if that
/// is empty. The lines of `more` win.
fn voter_in(dir: TempDir, id: usize, ports: &[u16], more: &str) -> (Kraftd, Client) {
    let (client, http) = Client::new("");
    let voters = ports.iter().enumerate();
    let voters = Vec::from_iter(voters.map(|(id, port)| format!("{id}@{HOST}:{port}"))).join(",");
    let text = format!(
        "process.roles=controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\n{http}\n\
         listeners=CONTROLLER://{HOST}:{}\ncontroller.quorum.voters={voters}\n\
         log.dirs={}/data\n{more}",
        ports[id],
        dir.path().display()
    );
    let file = dir.path().join("format.properties");
    std::fs::write(&file, &text).unwrap();
    let mut format = command(env!("CARGO_BIN_EXE_kraftd"));
    assert!(
        run(format.args(["format", "-g", "-t", CLUSTER, "-c"]).arg(file))
            .status
            .success()
    );
    let mut kraftd = Kraftd::start_on(dir, ports[id], &[&text]);
    kraftd.host = HOST;
    kraftd.await_line("kraftd started");
    (kraftd, client)
}

fn voter(id: usize, ports: &[u16], more: &str) -> (Kraftd, Client) {
    voter_in(tempfile::tempdir().unwrap(), id, ports, more)
}

#[test]
fn last_of_three_voters_names_the_missing_ones() {
    let ports = [(); 3].map(|()| free_port());
    let [(_last, client), (one, _), (two, _)] = [0, 1, 2].map(|id| voter(id, &ports, ""));
    client.await_text("/", "3 of 3 voters in sync");
    let metrics = client.get("/metrics");
    for name in ["request", "response", "incoming_byte", "outgoing_byte"] {
        assert!(metrics.metric(&format!("kafka_server_raftchannelmetrics_{name}_total")) > 0.0);
    }
    let missing = |id: usize, state| format!("Voter {id} ({HOST}:{}) is {state} since ", ports[id]);
    two.signal(Signal::KILL);
    client
        .await_text("/", &missing(2, "not fetching"))
        .assert(200, "Degraded");
    // A frozen process still accepts connections.
    one.signal(Signal::STOP);
    for text in [1, 2].map(|id| missing(id, "unreachable")) {
        client
            .await_text("/readyz", &text)
            .assert(503, "needs 2 of 3 voters");
        client.await_text("/", &text).assert(200, "No leader");
    }
    let quorum = client.get("/api/v1/quorum").json();
    assert!(quorum["leaderId"].is_null());
    assert_eq!(quorum["voters"][2]["fault"]["state"], "unreachable");
    client.get("/livez").assert(200, "");
}

#[test]
fn topic_shows_only_values_that_the_metadata_determines() {
    let (kraftd, client) = start("log.retention.ms=123456");
    add_broker(&kraftd, "a");
    create(&kraftd, ["t"]);
    let set = |broker: &'static str, value: &'static str| {
        let config = AlterableConfig::default()
            .with_name("log.retention.ms".into())
            .with_value(Some(value.into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(4)
            .with_resource_name(broker.into())
            .with_configs(vec![config]);
        let request = m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        assert_eq!(call(&kraftd, 1, &request).responses[0].error_code, 0);
    };
    let row = || {
        let page = client.get("/?view=topic&name=t").body;
        let (_, rest) = page.split_once(">retention.ms<").unwrap();
        rest.split_once("</tr>").unwrap().0.to_owned()
    };
    // Values of the controller mean nothing to the brokers.
    set("1", "222222");
    assert!(row().contains(">unknown<"), "{}", row());
    for value in ["123456", "222222", "604800000"] {
        assert!(!row().contains(value), "{}", row());
    }
    set("", "333333");
    set("7", "444444");
    let row = row();
    assert!(
        row.contains(">333333") && row.contains("on broker 7: 444444"),
        "{row}"
    );
}

#[test]
fn broker_with_commits_that_the_leader_lacks_makes_the_verdict_critical() {
    use m::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
    let (mut kraftd, client) = start("");
    client.await_text("/", "Healthy");
    let partition = FetchPartition::default()
        .with_current_leader_epoch(1)
        .with_last_fetched_epoch(1)
        .with_fetch_offset(900_000)
        .with_high_watermark(900_000);
    let topic = FetchTopic::default()
        .with_topic_id(kraftd::types::ids::METADATA_TOPIC_ID)
        .with_partitions(vec![partition]);
    let fetch = m::FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(7.into()))
        .with_topics(vec![topic]);
    call(&kraftd, 18, &fetch);
    let text = "Committed metadata is lost: node 7 has committed records up to offset 900000";
    kraftd.await_line(text);
    client.await_text("/", text).assert(200, "Critical");
}
