//! On loopback, the page and the API show no more than Kafka's protocol or the file system would.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kraftd_harness::terminal::open_terminal;

use super::session::Browser;
use super::*;

const FILE: &str = "kraftd-http-token";
const PRIVATE_ROUTES: [&str; 6] = [
    "/?view=acls",
    "/page/events",
    "/api/v1/status",
    "/api/v1/image/scram",
    "/api/v1/diff?from=0",
    "/api/v1/access?topic=a&operation=Read",
];
const PLAIN: &str = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
    sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
    listener.name.controller.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required \
    username=ann password=pw user_ann=pw;";

fn start_without_token(more: &[&str]) -> (Kraftd, Client) {
    let (client, line) = Client::new("");
    let kraftd = Kraftd::start(&[&[&*line], more].concat());
    client.await_text("/readyz", READY);
    (kraftd, client)
}

fn basic(client: &Client, credentials: &str) -> Client {
    client.with(&format!(
        "Authorization: Basic {}",
        BASE64_STANDARD.encode(credentials)
    ))
}

#[track_caller]
fn assert_only_metrics_are_open(client: &Client) {
    client.await_text("/metrics", "kraftd_info");
    for path in PRIVATE_ROUTES {
        client.get(path).assert(401, "token");
    }
}

#[test]
fn controller_with_an_authorizer_or_credentials_requires_its_token() {
    for more in [&[AUTHORIZER, SUPER_USERS][..], &[PLAIN]] {
        let (kraftd, client) = start_without_token(more);
        assert_only_metrics_are_open(&client);

        let file = kraftd.node.path(FILE);
        assert_eq!(
            fs::metadata(&file).unwrap().permissions().mode() & 0o777,
            0o600
        );
        let token = fs::read_to_string(&file).unwrap().trim().to_owned();
        for (text, status) in [(&token[..], 200), (&token[1..], 401), ("", 401)] {
            let bearer = client.with(&format!("Authorization: Bearer {text}"));
            bearer.get("/api/v1/status").assert(status, "");
            basic(&client, &format!("any:{text}"))
                .get("/")
                .assert(status, "");
        }

        let lines_with = |text| kraftd.server.lines_with(text).len();
        assert_eq!(
            (lines_with(file.to_str().unwrap()), lines_with(&token)),
            (1, 0)
        );
    }
}

#[test]
fn open_cluster_and_the_anonymous_config_need_no_token() {
    for more in [
        &[][..],
        &[AUTHORIZER, SUPER_USERS, "kraftd.http.anonymous=all"],
    ] {
        let (kraftd, client) = start_without_token(more);
        client.get("/?view=acls").assert(200, "");
        assert!(!kraftd.node.path(FILE).exists());
    }
}

#[test]
fn token_outlasts_a_restart_unless_others_could_read_it() {
    let (mut kraftd, _) = start_without_token(&[AUTHORIZER, SUPER_USERS]);
    let file = kraftd.node.path(FILE);
    for (mode, is_kept) in [(0o600, true), (0o640, false)] {
        let before = fs::read_to_string(&file).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
        kraftd = Kraftd::start_until(kraftd.stop(), "require the token");

        assert_eq!(fs::read_to_string(&file).unwrap() == before, is_kept);
        assert_eq!(
            fs::metadata(&file).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }
}

#[test]
fn observer_with_credentials_requires_its_token() {
    let kraftd = Kraftd::start(&[PLAIN]);
    let (client, _) = Client::new("");
    let dir = tempfile::tempdir().unwrap();
    let credentials = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required username=ann password=pw;";
    fs::write(dir.path().join("client"), credentials).unwrap();

    let observer = serve(
        program::kraftd(&["observe", "--dir=data", "--command-config=client"])
            .args(["--http", &client.address])
            .arg(format!(
                "--bootstrap-controller={HOST}:{}",
                kraftd.node.port
            ))
            .current_dir(&dir),
    );
    observer.output.await_line("Caught up");
    assert_only_metrics_are_open(&client);
    let owner = client.with_token_in(dir.path().join("data"));
    owner.get("/api/v1/image/features").assert(200, "");
}

#[test]
fn terminal_gets_a_link_that_opens_a_session() {
    let node = Node::lived("dynamic-stopped");
    let (client, _) = Client::new("");
    let dir = tempfile::tempdir().unwrap();
    let (screen, terminal) = open_terminal();
    let mut observer = program::kraftd(&["observe", "--source", node.root(), "--dir=data"])
        .args(["--http", &client.address])
        .current_dir(&dir)
        .stderr(terminal)
        .spawn()
        .unwrap();

    // The screen stays open: a terminal without it would end the observer.
    let mut lines = BufReader::new(screen).lines().map(Result::unwrap);
    let line = lines
        .find(|line| line.contains("Open the status page"))
        .unwrap();
    let (_, link) = line.trim().split_once(&client.address).unwrap();
    let (_, token) = link.split_once("token=").unwrap();

    client.await_text("/metrics", "kraftd_info");
    let wrong = client.get(&format!("{link}x"));
    let mut browser = Browser::default();
    let page = browser.open(&client, &format!("{link}&view=topics"));
    observer.kill().unwrap();
    observer.wait().unwrap();

    wrong.assert(401, "");
    assert_eq!(browser.query, "view=topics");
    assert!(page.status == 200 && !page.body.contains(token), "{page:?}");
    assert!(!dir.path().join("data").join(FILE).exists());
}

#[test]
fn user_from_whom_an_acl_hides_a_topic_sees_no_metadata() {
    const DENY: i8 = 2;
    const ALLOW: i8 = 3;
    const WRITE: i8 = 4;
    const DESCRIBE: i8 = 8;
    const DESCRIBE_CONFIGS: i8 = 10;

    // Whether a resource without ACLs is open, an ACL for the topic `salaries`, and the status.
    for (is_open, (principal, operation, permission), status) in [
        (false, ("User:bob", WRITE, DENY), 200),
        (false, ("User:eve", DESCRIBE, DENY), 200),
        (false, ("User:bob", DESCRIBE, DENY), 403),
        (false, ("User:*", DESCRIBE_CONFIGS, DENY), 403),
        (true, ("User:eve", DESCRIBE, ALLOW), 403),
    ] {
        let (client, line) = Client::new("");
        let default = format!("allow.everyone.if.no.acl.found={is_open}");
        let kraftd = Kraftd::start_as(
            &["--add-scram", "SCRAM-SHA-256=[name=bob,password=b]"],
            &[&line, AUTHORIZER, SUPER_USERS, &default],
        );
        client.await_text("/readyz", READY);
        if !is_open {
            kraftd.allow("User:bob", DESCRIBE, (4, "kafka-cluster"));
            kraftd.allow("User:bob", DESCRIBE_CONFIGS, (4, "kafka-cluster"));
            kraftd.allow("User:bob", DESCRIBE_CONFIGS, (2, "*"));
        }
        let bob = basic(&client, "bob:b");
        bob.await_reply("/", |reply| reply.status == 200);

        let acl = AclCreation::default()
            .with_resource_type(2)
            .with_resource_name("salaries".into())
            .with_resource_pattern_type(3)
            .with_principal(principal.into())
            .with_host("*".into())
            .with_operation(operation)
            .with_permission_type(permission);
        kraftd.call(
            3,
            &m::CreateAclsRequest::default().with_creations(vec![acl]),
        );
        let owner = client.with_token_in(kraftd.node.root());
        owner.await_text("/api/v1/image/acls", "salaries");
        bob.get("/api/v1/image/acls").assert(status, "");
    }
}
