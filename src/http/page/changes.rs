//! Changes in words: the recent ones, and the difference between an earlier state and now.

use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Markup, html};

use super::parts::{Page, Size, Table, ago, short_value, state, text};
use crate::http::format::{self, clock, count, number};
use crate::http::verdict::Severity;
use crate::observe::feed::Event;

const FEED_ENTRIES: usize = 14;
/// Changes of partitions that follow each other within this time are one entry of the feed.
const GROUP_MS: u64 = 1_000;

/// The topic that a path of the image belongs to, and the rest of the path.
fn topic_of(path: &str) -> Option<(&str, &str)> {
    let rest = path
        .strip_prefix("topics/byName/")
        .or_else(|| path.strip_prefix("configs/TOPIC:"))?;
    Some(rest.split_once('/').unwrap_or((rest, "")))
}

/// The ids of processes mean nothing to a reader.
fn without_incarnation(words: &str) -> Markup {
    let clauses = words.split("; ").flat_map(|it| it.split(", "));
    text(format::list(
        clauses.filter(|it| !it.starts_with("incarnation ")),
    ))
}

/// A change as a sentence. `words` are those of `kraftd diff`.
fn sentence(page: &Page<'_>, kind: &str, path: &str, words: &str) -> Markup {
    let name = path.split_once('/').map_or(path, |(_, rest)| rest);
    let last = path.rsplit('/').next().unwrap_or_default();
    let rest = words
        .strip_prefix(kind)
        .unwrap_or(words)
        .trim_start()
        .replace(" -> ", " → ");
    let values = || match (rest.split_once(" → "), rest.strip_prefix("set to ")) {
        (_, Some(new)) => html! { "set to " b { (short_value(last, new)) } },
        (Some((old, new)), _) => {
            html! { (short_value(last, old)) " → " b { (short_value(last, new)) } }
        }
        _ => text(&rest),
    };
    match (kind, topic_of(path)) {
        ("topic", Some((topic, _))) => html! {
            "Topic " (page.topic_link(topic)) " " (rest.split(", id ").next().unwrap_or_default())
        },
        ("partition", Some((topic, index))) => html! {
            (page.topic_link(topic)) " partition " (index) ": " (text(&rest))
        },
        (_, Some((topic, key))) => html! { (page.topic_link(topic)) " " (key) ": " (values()) },
        ("broker", _) => html! { "Broker " b { (last) } " " (without_incarnation(&rest)) },
        ("controller", _) => html! { "Controller " b { (last) } " " (without_incarnation(&rest)) },
        ("acl", _) => html! { "ACL " (text(&rest)) },
        _ if path.is_empty() => html! { span.sentence { (text(words)) } },
        _ => {
            let name = name.trim_start_matches("finalized_");
            html! { code { (text(name)) } " " (values()) }
        }
    }
}

/// Marks the unclean elections among `events`.
fn unclean(events: &[&Event]) -> Markup {
    let found = events.iter().filter(|it| it.is_unclean_election()).count();
    html! {
        @if found > 0 { " " (state(Severity::Critical, count(found, "unclean election"))) }
    }
}

/// The events up to the shown offset, the newest first.
fn events<'a>(page: &'a Page<'_>) -> impl Iterator<Item = &'a Event> {
    let end = page.facts.metadata.provenance.offset;
    page.events
        .iter()
        .map(Arc::as_ref)
        .filter(move |it| it.offset <= end)
}

fn offset_link(page: &Page<'_>, event: &Event) -> Markup {
    let view = if page.view() == "topic" {
        page.query.clone()
    } else {
        page.to("")
    };
    html! {
        a href=(view.with("at", event.offset).link()) title="Show the state after this change" {
            (number(event.offset))
        }
    }
}

/// The newest changes of the cluster or of one topic.
pub(super) fn feed(page: &Page<'_>, topic: Option<&str>) -> Markup {
    let is_wanted = |it: &&Event| topic.is_none() || topic_of(&it.path).map(|it| it.0) == topic;
    let mut found: Vec<_> = events(page).filter(is_wanted).collect();
    // A topic is created and deleted with its configuration.
    let topics = found.iter().filter(|it| it.kind == "topic");
    let topics: BTreeSet<_> = topics.map(|it| it.offset).collect();
    found.retain(|it| topic.is_some() || it.kind != "config" || !topics.contains(&it.offset));
    let groups = found.chunk_by(|a, b| {
        [a.kind, b.kind] == ["partition"; 2] && a.time.0.abs_diff(b.time.0) <= GROUP_MS
    });
    // Older changes of partitions may have been dropped.
    let is_whole = |it: &Event| page.reader.live.recent().after(it.offset.prev().prev()).1;
    let all = page.to("changes").with("q", topic.unwrap_or_default());
    html! {
        section {
            div.head {
                h2 { (topic.map_or("Changes", |_| "History")) }
                span.note {}
                a href=(all.link()) { "Show all" span.hidden { " changes" } }
            }
            @if found.is_empty() { p.empty { "No recent changes." } }
            ul.feed {
                @for group in groups.take(FEED_ENTRIES) {
                    @let (newest, oldest) = (group[0], group[group.len() - 1]);
                    li data-key={ (oldest.offset.0) (oldest.path) } {
                        small {
                            (ago(newest.time, page.facts.now))
                            " · offset " (offset_link(page, newest))
                        }
                        @if group.len() == 1 {
                            (sentence(page, newest.kind, &newest.path, &newest.text))
                        } @else {
                            @if !is_whole(oldest) { "At least " }
                            a href=(all.with("kind", "partition").link()) {
                                (count(group.len(), "partition change"))
                            }
                            @for verb in ["moved", "elected", "lost"] {
                                @let leaders = group.iter().filter(|it| it.text.contains(verb));
                                @let leaders = leaders.count();
                                @if leaders > 0 { ", " (count(leaders, "leader")) " " (verb) }
                            }
                        }
                        (unclean(group))
                    }
                }
            }
        }
    }
}

pub(super) fn list(page: &Page<'_>) -> Markup {
    let (matches, kind) = (page.matcher(), page.query.get("kind"));
    let kinds: BTreeSet<_> = events(page).map(|it| it.kind).chain(kind).collect();
    let choices = [("", "all")]
        .into_iter()
        .chain(kinds.into_iter().map(|it| (it, it)));
    let found = events(page).filter(|it| {
        kind.is_none_or(|kind| kind == it.kind) && (matches(&it.path) || matches(&it.text))
    });
    let table = Table::new(
        "Changes",
        Size::Full,
        ["Time|dim", "Offset|n", "Kind|dim wide", "Change|name grow"],
    );
    table
        .note(page.choices("kind", choices))
        .render(page, found, |it| {
            [
                text(clock(it.time, page.facts.now)),
                offset_link(page, it),
                text(it.kind),
                html! { (sentence(page, it.kind, &it.path, &it.text)) (unclean(&[it])) },
            ]
        })
}

pub(super) fn until_now(page: &Page<'_>) -> Markup {
    let (before, now, matches) = (&page.facts.metadata, page.reader.now(), page.matcher());
    let (visible, mut rows, mut total) = (page.rows(Size::Full), Vec::new(), 0);
    let compared = before.changes_to(&now).each(&mut |it| {
        if matches(&it.path) || matches(&it.text) {
            if visible.contains(&total) {
                let change = html! { span.change.(it.change()) { (it.change()) } };
                rows.push([
                    change,
                    text(it.kind),
                    sentence(page, it.kind, &it.path, &it.text),
                ]);
            }
            total += 1;
        }
        Ok(())
    });
    compared.expect("the sink does not fail");
    let [from, to] = [before, &now].map(|it| number(it.provenance.offset));
    let table = Table::new(
        "Differences",
        Size::Full,
        ["Change", "Kind|dim wide", "Difference|name grow"],
    );
    table
        .note(format!("from offset {from} to {to}"))
        .render_rows(page, &rows, total)
}
