//! Selects the snapshots that a start can use: valid ones that belong to this log.

use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::finding::{Finding, RESTORE_ADVICE, Severity};
use super::log::{AdjacentTimestamps, ScannedLog};
use super::snapshot_ahead::is_snapshot_ahead;
use crate::fault::{FaultKind, Result};
use crate::reader::{MetadataFile, Source};
use crate::snapshot::bootstrap::BOOTSTRAP_FILE;
use crate::snapshot::{self, Summary};

/// The advice for an unusable bootstrap snapshot whose records the log does not have.
const BOOTSTRAP_LOST_ADVICE: &str = "The log does not have this file's records: restore the file \
    from a copy. If this node has never run, move its log directory away, and run `kraftd format` \
    again.";

/// The name of the check that reports a snapshot that contradicts the log.
const CONTRADICTION_CHECK: &str = "checkpoint-and-log";

/// The snapshots of a directory, divided into usable and rejected ones.
#[derive(Debug, Default)]
pub(super) struct SnapshotSelection {
    /// The usable snapshots in ascending order, without the bootstrap snapshot. Only the newest
    /// snapshot's content was checked, unless the caller asked to read all snapshots.
    pub(super) ids: Vec<OffsetAndEpoch>,
    /// The summary of the newest usable snapshot.
    pub(super) newest_summary: Option<Summary>,
    /// The snapshots that are damaged or belong to another log.
    pub(super) rejected_ids: Vec<OffsetAndEpoch>,
    pub(super) findings: Vec<Finding>,
}

impl SnapshotSelection {
    /// Checks the snapshots from the newest down to the first valid one, or all of them if
    /// `read_all_snapshots` is set.
    pub(super) fn select(
        source: &Source,
        log: &ScannedLog,
        read_all_snapshots: bool,
    ) -> Result<Self> {
        let mut selection = Self::default();
        let mut rejected_with_findings = Vec::new();
        for file in source.checkpoints.iter().rev() {
            let Some(id) = file.id().filter(|id| *id != OffsetAndEpoch::BOOTSTRAP) else {
                continue;
            };

            // A start deletes snapshots that end before the log starts.
            let is_before_log_start = id.offset < log.start;
            if is_before_log_start && !read_all_snapshots {
                break;
            }

            let check_result = match check_epoch(file, id, log) {
                Some(finding) => Err(finding),
                None if selection.newest_summary.is_some() && !read_all_snapshots => Ok(None),
                None => check_content(file, id, log)?.map(Some),
            };
            match check_result {
                Err(finding) => rejected_with_findings.push((id, finding)),
                Ok(_) if is_before_log_start => {}
                Ok(summary) => {
                    selection.ids.push(id);
                    selection.newest_summary = selection.newest_summary.or(summary);
                }
            }
        }
        selection.ids.reverse();

        // The metadata is complete only if the log starts at offset 0 or a snapshot covers
        // everything before the log start. If that snapshot exists but was rejected, its own
        // finding below reports the problem.
        let has_complete_start = log.start == Offset::ZERO || !selection.ids.is_empty();
        if !has_complete_start
            && rejected_with_findings
                .iter()
                .all(|(id, _)| id.offset < log.start)
        {
            let dir = &source.dir;
            let what = format!(
                "{} has no checkpoint from offset {} on, where its log starts: the metadata before \
                 that is missing.",
                dir.display(),
                log.start
            );
            let finding = Finding::damage("log-start", dir, what);
            selection
                .findings
                .push(finding.with_refusal(FaultKind::Missing));
        }

        // A rejected snapshot does not prevent the start if the log has the same records.
        selection.rejected_ids = rejected_with_findings.iter().map(|(id, _)| *id).collect();
        let is_covered_by_log = |id: OffsetAndEpoch| {
            has_complete_start && !log.is_damaged && !log.epochs.is_empty() && id.offset <= log.end
        };
        let ignored_advice = "kraftd ignores this snapshot, because the log has the same records: \
            check the disk, then delete the file.";
        for (id, finding) in rejected_with_findings {
            let finding = if is_covered_by_log(id) {
                finding.with_advice(ignored_advice)
            } else if finding.check == "control-record" {
                // A newer release wrote the snapshot, so it is not damage that a repair may drop.
                finding
                    .with_advice(RESTORE_ADVICE)
                    .with_refusal(FaultKind::Damaged)
            } else {
                finding.repairable()
            };
            selection.findings.push(finding);
        }
        Ok(selection)
    }
}

/// Reports a snapshot whose epoch differs from the epoch of the log record just before the
/// snapshot's end offset. Such a snapshot belongs to another log. The exception is a snapshot that
/// is ahead of the log and so replaces it.
fn check_epoch(file: &MetadataFile, id: OffsetAndEpoch, log: &ScannedLog) -> Option<Finding> {
    let epoch = log.epoch_before(id.offset)?;
    (epoch != id.epoch && !is_snapshot_ahead(id, log.last_epoch(), log.end)).then(|| {
        let what = format!(
            "{} has epoch {}, but the record before offset {} has epoch {epoch} in the log.",
            file.path.display(),
            id.epoch,
            id.offset
        );
        Finding::new(Severity::Wrong, CONTRADICTION_CHECK, &file.path, what)
    })
}

/// Reads the whole snapshot, and compares its timestamp with the log. Returns its summary, or a
/// finding without advice.
fn check_content(
    file: &MetadataFile,
    id: OffsetAndEpoch,
    log: &ScannedLog,
) -> Result<std::result::Result<Summary, Finding>> {
    let summary = match summarize(file)? {
        Ok(summary) => summary,
        Err(finding) => return Ok(Err(finding)),
    };

    // A snapshot ahead of the log was fetched from a leader, so it need not match the local log.
    if let Some(timestamps) = log.timestamps_at_snapshots.get(&id.offset)
        && !is_snapshot_ahead(id, log.last_epoch(), log.end)
        && let Some(finding) = check_not_renamed(file, id, &summary, *timestamps)
    {
        return Ok(Err(finding));
    }
    Ok(Ok(summary))
}

/// Reads a whole checkpoint file. Returns its summary, or a finding without advice if its bytes are
/// invalid.
fn summarize(file: &MetadataFile) -> Result<std::result::Result<Summary, Finding>> {
    match snapshot::summarize(file) {
        Ok(summary_or_damage) => Ok(summary_or_damage.map_err(|damage| {
            let what = format!("{}.", damage.description);
            Finding::new(Severity::Rot, "checkpoint", &file.path, what)
                .at(damage.position, damage.offset)
        })),
        Err(fault) if fault.kind == FaultKind::Unsupported => {
            let what = fault.to_string();
            let finding = Finding::new(Severity::Wrong, "control-record", &file.path, what);
            Ok(Err(finding))
        }
        Err(fault) => Err(fault),
    }
}

/// Detects a snapshot file that was renamed or copied to another snapshot's name. The timestamp in
/// the header must equal the timestamp of the log's last batch before the snapshot's end offset.
/// The next batch's timestamp is accepted too, because the Java controller stores it when it takes
/// a snapshot at the start of a metadata transaction.
pub(super) fn check_not_renamed(
    file: &MetadataFile,
    id: OffsetAndEpoch,
    summary: &Summary,
    log_timestamps: AdjacentTimestamps,
) -> Option<Finding> {
    let header_timestamp = summary.last_timestamp;
    if header_timestamp == log_timestamps.before || Some(header_timestamp) == log_timestamps.after {
        return None;
    }

    let what = format!(
        "{} is not the snapshot of offset {}: its newest record has the timestamp {} ms, but the \
         record before that offset has {} ms in the log. The file was renamed or copied.",
        file.path.display(),
        id.offset,
        header_timestamp.0,
        log_timestamps.before.0
    );
    Some(Finding::new(
        Severity::Wrong,
        CONTRADICTION_CHECK,
        &file.path,
        what,
    ))
}

/// Checks a bootstrap checkpoint, which `format` wrote. The first leader copies its records to the
/// log, so the file is no longer needed once the log has metadata records.
pub(crate) fn check_bootstrap(
    file: &MetadataFile,
    log: &ScannedLog,
) -> Result<std::result::Result<Summary, Finding>> {
    let path = &file.path;
    let is_copied_to_log = log.last_data_batch.is_some() && !log.is_damaged;

    if file.bytes == 0 {
        let what = format!(
            "{} is empty: a crash interrupted the write.",
            path.display()
        );
        let (severity, advice) = if !is_copied_to_log {
            (Severity::Wrong, BOOTSTRAP_LOST_ADVICE)
        } else if path.ends_with(BOOTSTRAP_FILE) {
            (
                Severity::Note,
                "The log has this file's records, and kraftd ignores the file.",
            )
        } else {
            (
                Severity::Torn,
                "The log has this file's records, and the next start deletes the file.",
            )
        };
        return Ok(Err(
            Finding::new(severity, "checkpoint", path, what).with_advice(advice)
        ));
    }

    let advice = if is_copied_to_log {
        "The log has this file's records: move the file away."
    } else {
        BOOTSTRAP_LOST_ADVICE
    };
    let summary = summarize(file)?;
    Ok(summary.map_err(|finding| Finding {
        is_repairable: log.batch_count > 0 && finding.severity == Severity::Rot,
        ..finding.with_advice(advice).with_refusal(FaultKind::Damaged)
    }))
}
