//! Changes in words: the recent ones, and the difference between an earlier state and now.

use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Markup, html};

use super::parts::{Page, Size, Table, ago, short_value, state, text};
use crate::advice::Severity;
use crate::observe::described::{Clause, Described, LeaderChange, Style};
use crate::observe::feed::Event;
use crate::types::format::{clock, count, number};

const FEED_ENTRIES: usize = 14;
/// Changes of partitions that follow each other within this time are one entry of the feed.
const GROUP_MS: u64 = 1_000;

/// A change as a sentence.
fn sentence(page: &Page<'_>, what: &Described) -> Markup {
    let (name, words) = (text(&what.name), |separator| {
        text(what.text(Style::Brief, separator))
    });
    let values = || match what.clauses.as_slice() {
        [Clause::Value(old, new)] => html! {
            @if let Some(old) = old { (short_value(&what.name, old)) " → " } @else { "set to " }
            b { (short_value(&what.name, new)) }
        },
        _ => words("; "),
    };
    match (
        what.kind,
        what.topic.as_deref().map(|it| page.topic_link(it)),
    ) {
        ("topic", Some(topic)) => html! { "Topic " (topic) " " (words("; ")) },
        ("partition", Some(topic)) => html! { (topic) " partition " (name) ": " (words("; ")) },
        (_, Some(topic)) => html! { (topic) " " (name) ": " (values()) },
        ("broker", _) => html! { "Broker " b { (name) } " " (words(", ")) },
        ("controller", _) => html! { "Controller " b { (name) } " " (words(", ")) },
        ("acl", _) => html! { "ACL " (words("; ")) },
        _ if what.path.is_empty() => html! { span.sentence { (words("; ")) } },
        _ => html! { code { (name) } " " (values()) },
    }
}

/// Marks the unclean elections among `events`.
fn unclean(events: &[&Event]) -> Markup {
    let found = events
        .iter()
        .filter(|it| it.what.is_unclean_election())
        .count();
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
    let is_wanted = |it: &&Event| topic.is_none() || it.what.topic.as_deref() == topic;
    let mut found: Vec<_> = events(page).filter(is_wanted).collect();
    // A topic is created and deleted with its configuration.
    let topics = found.iter().filter(|it| it.what.kind == "topic");
    let topics: BTreeSet<_> = topics.map(|it| it.offset).collect();
    found.retain(|it| topic.is_some() || it.what.kind != "config" || !topics.contains(&it.offset));
    let groups = found.chunk_by(|a, b| {
        [a.what.kind, b.what.kind] == ["partition"; 2] && a.time.0.abs_diff(b.time.0) <= GROUP_MS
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
                    li data-key={ (oldest.offset.0) (oldest.what.path) } {
                        small {
                            (ago(newest.time, page.facts.now))
                            " · offset " (offset_link(page, newest))
                        }
                        @if group.len() == 1 {
                            (sentence(page, &newest.what))
                        } @else {
                            @if !is_whole(oldest) { "At least " }
                            a href=(all.with("kind", "partition").link()) {
                                (count(group.len(), "partition change"))
                            }
                            @for verb in LeaderChange::VERBS {
                                @let all = group.iter().filter_map(|it| it.what.leader_change());
                                @let leaders = all.filter(|it| it.verb() == verb).count();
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
    let kinds: BTreeSet<_> = events(page).map(|it| it.what.kind).chain(kind).collect();
    let choices = [("", "all")]
        .into_iter()
        .chain(kinds.into_iter().map(|it| (it, it)));
    let found = events(page).filter(|it| {
        kind.is_none_or(|kind| kind == it.what.kind)
            && (matches(&it.what.path) || matches(&it.what.to_string()))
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
                text(it.what.kind),
                html! { (sentence(page, &it.what)) (unclean(&[it])) },
            ]
        })
}

pub(super) fn until_now(page: &Page<'_>) -> Markup {
    let (before, now, matches) = (&page.facts.metadata, page.reader.now(), page.matcher());
    let (visible, mut rows, mut total) = (page.rows(Size::Full), Vec::new(), 0);
    let compared = before.changes_to(&now).each(&mut |it| {
        if matches(&it.what.path) || matches(&it.what.to_string()) {
            if visible.contains(&total) {
                let change = html! { span.change.(it.change()) { (it.change()) } };
                rows.push([change, text(it.what.kind), sentence(page, &it.what)]);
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
