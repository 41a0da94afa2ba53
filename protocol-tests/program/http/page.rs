//! The views of the page that answer questions, in the sentences of the commands.

use kafka_protocol::messages::create_acls_request::AclCreation;

use super::*;

const EVE: &str = "User:<i>eve";
const READ: i8 = 3;

/// The text of a page without its tags. No name has become a tag.
#[track_caller]
pub(super) fn words(client: &Client, query: &str) -> String {
    let reply = client.get(&format!("/?{query}"));
    assert!(
        reply.status == 200 && !reply.body.contains("<i>"),
        "{reply:?}"
    );
    text_of(&reply.body)
}

pub(super) fn text_of(html: &str) -> String {
    let parts = html.split('<');
    let text = String::from_iter(parts.filter_map(|it| Some(it.split_once('>')?.1)));
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\"")];
    entities
        .iter()
        .fold(text, |text, (a, b)| text.replace(a, b))
}

#[track_caller]
pub(super) fn shows(client: &Client, query: &str, parts: &[&str]) {
    let text = words(client, query);
    for part in parts {
        assert!(text.contains(part), "{query} lacks {part}: {text}");
    }
}

#[test]
fn incident_has_the_sentences_of_status_and_leads_to_the_broker() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "<i>rack");
    create(&kraftd, ["t"]);
    kraftd.call(1, &heartbeat.with_want_fence(true));
    let status = client.await_text("/api/v1/status", "Broker 7 stopped responding");
    let finding = &status.json()["findings"][0];
    let sentences = [&finding["text"], &finding["effects"][0]["text"]];
    let sentences = sentences.map(|it| it.as_str().unwrap());
    client.await_text("/", "fenced: 2 partitions offline");
    for query in ["", "view=broker&name=7", "view=topic&name=t"] {
        shows(&client, query, &sentences);
        let history = "broker 7 fenced: 2 partitions offline";
        shows(
            &client,
            query,
            &["broker 7 (", history, "History starts at "],
        );
    }
    let row = " UTC, after broker 7 stopped responding–7 down";
    shows(
        &client,
        "view=partitions&state=offline",
        &["t-0offline since ", row],
    );
    shows(&client, "view=broker&name=7", &["<i>rack", row]);
    shows(&client, "view=topic&name=t", &["Broker 7 is fenced. It "]);
    for query in ["", "view=brokers", "view=changes", "view=topic&name=t"] {
        let page = client.get(&format!("/?{query}"));
        page.assert(200, "href=\"?view=broker&amp;name=7\"");
    }
    shows(
        &client,
        "view=broker&name=8",
        &["Broker 8 is not registered"],
    );
    client
        .get("/?view=broker&name=x")
        .assert(400, "Invalid 'name'");
    shows(&client, "view=quorum", &["Quorum1 voter", CLUSTER]);
    client.get("/?view=quorum").assert(200, ">kraftd</td>");
    shows(&client, "view=features", &["kraft.version1", "pgrade"]);
    let past = client.get("/?at=0s");
    past.assert(200, "Earlier state");
    assert!(!past.body.contains("at=0s"), "links have the offset");
}

#[test]
fn search_and_topic_show_the_acl_that_decides() {
    let (kraftd, client) = start(&[AUTHORIZER, SUPER_USERS].join("\n"));
    add_broker(&kraftd, "a");
    create(&kraftd, ["billing.invoices", "other"]);
    kraftd.allow(EVE, READ, (2, "billing.invoices"));
    let denial = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name("billing.".into())
        .with_resource_pattern_type(4)
        .with_principal("User:*".into())
        .with_host("*".into())
        .with_operation(READ)
        .with_permission_type(2);
    kraftd.call(
        3,
        &m::CreateAclsRequest::default().with_creations(vec![denial]),
    );
    client.await_text("/?view=acls", "DENY");
    let entries = [
        "User:* DENY READ on topics with the prefix \"billing.\"",
        "User:<i>eve ALLOW READ on topic billing.invoices",
    ];
    let topic = "view=topic&name=billing.invoices";
    for query in [topic, "view=search&q=eve", "view=search&q=invoices"] {
        shows(&client, query, &entries);
    }
    shows(&client, "view=search&q=billing.new", &entries[..1]);
    assert!(!words(&client, "view=search&q=other").contains("DENY"));
    let question = "operation=Read&principal=User:%3Ci%3Eeve";
    let answer = client.get(&format!("/api/v1/access?topic=billing.invoices&{question}"));
    let answer = answer.json();
    let lines = [&answer["reason"], &answer["notes"][0]].map(|it| it.as_str().unwrap());
    assert!(lines[0].starts_with(
        "Denied unless User:<i>eve is a super user on the brokers: the deciding ACL is User:* DENY"
    ));
    assert_eq!(answer["deniedUnlessSuperUser"], true);
    shows(&client, &format!("{topic}&{question}"), &lines);
    let untyped = format!("{topic}&operation=Read&principal=%3Ci%3E");
    shows(&client, &untyped, &["write the type too, as in User:<i>"]);
}

#[test]
fn deleted_topic_has_its_requester_its_definition_and_a_command() {
    let (kraftd, client) = start("kraftd.audit.records=true");
    add_broker(&kraftd, "a");
    create(&kraftd, ["payments"]);
    let request = m::DeleteTopicsRequest::default()
        .with_topic_names(vec![StrBytes::from("payments").into()])
        .with_timeout_ms(60_000);
    assert_eq!(kraftd.call(5, &request).responses[0].error_code, 0);
    client.await_text("/?view=topic&name=payments", "Deleted at ");
    let parts = ["Deleted topics", "payments"];
    shows(&client, "view=search&q=paym", &parts);
    let command = "--create --topic payments --replica-assignment 7,7";
    let parts = [" UTC by User:ANONYMOUS from ", "Partitions2", command];
    shows(&client, "view=topic&name=payments", &parts);
    let line = "payments deleted (2 partitions, 1 replica) Details and undoUser:ANONYMOUS from ";
    shows(&client, "view=changes&topic=payments", &[line]);
    let page = client.get("/?view=topic&name=payments").body;
    let (before, _) = page.split_once("\">Show it as it was").unwrap();
    let link = before.rsplit_once('?').unwrap().1.replace("&amp;", "&");
    shows(&client, &link, &["Earlier state", "0online"]);
    shows(&client, "view=topic&name=%3Ci%3E", &["no such topic"]);
}

#[test]
fn observer_without_the_permission_to_fetch_does_not_blame_the_quorum() {
    let (kraftd, (client, line)) = (Kraftd::start(&[AUTHORIZER]), Client::new(""));
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(
        dir.path().join("file"),
        line + "\ndefault.api.timeout.ms=1000",
    )
    .unwrap();
    let controller = format!("{HOST}:{}", kraftd.node.port);
    let observer = serve(
        program::kraftd(&["observe", "--dir", "data", "--command-config", "file"])
            .args([
                "--bootstrap-controller",
                &controller,
                "--cluster-id",
                CLUSTER,
            ])
            .current_dir(&dir),
    );
    observer.output.await_line("HTTP listens");
    let page = client.await_text("/", "that this principal has CLUSTER_ACTION");
    page.assert(503, "Not ready");
}

#[test]
fn observer_without_a_controller_names_the_reason_only_if_it_is_open_to_all() {
    for (anonymous, text) in [
        ("all", "Cannot query a controller"),
        ("health", "its server log"),
    ] {
        let (dir, (client, line)) = (tempfile::tempdir().unwrap(), Client::new(""));
        let file = format!("{line}\nkraftd.http.anonymous={anonymous}");
        std::fs::write(dir.path().join("file"), file).unwrap();
        let closed = format!("{HOST}:{}", free_port());
        let observer = serve(
            program::kraftd(&["observe", "--dir", "data", "--command-config", "file"])
                .args(["--bootstrap-controller", &closed])
                .current_dir(&dir),
        );
        observer.output.await_line("trying again");
        for path in ["/", "/readyz"] {
            let reply = client.await_text(path, text);
            assert_eq!(reply.status, 503);
            assert_eq!(reply.body.contains(&closed), anonymous == "all");
        }
        let head = client.get("/").head;
        assert!(
            head.contains("text/html") && head.contains("refresh: 2"),
            "{head}"
        );
        client.get("/page/style.css").assert(200, "");
    }
}
