//! What all views are made of: the request, paged tables, states and times.

use std::sync::Arc;

use kraftd_core::image::Image;
use kraftd_core::types::Timestamp;
use kraftd_core::types::format::as_duration;
use kraftd_core::types::format::{age_ms, count, duration, number};
use kraftd_diagnosis::{Check, Severity, Verdict};
use maud::{Markup, Render, html};

use crate::observer::history::feed::Event;
use crate::observer::http::facts::Facts;
use crate::observer::http::query::Query;
use crate::observer::http::reader::Reader;
use crate::observer::tree::iso_time;

const PAGE_ROWS: usize = 100;
const PREVIEW_ROWS: usize = 8;
/// The maximum length of a shown value. Longer ones are cut; the API has them whole.
const TEXT_CHARS_MAX: usize = 300;

/// One request for the page.
pub(super) struct Page<'a> {
    pub(super) reader: &'a Reader,
    pub(super) cluster_name: Option<&'a str>,
    /// The time of an earlier state.
    pub(super) moment: Option<Timestamp>,
    pub(super) query: Query,
    /// The verdict about the cluster; `None` for an earlier state.
    pub(super) verdict: Option<Verdict>,
    pub(super) facts: &'a Facts,
    pub(super) image: &'a Image,
    /// The recent changes, the newest first.
    pub(super) events: Vec<Arc<Event>>,
}

impl Page<'_> {
    pub(super) fn view(&self) -> &str {
        self.query.get("view").unwrap_or_default()
    }

    pub(super) fn search(&self) -> &str {
        self.query.get("q").unwrap_or_default()
    }

    pub(super) fn is_past(&self) -> bool {
        self.query.get("at").is_some()
    }

    /// Whether the cluster may have changed without this node's knowledge.
    pub(super) fn is_stale(&self) -> bool {
        let checks = [
            Check::NoLeader,
            Check::CommitsStalled,
            Check::NotReady,
            Check::Stale,
            Check::Incomplete,
        ];
        let mut problems = self.verdict.iter().flat_map(Verdict::problems);
        !self.is_past()
            && (self.facts.status.leader.is_none() || problems.any(|it| checks.contains(&it.check)))
    }

    /// The colour of what works, as far as the metadata shows. Stale data is never green.
    pub(super) fn fine(&self) -> Severity {
        if self.is_stale() {
            Severity::Unknown
        } else {
            Severity::Healthy
        }
    }

    /// A test for texts that contain the search term, in any case of ASCII letters.
    pub(super) fn matcher(&self) -> impl Fn(&str) -> bool + Copy {
        let term = self.search().as_bytes();
        move |text| {
            term.is_empty()
                || text
                    .as_bytes()
                    .windows(term.len())
                    .any(|it| it.eq_ignore_ascii_case(term))
        }
    }

    /// The query for another view at the same point in time.
    pub(super) fn to(&self, view: &str) -> Query {
        let keep = |to: Query, name| to.with(name, self.query.get(name).unwrap_or_default());
        ["at", "period"]
            .into_iter()
            .fold(Query::default().with("view", view), keep)
    }

    pub(super) fn topic_link(&self, name: &str) -> Markup {
        html! { a href=(self.to("topic").with("name", name).link()) { (name) } }
    }

    pub(super) fn to_broker(&self, id: i32) -> String {
        self.to("broker").with("name", id).link()
    }

    pub(super) fn broker_link(&self, id: i32) -> Markup {
        html! { a href=(self.to_broker(id)) { (id) } }
    }

    /// The events up to the shown offset, the newest first.
    pub(super) fn earlier_events(&self) -> impl DoubleEndedIterator<Item = &Event> {
        let end = self.facts.seen.metadata.provenance.offset;
        self.events
            .iter()
            .map(Arc::as_ref)
            .filter(move |event| event.offset <= end)
    }

    /// Fields that keep the other parameters when a form sets `own`.
    pub(super) fn hidden_fields(&self, own: &str) -> Markup {
        html! {
            @for (name, value) in self.query.with(own, "").with("page", "").pairs() {
                input type="hidden" name=(name) value=(value);
            }
        }
    }

    /// Sorts `rows` only up to the end of the shown page.
    pub(super) fn sort_visible(&self, size: Size, rows: &mut [impl Ord]) {
        let end = self.rows(size).end.min(rows.len());
        if end < rows.len() {
            rows.select_nth_unstable(end);
        }
        rows[..end].sort_unstable();
    }

    /// The positions of the rows to show.
    pub(super) fn rows(&self, size: Size) -> std::ops::Range<usize> {
        let page: Option<u32> = self.query.get("page").and_then(|it| it.parse().ok());
        let end = page.unwrap_or(1).max(1) as usize * PAGE_ROWS;
        match size {
            Size::Full => end - PAGE_ROWS..end,
            Size::Fixed => 0..PAGE_ROWS,
            Size::Preview | Size::Matches => 0..PREVIEW_ROWS,
        }
    }

    /// Links that set one parameter; the first choice should be the empty default.
    pub(super) fn choices<'c>(
        &self,
        name: &str,
        choices: impl IntoIterator<Item = (&'c str, &'c str)>,
    ) -> Markup {
        let current = self.query.get(name).unwrap_or_default();
        html! {
            @for (value, label) in choices {
                a.choice href=(self.query.with(name, value).with("page", "").link())
                    aria-current=[(value == current).then_some("true")] { (label) }
            }
        }
    }
}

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

/// A section with a table.
pub(super) struct Table<'a, const N: usize> {
    pub(super) title: &'a str,
    /// The text that follows the title and the number of rows.
    pub(super) note: Markup,
    /// The text that replaces the number of rows.
    pub(super) total: Option<String>,
    /// The number of rows, if the items end after the visible ones.
    pub(super) rows_min: usize,
    /// A line below the rows.
    pub(super) foot: Option<Markup>,
    /// Headings, each with its classes after `|`: `n` for numbers, `wide` and `wider` for columns
    /// that small screens drop, `sparse` for a column that is left out if no row has a value.
    pub(super) columns: [&'a str; N],
    pub(super) size: Size,
}

impl<'a, const N: usize> Table<'a, N> {
    pub(super) fn new(title: &'a str, size: Size, columns: [&'a str; N]) -> Self {
        Self {
            title,
            note: Markup::default(),
            total: None,
            rows_min: 0,
            foot: None,
            columns,
            size,
        }
    }

    pub(super) fn note(self, note: impl Render) -> Self {
        Self {
            note: note.render(),
            ..self
        }
    }

    pub(super) fn foot(self, foot: Markup) -> Self {
        let foot = Some(foot);
        Self { foot, ..self }
    }

    /// Counts all items, and calls `cells` for the visible ones.
    pub(super) fn render<T>(
        &self,
        page: &Page<'_>,
        items: impl IntoIterator<Item = T>,
        cells: impl Fn(T) -> [Markup; N],
    ) -> Markup {
        let visible = page.rows(self.size);
        let mut rows = Vec::new();
        let mut total = 0;
        for item in items {
            rows.extend(visible.contains(&total).then(|| cells(item)));
            total += 1;
        }
        self.render_rows(page, &rows, total.max(self.rows_min))
    }

    pub(super) fn render_rows(
        &self,
        page: &Page<'_>,
        rows: &[[Markup; N]],
        total: usize,
    ) -> Markup {
        if total == 0 && self.size == Size::Matches {
            return Markup::default();
        }
        let columns = self.columns.map(|it| {
            it.split_once('|')
                .map_or((it, None), |(name, class)| (name, Some(class)))
        });
        let is_shown = |at: &usize| {
            !self.columns[*at].ends_with("sparse") || rows.iter().any(|it| !is_blank(&it[*at]))
        };
        let shown = Vec::from_iter((0..N).filter(is_shown).map(|at| (at, columns[at])));
        html! {
            section {
                div.head {
                    h2 { (self.title) }
                    span.total { (self.total.clone().unwrap_or_else(|| number(total))) }
                    span.note { (self.note) }
                    (self.control(page))
                }
                @if rows.is_empty() {
                    p.empty { @if page.search().is_empty() { "None." } @else { "No match." } }
                } @else {
                    table aria-label=(self.title) {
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
    fn control(&self, page: &Page<'_>) -> Markup {
        let all = page.to(&self.title.to_lowercase()).with("q", page.search());
        match self.size {
            Size::Fixed => Markup::default(),
            Size::Preview | Size::Matches => html! {
                a href=(all.link()) { "Show all" span.hidden { " of " (self.title) } }
            },
            Size::Full => html! {
                form {
                    input #filter type="search" name="q" value=(page.search()) placeholder="Filter"
                        aria-label={ "Filter " (self.title) } autocomplete="off" maxlength="250";
                    (page.hidden_fields("q"))
                }
            },
        }
    }
}

fn pager(page: &Page<'_>, total: usize) -> Markup {
    let current = page.rows(Size::Full).end / PAGE_ROWS;
    let last = total.div_ceil(PAGE_ROWS);
    let link = |number: usize| page.query.with("page", number.min(last)).link();
    html! {
        nav.pager aria-label="Pages" {
            span { "Page " (number(current)) " of " (number(last)) }
            @if current > 1 { a href=(link(current - 1)) { "Previous" } }
            @if current < last { a href=(link(current + 1)) { "Next" } }
        }
    }
}

/// A value as text; a dash if it is empty.
pub(super) fn text(value: impl ToString) -> Markup {
    let value = value.to_string();
    match value.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => html! { (value[..end]) "…" },
        None if value.is_empty() => html! { span.dim { "–" } },
        None => value.render(),
    }
}

pub(super) fn is_blank(cell: &Markup) -> bool {
    cell.0 == text("").0
}

pub(super) fn optional(value: Option<impl Render>) -> Markup {
    value.map_or_else(|| text(""), |it| it.render())
}

/// A state with its colour and its icon.
pub(super) fn state(severity: Severity, label: impl Render) -> Markup {
    html! { span.state.(severity.key()) { (label) } }
}

/// Renders the age of `time`. The time itself appears on hover and in copied text.
pub(super) fn ago(time: Timestamp, now: Timestamp) -> Markup {
    let exact = iso_time(time);
    let ms = age_ms(time, now);
    // Round to whole minutes, so that the text changes less often.
    let ms = if ms < 60_000 { ms } else { ms - ms % 60_000 };
    html! {
        time datetime=(exact) title=(exact) {
            (duration(ms)) " ago" span.hidden { " (" (exact) ")" }
        }
    }
}

/// Renders a sentence of the commands' output: what is between backticks is code.
pub(super) fn prose(sentence: &str) -> Markup {
    html! {
        @if sentence.matches('`').count().is_multiple_of(2) {
            @for (at, part) in sentence.split('`').enumerate() {
                @if at % 2 == 1 { code { (part) } } @else { (part) }
            }
        } @else { (sentence) }
    }
}

/// Renders a command line, which is never cut.
pub(super) fn command(line: &str) -> Markup {
    html! { span.command { code { (line) } button data-copy { "Copy" } } }
}

/// Renders an address. A long one may break, but not inside its port.
pub(super) fn address(address: &str) -> Markup {
    let (host, port) = address.split_at(address.rfind(':').unwrap_or_default());
    html! { span.whole { (text(host)) span.port { (port) } } }
}

/// Renders the value of a config; a time also in a larger unit.
pub(super) fn config_value(key: &str, value: &str) -> Markup {
    let time = as_duration(key, value);
    html! { (text(value)) @if let Some(time) = time { span.dim { " (" (time) ")" } } }
}

/// Like [`config_value`], but a time has only the larger unit.
pub(super) fn short_value(key: &str, value: &str) -> Markup {
    text(as_duration(key, value).as_deref().unwrap_or(value))
}
