//! Verifies a metadata directory for `fsck`, without changing it or using its lock.
//!
//! The findings of `recovery` come first: they are what a node would find at startup. The other
//! checks cover what a start does not read. `state` replays all records and compares the result
//! with every checkpoint. `files` compares the small state files with the log and with each other.

mod files;
pub mod metadata;
mod report;
mod state;
#[cfg(test)]
mod tests;

use kraftd_core::types::Offset;

pub use self::report::{CheckedCheckpoint, CheckedLog, Report, State};
use super::fault::{FaultKind, Result, StorageFault};
use super::formats::meta_properties::{META_PROPERTIES_FILE, MetaProperties};
use super::formats::vote_file::VOTE_FILE;
use super::fs::lock;
use super::listing::Location;
use super::named::NamedPath;
use super::reader::{MetadataFile, Source};
use super::recovery::finding::content_or_finding;
pub use super::recovery::finding::{Finding, FindingKind, Severity};
use super::recovery::recorded_loss::RecordedLoss;
use super::recovery::snapshots::check_bootstrap;
use super::recovery::{self, ExamineOptions, RecoveryPlan, presence};
use super::snapshot::bootstrap::BOOTSTRAP_FILE;

/// Verifies the log directory, or the directory `__cluster_metadata-0`, at `dir`. `progress`
/// receives the total bytes and the bytes read.
///
/// # Errors
/// When there is no such directory or it cannot be read.
pub fn verify<'a, S: State>(
    dir: impl Into<NamedPath<'a>>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Report> {
    let dir = dir.into();
    let path = dir.path;
    if path.is_file() {
        let message = format!(
            "{} is a file, and only a directory can be verified as a whole; `kraftd dump` reads a \
             single file.",
            path.display()
        );
        return Err(StorageFault::new(FaultKind::Missing, path, message));
    }

    // The lock, `meta.properties` and `bootstrap.checkpoint` are outside the partition's directory,
    // so a copy of only that directory lacks them.
    let location = Location::of(path);
    let mut in_use = false;
    let mut meta = None;
    let mut bootstrap = None;
    let mut findings = Vec::new();
    match &location.root {
        Some(root) => {
            let is_locked = content_or_finding(&mut findings, "lock", lock::is_held(root))?;
            in_use = is_locked.unwrap_or_default();
            let read_result = MetaProperties::read(&root.join(META_PROPERTIES_FILE));
            meta = content_or_finding(&mut findings, "meta-properties", read_result)?;
            let open_result = MetadataFile::open_checkpoint(&root.join(BOOTSTRAP_FILE), None);
            bootstrap = content_or_finding(&mut findings, "file", open_result)?.flatten();
        }
        // Open the source only for its error, in case the path is not a partition's directory.
        None => drop(Source::open(dir)?),
    }

    // Run the same checks as a node does at startup, except that all snapshots are read.
    let meta_properties = meta.as_ref().and_then(Option::as_ref);
    let examine_options = ExamineOptions {
        node_id: meta_properties.and_then(|meta| meta.node_id),
        cluster_id: meta_properties.and_then(|meta| meta.cluster_id.as_deref()),
        is_in_use: in_use,
        read_all_snapshots: true,
        ..ExamineOptions::default()
    };
    let mut plan = recovery::examine(&location.partition, examine_options)?;
    findings.append(&mut plan.findings);
    add_recorded_loss(&mut findings, &plan);
    if let Some(Err(fault)) = location.root.as_deref().map(presence::check_metadata)
        && findings.iter().all(|finding| finding.check != "log")
    {
        // The directory of a broker in ZooKeeper mode is the wrong one, but it is not corrupt.
        let severity = match fault.kind {
            FaultKind::Identity => Severity::Wrong,
            _ => Severity::Rot,
        };
        findings.push(Finding {
            severity,
            ..Finding::from_fault("log", fault)
        });
    }
    if let Some(file) = &bootstrap {
        findings.extend(check_bootstrap(file, &plan.log)?.err());
    }

    let mut report = Report {
        path: path.to_path_buf(),
        in_use,
        log: summarize_log(&plan),
        ..Report::default()
    };
    findings.into_iter().for_each(|finding| report.add(finding));

    state::check::<S>(&mut report, &plan, bootstrap.as_ref(), progress)?;
    files::check(&mut report, &plan, &location, meta)?;
    Ok(report)
}

/// Adds a finding if `kraftd-vote` says that the node lost its vote or records and has not
/// recovered yet. It replaces the note from the startup checks: a starting node goes on to recover,
/// but `fsck` must judge the files as they are now.
fn add_recorded_loss(findings: &mut Vec<Finding>, plan: &RecoveryPlan) {
    const VOTE_COPY_CHECK: &str = "vote-copy";
    let dir = &plan.source.dir;
    // An invalid `kraftd-vote` already has a finding.
    let Ok(Some(loss)) = RecordedLoss::read(dir, plan.log.end > Offset::ZERO) else {
        return;
    };

    findings
        .retain(|finding| finding.check != VOTE_COPY_CHECK || finding.severity > Severity::Note);
    let severity = if loss.lacks_records {
        Severity::Rot
    } else {
        Severity::Note
    };
    let finding = Finding::new(
        severity,
        VOTE_COPY_CHECK,
        &dir.join(VOTE_FILE),
        loss.what + ".",
    );
    findings.push(finding.with_advice(
        "Let kraftd finish the recovery with the other voters. Until then, do not start the Java \
         controller on the directory, and prefer another node as the source of `kraftd recover`.",
    ));
}

fn summarize_log(plan: &RecoveryPlan) -> CheckedLog {
    let log = &plan.log;
    let segments = &plan.source.segments;
    CheckedLog {
        segments: segments.len(),
        bytes: segments.iter().map(|file| file.bytes).sum(),
        start: log.start,
        end: log.end,
        batches: log.batch_count,
        records: log.record_count,
        epoch: log.last_epoch(),
    }
}
