//! One pass over the log before a replay: its runs of valid batches, and the offset of a time.

use std::collections::BTreeMap;

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

use super::file::MetadataFile;
use super::seek::{self, BatchPlace};
use super::source::Source;
use super::walk::{Damage, Item, LogWalk};
use crate::storage::fault::Result;
use crate::storage::recovery::takeover::is_ahead;

/// Valid batches without a gap.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) first: Offset,
    /// Exclusive.
    pub(super) end: Offset,
    pub(super) epoch: Epoch,
    /// Timestamps of the first and the last batch.
    pub(super) times: (Timestamp, Timestamp),
    /// What ended the run, unless the log ends there.
    pub(super) damage: Option<Box<Damage>>,
}

impl Run {
    /// Whether a start would drop the log and restart it at the checkpoint.
    pub(super) fn is_behind(&self, checkpoint: OffsetAndEpoch) -> bool {
        is_ahead(checkpoint, Some(self.epoch), self.end)
    }
}

/// The rest of the log is ignored after this many runs.
const RUNS_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) runs: Vec<Run>,
    /// The last offset of the last batch at or before the given time.
    pub(super) at_time: Option<Offset>,
    /// The batch that follows each snapshot, by the snapshot's end.
    pub(super) after_snapshots: BTreeMap<Offset, BatchPlace>,
    /// Damage before the first run.
    pub(super) damage: Option<Box<Damage>>,
}

impl Survey {
    fn note_place(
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

        // In a damaged log, the batch can be in another segment than a replay begins with.
        let mut latest_first = source.segments.iter().rev();
        let expected = latest_first.find(|other| other.offset() <= offset);
        if expected.is_some_and(|expected| std::ptr::eq(expected, segment)) {
            let place = BatchPlace { position, offset };
            self.after_snapshots.entry(offset).or_insert(place);
        }
    }
}

/// A replay begins with the first record or with a snapshot. If the log has lost its first record,
/// the open segment can still have a gigabyte from before the oldest snapshot.
fn first_needed_batch(source: &Source) -> Option<BatchPlace> {
    let segment = source.segments.first()?;
    if segment.offset() == Offset::ZERO {
        return None;
    }

    // The last record of the snapshot shows whether the log continues it.
    let mut ends = source.checkpoints.iter().map(MetadataFile::offset);
    let oldest = ends.find(|end| *end > Offset::ZERO)?;
    seek::batch_before(&source.dir, segment, oldest.prev())
}

pub(super) fn survey(source: &Source, time: Option<Timestamp>) -> Result<Survey> {
    let mut found = Survey::default();
    let mut in_run = false;
    for item in LogWalk::starting_at(&source.segments, first_needed_batch(source)) {
        let (segment, item) = item?;
        let batch = match item {
            Item::Batch { position, batch } => {
                found.note_place(source, segment, position, batch.base_offset());
                batch
            }
            Item::Damage(damage) => {
                match found.runs.last_mut() {
                    Some(run) if in_run => run.damage = Some(damage),
                    Some(_) => {}
                    None => found.damage = Some(damage),
                }
                in_run = false;
                continue;
            }
        };
        let stamp = batch.max_timestamp();
        let is_full = found.runs.len() == RUNS_MAX;
        match found.runs.last_mut().filter(|_| in_run) {
            Some(run) => {
                run.end = batch.end_offset();
                run.epoch = batch.epoch();
                run.times.1 = stamp;
            }
            None if is_full => return Ok(found),
            None => found.runs.push(Run {
                first: batch.base_offset(),
                end: batch.end_offset(),
                epoch: batch.epoch(),
                times: (stamp, stamp),
                damage: None,
            }),
        }
        in_run = true;
        if time.is_some_and(|time| stamp <= time) {
            found.at_time = Some(batch.last_offset());
        }
    }
    Ok(found)
}
