//! The lines of `kraftd history`, and the difference between an earlier state and now.

use std::collections::BTreeSet;
use std::sync::Arc;

use kraftd_core::types::format::{clock, count, number};
use maud::{Markup, html};

use super::parts::{Page, Size, Table, ago, optional, prose, state, text};
use crate::observer::history::causes::{
    Causes, Line, NO_REQUESTER, Sentence, Subject, is_noise, requester,
};
use crate::observer::history::feed::Event;
use crate::observer::history::filter::Filter;
use crate::observer::http::response::Error;

const FEED_ENTRIES: usize = 14;

fn sentence(page: &Page<'_>, sentence: &Sentence) -> Markup {
    html! {
        @match &sentence.subject {
            Subject::None => {}
            Subject::Topic(name) => (page.topic_link(name)),
            Subject::Broker(id) => a href=(page.to_broker(*id)) { "broker " (id) },
        }
        (text(&sentence.rest))
    }
}

fn change(page: &Page<'_>, line: &Line) -> Markup {
    let words = sentence(page, &line.sentence);
    html! { @if let Some(severity) = line.harm { (state(severity, words)) } @else { (words) } }
}

/// The lines of the history up to the shown offset, the newest first.
fn lines(page: &Page<'_>, filter: &Filter) -> Vec<Arc<Line>> {
    let end = page.facts.seen.metadata.provenance.offset;
    // The last line of a live page may have grown since its image.
    let is_shown =
        |line: &Line| line.offset <= end || (!page.is_past() && line.first_offset <= end);
    let mut lines = page.reader.lines();
    lines.retain(|line| is_shown(line) && line.is_within(filter));

    // The node's lines count each change. Where the filter or the shown offset cuts through one,
    // the single events must do.
    let is_in_line = |event: &&Event| {
        let later = lines.partition_point(|line| line.first_offset <= event.offset);
        lines[..later]
            .last()
            .is_some_and(|line| event.offset <= line.offset)
    };
    let events = Vec::from_iter(page.earlier_events().rev());
    let parts = events.split(is_in_line);
    let parts = Vec::from_iter(parts.flat_map(|part| Causes::lines(filter, part.iter().copied())));

    lines.extend(parts.into_iter().map(Arc::new));
    lines.sort_by_key(|line| line.offset);
    lines.reverse();
    lines
}

/// Where the history starts, and what it lacks.
pub(super) fn start(page: &Page<'_>, filter: &Filter) -> Markup {
    let recent = page.reader.live.recent();
    let needs_events = filter.topic.is_some() || filter.broker.is_some() || page.is_past();

    let gap = match recent.start() {
        None => "Older changes may be missing",
        Some(start) if needs_events && !recent.after(start.offset.prev()).1 => {
            "This node no longer keeps all partition changes, so this view may lack lines, and \
             count too few"
        }
        Some(start) if recent.lines_from() > start.offset => {
            "Older changes of partitions are missing"
        }
        Some(_) => "",
    };
    html! {
        @if let Some(start) = recent.start() { (start.sentence(page.facts.seen.now)) }
        @if !gap.is_empty() { " " (gap) (prose("; `kraftd history` reads the whole log.")) }
    }
}

fn offset_link(page: &Page<'_>, line: &Line) -> Markup {
    let view = match page.view() {
        "topic" | "broker" => page.query.clone(),
        _ => page.to(""),
    };
    html! {
        a href=(view.with("at", line.offset).link()) title="Show the state after this change" {
            (number(line.offset))
        }
    }
}

/// The newest changes of the cluster, of a topic or of a broker.
pub(super) fn feed(page: &Page<'_>, filter: &Filter) -> Markup {
    let topic = filter.topic.as_deref();
    let broker = filter.broker;
    let all = page.to("changes").with("topic", topic.unwrap_or_default());
    let all = broker.map_or_else(|| all.clone(), |id| all.with("broker", id));

    let lines = lines(page, filter);
    // The many lines of a recovery would push its cause out of the overview.
    let is_minor = |line: &Line| !line.has_cause() && line.harm.is_none() && line.by.is_none();
    let runs = lines.chunk_by(|a, b| page.view().is_empty() && is_minor(a) && is_minor(b));
    let runs = Vec::from_iter(runs.take(FEED_ENTRIES));
    let older = lines.len() - runs.iter().map(|it| it.len()).sum::<usize>();

    html! {
        section {
            div.head {
                h2 { @if page.view().is_empty() { "Changes" } @else { "History" } }
                span.note {}
                a href=(all.link()) { "Show all" span.hidden { " changes" } }
            }
            ul.feed {
                @for (line, rest) in runs.iter().filter_map(|it| it.split_first()) {
                    li data-key={ (line.offset.0) (line.kind) } {
                        small {
                            (ago(line.time, page.facts.seen.now))
                            " · offset " (offset_link(page, line))
                        }
                        (change(page, line))
                        @if let Some(by) = &line.by { small { "by " (text(requester(by))) } }
                        @if !rest.is_empty() {
                            small { a href=(all.link()) {
                                "and " (count(rest.len(), "earlier line")) " about partitions"
                            } }
                        }
                    }
                }
            }
            p.foot {
                @if lines.is_empty() { "No changes. " }
                @if older > 0 {
                    a href=(all.link()) { (count(older, "older change")) }
                    " not shown. "
                }
                (start(page, filter))
            }
        }
    }
}

pub(super) fn list(page: &Page<'_>) -> Result<Markup, Error> {
    let matches = page.matcher();
    let kind = page.query.get("kind");
    let filter = Filter {
        topic: page.query.get("topic").map(str::to_owned),
        broker: page.query.read("broker", str::parse)?,
        kinds: Vec::from_iter(kind.map(str::to_owned)),
    };

    let events = page.earlier_events().filter(|it| !is_noise(&it.change));
    let kinds: BTreeSet<_> = events.map(|it| it.change.kind()).chain(kind).collect();
    let choices = kinds.into_iter().map(|it| (it, it));
    let note = html! {
        @if let Some(name) = &filter.topic { "of " (page.topic_link(name)) " " }
        @if let Some(id) = filter.broker { "of broker " (page.broker_link(id)) " " }
        (page.choices("kind", [("", "all")].into_iter().chain(choices)))
    };

    let who = |line: &Line| line.by.as_deref().map(requester);
    let found = lines(page, &filter);
    let lacks_requester = found.iter().any(|line| line.lacks_requester);
    let foot = html! { (start(page, &filter)) @if lacks_requester { " " (NO_REQUESTER) } };
    let found = found
        .into_iter()
        .filter(|it| matches(&it.sentence.to_string()) || who(it).is_some_and(|by| matches(&by)));

    let columns = [
        "Time|dim",
        "Offset|n wide",
        "Change|name grow",
        "By|name by",
    ];
    let table = Table::new("Changes", Size::Full, columns).note(note);
    Ok(table.foot(foot).render(page, found, |it| {
        [
            text(clock(it.time, page.facts.seen.now)),
            offset_link(page, &it),
            change(page, &it),
            optional(who(&it).map(text)),
        ]
    }))
}

pub(super) fn until_now(page: &Page<'_>) -> Markup {
    let before = &page.facts.seen.metadata;
    let now = page.reader.now();
    let matches = page.matcher();
    let visible = page.rows(Size::Full);

    let mut rows = Vec::new();
    let mut total = 0;
    let compared = before.changes_to(&now).each(&mut |it| {
        let is_wanted = || matches(&it.path()) || matches(&Sentence::of(&it).to_string());
        if !is_noise(&it) && is_wanted() {
            if visible.contains(&total) {
                let change = html! { span.change.(it.verb()) { (it.verb()) } };
                let words = sentence(page, &Sentence::of(&it));
                rows.push([change, text(it.kind()), words]);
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
