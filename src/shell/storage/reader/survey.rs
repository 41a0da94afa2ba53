//! One pass over the log before a replay: its runs of valid batches, and the offset of a time.

use kraftd_core::types::{Epoch, Offset, OffsetAndEpoch, Timestamp};

use super::source::Source;
use super::walk::{Damage, Item};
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
    /// Damage before the first run.
    pub(super) damage: Option<Box<Damage>>,
}

pub(super) fn survey(source: &Source, time: Option<Timestamp>) -> Result<Survey> {
    let mut found = Survey::default();
    let mut in_run = false;
    for item in source.walk_log() {
        let batch = match item?.1 {
            Item::Batch { batch, .. } => batch,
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
