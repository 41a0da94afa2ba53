//! The commands of `kraftd history --undo`, with the whole values of each change.
//!
//! An undo is planned when it is opened. Its refreshes show that plan, and which commands are done.

use std::sync::Arc;
use std::time::Duration;

use kraftd_core::image::Image;
use kraftd_core::types::Offset;
use kraftd_core::types::format::{clock, count, number};
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;
use maud::{Html, html};
use tokio::runtime::Handle;

use super::request::Page;
use super::words::{command, optional, prose, sentence, state, text};
use crate::inspection::history::causes::{Line, Sentence, Subject, requester};
use crate::inspection::history::change::{Change, is_shortened};
use crate::inspection::history::feed::Event;
use crate::inspection::history::filter::Filter;
use crate::inspection::history::undo::{self, Checklist, Command, ListedStep, Progress};
use crate::inspection::http::opened_undos::UndoKey;
use crate::inspection::http::query::Query;
use crate::inspection::http::reader::Reader;
use crate::inspection::http::response::Error;
use crate::inspection::source::broker_defaults::topic_defaults;
use crate::inspection::source::past::{At, Target};

/// The parameter that only the refreshes of an undo send: the offset at which it was opened.
pub(super) const OPENED_PARAM: &str = "opened";
/// How long the page waits for a broker's defaults.
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of changes that the page undoes. The order of the steps matters, so it shows
/// all of them or none.
const CHANGES_MAX: usize = 200;
/// The kinds of lines that [`undo::is_relevant`] accepts.
const UNDOABLE_KINDS: [&str; 7] = [
    "topic", "config", "acl", "quota", "scram", "token", "feature",
];
const SCRIPT_HINT: &str = "`kraftd history --undo` prints the commands as a script, and reads the \
    whole log.";

/// The query for the undo view of the changes from `offset` on. The commands start from the
/// present, so it has no parameter `at`.
fn query_since(offset: Offset) -> Query {
    Query::default().with("view", "undo").with("since", offset)
}

/// The address for all changes after `offset`.
pub(super) fn link_after(offset: Offset) -> String {
    query_since(offset.next()).link()
}

/// Renders a link to the undo view of the changes from `first` to `last`. With a `topic`, that view
/// reads them from the log if the node no longer keeps them.
fn link(first: Offset, last: Offset, topic: Option<&str>) -> Html {
    let query = query_since(first).with("until", last);
    let query = query.with("topic", topic.unwrap_or_default());
    html! { a.undo href=(query.link()) { "Details and undo" } }
}

pub(super) fn link_of_event(event: &Event) -> Html {
    // An ACL matches the topic of its own name, even if that is a prefix.
    let topic = match &event.change {
        Change::Acl(_, acls) => acls.iter().next().map(|acl| acl.resource_name.as_str()),
        other => other.topic(),
    };
    let topic = topic.filter(|name| event.change.is_about_topic(name));
    link(event.offset, event.offset, topic)
}

/// Renders the link to the undo view of a line. Nothing for a line that no request can take back,
/// such as a fencing.
pub(super) fn link_of_line(page: &Page<'_>, line: &Line, filter: &Filter) -> Html {
    if !UNDOABLE_KINDS.contains(&line.kind) {
        return Html::default();
    }

    let start = page.reader.live.recent().start();
    let is_kept = start.is_some_and(|start| start.offset <= line.first_offset);
    let topic = match &line.sentence.subject {
        Subject::Topic(name) => Some(name.as_str()),
        _ if is_kept => None,
        _ => filter.topic.as_deref(),
    };
    link(line.first_offset, line.offset, topic)
}

pub(super) fn opened_offset(query: &Query) -> Option<Offset> {
    query.get(OPENED_PARAM)?.parse().ok().map(Offset)
}

/// Whether the request may have to plan an undo.
pub(super) fn needs_plan(reader: &Reader, query: &Query) -> bool {
    match opened_offset(query) {
        Some(opened) => (reader.opened_undos.get(&UndoKey::new(query, opened))).is_none(),
        None => query.get("view") == Some("undo"),
    }
}

/// The changes to undo.
struct UndoSelection<'a> {
    /// The events, the newest first.
    events: Vec<&'a Event>,
    /// The topic to which the commands are confined, as with `--topic`.
    topic: Option<&'a str>,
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
    Ok(html! {
        div.title { h2 { "Undo" } span.dim { "kraftd does not run these commands." } }
        section {
            (checklist(page, |opened| select_changes(page, first, last.min(opened))))
            p.foot { (prose(SCRIPT_HINT)) }
        }
    })
}

/// The changes from `first` to `last`, or why the page does not undo them.
fn select_changes<'a>(
    page: &'a Page<'_>,
    first: Offset,
    last: Offset,
) -> Result<UndoSelection<'a>, String> {
    let topic = page.query.get("topic");
    let filter = Filter {
        topic: topic.map(str::to_owned),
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
    match (why_incomplete(page, first, last), events.len()) {
        (Some(why), _) if !is_found => return Err(why),
        (_, 0) => return Err("No change in this part of the log can be undone.".to_owned()),
        (_, 1..=CHANGES_MAX) => {}
        (_, total) => return Err(format!("{} changes are too many here.", number(total))),
    }

    // The link of an ACL names a topic only to find the change in the log. The user has asked for
    // that ACL, so it is undone although it matches other topics too.
    let has_own_change = events.iter().any(|event| event.change.topic() == topic);
    let topic = if has_own_change { topic } else { None };
    Ok(UndoSelection { events, topic })
}

/// Why this node may not know all changes from `first` to `last`. An incomplete undo script could
/// mislead the user.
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
    checklist(page, |_| Ok(UndoSelection { events, topic }))
}

/// The undo on the page of a deleted topic, after its first command has created the topic. Further
/// commands may set its configs.
pub(super) fn of_recreated_topic(page: &Page<'_>) -> Html {
    let name = page.query.get("name").unwrap_or_default();
    if page.opened.is_none() || page.image.topic_by_name(name).is_none() {
        return Html::default();
    }

    let select_deletion = |opened| {
        let mut events = page.undoable_events();
        events.retain(|event| event.offset <= opened);
        let (event, _) = undo::deletion(name, events).ok_or("The deletion is no longer known.")?;
        Ok(UndoSelection {
            events: vec![event],
            topic: None,
        })
    };
    html! {
        section { div.head { h2 { "Create it again" } } (checklist(page, select_deletion)) }
    }
}

/// Renders the undo as it was opened. `select` gets the offset of that moment.
fn checklist<'a>(
    page: &Page<'_>,
    select: impl FnOnce(Offset) -> Result<UndoSelection<'a>, String>,
) -> Html {
    let opened = page.opened.unwrap_or(page.metadata.provenance.offset);
    let key = UndoKey::new(&page.query, opened);
    let undos = &page.reader.opened_undos;

    let checklist = match page.opened.and_then(|_| undos.get(&key)) {
        Some(known) => Ok(known),
        None => select(opened)
            .and_then(|selection| plan(page, opened, selection))
            .inspect(|planned| undos.insert(key, Arc::clone(planned))),
    };

    // An error may be temporary, so it does not pin a new undo to this offset. An undo that is
    // already pinned stays pinned.
    let is_pinned = checklist.is_ok() || page.opened.is_some();
    html! {
        div data-pinned=[is_pinned.then(|| format!("{OPENED_PARAM}={opened}"))] {
            @match checklist {
                Ok(checklist) => (render_steps(page, &checklist)),
                Err(why) => p.empty { (why) },
            }
        }
    }
}

/// Plans the commands from the metadata at `opened`. For an earlier offset, as after a restart of
/// this node, that replays the log.
fn plan(
    page: &Page<'_>,
    opened: Offset,
    UndoSelection { events, topic }: UndoSelection<'_>,
) -> Result<Arc<Checklist>, String> {
    let image = if opened == page.metadata.provenance.offset {
        page.image.clone()
    } else {
        let earlier = page.reader.at(Some(At(Target::Offset(opened))));
        let why = "This node lacks the metadata from which this undo has started. Reload the page.";
        earlier.map_err(|_| why)?.image
    };

    let is_config = |event: &&Event| matches!(event.change, Change::Config(_));
    let defaults = if events.iter().any(is_config) {
        reported_defaults(page.reader, &image)
    } else {
        ReportedDefaults::default()
    };
    let steps = undo::steps(&image, &defaults, topic, events);
    Ok(Arc::new(Checklist::new(&image, &steps)))
}

/// Asks the brokers for their defaults, as `kraftd history --undo` does, and blocks meanwhile.
/// Without them, a step that depends on a default needs the user's consent.
fn reported_defaults(reader: &Reader, image: &Image) -> ReportedDefaults {
    let Some(pool) = reader.live.broker_pool() else {
        return ReportedDefaults::default();
    };
    let brokers = image.brokers().values().filter(|broker| broker.is_active());
    let targets = Vec::from_iter(brokers.map(|broker| pool.target(broker)));
    Handle::current().block_on(topic_defaults(&pool, &targets, BROKER_TIMEOUT))
}

fn render_steps(page: &Page<'_>, checklist: &Checklist) -> Html {
    let progress = checklist.progress(page.image);
    let total = progress.len();
    let done = progress
        .iter()
        .filter(|one| **one == Progress::Done)
        .count();

    let mut of_commands = progress.into_iter();
    html! {
        ul.findings aria-label="Steps" {
            @for step in &checklist.steps { (render_step(page, step, &mut of_commands)) }
            @if checklist.steps.is_empty() { li { "These changes cancel each other out." } }
            @if total > 0 {
                li {
                    p role="status" {
                        @if done == total {
                            (state(Severity::Healthy, "All commands are done"))
                            ": the old values are back."
                        } @else {
                            "Done: " (done) " of " (count(total, "command")) "."
                        }
                        " This list stays as it was opened until you reload the page."
                    }
                    p.dim { (undo::PREFACE) }
                }
            }
        }
    }
}

/// Renders a step, and takes the progress of its commands from `progress`.
fn render_step(
    page: &Page<'_>,
    step: &ListedStep,
    progress: &mut impl Iterator<Item = Progress>,
) -> Html {
    let event = &step.event;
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
                @for (listed, progress) in step.commands.iter().zip(progress) {
                    (render_command(listed, progress))
                }
            }
        }
    }
}

fn render_command(listed: &Command, progress: Progress) -> Html {
    html! {
        @if listed.needs_consent {
            // The button copies only the code: a pasted comment would do nothing, and say nothing.
            span.command { "# " code { (listed.line) } button data-copy { "Copy without #" } }
        } @else {
            (command(&listed.line))
        }
        @match progress {
            Progress::Open => {}
            Progress::Done => p { (state(Severity::Healthy, "Done")) },
            Progress::Outdated => p {
                (state(Severity::Degraded, "Changed in another way"))
                " since this page was opened. Reload it before you run this command."
            },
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
