//! Tables with pages and a filter.

use kraftd_core::types::format::{count, number};
use maud::{Html, ToHtml, html};

use super::request::Page;
use super::search::Values;
use super::words::is_blank;

const PAGE_ROWS: usize = 100;
const PREVIEW_ROWS: usize = 8;

/// How much of a list a table shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Size {
    /// The table shows the requested page.
    Full,
    /// The table shows the first page, of a list that is short.
    Fixed,
    /// The table shows the first rows, with a link to all.
    Preview,
    /// Like `Preview`, but an empty list has no table.
    Matches,
}

impl Page<'_> {
    /// Sorts `rows` only up to the end of the shown page.
    pub(super) fn sort_visible(&self, size: Size, rows: &mut [impl Ord]) {
        let end = self.rows_end(size).min(rows.len());
        if end < rows.len() {
            rows.select_nth_unstable(end);
        }
        rows[..end].sort_unstable();
    }

    /// The number of rows up to the end of the requested page.
    pub(super) fn rows_end(&self, size: Size) -> usize {
        let page: Option<u32> = self.query.get("page").and_then(|text| text.parse().ok());
        match size {
            Size::Full => page.unwrap_or(1).max(1) as usize * PAGE_ROWS,
            Size::Fixed => PAGE_ROWS,
            Size::Preview | Size::Matches => PREVIEW_ROWS,
        }
    }
}

/// Counts the items of a list, and keeps those of the requested page. If the list ends before that
/// page, it keeps the last page: a list can shrink while someone reads it.
pub(super) struct VisibleItems<T> {
    rows_end: usize,
    items: Vec<T>,
    total: usize,
}

impl<T> VisibleItems<T> {
    pub(super) fn new(page: &Page<'_>, size: Size) -> Self {
        Self {
            rows_end: page.rows_end(size),
            items: Vec::new(),
            total: 0,
        }
    }

    pub(super) fn push(&mut self, item: T) {
        if self.total < self.rows_end {
            if self.items.len() == PAGE_ROWS {
                self.items.clear();
            }
            self.items.push(item);
        }
        self.total += 1;
    }
}

/// A section with a table.
pub(super) struct Table<'a, const N: usize> {
    pub(super) title: &'a str,
    /// The text that follows the title and the number of rows.
    pub(super) note: Html,
    /// The text that replaces the number of rows.
    pub(super) total: Option<String>,
    /// The total number of rows, for a caller that passes only the items up to the shown page.
    pub(super) rows_min: usize,
    /// A line below the rows.
    pub(super) foot: Option<Html>,
    /// Headings, each with its classes after `|`: `n` for numbers, `wide` and `wider` for columns
    /// that small screens drop, `sparse` for a column that is left out if no row has a value.
    pub(super) columns: [&'a str; N],
    pub(super) size: Size,
    /// How many of the first columns tell a row from the others, so that a refresh can keep it.
    pub(super) key_columns: usize,
    /// The view with the whole table, if its name is not the title.
    pub(super) view: Option<&'a str>,
}

impl<'a, const N: usize> Table<'a, N> {
    pub(super) fn new(title: &'a str, size: Size, columns: [&'a str; N]) -> Self {
        Self {
            title,
            note: Html::default(),
            total: None,
            rows_min: 0,
            foot: None,
            columns,
            size,
            key_columns: 1,
            view: None,
        }
    }

    pub(super) fn note(mut self, note: impl ToHtml) -> Self {
        self.note = note.to_html();
        self
    }

    pub(super) fn foot(mut self, foot: Html) -> Self {
        self.foot = Some(foot);
        self
    }

    pub(super) fn keyed_by(mut self, key_columns: usize) -> Self {
        self.key_columns = key_columns;
        self
    }

    pub(super) fn in_view(mut self, view: &'a str) -> Self {
        self.view = Some(view);
        self
    }

    /// Renders the items that match the search, the best first. `describe` names an item's values.
    pub(super) fn render_found<T>(
        &self,
        page: &Page<'_>,
        items: impl IntoIterator<Item = T>,
        describe: impl Fn(&T, &mut Values<'_>),
        cells: impl Fn(T) -> [Html; N],
    ) -> Html {
        // A fixed table has no filter.
        if page.term.is_empty() || self.size == Size::Fixed {
            return self.render(page, items, cells);
        }
        self.render(page, page.term.select(items, describe), cells)
    }

    /// Counts all items, and calls `cells` for the visible ones.
    pub(super) fn render<T>(
        &self,
        page: &Page<'_>,
        items: impl IntoIterator<Item = T>,
        cells: impl Fn(T) -> [Html; N],
    ) -> Html {
        let mut visible = VisibleItems::new(page, self.size);
        for item in items {
            visible.push(item);
        }
        self.render_visible(page, visible, cells)
    }

    pub(super) fn render_visible<T>(
        &self,
        page: &Page<'_>,
        visible: VisibleItems<T>,
        cells: impl Fn(T) -> [Html; N],
    ) -> Html {
        let rows = Vec::from_iter(visible.items.into_iter().map(cells));
        self.render_rows(page, &rows, visible.total.max(self.rows_min))
    }

    pub(super) fn render_rows(&self, page: &Page<'_>, rows: &[[Html; N]], total: usize) -> Html {
        if total == 0 && self.size == Size::Matches {
            return Html::default();
        }

        let columns = self.columns.map(|column| match column.split_once('|') {
            Some((name, class)) => (name, Some(class)),
            None => (column, None),
        });
        let is_shown = |at: &usize| {
            !self.columns[*at].ends_with("sparse") || rows.iter().any(|row| !is_blank(&row[*at]))
        };
        let shown = Vec::from_iter((0..N).filter(is_shown).map(|at| (at, columns[at])));

        html! {
            section data-key=(self.title) {
                div.head {
                    h2 { (self.title) }
                    span.total { (self.total.clone().unwrap_or_else(|| number(total))) }
                    span.note { (self.note) }
                    (self.filter_or_link(page))
                }
                @if rows.is_empty() {
                    p.empty { @if page.search().is_empty() { "None." } @else { "No match." } }
                } @else {
                    table aria-label=(self.title) data-key-columns=(self.key_columns) {
                        thead { tr {
                            @for (_, (name, class)) in &shown { th class=[class] { (name) } }
                        } }
                        tbody {
                            @for row in rows { tr {
                                @for (at, (_, class)) in &shown { td class=[class] { (row[*at]) } }
                            } }
                        }
                    }
                }
                @if self.size == Size::Full && rows.len() < total { (pager(page, total)) }
                @else if rows.len() < total {
                    p.foot { (count(total - rows.len(), "more row")) " not shown." }
                }
                @if let Some(foot) = &self.foot { p.foot { (foot) } }
            }
        }
    }

    /// The filter of a full table, or the link to it.
    fn filter_or_link(&self, page: &Page<'_>) -> Html {
        let view = self.view.unwrap_or(self.title).to_lowercase();
        let all = page.to(&view).with("q", page.search());

        match self.size {
            Size::Fixed => Html::default(),
            Size::Preview | Size::Matches => html! {
                a href=(all.link()) { "Show all" span.hidden { " of " (self.title) } }
            },
            Size::Full => html! {
                form {
                    input #filter type="search" name="q" value=(page.search()) placeholder="Filter"
                        aria-label={ "Filter " (self.title) } autocomplete="off";
                    (page.hidden_fields("q"))
                }
            },
        }
    }
}

fn pager(page: &Page<'_>, total: usize) -> Html {
    let last = total.div_ceil(PAGE_ROWS);
    let current = last.min(page.rows_end(Size::Full) / PAGE_ROWS);
    let link = |number: usize| page.query.with("page", number).link();
    html! {
        nav.pager aria-label="Pages" {
            span { "Page " (number(current)) " of " (number(last)) }
            @if current > 1 { a href=(link(current - 1)) { "Previous" } }
            @if current < last { a href=(link(current + 1)) { "Next" } }
        }
    }
}
