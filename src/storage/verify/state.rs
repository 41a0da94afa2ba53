//! Replays the log from its start to its end, and compares the state with every checkpoint.
//!
//! The state starts empty if the log starts at offset 0, and otherwise from the first valid
//! checkpoint. After missing records, it starts again from the next checkpoint.

use std::collections::VecDeque;
use std::path::Path;

use kraftd_common::{Failure, FailureKind};
use kraftd_core::records::batch::{Batch, BatchFault};
use kraftd_core::records::control::ControlRecord;
use kraftd_core::records::{RecordFault, VersionedRecord};
use kraftd_core::types::{Offset, OffsetAndEpoch};

use super::{CheckedCheckpoint, Report, State};
use crate::fault::Result;
use crate::reader::scan::decode_control_records;
use crate::reader::{Item, MetadataFile};
use crate::recovery::RecoveryPlan;
use crate::recovery::finding::{Finding, FindingKind, Severity, WRITER_BUG_ADVICE};
use crate::recovery::log::misplaced_record_finding;

/// The advice for a record of a later release.
const NEWER_RELEASE_ADVICE: &str = "A later release may have written the record, so this may not \
    be corruption: do not restore anything. Start that release, or a kraftd that knows the record.";

/// Why a record cannot be applied. Each message is written to follow the words "the record at
/// offset N".
#[derive(Debug, thiserror::Error)]
enum RecordError {
    #[error("is a {name} that is invalid there: {cause}")]
    Invalid { name: &'static str, cause: Failure },
    #[error("or a later one is malformed: {0}")]
    Malformed(BatchFault),
    #[error("is a {0}, which is not allowed in a checkpoint")]
    TransactionMark(&'static str),
    #[error("cannot be read: {0}")]
    Undecodable(RecordFault),
    #[error("is newer than this release: {0}")]
    UnknownLevel(Failure),
}

impl RecordError {
    const fn kind(&self) -> FindingKind {
        match self {
            Self::Undecodable(RecordFault::UnknownType(_) | RecordFault::UnknownVersion { .. })
            | Self::UnknownLevel(_) => FindingKind::NewerRelease,
            _ => FindingKind::Files,
        }
    }
}

/// A replay of the log in progress, with the report to which it adds findings.
struct StateCheck<'a, S> {
    plan: &'a RecoveryPlan,
    report: &'a mut Report,
    progress: &'a mut dyn FnMut(u64, u64),
    total_bytes: u64,
    bytes_read: u64,
    /// The state that the log has built so far. `None` if records before the next batch are missing
    /// or invalid.
    state: Option<S>,
    /// The checkpoints that the replay has not reached yet, in ascending order.
    checkpoints_ahead: VecDeque<&'a MetadataFile>,
}

/// Replays all checkpoints and the log, and adds the checkpoints and the findings to `report`.
pub(super) fn check<S: State>(
    report: &mut Report,
    plan: &RecoveryPlan,
    bootstrap: Option<&MetadataFile>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<()> {
    let source = &plan.source;
    let log = &plan.log;
    let starts_at_offset_zero = log.start == Offset::ZERO && !source.segments.is_empty();
    let mut check = StateCheck::<S> {
        total_bytes: source.files().chain(bootstrap).map(|file| file.bytes).sum(),
        plan,
        report,
        progress,
        bytes_read: 0,
        state: starts_at_offset_zero.then(S::default),
        checkpoints_ahead: VecDeque::new(),
    };

    // Bootstrap checkpoints and checkpoints before the log start cannot be compared with the log,
    // so only their own content is checked.
    for file in bootstrap.into_iter().chain(&source.checkpoints) {
        if file.offset() == Offset::ZERO || file.offset() < log.start {
            check.load_checkpoint(file)?;
        } else {
            check.checkpoints_ahead.push_back(file);
        }
    }

    let mut next_offset = log.start;
    for item in source.walk_log() {
        let (file, item) = item?;
        let Item::Batch { position, batch } = item else {
            continue;
        };
        if batch.base_offset() >= log.end {
            break; // Complete batches after a torn write are not part of the log.
        }

        check.check_checkpoints_up_to(next_offset, false)?;
        if batch.base_offset() != next_offset {
            check.state = None;
            check.check_checkpoints_up_to(batch.base_offset(), true)?;
        }

        if !batch.is_control() {
            let mut state = check.state.take();
            check.replay_batch(&file.path, position, &batch, None, &mut state);
            check.state = state;
        }
        next_offset = batch.end_offset();
        check.report_progress(batch.size() as u64);
    }

    check.check_checkpoints_up_to(next_offset, false)?;
    check.check_end_state();

    // The remaining checkpoints are ahead of the log.
    while let Some(file) = check.checkpoints_ahead.pop_front() {
        check.load_checkpoint(file)?;
    }
    Ok(())
}

impl<S: State> StateCheck<'_, S> {
    fn report_progress(&mut self, bytes: u64) {
        self.bytes_read += bytes;
        (self.progress)(self.total_bytes, self.bytes_read);
    }

    /// Checks all checkpoints that end at or before `offset`, and compares the replayed state with
    /// each one that ends exactly there. `offset` is the end of a batch. If `is_gap` is set, it is
    /// instead the start of the first batch after missing records.
    fn check_checkpoints_up_to(&mut self, offset: Offset, is_gap: bool) -> Result<()> {
        while let Some(file) = self
            .checkpoints_ahead
            .pop_front_if(|file| file.offset() <= offset)
        {
            let loaded_state = self.load_checkpoint(file)?;
            if file.offset() < offset {
                if !is_gap && loaded_state.is_some() {
                    let what = format!(
                        "{} ends at offset {}, inside a batch of the log, which ends at {offset}.",
                        file.path.display(),
                        file.offset()
                    );
                    self.add_contradiction(&file.path, what);
                }
            } else if let Some(checkpoint_state) = loaded_state {
                self.compare_with_checkpoint(file, checkpoint_state);
            }
        }
        Ok(())
    }

    /// Compares the state replayed from the log with the state of the checkpoint that was just
    /// loaded. If missing or invalid records left no replayed state, the replay continues from the
    /// checkpoint's state.
    fn compare_with_checkpoint(&mut self, file: &MetadataFile, checkpoint_state: S) {
        let Some(log_state) = &self.state else {
            self.state = Some(checkpoint_state);
            return;
        };

        let difference = match log_state.open_transaction() {
            Some(begin_offset) => Some(format!(
                "a transaction is open there since offset {begin_offset}"
            )),
            None => log_state.difference(&checkpoint_state),
        };
        match difference {
            None => {
                let checked_checkpoint = self.report.checkpoints.last_mut();
                checked_checkpoint
                    .expect("it was just loaded")
                    .matches_log_state = true;
            }
            Some(difference) => {
                let what = format!(
                    "{} differs from the state of the log at offset {}: {difference}.",
                    file.path.display(),
                    file.offset()
                );
                self.add_contradiction(&file.path, what);
            }
        }
    }

    fn add_contradiction(&mut self, path: &Path, what: String) {
        let finding = Finding::new(Severity::Wrong, "checkpoint-and-log", path, what);
        self.report.add(finding.with_advice(
            "The checkpoint and the log come from different metadata logs, or a bug wrote one of \
             them. Keep a copy of both. If the other voters are consistent, let this node fetch \
             everything from them.",
        ));
    }

    /// Replays a checkpoint and adds it to the report. Returns its state if it is valid.
    fn load_checkpoint(&mut self, file: &MetadataFile) -> Result<Option<S>> {
        let id = file.id().unwrap_or_default();

        // If the startup checks have rejected the checkpoint, only count its records and do not
        // replay them.
        let is_rejected = match id.offset {
            Offset::ZERO => self.report.has_problem_with(&file.path),
            _ => self.plan.rejected_snapshots.contains(&id),
        };

        let findings_before = self.report.finding_count();
        let mut state = (!is_rejected).then(S::default);
        let mut records = 0;
        for item in self.plan.source.walk(file) {
            let Item::Batch { position, batch } = item? else {
                break;
            };
            if !batch.is_control() {
                records += u64::from(batch.count());
            }
            if is_rejected {
                continue;
            }
            if !batch.is_control() {
                self.replay_batch(&file.path, position, &batch, Some(id), &mut state);
                continue;
            }
            for (offset, record) in decode_control_records(&file.path, &batch)? {
                if matches!(record, ControlRecord::LeaderChange(_)) {
                    self.report
                        .add(misplaced_record_finding(file, position, offset, &record));
                }
            }
        }

        if let Some(Err(violation)) = state.as_ref().map(State::check) {
            let what = format!(
                "{}: replaying its records gives an invalid state: {violation:#}.",
                file.path.display()
            );
            let finding = Finding::new(Severity::Wrong, "state", &file.path, what);
            let advice = "Its checksums are valid: keep a copy and report the bug, then delete the \
                file.";
            self.report.add(finding.with_advice(advice));
        }

        let is_intact = !is_rejected && self.report.finding_count() == findings_before;
        self.report.checkpoints.push(CheckedCheckpoint {
            path: file.path.clone(),
            id,
            bytes: file.bytes,
            records,
            is_intact,
            matches_log_state: false,
        });
        self.report_progress(file.bytes);
        Ok(if is_intact { state } else { None })
    }

    /// Decodes the metadata records of a batch and applies them to `state`, which becomes `None`
    /// after an invalid one. `snapshot_id` is given if the batch belongs to a checkpoint.
    fn replay_batch(
        &mut self,
        path: &Path,
        position: u64,
        batch: &Batch,
        snapshot_id: Option<OffsetAndEpoch>,
        state: &mut Option<S>,
    ) {
        for record in batch.records() {
            let (offset, apply_result) = match record {
                Err(fault) => (batch.base_offset(), Err(RecordError::Malformed(fault))),
                Ok(record) => {
                    let value = record.value.unwrap_or_default();
                    let replay_offset = snapshot_id.map_or(record.offset, |id| id.offset.prev());
                    (
                        record.offset,
                        decode_and_apply(&value, replay_offset, snapshot_id.is_some(), state),
                    )
                }
            };
            let Err(error) = apply_result else {
                continue;
            };

            let what = format!(
                "{}: the record at offset {offset} (in the batch at byte {position}) {error}.",
                path.display()
            );
            let mut finding = Finding::new(Severity::Wrong, "record", path, what);
            finding.kind = error.kind();
            let advice = match finding.kind {
                FindingKind::Files => WRITER_BUG_ADVICE,
                FindingKind::NewerRelease => NEWER_RELEASE_ADVICE,
            };
            self.report
                .add(finding.at(position, offset).with_advice(advice));
            *state = None;
        }
    }

    /// Checks the invariants of the state at the end of the log, and notes an open transaction.
    fn check_end_state(&mut self) {
        let Some(state) = &self.state else { return };
        let last_segment = self.plan.source.segments.last();
        let path = last_segment.map_or(&self.plan.source.dir, |file| &file.path);

        if let Err(violation) = state.check() {
            let what = format!(
                "{}: replaying the log up to offset {} gives an invalid state: {violation:#}.",
                path.display(),
                self.plan.log.end
            );
            let finding = Finding::new(Severity::Wrong, "state", path, what);
            self.report.add(finding.with_advice(
                "Its checksums are valid, so this is a bug: keep a copy and report it.",
            ));
        }

        if let Some(begin_offset) = state.open_transaction() {
            let what = format!(
                "A metadata transaction is open since offset {begin_offset}; the next active \
                 controller aborts it."
            );
            self.report.add(Finding::note("transaction", path, what));
        }
    }
}

/// Decodes a record and applies it to the state, if there is one.
fn decode_and_apply<S: State>(
    value: &[u8],
    offset: Offset,
    in_checkpoint: bool,
    state: &mut Option<S>,
) -> std::result::Result<(), RecordError> {
    let decoded = VersionedRecord::decode(value).map_err(RecordError::Undecodable)?;
    let record = decoded.record;
    let name = record.name();
    if in_checkpoint && record.is_transaction_mark() {
        return Err(RecordError::TransactionMark(name));
    }

    let Some(state) = state else {
        return Ok(());
    };
    let replay_result = state.replay(&record, offset);
    replay_result.map_err(|cause| match cause.kind {
        FailureKind::TooNew => RecordError::UnknownLevel(cause),
        _ => RecordError::Invalid { name, cause },
    })
}
