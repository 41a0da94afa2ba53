//! Reads the whole log at a start. Collects its batches, epochs and control records, and the
//! findings about them.

use std::collections::BTreeMap;

use kraftd_core::disk::control;
use kraftd_core::raft::ControlRecord;
use kraftd_core::records::batch::Batch;
use kraftd_core::records::control::ControlRecord as Wire;
use kraftd_core::types::{Epoch, Offset, Timestamp};

use super::finding::{Finding, Severity, WRITER_BUG_ADVICE, content_or_finding};
use crate::fault::{FaultKind, Result};
use crate::log::ScannedSegment;
use crate::log::index::Index;
use crate::reader::scan::decode_control_records;
use crate::reader::{Damage, DamageKind, Item, MetadataFile, Source};

/// The name of the check that reports a torn or missing end of the log.
pub(crate) const TAIL_CHECK: &str = "log-tail";

/// A torn tail: an incomplete last write, which a start truncates.
#[derive(Clone, Debug)]
pub(crate) struct TornTail {
    /// The base offset of the segment that is truncated.
    pub(crate) base: Offset,
    /// The size of that segment after the truncation.
    pub(crate) kept_bytes: u64,
    /// The base offsets of the later segments, which are deleted. They contain no complete batch.
    pub(crate) dropped_segments: Vec<Offset>,
    /// The total number of bytes that are removed, from all segments.
    pub(crate) torn_bytes: u64,
    /// The description of the incomplete write, for the warning that the start logs.
    pub(crate) description: String,
}

/// Timestamps of the batches with metadata records directly before and after an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdjacentTimestamps {
    pub(crate) before: Timestamp,
    pub(crate) after: Option<Timestamp>,
}

/// What a scan of all segments found in the log.
#[derive(Debug, Default)]
pub(crate) struct ScannedLog {
    pub(crate) segments: Vec<ScannedSegment>,
    pub(crate) start: Offset,
    /// The log end offset: the offset after the last complete batch.
    pub(crate) end: Offset,
    pub(crate) batch_count: u64,
    /// The number of records in the log, including control records.
    pub(crate) record_count: u64,
    /// Each leader epoch in the log, with its start offset.
    pub(crate) epochs: Vec<(Epoch, Offset)>,
    /// The timestamp of each LeaderChange record in the log, with the epoch that it starts.
    pub(super) epoch_start_times: Vec<(Epoch, Timestamp)>,
    /// The control records that Raft needs, with their offsets.
    pub(crate) control_records: Vec<(Offset, ControlRecord)>,
    /// The epoch and timestamp of the last batch with metadata records.
    pub(crate) last_data_batch: Option<(Epoch, Timestamp)>,
    /// By the end offset of a snapshot, the timestamps of the log's data batches directly before
    /// and after that offset. A snapshot whose header has neither timestamp was renamed.
    pub(crate) timestamps_at_snapshots: BTreeMap<Offset, AdjacentTimestamps>,
    /// Text for error messages that describes the incomplete end of the log. Unlike `torn_tail`, it
    /// is also set if another process is still writing there.
    pub(super) tail_damage: Option<String>,
    pub(crate) torn_tail: Option<TornTail>,
    /// The control records of the complete batches in a torn tail.
    pub(super) control_in_torn_tail: Vec<ControlRecord>,
    /// The finding for a gap before an empty last segment that starts at a snapshot's end. A crash
    /// leaves such a gap while a fetched snapshot replaces the log. So the finding is reported only
    /// if this start does not complete such a replacement.
    pub(crate) restart_gap_finding: Option<Finding>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) is_damaged: bool,
    /// The number of consecutive valid batches since the last damage.
    pub(super) consecutive_valid_batches: u64,
    /// The epoch of the last scanned batch. `None` at the start of the log and directly after
    /// damage.
    pub(super) preceding_epoch: Option<Epoch>,
}

impl ScannedLog {
    /// Reads all segments. `is_in_use` says that another process may be appending to the log.
    pub(super) fn read(source: &Source, is_in_use: bool) -> Result<Self> {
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

        let mut segment_index = 0;
        let mut walk = source.walk_log();
        for item in &mut walk {
            let (file, item) = item?;
            while !std::ptr::eq(file, &source.segments[segment_index]) {
                segment_index += 1;
            }
            match item {
                Item::Batch { position, batch } => {
                    let segment = &mut log.segments[segment_index];
                    segment.index.push(batch.header(), position);
                    segment.bytes = position + batch.size() as u64;
                    log.add_batch(source, file, position, &batch)?;
                }
                Item::Damage(damage) if damage.kind == DamageKind::TornTail => {
                    log.add_torn_tail(source, segment_index, &damage, is_in_use);
                    break;
                }
                Item::Damage(damage) => log.add_damage(source, segment_index, &damage),
            }
        }

        // Complete batches after a torn write are truncated too. Collect their control records
        // anyway, because they may show that the quorum has other voters.
        for item in walk {
            if let (_, Item::Batch { batch, .. }) = item?
                && batch.is_control()
            {
                let records = control::fetched(&batch).unwrap_or_default().into_iter();
                log.control_in_torn_tail
                    .extend(records.map(|(_, record)| record));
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
        let earlier_epochs = self.epochs.partition_point(|(_, start)| *start < end);
        earlier_epochs
            .checked_sub(1)
            .map(|index| self.epochs[index].0)
    }

    /// Checks a batch with a valid checksum, and adds its epoch, control records and counts.
    fn add_batch(
        &mut self,
        source: &Source,
        file: &MetadataFile,
        position: u64,
        batch: &Batch,
    ) -> Result<()> {
        let path = &file.path;
        let base = batch.base_offset();
        let mut findings = Vec::new();
        let mut control = Vec::new();
        if batch.is_control() {
            let records = decode_control_records(path, batch);
            control =
                content_or_finding(&mut findings, "control-record", records)?.unwrap_or_default();
        } else {
            self.record_timestamps(source, batch);
        }

        let is_leader_change = matches!(control.first(), Some((_, Wire::LeaderChange(_))));
        if let Some(problem) = self.check_epoch(batch, is_leader_change) {
            let what = format!(
                "{} is damaged: the batch at byte {position} (offset {base}) {problem}.",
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
            let finding =
                Finding::new(Severity::Wrong, "batch", path, what).with_advice(WRITER_BUG_ADVICE);
            findings.push(finding.with_refusal(FaultKind::Unsupported));
        }

        for (offset, record) in control {
            if matches!(record, Wire::SnapshotHeader(_) | Wire::SnapshotFooter(_)) {
                findings.push(misplaced_record_finding(file, position, offset, &record));
            }
            if matches!(record, Wire::LeaderChange(_)) {
                self.epoch_start_times
                    .push((batch.epoch(), batch.max_timestamp()));
            }
            let record = control::from_wire(record);
            self.control_records
                .extend(record.map(|record| (offset, record)));
        }

        self.consecutive_valid_batches = if findings.is_empty() {
            self.consecutive_valid_batches + 1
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
        self.batch_count += 1;
        self.record_count += u64::from(batch.count());
        Ok(())
    }

    /// Stores the timestamp of a batch with metadata records in `last_data_batch`. If a snapshot
    /// ends directly before or after the batch, also stores it in `timestamps_at_snapshots`.
    fn record_timestamps(&mut self, source: &Source, batch: &Batch) {
        let time = batch.max_timestamp();
        self.last_data_batch = Some((batch.epoch(), time));
        if let Some(adjacent_timestamps) =
            self.timestamps_at_snapshots.get_mut(&batch.base_offset())
        {
            adjacent_timestamps.after = Some(time);
        }

        let end = batch.end_offset();
        let mut snapshots = source.checkpoints.iter();
        if snapshots.any(|file| file.offset() == end) {
            let timestamps = AdjacentTimestamps {
                before: time,
                after: None,
            };
            self.timestamps_at_snapshots.insert(end, timestamps);
        }
    }

    /// Describes what is wrong with the batch's epoch, if anything. The batch checksum does not
    /// cover the epoch. A leader writes exactly one LeaderChange record, at the start of its epoch
    /// (KIP-595), so the epoch must change at such a record and nowhere else. The epoch must also
    /// be below [`Epoch::END`], after which no election is possible.
    fn check_epoch(&self, batch: &Batch, is_leader_change: bool) -> Option<String> {
        let epoch = batch.epoch();
        if epoch >= Epoch::END {
            return Some(format!(
                "has epoch {epoch}, after which no election is possible"
            ));
        }

        let previous_epoch = self.preceding_epoch?;
        let is_new_epoch = epoch != previous_epoch;
        if is_leader_change && !is_new_epoch {
            return Some(format!(
                "is a leader change in the middle of epoch {previous_epoch}"
            ));
        }
        if is_new_epoch && !is_leader_change {
            return Some(format!(
                "has epoch {epoch}, follows epoch {previous_epoch} and is not a leader change"
            ));
        }
        None
    }

    /// Adds the finding for damage that is not a torn tail.
    fn add_damage(&mut self, source: &Source, segment_index: usize, damage: &Damage) {
        let file = &source.segments[segment_index];
        let what = format!("{}.", damage.description);
        let finding = Finding::damage("batch", &damage.path, what);
        let finding = finding.at(damage.position, damage.offset);
        self.preceding_epoch = None;
        self.consecutive_valid_batches = 0;

        // `Log::restart_at_snapshot` creates the new, empty segment at the snapshot's end before it
        // removes the old segments. A crash in between leaves a gap that is not damage.
        let is_last = segment_index + 1 == source.segments.len();
        let mut snapshots = source.checkpoints.iter();
        if damage.kind == DamageKind::Gap
            && (is_last && file.bytes == 0)
            && snapshots.any(|snapshot| snapshot.offset() == file.offset())
        {
            self.segments.pop();
            self.restart_gap_finding = Some(finding);
        } else {
            self.findings.push(finding);
        }
    }

    /// Adds the finding for a torn tail, and plans its truncation unless another process is writing
    /// there.
    fn add_torn_tail(
        &mut self,
        source: &Source,
        segment_index: usize,
        damage: &Damage,
        is_in_use: bool,
    ) {
        let what = format!("{}.", damage.description);
        let finding = if is_in_use {
            Finding::new(Severity::Note, TAIL_CHECK, &damage.path, what)
                .with_advice("The process that uses the directory is writing there.")
        } else {
            Finding::new(Severity::Torn, TAIL_CHECK, &damage.path, what).with_advice(
                "A crash leaves incomplete writes, which were never acknowledged; the next start \
                 removes them.",
            )
        };
        let finding = finding.at(damage.position, damage.offset);
        self.findings.push(finding);
        self.tail_damage = Some(damage.description.clone());
        self.segments.truncate(segment_index + 1);
        if is_in_use {
            return;
        }

        let later_segments = &source.segments[segment_index + 1..];
        let later_bytes: u64 = later_segments.iter().map(|file| file.bytes).sum();
        self.torn_tail = Some(TornTail {
            base: source.segments[segment_index].offset(),
            kept_bytes: damage.position,
            dropped_segments: later_segments.iter().map(MetadataFile::offset).collect(),
            torn_bytes: damage.bytes_left + later_bytes,
            description: damage.description.clone(),
        });
    }
}

/// The finding for a control record in the wrong kind of file, such as a SnapshotHeader in a log
/// segment.
pub(crate) fn misplaced_record_finding(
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
        .with_advice(WRITER_BUG_ADVICE)
}
