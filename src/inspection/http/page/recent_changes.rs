//! The recent changes that can break clients, as `kraftd status` lists them.

use std::collections::HashSet;

use kraftd_diagnosis::Scope;
use maud::{Html, html};

use super::request::Page;
use super::undo;
use super::words::{ago, text};
use crate::inspection::history::client_events::ChangeLog;

/// The events from which these changes are selected.
pub(super) fn change_log(page: &Page<'_>) -> ChangeLog {
    let mut log = ChangeLog::of_node(page.reader.live.recent(), page.facts.status.started_at);
    // The history beside the list can have changes that the node's events no longer have.
    if let Some(Ok(history)) = &page.topic_history {
        let known = HashSet::<_>::from_iter(log.events.iter().map(|event| event.offset));
        let others = history.events.iter();
        let others = others.filter(|event| !known.contains(&event.offset));
        log.events.extend(others.cloned());
        log.events.sort_by_key(|event| event.offset);
    }
    log
}

/// The list of these changes. Nothing if the whole window is known to have none, or without the
/// metadata log.
pub(super) fn list(page: &Page<'_>, scope: Scope<'_>) -> Html {
    let Some(changes) = change_log(page).recent(&page.facts.seen, scope) else {
        return Html::default();
    };

    let now = page.now;
    let limit = changes.limit(now);
    if changes.shown.is_empty() {
        return html! { @if let Some(limit) = limit { p.unchecked.dim { (limit) } } };
    }

    let history = match scope {
        Scope::Cluster => page.to("changes"),
        Scope::Topic(name) => page.to("changes").with("topic", name),
        Scope::Broker(id) => page.to("changes").with("broker", id),
    };
    html! {
        ul #recent.findings.box aria-label="Recent changes" {
            li {
                p {
                    b { "Recent changes that can affect clients" } " "
                    a href=(history.link()) {
                        @if let Some(more) = changes.more() { (more) " in the history" }
                        @else { "Show the history" }
                    }
                }
                @for change in &changes.shown {
                    p {
                        (text(change.summary())) " " span.dim { (ago(change.event.time, now)) }
                        " " (undo::link_of_event(&change.event))
                    }
                }
                @if let Some(limit) = limit { p.dim { (limit) } }
            }
        }
    }
}
