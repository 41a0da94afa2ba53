//! The times that people type, on the page and in commands.

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::clock;

use super::client::Reply;
use super::page::text_of;
use super::*;
use crate::setup::program::output;

const EARLIER: &str = "Earlier state";

fn page_at(client: &Client, time: &str) -> Reply {
    let time = String::from_iter(form_urlencoded::byte_serialize(time.as_bytes()));
    client.get(&format!("/?view=topics&at={time}"))
}

fn source(kraftd: &Kraftd) -> String {
    format!("--bootstrap-controller={HOST}:{}", kraftd.node.port)
}

/// A cluster with the topic `orders`, and the event of its creation.
fn start_with_orders() -> (Kraftd, Client, serde_json::Value) {
    let (kraftd, client) = start("");
    add_broker(&kraftd, "a");
    create(&kraftd, ["orders"]);
    client.await_text("/?view=topics", ">orders<");

    let event = output(&["history", &source(&kraftd), "--type=topic", "--json"]).out;
    (kraftd, client, serde_json::from_str(&event).unwrap())
}

fn time_of(event: &serde_json::Value) -> jiff::Timestamp {
    event["time"].as_str().unwrap().parse().unwrap()
}

#[test]
fn future_time_is_an_error_that_says_how_it_was_read() {
    let (kraftd, client, _) = start_with_orders();
    for (minutes, format) in [(120, "%F %R"), (120, "%R"), (5, "%R")] {
        let now = jiff::Timestamp::now();
        let ahead = now + jiff::SignedDuration::from_mins(minutes);
        // Without a date, a time after midnight is that of this morning.
        if format == "%R" && ahead.as_second() / 86_400 != now.as_second() / 86_400 {
            continue;
        }

        let typed = ahead.strftime(format).to_string();
        let read_as = ahead.strftime("read as %F %R:00 UTC, which is in the future");
        let read_as = read_as.to_string();

        let page = page_at(&client, &typed);
        page.assert(400, &read_as);
        page.assert(400, "data-live-ms");
        let route = format!("/api/v1/image?at={}", typed.replace(' ', "+"));
        client.get(&route).assert(400, &read_as);

        for [command, flag] in [
            ["state", "--at"],
            ["history", "--since"],
            ["history", "--until"],
            ["diff", "--from"],
        ] {
            let ended = output(&[command, &source(&kraftd), flag, &typed]);
            ended.assert(2, &read_as);
        }
    }
    page_at(&client, "2020-01-01").assert(404, "was read as 2020-01-01 00:00:00 UTC");
}

#[test]
fn printed_second_includes_its_events() {
    let (kraftd, client, event) = start_with_orders();
    let time = Timestamp(time_of(&event).as_millisecond());
    let second = clock(time, time);

    let page = page_at(&client, &second);
    page.assert(200, EARLIER);
    page.assert(200, ">orders<");

    let source = source(&kraftd);
    for words in [
        &["state", &source, "topics/byName", "--at", &second][..],
        &["history", &source, "--since", &second, "--until", &second],
        &["diff", &source, "--from", &second, "--to", &second],
    ] {
        let ended = output(words);
        assert!(ended.out.contains("orders"), "{words:?}: {ended:?}");
    }
}

#[test]
fn times_are_accepted_as_people_type_them() {
    let (_kraftd, client, event) = start_with_orders();
    let time = time_of(&event);
    for format in ["%-H:%M:%S", "%T utc", "%-I:%M:%S %p", "%b %-d %T"] {
        page_at(&client, &time.strftime(format).to_string()).assert(200, ">orders<");
    }

    // The log is younger than these times.
    let hour_ago = time - jiff::SignedDuration::from_hours(1);
    for format in ["%-H:%M", "%R utc"] {
        let read_as = hour_ago.strftime("was read as %F %R:00 UTC").to_string();
        page_at(&client, &hour_ago.strftime(format).to_string()).assert(404, &read_as);
    }

    let now = page_at(&client, "now");
    now.assert(200, r#"data-address="?view=topics" data-live-ms"#);
}

#[test]
fn typo_keeps_the_earlier_state() {
    let (kraftd, client, event) = start_with_orders();
    create(&kraftd, ["later"]);
    client.await_text("/?view=topics", ">later<");

    let offset = &event["offset"];
    let field = format!(r#"name="shown" value="{offset}""#);
    page_at(&client, &offset.to_string()).assert(200, &field);

    let page = client.get(&format!("/?view=topics&at=noon&shown={offset}"));
    page.assert(
        400,
        &format!(r#"data-address="?view=topics&amp;at={offset}""#),
    );
    page.assert(400, r#"name="at" value="noon""#);
    assert!(text_of(&page.body).contains(EARLIER) && !page.body.contains(">later<"));
}

#[test]
fn page_ignores_unknown_parameters_and_its_errors_lead_back() {
    let (_kraftd, client, _) = start_with_orders();
    let page = client.get("/?view=topics&utm_source=chat");
    page.assert(200, ">orders<");
    assert!(!page.body.contains("utm_source"));

    let too_long = client.get(&format!("/?q={}", "a".repeat(3_000)));
    too_long.assert(400, r#"<a href="?">"#);
}
