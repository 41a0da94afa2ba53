//! The timeline: the choice of a period, its graph, the slider, and the field for a time.

use std::collections::BTreeMap;

use kraftd_core::image::Broker;
use kraftd_core::types::format::{age_ms, clock, duration};
use kraftd_core::types::{Offset, Timestamp};
use kraftd_diagnosis::facts::series::{Period, Series};
use maud::{Html, html};

use super::gaps::describe_gap;
use super::graph::{self, COLUMNS};
use super::request::Page;
use crate::inspection::history::change::Change;
use crate::inspection::history::feed::Event;

/// The periods that end with the log: parameter, label and milliseconds.
const PRESET_PERIODS: [(&str, &str, i64); 4] = [
    ("15m", "15 min", 900_000),
    ("1h", "1 h", 3_600_000),
    ("1d", "1 d", DAY_MS),
    ("all", "whole log", WHOLE_LOG_MS),
];
const WHOLE_LOG_MS: i64 = i64::MAX;
const DAY_MS: i64 = 86_400_000;
/// The distances between the labels of the axis, below a day.
const TICK_SECONDS: [i64; 14] = [
    1, 2, 5, 10, 30, 60, 120, 300, 600, 1_800, 3_600, 7_200, 21_600, 43_200,
];
const TICKS_MAX: i64 = 8;
/// The least time that shows before and after an incident.
const MARGIN_MS: i64 = 5_000;
/// Of a longer gap before an incident, the graph shows only the end: the cluster may have been off
/// for days, and the incident must stay readable.
const LEADING_GAP_MS_MAX: i64 = 900_000;
/// The age from which the last record counts as old. An idle leader writes no-op records more
/// often, unless its config turns them off.
const OLD_RECORD_AGE_MS: u64 = 10_000;

/// The value of the query parameter `period`: the last so many milliseconds, or a fixed period.
#[derive(Clone, Copy)]
pub(super) enum PeriodChoice {
    Last(i64),
    Fixed(Period),
}

pub(super) fn parse_period(text: &str) -> Result<PeriodChoice, &'static str> {
    let fixed = || {
        let (from, until) = text.split_once('-')?;
        let from = Timestamp(from.parse().ok()?);
        let until = Timestamp(until.parse().ok()?);
        (from < until).then_some(PeriodChoice::Fixed(Period { from, until }))
    };

    let length = PRESET_PERIODS.iter().find(|(name, ..)| *name == text);
    let last = length.map(|(.., ms)| PeriodChoice::Last(*ms));
    last.or_else(fixed)
        .ok_or("write 15m, 1h, 1d, all, or FROM-TO in milliseconds since 1970")
}

/// Whether the view shows the graph. Views that are not about the cluster's health have only the
/// slider, so that their content starts high on the page.
fn has_graph(page: &Page<'_>) -> bool {
    matches!(page.view(), "" | "brokers" | "partitions")
}

fn with_margins(period: Period) -> Period {
    let margin = (period.duration_ms() / 8).max(MARGIN_MS);
    Period {
        from: Timestamp(period.from.0.saturating_sub(margin).max(0)),
        until: Timestamp(period.until.0.saturating_add(margin)),
    }
}

/// The part of the series whose states this node can still replay, with a gap that lasts until now.
fn replayable_period(page: &Page<'_>, series: &Series) -> Option<Period> {
    let status = &page.facts.status;
    let mut whole = series.period?;
    if let Some(gap) = page.gaps.last() {
        whole.until = whole.until.max(gap.until);
    }
    if status.log_start <= Offset::ZERO {
        return Some(whole);
    }

    let mut snapshots = status.snapshots.iter();
    let oldest = snapshots.find(|snapshot| snapshot.id.offset >= status.log_start);
    let from = oldest.and_then(|snapshot| snapshot.last_timestamp);
    let since_snapshot = from.and_then(|from| whole.overlap(Period { from, ..whole }));
    Some(since_snapshot.unwrap_or(whole))
}

/// The last incident. If it begins right after a gap, it may have begun in that gap.
fn last_incident(page: &Page<'_>, series: &Series) -> Option<Period> {
    let mut incident = series.last_incident()?;
    if let Some(gap) = page.gaps.before_fencing(incident.from) {
        let fits = gap.duration_ms() <= LEADING_GAP_MS_MAX;
        incident.from = if fits { gap.from } else { gap.until };
    }
    Some(incident)
}

/// The period to show. Without a choice, it has the last incident, the shown moment and the end of
/// the log.
fn requested_period(page: &Page<'_>, series: &Series, whole: Period) -> Period {
    let since = |from| Period { from, ..whole };
    let from = match page.query.read("period", parse_period).ok().flatten() {
        Some(PeriodChoice::Fixed(period)) => return period,
        Some(PeriodChoice::Last(WHOLE_LOG_MS)) => whole.from,
        Some(PeriodChoice::Last(ms)) => Timestamp(whole.until.0.saturating_sub(ms)),
        None if !has_graph(page) => whole.from,
        None => {
            let incident = last_incident(page, series);
            let from = incident.map_or(whole.from, |last| with_margins(since(last.from)).from);
            let from = page.moment.map_or(from, |moment| moment.min(from));
            from.max(whole.from)
        }
    };
    since(from)
}

/// The period of the axis. A graph keeps the wanted start even if the history begins later, so that
/// five calm minutes do not pass for a calm day.
fn axis_period(page: &Page<'_>, wanted: Period, whole: Period) -> Period {
    match whole.overlap(wanted) {
        Some(covered) if has_graph(page) => Period {
            from: wanted.from,
            ..covered
        },
        Some(covered) => covered,
        None => whole,
    }
}

fn x_percent(period: Period, until: Timestamp) -> String {
    let share =
        Period { until, ..period }.duration_ms() as f64 / period.duration_ms().max(1) as f64;
    format!("{:.2}%", share * 100.0)
}

/// The labels of the axis: round times with their positions. A label at the very edge would be cut.
fn ticks(period: Period) -> Vec<(String, String)> {
    let least = period.duration_ms() / TICKS_MAX;
    let mut steps_ms = TICK_SECONDS.iter().map(|seconds| seconds * 1_000);
    let step = steps_ms.find(|ms| *ms > least);
    let step = step.unwrap_or((least / DAY_MS + 1) * DAY_MS);

    let edge = period.duration_ms() / 14;
    let numbers = (period.from.0 + edge) / step + 1..=(period.until.0 - edge) / step;
    let ticks = numbers.map(|number| number * step).filter_map(|ms| {
        let format = match step {
            _ if ms % DAY_MS == 0 => "%b %-d",
            ..60_000 => "%T",
            _ => "%R",
        };
        let label = jiff::Timestamp::from_millisecond(ms).ok()?.strftime(format);
        Some((x_percent(period, Timestamp(ms)), label.to_string()))
    });
    ticks.collect()
}

/// A sentence for each way in which the graph of `wanted` is partial.
fn coverage_notes(page: &Page<'_>, series: &Series, wanted: Period, whole: Period) -> Html {
    let now = page.now;
    let metadata = page.metadata;
    let is_behind = series.end_offset <= metadata.provenance.offset
        && (page.is_past() || age_ms(whole.until, metadata.provenance.time) > 1_000);
    let is_old = wanted.until >= whole.until && age_ms(whole.until, now) > OLD_RECORD_AGE_MS;
    let earlier = Period {
        until: wanted.from,
        ..whole
    };
    let gaps = Vec::from_iter(page.gaps.overlapping(wanted));

    html! {
        @if let Some(gap) = gaps.last() {
            "Hatched periods are unknown: this node has seen " (describe_gap(*gap, now)) ". "
            @if gaps.len() > 1 { "There were more gaps before. " }
        }
        @if whole.overlap(wanted).is_none() { "The metadata log does not cover the chosen period. \
                                               " }
        @if wanted.from <= whole.from {
            "Nothing is known before " (clock(whole.from, now)) ". "
        } @else if series.peaks_by_column(earlier, 1)[0].worst_offset().is_some() {
            "There were more problems before this period. "
        }
        @if page.facts.status.skipped_records.is_some() { "This node has skipped records. " }
        @if is_behind {
            "The metadata log has been read up to " (clock(whole.until, now)) " so far. "
        } @else if is_old {
            "This node has no record after " (clock(whole.until, now)) ". "
        }
        @let merged = series.merged_until_and_span_ms;
        @if let Some((time, ms)) = merged.filter(|(time, _)| *time >= wanted.from) {
            "Until " (clock(time, now)) ", changes within " (duration(ms.unsigned_abs()))
            " are merged, and shown at their peak. "
        }
        @if let Some(time) = series.forgotten_until.filter(|time| *time >= wanted.from) {
            "Broker downtime is not shown before " (clock(time, now)) ". "
        }
        @if let Some(start) = page.reader.live.recent().start().filter(|start| {
            start.time > wanted.from.max(whole.from)
        }) {
            "Event markers begin at " (clock(start.time, now)) "."
        }
    }
}

/// The class and the label of an event's mark.
fn event_marker(event: &Event) -> Option<(&'static str, &'static str)> {
    let is_fencing =
        |(old, new): (&Broker, &Broker)| old.epoch == new.epoch && new.fenced && !old.fenced;
    match &event.change {
        Change::Partition(change) if change.doubt().is_some() => Some(("unclean", "Possible loss")),
        Change::Partition(change) if change.rescue.is_some() => {
            Some(("election", "More complete replica elected"))
        }
        Change::Partition(change) if change.is_unclean => Some(("unclean", "Unclean election")),
        Change::Leader(..) => Some(("election", "Election")),
        Change::Broker(_, states) if states.both().is_some_and(is_fencing) => {
            Some(("fenced", "Broker fenced"))
        }
        Change::Topic(_, states) if states.before.is_some() => Some(("deleted", "Topic deleted")),
        _ => None,
    }
}

/// The slider with the marks of events, and the axis.
fn slider(page: &Page<'_>, period: Period, whole: Period) -> Html {
    // The last mark of a column is drawn, so unclean elections are added once more at the end.
    let events = page
        .events
        .iter()
        .filter(|event| period.contains(event.time));
    let unclean = events
        .clone()
        .filter(|event| event.change.is_unclean_election());
    let mut marks = BTreeMap::new();
    for event in events.chain(unclean) {
        let from = event.time;
        let columns = period.column_range(Period { from, ..period }, COLUMNS);
        marks.extend(event_marker(event).map(|mark| (columns.start, (mark, event.time))));
    }

    let shown = page.moment.unwrap_or(period.until);
    html! {
        div.track {
            svg aria-hidden="true" {
                @for ((class, label), time) in marks.into_values() {
                    rect.(class) x=(x_percent(period, time)) width="3" height="8" {
                        title { (label) ", " (clock(time, page.now)) }
                    }
                }
                @for (x, label) in ticks(period) { text x=(x) y="32" { (label) } }
            }
            input #slider type="range" min=(period.from.0) max=(period.until.0) step="any"
                value=(shown.0) aria-label="Time" aria-valuetext=(clock(shown, page.now))
                data-now[period.until == whole.until];
        }
    }
}

/// The heading and the graph.
fn graph_section(page: &Page<'_>, series: &Series, period: Period, whole: Period) -> Html {
    let lines = html! {
        @for (x, _) in ticks(period) { line x1=(x) x2=(x) y2="100%" {} }
        @if let Some(time) = page.moment.filter(|time| period.contains(*time)) {
            line.moment x1=(x_percent(period, time)) x2=(x_percent(period, time)) y2="100%" {}
        }
    };
    let graph = graph::render(page, series, period, whole.from, &lines);
    let now = page.now;

    let incident = last_incident(page, series).map(with_margins);
    let incident = incident.map(|last| format!("{}-{}", last.from.0, last.until.0));
    let mut choices = vec![("", "auto")];
    choices.extend(incident.as_deref().map(|value| (value, "last incident")));
    choices.extend(PRESET_PERIODS.map(|(value, label, _)| (value, label)));

    html! {
        div.head {
            h2 { "Timeline" }
            span.note {
                (clock(period.from, now).trim_end_matches(" UTC")) " to " (clock(period.until, now))
                @if graph.is_some() {
                    span.wide { " · click to see that moment, drag to zoom" }
                } @else {
                    ": the history shows no broker down and no partition in trouble."
                }
            }
            span { (page.choices("period", choices)) }
        }
        (graph.unwrap_or_default())
    }
}

pub(super) fn render(page: &Page<'_>) -> Html {
    let series = page.reader.series();
    let has_graph = has_graph(page);
    let periods = replayable_period(page, &series).map(|whole| {
        let wanted = requested_period(page, &series, whole);
        (axis_period(page, wanted, whole), wanted, whole)
    });
    let drawn = if has_graph { periods } else { None };
    let typed = page.rejected_time.as_ref().map(|(typed, _)| *typed);

    html! {
        form #timeline.box[has_graph] {
            @if let Some((period, _, whole)) = drawn {
                (graph_section(page, &series, period, whole))
            }
            div #travel {
                p {
                    input #at name="at" value=[typed.or_else(|| page.query.get("at"))]
                        autocomplete="off" aria-describedby="at-error"
                        placeholder="Offset or time (UTC)" aria-label="Offset or time (UTC)"
                        title="For example 8214, 10m, 14:30 or 2026-01-31 14:30:05";
                    kbd.wide { "t" }
                }
                @match periods {
                    Some((period, _, whole)) => (slider(page, period, whole)),
                    None => span.dim { "The timeline appears once this node has read its metadata \
                                        log." },
                }
            }
            p #at-error.error role="alert" {
                @if let Some((_, why)) = &page.rejected_time {
                    (why) @if page.is_past() { " The page still shows the earlier state." }
                    @else { " The page shows the present." }
                }
            }
            @if let Some((_, wanted, whole)) = drawn {
                p.limits { (coverage_notes(page, &series, wanted, whole)) }
            }
            (page.hidden_fields("at"))
            @if let Some(at) = page.query.get("at") { input type="hidden" name="shown" value=(at); }
        }
    }
}
