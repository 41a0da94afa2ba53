//! Selects the snapshots that a start can use: valid ones that belong to this log.

use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::finding::{Finding, RESTORE, Severity};
use super::log::{AdjacentTimestamps, FoundLog};
use super::takeover::is_ahead;
use crate::storage::fault::{FaultKind, Result};
use crate::storage::reader::{MetadataFile, Source};
use crate::storage::snapshot::bootstrap::BOOTSTRAP_FILE;
use crate::storage::snapshot::{self, Summary};

/// The advice for a first snapshot that cannot be used.
const NOT_IN_LOG: &str = "The log does not have this file's records: restore the file from a copy. \
    If this node has never run, move its log directory away, and run `kraftd format` again.";

const CONTRADICTION: &str = "checkpoint-and-log";

/// The usable snapshots.
#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// Ascending, without the bootstrap snapshot. Only the last one was read, unless all were.
    pub(super) ids: Vec<OffsetAndEpoch>,
    /// Of the last one.
    pub(super) newest: Option<Summary>,
    /// Those that are damaged or belong to another log.
    pub(super) rejected: Vec<OffsetAndEpoch>,
    pub(super) findings: Vec<Finding>,
}

impl Snapshots {
    /// Checks snapshots from the newest to the first valid one, or all of them.
    pub(super) fn select(source: &Source, log: &FoundLog, read_all: bool) -> Result<Self> {
        let mut found = Self::default();
        let mut rejected = Vec::new();
        for file in source.checkpoints.iter().rev() {
            let Some(id) = file.id().filter(|id| *id != OffsetAndEpoch::BOOTSTRAP) else {
                continue;
            };
            // A start deletes snapshots that end before the log starts.
            let is_old = id.offset < log.start;
            if is_old && !read_all {
                break;
            }
            let checked = match check_epoch(file, id, log) {
                Some(finding) => Err(finding),
                None if found.newest.is_some() && !read_all => Ok(None),
                None => check_content(file, id, log)?.map(Some),
            };
            match checked {
                Err(finding) => rejected.push((id, finding)),
                Ok(_) if is_old => {}
                Ok(summary) => {
                    found.ids.push(id);
                    found.newest = found.newest.or(summary);
                }
            }
        }
        found.ids.reverse();
        let has_base = log.start == Offset::ZERO || !found.ids.is_empty();
        if !has_base && rejected.iter().all(|(id, _)| id.offset < log.start) {
            let dir = &source.dir;
            let what = format!(
                "{} has no checkpoint from offset {} on, where its log starts: the metadata before \
                 that is missing.",
                dir.display(),
                log.start
            );
            let finding = Finding::damage("log-start", dir, what);
            found.findings.push(finding.refuse(FaultKind::Missing));
        }
        found.rejected = rejected.iter().map(|(id, _)| *id).collect();
        let is_covered = |id: OffsetAndEpoch| {
            has_base && !log.is_damaged && !log.epochs.is_empty() && id.offset <= log.end
        };
        let ignored = "kraftd ignores this snapshot, because the log has the same records: check \
            the disk, then delete the file.";
        for (id, finding) in rejected {
            found.findings.push(match is_covered(id) {
                true => finding.advise(ignored),
                // A newer release wrote it.
                false if finding.check == "control-record" => {
                    finding.advise(RESTORE).refuse(FaultKind::Damaged)
                }
                false => finding.repairable(),
            });
        }
        Ok(found)
    }
}

/// A snapshot with another epoch than the record before its end belongs to another log, unless the
/// log restarts at it.
fn check_epoch(file: &MetadataFile, id: OffsetAndEpoch, log: &FoundLog) -> Option<Finding> {
    let epoch = log.epoch_before(id.offset)?;
    (epoch != id.epoch && !is_ahead(id, log.last_epoch(), log.end)).then(|| {
        let what = format!(
            "{} has epoch {}, but the record before offset {} has epoch {epoch} in the log.",
            file.path.display(),
            id.epoch,
            id.offset
        );
        Finding::new(Severity::Wrong, CONTRADICTION, &file.path, what)
    })
}

/// Reads the snapshot. Returns what is wrong with it, without advice.
fn check_content(
    file: &MetadataFile,
    id: OffsetAndEpoch,
    log: &FoundLog,
) -> Result<std::result::Result<Summary, Finding>> {
    let summary = match summarize(file)? {
        Ok(summary) => summary,
        Err(finding) => return Ok(Err(finding)),
    };
    let around = log.around.get(&id.offset);
    let around = around.filter(|_| !is_ahead(id, log.last_epoch(), log.end));
    Ok(
        match around.and_then(|around| check_name(file, id, &summary, *around)) {
            Some(finding) => Err(finding),
            None => Ok(summary),
        },
    )
}

/// Reads the file. Returns what is wrong with its bytes, without advice.
fn summarize(file: &MetadataFile) -> Result<std::result::Result<Summary, Finding>> {
    match snapshot::summarize(file) {
        Ok(read) => Ok(read.map_err(|damage| {
            let what = format!("{}.", damage.sentence);
            Finding::new(Severity::Rot, "checkpoint", &file.path, what)
                .at(damage.position, damage.offset)
        })),
        Err(fault) if fault.kind == FaultKind::Unsupported => {
            let what = fault.sentence;
            let finding = Finding::new(Severity::Wrong, "control-record", &file.path, what);
            Ok(Err(finding))
        }
        Err(fault) => Err(fault),
    }
}

/// A snapshot that was copied to the name of another one covers another time. The header has the
/// timestamp of the last batch, or, if Java wrote it at the start of a metadata transaction, of the
/// next one.
pub(super) fn check_name(
    file: &MetadataFile,
    id: OffsetAndEpoch,
    summary: &Summary,
    around: AdjacentTimestamps,
) -> Option<Finding> {
    let covers = summary.last_timestamp;
    if covers == around.before || Some(covers) == around.after {
        return None;
    }
    let what = format!(
        "{} is not the snapshot of offset {}: its newest record has the timestamp {} ms, but the \
         record before that offset has {} ms in the log. The file was renamed or copied.",
        file.path.display(),
        id.offset,
        covers.0,
        around.before.0
    );
    Some(Finding::new(
        Severity::Wrong,
        CONTRADICTION,
        &file.path,
        what,
    ))
}

/// Checks a file that `format` left. Its records are in the log as soon as that has metadata
/// records.
pub(crate) fn check_bootstrap(
    file: &MetadataFile,
    log: &FoundLog,
) -> Result<std::result::Result<Summary, Finding>> {
    let path = &file.path;
    let in_log = log.newest.is_some() && !log.is_damaged;
    if file.bytes == 0 {
        let what = format!(
            "{} is empty: a crash interrupted the write.",
            path.display()
        );
        let (severity, advice) = match (in_log, path.ends_with(BOOTSTRAP_FILE)) {
            (true, true) => (
                Severity::Note,
                "The log has this file's records, and kraftd ignores the file.",
            ),
            (true, false) => (
                Severity::Torn,
                "The log has this file's records, and the next start deletes the file.",
            ),
            (false, _) => (Severity::Wrong, NOT_IN_LOG),
        };
        return Ok(Err(
            Finding::new(severity, "checkpoint", path, what).advise(advice)
        ));
    }
    let advice = match in_log {
        true => "The log has this file's records: move the file away.",
        false => NOT_IN_LOG,
    };
    let read = summarize(file)?;
    Ok(read.map_err(|finding| Finding {
        is_repairable: log.batches > 0 && finding.severity == Severity::Rot,
        ..finding.advise(advice).refuse(FaultKind::Damaged)
    }))
}
