//! Deleted topics, as far as the recent changes have them.

use std::collections::BTreeSet;

use kraftd_core::types::format::{clock, number};
use kraftd_diagnosis::Severity;
use maud::{Html, html};

use super::request::Page;
use super::table::{Size, Table};
use super::words::{config_value, optional, state, text};
use super::{changes, undo};
use crate::inspection::history::causes::requester;
use crate::inspection::history::change::Change;
use crate::inspection::history::filter::Filter;
use crate::inspection::history::undo::deletion;

/// The table of the deleted topics that the search finds; nothing without a match.
pub(super) fn list(page: &Page<'_>) -> Html {
    let mut seen = BTreeSet::new();
    let mut deletions = Vec::new();
    for event in page.earlier_events() {
        if let Change::Topic(name, definitions) = &event.change
            && definitions.after.is_none()
            && page.image.topic_by_name(name).is_none()
            && seen.insert(name)
        {
            deletions.push((name, event));
        }
    }

    let found = page.term.select(deletions, |(name, event), values| {
        values.name(name);
        values.add_all(event.by.as_deref().map(requester));
        if let Some(id) = event.change.topic_id() {
            values.id(id);
        }
    });
    if found.is_empty() {
        return Html::default();
    }

    let columns = ["Name|name", "Deleted", "By|name"];
    Table::new("Deleted topics", Size::Fixed, columns)
        .foot(changes::coverage_note(page, &Filter::ALL))
        .render(page, found, |(name, event)| {
            [
                page.topic_link(name),
                text(clock(event.time, page.now)),
                optional(event.by.as_deref().map(requester).map(text)),
            ]
        })
}

/// The page of a topic that does not exist.
pub(super) fn topic_page(page: &Page<'_>, name: &str) -> Html {
    let Some((event, definition)) = deletion(name, page.undoable_events()) else {
        return html! {
            section {
                p.empty {
                    "There is no such topic, and no known deletion. "
                    (changes::coverage_note(page, &Filter::ALL))
                }
            }
        };
    };

    let before = page.query.with("at", event.offset.prev());
    html! {
        section {
            div.answer {
                b {
                    (state(Severity::Degraded, "Deleted at "))
                    (clock(event.time, page.now))
                    @if let Some(by) = &event.by { " by " (text(requester(by))) } "."
                }
                @if event.by.is_none() { " The log does not record by whom." }
                " " a href=(before.link()) { "Show it as it was" }
            }
        }
        section {
            div.head { h2 { "Last definition" } }
            dl.facts {
                dt { "Partitions" } dd { (number(definition.partitions)) }
                dt { "Replicas" } dd { (number(definition.replicas)) }
                dt { "Assignment" } dd.mono { (optional(definition.assignment.as_ref().map(text))) }
                @for (key, value) in &definition.configs {
                    dt { (text(key)) } dd.mono { (config_value(key, value)) }
                }
            }
        }
        @if !page.is_past() {
            section {
                div.head { h2 { "Create it again" } }
                (undo::steps(page, None, vec![event]))
            }
        }
    }
}
