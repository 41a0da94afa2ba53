//! One pass over the log before a replay. It finds the ranges of valid batches, and the offset that
//! corresponds to a time.

use std::collections::BTreeMap;

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

use super::file::MetadataFile;
use super::seek::{self, BatchLocation};
use super::source::Source;
use super::walk::{Damage, Item, LogWalk};
use crate::fault::Result;
use crate::recovery::snapshot_ahead::is_snapshot_ahead;

/// A range of consecutive valid batches, without damage or a gap.
#[derive(Clone, Debug)]
pub(super) struct ValidRange {
    /// The base offset of the first batch.
    pub(super) first_offset: Offset,
    /// The offset after the last batch.
    pub(super) end: Offset,
    /// The epoch of the last batch.
    pub(super) epoch: Epoch,
    /// The timestamp of the first batch.
    pub(super) first_timestamp: Timestamp,
    /// The timestamp of the last batch.
    pub(super) last_timestamp: Timestamp,
    /// The damage that ended the range. `None` if the log ends there.
    pub(super) damage: Option<Box<Damage>>,
}

impl ValidRange {
    /// Whether `checkpoint` is ahead of this range, so that a node would drop the log at startup
    /// and continue from the checkpoint.
    pub(super) fn is_behind(&self, checkpoint: OffsetAndEpoch) -> bool {
        is_snapshot_ahead(checkpoint, Some(self.epoch), self.end)
    }
}

/// The most ranges of valid batches that are collected. The rest of the log is ignored.
const VALID_RANGES_MAX: usize = 1000;

/// What one pass over the log has found.
#[derive(Debug, Default)]
pub(super) struct LogSurvey {
    pub(super) valid_ranges: Vec<ValidRange>,
    /// The last offset of the last batch whose timestamp is at or before the requested time.
    pub(super) offset_at_time: Option<Offset>,
    /// For each snapshot's end offset, the file position of the batch that begins at that offset.
    pub(super) batches_after_snapshots: BTreeMap<Offset, BatchLocation>,
    /// The damage before the first valid batch, if any.
    pub(super) damage: Option<Box<Damage>>,
}

impl LogSurvey {
    /// Remembers the position of a batch if it directly follows a snapshot, so that a replay can
    /// begin there.
    fn record_batch_after_snapshot(
        &mut self,
        source: &Source,
        segment: &MetadataFile,
        position: u64,
        offset: Offset,
    ) {
        let mut snapshots = source.checkpoints.iter();
        if !snapshots.any(|snapshot| snapshot.offset() == offset) {
            return;
        }

        // A replay will use this position in the last segment whose base offset is at most
        // `offset`. In a damaged log the batch can be in a different segment, and then its position
        // is useless.
        let mut segments_newest_first = source.segments.iter().rev();
        let replay_segment = segments_newest_first.find(|other| other.offset() <= offset);
        if replay_segment.is_some_and(|replay_segment| std::ptr::eq(replay_segment, segment)) {
            let place = BatchLocation { position, offset };
            self.batches_after_snapshots.entry(offset).or_insert(place);
        }
    }
}

/// The first batch that the survey must read in the first segment; `None` to read from byte 0. If
/// the log does not start at offset 0, every replay begins at a snapshot. The records before the
/// oldest snapshot, which can fill a gigabyte, can then be skipped.
fn first_needed_batch(source: &Source) -> Option<BatchLocation> {
    let segment = source.segments.first()?;
    if segment.offset() == Offset::ZERO {
        return None;
    }

    // Include the last record that the snapshot covers: it shows whether the log continues the
    // snapshot.
    let mut snapshot_ends = source.checkpoints.iter().map(MetadataFile::offset);
    let oldest_snapshot_end = snapshot_ends.find(|end| *end > Offset::ZERO)?;
    seek::batch_before(&source.dir, segment, oldest_snapshot_end.prev())
}

/// Reads the log once. If `time` is given, also finds the last offset at that time.
pub(super) fn survey(source: &Source, time: Option<Timestamp>) -> Result<LogSurvey> {
    let mut survey = LogSurvey::default();
    let mut is_in_range = false;
    for item in LogWalk::starting_at(&source.segments, first_needed_batch(source)) {
        let (segment, item) = item?;
        let batch = match item {
            Item::Batch { position, batch } => {
                survey.record_batch_after_snapshot(source, segment, position, batch.base_offset());
                batch
            }
            Item::Damage(damage) => {
                match survey.valid_ranges.last_mut() {
                    Some(range) if is_in_range => range.damage = Some(damage),
                    Some(_) => {}
                    None => survey.damage = Some(damage),
                }
                is_in_range = false;
                continue;
            }
        };

        let timestamp = batch.max_timestamp();
        if is_in_range && let Some(range) = survey.valid_ranges.last_mut() {
            range.end = batch.end_offset();
            range.epoch = batch.epoch();
            range.last_timestamp = timestamp;
        } else if survey.valid_ranges.len() == VALID_RANGES_MAX {
            return Ok(survey);
        } else {
            survey.valid_ranges.push(ValidRange {
                first_offset: batch.base_offset(),
                end: batch.end_offset(),
                epoch: batch.epoch(),
                first_timestamp: timestamp,
                last_timestamp: timestamp,
                damage: None,
            });
        }
        is_in_range = true;

        if time.is_some_and(|time| timestamp <= time) {
            survey.offset_at_time = Some(batch.last_offset());
        }
    }
    Ok(survey)
}
