//! The slider over the offsets that this node can replay, and the field for a time.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::parts::Page;
use crate::image::Broker;
use crate::observe::change::Change;
use crate::observe::feed::Event;
use crate::types::Offset;
use crate::types::format::{clock, number};

/// Marks at the same one of that many positions are drawn once.
const POSITIONS: i64 = 200;

/// The class and the label of an event's mark.
fn mark(event: &Event) -> Option<(&'static str, &'static str)> {
    let is_fencing = |(a, b): (&Broker, &Broker)| a.epoch == b.epoch && b.fenced && !a.fenced;
    match &event.change {
        Change::Partition(it) if it.is_unclean => Some(("unclean", "Unclean election")),
        Change::Leader(..) => Some(("election", "Election")),
        Change::Broker(_, it) if it.both().is_some_and(is_fencing) => {
            Some(("fenced", "Broker fenced"))
        }
        Change::Topic(_, it) if it.before.is_some() => Some(("deleted", "Topic deleted")),
        _ => None,
    }
}

pub(super) fn render(page: &Page<'_>) -> Markup {
    let (status, now) = (&page.facts.status, page.facts.now);
    let (first, time) = match status
        .snapshots
        .iter()
        .find(|it| it.id.offset >= status.log_start)
    {
        Some(oldest) if status.log_start > Offset::ZERO => {
            (oldest.id.offset.prev().0, oldest.last_timestamp)
        }
        _ => (
            0,
            page.events
                .last()
                .filter(|it| it.offset == Offset::ZERO)
                .map(|it| it.time),
        ),
    };
    let last = page.reader.live.published().end.prev().0.max(first);
    let shown = if page.is_past() {
        page.facts.metadata.provenance.offset.0
    } else {
        last
    };
    let events = page.events.iter().filter(|it| it.offset.0 >= first);
    // The last mark of a position is drawn.
    let events = events
        .clone()
        .chain(events.filter(|it| it.change.is_unclean_election()));
    let position =
        |offset: Offset| (offset.0 - first).saturating_mul(POSITIONS) / (last - first).max(1);
    let marks: BTreeMap<_, _> = events
        .filter_map(|it| Some((position(it.offset), (mark(it)?, it.time))))
        .collect();
    html! {
        form #timeline {
            span.wide {
                @if let Some(time) = time { (clock(time, now)) } @else { "offset " (number(first)) }
            }
            div.track {
                svg aria-hidden="true" {
                    @for (at, ((class, label), time)) in marks {
                        rect.(class) x={ (at as f64 * 100.0 / POSITIONS as f64) "%" }
                            width="3" height="9" { title { (label) ", " (clock(time, now)) } }
                    }
                }
                input #slider type="range" min=(first) max=(last) value=(shown) aria-label="Offset";
            }
            span { "now" }
            input #at name="at" value=[page.query.get("at")] placeholder="Offset or time (UTC)"
                aria-label="Offset or time (UTC)" autocomplete="off"
                title="For example 8214, 10m, 14:30 or 2026-01-31 14:30:05";
            kbd.wide { "t" }
            (page.hidden_fields("at"))
        }
    }
}
