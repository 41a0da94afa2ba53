//! A [`Rehearsal`] of the log in files, and its report as text and JSON.

use std::path::Path;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::controller::Settings;
use kraftd_core::controller::rehearsal::{Difference, Rehearsal, RehearsalCounts, Report};
use kraftd_core::image::Image;
use kraftd_core::image::replayer::BadRecord;
use kraftd_core::records::VersionedRecord;
use kraftd_core::types::format::{age_ms, count, duration, examples, list, number};
use kraftd_core::types::time::iso_time;
use kraftd_core::types::{Offset, OneLine};
use kraftd_storage::listing::{self, Location};
use kraftd_storage::named::NamedPath;
use serde_json::{Value, json};

use super::events;
use super::past::{self, ReplayedImage, Target};

/// Runs `work` without log output, because the rules log what they decide as if it had happened.
pub fn silently<T>(work: impl FnOnce() -> T) -> T {
    tracing::subscriber::with_default(tracing::subscriber::NoSubscriber::new(), work)
}

/// Rehearses all the log at `path`, up to `end`, inclusive. The result can go on from there.
///
/// # Errors
/// As [`past::load`].
pub fn read<'a>(
    path: impl Into<NamedPath<'a>>,
    end: Option<Offset>,
    settings: &Settings,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(Rehearsal, ReplayedImage), Failure> {
    let path = path.into();
    let mut rehearsal = None;
    let since = Target::Offset(Offset::ZERO);
    let target = end.map_or(Target::Newest, Target::Offset);

    let mut first = Offset::ZERO;
    let mut past = past::load_with(path, since, target, |replay| {
        first = replay.checkpoint().map_or(Offset::ZERO, |id| id.offset);
        let describe = |bad: BadRecord| format!("{}.", bad.message_without_offset());
        let image = events::load_checkpoint(replay, None, describe, progress)?;
        let rehearsal = rehearsal.insert(silently(|| Rehearsal::new(image, settings.clone())));
        while let Some(batch) = replay.batch()? {
            let (total, done) = replay.progress();
            progress(total, done);
            let applied = silently(|| rehearsal.apply(&batch));
            applied.map_err(|why| FailureKind::Unreadable.with(format!("{why}.")))?;
        }
        Ok((Image::empty(), None))
    })?;

    if oldest_start(path.path).is_some_and(|start| start < first) {
        past.lacks_records = true;
        let note = format!("the log before offset {first} cannot be read: see `kraftd fsck`");
        past.notes.push(note);
    }
    Ok((rehearsal.expect("the files were read"), past))
}

/// Where a replay begins if no file is damaged.
fn oldest_start(path: &Path) -> Option<Offset> {
    let files = listing::list(&Location::of(path).partition).ok()?;
    let first = *files.segment_bases.first()?;
    if first == Offset::ZERO {
        return Some(first);
    }

    let mut ends = files.checkpoints.iter().map(|id| id.offset);
    ends.find(|end| *end >= first)
}

fn record_json(VersionedRecord { record, version }: &VersionedRecord) -> Value {
    json!({"type": record.name(), "version": version, "data": record.json(*version)})
}

/// The keys of `--json`.
pub fn json(report: &Report) -> Value {
    let differences = report.differences.iter().map(|difference| {
        let own_record = difference.kraftd_record.iter().flatten().next();
        json!({
            "offset": difference.offset.0,
            "cause": difference.cause,
            "partition": difference.partition,
            "log": difference.logged_record.as_ref().map(record_json),
            "kraftd": own_record.map(record_json),
            "refusal": difference.kraftd_record.as_ref().err(),
            "known": difference.known_reason,
        })
    });

    let counts = report.counts;
    json!({
        "equal": counts.equal_records,
        "different": counts.different_records,
        "known": counts.known_differences,
        "notCompared": counts.decisions_not_compared,
        "decisions": counts.decisions,
        "kinds": Value::from_iter(report.decision_counts_by_kind()),
        "partial": report.is_partial(),
        "from": report.time_range.map(|(first, _)| iso_time(first)),
        "until": report.time_range.map(|(_, last)| iso_time(last)),
        "partitionChanges": counts.partition_changes,
        "uncleanElections": counts.unclean_elections,
        "unexplained": Value::from_iter(report.unexplained_offsets.iter().map(|offset| offset.0)),
        "reasons": report.not_compared_by_reason,
        "differences": Value::from_iter(differences),
    })
}

/// A difference in three lines: where it is, and both decisions.
pub fn lines(difference: &Difference) -> [String; 3] {
    let show = |found: &Option<VersionedRecord>| match found {
        Some(VersionedRecord { record, version }) => {
            format!("{} {}", record.name(), record.json(*version))
        }
        None => "no record".to_owned(),
    };
    let own = match &difference.kraftd_record {
        Ok(record) => show(record),
        Err(why) => format!("rejects the request with {why}"),
    };
    let mut place = format!("offset {}, {}", difference.offset, difference.cause);
    if let Some(name) = &difference.partition {
        place += &format!(", partition {name}");
    }

    [
        place,
        format!("  log:    {}", show(&difference.logged_record)),
        format!("  kraftd: {own}"),
    ]
    .map(|line| OneLine(&line).to_string())
}

/// Why a rehearsal without differences is no proof. `is_complete`: all files could be read.
pub fn doubt(report: &Report, is_complete: bool) -> Option<String> {
    match report.counts {
        _ if !is_complete => Some("a part of the log cannot be read".to_owned()),
        RehearsalCounts {
            unexplained_changes: number @ 1..,
            ..
        } => Some(format!(
            "kraftd cannot tell which request caused {}, at offset {}",
            count(number, "partition change"),
            examples(&report.unexplained_offsets, number as usize)
        )),
        RehearsalCounts { decisions: 0, .. } => {
            Some("the log has no controller decision to compare".to_owned())
        }
        _ => None,
    }
}

/// The period and the kinds of decisions that the result is about.
fn coverage_lines(report: &Report) -> impl Iterator<Item = String> {
    let period = report
        .time_range
        .map(|(first, last)| format!("{} to {}", iso_time(first), iso_time(last)));
    let kinds = report.decision_counts_by_kind();
    let (seen, unseen): (Vec<_>, Vec<_>) = kinds.partition(|(_, total)| *total > 0);
    let with_total = |(kind, total)| format!("{kind} ({})", number(total));

    let rows = [
        ("Period", period.unwrap_or_default()),
        ("Compared", list(seen.into_iter().map(with_total))),
        ("Not in this log", list(unseen.iter().map(|(kind, _)| kind))),
    ];
    let rows = rows.into_iter().filter(|(_, text)| !text.is_empty());
    rows.map(|(title, text)| format!("  {title}: {text}."))
}

/// The result, what it leaves out, and the first differences without a known reason.
pub fn text(report: &Report, doubt: Option<&str>) -> Vec<String> {
    let counts = report.counts;
    let range = report.time_range;
    let span = duration(range.map_or(0, |(first, last)| age_ms(first, last)));
    let scope = format!("({span}, {} compared)", count(counts.decisions, "decision"));
    let equal = count(counts.equal_records, "record");

    let mut text = Vec::from_iter(doubt.map(|why| format!("Unknown: {why}.")));
    let unknown_count = counts.different_records - counts.known_differences;
    if doubt.is_none() && report.is_partial() && unknown_count == 0 {
        text.push(
            "Partial: the metadata log has no restart of a broker with partitions, so the \
             rehearsal could not compare how kraftd handles one."
                .to_owned(),
        );
    }
    text.push(match (doubt, counts.different_records) {
        (Some(_), 0) => format!("No difference in {equal} {scope}."),
        (None, 0) => format!(
            "kraftd would have written the same {equal} as this cluster's controllers {scope}."
        ),
        (_, different) => format!(
            "kraftd would have written {} differently, and {equal} the same {scope}.",
            count(different, "record")
        ),
    });

    text.extend(coverage_lines(report));
    for (why, number) in &report.known_reasons {
        let differences = count(*number, "difference");
        text.push(format!("  {differences} with a known cause: {why}."));
    }
    if counts.unclean_elections > 0 {
        let elections = count(counts.unclean_elections, "unclean election");
        text.push(format!(
            "  Before {elections}, kraftd compares the replicas and may elect a more complete one."
        ));
    }
    for (why, number) in &report.not_compared_by_reason {
        let decisions = count(*number, "decision");
        text.push(format!("  {decisions} cannot be compared: {why}."));
    }

    let differences = report.differences.iter();
    let unknown = differences.filter(|difference| difference.known_reason.is_none());
    let left_out = unknown_count - unknown.clone().count() as u64;
    text.extend(unknown.flat_map(lines));
    text.extend((left_out > 0).then(|| format!("and {left_out} more")));
    text
}
