//! What surrounds every view: header, verdict, navigation and footer.

use maud::{DOCTYPE, Markup, html};

use super::parts::{Page, state};
use super::timeline;
use crate::advice::{Finding, Severity, Verdict};
use crate::types::format::{clock, count, number};

const REASONS_MAX: usize = 5;
const VIEWS: [&str; 10] = [
    "Quorum", "Brokers", "Topics", "Configs", "Features", "Quotas", "ACLs", "Users", "Tokens",
    "Changes",
];
const KEYS: [(&str, &str); 7] = [
    ("/", "Search"),
    ("j", "Next row"),
    ("k", "Previous row"),
    ("Enter", "Open the row"),
    ("Esc", "Leave a field, or go back"),
    ("t", "Go to a time or offset"),
    ("?", "Show these keys"),
];

pub(super) fn document(page: &Page<'_>, content: &Markup) -> Markup {
    let verdict = (!page.is_past()).then(|| page.facts.verdict(&page.facts.subject()));
    let state = verdict.as_ref().map_or("Earlier state", |it| it.title);
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (state) " · node " (page.facts.status.node_id.0) " · kraftd" }
                link rel="icon" href="page/icon.svg";
                link rel="stylesheet" href="page/style.css";
                script type="module" src="page/script.js" {}
            }
            body {
                (header(page))
                main {
                    p #lost.banner.degraded role="alert" hidden data-keep {}
                    @match &verdict {
                        Some(verdict) => (current(page, verdict)),
                        None => (earlier(page)),
                    }
                    (timeline::render(page))
                    div #view tabindex="-1" { (content) }
                }
                (footer(page))
            }
        }
    }
}

fn header(page: &Page<'_>) -> Markup {
    let status = &page.facts.status;
    let leader = status.leader.filter(|id| *id != status.node_id);
    let host = |id| {
        let voter = status.voters.iter().find(|it| it.id == id)?;
        Some(voter.address.as_ref()?.rsplit_once(':')?.0)
    };
    // Other controllers most likely use the same HTTP port, unless they share this machine.
    let other_host = |id| host(id).filter(|it| host(status.node_id).is_some_and(|own| own != *it));
    let (place, search) = match page.view() {
        "topic" | "partitions" => ("topics", ""),
        "search" => ("search", page.search()),
        view => (view, ""),
    };
    let tab = |view: &str, label| {
        html! {
            a href=(page.to(view).link())
                aria-current=[(view == place).then_some("page")] { (label) }
        }
    };
    html! {
        header {
            a.skip href="#view" { "Skip to the content" }
            div.bar {
                h1 { img src="page/icon.svg" alt="" width="20" height="20"; "kraftd" }
                span.mono.dim.wider title="Cluster id" { (status.cluster_id) }
                span.dim {
                    "seen by node " (status.node_id.0) ", " (status.role)
                    @if let Some(id) = leader {
                        " · "
                        a href={ "?view=quorum#voter-" (id.0) } data-host=[other_host(id)] {
                            "leader: node " (id.0)
                        }
                    }
                }
                form role="search" {
                    input #search type="search" name="q" value=(search) aria-label="Search"
                        placeholder="Find a topic, broker, principal or config" autocomplete="off"
                        maxlength="250";
                    kbd.wide { "/" }
                    @for (name, value) in page.to("search").pairs() {
                        input type="hidden" name=(name) value=(value);
                    }
                }
            }
            nav aria-label="Views" {
                (tab("", "Overview"))
                @for label in VIEWS { (tab(&label.to_lowercase(), label)) }
            }
        }
    }
}

fn current(page: &Page<'_>, verdict: &Verdict) -> Markup {
    let (now, more) = (
        page.facts.now,
        verdict.problems().count().saturating_sub(REASONS_MAX),
    );
    html! {
        div #verdict.banner.(verdict.severity.key()) {
            p role="status" {
                strong { (state(verdict.severity, verdict.title)) } " " span { (verdict.summary) }
                @if verdict.summary != verdict.overview { " " span.dim { (verdict.overview) } }
            }
            span #age.dim data-keep { "as of " (clock(now, now)) }
        }
        @if verdict.problems().next().is_some() {
            ul #reasons aria-label="Reasons" {
                @for finding in verdict.problems().take(REASONS_MAX) { (reason(finding)) }
                @if more > 0 { li { a href="api/v1/status" { (count(more, "more reason")) } } }
            }
        }
    }
}

/// The view that shows what a finding concerns.
fn link(finding: &Finding) -> Option<String> {
    match (finding.controller, &finding.brokers[..]) {
        (Some(id), _) => Some(format!("?view=quorum#voter-{id}")),
        (None, [id]) => Some(format!("?view=brokers#broker-{id}")),
        _ => None,
    }
}

fn reason(finding: &Finding) -> Markup {
    html! {
        li {
            a href=[link(finding)] { (state(finding.severity, &finding.text)) }
            @for command in &finding.commands {
                span.command { code { (command) } button data-copy { "Copy" } }
            }
        }
        @for effect in &finding.effects {
            li {
                a href={ "?view=partitions&state=" (effect.condition.key()) } {
                    (state(Severity::of(effect.condition), &effect.text))
                }
            }
        }
    }
}

fn earlier(page: &Page<'_>) -> Markup {
    let at = page.facts.metadata.provenance;
    let is_diff = page.view() == "diff";
    let now = if is_diff {
        page.to("")
    } else {
        page.query.clone()
    };
    html! {
        div #verdict.banner.past {
            p role="status" {
                strong { "Earlier state" } " "
                span {
                    "The metadata after offset " (number(at.offset)) ", written "
                    (clock(at.time, page.facts.now)) " in epoch " (at.epoch.0) "."
                }
            }
            @if !is_diff { a.button href=(page.to("diff").link()) { "Compare with now" } }
            a.button.primary href=(now.with("at", "").link()) { "Back to now" }
        }
    }
}

fn footer(page: &Page<'_>) -> Markup {
    html! {
        footer {
            span { "kraftd " (env!("CARGO_PKG_VERSION")) }
            @if let Some(version) = page.image.features().metadata_version() {
                span { "metadata.version " (version.name()) }
            }
            a href="metrics" { "Metrics" }
            a href="api/v1/status" { "API" }
            button popovertarget="keys" { "Keys " kbd { "?" } }
            div #keys popover role="dialog" aria-label="Keys" {
                h2 { "Keys" }
                dl { @for (key, action) in KEYS { dt { kbd { (key) } } dd { (action) } } }
            }
        }
    }
}
