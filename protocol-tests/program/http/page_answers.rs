//! The page gives the answers of the commands, keeps each text whole, and finds what it shows.

use kafka_protocol::messages::alter_client_quotas_request as quota;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use regex::Regex;

use super::page::{shows, text_of, words};
use super::*;
use crate::setup::program::output;

const TOPIC: i8 = 2;
const READ: i8 = 3;
const THROTTLED: &str = "leader.replication.throttled.replicas";

fn start_with_orders() -> (Kraftd, Client) {
    let (kraftd, client) = start(&[AUTHORIZER, SUPER_USERS].join("\n"));
    add_broker(&kraftd, "zone-a");
    create(&kraftd, ["orders"]);
    client.await_text("/?view=topics", ">orders<");
    (kraftd, client)
}

/// Starts an observer of a controller. It runs while the first result exists.
fn observe(kraftd: &Kraftd) -> (impl Sized + use<>, Client) {
    let (dir, (client, line)) = (tempfile::tempdir().unwrap(), Client::new(""));
    std::fs::write(dir.path().join("file"), line).unwrap();
    let controller = format!("{HOST}:{}", kraftd.node.port);
    let observer = serve(
        program::kraftd(&["observe", "--dir", "data", "--command-config", "file"])
            .args(["--bootstrap-controller", &controller])
            .current_dir(&dir),
    );
    observer.output.await_line("HTTP listens");
    ((observer, dir), client)
}

/// Sets a config of each of these topics, in one request.
pub(super) fn configure(kraftd: &Kraftd, topics: &[impl ToString], key: &'static str, value: &str) {
    let resources = topics.iter().map(|topic| {
        let config = AlterableConfig::default()
            .with_name(key.into())
            .with_value(Some(value.to_owned().into()));
        AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(topic.to_string().into())
            .with_configs(vec![config])
    });
    let request = m::IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
    let responses = kraftd.call(1, &request).responses;
    assert!(responses.iter().all(|response| response.error_code == 0));
}

pub(super) fn encode(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

fn history(kraftd: &Kraftd, flags: &[&str]) -> String {
    let source = format!("--bootstrap-controller=localhost:{}", kraftd.node.port);
    output(&[&["history", &source], flags].concat()).out
}

/// The query of the first link with this label on a page.
#[track_caller]
fn link(client: &Client, query: &str, label: &str) -> String {
    let page = client.get(&format!("/?{query}")).body;
    let pattern = Regex::new(&format!(r#"href="\?([^"]*)">{label}"#)).unwrap();
    let found = pattern.captures(&page);
    found.unwrap_or_else(|| panic!("{query} lacks {label}: {page}"))[1].replace("&amp;", "&")
}

/// The texts of the cells in each row of a view's tables.
pub(super) fn rows(client: &Client, query: &str) -> Vec<Vec<String>> {
    let page = client.get(&format!("/?{query}")).body;
    let rows = page.split("<tr><td").skip(1);
    let cells = |row: &str| {
        let cells = row.split("</tr>").next().unwrap().split("</td><td");
        Vec::from_iter(cells.map(|cell| text_of(&format!("<td{cell}"))))
    };
    rows.map(cells).collect()
}

#[test]
fn change_offers_the_commands_of_undo_with_their_warnings() {
    let (kraftd, client) = start_with_orders();
    configure(&kraftd, &["orders"], "retention.ms", "604800000");
    let before = client.await_text("/?view=changes", "set to 7 d");
    let before = link_offset(&before.body);
    configure(&kraftd, &["orders"], "retention.ms", "60000");
    client.await_text("/?view=changes", "7 d -&gt; 1 min");

    let since = format!("--since={}", before + 1);
    let script = history(&kraftd, &["--topic=orders", &since, "--undo"]);
    let command = script.lines().find(|line| line.contains("kafka-configs"));
    let command = command.unwrap();
    assert!(command.contains("retention.ms=604800000"), "{script}");

    let diff = format!("view=diff&at={before}");
    for (view, label) in [
        ("", "Details and undo"),
        ("view=topic&name=orders", "Details and undo"),
        ("view=changes", "Details and undo"),
        ("view=configs", "Details and undo"),
        (&diff, "Undo the changes since"),
    ] {
        let undo = link(&client, view, label);
        shows(&client, &undo, &[&format!("{command}Copy")]);
    }

    // The way back to a short retention deletes messages.
    configure(&kraftd, &["orders"], "retention.ms", "86400000");
    client.await_text("/?view=changes", "1 min -&gt; 1 d");
    let undo = link(&client, "view=changes", "Details and undo");
    let warning = "Undoing this change can delete messages";
    shows(&client, &undo, &[warning, "# kafka-configs.sh"]);
}

/// The offset of the newest line in the table of changes.
fn link_offset(page: &str) -> i64 {
    let pattern = Regex::new(r#"\?at=(\d+)" title="Show the state"#).unwrap();
    pattern.captures(page).unwrap()[1].parse().unwrap()
}

#[test]
fn history_of_a_topic_agrees_with_the_command_after_many_other_changes() {
    let (kraftd, client) = start_with_orders();
    configure(&kraftd, &["orders"], "retention.ms", "604800000");
    configure(&kraftd, &["orders"], "retention.ms", "60000");
    let others = Vec::from_iter((0..2_500).map(|number| format!("other-{number}")));
    create(&kraftd, &others);
    configure(&kraftd, &others, "segment.ms", "7200000");
    client.await_text("/?view=changes", "other-2499</a>: segment.ms");

    let agrees = |last_change: &str| {
        let query = "view=changes&topic=orders";
        client.await_reply(&format!("/?{query}"), |reply| {
            reply.body.contains(last_change) && !reply.body.contains("data-pending")
        });
        let printed = history(&kraftd, &["--topic=orders"]);
        let printed = Vec::from_iter(printed.lines().filter(|line| line.contains("UTC  ")));

        let shown = rows(&client, query);
        assert_eq!(shown.len(), printed.len(), "{shown:?} {printed:?}");
        for (row, line) in shown.iter().rev().zip(printed) {
            let sentence = row[2].trim_end_matches("Details and undo").trim();
            assert!(
                line.ends_with(&format!("{}  {sentence}", row[1])),
                "{row:?}"
            );
        }
    };
    agrees("1 min");
    let topic = "view=topic&name=orders";
    let undo = link(&client, topic, "Details and undo");
    shows(&client, &undo, &["retention.ms=604800000"]);
    shows(&client, topic, &["topic orders: retention.ms 7 d -> 1 min"]);
    shows(&client, "", &["and 1,999 earlier lines like it"]);

    configure(&kraftd, &["orders"], "retention.ms", "120000");
    agrees("2 min");
    configure(&kraftd, &["orders"], "retention.ms", "180000");
    configure(&kraftd, &others, "segment.ms", "3600000");
    agrees("3 min");

    // A part of the commands could mislead.
    shows(&client, "view=undo&since=0", &["does not keep all"]);
}

#[test]
fn link_to_more_changes_keeps_the_topic() {
    let (kraftd, client) = start_with_orders();
    for minutes in 1..=5 {
        let ms = (minutes * 60_000).to_string();
        configure(&kraftd, &["orders"], "retention.ms", &ms);
    }

    let topic = "view=topic&name=orders";
    client.await_text(&format!("/?{topic}"), "2 more in the history");
    let more = link(&client, topic, "2 more in the history");
    assert_eq!(more, "view=changes&topic=orders");
}

#[test]
fn history_and_recent_changes_of_a_topic_have_the_defaults_that_have_applied_to_it() {
    let (kraftd, client) = start_with_orders();
    configure(&kraftd, &["orders"], "retention.ms", "604800000");
    kraftd.set("", "log.retention.ms", 60_000);
    kraftd.set("", "log.cleaner.threads", 3);
    // This default has applied until the topic got its own value.
    kraftd.set("", "log.retention.bytes", 1_000);
    configure(&kraftd, &["orders"], "retention.bytes", "2000");
    client.await_text("/?view=changes", "retention.bytes set to 2000");

    let topic = "view=topic&name=orders";
    let history = link(&client, topic, "Show the history");
    let applied = "all brokers: log.retention.bytes set to 1000";
    for (query, times) in [(topic, 2), (&history, 1)] {
        let text = words(&client, query);
        assert_eq!(text.matches(applied).count(), times, "{text}");
        assert_eq!(text.matches("all brokers: ").count(), times, "{text}");
    }
    let of_broker = "all brokers: log.cleaner.threads set to 3";
    shows(&client, "view=changes&broker=7", &[of_broker]);

    // The undo of a default must not be confined to the topic, even if older events are gone.
    kraftd.set("", "log.segment.bytes", 2_000_000);
    create(&kraftd, 0..2_010);
    let history = format!("{history}&kind=config");
    client.await_text("/?view=changes", ">2009</a> created");
    client.await_reply(&format!("/?{history}"), |page| {
        !page.body.contains("data-pending")
    });
    let undo = link(&client, &history, "Details and undo");
    shows(&client, &undo, &["--entity-default"]);
}

#[test]
fn topic_links_to_the_sections_below_its_partitions() {
    let (_kraftd, client) = start_with_orders();
    let page = client.get("/?view=topic&name=orders");
    for section in ["acls", "configs"] {
        page.assert(200, &format!(r##"href="#{section}""##));
        page.assert(200, &format!(r#"id="{section}""#));
    }
}

#[test]
fn state_of_a_broker_is_not_repeated_as_its_last_event() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "a");
    let await_state = |words: &str| {
        client.await_reply("/?view=broker&name=7", |page| {
            text_of(&page.body).contains(words)
        });
    };

    await_state("Stateactive since ");
    kraftd.call(1, &heartbeat.with_want_fence(true));
    await_state("Statefenced since ");
}

#[test]
fn answer_about_access_names_the_resource_without_acls() {
    let (kraftd, client) = start_with_orders();
    kraftd.allow("User:shop", READ, (TOPIC, "orders"));
    client.await_text("/?view=acls", "User:shop");

    let question = "view=topic&name=orders&principal=User:shop";
    let consumer = "operation=consumer&group=g";
    for (more, answer) in [
        (consumer, "on the brokers: the group g has no ACL."),
        (
            &format!("{consumer}&allow-if-no-acl=true"),
            "And: the group g has no ACL",
        ),
        ("operation=Write", "no ACL of the topic orders allows WRITE"),
    ] {
        shows(&client, &format!("{question}&{more}"), &[answer]);
    }

    // The permission on the cluster would do too, and only the brokers' config decides about it.
    let source = format!("--bootstrap-controller=localhost:{}", kraftd.node.port);
    let flags = [
        "--principal=User:shop",
        "--operation=Delete",
        "--topic=orders",
    ];
    let answer = output(&[&["access", &source], &flags[..]].concat()).out;
    let expected = "Unknown: the cluster resource has no ACL";
    assert!(answer.starts_with(expected), "{answer}");
}

#[test]
fn earlier_state_has_the_leader_of_its_epoch() {
    let ports = [(); 3].map(|()| free_port());
    let voters = [0, 1, 2].map(|id| voter(id, &ports, ""));
    let line = Regex::new(r#"after this change">(\d+)</a></td><td[^>]*>controller (\d) leads"#);
    let line = line.unwrap();
    // The offset at which each epoch begins, with its leader.
    let epochs = |page: &str| {
        let lines = line.captures_iter(page);
        Vec::from_iter(lines.map(|it| (it[1].to_owned(), it[2].parse::<usize>().unwrap())))
    };

    let history = "/?view=changes&kind=leader";
    let page = voters[0].1.await_text(history, " leads epoch ");
    let (_, first_leader) = epochs(&page.body)[0];
    voters[first_leader].0.server.signal(Signal::KILL);

    let (_, client) = &voters[(first_leader + 1) % 3];
    let page = client.await_reply(history, |page| {
        let leaders = Vec::from_iter(epochs(&page.body).into_iter().map(|(_, id)| id));
        leaders.first() != Some(&first_leader) && leaders.contains(&first_leader)
    });
    for (offset, leader) in epochs(&page.body) {
        let sentence = format!("Controller {leader} led this epoch.");
        let header = format!(" · leader then: controller {leader}");
        shows(client, &format!("at={offset}"), &[&sentence, &header]);
    }
}

#[test]
fn tables_show_no_healthy_state_without_a_quorum() {
    let (kraftd, _) = start_with_orders();
    let (_observer, client) = observe(&kraftd);
    client.await_reply("/", |page| text_of(&page.body).contains("1 active"));

    kraftd.server.signal(Signal::KILL);
    client.await_reply("/", |page| {
        text_of(&page.body).contains("Brokers11 unknown")
    });
    for (view, state) in [
        ("brokers", "unknown, was active"),
        ("topics", "unknown, was online"),
        ("topic&name=orders", "unknown, was online"),
        ("broker&name=7", "unknown, was online"),
    ] {
        shows(&client, &format!("view={view}"), &[state]);
    }
    for (term, count) in [("online", 0), ("unknown", 1)] {
        assert_eq!(rows(&client, &format!("view=topics&q={term}")).len(), count);
    }
    let offline = "view=partitions&state=offline";
    shows(&client, offline, &["the present number is unknown"]);
}

#[test]
fn full_check_of_a_broker_says_yes_on_its_page() {
    let (kraftd, client) = start("");
    add_broker(&kraftd, "a");
    client.await_text("/?view=broker&name=7", "No objection so far");

    let check = link(&client, "view=broker&name=7", "Run a full check");
    let answer = client.get("/api/v1/can-stop?node=7").json();
    assert_eq!(answer["answer"], "yes");
    let reason = "Yes checked at ";
    shows(
        &client,
        &check,
        &[reason, "The cluster can let node 7 stop"],
    );

    create(&kraftd, ["t"]);
    let page = client.await_text(&format!("/?{check}"), "2 partitions would go offline");
    assert!(!text_of(&page.body).contains(reason));
}

#[test]
fn full_check_of_a_fenced_broker_says_yes_too() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "a");
    kraftd.call(1, &heartbeat.with_want_fence(true));
    client.await_text("/?view=broker&name=7", ">fenced<");

    let check = link(&client, "view=broker&name=7", "Run a full check");
    shows(&client, &check, &["Yes checked at "]);
}

#[test]
fn question_about_access_is_neither_cut_nor_trimmed() {
    let (kraftd, client) = start_with_orders();
    let long: &str = format!("User:CN={}", "x".repeat(297)).leak();
    for principal in [long, "User:CN=Jo  Doe", "User:trail "] {
        kraftd.allow(principal, READ, (TOPIC, "orders"));
    }
    let page = client.await_text("/?view=topic&name=orders", "User:trail");
    page.assert(
        200,
        r#"Jo<span class="space" title="Unusual white space">  </span>Doe ALLOW"#,
    );
    page.assert(200, &format!("{long} ALLOW READ on topic orders"));
    assert!(!page.body.contains("maxlength"));

    let ask = |principal: &str, more: &str| {
        let principal = encode(principal);
        format!("view=topic&name=orders&principal={principal}&{more}")
    };
    for (principal, more, answer) in [
        (long, "operation=Read", "Read orders?Allowed by"),
        ("User:CN=Jo  Doe", "operation=Read", "?Allowed by"),
        ("User:CN=Jo Doe", "operation=Read", "?Denied"),
        ("User:trail ", "operation=Read", "?Allowed by"),
        ("User:trail", "operation=Read", "?Denied"),
        (
            "User:bob",
            "operation=Read&super-users=User:bob",
            "?Allowed",
        ),
        (long, "operation=consumer&group=g", "group g?Denied"),
        (
            long,
            "operation=consumer&group=g&allow-if-no-acl=true",
            "group g?Allowed",
        ),
    ] {
        shows(&client, &ask(principal, more), &[answer]);
    }

    let too_long = ask(&long.repeat(7), "operation=Read");
    let refusal = client.get(&format!("/?{too_long}"));
    refusal.assert(400, "'principal' is longer than 2048 bytes");
}

#[test]
fn long_list_is_whole_and_its_line_says_what_has_changed() {
    let (kraftd, client) = start_with_orders();
    let old = Vec::from_iter((0..150).map(|index| format!("{index}:7"))).join(",");
    let new = format!("{old},777:7");
    configure(&kraftd, &["orders"], THROTTLED, &old);
    // Throttles that follow each other are one line.
    configure(&kraftd, &["orders"], "retention.ms", "60000");
    configure(&kraftd, &["orders"], THROTTLED, &new);

    let line = format!("{THROTTLED} gained 1 item (777:7)");
    client.await_text("/?view=changes", &line);
    assert!(history(&kraftd, &[]).contains(&line));

    for view in ["view=configs", "view=topic&name=orders"] {
        shows(&client, view, &[&new]);
    }
    let details = link(&client, "view=changes", "Details and undo");
    shows(&client, &details, &[&format!("Before{old}After{new}")]);
}

#[test]
fn search_and_filters_find_each_cell() {
    let (kraftd, client) = start_with_orders();
    configure(&kraftd, &["orders"], "compression.type", "zstd");
    configure(&kraftd, &["orders"], "retention.ms", "604800000");
    kraftd.set("", "log.cleaner.threads", 3);
    kraftd.allow("User:Ürsula", READ, (TOPIC, "orders"));

    let default_user = quota::EntityData::default()
        .with_entity_type("user".into())
        .with_entity_name(None);
    let rate = quota::OpData::default()
        .with_key("producer_byte_rate".into())
        .with_value(1_048_576.0);
    let entry = quota::EntryData::default()
        .with_entity(vec![default_user])
        .with_ops(vec![rate]);
    let request = m::AlterClientQuotasRequest::default().with_entries(vec![entry]);
    kraftd.call(1, &request);

    let user = ScramCredentialUpsertion::default()
        .with_name("carol".into())
        .with_mechanism(1)
        .with_iterations(4_096)
        .with_salt(vec![1; 16].into())
        .with_salted_password(vec![2; 32].into());
    let request = m::AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
    kraftd.call(0, &request);
    client.await_text("/?view=users", "carol");

    // Times and offsets go on between two requests.
    let can_change = |cell: &str| [" ago", "UTC", "–"].iter().any(|it| cell.contains(it));
    for (view, column_count) in [
        ("brokers", 3),
        ("broker&name=7", 4),
        ("topics", 5),
        ("configs", 4),
        ("quotas", 3),
        ("acls", 1),
        ("users", 2),
    ] {
        let all = rows(&client, &format!("view={view}"));
        assert!(!all.is_empty(), "{view}");
        let cells = all.iter().flat_map(|row| &row[..column_count]);
        for cell in cells.filter(|cell| !can_change(cell)) {
            let query = format!("view={view}&q={}", encode(&cell.to_uppercase()));
            let found = rows(&client, &query);
            assert!(found.iter().any(|row| row.contains(cell)), "{query}");
        }
        let none = rows(&client, &format!("view={view}&q=no-such-text"));
        assert_eq!(none, [[""; 0]; 0], "{view}");
    }

    let topic = client.get("/api/v1/image/topics/byName/orders").json();
    let port = kraftd.node.port.to_string();
    for (term, table) in [
        (topic["id"].as_str().unwrap(), "Topics1"),
        ("orders-1", "Partitions1"),
        ("metadata.version", "Features1"),
        (&port, "Registered controllers1"),
        ("zstd", "Configs1"),
        ("broker 7", "Brokers1"),
        ("User:carol", "Users1"),
        ("ürsula", "ACLs1"),
        ("set to zstd", "Changes1"),
    ] {
        let found = words(&client, &format!("view=search&q={}", encode(term)));
        assert!(found.contains(table), "{term}: {found}");
    }
}

#[test]
fn time_outside_the_log_is_an_error_beside_its_field() {
    let (_kraftd, client) = start_with_orders();
    for (time, status, reason) in [
        (
            "2d",
            404,
            "That is before this node's log. History starts at ",
        ),
        ("2020-01-01", 404, "That is before this node's log."),
        ("99999999", 404, "The log ends at offset "),
        ("3:66", 400, "Invalid 'at': neither an offset nor a time"),
    ] {
        let page = client.get(&format!("/?view=topics&at={time}"));
        page.assert(status, &format!(r#"id="at-error" role="alert">{reason}"#));
        page.assert(status, r#"data-address="?view=topics" data-live-ms"#);
        page.assert(status, &format!(r#"name="at" value="{time}""#));
        page.assert(status, ">orders<");
    }
}

#[test]
fn observer_keeps_a_possible_loss_while_changes_arrive() {
    let (kraftd, _) = start("unclean.leader.election.enable=true");
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, ["orders"]);
    kraftd.call(1, &heartbeat.with_want_fence(true));
    let request = m::UnregisterBrokerRequest::default().with_broker_id(7.into());
    assert_eq!(kraftd.call(0, &request).error_code, 0);
    add_broker(&kraftd, "a");

    let (_observer, client) = observe(&kraftd);
    client.await_text("/", "Possible loss");

    for ms in 60_000..60_100 {
        configure(&kraftd, &["orders"], "retention.ms", &ms.to_string());
        client.get("/").assert(200, "Possible loss</span>");
    }
}
