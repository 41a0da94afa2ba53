//! The graph of an incident: a lane for each condition of partitions, and a band for each broker
//! that was down. Each lane has its own scale, so one offline partition shows beside thousands of
//! under-replicated ones.

use std::cmp::Reverse;

use kraftd_core::types::format::{count, duration, list, number};
use kraftd_diagnosis::facts::series::{BROKERS_DOWN_INDEX, Peaks, Period, Series};
use kraftd_diagnosis::{Condition, Severity};
use maud::{Html, html};

use super::request::Page;
use super::words::state;

/// The number of columns in the graph. The page's script has this number too.
pub(super) const COLUMNS: usize = 240;
const HEIGHT: usize = 100;
/// The height of the smallest value above zero.
const HEIGHT_MIN: usize = 8;
/// The maximum number of bands in the overview, and in the list of brokers.
const OVERVIEW_BANDS_MAX: usize = 6;
const BROKER_LIST_BANDS_MAX: usize = 200;

/// Renders a step chart as a filled SVG area, with one value for each column.
fn area(values: &[usize]) -> Html {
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

fn lane(page: &Page<'_>, columns: &[Peaks], condition: Condition) -> Html {
    let at = condition as usize;
    let peaks = columns.iter().copied();
    let (peak, offset) = peaks.fold(Peaks::default(), Peaks::merged_with).0[at];
    let partitions = page.to("partitions").with("state", condition.key());

    html! {
        div.lane.(condition.key()).flat[peak == 0] {
            p {
                (state(Severity::of(condition), condition.label())) " "
                @if peak == 0 { span.dim { "none" } } @else {
                    a href=(partitions.with("at", offset).link()) title="List these partitions" {
                        "peak " b { (number(peak)) }
                    }
                }
            }
            (area(&Vec::from_iter(columns.iter().map(|peaks| peaks.0[at].0))))
        }
    }
}

/// The bands of the brokers that were down. If they do not fit, the brokers with the shortest
/// outages share the last band.
fn bands(page: &Page<'_>, series: &Series, period: Period) -> Html {
    let duration_ms = |part: &Period| part.duration_ms().unsigned_abs();
    let total = |parts: &[Period]| parts.iter().map(duration_ms).sum::<u64>();
    let band = |parts: &[Period]| {
        let mut values = [0; COLUMNS];
        for part in parts {
            values[period.column_range(*part, COLUMNS)].fill(1);
        }
        area(&values)
    };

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
                    @let is_back = page.image.broker(*id).is_some_and(|broker| !broker.fenced);
                    span.dim {
                        @if is_back { "was " }
                        "down " (duration(total(parts)))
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

fn words(peaks: Peaks) -> String {
    let levels = peaks.levels();
    let mut clauses = Vec::new();
    for (level, condition) in levels[..BROKERS_DOWN_INDEX].iter().zip(Condition::ALL) {
        clauses.extend((*level > 0).then(|| format!("{} {}", number(level), condition.label())));
    }

    let brokers_down = levels[BROKERS_DOWN_INDEX];
    clauses.extend((brokers_down > 0).then(|| count(brokers_down, "broker") + " down"));
    list(clauses)
}

/// Renders a link over each run of equal columns, which opens the worst state of that time.
/// Keyboard users have the slider instead.
fn links(page: &Page<'_>, columns: &[Peaks]) -> Html {
    let runs = columns.chunk_by(|a, b| a.levels() == b.levels());
    let runs = runs.scan(0, |x, run| {
        Some((std::mem::replace(x, *x + run.len()), run))
    });
    let view = page.to(page.view()).with_values_of(&page.query, &["state"]);

    html! {
        svg viewBox={ "0 0 " (COLUMNS) " 1" } preserveAspectRatio="none" {
            @for (x, run) in runs {
                @if let Some(offset) = run[0].worst_offset() {
                    a href=(view.with("at", offset).link()) tabindex="-1" {
                        desc { (words(run[0])) } rect x=(x) width=(run.len()) height="1" {}
                    }
                }
            }
        }
    }
}

/// Renders the graph; `None` if the period had no trouble. `lines` go across all lanes.
pub(super) fn render(
    page: &Page<'_>,
    series: &Series,
    period: Period,
    lines: &Html,
) -> Option<Html> {
    let columns = series.peaks_by_column(period, COLUMNS);
    columns.iter().find_map(|peaks| peaks.worst_offset())?;

    Some(html! {
        div.lanes {
            @for condition in &Condition::ALL[..BROKERS_DOWN_INDEX] {
                (lane(page, &columns, *condition))
            }
            (bands(page, series, period))
            div #plot aria-hidden="true" {
                svg { (lines) }
                (links(page, &columns))
                div #pointer hidden data-keep { span {} }
            }
        }
    })
}
