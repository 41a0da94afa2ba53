//! The recent changes that can break clients, as `kraftd status` lists them.

use kraftd_diagnosis::Scope;
use maud::{Markup, html};

use super::parts::{Page, ago};

/// The list of these changes. Nothing if the whole window is known to have none, or without the
/// metadata log.
pub(super) fn list(page: &Page<'_>, scope: Scope<'_>) -> Markup {
    let Some(changes) = page.facts.recent_changes(&page.reader.live, scope) else {
        return Markup::default();
    };

    let now = page.facts.seen.now;
    let limit = changes.limit(now);
    if changes.shown.is_empty() {
        return html! { @if let Some(limit) = limit { p.unchecked.dim { (limit) } } };
    }

    html! {
        ul #recent.findings.box aria-label="Recent changes" {
            li {
                p {
                    b { "Recent changes that can affect clients" } " "
                    a href=(page.to("changes").link()) {
                        @if let Some(more) = changes.more() { (more) " in the history" }
                        @else { "Show the history" }
                    }
                }
                @for change in &changes.shown {
                    p { (change.summary()) " " span.dim { (ago(change.event.time, now)) } }
                }
                @if let Some(limit) = limit { p.dim { (limit) } }
            }
        }
    }
}
