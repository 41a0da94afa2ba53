//! The status page. The server renders every view; the script only loads views without a reload.
//! All text passes through `maud`, which escapes it.

mod changes;
mod frame;
mod lists;
mod nodes;
mod parts;
mod timeline;
mod topics;

use hyper::StatusCode;
use maud::{Markup, html};

use self::parts::{Page, Size};
use super::facts::Facts;
use super::query::Query;
use super::reader::{Metadata, Reader};
use super::response::{self, Error, Response};
use crate::observe::past::parse_at;

pub(super) const PARAMETERS: [&str; 8] =
    ["view", "name", "q", "state", "kind", "sort", "page", "at"];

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
    query: &Query,
    facts: impl FnOnce(Metadata) -> Facts,
) -> Response {
    // Accepts offsets and times as the page shows them.
    let parse = |text: &str| parse_at(text.replace(',', "").trim_end_matches(" UTC"));
    let (metadata, query, error) = match query.read("at", parse).and_then(|at| reader.at(at)) {
        Ok(metadata) => (metadata, query.clone(), None),
        Err(error) => (reader.now(), query.with("at", ""), Some(error)),
    };
    let facts = facts(metadata);
    let page = Page {
        reader,
        query,
        facts: &facts,
        image: &facts.metadata.image,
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
    let mut response = response::whole("text/html; charset=utf-8", text);
    *response.status_mut() = status;
    response
}

fn view(page: &Page<'_>) -> Result<Markup, Error> {
    Ok(match page.view() {
        "" => overview(page),
        "search" => search(page),
        "quorum" => html! { (nodes::quorum(page, Size::Full)) (nodes::controllers(page)) },
        "brokers" => nodes::brokers(page, Size::Full),
        "topics" => html! { (topics::conditions(page)) (topics::list(page, Size::Full)) },
        "partitions" => html! { (topics::conditions(page)) (topics::in_condition(page)?) },
        "topic" => topics::one(page)?,
        "configs" => lists::configs(page, Size::Full),
        "features" => lists::features(page),
        "quotas" => lists::quotas(page, Size::Full),
        "acls" => lists::acls(page, Size::Full),
        "users" => lists::users(page, Size::Full),
        "tokens" => lists::tokens(page),
        "changes" => changes::list(page),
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
            (changes::feed(page, None))
        }
    }
}

fn search(page: &Page<'_>) -> Markup {
    let tables = [
        topics::list,
        nodes::brokers,
        lists::configs,
        lists::quotas,
        lists::acls,
        lists::users,
    ];
    let found = html! { @for table in tables { (table(page, Size::Matches)) } };
    html! {
        (found)
        @if found.0.is_empty() { p.empty { "Nothing matches “" (page.search()) "”." } }
    }
}
