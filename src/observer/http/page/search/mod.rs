//! The search over all tables.

use maud::{Html, html};

use super::request::Page;
use super::table::Size;
use super::{acls, changes, deleted, lists, nodes, partitions, topics, words};
use crate::observer::history::filter::Filter;
use crate::observer::http::query::Query;

/// The text that rows must have.
pub(super) fn term(query: &Query) -> String {
    // A text that is copied from a table has tabs between its cells.
    let term = query.get("q").unwrap_or_default().trim();
    term.replace('\t', " ").to_lowercase()
}

pub(super) fn results(page: &Page<'_>) -> Html {
    let tables = [
        topics::list,
        partitions::named,
        |page: &Page<'_>, _| deleted::list(page),
        nodes::brokers,
        nodes::quorum,
        nodes::controllers,
        lists::features,
        lists::configs,
        lists::quotas,
        acls::list,
        lists::users,
        lists::tokens,
        |page: &Page<'_>, size| changes::table(page, size, &Filter::ALL),
    ];

    let found = html! { @for table in tables { (table(page, Size::Matches)) } };
    html! {
        (found)
        @if words::is_empty(&found) {
            p.empty {
                "Nothing matches “" (words::text(page.search())) "”. Deleted topics are known only "
                "from the history. " (changes::start(page, &Filter::ALL))
            }
        }
    }
}
