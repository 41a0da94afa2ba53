//! ACLs: the list, those of a topic, and who may do what with it.

use std::collections::HashSet;

use kraftd_core::controller::security::authorize::{ALLOW, Resource, WILDCARD};
use kraftd_core::image::Acl;
use kraftd_core::types::format::{clock, count};
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::access::{Answer, Question, describe_acl, parse_operation, parse_principal};
use maud::{Markup, html};

use super::parts::{Page, Size, Table, optional, state, text};
use crate::observer::http::response::Error;

const EVERYONE: &str = "User:*";
const TOPIC_OPERATIONS: [&str; 8] = [
    "Read",
    "Write",
    "Create",
    "Delete",
    "Alter",
    "Describe",
    "DescribeConfigs",
    "AlterConfigs",
];
const NOTES_MAX: usize = 20;

fn about_topic<'a>(page: &'a Page<'_>, name: &'a str) -> impl Iterator<Item = &'a Acl> {
    page.image
        .acls()
        .matching(Resource::Topic(name).type_and_name().0, name)
}

/// The list of ACLs. A search also finds the entries that apply to a found topic or principal
/// without naming it.
pub(super) fn list(page: &Page<'_>, size: Size) -> Markup {
    let acls = page.image.acls();
    let term = page.search();
    let matches = page.matcher();
    if term.is_empty() || acls.by_id().is_empty() {
        return table(page, size, Markup::default(), acls.in_order());
    }

    let topics = page.image.topics_unordered().map(|it| it.name());
    let topics = topics.filter(|name| matches(name));
    let of_topics: HashSet<&Acl> = topics.flat_map(|name| about_topic(page, name)).collect();
    let is_principal = parse_principal(term).is_ok()
        || acls.in_order().any(|it| matches(&it.principal))
        || page.image.scram().keys().any(|(user, _)| matches(user));
    let found = acls.in_order().filter(|it| {
        matches(&it.principal)
            || matches(&it.resource_name)
            || (is_principal && it.principal == EVERYONE)
            || (it.resource_name != WILDCARD && it.matches_name(term))
            || of_topics.contains(it)
    });

    let note = html! { "including matching prefixed and wildcard ACLs" };
    table(page, size, note, denials_first(found))
}

/// Puts the denials first. A denial overrides the other ACLs, so a short list must have it.
fn denials_first<'a>(acls: impl Iterator<Item = &'a Acl>) -> Vec<&'a Acl> {
    let mut acls = Vec::from_iter(acls);
    acls.sort_by_key(|it| it.permission_type == ALLOW);
    acls
}

fn table<'a>(
    page: &Page<'_>,
    size: Size,
    note: Markup,
    acls: impl IntoIterator<Item = &'a Acl>,
) -> Markup {
    let table = Table::new("ACLs", size, ["Entry|name grow", "Added|dim wide"]).note(note);
    table.render(page, acls, |acl| {
        let mut named = page
            .image
            .acls()
            .with_resource_name(acl.resource_type, &acl.resource_name);
        let id = named.find(|(_, it)| ***it == *acl);
        let added = id.and_then(|(id, _)| page.facts.seen.metadata.timeline.acl_added_at(*id));
        let severity = match acl.permission_type {
            ALLOW => Severity::Healthy,
            _ => Severity::Critical,
        };
        let entry = state(severity, text(describe_acl(acl)));
        [
            entry,
            optional(added.map(|it| clock(it, page.facts.seen.now))),
        ]
    })
}

/// The entries that match a topic, and the question of `kraftd access`.
pub(super) fn of_topic(page: &Page<'_>, name: &str) -> Markup {
    let all = page.to("acls").with("q", name);
    let note = html! { "that match this topic · " a href=(all.link()) { "Search ACLs" } };
    html! {
        (table(page, Size::Fixed, note, denials_first(about_topic(page, name))))
        @if !page.is_past() {
            section {
                (form(page, name))
                div role="status" {
                    @match answer(page, name) {
                        Ok(None) => {}
                        Ok(Some(answer)) => (answered(&answer)),
                        Err(error) => p.answer.error { (error.message) },
                    }
                }
            }
        }
    }
}

fn form(page: &Page<'_>, topic: &str) -> Markup {
    let value = |name| page.query.get(name);
    html! {
        form #access {
            input type="hidden" name="view" value="topic";
            input type="hidden" name="name" value=(topic);
            h2 { "May" }
            input name="principal" value=[value("principal")] aria-label="Principal"
                placeholder="User:name (empty: list all)" autocomplete="off" maxlength="250";
            select name="operation" aria-label="Operation" {
                @for it in TOPIC_OPERATIONS {
                    option selected[value("operation") == Some(it)] { (it) }
                }
            }
            input name="host" value=[value("host")] placeholder="from any IP address"
                aria-label="IP address of the client" autocomplete="off" maxlength="45";
            button { "Check" }
        }
    }
}

/// The answer to the question about access in the query; `None` without a question.
fn answer(page: &Page<'_>, topic: &str) -> Result<Option<Answer>, Error> {
    let Some(operation) = page.query.read("operation", parse_operation)? else {
        return Ok(None);
    };
    let question = Question {
        principal: page.query.read("principal", parse_principal)?,
        operation,
        resource: Resource::Topic(topic),
        further_permissions: Vec::new(),
        host: page.query.read("host", str::parse)?,
        super_users: None,
        allows_without_acl: None,
    };
    Ok(Some(page.facts.answer(&page.reader.settings, question)))
}

fn answered(answer: &Answer) -> Markup {
    let severity = match answer.allowed {
        Some(true) => Severity::Healthy,
        Some(false) => Severity::Critical,
        None => Severity::Unknown,
    };
    let more = answer.notes.len().saturating_sub(NOTES_MAX);
    html! {
        div.answer {
            p { b { (state(severity, text(&answer.reason))) } }
            div.details {
                @for note in answer.notes.iter().take(NOTES_MAX) { p { (text(note)) } }
                @if more > 0 { p.dim { (count(more, "more line")) " in kraftd access" } }
                @for note in &answer.assumptions { p { (text(note)) } }
            }
        }
    }
}
