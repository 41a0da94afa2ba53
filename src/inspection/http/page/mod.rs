//! The status page. The server renders every view; the script only loads views without a reload.
//! All text passes through `maud`, which escapes it.

mod acls;
mod changes;
mod deleted;
mod frame;
mod gaps;
mod graph;
mod lists;
mod nodes;
mod partitions;
mod protections;
mod recent_changes;
mod request;
mod search;
mod table;
mod timeline;
mod topics;
mod undo;
mod verdict;
mod words;

use hyper::StatusCode;
use hyper::header::{HeaderValue, REFRESH};
use kraftd_core::types::Offset;
use kraftd_core::types::format::number;
use kraftd_diagnosis::diagnose;
use kraftd_diagnosis::stop::Answer;
use maud::{Html, html};

use self::request::Page;
pub(super) use self::request::topic_of;
use self::table::Size;
use super::facts::Facts;
use super::query::Query;
use super::reader::{Metadata, Reader};
use super::response::{self, Error, Response};
use crate::inspection::history::filter::Filter;
use crate::inspection::source::past::{At, Start, Target};
use crate::inspection::source::point::{dated, parse_at};

const HTML_CONTENT_TYPE: &str = "text/html; charset=utf-8";

pub(super) const PARAMETERS: [&str; 23] = [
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
    "group",
    "transactional-id",
    "super-users",
    "allow-if-no-acl",
    "check",
    "since",
    "until",
    "shown",
    undo::OPENED_PARAM,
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
    let text = frame::error_page(title, &error.message, seconds).into_string();
    let mut response = error.with_body(response::whole(HTML_CONTENT_TYPE, text));
    let refresh = seconds.map(|seconds| (REFRESH, HeaderValue::from_static(seconds)));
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

/// The question for `can-stop`, if the view needs its answer on fresh evidence.
pub(super) fn stop_question(query: &Query) -> Option<Query> {
    let is_asked = query.get("view") == Some("broker")
        && query.get("check").is_some()
        && query.get("at").is_none();
    is_asked.then_some(Query::default().with("node", query.get("name")?))
}

/// Whether the view may replay the log or wait for the brokers, so that it must not delay others.
pub(super) fn is_slow(reader: &Reader, query: &Query) -> bool {
    query.get("at").is_some() || undo::needs_plan(reader, query)
}

/// Renders the view that `typed` names. An error takes the place of the view. If the time is at
/// fault, the page keeps its state, with the error beside the time's field.
pub(super) fn respond(
    reader: &Reader,
    cluster_name: Option<&str>,
    typed: &Query,
    stop_answer: Option<Answer>,
    facts: impl FnOnce(Metadata) -> Facts,
) -> Response {
    // The form for a time sends `shown`, the offset of the earlier state in which it was typed.
    let (earlier, time_error) = match earlier_state(reader, typed, "at") {
        Ok(earlier) => (earlier, None),
        Err(error) => (
            earlier_state(reader, typed, "shown").unwrap_or_default(),
            Some(error),
        ),
    };
    let is_now = earlier.is_none();
    let time = match earlier {
        Some((At(Target::Time(time)), _)) => Some(time),
        _ => None,
    };
    let metadata = earlier.map_or_else(|| reader.now(), |(_, metadata)| metadata);

    // Links must not repeat the parameters that belong to this one request.
    let query = typed.with("shown", "").with(undo::OPENED_PARAM, "");
    // An age in the address would mean another state with each request.
    let query = if is_now {
        query.with("at", "")
    } else {
        query.with("at", metadata.provenance.offset.max(Offset::ZERO))
    };

    let facts = facts(metadata);
    let recent = reader.live.recent();
    let time_message = time_error.as_ref().map(|error| error.message.clone());
    let page = Page {
        reader,
        cluster_name,
        moment: (!is_now).then(|| time.unwrap_or(facts.seen.metadata.provenance.time)),
        gaps: gaps::Gaps::read(reader),
        rejected_time: typed.get("at").zip(time_message),
        term: search::term(&query),
        verdict: is_now.then(|| diagnose(&facts.seen.subject(), &facts.acceptance)),
        facts: &facts,
        image: &facts.seen.metadata.image,
        metadata: &facts.seen.metadata,
        cluster: &facts.seen.cluster,
        now: facts.seen.now,
        events: recent.newest(),
        topic_history: topic_of(&query).and_then(|name| reader.topic_histories.get(name, recent)),
        stop_answer,
        opened: undo::opened_offset(typed),
        query,
    };

    let content = view(&page);
    let error = content.as_ref().err().or(time_error.as_ref());
    let status = error.map_or(StatusCode::OK, |error| error.status);
    let content =
        content.unwrap_or_else(|error| html! { p.empty.error role="alert" { (error.message) } });
    let text = frame::document(&page, &content).into_string();
    response::with_status(response::whole(HTML_CONTENT_TYPE, text), status)
}

/// The point that the parameter `name` selects, with its metadata; `None` for the present.
fn earlier_state(
    reader: &Reader,
    query: &Query,
    name: &str,
) -> Result<Option<(At, Metadata)>, Error> {
    match query.read(name, parse_at)? {
        None | Some(At::NEWEST) => Ok(None),
        Some(at) => Ok(Some((at, metadata_at(reader, at)?))),
    }
}

/// The metadata at `at`. An error for a point outside the log says where the log begins or ends.
fn metadata_at(reader: &Reader, at: At) -> Result<Metadata, Error> {
    reader.at(Some(at)).map_err(|error| {
        let last_offset = reader.live.published().end.prev();
        let (_, now) = reader.live.status_now();
        let mut message = match (at.0, Start::read(reader.live.dir())) {
            (_, Some(start)) if start.follows(at) => {
                format!("That is before this node's log. {}", start.sentence(now))
            }
            (Target::Offset(offset), _) if offset > last_offset => {
                format!("The log ends at offset {}.", number(last_offset))
            }
            _ => error.message,
        };

        if let Target::Time(time) = at.0 {
            message = format!("{message} The time was read as {}.", dated(time));
        }
        Error { message, ..error }
    })
}

fn view(page: &Page<'_>) -> Result<Html, Error> {
    page.query.read("period", timeline::parse_period)?;
    let brokers = page.cluster.source.broker_view();

    Ok(match page.view() {
        "configs" | "quotas" | "users" | "tokens" if brokers.is_some() => html! {
            p.empty { "This list needs the metadata log, which only the controllers serve." }
        },
        "acls" if brokers.is_some_and(|view| !view.knows_acls) => html! {
            p.empty { "A broker lists the ACLs only with DESCRIBE on the cluster." }
        },
        "quorum" if brokers.is_some() => nodes::quorum(page, Size::Full),
        "" => overview(page),
        "search" => search::results(page),
        "quorum" => html! {
            (nodes::quorum(page, Size::Full)) (protections::section(page))
            (nodes::controllers(page, Size::Fixed))
        },
        "brokers" => nodes::brokers(page, Size::Full),
        "broker" => nodes::broker_page(page)?,
        "topics" => html! {
            (topics::condition_counts(page)) (topics::list(page, Size::Full)) (deleted::list(page))
        },
        "partitions" => html! {
            (topics::condition_counts(page)) (partitions::condition_table(page)?)
        },
        "topic" => html! { (undo::of_recreated_topic(page)) (topics::topic_page(page)?) },
        "configs" => lists::configs(page, Size::Full),
        "features" => html! {
            (lists::upgrade_findings(page))
            (lists::features(page, Size::Fixed))
        },
        "quotas" => lists::quotas(page, Size::Full),
        "acls" => acls::list(page, Size::Full),
        "users" => lists::users(page, Size::Full),
        "tokens" => lists::tokens(page, Size::Full),
        "changes" => changes::list(page)?,
        "undo" => undo::view(page)?,
        "diff" => changes::diff_to_now(page),
        other => return Err(Error::not_found(format!("There is no view '{other}'."))),
    })
}

fn overview(page: &Page<'_>) -> Html {
    html! {
        div.columns {
            div {
                (nodes::quorum(page, Size::Preview))
                (topics::condition_counts(page))
                (nodes::brokers(page, Size::Preview))
                (topics::list(page, Size::Preview))
            }
            (changes::feed(page, &Filter::default()))
        }
    }
}
