//! The lines of `kraftd history`, and the difference between an earlier state and now.

use std::collections::BTreeSet;
use std::sync::Arc;

use kraftd_core::types::NodeId;
use kraftd_core::types::format::{clock, count, number};
use kraftd_diagnosis::Scope;
use maud::{Html, html};

use super::request::Page;
use super::search::Values;
use super::table::{Size, Table, VisibleItems};
use super::words::{ago, is_empty, optional, prose, sentence, state, text};
use super::{recent_changes, undo};
use crate::inspection::history::causes::{
    Causes, Line, NO_REQUESTER, Sentence, Subject, is_noise, requester,
};
use crate::inspection::history::feed::Event;
use crate::inspection::history::filter::Filter;
use crate::inspection::http::response::Error;
use crate::inspection::source::client_changes::inherited_changes;
use crate::inspection::source::past::Start;

const FEED_ENTRIES_MAX: usize = 14;
/// If one batch has more lines than this, the overview shows them as one entry.
const BATCH_LINES_MAX: usize = 5;

fn render_line(page: &Page<'_>, line: &Line) -> Html {
    let words = sentence(page, &line.sentence);
    html! { @if let Some(severity) = line.harm { (state(severity, words)) } @else { (words) } }
}

/// The lines of the history up to the shown offset, the newest first.
fn history_lines(page: &Page<'_>, filter: &Filter) -> Vec<Arc<Line>> {
    let mut lines = filtered_lines(page, filter);
    lines.extend(inherited_lines(page, filter).into_iter().map(Arc::new));
    lines.sort_by_key(|line| line.offset);
    lines.reverse();
    lines
}

/// The lines of the cluster-wide changes that apply to the filter's topic or broker. Its recent
/// changes list them, and link to this history.
fn inherited_lines(page: &Page<'_>, filter: &Filter) -> Vec<Line> {
    let scope = match (&filter.topic, filter.broker) {
        (Some(name), None) if page.image.topic_by_name(name).is_some() => Scope::Topic(name),
        (None, Some(id)) if page.image.broker(NodeId(id)).is_some() => Scope::Broker(NodeId(id)),
        _ => return Vec::new(),
    };
    let of_kinds = Filter {
        kinds: filter.kinds.clone(),
        ..Filter::ALL
    };

    let mut events = recent_changes::change_log(page).events;
    events.retain(|event| event.offset <= page.metadata.provenance.offset);
    Causes::lines(&of_kinds, inherited_changes(&events, page.image, scope))
}

/// The lines that `kraftd history` prints for `filter`, up to the shown offset.
fn filtered_lines(page: &Page<'_>, filter: &Filter) -> Vec<Arc<Line>> {
    let end = page.metadata.provenance.offset;
    // On a live page, the newest line may already include changes after the page's image.
    let is_shown =
        |line: &Line| line.offset <= end || (!page.is_past() && line.first_offset <= end);

    if let Some(Ok(history)) = &page.topic_history {
        let rest_of_filter = Filter {
            topic: None,
            ..filter.clone()
        };
        let lines = history.lines.iter();
        let wanted = lines.filter(|line| is_shown(line) && line.is_within(&rest_of_filter));
        return wanted.cloned().collect();
    }

    let mut lines = page.reader.lines();
    lines.retain(|line| is_shown(line) && line.is_within(filter));

    // The node's stored lines count every change. Where the filter or the shown offset selects only
    // a part of a line, new lines are built from the single events instead.
    let is_in_line = |event: &&Event| {
        let later = lines.partition_point(|line| line.first_offset <= event.offset);
        let candidate = lines[..later].last();
        candidate.is_some_and(|line| event.offset <= line.offset)
    };
    let events = Vec::from_iter(page.earlier_events().rev());
    let parts = events.split(is_in_line);
    let parts = Vec::from_iter(parts.flat_map(|part| Causes::lines(filter, part.iter().copied())));

    lines.extend(parts.into_iter().map(Arc::new));
    lines
}

/// Where the history starts, and what it lacks.
pub(super) fn coverage_note(page: &Page<'_>, filter: &Filter) -> Html {
    let recent = page.reader.live.recent();
    let needs_events = filter.topic.is_some() || filter.broker.is_some() || page.is_past();
    let is_partial = |start: Start| !recent.after(start.offset.prev()).1;

    let now = page.now;
    let sentence = |start: Option<Start>| start.map(|start| start.sentence(now));

    let (start, gap) = match (&page.topic_history, recent.start()) {
        (Some(Ok(history)), _) if history.lacks_changes => {
            (sentence(history.start), "Some changes are missing")
        }
        (Some(Ok(history)), _) => (sentence(history.start), ""),
        (_, None) => (None, "Older changes may be missing"),
        (_, Some(start)) if needs_events && is_partial(start) => (
            sentence(Some(start)),
            "This node no longer keeps all partition changes, so this view may lack lines, and \
             count too few",
        ),
        (_, Some(start)) if recent.lines_from() > start.offset => (
            sentence(Some(start)),
            "Older changes of partitions are missing",
        ),
        (_, Some(start)) if has_evicted_events(page, start) => {
            let offset = number(start.offset);
            let words = format!("This list is complete from offset {offset} on.");
            (Some(words), "A topic's page has all its older changes")
        }
        (_, start) => (sentence(start), ""),
    };

    html! {
        @if page.is_reading_topic() { "The log is being read, so changes may be missing. " }
        @if let Some(Err(why)) = &page.topic_history { "The log cannot be read: " (why) " " }
        @if let Some(start) = start { (start) }
        @if !gap.is_empty() { " " (gap) (prose("; `kraftd history` reads the whole log.")) }
    }
}

/// Whether the log has changes before `start` whose events the node has dropped to make room for
/// newer ones.
fn has_evicted_events(page: &Page<'_>, start: Start) -> bool {
    !page.reader.live.recent().has_whole_log() && start.offset > page.facts.status.log_start
}

fn offset_link(page: &Page<'_>, line: &Line) -> Html {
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

fn undo_link(page: &Page<'_>, line: &Line, filter: &Filter) -> Html {
    // The undo of a topic's changes leaves out what the topic only inherits.
    let filter = if line.is_cluster_wide {
        &Filter::ALL
    } else {
        filter
    };
    undo::link_of_line(page, line, filter)
}

/// The newest changes of the cluster, of a topic or of a broker.
pub(super) fn feed(page: &Page<'_>, filter: &Filter) -> Html {
    let topic = filter.topic.as_deref();
    let broker = filter.broker;
    let all = page.to("changes").with("topic", topic.unwrap_or_default());
    let all = broker.map_or_else(|| all.clone(), |id| all.with("broker", id));

    let lines = history_lines(page, filter);
    // The overview collapses runs of minor partition changes, because those of a broker's recovery
    // would push its cause off the list.
    let is_minor = |line: &Line| !line.has_cause() && line.harm.is_none() && line.by.is_none();
    // It also collapses the lines of one large request, for the same reason.
    let batch = |line: &Line| (line.time, line.kind);
    let batches = lines.chunk_by(|a, b| batch(a) == batch(b));
    let large_batches = batches.filter(|lines| lines.len() > BATCH_LINES_MAX);
    let floods = BTreeSet::from_iter(large_batches.map(|lines| batch(&lines[0])));
    let is_flood = |a: &Line, b: &Line| batch(a) == batch(b) && floods.contains(&batch(a));

    let is_overview = page.view().is_empty();
    let runs = lines.chunk_by(|a, b| is_overview && (is_minor(a) && is_minor(b) || is_flood(a, b)));
    let runs = Vec::from_iter(runs.take(FEED_ENTRIES_MAX));
    let older = lines.len() - runs.iter().map(|run| run.len()).sum::<usize>();

    html! {
        section {
            div.head {
                h2 { @if is_overview { "Changes" } @else { "History" } }
                span.note {}
                a href=(all.link()) { "Show all" span.hidden { " changes" } }
            }
            ul.feed {
                @for (line, rest) in runs.iter().filter_map(|run| run.split_first()) {
                    li data-key=(line.first_offset.0) {
                        small {
                            (ago(line.time, page.now))
                            " · offset " (offset_link(page, line))
                            @let undo = undo_link(page, line, filter);
                            @if !is_empty(&undo) { " · " (undo) }
                        }
                        (render_line(page, line))
                        @if let Some(by) = &line.by { small { "by " (text(requester(by))) } }
                        @if !rest.is_empty() {
                            small { a href=(all.link()) {
                                "and " (count(rest.len(), "earlier line"))
                                @if line.has_cause() { " like it" } @else { " about partitions" }
                            } }
                        }
                    }
                }
            }
            p.foot {
                @if lines.is_empty() { "No known change. " }
                @if older > 0 {
                    a href=(all.link()) { (count(older, "older change")) }
                    " not shown. "
                }
                (coverage_note(page, filter))
            }
        }
    }
}

pub(super) fn list(page: &Page<'_>) -> Result<Html, Error> {
    let filter = Filter {
        topic: page.query.get("topic").map(str::to_owned),
        broker: page.query.read("broker", str::parse)?,
        kinds: Vec::from_iter(page.query.get("kind").map(str::to_owned)),
    };
    Ok(table(page, Size::Full, &filter))
}

/// Renders the table's filters: the selected topic or broker, and a link for each kind of change.
fn filter_controls(page: &Page<'_>, filter: &Filter) -> Html {
    let events = page.earlier_events().chain(page.undoable_events());
    let events = events.filter(|event| !is_noise(&event.change));
    let mut kinds: BTreeSet<_> = events.map(|event| event.change.kind()).collect();
    kinds.extend(page.query.get("kind"));

    let choices = kinds.into_iter().map(|kind| (kind, kind));
    html! {
        @if let Some(name) = &filter.topic { "of " (page.topic_link(name)) " " }
        @if let Some(id) = filter.broker { "of broker " (page.broker_link(id)) " " }
        (page.choices("kind", [("", "all")].into_iter().chain(choices)))
    }
}

/// Adds a sentence as the page shows it, which is without the escapes of a command's output.
fn add_sentence_values(sentence: &Sentence, values: &mut Values<'_>) {
    let rest = &sentence.rest;
    match &sentence.subject {
        Subject::None => values.add(rest),
        Subject::Topic(name) => values.add(format_args!("{name}{rest}")),
        Subject::Broker(id) => values.add(format_args!("broker {id}{rest}")),
    }
}

pub(super) fn table(page: &Page<'_>, size: Size, filter: &Filter) -> Html {
    let lines = history_lines(page, filter);
    let columns = [
        "Time|dim",
        "Offset|n wide",
        "Change|name grow",
        "By|name by",
    ];
    let mut table = Table::new("Changes", size, columns).keyed_by(2);
    if size == Size::Full {
        let lacks_requester = lines.iter().any(|line| line.lacks_requester);
        let foot = html! {
            (coverage_note(page, filter)) @if lacks_requester { " " (NO_REQUESTER) }
        };
        table = table.note(filter_controls(page, filter)).foot(foot);
    }

    let time = |line: &Line| clock(line.time, page.now);
    let who = |line: &Line| line.by.as_deref().map(requester);
    // The order stays that of the log, however well a line matches.
    let found = lines.iter().filter(|line| {
        page.term.finds(|values| {
            add_sentence_values(&line.sentence, values);
            values.add_all(&line.searched_values);
            values.add_all(who(line));
            if let Some(id) = line.topic_id {
                values.id(id);
            }

            // A number in the search of all tables is more likely an id than a part of a time.
            if size == Size::Full {
                values.add(time(line));
                values.number(line.offset);
            }
        })
    });
    table.render(page, found, |line| {
        [
            text(time(line)),
            offset_link(page, line),
            html! { (render_line(page, line)) " " (undo_link(page, line, filter)) },
            optional(who(line).map(text)),
        ]
    })
}

pub(super) fn diff_to_now(page: &Page<'_>) -> Html {
    let before = page.metadata;
    let now = page.reader.now();

    let mut visible = VisibleItems::new(page, Size::Full);
    let compared = before.changes_to(&now).each(&mut |change| {
        let describe = |values: &mut Values<'_>| {
            add_sentence_values(&Sentence::of(&change), values);
            values.add_all(change.searched_values());
            values.add_all([change.verb(), change.kind(), &change.path()]);
            if let Some(id) = change.topic_id() {
                values.id(id);
            }
        };
        if !is_noise(&change) && page.term.finds(describe) {
            visible.push(change);
        }
        Ok(())
    });
    compared.expect("the sink does not fail");

    let [from, to] = [before, &now].map(|state| number(state.provenance.offset));
    let columns = ["Change", "Kind|dim wide", "Difference|name grow"];
    Table::new("Differences", Size::Full, columns)
        .keyed_by(3)
        .note(format!("from offset {from} to {to}"))
        .render_visible(page, visible, |change| {
            let words = sentence(page, &Sentence::of(&change));
            [
                html! { span.change.(change.verb()) { (change.verb()) } },
                text(change.kind()),
                html! { (words) (undo::whole_values(&change)) },
            ]
        })
}
