//! Reads the whole log: batches, epochs and control records, and what is wrong with them.

use std::collections::BTreeMap;

use kraftd_core::disk::control;
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::control::ControlRecord as Wire;
use kraftd_core::types::{Epoch, Offset, Timestamp};

use super::finding::{AS_WRITTEN, Finding, Severity, valid};
use crate::storage::fault::{FaultKind, Result};
use crate::storage::log::ScannedSegment;
use crate::storage::log::index::Index;
use crate::storage::reader::scan::wire_records;
use crate::storage::reader::{Damage, DamageKind, Item, MetadataFile, Source};

/// The check about a torn tail.
pub(crate) const TAIL: &str = "log-tail";

/// A torn tail, which a start cuts off.
#[derive(Clone, Debug)]
pub(crate) struct Cut {
    pub(crate) base: Offset,
    /// Its size after that.
    pub(crate) bytes: u64,
    /// Segments after it, which contain no complete batch.
    pub(crate) dropped: Vec<Offset>,
    /// Bytes that are removed in total.
    pub(crate) torn_bytes: u64,
    /// What is wrong there, in one sentence.
    pub(crate) sentence: String,
}

/// Timestamps of the batches with metadata records directly before and after an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdjacentTimestamps {
    pub(crate) before: Timestamp,
    pub(crate) after: Option<Timestamp>,
}

/// The content of the log.
#[derive(Debug, Default)]
pub(crate) struct FoundLog {
    pub(crate) segments: Vec<ScannedSegment>,
    pub(crate) start: Offset,
    /// After the last complete batch.
    pub(crate) end: Offset,
    pub(crate) batches: u64,
    /// Control records included.
    pub(crate) records: u64,
    /// Each epoch with its first offset.
    pub(crate) epochs: Vec<(Epoch, Offset)>,
    /// The time of each leader change in the log, by epoch.
    pub(super) births: Vec<(Epoch, Timestamp)>,
    pub(crate) control: Vec<(Offset, ControlRecord)>,
    /// Epoch and timestamp of the last batch with metadata records.
    pub(crate) newest: Option<(Epoch, Timestamp)>,
    /// For the end offsets of snapshots that follow a batch with metadata records.
    pub(crate) around: BTreeMap<Offset, AdjacentTimestamps>,
    /// What is wrong at the end of the log, as a clause; also while a process writes there.
    pub(super) tail_damage: Option<String>,
    pub(crate) cut: Option<Cut>,
    /// The control records of the complete batches in a torn tail.
    pub(super) control_after_cut: Vec<ControlRecord>,
    /// The gap before an empty last segment at a snapshot: an unfinished restart of the log.
    pub(crate) restart: Option<Finding>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) is_damaged: bool,
    /// The batches after the last damage.
    pub(super) valid_in_row: u64,
    /// The epoch of the last batch, unless damage precedes the next one.
    pub(super) preceding_epoch: Option<Epoch>,
}

impl FoundLog {
    /// Reads all segments. `in_use` says that a process may be writing at the end.
    pub(super) fn read(source: &Source, in_use: bool) -> Result<Self> {
        let segments = source.segments.iter().map(|file| ScannedSegment {
            base: file.offset(),
            bytes: 0,
            index: Index::new(file.offset()),
        });
        let start = source
            .segments
            .first()
            .map_or(Offset::ZERO, MetadataFile::offset);
        let mut log = Self {
            segments: segments.collect(),
            start,
            end: start,
            ..Self::default()
        };
        let mut at = 0;
        let mut walk = source.walk_log();
        for item in &mut walk {
            let (file, item) = item?;
            while !std::ptr::eq(file, &source.segments[at]) {
                at += 1;
            }
            match item {
                Item::Batch { position, batch } => {
                    let segment = &mut log.segments[at];
                    segment.index.push(batch.header(), position);
                    segment.bytes = position + batch.size() as u64;
                    log.push(source, file, position, &batch)?;
                }
                Item::Damage(damage) if damage.kind == DamageKind::TornTail => {
                    log.add_tail(source, at, &damage, in_use);
                    break;
                }
                Item::Damage(damage) => log.add_damage(source, at, &damage),
            }
        }
        for item in walk {
            if let (_, Item::Batch { batch, .. }) = item?
                && batch.is_control()
            {
                let records = control::fetched(&batch).unwrap_or_default().into_iter();
                log.control_after_cut.extend(records.map(|it| it.1));
            }
        }
        let mut findings = log.findings.iter();
        log.is_damaged = findings.any(|finding| finding.severity == Severity::Rot);
        Ok(log)
    }

    pub(crate) fn last_epoch(&self) -> Option<Epoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }

    /// The epoch of the record before `end`, if the log has it.
    pub(crate) fn epoch_before(&self, end: Offset) -> Option<Epoch> {
        if end <= self.start || end > self.end {
            return None;
        }
        let later = self.epochs.partition_point(|(_, start)| *start < end);
        later.checked_sub(1).map(|at| self.epochs[at].0)
    }

    fn push(
        &mut self,
        source: &Source,
        file: &MetadataFile,
        position: u64,
        batch: &Batch,
    ) -> Result<()> {
        let (path, base) = (&file.path, batch.base_offset());
        let mut findings = Vec::new();
        let mut control = Vec::new();
        if batch.is_control() {
            let records = wire_records(path, batch);
            control = valid(&mut findings, "control-record", records)?.unwrap_or_default();
        } else {
            self.surround(source, batch);
        }
        let is_leader_change = matches!(control.first(), Some((_, Wire::LeaderChange(_))));
        if let Some(what) = self.check_epoch(batch, is_leader_change) {
            let what = format!(
                "{} is damaged: the batch at byte {position} (offset {base}) {what}.",
                path.display()
            );
            findings.push(Finding::damage("epoch", path, what));
        }
        if batch.count() == 0 {
            let what = format!(
                "{}: the batch at byte {position} (offset {base}) has no records, which no \
                 controller writes.",
                path.display()
            );
            let finding = Finding::new(Severity::Wrong, "batch", path, what).advise(AS_WRITTEN);
            findings.push(finding.refuse(FaultKind::Unsupported));
        }
        for (offset, record) in control {
            if matches!(record, Wire::SnapshotHeader(_) | Wire::SnapshotFooter(_)) {
                findings.push(misplaced(file, position, offset, &record));
            }
            if matches!(record, Wire::LeaderChange(_)) {
                self.births.push((batch.epoch(), batch.max_timestamp()));
            }
            let record = control::from_wire(record);
            self.control.extend(record.map(|record| (offset, record)));
        }
        self.valid_in_row = if findings.is_empty() {
            self.valid_in_row + 1
        } else {
            0
        };
        for finding in findings {
            self.findings.push(match finding.position {
                Some(_) => finding,
                None => finding.at(position, base),
            });
        }
        if self.last_epoch() != Some(batch.epoch()) {
            self.epochs.push((batch.epoch(), base));
        }
        self.preceding_epoch = Some(batch.epoch());
        self.end = batch.end_offset();
        self.batches += 1;
        self.records += u64::from(batch.count());
        Ok(())
    }

    /// Records the timestamps around the end of a snapshot.
    fn surround(&mut self, source: &Source, batch: &Batch) {
        let time = batch.max_timestamp();
        self.newest = Some((batch.epoch(), time));
        if let Some(around) = self.around.get_mut(&batch.base_offset()) {
            around.after = Some(time);
        }
        let end = batch.end_offset();
        let mut snapshots = source.checkpoints.iter();
        if snapshots.any(|file| file.offset() == end) {
            let (before, after) = (time, None);
            self.around
                .insert(end, AdjacentTimestamps { before, after });
        }
    }

    /// A leader starts its epoch with a leader change and writes no other one (KIP-595). The epoch
    /// in a batch header, which no checksum covers, is damaged if only one of the two is new. No
    /// election can follow [`Epoch::END`].
    fn check_epoch(&self, batch: &Batch, is_leader_change: bool) -> Option<String> {
        let epoch = batch.epoch();
        if epoch >= Epoch::END {
            return Some(format!(
                "has epoch {epoch}, after which no election is possible"
            ));
        }
        let last = self.preceding_epoch?;
        match (epoch == last, is_leader_change) {
            (true, true) => Some(format!("is a leader change in the middle of epoch {last}")),
            (false, false) => Some(format!(
                "has epoch {epoch}, follows epoch {last} and is not a leader change"
            )),
            _ => None,
        }
    }

    fn add_damage(&mut self, source: &Source, at: usize, damage: &Damage) {
        let file = &source.segments[at];
        let what = format!("{}.", damage.sentence);
        let finding = Finding::damage("batch", &damage.path, what);
        let finding = finding.at(damage.position, damage.offset);
        self.preceding_epoch = None;
        self.valid_in_row = 0;
        let is_last = at + 1 == source.segments.len();
        let mut snapshots = source.checkpoints.iter();
        if damage.kind == DamageKind::Gap
            && (is_last && file.bytes == 0)
            && snapshots.any(|snapshot| snapshot.offset() == file.offset())
        {
            self.segments.pop();
            self.restart = Some(finding);
        } else {
            self.findings.push(finding);
        }
    }

    fn add_tail(&mut self, source: &Source, at: usize, damage: &Damage, in_use: bool) {
        let what = format!("{}.", damage.sentence);
        let finding = match in_use {
            true => Finding::new(Severity::Note, TAIL, &damage.path, what)
                .advise("The process that uses the directory is writing there."),
            false => Finding::new(Severity::Torn, TAIL, &damage.path, what).advise(
                "A crash leaves incomplete writes, which were never acknowledged; the next start \
                 removes them.",
            ),
        };
        let finding = finding.at(damage.position, damage.offset);
        self.findings.push(finding);
        self.tail_damage = Some(damage.sentence.clone());
        self.segments.truncate(at + 1);
        if in_use {
            return;
        }
        let later = &source.segments[at + 1..];
        let later_bytes: u64 = later.iter().map(|file| file.bytes).sum();
        self.cut = Some(Cut {
            base: source.segments[at].offset(),
            bytes: damage.position,
            dropped: later.iter().map(MetadataFile::offset).collect(),
            torn_bytes: damage.bytes_left + later_bytes,
            sentence: damage.sentence.clone(),
        });
    }
}

/// A control record that belongs into the other kind of file.
pub(crate) fn misplaced(
    file: &MetadataFile,
    position: u64,
    offset: Offset,
    record: &Wire,
) -> Finding {
    let what = format!(
        "{}: the control record at offset {offset} (in the batch at byte {position}) is a {}, \
         which does not belong in this file.",
        file.path.display(),
        record.name()
    );
    Finding::new(Severity::Wrong, "control-record", &file.path, what)
        .at(position, offset)
        .advise(AS_WRITTEN)
}
