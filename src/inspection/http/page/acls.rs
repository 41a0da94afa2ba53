//! ACLs: the list, those of a topic, and who may do what with it.

use kraftd_core::controller::security::authorize::{ALLOW, Resource, WILDCARD};
use kraftd_core::image::Acl;
use kraftd_core::types::format::{clock, count};
use kraftd_diagnosis::Severity;
use kraftd_diagnosis::access::{Answer, describe_acl, parse_principal};
use maud::{Html, html};

use super::request::Page;
use super::search::{Rank, Values};
use super::table::{Size, Table};
use super::words::{optional, state, text};
use crate::inspection::http::permission;
use crate::inspection::http::query::Query;
use crate::inspection::tree::names;

const WILDCARD_PRINCIPAL: &str = "User:*";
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
/// The choices that check all permissions of a client.
const CLIENT_CHOICES: [(&str, &str); 2] = [
    ("consumer", "consume (--consumer)"),
    ("producer", "produce (--producer)"),
];
const OPTIONAL_FIELDS: [(&str, &str); 3] = [
    ("group", "only to consume"),
    ("transactional-id", "only to produce"),
    ("super-users", "User:admin;User:broker"),
];
const NO_ACL_FIELD: &str = "allow-if-no-acl";
const NO_ACL_CHOICES: [(&str, &str); 3] =
    [("", "not stated"), ("true", "true"), ("false", "false")];
const NOTES_MAX: usize = 20;

fn add_search_values(acl: &Acl, values: &mut Values<'_>) {
    values.name(&acl.resource_name);
    values.name(&acl.principal);
    if let Some((_, user)) = acl.principal.split_once(':') {
        values.name(user);
    }

    values.add(describe_acl(acl));
    values.add(&acl.host);
    // `kafka-acls.sh` takes `DescribeConfigs` for `DESCRIBE_CONFIGS`.
    values.add(names::acl_operation(acl.operation).replace('_', ""));
    values.add_all([
        names::acl_permission(acl.permission_type),
        names::acl_operation(acl.operation),
        names::acl_resource_type(acl.resource_type),
        names::acl_pattern_type(acl.pattern_type),
    ]);
}

/// Whether an ACL matches one of these topics, whose names are sorted.
fn matches_any(acl: &Acl, topics: &[&str]) -> bool {
    // If any name begins with the ACL's name, the first one that is not smaller does. The wildcard
    // is smaller than every name that a topic can have.
    let first = topics.partition_point(|name| *name < acl.resource_name.as_str());
    let (topic_type, _) = Resource::Topic("").type_and_name();
    acl.resource_type == topic_type && topics.get(first).is_some_and(|name| acl.matches_name(name))
}

/// The list of ACLs. A search also finds the entries that apply to a found topic or principal
/// without naming it.
pub(super) fn list(page: &Page<'_>, size: Size) -> Html {
    let acls = page.image.acls();
    let term = &page.term;
    if term.is_empty() || acls.by_id().is_empty() {
        return table(page, size, Html::default(), acls.in_order());
    }

    let topics = page.image.topics_unordered().map(|topic| topic.name());
    let mut topics = Vec::from_iter(topics.filter(|name| term.is_in(name)));
    topics.sort_unstable();
    let is_principal = parse_principal(term.as_typed()).is_ok()
        || acls.in_order().any(|acl| term.is_in(&acl.principal))
        || page.image.scram().keys().any(|(user, _)| term.is_in(user));

    let mut found = Vec::new();
    for acl in acls.in_order() {
        let is_of_found_topic = matches_any(acl, &topics);
        // A wildcard or prefixed ACL applies to the searched name just like a literal one.
        let covers_term = (is_principal && acl.principal == WILDCARD_PRINCIPAL)
            || (acl.is_prefixed() && term.starts_with(&acl.resource_name))
            || (is_of_found_topic && acl.resource_name == WILDCARD);
        let implied_rank = (covers_term || is_of_found_topic).then_some(Rank::OtherValue);
        let Some(rank) = term
            .rank(|values| add_search_values(acl, values))
            .or(implied_rank)
        else {
            continue;
        };

        // The entries of the exact name come first. A denial overrides the others, so a short list
        // must have it, and also one that covers the name.
        let allows = acl.permission_type == ALLOW;
        let is_urgent = rank.is_whole_name() || (covers_term && !allows);
        found.push(((!is_urgent, allows, rank), acl));
    }
    found.sort_by_key(|(order, _)| *order);

    let note = html! { "including matching prefixed and wildcard ACLs" };
    table(page, size, note, found.into_iter().map(|(_, acl)| acl))
}

fn table<'a>(
    page: &Page<'_>,
    size: Size,
    note: Html,
    acls: impl IntoIterator<Item = &'a Acl>,
) -> Html {
    let table = Table::new("ACLs", size, ["Entry|name grow", "Added|dim wide"]).note(note);
    table.render(page, acls, |acl| {
        let all = page.image.acls();
        let mut named = all.with_resource_name(acl.resource_type, &acl.resource_name);
        let id = named.find(|(_, candidate)| ***candidate == *acl);
        let added = id.and_then(|(id, _)| page.metadata.timeline.acl_added_at(*id));

        let severity = match acl.permission_type {
            ALLOW => Severity::Healthy,
            _ => Severity::Critical,
        };
        let entry = state(severity, text(describe_acl(acl)));
        [entry, optional(added.map(|time| clock(time, page.now)))]
    })
}

/// Renders the ACLs that match a topic, and the form that checks access like `kraftd access`.
pub(super) fn topic_acls(page: &Page<'_>, name: &str) -> Html {
    let all = page.to("acls").with("q", name);
    let note = html! { "that match this topic · " a href=(all.link()) { "Search ACLs" } };

    // A denial overrides the other ACLs, so a short list must have it.
    let (topic_type, _) = Resource::Topic(name).type_and_name();
    let mut acls = Vec::from_iter(page.image.acls().matching(topic_type, name));
    acls.sort_by_key(|acl| acl.permission_type == ALLOW);

    html! {
        div #acls { (table(page, Size::Fixed, note, acls)) }
        @if !page.is_past() {
            section data-key="Access" {
                (access_form(page, name))
                div role="status" data-verdict {
                    @if let Some(operation) = page.query.get("operation") {
                        (access_result(page, name, operation))
                    }
                }
            }
        }
    }
}

/// Renders the access form. Its optional fields are named after the flags of `kraftd access`,
/// because the result mentions those flags.
fn access_form(page: &Page<'_>, topic: &str) -> Html {
    let value = |name| page.query.get(name);
    let options = |name, choices: &[(&str, &str)]| {
        html! {
            @for (choice, label) in choices {
                option value=(choice) selected[value(name) == Some(choice)] { (label) }
            }
        }
    };
    let operations = TOPIC_OPERATIONS.map(|name| (name, name));
    let operations = [&operations[..], &CLIENT_CHOICES].concat();
    let has_further = OPTIONAL_FIELDS
        .iter()
        .any(|(name, _)| value(name).is_some())
        || value(NO_ACL_FIELD).is_some();

    html! {
        form #access autocomplete="off" {
            input type="hidden" name="view" value="topic";
            input type="hidden" name="name" value=(topic);
            h2 { "May" }
            input name="principal" value=[value("principal")] aria-label="Principal"
                placeholder="User:name (empty: list all)";
            select name="operation" aria-label="Operation" { (options("operation", &operations)) }
            input name="host" value=[value("host")] placeholder="from any IP address (--host)"
                aria-label="IP address of the client";
            button { "Check" }
            details open[has_further] {
                summary { "Group, transactional id and assumptions" }
                @for (name, hint) in OPTIONAL_FIELDS {
                    label {
                        code { "--" (name) }
                        input name=(name) value=[value(name)] placeholder=(hint);
                    }
                }
                label {
                    code { "--" (NO_ACL_FIELD) }
                    select name=(NO_ACL_FIELD) { (options(NO_ACL_FIELD, &NO_ACL_CHOICES)) }
                }
            }
        }
    }
}

/// The parameters of `/api/v1/access` for the question in the form.
fn access_query(page: &Page<'_>, topic: &str, operation: &str) -> Query {
    let (question, resource) = match operation {
        "consumer" => (Query::default().with("consumer", true), "group"),
        "producer" => (Query::default().with("producer", true), "transactional-id"),
        _ => (Query::default().with("operation", operation), ""),
    };

    let names = [resource, "principal", "host", "super-users", NO_ACL_FIELD];
    question
        .with("topic", topic)
        .with_values_of(&page.query, &names)
}

/// Renders the result of the access check with its question, because the user may have edited the
/// form since.
fn access_result(page: &Page<'_>, topic: &str, operation: &str) -> Html {
    let question = access_query(page, topic, operation);
    let answer = permission::answer(page.facts, &page.reader.settings, &question);
    let verb = match operation {
        "consumer" => "consume from",
        "producer" => "produce to",
        other => other,
    };
    let circumstances = [
        ("group", " in the group "),
        ("transactional-id", " with the transactional id "),
        ("host", " from "),
    ];

    html! {
        div.answer {
            p.dim {
                @match question.get("principal") {
                    Some(principal) => { "May " (text(principal)) }
                    None => "Who may",
                }
                " " (verb) " " (topic)
                @for (name, words) in circumstances {
                    @if let Some(value) = question.get(name) { (words) (text(value)) }
                }
                "?"
            }
            @match answer {
                Ok(answer) => (render_answer(&answer)),
                Err(error) => p.error { (error.message) },
            }
        }
    }
}

fn render_answer(answer: &Answer) -> Html {
    let severity = match answer.allowed {
        Some(true) => Severity::Healthy,
        Some(false) => Severity::Critical,
        None => Severity::Unknown,
    };
    let more = answer.notes.len().saturating_sub(NOTES_MAX);
    html! {
        p { b { (state(severity, text(&answer.reason))) } }
        div.details {
            @for note in answer.notes.iter().take(NOTES_MAX) { p { (text(note)) } }
            @if more > 0 { p.dim { (count(more, "more line")) " in kraftd access" } }
            @for note in &answer.assumptions { p { (text(note)) } }
        }
    }
}
