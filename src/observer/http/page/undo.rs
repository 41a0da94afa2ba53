//! The commands of `kraftd history --undo`, with the whole values of each change.

use kraftd_core::types::Offset;
use kraftd_core::types::format::{clock, number};
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;
use maud::{Html, html};

use super::request::Page;
use super::words::{command, optional, prose, sentence, text};
use crate::observer::history::causes::{Line, Sentence, Subject, requester};
use crate::observer::history::change::{Change, is_shortened};
use crate::observer::history::feed::Event;
use crate::observer::history::filter::Filter;
use crate::observer::history::undo::{self, Step};
use crate::observer::http::query::Query;
use crate::observer::http::response::Error;

/// The maximum number of changes that the page undoes. The order of the steps matters, so it shows
/// all of them or none.
const CHANGES_MAX: usize = 200;
/// The kinds of lines that [`undo::is_relevant`] accepts.
const KINDS: [&str; 7] = [
    "topic", "config", "acl", "quota", "scram", "token", "feature",
];
const SCRIPT: &str = "`kraftd history --undo` prints the commands as a script, and reads the whole \
                      log.";

/// The query for the undo view of the changes from `offset` on. The commands start from the
/// present, so it has no parameter `at`.
fn since(offset: Offset) -> Query {
    Query::default().with("view", "undo").with("since", offset)
}

/// The address for all changes after `offset`.
pub(super) fn link_after(offset: Offset) -> String {
    since(offset.next()).link()
}

/// Renders a link to the undo view of the changes from `first` to `last`. With a `topic`, that view
/// reads them from the log if the node no longer keeps them.
fn link(first: Offset, last: Offset, topic: Option<&str>) -> Html {
    let query = since(first).with("until", last);
    let query = query.with("topic", topic.unwrap_or_default());
    html! { a.undo href=(query.link()) { "Details and undo" } }
}

pub(super) fn link_of_event(event: &Event) -> Html {
    link(event.offset, event.offset, event.change.topic())
}

/// Renders the link to the undo view of a line. Nothing for a line that no request can take back,
/// such as a fencing.
pub(super) fn link_of_line(page: &Page<'_>, line: &Line, filter: &Filter) -> Html {
    if !KINDS.contains(&line.kind) {
        return Html::default();
    }

    // For one topic, `--undo` leaves out an ACL that also matches others.
    let start = page.reader.live.recent().start();
    let is_kept = start.is_some_and(|start| start.offset <= line.first_offset);
    let topic = match &line.sentence.subject {
        Subject::Topic(name) => Some(name.as_str()),
        _ if is_kept => None,
        _ => filter.topic.as_deref(),
    };
    link(line.first_offset, line.offset, topic)
}

pub(super) fn view(page: &Page<'_>) -> Result<Html, Error> {
    if page.is_past() {
        return Err(Error::invalid(
            "The commands that undo a change start from the present: go back to now.",
        ));
    }

    let offset = |name| Ok::<_, Error>(page.query.read(name, str::parse)?.map(Offset));
    let first = offset("since")?.ok_or_else(|| Error::invalid("'since' is missing."))?;
    let last = offset("until")?.unwrap_or(Offset(i64::MAX));
    let filter = Filter {
        topic: page.query.get("topic").map(str::to_owned),
        ..Filter::ALL
    };

    let mut events = page.undoable_events();
    events.retain(|event| {
        (first..=last).contains(&event.offset)
            && filter.accepts(&event.change)
            && undo::is_relevant(&event.change)
    });

    // The node can keep one change, although it has dropped newer ones of another kind.
    let is_found = first == last && !events.is_empty();
    let obstacle = match (why_incomplete(page, first, last), events.len()) {
        (Some(why), _) if !is_found => Some(why),
        (_, 0) => Some("No change in this part of the log can be undone.".to_owned()),
        (_, 1..=CHANGES_MAX) => None,
        (_, total) => Some(format!("{} changes are too many here.", number(total))),
    };
    Ok(html! {
        div.title { h2 { "Undo" } span.dim { "kraftd does not run these commands." } }
        section {
            @match obstacle {
                Some(why) => p.empty { (why) },
                None => (steps(page, filter.topic.as_deref(), events)),
            }
            p.foot { (prose(SCRIPT)) }
        }
    })
}

/// Why the page may lack changes between two offsets. A part of the commands could mislead.
fn why_incomplete(page: &Page<'_>, first: Offset, last: Offset) -> Option<String> {
    let start = match &page.topic_history {
        Some(Ok(history)) if history.outdated_after.is_some_and(|end| end < last) => None,
        Some(Ok(history)) => history.start,
        _ => page.reader.live.recent().start(),
    };

    match start {
        Some(start) if start.offset <= first => None,
        _ if page.is_reading_topic() => Some("The log is being read.".to_owned()),
        _ => Some("This node does not keep all of these changes.".to_owned()),
    }
}

/// The steps that undo `events`, of which the newest is first.
pub(super) fn steps(page: &Page<'_>, topic: Option<&str>, events: Vec<&Event>) -> Html {
    // Without the brokers' defaults, a step that depends on them needs the user's consent.
    let steps = undo::steps(page.image, &ReportedDefaults::default(), topic, events);
    let has_commands = steps.iter().any(|step| !step.remedies.is_empty());
    html! {
        ul.findings aria-label="Steps" {
            @for step in &steps { (one_step(page, step)) }
            @if steps.is_empty() { li { "These changes cancel each other out." } }
            @if has_commands { li.dim { (undo::PREFACE) } }
        }
    }
}

fn one_step(page: &Page<'_>, step: &Step<'_>) -> Html {
    let event = step.event;
    html! {
        li {
            p {
                b { (sentence(page, &Sentence::of(&event.change))) } " "
                span.dim {
                    "at " (clock(event.time, page.now))
                    @if let Some(by) = &event.by { " by " (text(requester(by))) }
                }
            }
            div.details {
                (whole_values(&event.change))
                @for note in &step.notes { p.remedy { (prose(note)) } }
                @for line in &step.commands() { (command(line)) }
            }
        }
    }
}

/// The values that the sentence of a change has shortened.
pub(super) fn whole_values(change: &Change) -> Html {
    let mut values = Vec::new();
    match change {
        Change::Config(config) if config.values.iter().any(|value| is_shortened(value)) => {
            values.push(("Before", config.values.before.as_ref()));
            values.push(("After", config.values.after.as_ref()));
        }
        Change::Topic(_, definitions) => {
            let configs = definitions.iter().flat_map(|topic| &topic.configs);
            let shortened = configs.filter(|(_, value)| is_shortened(value));
            values.extend(shortened.map(|(key, value)| (key.as_str(), Some(value))));
        }
        _ => {}
    }

    html! {
        @if !values.is_empty() {
            dl.facts {
                @for (name, value) in values {
                    dt { (name) } dd.mono { (optional(value.map(text))) }
                }
            }
        }
    }
}
