//! The graph of an incident: a lane for each condition of partitions, and a band for each broker
//! that was down. Each lane has its own scale, so one offline partition shows beside thousands of
//! under-replicated ones. Periods that this node has not observed are hatched across all lanes.

use std::cmp::Reverse;

use kraftd_core::types::Timestamp;
use kraftd_core::types::format::{count, duration, list, number};
use kraftd_diagnosis::facts::series::{BROKERS_DOWN_INDEX, Peaks, Period, Series};
use kraftd_diagnosis::{Condition, Severity};
use maud::{Html, html};

use super::gaps::describe_gap;
use super::request::Page;
use super::words::state;
use crate::inspection::tree::iso_time;

/// The number of columns in the graph. The page's script has this number too.
pub(super) const COLUMNS: usize = 240;
const HEIGHT: usize = 100;
/// The height of the smallest value above zero.
const HEIGHT_MIN: usize = 8;
/// The maximum number of bands in the overview, and in the list of brokers.
const OVERVIEW_BANDS_MAX: usize = 6;
const BROKER_LIST_BANDS_MAX: usize = 200;

/// Why the state in a column, or in a part of it, is unknown.
#[derive(Clone, Copy, PartialEq)]
enum Unobserved {
    BeforeHistory,
    Gap(Period),
}

#[derive(Clone, Copy)]
struct Column {
    peaks: Peaks,
    unobserved: Option<Unobserved>,
}

impl Column {
    fn looks_like(&self, other: &Self) -> bool {
        self.peaks.levels() == other.peaks.levels() && self.unobserved == other.unobserved
    }
}

fn columns(
    page: &Page<'_>,
    series: &Series,
    period: Period,
    history_start: Timestamp,
) -> Vec<Column> {
    let mut unobserved = [None; COLUMNS];
    let before_history = Period {
        until: Timestamp(history_start.0 - 1),
        ..period
    };
    unobserved[period.column_range(before_history, COLUMNS)].fill(Some(Unobserved::BeforeHistory));
    for gap in page.gaps.overlapping(period) {
        unobserved[period.column_range(gap, COLUMNS)].fill(Some(Unobserved::Gap(gap)));
    }

    let peaks = series.peaks_by_column(period, COLUMNS).into_iter();
    let column = |(peaks, unobserved)| Column { peaks, unobserved };
    peaks.zip(unobserved).map(column).collect()
}

/// Each run of columns that belong together, with the index of its first column.
fn column_runs(
    columns: &[Column],
    belong_together: fn(&Column, &Column) -> bool,
) -> impl Iterator<Item = (usize, &[Column])> {
    columns.chunk_by(belong_together).scan(0, |x, run| {
        Some((std::mem::replace(x, *x + run.len()), run))
    })
}

/// Renders a step chart as a filled SVG area, with one value for each column.
fn area_chart(values: &[usize]) -> Html {
    let peak = values.iter().copied().max().unwrap_or(0);
    let mut x = 0;
    let mut path = Vec::new();
    for hill in values.chunk_by(|a, b| (*a == 0) == (*b == 0)) {
        if hill[0] == 0 {
            x += hill.len();
            continue;
        }

        path.push(format!("M{x} {HEIGHT}"));
        for run in hill.chunk_by(|a, b| a == b) {
            x += run.len();
            let height = (run[0] * HEIGHT / peak).max(HEIGHT_MIN);
            path.push(format!("V{}H{x}", HEIGHT - height));
        }
        // If the area reaches the last column, its right edge is drawn outside the graph, because
        // the problem has not ended.
        path.push(format!("h{}V{HEIGHT}", usize::from(x == COLUMNS)));
    }

    html! {
        svg viewBox={ "0 0 " (COLUMNS) " " (HEIGHT) } preserveAspectRatio="none"
            aria-hidden="true" { path d=(path.concat()) {} }
    }
}

fn condition_lane(page: &Page<'_>, columns: &[Column], condition: Condition) -> Html {
    let at = condition as usize;
    let peaks = columns.iter().map(|column| column.peaks);
    let is_complete = columns.iter().all(|column| column.unobserved.is_none());
    let (peak, offset) = peaks.fold(Peaks::default(), Peaks::merged_with).0[at];
    let partitions = page.to("partitions").with("state", condition.key());

    html! {
        div.lane.(condition.key()).flat[peak == 0] {
            p {
                (state(Severity::of(condition), condition.label())) " "
                @if peak == 0 { span.dim { "none" @if !is_complete { " seen" } } } @else {
                    a href=(partitions.with("at", offset).link()) title="List these partitions" {
                        "peak " b { (number(peak)) }
                    }
                }
            }
            (area_chart(&Vec::from_iter(columns.iter().map(|column| column.peaks.0[at].0))))
        }
    }
}

/// The bands of the brokers that were down. If they do not fit, the brokers with the shortest
/// outages share the last band.
fn outage_bands(page: &Page<'_>, series: &Series, period: Period) -> Html {
    let duration_ms = |part: &Period| part.duration_ms().unsigned_abs();
    let total = |parts: &[Period]| parts.iter().map(duration_ms).sum::<u64>();
    let band = |parts: &[Period]| {
        let mut values = [0; COLUMNS];
        for part in parts {
            values[period.column_range(*part, COLUMNS)].fill(1);
        }
        area_chart(&values)
    };

    let may_have_begun_earlier = |part: &Period| page.gaps.before_fencing(part.from).is_some();

    // The graph is the same in an earlier state, in which an outage may not have begun yet.
    let present = page.reader.live.published();

    let max = match page.view() {
        "brokers" => BROKER_LIST_BANDS_MAX,
        _ => OVERVIEW_BANDS_MAX,
    };
    let mut shown = Vec::from_iter(series.outages(period));
    shown.sort_by_key(|(_, parts)| Reverse(total(parts)));
    let others = shown.split_off(max.min(shown.len()));
    shown.sort_by_key(|(_, parts)| parts[0].from);

    html! {
        @for (id, parts) in &shown {
            div.lane.band {
                p {
                    a href=(page.to_broker(id.0)) { "broker " (id.0) } " "
                    @let broker = present.image.broker(*id);
                    @let is_back = broker.is_some_and(|broker| !broker.fenced);
                    span.dim {
                        @if is_back { "was " }
                        "down "
                        @if parts.iter().any(may_have_begun_earlier) { "≥ " }
                        (duration(total(parts)))
                        @if parts.len() > 1 { " in " (count(parts.len(), "outage")) }
                    }
                }
                (band(parts))
            }
        }
        @if !others.is_empty() {
            div.lane.band {
                p { a href=(page.to("brokers").link()) { (count(others.len(), "more broker")) } }
                (band(&Vec::from_iter(others.into_iter().flat_map(|(_, parts)| parts))))
            }
        }
    }
}

fn peaks_text(peaks: Peaks) -> String {
    let levels = peaks.levels();
    let mut clauses = Vec::new();
    for (level, condition) in levels[..BROKERS_DOWN_INDEX].iter().zip(Condition::ALL) {
        clauses.extend((*level > 0).then(|| format!("{} {}", number(level), condition.label())));
    }

    let brokers_down = levels[BROKERS_DOWN_INDEX];
    clauses.extend((brokers_down > 0).then(|| count(brokers_down, "broker") + " down"));
    list(clauses)
}

/// The lines of a column's tooltip, separated by commas.
fn tooltip(page: &Page<'_>, column: Column) -> String {
    let why_unknown = match column.unobserved {
        None => return peaks_text(column.peaks),
        Some(Unobserved::BeforeHistory) => "before this node's history".to_owned(),
        Some(Unobserved::Gap(gap)) => describe_gap(gap, page.now),
    };

    match column.peaks.worst_offset() {
        Some(_) => format!(
            "unknown, {why_unknown}, last seen: {}",
            peaks_text(column.peaks)
        ),
        None => format!("unknown, {why_unknown}"),
    }
}

/// Renders a link over each run of equal columns, which opens the worst state of that time.
/// Keyboard users have the slider instead.
fn column_links(page: &Page<'_>, columns: &[Column]) -> Html {
    let view = page.to(page.view()).with_values_of(&page.query, &["state"]);
    let target = |column: Column| match (column.peaks.worst_offset(), column.unobserved) {
        (Some(offset), _) => Some(view.with("at", offset).link()),
        (None, Some(Unobserved::Gap(gap))) => Some(view.with("at", iso_time(gap.from)).link()),
        (None, _) => None,
    };

    html! {
        svg viewBox={ "0 0 " (COLUMNS) " 1" } preserveAspectRatio="none" {
            @for (x, run) in column_runs(columns, Column::looks_like) {
                @let text = tooltip(page, run[0]);
                @if !text.is_empty() {
                    a href=[target(run[0])] tabindex="-1" {
                        desc { (text) } rect x=(x) width=(run.len()) height="1" {}
                    }
                }
            }
        }
    }
}

/// Renders the hatching of the unobserved columns. Its positions are percentages, because a
/// `viewBox` would stretch the pattern.
fn hatching(columns: &[Column]) -> Html {
    let percent = |count: usize| format!("{:.2}%", count as f64 * 100.0 / COLUMNS as f64);
    let runs = column_runs(columns, |a, b| {
        a.unobserved.is_some() == b.unobserved.is_some()
    });

    html! {
        pattern #hatching width="7" height="7" patternUnits="userSpaceOnUse"
            patternTransform="rotate(45)" {
            rect width="7" height="7" {}
            path d="M1 0V7" {}
        }
        @for (x, run) in runs.filter(|(_, run)| run[0].unobserved.is_some()) {
            rect.unobserved x=(percent(x)) width=(percent(run.len())) height="100%"
                fill="url(#hatching)" {}
        }
    }
}

/// Renders the graph; `None` if all of the period was observed, and had no trouble. `lines` go
/// across all lanes.
pub(super) fn render(
    page: &Page<'_>,
    series: &Series,
    period: Period,
    history_start: Timestamp,
    lines: &Html,
) -> Option<Html> {
    let columns = columns(page, series, period, history_start);
    let has_unobserved = columns.iter().any(|column| column.unobserved.is_some());
    let has_trouble = |column: &Column| column.peaks.worst_offset().is_some();
    if !has_unobserved && !columns.iter().any(has_trouble) {
        return None;
    }

    Some(html! {
        div.lanes {
            @for condition in &Condition::ALL[..BROKERS_DOWN_INDEX] {
                (condition_lane(page, &columns, *condition))
            }
            (outage_bands(page, series, period))
            div #plot aria-hidden="true" {
                svg { @if has_unobserved { (hatching(&columns)) } (lines) }
                (column_links(page, &columns))
                div #pointer hidden data-keep { span {} }
            }
        }
    })
}
