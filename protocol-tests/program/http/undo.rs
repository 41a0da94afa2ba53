//! The undo on the page.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use regex::Regex;

use super::client::Reply;
use super::page::text_of;
use super::views::broker::{Broker, Brokers};
use super::*;
use crate::setup::program::output;

const TOPIC: i8 = 2;
const WEEK: &str = "604800000";
const ALL_DONE: &str = "All commands are done: the old values are back.";
const OUTDATED: &str = "Changed in another way";

/// Sets a config of `orders`, or removes it.
fn configure(kraftd: &Kraftd, key: &'static str, value: Option<&'static str>) {
    let config = AlterableConfig::default()
        .with_name(key.into())
        .with_config_operation(value.is_none().into())
        .with_value(value.map(Into::into));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name("orders".into())
        .with_configs(vec![config]);
    let request = m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(kraftd.call(1, &request).responses[0].error_code, 0);
}

fn delete_orders(kraftd: &Kraftd) {
    let names = vec![StrBytes::from("orders").into()];
    let request = m::DeleteTopicsRequest::default()
        .with_topic_names(names)
        .with_timeout_ms(60_000);
    assert_eq!(kraftd.call(5, &request).responses[0].error_code, 0);
}

/// What the group of `pattern` matches, in each place of a page.
fn captures(page: &Reply, pattern: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).unwrap();
    let found = pattern.captures_iter(&page.body);
    Vec::from_iter(found.map(|groups| text_of(&format!("<>{}", &groups[1])).replace("&amp;", "&")))
}

/// The texts that the buttons of an undo copy.
fn commands(page: &Reply) -> Vec<String> {
    captures(page, "<code>([^<]*BOOTSTRAP[^<]*)</code><button")
}

/// The path of the newest undo in the history of `orders`, once that has this text.
fn newest_undo(client: &Client, text: &str) -> String {
    let history = client.await_text("/?view=changes&topic=orders", text);
    format!("/{}", captures(&history, r#"href="(\?view=undo[^"]*)""#)[0])
}

/// Opens a view. Returns its commands, and the path of its refreshes.
fn open(client: &Client, path: &str) -> (Vec<String>, String) {
    let page = client.await_text(path, "data-pinned");
    let pinned = &captures(&page, r#"data-pinned="([^"]*)""#)[0];
    (commands(&page), format!("{path}&{pinned}"))
}

fn await_words(client: &Client, path: &str, words: &str) -> Reply {
    client.await_reply(path, |page| text_of(&page.body).contains(words))
}

/// A cluster whose topic has got a short retention, and the path of its undo.
fn start_with_short_retention() -> (Kraftd, Client, String) {
    let (kraftd, client) = start("");
    add_broker(&kraftd, "a");
    create(&kraftd, ["orders"]);
    kraftd.set("", "log.retention.ms", WEEK);
    configure(&kraftd, "retention.ms", Some("60000"));
    let undo = newest_undo(&client, "set to 1 min");
    (kraftd, client, undo)
}

#[test]
fn undo_keeps_its_commands_and_shows_which_are_done() {
    let (kraftd, client, undo) = start_with_short_retention();
    let (opened, refresh) = open(&client, &undo);
    assert!(opened[0].ends_with("--add-config retention.ms=604800000"));
    assert!(opened[1].ends_with("--delete-config retention.ms"));
    await_words(&client, &refresh, "Done: 0 of 2 commands");

    configure(&kraftd, "retention.ms", Some(WEEK));
    let page = await_words(&client, &refresh, "Done: 1 of 2 commands");
    assert_eq!(commands(&page), opened);
    assert!(text_of(&page.body).contains("=604800000CopyDone"));
    assert_eq!(page.body.matches("opened=").count(), 1, "links open anew");

    configure(&kraftd, "retention.ms", None);
    assert_eq!(commands(&await_words(&client, &refresh, ALL_DONE)), opened);
    let reloaded = await_words(&client, &undo, "Already undone: the old value is back.");
    assert!(commands(&reloaded).is_empty());
}

#[test]
fn open_undo_survives_a_restart_and_warns_of_other_changes() {
    let (kraftd, client, undo) = start_with_short_retention();
    let (opened, refresh) = open(&client, &undo);
    configure(&kraftd, "retention.ms", Some("120000"));

    let kraftd = Kraftd::start_until(kraftd.stop(), "active controller in epoch");
    assert_eq!(commands(&await_words(&client, &refresh, OUTDATED)), opened);

    // The config is gone, as the last command wants, but not by an undo.
    delete_orders(&kraftd);
    client.await_text("/?view=topics", "Deleted topics");
    let page = await_words(&client, &refresh, "Done: 0 of 2 commands");
    assert_eq!(page.body.matches(OUTDATED).count(), 2);
}

#[test]
fn undo_of_a_deletion_stays_once_the_topic_exists() {
    let (kraftd, client) = start("");
    add_broker(&kraftd, "a");
    create(&kraftd, ["orders"]);
    // `kafka-topics.sh --config` cannot set an empty value, so it takes a second command.
    configure(&kraftd, "cleanup.policy", Some(""));
    delete_orders(&kraftd);

    let undo = newest_undo(&client, "</a> deleted");
    let views = [&undo, "/?view=topic&name=orders"].map(|path| open(&client, path));
    create(&kraftd, ["orders"]);
    for (opened, refresh) in &views {
        assert!(opened[1].contains("cleanup.policy"), "{opened:?}");
        let page = await_words(&client, refresh, "Done: 1 of 2 commands");
        assert_eq!(commands(&page), *opened);
    }

    configure(&kraftd, "cleanup.policy", Some(""));
    for (_, refresh) in &views {
        await_words(&client, refresh, ALL_DONE);
    }
}

#[test]
fn topic_that_is_created_in_another_way_is_no_undo() {
    let (kraftd, client) = start("");
    add_broker(&kraftd, "a");
    create(&kraftd, ["orders"]);
    configure(&kraftd, "cleanup.policy", Some("compact"));
    delete_orders(&kraftd);

    let (opened, refresh) = open(&client, &newest_undo(&client, "</a> deleted"));
    assert!(opened[0].ends_with("--config cleanup.policy=compact"));
    create(&kraftd, ["orders"]);
    assert_eq!(commands(&await_words(&client, &refresh, OUTDATED)), opened);
}

#[test]
fn history_of_a_topic_leads_to_the_command_for_an_old_prefixed_acl() {
    let (kraftd, client) = start(&[AUTHORIZER, SUPER_USERS].join("\n"));
    add_broker(&kraftd, "a");
    create(&kraftd, ["orders"]);
    let acl = AclCreation::default()
        .with_resource_type(TOPIC)
        .with_resource_name("ord".into())
        .with_resource_pattern_type(4)
        .with_principal("User:eve".into())
        .with_host("*".into())
        .with_operation(3)
        .with_permission_type(3);
    let request = m::CreateAclsRequest::default().with_creations(vec![acl]);
    assert_eq!(kraftd.call(3, &request).results[0].error_code, 0);
    create(&kraftd, 0..2_100);
    client.await_text("/?view=changes", ">2099</a> created");

    let (opened, _) = open(&client, &newest_undo(&client, "User:eve"));
    assert!(opened[0].contains("--remove"), "{opened:?}");
    assert_eq!(
        opened,
        script(&kraftd, "--type=acl").map(|line| line.replace("# ", ""))
    );
}

/// The only command of `kraftd history --undo` with this flag.
fn script(kraftd: &Kraftd, flag: &str) -> [String; 1] {
    let source = format!("--bootstrap-controller={HOST}:{}", kraftd.node.port);
    let script = output(&["history", &source, "--undo", flag]).out;
    let lines = script.lines().filter(|line| line.contains(".sh --"));
    Vec::from_iter(lines.map(str::to_owned)).try_into().unwrap()
}

#[test]
fn undo_asks_the_brokers_for_their_defaults_as_the_command_does() {
    let (kraftd, client) = start("");
    let broker = Broker::new(7, &["log.retention.hours=168"]);
    let _brokers = Brokers::start(&[broker], kraftd.node.port);
    create(&kraftd, ["orders"]);
    configure(&kraftd, "retention.ms", Some("60000"));

    let undo = newest_undo(&client, "set to 1 min");
    let page = client.await_text(&undo, "retention.ms</code><button data-copy>Copy<");
    assert_eq!(commands(&page), script(&kraftd, "--type=config"));
}

#[test]
fn button_of_a_comment_copies_its_command() {
    let (_kraftd, client, undo) = start_with_short_retention();
    let page = await_words(&client, &undo, "# kafka-configs.sh");
    assert!(commands(&page)[1].ends_with("--delete-config retention.ms"));
    page.assert(200, "Copy without #");
}
