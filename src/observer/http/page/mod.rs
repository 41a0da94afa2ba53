//! The status page. The server renders every view; the script only loads views without a reload.
//! All text passes through `maud`, which escapes it.

mod acls;
mod changes;
mod deleted;
mod frame;
mod graph;
mod lists;
mod nodes;
mod partitions;
mod parts;
mod protections;
mod recent_changes;
mod timeline;
mod topics;
mod verdict;

use hyper::StatusCode;
use hyper::header::{HeaderValue, REFRESH};
use kraftd_core::types::Offset;
use kraftd_diagnosis::diagnose;
use maud::{Markup, html};

use self::parts::{Page, Size};
use super::facts::Facts;
use super::query::Query;
use super::reader::{Metadata, Reader};
use super::response::{self, Error, Response};
use crate::observer::history::filter::Filter;
use crate::observer::source::past::{At, Target, parse_at};

const HTML: &str = "text/html; charset=utf-8";

pub(super) const PARAMETERS: [&str; 14] = [
    "view",
    "name",
    "q",
    "state",
    "kind",
    "sort",
    "page",
    "at",
    "period",
    "topic",
    "broker",
    "principal",
    "operation",
    "host",
];

/// The page of a request that cannot be served. It reloads if waiting can help.
pub(super) fn failure(error: &Error) -> Response {
    let (title, seconds) = match error.status {
        StatusCode::SERVICE_UNAVAILABLE => ("Not ready", Some("2")),
        StatusCode::FORBIDDEN => ("No permission", Some("30")),
        StatusCode::UNAUTHORIZED => ("Authentication required", None),
        StatusCode::TOO_MANY_REQUESTS => ("Too many attempts", Some("60")),
        _ => ("Invalid request", None),
    };
    let text = frame::failure(title, &error.message, seconds).into_string();
    let mut response = error.with_body(response::whole(HTML, text));
    let refresh = seconds.map(|it| (REFRESH, HeaderValue::from_static(it)));
    response.headers_mut().extend(refresh);
    response
}

pub(super) fn asset(path: &str) -> Option<Response> {
    let (content_type, text) = match path {
        "/page/style.css" => ("text/css; charset=utf-8", include_str!("style.css")),
        "/page/script.js" => ("text/javascript; charset=utf-8", include_str!("script.js")),
        "/page/icon.svg" => ("image/svg+xml", include_str!("icon.svg")),
        _ => return None,
    };
    Some(response::whole(content_type, text))
}

/// Renders the view that `query` names. An error takes the place of the view.
pub(super) fn respond(
    reader: &Reader,
    cluster_name: Option<&str>,
    query: &Query,
    facts: impl FnOnce(Metadata) -> Facts,
) -> Response {
    let time = match query.read("at", parse_at) {
        Ok(Some(At(Target::Time(time)))) => Some(time),
        _ => None,
    };
    let (metadata, query, error) = match query.read("at", parse_at).and_then(|at| reader.at(at)) {
        // An age in a link would mean another state with each request.
        Ok(metadata) if query.get("at").is_some() => {
            let query = query.with("at", metadata.provenance.offset.max(Offset::ZERO));
            (metadata, query, None)
        }
        Ok(metadata) => (metadata, query.clone(), None),
        Err(error) => (reader.now(), query.with("at", ""), Some(error)),
    };
    let facts = facts(metadata);
    let is_now = query.get("at").is_none();
    let page = Page {
        reader,
        cluster_name,
        moment: (!is_now).then(|| time.unwrap_or(facts.seen.metadata.provenance.time)),
        query,
        verdict: is_now.then(|| diagnose(&facts.seen.subject(), &facts.acceptance)),
        facts: &facts,
        image: &facts.seen.metadata.image,
        events: reader.live.recent().newest(),
    };
    let (status, content) = match error.map_or_else(|| view(&page), Err) {
        Ok(content) => (StatusCode::OK, content),
        Err(error) => (
            error.status,
            html! { p.empty.error role="alert" { (error.message) } },
        ),
    };
    let text = frame::document(&page, &content).into_string();
    let mut response = response::whole(HTML, text);
    *response.status_mut() = status;
    response
}

fn view(page: &Page<'_>) -> Result<Markup, Error> {
    page.query.read("period", timeline::parse_period)?;
    let brokers = page.facts.seen.cluster.source.broker_view();
    Ok(match page.view() {
        "configs" | "quotas" | "users" | "tokens" if brokers.is_some() => html! {
            p.empty { "This list needs the metadata log, which only the controllers serve." }
        },
        "acls" if brokers.is_some_and(|view| !view.knows_acls) => html! {
            p.empty { "A broker lists the ACLs only with DESCRIBE on the cluster." }
        },
        "quorum" if brokers.is_some() => nodes::quorum(page, Size::Full),
        "" => overview(page),
        "search" => search(page),
        "quorum" => html! {
            (nodes::quorum(page, Size::Full)) (protections::section(page))
            (nodes::controllers(page))
        },
        "brokers" => nodes::brokers(page, Size::Full),
        "broker" => nodes::one(page)?,
        "topics" => html! {
            (topics::conditions(page)) (topics::list(page, Size::Full)) (deleted::list(page))
        },
        "partitions" => html! { (topics::conditions(page)) (partitions::in_condition(page)?) },
        "topic" => topics::one(page)?,
        "configs" => lists::configs(page, Size::Full),
        "features" => lists::features(page),
        "quotas" => lists::quotas(page, Size::Full),
        "acls" => acls::list(page, Size::Full),
        "users" => lists::users(page, Size::Full),
        "tokens" => lists::tokens(page),
        "changes" => changes::list(page)?,
        "diff" => changes::until_now(page),
        other => return Err(Error::not_found(format!("There is no view '{other}'."))),
    })
}

fn overview(page: &Page<'_>) -> Markup {
    html! {
        div.columns {
            div {
                (nodes::quorum(page, Size::Preview))
                (topics::conditions(page))
                (nodes::brokers(page, Size::Preview))
                (topics::list(page, Size::Preview))
            }
            (changes::feed(page, &Filter::default()))
        }
    }
}

fn search(page: &Page<'_>) -> Markup {
    let tables = [
        topics::list,
        |page: &Page<'_>, _| deleted::list(page),
        nodes::brokers,
        lists::configs,
        lists::quotas,
        acls::list,
        lists::users,
    ];
    let found = html! { @for table in tables { (table(page, Size::Matches)) } };
    html! {
        (found)
        @if found.0.is_empty() {
            p.empty {
                "Nothing matches “" (page.search()) "”. Deleted topics are known only from the "
                "history. " (changes::start(page, &Filter::ALL))
            }
        }
    }
}
