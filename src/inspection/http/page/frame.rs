//! What surrounds every view: header, verdict, navigation and footer.

use kraftd_core::types::format::{clock, number};
use kraftd_diagnosis::{Entry, Severity, Verdict};
use maud::{DOCTYPE, Html, html};

use super::gaps::describe_gap;
use super::request::Page;
use super::words::{prose, state};
use super::{timeline, undo, verdict};
use crate::inspection::http::can_stop;

/// How long a page counts as current. The server sends an event every 2 s, so an older page means
/// that something is wrong.
const STALE_AFTER_MS: u64 = 6_000;
const VIEWS: [&str; 10] = [
    "Changes", "Quorum", "Brokers", "Topics", "Configs", "Features", "Quotas", "ACLs", "Users",
    "Tokens",
];
const SHORTCUTS: [(&str, &str); 7] = [
    ("/", "Search"),
    ("j", "Next row"),
    ("k", "Previous row"),
    ("Enter", "Open the row"),
    ("Esc", "Leave a field, or go back"),
    ("t", "Go to a time or offset"),
    ("?", "Show these shortcuts"),
];

fn head(title: &str) -> Html {
    html! {
        meta charset="utf-8";
        meta name="viewport" content="width=device-width, initial-scale=1";
        title { (title) " · kraftd" }
        link rel="icon" href="page/icon.svg";
        link rel="stylesheet" href="page/style.css";
    }
}

fn logo() -> Html {
    html! { h1 { img src="page/icon.svg" alt="" width="20" height="20"; "kraftd" } }
}

/// The page for a failure, which shows nothing of the node but `reason`. `seconds` is the time
/// until it reloads.
pub(super) fn error_page(title: &str, reason: &str, seconds: Option<&str>) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head { (head(title)) }
            body {
                header { div.bar.alone { (logo()) } }
                main {
                    div.banner.unknown {
                        p role="status" {
                            strong { (state(Severity::Unknown, title)) } " "
                            span #failure { (prose(reason)) }
                        }
                    }
                    @if let Some(seconds) = seconds {
                        p.aside { "This page reloads every " (seconds) " s." }
                    }
                    p.aside { a href="?" { "Back to the overview" } }
                }
            }
        }
    }
}

pub(super) fn document(page: &Page<'_>, content: &Html) -> Html {
    let verdict = page.verdict.as_ref();
    let state = verdict.map_or("Earlier state", Verdict::title);
    let cluster = page.cluster_name.unwrap_or(&page.facts.status.cluster_id);

    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                (head(&format!("{state} · cluster {cluster}")))
                script type="module" src="page/script.js" {}
            }
            body data-address=(page.query.link()) data-live-ms=[stale_after_ms(page)]
                data-pending[page.is_reading_topic()] {
                (header(page))
                main #content tabindex="-1" {
                    (stale_banner(page))
                    @match &page.verdict {
                        Some(verdict) => (verdict::banner(page, verdict)),
                        None => (earlier_state_banner(page)),
                    }
                    (timeline::render(page))
                    div #view tabindex="-1" { (content) }
                }
                (footer(page))
            }
        }
    }
}

/// How long the page counts as current. `None` for an earlier state, which does not change.
fn stale_after_ms(page: &Page<'_>) -> Option<u64> {
    match page.query.get("check") {
        _ if page.is_past() => None,
        Some(_) => Some(STALE_AFTER_MS + can_stop::PROOF_MS_MAX),
        None => Some(STALE_AFTER_MS),
    }
}

/// The headline that the script shows in place of the verdict, once that is no longer current.
fn stale_banner(page: &Page<'_>) -> Html {
    let now = page.now;
    let entries = page.verdict.as_ref().map(Verdict::entries);
    let problem = entries.iter().flatten().next().map(Entry::lead_finding);
    html! {
        div #lost.banner.unknown hidden {
            p role="alert" {
                strong { (state(Severity::Unknown, "Unknown")) } " " span #why-lost {}
                @match page.moment {
                    Some(moment) => {
                        " The rest of this page is an earlier state, of " (clock(moment, now)) "."
                    }
                    None => { " The rest of this page is from " (clock(now, now)) "." }
                }
                @if let Some(problem) = problem {
                    " The first problem then: " (prose(&problem.text))
                }
            }
        }
    }
}

fn header(page: &Page<'_>) -> Html {
    let status = &page.facts.status;
    let leader = page.leader();
    let host = |id| {
        let voter = status.voters.iter().find(|voter| voter.id == id)?;
        Some(voter.address.as_ref()?.rsplit_once(':')?.0)
    };
    // Other controllers most likely use the same HTTP port, unless they share this machine.
    let other_host =
        |id| host(id).filter(|other| host(status.node_id).is_some_and(|own| own != *other));

    let (place, search) = match page.view() {
        "topic" | "partitions" => ("topics", ""),
        "broker" => ("brokers", ""),
        "undo" => ("changes", ""),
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
            a.skip href="#content" { "Skip to the content" }
            div.bar {
                (logo())
                @if let Some(name) = page.cluster_name {
                    b title={ "Cluster id " (status.cluster_id) } { (name) }
                } @else {
                    span.mono.dim title="Cluster id; kraftd.http.cluster.name sets a name" {
                        (status.cluster_id)
                    }
                }
                span.dim {
                    @if status.followed_files.is_some() { "read from a log directory" }
                    @else if status.broker_access_state.is_some() { "seen through the brokers" }
                    @else if status.is_observer { "seen by an observer" }
                    @else if page.is_past() { "seen by controller " (status.node_id.0) }
                    @else { "seen by controller " (status.node_id.0) ", " (status.role.as_str()) }
                    @if page.is_past() {
                        @if let Some(id) = leader { " · leader then: controller " (id.0) }
                    } @else if let Some(id) = leader.filter(|id| *id != status.node_id) {
                        " · "
                        a href={ "?view=quorum#voter-" (id.0) } data-host=[other_host(id)] {
                            "leader: controller " (id.0)
                        }
                    }
                }
                form role="search" {
                    input #search type="search" name="q" value=(search) aria-label="Search"
                        placeholder="Find a topic, broker, principal or config" autocomplete="off";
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

fn earlier_state_banner(page: &Page<'_>) -> Html {
    let at = page.metadata.provenance;
    let gap = page
        .moment
        .and_then(|moment| page.gaps.of_state(at.time, moment));
    let is_diff = page.view() == "diff";
    let now = if is_diff {
        page.to("")
    } else {
        page.query.clone()
    };

    html! {
        div #verdict.banner.past.unknown[gap.is_some()] {
            p role="status" {
                strong { "Earlier state" @if gap.is_some() { ": unknown" } } " "
                span {
                    @if let Some(gap) = gap {
                        "This node has seen " (describe_gap(gap, page.now))
                        ". The page shows the last metadata before that, at offset "
                        (number(at.offset)) "."
                    } @else {
                        "The metadata after offset " (number(at.offset)) ", written "
                        (clock(at.time, page.now)) " in epoch " (at.epoch.0) "."
                    }
                }
            }
            @if !is_diff { a.button href=(page.to("diff").link()) { "Compare with now" } }
            @if is_diff {
                a.button href=(undo::link_after(at.offset)) { "Undo the changes since" }
            }
            a.button.primary href=(now.with("at", "").link()) { "Back to now" }
        }
    }
}

fn footer(page: &Page<'_>) -> Html {
    html! {
        footer {
            span { "kraftd " (crate::version::VERSION) }
            @if let Some(version) = page.image.features().metadata_version() {
                span { "metadata.version " (version.name()) }
            }
            a href="metrics" { "Metrics" }
            a href="api/v1/status" { "API" }
            button popovertarget="keys" { "Shortcuts " kbd { "?" } }
            div #keys popover role="dialog" aria-label="Keyboard shortcuts" {
                h2 { "Keyboard shortcuts" }
                dl { @for (key, action) in SHORTCUTS { dt { kbd { (key) } } dd { (action) } } }
            }
        }
    }
}
