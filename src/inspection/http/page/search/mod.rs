//! The search over all tables.

mod term;

use maud::{Html, html};

pub(super) use self::term::{Rank, SEPARATOR, Term, Values, best_first};
use super::request::Page;
use super::table::Size;
use super::{acls, changes, deleted, lists, nodes, partitions, topics, words};
use crate::inspection::history::filter::Filter;
use crate::inspection::http::query::Query;

pub(super) fn term(query: &Query) -> Term {
    Term::new(query.get("q").unwrap_or_default())
}

pub(super) fn results(page: &Page<'_>) -> Html {
    let tables = [
        topics::list,
        partitions::search_by_name,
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
                "from the history. " (changes::coverage_note(page, &Filter::ALL))
            }
        }
    }
}
